/* Serves the unlisted names of wal/in/: imported segments, and the empty directory in/. */
#include "fs/wal/view_wal.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "engine/engine.h"

/* ---- An imported segment and its .sum -------------------------------------------------------- */

/* The view of the same file in wal/. */
static const struct view *shown_as(const struct fs_request *request)
{
	return node_offset(request->id) == NODE_SUBTYPE_ENTERED ? &view_wal_file : &view_wal_sum;
}

static int file_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	int r = shown_as(request)->getattr(request, handle, ret);
	/* Copying tools set xattrs after the close, for which the kernel wants write permission. */
	ret->attr.st_mode |= S_IWUSR;
	ret->entry_timeout = FS_NEVER;
	return r;
}

MUST_CHECK static int refuse(struct fs_request *request)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct engine_segment *segment = request_segment(request);

	return !segment ? -ESTALE
			: reterr_set(&request->err, -EEXIST,
				     ".protofs/wal/in/%s: the segment already exists",
				     uuid_format(engine_segment_uuid(segment), text));
}

static int file_setattr(struct fs_request *request, const uint64_t *handle,
			const struct setting *setting, struct entry *ret)
{
	return setting->valid & SET_SIZE ? refuse(request) : file_getattr(request, handle, ret);
}

static int file_open(struct fs_request *request, int flags, struct opened *ret)
{
	return open_changes(flags) ? refuse(request) : shown_as(request)->open(request, flags, ret);
}

static int file_read(struct fs_request *request, uint64_t handle, int flags, void *data,
		     size_t size, uint64_t offset, struct slice *ret)
{
	return shown_as(request)->read(request, handle, flags, data, size, offset, ret);
}

static void file_release(struct fs_request *request, uint64_t handle, int flags)
{
	if (shown_as(request)->release)
		shown_as(request)->release(request, handle, flags);
}

static const struct view view_entered = {
	.name = "an imported segment",
	.getattr = file_getattr,
	.setattr = file_setattr,
	.open = file_open,
	.read = file_read,
	.release = file_release,
};

/* ---- in/ -------------------------------------------------------------------------------------- */

static int copied_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	(void)handle;
	attr_directory(request->fs, &ret->attr, request->id, 0700, 0);
	return 0;
}

static int copied_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	(void)request;
	(void)name;
	(void)ret;
	return -ENOENT;
}

static int copied_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
			  struct listing *listing)
{
	(void)request;
	(void)handle;
	(void)offset;
	(void)listing;
	return 0;
}

static const struct view view_copied = {
	.name = ".protofs/wal/in/in",
	.getattr = copied_getattr,
	.lookup = copied_lookup,
	.readdir = copied_readdir,
};

/* ---- Lookup ---------------------------------------------------------------------------------- */

int wal_entered_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct uuid uuid;
	enum node_subtype subtype;

	if (strcmp(name, "in") == 0)
		return fs_entry_of(request, NODE_WAL_IN_COPIED, ret);
	if (wal_name_parse(name, &uuid, &subtype) < 0)
		return -ENOENT;
	const struct engine_segment *segment = engine_segment_find_stored(request->engine, &uuid);
	if (!segment)
		return -ENOENT;
	subtype = subtype == NODE_SUBTYPE_WAL ? NODE_SUBTYPE_ENTERED : NODE_SUBTYPE_ENTERED_SUM;
	int r = fs_entry_of(request,
			    node_make(NODE_SEGMENT, engine_segment_number(segment), subtype), ret);
	ret->entry_timeout = FS_NEVER;
	return r;
}

void wal_entered_start(struct fs *fs)
{
	fs_set_subtype(fs, NODE_SUBTYPE_ENTERED, &view_entered);
	fs_set_subtype(fs, NODE_SUBTYPE_ENTERED_SUM, &view_entered);
	fs_add_fixed(fs, NODE_WAL_IN_COPIED, &view_copied);
}
