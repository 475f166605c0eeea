/* A file has a temporary name until it is whole, so that an interrupted export leaves no short one. */
#ifndef PROTOFS_ADMIN_EXPORT_PARTIAL_H
#define PROTOFS_ADMIN_EXPORT_PARTIAL_H

#include <stdbool.h>

#include "base/attr.h"
#include "base/uuid.h"

#define PARTIAL_PREFIX ".protofs-partial-"

struct partial {
	char name[sizeof(PARTIAL_PREFIX) + UUID_TEXT_LENGTH];
	bool overwrite;
};

MUST_CHECK int partial_init(struct partial *partial, bool overwrite);
/* Tells in advance whether NAME in the directory AT can be published. -EEXIST, -EISDIR. */
MUST_CHECK int partial_check(const struct partial *partial, int at, const char *name);
/* Renames the temporary file in AT to NAME. Errors as above. */
MUST_CHECK int partial_publish(const struct partial *partial, int at, const char *name);
/* Removes the temporary file in AT, if there is one. */
void partial_discard(const struct partial *partial, int at);

#endif
