/* Places the views in the mount according to the store's layout, and decides when they are listed. */
#include "fs/posix/view_top.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/changes.h"
#include "engine/engine.h"
#include "fs/core/files/segment_file.h"
#include "fs/fuse/process.h"
#include "fs/posix/view_access.h"
#include "fs/posix/view_gitignore.h"
#include "fs/posix/whiteouts.h"
#include "tree/hidden.h"
#include "tree/layout.h"

static const struct {
	const char *name;
	enum node_fixed id;
} views[] = {
	{"space", NODE_SPACE}, {"wal", NODE_WAL},  {"atoms", NODE_ATOMS},
	{"roots", NODE_ROOTS}, {".ctl", NODE_CTL}, {"snap", NODE_SNAPS},
};

constexpr int VIEWS = ARRAY_SIZE(views);
constexpr int NODE_ATOMS_LINK = (int)NODE_VIEW_LINKS + VIEWS; /* in the top directory */
static_assert(NODE_ATOMS_LINK < (int)NODE_COPY, "each symlink needs a fixed node id");

constexpr int CLOCK_TICK_NS = 10 * 1000 * 1000;

struct top {
	enum layout layout; /* that of the UUID */
	bool always_listed; /* the store lacks SUPERBLOCK_FILES */
	atomic_bool listed; /* in the latest listing */
	/* Since when the reserved names are listed. 0 if they are not, or if that was not noticed yet. */
	atomic_uint_least64_t listed_ns;
	atomic_bool examined;       /* LISTED_NS has been computed in this role */
	atomic_bool expected;       /* they may appear unknown to the kernel */
	struct whiteouts whiteouts; /* of the symlink atoms */
};

static struct top *top_of(const struct fs *fs)
{
	return fs_state(fs, FS_MODULE_TOP);
}

enum layout top_layout(const struct fs *fs)
{
	const struct fs_properties *properties = fs_options(fs)->properties;

	return properties ? properties->layout(properties->arg) : top_of(fs)->layout;
}

int fs_top_owner(struct fs *fs, struct stat *ret)
{
	struct tree_attr attr;

	const int r = tree_attr(fs_state(fs, FS_MODULE_TREE), TREE_TOP, &attr);
	if (r == 0)
		*ret = (struct stat){.st_uid = attr.uid, .st_gid = attr.gid, .st_mode = attr.mode};
	return r;
}

uint64_t top_views_parent(const struct fs *fs)
{
	return top_layout(fs) == LAYOUT_STANDARD ? NODE_TOP : NODE_VIEWS;
}

/* The index of NAME in views[], or VIEWS. */
static size_t view_index(const char *name)
{
	size_t i = 0;
	while (i < VIEWS && strcmp(views[i].name, name) != 0)
		i++;
	return i;
}

/* The kernel allows a directory only one parent, so the second name of a view is a symlink. */
static bool holds_links(const struct fs_request *request)
{
	return request->id != top_views_parent(request->fs);
}

static int view_entry(struct fs_request *request, size_t index, struct entry *ret)
{
	return fs_entry_of(request,
			   holds_links(request) ? NODE_VIEW_LINKS + index : views[index].id, ret);
}

/* ---- The top directory ---------------------------------------------------------------------- */

/* A version that did not reserve NAME may have given it to a file, which keeps it. */
static int unless_taken(struct fs_request *request, const char *name, int id)
{
	struct tree_attr attr;

	request_block_unrepeatable(request);
	int r = tree_lookup(fs_state(request->fs, FS_MODULE_TREE), TREE_TOP, name, &attr);
	return r == -ENOENT ? id : r;
}

int top_find(struct fs_request *request, const char *name)
{
	const enum layout layout = top_layout(request->fs);
	const size_t i = view_index(name);

	if (strcmp(name, LAYOUT_DIRECTORY) == 0)
		return layout == LAYOUT_STANDARD ? unless_taken(request, name, NODE_VIEWS)
						 : NODE_VIEWS;
	if (i == VIEWS || layout == LAYOUT_FILES)
		return 0;
	if (layout == LAYOUT_STANDARD)
		return (int)views[i].id;
	return views[i].id == NODE_ATOMS ? unless_taken(request, name, NODE_ATOMS_LINK) : 0;
}

void top_layout_changed(struct fs *fs)
{
	for (size_t i = 0; i < VIEWS; i++) {
		fs_invalidate_entry(fs, NODE_VIEWS, views[i].name);
		fs_invalidate_entry(fs, NODE_TOP, views[i].name);
	}
}

/* Whether there is an auxiliary file or a stored name: 1, 0 or -errno. */
static int has_hidden_files(const struct fs *fs)
{
	struct tree *tree = fs_state(fs, FS_MODULE_TREE);

	int r = tree_has_entries(tree, TREE_SPACE);
	return r == 0 ? tree_has_entries(tree, TREE_NAMES) : r;
}

/* Since when the engine has a root, or a segment other than those that store the files. 0: it has none. */
static uint64_t atoms_since_ns(struct engine *e)
{
	const bool has_others = engine_shares(e).other_segments > 0;
	struct engine_segment_info info = {.number = 0};
	struct engine_segment *segment;
	uint64_t first, last;

	while (has_others && (segment = engine_segment_next(e, info.number))) {
		engine_segment_info(e, segment, &info);
		if (!segment_file_holds_tree(&info) &&
		    (info.length > 0 || info.class == ENGINE_CLASS_FOREIGN))
			return info.created_ns ? info.created_ns : 1;
	}
	engine_root_range(e, &first, &last);
	return last > 0;
}

/* Likewise for auxiliary files. A stat of the mountpoint must not wait for the remote to learn that. */
static uint64_t files_since_ns(struct tree *tree)
{
	struct tree_attr attr;

	if (tree_may_wait_for_cloud(tree) || tree_has_entries(tree, TREE_SPACE) <= 0 ||
	    tree_attr(tree, TREE_SPACE, &attr) < 0)
		return 0;
	return (uint64_t)attr.mtime_ns;
}

void top_expect_views(struct fs *fs)
{
	struct top *top = top_of(fs);

	if (top->listed_ns == 0 && !atomic_exchange(&top->expected, true))
		fs_invalidate_attr(fs, NODE_TOP);
}

void top_set_time(const struct fs *fs, struct entry *entry)
{
	struct top *top = top_of(fs);
	const bool expected = top->expected || fs_options(fs)->role != FS_ROLE_STANDALONE;

	if (!top->always_listed && top->listed_ns == 0 &&
	    (expected || !atomic_exchange(&top->examined, true))) {
		const uint64_t since_ns = atoms_since_ns(fs_engine(fs));
		top->listed_ns = since_ns ? since_ns : files_since_ns(fs_state(fs, FS_MODULE_TREE));
		if (top->listed_ns == 0 && top->expected)
			entry->attr_timeout = FS_BRIEFLY;
	}
	/* The tree's clock is coarse, so a time that a program has set just afterwards can look earlier. */
	if (attr_ns_of(&entry->attr.st_mtim) == attr_ns_of(&entry->attr.st_ctim) ||
	    top->listed_ns > attr_ns_of(&entry->attr.st_ctim) + CLOCK_TICK_NS)
		attr_advance_time(&entry->attr, top->listed_ns);
}

/* ---- The symlink atoms ---------------------------------------------------------------------- */

int top_lookup(struct fs_request *request, int id, struct entry *ret)
{
	if (id == NODE_ATOMS_LINK &&
	    whiteouts_hide(&top_of(request->fs)->whiteouts, request, NODE_ATOMS_LINK))
		return -ENOENT;
	return fs_entry_of(request, (uint64_t)id, ret);
}

/*
 * tar repeats its unlink until the name is gone. But a script may write a record right after `rm -rf *`,
 * so outside a restore the link is hidden only briefly, and never from callers that cannot be told apart.
 */
int top_unlink(struct fs_request *request, int id)
{
	constexpr int BRIEFLY_MS = 1000;

	if (id != NODE_ATOMS_LINK)
		return -EISDIR;
	const int restores =
		engine_shares(request->engine).other_bytes == 0
			? 1
			: tree_has_entries(fs_state(request->fs, FS_MODULE_TREE), TREE_INCOMING);
	if (restores < 0)
		return restores;
	if (!restores && request->pid == 0)
		return reterr_set(&request->err, -EPERM,
				  "the link atoms leads to the records, and cannot be removed");
	whiteouts_add(&top_of(request->fs)->whiteouts, request, NODE_ATOMS_LINK,
		      restores ? WHITEOUT_MS : BRIEFLY_MS);
	return 0;
}

int top_symlink(struct fs_request *request, int id, const char *target, struct entry *ret)
{
	if (id != NODE_ATOMS_LINK || strcmp(target, LAYOUT_ATOMS_TARGET) != 0)
		return -EEXIST;
	whiteouts_end(&top_of(request->fs)->whiteouts, NODE_ATOMS_LINK);
	return fs_entry_of(request, NODE_ATOMS_LINK, ret);
}

/* restic 0.14 fails at a symlink that exists, and creates its symlinks after all files. */
void top_expect_link(struct fs_request *request)
{
	constexpr uint64_t RESTORE_MS = (uint64_t)7 * 24 * 3600 * 1000;

	if (process_is_named(request->pid, "restic"))
		whiteouts_add(&top_of(request->fs)->whiteouts, request, NODE_ATOMS_LINK,
			      RESTORE_MS);
}

static int list_link(struct fs_request *request, struct listing *listing, bool *ret_full)
{
	struct entry entry;

	int r = top_find(request, "atoms");
	if (r == NODE_ATOMS_LINK)
		r = unless_taken(request, ".git", NODE_ATOMS_LINK);
	if (r != NODE_ATOMS_LINK)
		return r < 0 ? r : 0;
	r = fs_entry_of(request, NODE_ATOMS_LINK, &entry);
	if (r == 0)
		*ret_full = !listing_add(listing, "atoms", &entry, 2);
	return r;
}

/* ---- The listing ---------------------------------------------------------------------------- */

int top_list(struct fs_request *request, uint64_t offset, struct listing *listing, bool *ret_full)
{
	struct top *top = top_of(request->fs);
	struct entry entry;

	*ret_full = false;
	request_block(request);
	int r = top->always_listed || atoms_since_ns(request->engine) > 0
			? 1
			: has_hidden_files(request->fs);
	if (r < 0)
		return r;
	const bool listed = r > 0;
	if (atomic_exchange(&top->listed, listed) != listed)
		fs_invalidate_attr(request->fs, NODE_TOP);
	if (!listed) {
		top->listed_ns = 0;
		return 0;
	}
	r = top_find(request, LAYOUT_DIRECTORY);
	if (r <= 0)
		return r;
	r = fs_entry_of(request, NODE_VIEWS, &entry);
	if (r == 0 && offset == 0)
		*ret_full = !listing_add(listing, LAYOUT_DIRECTORY, &entry, 1);
	return r == 0 && !*ret_full && offset <= 1 ? list_link(request, listing, ret_full) : r;
}

unsigned top_count(const struct fs *fs)
{
	return atomic_load(&top_of(fs)->listed);
}

int top_check_layout(struct tree *tree, enum layout layout, struct reterr *err)
{
	const char *name;

	const int r = tree_check_layout(tree, layout, &name);
	if (r != -EEXIST)
		return r;
	return reterr_set(err, r,
			  "the restored files include '%s', which this layout "
			  "reserves: restore them with --layout %s",
			  name, strcmp(name, LAYOUT_DIRECTORY) == 0 ? "standard" : "files");
}

/* ---- .protofs/ ------------------------------------------------------------------------------ */

static const char copy_name[] = "data";

static int views_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	attr_directory(request->fs, &ret->attr, request->id,
		       view_access_mode(request, NODE_VIEWS, 0755), 1);
	ret->attr_timeout = FS_BRIEFLY;
	return 0;
}

static int views_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	const size_t i = view_index(name);

	if (strcmp(name, copy_name) == 0)
		return fs_entry_of(request, NODE_COPY, ret);
	if (strcmp(name, "kept") == 0)
		return fs_entry_of(request, NODE_KEPT, ret);
	return i < VIEWS ? view_entry(request, i, ret) : -ENOENT;
}

static int views_readdir(struct fs_request *request, uint64_t, uint64_t offset,
			 struct listing *listing)
{
	struct entry entry;

	int r = fs_entry_of(request, NODE_COPY, &entry);
	if (r == 0 && offset == 0)
		(void)listing_add(listing, copy_name, &entry, 1);
	return r;
}

static const struct view view_views = {
	.name = LAYOUT_DIRECTORY,
	.getattr = views_getattr,
	.lookup = views_lookup,
	.readdir = views_readdir,
	.read_only = true,
};

constexpr int LINK_TARGET_SIZE = 32;

static const char *link_target(const struct fs_request *request, char text[static LINK_TARGET_SIZE])
{
	if (request->id == NODE_ATOMS_LINK)
		return LAYOUT_ATOMS_TARGET;
	(void)snprintf(text, LINK_TARGET_SIZE, "../%s", views[request->id - NODE_VIEW_LINKS].name);
	return text;
}

static int link_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	attr_symlink(request->fs, &ret->attr, request->id,
		     strlen(link_target(request, (char[LINK_TARGET_SIZE]){})),
		     fs_started_ns(request->fs));
	ret->attr_timeout = FS_FOREVER;
	return 0;
}

static int link_readlink(struct fs_request *request, struct buf *ret)
{
	return buf_append_text(ret, link_target(request, (char[LINK_TARGET_SIZE]){}));
}

static const struct view view_link = {
	.name = "a symlink in " LAYOUT_DIRECTORY,
	.getattr = link_getattr,
	.readlink = link_readlink,
	.read_only = true,
};

/* ---- The module ----------------------------------------------------------------------------- */

static int top_start(struct fs *fs, struct reterr *err, void **ret_state)
{
	struct engine_stats stats;

	struct top *top = calloc(1, sizeof(*top));
	if (!top)
		return reterr_set(err, -ENOMEM, "out of memory");
	engine_stats(fs_engine(fs), &stats);
	whiteouts_init(&top->whiteouts);
	top->layout = layout_of(&stats.store);
	top->always_listed = !stats.files_first;
	atomic_init(&top->listed, top->always_listed || atoms_since_ns(fs_engine(fs)) > 0);
	fs_add_fixed(fs, NODE_VIEWS, &view_views);
	fs_add_fixed(fs, NODE_GITIGNORE, &view_gitignore);
	for (size_t i = 0; i <= VIEWS; i++)
		fs_add_fixed(fs, (enum node_fixed)(NODE_VIEW_LINKS + i), &view_link);
	*ret_state = top;
	return 0;
}

static void top_stop(struct fs *, void *state)
{
	whiteouts_done(&((struct top *)state)->whiteouts);
	free(state);
}

const struct module module_top = {.start = top_start, .stop = top_stop};
