/* A brief check of a store's bucket by `init` and `mount`, while the user still sees stderr. */
#ifndef PROTOFS_STORE_PROBE_H
#define PROTOFS_STORE_PROBE_H

#include <stdbool.h>

#include "base/attr.h"
#include "base/reterr.h"

struct settings;

enum probe_purpose {
	PROBE_INIT,
	PROBE_MOUNT,        /* the mount itself reports missing credentials and invalid options */
	PROBE_MOUNT_SHARED, /* likewise, and another owner is expected: a take-over or a cluster */
};

/*
 * Logs a warning if the cloud in SETTINGS cannot be listed, or holds another store than the one at
 * PATH. Writes nothing, and gives up after three seconds. The process must be single-threaded.
 */
void probe_cloud(const char *path, const struct settings *settings, enum probe_purpose purpose);

/*
 * Whether another store has taken the cloud over from the one at PATH. Bounded like probe_cloud().
 * False without an answer: the uploader then finds out, and fences the store.
 */
bool probe_is_taken(const char *path, const struct settings *settings);

/* 1 if the cloud in SETTINGS holds a store, 0 if it is empty. Writes nothing. */
MUST_CHECK int probe_has_store(const struct settings *settings, struct reterr *err);

#endif
