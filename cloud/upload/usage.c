/* Keeps the ledger of the remote in step with the upload plan. */
#include "cloud/upload/usage.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/model/errors.h"
#include "base/thread/backoff.h"
#include "cloud/backend/block_list.h"
#include "cloud/upload/uploader.h"
#include "cloud/usage/metering.h"

constexpr int PAUSE_MIN_MS = 1000;
constexpr int PAUSE_MAX_MS = 600000;

/* A ledger does not see what other programs change, so it is not passed on for ever. */
constexpr uint64_t RECOUNT_MS = 30 * (uint64_t)UPLOAD_AUDIT_MS;

/* ---- Between sessions ---- */

void upload_usage_load(struct uploader *u)
{
	struct reterr why = {};

	const int r = census_file_owes_sweep(u->io.directory, &why);
	if (r < 0)
		upload_notify(&u->plan.backoff, r, "%s. Check the disk", why.text);
	if (r != 0) /* a needless sweep costs only a listing */
		u->usage.sweep.state = SWEEP_OWED;
	else
		census_file_load(u->io.directory, &u->usage.saved, &u->usage.saved_ledger);
}

static void forget_summary(struct uploader *u)
{
	struct reterr why = {}, event;

	if (census_file_remove(u->io.directory, &why) == 0 || !u->report)
		return;
	(void)reterr_set(
		&event, why.code,
		"%s. Delete that file, or the next mount may overlook damage in the bucket",
		why.text);
	u->report(u->report_arg, &event);
}

void upload_usage_save(struct uploader *u)
{
	const struct upload_plan *plan = &u->plan;
	const struct census_summary summary = {.remote_id = plan->remote_id,
					       .manifest = plan->chain.hash,
					       .audited_ns = plan->audit.ended_ns,
					       .counted_ns = u->usage.counted_ns};
	CLEANUP(buf_done) struct buf ledger = {.max = LEDGER_PRINTED_MAX};
	struct metering *metering = metering_find(u->io.store);

	/* Damage is not journaled, so the next session must find it again. */
	if (upload_audit_unrepaired(plan, nullptr) > 0) {
		forget_summary(u);
		return;
	}
	if (!u->usage.large || !plan->audit.enabled || upload_is_member(plan))
		return;
	mutex_lock(&metering->lock);
	const int r = ledger_print(&metering->ledger, &ledger);
	mutex_unlock(&metering->lock);
	if (r == 0)
		census_file_save(u->io.directory, &summary, buf_slice(&ledger));
}

void upload_usage_done(struct upload_usage *usage)
{
	upload_sweep_clear(&usage->sweep);
	buf_done(&usage->saved_ledger);
}

/* A time in the future counts as long ago. */
static uint64_t age_ms(const struct uploader *u, uint64_t then_ns)
{
	const uint64_t now_ns = u->clock->wall_ns(u->clock);
	return now_ns >= then_ns ? (now_ns - then_ns) / MILLISECOND_NS : UINT64_MAX;
}

/* Takes the last session's results, if they still hold. */
static bool resume_ledger(struct uploader *u, struct ledger *ledger)
{
	const struct census_summary *saved = &u->usage.saved;
	const uint64_t audited_ms = age_ms(u, saved->audited_ns);
	struct upload_plan *plan = &u->plan;
	/* The stop may have come between a manifest and the record of its confirmation. */
	const bool is_current = hash_equal(&saved->manifest, &plan->chain.hash) ||
				(plan->draft.state >= DRAFT_PRINTED &&
				 hash_equal(&saved->manifest, &plan->draft.hash));

	if (plan->recovered || !plan->audit.enabled || audited_ms >= UPLOAD_AUDIT_MS ||
	    age_ms(u, saved->counted_ns) >= RECOUNT_MS ||
	    !hash_equal(&saved->remote_id, &plan->remote_id) || !is_current ||
	    ledger_parse(ledger, buf_slice(&u->usage.saved_ledger)) < 0)
		return false;
	ledger_set_archived(ledger, &plan->chain.archive.last);
	plan->audit.ended_ns = saved->audited_ns;
	u->usage.counted_ns = saved->counted_ns;
	u->usage.large = true;
	indexer_survey_end(u, false);
	u->census.state = CENSUS_DUE;
	u->census.after_ms = uploader_now_ms(u) + UPLOAD_AUDIT_MS - audited_ms;
	return true;
}

/* ---- Following the plan ---- */

static void end_census(struct uploader *u, struct ledger *ledger, bool complete)
{
	const bool again = u->census.again;

	indexer_survey_end(u, complete);
	if (complete)
		u->usage.large = u->census.listed > COVERAGE_SMALL_MAX;
	if (ledger->state == LEDGER_COUNTING && complete)
		ledger_counted(ledger);
	else if (ledger->state == LEDGER_COUNTING)
		ledger_close(ledger);
	u->census = (struct upload_census){.state = CENSUS_OVER, .number = u->census.number};
	if (!u->plan.audit.enabled)
		return;
	if (complete)
		upload_audit_end(&u->plan, u->clock->wall_ns(u->clock));
	if (complete && u->usage.sweep.state == SWEEP_OWED) {
		u->usage.sweep.state = SWEEP_LISTED;
		upload_plan_changed(&u->plan, uploader_now_ms(u));
	}
	u->census.state = CENSUS_DUE;
	u->census.after_ms = uploader_now_ms(u) + UPLOAD_AUDIT_MS;
	if (again)
		upload_usage_audit(u);
}

static void open_ledger(struct uploader *u, struct ledger *ledger)
{
	const struct upload_plan *plan = &u->plan;

	ledger_open(ledger, plan->chain.pruned, upload_first_needed(plan));
	for (size_t i = 0; i < plan->table.count; i++) {
		const struct upload_segment *s = &plan->table.segments[i];
		if (!s->vacant && !upload_is_spent(s->gone))
			ledger_set_gone(ledger, &s->uuid, upload_awaits_deletion(s->gone));
	}
	ledger_set_archived(ledger, &plan->chain.archive.last);
	/* The first manifest precedes all other objects. */
	const bool empty = plan->chain.n == 0 && plan->draft.state < DRAFT_PRINTED;
	u->census.state = CENSUS_DUE;
	u->usage.counted_ns = u->clock->wall_ns(u->clock);
	if (plan->audit.enabled)
		u->census.awaited = u->usage.requested ? AWAITED_WHOLE : AWAITED_IF_SMALL;
	if (empty)
		end_census(u, ledger, true);
}

/* The segments that a manifest has changed stay active until the next scan. */
static void follow_manifest(const struct upload_plan *plan, struct ledger *ledger)
{
	for (size_t i = 0; i < plan->table.active_count; i++) {
		const struct upload_segment *s = &plan->table.segments[plan->table.active[i]];
		if (s->listed_n == plan->chain.n)
			ledger_set_gone(ledger, &s->uuid, upload_awaits_deletion(s->gone));
	}
	ledger_set_full(ledger, upload_first_needed(plan));
	ledger_set_archived(ledger, &plan->chain.archive.last);
}

/* Temporarily releases the lock. A marker that stays only causes another sweep. */
static void follow_sweep(struct uploader *u)
{
	if (!upload_sweep_advance(&u->usage.sweep, &u->plan, uploader_now_ms(u)))
		return;
	mutex_unlock(&u->lock);
	(void)census_file_set_sweep(u->io.directory, false, nullptr);
	mutex_lock(&u->lock);
}

void upload_usage_follow(struct uploader *u, const struct upload_step *step,
			 const struct upload_result *result)
{
	struct metering *metering = metering_find(u->io.store);
	const bool verified = (step->kind == UPLOAD_RECOVER || step->kind == UPLOAD_VERIFY) &&
			      result->r == 0 && !u->plan.verify_alone;

	if (!metering)
		return;
	mutex_lock(&metering->lock);
	/* Another writer has changed the remote, or it has lost its objects. */
	if (step->kind == UPLOAD_RECOVER || result->fenced || result->empty ||
	    result->r == -ERR_BUCKET_EMPTY) {
		ledger_close(&metering->ledger);
		u->census = (struct upload_census){.number = u->census.number + 1};
		u->indexer.surveyed = false;
		if (step->kind == UPLOAD_RECOVER)
			u->usage.sweep.state = result->owes_sweep ? SWEEP_OWED : SWEEP_NONE;
		else if (u->usage.sweep.state != SWEEP_NONE)
			u->usage.sweep.state = SWEEP_OWED;
		upload_usage_done(&u->usage);
	}
	if (verified && u->census.state == CENSUS_UNVERIFIED) {
		if (u->usage.requested || !resume_ledger(u, &metering->ledger))
			open_ledger(u, &metering->ledger);
		buf_done(&u->usage.saved_ledger);
		u->usage.requested = false;
	}
	if (step->kind == UPLOAD_MANIFEST && result->r == 0) {
		follow_manifest(&u->plan, &metering->ledger);
		indexer_follow(u);
	}
	mutex_unlock(&metering->lock);
	follow_sweep(u);
}

/* ---- The census ---- */

struct listing {
	struct uploader *uploader;
	struct metering *metering;
	uint64_t number;
	char cursor[BLOCK_KEY_MAX + 1]; /* where this attempt began */
	bool encoded, lists_index;
	uint64_t tiered; /* such objects so far */
};

/* Returns 1 if ENTRY is an encoded last block that its header shows to be damaged, else 0. */
static int is_damaged(const struct listing *listing, const struct block_entry *entry)
{
	struct uploader *u = listing->uploader;
	struct block_head head;

	mutex_lock(&u->lock);
	const bool needed = listing->encoded && upload_audit_needs_header(&u->plan, entry);
	mutex_unlock(&u->lock);
	if (!needed)
		return 0;
	const int r = block_store_head(u->io.store, entry->key, &head, nullptr);
	if (r == 0)
		return head.size == 0;
	/* An object that is archived, or has just been deleted, must not stop the census. */
	return r == -EAGAIN || r == -ETIMEDOUT || r == -ECANCELED || r == -ENOMEM ? r : 0;
}

static int count_object(const struct listing *listing, const struct block_entry *entry,
			bool damaged)
{
	struct uploader *u = listing->uploader;
	struct ledger *ledger = &listing->metering->ledger;

	mutex_lock(&u->lock);
	const bool wanted = !u->stopping && u->census.number == listing->number;
	if (wanted) {
		(void)snprintf(u->census.cursor, sizeof(u->census.cursor), "%s", entry->key);
		struct block_object object;
		struct block_entry audited = *entry;
		if (damaged)
			audited.size = 0;
		if (upload_audit_object(&u->plan, &audited, listing->encoded, &object))
			upload_sweep_object(&u->usage.sweep, &u->plan, &object);
		else
			indexer_survey_key(u, entry->key);
		if (++u->census.listed > COVERAGE_SMALL_MAX &&
		    u->census.awaited == AWAITED_IF_SMALL) {
			u->census.awaited = AWAITED_NOT;
			(void)pthread_cond_broadcast(&u->done);
		}
		mutex_lock(&listing->metering->lock);
		if (ledger->state == LEDGER_COUNTING)
			ledger_count(ledger, entry->key, entry->size);
		mutex_unlock(&listing->metering->lock);
	}
	mutex_unlock(&u->lock);
	return wanted ? 0 : -ECANCELED;
}

/* Each answer costs a request. An archive tier takes many objects, so a sample reveals it. */
static int take_entry(void *arg, const struct block_entry *listed)
{
	constexpr int TIER_SAMPLE = 64;
	struct listing *listing = arg;
	struct block_entry entry = *listed;

	if (entry.tiered && listing->tiered++ % TIER_SAMPLE == 0) {
		const int r =
			block_is_archived(listing->metering->wrapper.below, entry.key, nullptr);
		if (r < 0)
			return r;
		entry.archived = r > 0;
	}
	const int r = is_damaged(listing, &entry);
	return r < 0 ? r : count_object(listing, &entry, r > 0);
}

/* Lists the keys with PREFIX that the census has not passed. */
static int list_rest(struct listing *listing, const char *prefix)
{
	struct metering *metering = listing->metering;
	const char *cursor = listing->cursor;
	struct reterr err = {}; /* the store's status reports it */

	const int order = strncmp(cursor, prefix, strlen(prefix));
	if (order > 0)
		return 0;
	return block_list_entries(metering->wrapper.below, prefix, order == 0 ? cursor : "",
				  take_entry, listing, &err);
}

static bool census_due(const struct uploader *u)
{
	const struct upload_plan *plan = &u->plan;

	if (u->census.state != CENSUS_DUE || uploader_now_ms(u) < u->census.after_ms ||
	    plan->backoff.suspended || plan->backoff.state == UPLOADER_FENCED ||
	    !plan->source.looked || u->usage.sweep.state == SWEEP_LISTED)
		return false;
	/* The previous owner may write until this session's claim. */
	return plan->phase == PHASE_RUN ||
	       (!upload_is_member(plan) && uuid_equal(&plan->chain.owner, &plan->store));
}

static void retry_later(struct uploader *u)
{
	struct upload_census *census = &u->census;

	census->state = CENSUS_DUE;
	census->pause_ms = backoff_next(census->pause_ms, PAUSE_MIN_MS, PAUSE_MAX_MS);
	census->after_ms = uploader_now_ms(u) + census->pause_ms;
	census->awaited = AWAITED_NOT;
}

/* Returns 1 if a reader cannot follow the chain from manifest N, else 0. */
static int is_chain_broken(struct block_store *store, uint64_t n)
{
	CLEANUP(manifest_chain_done) struct manifest_chain chain = {.count = 0};

	const int r = n > 0 ? manifest_chain_read_at(store, n, nullptr, &chain) : 0;
	/* Damage takes many forms, and a needless full manifest does no harm. */
	const bool unknown = r == -EAGAIN || r == -ETIMEDOUT || r == -EACCES || r == -ECANCELED ||
			     r == -ENOMEM;
	return unknown ? r : r < 0;
}

/* Sends the requests, without the lock. Returns as is_chain_broken(). */
static int run_census(struct listing *listing, uint64_t newest)
{
	struct block_store *store = listing->uploader->io.store;
	struct block_store_status status;

	block_store_status(store, &status);
	listing->encoded = status.encoded;
	int r = listing->lists_index ? list_rest(listing, BLOCK_KEY_INDEXES) : 0;
	if (r == 0 || r == -EACCES) /* a policy may permit only the prefixes that a restore needs */
		r = list_rest(listing, BLOCK_KEY_MANIFESTS);
	if (r == 0)
		r = list_rest(listing, BLOCK_KEY_SEGMENTS);
	return r < 0 ? r : is_chain_broken(store, newest);
}

bool upload_usage_count(struct uploader *u)
{
	if (!census_due(u))
		return false;
	struct upload_plan *plan = &u->plan;
	struct listing listing = {
		.uploader = u, .metering = metering_find(u->io.store), .number = u->census.number};
	const uint64_t newest = plan->audit.enabled ? plan->chain.n : 0;
	const uint64_t full = upload_first_needed(plan);

	memcpy(listing.cursor, u->census.cursor, sizeof(listing.cursor));
	if (listing.cursor[0] == '\0') {
		upload_audit_begin(plan);
		u->census.lists_index = indexer_survey_begin(u);
		upload_sweep_clear(&u->usage.sweep);
	}
	listing.lists_index = u->census.lists_index;
	u->census.state = CENSUS_RUNNING;
	(void)pthread_cond_signal(&u->work);
	mutex_unlock(&u->lock);
	const int r = run_census(&listing, newest);
	mutex_lock(&u->lock);
	if (u->census.number != listing.number)
		return true;
	(void)pthread_cond_signal(&u->planner_work);
	(void)pthread_cond_broadcast(&u->done);
	if (r < 0 && r != -ECANCELED && r != -E2BIG) {
		retry_later(u);
		return true;
	}
	if (r > 0 && full == upload_first_needed(plan))
		upload_audit_note_broken(plan);
	mutex_lock(&listing.metering->lock);
	end_census(u, &listing.metering->ledger, r >= 0);
	mutex_unlock(&listing.metering->lock);
	return true;
}

void upload_usage_audit(struct uploader *u)
{
	struct upload_census *census = &u->census;

	u->usage.requested = census->state == CENSUS_UNVERIFIED;
	if (!u->plan.audit.enabled || census->state == CENSUS_UNVERIFIED)
		return;
	census->awaited = AWAITED_WHOLE;
	census->again = census->state == CENSUS_RUNNING || census->cursor[0] != '\0';
	census->after_ms = 0;
	(void)pthread_cond_signal(&u->work);
}

uint64_t upload_usage_wake_ms(const struct uploader *u, uint64_t now_ms, uint64_t wake_ms)
{
	const uint64_t after_ms = u->census.after_ms, index_ms = u->indexer.due_ms;

	if (index_ms > now_ms && index_ms < wake_ms)
		wake_ms = index_ms;
	return after_ms > now_ms && after_ms < wake_ms ? after_ms : wake_ms;
}

/* ---- Deletions ---- */

struct block_store *upload_usage_stored(struct block_store *store)
{
	const struct metering *metering = metering_find(store);
	return metering ? metering->wrapper.below : store;
}

int upload_usage_delete(struct block_store *store, const char *const *keys, const uint64_t *sizes,
			size_t count, struct reterr *err)
{
	struct metering *metering = metering_find(store);
	const int r = count > 0 ? block_store_delete_all(store, keys, count, err) : 0;

	if (!metering)
		return r;
	mutex_lock(&metering->lock);
	for (size_t i = 0; i < count; i++)
		ledger_after_delete(&metering->ledger, keys[i], sizes[i], r);
	mutex_unlock(&metering->lock);
	return r;
}

void upload_usage_keep_claim(struct block_store *store, uint64_t n, uint64_t size)
{
	struct metering *metering = metering_find(store);

	if (!metering)
		return;
	mutex_lock(&metering->lock);
	ledger_keep_claim(&metering->ledger, n, size);
	mutex_unlock(&metering->lock);
}
