/*
 * Corrects the headers that libarchive writes, where GNU tar would unpack something else:
 *
 *     the mode              has the permissions of the ACL's owning group, even if the mask denies them
 *     GNU.sparse.name       is cut to 100 bytes if it is not UTF-8
 *     SCHILY.xattr.NAME     is URL-encoded, but GNU tar decodes only %25 and %3D
 *     atime, mtime          count their fraction forwards before 1970: -1.25 becomes -2.75
 */
#ifndef PROTOFS_ADMIN_EXPORT_TAR_AMEND_H
#define PROTOFS_ADMIN_EXPORT_TAR_AMEND_H

#include "admin/export/entry.h"

/*
 * IN is the header of ENTRY: optionally a pax header with its records, and then a ustar block.
 * Writes the corrected form to the empty OUT. -EBADMSG IN has another form; -ENOMEM.
 */
MUST_CHECK int tar_amend(struct slice in, const struct export_entry *entry, struct buf *out);

#endif
