/*
 * Lists the file:// backend in key order: index/, keylog/, keys/, owner, probes/, roots/, then wal/ and its segments.
 * One directory is read and sorted at a time. Names that are not keys, and symlinks, are skipped.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/os/dir_iter.h"
#include "base/uuid.h"
#include "cloud/backend/block_key.h"
#include "cloud/backend/dir.h"

/* Per directory: a 64 GiB segment has 2^20 of the smallest blocks, plus deltas. */
constexpr int NAMES_MAX = 1 << 21;

/* The sorted names of a directory. */
struct names {
	char **names;
	size_t count;
	size_t capacity;
};

static void names_done(struct names *names)
{
	for (size_t i = 0; i < names->count; i++)
		free(names->names[i]);
	free((void *)names->names);
}

static int names_add(struct names *names, const char *name)
{
	if (names->count == NAMES_MAX)
		return -E2BIG;
	int r = array_reserve(&names->names, &names->capacity, names->count + 1,
			      sizeof(*names->names));
	if (r < 0)
		return r;
	char *copy = strdup(name);
	if (!copy)
		return -ENOMEM;
	names->names[names->count++] = copy;
	return 0;
}

static int compare_names(const void *a, const void *b)
{
	const char *const *left = a, *const *right = b;
	return strcmp(*left, *right);
}

/* Reads the names that sort after AFTER. FD is borrowed. */
static int names_read(int fd, const char *after, struct names *ret)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	int r = dir_iter_open(fd, ".", &it);
	while (dir_iter_next(&it, &r))
		if (strcmp(it.name, after) > 0)
			r = names_add(ret, it.name);
	if (r == 0)
		SORT(ret->names, ret->count, compare_names);
	return r;
}

struct listing {
	struct dir_store *store;
	const char *prefix;
	const char *after;
	block_store_list_fn *fn;
	void *arg;
};

/* Whether any key below PATH, which ends with a slash, can match the listing. */
static bool wants_tree(const struct listing *l, const char *path)
{
	size_t length = strlen(path), prefix_length = strlen(l->prefix);
	size_t common = length < prefix_length ? length : prefix_length;
	return strncmp(path, l->prefix, common) == 0 && strncmp(l->after, path, length) <= 0;
}

/* Reports the file NAME in PATH, if it is an object that matches the listing. */
static int emit(const struct listing *l, int fd, const char *path, const char *name)
{
	char key[BLOCK_KEY_MAX + 1];
	struct stat st;
	int length = snprintf(key, sizeof(key), "%s%s", path, name);
	if (length < 0 || (size_t)length >= sizeof(key) || block_key_parse(key, nullptr) < 0 ||
	    strncmp(key, l->prefix, strlen(l->prefix)) != 0 || strcmp(key, l->after) <= 0)
		return 0;
	int r = block_dir_admit(l->store, nullptr, nullptr);
	if (r < 0)
		return r;
	if (fstatat(fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT ? 0 : -errno;
	return S_ISREG(st.st_mode) ? l->fn(l->arg, key, (uint64_t)st.st_size) : 0;
}

/* The blocks of one directory. */
static int list_files(const struct listing *l, int fd, const char *path)
{
	CLEANUP(names_done) struct names names = {};
	size_t length = strlen(path);
	bool below = strncmp(l->after, path, length) == 0;
	int r = names_read(fd, below ? l->after + length : "", &names);
	for (size_t i = 0; i < names.count && r >= 0; i++)
		r = emit(l, fd, path, names.names[i]);
	return r < 0 ? r : 0;
}

/* The directory NAME below FD, whose keys begin with PATH. */
static int list_below(const struct listing *l, int fd, const char *name, const char *path,
		      int (*list)(const struct listing *l, int fd, const char *path))
{
	if (!wants_tree(l, path))
		return 0;
	int below = block_dir_enter(fd, name);
	if (below == -ENOENT || below == -ENOTDIR || below == -ELOOP)
		return 0;
	if (below < 0)
		return below;
	int r = list(l, below, path);
	(void)close(below);
	return r;
}

/* A prefix that names one segment spares reading the names of all. */
static int read_segments(const struct listing *l, int fd, const char *path, struct names *ret)
{
	char name[UUID_TEXT_LENGTH + 1] = "";

	if (strlen(l->prefix) < strlen(path) + UUID_TEXT_LENGTH)
		return names_read(fd, "", ret);
	memcpy(name, l->prefix + strlen(path), UUID_TEXT_LENGTH);
	return names_add(ret, name);
}

static int list_segments(const struct listing *l, int fd, const char *path)
{
	CLEANUP(names_done) struct names names = {};
	int r = read_segments(l, fd, path, &names);
	for (size_t i = 0; i < names.count && r >= 0; i++) {
		char below[BLOCK_KEY_MAX + 1];
		struct uuid uuid;
		if (uuid_parse(names.names[i], &uuid) < 0)
			continue;
		(void)snprintf(below, sizeof(below), "%s%s/", path, names.names[i]);
		r = list_below(l, fd, names.names[i], below, list_files);
	}
	return r < 0 ? r : 0;
}

int block_dir_list(struct block_store *base, const char *prefix, const char *after,
		   block_store_list_fn *fn, void *arg, struct reterr *err)
{
	struct dir_store *store = block_dir_of(base);
	const struct listing l = {
		.store = store, .prefix = prefix, .after = after, .fn = fn, .arg = arg};
	int r = block_dir_admit(store, nullptr, err);
	if (r < 0)
		return r;
	int fd = store->dir_fd;
	r = list_below(&l, fd, "index", BLOCK_KEY_INDEXES, list_segments);
	if (r >= 0)
		r = list_below(&l, fd, "keylog", BLOCK_KEY_RECORDS, list_files);
	if (r >= 0)
		r = list_below(&l, fd, "keys", BLOCK_KEY_KEYS, list_files);
	if (r >= 0)
		r = emit(&l, fd, "", "owner");
	if (r >= 0)
		r = list_below(&l, fd, "probes", BLOCK_KEY_PROBES, list_files);
	if (r >= 0)
		r = list_below(&l, fd, "roots", "roots/", list_files);
	if (r >= 0)
		r = list_below(&l, fd, "wal", "wal/", list_segments);
	if (r == -EIO || r == -ESTALE)
		atomic_store(&store->failed, true);
	return r < 0 ? reterr_set(err, r, "cannot list \"%.100s\": %s", prefix, strerror(-r)) : 0;
}

/* Hidden names include temporary files, and the snapshots of a NAS. */
static bool is_foreign(const char *name)
{
	static const char *const known[] = {"index",  "keylog", "keys", "owner",
					    "probes", "roots",  "wal",  "lost+found"};

	return !text_is_one_of(name, known, ARRAY_SIZE(known)) && name[0] != '.';
}

int block_dir_has_foreign(struct block_store *base, struct reterr *err)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	struct dir_store *store = block_dir_of(base);

	int r = block_dir_admit(store, nullptr, err);
	if (r < 0)
		return r;
	r = dir_iter_open(store->dir_fd, ".", &it);
	while (dir_iter_next(&it, &r))
		if (is_foreign(it.name))
			return 1;
	return r < 0 ? reterr_set(err, r, "cannot list %.300s: %s", store->path, strerror(-r)) : 0;
}
