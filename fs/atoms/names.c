/* The stored names of atoms; see names.h. Most requests are forwarded to the tree's view. */
#include "fs/atoms/names.h"

#include <errno.h>
#include <stdio.h>

#include "base/clock.h"
#include "base/model/format_feature.h"
#include "fs/atoms/in_internal.h"
#include "fs/collect/name_scan.h"
#include "fs/collect/naming.h"
#include "fs/core/features.h"
#include "fs/core/reply/readdir_cache.h"
#include "fs/posix/tree_node.h"
#include "fs/posix/tree_shared.h"
#include "fs/update/name_update.h"
#include "tree/dependency.h"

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

int names_directory_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	return directory_entry(request, node_names_directory(request->id), ret);
}

int names_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	const uint64_t id = enter(request, name_key_directory(name));
	int r = leave(request, id, view_tree.lookup(request, name_key_leaf(name), ret));
	if (r == 0 && tree_is_nested(node_tree_inode(ret->id)))
		return directory_entry(request, node_tree_inode(ret->id), ret);
	return r == 0 && ret->id == 0 ? -ENOENT : r;
}

int names_resolve_link(struct fs_request *request, const char *name, uint64_t *ret_link,
		       struct engine_pointer *ret)
{
	struct entry entry = {};

	/* A writer may replace the link between the two steps. */
	for (uint64_t tried = 0;; tried = entry.id) {
		int r = names_lookup(request, name, &entry);
		if (r == 0)
			r = name_scan_target(tree_of(request), inode_of(entry.id), ret);
		if (r == 0)
			*ret_link = inode_of(entry.id);
		if (r != -EINVAL || entry.id == tried)
			return r;
	}
}

int names_resolve(struct fs_request *request, const char *name, struct engine_pointer *ret)
{
	uint64_t link;

	return names_resolve_link(request, name, &link, ret);
}

int names_list(struct fs_request *request, uint64_t base, uint64_t offset,
	       view_tree_filter_fn *filter, struct listing *listing)
{
	const uint64_t id = enter(request, node_names_directory(request->id));
	return leave(request, id,
		     view_tree_list_filtered(request, base, offset, filter, node_top(id), listing));
}

uint64_t names_modified_ns(struct fs_request *request)
{
	return view_tree_ctime(request, TREE_NAMES);
}

/* ---- Changing ------------------------------------------------------------------------------- */

/* What is stored outside of a request, as a role ends, can no longer be sent. */
bool names_are_sent(const struct fs_request *request)
{
	return request->fs->client && request->req;
}

int names_check_writer(struct fs_request *request)
{
	return request->req ? request_check_sender(request) : request_check_leader(request);
}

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
[[nodiscard]] static int change_begin(struct fs_request *request, const char *name,
				      enum notice notice, struct change *ret)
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
	struct entry link = {};
	struct change change;

	if (names_lookup(request, name, &link) == -ENOENT)
		return 0;
	const int r = change_begin(request, name, ANNOUNCED, &change);
	change_end(request, &change, r == 0);
	return r;
}

static int change_link(struct fs_request *request, const char *name, const struct named_atom *atom)
{
	struct change change;

	/* Nobody repeats a close(2), so the record is stored even if its writer was killed. */
	(void)tree_node_rescue_name(request, name_key_directory(name), name_key_leaf(name),
				    TREE_REMOVE);
	int r = change_begin(request, name, UNANNOUNCED, &change);
	if (r == 0)
		r = links_make(request->engine, tree_of(request), name_key_directory(name),
			       name_key_leaf(name), atom, nullptr);
	change_end(request, &change, r > 0);
	return r < 0 ? r : 0;
}

static int send_link(struct fs_request *request, const char *name, const struct named_atom *atom,
		     uint64_t expected)
{
	const struct name_entry entry = {.directory = name_key_directory(name),
					 .name = name_key_leaf(name),
					 .atom = *atom,
					 .expected = expected,
					 .mark = 1};
	struct change change;

	int r = change_begin(request, name, UNANNOUNCED, &change);
	if (r == 0)
		r = name_update_send(request, &entry, 1, nullptr);
	change_end(request, &change, r == 0);
	return r;
}

int names_put(struct fs_request *request, const char *name, const struct named_atom *atom)
{
	return names_put_if(request, name, atom, NAME_UPDATE_ANY);
}

int names_put_if(struct fs_request *request, const char *name, const struct named_atom *atom,
		 uint64_t expected)
{
	const struct remote_caller caller = request_caller(request);
	struct tree *tree = tree_of(request);

	int r = names_check_writer(request);
	if (r < 0 || names_are_sent(request))
		return r < 0 ? r : send_link(request, name, atom, expected);
	naming_begin(fs_naming(request->fs));
	const struct engine_position end = {
		.segment = engine_segment_find(request->engine, &atom->pointer.segment),
		.length = atom->pointer.offset + ENGINE_FRAME_HEADER_SIZE + atom->size};
	r = end.segment ? tree_depend_on(tree, &end, &caller, &request->err) : -ENOENT;
	if (r == 0)
		r = change_link(request, name, atom);
	naming_end(fs_naming(request->fs), r == 0 ? &atom->pointer : nullptr);
	return r;
}

int names_replace(struct fs_request *request, const char *name, const struct named_atom *atom,
		  uint64_t expected)
{
	struct unlinked *unlinked = &request->fs->unlinked;
	struct entry old = {};

	const bool kept = names_lookup(request, name, &old) == 0 &&
			  unlinked_keep(unlinked, tree_of(request), old.id) == 0;
	const int r = names_put_if(request, name, atom, expected);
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
	naming_end(fs_naming(request->fs), r == 0 ? pointer : nullptr);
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
	return names_unlink_moved(request, name, nullptr);
}

int names_unlink_moved(struct fs_request *request, const char *name,
		       const struct engine_pointer *moved)
{
	int r = names_check_writer(request);
	if (r < 0)
		return r;
	const struct former former =
		links_find_former(tree_of(request), name_key_directory(name), name_key_leaf(name));
	struct change change;
	r = change_begin(request, name, ANNOUNCED, &change);
	if (r == 0) {
		const uint64_t id = enter(request, name_key_directory(name));
		r = leave(request, id, view_tree.unlink(request, name_key_leaf(name)));
	}
	if (r == 0 && !names_are_sent(request))
		links_count_former(request->engine, &former, moved);
	change_end(request, &change, r == 0);
	return r;
}

/* A collection's scan may miss a name that moves, so the collection is told of its atom. */
struct moving {
	struct engine_pointer pointer;
	bool is_atom;
};

/* Call moving_end() also after an error. */
[[nodiscard]] static int moving_begin(struct fs_request *request, const char *name,
				      struct moving *ret)
{
	naming_begin(fs_naming(request->fs));
	int r = names_resolve(request, name, &ret->pointer);
	ret->is_atom = r == 0;
	/* The leader looks for itself. A rename that is served again may find its name gone. */
	return r == -EINVAL || names_are_sent(request) ? 0 : r;
}

static void moving_end(struct fs_request *request, const struct moving *moving)
{
	naming_end(fs_naming(request->fs), moving->is_atom ? &moving->pointer : nullptr);
}

/* A link that has moved to another depth has a new target, and the kernel caches the old one. */
static void refresh_target(struct fs_request *request, const char *name)
{
	struct entry link = {};

	if (names_lookup(request, name, &link) == 0)
		fs_invalidate_data(request->fs, link.id);
}

int names_rename(struct fs_request *request, const char *from, const char *to, unsigned flags)
{
	const bool exchange = flags & RENAME_EXCHANGE;
	struct moving source, target = {};
	struct change old = {}, new = {};
	const struct former former =
		links_find_former(tree_of(request), name_key_directory(to), name_key_leaf(to));

	int r = moving_begin(request, from, &source);
	const int second = exchange ? moving_begin(request, to, &target) : 0;
	if (r == 0)
		r = second < 0 ? second : names_check_writer(request);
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
	if (r == 0 && !exchange && !names_are_sent(request))
		links_count_former(request->engine, &former,
				   source.is_atom ? &source.pointer : nullptr);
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
		r = names_are_sent(request) ? tree_shared_make(request, &wanted, O_EXCL, ret)
					    : tree_make(tree_of(request), &wanted, ret);
	change_end(request, &change, r == 0);
	return r;
}

int names_mkdir(struct fs_request *request, const char *name, mode_t mode, bool replaces,
		struct entry *ret)
{
	struct tree_attr made = {};

	request_block_unrepeatable(request);
	int r = names_are_sent(request) ? names_check_writer(request)
					: fs_require_features(request, FEATURE_STRUCTURED);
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

/* With in_lock. A file that another member has staged in it will fail to close. */
static int send_rmdir(struct fs_request *request, const char *name)
{
	const uint64_t parent = name_key_directory(name);
	struct tree_attr attr;

	if (tree_lookup(tree_of(request), parent, name_key_leaf(name), &attr) == 0 &&
	    staging_has_names_in(in_of(request->fs)->staging, attr.inode))
		return -ENOTEMPTY;
	const uint64_t id = enter(request, parent);
	return leave(request, id, view_tree.rmdir(request, name_key_leaf(name)));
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
	int r = names_check_writer(request);
	if (r < 0)
		return r;
	request_block_unrepeatable(request);
	in_lock(request->fs);
	r = (names_are_sent(request) ? send_rmdir : remove_directory)(request, name);
	in_unlock(request->fs);
	return in_await_other_tops(request, r);
}

int names_directory_setattr(struct fs_request *request, const uint64_t *handle,
			    const struct setting *setting, struct entry *ret)
{
	const uint64_t directory = node_names_directory(request->id);

	int r = names_check_writer(request);
	if (r < 0)
		return r;
	const uint64_t id = enter(request, directory);
	r = leave(request, id, view_tree.setattr(request, nullptr, setting, ret));
	fs_invalidate_attr(request->fs, node_of_names(NODE_ATOMS_IN, directory));
	fs_invalidate_attr(request->fs, node_of_names(NODE_BY_NAME, directory));
	return r < 0 ? r : names_directory_getattr(request, handle, ret);
}

int names_commit(struct fs_request *request)
{
	const struct remote_caller caller = request_caller(request);

	if (fs_only_reads(request->fs))
		return 0;
	return tree_sync(tree_of(request), TREE_TOP, &caller, &request->err);
}
