/*
 * In-memory files of space/: the temporary files space_root.*.tmp, in which clients write the next
 * root, and each root that has been shown as space_root. The handle of a root that is open for
 * writing is a draft (draft.c). All other handles are 0.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "fs/core/cluster/change.h"
#include "fs/space/space.h"

/* ---- The list of texts ----------------------------------------------------------------------- */

static void text_free(struct node *node)
{
	struct space_text *text = (struct space_text *)node;
	struct space *space = text->space;

	if (space) {
		mutex_lock(&space->lock);
		struct space_text **link = &space->texts;
		while (*link != text)
			link = &(*link)->next;
		*link = text->next;
		mutex_unlock(&space->lock);
	}
	buf_done(&text->bytes);
	free(text);
}

int space_text_new(struct space *space, uint32_t mode, struct space_text **ret)
{
	struct space_text *text = calloc(1, sizeof(*text));
	if (!text)
		return -ENOMEM;
	text->space = space;
	text->mode = mode & 0777;
	text->mtime_ns = (int64_t)clock_wall_ns();
	text->bytes.max = SPACE_TEXT_SIZE_MAX;
	int r = node_add(fs_nodes(space->fs), &text->node, &view_space_text, text_free);
	if (r < 0) {
		free(text);
		return r;
	}
	mutex_lock(&space->lock);
	text->order = space->next_order++;
	struct space_text **end = &space->texts;
	while (*end)
		end = &(*end)->next;
	*end = text;
	mutex_unlock(&space->lock);
	*ret = text;
	return 0;
}

void space_text_put(struct space *space, struct space_text *text)
{
	if (text)
		node_unref(fs_nodes(space->fs), &text->node, 1);
}

static struct space_text *find(const struct space *space, const char *name)
{
	mutex_assert_held(&space->lock);
	struct space_text *text = space->texts;
	while (text && !(text->linked && strcmp(text->name, name) == 0))
		text = text->next;
	return text;
}

struct space_text *space_text_get(struct space *space, const char *name)
{
	mutex_lock(&space->lock);
	struct space_text *text = find(space, name);
	if (text)
		node_ref(&text->node, 1);
	mutex_unlock(&space->lock);
	return text;
}

struct space_text *space_text_from(struct space *space, uint64_t order,
				   char name[static TREE_NAME_MAX + 1])
{
	mutex_lock(&space->lock);
	struct space_text *text = space->texts;
	while (text && !(text->linked && text->order >= order))
		text = text->next;
	if (text) {
		strcpy(name, text->name);
		node_ref(&text->node, 1);
	}
	mutex_unlock(&space->lock);
	return text;
}

/* Truncates or zero-extends TEXT. The caller holds space.lock. */
static int resize(struct fs_request *request, struct space_text *text, uint64_t size)
{
	struct space *space = text->space;
	size_t before = text->bytes.size, all = 0;

	if (text->moved)
		return -ESTALE;
	if (text->frozen)
		return reterr_set(&request->err, -EPERM,
				  "a published root is immutable: write a new one to space_root");
	if (size > SPACE_TEXT_SIZE_MAX)
		return reterr_set(
			&request->err, -EFBIG,
			"space_root.*.tmp files are reserved for roots, and cannot exceed %d MiB",
			SPACE_TEXT_SIZE_MAX >> 20);
	if (size <= before) {
		text->bytes.size = (size_t)size;
		return 0;
	}
	for (const struct space_text *other = space->texts; other; other = other->next)
		all += other->bytes.size;
	if (all + size - before > SPACE_TEXTS_SIZE_MAX)
		return reterr_set(
			&request->err, -ENOSPC,
			"the temporary files of .protofs/space/ exceed their memory limit");
	return buf_append_zeros(&text->bytes, (size_t)size - before);
}

/* ---- Names ---------------------------------------------------------------------------------- */

/* Names TEXT, which adds a reference. The caller holds space.lock. */
static int link_text(struct space *space, struct space_text *text, const char *name,
		     struct reterr *err)
{
	unsigned count = 0;

	mutex_assert_held(&space->lock);
	if (find(space, name))
		return -EEXIST;
	for (const struct space_text *other = space->texts; other; other = other->next)
		count += other->linked ? 1 : 0;
	if (count >= SPACE_TEXTS_MAX)
		return reterr_set(err, -ENOSPC,
				  ".protofs/space/ holds %d temporary files, which is the limit",
				  SPACE_TEXTS_MAX);
	strcpy(text->name, name);
	text->linked = true;
	node_ref(&text->node, 1);
	return 0;
}

int space_text_create(struct fs_request *request, const char *name, mode_t mode, struct entry *ret,
		      struct opened *ret_opened)
{
	struct space *space = space_of(request);
	struct space_text *text;

	int r = space_text_new(space, mode, &text);
	if (r < 0)
		return r;
	mutex_lock(&space->lock);
	r = link_text(space, text, name, &request->err);
	mutex_unlock(&space->lock);
	if (r == 0) {
		space_text_entry(request, text, ret);
		/*
		 * ProtoBase renames it to space_root and reads that at once. In a cluster, another
		 * member may publish first.
		 */
		ret->entry_timeout = fs_options(request->fs)->cluster ? FS_NEVER : FS_BRIEFLY;
	}
	if (r == 0 && ret_opened) {
		/* It is written once, so neither the page cache nor FLUSH is needed. */
		ret_opened->direct_io = true;
		ret_opened->flushless = true;
	}
	/* The name has its own reference, and the kernel gets one with the reply. */
	space_text_put(space, text);
	return r;
}

int space_text_unlink(struct space *space, const char *name)
{
	mutex_lock(&space->lock);
	struct space_text *text = find(space, name);
	if (text)
		text->linked = false;
	mutex_unlock(&space->lock);
	space_text_put(space, text);
	return text ? 0 : -ENOENT;
}

int space_text_rename(struct space *space, const char *from, const char *to, unsigned flags)
{
	struct space_text *replaced = nullptr;
	int r = 0;

	mutex_lock(&space->lock);
	struct space_text *text = find(space, from), *target = find(space, to);
	if (!text)
		r = -ENOENT;
	else if (target && (flags & RENAME_NOREPLACE))
		r = -EEXIST;
	else if (text != target) {
		replaced = target;
		if (target)
			target->linked = false;
		strcpy(text->name, to);
	}
	mutex_unlock(&space->lock);
	space_text_put(space, replaced);
	return r;
}

static int read_text(void *arg, void *data, size_t size, uint64_t offset, size_t *ret)
{
	*ret = space_text_read(arg, data, size, offset);
	return 0;
}

int space_text_to_file(struct fs_request *request, const char *from, const char *to)
{
	struct space *space = space_of(request);
	struct space_text *text = space_text_get(space, from);

	if (!text)
		return -ENOENT;
	mutex_lock(&space->lock);
	const struct tree_attr attr = {.mode = text->mode, .mtime_ns = text->mtime_ns};
	mutex_unlock(&space->lock);
	int r = space_file_put(request, to, &attr, read_text, text);
	mutex_lock(&space->lock);
	text->moved = r == 0;
	mutex_unlock(&space->lock);
	space_text_put(space, text);
	return r < 0 ? r : space_text_unlink(space, from);
}

int space_text_copy_file(struct fs_request *request, const char *name, struct space_text **ret)
{
	struct space *space = space_of(request);
	struct entry entry;

	*ret = nullptr;
	int r = space_file_lookup(request, name, &entry);
	if (r < 0)
		return r;
	if (entry.attr.st_size > SPACE_TEXT_SIZE_MAX)
		return reterr_set(&request->err, -EFBIG, ".protofs/space/%s is too long for a root",
				  name);
	CLEANUP(buf_done) struct buf bytes = {.max = SPACE_TEXT_SIZE_MAX};
	r = buf_append_zeros(&bytes, (size_t)entry.attr.st_size);
	if (r == 0)
		r = space_file_read(request, name, bytes.data, bytes.size, &bytes.size);
	if (r >= 0)
		r = space_text_new(space, entry.attr.st_mode, ret);
	if (r < 0)
		return r;
	mutex_lock(&space->lock);
	r = resize(request, *ret, bytes.size);
	if (r == 0 && bytes.size > 0)
		memcpy((*ret)->bytes.data, bytes.data, bytes.size);
	(*ret)->mtime_ns = (int64_t)attr_ns_of(&entry.attr.st_mtim);
	mutex_unlock(&space->lock);
	return r;
}

int space_text_of_file(struct fs_request *request, const char *from, const char *to)
{
	struct space *space = space_of(request);
	struct space_text *text;

	int r = request_check_leader(request);
	if (r < 0)
		return r;
	r = space_text_copy_file(request, from, &text);
	if (r == 0) {
		(void)space_text_unlink(space, to); /* usually absent */
		mutex_lock(&space->lock);
		r = link_text(space, text, to, &request->err);
		mutex_unlock(&space->lock);
	}
	space_text_put(space, text);
	return r < 0 ? r : space_file_unlink(request, from);
}

/* ---- The file ------------------------------------------------------------------------------- */

static struct space_text *text_of(const struct fs_request *request)
{
	/* The node is the first member. */
	return (struct space_text *)request->node;
}

void space_text_entry(const struct fs_request *request, struct space_text *text, struct entry *ret)
{
	/* No entry_timeout: a name can change its root without a request. */
	*ret = (struct entry){.id = text->node.id, .attr_timeout = FS_FOREVER};
	mutex_lock(&text->space->lock);
	attr_file(request->fs, &ret->attr, text->node.id, text->mode, text->bytes.size,
		  (uint64_t)text->mtime_ns);
	if (!text->linked && !text->frozen && !text->moved)
		ret->attr.st_nlink = 0;
	mutex_unlock(&text->space->lock);
}

size_t space_text_read(struct space_text *text, void *data, size_t size, uint64_t offset)
{
	mutex_lock(&text->space->lock);
	size = buf_read(&text->bytes, data, size, offset);
	mutex_unlock(&text->space->lock);
	return size;
}

static int text_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	if (handle && *handle)
		return view_space_draft.getattr(request, handle, ret);
	space_text_entry(request, text_of(request), ret);
	return 0;
}

static int text_setattr(struct fs_request *request, const uint64_t *handle,
			const struct setting *setting, struct entry *ret)
{
	struct space_text *text = text_of(request);
	int r = 0;

	if (handle && *handle)
		return view_space_draft.setattr(request, handle, setting, ret);
	mutex_lock(&text->space->lock);
	if (text->moved)
		r = -ESTALE;
	if (r == 0 && (setting->valid & SET_SIZE)) {
		r = resize(request, text, (uint64_t)setting->attr.st_size);
		if (r == 0)
			text->mtime_ns = (int64_t)clock_wall_ns();
	}
	if (r == 0 && (setting->valid & SET_MODE))
		text->mode = setting->attr.st_mode & 0777;
	if (r == 0 && (setting->valid & SET_MTIME))
		text->mtime_ns = (int64_t)attr_ns_of(&setting->attr.st_mtim);
	mutex_unlock(&text->space->lock);
	if (r == 0)
		space_text_entry(request, text, ret);
	return r;
}

static int text_open(struct fs_request *request, int flags, struct opened *ret)
{
	struct space_text *text = text_of(request);
	bool writes = open_changes(flags);
	int r = 0;

	if (writes)
		r = change_check(request);
	mutex_lock(&text->space->lock);
	bool frozen = text->frozen;
	if (text->moved)
		r = -ESTALE;
	if (r == 0 && !frozen && (flags & O_TRUNC))
		r = resize(request, text, 0);
	mutex_unlock(&text->space->lock);
	if (r == 0 && frozen && writes)
		return space_draft_open(request, text, flags, ret);
	ret->keep_cache = !(flags & O_TRUNC);
	ret->flushless = true;
	return r;
}

static int text_read(struct fs_request *request, uint64_t handle, int flags, void *data,
		     size_t size, uint64_t offset, struct slice *ret)
{
	if (handle)
		return view_space_draft.read(request, handle, flags, data, size, offset, ret);
	size = space_text_read(text_of(request), data, size, offset);
	*ret = (struct slice){.data = data, .size = size};
	return 0;
}

static int text_write(struct fs_request *request, uint64_t handle, int flags, const void *data,
		      size_t size, uint64_t offset)
{
	struct space_text *text = text_of(request);

	if (handle)
		return view_space_draft.write(request, handle, flags, data, size, offset);
	mutex_lock(&text->space->lock);
	if (flags & O_APPEND)
		offset = text->bytes.size;
	uint64_t end = offset > SPACE_TEXT_SIZE_MAX ? offset : offset + size;
	int r = resize(request, text, end > text->bytes.size ? end : text->bytes.size);
	if (r == 0 && size > 0) {
		memcpy(text->bytes.data + offset, data, size);
		text->mtime_ns = (int64_t)clock_wall_ns();
	}
	mutex_unlock(&text->space->lock);
	return r;
}

static int text_flush(struct fs_request *request, uint64_t handle)
{
	return handle ? view_space_draft.flush(request, handle) : 0;
}

static int text_fsync(struct fs_request *request, uint64_t handle)
{
	return handle ? view_space_draft.fsync(request, handle) : 0;
}

static void text_release(struct fs_request *request, uint64_t handle, int flags)
{
	if (handle)
		view_space_draft.release(request, handle, flags);
}

static int text_getxattr(struct fs_request *request, const char *name, struct buf *ret)
{
	return space_root_getxattr(request, text_of(request), name, ret);
}

static int text_listxattr(struct fs_request *request, struct buf *ret)
{
	return space_root_listxattr(text_of(request), ret);
}

const struct view view_space_text = {
	.name = "a root in .protofs/space/",
	.getattr = text_getattr,
	.setattr = text_setattr,
	.open = text_open,
	.read = text_read,
	.write = text_write,
	.flush = text_flush,
	.fsync = text_fsync,
	.release = text_release,
	.getxattr = text_getxattr,
	.listxattr = text_listxattr,
	.any_member = true,
};
