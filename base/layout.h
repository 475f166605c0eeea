/*
 * The layout of a store: where its mounts show the views space/, wal/, atoms/, roots/, snap/ and
 * .ctl/.
 *
 * The layout is fixed when the store is created, and is encoded in the store's UUID. A clone, a
 * restored store or a new cluster member derives its own from the UUID of its origin. So the layout
 * is known before any data has arrived, and also while the metadata is corrupt or unreachable.
 */
#ifndef PROTOFS_BASE_LAYOUT_H
#define PROTOFS_BASE_LAYOUT_H

#include "base/attr.h"
#include "base/uuid.h"

#define LAYOUT_DIRECTORY ".protofs"

enum layout {
	LAYOUT_STANDARD, /* in the top directory; .protofs/ holds symlinks to them */
	LAYOUT_FILES,    /* in .protofs/, which is the only reserved name */
};

/* Parses "standard" or "files". -EINVAL otherwise. */
MUST_CHECK int layout_parse(const char *name, enum layout *ret);

enum layout layout_of(const struct uuid *store);
/* Encodes LAYOUT in STORE, a random UUID. */
void layout_encode(enum layout layout, struct uuid *store);

/* Generates the UUID of a new store that has LAYOUT. */
MUST_CHECK int layout_new_uuid(enum layout layout, struct uuid *ret);

#endif
