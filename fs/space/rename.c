/* What a rename in space/ means: another name for a small file, a new root, or the end of a copy. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "codec/root_json.h"
#include "fs/space/space.h"

/* The name FROM, of the kind KIND, goes: nobody needs it any more. */
static int unlink_source(struct call *call, enum space_name kind, const char *from)
{
	return kind == SPACE_NAME_TEMPORARY ? space_text_unlink(space_of(call), from)
					    : space_file_unlink(call, from);
}

/* The root is out, whatever becomes of the name that it came from: who was told of a failure would believe the old one. */
static void unlink_published(struct call *call, enum space_name kind, const char *from)
{
	struct reterr why;

	int r = unlink_source(call, kind, from);
	if (r == 0 || r == -ENOENT)
		return;
	(void)reterr_set(&why, r, "space/%s was published as the root, but its old name stays: %s",
			 from, call->err.code ? call->err.text : strerror(-r));
	call->err = (struct reterr){0};
	fs_report(call->fs, &why);
}

/* The first SIZE bytes of FROM; RET is a text that holds all of them, with a reference. */
static int read_source(struct call *call, enum space_name kind, const char *from, void *data,
		       size_t size, size_t *ret_size, struct space_text **ret)
{
	int r;

	if (kind == SPACE_NAME_TEMPORARY) {
		*ret = space_text_get(space_of(call), from);
		r = *ret ? 0 : -ENOENT;
	} else {
		r = space_text_copy_file(call, from, ret);
	}
	if (r == 0)
		*ret_size = space_text_read(*ret, data, size, 0);
	return r;
}

/* The rename of a file over space_root. */
static int space_publish(struct call *call, enum space_name kind, const char *from, unsigned flags)
{
	struct space *space = space_of(call);
	uint8_t text[ROOT_JSON_SIZE_MAX + 1];
	struct space_text *file = NULL;
	size_t size;
	int r = 0;

	if (flags & RENAME_NOREPLACE) {
		r = space_root_file(call, &file);
		if (r == 0)
			space_text_put(space, file);
		if (r != -ENOENT)
			return r < 0 ? r : -EEXIST;
	}
	call_leave(call);
	r = read_source(call, kind, from, text, sizeof(text), &size, &file);
	if (r == 0)
		r = space_root_publish(call, (struct slice){.data = text, .size = size}, file);
	if (r == 0)
		unlink_published(call, kind, from);
	space_text_put(space, file);
	return r;
}

/* rsync has copied the segment UUID, and gives it its name: the bytes are there already. */
static int rename_copied(struct call *call, const char *from, const char *to,
			 const struct uuid *uuid)
{
	struct uuid target;

	if (uuid_parse_typed(to, &target) < 0 || !uuid_equal(&target, uuid))
		return reterr_set(&call->err, -EPERM,
				  "space/%s is the copy of another segment than %s", from, to);
	space_copying_end(space_of(call), from);
	return 0;
}

/* Copying tools bring an empty file of their own. */
static int rename_to_lock(struct call *call, enum space_name kind, const char *from)
{
	struct space *space = space_of(call);
	struct space_text *text;
	size_t size;
	char byte;

	call_leave(call);
	int r = read_source(call, kind, from, &byte, sizeof(byte), &size, &text);
	space_text_put(space, text);
	if (r < 0)
		return r;
	if (size > 0)
		return reterr_set(&call->err, -EPERM, "space_root.lock is always empty");
	space_lock_set_removed(space, false);
	return unlink_source(call, kind, from);
}

int space_names_rename(struct call *call, const char *from, const char *to, unsigned flags)
{
	struct uuid uuid;

	if (strlen(to) > TREE_NAME_MAX)
		return -ENAMETOOLONG;
	if (flags & ~(unsigned)RENAME_NOREPLACE)
		return -EINVAL;
	enum space_name kind = space_name_of(space_of(call), from, &uuid);
	if (kind == SPACE_NAME_COPYING)
		return rename_copied(call, from, to, &uuid);
	if (kind != SPACE_NAME_FILE && kind != SPACE_NAME_TEMPORARY)
		return reterr_set(&call->err, -EPERM,
				  "segments, space_root and space_root.lock keep their names");
	enum space_name target = space_name_of(space_of(call), to, &uuid);
	if (target == SPACE_NAME_ROOT)
		return space_publish(call, kind, from, flags);
	if (target == SPACE_NAME_LOCK)
		return rename_to_lock(call, kind, from);
	if (target == SPACE_NAME_COPYING)
		return -EEXIST;
	/* A segment has to be written, as on another filesystem: `mv` and rsync then copy the file. */
	if (target == SPACE_NAME_SEGMENT)
		return -EXDEV;
	if (target == kind)
		return kind == SPACE_NAME_FILE ? space_file_rename(call, from, to, flags)
					       : space_text_rename(space_of(call), from, to, flags);
	/* The kernel has seen to RENAME_NOREPLACE, and keeps others out of the directory. */
	call_leave(call);
	return kind == SPACE_NAME_FILE ? space_text_of_file(call, from, to)
				       : space_text_to_file(call, from, to);
}
