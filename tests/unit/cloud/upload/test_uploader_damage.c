/* The uploader and a damaged bucket: lost ranges, the audit and the scrub. Odd loops compress. */
#include <unistd.h>

#include "cloud/backend/block_wrapper.h"
#include "cloud/manifest/timeline.h"
#include "cloud/upload/evict_pass.h"
#include "cloud/upload/plan/eviction.h"
#include "cloud/upload/uploader.h"
#include "cloud/upload/uploader_audit.h"
#include "cloud/upload/usage.h"
#include "tests/lib/wait.h"
#include "tests/unit/cloud/upload/upload_driver.h"

constexpr int LENGTH = 6 * BLOCK + 150; /* six blocks and two deltas */

static struct source_model source;
static struct source_model_segment *const segment = &source.segments[0];
static struct block_store *remote;
static struct uploader *uploader;
static struct uploader_options options;
static struct uuid uuid;

static void start(void)
{
	struct reterr err = {};
	int r = uploader_start(&source.source, remote, &options, &err, &uploader);
	ck_assert_msg(r == 0, "%s", err.text);
}

static void stop(void)
{
	uploader_free(uploader);
	uploader = nullptr;
}

static void flush(void)
{
	struct reterr err = {};
	int r = uploader_flush(uploader, UINT64_MAX, nullptr, &err);
	ck_assert_msg(r == 0, "%s", err.text);
}

static struct manifest_chain read_chain(void)
{
	struct manifest_chain chain;
	struct reterr err = {};
	int r = manifest_chain_read(remote, &err, &chain);
	ck_assert_msg(r == 0, "%s", err.text);
	return chain;
}

static uint64_t listed_as_lost(void)
{
	CLEANUP(manifest_chain_done) struct manifest_chain chain = read_chain();
	return segment_ranges_bytes(&chain.newest.lost);
}

static atomic_bool blocks_refused;
static atomic_uint listings;

/* No object with zeros for lost bytes may precede the manifest that lists them. */
static int watch_puts(struct block_wrapper *wrapper, struct block_call *call, struct reterr *err)
{
	static const uint8_t zeros[16];
	struct block_key key;

	listings += call->method == BLOCK_LIST;
	if (call->method == BLOCK_PUT && blocks_refused && strstr(call->key, "wal/"))
		return reterr_set(err, -EACCES, "refused");
	if (call->method == BLOCK_PUT && block_key_parse(call->key, &key) == 0 &&
	    key.kind != BLOCK_KEY_ROOT && memmem(call->source, call->size, zeros, sizeof(zeros)))
		ck_assert_uint_gt(listed_as_lost(), 0);
	return block_wrapper_pass(wrapper, call, err);
}

/* Leaves the uploader running, after manifest 3. */
static void upload_first(int loop)
{
	static const struct block_wrapper_ops ops = {.around = watch_puts};
	const struct cloud_options cloud = {.codec.compress = loop % 2};

	ck_assert_int_eq(cloud_open("mem:", &cloud, nullptr, &remote), 0);
	struct block_wrapper *watch = block_wrapper_new(sizeof(*watch), &ops, remote);
	ck_assert_ptr_nonnull(watch);
	remote = &watch->base;
	source_model_append(&source, 1, LENGTH - 50);
	start();
	flush();
	source_model_append(&source, 1, 50);
	flush();
}

static void setup(void)
{
	source_model_init(&source, 2 * BLOCK);
	uuid = source_model_uuid(1);
	(void)source_model_add(&source, &uuid, 1, false);
	options = (struct uploader_options){.block_size = BLOCK,
					    .policy.interval_ms = 3600000,
					    .store = source_model_uuid(9),
					    .host = "here",
					    .transfers = 2,
					    .audit = true};
}

static void teardown(void)
{
	stop();
	block_store_free(remote);
	source_model_done(&source);
}

static char key_text[BLOCK_KEY_MAX + 1];

static const char *block(uint64_t index)
{
	return block_key_of_block(&uuid, index * BLOCK, key_text);
}

static const char *first_delta(void)
{
	const struct block_key key = {
		.kind = BLOCK_KEY_DELTA, .segment = uuid, .position = 6 * BLOCK, .to = 100};
	return block_key_format(&key, key_text);
}

static const char *manifest(uint64_t n)
{
	return block_key_of_manifest(n, key_text);
}

enum fault { MISSING, SHORT, FLIPPED };

static void damage(const char *key, enum fault fault)
{
	static uint8_t bytes[2 * BLOCK];
	struct block_store *stored = upload_usage_stored(remote);
	struct block_head head;

	ck_assert_int_eq(block_store_get(stored, key, bytes, sizeof(bytes), &head, nullptr), 0);
	ck_assert_int_eq(block_store_delete(stored, key, nullptr), 0);
	bytes[head.size / 2] ^= 1;
	if (fault != MISSING)
		ck_assert_int_eq(block_store_put(stored, key, bytes,
						 head.size / (fault == SHORT ? 2 : 1),
						 BLOCK_NO_FRAME, nullptr),
				 0);
}

static void note_gone(void *arg, const struct segment_range *range)
{
	ck_assert_int_eq(segment_ranges_add(arg, range), 0);
}

static uint64_t count_problems(struct segment_ranges *gone)
{
	const struct cloud_check_options check = {
		.deep = true, .owner = &options.store, .gone = note_gone, .arg = gone};
	struct cloud_check_result result;

	ck_assert_int_eq(cloud_check(&source.source, remote, BLOCK, &check, &result, nullptr), 0);
	return result.problems;
}

/* Stops the uploader. */
static void check_whole(void)
{
	CLEANUP(segment_ranges_done) struct segment_ranges gone = {};
	struct restore_point point;
	struct reterr err = {};

	flush();
	ck_assert_uint_eq(uploader_audit_status(uploader).unrepaired, 0);
	stop();
	ck_assert_uint_eq(count_problems(&gone), 0);
	int r = restore_point_find(remote, true, &err, &point);
	ck_assert_msg(r == 0, "%s", err.text);
	ck_assert_uint_eq(point.segment_count, source.count);
	restore_point_done(&point);
}

static void lose_journal(void)
{
	while (source.journal_count > 0)
		free(source.journal[--source.journal_count].data);
}

/* ---- Lost ranges ---- */

START_TEST(old_bytes_or_no_object_in_a_lost_range_stop_nothing)
{
	static uint8_t bytes[BLOCK];

	upload_first(_i);
	stop();
	/* The last session has uploaded a block that its journal lacks. */
	source_model_append(&source, 1, 2 * BLOCK);
	source_model_bytes(&source, 1, bytes, BLOCK, 6 * BLOCK);
	ck_assert_int_eq(block_store_put(remote, block(6), bytes, BLOCK, BLOCK_NO_FRAME, nullptr),
			 0);
	segment->lost_from = 2 * BLOCK + 10;
	segment->lost_to = 6 * BLOCK + 120;
	damage(block(3), MISSING);
	damage(block(4), SHORT);
	if (_i >= 2)
		lose_journal();
	ck_assert_int_eq(cloud_chain_lacks_lost(&source.source, remote, &options.store, nullptr),
			 1);
	options.disk_max = 1;
	start();
	flush();
	while (source.evictions < 4)
		poll_pause();
	ck_assert_uint_eq(uploader_audit_status(uploader).problems, 0);
	check_whole();
	ck_assert_uint_eq(listed_as_lost(), 4 * BLOCK + 110);
}
END_TEST

START_TEST(a_range_is_listed_before_its_zeros_and_until_their_deletion)
{
	const struct uuid other = source_model_uuid(2);

	upload_first(0);
	const uint32_t number = source_model_add(&source, &other, 2, false);
	(void)pthread_mutex_lock(&source.lock);
	source.segments[1].lost_to = 1000;
	(void)pthread_mutex_unlock(&source.lock);
	source_model_append(&source, number, 2 * BLOCK);
	check_whole();

	source.segments[1].removed = true;
	for (unsigned session = 0; session < 3; session++) {
		if (session == 2)
			lose_journal();
		source_model_append(&source, 1, 1);
		start();
		flush();
		stop();
		ck_assert_uint_eq(listed_as_lost(), 1000);
	}
	options.policy.keep_ms = 1;
	start();
	while (listed_as_lost() > 0) {
		source_model_append(&source, 1, 1);
		flush();
	}
	struct block_head head;
	ck_assert_int_eq(
		block_store_head(remote, block_key_of_block(&other, 0, key_text), &head, nullptr),
		-ENOENT);
}
END_TEST

/* ---- The audit ---- */

START_TEST(a_start_repairs_any_missing_or_short_object)
{
	const enum fault fault = _i < 2 ? MISSING : SHORT;

	upload_first(_i);
	stop();
	for (unsigned i = 0; i < 4; i++) {
		damage(i == 0 ? manifest(2) : i == 1 ? first_delta() : block(5 * (i - 2)), fault);
		if (i == 3)
			lose_journal();
		start();
		flush();
		ck_assert_uint_eq(uploader_audit_status(uploader).problems, 1);
		check_whole();
	}
}
END_TEST

/* A follower compares objects with its local bytes. */
static void allow_local_reads(void)
{
	static struct segment_source_ops ops;

	ops = *source.source.ops;
	ops.read_local = ops.read;
	source.source.ops = &ops;
}

static size_t evict_as(enum evict_role role)
{
	static const atomic_bool stopping;
	static struct upload_eviction eviction;
	struct evict_pass pass = {.source = &source.source,
				  .store = remote,
				  .block_size = BLOCK,
				  .role = role,
				  .stopping = &stopping,
				  .uploader = uploader,
				  .holds = uploader_holds,
				  .note_gaps = uploader_note_gaps};

	eviction.part_count = source.source.ops->parts(&source.source, eviction.parts, 1);
	ck_assert_uint_eq(eviction.part_count, 1);
	if (role == EVICT_OWNER) {
		mutex_lock(&uploader->lock);
		upload_eviction_listed(&eviction, &uploader->plan.table, false, 0);
		mutex_unlock(&uploader->lock);
	}
	ck_assert_int_eq(evict_pass_run(&pass, eviction.parts, eviction.part_count), 0);
	return pass.evicted;
}

START_TEST(what_the_audit_has_found_missing_is_not_evicted)
{
	allow_local_reads();
	upload_first(0);
	stop();
	/* A follower has no audit, and relies on the listing of the part itself. */
	damage(block(_i == EVICT_FOLLOWER ? 0 : 5), MISSING);
	blocks_refused = true;
	start();
	while (uploader_audit_status(uploader).problems == 0)
		poll_pause();
	ck_assert_uint_eq(evict_as((enum evict_role)_i), 0);
	stop();
	blocks_refused = false;
	start();
	flush();
	ck_assert_uint_eq(evict_as((enum evict_role)_i), 1);
}
END_TEST

START_TEST(a_follower_lists_few_of_the_parts_that_await_their_upload)
{
	constexpr int PARTS = 24;
	static const atomic_bool stopping;
	struct source_part parts[PARTS];

	allow_local_reads();
	upload_first(0);
	stop();
	source_model_append(&source, 1, 2 * PARTS * BLOCK);
	ck_assert_uint_eq(source.source.ops->parts(&source.source, parts, PARTS), PARTS);
	parts[PARTS - 1] = parts[0]; /* the only uploaded candidate comes last */
	struct evict_pass pass = {.source = &source.source,
				  .store = remote,
				  .block_size = BLOCK,
				  .role = EVICT_FOLLOWER,
				  .stopping = &stopping};
	for (unsigned i = 0; i < 4; i++) {
		listings = 0;
		ck_assert_int_eq(evict_pass_run(&pass, parts + 4, PARTS - 4), 0);
		ck_assert_uint_le(listings, 8);
	}
	ck_assert_uint_eq(pass.evicted, 1);
}
END_TEST

START_TEST(a_repaired_segment_is_evicted_again)
{
	upload_first(0);
	stop();
	damage(block(1), SHORT);
	options.disk_max = 1;
	start();
	while (source.evictions < 3)
		poll_pause();
	check_bytes(remote, &source, &uuid, LENGTH);
}
END_TEST

/* The audit finds no gap here, but eviction relies only on blocks. */
START_TEST(a_block_returns_before_eviction_although_a_delta_has_its_bytes)
{
	static uint8_t bytes[BLOCK];
	struct block_head head;

	upload_first(0);
	stop();
	const struct block_key delta = {BLOCK_KEY_DELTA, uuid, BLOCK, 0, BLOCK};
	source_model_bytes(&source, 1, bytes, BLOCK, BLOCK);
	ck_assert_int_eq(block_store_put(remote, block_key_format(&delta, key_text), bytes, BLOCK,
					 BLOCK_NO_FRAME, nullptr),
			 0);
	damage(block(1), MISSING);
	options.disk_max = 1;
	options.claim = true; /* an idle session evicts nothing */
	start();
	while (source.evictions < 3)
		poll_pause();
	ck_assert_int_eq(block_store_head(remote, block(1), &head, nullptr), 0);
}
END_TEST

static _Atomic uint64_t skipped_ms;

/* It must also run by itself, or the pause between two scans would never end. */
static uint64_t skipping_now_ms(const struct clock *)
{
	return clock_system()->now_ms(clock_system()) + skipped_ms;
}

static uint64_t skipped_ns(const struct clock *)
{
	return skipped_ms * 1000000;
}

START_TEST(an_idle_uploader_audits_daily)
{
	static const struct clock clock = {.now_ms = skipping_now_ms, .wall_ns = skipped_ns};
	struct block_head head;

	options.clock = &clock;
	upload_first(0);
	for (unsigned day = 0; day < 2; day++) {
		damage(block(day), MISSING);
		skipped_ms += UPLOAD_AUDIT_MS;
		while (block_store_head(remote, block(day), &head, nullptr) < 0)
			poll_pause();
		ck_assert_uint_eq(uploader_audit_status(uploader).ended_ns, skipped_ns(&clock));
	}
}
END_TEST

START_TEST(audits_beside_uploads_find_nothing)
{
	upload_first(_i);
	for (unsigned i = 0; i < 40; i++) {
		if (i < 38)
			source_model_append(&source, 1, BLOCK / 3);
		if (i == 38)
			source_model_finish(&source, 1);
		uploader_audit(uploader);
		flush();
		ck_assert_uint_eq(uploader_audit_status(uploader).problems, 0);
	}
}
END_TEST

START_TEST(a_corrupt_newest_manifest_is_replaced)
{
	upload_first(_i);
	damage(manifest(3), SHORT);
	check_whole();
}
END_TEST

START_TEST(a_deposed_owner_repairs_nothing)
{
	const struct timeline_writer successor = {.store = source_model_uuid(10), .host = "there"};
	struct uploader_status status;
	struct block_head head;

	upload_first(0);
	CLEANUP(manifest_chain_done) struct manifest_chain chain = read_chain();
	ck_assert_int_eq(timeline_claim(remote, &chain.newest, &chain.hash, &successor, nullptr),
			 0);
	damage(block(1), MISSING);
	if (_i == 1)
		damage(manifest(3), SHORT);
	uploader_audit(uploader);
	do {
		poll_pause();
		uploader_status(uploader, &status);
	} while (status.state != UPLOADER_FENCED);
	ck_assert_int_eq(block_store_head(remote, block(1), &head, nullptr), -ENOENT);
	ck_assert_int_eq(block_store_head(remote, manifest(5), &head, nullptr), -ENOENT);
}
END_TEST

START_TEST(bytes_without_a_copy_are_reported_until_they_are_lost)
{
	CLEANUP(segment_ranges_done) struct segment_ranges gone = {};

	upload_first(_i);
	stop();
	segment->evicted = 777;
	segment->uncached = true;
	damage(block(0), _i < 2 ? MISSING : SHORT);
	damage(block(4), MISSING);
	start();
	ck_assert_int_eq(uploader_flush(uploader, UINT64_MAX, nullptr, nullptr), -EROFS);
	ck_assert_uint_eq(uploader_audit_status(uploader).unrepaired, 1);
	ck_assert_uint_eq(source.bytes_missing, BLOCK);
	stop();
	struct block_head head;
	ck_assert_int_eq(block_store_head(remote, block(4), &head, nullptr), 0);
	ck_assert_int_eq(block_store_head(remote, block(0), &head, nullptr), _i < 2 ? -ENOENT : 0);
	ck_assert_uint_gt(count_problems(&gone), 0);
	ck_assert(gone.count == 1 && gone.items[0].from == 0 && gone.items[0].to == 777);

	segment->lost_to = 777;
	start();
	check_whole();
}
END_TEST

static uint64_t all_bytes(struct remote_keeper *, const struct uuid *)
{
	return UINT64_MAX;
}

static uint64_t all_roots(struct remote_keeper *majority)
{
	return all_bytes(majority, nullptr);
}

START_TEST(a_new_leader_restarts_a_broken_chain)
{
	static const struct remote_keeper_ops ops = {.safe_length = all_bytes,
						     .safe_root = all_roots};
	static struct remote_keeper majority = {&ops};
	const struct uuid other = source_model_uuid(2);

	options.member = (struct uploader_member){
		.cluster = source_model_uuid(7), .term = 1, .alone = true, .majority = &majority};
	source_model_append(&source, source_model_add(&source, &other, 2, false), BLOCK + 5);
	upload_first(0);
	stop();
	damage(manifest(2), MISSING); /* the only one that lists OTHER */
	if (_i == 1)
		damage(manifest(1), MISSING);
	damage(block(1), SHORT);
	lose_journal();
	options.store = source_model_uuid(10);
	options.member.term = 2;
	start();
	check_whole();
	/* The claim does not pass for a whole state. */
	struct manifest_chain chain;
	ck_assert_int_eq(manifest_chain_read_at(remote, 4, nullptr, &chain), -EBADMSG);
}
END_TEST

static bool has_object(const char *key)
{
	struct block_head head;
	return block_store_head(remote, key, &head, nullptr) == 0;
}

/* Adds segments that end in a delta, and an orphan that sorts first and exhausts a bounded listing. */
static struct uuid make_large(void)
{
	const struct uuid orphan = {{[6] = 0x40, [8] = 0x80}};

	for (uint64_t i = 100; i < 160; i++) {
		const struct uuid more = source_model_uuid(i);
		source_model_append(&source, source_model_add(&source, &more, i, false), BLOCK + 5);
	}
	flush();
	stop();
	for (uint64_t i = 0; i <= COVERAGE_SMALL_MAX; i++)
		ck_assert_int_eq(block_store_put(upload_usage_stored(remote),
						 block_key_of_block(&orphan, i * BLOCK, key_text),
						 "x", 1, BLOCK_NO_FRAME, nullptr),
				 0);
	return orphan;
}

static void await_gone(const struct uuid *orphan)
{
	for (bool gone = false; !gone;) {
		flush();
		CLEANUP(manifest_chain_done) struct manifest_chain chain = read_chain();
		gone = manifest_chain_is_gone(&chain, orphan);
	}
}

START_TEST(a_new_leader_of_a_large_remote_repairs_and_sweeps_later)
{
	static const struct remote_keeper_ops ops = {.safe_length = all_bytes,
						     .safe_root = all_roots};
	static struct remote_keeper majority = {&ops};
	struct block_store_status before, after;

	options.member = (struct uploader_member){
		.cluster = source_model_uuid(7), .term = 1, .alone = true, .majority = &majority};
	upload_first(_i);
	const struct uuid orphan = make_large();
	damage(block(1), MISSING);
	source_model_append(&source, 30, BLOCK);
	lose_journal();
	options.store = source_model_uuid(10);
	options.member.term = 2;
	block_store_status(remote, &before);
	start();
	await_gone(&orphan);
	flush();
	ck_assert(has_object(block(1)));
	block_store_status(remote, &after);
	ck_assert_uint_le(after.requests[BLOCK_REQUEST_PUT] - before.requests[BLOCK_REQUEST_PUT],
			  10);
	CLEANUP(restore_point_done) struct restore_point point = {};
	ck_assert_int_eq(restore_point_find(remote, true, nullptr, &point), 0);
}
END_TEST

static void take_over_as(uint64_t store)
{
	stop();
	lose_journal();
	for (unsigned i = 0; i < source.count; i++)
		source.segments[i].info.inherited = true;
	options.store = source_model_uuid(store);
	options.take_over = true;
	start();
}

/* The second successor takes the ended segments to end in blocks, until its sweep. */
START_TEST(a_sweep_keeps_the_deltas_that_a_segment_ends_in)
{
	upload_first(_i);
	const struct uuid orphan = make_large();
	options.audit = false;
	take_over_as(10);
	flush();
	stop();
	struct block_key stale = {.kind = BLOCK_KEY_DELTA, .to = 1};
	for (unsigned i = 0; i < source.count; i++) {
		stale.segment = source.segments[i].info.uuid;
		ck_assert_int_eq(block_store_put(remote, block_key_format(&stale, key_text), "x", 1,
						 BLOCK_NO_FRAME, nullptr),
				 0);
	}
	options.audit = true;
	take_over_as(11);
	await_gone(&orphan);
	unsigned rewritten = 0;
	for (unsigned i = 1; i < source.count; i++) {
		uint64_t offset = BLOCK;
		stale.segment = source.segments[i].info.uuid;
		while (has_object(block_key_format(&stale, key_text)))
			poll_pause();
		rewritten += has_object(block_key_of_block(&stale.segment, BLOCK, key_text));
		ck_assert_int_eq(uploader_scrub(uploader, &stale.segment, &offset, nullptr), 0);
	}
	ck_assert_uint_lt(rewritten, source.count / 2);
	CLEANUP(restore_point_done) struct restore_point point = {};
	ck_assert_int_eq(restore_point_find(remote, true, nullptr, &point), 0);
}
END_TEST

START_TEST(a_scrub_before_the_sweep_accepts_deltas_for_a_last_block)
{
	upload_first(0);
	(void)make_large();
	options.audit = false;
	take_over_as(10);
	flush();
	stop();
	take_over_as(11);
	flush();
	for (unsigned i = 1; i < source.count; i++) {
		uint64_t offset = BLOCK;
		ck_assert_int_eq(
			uploader_scrub(uploader, &source.segments[i].info.uuid, &offset, nullptr),
			0);
	}
}
END_TEST

START_TEST(a_scrub_replaces_corrupt_objects)
{
	int found = 0;

	upload_first(_i);
	damage(block(2), FLIPPED);
	damage(first_delta(), FLIPPED);
	for (uint64_t offset = 0; offset != UINT64_MAX;)
		found += uploader_scrub(uploader, &uuid, &offset, nullptr);
	ck_assert_int_eq(found, 2);
	check_whole();
}
END_TEST

/* As after a repair that had neither checksums nor the bucket. */
START_TEST(changed_local_bytes_replace_no_object)
{
	const struct cloud_check_options check = {
		.deep = true, .repair = true, .owner = &options.store};
	struct cloud_check_result result;
	uint64_t offset = 5 * BLOCK;

	upload_first(_i);
	stop();
	segment->fork_at = offset + 8;
	segment->fork_salt = 77;
	ck_assert_int_eq(cloud_check(&source.source, remote, BLOCK, &check, &result, nullptr), 0);
	ck_assert_uint_gt(result.problems, 0);
	ck_assert_uint_eq(result.fixed, 0);
	start();
	flush();
	ck_assert_int_eq(uploader_scrub(uploader, &uuid, &offset, nullptr), 1);
	while (uploader_audit_status(uploader).unrepaired > 0 &&
	       !strstr(uploader_audit_status(uploader).why.text, "it is kept"))
		poll_pause();
	stop();
	segment->fork_salt = segment->salt;
	check_bytes(remote, &source, &uuid, LENGTH);
}
END_TEST

/* By _i, the segment has a lost range and so no checksum, or its last part is evicted. */
START_TEST(changed_local_bytes_are_found_in_an_incomplete_segment)
{
	struct reterr err = {};

	if (_i == 0)
		segment->lost_to = 10;
	upload_first(0);
	stop();
	segment->fork_at = 6 * BLOCK + 8;
	segment->fork_salt = 77;
	segment->evicted = _i == 1 ? LENGTH : 0;
	source_model_append(&source, 1, BLOCK);
	start();
	ck_assert_int_lt(uploader_flush(uploader, UINT64_MAX, nullptr, &err), 0);
	ck_assert_msg(strstr(err.text, "the local data contradicts"), "%s", err.text);
	stop();
	segment->fork_salt = segment->salt;
	start();
	flush();
}
END_TEST

/* By _i, the next upload would be a delta, a carried delta, a full block, or the last block. */
START_TEST(changed_local_bytes_supersede_no_object)
{
	struct reterr err = {};

	upload_first(0);
	stop();
	segment->fork_at = 6 * BLOCK + 8;
	segment->fork_salt = 77;
	options.policy.synchronous = _i == 1;
	if (_i == 3)
		segment->info.final = true;
	else
		source_model_append(&source, 1, _i == 2 ? BLOCK : 10);
	start();
	ck_assert_int_lt(uploader_flush(uploader, UINT64_MAX, nullptr, &err), 0);
	ck_assert_msg(strstr(err.text, "contradicts the manifest's checksum"), "%s", err.text);
	stop();
	segment->fork_salt = segment->salt;
	check_bytes(remote, &source, &uuid, LENGTH);
	start();
	flush();
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("uploader damage");
	TCase *tcase = tcase_create("uploader damage");
	tcase_set_timeout(tcase, 60);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_loop_test(tcase, old_bytes_or_no_object_in_a_lost_range_stop_nothing, 0, 4);
	tcase_add_test(tcase, a_range_is_listed_before_its_zeros_and_until_their_deletion);
	tcase_add_loop_test(tcase, a_start_repairs_any_missing_or_short_object, 0, 4);
	tcase_add_loop_test(tcase, what_the_audit_has_found_missing_is_not_evicted, EVICT_OWNER,
			    EVICT_FOLLOWER + 1);
	tcase_add_test(tcase, a_follower_lists_few_of_the_parts_that_await_their_upload);
	tcase_add_test(tcase, a_repaired_segment_is_evicted_again);
	tcase_add_test(tcase, a_block_returns_before_eviction_although_a_delta_has_its_bytes);
	tcase_add_test(tcase, an_idle_uploader_audits_daily);
	tcase_add_loop_test(tcase, audits_beside_uploads_find_nothing, 0, 2);
	tcase_add_loop_test(tcase, a_corrupt_newest_manifest_is_replaced, 0, 2);
	tcase_add_loop_test(tcase, a_deposed_owner_repairs_nothing, 0, 2);
	tcase_add_loop_test(tcase, bytes_without_a_copy_are_reported_until_they_are_lost, 0, 4);
	tcase_add_loop_test(tcase, a_new_leader_restarts_a_broken_chain, 0, 2);
	tcase_add_loop_test(tcase, a_new_leader_of_a_large_remote_repairs_and_sweeps_later, 0, 2);
	tcase_add_loop_test(tcase, a_sweep_keeps_the_deltas_that_a_segment_ends_in, 0, 2);
	tcase_add_test(tcase, a_scrub_before_the_sweep_accepts_deltas_for_a_last_block);
	tcase_add_loop_test(tcase, a_scrub_replaces_corrupt_objects, 0, 2);
	tcase_add_loop_test(tcase, changed_local_bytes_replace_no_object, 0, 2);
	tcase_add_loop_test(tcase, changed_local_bytes_supersede_no_object, 0, 4);
	tcase_add_loop_test(tcase, changed_local_bytes_are_found_in_an_incomplete_segment, 0, 2);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
