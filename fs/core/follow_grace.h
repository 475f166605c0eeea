/*
 * Keeps the segments that the leader has removed for a second after a follower's tree has stopped
 * naming them. A program that has just looked a record up can then still read it. The pin is
 * breakable, so it never costs a full disk anything.
 *
 * Not thread-safe.
 */
#ifndef PROTOFS_FS_CORE_FOLLOW_GRACE_H
#define PROTOFS_FS_CORE_FOLLOW_GRACE_H

#include <stdint.h>

struct engine;
struct engine_point;

struct follow_grace {
	struct engine_point *held; /* nullptr without memory */
	struct engine_point *next; /* replaces HELD at UNTIL_MS; nullptr if nothing was removed */
	uint64_t until_ms;
	uint64_t removals; /* engine_segments_removed(), before the newer point was taken */
};

void follow_grace_begin(struct follow_grace *grace, struct engine *e);
/*
 * Call after the tree has applied all that had arrived when engine_segments_removed() was REMOVALS.
 * Returns the milliseconds until the next call is due, or PERIODIC_IDLE.
 */
uint64_t follow_grace_renew(struct follow_grace *grace, struct engine *e, uint64_t removals);
/* Accepts a zeroed struct. */
void follow_grace_end(struct follow_grace *grace);

#endif
