/* Describes an exported file to libarchive. */
#ifndef PROTOFS_ADMIN_EXPORT_TAR_HEADER_H
#define PROTOFS_ADMIN_EXPORT_TAR_HEADER_H

#include "admin/export/entry.h"

struct archive_entry;

/* HEADER must be empty. -EINVAL an ACL is malformed. */
[[nodiscard]] int tar_header_fill(struct archive_entry *header, const struct export_entry *entry);

/* Whether its paths are UTF-8, and the names of its extended attributes need no escapes. */
bool tar_header_is_portable(const struct export_entry *entry);

/*
 * tar_amend.c: corrects the headers that libarchive writes, where GNU tar would unpack something else:
 *
 *     the mode              has the permissions of the ACL's owning group, even if the mask denies them
 *     GNU.sparse.name       is cut to 100 bytes if it is not UTF-8
 *     SCHILY.xattr.NAME     is URL-encoded, but GNU tar decodes only %25 and %3D
 *     atime, mtime          count their fraction forwards before 1970: -1.25 becomes -2.75
 */

/*
 * IN is the header of ENTRY: optionally a pax header with its records, and then a ustar block.
 * Writes the corrected form to the empty OUT. -EBADMSG IN has another form; -ENOMEM.
 */
[[nodiscard]] int tar_amend(struct slice in, const struct export_entry *entry, struct buf *out);

#endif
