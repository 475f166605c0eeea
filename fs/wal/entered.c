#include "fs/wal/entered.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "engine/engine.h"
#include "fs/wal/view_wal.h"

/* ---- A segment that has entered, and its .sum ------------------------------------------------- */

/* The view of the same file in wal/. */
static const struct view *shown_as(const struct call *call)
{
	return node_offset(call->id) == NODE_FACE_ENTERED ? &view_wal_file : &view_wal_sum;
}

static int file_getattr(struct call *call, const uint64_t *handle, struct entry *ret)
{
	int r = shown_as(call)->getattr(call, handle, ret);
	ret->entry_timeout = FS_NEVER;
	return r;
}

MUST_CHECK static int refuse(struct call *call)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct engine_segment *segment = call_segment(call);

	return !segment ? -ESTALE
			: reterr_set(&call->err, -EEXIST, "wal/in/%s: the segment is there already",
				     uuid_format(engine_segment_uuid(segment), text));
}

static int file_setattr(struct call *call, const uint64_t *handle, const struct setting *setting,
			struct entry *ret)
{
	return setting->valid & SET_SIZE ? refuse(call) : file_getattr(call, handle, ret);
}

static int file_open(struct call *call, int flags, struct opened *ret)
{
	return open_changes(flags) ? refuse(call) : shown_as(call)->open(call, flags, ret);
}

static int file_read(struct call *call, uint64_t handle, int flags, void *data, size_t size,
		     uint64_t offset, struct slice *ret)
{
	return shown_as(call)->read(call, handle, flags, data, size, offset, ret);
}

static void file_release(struct call *call, uint64_t handle, int flags)
{
	if (shown_as(call)->release)
		shown_as(call)->release(call, handle, flags);
}

static const struct view view_entered = {
	.name = "a segment that has entered",
	.getattr = file_getattr,
	.setattr = file_setattr,
	.open = file_open,
	.read = file_read,
	.release = file_release,
};

/* ---- in/ -------------------------------------------------------------------------------------- */

static int copied_getattr(struct call *call, const uint64_t *handle, struct entry *ret)
{
	(void)handle;
	attr_directory(call->fs, &ret->attr, call->id, 0700, 0);
	return 0;
}

static int copied_setattr(struct call *call, const uint64_t *handle, const struct setting *setting,
			  struct entry *ret)
{
	(void)setting;
	return copied_getattr(call, handle, ret);
}

static int copied_lookup(struct call *call, const char *name, struct entry *ret)
{
	(void)call;
	(void)name;
	(void)ret;
	return -ENOENT;
}

static int copied_readdir(struct call *call, uint64_t handle, uint64_t offset,
			  struct listing *listing)
{
	(void)call;
	(void)handle;
	(void)offset;
	(void)listing;
	return 0;
}

static const struct view view_copied = {
	.name = "wal/in/in",
	.getattr = copied_getattr,
	.setattr = copied_setattr,
	.lookup = copied_lookup,
	.readdir = copied_readdir,
};

/* ---- Both ------------------------------------------------------------------------------------- */

int wal_entered_lookup(struct call *call, const char *name, struct entry *ret)
{
	struct uuid uuid;
	enum node_face face;

	if (strcmp(name, "in") == 0)
		return fs_entry_of(call, NODE_WAL_IN_COPIED, ret);
	if (wal_name_parse(name, &uuid, &face) < 0)
		return -ENOENT;
	const struct engine_segment *segment = engine_segment_find(call->engine, &uuid);
	if (!segment)
		return -ENOENT;
	face = face == NODE_FACE_WAL ? NODE_FACE_ENTERED : NODE_FACE_ENTERED_SUM;
	int r = fs_entry_of(call, node_make(NODE_SEGMENT, engine_segment_number(segment), face),
			    ret);
	ret->entry_timeout = FS_NEVER;
	return r;
}

void wal_entered_start(struct fs *fs)
{
	fs_set_face(fs, NODE_FACE_ENTERED, &view_entered);
	fs_set_face(fs, NODE_FACE_ENTERED_SUM, &view_entered);
	fs_add_fixed(fs, NODE_WAL_IN_COPIED, &view_copied);
}
