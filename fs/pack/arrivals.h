/*
 * Turns the incoming files of records/ into records. Such a file only supplies the bytes of an atom.
 * A point says which atom that is, and has the record's mode, owner and time.
 *
 * A file is deleted only when a record of its name has the same bytes. That record then stands for
 * the file, both to the tool and to a later point. If another point replaces or removes it first, a file
 * in INCOMING_REPLACED keeps its pointer. One caller at a time.
 */
#ifndef PROTOFS_FS_PACK_ARRIVALS_H
#define PROTOFS_FS_PACK_ARRIVALS_H

#include "codec/record_list.h"
#include "engine/engine.h"

struct tree;

/* The store that receives a copy. */
struct import_target {
	struct engine *engine;
	struct tree *tree;
	const struct remote_caller *caller; /* may be nullptr */
	/* Creates or replaces the record PATH, whose atom may be missing. Removes it if RECORD is nullptr. */
	int (*name)(void *arg, const char *path, const struct listed_record *record);
	void *arg;
};

/* The bytes of a stored atom. */
struct arrived_atom {
	struct engine_segment *segment;
	uint64_t offset, size;
};

/* Finds the atom that stands for the file PATH. -ENOENT. */
[[nodiscard]] int arrivals_find_atom(const struct import_target *target, const char *path,
				     struct arrived_atom *ret);
/* Whether the file PATH has arrived, or an atom stands for it: 1, 0 or -errno. */
[[nodiscard]] int arrivals_has(const struct import_target *target, const char *path);
/* Deletes the incoming file PATH if it only repeats its record. */
[[nodiscard]] int arrivals_drop_repeated(const struct import_target *target, const char *path);
/* Call once ATOM is durable. Replaces each file that LIST names for it, and that equals it, by a record. */
[[nodiscard]] int arrivals_adopt(const struct import_target *target, const struct record_list *list,
				 const struct engine_pointer *atom);
/* Creates all records of LIST. */
[[nodiscard]] int arrivals_name_all(const struct import_target *target,
				    const struct record_list *list);
/* Removes the records that have come from OLDER, and that LIST does not have. */
[[nodiscard]] int arrivals_remove_deleted(const struct import_target *target,
					  const struct record_list *older,
					  const struct record_list *list);

#endif
