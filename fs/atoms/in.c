/*
 * atoms/in/: a file that is written here becomes an atom, and its name a symlink to that atom.
 *
 *   staged file (in_file.c) --close--> stored name (names.c)
 *         |
 *         +--close of a transient name (in.h)--> link in memory (in_link.c)
 *
 * The first two are in a staging directory, and shadow a stored name. A name is stored before its
 * staged entry is hidden, and readers look in the opposite order, so they need no lock. The hidden
 * entry follows renames while the file is open, since another write replaces the link. The kernel
 * caches a stored name only once that entry is gone.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "fs/atoms/in_internal.h"
#include "fs/core/cluster/change.h"
#include "fs/core/reply/readdir_cache.h"
#include "fs/posix/tree_node.h"
#include "fs/shared/client.h"
#include "fs/shared/locks.h"
#include "fs/update/name_update.h"
#include "tree/snapshot/undo.h"

/*
 * Beyond LINKS_MAX links in memory, the oldest are evicted. The rest of NAMES_MAX is for staged
 * files. A name takes up to two nodes, and the node table is shared with the other views.
 */
constexpr int LINKS_MAX = 100000;
constexpr int NAMES_MAX = 1 << 17;
static_assert(4 * NAMES_MAX <= NODE_TABLE_MAX,
	      "a full directory of names must not keep others from making nodes");

constexpr int PARKED_MAX = 64 << 20; /* of large staged files, at a role change */

/* The readdir offsets of stored names follow those of staged ones. */
constexpr uint64_t STORED_BEGIN = (uint64_t)1 << 56;

/* ---- Reading -------------------------------------------------------------------------------- */

/* Those of the top in which the directory of REQUEST lies. */
static struct aliases *aliases_of_top(const struct fs_request *request)
{
	const struct atoms_in *in = in_of(request->fs);

	if (node_top(request->id) == NODE_COPY_NAMES)
		return in->copy_aliases;
	return node_top(request->id) == NODE_BY_NAME ? in->by_name_aliases : in->in_aliases;
}

static int in_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	const uint64_t stored_ns = names_modified_ns(request);

	int r = staging_getattr(request, handle, ret);
	if (r == 0)
		attr_advance_time(&ret->attr, stored_ns);
	return r;
}

/* A tree with a damaged log cannot tell that a name is absent. A transient name does not need it. */
[[nodiscard]] static int find_stored(struct fs_request *request, const char *name,
				     struct entry *ret)
{
	const int r = names_lookup(request, name, ret);

	return r == -EIO && !in_name_is_durable(name) ? -ENOENT : r;
}

int in_find(struct fs_request *request, const char *name, struct entry *ret)
{
	struct node *const own = request->node;

	request->node = node_get(fs_nodes(request->fs), NODE_ATOMS_IN);
	int r = staging_lookup(request, name, ret);
	request->node = own;
	if (r != -ENOENT || strlen(name_key_leaf(name)) > TREE_NAME_MAX)
		return r;
	const bool is_open = staging_presence(in_of(request->fs)->staging, name) != STAGING_ABSENT;
	r = find_stored(request, name, ret);
	if (is_open)
		ret->entry_timeout = FS_NEVER;
	return r;
}

static int in_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	aliases_enable(in_of(request->fs)->in_aliases);
	return in_find(request, name, ret);
}

int in_resolve(struct fs_request *request, const char *name, struct engine_pointer *ret)
{
	struct node *node = staging_find(in_of(request->fs)->staging, name);
	struct named_atom atom;
	const bool is_link = node && in_link_describe(node, &atom);

	if (node)
		node_unref(fs_nodes(request->fs), node, 1);
	if (!is_link)
		return names_resolve(request, name, ret);
	*ret = atom.pointer;
	return 0;
}

static enum view_tree_verdict filter_stored(struct fs *fs, const char *name)
{
	const enum staging_presence presence = staging_presence(in_of(fs)->staging, name);

	if (presence == STAGING_HIDDEN)
		return VIEW_TREE_LIST_UNCACHED;
	return presence == STAGING_SHOWN ? VIEW_TREE_OMIT : VIEW_TREE_LIST;
}

bool in_may_cache(const struct fs_request *request)
{
	return request->fs->options.role == FS_ROLE_STANDALONE;
}

static int in_opendir(struct fs_request *request, struct opened *ret)
{
	struct fs *fs = request->fs;

	if (!in_may_cache(request))
		return 0;
	ret->keep_cache = true;
	ret->cache_readdir = readdir_cache_acquire(fs->readdir_cache, request->id, clock_now_ms());
	ret->handle = ret->cache_readdir ? VIEW_TREE_CACHING : 0;
	return 0;
}

static void in_releasedir(struct fs_request *request, uint64_t handle)
{
	if (handle == VIEW_TREE_CACHING)
		readdir_cache_release(request->fs->readdir_cache, request->id);
}

static int in_readdir(struct fs_request *request, uint64_t, uint64_t offset,
		      struct listing *listing)
{
	if (listing_wants_attr(listing))
		aliases_enable(aliases_of_top(request));
	if (offset < STORED_BEGIN && !staging_list(request, offset, listing))
		return 0;
	return names_list(request, STORED_BEGIN, offset, filter_stored, listing);
}

/* ---- Changing ------------------------------------------------------------------------------- */

/* Shells ignore errors of close(2), so a name that cannot be stored is refused at the open. */
int in_allow(struct fs_request *request, const char *name)
{
	const uint64_t directory = name_key_directory(name);
	char path[NESTED_PATH_SIZE];
	struct tree_attr attr;

	if (!in_name_is_durable(name))
		return 0;
	if (tree_is_damaged(tree_of(request)))
		return reterr_set(
			&request->err, -EROFS,
			".protofs/atoms/in/%s: the name cannot be stored: the metadata is "
			"unreadable; see `protofs status`",
			in_name_path(request->fs, name, path));
	const int r = names_check_writer(request);
	/* The kernel does not know if the directory was removed through another top. */
	return r < 0 || directory == TREE_NAMES
		       ? r
		       : tree_attr(tree_for_metadata(request), directory, &attr);
}

/* For the same reason, the write reports the quota. */
static int admit(struct fs_request *request, uint64_t end)
{
	constexpr int WRITE_MAX = 1 << 20; /* by which the scratch file of a large record grows */

	tree_undo_make_room(tree_of(request), end < WRITE_MAX ? end : WRITE_MAX);
	return tree_check_quota(tree_of(request), ENGINE_FRAME_HEADER_SIZE + end);
}

int in_await_aliases(struct fs_request *request, int r)
{
	view_tree_settle(request->fs); /* the kernel may never have known a link that was removed */
	aliases_await(in_of(request->fs)->in_aliases);
	aliases_await(in_of(request->fs)->by_name_aliases);
	return r;
}

int in_await_other_tops(struct fs_request *request, int r)
{
	const struct atoms_in *in = in_of(request->fs);
	const bool is_by_name = node_top(request->id) == NODE_BY_NAME;

	if (is_by_name)
		view_tree_settle(request->fs);
	aliases_await_holding(is_by_name ? in->in_aliases : in->by_name_aliases,
			      aliases_of_top(request));
	return r;
}

static int in_create(struct fs_request *request, const char *name, mode_t mode, int flags,
		     struct entry *ret, struct opened *ret_opened)
{
	struct staging_claim claim = {};

	int r = flags & O_EXCL ? in_claim(request, name, &claim) : 0;
	if (r == 0)
		r = staging_create(request, name, mode, flags, ret, ret_opened);
	struct node *node = r == 0 && claim.ticket ? node_get(fs_nodes(request->fs), ret->id)
						   : nullptr;
	if (node) {
		struct staging_file *file = staging_file_of(node);
		mutex_lock(&file->content_lock);
		file->claim = claim;
		mutex_unlock(&file->content_lock);
		node_unref(fs_nodes(request->fs), node, 1);
	} else {
		in_unclaim(request->fs, claim);
	}
	names_changed(request->fs, name);
	return r;
}

static int in_mknod(struct fs_request *request, const char *name, mode_t mode, dev_t device,
		    struct entry *ret)
{
	int r = staging_mknod(request, name, mode, device, ret);
	names_changed(request->fs, name);
	return r;
}

static int in_unlink(struct fs_request *request, const char *name)
{
	struct entry entry = {};

	request_block_unrepeatable(request);
	in_lock(request->fs);
	int r = find_stored(request, name, &entry);
	if (r == 0 || client_resumes(request, UPDATE_UNLINK))
		r = names_unlink(request, name);
	/* A follower may have a transient name. */
	if ((r == 0 || r == -ENOENT || (r == -EROFS && fs_follows(request->fs))) &&
	    staging_unlink(request, name) == 0)
		r = 0;
	if (r == 0)
		in_draft_follow(request->fs, name, "", false);
	in_unlock(request->fs);
	names_changed(request->fs, name);
	return in_await_other_tops(request, r);
}

/* Sets the pointer and the size in ATOM. */
[[nodiscard]] static int find_atom(struct fs_request *request, const char *target,
				   struct named_atom *atom)
{
	struct engine_frame frame = {};

	if (!names_parse_target(target, &atom->pointer))
		return reterr_set(
			&request->err, -EINVAL,
			".protofs/atoms/in: the target of a symlink must be ../UUID/OFFSET");
	struct engine_segment *segment =
		engine_segment_find(request->engine, &atom->pointer.segment);
	int r = segment ? engine_frame_at(request->engine, segment, atom->pointer.offset, &frame)
			: -ENOENT;
	if (r == -ENOENT || (r == 0 && frame.format >= ENGINE_FORMAT_OURS_MIN))
		return reterr_set(&request->err, -ENOENT,
				  ".protofs/atoms/in: there is no atom at %s", target);
	atom->size = frame.size;
	return r;
}

static int in_symlink(struct fs_request *request, const char *name, const char *target,
		      struct entry *ret)
{
	struct named_atom atom = {
		.uid = request->uid, .gid = request->gid, .mtime_ns = clock_wall_ns()};

	request_block_unrepeatable(request);
	int r = find_atom(request, target, &atom);
	if (r == 0)
		r = in_await_other_tops(request,
					names_put_if(request, name, &atom, NAME_UPDATE_ABSENT));
	return r < 0 ? r : in_lookup(request, name, ret);
}

static int in_mkdir(struct fs_request *request, const char *name, mode_t mode, struct entry *ret)
{
	aliases_enable(in_of(request->fs)->in_aliases);
	return names_mkdir(request, name, mode, false, ret);
}

static int in_fsyncdir(struct fs_request *request)
{
	const struct fs *fs = request->fs;
	const bool follows = fs->options.role == FS_ROLE_FOLLOWER;

	/* Only the links in memory can have atoms that are not durable. */
	if (fs->client && staging_count_done(in_of(fs)->staging) == 0)
		return 0;
	/* The names that this member accepted as the leader may be lost. */
	if (follows && !fs->client && fs->had_role[FS_ROLE_LEADER])
		return request_check_leader(request);
	if (fs->options.read_only && !follows)
		return 0;
	request_block(request);
	const int r = names_commit(request);
	return r < 0 ? r : change_commit(request, nullptr, 0);
}

static const struct view view_directory = {
	.name = "a directory in .protofs/atoms/in",
	.getattr = names_directory_getattr,
	.setattr = names_directory_setattr,
	.lookup = in_lookup,
	.opendir = in_opendir,
	.readdir = in_readdir,
	.releasedir = in_releasedir,
	.resume = view_always_resumes,
	.fsyncdir = in_fsyncdir,
	.create = in_create,
	.mknod = in_mknod,
	.mkdir = in_mkdir,
	.unlink = in_unlink,
	.rmdir = names_rmdir,
	.symlink = in_symlink,
	.rename = in_rename,
	.any_member = true,
};

const struct view view_in = {
	.name = "atoms/in",
	.nested = &view_directory,
	.mkdir = in_mkdir,
	.rmdir = names_rmdir,
	.getattr = in_getattr,
	.setattr = staging_setattr,
	.lookup = in_lookup,
	.opendir = in_opendir,
	.readdir = in_readdir,
	.releasedir = in_releasedir,
	.resume = view_always_resumes, /* the readdir cache outlasts a role */
	.fsyncdir = in_fsyncdir,
	.create = in_create,
	.mknod = in_mknod,
	.unlink = in_unlink,
	.symlink = in_symlink,
	.rename = in_rename,
	.any_member = true,
};

/* ---- The module ----------------------------------------------------------------------------- */

static void drop_aliases(struct atoms_in *in)
{
	aliases_free(in->in_aliases);
	aliases_free(in->copy_aliases);
	aliases_free(in->by_name_aliases);
	in->in_aliases = in->copy_aliases = in->by_name_aliases = nullptr;
}

static void drop_staged(struct fs *fs, struct atoms_in *in)
{
	for (struct node *node = nullptr; (node = node_table_next(fs_nodes(fs), node));) {
		node->is_kept = false;
		if (node->view == &view_in_file && staging_file_of(node)->claim.ticket != 0)
			locks_forget_handle(fs, staging_file_of(node)->claim.directory,
					    staging_file_of(node)->claim.ticket);
	}
	in_draft_free_all(in);
	LIST_INIT(&in->drafts);
	LIST_INIT(&in->redirects);
	staging_free(in->staging);
	in->staging = nullptr;
}

static void module_atoms_in_stop(struct fs *fs, void *state)
{
	struct atoms_in *in = state;

	drop_aliases(in);
	drop_staged(fs, in);
	mutex_done(&in->drafts_lock);
	mutex_done(&in->lock);
	free(in);
}

/* Their scratch files end with the engine, so those wait in memory. */
static bool keep_staged(struct fs *fs)
{
	uint64_t budget = PARKED_MAX;
	struct named_atom unused;

	for (struct node *node = nullptr; (node = node_table_next(fs_nodes(fs), node));) {
		const bool is_file = node->view == &view_in_file;
		if (is_file && blob_park(&staging_file_of(node)->content, &budget) < 0)
			return false;
		node->is_kept = is_file || in_link_describe(node, &unused);
	}
	return true;
}

/* With writers=any, the staged files outlast a role, as open ordinary files do. */
static void module_atoms_in_suspend(struct fs *fs, void *state)
{
	struct atoms_in *in = state;

	drop_aliases(in);
	for (size_t i = 0; i < RECORDS_RECENT; i++)
		in->recent[i] = nullptr; /* the table frees them */
	memset(in->removed, 0, sizeof(in->removed));
	if (!client_will_resume(fs->client) || !keep_staged(fs))
		drop_staged(fs, in);
}

static void resume_staged(struct fs *fs, struct atoms_in *in)
{
	staging_resume(in->staging);
	for (struct node *node = nullptr; (node = node_table_next(fs_nodes(fs), node));)
		if (node->view == &view_in_file)
			staging_file_of(node)->content.engine = fs_engine(fs);
}

static int module_atoms_in_start(struct fs *fs, struct reterr *err, void **ret_state)
{
	const struct staging_options options = {
		.id = NODE_ATOMS_IN,
		.directory = &view_in,
		.file = &view_in_file,
		.names_max = NAMES_MAX,
		.done_max = LINKS_MAX,
		.size_max = fs_options(fs)->blob_size_max,
		.mode = 01733,
		/* The kernel may cache the files of a million names that are links by now. */
		.ephemeral = true,
		.allow = in_allow,
		.admit = admit,
	};
	struct atoms_in *in = *ret_state ? *ret_state : calloc(1, sizeof(*in));
	if (!in)
		return reterr_set(err, -ENOMEM, "cannot create .protofs/atoms/in");
	if (!*ret_state) {
		mutex_init(&in->lock, "fs.atoms_in");
		mutex_init(&in->drafts_lock, "fs.drafts");
	}
	*ret_state = in;
	int r = aliases_new(fs, NODE_ATOMS_IN, &in->in_aliases);
	if (r == 0)
		r = aliases_new(fs, NODE_COPY_NAMES, &in->copy_aliases);
	if (r == 0)
		r = aliases_new(fs, NODE_BY_NAME, &in->by_name_aliases);
	if (r == 0 && in->staging)
		resume_staged(fs, in);
	else if (r == 0)
		r = staging_new(fs, &options, &in->staging);
	if (r < 0)
		return reterr_set(err, r, "cannot create .protofs/atoms/in");
	fs_add_fixed(fs, NODE_BY_NAME, &view_by_name);
	return 0;
}

static int module_atoms_in_finish(struct fs *fs, void *state, struct reterr *err)
{
	const struct atoms_in *in = state;

	return !in->staging || !fs_engine(fs) || client_will_resume(fs->client)
		       ? 0
		       : in_file_finish_all(fs, err);
}

/* A record shows the owner and the times of its link. */
static void module_atoms_in_changed(const struct fs_request *request)
{
	const uint64_t record = node_of_record(node_tree_inode(request->id));

	if (node_is_auxiliary(request->id) && record &&
	    aliases_are_enabled(in_of(request->fs)->by_name_aliases))
		fs_invalidate_attr(request->fs, record);
}

const struct module module_atoms_in = {.start = module_atoms_in_start,
				       .finish = module_atoms_in_finish,
				       .stop = module_atoms_in_stop,
				       .suspend = module_atoms_in_suspend,
				       .changed = module_atoms_in_changed,
				       .sync = names_commit};
