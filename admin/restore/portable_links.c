/* The names are created in the order of their atoms, in which `export` and `gc` then read those. */
#include "admin/restore/portable_files.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "admin/restore/name_check.h"
#include "base/array.h"
#include "base/compare.h"
#include "base/os/dir_iter.h"
#include "codec/text.h"
#include "fs/update/links.h"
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
	char first[NESTED_PATH_SIZE];
};

struct links {
	const struct point_file *point;
	struct name_check check;
	struct link *items;
	size_t count, capacity;
	struct buf names;
	struct tree *tree;
	struct tree_attr *directories; /* their times are set last, since new records change them */
	size_t directory_count, directory_capacity;
	struct group unlisted, unusable;
};

static void links_done(struct links *links)
{
	name_check_done(&links->check);
	free(links->items);
	free(links->directories);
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
static int read_link(int directory, const char *name, const char *path, struct link *ret,
		     uint32_t *ret_checksum)
{
	char target[NAMES_TARGET_SIZE + 1] = "", canonical[NAMES_TARGET_SIZE];
	struct stat st;

	if (readlinkat(directory, name, target, NAMES_TARGET_SIZE) < 0 ||
	    fstatat(directory, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	if (text_parse_pointer(target, &ret->atom) < 0)
		return -EINVAL;
	(void)names_target(&ret->atom, nested_depth(slice_of_text(path)), canonical);
	const struct tree_attr attr = portable_files_attr(&st, true);
	ret->uid = attr.uid;
	ret->gid = attr.gid;
	ret->mtime_ns = attr.mtime_ns;
	*ret_checksum = name_checksum(path, slice_of_text(canonical));
	return 0;
}

static int add_link(struct links *links, int directory, const char *name, const char *path)
{
	struct link link = {.name = links->names.size};
	uint32_t checksum = 0;

	int r = read_link(directory, name, path, &link, &checksum);
	if (r < 0 && r != -EINVAL && r != -EIO)
		return r;
	const struct point_segment *segment = point_file_find(links->point, &link.atom.segment);
	const bool resolves = r == 0 && ((segment && link.atom.offset < segment->length) ||
					 point_file_has_remnant(links->point, &link.atom.segment));
	/* Only a checksum can show that a name had no atom in the original either. */
	const bool listed = r == 0 && (resolves || links->point->names.checksums) &&
			    name_check_add(&links->check, checksum);
	if (!resolves) {
		group_add(&links->unusable, path);
		return 0;
	}
	if (!listed && links->point->time_ns)
		group_add(&links->unlisted, path);
	r = ARRAY_APPEND(links, items, link);
	if (r < 0)
		return r;
	return buf_append(&links->names, path, strlen(path) + 1);
}

static int read_links(struct links *links, int at, const char *name, uint64_t directory);

/* Creates the directory NAME of the copy's directory AT, and reads its links. */
static int add_directory(struct links *links, int at, const char *name, uint64_t parent,
			 const struct stat *st)
{
	struct tree_attr attr = portable_files_attr(st, true), made;
	const struct tree_new wanted = {.parent = parent, .name = name, .mode = S_IFDIR};

	int r = tree_make(links->tree, &wanted, &made);
	if (r == 0)
		r = array_reserve(&links->directories, &links->directory_capacity,
				  links->directory_count + 1, sizeof(attr));
	if (r != 0)
		return r;
	attr.inode = made.inode;
	links->directories[links->directory_count++] = attr;
	return read_links(links, at, name, made.inode);
}

static int add_entry(struct links *links, const struct dir_iter *it, uint64_t directory)
{
	char path[NESTED_PATH_SIZE];
	struct stat st;

	int r = nested_path(links->tree, directory, it->name, path);
	if (r < 0)
		return r;
	if (it->type == DT_LNK || fstatat(it->fd, it->name, &st, AT_SYMLINK_NOFOLLOW) < 0 ||
	    !S_ISDIR(st.st_mode))
		return add_link(links, it->fd, it->name, path);
	r = add_directory(links, it->fd, it->name, directory, &st);
	if (r != -ENAMETOOLONG && r != -EIO)
		return r;
	group_add(&links->unusable, path); /* the point tells whether that has lost a record */
	return 0;
}

/* The tree limits the depth of this recursion. */
static int read_links(struct links *links, int at, const char *name, uint64_t directory)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	int r = dir_iter_open(at, name, &it);
	if (r == -ENOENT || r == -ENOTDIR)
		return 0;
	while (dir_iter_next(&it, &r))
		r = add_entry(links, &it, directory);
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
		r = names_make_link(nullptr, tree, (const char *)links->names.data + link->name,
				    &atom);
	}
	for (size_t i = 0; r == 0 && i < links->directory_count; i++) {
		struct tree_attr *attr = &links->directories[i];
		r = tree_set(tree, attr->inode,
			     TREE_SET_MODE | TREE_SET_UID | TREE_SET_GID | TREE_SET_MTIME, attr,
			     attr);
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

int portable_links_load(const struct portable_copy *copy, const struct point_file *point,
			struct restore_from *from, struct tree *tree, struct reterr *err)
{
	CLEANUP(links_done)
	struct links links = {.point = point, .names.max = TREE_REPORT_MAX, .tree = tree};

	int r = name_check_init(&links.check, &point->names);
	if (r == 0)
		r = read_links(&links, copy->fd, NAMES, TREE_NAMES);
	if (r == 0)
		r = store_links(&links, tree);
	if (r < 0)
		return reterr_set(err, r, NAMES ": %s", strerror(-r));
	report_missing(&links.check, from);
	group_warn(&links.unlisted,
		   "keeping names that its point does not list (cp keeps deleted names)");
	group_warn(&links.unusable, "skipping entries that link to no atom of the copy");
	if (point->names.count > 0 && !point->names.checksums)
		log_warning(
			"this copy has no checksums of its names, so they are counted, not verified");
	return 0;
}
