/* rename(2) in space/: renames an auxiliary file, publishes a root, or completes a segment copy. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "codec/root_json.h"
#include "fs/space/space.h"

/* Unlinks FROM, a temporary or auxiliary file. */
static int unlink_source(struct fs_request *request, enum space_name kind, const char *from)
{
	return kind == SPACE_NAME_TEMPORARY ? space_text_unlink(space_of(request), from)
					    : space_file_unlink(request, from);
}

/* The root is published, so a failure is only logged: an error would imply that it is not. */
static void unlink_published(struct fs_request *request, enum space_name kind, const char *from)
{
	struct reterr why;

	int r = unlink_source(request, kind, from);
	if (r == 0 || r == -ENOENT)
		return;
	(void)reterr_set(&why, r,
			 ".protofs/space/%s was published as the root, but its old name stays: %s",
			 from, request->err.code ? request->err.text : strerror(-r));
	request->err = (struct reterr){};
	fs_report(request->fs, &why);
}

/* The first SIZE bytes of FROM; RET is a text that holds all of them, with a reference. */
static int read_source(struct fs_request *request, enum space_name kind, const char *from,
		       void *data, size_t size, size_t *ret_size, struct space_text **ret)
{
	int r;

	if (kind == SPACE_NAME_TEMPORARY) {
		*ret = space_text_get(space_of(request), from);
		r = *ret ? 0 : -ENOENT;
	} else {
		r = space_text_copy_file(request, from, ret);
	}
	if (r == 0)
		*ret_size = space_text_read(*ret, data, size, 0);
	return r;
}

/* The rename of a file over space_root. */
static int space_publish(struct fs_request *request, enum space_name kind, const char *from,
			 unsigned flags)
{
	struct space *space = space_of(request);
	uint8_t text[ROOT_JSON_SIZE_MAX + 1];
	struct space_text *file = nullptr;
	size_t size;
	int r = 0;

	if (flags & RENAME_NOREPLACE) {
		r = space_root_file(request, &file);
		if (r == 0)
			space_text_put(space, file);
		if (r != -ENOENT)
			return r < 0 ? r : -EEXIST;
	}
	request_block_unrepeatable(request);
	r = read_source(request, kind, from, text, sizeof(text), &size, &file);
	if (r == 0)
		r = space_root_publish(request, (struct slice){.data = text, .size = size}, file,
				       kind == SPACE_NAME_TEMPORARY);
	if (r == 0)
		unlink_published(request, kind, from);
	space_text_put(space, file);
	return r;
}

/* rsync renames its temporary alias of the segment UUID. The data is in the segment already. */
static int rename_copied(struct fs_request *request, const char *from, const char *to,
			 const struct uuid *uuid)
{
	struct uuid target;

	if (uuid_parse_typed(to, &target) < 0 || !uuid_equal(&target, uuid))
		return reterr_set(&request->err, -EPERM,
				  ".protofs/space/%s is not a copy of segment %s", from, to);
	space_copying_end(space_of(request), from);
	return 0;
}

/* Copying tools replace the lock with an empty file. */
static int rename_to_lock(struct fs_request *request, enum space_name kind, const char *from)
{
	struct space *space = space_of(request);
	struct space_text *text;
	size_t size;
	char byte;

	request_block_unrepeatable(request);
	int r = read_source(request, kind, from, &byte, sizeof(byte), &size, &text);
	space_text_put(space, text);
	if (r < 0)
		return r;
	if (size > 0)
		return reterr_set(&request->err, -EPERM, "space_root.lock is always empty");
	space_lock_set_removed(space, false);
	return unlink_source(request, kind, from);
}

int space_names_rename(struct fs_request *request, const char *from, const char *to, unsigned flags)
{
	struct uuid uuid;

	if (strlen(to) > TREE_NAME_MAX)
		return -ENAMETOOLONG;
	if (flags & ~(unsigned)RENAME_NOREPLACE)
		return -EINVAL;
	enum space_name kind = space_name_of(space_of(request), from, &uuid);
	if (kind == SPACE_NAME_COPYING)
		return rename_copied(request, from, to, &uuid);
	if (kind != SPACE_NAME_FILE && kind != SPACE_NAME_TEMPORARY)
		return reterr_set(&request->err, -EPERM,
				  "segments, space_root and space_root.lock cannot be renamed");
	enum space_name target = space_name_of(space_of(request), to, &uuid);
	if (target == SPACE_NAME_ROOT)
		return space_publish(request, kind, from, flags);
	if (target == SPACE_NAME_LOCK)
		return rename_to_lock(request, kind, from);
	if (target == SPACE_NAME_COPYING)
		return -EEXIST;
	/* EXDEV makes `mv` and rsync copy the file into the segment. */
	if (target == SPACE_NAME_SEGMENT)
		return -EXDEV;
	if (target == kind)
		return kind == SPACE_NAME_FILE
			       ? space_file_rename(request, from, to, flags)
			       : space_text_rename(space_of(request), from, to, flags);
	/* The kernel has checked RENAME_NOREPLACE, and holds the directory's lock. */
	request_block_unrepeatable(request);
	return kind == SPACE_NAME_FILE ? space_text_of_file(request, from, to)
				       : space_text_to_file(request, from, to);
}
