/* Asks a daemon for its usage and health. */
#ifndef PROTOFS_CSI_NODE_PROBE_H
#define PROTOFS_CSI_NODE_PROBE_H

#include <sys/statvfs.h>

#include "csi/volume/conditions.h"

constexpr int PROBE_REASON_SIZE = 64;

struct probe {
	struct statvfs usage;
	uint64_t quota;                 /* 0: none */
	bool lossless;                  /* durability=cloud is in force */
	bool fenced;                    /* another store has taken over */
	struct conditions conditions;   /* the worst first */
	char reason[PROBE_REASON_SIZE]; /* the worst one's name if it deserves an event, or "" */
};

/* Blocks while the daemon hangs. */
[[nodiscard]] int probe_read(const char *mountpoint, struct probe *ret, struct reterr *err);

#endif
