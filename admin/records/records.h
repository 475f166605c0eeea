/* Many named records at once: through the ioctls of a mount, or in the tree of any other state. */
#ifndef PROTOFS_ADMIN_RECORDS_RECORDS_H
#define PROTOFS_ADMIN_RECORDS_RECORDS_H

#include "admin/target/target.h"
#include "base/slice.h"

struct records;

constexpr char RECORDS_LOST[] = "its atom is missing or corrupt";
constexpr char RECORDS_TOO_LARGE[] = "it has more than 16 MiB";
constexpr char RECORDS_PRIVATE[] = "its mode does not let this user read it";

/* A record, a directory of records, or the deletion of either. */
struct records_item {
	const char *name; /* the path below atoms/by-name */
	bool directory, deleted;

	struct slice payload; /* these are only of a record that exists */
	struct engine_pointer pointer;
	uint8_t format;
	const char *problem; /* why PAYLOAD could not be read, or nullptr */
};

/* Borrows TARGET and ERR, in which all functions describe a failure. Close RET also after one. */
[[nodiscard]] int records_open(struct target *target, struct reterr *err, struct records **ret);
/* The same for reading TREE, which may be a snapshot's. */
[[nodiscard]] int records_open_tree(struct engine *engine, struct tree *tree, struct reterr *err,
				    struct records **ret);
void records_close(struct records **records); /* for CLEANUP; *RECORDS may be nullptr */

/*
 * Applies ITEMS in their order, creates missing directories, and sets the pointers. Names must pass
 * batch_path_problem(), and payloads be valid in their formats.
 * An unchanged record is left alone. Deleting what is absent does nothing, and
 * a directory that has entries stays, so that old changes can be repeated.
 * Returns how many of the COUNT items it has applied, which is at least one, or -errno.
 */
[[nodiscard]] int records_put(struct records *records, struct records_item *items, size_t count);
/* Tells watchers of the changes (events.h), and makes them durable. Fails if a failover may have lost one. */
[[nodiscard]] int records_sync(struct records *records);

/*
 * Calls FN once for each record and directory that exists throughout, until FN fails. A directory
 * precedes its entries. Its records are in the order of writing, within each million or so.
 * A DIRECTORY other than nullptr limits that to itself and what lies below it. The temporary files of `put` are left out.
 * Returns 1, 0 if DIRECTORY does not exist, or -errno.
 */
typedef int records_fn(void *arg, const struct records_item *item);
[[nodiscard]] int records_each(struct records *records, const char *directory, records_fn *fn,
			       void *arg);
/* Calls FN for the record PATH. -ENOENT. */
[[nodiscard]] int records_get(struct records *records, const char *path, records_fn *fn, void *arg);

#endif
