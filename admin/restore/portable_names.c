/* The names are created in the order of their atoms, in which `export` and `gc` then read those. */
#include "admin/restore/portable_files.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/os/dir_iter.h"
#include "codec/text.h"
#include "fs/atoms/names.h"
#include "fs/pack/name_check.h"
#include "process/log.h"

#define NAMES PORTABLE_DATA "/atoms/in"

struct link {
	struct engine_pointer atom;
	size_t name; /* an offset in links.names */
	uint32_t uid, gid;
	int64_t mtime_ns;
};

/* Entries that get one warning together. */
struct group {
	uint64_t count;
	char first[NAME_MAX + 1];
};

struct links {
	const struct point_file *point;
	struct name_check check;
	struct link *items;
	size_t count, capacity;
	struct buf names;
	struct group unlisted, unusable;
};

static void links_done(struct links *links)
{
	name_check_done(&links->check);
	free(links->items);
	buf_done(&links->names);
}

static void group_add(struct group *group, const char *name)
{
	if (group->count++ == 0)
		(void)snprintf(group->first, sizeof(group->first), "%s", name);
}

static void group_warn(const struct group *group, const char *what)
{
	if (group->count > 0)
		log_warning(NAMES ": %s: %" PRIu64 ", such as '%s'", what, group->count,
			    group->first);
}

/* -EINVAL it is no link to an atom. */
static int read_link(int directory, const char *name, struct link *ret, uint32_t *ret_checksum)
{
	char target[NAMES_TARGET_SIZE + 1] = "", canonical[NAMES_TARGET_SIZE];
	struct stat st;

	if (readlinkat(directory, name, target, NAMES_TARGET_SIZE) < 0 ||
	    fstatat(directory, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	if (text_parse_pointer(target, &ret->atom) < 0)
		return -EINVAL;
	(void)names_target(&ret->atom, canonical);
	const struct tree_attr attr = portable_files_attr(&st, true);
	ret->uid = attr.uid;
	ret->gid = attr.gid;
	ret->mtime_ns = attr.mtime_ns;
	*ret_checksum = name_checksum(name, slice_of_text(canonical));
	return 0;
}

static int add_link(struct links *links, int directory, const char *name)
{
	struct link link = {.name = links->names.size};
	uint32_t checksum = 0;

	int r = read_link(directory, name, &link, &checksum);
	if (r < 0 && r != -EINVAL && r != -EIO)
		return r;
	const struct point_segment *segment = point_file_find(links->point, &link.atom.segment);
	const bool resolves = r == 0 && ((segment && link.atom.offset < segment->length) ||
					 point_file_has_remnant(links->point, &link.atom.segment));
	/* Only a checksum can show that a name had no atom in the original either. */
	const bool listed = r == 0 && (resolves || links->point->names.checksums) &&
			    name_check_add(&links->check, checksum);
	if (!resolves) {
		group_add(&links->unusable, name);
		return 0;
	}
	if (!listed && links->point->time_ns)
		group_add(&links->unlisted, name);
	r = ARRAY_APPEND(links, items, link);
	if (r < 0)
		return r;
	return buf_append(&links->names, name, strlen(name) + 1);
}

static int read_links(const struct portable_copy *copy, struct links *links)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {0};

	int r = dir_iter_open(copy->fd, NAMES, &it);
	if (r == -ENOENT || r == -ENOTDIR)
		return 0;
	while (dir_iter_next(&it, &r))
		r = add_link(links, it.fd, it.name);
	return r;
}

static int by_atom(const void *first, const void *second)
{
	const struct link *a = first, *b = second;
	const int order = memcmp(&a->atom.segment, &b->atom.segment, sizeof(struct uuid));

	return order ? order
		     : (a->atom.offset > b->atom.offset) - (a->atom.offset < b->atom.offset);
}

static int store_links(struct links *links, struct tree *tree)
{
	int r = 0;

	SORT(links->items, links->count, by_atom);
	for (size_t i = 0; r == 0 && i < links->count; i++) {
		const struct link *link = &links->items[i];
		const struct named_atom atom = {.pointer = link->atom,
						.uid = link->uid,
						.gid = link->gid,
						.mtime_ns = (uint64_t)link->mtime_ns};
		r = names_make_link(tree, (const char *)links->names.data + link->name, &atom);
	}
	return r;
}

static void report_missing(struct name_check *check, struct restore_from *from)
{
	struct name_cursor cursor = check->first;
	struct reterr why;
	char name[NAME_CHECK_TEXT_SIZE];

	while (name_check_next_missing(check, &cursor, name))
		log_warning("missing or changed name: 'atoms/in/%s'", name);
	if (name_check_explain(check, &why) < 0)
		restore_from_flaw(from, RESTORE_FLAW_LOSS, "%s", why.text);
}

int portable_names_load(const struct portable_copy *copy, const struct point_file *point,
			struct restore_from *from, struct tree *tree, struct reterr *err)
{
	CLEANUP(links_done) struct links links = {.point = point, .names.max = TREE_REPORT_MAX};

	int r = name_check_init(&links.check, &point->names);
	if (r == 0)
		r = read_links(copy, &links);
	if (r == 0)
		r = store_links(&links, tree);
	if (r < 0)
		return reterr_set(err, r, NAMES ": %s", strerror(-r));
	report_missing(&links.check, from);
	group_warn(&links.unlisted,
		   "keeping names that its point does not list (cp keeps deleted names)");
	group_warn(&links.unusable, "skipping entries that link to no atom of the copy");
	if (point->names.count > 0 && !point->names.checksums)
		log_warning("version 0.5.0 made this copy, so its names are counted, not verified");
	return 0;
}
