/*
 * POSIX ACLs, in the form that they have as extended attributes. The kernel asks for them and obeys them. Here is what a
 * filesystem has to do itself: an ACL and the mode never contradict each other, and new files inherit the default ACL of
 * their directory.
 */
#ifndef PROTOFS_TREE_ACL_H
#define PROTOFS_TREE_ACL_H

#include "base/buf.h"
#include "base/slice.h"

#define ACL_ACCESS "system.posix_acl_access"
#define ACL_DEFAULT "system.posix_acl_default"

/* Sets the permissions in MODE to what ACL says of them. 1: ACL says more than a mode can; 0; -EINVAL it is none. */
MUST_CHECK int acl_to_mode(struct slice acl, uint32_t *mode);

/* The reverse: copies the permission bits of MODE into ACL. Returns the same values. */
MUST_CHECK int acl_from_mode(struct buf *acl, uint32_t mode);

#endif
