/*
 * POSIX ACLs in their xattr encoding. The kernel enforces them; the filesystem keeps them
 * consistent with the mode, and applies default ACLs to new files.
 */
#ifndef PROTOFS_TREE_ACL_H
#define PROTOFS_TREE_ACL_H

#include <string.h>

#include "base/buf.h"
#include "base/slice.h"

constexpr char ACL_ACCESS[] = "system.posix_acl_access";
constexpr char ACL_DEFAULT[] = "system.posix_acl_default";

/* Of an ACL with only the three entries of a mode. */
static constexpr size_t ACL_MINIMAL_SIZE = 28;

static inline bool acl_is_name(const char *name)
{
	return strcmp(name, ACL_ACCESS) == 0 || strcmp(name, ACL_DEFAULT) == 0;
}

/* Copies ACL's permissions into MODE. Returns 1 if a mode cannot express it, 0, or -EINVAL. */
[[nodiscard]] int acl_to_mode(struct slice acl, uint32_t *mode);

/* The reverse: copies the permission bits of MODE into ACL. Returns the same values. */
[[nodiscard]] int acl_from_mode(struct buf *acl, uint32_t mode);

#endif
