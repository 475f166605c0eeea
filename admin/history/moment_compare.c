/*
 * Compares two states by the rule of tree/equality.h. A fingerprint can be unknown: the file is in the
 * bucket, or this user may not read it. The inode and its change time then decide, which
 * errs towards a difference.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>

#include "admin/history/moment.h"
#include "base/compare.h"
#include "base/fd.h"
#include "base/os/dir_iter.h"

constexpr int READ_SIZE = 1 << 20;

void comparison_done(struct comparison *comparison)
{
	export_source_close(&comparison->point);
	comparison->point = (struct export_source){};
}

/* ---- Reading files --------------------------------------------------------------------------- */

[[nodiscard]] static int find_in_point(struct comparison *comparison, const char *path,
				       struct export_node *ret)
{
	const int r = comparison->point.tree
			      ? 0
			      : moment_open_point(comparison->subject, comparison->to->time_ns,
						  &comparison->point, comparison->download_err);

	if (r < 0) {
		comparison_done(comparison);
		return r == -ENOENT ? -EIO : r;
	}
	return moment_find_node(&comparison->point, path, ret);
}

/* Returns a descriptor. -ENOENT it is no regular file. */
[[nodiscard]] static int open_in_mount(const struct subject *subject, const struct moment *state,
				       const char *path)
{
	char whole[PATH_MAX];
	struct stat st;

	if (lstat(moment_path(subject, state, path, whole), &st) < 0)
		return errno == ENOTDIR ? -ENOENT : -errno;
	if (!S_ISREG(st.st_mode))
		return -ENOENT;
	const int fd = open(whole, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

int comparison_peek(struct comparison *comparison, const struct moment *state, const char *path,
		    void *data, size_t size)
{
	struct export_node node = {};
	struct tree_attr attr = {};

	if (state->source != MOMENT_BUCKET) {
		CLEANUP(fd_close) int fd = open_in_mount(comparison->subject, state, path);
		const int r = fd < 0 ? fd : size ? fd_read_at(fd, data, size, 0, &size) : 0;
		return r < 0 ? r : (int)size;
	}
	int r = find_in_point(comparison, path, &node);
	if (r == 0)
		r = export_node_attr(&comparison->point, node, &attr);
	if (r == -ENOTDIR || (r == 0 && !S_ISREG(attr.mode)))
		return -ENOENT;
	size = (size_t)min_u64(size, attr.size);
	if (r == 0 && size > 0)
		r = export_node_read(&comparison->point, node, data, size, 0);
	return r < 0 ? r : (int)size;
}

[[nodiscard]] static int add_name(struct inventory *paths, const char *directory, const char *name)
{
	char path[PATH_MAX];

	return snprintf(path, sizeof(path), "%s%s%s", directory, *directory ? "/" : "", name) <
			       PATH_MAX
		       ? inventory_add(paths, (struct inventory_entry){}, path)
		       : 0;
}

[[nodiscard]] static int list_in_mount(const struct subject *subject, const struct moment *state,
				       const char *directory, struct inventory *ret)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	char whole[PATH_MAX];

	int r = dir_iter_open(AT_FDCWD, moment_path(subject, state, directory, whole), &it);
	while (dir_iter_next(&it, &r))
		r = add_name(ret, directory, it.name);
	return r == -ELOOP ? -ENOTDIR : r;
}

int comparison_list(struct comparison *comparison, const struct moment *state,
		    const char *directory, struct inventory *ret)
{
	CLEANUP(export_listing_done) struct export_listing listing = {};
	struct export_node node = {};

	if (state->source != MOMENT_BUCKET)
		return list_in_mount(comparison->subject, state, directory, ret);
	int r = find_in_point(comparison, directory, &node);
	if (r < 0)
		return r;
	export_node_list(&comparison->point, node, &listing);
	r = listing.error;
	for (size_t i = 0; r == 0 && i < listing.count; i++)
		r = add_name(ret, directory, listing.children[i].name);
	return r;
}

/* Returns 1 if NODE and the first SIZE bytes of FD differ. */
[[nodiscard]] static int bytes_differ(struct export_source *point, struct export_node node, int fd,
				      uint64_t size)
{
	uint8_t *then = malloc(2 * (size_t)READ_SIZE);
	int r = then ? 0 : -ENOMEM;

	for (uint64_t at = 0; r == 0 && at < size; at += READ_SIZE) {
		const size_t wanted = (size_t)min_u64(size - at, READ_SIZE);
		uint8_t *now = then + READ_SIZE;
		size_t got = 0;
		r = export_node_read(point, node, then, wanted, at);
		if (r == 0)
			r = fd_read_at(fd, now, wanted, at, &got) < 0 || got < wanted ||
			    memcmp(then, now, wanted) != 0;
	}
	free(then);
	return r;
}

/* Returns the differences of the present file NOW from the bucket's, which has the same size. */
[[nodiscard]] static int compare_download(struct comparison *comparison,
					  const struct inventory_entry *now)
{
	struct export_node node = {};
	uint64_t xattrs = now->fingerprint.xattrs;

	CLEANUP(fd_close) int fd = open_in_mount(comparison->subject, comparison->from, now->path);
	if (fd < 0)
		return DIFFERS_IN_CONTENTS;
	int r = find_in_point(comparison, now->path, &node);
	if (r == 0 && node.kind == EXPORT_NODE_TREE)
		r = fingerprint_xattrs(comparison->point.tree, node.id, &xattrs);
	if (r == 0)
		r = bytes_differ(&comparison->point, node, fd, now->attr.size);
	if (r < 0)
		return r;
	return (r ? DIFFERS_IN_CONTENTS : 0) |
	       (xattrs != now->fingerprint.xattrs ? DIFFERS_IN_XATTRS : 0);
}

/* ---- The rule -------------------------------------------------------------------------------- */

/* FOUND has the differences in their attributes. */
static unsigned compare_fingerprints(const struct inventory_entry *a,
				     const struct inventory_entry *b, unsigned found)
{
	const struct fingerprint *x = &a->fingerprint, *y = &b->fingerprint;
	const bool is_replaced = a->attr.inode && b->attr.inode && a->attr.inode != b->attr.inode;
	const bool is_suspect = !S_ISDIR(a->attr.mode) &&
				(is_replaced || found & DIFFERS_IN_MTIME ||
				 (!found && a->attr.ctime_ns != b->attr.ctime_ns));

	if (x->contents && y->contents ? x->contents != y->contents : is_suspect)
		found |= DIFFERS_IN_CONTENTS;
	if (x->xattrs && y->xattrs && x->xattrs != y->xattrs)
		found |= DIFFERS_IN_XATTRS;
	return found;
}

bool moment_may_be_stamped(const struct inventory_entry *now, const struct inventory_entry *then)
{
	return !now->attr.inode || now->attr.inode != then->attr.inode || now->attr.links > 1 ||
	       inventory_is_record(now->path);
}

static unsigned ignored_in(const struct comparison *comparison, const struct inventory_entry *from,
			   const struct inventory_entry *to)
{
	const bool is_stamp = comparison->ignores_stamps && moment_may_be_stamped(from, to);

	return comparison->ignored | (is_stamp ? DIFFERS_IN_MTIME : 0);
}

int comparison_of_entries(struct comparison *comparison, struct inventory_entry *from,
			  struct inventory_entry *to)
{
	const int64_t captured_ns = MIN(comparison->from->time_ns, comparison->to->time_ns);
	const unsigned in_attrs = equality_compare_attrs(&from->attr, &to->attr);
	const unsigned ignored = ignored_in(comparison, from, to);

	if (in_attrs & DIFFERS_IN_TYPE ||
	    (!in_attrs && equality_is_untouched(&from->attr, &to->attr, captured_ns)))
		return (int)in_attrs;
	if (comparison->from->source != MOMENT_BUCKET)
		moment_read_fingerprint(comparison->subject, comparison->from, from);
	if (comparison->to->source != MOMENT_BUCKET)
		moment_read_fingerprint(comparison->subject, comparison->to, to);
	unsigned found = compare_fingerprints(from, to, in_attrs);
	const bool in_doubt = comparison->to->source == MOMENT_BUCKET && S_ISREG(to->attr.mode) &&
			      !(in_attrs & ~(ignored | DIFFERS_IN_LINKS));
	if (in_doubt && comparison->download_err) {
		const int r = compare_download(comparison, from);
		if (r < 0)
			return r;
		found = in_attrs | (unsigned)r;
	}
	return (int)(found & ~ignored);
}

static int differ(void *arg, struct inventory_entry *from, struct inventory_entry *to)
{
	struct comparison *comparison = arg;

	if (equality_compare_attrs(&from->attr, &to->attr) & ~ignored_in(comparison, from, to))
		return 1;
	const int r = comparison_of_entries(comparison, from, to);
	return r < 0 ? r : r > 0;
}

int comparison_run(struct comparison *comparison, struct inventory *changes)
{
	return inventory_compare(&comparison->from->files, &comparison->to->files, differ,
				 comparison, changes);
}

bool moment_has_copies(const struct subject *subject, const struct moment *a,
		       const struct moment *b)
{
	for (size_t i = 0; i < subject->count; i++) {
		const struct inventory_entry *x = inventory_find(&a->files, subject->paths[i].path);
		const struct inventory_entry *y = inventory_find(&b->files, subject->paths[i].path);
		if (x && y && !subject->paths[i].implied && x->attr.inode && y->attr.inode &&
		    x->attr.inode != y->attr.inode)
			return true;
	}
	return false;
}
