/* Shared between the staging directory (staging.c) and its files (file.c). */
#ifndef PROTOFS_FS_STAGING_INTERNAL_H
#define PROTOFS_FS_STAGING_INTERNAL_H

#include "base/hash_table.h"
#include "base/lock.h"
#include "fs/staging/staging.h"

/* A directory entry. Protected by the directory's lock. */
struct staging_name {
	char text[STAGING_NAME_SIZE];
	uint64_t position; /* readdir offset; the list is sorted by it */
	struct node *node; /* holds one reference */
	/* The staged file: NODE, or the one that NODE replaced. Cleared when the file is freed. */
	struct staging_file *file;
	bool hidden; /* see staging_hide() */
	struct hash_link link;
	struct staging_name *prev, *next; /* in the order of positions */
};

struct staging {
	struct node node; /* first; of the directory */
	struct fs *fs;
	atomic_size_t refs; /* its owner's, and one for each file */
	struct staging_options options;
	atomic_uint mode;
	atomic_uint_least64_t mtime_ns;

	struct mutex lock; /* only the node table's lock nests inside */
	struct hash_table by_text;
	struct staging_name *first, *last;
	struct staging_name *listed; /* readdir cursor: the next search starts here */
	size_t count;
	size_t done; /* names whose file has been replaced by its result */
	uint64_t next_position;
};

/* Associates NAME with FILE, which may be nullptr. The caller holds the lock. */
void staging_name_set_file(struct staging_name *name, struct staging_file *file);

/* Removes NAME, and returns its node with the name's reference. The caller holds the lock. */
struct node *staging_take_out(struct staging *dir, struct staging_name *name);

void staging_unref(struct staging *dir);

/* Prepares an existing file for an open with FLAGS. */
[[nodiscard]] int staging_file_reopen(struct fs_request *request, struct staging_file *file,
				      int flags);
/* Counts a new descriptor, and fills in RET. */
void staging_file_opened(struct fs_request *request, struct staging_file *file, int flags,
			 struct opened *ret);

#endif
