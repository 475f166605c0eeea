/* What inbox.c, which has the directory and its names, needs of inbox_file.c, which has the files. */
#ifndef PROTOFS_FS_STAGING_INTERNAL_H
#define PROTOFS_FS_STAGING_INTERNAL_H

#include "base/hash_table.h"
#include "fs/staging/staging.h"

/* Fields: the inbox's lock. */
struct staging_name {
	char text[STAGING_NAME_SIZE];
	uint64_t position; /* in listings: grows, so the list is sorted by it */
	struct node *node; /* what it shows; one reference */
	/* Whose name it is: NODE, or what NODE was made of. The file clears this when it goes. */
	struct staging_file *file;
	struct hash_link link;
	struct staging_name *before, *behind; /* in the order of positions */
};

struct staging {
	struct node node; /* first; of the directory */
	struct fs *fs;
	atomic_size_t refs; /* its owner's, and one for each file */
	struct staging_options options;
	atomic_uint mode;
	atomic_uint_least64_t mtime_ns;

	pthread_mutex_t lock; /* a leaf, but for the node table's */
	struct hash_table by_text;
	struct staging_name *first, *last;
	struct staging_name *listed; /* where a listing was: the next look begins near it */
	size_t count;
	size_t done; /* of them, those that show what their files became */
	uint64_t next_position;
};

/* From now on NAME is the name of FILE, which may be NULL. With the lock held. */
void staging_name_set_file(struct staging_name *name, struct staging_file *file);

/* A file without a name, with one reference. -ENOMEM, -ENOSPC too many nodes. */
MUST_CHECK int staging_file_new(struct fs_request *request, struct staging *box, mode_t mode,
				struct staging_file **ret);
void staging_unref(struct staging *box);

/* Counts a descriptor in, and says in RET how it behaves. */
void staging_file_opened(struct fs_request *request, struct staging_file *file, int flags,
			 struct opened *ret);
MUST_CHECK int staging_file_truncate(struct fs_request *request, struct staging_file *file,
				     uint64_t size);

#endif
