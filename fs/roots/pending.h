/* Symlinks in roots/ that have not been renamed over `current` yet. Thread-safe. */
#ifndef PROTOFS_FS_ROOTS_PENDING_H
#define PROTOFS_FS_ROOTS_PENDING_H

#include "engine/engine.h"
#include "fs/core/view.h"

constexpr int PENDING_MAX = 64;
constexpr int PENDING_NAME_SIZE = 256;

/* The root that a pending link would publish. */
struct root_spec {
	uint64_t seq; /* of the old root; 0: POINTER */
	struct engine_pointer pointer;
};

/* `<seq>` or `../atoms/<uuid>/<offset>`; -EINVAL anything else. */
[[nodiscard]] int root_spec_parse(const char *target, struct root_spec *ret);

/* Opaque, and immutable except for its name. */
struct pending;
struct pending_table;

[[nodiscard]] int pending_table_new(struct fs *fs, struct pending_table **ret);
void pending_table_free(struct pending_table *pending_table); /* accepts nullptr */

/*
 * Creates a link. BASE is the seq of the newest root, or 0. -EEXIST the name is taken; -ENOSPC
 * there are PENDING_MAX links.
 */
[[nodiscard]] int pending_make(struct fs_request *request, struct pending_table *pending_table,
			       const char *name, const struct root_spec *root_spec,
			       const char *target, uint64_t base, struct entry *ret);

/* The link called NAME, with a reference that pending_put() gives back; nullptr if there is none. */
struct pending *pending_get(struct pending_table *pending_table, const char *name);
void pending_put(struct pending_table *pending_table, struct pending *pending);

const struct root_spec *pending_spec(const struct pending *pending);
uint64_t pending_base(const struct pending *pending);

/* Takes PENDING off the list, if it is still on it. */
void pending_drop(struct pending_table *pending_table, struct pending *pending);

/* Renames PENDING. A link named TO is replaced, or with STAY causes -EEXIST. */
[[nodiscard]] int pending_rename(struct pending_table *pending_table, struct pending *pending,
				 const char *to, bool stay);

[[nodiscard]] int pending_entry(struct fs_request *request, const struct pending *pending,
				struct entry *ret);
void pending_list(struct fs_request *request, struct pending_table *pending_table, uint64_t offset,
		  struct listing *listing);

/* Get and update the time of the last change to roots/ other than a publication; 0: none. */
uint64_t pending_table_changed_ns(struct pending_table *pending_table);
void pending_table_changed(struct pending_table *pending_table);

/* The readdir offsets of pending links are above this. */
constexpr uint64_t PENDING_POSITION = (uint64_t)1 << 61;

#endif
