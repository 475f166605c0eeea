/* The attributes of some files, and of everything below them. Functions return -errno. */
#ifndef PROTOFS_ADMIN_HISTORY_INVENTORY_H
#define PROTOFS_ADMIN_HISTORY_INVENTORY_H

#include <stddef.h>

#include "engine/engine.h"
#include "tree/equality.h"

/* Why an inventory ends at an entry. */
enum cover {
	COVER_NONE,
	COVER_CLOSED, /* this user may not list it */
	COVER_MOUNT,  /* another mount hides it */
	COVER_EXCLUDED,
};

struct inventory_entry {
	char *path; /* from the top of the mount, for which it is empty */
	struct version_attr attr;
	struct fingerprint fingerprint; /* filled in when a comparison needs it */
	/* Only of a record. Its owner is no difference, since any writer becomes that. */
	struct {
		struct engine_pointer
			atom; /* if HAS_ATOM: it was listed in a snapshot, and is intact */
		uint32_t uid, gid;
		bool has_atom;
	} record;
	enum cover cover;
	char change; /* in a list of changes: '+', '-' or 'M' */
};

/* Starts zeroed. Once sorted, each directory directly precedes its contents. */
struct inventory {
	struct inventory_entry *entries;
	size_t count, capacity;
};

void inventory_done(struct inventory *inventory);
/* Adds ENTRY with a copy of PATH. -E2BIG there are too many. */
[[nodiscard]] int inventory_add(struct inventory *inventory, struct inventory_entry entry,
				const char *path);
[[nodiscard]] int inventory_add_all(struct inventory *inventory, const struct inventory *more);
void inventory_sort(struct inventory *inventory);
/* In a sorted inventory. Returns nullptr if PATH is absent. */
struct inventory_entry *inventory_find(const struct inventory *inventory, const char *path);

/* Returns whether two entries of one type differ. */
typedef int inventory_differ_fn(void *arg, struct inventory_entry *from,
				struct inventory_entry *to);
/*
 * Adds the entries that TO has lost, gained or changed to CHANGES, unless that is nullptr. Returns 1 if
 * there are any. A new type is a removal and then an addition. Omits a path that both have, and that
 * one of them covers.
 */
[[nodiscard]] int inventory_compare(const struct inventory *from, const struct inventory *to,
				    inventory_differ_fn *differ, void *arg,
				    struct inventory *changes);

/* Whether PATH is TREE_RECORDS_PATH, or a record in it. */
bool inventory_is_record(const char *path);
/* Whether PATH is DIRECTORY, or lies below it. The top does not contain the records. */
bool inventory_is_within(const char *path, const char *directory);
/* The length of the path of the directory that holds PATH. */
size_t inventory_parent_length(const char *path);

#endif
