/* Decides whether .protofs/data accepts changes, and connects those to the import. */
#include <errno.h>
#include <stdio.h>

#include "codec/atom_pointers.h"
#include "fs/atoms/names.h"
#include "fs/copy/copy.h"
#include "fs/copy/state.h"
#include "fs/core/node/name_key.h"
#include "fs/posix/tree_node.h"
#include "fs/space/space.h"

int copy_is_open(struct fs_request *request)
{
	int r = incoming_has_begun(tree_for_metadata(request));
	if (r != 0)
		return r;
	r = copy_has_atoms(request);
	/* Another thread of the tool may have brought the first ones meanwhile. */
	return r > 0 ? incoming_has_begun(tree_of(request)) : r < 0 ? r : 1;
}

int copy_begin_change(struct fs_request *request)
{
	request_block_unrepeatable(request);
	int r = request_check_leader(request);
	if (r == 0)
		r = engine_check_writable(request->engine, &request->err);
	if (r == 0)
		r = import_prepare(copy_state_of(request)->import, tree_of(request));
	if (r == 0)
		r = copy_is_open(request);
	if (r == 0)
		return reterr_set(
			&request->err, -EPERM,
			".protofs/data is read-only, since this filesystem has atoms. Change records in "
			".protofs/atoms/by-name, and restore a backup into a new filesystem");
	if (r < 0)
		return r;
	(void)leases_own(copy_state_of(request)->leases, request, LEASE_WALK_WRITING);
	return 0;
}

/* ---- Records -------------------------------------------------------------------------------- */

/* Finds the key of PATH, and creates the directories that the tool has omitted. */
static int key_of(struct fs_request *request, const char *path, char ret[static NAME_KEY_SIZE])
{
	char names[NESTED_PATH_SIZE], *rest = names, key[NAME_KEY_SIZE];
	uint64_t directory = TREE_NAMES;

	(void)snprintf(names, sizeof(names), "%s", path);
	for (;;) {
		struct entry entry = {};
		(void)snprintf(ret, NAME_KEY_SIZE, "%s",
			       name_key(directory, strsep(&rest, "/"), key));
		if (!rest)
			return 0;
		int r = names_lookup(request, ret, &entry);
		if (r == -ENOENT)
			r = names_mkdir(request, ret, 0755, false, &entry);
		if (r < 0 || !S_ISDIR(entry.attr.st_mode))
			return r < 0 ? r : -ENOTDIR;
		directory = node_tree_inode(entry.id);
	}
}

/* As with chown(2), only root can give a record away. */
static int name_record(struct fs_request *request, const char *key,
		       const struct listed_record *record)
{
	const struct fs *fs = request->fs;
	const struct named_atom atom = {.pointer = record->atom,
					.mode = S_IFREG | record->mode,
					.uid = fs->uid == 0 ? record->uid : fs->uid,
					.gid = fs->uid == 0 ? record->gid : fs->gid,
					.mtime_ns = record->mtime_ns};
	const struct former old =
		links_find_former(tree_of(request), name_key_directory(key), name_key_leaf(key));

	if (old.is_atom && pointer_equal(&old.pointer, &atom.pointer) &&
	    links_record_mode(old.attr.mode) == atom.mode && old.attr.uid == atom.uid &&
	    old.attr.gid == atom.gid && (uint64_t)old.attr.mtime_ns == atom.mtime_ns)
		return 0;
	return names_restore(request, key, &atom);
}

static int change_record(void *arg, const char *path, const struct listed_record *record)
{
	struct fs_request *request = arg;
	const uint64_t id = request->id;
	char key[NAME_KEY_SIZE];

	/* The kernel may hold the lock of a directory here, so its invalidations must not be awaited. */
	request->id = NODE_COPY_RECORDS;
	int r = key_of(request, path, key);
	if (r == 0)
		r = record ? name_record(request, key, record) : names_unlink(request, key);
	request->id = id;
	return r;
}

/* ---- The import ----------------------------------------------------------------------------- */

static struct import_target target_of(struct fs_request *request, struct remote_caller *ret_caller)
{
	request_block_unrepeatable(request);
	*ret_caller = request_caller(request);
	return (struct import_target){
		.engine = request->engine,
		.tree = tree_of(request),
		.caller = ret_caller,
		.name = change_record,
		.arg = request,
	};
}

/* Ends a call of the import, whose result is R. It may have published a root before it failed. */
static int imported(const struct fs_request *request, int r)
{
	if (r != 0)
		space_root_changed(request);
	return r < 0 ? r : 0;
}

int copy_import(struct fs_request *request, const struct incoming_dir *dir, const char *name)
{
	struct remote_caller caller;
	const struct import_target target = target_of(request, &caller);

	return imported(request, import_changed(copy_state_of(request)->import, &target, dir, name,
						&request->err));
}

static int give_up(struct fs_request *request,
		   int (*how)(struct import *, const struct import_target *, struct reterr *))
{
	struct remote_caller caller;
	const struct import_target target = target_of(request, &caller);

	int r = request_check_leader(request);
	return r < 0 ? r
		     : imported(request,
				how(copy_state_of(request)->import, &target, &request->err));
}

int copy_accept_loss(struct fs_request *request)
{
	return give_up(request, import_accept_loss);
}

int copy_discard(struct fs_request *request)
{
	return give_up(request, import_discard);
}
