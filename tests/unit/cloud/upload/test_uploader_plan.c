/* The upload plan in virtual time: its cost and its error handling. */
#include "base/model/errors.h"
#include "tests/lib/fault_alloc.h"
#include "tests/lib/thorough.h"
#include "tests/unit/cloud/upload/upload_driver.h"

constexpr int MIB = 1 << 20;
constexpr int BLOCK_5M = 5 * MIB;

struct rig {
	struct source_model source;
	struct watch_store *remote;
	struct block_store *net;
	struct writer writer;
	uint64_t random;
	uint32_t log;
};

static void rig_up(struct rig *rig, uint64_t block_size)
{
	const struct faulty_options none = {.seed = 1};
	now_ms = 1000000;
	*rig = (struct rig){.random = 1};
	source_model_init(&rig->source, 2 * block_size);
	rig->remote = watch_new();
	ck_assert_int_eq(faulty_store_new(&rig->remote->base, &none, &rig->net), 0);
	struct uuid uuid = source_model_uuid(1);
	rig->log = source_model_add(&rig->source, &uuid, 1, false);
	writer_start_as(&rig->writer, &rig->source, rig->net, source_model_uuid(9), 1, false,
			block_size);
}

static void rig_down(struct rig *rig)
{
	writer_kill(&rig->writer);
	block_store_free(rig->net);
	block_store_free(&rig->remote->base);
	source_model_done(&rig->source);
}

static void run(struct rig *rig)
{
	upload_plan_changed(rig->writer.plan, now_ms);
	while (writer_step(&rig->writer, &rig->random))
		;
}

static void run_for(struct rig *rig, unsigned seconds)
{
	for (unsigned i = 0; i < seconds; i++) {
		now_ms += 1000;
		run(rig);
	}
}

/* 1 KiB a second over two full blocks, a root each second. */
START_TEST(test_trickle)
{
	const uint64_t block_size = THOROUGH ? BLOCK_5M : BLOCK_5M / 8;
	struct rig rig;
	rig_up(&rig, block_size);
	uint64_t written = 0;
	while (written < 2 * block_size) {
		source_model_append(&rig.source, rig.log, 1024);
		written += 1024;
		if (rig.source.barrier_count < SOURCE_MODEL_ROOTS_MAX)
			source_model_publish(&rig.source, rig.log);
		now_ms += 1000;
		run(&rig);
	}
	writer_settle(&rig.writer, &rig.random);
	double amplification = (double)rig.remote->bytes / (double)written;
	printf("trickle: %.3f\n", amplification);
	ck_assert(amplification <= 2.1);
	ck_assert_uint_eq(upload_covered(&rig.writer.plan->table.segments[0]), written);
	rig_down(&rig);
}
END_TEST

/* 100 MB a second. */
START_TEST(test_load)
{
	struct rig rig;
	rig_up(&rig, BLOCK_5M);
	uint64_t written = 0;
	while (written < (uint64_t)(THOROUGH ? 640 : 160) * MIB) {
		source_model_append(&rig.source, rig.log, 3 * MIB + 12345);
		written += 3 * MIB + 12345;
		now_ms += 32;
		run(&rig);
	}
	writer_settle(&rig.writer, &rig.random);
	double amplification = (double)rig.remote->bytes / (double)written;
	printf("load: %.3f\n", amplification);
	ck_assert(amplification <= 1.05);
	rig_down(&rig);
}
END_TEST

/* An idle hour causes no request and no wake-up. */
START_TEST(test_idle)
{
	struct rig rig;
	rig_up(&rig, BLOCK);
	source_model_append(&rig.source, rig.log, 100);
	source_model_publish(&rig.source, rig.log);
	run(&rig);
	writer_settle(&rig.writer, &rig.random);
	uint64_t requests = rig.remote->requests, scans = rig.writer.plan->source.scans;
	for (unsigned i = 0; i < 3600; i++) {
		now_ms += 1000;
		while (writer_step(&rig.writer, &rig.random))
			;
	}
	ck_assert_uint_eq(rig.remote->requests, requests);
	ck_assert_uint_eq(rig.writer.plan->source.scans, scans);
	ck_assert_uint_eq(upload_plan_wake_ms(rig.writer.plan, now_ms), UINT64_MAX);
	/* A scan that finds nothing new sends no request either. */
	run(&rig);
	ck_assert_uint_eq(rig.remote->requests, requests);
	rig_down(&rig);
}
END_TEST

START_TEST(test_backlog_goes_oldest_first)
{
	const struct uuid first = source_model_uuid(1), second = source_model_uuid(2);
	uint64_t uploaded = 0;
	struct rig rig;

	rig_up(&rig, BLOCK);
	source_model_append(&rig.source, rig.log, 8 * BLOCK);
	source_model_append(&rig.source, source_model_add(&rig.source, &second, 1, false),
			    8 * BLOCK);
	upload_plan_changed(rig.writer.plan, now_ms);
	while (uploaded == 0) {
		ck_assert(writer_step(&rig.writer, &rig.random));
		const struct upload_segment *s =
			upload_table_find(&rig.writer.plan->table, &second);
		uploaded = s ? s->full : 0;
	}
	ck_assert_uint_eq(upload_table_find(&rig.writer.plan->table, &first)->full, 8 * BLOCK);
	rig_down(&rig);
}
END_TEST

START_TEST(test_too_many_segments)
{
	struct rig rig;
	struct upload_step step;
	const struct upload_result result = {.r = -E2BIG, .local = true};
	rig_up(&rig, BLOCK);
	source_model_append(&rig.source, rig.log, 1);
	upload_plan_changed(rig.writer.plan, now_ms);
	ck_assert(upload_plan_serial(rig.writer.plan, now_ms, &step));
	ck_assert_int_eq(step.kind, UPLOAD_SCAN);
	upload_plan_done_step(rig.writer.plan, now_ms, &step, &result);
	ck_assert_int_eq(rig.writer.plan->backoff.state, UPLOADER_FAILED);
	ck_assert_ptr_nonnull(
		strstr(rig.writer.plan->backoff.error.text, "more than 524288 segments"));
	rig_down(&rig);
}
END_TEST

/* Retries back off while the remote is unreachable; then the upload resumes. */
START_TEST(test_unreachable)
{
	struct rig rig;
	rig_up(&rig, BLOCK);
	source_model_append(&rig.source, rig.log, 10 * BLOCK);
	faulty_store_set_down(rig.net, -EAGAIN);
	for (unsigned i = 0; i < 600; i++) {
		now_ms += 1000;
		run(&rig);
	}
	ck_assert_int_eq(rig.writer.plan->backoff.state, UPLOADER_WAITING);
	uint64_t before = faulty_store_faults(rig.net);
	ck_assert_uint_le(before, 20);
	faulty_store_set_down(rig.net, 0);
	writer_settle(&rig.writer, &rig.random);
	ck_assert_int_eq(rig.writer.plan->backoff.state, UPLOADER_IDLE);
	ck_assert_int_eq(rig.writer.plan->backoff.error.code, 0);
	check_bytes(&rig.remote->base, &rig.source, &rig.source.segments[0].info.uuid, 10 * BLOCK);
	rig_down(&rig);
}
END_TEST

/*
 * After an outage another disk may be at the same mountpoint: the remote is checked before any put.
 */
START_TEST(test_back_again)
{
	struct rig rig;
	struct upload_step step;
	struct upload_result result;
	rig_up(&rig, BLOCK);
	source_model_append(&rig.source, rig.log, 1);
	run(&rig);
	writer_settle(&rig.writer, &rig.random);
	source_model_append(&rig.source, rig.log, 3 * BLOCK);
	faulty_store_set_down(rig.net, -EIO);
	run(&rig);
	ck_assert_int_eq(rig.writer.plan->backoff.state, UPLOADER_WAITING);
	faulty_store_set_down(rig.net, 0);
	now_ms += UPLOAD_BACKOFF_MS;
	uint64_t bytes = rig.remote->bytes;
	do {
		ck_assert(!upload_plan_transfer(rig.writer.plan, now_ms, &step));
		ck_assert(upload_plan_serial(rig.writer.plan, now_ms, &step));
		ck_assert_uint_eq(rig.remote->bytes, bytes);
		upload_exec(&rig.writer.io, rig.writer.plan, &step, &result);
		upload_plan_done_step(rig.writer.plan, now_ms, &step, &result);
	} while (step.kind != UPLOAD_VERIFY);
	writer_settle(&rig.writer, &rig.random);
	ck_assert_int_eq(rig.writer.plan->backoff.state, UPLOADER_IDLE);
	rig_down(&rig);
}
END_TEST

START_TEST(test_refused)
{
	struct rig rig;
	rig_up(&rig, BLOCK);
	source_model_append(&rig.source, rig.log, 3 * BLOCK);
	faulty_store_set_down(rig.net, -EACCES);
	for (unsigned i = 0; i < 600; i++) {
		now_ms += 1000;
		run(&rig);
	}
	ck_assert_int_eq(rig.writer.plan->backoff.state, UPLOADER_PAUSED);
	ck_assert_uint_le(faulty_store_faults(rig.net), 12);
	faulty_store_set_down(rig.net, 0);
	writer_settle(&rig.writer, &rig.random);
	ck_assert_int_eq(rig.writer.plan->backoff.state, UPLOADER_IDLE);
	rig_down(&rig);
}
END_TEST

/* One step, while the remote takes nothing but can be looked at. Whether it was to put something. */
static bool step_into_full(struct rig *rig, bool *ret_put)
{
	struct upload_step step;
	struct upload_result result;
	struct upload_plan *plan = rig->writer.plan;

	*ret_put = upload_plan_transfer(plan, now_ms, &step);
	if (!*ret_put && !upload_plan_serial(plan, now_ms, &step))
		return false;
	faulty_store_set_down(rig->net, *ret_put ? -ENOSPC : 0);
	upload_exec(&rig->writer.io, plan, &step, &result);
	faulty_store_set_down(rig->net, 0);
	upload_plan_done_step(plan, now_ms, &step, &result);
	return true;
}

START_TEST(test_full_remote)
{
	struct rig rig;
	unsigned puts = 0;
	bool put;

	rig_up(&rig, BLOCK);
	source_model_append(&rig.source, rig.log, 1);
	run(&rig);
	writer_settle(&rig.writer, &rig.random);
	source_model_append(&rig.source, rig.log, 10 * BLOCK);
	upload_plan_changed(rig.writer.plan, now_ms);
	for (unsigned i = 0; i < 600; i++, now_ms += 1000)
		while (step_into_full(&rig, &put)) {
			puts += put;
			ck_assert(!put || rig.writer.plan->backoff.state == UPLOADER_PAUSED);
		}
	ck_assert_uint_ge(puts, 5);
	ck_assert_uint_le(puts, 20);
	writer_settle(&rig.writer, &rig.random);
	check_bytes(&rig.remote->base, &rig.source, &rig.source.segments[0].info.uuid,
		    10 * BLOCK + 1);
	rig_down(&rig);
}
END_TEST

/*
 * The segment that did not fit in the remote is removed, so a flush has nothing left to wait for.
 */
START_TEST(test_full_remote_without_work)
{
	struct rig rig;
	bool put;

	rig_up(&rig, BLOCK);
	source_model_append(&rig.source, rig.log, 1);
	run(&rig);
	writer_settle(&rig.writer, &rig.random);
	struct uuid uuid = source_model_uuid(2);
	uint32_t other = source_model_add(&rig.source, &uuid, 2, true);
	source_model_append(&rig.source, other, 10 * BLOCK);
	upload_plan_changed(rig.writer.plan, now_ms);
	for (unsigned i = 0; i < 10; i++, now_ms += 1000)
		while (step_into_full(&rig, &put))
			;
	ck_assert_int_eq(rig.writer.plan->backoff.state, UPLOADER_PAUSED);
	rig.source.segments[other - 1].removed = true;
	rig.writer.plan->look = true; /* a flush */
	upload_plan_changed(rig.writer.plan, now_ms);
	for (unsigned i = 0; i < 200; i++, now_ms += 1000)
		while (step_into_full(&rig, &put))
			;
	ck_assert(!upload_in_backoff(&rig.writer.plan->backoff));
	rig_down(&rig);
}
END_TEST

/* A full disk: the journal cannot be written, so nothing is put that it does not know. */
START_TEST(test_journal_full)
{
	struct rig rig;
	rig_up(&rig, BLOCK);
	source_model_append(&rig.source, rig.log, 100);
	rig.source.journal_error = -ENOSPC;
	for (unsigned i = 0; i < 100; i++) {
		now_ms += 1000;
		run(&rig);
	}
	ck_assert_int_eq(rig.writer.plan->backoff.state, UPLOADER_WAITING);
	ck_assert_uint_eq(rig.remote->bytes, 0);
	rig.source.journal_error = 0;
	writer_settle(&rig.writer, &rig.random);
	ck_assert_int_eq(rig.writer.plan->backoff.state, UPLOADER_IDLE);
	ck_assert_uint_eq(rig.writer.plan->table.segments[0].listed, 100);
	rig_down(&rig);
}
END_TEST

/* One segment that cannot be read stops no other one. */
START_TEST(test_unreadable)
{
	struct rig rig;
	struct uuid uuid = source_model_uuid(2);
	rig_up(&rig, BLOCK);
	uint32_t other = source_model_add(&rig.source, &uuid, 2, false);
	source_model_append(&rig.source, rig.log, 2 * BLOCK);
	source_model_append(&rig.source, other, 2 * BLOCK);
	rig.source.segments[0].unreadable = true;
	run_for(&rig, 300);
	const struct upload_table *table = &rig.writer.plan->table;
	ck_assert_uint_eq(upload_table_find(table, &uuid)->listed, 2 * BLOCK);
	ck_assert_uint_eq(table->segments[0].listed, 0);
	ck_assert_uint_eq(rig.writer.plan->backoff.damage.broken, 1);
	/*
	 * Later appends to other segments are uploaded, however small; but no root, which may need
	 * the missing bytes.
	 */
	source_model_append(&rig.source, other, 10);
	source_model_publish(&rig.source, other);
	run_for(&rig, 3 * INTERVAL_MS / 1000);
	ck_assert_uint_eq(upload_table_find(table, &uuid)->listed, 2 * BLOCK + 10);
	ck_assert_uint_eq(rig.writer.plan->chain.root.seq, 0);
	rig.source.segments[0].unreadable = false;
	now_ms += UPLOAD_PROBE_MS;
	writer_settle(&rig.writer, &rig.random);
	ck_assert_uint_eq(rig.writer.plan->backoff.damage.broken, 0);
	ck_assert_uint_eq(table->segments[0].listed, 2 * BLOCK);
	ck_assert_uint_eq(rig.writer.plan->chain.root.seq, 1);

	/* A removed segment no longer counts as broken. */
	source_model_append(&rig.source, rig.log, BLOCK);
	rig.source.segments[0].unreadable = true;
	run(&rig);
	ck_assert_uint_eq(rig.writer.plan->backoff.damage.broken, 1);
	rig.source.segments[0].removed = true;
	run(&rig);
	ck_assert_uint_eq(rig.writer.plan->backoff.damage.broken, 0);
	rig_down(&rig);
}
END_TEST

/* By _i, the failure is: an evicted block that the bucket has lost; an empty bucket. */
START_TEST(test_a_concurrent_success_hides_no_failure)
{
	struct upload_result results[2];
	struct upload_step steps[2];
	struct rig rig;

	rig_up(&rig, BLOCK);
	source_model_append(&rig.source, rig.log, BLOCK);
	writer_settle(&rig.writer, &rig.random);
	struct upload_plan *plan = rig.writer.plan;
	source_model_append(&rig.source, rig.log, 2 * BLOCK);
	rig.source.segments[0].evicted = 2 * BLOCK;
	rig.source.segments[0].uncached = true;
	upload_plan_changed(plan, now_ms);
	while (upload_plan_serial(plan, now_ms, &steps[0])) {
		upload_exec(&rig.writer.io, plan, &steps[0], &results[0]);
		upload_plan_done_step(plan, now_ms, &steps[0], &results[0]);
	}
	for (size_t i = 0; i < 2; i++) {
		ck_assert(upload_plan_transfer(plan, now_ms, &steps[i]));
		upload_exec(&rig.writer.io, plan, &steps[i], &results[i]);
	}
	ck_assert_ptr_nonnull(strstr(results[0].err.text, "--from BACKUP"));
	ck_assert_int_eq(results[1].r, 0);
	if (_i == 1)
		results[0] = (struct upload_result){.r = -ERR_BUCKET_EMPTY};
	for (size_t i = 0; i < 2; i++)
		upload_plan_done_step(plan, now_ms, &steps[i], &results[i]);
	ck_assert(_i == 0 ? plan->backoff.damage.broken == 1
			  : plan->backoff.state == UPLOADER_PAUSED);

	rig.source.segments[0].uncached = false;
	now_ms += UPLOAD_PROBE_MS;
	writer_settle(&rig.writer, &rig.random);
	ck_assert_uint_eq(plan->backoff.damage.broken, 0);
	ck_assert_uint_eq(plan->table.segments[0].listed, 3 * BLOCK);
	rig_down(&rig);
}
END_TEST

/* Bytes to upload that only the remote has, as of a clone that took over: it may fail to give them, for a while. */
START_TEST(test_unreadable_afar)
{
	struct rig rig;
	struct uuid uuid = source_model_uuid(2);
	rig_up(&rig, BLOCK);
	uint32_t other = source_model_add(&rig.source, &uuid, 2, false);
	source_model_append(&rig.source, rig.log, 2 * BLOCK);
	rig.source.segments[0].unreadable = true;
	rig.source.segments[0].evicted = 2 * BLOCK;
	run(&rig);
	const struct upload_plan *plan = rig.writer.plan;
	ck_assert_uint_eq(plan->backoff.damage.broken, 0);
	ck_assert_int_eq(plan->backoff.state, UPLOADER_WAITING);
	rig.source.segments[0].unreadable = false;
	now_ms += UPLOAD_BACKOFF_MS;
	run(&rig);
	ck_assert_uint_eq(plan->table.segments[0].listed, 2 * BLOCK);

	/* If it never does, the other segments are still uploaded. */
	source_model_append(&rig.source, rig.log, BLOCK);
	rig.source.segments[0].unreadable = true;
	rig.source.segments[0].evicted = 3 * BLOCK;
	source_model_append(&rig.source, other, 2 * BLOCK);
	for (unsigned i = 0; i <= UPLOAD_REMOTE_READ_TRIES; i++) {
		run(&rig);
		now_ms += UPLOAD_PROBE_MS;
	}
	run(&rig);
	ck_assert_uint_eq(upload_table_find(&plan->table, &uuid)->listed, 2 * BLOCK);
	ck_assert_uint_eq(plan->backoff.damage.broken, 1);
	rig.source.segments[0].unreadable = false;
	now_ms += UPLOAD_PROBE_MS;
	writer_settle(&rig.writer, &rig.random);
	ck_assert_uint_eq(plan->backoff.damage.broken, 0);
	ck_assert_uint_eq(plan->table.segments[0].listed, 3 * BLOCK);
	rig_down(&rig);
}
END_TEST

static int count_object(void *arg, const char *, uint64_t)
{
	unsigned *count = arg;
	++*count;
	return 0;
}

/*
 * A reader requests each delta of the last block, so their number is bounded, across restarts too.
 */
START_TEST(test_many_small_rounds)
{
	constexpr int ROUNDS = UPLOAD_DELTAS_MAX + 100;
	struct rig rig;
	unsigned objects = 0;
	rig_up(&rig, BLOCK);
	for (unsigned i = 0; i < ROUNDS; i++) {
		source_model_append(&rig.source, rig.log, 1);
		now_ms += INTERVAL_MS;
		run(&rig);
		if (i != UPLOAD_DELTAS_MAX - 10)
			continue;
		writer_kill(&rig.writer);
		writer_start(&rig.writer, &rig.source, rig.net, source_model_uuid(9), 2, false);
	}
	writer_settle(&rig.writer, &rig.random);
	ck_assert_int_eq(
		block_store_list(&rig.remote->base, "wal/", "", count_object, &objects, nullptr),
		0);
	ck_assert_uint_le(objects, 110);
	check_bytes(&rig.remote->base, &rig.source, &rig.source.segments[0].info.uuid, ROUNDS);
	rig_down(&rig);
}
END_TEST

/*
 * During an import that takes hours, small changes are uploaded and listed; the root waits for all
 * that it needs.
 */
START_TEST(test_small_behind_large)
{
	struct rig rig;
	struct upload_step large;
	struct upload_result result;
	struct uuid uuid = source_model_uuid(2);
	rig_up(&rig, BLOCK);
	uint32_t other = source_model_add(&rig.source, &uuid, 2, false);
	source_model_append(&rig.source, other, 10);
	run(&rig);
	writer_settle(&rig.writer, &rig.random);
	struct upload_plan *plan = rig.writer.plan;
	source_model_append(&rig.source, rig.log, BLOCK);
	source_model_publish(&rig.source, rig.log);
	now_ms += INTERVAL_MS;
	upload_plan_changed(plan, now_ms);
	while (!upload_plan_transfer(plan, now_ms, &large)) {
		struct upload_step step;
		ck_assert(upload_plan_serial(plan, now_ms, &step));
		upload_exec(&rig.writer.io, plan, &step, &result);
		upload_plan_done_step(plan, now_ms, &step, &result);
	}
	ck_assert_int_eq(large.kind, UPLOAD_BLOCK);
	run(&rig);
	for (unsigned i = 1; i <= 3; i++) {
		source_model_append(&rig.source, other, 10);
		run_for(&rig, 3 * INTERVAL_MS / 1000);
		ck_assert_uint_eq(upload_table_find(&plan->table, &uuid)->listed, 10 + 10 * i);
		ck_assert_uint_eq(plan->chain.root.seq, 0);
	}
	upload_exec(&rig.writer.io, plan, &large, &result);
	upload_plan_done_step(plan, now_ms, &large, &result);
	run(&rig);
	ck_assert_uint_eq(plan->chain.root.seq, 1);
	rig_down(&rig);
}
END_TEST

/* The remote is empty at the next start, as with mem: or a directory that was emptied. */
START_TEST(test_remote_emptied)
{
	struct rig rig;
	rig_up(&rig, BLOCK);
	source_model_append(&rig.source, rig.log, 3 * BLOCK + 5);
	source_model_publish(&rig.source, rig.log);
	run(&rig);
	writer_settle(&rig.writer, &rig.random);
	writer_kill(&rig.writer);
	block_store_free(rig.net);
	block_store_free(&rig.remote->base);
	rig.remote = watch_new();
	const struct faulty_options none = {.seed = 1};
	ck_assert_int_eq(faulty_store_new(&rig.remote->base, &none, &rig.net), 0);
	writer_start(&rig.writer, &rig.source, rig.net, source_model_uuid(9), 2, false);
	source_model_append(&rig.source, rig.log, 1);
	run(&rig);
	writer_settle(&rig.writer, &rig.random);
	struct restore_point point;
	ck_assert_int_eq(restore_point_find(&rig.remote->base, true, nullptr, &point), 0);
	ck_assert_uint_eq(point.segments[0].length, 3 * BLOCK + 6);
	ck_assert_uint_eq(point.root.seq, 1);
	restore_point_done(&point);
	rig_down(&rig);
}
END_TEST

/* A foreign object under a block's key is not mistaken for the block, whatever its size. */
START_TEST(test_strange_block)
{
	static const uint8_t strange[BLOCK] = {1};
	char key[BLOCK_KEY_MAX + 1];
	struct rig rig;
	rig_up(&rig, BLOCK);
	const struct block_key block = {.kind = BLOCK_KEY_BLOCK, .segment = source_model_uuid(1)};
	ck_assert_int_eq(block_store_put(&rig.remote->base, block_key_format(&block, key), strange,
					 BLOCK, BLOCK_NO_FRAME, nullptr),
			 0);
	source_model_append(&rig.source, rig.log, 2 * BLOCK);
	run(&rig);
	writer_settle(&rig.writer, &rig.random);
	ck_assert(writer_fenced(&rig.writer));
	ck_assert_uint_eq(rig.writer.plan->table.segments[0].listed, 0);
	/* The next run knows it without querying the remote. */
	while (writer_step(&rig.writer, &rig.random))
		;
	writer_kill(&rig.writer);
	writer_start(&rig.writer, &rig.source, rig.net, source_model_uuid(9), 2, false);
	ck_assert(writer_fenced(&rig.writer));
	rig_down(&rig);
}
END_TEST

/* A part may be evicted once its blocks are uploaded and a manifest lists them. */
START_TEST(test_evictable_parts)
{
	struct rig rig;
	struct upload_segment *s;
	struct uuid uuid = source_model_uuid(1);
	rig_up(&rig, BLOCK);
	struct upload_plan *plan = rig.writer.plan;
	ck_assert_int_eq(upload_table_add(&plan->table, &uuid, &s), 0);
	for (unsigned i = 0; i < 32; i++) {
		s->full = i & 1 ? BLOCK : 0;
		s->listed = i & 2 ? BLOCK : 0;
		s->listed_n = i & 2;
		s->lost = i & 4;
		s->here = !(i & 8);
		s->number = i & 16 ? 1 : 2; /* another one of this UUID was there before */
		plan->eviction.parts[0] = (struct source_part){
			.segment = uuid, .number = 2, .end = BLOCK, .away = BLOCK};
		plan->eviction.part_count = 1;
		upload_eviction_listed(&plan->eviction, &plan->table, false, now_ms);
		ck_assert_uint_eq(plan->eviction.part_count, i == 3);
	}
	rig_down(&rig);
}
END_TEST

/* Transfers that take minutes do not block other steps. */
START_TEST(test_slow)
{
	struct rig rig;
	struct upload_step step[2], serial;
	struct upload_result result;
	rig_up(&rig, BLOCK);
	source_model_append(&rig.source, rig.log, 1);
	run(&rig);
	writer_settle(&rig.writer, &rig.random);
	source_model_append(&rig.source, rig.log, 8 * BLOCK);
	upload_plan_changed(rig.writer.plan, now_ms);
	ck_assert(upload_plan_serial(rig.writer.plan, now_ms, &serial));
	upload_exec(&rig.writer.io, rig.writer.plan, &serial, &result);
	upload_plan_done_step(rig.writer.plan, now_ms, &serial, &result);
	now_ms += 2 * UPLOAD_VERIFY_MS;
	while (upload_plan_serial(rig.writer.plan, now_ms, &serial)) {
		upload_exec(&rig.writer.io, rig.writer.plan, &serial, &result);
		upload_plan_done_step(rig.writer.plan, now_ms, &serial, &result);
	}
	ck_assert(upload_plan_transfer(rig.writer.plan, now_ms, &step[0]));
	now_ms += 2 * UPLOAD_VERIFY_MS;
	/* The owner may have changed by now: nothing is put until that is checked. */
	ck_assert(!upload_plan_transfer(rig.writer.plan, now_ms, &step[1]));
	bool looked = false;
	while (upload_plan_serial(rig.writer.plan, now_ms, &serial)) {
		looked = looked || serial.kind == UPLOAD_VERIFY;
		upload_exec(&rig.writer.io, rig.writer.plan, &serial, &result);
		upload_plan_done_step(rig.writer.plan, now_ms, &serial, &result);
	}
	ck_assert(looked);
	ck_assert(upload_plan_transfer(rig.writer.plan, now_ms, &step[1]));
	for (unsigned i = 0; i < 2; i++) {
		upload_exec(&rig.writer.io, rig.writer.plan, &step[i], &result);
		upload_plan_done_step(rig.writer.plan, now_ms, &step[i], &result);
	}
	writer_settle(&rig.writer, &rig.random);
	check_bytes(&rig.remote->base, &rig.source, &rig.source.segments[0].info.uuid,
		    8 * BLOCK + 1);
	rig_down(&rig);
}
END_TEST

/* Many segments: longer lists are rare, and a restore reads few manifests. */
START_TEST(test_lists)
{
	struct rig rig;
	rig_up(&rig, BLOCK);
	for (unsigned i = 0; i < 200; i++) {
		struct uuid uuid = source_model_uuid(100 + i);
		uint32_t number = source_model_add(&rig.source, &uuid, i, false);
		source_model_append(&rig.source, number, 10);
		source_model_finish(&rig.source, number);
		now_ms += INTERVAL_MS;
		run(&rig);
		if (i % 3 == 0) {
			source_model_append(&rig.source, rig.log, 1);
			now_ms += INTERVAL_MS;
			run(&rig);
		}
	}
	writer_settle(&rig.writer, &rig.random);
	struct manifest_chain chain;
	struct reterr err = {};
	uint64_t requests = rig.remote->requests;
	int r = manifest_chain_read(&rig.remote->base, &err, &chain);
	ck_assert_msg(r == 0, "%s", err.text);
	ck_assert_uint_eq(chain.count, 201);
	ck_assert_uint_gt(chain.newest.n, 260);
	/* At most a round of single ones, the lists, and the search for the newest. */
	ck_assert_uint_le(rig.remote->requests - requests, 64 + 8 + 30);
	ck_assert_uint_eq(chain.run_count, rig.writer.plan->chain.run_count);
	for (unsigned i = 0; i < chain.run_count; i++)
		ck_assert_uint_eq(chain.runs[i].n, rig.writer.plan->chain.runs[i].n);
	for (size_t i = 0; i < chain.count; i++) {
		const struct upload_segment *s =
			upload_table_find(&rig.writer.plan->table, &chain.segments[i].segment.uuid);
		ck_assert_ptr_nonnull(s);
		ck_assert_uint_eq(s->listed, chain.segments[i].segment.length);
		ck_assert_int_eq(s->listed_ended, chain.segments[i].segment.ended);
	}
	manifest_chain_done(&chain);
	rig_down(&rig);
}
END_TEST

/*
 * Auxiliary files that were relocated out of a segment locally may still be live in the remote's
 * copy.
 */
START_TEST(test_an_uploaded_segment_keeps_its_class)
{
	struct source_segment seen = {.uuid = source_model_uuid(1), .durable = BLOCK};
	struct upload_segment *s;
	struct rig rig;
	rig_up(&rig, BLOCK);
	ck_assert_int_eq(upload_table_add(&rig.writer.plan->table, &seen.uuid, &s), 0);
	/* When it is seen for the first time the class is its own; and again after a restart, if no manifest has it. */
	static const uint8_t classes[] = {1, 1, 3, 3};
	for (uint8_t i = 0; i < 4; i++) {
		seen.class = (uint8_t)(i + 1);
		s->here = i == 1;
		s->full = s->listed = i == 3 ? BLOCK : 0;
		upload_segment_update(s, &seen);
		ck_assert_uint_eq(s->class, classes[i]);
	}
	rig_down(&rig);
}
END_TEST

/* A plan that has listed COUNT segments in manifest N, as far as its table knows. */
static void list_many(struct rig *rig, size_t count, uint64_t n)
{
	struct upload_plan *plan = rig->writer.plan;
	for (size_t i = 0; i < count; i++) {
		struct uuid uuid = source_model_uuid(1000 + i);
		struct upload_segment *s;
		ck_assert_int_eq(upload_table_add(&plan->table, &uuid, &s), 0);
		*s = (struct upload_segment){.uuid = uuid,
					     .here = true,
					     .durable = BLOCK,
					     .full = BLOCK,
					     .listed = BLOCK,
					     .listed_n = n,
					     .trash = UPLOAD_NONE,
					     .trash_sent = UPLOAD_NONE};
		upload_table_wake(&plan->table, s);
	}
	plan->chain.n = n;
}

static void add_runs(struct upload_plan *plan, unsigned count)
{
	for (unsigned i = 0; i < count; i++)
		plan->chain.runs[i] = (struct manifest_run){.n = i + 1, .entries = 7000};
	plan->chain.run_count = count;
}

/* The next manifest, as if it were in the remote; false: there can be none. */
static bool next_manifest(struct upload_plan *plan)
{
	int r = upload_draft_prepare(plan, false);
	if (r == -E2BIG)
		return false;
	ck_assert_int_eq(r, 0);
	ck_assert_uint_le(plan->draft.manifest.segment_count, MANIFEST_SEGMENTS_MAX);
	upload_draft_confirmed(plan, now_ms);
	ck_assert_int_eq(upload_save_prepare(plan, SAVING_CONFIRM), 1);
	upload_draft_done(&plan->draft);
	return true;
}

/* The same segments grow again and again: what older lists say of them counts for nothing. */
START_TEST(test_runs_of_the_same_segments)
{
	struct rig rig;
	rig_up(&rig, BLOCK);
	struct upload_plan *plan = rig.writer.plan;
	list_many(&rig, 7000, 500);
	add_runs(plan, MANIFEST_RUNS_MAX - 2);
	for (unsigned i = 0; i <= UPLOAD_RUN_EVERY; i++) {
		for (size_t j = 0; j < plan->table.count; j++) {
			plan->table.segments[j].full += BLOCK;
			plan->table.segments[j].durable += BLOCK;
		}
		ck_assert(next_manifest(plan));
		ck_assert_uint_eq(plan->since_run, i % UPLOAD_RUN_EVERY == 0 ? 0 : 7000);
		ck_assert_uint_eq(plan->chain.run_count, 1);
	}
	rig_down(&rig);
}
END_TEST

/* More than a restore would read are never made, nor do those that lie there stop the program. */
START_TEST(test_runs_have_a_limit)
{
	struct rig rig;
	rig_up(&rig, BLOCK);
	struct upload_plan *plan = rig.writer.plan;
	list_many(&rig, MANIFEST_SEGMENTS_MAX, MANIFEST_RUNS_MAX);
	add_runs(plan, MANIFEST_RUNS_MAX);
	struct uuid uuid = source_model_uuid(1);
	struct upload_segment *s;
	ck_assert_int_eq(upload_table_add(&plan->table, &uuid, &s), 0);
	s->here = true;
	s->durable = s->full = BLOCK;
	upload_table_wake(&plan->table, s);
	ck_assert(!next_manifest(plan));
	ck_assert_uint_eq(plan->chain.run_count, MANIFEST_RUNS_MAX);

	/*
	 * If an older version has put such a manifest, it is accepted; the next list repairs the
	 * chain.
	 */
	plan->draft.manifest =
		(struct manifest){.n = plan->chain.n + 1, .since = plan->chain.n - 1};
	plan->chain.runs[MANIFEST_RUNS_MAX - 1].n = plan->chain.n - 1;
	upload_draft_confirmed(plan, now_ms);
	ck_assert_int_eq(upload_save_prepare(plan, SAVING_CONFIRM), 1);
	ck_assert_uint_eq(plan->chain.run_count, MANIFEST_RUNS_MAX);
	for (size_t i = 0; i < 10; i++)
		plan->table.segments[i].listed_n = 0;
	ck_assert(next_manifest(plan));
	ck_assert_uint_eq(plan->chain.run_count, 1);
	rig_down(&rig);
}
END_TEST

/*
 * The size of the next list can be derived from the remote's chain, as it would be from the
 * journal.
 */
START_TEST(test_since_run_without_a_journal)
{
	struct rig rig;
	rig_up(&rig, BLOCK);
	for (unsigned i = 0; i < 10; i++) {
		struct uuid uuid = source_model_uuid(100 + i);
		source_model_append(&rig.source, source_model_add(&rig.source, &uuid, i, false),
				    10);
		now_ms += INTERVAL_MS;
		run(&rig);
	}
	writer_settle(&rig.writer, &rig.random);
	uint64_t since_run = rig.writer.plan->since_run;
	ck_assert_uint_ge(since_run, 9);
	writer_kill(&rig.writer);
	for (size_t i = 0; i < rig.source.journal_count; i++)
		free(rig.source.journal[i].data);
	rig.source.journal_count = 0;
	writer_start(&rig.writer, &rig.source, rig.net, source_model_uuid(9), 2, false);
	while (rig.writer.plan->phase == PHASE_RECOVER)
		ck_assert(writer_step(&rig.writer, &rig.random));
	ck_assert_uint_eq(rig.writer.plan->since_run, since_run);
	rig_down(&rig);
}
END_TEST

/* A remote that refuses deletes: uploads continue, and an idle uploader stays idle. */
START_TEST(test_no_deletion)
{
	struct rig rig;
	rig_up(&rig, BLOCK);
	rig.remote->refuse_deletes = true;
	for (unsigned i = 0; i < 50; i++) {
		source_model_append(&rig.source, rig.log, BLOCK / 3);
		now_ms += INTERVAL_MS;
		run(&rig);
	}
	writer_settle(&rig.writer, &rig.random);
	ck_assert_uint_eq(rig.writer.plan->table.segments[0].listed, 50 * (BLOCK / 3));
	ck_assert_uint_le(rig.remote->deletes, 2);
	uint64_t requests = rig.remote->requests;
	for (unsigned i = 0; i < 100; i++) {
		now_ms += 60000;
		while (writer_step(&rig.writer, &rig.random))
			;
	}
	ck_assert_uint_eq(rig.remote->requests, requests);
	/* Allowed again: the next round takes them with it. */
	rig.remote->refuse_deletes = false;
	source_model_append(&rig.source, rig.log, 1);
	run(&rig);
	writer_settle(&rig.writer, &rig.random);
	struct assembly a = assemble(&rig.remote->base, &rig.source.segments[0].info.uuid);
	ck_assert_uint_le(a.objects, 17 + 3);
	free(a.data);
	rig_down(&rig);
}
END_TEST

/* Whichever allocation fails, it is tried again, and all comes to the remote. */
START_TEST(test_no_memory)
{
	bool failed = true;
	for (uint64_t n = 1; failed; n++) {
		struct rig rig;
		rig_up(&rig, BLOCK);
		source_model_append(&rig.source, rig.log, 2 * BLOCK + 100);
		source_model_publish(&rig.source, rig.log);
		fault_alloc_fail(n);
		run(&rig);
		now_ms += INTERVAL_MS;
		run(&rig);
		failed = fault_alloc_stop();
		now_ms += 10 * UPLOAD_PROBE_MS;
		writer_settle(&rig.writer, &rig.random);
		ck_assert_uint_eq(rig.writer.plan->chain.root.seq, 1);
		check_bytes(&rig.remote->base, &rig.source, &rig.source.segments[0].info.uuid,
			    2 * BLOCK + 100);
		rig_down(&rig);
	}
}
END_TEST

/* If a scan runs out of memory, the data that it found must not be reported as uploaded. */
START_TEST(test_scan_without_memory)
{
	constexpr int ROOM = 16; /* of a table before it grows */
	struct rig rig;
	struct upload_step step;
	struct upload_result result;
	if (!fault_alloc_available())
		return;
	rig_up(&rig, BLOCK);
	source_model_append(&rig.source, rig.log, 10);
	for (unsigned i = 1; i < ROOM; i++) {
		struct uuid uuid = source_model_uuid(100 + i);
		source_model_append(&rig.source, source_model_add(&rig.source, &uuid, i, false),
				    10);
	}
	run(&rig);
	writer_settle(&rig.writer, &rig.random);
	writer_kill(&rig.writer);
	writer_start(&rig.writer, &rig.source, rig.net, source_model_uuid(9), 2, false);
	struct upload_plan *plan = rig.writer.plan;
	run(&rig); /* nothing to upload: the remote is only checked */
	ck_assert_int_eq(plan->phase, PHASE_CLAIM);
	ck_assert_uint_eq(plan->manifests, 0);

	struct uuid uuid = source_model_uuid(99);
	source_model_append(&rig.source, source_model_add(&rig.source, &uuid, 99, false), 10);
	uint64_t wanted = upload_plan_want(plan, now_ms);
	ck_assert(upload_plan_serial(plan, now_ms, &step));
	ck_assert_int_eq(step.kind, UPLOAD_SCAN);
	upload_exec(&rig.writer.io, plan, &step, &result);
	fault_alloc_fail(1);
	upload_plan_done_step(plan, now_ms, &step, &result);
	ck_assert(fault_alloc_stop());
	for (unsigned i = 0; i < 100; i++) {
		if (plan->round.closed >= wanted)
			check_bytes(&rig.remote->base, &rig.source, &uuid, 10);
		if (!writer_step(&rig.writer, &rig.random))
			now_ms += UPLOAD_BACKOFF_MS;
	}
	ck_assert_uint_ge(plan->round.closed, wanted);
	rig_down(&rig);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("uploader plan");
	TCase *tcase = tcase_create("plan");
	tcase_set_timeout(tcase, 60);
	tcase_add_test(tcase, test_trickle);
	tcase_add_test(tcase, test_load);
	tcase_add_test(tcase, test_idle);
	tcase_add_test(tcase, test_backlog_goes_oldest_first);
	tcase_add_test(tcase, test_too_many_segments);
	tcase_add_test(tcase, test_unreachable);
	tcase_add_test(tcase, test_back_again);
	tcase_add_test(tcase, test_refused);
	tcase_add_test(tcase, test_full_remote);
	tcase_add_test(tcase, test_full_remote_without_work);
	tcase_add_test(tcase, test_journal_full);
	tcase_add_test(tcase, test_unreadable);
	tcase_add_loop_test(tcase, test_a_concurrent_success_hides_no_failure, 0, 2);
	tcase_add_test(tcase, test_unreadable_afar);
	tcase_add_test(tcase, test_small_behind_large);
	tcase_add_test(tcase, test_many_small_rounds);
	tcase_add_test(tcase, test_remote_emptied);
	tcase_add_test(tcase, test_slow);
	tcase_add_test(tcase, test_lists);
	tcase_add_test(tcase, test_runs_of_the_same_segments);
	tcase_add_test(tcase, test_runs_have_a_limit);
	tcase_add_test(tcase, test_since_run_without_a_journal);
	tcase_add_test(tcase, test_no_deletion);
	tcase_add_test(tcase, test_no_memory);
	tcase_add_test(tcase, test_scan_without_memory);
	suite_add_tcase(suite, tcase);
	tcase = tcase_create("strange");
	tcase_add_test(tcase, test_strange_block);
	tcase_add_test(tcase, test_evictable_parts);
	tcase_add_test(tcase, test_an_uploaded_segment_keeps_its_class);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
