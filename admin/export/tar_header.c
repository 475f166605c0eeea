/* Converts attributes, ACLs and holes into those of a tar header. Owners are numeric. */
#include "admin/export/tar_header.h"

#include <errno.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <stdio.h>
#include <string.h>

#include "admin/export/libarchive.h"
#include "base/clock.h"
#include "base/le.h"
#include "base/text/utf8.h"
#include "tree/acl.h"

static int acl_tag_of(unsigned tag)
{
	switch (tag) {
	case ACL_USER_OBJ:
		return ARCHIVE_ENTRY_ACL_USER_OBJ;
	case ACL_USER:
		return ARCHIVE_ENTRY_ACL_USER;
	case ACL_GROUP_OBJ:
		return ARCHIVE_ENTRY_ACL_GROUP_OBJ;
	case ACL_GROUP:
		return ARCHIVE_ENTRY_ACL_GROUP;
	case ACL_MASK:
		return ARCHIVE_ENTRY_ACL_MASK;
	case ACL_OTHER:
		return ARCHIVE_ENTRY_ACL_OTHER;
	default:
		return 0; /* which libarchive refuses */
	}
}

/* Each rule has a u16 tag, u16 permissions and a u32 id. */
static int add_acl(struct archive_entry *header, int type, struct slice acl)
{
	struct slice rule;

	if (slice_take(&acl, sizeof(struct posix_acl_xattr_header), &rule) < 0)
		return -EINVAL;
	while (acl.size > 0) {
		if (slice_take(&acl, sizeof(struct posix_acl_xattr_entry), &rule) < 0)
			return -EINVAL;
		/* libarchive's ids are signed, and it would write a large one as 0. A name is safe. */
		char id[sizeof("4294967295")];
		const uint32_t number = load_le32(rule.data + 4);
		(void)snprintf(id, sizeof(id), "%u", number);
		if (libarchive.entry_acl_add_entry(header, type, load_le16(rule.data + 2),
						   acl_tag_of(load_le16(rule.data)),
						   number > INT32_MAX ? -1 : (int)number,
						   number > INT32_MAX ? id : nullptr) != ARCHIVE_OK)
			return -EINVAL;
	}
	return 0;
}

static int add_xattr(struct archive_entry *header, const struct export_xattr *xattr)
{
	const struct slice value = buf_slice(&xattr->value);

	if (strcmp(xattr->name, ACL_ACCESS) == 0)
		return add_acl(header, ARCHIVE_ENTRY_ACL_TYPE_ACCESS, value);
	if (strcmp(xattr->name, ACL_DEFAULT) == 0)
		return add_acl(header, ARCHIVE_ENTRY_ACL_TYPE_DEFAULT, value);
	libarchive.entry_xattr_add_entry(header, xattr->name, value.data, value.size);
	return 0;
}

/* libarchive drops a map without holes. */
static void add_extents(struct archive_entry *header, const struct export_entry *entry)
{
	libarchive.entry_set_size(header, (la_int64_t)entry->attr.size);
	for (size_t i = 0; i < entry->extent_count; i++) {
		const struct export_extent *extent = &entry->extents[i];
		libarchive.entry_sparse_add_entry(header, (la_int64_t)extent->from,
						  (la_int64_t)(extent->to - extent->from));
	}
	if (entry->extent_count == 0)
		libarchive.entry_sparse_add_entry(header, (la_int64_t)entry->attr.size, 0);
}

int tar_header_fill(struct archive_entry *header, const struct export_entry *entry)
{
	const struct tree_attr *attr = &entry->attr;
	const struct timespec atime = clock_timespec_of(attr->atime_ns);
	const struct timespec mtime = clock_timespec_of(attr->mtime_ns);
	int r = 0;

	libarchive.entry_copy_pathname(header, entry->path);
	libarchive.entry_set_mode(header, attr->mode);
	libarchive.entry_set_uid(header, attr->uid);
	libarchive.entry_set_gid(header, attr->gid);
	libarchive.entry_set_atime(header, atime.tv_sec, atime.tv_nsec);
	libarchive.entry_set_mtime(header, mtime.tv_sec, mtime.tv_nsec);
	if (entry->same_as)
		libarchive.entry_copy_hardlink(header, entry->same_as);
	else if (S_ISLNK(attr->mode))
		libarchive.entry_copy_symlink(header, (const char *)entry->target.data);
	else if (S_ISREG(attr->mode))
		add_extents(header, entry);
	else if (S_ISCHR(attr->mode) || S_ISBLK(attr->mode))
		libarchive.entry_set_rdev(header, attr->device);
	for (size_t i = 0; r == 0 && i < entry->xattr_count; i++)
		r = add_xattr(header, &entry->xattrs[i]);
	return r;
}

static bool is_utf8(const char *text)
{
	return !text || utf8_valid((struct slice){(const uint8_t *)text, strlen(text)}, nullptr);
}

bool tar_header_is_portable(const struct export_entry *entry)
{
	for (size_t i = 0; i < entry->xattr_names.size; i++) {
		const uint8_t byte = entry->xattr_names.data[i];
		if (byte != '\0' && (byte <= ' ' || byte > '~' || byte == '%' || byte == '='))
			return false;
	}
	return is_utf8(entry->path) && is_utf8(entry->same_as) &&
	       is_utf8((const char *)entry->target.data);
}
