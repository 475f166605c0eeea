/*
 * .protofs/data/records and the directories below it. A lease shows them as its capture has them
 * (record_file.c has the files). Names are keys (name_key.h).
 *
 * A file that a tool writes here is an incoming file, and hides the record of its name until the import
 * has taken it (fs/pack/arrivals.h). A record can be replaced in that way, but not removed (whiteouts.h).
 */
#include <errno.h>

#include "fs/atoms/names.h"
#include "fs/copy/state.h"
#include "fs/core/caller.h"
#include "fs/core/node/inode_number.h"
#include "fs/core/node/name_key.h"
#include "fs/posix/tree_node.h"

static const struct incoming_dir records_dir = {.area = INCOMING_RECORDS};

/* ---- Reading -------------------------------------------------------------------------------- */

static uint64_t own_lease(struct fs_request *request)
{
	return leases_own(copy_state_of(request)->leases, request, LEASE_WALK_NONE);
}

/* Describes the directory INODE as the capture of LEASE has it, or else the present. */
static int directory_entry(struct fs_request *request, uint64_t lease, uint64_t inode,
			   struct entry *ret)
{
	CLEANUP(shown_done) struct shown shown = {};
	struct entry common = {};
	struct tree_attr attr;

	int r = shown_of_lease(request, lease, TREE_NAMES, &shown);
	if (r == 0)
		r = tree_attr(shown.tree, inode, &attr);
	if (r == -ESTALE)
		r = tree_attr(tree_for_metadata(request), inode, &attr);
	if (r < 0)
		return r;
	view_tree_entry(&attr, node_of_names(NODE_COPY_RECORDS, inode), ret);
	/* A copy walks this path for each record. */
	if (lease)
		leases_set_time(copy_state_of(request)->leases, request, &common);
	ret->entry_timeout = ret->attr_timeout = common.attr_timeout;
	return 0;
}

static int directory_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	return directory_entry(request, own_lease(request), node_names_directory(request->id), ret);
}

[[nodiscard]] static int path_of(struct fs_request *request, const char *name,
				 char ret[static NESTED_PATH_SIZE])
{
	if (strlen(name_key_leaf(name)) > TREE_NAME_MAX)
		return -ENAMETOOLONG;
	const int r = nested_path(tree_for_metadata(request), name_key_directory(name),
				  name_key_leaf(name), ret);
	return r < 0 ? r : 0;
}

static int find_incoming(struct fs_request *request, const char *name, struct entry *ret)
{
	char path[NESTED_PATH_SIZE];
	struct tree_attr attr;

	int r = path_of(request, name, path);
	if (r == 0)
		r = incoming_lookup(tree_of(request), &records_dir, path, &attr);
	if (r == 0)
		copy_incoming_entry(request, &attr, ret);
	return r;
}

static int records_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	const uint64_t lease = own_lease(request);
	CLEANUP(shown_done) struct shown shown = {};
	struct tree_attr attr;

	request_block(request);
	int r = lease ? -ENOENT : find_incoming(request, name, ret);
	if (r != -ENOENT)
		return r;
	r = shown_of_lease(request, lease, TREE_NAMES, &shown);
	if (r == 0)
		r = tree_lookup(shown.tree, name_key_directory(name), name_key_leaf(name), &attr);
	if (r != 0)
		return r;
	if (S_ISDIR(attr.mode))
		return directory_entry(request, lease, attr.inode, ret);
	return copy_whiteout_hides(request, node_of_tree(attr.inode))
		       ? -ENOENT
		       : copy_record_entry(request, &shown, name, &attr, ret);
}

struct filling {
	struct fs_request *request;
	const struct shown *shown;
	struct listing *listing;
};

/* A name that the kernel may not cache needs no node id. After an error, its lookup reports that. */
static bool list_name(void *arg, const char *name, uint64_t inode, uint32_t mode, uint64_t position)
{
	const struct filling *filling = arg;
	struct fs_request *request = filling->request;
	const uint64_t id = S_ISDIR(mode) ? node_of_names(NODE_COPY_RECORDS, inode)
					  : node_of_tree(inode);
	struct entry entry = {.attr = {.st_ino = inode_number_of(id),
				       .st_mode = S_ISDIR(mode) ? S_IFDIR : S_IFREG}};
	char key[NAME_KEY_SIZE];
	struct tree_attr attr;
	struct entry record;

	if (!S_ISDIR(mode) && !S_ISLNK(mode))
		return true;
	if (S_ISLNK(mode) && tree_attr(filling->shown->tree, inode, &attr) == 0) {
		const int r = copy_record_entry(
			request, filling->shown,
			name_key(node_names_directory(request->id), name, key), &attr, &record);
		if (r == -ENOENT)
			return true;
		if (r == 0 && record.entry_timeout > FS_NEVER)
			entry = record;
	}
	return listing_add(filling->listing, name, &entry, position);
}

static int records_readdir(struct fs_request *request, uint64_t lease, uint64_t offset,
			   struct listing *listing)
{
	CLEANUP(shown_done) struct shown shown = {};
	struct filling filling = {request, &shown, listing};

	request_block(request);
	const int r = shown_of_lease(request, lease, TREE_NAMES, &shown);
	copy_check_current(request, &shown);
	return r < 0 ? r
		     : tree_list(shown.tree, node_names_directory(request->id), offset, list_name,
				 &filling);
}

/* ---- Restoring ------------------------------------------------------------------------------ */

/*
 * Only root and the mount's owner may restore. The kernel enforces that in the top, but a directory
 * of records shows its own owner and mode. With idmap, the requests that create a file have a caller.
 */
[[nodiscard]] static int check_caller(struct fs_request *request)
{
	if (node_kind(request->id) == NODE_NESTED && request->uid != CALLER_UNKNOWN &&
	    !caller_is_owner(request))
		return reterr_set(&request->err, -EACCES,
				  "only root and the owner of the mount can change .protofs/data");
	return 0;
}

/* What a name holds in the present. */
struct slot {
	char path[NESTED_PATH_SIZE];
	uint64_t record; /* the id for its whiteout, or 0 */
	bool is_directory;
};

[[nodiscard]] static int begin_change(struct fs_request *request, const char *name,
				      struct slot *ret)
{
	struct tree_attr attr = {};

	int r = check_caller(request);
	if (r == 0)
		r = copy_begin_change(request);
	if (r == 0)
		r = path_of(request, name, ret->path);
	if (r == 0)
		r = tree_lookup(tree_of(request), name_key_directory(name), name_key_leaf(name),
				&attr);
	ret->record = S_ISLNK(attr.mode) ? node_of_tree(attr.inode) : 0;
	ret->is_directory = S_ISDIR(attr.mode);
	return r == -ENOENT ? 0 : r;
}

static int records_mknod(struct fs_request *request, const char *name, mode_t, dev_t,
			 struct entry *ret)
{
	struct tree_attr attr;
	struct slot slot;

	int r = begin_change(request, name, &slot);
	if (r == 0)
		r = slot.is_directory
			    ? -EEXIST
			    : incoming_create(tree_of(request), &records_dir, slot.path, &attr);
	if (r != 0)
		return r;
	copy_whiteout_end(request, slot.record);
	copy_incoming_entry(request, &attr, ret);
	return 0;
}

static int records_create(struct fs_request *request, const char *name, mode_t mode, int flags,
			  struct entry *ret, struct opened *ret_opened)
{
	const uint64_t directory = request->id;

	int r = records_mknod(request, name, mode, 0, ret);
	if (r < 0)
		return r;
	request->id = ret->id;
	r = view_copy_incoming.open(request, flags & ~O_TRUNC, ret_opened);
	request->id = directory;
	return r;
}

static int records_unlink(struct fs_request *request, const char *name)
{
	struct slot slot;

	int r = begin_change(request, name, &slot);
	if (r == 0)
		r = incoming_unlink(tree_of(request), &records_dir, slot.path);
	if ((r != 0 && r != -ENOENT) || !slot.record)
		return r;
	copy_whiteout_add(request, slot.record);
	return 0;
}

/* A restore that is complete waits for no file, so one that differs from its record comes from sed or an editor. */
static int refuse_edit(struct fs_request *request, const char *path)
{
	if (import_check_complete(tree_of(request), nullptr) < 0)
		return 0;
	const int r = incoming_unlink(tree_of(request), &records_dir, path);
	return r == 0 ? copy_refuse_change(request) : r == -ENOENT ? 0 : r;
}

static int records_rename(struct fs_request *request, const char *from, const char *to,
			  unsigned flags)
{
	struct slot source, target;

	int r = flags & ~(unsigned)RENAME_NOREPLACE ? -EINVAL
						    : begin_change(request, from, &source);
	if (r == 0)
		r = begin_change(request, to, &target);
	if (r != 0)
		return r;
	if (source.record || source.is_directory)
		return reterr_set(&request->err, -EPERM,
				  "the files in .protofs/data cannot be renamed");
	copy_whiteout_end(request, target.record);
	r = incoming_rename(tree_of(request), &records_dir, source.path, target.path, flags);
	if (r == 0)
		r = copy_import(request, &records_dir, target.path);
	return r == 0 && target.record ? refuse_edit(request, target.path) : r;
}

/* A directory replaces a record that the caller has unlinked. */
static int records_mkdir(struct fs_request *request, const char *name, mode_t mode,
			 struct entry *ret)
{
	struct slot slot;

	int r = begin_change(request, name, &slot);
	if (r != 0)
		return r;
	r = names_mkdir(request, name, mode,
			slot.record && copy_whiteout_hides(request, slot.record), ret);
	return r < 0 ? r : directory_entry(request, 0, node_tree_inode(ret->id), ret);
}

/* Outside a restore it is ignored, as on the other files that chown -R meets. */
static int directory_setattr(struct fs_request *request, const uint64_t *handle,
			     const struct setting *setting, struct entry *ret)
{
	int r = check_caller(request);
	if (r == 0)
		r = copy_is_open(request);
	if (r > 0 && (r = copy_begin_change(request)) == 0)
		r = names_directory_setattr(request, handle, setting, ret);
	return r < 0 ? r : directory_getattr(request, handle, ret);
}

static const struct view view_directory = {
	.name = "a directory in .protofs/data/records",
	.within = NODE_COPY,
	.getattr = directory_getattr,
	.setattr = directory_setattr,
	.lookup = records_lookup,
	.opendir = copy_directory_open,
	.readdir = records_readdir,
	.create = records_create,
	.mknod = records_mknod,
	.mkdir = records_mkdir,
	.unlink = records_unlink,
	.rename = records_rename,
};

const struct view view_copy_records = {
	.name = ".protofs/data/records",
	.within = NODE_COPY,
	.nested = &view_directory,
	.getattr = copy_directory_getattr,
	.lookup = records_lookup,
	.opendir = copy_directory_open,
	.readdir = records_readdir,
	.create = records_create,
	.mknod = records_mknod,
	.mkdir = records_mkdir,
	.unlink = records_unlink,
	.rename = records_rename,
};
