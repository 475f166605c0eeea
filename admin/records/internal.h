/* What records.c needs of a mount (in_mount.c) and of a tree (in_tree.c). */
#ifndef PROTOFS_ADMIN_RECORDS_INTERNAL_H
#define PROTOFS_ADMIN_RECORDS_INTERNAL_H

#include <limits.h>

#include "admin/records/events.h"
#include "admin/records/records.h"
#include "base/os/dir_iter.h"
#include "fs/atoms/batch.h"
#include "fs/fuse/authors.h"

/* An open directory. */
struct records_dir {
	struct dir_iter iter;     /* in a mount */
	uint64_t inode, position; /* in a tree; POSITION is that of the last listed entry */
};

struct records_entry {
	uint64_t inode; /* first, for sorting; 0 if it is unknown */
	uint32_t name_at;
	bool directory;
};

/* A part of a directory's listing. */
struct records_listing {
	struct buf entries, names; /* struct records_entry, and the texts */
	size_t room;               /* of both together */
	int error;
};

/* Returns whether there is room for more. */
bool records_listing_add(struct records_listing *listing, const char *name, uint64_t inode,
			 bool directory);
size_t records_listing_size(const struct records_listing *listing);
void records_listing_done(struct records_listing *listing);

/* Names are those within DIR. Without a cause in ERR, records.c explains an error by its code. */
struct records_ops {
	/* Opens NAME, or the top without DIR. -ENOENT; -ENOTDIR it is a record. */
	int (*enter)(struct records *records, const struct records_dir *dir, const char *name,
		     struct records_dir *ret);
	/* Adds the next entries until LISTING is full. */
	int (*list)(struct records *records, struct records_dir *dir,
		    struct records_listing *listing);
	/* Calls FN for the first of the COUNT ENTRIES, unless they are gone. Returns how many. */
	int (*get)(struct records *records, const struct records_dir *dir, const char *names,
		   const struct records_entry *entries, size_t count, records_fn *fn, void *arg);

	/* Stores the first of COUNT records. Returns how many. -ENOENT, -ENOTDIR no such directory. */
	int (*put)(struct records *records, struct records_item *items, size_t count);
	/* As mkdir(2), and as unlink(2) or rmdir(2). */
	int (*mkdir)(struct records *records, const struct records_dir *dir, const char *name);
	int (*remove)(struct records *records, const struct records_dir *dir, const char *name,
		      bool directory);
	int (*sync)(struct records *records);
};

extern const struct records_ops records_in_mount, records_in_tree;

/* Adds a record to CALL, unless its data would then exceed SIZE_MAX. */
struct batch_item *records_call_add(struct batch_call *call, const char *name, struct slice payload,
				    size_t size_max);

[[nodiscard]] int records_make_parents(struct records *records, const char *path);
/* Points PATH at the new atom POINTER, whose payload has SIZE bytes. */
[[nodiscard]] int records_link_in_tree(struct records *records, const char *path,
				       const struct engine_pointer *pointer, uint64_t size);

struct records {
	const struct records_ops *ops;
	struct target *target; /* nullptr after records_open_tree() */
	struct engine *engine; /* these two are nullptr for a mount */
	struct tree *tree;
	struct reterr *err;

	struct records_dir top;
	/* records_put() keeps the directory PATH open. records_each() builds each path there. */
	struct records_dir current;
	char path[PATH_MAX];
	struct author_text author; /* empty unless the target is an unmounted store */
	struct buf payload;
	struct batch_call call;
	struct records_events events;
};

#endif
