/*
 * The walk of an export. A function that gives up on a path reports it with fail(), which also
 * decides whether the walk ends. A file reaches the output whole, or not at all.
 */
#include "admin/export/export.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "admin/export/selection.h"
#include "admin/export/sink.h"
#include "base/hash.h"
#include "base/hash_table.h"
#include "base/io.h"
#include "base/text/utf8.h"
#include "process/log.h"
#include "process/progress.h"

constexpr int READ_SIZE = 1 << 20;
constexpr int DEPTH_MAX = 1024; /* bounds the stack */
constexpr int PATH_SIZE = (DEPTH_MAX + 1) * (TREE_NAME_MAX + 1);

/* Where a file with several names was exported. */
struct first_name {
	struct hash_link link;
	uint64_t inode;
	char path[];
};

struct walk {
	struct export_source *source;
	const struct export_options *options;
	struct sink *sink;
	struct export_result result;
	struct reterr stop; /* if set, why the walk ends */
	struct reterr why;  /* of the last failure */
	struct hash_table first_names;
	uint8_t *data; /* READ_SIZE bytes */
	char *path;    /* of the current entry; PATH_SIZE bytes */
	unsigned depth;
	bool warned_of_links;
};

/* ---- Failures -------------------------------------------------------------------------------- */

static void log_path(const char *what, const char *path, const char *why)
{
	CLEANUP(buf_done) struct buf text = {.max = SIZE_MAX};

	if (utf8_append_escaped(&text, *path ? path : ".") == 0 && buf_append(&text, "", 1) == 0)
		path = (const char *)text.data;
	log_error("%s '%s': %s", what, path, why);
}

static void fail(struct walk *walk, const char *what, const char *path)
{
	walk->result.failed++;
	log_path(what, path, walk->why.text);
	if (walk->sink && walk->sink->broken)
		(void)reterr_set(&walk->stop, -EIO, "the output has failed, and is incomplete");
}

/* Explains R if it is an error of the source, and returns it. */
static int explain_read(struct walk *walk, int r)
{
	if (r >= 0)
		return r;
	/* Every further file would wait as long. */
	if (r == -ETIMEDOUT)
		(void)reterr_set(&walk->stop, r,
				 "the bucket does not answer, so the output is incomplete%s",
				 walk->options->directory ? "; resume with --skip-existing" : "");
	const bool is_lost = r == -EBADMSG || r == -ENODATA || r == -ENOENT;
	walk->result.unreadable |= is_lost || r == -EIO;
	return reterr_set(&walk->why, r, "cannot read it: %s",
			  is_lost ? "data is corrupt or lost" : strerror(-r));
}

static bool should_retry(const struct walk *walk, int r)
{
	return r < 0 && restore_from_update_view(walk->source->from);
}

static int read_data(struct walk *walk, struct export_node node, size_t size, uint64_t offset)
{
	int r;

	do
		r = export_node_read(walk->source, node, walk->data, size, offset);
	while (should_retry(walk, r));
	return explain_read(walk, r);
}

static int read_attr(struct walk *walk, struct export_node node, struct tree_attr *ret)
{
	int r;

	do
		r = export_node_attr(walk->source, node, ret);
	while (should_retry(walk, r));
	return explain_read(walk, r);
}

/* ---- Hard links ------------------------------------------------------------------------------ */

static void remember_name(struct walk *walk, const struct export_entry *entry)
{
	const size_t size = strlen(entry->path) + 1;
	struct first_name *first = malloc(sizeof(*first) + size);

	if (!first) {
		(void)reterr_set(&walk->stop, -ENOMEM, "out of memory for hard links");
		return;
	}
	first->inode = entry->attr.inode;
	memcpy(first->path, entry->path, size);
	hash_table_insert(&walk->first_names, &first->link, &first->inode, sizeof(first->inode));
}

static const char *first_name_of(const struct walk *walk, uint64_t inode)
{
	const struct first_name *first =
		HASH_ENTRY(hash_table_find(&walk->first_names, &inode, sizeof(inode)),
			   struct first_name, link);

	return first ? first->path : nullptr;
}

/* ---- Files ----------------------------------------------------------------------------------- */

/* An unreadable attribute does not cost the file. It may be an ACL, so the file becomes private. */
static void load_xattrs(struct walk *walk, struct export_node node, struct export_entry *entry)
{
	if (explain_read(walk, export_node_xattrs(walk->source, node, entry)) == 0)
		return;
	fail(walk, "cannot export an extended attribute of", entry->path);
	entry->attr.mode &= ~(uint32_t)(S_IRWXG | S_IRWXO);
}

/* Reads all data of ENTRY, and writes it to SINK unless that is nullptr. */
static int transfer(struct walk *walk, struct export_node node, const struct export_entry *entry,
		    struct sink *sink)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < entry->extent_count; i++) {
		const uint64_t end = entry->extents[i].to;
		for (uint64_t at = entry->extents[i].from; r == 0 && at < end; at += READ_SIZE) {
			const size_t size = end - at < READ_SIZE ? (size_t)(end - at) : READ_SIZE;
			r = read_data(walk, node, size, at);
			if (r == 0 && sink)
				r = sink->ops->write(sink, (struct slice){walk->data, size}, at,
						     &walk->why);
			progress_add(sink ? size : 0);
		}
	}
	return r;
}

/* The next two return as the sink's commit does. */
static int put_copy(struct walk *walk, struct export_node node, struct export_entry *entry)
{
	struct sink *sink = walk->sink;

	int r = explain_read(walk, export_node_contents(walk->source, node, entry));
	if (r == 0 && sink->is_stream)
		r = transfer(walk, node, entry, nullptr);
	if (r < 0)
		return r;
	load_xattrs(walk, node, entry);
	r = sink->ops->begin(sink, entry, &walk->why);
	if (r < 0)
		return r;
	r = transfer(walk, node, entry, sink);
	if (r == 0)
		return sink->ops->commit(sink, entry, &walk->why);
	sink->ops->abort(sink);
	return r;
}

static int put_link(struct walk *walk, struct export_node node, struct export_entry *entry)
{
	struct sink *sink = walk->sink;

	int r = sink->ops->begin(sink, entry, &walk->why);
	if (r == 0)
		return sink->ops->commit(sink, entry, &walk->why);
	if (r == -EEXIST || r == -EALREADY || sink->broken)
		return r;
	entry->same_as = nullptr;
	const int copied = put_copy(walk, node, entry);
	if (copied >= 0 && r == -EOPNOTSUPP && !walk->warned_of_links) {
		log_warning("the destination takes no hard links, so each name gets a copy");
		walk->warned_of_links = true;
	}
	if (copied < 0 || r == -EOPNOTSUPP)
		return copied;
	(void)reterr_set(&walk->why, r, "it is a copy instead of a hard link: %s", strerror(-r));
	return SINK_INEXACT;
}

static void visit_file(struct walk *walk, struct export_node node, struct export_entry *entry)
{
	const bool has_links = entry->attr.links > 1;

	if (S_ISSOCK(entry->attr.mode) && !walk->options->directory) {
		log_path("skipping", entry->path, "tar cannot hold a socket");
		walk->result.skipped++;
		return;
	}
	entry->same_as = has_links ? first_name_of(walk, entry->attr.inode) : nullptr;
	int r = entry->same_as ? put_link(walk, node, entry) : put_copy(walk, node, entry);
	if (r == -EALREADY)
		r = 0;
	if (r == -EEXIST && walk->options->existing == EXPORT_SKIP) {
		walk->result.skipped++;
		return;
	}
	if (r == -EEXIST)
		(void)reterr_set(
			&walk->why, r,
			"the destination already has it; use --skip-existing or --overwrite");
	if (r != 0)
		fail(walk, r < 0 ? "cannot export" : "cannot fully preserve", entry->path);
	if (r < 0)
		return;
	walk->result.files++;
	for (size_t i = 0; i < entry->extent_count; i++)
		walk->result.bytes += entry->extents[i].to - entry->extents[i].from;
	if (has_links && !entry->same_as)
		remember_name(walk, entry);
}

/* ---- Directories ----------------------------------------------------------------------------- */

static void visit(struct walk *walk, struct export_node node, const char *name,
		  struct selection selection);

static void visit_all(struct walk *walk, struct export_node directory)
{
	CLEANUP(export_listing_done) struct export_listing listing = {};

	export_node_list(walk->source, directory, &listing);
	if (explain_read(walk, listing.error) < 0)
		fail(walk, "cannot list all of", walk->path);
	for (size_t i = 0; i < listing.count && !walk->stop.code; i++)
		visit(walk, listing.children[i].node, listing.children[i].name,
		      (struct selection){});
}

static void visit_selected(struct walk *walk, struct export_node directory, struct selection rest)
{
	char name[TREE_NAME_MAX + 1];
	struct export_node child;

	while (rest.count > 0 && !walk->stop.code) {
		const struct selection below = selection_take(&rest, name);
		if (explain_read(walk, export_node_lookup(walk->source, directory, name, &child)) <
		    0)
			fail(walk, "cannot list all of", walk->path);
		else
			visit(walk, child, name, below);
	}
}

static void visit_directory(struct walk *walk, struct export_node node, struct export_entry *entry,
			    struct selection selection)
{
	struct sink *sink = walk->sink;

	load_xattrs(walk, node, entry);
	int r = walk->depth < DEPTH_MAX
			? sink->ops->enter(sink, entry, &walk->why)
			: reterr_set(&walk->why, -ELOOP, "it lies too deep; copy it from a mount");
	if (r < 0) {
		fail(walk, "cannot export", entry->path);
		return;
	}
	walk->depth++;
	if (selection_is_all(&selection))
		visit_all(walk, node);
	else
		visit_selected(walk, node, selection);
	walk->depth--;
	if (sink->ops->leave(sink, entry, &walk->why) != 0)
		fail(walk, "cannot fully preserve", entry->path);
}

static bool is_selected(const struct walk *walk)
{
	const char *below = strchr(walk->path, '/');

	return !walk->options->selects || !below ||
	       walk->options->selects(walk->options->arg, below + 1);
}

static void visit_entry(struct walk *walk, struct export_node node, struct export_entry *entry,
			struct selection selection)
{
	if (read_attr(walk, node, &entry->attr) < 0)
		fail(walk, "cannot export", entry->path);
	else if (S_ISDIR(entry->attr.mode))
		visit_directory(walk, node, entry, selection);
	else
		visit_file(walk, node, entry);
}

static void visit(struct walk *walk, struct export_node node, const char *name,
		  struct selection selection)
{
	CLEANUP(export_entry_done) struct export_entry entry = {.path = walk->path, .name = name};
	const size_t parent = strlen(walk->path);

	(void)snprintf(walk->path + parent, PATH_SIZE - parent, "%s%s", parent ? "/" : "", name);
	if (is_selected(walk))
		visit_entry(walk, node, &entry, selection);
	walk->path[parent] = '\0';
}

/* ---- The whole ------------------------------------------------------------------------------- */

static struct export_node base_of(const struct export_options *options)
{
	return options->base ? *options->base : EXPORT_NODE_TOP;
}

/* Reports and drops the paths that do not exist, so that they create no parent directories. */
static struct selection select_existing(struct walk *walk)
{
	char **paths = walk->options->paths;
	size_t found = 0;

	for (size_t i = 0; i < walk->options->path_count && !walk->stop.code; i++) {
		struct export_node node = base_of(walk->options);
		const int r = selection_descend(walk->source, &node, paths[i]);
		if (r == -ENOENT || r == -ENOTDIR)
			(void)reterr_set(&walk->why, r,
					 "there is no such path in this state; paths start at the "
					 "top of the filesystem, and follow no symbolic links");
		else
			(void)explain_read(walk, r);
		if (r < 0)
			fail(walk, "cannot export", paths[i]);
		else
			paths[found++] = paths[i];
	}
	if (found == 0 && walk->options->path_count > 0)
		(void)reterr_set(&walk->stop, -ENOENT, "none of the paths was found");
	return selection_of(paths, found);
}

static uint64_t id_of(const struct export_options *options)
{
	uint64_t id = hash64_of(options->source, strlen(options->source));

	for (size_t i = 0; i < options->path_count; i++)
		id += hash64_of(options->paths[i], strlen(options->paths[i]));
	return id;
}

static int run(struct walk *walk)
{
	const struct export_options *options = walk->options;
	const bool overwrite = options->existing == EXPORT_OVERWRITE;
	const struct selection selection = select_existing(walk);

	if (walk->stop.code)
		return walk->stop.code;
	int r = options->directory
			? sink_directory_open(options->directory, id_of(options), overwrite,
					      &walk->sink, &walk->stop)
			: sink_tar_open(options->archive, overwrite, &walk->sink, &walk->stop);
	if (r < 0)
		return r;
	progress_begin("exporting", 0);
	visit(walk, base_of(options), options->base ? options->base_name : "", selection);
	r = walk->stop.code ? walk->stop.code : walk->sink->ops->finish(walk->sink, &walk->stop);
	progress_end();
	walk->sink->ops->close(walk->sink);
	return r;
}

int export_run(struct export_source *source, const struct export_options *options,
	       struct export_result *ret, struct reterr *err)
{
	struct walk walk = {.source = source,
			    .options = options,
			    .data = io_alloc(READ_SIZE),
			    .path = calloc(1, PATH_SIZE)};

	int r = walk.data && walk.path ? run(&walk) : -ENOMEM;
	hash_table_free_all(&walk.first_names, offsetof(struct first_name, link));
	free(walk.path);
	free(walk.data);
	if (r < 0)
		return reterr_set(err, r, "%s", store_why(&walk.stop, r));
	export_source_conclude(source);
	*ret = walk.result;
	return 0;
}
