/*
 * Queries of the mount table, which libmount parses. Entries are compared as strings here:
 * libmount's own searches may canonicalize paths, which blocks on a hung mount.
 */
#include "process/mountinfo.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <libmount.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/os/dir_iter.h"
#include "process/child.h"
#include "process/store_link.h"

void mountinfo_done(struct mountinfo *mount)
{
	free(mount->mountpoint);
	free(mount->source);
	free(mount->partial);
	*mount = (struct mountinfo){};
}

/* The kernel or fusermount3 sets user_id; an ordinary user cannot choose it. */
static uid_t user_of(struct libmnt_fs *entry)
{
	const char *options = mnt_fs_get_fs_options(entry);
	char *value = nullptr;

	if (!options || mnt_optstr_get_option(options, "user_id", &value, nullptr) != 0 || !value)
		return MOUNTINFO_NO_USER;
	return (uid_t)strtoul(value, nullptr, 10);
}

/* The entry's source or, where root has mounted a URL, its store. */
static const char *source_of(struct libmnt_fs *entry, char store[static PATH_MAX])
{
	const char *source = mnt_fs_get_source(entry);
	const bool is_url = source && source[0] != '/' && strstr(source, ":/");

	return is_url && user_of(entry) == 0 && store_link_read(mnt_fs_get_devno(entry), store)
		       ? store
		       : source;
}

static bool is_trusted(uid_t user, const char *source)
{
	struct stat st;
	return user == 0 || user == geteuid() || (stat(source, &st) == 0 && user == st.st_uid);
}

bool mountinfo_is_below(const char *path, const char *directory)
{
	const size_t length = strcmp(directory, "/") == 0 ? 0 : strlen(directory);
	return strncmp(directory, path, length) == 0 &&
	       (path[length] == '/' || path[length] == '\0');
}

static bool matches(struct libmnt_fs *entry, const struct mountinfo_query *query)
{
	const char *target = mnt_fs_get_target(entry), *type = mnt_fs_get_fstype(entry);
	char store[PATH_MAX];
	const char *source = source_of(entry, store);

	if (!target || !type || !source || (query->source && strcmp(source, query->source) != 0))
		return false;
	if (query->device)
		return mnt_fs_get_devno(entry) == query->device;
	return strcmp(type, query->type ? query->type : MOUNTINFO_TYPE) == 0 &&
	       (!query->mountpoint || strcmp(target, query->mountpoint) == 0) &&
	       (!query->holding || mountinfo_is_below(query->holding, target)) &&
	       (!query->accepts || query->accepts(query->arg, source, user_of(entry))) &&
	       (!query->source || is_trusted(user_of(entry), source));
}

unsigned long mountinfo_flags_with(unsigned long flags, const char *options)
{
	if (options)
		(void)mnt_optstr_get_flags(options, &flags, mnt_get_builtin_optmap(MNT_LINUX_MAP));
	return flags;
}

unsigned long mountinfo_flags_of(const char *options)
{
	return mountinfo_flags_with(0, options);
}

static bool is_partial(struct libmnt_fs *entry)
{
	const char *root = mnt_fs_get_root(entry);
	return root && strcmp(root, "/") != 0;
}

static int describe(struct libmnt_fs *entry, struct mountinfo *ret)
{
	char store[PATH_MAX];
	const char *source = source_of(entry, store);
	struct mountinfo mount = {.mountpoint = strdup(mnt_fs_get_target(entry)),
				  .source = source ? strdup(source) : nullptr,
				  .user = user_of(entry),
				  .device = mnt_fs_get_devno(entry),
				  .partial = is_partial(entry) ? strdup(mnt_fs_get_root(entry))
							       : nullptr};

	if (!mount.mountpoint || !mount.source || (is_partial(entry) && !mount.partial)) {
		mountinfo_done(&mount);
		return -ENOMEM;
	}
	/* These two belong to the superblock. */
	mount.flags = mountinfo_flags_of(mnt_fs_get_fs_options(entry)) &
		      (MS_SYNCHRONOUS | MS_DIRSYNC);
	mount.flags |= mountinfo_flags_of(mnt_fs_get_vfs_options(entry));
	mount.allow_other = mnt_fs_get_option(entry, "allow_other", nullptr, nullptr) == 0;
	if (!(mount.flags & (MS_NOATIME | MS_RELATIME)))
		mount.flags |= MS_STRICTATIME;
	*ret = mount;
	return 0;
}

/* Among a store's mounts, a bind mount of a subdirectory is the last choice: it has no views. */
static struct libmnt_fs *best_match(struct libmnt_table *table, struct libmnt_iter *iter,
				    const struct mountinfo_query *query)
{
	const bool by_place = query->mountpoint || query->holding ||
			      (query->device && !query->source);
	struct libmnt_fs *entry = nullptr, *partial = nullptr;

	while (mnt_table_next_fs(table, iter, &entry) == 0) {
		if (!matches(entry, query))
			continue;
		if (by_place || !is_partial(entry))
			return entry;
		if (!partial)
			partial = entry;
	}
	return partial;
}

int mountinfo_search(FILE *file, const struct mountinfo_query *query, struct mountinfo *ret)
{
	struct libmnt_table *table = mnt_new_table();
	struct libmnt_iter *iter =
		mnt_new_iter(query->device ? MNT_ITER_FORWARD : MNT_ITER_BACKWARD);
	struct libmnt_fs *entry = nullptr;

	int r = table && iter ? mnt_table_parse_stream(table, file, "mountinfo") : -ENOMEM;
	/* libmount also accepts the format of fstab, whose entries have no root. */
	if (r >= 0)
		r = mnt_table_first_fs(table, &entry) == 0 && mnt_fs_get_root(entry) ? -ENOENT
										     : -EINVAL;
	if (r == -ENOENT && (entry = best_match(table, iter, query)))
		r = ret ? describe(entry, ret) : 0;
	mnt_free_iter(iter);
	mnt_unref_table(table);
	return r;
}

int mountinfo_find(pid_t pid, const struct mountinfo_query *query, struct mountinfo *ret)
{
	char path[32] = "/proc/self/mountinfo";

	if (pid != 0)
		(void)snprintf(path, sizeof(path), "/proc/%d/mountinfo", (int)pid);
	FILE *file = fopen(path, "re");
	if (!file)
		return -errno;
	int r = mountinfo_search(file, query, ret);
	(void)fclose(file);
	return r;
}

int mountinfo_at(const char *path, struct mountinfo *ret)
{
	return mountinfo_find(0, &(struct mountinfo_query){.mountpoint = path}, ret);
}

int mountinfo_of(const char *source, struct mountinfo *ret)
{
	return mountinfo_find(0, &(struct mountinfo_query){.source = source}, ret);
}

int mountinfo_holding(const char *path, struct mountinfo *ret)
{
	return mountinfo_find(0, &(struct mountinfo_query){.holding = path}, ret);
}

int mountinfo_whole(char path[static PATH_MAX], dev_t device, struct mountinfo *ret)
{
	CLEANUP(mountinfo_done) struct mountinfo other = {};
	char there[PATH_MAX];

	const int r = mountinfo_holding(path, ret);
	if (r != 0 || ret->device != device)
		return r < 0 ? r : -ENOENT;
	const struct mountinfo bound = *ret;
	const struct mountinfo_query same = {.source = bound.source, .device = device};
	if (!bound.partial || mountinfo_find(0, &same, &other) != 0 || other.partial)
		return 0;
	if (snprintf(there, PATH_MAX, "%s%s%s", other.mountpoint, bound.partial,
		     path + strlen(bound.mountpoint)) >= PATH_MAX)
		return -ENAMETOOLONG;
	memcpy(path, there, strlen(there) + 1);
	*ret = other;
	other = bound;
	return 0;
}

pid_t mountinfo_elsewhere(const struct mountinfo *mount)
{
	const struct mountinfo_query query = {.source = mount->source, .device = mount->device};
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	int r = dir_iter_open(AT_FDCWD, "/proc", &it);
	while (dir_iter_next(&it, &r)) {
		const pid_t pid = (pid_t)strtol(it.name, nullptr, 10);
		if (pid > 0 && mountinfo_find(pid, &query, nullptr) == 0)
			return pid;
	}
	return 0;
}

int mountinfo_resolve_parent(const char *path, char **ret)
{
	char copy[PATH_MAX], parent[PATH_MAX];

	(void)snprintf(copy, sizeof(copy), "%s", path);
	if (!realpath(dirname(copy), parent))
		return -errno;
	(void)snprintf(copy, sizeof(copy), "%s", path);
	return asprintf(ret, "%s/%s", parent[1] ? parent : "", basename(copy)) < 0 ? -ENOMEM : 0;
}

/* Without a trailing slash, realpath(3) does not enter the last component, so it asks no daemon there. */
int mountinfo_resolve(const char *path, char **ret)
{
	size_t length = strlen(path);
	while (length > 1 && path[length - 1] == '/')
		length--;
	char *copy = strndup(path, length);
	if (!copy)
		return -ENOMEM;
	char *real = realpath(copy, nullptr);
	int r = real ? 0 : -errno;
	if (r == 0)
		*ret = real;
	else if (r == -ENOTCONN ||
		 r == -ECONNABORTED) /* what is above a dead mount still answers */
		r = mountinfo_resolve_parent(copy, ret);
	free(copy);
	return r;
}

/* An ordinary user may unmount only through the set-id helper. */
static int run_fusermount(const char *path, bool lazy)
{
	const char *const argv[] = {"fusermount3", "-u", "-q", lazy ? "-z" : "--", path, nullptr};

	return spawn_and_wait(argv);
}

int mountinfo_unmount(const char *path, bool lazy)
{
	if (geteuid() != 0)
		return run_fusermount(path, lazy);
	if (umount2(path, UMOUNT_NOFOLLOW | (lazy ? MNT_DETACH : 0)) < 0)
		return -errno;
	return 0;
}
