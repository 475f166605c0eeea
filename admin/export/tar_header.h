/* Describes an exported file to libarchive. */
#ifndef PROTOFS_ADMIN_EXPORT_TAR_HEADER_H
#define PROTOFS_ADMIN_EXPORT_TAR_HEADER_H

#include "admin/export/entry.h"

struct archive_entry;

/* HEADER must be empty. -EINVAL an ACL is malformed. */
MUST_CHECK int tar_header_fill(struct archive_entry *header, const struct export_entry *entry);

/* Whether its paths are UTF-8, and the names of its extended attributes need no escapes. */
bool tar_header_is_portable(const struct export_entry *entry);

#endif
