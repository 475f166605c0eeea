/* Turns the changes of ordinary files into updates; see tree_shared.h. */
#include "fs/posix/tree_shared.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "fs/core/caller.h"
#include "fs/fuse/load.h"
#include "fs/posix/tree_node.h"
#include "fs/shared/bucket_sync.h"
#include "fs/shared/buffers.h"
#include "fs/shared/client.h"
#include "fs/shared/incomplete.h"

static_assert((int)FS_SCRATCH_SIZE <= (int)UPDATE_DATA_MAX, "a write is one update");
static_assert((int)LOAD_NAME_SIZE <= (int)UPDATE_PROGRAM_SIZE, "the name of a program");

/* The leader cannot repeat the kernel's check if the ids are mapped. */
static uint32_t uid_for_sticky_bit(const struct fs_request *request)
{
	const uid_t uid = caller_user(request);

	return uid == CALLER_UNKNOWN || request->fs->options.force_owner ? 0 : uid;
}

static const char *program_of(const struct fs_request *request, char ret[static LOAD_NAME_SIZE])
{
	return load_program_name(request->fs->meter.load, request->pid, ret);
}

/* ---- Names ----------------------------------------------------------------------------------- */

[[nodiscard]] static int make(struct fs_request *request, const struct tree_new *wanted,
			      struct tree_attr *ret)
{
	struct update update = {
		.kind = UPDATE_MAKE,
		.inode = wanted->parent,
		.name = wanted->name,
		.umask = wanted->umask,
		.attr = {.mode = wanted->mode,
			 .uid = wanted->uid,
			 .gid = wanted->gid,
			 .device = wanted->device},
		.data = {(const uint8_t *)wanted->target,
			 wanted->target ? strlen(wanted->target) + 1 : 0},
	};
	uint64_t inode;

	const int r = client_update(request, &update, &inode);
	return r < 0 ? r : tree_attr(tree_of(request), inode, ret);
}

/* The kernel checks no permission after CREATE. An owner's access depends on the mode alone. */
static bool may_open(const struct fs_request *request, const struct tree_attr *attr, int flags)
{
	const uint32_t needed = ((flags & O_ACCMODE) != O_WRONLY ? S_IRUSR : 0) |
				(open_changes(flags) ? S_IWUSR : 0);

	return S_ISREG(attr->mode) && attr->uid == request->uid && (attr->mode & needed) == needed;
}

/* After ESTALE the kernel walks the path again, but only once. So that is the last resort. */
int tree_shared_make(struct fs_request *request, const struct tree_new *wanted, int flags,
		     struct tree_attr *ret)
{
	constexpr int TRIES_MAX = 64;
	int r = -ENOENT;

	for (unsigned i = 0; (r == -ENOENT || r == -ESTALE) && i < TRIES_MAX; i++) {
		r = make(request, wanted, ret);
		if (r != -EEXIST || flags & O_EXCL)
			return r;
		r = tree_lookup(tree_of(request), wanted->parent, wanted->name, ret);
	}
	if (r < 0 || !may_open(request, ret, flags))
		return r < 0 && r != -ENOENT ? r : -ESTALE;
	if (!(flags & O_TRUNC) || ret->size == 0)
		return 0;
	const unsigned set = TREE_SET_SIZE | (caller_keeps_setid(request) ? 0 : TREE_DROP_SETID);
	return tree_shared_set(request, tree_node_id(request, ret->inode), set,
			       &(struct tree_attr){.size = 0}, ret);
}

/* An update that an earlier role has sent may have taken effect, so only its reply can fail it. */
static bool may_be_incomplete(const struct fs_request *request, enum update_kind kind)
{
	return incomplete_count(request->fs->incomplete) > 0 && !client_resumes(request, kind);
}

/* The update itself reports a name that cannot be found. */
static int check_complete(struct fs_request *request, uint64_t directory, const char *name)
{
	struct tree_attr attr;

	return tree_lookup(tree_of(request), directory, name, &attr) < 0
		       ? 0
		       : incomplete_check(request, attr.inode);
}

/* A new name may publish any file that was written before it. */
int tree_shared_link(struct fs_request *request, uint64_t inode, const char *name,
		     struct tree_attr *ret)
{
	struct update update = {
		.kind = UPDATE_LINK, .inode = inode_of(request->id), .name = name, .other = inode};

	int r = buffers_drain_all(request);
	if (r == 0 && may_be_incomplete(request, UPDATE_LINK))
		r = incomplete_check(request, inode);
	if (r == 0)
		r = client_update(request, &update, nullptr);
	return r < 0 ? r : tree_attr(tree_of(request), inode, ret);
}

/* A removal may release a lock file, or commit a transaction. */
int tree_shared_remove(struct fs_request *request, enum update_kind kind, const char *name)
{
	char program[LOAD_NAME_SIZE];
	struct update update = {.kind = kind,
				.inode = inode_of(request->id),
				.name = name,
				.uid = uid_for_sticky_bit(request),
				.program = program_of(request, program)};

	const int r = buffers_drain_all(request);
	return r < 0 ? r : client_update(request, &update, nullptr);
}

int tree_shared_rename(struct fs_request *request, const char *from, uint64_t directory,
		       const char *to, unsigned flags)
{
	char program[LOAD_NAME_SIZE];
	struct update update = {.kind = UPDATE_RENAME,
				.inode = inode_of(request->id),
				.name = from,
				.other = directory,
				.other_name = to,
				.flags = flags,
				.uid = uid_for_sticky_bit(request),
				.program = program_of(request, program)};

	int r = buffers_drain_all(request);
	if (r == 0 && may_be_incomplete(request, UPDATE_RENAME)) {
		r = check_complete(request, update.inode, from);
		if (r == 0 && flags & RENAME_EXCHANGE)
			r = check_complete(request, directory, to);
	}
	return r < 0 ? r : client_update(request, &update, nullptr);
}

/* ---- Attributes and contents ----------------------------------------------------------------- */

static int update_file(struct fs_request *request, struct update *update, uint64_t *ret)
{
	const int r = buffers_drain(request, update->inode);

	return r < 0 ? r : client_update(request, update, ret);
}

int tree_shared_set(struct fs_request *request, uint64_t id, unsigned set,
		    const struct tree_attr *wanted, struct tree_attr *ret)
{
	char program[LOAD_NAME_SIZE];
	struct update update = {
		.kind = UPDATE_SET,
		.inode = inode_of(id),
		.flags = set,
		.attr = *wanted,
		.program = set & TREE_SET_SIZE ? program_of(request, program) : nullptr,
	};

	int r = buffers_carry(request, &update);
	if (r == BUFFERS_BYPASSED)
		r = update_file(request, &update, nullptr);
	if (r == 0 && set & TREE_SET_SIZE)
		(void)incomplete_remove(request->fs->incomplete, update.inode, update.attr.size);
	return r < 0 ? r : tree_attr(tree_of(request), inode_of(id), ret);
}

/* The page cache would split an append into pages, and keep those at the wrong offset. */
int tree_shared_open(struct fs_request *request, uint64_t id, int flags, struct opened *opened)
{
	opened->keep_cache = false;
	opened->direct_io = open_changes(flags) &&
			    (flags & O_APPEND || (flags & O_ACCMODE) == O_WRONLY);
	opened->flushless = !open_changes(flags);
	return open_changes(flags)
		       ? buffers_add_writer(request->fs->buffers, inode_of(id), &opened->handle)
		       : 0;
}

int tree_shared_write(struct fs_request *request, uint64_t handle, int flags, struct slice data,
		      uint64_t offset, unsigned how)
{
	const bool appends = flags & O_APPEND && !request->writeback;
	char program[LOAD_NAME_SIZE];
	struct update update = {
		.kind = appends ? UPDATE_APPEND : UPDATE_WRITE,
		.inode = inode_of(request->id),
		.offset = offset,
		.data = data,
		.write_flags = how,
		.program = offset == 0 ? program_of(request, program) : nullptr,
	};

	if (request->writeback)
		return update_file(request, &update, nullptr);
	const bool syncs = fs_writes_synchronously(request->fs, flags);
	const bool is_urgent = appends || flags & O_DIRECT || syncs;
	int r = is_urgent ? buffers_bypass(request, handle)
			  : buffers_write(request, handle, &update);
	if (r != BUFFERS_BYPASSED)
		return r;
	r = client_update(request, &update, nullptr);
	return r == 0 && syncs ? bucket_sync_wait(request) : r;
}

int tree_shared_allocate(struct fs_request *request, int mode, uint64_t offset, uint64_t size)
{
	struct update update = {.kind = UPDATE_ALLOCATE,
				.inode = inode_of(request->id),
				.offset = offset,
				.size = size,
				.flags = (uint32_t)mode};

	return update_file(request, &update, nullptr);
}

int tree_shared_copy(struct fs_request *request, struct tree *source, uint64_t from,
		     uint64_t offset, uint64_t to, uint64_t to_offset, uint64_t size, unsigned how,
		     uint64_t *ret)
{
	struct update update = {.kind = UPDATE_COPY,
				.inode = inode_of(to),
				.offset = to_offset,
				.other = from,
				.other_offset = offset,
				.snapshot = tree_snapshot_shown(source),
				.size = size,
				.write_flags = how};

	const int r = buffers_drain(request, from);
	return r < 0 ? r : update_file(request, &update, ret);
}

int tree_shared_xattr(struct fs_request *request, enum update_kind kind, const char *name,
		      struct slice value, int flags)
{
	struct update update = {.kind = kind,
				.inode = inode_of(request->id),
				.name = name,
				.data = value,
				.flags = (uint32_t)flags};

	return update_file(request, &update, nullptr);
}
