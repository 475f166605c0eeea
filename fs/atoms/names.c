/* The stored names of atoms; see names.h. Most requests are forwarded to the tree's view. */
#include "fs/atoms/names.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/model/format_feature.h"
#include "codec/atom_pointers.h"
#include "codec/text.h"
#include "engine/compact.h"
#include "fs/atoms/in_internal.h"
#include "fs/collect/name_scan.h"
#include "fs/collect/naming.h"
#include "fs/core/portable.h"
#include "fs/core/reply/readdir_cache.h"
#include "fs/posix/tree_node.h"
#include "tree/dependency.h"

size_t names_target(const struct engine_pointer *pointer, unsigned depth,
		    char ret[static NAMES_TARGET_SIZE])
{
	char uuid[UUID_TEXT_LENGTH + 1];
	size_t size = 0;

	for (unsigned i = 0; i < depth && i < NESTED_DEPTH_MAX; i++)
		size = (size_t)(stpcpy(ret + size, "../") - ret);
	return size + (size_t)snprintf(ret + size, NAMES_TARGET_SIZE - size, "../%s/%" PRIu64,
				       uuid_format(&pointer->segment, uuid), pointer->offset);
}

bool names_parse_target(const char *target, struct engine_pointer *ret)
{
	const unsigned slashes = nested_depth(slice_of_text(target));
	char canonical[NAMES_TARGET_SIZE];

	if (slashes < 2 || text_parse_pointer(target, ret) < 0)
		return false;
	(void)names_target(ret, slashes - 2, canonical);
	return strcmp(target, canonical) == 0;
}

/* The id by which view_tree knows DIRECTORY. */
static uint64_t id_in_tree(uint64_t directory)
{
	return node_of_tree(directory) | NODE_AUXILIARY;
}

/* Redirects REQUEST to DIRECTORY, and returns the id to pass to leave(). */
static uint64_t enter(struct fs_request *request, uint64_t directory)
{
	const uint64_t id = request->id;

	request->id = id_in_tree(directory);
	return id;
}

/* Returns R. */
static int leave(struct fs_request *request, uint64_t id, int r)
{
	request->id = id;
	return r;
}

/* ---- Reading -------------------------------------------------------------------------------- */

/* The top of REQUEST. That of a file shows the names as atoms/in does. */
static uint64_t top_of(const struct fs_request *request)
{
	const uint64_t top = node_top(request->id);

	return top == NODE_BY_NAME || top == NODE_COPY_NAMES ? top : NODE_ATOMS_IN;
}

static int directory_entry(struct fs_request *request, uint64_t inode, struct entry *ret)
{
	struct tree_attr attr;

	const int r = tree_attr(tree_for_metadata(request), inode, &attr);
	if (r < 0)
		return r;
	view_tree_entry(&attr, node_of_names(top_of(request), inode), ret);
	ret->attr_timeout = FS_BRIEFLY; /* the other tops change it unknown to the kernel */
	return 0;
}

int names_directory_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	(void)handle;
	return directory_entry(request, node_names_directory(request->id), ret);
}

int names_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	if (!fs_is_portable(request->fs))
		return -ENOENT;
	const uint64_t id = enter(request, name_key_directory(name));
	int r = leave(request, id, view_tree.lookup(request, name_key_leaf(name), ret));
	if (r == 0 && tree_is_nested(node_tree_inode(ret->id)))
		return directory_entry(request, node_tree_inode(ret->id), ret);
	return r == 0 && ret->id == 0 ? -ENOENT : r;
}

int names_resolve(struct fs_request *request, const char *name, struct engine_pointer *ret)
{
	struct entry entry = {0};

	/* A writer may replace the link between the two steps. */
	for (uint64_t tried = 0;; tried = entry.id) {
		int r = names_lookup(request, name, &entry);
		if (r == 0)
			r = name_scan_target(tree_of(request), inode_of(entry.id), ret);
		if (r != -EINVAL || entry.id == tried)
			return r;
	}
}

int names_list(struct fs_request *request, uint64_t base, uint64_t offset,
	       view_tree_filter_fn *filter, struct listing *listing)
{
	if (!fs_is_portable(request->fs))
		return 0;
	const uint64_t id = enter(request, node_names_directory(request->id));
	return leave(request, id,
		     view_tree_list_filtered(request, base, offset, filter, node_top(id), listing));
}

uint64_t names_modified_ns(struct fs_request *request)
{
	return fs_is_portable(request->fs) ? view_tree_ctime(request, TREE_NAMES) : 0;
}

/* ---- Changing ------------------------------------------------------------------------------- */

void names_changed(const struct fs *fs, const char *name)
{
	const uint64_t directory = name_key_directory(name);

	readdir_cache_changed(fs->readdir_cache, node_of_names(NODE_ATOMS_IN, directory));
	readdir_cache_changed(fs->readdir_cache, node_of_names(NODE_BY_NAME, directory));
}

struct aliases *names_copy_aliases(const struct fs *fs)
{
	return in_of(fs)->copy_aliases;
}

/* A change of one name, for the other directories that show it. */
struct change {
	const char *name;
	struct alias *in, *by_name, *copy;
};

/* Whether the request has named the change to the kernel. A close or a batch has not. */
enum notice { UNANNOUNCED, ANNOUNCED };

/* Call change_end() also after an error. */
MUST_CHECK static int change_begin(struct fs_request *request, const char *name, enum notice notice,
				   struct change *ret)
{
	const struct atoms_in *in = in_of(request->fs);
	const uint64_t top = node_top(request->id);

	*ret = (struct change){.name = name};
	record_recall(request, name);
	int r = aliases_begin(in->copy_aliases, name, &ret->copy);
	if (r == 0 && (top != NODE_BY_NAME || notice == UNANNOUNCED))
		r = aliases_begin(in->by_name_aliases, name, &ret->by_name);
	/* For a restore, see dispatch_refresh_name(). */
	if (r < 0 || top == NODE_ATOMS_IN || top == NODE_COPY_NAMES)
		return r;
	return aliases_begin(in->in_aliases, name, &ret->in);
}

static void change_end(struct fs_request *request, const struct change *change, bool stale)
{
	const struct atoms_in *in = in_of(request->fs);

	if (change->name)
		names_changed(request->fs, change->name);
	aliases_end(in->in_aliases, change->in, stale);
	aliases_end(in->by_name_aliases, change->by_name, stale);
	aliases_end(in->copy_aliases, change->copy, stale);
	if (stale && node_top(request->id) != NODE_COPY_NAMES)
		aliases_await(in->copy_aliases);
}

int names_shadow(struct fs_request *request, const char *name)
{
	struct entry link = {0};
	struct change change;

	if (names_lookup(request, name, &link) == -ENOENT)
		return 0;
	const int r = change_begin(request, name, ANNOUNCED, &change);
	change_end(request, &change, r == 0);
	return r;
}

/* The atom that a change takes a name from, for engine_unnamed(). */
struct former {
	struct engine_pointer pointer;
	bool is_atom;
};

static struct former former_find(struct tree *tree, uint64_t directory, const char *name)
{
	struct former former = {0};
	struct tree_attr link;

	former.is_atom = tree_lookup(tree, directory, name, &link) == 0 &&
			 name_scan_target(tree, link.inode, &former.pointer) == 0;
	return former;
}

/* Call after the change. KEPT is an atom that it has named, or NULL. */
static void former_count(struct engine *engine, const struct former *former,
			 const struct engine_pointer *kept)
{
	if (engine && former->is_atom && !(kept && pointer_equal(&former->pointer, kept)))
		engine_unnamed_add(engine, &former->pointer);
}

/* Returns 1 if it has replaced a file. */
static int make_link(struct engine *engine, struct tree *tree, uint64_t directory, const char *name,
		     const struct named_atom *atom)
{
	char target[NAMES_TARGET_SIZE], path[NESTED_PATH_SIZE];
	const int64_t mtime_ns = (int64_t)atom->mtime_ns;
	struct tree_new wanted = {.parent = directory,
				  .name = name,
				  .mode = S_IFLNK | 0777,
				  .uid = atom->uid,
				  .gid = atom->gid,
				  .target = target,
				  .mtime_ns = &mtime_ns};
	struct tree_attr made;

	const int depth = nested_path(tree, directory, "", path);
	if (depth < 0)
		return depth;
	(void)names_target(&atom->pointer, (unsigned)depth, target);
	int r = tree_make(tree, &wanted, &made);
	if (r != -EEXIST)
		return r;
	const struct former former = former_find(tree, directory, name);
	wanted.name = NULL;
	r = tree_make(tree, &wanted, &made);
	if (r == 0)
		r = tree_hold(tree, made.inode);
	if (r < 0)
		return r;
	r = tree_link_over(tree, made.inode, directory, name);
	tree_release(tree, made.inode);
	if (r == 0)
		former_count(engine, &former, &atom->pointer);
	return r < 0 ? r : 1;
}

int names_make_link(struct engine *engine, struct tree *tree, const char *path,
		    const struct named_atom *atom)
{
	uint64_t directory = 0;

	int r = nested_descend(tree, &path, &directory);
	if (r == 0)
		r = make_link(engine, tree, directory, path, atom);
	return r < 0 ? r : 0;
}

static int change_link(struct fs_request *request, const char *name, const struct named_atom *atom)
{
	struct change change;

	/* Nobody repeats a close(2), so the record is stored even if its writer was killed. */
	(void)!tree_node_rescue_name(request, name_key_directory(name), name_key_leaf(name),
				     TREE_REMOVE);
	int r = change_begin(request, name, UNANNOUNCED, &change);
	if (r == 0)
		r = make_link(request->engine, tree_of(request), name_key_directory(name),
			      name_key_leaf(name), atom);
	change_end(request, &change, r > 0);
	return r < 0 ? r : 0;
}

int names_put(struct fs_request *request, const char *name, const struct named_atom *atom)
{
	const struct remote_caller caller = request_caller(request);
	struct tree *tree = tree_of(request);

	int r = request_check_leader(request);
	if (r < 0)
		return r;
	naming_begin(fs_naming(request->fs));
	const struct engine_position end = {
		.segment = engine_segment_find(request->engine, &atom->pointer.segment),
		.length = atom->pointer.offset + ENGINE_FRAME_HEADER_SIZE + atom->size};
	r = end.segment ? tree_depend_on(tree, &end, &caller, &request->err) : -ENOENT;
	if (r == 0)
		r = change_link(request, name, atom);
	naming_end(fs_naming(request->fs), r == 0 ? &atom->pointer : NULL);
	return r;
}

int names_replace(struct fs_request *request, const char *name, const struct named_atom *atom)
{
	struct unlinked *unlinked = &request->fs->unlinked;
	struct entry old = {0};

	const bool kept = names_lookup(request, name, &old) == 0 &&
			  unlinked_keep(unlinked, tree_of(request), old.id) == 0;
	const int r = names_put(request, name, atom);
	if (r < 0 && kept)
		unlinked_drop(unlinked, tree_of(request), old.id);
	return r;
}

int names_symlink(struct fs_request *request, const char *name,
		  const struct engine_pointer *pointer, struct entry *ret)
{
	const struct named_atom atom = {.pointer = *pointer,
					.uid = request->uid,
					.gid = request->gid,
					.mtime_ns = clock_wall_ns()};

	int r = request_check_leader(request);
	if (r < 0)
		return r;
	naming_begin(fs_naming(request->fs));
	in_lock(request->fs);
	r = change_link(request, name, &atom);
	if (r == 0)
		in_draft_detach(request->fs, "", name);
	in_unlock(request->fs);
	naming_end(fs_naming(request->fs), r == 0 ? pointer : NULL);
	r = in_await_other_tops(request, r);
	return r < 0 ? r : names_lookup(request, name, ret);
}

int names_reserve(struct fs_request *request, const char *name, mode_t mode, int flags,
		  struct entry *ret, struct opened *ret_opened)
{
	const uint64_t id = enter(request, name_key_directory(name));
	const int r =
		leave(request, id,
		      view_tree.create(request, name_key_leaf(name), mode, flags, ret, ret_opened));

	names_changed(request->fs, name);
	return r;
}

int names_unlink(struct fs_request *request, const char *name)
{
	return names_unlink_moved(request, name, NULL);
}

int names_unlink_moved(struct fs_request *request, const char *name,
		       const struct engine_pointer *moved)
{
	int r = request_check_leader(request);
	if (r < 0)
		return r;
	const struct former former =
		former_find(tree_of(request), name_key_directory(name), name_key_leaf(name));
	struct change change;
	r = change_begin(request, name, ANNOUNCED, &change);
	if (r == 0) {
		const uint64_t id = enter(request, name_key_directory(name));
		r = leave(request, id, view_tree.unlink(request, name_key_leaf(name)));
	}
	if (r == 0)
		former_count(request->engine, &former, moved);
	change_end(request, &change, r == 0);
	return r;
}

/* A collection's scan may miss a name that moves, so the collection is told of its atom. */
struct moving {
	struct engine_pointer pointer;
	bool is_atom;
};

/* Call moving_end() also after an error. */
MUST_CHECK static int moving_begin(struct fs_request *request, const char *name, struct moving *ret)
{
	naming_begin(fs_naming(request->fs));
	int r = names_resolve(request, name, &ret->pointer);
	ret->is_atom = r == 0;
	return r == -EINVAL ? 0 : r;
}

static void moving_end(struct fs_request *request, const struct moving *moving)
{
	naming_end(fs_naming(request->fs), moving->is_atom ? &moving->pointer : NULL);
}

/* A link that has moved to another depth has a new target, and the kernel caches the old one. */
static void refresh_target(struct fs_request *request, const char *name)
{
	struct entry link = {0};

	if (names_lookup(request, name, &link) == 0)
		fs_invalidate_data(request->fs, link.id);
}

int names_rename(struct fs_request *request, const char *from, const char *to, unsigned flags)
{
	const bool exchange = flags & RENAME_EXCHANGE;
	struct moving source, target = {0};
	struct change old = {0}, new = {0};
	const struct former former =
		former_find(tree_of(request), name_key_directory(to), name_key_leaf(to));

	int r = moving_begin(request, from, &source);
	const int second = exchange ? moving_begin(request, to, &target) : 0;
	if (r == 0)
		r = second < 0 ? second : request_check_leader(request);
	if (r == 0)
		r = change_begin(request, from, ANNOUNCED, &old);
	if (r == 0)
		r = change_begin(request, to, ANNOUNCED, &new);
	if (r == 0) {
		const uint64_t id = enter(request, name_key_directory(from));
		r = leave(request, id,
			  view_tree.move(request, name_key_leaf(from),
					 id_in_tree(name_key_directory(to)), name_key_leaf(to),
					 flags));
	}
	if (r == 0 && !exchange)
		former_count(request->engine, &former, source.is_atom ? &source.pointer : NULL);
	if (r == 0 && name_key_directory(from) != name_key_directory(to)) {
		refresh_target(request, to);
		if (exchange)
			refresh_target(request, from);
	}
	if (r == 0)
		record_recall(request, to);
	if (r == 0 && exchange)
		record_recall(request, from);
	if (exchange)
		moving_end(request, &target);
	moving_end(request, &source);
	change_end(request, &old, r == 0);
	change_end(request, &new, r == 0);
	return r;
}

int names_move(struct fs_request *request, const char *from, const char *to, unsigned flags)
{
	in_lock(request->fs);
	const int r = names_rename(request, from, to, flags);
	if (r == 0)
		in_draft_detach(request->fs, from, to);
	in_unlock(request->fs);
	return in_await_other_tops(request, r);
}

/* ---- Directories ---------------------------------------------------------------------------- */

/* With in_lock. */
static int make_directory(struct fs_request *request, const char *name, mode_t mode,
			  struct tree_attr *ret)
{
	const struct tree_new wanted = {.parent = name_key_directory(name),
					.name = name_key_leaf(name),
					.mode = S_IFDIR | (mode & 07777),
					.uid = request->uid,
					.gid = request->gid};
	struct change change;

	if (staging_presence(in_of(request->fs)->staging, name) == STAGING_SHOWN)
		return -EEXIST;
	int r = change_begin(request, name, ANNOUNCED, &change);
	if (r == 0)
		r = tree_make(tree_of(request), &wanted, ret);
	change_end(request, &change, r == 0);
	return r;
}

int names_mkdir(struct fs_request *request, const char *name, mode_t mode, bool replaces,
		struct entry *ret)
{
	struct tree_attr made = {0};

	if (!fs_is_portable(request->fs))
		return reterr_set(&request->err, -EPERM,
				  "only a portable filesystem has directories of records: set "
				  "portable=yes with `protofs config set`");
	request_block_unrepeatable(request);
	int r = fs_require_features(request, FEATURE_STRUCTURED);
	if (r < 0)
		return r;
	in_lock(request->fs);
	r = replaces ? names_unlink(request, name) : 0;
	if (r == 0 && replaces)
		in_draft_detach(request->fs, "", name);
	if (r == 0)
		r = make_directory(request, name, mode, &made);
	in_unlock(request->fs);
	r = in_await_other_tops(request, r);
	return r < 0 ? r : directory_entry(request, made.inode, ret);
}

/* With in_lock. */
static int remove_directory(struct fs_request *request, const char *name)
{
	const uint64_t parent = name_key_directory(name);
	struct tree *tree = tree_of(request);
	struct tree_attr attr;
	struct change change;

	int r = tree_lookup(tree, parent, name_key_leaf(name), &attr);
	if (r == 0 && staging_has_names_in(in_of(request->fs)->staging, attr.inode))
		r = -ENOTEMPTY;
	if (r == 0)
		r = tree_node_rescue(request, parent, &attr, TREE_REMOVE);
	if (r != 0)
		return r;
	r = change_begin(request, name, ANNOUNCED, &change);
	if (r == 0)
		r = tree_rmdir(tree, parent, name_key_leaf(name));
	change_end(request, &change, r == 0);
	return r;
}

int names_rmdir(struct fs_request *request, const char *name)
{
	int r = request_check_leader(request);
	if (r < 0)
		return r;
	request_block_unrepeatable(request);
	in_lock(request->fs);
	r = remove_directory(request, name);
	in_unlock(request->fs);
	return in_await_other_tops(request, r);
}

int names_directory_setattr(struct fs_request *request, const uint64_t *handle,
			    const struct setting *setting, struct entry *ret)
{
	const uint64_t directory = node_names_directory(request->id);

	int r = request_check_leader(request);
	if (r < 0)
		return r;
	const uint64_t id = enter(request, directory);
	r = leave(request, id, view_tree.setattr(request, NULL, setting, ret));
	fs_invalidate_attr(request->fs, node_of_names(NODE_ATOMS_IN, directory));
	fs_invalidate_attr(request->fs, node_of_names(NODE_BY_NAME, directory));
	return r < 0 ? r : names_directory_getattr(request, handle, ret);
}

int names_commit(struct fs_request *request)
{
	const struct remote_caller caller = request_caller(request);

	if (!fs_is_portable(request->fs) || fs_only_reads(request->fs))
		return 0;
	return tree_sync(tree_of(request), TREE_TOP, &caller, &request->err);
}
