/*
 * Rations the rescues (rescue.h) of work that is less than a second old. Temporary files and journals
 * look just like a user's mistake, so each program has an allowance of its own, and cannot use up
 * that of `rm`. In each ALLOWANCE_PERIOD_MS:
 *
 *  - A program gets ALLOWANCE_OF_PROGRAM, unless only ALLOWANCE_RESERVED are left of ALLOWANCE_TOTAL.
 *  - A program that has destroyed no such work for ALLOWANCE_PAUSE_MS gets one more. That one may come
 *    from the reserve. It costs nothing of the total if it is within the limit of one rescue a second.
 *
 * Times are monotonic. A zeroed struct is ready. Not thread-safe.
 */
#ifndef PROTOFS_TREE_SNAPSHOT_ALLOWANCE_H
#define PROTOFS_TREE_SNAPSHOT_ALLOWANCE_H

#include <stdint.h>

constexpr int ALLOWANCE_OF_PROGRAM = 16;
constexpr int ALLOWANCE_TOTAL = 64;
constexpr int ALLOWANCE_RESERVED = 16;
constexpr int ALLOWANCE_PERIOD_MS = 300000;
constexpr int ALLOWANCE_PAUSE_MS = 2000;
constexpr int ALLOWANCE_PROGRAMS_MAX = 32; /* a new one replaces the one that has paused longest */

struct allowance {
	struct ration {
		unsigned used;
		uint64_t refill_ms;
	} total;
	struct allowance_account {
		uint64_t program; /* a hash of its name */
		uint64_t busy_until_ms;
		struct ration ration;
	} accounts[ALLOWANCE_PROGRAMS_MAX];
};

/* PROGRAM is about to destroy such work. */
struct allowance_claim {
	uint64_t program, now_ms;
	bool is_spaced; /* the last rescue is a second old */
};

/* Whether CLAIM may have a rescue. */
bool allowance_permits(struct allowance *allowance, const struct allowance_claim *claim);
/* Records every CLAIM, also one that was not permitted or needed no rescue. */
void allowance_record(struct allowance *allowance, const struct allowance_claim *claim,
		      bool rescued);

#endif
