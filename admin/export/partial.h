/* A file has a temporary name until it is whole, so that an interrupted export leaves no short one. */
#ifndef PROTOFS_ADMIN_EXPORT_PARTIAL_H
#define PROTOFS_ADMIN_EXPORT_PARTIAL_H

#include <stdint.h>

#define PARTIAL_PREFIX ".protofs-partial-"

struct partial {
	char name[sizeof(PARTIAL_PREFIX) + 2 * sizeof(uint64_t)];
	bool overwrite;
};

/* The same ID gives the same name, so that a repeated export finds what is left. */
void partial_init(struct partial *partial, uint64_t id, bool overwrite);
/* Tells in advance whether NAME in the directory AT can be published. -EEXIST, -EISDIR. */
[[nodiscard]] int partial_check(const struct partial *partial, int at, const char *name);
/* Renames the temporary file in AT to NAME, or copies it to a segment of a mount. Errors as above. */
[[nodiscard]] int partial_publish(const struct partial *partial, int at, const char *name);
/* Removes the temporary file in AT, if there is one. */
void partial_discard(const struct partial *partial, int at);

#endif
