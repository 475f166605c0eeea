/* The table of everything in a store's directory, and what damage to each entry means. */
#ifndef PROTOFS_STORE_FILES_H
#define PROTOFS_STORE_FILES_H

#include "store/store.h"

enum store_file_class {
	STORE_FILE_ESSENTIAL,   /* its loss needs a repair, or the operator */
	STORE_FILE_REBUILDABLE, /* a mount makes it again, from another file or from the bucket */
	STORE_FILE_DISPOSABLE,  /* a mount does without it */
};

struct store_file {
	const char *name; /* relative to the store */
	enum store_file_class class;
	/*
	 * The parsers. They return -EBADMSG for a corrupt file, or the error of the read. CHECK may
	 * return -ENOENT for an absent file; every error of DIAGNOSE is damage. A file has no parser if
	 * engine_open() and engine_fsck() parse it, or if any content is valid.
	 */
	int (*check)(const char *store);
	int (*diagnose)(const char *store, struct reterr *why); /* of an essential file */
	int (*restore)(const char *store, struct reterr *err);  /* optional, for a repair */
	bool clone_needs;                                       /* it is essential in STORE_CLONE */
	bool initial; /* the creation of a store may make it */
};

/* NAME has LENGTH bytes. nullptr if no store has such a file. */
const struct store_file *store_file_find(const char *name, size_t length);

enum store_files_mode {
	STORE_FILES_CHECK,  /* changes nothing */
	STORE_FILES_MOUNT,  /* skips essential files, whose readers refuse them */
	STORE_FILES_REPAIR, /* also restores essential files that have a copy */
};

struct store_files_result {
	unsigned damaged, fixed;
};

/*
 * Parses the files of the locked store in PATH, and logs those that are damaged. Except in a check,
 * damaged files that are not essential move to lost+found/.
 */
struct store_files_result store_files_check(struct disk *disk, const char *path,
					    enum store_role role, enum store_files_mode mode);

#endif
