/*
 * One thread verifies the store in small steps, and sleeps between them.
 *
 *     IDLE --- due ---> DISK --- with scrub_bucket ---> BUCKET
 *       ^----------------+--------------------------------+
 *
 * Each phase visits the segments by number. The disk comes first, so that an outage of the bucket
 * does not delay it. The position is saved once a minute and at a stop, and the next mount or role
 * continues there. scrub_interval=off suspends a pass.
 *
 * A mount that ends before a pass may begin does its share at its stop.
 *
 * Between steps and passes, the thread also restores known corrupt ranges from the copies.
 */
#include "fs/scrub/scrubber.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/thread/backoff.h"
#include "base/thread/periodic.h"
#include "engine/age.h"
#include "engine/damage.h"
#include "engine/pace.h"
#include "fs/scrub/record.h"

constexpr int MS_NS = 1000000;
constexpr int MINUTE_MS = 60000;
constexpr int HEAL_PAUSE_MAX_MS = 24 * 60 * MINUTE_MS;
constexpr int SHARE_MS = 500;
constexpr int STEP_SIZE = 1 << 20;
constexpr int BYTES_PER_SECOND = 32 << 20; /* leaves the disk and the CPU to readers, too */
constexpr int REST_FACTOR = 3; /* a slow or busy network serves the scrub a quarter of the time */
constexpr int BUCKET_TRIES_MAX = 60; /* each waits a second longer: half an hour in all */

struct scrubber {
	struct scrubber_options options;
	struct periodic *worker; /* nullptr without properties */
	uint64_t started_ms;
	uint64_t oldest_ns; /* of the data at the start; a first scrub is due an interval later */

	/* Only the thread uses these. */
	bool has_run;
	uint64_t saved_ms;
	uint64_t heal_ms, heal_pause_ms; /* the next attempt, and its backoff */
	unsigned failures;               /* of consecutive steps in the bucket */

	struct mutex saving;        /* serializes writes of the file; before LOCK */
	struct mutex lock;          /* guards the rest */
	struct scrub_record record; /* only the thread changes its pass */
};

static struct scrub_record record_now(struct scrubber *scrubber)
{
	mutex_lock(&scrubber->lock);
	const struct scrub_record record = scrubber->record;
	mutex_unlock(&scrubber->lock);
	return record;
}

static struct fs_schedule schedule_now(const struct scrubber *scrubber)
{
	const struct fs_properties *properties = scrubber->options.properties;

	return properties ? properties->schedule(properties->arg) : (struct fs_schedule){};
}

static uint64_t due_ns(const struct scrubber *scrubber, const struct scrub_record *record,
		       const struct fs_schedule *schedule)
{
	const uint64_t ended_ns = schedule->scrub_bucket ? record->bucket_ended_ns
							 : record->ended_ns;
	const uint64_t since_ns = ended_ns ? ended_ns : scrubber->oldest_ns;
	const uint64_t interval_ns = schedule->scrub_interval_ms * MS_NS, now_ns = clock_wall_ns();

	if (interval_ns == 0)
		return 0;
	/* A clock that was once far ahead must not postpone the scrub for years. */
	return since_ns > now_ns + interval_ns ? now_ns : since_ns + interval_ns;
}

[[nodiscard]] static int save(struct scrubber *scrubber, struct reterr *err)
{
	mutex_lock(&scrubber->saving);
	const struct scrub_record record = record_now(scrubber);
	int r = scrub_record_save(scrubber->options.store, &record, err);
	mutex_unlock(&scrubber->saving);
	return r;
}

/* ---- A pass --------------------------------------------------------------------------------- */

/* Moves PASS to its next durable byte, and returns that segment. nullptr at the end of the phase. */
static struct engine_segment *seek(struct engine *e, struct scrub_pass *pass,
				   struct engine_segment_info *ret)
{
	struct engine_segment *segment = engine_segment_at(e, (uint32_t)pass->segment);

	for (;;) {
		if (segment) {
			engine_segment_info(e, segment, ret);
			if (pass->offset < ret->durable)
				return segment;
		}
		segment = engine_segment_next(e, (uint32_t)pass->segment);
		if (!segment || engine_segment_number(segment) > pass->segment_last)
			return nullptr;
		pass->segment = engine_segment_number(segment);
		pass->offset = 0;
	}
}

static void report_skip(struct scrubber *scrubber, const struct engine_segment_info *info, int r,
			const struct reterr *why)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	struct reterr event;

	(void)reterr_set(
		&event, r,
		"the scrub cannot check segment %s: %s. `protofs status` shows what it has skipped",
		uuid_format(&info->uuid, uuid), why->code ? why->text : strerror(-r));
	scrubber->options.report(scrubber->options.arg, &event);
}

void scrub_step(struct engine *e, struct scrub_step *step)
{
	struct segment_range *range = &step->range, bad;
	struct engine_segment *segment = engine_segment_find_readable(e, &range->segment);
	uint8_t byte;
	size_t got;

	*step = (struct scrub_step){*range, step->remote, .result = segment ? 0 : -ENOENT};
	if (!segment || range->from >= range->to)
		return;
	uint64_t end = step->remote ? range->from : engine_scrub_skip(segment, range->from);
	if (end <= range->from) {
		end = range->from + MIN(range->to - range->from, STEP_SIZE);
		step->result = engine_scrub(e, segment, range->from, end, step->remote,
					    &step->found, &step->why);
	}
	range->to = MIN(range->to, MAX(end, step->found.end));
	if (step->result == 0 && step->found.corrupt > 0 &&
	    engine_damage_find(e, ENGINE_DAMAGE_CORRUPT, range, &bad))
		(void)engine_read(e, segment, &byte, 1, bad.from, ENGINE_READ_DISK, &got,
				  &step->why);
}

/* These two return false if the step should be repeated later. */
static bool step_disk(struct scrubber *scrubber, const struct engine_segment_info *info,
		      struct scrub_pass *pass)
{
	struct scrub_step step = {.range = {info->uuid, pass->offset, info->durable}};

	scrub_step(scrubber->options.engine, &step);
	if (step.result == -ECANCELED || step.result == -ENOMEM)
		return false;
	pass->result.verified += step.found.verified;
	pass->result.repaired += step.found.repaired;
	pass->result.corrupt += step.found.corrupt;
	if (step.result < 0 && step.result != -ENOENT) {
		if (pass->result.skipped == 0)
			report_skip(scrubber, info, step.result, &step.why);
		pass->result.skipped += step.range.to - pass->offset;
	}
	/* The tail of a growing segment is not chased. */
	pass->offset = step.range.to == info->durable ? UINT64_MAX : step.range.to;
	return true;
}

static bool step_bucket(struct scrubber *scrubber, const struct engine_segment_info *info,
			struct scrub_pass *pass)
{
	const struct fs_cloud *cloud = scrubber->options.cloud;
	uint64_t next = pass->offset;
	struct reterr why = {};

	int r = cloud->scrub(cloud->arg, &info->uuid, &next, &why);
	if (r == -ECANCELED)
		return false;
	if (r >= 0) {
		const uint64_t uploaded = cloud->safe_length(cloud->arg, &info->uuid);
		const uint64_t end = next < uploaded ? next : uploaded;

		pass->result.verified += r == 0 && end > pass->offset ? end - pass->offset : 0;
		pass->result.bad_blocks += r > 0;
		scrubber->failures = 0;
	} else if (r != -ENOENT &&
		   r != -EROFS) { /* not uploaded; or another store owns the bucket */
		if (++scrubber->failures < BUCKET_TRIES_MAX)
			return false;
		if (scrubber->failures == BUCKET_TRIES_MAX)
			report_skip(scrubber, info, r, &why);
		pass->result.skipped += info->durable - pass->offset;
	}
	pass->offset = r < 0 ? UINT64_MAX : next;
	return true;
}

static void end_pass(struct scrubber *scrubber, const struct scrub_pass *pass)
{
	struct scrub_record *record = &scrubber->record;
	struct reterr event;

	mutex_lock(&scrubber->lock);
	record->ended_ns = clock_wall_ns();
	if (pass->phase == SCRUB_BUCKET)
		record->bucket_ended_ns = record->ended_ns;
	record->last = pass->result;
	record->pass = (struct scrub_pass){.phase = SCRUB_IDLE};
	mutex_unlock(&scrubber->lock);
	if (save(scrubber, &event) < 0)
		scrubber->options.report(scrubber->options.arg, &event);
	if (pass->result.corrupt > 0) {
		(void)reterr_set(
			&event, -EBADMSG,
			"the scrub has found corrupt data that it cannot repair: `protofs status -v` names the files");
		scrubber->options.report(scrubber->options.arg, &event);
	}
}

static uint64_t rest_ms(struct scrubber *scrubber, bool remote, uint64_t bytes, uint64_t began_ms)
{
	const uint64_t took_ms = clock_now_ms() - began_ms;
	const uint64_t yield_ms = remote ? took_ms * REST_FACTOR
					 : engine_pace_ms(scrubber->options.engine, bytes);

	return MAX(bytes * 1000 / BYTES_PER_SECOND, took_ms + yield_ms) - took_ms;
}

/* Takes one step of PASS, and returns how long to rest. */
static uint64_t advance(struct scrubber *scrubber, struct scrub_pass pass, bool with_bucket)
{
	const uint64_t began_ms = clock_now_ms(), verified = pass.result.verified;
	struct engine_segment_info info;
	struct engine_segment *segment = seek(scrubber->options.engine, &pass, &info);
	bool done = true;

	if (segment && pass.phase == SCRUB_DISK) {
		done = step_disk(scrubber, &info, &pass);
	} else if (segment && with_bucket && scrubber->options.cloud) {
		done = step_bucket(scrubber, &info, &pass);
	} else if (pass.phase == SCRUB_DISK && with_bucket) {
		pass.phase = SCRUB_BUCKET;
		pass.segment = pass.offset = 0;
		scrubber->failures = 0;
	} else {
		end_pass(scrubber, &pass);
		return 0;
	}
	mutex_lock(&scrubber->lock);
	scrubber->record.pass = pass;
	mutex_unlock(&scrubber->lock);
	if (began_ms - scrubber->saved_ms >= MINUTE_MS) {
		(void)save(scrubber, nullptr); /* the end of the pass reports a lasting failure */
		scrubber->saved_ms = began_ms;
	}
	if (!done)
		return (scrubber->failures + UINT64_C(1)) * 1000;
	return rest_ms(scrubber, pass.phase == SCRUB_BUCKET, pass.result.verified - verified,
		       began_ms);
}

/* ---- The thread ----------------------------------------------------------------------------- */

/* How much longer no pass begins. Programs need the disk most after a boot or a failover. */
static uint64_t quiet_ms(const struct scrubber *scrubber, const struct fs_schedule *schedule)
{
	const uint64_t until_ms =
		scrubber->started_ms + MIN(schedule->scrub_interval_ms, MINUTE_MS);
	const uint64_t now_ms = clock_now_ms();

	return now_ms < until_ms ? until_ms - now_ms : 0;
}

static struct scrub_pass new_pass(const struct scrubber *scrubber)
{
	return (struct scrub_pass){.phase = SCRUB_DISK,
				   .segment_last = engine_number_last(scrubber->options.engine)};
}

/* Does what is due, and returns how long to sleep. */
static uint64_t work(struct scrubber *scrubber)
{
	const struct fs_schedule schedule = schedule_now(scrubber);
	const uint64_t wait_ms = quiet_ms(scrubber, &schedule);
	const struct scrub_record record = record_now(scrubber);

	if (schedule.scrub_interval_ms == 0)
		return MINUTE_MS;
	if (record.pass.phase != SCRUB_IDLE)
		return advance(scrubber, record.pass, schedule.scrub_bucket);
	if (wait_ms > 0)
		return wait_ms;
	const uint64_t due = due_ns(scrubber, &record, &schedule), now = clock_wall_ns();
	if (now < due)
		return (due - now) / MS_NS + 1;
	return advance(scrubber, new_pass(scrubber), schedule.scrub_bucket);
}

/* After the thread has ended: if the mount was short, verifies the disk without pauses for a moment. */
static void do_share(struct scrubber *scrubber)
{
	const struct fs_schedule schedule = schedule_now(scrubber);
	const struct scrub_record record = record_now(scrubber);
	const uint64_t until_ms = clock_now_ms() + SHARE_MS;
	struct scrub_pass pass = record.pass;

	if (scrubber->options.member || quiet_ms(scrubber, &schedule) == 0)
		return;
	if (pass.phase == SCRUB_IDLE && due_ns(scrubber, &record, &schedule) <= clock_wall_ns())
		pass = new_pass(scrubber);
	while (pass.phase == SCRUB_DISK && clock_now_ms() < until_ms) {
		(void)advance(scrubber, pass, schedule.scrub_bucket);
		pass = record_now(scrubber).pass;
	}
}

/* Returns false at a stop. */
static bool heal_range(struct scrubber *scrubber, const struct segment_range *range)
{
	struct engine *e = scrubber->options.engine;
	struct engine_segment *segment = engine_segment_find_stored(e, &range->segment);

	for (uint64_t at = range->from; segment && at < range->to; at += ENGINE_PAGE_SIZE) {
		const uint64_t began_ms = clock_now_ms();
		struct engine_scrubbed found = {};

		/* After one failure, the rest of the range waits for the next attempt. */
		if (engine_scrub(e, segment, at, at + 1, false, &found, nullptr) < 0 ||
		    found.repaired + found.verified == 0)
			segment = nullptr;
		if (!periodic_sleep(scrubber->worker,
				    rest_ms(scrubber, true, ENGINE_PAGE_SIZE, began_ms)))
			return false;
	}
	return true;
}

/* A range stays corrupt if a backup or an offline scrub found it, or if the copies were unreachable. */
static bool heal(struct scrubber *scrubber)
{
	CLEANUP(segment_ranges_done) struct segment_ranges corrupt = {};

	if (!scrubber->options.has_copies || clock_now_ms() < scrubber->heal_ms ||
	    engine_damage_list_live(scrubber->options.engine, ENGINE_DAMAGE_CORRUPT, &corrupt) < 0)
		return true;
	for (size_t i = 0; i < corrupt.count; i++)
		if (!heal_range(scrubber, &corrupt.items[i]))
			return false;
	scrubber->heal_pause_ms =
		corrupt.count ? backoff_next(scrubber->heal_pause_ms, MINUTE_MS, HEAL_PAUSE_MAX_MS)
			      : 0;
	scrubber->heal_ms = clock_now_ms() + scrubber->heal_pause_ms;
	return true;
}

static uint64_t tick(void *arg)
{
	struct scrubber *scrubber = arg;

	if (scrubber->has_run && !heal(scrubber))
		return PERIODIC_IDLE;
	scrubber->has_run = true;
	const uint64_t wait_ms = work(scrubber);
	/* The wall clock or a follower's properties may change. */
	return wait_ms < MINUTE_MS ? wait_ms : MINUTE_MS;
}

/* ---- The interface -------------------------------------------------------------------------- */

/* Segments are numbered in the order of their creation. */
static uint64_t oldest_data_ns(struct engine *e)
{
	struct engine_segment *first = engine_segment_next(e, 0);
	struct engine_segment_info info = {.created_ns = 0};

	if (first)
		engine_segment_info(e, first, &info);
	return info.created_ns ? info.created_ns : clock_wall_ns();
}

int scrubber_new(const struct scrubber_options *options, struct scrubber **ret)
{
	struct scrubber *scrubber = calloc(1, sizeof(*scrubber));

	if (!scrubber)
		return -ENOMEM;
	scrubber->options = *options;
	scrubber->started_ms = scrubber->saved_ms = clock_now_ms();
	scrubber->oldest_ns = oldest_data_ns(options->engine);
	scrub_record_load(options->store, &scrubber->record);
	/* After engine_renumber(), the position means nothing. The pass is still due. */
	if (scrubber->record.pass.segment_last >
	    engine_number_last(options->engine) + (uint64_t)ENGINE_RENUMBER_ABOVE / 2)
		scrubber->record.pass = (struct scrub_pass){.phase = SCRUB_IDLE};
	mutex_init(&scrubber->saving, "fs.scrubber.saving");
	mutex_init(&scrubber->lock, "fs.scrubber");
	int r = options->properties
			? periodic_start("scrubber", tick, scrubber, 0, &scrubber->worker)
			: 0;
	if (r < 0) {
		scrubber_free(scrubber);
		return r;
	}
	*ret = scrubber;
	return 0;
}

void scrubber_status(struct scrubber *scrubber, struct scrub_status *ret)
{
	const struct scrub_record record = record_now(scrubber);
	const struct fs_schedule schedule = schedule_now(scrubber);

	scrub_record_status(&record, scrubber->options.engine, ret);
	ret->due_ns = due_ns(scrubber, &record, &schedule);
}

void scrubber_wake(struct scrubber *scrubber)
{
	periodic_wake(scrubber->worker);
}

int scrubber_note_command(struct scrubber *scrubber, uint64_t verified, uint64_t repaired,
			  struct reterr *err)
{
	struct scrub_record ended = {};

	if (!scrubber->options.properties)
		return -EROFS;
	scrub_record_command(&ended, scrubber->options.engine, verified, repaired);
	mutex_lock(&scrubber->lock);
	scrubber->record.ended_ns = ended.ended_ns;
	scrubber->record.last = ended.last;
	mutex_unlock(&scrubber->lock);
	return save(scrubber, err);
}

void scrubber_stop(struct scrubber *scrubber)
{
	if (!periodic_join(scrubber->worker))
		return;
	do_share(scrubber);
	if (record_now(scrubber).pass.phase != SCRUB_IDLE)
		(void)save(scrubber, nullptr); /* otherwise the next mount repeats some steps */
}

void scrubber_free(struct scrubber *scrubber)
{
	if (!scrubber)
		return;
	scrubber_stop(scrubber);
	periodic_stop(&scrubber->worker);
	mutex_done(&scrubber->lock);
	mutex_done(&scrubber->saving);
	free(scrubber);
}
