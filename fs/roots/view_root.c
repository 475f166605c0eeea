/*
 * One root: its file roots/<seq>, its link in roots/by-time/, that directory, and the link roots/<seq>.d to the
 * directory of its atom's values.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/text/decimal.h"
#include "codec/root_json.h"
#include "engine/engine.h"
#include "fs/core/change_time.h"
#include "fs/core/cluster/visible_roots.h"
#include "fs/core/files/xattr.h"
#include "fs/roots/pending.h"
#include "fs/roots/view_roots.h"

constexpr int SEQ_TEXT_SIZE = 24;
constexpr int TARGET_SIZE = UUID_TEXT_LENGTH + 2 * SEQ_TEXT_SIZE;

/* ---- A root: its file, and the links to it and to its atom ---------------------------------- */

/*
 * Flags in the seq of the node ids of roots/current and roots/<seq>.d. No real seq is that large.
 */
constexpr uint64_t SEQ_CURRENT = (uint64_t)1 << 59;
constexpr uint64_t SEQ_VALUES = (uint64_t)1 << 58;

uint64_t root_current_id(uint64_t seq)
{
	return node_of_root(seq | SEQ_CURRENT, true);
}

uint64_t root_values_id(uint64_t seq)
{
	return node_of_root(seq | SEQ_VALUES, true);
}

[[nodiscard]] static int root_of(struct fs_request *request, struct engine_root *ret)
{
	uint64_t seq = node_root_seq(request->id) & ~(SEQ_CURRENT | SEQ_VALUES);
	int r = visible_root_get(request, seq, ret);
	/* If `current` or `current.d` was pruned since its lookup, the kernel repeats that. */
	return r == -ENOENT && seq != node_root_seq(request->id) ? -ESTALE : r;
}

/* Where the link ID leads. */
static size_t link_target(uint64_t id, const struct engine_root *root,
			  char target[static TARGET_SIZE])
{
	char uuid[UUID_TEXT_LENGTH + 1];
	const char *up = node_root_seq(id) & SEQ_CURRENT ? "" : "../";

	if (node_root_seq(id) & SEQ_VALUES)
		return (size_t)snprintf(target, TARGET_SIZE, "../atoms/%s/%" PRIu64 ".d",
					uuid_format(&root->pointer.segment, uuid),
					root->pointer.offset);
	return (size_t)snprintf(target, TARGET_SIZE, "%s%" PRIu64, up, root->seq);
}

int root_entry(struct fs_request *request, uint64_t id, const struct engine_root *root,
	       struct entry *ret)
{
	ret->id = id;
	ret->entry_timeout = FS_FOREVER;
	ret->attr_timeout = FS_FOREVER;
	if (node_root_by_time(id)) {
		char target[TARGET_SIZE];
		attr_symlink(request->fs, &ret->attr, id, link_target(id, root, target),
			     root->time_ns);
		return 0;
	}
	CLEANUP(buf_done) struct buf text = {.max = ROOT_TEXT_MAX};
	int r = root_text_print(root, &text);
	if (r == 0)
		attr_file(request->fs, &ret->attr, id, ATTR_FILE_MODE, text.size, root->time_ns);
	return r;
}

static int root_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	struct engine_root root;
	int r = root_of(request, &root);
	return r < 0 ? r : root_entry(request, request->id, &root, ret);
}

static int root_open(struct fs_request *request, int flags, struct opened *ret)
{
	struct engine_root root;
	if (open_changes(flags))
		return -EROFS;
	ret->keep_cache = true;
	ret->flushless = true;
	return root_of(request, &root);
}

static int root_read(struct fs_request *request, uint64_t, int, void *data, size_t size,
		     uint64_t offset, struct slice *ret)
{
	CLEANUP(buf_done) struct buf text = {.max = ROOT_TEXT_MAX};
	struct engine_root root;

	int r = root_of(request, &root);
	if (r == 0)
		r = root_text_print(&root, &text);
	if (r == 0)
		*ret = (struct slice){.data = data, .size = buf_read(&text, data, size, offset)};
	return r;
}

static int root_readlink(struct fs_request *request, struct buf *ret)
{
	struct engine_root root;
	char target[TARGET_SIZE];
	int r = node_root_by_time(request->id) ? root_of(request, &root) : -EINVAL;
	if (r < 0)
		return r;
	(void)link_target(request->id, &root, target);
	return buf_append_text(ret, target);
}

static int root_getxattr(struct fs_request *request, const char *name, struct buf *ret)
{
	CLEANUP(buf_done) struct buf text = {.max = ROOT_TEXT_MAX};
	struct engine_root root;
	int r = root_of(request, &root);
	if (r == 0)
		r = root_text_print(&root, &text);
	if (r < 0)
		return r;
	return xattr_root(request, &root, buf_slice(&text), name, ret);
}

/* The kernel refuses to read user attributes of a symlink, so none are listed. */
static int root_listxattr(struct fs_request *request, struct buf *ret)
{
	return node_root_by_time(request->id) ? 0 : xattr_root_list(ret);
}

const struct view view_root = {
	.name = "root",
	.within = NODE_ROOTS,
	.getattr = root_getattr,
	.open = root_open,
	.read = root_read,
	.readlink = root_readlink,
	.getxattr = root_getxattr,
	.listxattr = root_listxattr,
	.read_only = true,
};

int root_list(struct fs_request *request, bool by_time, uint64_t after, uint64_t base,
	      struct listing *listing, bool *ret_full)
{
	uint64_t first, last;
	visible_root_range(request, &first, &last);
	*ret_full = false;
	if (last == 0 || after >= last)
		return 0;
	for (uint64_t seq = after < first ? first : after + 1; seq <= last; seq++) {
		char name[2 * SEQ_TEXT_SIZE];
		struct engine_root root = {.seq = seq};
		struct entry entry = {};
		/* Names by number alone cost no read, unless the kernel asks for the sizes. */
		int r = by_time || listing_wants_attr(listing)
				? visible_root_get(request, seq, &root)
				: 0;
		if (r == -ENOENT)
			continue; /* pruned meanwhile */
		if (r == 0)
			r = root_entry(request, node_of_root(seq, by_time), &root, &entry);
		if (r < 0)
			return r;
		if (by_time)
			(void)snprintf(name, sizeof(name), "%" PRIu64 "-%" PRIu64, root.time_ns,
				       seq);
		else
			(void)snprintf(name, sizeof(name), "%" PRIu64, seq);
		if (!listing_add(listing, name, &entry, seq + base)) {
			*ret_full = true;
			return 0;
		}
	}
	return 0;
}

/* ---- roots/by-time/ ------------------------------------------------------------------------- */

void roots_set_time(struct fs_request *request, struct stat *attr)
{
	struct engine_root newest = {};
	uint64_t range[2];
	uint64_t changed_ns = pending_table_changed_ns(fs_state(request->fs, FS_MODULE_ROOTS));

	if (visible_root_current(request, &newest) == 0 && newest.time_ns > changed_ns)
		changed_ns = newest.time_ns;
	visible_root_range(request, &range[0], &range[1]);
	attr_set_time(attr, change_time_of(request->fs, NODE_ROOTS, changed_ns, range,
					   ARRAY_SIZE(range)));
}

static int by_time_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	ret->attr_timeout = FS_BRIEFLY;
	attr_directory(request->fs, &ret->attr, request->id, 0755, 0);
	roots_set_time(request, &ret->attr);
	return 0;
}

static int by_time_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct engine_root root;
	uint64_t time_ns, seq;

	if (decimal_take(&name, &time_ns) < 0 || *name != '-' ||
	    decimal_parse(name + 1, &seq) < 0 || seq == 0)
		return -ENOENT;
	int r = visible_root_get(request, seq, &root);
	if (r < 0 || root.time_ns != time_ns)
		return r < 0 ? r : -ENOENT;
	return root_entry(request, node_of_root(seq, true), &root, ret);
}

static int by_time_readdir(struct fs_request *request, uint64_t, uint64_t offset,
			   struct listing *listing)
{
	bool full;
	return root_list(request, true, offset, 0, listing, &full);
}

const struct view view_roots_by_time = {
	.name = "roots by time",
	.within = NODE_ROOTS,
	.getattr = by_time_getattr,
	.lookup = by_time_lookup,
	.readdir = by_time_readdir,
	.read_only = true,
};
