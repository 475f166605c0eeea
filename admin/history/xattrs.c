/* See xattrs.h. */
#include "admin/history/xattrs.h"

#include <errno.h>
#include <linux/limits.h>
#include <string.h>
#include <sys/xattr.h>

#include "base/array.h"
#include "fs/core/files/xattr.h"

[[nodiscard]] static int load_one(const char *path, const char *name, struct export_entry *entry)
{
	char value[XATTR_SIZE_MAX];

	const ssize_t size = lgetxattr(path, name, value, sizeof(value));
	if (size < 0)
		return -errno;
	if (array_reserve(&entry->xattrs, &entry->xattr_capacity, entry->xattr_count + 1,
			  sizeof(*entry->xattrs)) < 0)
		return -ENOMEM;
	struct export_xattr *xattr = &entry->xattrs[entry->xattr_count++];
	*xattr = (struct export_xattr){name, {.max = sizeof(value)}};
	return buf_append(&xattr->value, value, (size_t)size);
}

int xattrs_load(const char *path, struct export_entry *entry)
{
	struct buf *names = &entry->xattr_names;
	char list[XATTR_LIST_MAX];

	const ssize_t size = llistxattr(path, list, sizeof(list));
	names->max = sizeof(list);
	int r = size < 0 ? -errno : buf_append(names, list, (size_t)size);
	for (size_t at = 0; r == 0 && at < names->size;) {
		const char *name = (const char *)names->data + at;
		at += strlen(name) + 1;
		r = xattr_is_ours(name) ? 0 : load_one(path, name, entry);
	}
	return r;
}

static bool has(const struct export_entry *entry, const char *name)
{
	for (size_t i = 0; i < entry->xattr_count; i++)
		if (strcmp(entry->xattrs[i].name, name) == 0)
			return true;
	return false;
}

int xattrs_remove_others(int fd, const struct export_entry *wanted)
{
	char list[XATTR_LIST_MAX];

	const ssize_t size = flistxattr(fd, list, sizeof(list));
	if (size < 0)
		return -errno;
	for (const char *name = list; name < list + size; name += strlen(name) + 1)
		if (!xattr_is_ours(name) && !has(wanted, name) && fremovexattr(fd, name) < 0)
			return -errno;
	return 0;
}
