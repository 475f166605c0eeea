/* Converts between the permission bits of a mode and the entries of a POSIX ACL. */
#include "tree/acl.h"

#include <errno.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>

constexpr int HEADER_SIZE = sizeof(struct posix_acl_xattr_header);
constexpr int ENTRY_SIZE = sizeof(struct posix_acl_xattr_entry);
constexpr int PERMISSIONS = 0777;

/* Pointers to the permission fields of the ACL entries that correspond to mode bits. */
struct classes {
	uint8_t *owner, *group, *mask, *other; /* nullptr if absent */
	bool others;                           /* it has named users or groups */
};

[[nodiscard]] static int classes_of(uint8_t *acl, size_t size, struct classes *ret)
{
	*ret = (struct classes){};
	if (size < HEADER_SIZE || (size - HEADER_SIZE) % ENTRY_SIZE != 0 ||
	    load_le32(acl) != POSIX_ACL_XATTR_VERSION)
		return -EINVAL;
	for (uint8_t *at = acl + HEADER_SIZE; at < acl + size; at += ENTRY_SIZE) {
		switch (load_le16(at)) {
		case ACL_USER_OBJ:
			ret->owner = at + 2;
			break;
		case ACL_GROUP_OBJ:
			ret->group = at + 2;
			break;
		case ACL_MASK:
			ret->mask = at + 2;
			break;
		case ACL_OTHER:
			ret->other = at + 2;
			break;
		default:
			ret->others = true;
		}
	}
	return ret->owner && ret->group && ret->other ? 0 : -EINVAL;
}

/* The group's permissions in a mode are those of the mask, if there is one. */
static uint8_t *group_class(const struct classes *classes)
{
	return classes->mask ? classes->mask : classes->group;
}

static uint32_t permissions_of(const struct classes *classes)
{
	return (uint32_t)((load_le16(classes->owner) & 7) << 6 |
			  (load_le16(group_class(classes)) & 7) << 3 |
			  (load_le16(classes->other) & 7));
}

int acl_to_mode(struct slice acl, uint32_t *mode)
{
	struct classes classes;
	int r = classes_of((uint8_t *)(uintptr_t)acl.data, acl.size, &classes);
	if (r < 0)
		return r;
	*mode = (*mode & ~(uint32_t)PERMISSIONS) | permissions_of(&classes);
	return classes.mask || classes.others;
}

int acl_from_mode(struct buf *acl, uint32_t mode)
{
	struct classes classes;
	int r = classes_of(acl->data, acl->size, &classes);
	if (r < 0)
		return r;
	store_le16(classes.owner, (uint16_t)(mode >> 6 & 7));
	store_le16(group_class(&classes), (uint16_t)(mode >> 3 & 7));
	store_le16(classes.other, (uint16_t)(mode & 7));
	return classes.mask || classes.others;
}
