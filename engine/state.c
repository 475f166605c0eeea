/* Error reporting, and the engine's transition to read-only. */
#include <errno.h>
#include <string.h>

#include "engine/core.h"

void engine_state_init(struct engine_state *state)
{
	mutex_init(&state->lock, "engine.state");
}

void engine_state_done(struct engine_state *state)
{
	mutex_done(&state->lock);
}

void engine_state_open_read_only(struct engine_state *state, const struct reterr *reason)
{
	memcpy(state->reason, reason->text, sizeof(state->reason));
	atomic_store(&state->read_only, true);
}

void engine_state_stats(struct engine_state *state, struct engine_stats *stats)
{
	mutex_lock(&state->lock);
	stats->damaged = state->damaged;
	stats->read_only = atomic_load(&state->read_only);
	memcpy(stats->read_only_reason, state->reason, sizeof(stats->read_only_reason));
	mutex_unlock(&state->lock);
}

bool engine_is_read_only(const struct engine *e)
{
	return atomic_load(&e->state.read_only);
}

void engine_report(struct engine *e, const struct reterr *event)
{
	atomic_fetch_add(&e->counters.errors, 1);
	if (e->options.report)
		e->options.report(e->options.report_arg, event);
}

void engine_turn_read_only(struct engine *e, const struct reterr *reason)
{
	mutex_lock(&e->state.lock);
	bool first = !engine_is_read_only(e);
	if (first) {
		memcpy(e->state.reason, reason->text, sizeof(e->state.reason));
		e->state.needs_space = reason->code == -ENOSPC;
	}
	atomic_store(&e->state.read_only, true);
	mutex_unlock(&e->state.lock);
	if (first)
		engine_report(e, reason);
}

/* A store that was copied while in use looks corrupt; name that cause if it was moved. */
static void add_likely_cause(const struct reterr *found, struct reterr *ret)
{
	(void)reterr_set(
		ret, found->code,
		"%s; the store was copied or moved here: if it was copied while it "
		"was mounted, copy it again after `protofs umount`, or use `protofs backup`",
		found->text);
}

void engine_note_damage(struct engine *e, const struct reterr *found)
{
	struct reterr explained = *found;
	const struct reterr *what = &explained;

	mutex_lock(&e->state.lock);
	if (e->opened.moved && !e->state.damaged)
		add_likely_cause(found, &explained);
	bool notify = !e->state.damaged && engine_is_read_only(e);
	/* Corruption is a more useful reason than a read-only open. */
	if (notify && !e->opened.writable)
		memcpy(e->state.reason, what->text, sizeof(e->state.reason));
	e->state.damaged = true;
	mutex_unlock(&e->state.lock);
	if (notify)
		engine_report(e, what);
	else
		engine_turn_read_only(e, what);
}

void engine_fence(struct engine *e, const struct reterr *reason)
{
	engine_turn_read_only(e, reason);
}

bool engine_needs_room(struct engine *e)
{
	mutex_lock(&e->state.lock);
	const bool needs_space = e->state.needs_space && !e->state.damaged;
	mutex_unlock(&e->state.lock);
	return needs_space;
}

bool engine_disk_is_full(struct engine *e)
{
	return atomic_load(&e->space.disk_full) || atomic_load(&e->space.root_refused);
}

int engine_check_writable(struct engine *e, struct reterr *err)
{
	int r = engine_check_running(e, err);
	if (r == 0 && e->options.member == ENGINE_FOLLOWER)
		r = reterr_set(err, -EROFS, "the store is read-only here: %s",
			       e->opened.clone ? "it is a read replica of its bucket"
					       : "another member of the cluster is the leader");
	return r;
}

int engine_check_running(struct engine *e, struct reterr *err)
{
	if (!engine_is_read_only(e))
		return 0;
	mutex_lock(&e->state.lock);
	int r = reterr_set(err, -EROFS, "the store is read-only: %s", e->state.reason);
	mutex_unlock(&e->state.lock);
	return r;
}
