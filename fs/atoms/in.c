/*
 * atoms/in/: the names of records, as symlinks to their atoms (names.h). A file that is written here is a
 * draft (draft.c), and its name becomes such a link when it is published.
 *
 * The final name selects the format; see in_convert.c for renames. Invalid content never fails a write: it
 * becomes a raw atom, and .ctl/errors reports that.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/compare.h"
#include "base/thread/backoff.h"
#include "base/thread/periodic.h"
#include "fs/atoms/draft_steps.h"
#include "fs/atoms/in.h"
#include "fs/atoms/record.h"
#include "fs/atoms/views.h"
#include "fs/core/reply/readdir_cache.h"
#include "fs/posix/tree_node.h"
#include "fs/shared/client.h"
#include "fs/update/name_format.h"

constexpr mode_t TOP_MODE = 01733;
constexpr int PARKED_MAX = 64 << 20; /* of large spool files, at a role change */
constexpr int SWEEP_MS = 1000;
constexpr int SWEEP_PAUSE_MAX_MS = 30000;
constexpr int LOOKUPS_MAX = 100;

/* ---- Reading -------------------------------------------------------------------------------- */

/* Those of the top in which the directory of REQUEST lies. */
static struct aliases *aliases_of_top(const struct fs_request *request)
{
	const struct atoms_in *in = in_of(request->fs);

	if (node_top(request->id) == NODE_COPY_RECORDS)
		return in->copy_aliases;
	return node_top(request->id) == NODE_BY_NAME ? in->by_name_aliases : in->in_aliases;
}

static int in_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	const struct atoms_in *in = in_of(request->fs);

	ret->attr_timeout = FS_BRIEFLY;
	attr_directory(request->fs, &ret->attr, request->id, in->mode, 0);
	attr_set_time(&ret->attr, in->mtime_ns);
	attr_advance_time(&ret->attr, names_modified_ns(request));
	return 0;
}

static int in_setattr(struct fs_request *request, const uint64_t *handle,
		      const struct setting *setting, struct entry *ret)
{
	struct atoms_in *in = in_of(request->fs);

	if (setting->valid & SET_SIZE)
		return -EPERM;
	if (setting->valid & SET_MODE)
		in->mode = setting->attr.st_mode & 01777;
	if (setting->valid & SET_MTIME)
		in->mtime_ns = attr_ns_of(&setting->attr.st_mtim);
	return in_getattr(request, handle, ret);
}

/* Whether the regular file INODE is shown. Only the mount of its writer shows an unfinished draft. */
static bool is_visible(struct fs *fs, uint64_t inode)
{
	struct tree *tree = fs_state(fs, FS_MODULE_TREE);
	struct tree_draft draft;
	struct tree_attr attr;

	if (drafters_have(&in_of(fs)->drafters, inode))
		return true;
	if (tree_draft_get(tree, inode, &draft) == 0)
		return draft.flags & DRAFT_WAITS;
	return tree_attr(tree, inode, &attr) == 0 && attr.links > 0;
}

/* -ENOENT, or -ESTALE if NAME has just got another file. */
static int hide(struct fs_request *request, const char *name, uint64_t inode)
{
	const struct former now =
		links_find_former(tree_of(request), name_key_directory(name), name_key_leaf(name));

	return now.attr.inode == inode ? -ENOENT : -ESTALE;
}

/* A link is not cached while it has a draft, so that its next lookup can wait for the close. */
static int show_link(struct fs_request *request, const char *name, struct entry *entry)
{
	char final[TREE_NAME_MAX + 1];

	if (S_ISREG(entry->attr.st_mode))
		return record_show_private(request, name, entry);
	if (S_ISDIR(entry->attr.st_mode) ||
	    !drafters_expect(&in_of(request->fs)->drafters, drafters_hash(name)))
		return 0;
	entry->entry_timeout = FS_NEVER;
	return name_is_temporary(name_key_leaf(name), final)
		       ? record_show_private(request, name, entry)
		       : 0;
}

/* Serves atoms/by-name too. A writer may replace the link between the two steps. */
static int in_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	const bool is_by_name = node_top(request->id) == NODE_BY_NAME;
	int r = -ESTALE;

	aliases_enable(aliases_of_top(request));
	const int settled = draft_settle_name(request, name);
	if (settled < 0)
		return settled;
	for (unsigned n = 0; r == -ESTALE && n < LOOKUPS_MAX; n++) {
		r = names_lookup(request, name, ret);
		if (r == 0 && S_ISREG(ret->attr.st_mode) &&
		    !is_visible(request->fs, inode_of(ret->id)))
			r = hide(request, name, inode_of(ret->id));
		if (r == 0)
			r = (is_by_name ? record_show : show_link)(request, name, ret);
	}
	return r;
}

static enum view_tree_verdict filter_written(struct fs *fs, const char *name, uint64_t inode,
					     uint32_t mode)
{
	if (S_ISREG(mode))
		return is_visible(fs, inode) ? VIEW_TREE_LIST_UNCACHED : VIEW_TREE_OMIT;
	return drafters_expect(&in_of(fs)->drafters, drafters_hash(name)) ? VIEW_TREE_LIST_UNCACHED
									  : VIEW_TREE_LIST;
}

bool in_may_cache(const struct fs_request *request)
{
	return request->fs->options.role == FS_ROLE_STANDALONE;
}

static int in_opendir(struct fs_request *request, struct opened *ret)
{
	struct fs *fs = request->fs;

	drafters_await(&in_of(fs)->drafters, request, 0);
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
	return names_list(request, 0, offset, filter_written, listing);
}

/* ---- Changing ------------------------------------------------------------------------------- */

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
	return name ? draft_create(request, name, mode, flags, ret, ret_opened)
		    : spool_create(request, mode, ret, ret_opened);
}

/* tar uses mknod(2) for files with extended attributes. */
static int in_mknod(struct fs_request *request, const char *name, mode_t mode, dev_t,
		    struct entry *ret)
{
	const int r = draft_create(request, name, mode, 0, ret, nullptr);

	return r < 0 ? r : in_lookup(request, name, ret);
}

/* Whether NAME is a file that was written in atoms/in and is no record yet, or a temporary file. */
static bool is_scratch(struct fs_request *request, const char *name)
{
	const char *leaf = name_key_leaf(name);
	const struct former present =
		links_find_former(tree_of(request), name_key_directory(name), leaf);
	char final[TREE_NAME_MAX + 1];
	struct tree_draft draft;

	if (slice_starts_with(slice_of_text(leaf), ATOMS_IN_TRANSIENT))
		return true;
	if (S_ISLNK(present.attr.mode))
		return name_is_temporary(leaf, final) &&
		       drafters_expect(&in_of(request->fs)->drafters, drafters_hash(name));
	return !S_ISDIR(present.attr.mode) &&
	       (tree_draft_get(tree_of(request), present.attr.inode, &draft) < 0 ||
		!(draft.flags & DRAFT_BY_NAME));
}

/* mv would copy a link to another filesystem, and then remove its record. `rm -rf` gets here by a listing. */
[[nodiscard]] static int check_removal(struct fs_request *request, const char *name)
{
	char path[NESTED_PATH_SIZE];

	request_block_unrepeatable(request);
	if (node_top(request->id) != NODE_ATOMS_IN || is_scratch(request, name))
		return 0;
	return reterr_set(
		&request->err, -EPERM,
		"a record cannot be removed in .protofs/atoms/in: remove "
		".protofs/atoms/by-name/%s",
		name_path(tree_of(request), name_key_directory(name), name_key_leaf(name), path));
}

static int in_unlink(struct fs_request *request, const char *name)
{
	const int r = check_removal(request, name);

	return r < 0 ? r : in_await_other_tops(request, names_unlink(request, name));
}

static int in_rmdir(struct fs_request *request, const char *name)
{
	const int r = check_removal(request, name);

	return r < 0 ? r : names_rmdir(request, name);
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
	aliases_enable(aliases_of_top(request));
	return names_mkdir(request, name, mode, false, ret);
}

static int in_fsyncdir(struct fs_request *request)
{
	const int settled = draft_settle_all(request);
	const int r = settled == -ECANCELED ? settled : names_sync(request);

	return r < 0 ? r : settled;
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
	.rmdir = in_rmdir,
	.symlink = in_symlink,
	.rename = in_rename,
	.unnamed = true,
	.any_member = true,
};

const struct view view_in = {
	.name = "atoms/in",
	.nested = &view_directory,
	.mkdir = in_mkdir,
	.rmdir = in_rmdir,
	.getattr = in_getattr,
	.setattr = in_setattr,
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
	.unnamed = true,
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

static void module_atoms_in_stop(struct fs *, void *state)
{
	struct atoms_in *in = state;

	periodic_stop(&in->sweeper);
	drop_aliases(in);
	drafters_done(&in->drafters);
	free(in);
}

/* Readers outlast a role. With writers=any, drafts and spool files do too, as open ordinary files do. */
static void module_atoms_in_suspend(struct fs *fs, void *state)
{
	const bool resumes = client_will_resume(fs->client);
	struct atoms_in *in = state;
	uint64_t budget = PARKED_MAX;

	periodic_stop(&in->sweeper);
	drop_aliases(in);
	for (struct node *node = nullptr; (node = node_table_next(fs_nodes(fs), node));)
		node->is_kept =
			node->view == &view_draft
				? resumes
				: (node->view == &view_record && !record_of(node)->read_only) ||
					  (resumes && spool_suspend(node, &budget));
	for (size_t i = 0; i < RECORDS_RECENT; i++) {
		const struct node *node = in->recent[i];
		if (node && !node->is_kept)
			in->recent[i] = nullptr; /* the table frees it */
	}
	if (!resumes)
		LIST_INIT(&in->drafters.open);
}

/* Reports only the first of a series of failures. */
static uint64_t sweep(void *arg)
{
	struct fs *fs = arg;
	struct atoms_in *in = in_of(fs);
	struct reterr err = {};

	const int r = view_tree_is_damaged(fs) ? 0 : drafts_sweep(fs, &err);
	if (r < 0 && in->sweep_pause_ms == 0 && err.code < 0)
		fs_report(fs, &err);
	in->sweep_pause_ms = r < 0 ? backoff_next(in->sweep_pause_ms, SWEEP_MS, SWEEP_PAUSE_MAX_MS)
				   : 0;
	return r < 0 ? in->sweep_pause_ms : SWEEP_MS;
}

void in_start_sweeping(struct fs *fs)
{
	struct atoms_in *in = in_of(fs);
	struct reterr event;

	if (fs->options.read_only)
		return;
	/* After a crash, the first request must find the drafts ended. But the mount must not hang. */
	const uint64_t first_ms = drafts_are_local(fs) ? sweep(fs) : 0;
	const int r = periodic_start("drafts", sweep, fs, first_ms, &in->sweeper);
	if (r == 0)
		return;
	(void)reterr_set(&event, r, "the drafts of records are not tidied up: %s", strerror(-r));
	fs_report(fs, &event);
}

/* The leader has published a draft by itself, so the kernel may have the earlier version. */
static void forget_version(struct fs *fs, uint64_t directory, const char *leaf)
{
	const struct atoms_in *in = in_of(fs);
	struct aliases *const all[] = {in->in_aliases, in->by_name_aliases, in->copy_aliases};
	char key[NAME_KEY_SIZE];
	const char *name = name_key(directory, leaf, key);

	names_changed(fs, name);
	for (size_t i = 0; i < ARRAY_SIZE(all); i++) {
		struct alias *alias = nullptr;
		if (all[i] && aliases_are_enabled(all[i]) &&
		    aliases_begin(all[i], name, &alias) == 0)
			aliases_end(all[i], alias, true);
	}
}

static int module_atoms_in_start(struct fs *fs, struct reterr *err, void **ret_state)
{
	struct atoms_in *in = *ret_state ? *ret_state : calloc(1, sizeof(*in));
	if (!in)
		return reterr_set(err, -ENOMEM, "cannot create .protofs/atoms/in");
	if (!*ret_state) {
		drafters_init(&in->drafters);
		in->mode = TOP_MODE;
		in->mtime_ns = fs_started_ns(fs);
	}
	*ret_state = in;
	in->drafters.may_have_strays = in->drafters.may_wait = true;
	in->sweep_pause_ms = 0;
	drafts_reset(fs, forget_version);
	int r = aliases_new(fs, NODE_ATOMS_IN, &in->in_aliases);
	if (r == 0)
		r = aliases_new(fs, NODE_COPY_RECORDS, &in->copy_aliases);
	if (r == 0)
		r = aliases_new(fs, NODE_BY_NAME, &in->by_name_aliases);
	if (r < 0)
		return reterr_set(err, r, "cannot create .protofs/atoms/in");
	fs_add_fixed(fs, NODE_ATOMS_IN, &view_in);
	fs_add_fixed(fs, NODE_BY_NAME, &view_by_name);
	return 0;
}

/* Ends the drafts whose RELEASE has not come. Each holds its node, which thus stays in the table. */
static int end_drafts(struct fs *fs, struct reterr *err)
{
	struct fs_request request = {.fs = fs, .engine = fs_engine(fs)};
	int result = 0;

	atomic_init(&request.wait.state, INTERRUPT_ANSWERED);
	for (struct node *node = node_table_next(fs_nodes(fs), nullptr), *next; node; node = next) {
		node_ref(node, 1);
		request.err.code = 0;
		const int r = node->view == &view_draft ? draft_finish(&request, record_of(node))
							: 0;
		if (r < 0 && result == 0 && r != -EROFS && r != -ESTALE)
			result = reterr_set(err, r, "%s",
					    request.err.code ? request.err.text : strerror(-r));
		next = node_table_next(fs_nodes(fs), node);
		node_unref(fs_nodes(fs), node, 1);
	}
	return result;
}

static int module_atoms_in_finish(struct fs *fs, void *state, struct reterr *err)
{
	struct atoms_in *in = state;

	if (!periodic_join(in->sweeper) || client_will_resume(fs->client))
		return 0;
	const int r = end_drafts(fs, err);
	const int swept = fs->options.cluster || view_tree_is_damaged(fs)
				  ? 0
				  : drafts_sweep(fs, r < 0 ? nullptr : err);
	return r < 0 ? r : swept;
}

/* A record shows the owner, the mode and the times of its link. */
static void module_atoms_in_changed(const struct fs_request *request)
{
	const uint64_t record = node_of_record(node_tree_inode(request->id));

	if (node_is_auxiliary(request->id) && record &&
	    aliases_are_enabled(in_of(request->fs)->by_name_aliases))
		fs_invalidate_attr(request->fs, record);
}

static int module_atoms_in_sync(struct fs_request *request)
{
	const int settled = draft_settle_all(request);
	const int r = settled == -ECANCELED ? settled : names_commit(request);

	return r < 0 ? r : settled;
}

const struct module module_atoms_in = {.start = module_atoms_in_start,
				       .finish = module_atoms_in_finish,
				       .stop = module_atoms_in_stop,
				       .suspend = module_atoms_in_suspend,
				       .changed = module_atoms_in_changed,
				       .sync = module_atoms_in_sync};
