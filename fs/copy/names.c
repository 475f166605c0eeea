/*
 * .protofs/data/atoms/in: the stored names of atoms/in, as plain symlinks. A name may be copied in
 * before its atom.
 *
 * All processes share the kernel's cache, but each lease shows the names of its own time. So only a
 * name on which they all agree with the present is cached, until it changes (atoms/aliases.h).
 *
 * Their directories appear here too, and are in the same capture. Names are keys (name_key.h).
 *
 * A link here can be replaced, but not removed (whiteouts.c). tar and unzip first create a regular
 * file as a placeholder, and make the symlinks at their end. They may never get there, so the
 * placeholder for an existing link is stored under another name, and shadows the link only here.
 */
#include "fs/atoms/names.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>

#include "base/hash.h"
#include "fs/atoms/aliases.h"
#include "fs/atoms/in.h"
#include "fs/collect/name_scan.h"
#include "fs/copy/state.h"
#include "fs/core/caller.h"
#include "fs/core/node/name_key.h"
#include "fs/pack/name_check.h"
#include "fs/posix/tree_node.h"
#include "tree/hidden.h"

constexpr int CACHED_DAYS = 8; /* outlasts the pause between two backups */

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

#define ASIDE_PREFIX ATOMS_IN_TRANSIENT "placeholder-"

/* What the tree has for a name. An id is 0 if the file does not exist. */
struct slot {
	struct entry link, placeholder, directory;
	char placeholder_name[NAME_KEY_SIZE];
};

[[nodiscard]] static int find_slot(struct fs_request *request, const char *name, struct slot *ret)
{
	char text[HASH_TEXT_LENGTH + 1];
	struct entry entry = {};

	*ret = (struct slot){};
	(void)snprintf(ret->placeholder_name, sizeof(ret->placeholder_name), "%s", name);
	int r = names_lookup(request, name, &entry);
	if (r == 0 && S_ISLNK(entry.attr.st_mode)) {
		const struct hash hash = hash_of(name, strlen(name));
		ret->link = entry;
		(void)snprintf(ret->placeholder_name, sizeof(ret->placeholder_name),
			       ASIDE_PREFIX "%s", hash_format(&hash, text));
		r = names_lookup(request, ret->placeholder_name, &entry);
	}
	if (r == 0)
		*(S_ISDIR(entry.attr.st_mode) ? &ret->directory : &ret->placeholder) = entry;
	return r == -ENOENT ? 0 : r;
}

void copy_share_name(struct fs_request *request, const struct capture *capture, const char *name,
		     uint64_t inode, struct entry *entry)
{
	struct tree_attr then;
	struct engine_pointer atom;
	struct slot slot;

	if (capture->directory != TREE_NAMES || fs_options(request->fs)->role != FS_ROLE_STANDALONE)
		return;
	aliases_enable(names_copy_aliases(request->fs));
	if (find_slot(request, name, &slot) < 0 || slot.placeholder.id ||
	    node_tree_inode(slot.link.id) != inode || tree_attr(capture->tree, inode, &then) < 0 ||
	    attr_ns_of(&slot.link.attr.st_ctim) != (uint64_t)then.ctime_ns ||
	    !captures_agree(copy_state_of(request)->captures, name, inode) ||
	    name_scan_target(capture->tree, inode, &atom) < 0 ||
	    captured_lacks_atom(request, capture->lease, &atom))
		return;
	*entry = slot.link;
	entry->entry_timeout *= (double)CACHED_DAYS;
	entry->attr_timeout *= (double)CACHED_DAYS;
}

static int links_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	const uint64_t lease = leases_own(copy_state_of(request)->leases, request, LEASE_WALK_NONE);
	struct slot slot;

	if (lease)
		return captured_lookup(request, lease, TREE_NAMES, name, ret);
	const int r = find_slot(request, name, &slot);
	if (r < 0)
		return r;
	if (slot.directory.id)
		return captured_directory(request, node_tree_inode(slot.directory.id), ret);
	if (!slot.placeholder.id && (!slot.link.id || copy_whiteout_hides(request, slot.link.id)))
		return -ENOENT;
	*ret = slot.placeholder.id ? slot.placeholder : slot.link;
	return uncached(0, ret);
}

static enum view_tree_verdict list_uncached(struct fs *, const char *)
{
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
			  name_key_leaf(name));
}

/*
 * Only root and the mount's owner may restore. The kernel enforces that in the top, but a directory
 * of records shows its own owner and mode. With idmap, the requests that create a file have a caller.
 */
[[nodiscard]] static int begin_restore(struct fs_request *request)
{
	if (node_kind(request->id) == NODE_NESTED && request->uid != CALLER_UNKNOWN &&
	    !caller_is_owner(request))
		return reterr_set(&request->err, -EACCES,
				  "only root and the owner of the mount can change .protofs/data");
	return copy_begin_change(request);
}

[[nodiscard]] static int begin_change(struct fs_request *request, const char *name,
				      struct slot *ret)
{
	const int r = begin_restore(request);

	return r < 0 ? r : find_slot(request, name, ret);
}

/* Call before a link takes the place of SLOT. If EXCLUSIVE, the caller must have unlinked it. */
[[nodiscard]] static int begin_replace(struct fs_request *request, const struct slot *slot,
				       bool exclusive)
{
	if (slot->directory.id)
		return exclusive ? -EEXIST : -EISDIR;
	if (exclusive && (slot->placeholder.id ||
			  (slot->link.id && !copy_whiteout_hides(request, slot->link.id))))
		return -EEXIST;
	if (!slot->link.id)
		return 0;
	copy_whiteout_end(request, slot->link.id);
	return slot->placeholder.id ? names_unlink(request, slot->placeholder_name) : 0;
}

[[nodiscard]] static int end_replace(struct fs_request *request, const char *name,
				     const struct engine_pointer *atom, int added)
{
	char target[NAMES_TARGET_SIZE], path[NESTED_PATH_SIZE];

	const int depth =
		nested_path(tree_of(request), name_key_directory(name), name_key_leaf(name), path);
	if (depth < 0)
		return depth;
	(void)names_target(atom, (unsigned)depth, target);
	const struct import_name link = {*atom, name_checksum(path, slice_of_text(target)), added};
	return copy_import_name(request, &link);
}

/* A link must not replace a record unless its atom is here, or can still arrive. */
static int check_target(struct fs_request *request, const struct engine_pointer *atom)
{
	CLEANUP(engine_holders_done) struct engine_holders all = {};
	struct engine *e = request->engine;
	struct engine_segment_info info;

	if (engine_kept_atom(e, atom))
		return 0;
	int r = copy_check_importable(request, &atom->segment);
	if (r == 0 && engine_has_remnants(e, &atom->segment))
		r = engine_holders(e, &atom->segment, true, &all);
	/* The tool has skipped the files that a retired holder still shows. */
	for (size_t i = 0; r == 0 && i < all.count; i++) {
		const uint32_t number = engine_segment_number(all.items[i]);
		if (!engine_segment_at(e, number) &&
		    leases_segment(copy_state_of(request)->leases, number, &info))
			r = reterr_set(
				&request->err, -EBUSY,
				"this atom was freed during an earlier copy of the mount: copy it in once that one has ended");
	}
	return r;
}

static int links_symlink(struct fs_request *request, const char *name, const char *target,
			 struct entry *ret)
{
	struct engine_pointer pointer;
	struct slot slot = {};

	int r = names_parse_target(target, &pointer) ? begin_change(request, name, &slot)
						     : refuse(request, name);
	if (r == 0)
		r = check_target(request, &pointer);
	if (r == 0)
		r = begin_replace(request, &slot, true);
	if (r == 0)
		r = uncached(names_symlink(request, name, &pointer, ret), ret);
	return r < 0 ? r : end_replace(request, name, &pointer, slot.link.id ? 0 : 1);
}

/*
 * The placeholder of GNU tar has mode 0. unzip writes the target into its placeholder, and reads it
 * back. A tool that has followed a link only writes, or creates a temporary file with O_EXCL.
 */
static bool is_placeholder(mode_t mode, int flags)
{
	return (mode & 07777) == 0 || (flags & (O_ACCMODE | O_EXCL)) == O_RDWR;
}

static int links_create(struct fs_request *request, const char *name, mode_t mode, int flags,
			struct entry *ret, struct opened *ret_opened)
{
	struct slot slot = {};

	int r = is_placeholder(mode, flags) ? begin_change(request, name, &slot)
					    : refuse(request, name);
	if (r < 0)
		return r;
	r = names_reserve(request, slot.placeholder_name, mode & 0600, flags, ret, ret_opened);
	return uncached(r, ret);
}

static int links_unlink(struct fs_request *request, const char *name)
{
	struct slot slot = {};

	const int r = begin_change(request, name, &slot);
	if (r < 0 || slot.directory.id)
		return r < 0 ? r : -EISDIR;
	if (slot.link.id)
		copy_whiteout_add(request, slot.link.id);
	if (slot.placeholder.id)
		return names_unlink(request, slot.placeholder_name);
	return slot.link.id ? 0 : -ENOENT;
}

static int links_rename(struct fs_request *request, const char *from, const char *to,
			unsigned flags)
{
	struct slot source = {}, target = {};
	struct engine_pointer pointer = {};

	int r = flags & ~(unsigned)RENAME_NOREPLACE ? -EINVAL
						    : begin_change(request, from, &source);
	if (r == 0 && source.placeholder.id)
		r = refuse(request, from);
	if (r == 0 && source.directory.id)
		r = -EXDEV;
	if (r == 0)
		r = names_resolve(request, from, &pointer);
	if (r == 0)
		r = find_slot(request, to, &target);
	if (r == 0)
		r = begin_replace(request, &target, flags & RENAME_NOREPLACE);
	if (r == 0)
		r = names_move(request, from, to, target.link.id ? 0 : flags);
	return r < 0 ? r : end_replace(request, to, &pointer, target.link.id ? -1 : 0);
}

/* As a link does, a directory replaces a record that the caller has unlinked. */
static int links_mkdir(struct fs_request *request, const char *name, mode_t mode, struct entry *ret)
{
	struct slot slot = {};

	int r = begin_change(request, name, &slot);
	if (r == 0)
		r = begin_replace(request, &slot, true);
	if (r == 0)
		r = names_mkdir(request, name, mode, slot.link.id != 0, ret);
	return r < 0 ? r : captured_directory(request, node_tree_inode(ret->id), ret);
}

static int directory_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	return captured_directory(request, node_names_directory(request->id), ret);
}

static int directory_setattr(struct fs_request *request, const uint64_t *handle,
			     const struct setting *setting, struct entry *ret)
{
	int r = begin_restore(request);

	if (r == 0)
		r = names_directory_setattr(request, handle, setting, ret);
	return r < 0 ? r : directory_getattr(request, handle, ret);
}

static const struct view view_directory = {
	.name = "a directory in .protofs/data/atoms/in",
	.within = NODE_COPY,
	.getattr = directory_getattr,
	.setattr = directory_setattr,
	.lookup = links_lookup,
	.opendir = copy_directory_open,
	.readdir = links_readdir,
	.symlink = links_symlink,
	.create = links_create,
	.mkdir = links_mkdir,
	.unlink = links_unlink,
	.rename = links_rename,
};

const struct view view_copy_names = {
	.name = ".protofs/data/atoms/in",
	.within = NODE_COPY,
	.nested = &view_directory,
	.getattr = links_getattr,
	.lookup = links_lookup,
	.opendir = copy_directory_open,
	.readdir = links_readdir,
	.symlink = links_symlink,
	.create = links_create,
	.mkdir = links_mkdir,
	.unlink = links_unlink,
	.rename = links_rename,
};
