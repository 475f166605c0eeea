/* protofs cat --all with --follow or --after: prints the change feed of the records. */
#ifndef PROTOFS_CMD_ATOMS_CAT_FEED_H
#define PROTOFS_CMD_ATOMS_CAT_FEED_H

#include "cmd/atoms/record_line.h"

/* DIRECTORY may be nullptr. AFTER is a cursor, "start", "now" or nullptr. Returns an exit code. */
int cat_feed(const char *path, const char *directory, const char *after, bool follow,
	     enum record_style style);

#endif
