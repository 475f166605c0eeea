/*
 * Where an export goes: a directory or a tar stream. Entries arrive depth first, starting with the top:
 *
 *     a directory      enter, its entries, leave
 *     anything else    begin, write for each piece of its extents in order, then commit or abort
 *
 * Nothing follows an enter or begin that failed. An error concerns only its entry, unless the sink
 * has become BROKEN. Not thread-safe.
 */
#ifndef PROTOFS_ADMIN_EXPORT_SINK_H
#define PROTOFS_ADMIN_EXPORT_SINK_H

#include "admin/export/entry.h"

/* From commit and leave: the entry is there, but ERR names an attribute that it lacks. */
constexpr int SINK_INEXACT = 1;

struct sink;

struct sink_ops {
	int (*enter)(struct sink *sink, const struct export_entry *entry, struct reterr *err);
	int (*leave)(struct sink *sink, const struct export_entry *entry, struct reterr *err);
	/* -EEXIST the name is taken; -EALREADY by this entry, from an interrupted export. */
	int (*begin)(struct sink *sink, const struct export_entry *entry, struct reterr *err);
	int (*write)(struct sink *sink, struct slice data, uint64_t offset, struct reterr *err);
	int (*commit)(struct sink *sink, const struct export_entry *entry, struct reterr *err);
	void (*abort)(struct sink *sink);
	/* Completes the output, and makes it durable. */
	int (*finish)(struct sink *sink, struct reterr *err);
	void (*close)(struct sink *sink);
};

/* Implementations put this first in their own struct. */
struct sink {
	const struct sink_ops *ops;
	bool is_stream; /* it cannot take an entry back, so abort breaks it */
	bool broken;
};

/* Creates the directory PATH if it is missing. Follows no symbolic link below it. Resumes a killed export of that ID. */
[[nodiscard]] int sink_directory_open(const char *path, uint64_t id, bool overwrite,
				      struct sink **ret, struct reterr *err);
/* The file PATH, which is borrowed, appears when it is finished. nullptr: standard output. */
[[nodiscard]] int sink_tar_open(const char *path, bool overwrite, struct sink **ret,
				struct reterr *err);

#endif
