/* The operations of view_tree on the data of a regular file. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>

#include "fs/core/caller.h"
#include "fs/posix/tree_node.h"
#include "fs/posix/view_tree.h"
#include "fs/shared/buffers.h"
#include "fs/shared/cached_pages.h"

/* Whether the kernel's page cache is still valid. */
static bool keeps_cache(const struct fs_request *request)
{
	return !atomic_load(&request->fs->revoked.has_aliases);
}

int tree_node_open(struct fs_request *request, int flags, struct opened *ret)
{
	uint64_t inode = inode_of(request->id);
	struct tree_attr attr = {.size = 0};
	unsigned set = TREE_SET_SIZE | (caller_keeps_setid(request) ? 0 : TREE_DROP_SETID);

	/* The reply would fail for the same reason, but only after the truncation. */
	struct open_id *open;
	int r = revoked_open(&request->fs->revoked, request->id, &open);
	if (r < 0)
		return r;
	if (atomic_load(&request->fs->revoked.has_aliases))
		fs_invalidate_attr(request->fs, request->id);
	r = tree_node_hold(request, request->id, flags);
	if (r == 0 && flags & O_TRUNC) {
		request_block_unrepeatable(request);
		r = tree_node_set(request, request->id, set, &attr);
		if (r < 0) {
			mappings_untrack(&request->fs->mappings, request->id, flags);
			tree_release(tree_of(request), inode);
		}
	}
	revoked_close(&request->fs->revoked, open);
	if (r == 0 && !open_changes(flags))
		tree_node_settle_holes(request);
	ret->keep_cache = !(flags & O_TRUNC) && keeps_cache(request);
	ret->flushless = true;
	return r < 0 ? r : tree_node_open_shared(request, request->id, flags, ret);
}

/* A file that cannot be mapped needs no page cache, in which an append may lie at the wrong offset. */
int tree_node_open_shared(struct fs_request *request, uint64_t id, int flags, struct opened *opened)
{
	const bool writes = open_changes(flags);

	if (!tree_node_is_shared(request))
		return 0;
	if (!writes && opened->keep_cache && id == request->id)
		opened->ticket = cached_pages_ticket(request->fs->cached_pages, id,
						     tree_version(tree_of(request), inode_of(id)));
	opened->keep_cache = false;
	opened->direct_io = (flags & O_ACCMODE) == O_WRONLY &&
			    (flags & O_APPEND || request->fs->direct_writes_drop_pages);
	opened->flushless = !writes;
	const int r =
		writes ? buffers_add_writer(request->fs->buffers, inode_of(id), &opened->handle)
		       : 0;
	if (r < 0) {
		mappings_untrack(&request->fs->mappings, id, flags);
		tree_release(tree_of(request), inode_of(id));
	}
	return r;
}

void tree_node_release(struct fs_request *request, uint64_t handle, int flags)
{
	if (tree_node_is_shared(request))
		buffers_remove_writer(request->fs->buffers, handle);
	mappings_untrack(&request->fs->mappings, request->id, flags);
	/* Usually a READ has already recorded the access. */
	if ((flags & O_ACCMODE) == O_RDONLY)
		tree_node_note_access(request, flags, true);
	else if (tree_write_waits(tree_of(request), 0, 0))
		request_block(request); /* a rewritten file is written back at close */
	tree_release(tree_of(request), inode_of(request->id));
}

/*
 * Files open for writing resume too, because a failed read would kill a program that has mapped
 * one.
 */
bool tree_node_resume(struct fs_request *request, int flags)
{
	return tree_node_hold(request, request->id, flags) == 0;
}

/* Names the unreadable file in .ctl/errors. */
static void report_unreadable(struct fs_request *request, int r, uint64_t offset)
{
	CLEANUP(buf_done) struct buf path = {.max = 4096};

	if (tree_path(tree_of(request), inode_of(request->id), &path) == 0)
		reterr_set(&request->err, r,
			   "'%.*s', from byte %" PRIu64 " on: the stored data cannot be read: %s",
			   (int)path.size, (const char *)path.data, offset,
			   r == -EBADMSG
				   ? "it does not match its checksum. Other files are not affected"
				   : strerror(-r));
}

int tree_node_read(struct fs_request *request, uint64_t, int flags, void *data, size_t size,
		   uint64_t offset, struct slice *ret)
{
	size_t count = 0;
	tree_node_note_access(request, flags, false);
	int r = buffers_drain(request, inode_of(request->id));
	if (r == 0)
		r = tree_read(tree_of(request), inode_of(request->id), data, size, offset, &count);
	*ret = (struct slice){.data = data, .size = count};
	if (r == -EBADMSG || r == -EIO)
		report_unreadable(request, r, offset);
	return r;
}

/* Only the read itself finds out where the data is, and even the extent map may be remote. */
bool tree_node_is_remote(struct fs_request *request)
{
	return fs_options(request->fs)->cloud != nullptr;
}

/* Clears the set-id bits of node ID before a kind of write for which the kernel does not. */
[[nodiscard]] static int drop_setid(struct fs_request *request, uint64_t id)
{
	struct tree_attr attr;

	if (caller_keeps_setid(request))
		return 0;
	int r = tree_node_attr_for_group(request, id, &attr);
	if (r < 0 || !(attr.mode & (S_ISUID | S_ISGID)))
		return r;
	if (!caller_in_group(request, (gid_t)attr.gid))
		attr.mode &= ~(uint32_t)S_ISGID;
	r = tree_node_set(request, id, TREE_SET_MODE | TREE_DROP_SETID, &attr);
	fs_invalidate_attr(request->fs, id);
	return r;
}

/*
 * Returns the offset for O_APPEND. The kernel uses its cached size, which is stale if an open(2)
 * overlapped this member's promotion. Appending there would overwrite the previous leader's last
 * bytes.
 */
static int end_of(struct fs_request *request, uint64_t *ret)
{
	struct tree_attr attr;

	int r = tree_attr(tree_of(request), inode_of(request->id), &attr);
	if (r == 0)
		*ret = attr.size;
	return r;
}

static unsigned write_flags_of(const struct fs_request *request)
{
	return (caller_keeps_setid(request) ? TREE_KEEP_SETID : 0U) |
	       (request->writeback ? TREE_WRITEBACK : 0U);
}

int tree_node_write(struct fs_request *request, uint64_t handle, int flags, const void *data,
		    size_t size, uint64_t offset)
{
	struct update update = {.kind = UPDATE_WRITE,
				.inode = inode_of(request->id),
				.offset = offset,
				.data = {data, size},
				.write_flags = write_flags_of(request)};
	/* With direct_io, which a shared file may have, the kernel leaves the set-id bits alone. */
	const bool is_direct = flags & O_DIRECT || tree_node_is_shared(request);

	int r = is_direct && !request->writeback ? drop_setid(request, request->id) : 0;
	if (r == 0 && flags & O_APPEND && !request->writeback &&
	    request->fs->had_role[FS_ROLE_FOLLOWER])
		r = end_of(request, &update.offset);
	return r < 0 ? r : update_submit_write(request, handle, flags, &update);
}

int tree_node_allocate(struct fs_request *request, int mode, uint64_t offset, uint64_t size)
{
	const struct update update = {.kind = UPDATE_ALLOCATE,
				      .inode = inode_of(request->id),
				      .offset = offset,
				      .size = size,
				      .flags = (uint32_t)mode};

	const int r = drop_setid(request, request->id);
	if (r < 0)
		return r;
	request_block_unrepeatable(request);
	return update_submit(request, request->id, &update, nullptr);
}

int view_tree_copy(struct fs_request *request, struct tree *source, uint64_t from, uint64_t offset,
		   uint64_t to, uint64_t to_offset, uint64_t size, uint64_t *ret)
{
	const struct update update = {.kind = UPDATE_COPY,
				      .inode = inode_of(to),
				      .offset = to_offset,
				      .other = from,
				      .other_offset = offset,
				      .snapshot = tree_snapshot_shown(source),
				      .source = source,
				      .size = size,
				      .write_flags = write_flags_of(request)};
	struct update_result copied;

	int r = drop_setid(request, to);
	if (r < 0)
		return r;
	request_block_unrepeatable(request);
	r = buffers_drain(request, from);
	if (r == 0)
		r = update_submit(request, to, &update, &copied);
	if (r == 0)
		*ret = copied.count;
	return r;
}

int tree_node_copy(struct fs_request *request, uint64_t offset, uint64_t to, uint64_t to_offset,
		   uint64_t size, uint64_t *ret)
{
	return view_tree_copy(request, tree_of(request), inode_of(request->id), offset, to,
			      to_offset, size, ret);
}

int tree_node_extents(struct fs_request *request, uint64_t offset, struct tree_extents *ret)
{
	return tree_extents(tree_of(request), inode_of(request->id), offset, ret);
}
