/* What a cluster tells its leader's tree of the disks of the followers. */
#ifndef PROTOFS_BASE_MODEL_MAJORITY_ROOM_H
#define PROTOFS_BASE_MODEL_MAJORITY_ROOM_H

#include <stdint.h>

constexpr uint64_t ROOM_UNLIMITED = UINT64_MAX;
constexpr int ROOM_MEMBERS_MAX = 8;

struct majority_room {
	/* What enough followers for a majority can store beyond the leader's data. Rather too little. */
	uint64_t size;
	bool is_pending; /* a new leader still expects their first reports; SIZE is unlimited */
	unsigned count;
	uint32_t members[ROOM_MEMBERS_MAX]; /* the COUNT followers that have at most SIZE */
};

/*
 * With WAITS, the caller holds no lock that a write needs. The call then first waits a bounded time
 * for reports that cover all appends and removals so far.
 */
typedef void majority_room_fn(void *arg, bool waits, struct majority_room *ret);

#endif
