/* Error reporting, and the read-only state. */
#ifndef PROTOFS_ENGINE_STATE_H
#define PROTOFS_ENGINE_STATE_H

#include <stdatomic.h>

#include "base/lock.h"
#include "engine/engine.h"

struct engine_state {
	struct mutex lock;     /* of all below */
	atomic_bool read_only; /* also read without the lock */
	char reason[RETERR_TEXT_SIZE];
	bool needs_space; /* that reason is a full disk */
	bool damaged;
};

void engine_state_init(struct engine_state *state);
void engine_state_done(struct engine_state *state);
/* During the open: makes the engine read-only without a report. */
void engine_state_open_read_only(struct engine_state *state, const struct reterr *reason);
/* Fills in whether the store is damaged or read-only, and why. */
void engine_state_stats(struct engine_state *state, struct engine_stats *stats);

bool engine_is_read_only(const struct engine *e);
/* Counts EVENT and passes it to the report callback. No lock held. */
void engine_report(struct engine *e, const struct reterr *event);
/* 0 if the engine may write internally, as a follower may; otherwise -EROFS. */
[[nodiscard]] int engine_check_running(struct engine *e, struct reterr *err);
/* Makes the engine read-only. The first reason is kept. */
void engine_turn_read_only(struct engine *e, const struct reterr *reason);
/* The same, and marks the store as corrupt until `protofs fsck --repair`. */
void engine_note_damage(struct engine *e, const struct reterr *what);

#endif
