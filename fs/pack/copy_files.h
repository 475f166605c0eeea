/*
 * Access to the points and pieces of a copy of .protofs/data. They lie in the tree while a tool
 * copies them into a mount (incoming.h), or in a directory (admin/backup/portable_copy.h).
 */
#ifndef PROTOFS_FS_PACK_COPY_FILES_H
#define PROTOFS_FS_PACK_COPY_FILES_H

#include <stddef.h>
#include <stdint.h>

#include "base/uuid.h"

enum incoming_area {
	INCOMING_POINTS,   /* .protofs/data/ itself */
	INCOMING_LOG,      /* its .log/<uuid>/ */
	INCOMING_ATOMS,    /* its atoms/<uuid>/ */
	INCOMING_RECORDS,  /* its records/; a name is a path below it, and is never listed */
	INCOMING_REPLACED, /* no part of a copy: see arrivals.h. Its names are those paths too */
};

struct incoming_dir {
	enum incoming_area area;
	struct uuid segment; /* only for INCOMING_LOG and INCOMING_ATOMS */
};

struct copy_file {
	bool is_open;
	uint64_t handle, size;
	int64_t stamp; /* changes with its contents */
};

struct record_list;

/* Borrowed. Any file that one of these lists names for an atom may supply its payload. */
struct unpack_records {
	const struct record_list *const *lists;
	size_t count;
};

typedef int copy_name_fn(void *arg, const char *name);

struct copy_files {
	/* Calls FN for each name, until it fails. A directory that does not exist is empty. */
	int (*list)(void *self, const struct incoming_dir *dir, copy_name_fn *fn, void *arg);
	/* -ENOENT; -EBADMSG it is unreadable, or no regular file. */
	int (*open)(void *self, const struct incoming_dir *dir, const char *name,
		    struct copy_file *ret);
	/* Reads exactly SIZE bytes. -EBADMSG the file is unreadable, or has changed since its open. */
	int (*read)(void *self, const struct copy_file *file, void *data, size_t size,
		    uint64_t offset);
	void (*close)(const struct copy_file *file); /* may be nullptr */
	void *self;
};

#endif
