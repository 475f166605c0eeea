/* Names the files that have bytes in given ranges of segments, for every report of damage. */
#ifndef PROTOFS_TREE_OWNERS_H
#define PROTOFS_TREE_OWNERS_H

#include "base/segment_ranges.h"
#include "tree/tree.h"

enum tree_owner_kind {
	TREE_OWNER_CONTENTS, /* 'photos/f1', from byte N on */
	TREE_OWNER_XATTR,    /* an extended attribute of 'photos/f1'; the contents are intact */
	TREE_OWNER_SEGMENT,  /* 'wal/UUID', from byte N to byte M; atoms, or a client's bytes */
};

/* The strings are valid during the callback. */
struct tree_owner {
	enum tree_owner_kind kind;
	const char *path;     /* from the mount's top, such as "snap/monday/photos/f1" */
	const char *snapshot; /* nullptr in the present */
	uint64_t offset;      /* of the first affected byte; 0 for an attribute */
	/* One line of UTF-8, as above. Control characters, '\' and invalid bytes appear as \xNN. */
	const char *text;
};

/* Returns 0, or an error, which ends the search and becomes its result. */
typedef int tree_owner_fn(void *arg, const struct tree_owner *owner);

/*
 * Calls FN once for each affected path, with all hard links: those of the present, then those of
 * each snapshot from the oldest, and then each range of a segment that is not the tree's. Ranges
 * that hold only garbage or metadata have no owner.
 *
 * Scans the metadata at most twice, and holds no lock while FN runs. A file that is renamed
 * meanwhile may be missed. TREE is not a snapshot.
 */
[[nodiscard]] int tree_owners(struct tree *tree, const struct segment_ranges *ranges,
			      tree_owner_fn *fn, void *arg);

/* Appends PREFIX, the text and the byte END for each of those owners. */
[[nodiscard]] int tree_owners_print(struct tree *tree, const struct segment_ranges *ranges,
				    const char *prefix, char end, struct buf *ret);

/* Deletes the victims of the journal that have bytes in RANGES. Returns 1 if there was one. */
[[nodiscard]] int tree_owners_drop_victims(struct tree *tree, const struct segment_ranges *ranges);

/* Adds the ranges to which the tree points, and which lie beyond the ends of their segments. */
[[nodiscard]] int tree_missing_ranges(struct tree *tree, struct segment_ranges *ret);

/* As tree_owners_drop_victims() for all known damage, which a victim would otherwise keep in the store. */
[[nodiscard]] int tree_drop_damaged_victims(struct tree *tree);

#define TREE_DAMAGE_CORRUPT "corrupt: "
#define TREE_DAMAGE_LOST "lost: "

/*
 * The start of .ctl/lost: the lines of tree_lost(), and then a line with one of these prefixes for
 * each owner of a range in engine/damage.h. After an error, the list is incomplete.
 */
[[nodiscard]] int tree_damage_list(struct tree *tree, struct buf *ret);

#endif
