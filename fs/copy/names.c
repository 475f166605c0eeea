/*
 * .protofs/data/atoms/in: the stored names of atoms/in, as plain symlinks. A name may be copied in
 * before its atom. The kernel caches no entry, since atoms/in and leases show other files.
 */
#include "fs/atoms/names.h"

#include <errno.h>
#include <stdio.h>

#include "codec/text.h"
#include "fs/copy/state.h"
#include "tree/hidden.h"

/* Returns R. */
static int uncached(int r, struct entry *entry)
{
	entry->entry_timeout = FS_NEVER;
	return r;
}

/* Other users may do here at most what atoms/in allows them, which by default is not to list it. */
static int links_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	struct entry in;

	int r = fs_entry_of(request, NODE_ATOMS_IN, &in);
	if (r == 0)
		r = copy_directory_getattr(request, handle, ret);
	if (r == 0)
		ret->attr.st_mode &= in.attr.st_mode | S_IRWXU;
	return r;
}

static int links_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	const uint64_t lease = leases_own(copy_state_of(request)->leases, request, LEASE_WALK_NONE);

	return lease ? captured_lookup(request, lease, TREE_NAMES, name, ret)
		     : uncached(names_lookup(request, name, ret), ret);
}

static enum view_tree_verdict list_uncached(struct fs *fs, const char *name)
{
	(void)fs;
	(void)name;
	return VIEW_TREE_LIST_UNCACHED;
}

static int links_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
			 struct listing *listing)
{
	return handle ? captured_list(request, handle, TREE_NAMES, offset, listing)
		      : names_list(request, 0, offset, list_uncached, listing);
}

static int refuse(struct fs_request *request, const char *name)
{
	return reterr_set(&request->err, -EPERM,
			  ".protofs/data/atoms/in takes only symlinks to atoms, and '%s' is none: "
			  "make the tool preserve symlinks (cp -a, rsync -a, rclone -l, zip -y)",
			  name);
}

static int links_symlink(struct fs_request *request, const char *name, const char *target,
			 struct entry *ret)
{
	char canonical[NAMES_TARGET_SIZE];
	struct engine_pointer pointer;

	if (text_parse_pointer(target, &pointer) < 0)
		return refuse(request, name);
	(void)names_target(&pointer, canonical);
	int r = strcmp(target, canonical) == 0 ? copy_begin_change(request) : refuse(request, name);
	if (r == 0)
		r = copy_check_importable(request, &pointer.segment);
	if (r == 0)
		r = uncached(names_symlink(request, name, &pointer, ret), ret);
	return r < 0 ? r : copy_import_name(request, &pointer);
}

/* GNU tar reserves each name with an empty file of mode 0, and makes the symlinks at its end. */
static int links_create(struct fs_request *request, const char *name, mode_t mode, int flags,
			struct entry *ret, struct opened *ret_opened)
{
	int r = (mode & 07777) == 0 ? copy_begin_change(request) : refuse(request, name);
	return r < 0 ? r : uncached(names_reserve(request, name, flags, ret, ret_opened), ret);
}

static int begin_removal(struct fs_request *request, const char *name)
{
	struct entry entry = {0};

	int r = copy_begin_change(request);
	if (r == 0 && names_lookup(request, name, &entry) == 0 && S_ISLNK(entry.attr.st_mode))
		import_name_removing(copy_state_of(request)->import);
	return r;
}

static int links_unlink(struct fs_request *request, const char *name)
{
	int r = begin_removal(request, name);
	return r < 0 ? r : names_unlink(request, name);
}

static int links_rename(struct fs_request *request, const char *from, const char *to,
			unsigned flags)
{
	int r = flags & ~(unsigned)RENAME_NOREPLACE ? -EINVAL : begin_removal(request, to);
	return r < 0 ? r : names_rename(request, from, to, flags);
}

const struct view view_copy_names = {
	.name = ".protofs/data/atoms/in",
	.within = NODE_COPY,
	.getattr = links_getattr,
	.lookup = links_lookup,
	.opendir = copy_directory_open,
	.readdir = links_readdir,
	.symlink = links_symlink,
	.create = links_create,
	.unlink = links_unlink,
	.rename = links_rename,
};
