/* The uploader as its callers see it: flush, the durability barrier, and status. */
#include <errno.h>
#include <stdckdint.h>
#include <stdlib.h>

#include "base/model/errors.h"
#include "cloud/upload/claim.h"
#include "cloud/upload/hurry.h"
#include "cloud/upload/pressure.h"
#include "cloud/upload/uploader.h"

constexpr int CALLER_LOOK_MS = 1000;

/* ---- Waiting -------------------------------------------------------------------------------- */

typedef bool safe_fn(struct uploader *u, const void *what);

struct waiter {
	safe_fn *safe;
	const void *what;
	uint64_t until_ms;
	bool keeper;
	bool whole; /* also waits for the audit and its repairs */
	const struct remote_caller *caller;
	uint64_t ticket; /* the awaited round; 0: none yet */
};

static bool round_ended(const struct uploader *u, const struct waiter *w)
{
	return w->ticket > 0 && u->plan.round.ended >= w->ticket;
}

static bool round_closed(const struct uploader *u, const struct waiter *w)
{
	return w->ticket > 0 && u->plan.round.closed >= w->ticket;
}

int uploader_explain_suspended(const char *store, struct reterr *err)
{
	if (!store)
		return reterr_set(
			err, -ERR_UPLOAD_OFF,
			"upload=no pauses the upload on this machine; leave that option out");
	return reterr_set(
		err, -ERR_UPLOAD_OFF,
		"upload=no pauses the upload on this machine; `protofs config set '%s' upload=yes` resumes it",
		store);
}

/* Returns the wait's result, or -EAGAIN to keep waiting. */
static int judge(struct uploader *u, const struct waiter *w, struct reterr *err)
{
	const struct upload_plan *plan = &u->plan;
	const bool settled =
		round_closed(u, w) &&
		!(w->whole && (u->census.awaited != AWAITED_NOT || upload_audit_repairs(plan)));
	const uint64_t unrepaired = w->whole ? upload_audit_unrepaired(plan, nullptr)
					     : plan->backoff.damage.gaps;
	struct reterr why;

	if (w->safe(u, w->what) || (settled && unrepaired == 0))
		return 0;
	/* The caller of a flush looks up the cause in the status, which shows only a reported fence. */
	if (plan->backoff.state == UPLOADER_FENCED && (!w->whole || u->fence_reported)) {
		if (err)
			*err = plan->backoff.error;
		return -EROFS;
	}
	if (u->stopping || (w->keeper && u->keeper_stopped))
		return reterr_set(err, -ECANCELED, "the uploader was stopped");
	if (plan->backoff.suspended)
		return uploader_explain_suspended(u->io.directory, err);
	if (w->caller && w->caller->gone(w->caller->arg))
		return reterr_set(err, -EINTR, "the wait for the bucket was interrupted");
	if (round_ended(u, w) && plan->backoff.damage.broken > 0)
		return reterr_set(err, -EROFS, "%s", plan->backoff.damage.broken_why.text);
	if (settled && !upload_audit_repairs(plan) && upload_audit_unrepaired(plan, &why) > 0)
		return reterr_set(err, -EROFS, "%s", why.text);
	if (uploader_now_ms(u) >= w->until_ms)
		return reterr_set(err, -ETIMEDOUT, "the upload has not finished");
	return -EAGAIN;
}

/* The data is safe by now, so no outcome of this wait is a failure. */
static void await_index(struct uploader *u, const struct waiter *w)
{
	const uint64_t limit_ms = uploader_now_ms(u) + UPLOADER_INDEX_WAIT_MS;
	const uint64_t until_ms = w->until_ms < limit_ms ? w->until_ms : limit_ms;
	/* A running pass may have missed this round. Later passes serve later writes. */
	const uint64_t passes = u->indexer.passes + 1 + u->indexer.running;

	while (u->indexer.passes < passes && indexer_hurry(u) && !u->stopping &&
	       uploader_now_ms(u) < until_ms)
		uploader_wait(u, &u->done, until_ms);
}

/*
 * Waits until SAFE holds, or a round that began after the call is complete. A waiter starts the
 * next round at once. If that round ends without an unreadable segment, the wait fails.
 */
static int wait_for(struct uploader *u, struct waiter w, struct reterr *err)
{
	const bool commits = w.caller && !w.whole;
	int r;
	mutex_lock(&u->lock);
	u->waiting++;
	u->committing += commits;
	while ((r = judge(u, &w, err)) == -EAGAIN) {
		/*
		 * The segment that the round lacked is repaired or removed: wait for the next
		 * round.
		 */
		if (round_ended(u, &w) && !round_closed(u, &w))
			w.ticket = 0;
		if (w.ticket == 0) {
			w.ticket = upload_plan_want(&u->plan, uploader_now_ms(u));
			upload_gather_join(&u->gather, uploader_now_ms(u));
			(void)pthread_cond_signal(&u->planner_work);
		}
		/* Poll, since not every interruption is signalled. */
		uint64_t look_ms = uploader_now_ms(u) + CALLER_LOOK_MS;
		uploader_wait(u, &u->done, w.caller && look_ms < w.until_ms ? look_ms : w.until_ms);
	}
	if (r == 0 && w.whole)
		await_index(u, &w);
	u->committing -= commits;
	if (--u->waiting == 0)
		(void)pthread_cond_broadcast(&u->left);
	mutex_unlock(&u->lock);
	return r;
}

static bool never_safe(struct uploader *, const void *)
{
	return false;
}

int uploader_flush(struct uploader *u, uint64_t timeout_ms, const struct remote_caller *caller,
		   struct reterr *err)
{
	uint64_t until_ms;
	if (ckd_add(&until_ms, uploader_now_ms(u), timeout_ms))
		until_ms = UINT64_MAX;
	mutex_lock(&u->lock);
	upload_plan_reverify(&u->plan);
	mutex_unlock(&u->lock);
	const struct waiter waiter = {.safe = never_safe,
				      .whole = true,
				      .until_ms = until_ms,
				      .keeper = caller != nullptr,
				      .caller = caller};
	return wait_for(u, waiter, err);
}

uint64_t uploader_hurry(struct uploader *u, bool retry)
{
	mutex_lock(&u->lock);
	const uint64_t now_ms = uploader_now_ms(u);
	if (retry)
		upload_retry_now(&u->plan.backoff, now_ms);
	const uint64_t ticket = upload_plan_want(&u->plan, now_ms);
	(void)pthread_cond_signal(&u->planner_work);
	mutex_unlock(&u->lock);
	return ticket;
}

uint64_t uploader_finish(struct uploader *u)
{
	mutex_lock(&u->lock);
	const uint64_t ticket = upload_plan_finish(&u->plan, uploader_now_ms(u));
	(void)pthread_cond_signal(&u->planner_work);
	mutex_unlock(&u->lock);
	return ticket;
}

void uploader_resume(struct uploader *u)
{
	mutex_lock(&u->lock);
	if (u->plan.mark == MARK_STOPPED)
		upload_plan_claim(&u->plan);
	(void)pthread_cond_signal(&u->planner_work);
	mutex_unlock(&u->lock);
}

bool uploader_repairs(struct uploader *u)
{
	mutex_lock(&u->lock);
	const bool repairs = upload_audit_repairs(&u->plan);
	mutex_unlock(&u->lock);
	return repairs;
}

bool uploader_hurry_index(struct uploader *u)
{
	mutex_lock(&u->lock);
	const bool pending = indexer_hurry(u);
	mutex_unlock(&u->lock);
	return pending;
}

bool uploader_only_lacks_copies(struct uploader *u)
{
	const struct upload_backoff *backoff = &u->plan.backoff;
	const struct upload_table *table = &u->plan.table;

	mutex_lock(&u->lock);
	bool only = backoff->damage.gaps_left > 0 && backoff->damage.broken == 0 &&
		    backoff->state != UPLOADER_FENCED && !upload_in_backoff(backoff);
	for (size_t i = 0; only && i < table->count; i++)
		only = table->segments[i].gaps != GAPS_LEFT || !table->segments[i].has_copy;
	mutex_unlock(&u->lock);
	return only;
}

bool uploader_round_ended(struct uploader *u, uint64_t ticket)
{
	mutex_lock(&u->lock);
	const bool ended = u->plan.round.ended >= ticket;
	mutex_unlock(&u->lock);
	return ended;
}

int uploader_accept_empty(struct uploader *u, struct reterr *err)
{
	mutex_lock(&u->lock);
	int r = upload_plan_accept_empty(&u->plan, uploader_now_ms(u));
	(void)pthread_cond_signal(&u->planner_work);
	mutex_unlock(&u->lock);
	return r < 0 ? reterr_set(err, r, "the upload is not paused on an empty bucket") : 0;
}

int uploader_note_gaps(struct uploader *u, const struct uuid *segment, struct reterr *err)
{
	mutex_lock(&u->lock);
	int r = upload_plan_note_gaps(&u->plan, segment);
	(void)pthread_cond_signal(&u->planner_work);
	(void)pthread_cond_broadcast(&u->work);
	mutex_unlock(&u->lock);
	return r < 0 ? reterr_set(err, r, "this store has not uploaded that segment") : 0;
}

bool uploader_knows(struct uploader *u, const struct uuid *segment)
{
	mutex_lock(&u->lock);
	bool known = upload_table_find(&u->plan.table, segment) != nullptr;
	mutex_unlock(&u->lock);
	return known;
}

uint64_t uploader_holds(struct uploader *u, const struct source_segment *segment)
{
	mutex_lock(&u->lock);
	const struct upload_segment *s = upload_table_find(&u->plan.table, &segment->uuid);
	const bool same = u->plan.phase >= PHASE_CLAIM &&
			  u->plan.backoff.state != UPLOADER_FENCED && s && s->here &&
			  s->number == segment->number;
	const bool intact = same && !s->lost && s->gone == GONE_NOT && s->gaps == GAPS_UNKNOWN;
	const uint64_t length = intact && s->listed_n > 0 ? s->listed : 0;
	mutex_unlock(&u->lock);
	return length;
}

/* ---- The claim ---- */

void uploader_expect(struct uploader *u, const struct cloud_position *position)
{
	mutex_lock(&u->lock);
	if (u->plan.journal.newcomer)
		u->plan.expected = *position;
	mutex_unlock(&u->lock);
}

void uploader_allow_refill(struct uploader *u)
{
	mutex_lock(&u->lock);
	u->plan.emptiness = EMPTY_CONFIRMED;
	mutex_unlock(&u->lock);
}

bool uploader_must_claim(struct uploader *u)
{
	mutex_lock(&u->lock);
	const bool takes_over = u->plan.take_over;
	mutex_unlock(&u->lock);
	return takes_over;
}

static int judge_claim(const struct uploader *u, struct reterr *err)
{
	const struct upload_plan *plan = &u->plan;
	const struct reterr *why = &plan->backoff.error;

	if (plan->backoff.state == UPLOADER_FENCED)
		return u->fence_reported ? reterr_set(err, -EROFS, "%s", why->text) : 0;
	if (plan->phase == PHASE_RUN && plan->journal.saving != SAVING_CONFIRM)
		return 1;
	if (plan->backoff.suspended)
		return uploader_explain_suspended(u->io.directory, err);
	if (!upload_in_backoff(&plan->backoff))
		return 0;
	/* A directory on a read-only disk fences nothing. */
	return reterr_set(err, why->code == -EROFS ? -EACCES : why->code, "%s", why->text);
}

int uploader_claim(struct uploader *u, struct reterr *err)
{
	mutex_lock(&u->lock);
	upload_plan_claim(&u->plan);
	(void)pthread_cond_signal(&u->planner_work);
	const int r = judge_claim(u, err);
	mutex_unlock(&u->lock);
	return r;
}

/* ---- The durability barrier ---- */

struct lengths {
	const struct remote_length *lengths;
	size_t count;
};

static int keeper_wait(struct remote_keeper *keeper, safe_fn *safe, const void *what,
		       const struct remote_caller *caller, struct reterr *err)
{
	const struct waiter waiter = {.safe = safe,
				      .what = what,
				      .until_ms = UINT64_MAX,
				      .keeper = true,
				      .caller = caller};
	return wait_for((struct uploader *)keeper, waiter, err);
}

static bool lengths_safe(struct uploader *u, const void *what)
{
	const struct lengths *wanted = what;
	for (size_t i = 0; i < wanted->count; i++) {
		const struct upload_segment *s =
			upload_table_find(&u->plan.table, &wanted->lengths[i].segment);
		uint64_t listed = s && s->listed_n > 0 ? upload_safe(s) : 0;
		if (listed < wanted->lengths[i].length)
			return false;
	}
	return true;
}

static int keeper_wait_bytes(struct remote_keeper *keeper, const struct remote_length *lengths,
			     size_t count, const struct remote_caller *caller, struct reterr *err)
{
	const struct lengths what = {.lengths = lengths, .count = count};
	return keeper_wait(keeper, lengths_safe, &what, caller, err);
}

static bool root_safe(struct uploader *u, const void *what)
{
	const uint64_t *seq = what;
	return u->plan.chain.root.seq >= *seq;
}

static int keeper_wait_root(struct remote_keeper *keeper, uint64_t seq,
			    const struct remote_caller *caller, struct reterr *err)
{
	return keeper_wait(keeper, root_safe, &seq, caller, err);
}

/* Wakes all waiters to check their callers. This is rare, and they are few. */
static void keeper_caller_left(struct remote_keeper *keeper)
{
	struct uploader *u = (struct uploader *)keeper;
	mutex_lock(&u->lock);
	(void)pthread_cond_broadcast(&u->done);
	mutex_unlock(&u->lock);
}

static uint64_t keeper_safe_length(struct remote_keeper *keeper, const struct uuid *segment)
{
	struct uploader *u = (struct uploader *)keeper;
	mutex_lock(&u->lock);
	const struct upload_segment *s = upload_table_find(&u->plan.table, segment);
	uint64_t length = s ? upload_safe(s) : 0;
	mutex_unlock(&u->lock);
	return length;
}

static uint64_t keeper_safe_root(struct remote_keeper *keeper)
{
	struct uploader *u = (struct uploader *)keeper;
	mutex_lock(&u->lock);
	uint64_t seq = u->plan.chain.root.seq;
	mutex_unlock(&u->lock);
	return seq;
}

static void keeper_stop(struct remote_keeper *keeper)
{
	struct uploader *u = (struct uploader *)keeper;
	mutex_lock(&u->lock);
	u->keeper_stopped = true;
	upload_disable_pins(&u->plan.source);
	(void)pthread_cond_signal(&u->planner_work);
	(void)pthread_cond_broadcast(&u->done);
	mutex_unlock(&u->lock);
}

static const struct remote_keeper_ops keeper_ops = {
	.level = "cloud",
	.wait_bytes = keeper_wait_bytes,
	.wait_root = keeper_wait_root,
	.caller_left = keeper_caller_left,
	.safe_length = keeper_safe_length,
	.safe_root = keeper_safe_root,
	.stop = keeper_stop,
};

void uploader_keeper_init(struct uploader *u)
{
	u->keeper.ops = &keeper_ops;
}

struct remote_keeper *uploader_keeper(struct uploader *u)
{
	return &u->keeper;
}

/* ---- Status --------------------------------------------------------------------------------- */

struct behind {
	struct uuid uuid;
	uint64_t listed, durable;
};

struct behinds {
	struct behind *segments;
	size_t count;
	uint32_t after;
};

/* Copies the table's view, which the caller then compares with the source's current lengths. */
static void copy_behind(struct uploader *u, struct behinds *ret)
{
	const struct upload_table *table = &u->plan.table;
	*ret = (struct behinds){.after = u->plan.source.scan.after};
	ret->segments = malloc((table->active_count + 1) * sizeof(*ret->segments));
	for (size_t i = 0; i < table->active_count && ret->segments; i++) {
		const struct upload_segment *s = &table->segments[table->active[i]];
		if (!s->here)
			continue;
		ret->segments[ret->count++] = (struct behind){
			.uuid = s->uuid, .listed = upload_safe(s), .durable = s->durable};
	}
}

/* Counts BYTES that are behind. SINCE_MS is the oldest change not yet scanned, or 0. */
static void count_behind(struct uploader_status *status, uint64_t bytes, uint64_t since_ms,
			 uint64_t now_ms)
{
	uint64_t age_ms = since_ms > 0 && now_ms > since_ms ? now_ms - since_ms : 0;
	if (bytes == 0)
		return;
	status->bytes_behind += bytes;
	if (age_ms > status->ms_behind)
		status->ms_behind = age_ms;
}

static bool is_among(const struct behinds *behinds, const struct uuid *segment)
{
	for (size_t i = 0; i < behinds->count; i++)
		if (uuid_equal(&behinds->segments[i].uuid, segment))
			return true;
	return false;
}

/* Returns SEGMENT's backlog unless BEHINDS covers it. The planner may have added it since. */
static uint64_t behind_besides(struct uploader *u, const struct behinds *behinds,
			       const struct source_segment *segment)
{
	mutex_lock(&u->lock);
	const struct upload_segment *s = upload_table_find(&u->plan.table, &segment->uuid);
	const uint64_t listed = s ? upload_safe(s) : 0;
	const bool seen = s && s->here, only_remembered = s && !s->here;
	mutex_unlock(&u->lock);

	if (only_remembered || segment->durable <= listed ||
	    (seen && is_among(behinds, &segment->uuid)))
		return 0;
	return segment->durable - listed;
}

static void measure(struct uploader *u, const struct behinds *behinds, uint64_t changed_ms,
		    uint64_t now_ms, struct uploader_status *ret)
{
	struct segment_source *source = u->io.source;
	struct source_segment segment;
	for (size_t i = 0; i < behinds->count; i++) {
		const struct behind *b = &behinds->segments[i];
		uint64_t durable = b->durable;
		if (source->ops->find(source, &b->uuid, &segment))
			durable = segment.durable;
		if (durable > b->listed)
			count_behind(ret, durable - b->listed, changed_ms, now_ms);
	}
	for (uint32_t after = behinds->after; source->ops->next(source, after, &segment);
	     after = segment.number)
		count_behind(ret, behind_besides(u, behinds, &segment), changed_ms, now_ms);
}

static enum uploader_state state_of(const struct uploader *u)
{
	const struct upload_plan *plan = &u->plan;

	if (plan->backoff.state != UPLOADER_FENCED && plan->backoff.suspended)
		return UPLOADER_PAUSED;
	if (plan->backoff.state == UPLOADER_FENCED || plan->backoff.retry_ms > 0)
		return plan->backoff.state;
	if (plan->backoff.damage.broken > 0 || plan->backoff.damage.gaps_left > 0)
		return UPLOADER_FAILED;
	bool busy = plan->transfers_out > 0 || plan->draft.state >= DRAFT_PRINTED || plan->look ||
		    upload_dirty(plan) || indexer_is_busy(u);
	return busy ? UPLOADER_BUSY : UPLOADER_IDLE;
}

void uploader_status(struct uploader *u, struct uploader_status *ret)
{
	const struct upload_plan *plan = &u->plan;
	const struct upload_damage *damage = &plan->backoff.damage;
	struct behinds behinds;
	mutex_lock(&u->lock);
	uint64_t now_ms = uploader_now_ms(u);
	uint64_t changed_ms = plan->source.changed ? plan->source.changed_ms : 0;
	*ret = (struct uploader_status){
		.state = state_of(u),
		.ms_behind = upload_lag_ms(plan, now_ms),
		.bytes_uploaded = plan->bytes_uploaded,
		.blocks_uploaded = plan->blocks_uploaded,
		.deltas_uploaded = plan->deltas_uploaded,
		.manifests = plan->manifests,
		.manifest = plan->chain.n,
		.root_seq = plan->chain.root.seq,
		/* Threads that read ahead send nothing, so counting them would hide an outage. */
		.in_flight = plan->transfers_out < u->transfers_max ? plan->transfers_out
								    : u->transfers_max,
		.segments = plan->table.count - plan->table.vacant - plan->removals.spent,
		.segments_max = UPLOAD_SEGMENTS_MAX,
		.removed = plan->removals.waiting + upload_archive_count(plan),
		.bytes_removed = plan->removals.bytes + plan->chain.archive.bytes,
		.retry_ms = plan->backoff.retry_ms > now_ms ? plan->backoff.retry_ms - now_ms : 0,
		.conditional = plan->conditional,
		.held_up = plan->backoff.state == UPLOADER_FENCED ||
			   upload_in_backoff(&plan->backoff),
	};
	if (ret->state == UPLOADER_PAUSED && plan->backoff.suspended)
		(void)uploader_explain_suspended(u->io.directory, &ret->error);
	else if (ret->held_up)
		ret->error = plan->backoff.error;
	else if (damage->broken > 0 || damage->gaps_left > 0)
		ret->error = damage->broken > 0 ? damage->broken_why : damage->gaps_why;
	copy_behind(u, &behinds);
	/* Report FENCED only once the source is read-only. */
	if (plan->backoff.state == UPLOADER_FENCED && !u->fence_reported) {
		ret->state = UPLOADER_BUSY;
		ret->error = (struct reterr){.code = 0};
	}
	mutex_unlock(&u->lock);

	measure(u, &behinds, changed_ms, now_ms, ret);
	if (ret->bytes_behind > 0 && ret->state == UPLOADER_IDLE)
		ret->state = UPLOADER_BUSY;
	free(behinds.segments);
}
