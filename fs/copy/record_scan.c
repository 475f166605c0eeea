/* Captures the records for a lease, and lists them for its point. */
#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/compare.h"
#include "engine/damage.h"
#include "fs/collect/name_scan.h"
#include "fs/copy/state.h"
#include "fs/core/node/name_key.h"
#include "fs/posix/tree_node.h"
#include "fs/posix/view_tree.h"
#include "fs/update/links.h"
#include "tree/capture.h"

struct scan {
	struct fs_request *request;
	struct tree *tree;
	bool has_losses;
	struct link {
		uint64_t inode, directory;
		size_t path; /* an offset in PATHS */
		int64_t changed_ns;
	} * links;
	size_t count, capacity;
	struct buf paths;
	uint64_t directory;            /* the one that is being listed */
	char prefix[NESTED_PATH_SIZE]; /* its path */
	int error;
	struct record_list records; /* in the order of LINKS, until it is sorted */
};

static void scan_done(struct scan *scan)
{
	free(scan->links);
	buf_done(&scan->paths);
	record_list_done(&scan->records);
}

static bool note_link(void *arg, const char *name, uint64_t inode, uint32_t mode, uint64_t)
{
	struct scan *scan = arg;

	if (!S_ISLNK(mode))
		return true;
	int r = ARRAY_APPEND(scan, links,
			     (struct link){inode, scan->directory, scan->paths.size, 0});
	if (r == 0)
		r = buf_append_text(&scan->paths, scan->prefix);
	scan->error = r < 0 ? r : buf_append(&scan->paths, name, strlen(name) + 1);
	return scan->error == 0;
}

static int find_links(struct scan *scan)
{
	int r = 0;

	for (uint64_t directory = TREE_NAMES; r == 0 && directory;) {
		scan->directory = directory;
		r = nested_path(scan->tree, directory, "", scan->prefix);
		if (r >= 0)
			r = nested_list(scan->tree, directory, 0, note_link, scan);
		else if (r == -ESTALE) /* it is removed, but open */
			r = 0;
		if (r == 0)
			r = scan->error < 0 ? scan->error
					    : nested_next(scan->tree, directory, &directory);
	}
	return r;
}

/* Reads the atom's header only if there is a doubt, since that may be in the bucket. */
static bool is_lost(const struct scan *scan, const struct engine_pointer *atom)
{
	struct engine *e = scan->request->engine;
	struct engine_segment *segment = engine_segment_find(e, &atom->segment);
	struct engine_segment_info info = {};

	if (segment)
		engine_segment_info(e, segment, &info);
	if (segment && !scan->has_losses &&
	    (engine_is_compacted(segment)
		     ? engine_kept_atom(e, atom)
		     : atom->offset < info.length && copy_includes(scan->request->fs, &info)))
		return false;
	return copy_atom_locate(scan->request, atom, &(struct stored_atom){}) == -ENOENT;
}

/* Reads the links in the order in which the tree stores them. */
static int read_links(struct scan *scan)
{
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {};

	int r = engine_damage_list(scan->request->engine, ENGINE_DAMAGE_LOST, &lost);
	scan->has_losses = lost.count > 0;
	SORT(scan->links, scan->count, compare_u64);
	for (size_t i = 0; r == 0 && i < scan->count; i++) {
		struct link link = scan->links[i];
		struct engine_pointer atom = {};
		struct tree_attr attr = {};
		r = tree_attr(scan->tree, link.inode, &attr);
		if (r == 0)
			r = name_scan_target(scan->tree, link.inode, &atom);
		if (r < 0)
			break;
		scan->links[i].changed_ns = attr.ctime_ns;
		const struct listed_record record = {.atom = atom,
						     .mode = links_record_mode(attr.mode) &
							     ACCESSPERMS,
						     .uid = attr.uid,
						     .gid = attr.gid,
						     .mtime_ns = (uint64_t)attr.mtime_ns,
						     .file_s = !is_lost(scan, &atom)};
		r = record_list_add(&scan->records, record,
				    (const char *)scan->paths.data + link.path);
	}
	return r;
}

struct file_times copy_present_times(struct fs_request *request)
{
	const uint64_t recent_s = file_time_recent_at(tree_now_ns(tree_of(request)));

	/* A follower may still receive versions from the period of its last change. */
	return (struct file_times){
		.recent_s = fs_follows(request->fs)
				    ? min_u64(recent_s, file_time_period((int64_t)view_tree_ctime(
								request, TREE_NAMES)))
				    : recent_s};
}

/* Sets the member owns_second. Returns RECENT_S of the previous scan, or 0. */
static uint64_t claim_second(const struct scan *scan, struct file_times *times)
{
	struct copy_state *copy = copy_state_of(scan->request);
	uint64_t versions = 0;

	for (size_t i = 0; i < scan->count; i++)
		if (file_time_is_recent(times, scan->links[i].changed_ns)) {
			const char *path = (const char *)scan->paths.data + scan->links[i].path;
			const uint64_t version[] = {versions, scan->links[i].inode,
						    hash64_of(path, strlen(path))};
			versions = hash64_of(version, sizeof(version));
		}
	mutex_lock(&copy->lock);
	if (versions && times->recent_s > copy->claimed_s) {
		copy->claimed_s = times->recent_s;
		copy->claimed_by = versions;
	}
	times->owns_second = times->recent_s == copy->claimed_s && versions == copy->claimed_by;
	const uint64_t previous_s = copy->scanned_s;
	copy->scanned_s = times->recent_s;
	mutex_unlock(&copy->lock);
	return previous_s;
}

/* The kernel learns of a new name or version at once, but of new attributes only here. */
static void forget_name(const struct scan *scan, const struct link *link)
{
	struct fs *fs = scan->request->fs;
	const char *path = (const char *)scan->paths.data + link->path, *slash = strrchr(path, '/');

	if (fs_options(fs)->role == FS_ROLE_STANDALONE)
		fs_invalidate_entry(fs, node_of_names(NODE_COPY_RECORDS, link->directory),
				    slash ? slash + 1 : path);
}

static void set_times(struct scan *scan, struct file_times *times)
{
	const struct file_times previous = {.recent_s = claim_second(scan, times)};

	for (size_t i = 0; i < scan->count; i++) {
		struct listed_record *record = &scan->records.items[i];
		const struct link *link = &scan->links[i];
		if (record->file_s)
			record->file_s = file_time_of(times, link->changed_ns, &record->atom);
		if (previous.recent_s && file_time_is_recent(&previous, link->changed_ns))
			forget_name(scan, link);
	}
}

int copy_capture_records(struct fs_request *request, uint64_t lease, struct buf *ret_text)
{
	CLEANUP(scan_done) struct scan scan = {.request = request, .paths.max = SIZE_MAX};
	struct capture capture = {
		.lease = lease, .directory = TREE_NAMES, .times = copy_present_times(request)};
	struct tree_attr top = {};

	int r = tree_capture(tree_of(request), &capture.tree);
	if (r < 0)
		return r;
	scan.tree = capture.tree;
	r = tree_attr(capture.tree, TREE_NAMES, &top);
	capture.changed_ns = top.ctime_ns;
	if (r == 0)
		r = find_links(&scan);
	if (r == 0)
		r = read_links(&scan);
	if (r == 0) {
		set_times(&scan, &capture.times);
		record_list_sort(&scan.records);
		r = record_list_print(&scan.records, ret_text);
	}
	if (r < 0) {
		(void)tree_close(capture.tree, nullptr); /* nothing was written to it */
		return r;
	}
	buf_done(&scan.records.paths);
	capture.records = scan.records;
	scan.records = (struct record_list){};
	return captures_add(copy_state_of(request)->captures, &capture);
}
