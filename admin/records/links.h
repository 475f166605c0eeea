/* Many records of a mount at once, by their pointers and attributes. No contents are read or written. */
#ifndef PROTOFS_ADMIN_RECORDS_LINKS_H
#define PROTOFS_ADMIN_RECORDS_LINKS_H

#include "admin/records/records.h"
#include "base/os/dir_iter.h"
#include "fs/atoms/batch.h"

struct records_link {
	const char *name;
	bool directory; /* then only NAME is set */
	bool is_lost;   /* its atom is missing or corrupt */
	struct engine_pointer pointer;
	struct batch_attr attr;
};

/*
 * Calls FN, until it fails, for each record and directory that DIRECTORY has left. That lies in
 * atoms/by-name of a snapshot. The names are those within it. Returns 0 or -errno.
 */
typedef int records_link_fn(void *arg, const struct records_link *link);
[[nodiscard]] int records_list_links(struct dir_iter *directory, records_link_fn *fn, void *arg);

/*
 * Creates or replaces the first of the COUNT records in LINKS. Their names are paths whose directories
 * exist. Returns how many, or -errno without a description: -EACCES and -EPERM as for BATCH_PUT.
 */
[[nodiscard]] int records_put_links(struct records *records, const struct records_link *links,
				    size_t count);

#endif
