/*
 * The layout of a store: where its mounts show the views space/, wal/, atoms/, roots/, snap/ and
 * .ctl/.
 *
 * The first layout is encoded in the store's UUID. A clone, a restored store or a new cluster member
 * derives its own from the UUID of its origin. So a layout is known before any data has arrived, and
 * also while the metadata is corrupt or unreachable.
 *
 * The property `layout` overrides the UUID. Only the property tells LAYOUT_RECORDS from LAYOUT_FILES.
 */
#ifndef PROTOFS_BASE_MODEL_LAYOUT_H
#define PROTOFS_BASE_MODEL_LAYOUT_H

#include "base/uuid.h"

#define LAYOUT_DIRECTORY ".protofs"
#define LAYOUT_ATOMS_TARGET LAYOUT_DIRECTORY "/atoms" /* of the symlink atoms in LAYOUT_RECORDS */
/* The inode numbers of all that lies in a snapshot begin at this power of two. */
constexpr int LAYOUT_SNAPSHOT_INODE_BITS = 52;

enum layout {
	LAYOUT_STANDARD, /* in the top directory; .protofs/ holds symlinks to them */
	LAYOUT_FILES,    /* in .protofs/, which is the only reserved name */
	LAYOUT_RECORDS,  /* in .protofs/; the top directory also has a symlink to atoms/ */
};

const char *layout_name(enum layout layout);
/* The INDEXth name that LAYOUT reserves in the top directory; nullptr after the last. */
const char *layout_reserved(enum layout layout, unsigned index);
/* -EINVAL NAME is no layout. */
[[nodiscard]] int layout_parse(const char *name, enum layout *ret);

enum layout layout_of(const struct uuid *store);
/* Encodes LAYOUT in STORE, a random UUID. */
void layout_encode(enum layout layout, struct uuid *store);

/* Generates the UUID of a new store that has LAYOUT. */
[[nodiscard]] int layout_new_uuid(enum layout layout, struct uuid *ret);

#endif
