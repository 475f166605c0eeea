/* The stored names of atoms; see names.h. Most requests are forwarded to the tree's view. */
#include "fs/atoms/names.h"

#include <errno.h>
#include <stdio.h>

#include "base/clock.h"
#include "fs/atoms/record.h"
#include "fs/core/cluster/change.h"
#include "fs/core/reply/readdir_cache.h"
#include "fs/posix/tree_node.h"
#include "fs/space/space.h"
#include "fs/update/name_format.h"
#include "fs/update/name_update.h"

uint64_t names_tree_id(uint64_t directory)
{
	return node_of_tree(directory) | NODE_AUXILIARY;
}

/* Redirects REQUEST to DIRECTORY, and returns the id to pass to leave(). */
static uint64_t enter(struct fs_request *request, uint64_t directory)
{
	const uint64_t id = request->id;

	request->id = names_tree_id(directory);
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

	return top == NODE_BY_NAME || top == NODE_COPY_RECORDS ? top : NODE_ATOMS_IN;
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

int names_resolve(struct fs_request *request, const char *name, struct engine_pointer *ret)
{
	struct former present;

	const int r = links_read_former(tree_for_metadata(request), name_key_directory(name),
					name_key_leaf(name), &present);
	if (r == 0 && present.is_atom)
		*ret = present.pointer;
	return r < 0 || present.is_atom ? r : present.attr.inode ? -EINVAL : -ENOENT;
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

/* Whether the request has named the change to the kernel. A close or a batch has not. */
enum notice { UNANNOUNCED, ANNOUNCED };

/* Call change_end() also after an error. */
[[nodiscard]] static int change_begin(struct fs_request *request, const char *name,
				      enum notice notice, struct names_change *ret)
{
	const struct atoms_in *in = in_of(request->fs);
	const uint64_t top = node_top(request->id);

	*ret = (struct names_change){.name = name};
	record_recall(request, name);
	int r = aliases_begin(in->copy_aliases, name, &ret->copy);
	if (r == 0 && (top != NODE_BY_NAME || notice == UNANNOUNCED))
		r = aliases_begin(in->by_name_aliases, name, &ret->by_name);
	if (r < 0 || top == NODE_ATOMS_IN)
		return r;
	return aliases_begin(in->in_aliases, name, &ret->in);
}

static void change_end(struct fs_request *request, const struct names_change *change, bool stale)
{
	const struct atoms_in *in = in_of(request->fs);

	if (change->name)
		names_changed(request->fs, change->name);
	aliases_end(in->in_aliases, change->in, stale);
	aliases_end(in->by_name_aliases, change->by_name, stale);
	aliases_end(in->copy_aliases, change->copy, stale);
	if (stale && node_top(request->id) != NODE_COPY_RECORDS)
		aliases_await(in->copy_aliases);
}

static uint64_t find_link(struct fs_request *request, const char *name)
{
	const struct former present =
		links_find_former(tree_of(request), name_key_directory(name), name_key_leaf(name));

	return S_ISLNK(present.attr.mode) ? names_tree_id(present.attr.inode) : 0;
}

/* A path walk in atoms/in that has found the old link can still read it (unlinked.h). */
int names_version_begin(struct fs_request *request, const char *name, struct names_version *ret)
{
	*ret = (struct names_version){.change.name = name, .link = find_link(request, name)};
	if (ret->link == 0)
		return 0;
	ret->is_pinned = aliases_are_enabled(in_of(request->fs)->in_aliases) &&
			 unlinked_keep(&request->fs->unlinked, tree_of(request), ret->link) == 0;
	return change_begin(request, name, UNANNOUNCED, &ret->change);
}

void names_version_end(struct fs_request *request, const struct names_version *version)
{
	const bool is_replaced = version->link &&
				 find_link(request, version->change.name) != version->link;

	if (version->is_pinned && !is_replaced)
		unlinked_drop(&request->fs->unlinked, tree_of(request), version->link);
	change_end(request, &version->change, is_replaced);
}

void names_attr_changed(struct fs *fs, uint64_t link)
{
	if (aliases_are_enabled(in_of(fs)->in_aliases) ||
	    aliases_are_enabled(in_of(fs)->copy_aliases))
		fs_invalidate_attr(fs, names_tree_id(link));
	if (node_of_record(link) && aliases_are_enabled(in_of(fs)->by_name_aliases))
		fs_invalidate_attr(fs, node_of_record(link));
}

/* Shells ignore errors of close(2), so a name that cannot be stored is refused at the open. */
int names_allow(struct fs_request *request, const char *name)
{
	char path[NESTED_PATH_SIZE];

	if (tree_is_damaged(tree_of(request)))
		return reterr_set(
			&request->err, -EROFS,
			".protofs/atoms/in/%s: the name cannot be stored: the metadata is "
			"unreadable; see `protofs status`",
			name_path(tree_of(request), name_key_directory(name), name_key_leaf(name),
				  path));
	const int r = names_check_writer(request);
	return r < 0 ? r : change_check(request);
}

int names_append(struct fs_request *request, const struct content *content,
		 struct engine_pointer *ret)
{
	const int r = space_holds_root(request) ? space_commit_files(request) : 0;

	return r < 0 ? r
		     : change_append_atom(request, content->format, content->size, content->read,
					  content->arg, ret);
}

bool names_may_append_again(struct fs_request *request, int r, unsigned tries)
{
	constexpr int TRIES_MAX = 5;

	if (r != -ENOENT || !names_are_sent(request) || tries == TRIES_MAX)
		return false;
	request->err.code = 0;
	return true;
}

int names_submit(struct fs_request *request, const struct name_entry *entries, size_t count,
		 unsigned flags, struct update_result *ret)
{
	CLEANUP(buf_done) struct buf data = {.max = UPDATE_DATA_MAX};
	int r = 0;

	for (size_t i = 0; r == 0 && i < count; i++)
		r = name_update_encode(&entries[i], &data);
	if (r < 0)
		return r;
	const struct update update = {
		.kind = UPDATE_NAME_ATOMS, .flags = flags, .data = buf_slice(&data)};
	return (flags & NAME_UPDATE_EARLY ? update_submit_here : update_submit)(
		request, names_tree_id(TREE_NAMES), &update, ret);
}

static int link_atom(struct fs_request *request, const char *name, const struct named_atom *atom,
		     uint64_t expected, unsigned flags)
{
	const struct name_entry entry = {.directory = name_key_directory(name),
					 .name = name_key_leaf(name),
					 .atom = *atom,
					 .expected = expected,
					 .mark = 1};
	struct update_result result = {};
	struct names_change change;

	int r = change_begin(request, name, UNANNOUNCED, &change);
	if (r == 0)
		r = names_submit(request, &entry, 1, flags, &result);
	change_end(request, &change, result.has_replaced);
	return r;
}

int names_put(struct fs_request *request, const char *name, const struct named_atom *atom)
{
	return names_put_if(request, name, atom, NAME_UPDATE_ANY);
}

int names_put_if(struct fs_request *request, const char *name, const struct named_atom *atom,
		 uint64_t expected)
{
	const int r = names_check_writer(request);

	return r < 0 ? r : link_atom(request, name, atom, expected, 0);
}

int names_put_version(struct fs_request *request, const char *name, const struct named_atom *atom,
		      uint64_t expected)
{
	const int r = names_check_writer(request);

	return r < 0 ? r : link_atom(request, name, atom, expected, NAME_UPDATE_VERSION);
}

int names_resume(struct fs_request *request)
{
	struct update_result last = {};

	const int r = names_submit(request, nullptr, 0, 0, &last);
	request->progress.has_finished = false;
	return r == -EEXIST || (r == 0 && last.count == 0) ? 1 : r;
}

int names_restore(struct fs_request *request, const char *name, const struct named_atom *atom)
{
	int r = request_check_leader(request);
	if (r < 0)
		return r;
	r = link_atom(request, name, atom, NAME_UPDATE_ANY, NAME_UPDATE_EARLY);
	return in_await_other_tops(request, r);
}

int names_unlink(struct fs_request *request, const char *name)
{
	const struct update update = {.kind = UPDATE_UNLINK,
				      .inode = name_key_directory(name),
				      .name = name_key_leaf(name)};
	struct names_change change;

	int r = names_check_writer(request);
	if (r < 0)
		return r;
	r = change_begin(request, name, ANNOUNCED, &change);
	if (r == 0) {
		const uint64_t id = enter(request, update.inode);
		r = leave(request, id, tree_node_remove(request, &update));
	}
	if (r == 0)
		drafters_follow(&in_of(request->fs)->drafters, name, nullptr, false);
	change_end(request, &change, r == 0);
	return r;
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
	struct names_change old = {}, new = {};

	int r = names_check_writer(request);
	if (r == 0)
		r = change_begin(request, from, ANNOUNCED, &old);
	if (r == 0)
		r = change_begin(request, to, ANNOUNCED, &new);
	if (r == 0) {
		const uint64_t id = enter(request, name_key_directory(from));
		r = leave(request, id,
			  view_tree.move(request, name_key_leaf(from),
					 names_tree_id(name_key_directory(to)), name_key_leaf(to),
					 flags));
	}
	if (r == 0 && name_key_directory(from) != name_key_directory(to)) {
		refresh_target(request, to);
		if (exchange)
			refresh_target(request, from);
	}
	if (r == 0) {
		drafters_follow(&in_of(request->fs)->drafters, from, to, exchange);
		record_recall(request, to);
	}
	if (r == 0 && exchange)
		record_recall(request, from);
	change_end(request, &old, r == 0);
	change_end(request, &new, r == 0);
	return r;
}

/* ---- Directories ---------------------------------------------------------------------------- */

/* Submits UPDATE, with NAME as its inode and name. RET may be nullptr. */
static int change_directory(struct fs_request *request, const char *name, struct update update,
			    struct update_result *ret)
{
	struct names_change change;

	update.inode = name_key_directory(name);
	update.name = name_key_leaf(name);
	int r = change_begin(request, name, ANNOUNCED, &change);
	if (r == 0)
		r = update_submit(request, names_tree_id(update.inode), &update, ret);
	change_end(request, &change, r == 0);
	return r;
}

int names_mkdir(struct fs_request *request, const char *name, mode_t mode, bool replaces,
		struct entry *ret)
{
	const struct update update = {.kind = UPDATE_MAKE,
				      .attr = {.mode = S_IFDIR | (mode & 07777),
					       .uid = request->uid,
					       .gid = request->gid}};
	struct update_result made = {};

	request_block_unrepeatable(request);
	int r = names_are_sent(request) ? names_check_writer(request)
					: request_check_leader(request);
	if (r == 0 && !names_are_sent(request))
		r = engine_check_writable(request->engine, &request->err);
	if (r < 0)
		return r;
	r = replaces ? names_unlink(request, name) : 0;
	if (r == 0)
		r = change_directory(request, name, update, &made);
	r = in_await_other_tops(request, r);
	return r < 0 ? r : directory_entry(request, made.attr.inode, ret);
}

int names_rmdir(struct fs_request *request, const char *name)
{
	int r = names_check_writer(request);
	if (r < 0)
		return r;
	request_block_unrepeatable(request);
	r = change_directory(request, name, (struct update){.kind = UPDATE_RMDIR}, nullptr);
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

int names_sync(struct fs_request *request)
{
	const struct fs *fs = request->fs;

	if (fs->client) /* each update was durable */
		return 0;
	/* The names that this member accepted as the leader may be lost. */
	if (fs->options.role == FS_ROLE_FOLLOWER && fs->had_role[FS_ROLE_LEADER])
		return request_check_leader(request);
	if (fs->options.read_only && fs->options.role != FS_ROLE_FOLLOWER)
		return 0;
	request_block(request);
	const int r = names_commit(request);
	return r < 0 ? r : change_commit(request, nullptr, 0);
}
