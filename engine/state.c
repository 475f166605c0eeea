/* Error reporting, and the engine's transition to read-only. */
#include <errno.h>
#include <string.h>

#include "engine/core.h"

void engine_report(struct engine *e, const struct reterr *event)
{
	atomic_fetch_add(&e->errors, 1);
	if (e->options.report)
		e->options.report(e->options.report_arg, event);
}

void engine_turn_read_only(struct engine *e, const struct reterr *reason)
{
	(void)pthread_mutex_lock(&e->state_lock);
	bool first = !atomic_load(&e->read_only);
	if (first) {
		memcpy(e->read_only_reason, reason->text, sizeof(e->read_only_reason));
		e->needs_space = reason->code == -ENOSPC;
	}
	atomic_store(&e->read_only, true);
	(void)pthread_mutex_unlock(&e->state_lock);
	if (first)
		engine_report(e, reason);
}

/* A store that was copied while in use looks corrupt; name that cause if it was moved. */
static void add_likely_cause(const struct reterr *found, struct reterr *ret)
{
	(void)reterr_set(
		ret, found->code,
		"%.300s; the store was copied or moved here: if it was copied while it "
		"was mounted, copy it again after `protofs umount`, or use `protofs backup`",
		found->text);
}

void engine_note_damage(struct engine *e, const struct reterr *found)
{
	struct reterr explained = *found;
	const struct reterr *what = &explained;

	(void)pthread_mutex_lock(&e->state_lock);
	if (e->moved && !e->damaged)
		add_likely_cause(found, &explained);
	bool notify = !e->damaged && atomic_load(&e->read_only);
	/* Corruption is a more useful reason than a read-only open. */
	if (notify && !e->opened_writable)
		memcpy(e->read_only_reason, what->text, sizeof(e->read_only_reason));
	e->damaged = true;
	(void)pthread_mutex_unlock(&e->state_lock);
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
	(void)pthread_mutex_lock(&e->state_lock);
	const bool needs_space = e->needs_space && !e->damaged;
	(void)pthread_mutex_unlock(&e->state_lock);
	return needs_space;
}

bool engine_disk_is_full(struct engine *e)
{
	return atomic_load(&e->disk_full) || atomic_load(&e->root_refused);
}

int engine_check_writable(struct engine *e, struct reterr *err)
{
	int r = engine_check_running(e, err);
	if (r == 0 && e->options.member == ENGINE_FOLLOWER)
		r = reterr_set(err, -EROFS, "the store is read-only here: %s",
			       e->clone ? "it is a read replica of its bucket"
					: "another member of the cluster writes to it");
	return r;
}

int engine_check_running(struct engine *e, struct reterr *err)
{
	if (!atomic_load(&e->read_only))
		return 0;
	(void)pthread_mutex_lock(&e->state_lock);
	int r = reterr_set(err, -EROFS, "the store is read-only: %s", e->read_only_reason);
	(void)pthread_mutex_unlock(&e->state_lock);
	return r;
}
