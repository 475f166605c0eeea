/* Copies files out of a store, a bucket or a backup, without a mount. */
#ifndef PROTOFS_ADMIN_EXPORT_EXPORT_H
#define PROTOFS_ADMIN_EXPORT_EXPORT_H

#include "admin/export/node.h"

/* What happens to a file that the destination already has. */
enum export_existing { EXPORT_REFUSE, EXPORT_SKIP, EXPORT_OVERWRITE };

struct export_options {
	const char *source; /* its name; with PATHS, it identifies an export to resume */
	char **paths;       /* see selection_normalize(); the export changes the array */
	size_t path_count;
	/* Optional, with DIRECTORY: PATHS start at BASE, which is written as DIRECTORY/BASE_NAME. */
	const struct export_node *base;
	const char *base_name;
	/* Optional, with BASE: selects the files to export, by their paths below it. */
	bool (*selects)(const void *arg, const char *path);
	const void *arg;
	const char *directory; /* nullptr: write a tar stream, */
	const char *archive;   /* to this file, or to standard output if nullptr */
	enum export_existing existing;
};

struct export_result {
	uint64_t files; /* of all types but directories */
	uint64_t bytes; /* without holes */
	uint64_t skipped;
	uint64_t failed; /* paths that are missing in the output, or lack an attribute */
	bool unreadable; /* some of those have data that is corrupt or lost */
};

/*
 * Logs each path that fails, and goes on. Returns an error only if it cannot: the destination is
 * full, the bucket is unreachable, or none of the paths exists.
 */
[[nodiscard]] int export_run(struct export_source *source, const struct export_options *options,
			     struct export_result *ret, struct reterr *err);

#endif
