/* The upload journal as evidence of local loss: segments that are shorter on disk than in the bucket. */
#include <unistd.h>

#include "tests/lib/wait.h"
#include "tests/unit/cloud/upload/upload_driver.h"

static struct source_model source;
static struct block_store *remote;
static struct uploader *uploader;
static uint32_t log_number, foreign_number;
static struct uuid store, log_uuid, foreign_uuid;
static uint64_t disk_max;

static void setup(void)
{
	disk_max = 0;
	source_model_init(&source, 2 * BLOCK);
	ck_assert_int_eq(block_store_memory_new((uint64_t)1 << 30, &remote), 0);
	store = source_model_uuid(9);
	log_uuid = source_model_uuid(1);
	foreign_uuid = source_model_uuid(2);
	log_number = source_model_add(&source, &log_uuid, 1, false);
	foreign_number = source_model_add(&source, &foreign_uuid, 2, true);
}

static void start(void)
{
	const struct uploader_options options = {.block_size = BLOCK,
						 .policy.interval_ms = 10,
						 .store = store,
						 .host = "here",
						 .disk_max = disk_max};
	struct reterr err = {};
	int r = uploader_start(&source.source, remote, &options, &err, &uploader);
	ck_assert_msg(r == 0, "%s", err.text);
}

static void stop(void)
{
	uploader_free(uploader);
	uploader = nullptr;
}

static void teardown(void)
{
	if (uploader)
		stop();
	block_store_free(remote);
	source_model_done(&source);
}

static void flush(void)
{
	struct reterr err = {};
	int r = uploader_flush(uploader, 100000, nullptr, &err);
	ck_assert_msg(r == 0, "%s", err.text);
}

static struct uploader_status wait_state(enum uploader_state state)
{
	struct uploader_status status;
	for (unsigned i = 0; i < 100000; i++) {
		uploader_status(uploader, &status);
		if (status.state == state)
			return status;
		poll_pause();
	}
	ck_abort_msg("state %d: %s", (int)status.state, status.error.text);
	return status;
}

/* Writes the record with which the fsck of earlier versions discarded the segment's lost tail. */
static int give_up(const struct uuid *uuid)
{
	CLEANUP(upload_plan_done) struct upload_plan plan = {};
	CLEANUP(buf_done) struct buf record = {};
	struct source_segment seen = {};
	struct upload_segment *s;

	(void)source.source.ops->find(&source.source, uuid, &seen);
	ck_assert_int_eq(upload_open_journal(&source.source, &store, BLOCK, &plan, true, nullptr),
			 0);
	ck_assert_int_eq(upload_table_add(&plan.table, uuid, &s), 0);
	s->lost = true;
	s->lost_at = seen.durable;
	s->created_ns = seen.created_ns;
	ck_assert_int_eq(upload_record_begin(&record), 0);
	ck_assert_int_eq(upload_record_segment(&record, s), 0);
	ck_assert_int_eq(upload_record_end(&record), 0);
	return source.source.ops->journal_append(&source.source, record.data, record.size, nullptr);
}

/* ---- What the witness says ---- */

struct told {
	unsigned count;
	struct uuid uuids[8];
	uint64_t lengths[8];
};

static int tell(void *arg, const struct upload_witnessed *segment)
{
	struct told *told = arg;
	ck_assert_uint_lt(told->count, 8);
	told->uuids[told->count] = segment->uuid;
	told->lengths[told->count++] = segment->length;
	return 0;
}

static struct told ask(void)
{
	struct told told = {};
	struct reterr err = {};
	uint64_t writes = source.journal_writes;
	int r = upload_witness(&source.source, &store, BLOCK, tell, &told, nullptr, &err);
	ck_assert_msg(r == 0, "%s", err.text);
	ck_assert_uint_eq(source.journal_writes, writes);
	return told;
}

/* The length reported for the segment; 0 if none was. */
static uint64_t told_of(const struct uuid *uuid)
{
	struct told told = ask();
	uint64_t length = 0;
	for (unsigned i = 0; i < told.count; i++)
		if (uuid_equal(&told.uuids[i], uuid) && told.lengths[i] > length)
			length = told.lengths[i];
	return length;
}

START_TEST(the_journal_records_completed_puts)
{
	ck_assert_uint_eq(ask().count, 0);
	source_model_append(&source, log_number, 3 * BLOCK + 100);
	source_model_append(&source, foreign_number, 40045);
	source_model_publish(&source, log_number);
	source_model_publish(&source, foreign_number);
	start();
	flush();
	stop();
	struct told told = {};
	struct source_root root;
	ck_assert_int_eq(upload_witness(&source.source, &store, BLOCK, tell, &told, &root, nullptr),
			 0);
	ck_assert_uint_eq(root.seq, 2);
	ck_assert(uuid_equal(&root.segment, &foreign_uuid));
	ck_assert_uint_eq(told_of(&log_uuid), 3 * BLOCK + 100);
	ck_assert_uint_eq(told_of(&foreign_uuid), 40045);

	/* A discarded tail is not reported, however often it is queried. */
	ck_assert_int_eq(give_up(&foreign_uuid), 0);
	ck_assert_uint_eq(told_of(&foreign_uuid), 0);
	ck_assert_uint_eq(told_of(&log_uuid), 3 * BLOCK + 100);
}
END_TEST

/* A delta that may be there, of which the remote has not said yes. */
START_TEST(the_journal_records_intended_puts)
{
	source_model_append(&source, foreign_number, 1000);
	start();
	flush();
	stop();
	struct upload_segment segment = {.uuid = foreign_uuid,
					 .tail_to = 1000,
					 .listed = 1000,
					 .listed_n = 2,
					 .intent_from = 1000,
					 .intent_to = 1500,
					 .trash = UPLOAD_NONE,
					 .trash_sent = UPLOAD_NONE};
	struct buf record = {.data = nullptr};
	ck_assert_int_eq(upload_record_begin(&record), 0);
	ck_assert_int_eq(upload_record_segment(&record, &segment), 0);
	ck_assert_int_eq(upload_record_end(&record), 0);
	ck_assert_int_eq(source.source.ops->journal_append(&source.source, record.data, record.size,
							   nullptr),
			 0);
	buf_done(&record);
	ck_assert_uint_eq(told_of(&foreign_uuid), 1500);
}
END_TEST

START_TEST(a_corrupt_or_foreign_journal_proves_nothing)
{
	struct told told = {};
	struct reterr err = {};
	source_model_append(&source, log_number, 100);
	start();
	flush();
	stop();
	/* Another store's: nothing of it was ever here. */
	const struct uuid other = source_model_uuid(10);
	ck_assert_int_eq(upload_witness(&source.source, &other, BLOCK, tell, &told, nullptr, &err),
			 0);
	ck_assert_uint_eq(told.count, 0);
	source.journal[0].data[20] ^= 1;
	ck_assert_int_eq(upload_witness(&source.source, &store, BLOCK, tell, &told, nullptr, &err),
			 -EBADMSG);
	ck_assert_uint_eq(told.count, 0);
}
END_TEST

/* ---- What the uploader does without one ---- */

static int count_key(void *arg, const char *, uint64_t)
{
	unsigned *count = arg;
	++*count;
	return 0;
}

static unsigned objects_of(const struct uuid *uuid)
{
	char text[UUID_TEXT_LENGTH + 1], prefix[64];
	unsigned count = 0;
	(void)snprintf(prefix, sizeof(prefix), "wal/%s/", uuid_format(uuid, text));
	ck_assert_int_eq(block_store_list(remote, prefix, "", count_key, &count, nullptr), 0);
	return count;
}

static struct source_model_segment *model_of(uint32_t number)
{
	for (unsigned i = 0; i < source.count; i++)
		if (source.segments[i].info.number == number)
			return &source.segments[i];
	ck_abort_msg("no segment %u", number);
	return nullptr;
}

static void remove_segment(uint32_t number)
{
	(void)pthread_mutex_lock(&source.lock);
	model_of(number)->removed = true;
	(void)pthread_mutex_unlock(&source.lock);
}

/* The disk loses all bytes from LENGTH on; later appends write different bytes there. */
static void lose(uint32_t number, uint64_t length)
{
	struct source_model_segment *segment = model_of(number);
	segment->info.durable = length;
	segment->fork_at = length - length % 8;
	segment->fork_salt = 77;
}

static void wait_safe(const struct uuid *uuid, uint64_t length)
{
	struct remote_keeper *keeper = uploader_keeper(uploader);
	while (keeper->ops->safe_length(keeper, uuid) != length)
		poll_pause();
}

static void check_lost(const struct uuid *uuid, const char *at)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct uploader_status status = wait_state(UPLOADER_FAILED);
	ck_assert_ptr_nonnull(strstr(status.error.text, uuid_format(uuid, text)));
	ck_assert_msg(strstr(status.error.text, at), "%s", status.error.text);
	ck_assert(!status.held_up); /* other segments are still uploaded, and parts are evicted */
}

START_TEST(nothing_is_uploaded_past_a_local_loss)
{
	source_model_append(&source, foreign_number, 40045);
	source_model_append(&source, log_number, 100);
	start();
	flush();
	stop();
	unsigned objects = objects_of(&foreign_uuid);
	lose(foreign_number, 32036);
	start();
	check_lost(&foreign_uuid, "32036");
	/* It grows beyond what is there; the other one is uploaded all the same. */
	source_model_append(&source, foreign_number, 3 * BLOCK);
	source_model_append(&source, log_number, 5000);
	wait_safe(&log_uuid, 5100);
	wait_safe(&foreign_uuid, 32036);
	ck_assert_uint_eq(objects_of(&foreign_uuid), objects);
	ck_assert_int_eq(uploader_flush(uploader, 100000, nullptr, nullptr), -EROFS);
	stop();

	/* Now that it is longer here than there, only the journal knows. */
	ck_assert_uint_eq(told_of(&foreign_uuid), 0);
	start();
	check_lost(&foreign_uuid, "32036");
	source_model_append(&source, log_number, 5000);
	wait_safe(&log_uuid, 10100);
	wait_safe(&foreign_uuid, 32036);
	ck_assert_uint_eq(objects_of(&foreign_uuid), objects);

	/*
	 * Nor is a root uploaded, which may depend on the segment; a waiting caller gets the
	 * reason.
	 */
	source_model_publish(&source, log_number);
	struct reterr err = {};
	ck_assert_int_eq(uploader_flush(uploader, 100000, nullptr, &err), -EROFS);
	ck_assert_msg(strstr(err.text, "lost its data"), "%s", err.text);
	struct uploader_status status;
	uploader_status(uploader, &status);
	ck_assert_uint_eq(status.root_seq, 0);

	/* Once it is removed nothing is in the way any more. */
	remove_segment(foreign_number);
	source_model_append(&source, log_number, 1);
	flush();
	status = wait_state(UPLOADER_IDLE);
	ck_assert_uint_eq(status.root_seq, 1);
}
END_TEST

/* As restored from a backup: whole, with the bytes that follow from SALT. */
static uint32_t copy_in(uint64_t salt, uint64_t size)
{
	uint32_t number = source_model_add(&source, &log_uuid, salt, false);
	source_model_append(&source, number, size);
	source_model_finish(&source, number);
	return number;
}

START_TEST(a_restored_segment_is_compared)
{
	constexpr int SIZE = 3 * BLOCK + 100;
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr err = {};
	source_model_append(&source, log_number, SIZE);
	start();
	flush();
	remove_segment(log_number);
	log_number = copy_in(1, SIZE);
	source_model_publish(&source, log_number);
	flush();
	ck_assert_uint_eq(wait_state(UPLOADER_IDLE).root_seq, 1);
	check_bytes(remote, &source, &log_uuid, SIZE);

	/* Other bytes, fewer and more. */
	const uint64_t sizes[] = {SIZE, BLOCK, 5 * BLOCK};
	unsigned objects = objects_of(&log_uuid);
	for (unsigned i = 0; i < ARRAY_SIZE(sizes); i++) {
		remove_segment(log_number);
		log_number = copy_in(i + 5, sizes[i]);
		ck_assert_int_eq(uploader_flush(uploader, 100000, nullptr, &err), -EROFS);
		ck_assert_ptr_nonnull(strstr(err.text, uuid_format(&log_uuid, text)));
		ck_assert_uint_eq(objects_of(&log_uuid), objects);
	}
	/*
	 * A segment that is not yet verified against the remote stays unverified after a restart.
	 */
	stop();
	start();
	ck_assert_int_eq(uploader_flush(uploader, 100000, nullptr, &err), -EROFS);
	ck_assert_uint_eq(objects_of(&log_uuid), objects);

	remove_segment(log_number);
	source_model_append(&source, foreign_number, 10);
	flush();
	log_number = copy_in(1, SIZE);
	flush();
	wait_state(UPLOADER_IDLE);
}
END_TEST

/* Killed before the journal could know that it came back: the same, and other bytes. */
START_TEST(a_silently_restored_segment_is_compared)
{
	constexpr int SIZE = 4 * BLOCK;
	struct reterr err = {};
	source_model_append(&source, log_number, SIZE);
	source_model_finish(&source, log_number);
	start();
	flush();
	stop();
	remove_segment(log_number);
	log_number = copy_in(_i == 0 ? 1 : 5, _i < 2 ? SIZE : SIZE + BLOCK);
	source_model_append(&source, foreign_number, 10);
	disk_max = 1;
	start();
	int r = uploader_flush(uploader, 100000, nullptr, &err);
	wait_safe(&foreign_uuid, 10);
	if (_i > 0)
		let_time_pass_us(1500000, "parts are looked for once a second");
	while (_i == 0 && source.evictions < 2)
		poll_pause();
	ck_assert_uint_eq(source.evictions, _i == 0 ? 2 : 0);
	ck_assert_int_eq(r, _i == 0 ? 0 : -EROFS);
	ck_assert_msg(_i == 0 || strstr(err.text, "local data differs"), "%s", err.text);
}
END_TEST

/* The same when the journal is lost, too: the remote says what it has. */
START_TEST(remote_only_data_is_not_overwritten)
{
	source_model_append(&source, log_number, 5 * BLOCK);
	source_model_finish(&source, log_number);
	start();
	flush();
	stop();
	unsigned objects = objects_of(&log_uuid);
	lose(log_number, 2 * BLOCK + 10);
	for (size_t i = 0; i < source.journal_count; i++)
		free(source.journal[i].data);
	source.journal_count = 0;
	start();
	char text[UUID_TEXT_LENGTH + 1];
	struct uploader_status status = wait_state(UPLOADER_FENCED);
	ck_assert_ptr_nonnull(strstr(status.error.text, uuid_format(&log_uuid, text)));
	ck_assert_uint_eq(objects_of(&log_uuid), objects);
}
END_TEST

/* As `fsck --repair` leaves it: COUNT records, and one that stands for the others. */
static void cut_journal(size_t count)
{
	ck_assert_uint_lt(count, source.journal_count);
	while (source.journal_count > count)
		free(source.journal[--source.journal_count].data);
	ck_assert_int_eq(source.source.ops->journal_append(&source.source, "", 0, nullptr), 0);
}

START_TEST(a_truncated_journal_keeps_ownership)
{
	source_model_append(&source, foreign_number, 40045);
	start();
	for (unsigned i = 0; i < 5; i++) {
		source_model_append(&source, log_number, BLOCK + 100);
		source_model_publish(&source, log_number);
		flush();
	}
	stop();
	cut_journal(source.journal_count / 3);
	source_model_append(&source, log_number, 10);
	start();
	flush();
	ck_assert_uint_eq(wait_state(UPLOADER_IDLE).root_seq, 5);
	stop();

	/* A loss recorded before the truncation is still known. */
	lose(foreign_number, 32036);
	do { /* until the journal knows it */
		start();
		check_lost(&foreign_uuid, "32036");
		flush();
		stop();
	} while (told_of(&foreign_uuid) != 0);
	unsigned objects = objects_of(&foreign_uuid);
	source_model_append(&source, foreign_number, BLOCK);
	ck_assert_int_eq(source.source.ops->journal_append(&source.source, "x", 1, nullptr), 0);
	cut_journal(source.journal_count - 1);
	start();
	check_lost(&foreign_uuid, "32036");
	source_model_append(&source, log_number, 10);
	wait_safe(&log_uuid, 5 * (BLOCK + 100) + 20);
	ck_assert_uint_eq(objects_of(&foreign_uuid), objects);
}
END_TEST

/*
 * The loss was not recorded before the journal was truncated: the remote reveals it, and only that
 * segment stops.
 */
START_TEST(after_a_cut_of_the_journal_a_loss_stops_one_segment)
{
	source_model_append(&source, foreign_number, 40045);
	source_model_append(&source, log_number, 100);
	start();
	flush();
	stop();
	unsigned objects = objects_of(&foreign_uuid);
	cut_journal(source.journal_count - 1);
	ck_assert_uint_eq(told_of(&foreign_uuid), 40045); /* a repair can bring it back */
	if (_i == 0)
		lose(foreign_number, 32036);
	else { /* as long as before, but with other bytes */
		model_of(foreign_number)->fork_at = 32000;
		model_of(foreign_number)->fork_salt = 77;
	}
	start();
	check_lost(&foreign_uuid, _i == 0 ? "32036" : "local data differs");
	source_model_append(&source, foreign_number, 3 * BLOCK);
	source_model_append(&source, log_number, 5000);
	wait_safe(&log_uuid, 5100);
	ck_assert_uint_eq(objects_of(&foreign_uuid), objects);
	stop();
	start();
	check_lost(&foreign_uuid, _i == 0 ? "32036" : "local data differs");
}
END_TEST

static int remote_of(void *arg, struct reterr *, struct block_store **ret)
{
	unsigned *asked = arg;
	++*asked;
	*ret = remote;
	return 0;
}

static unsigned learn(void)
{
	unsigned asked = 0;
	struct reterr err = {};
	int r = upload_witness_learn(&source.source, &store, BLOCK, remote_of, &asked, &err);
	ck_assert_msg(r == (asked > 0), "%s", err.text);
	return asked;
}

/*
 * The remote's copy of a lost tail can be restored, unless other bytes were appended since or the
 * tail was discarded.
 */
START_TEST(a_truncated_journal_learns_from_the_remote)
{
	source_model_append(&source, log_number, 100);
	start();
	flush();
	stop();
	size_t known = source.journal_count;
	source_model_append(&source, foreign_number, 2 * BLOCK + 40045);
	start();
	flush();
	stop();
	lose(foreign_number, 32000);
	ck_assert_uint_eq(learn(), 0); /* the remote is not queried needlessly */
	cut_journal(known);
	ck_assert_uint_eq(told_of(&foreign_uuid), 0);
	if (_i == 1)
		source_model_append(&source, foreign_number, 1);
	if (_i == 2)
		ck_assert_int_eq(give_up(&foreign_uuid), 0);
	ck_assert_uint_eq(learn(), 1);
	ck_assert_uint_eq(told_of(&foreign_uuid), _i == 0 ? 2 * BLOCK + 40045 : 0);
	ck_assert_uint_eq(told_of(&log_uuid), 100);
	if (_i == 0)
		return;
	/* The store continues without the tail. */
	start();
	check_lost(&foreign_uuid, _i == 1 ? "32001" : "32000");
	source_model_append(&source, log_number, 5000);
	wait_safe(&log_uuid, 5100);
	stop();
	ck_assert_uint_eq(learn(), 0);
}
END_TEST

/* A segment whose tail was discarded is uploaded to a remote that has nothing of it. */
START_TEST(an_empty_remote_gets_a_full_upload)
{
	source_model_append(&source, foreign_number, 40045);
	start();
	flush();
	stop();
	lose(foreign_number, 32036);
	ck_assert_int_eq(give_up(&foreign_uuid), 0);
	block_store_free(remote);
	ck_assert_int_eq(block_store_memory_new((uint64_t)1 << 30, &remote), 0);
	source_model_append(&source, foreign_number, 1);
	start();
	flush();
	wait_state(UPLOADER_IDLE);
	check_bytes(remote, &source, &foreign_uuid, 32037);
}
END_TEST

/* ---- What fsck does with it ---- */

static struct reterr last_finding;
static unsigned fixes;

static void on_found(void *, const struct reterr *finding, bool fixed)
{
	last_finding = *finding;
	fixes += fixed;
}

static void repair_remote(void)
{
	const struct cloud_check_options options = {
		.deep = true, .repair = true, .owner = &store, .found = on_found};
	struct cloud_check_result result;
	struct reterr err = {};
	int r = cloud_check(&source.source, remote, BLOCK, &options, &result, &err);
	ck_assert_msg(r == 0, "%s", err.text);
}

/* The remote has the only copy of what was acknowledged. */
START_TEST(a_repair_keeps_in_the_remote_what_was_lost_locally)
{
	static uint8_t before[BLOCK], after[BLOCK];
	char text[UUID_TEXT_LENGTH + 1], keys[2][BLOCK_KEY_MAX + 1];
	struct block_head head;
	source_model_append(&source, log_number, 3 * BLOCK);
	start();
	flush();
	stop();
	lose(log_number, BLOCK + 100);
	ck_assert_int_eq(give_up(&log_uuid), 0);
	source_model_append(&source, log_number, 3 * BLOCK);
	(void)uuid_format(&log_uuid, text);
	for (unsigned i = 0; i < 2; i++)
		(void)snprintf(keys[i], sizeof(keys[i]), "wal/%s/%020u", text, (i + 1) * BLOCK);
	ck_assert_int_eq(block_store_get(remote, keys[0], before, BLOCK, &head, nullptr), 0);
	repair_remote();
	ck_assert_ptr_nonnull(strstr(last_finding.text, "is left unchanged"));
	ck_assert_int_eq(block_store_get(remote, keys[0], after, BLOCK, &head, nullptr), 0);
	ck_assert(memcmp(before, after, BLOCK) == 0);

	/* Nor does a repair fill a gap in the remote with the bytes that replaced the lost ones. */
	ck_assert_int_eq(block_store_delete(remote, keys[1], nullptr), 0);
	repair_remote();
	ck_assert_int_eq(block_store_head(remote, keys[1], &head, nullptr), -ENOENT);
	ck_assert_uint_eq(fixes, 0);
}
END_TEST

/*
 * A repair does not overwrite the objects of an earlier segment with the same UUID, which the
 * journal does not know.
 */
START_TEST(a_repair_keeps_in_the_remote_what_was_removed_locally)
{
	static uint8_t before[BLOCK], after[BLOCK];
	char text[UUID_TEXT_LENGTH + 1], key[BLOCK_KEY_MAX + 1];
	struct block_head head;
	source_model_append(&source, log_number, 3 * BLOCK);
	source_model_finish(&source, log_number);
	start();
	flush();
	stop();
	remove_segment(log_number);
	log_number = copy_in(5, 3 * BLOCK);
	(void)snprintf(key, sizeof(key), "wal/%s/%020d", uuid_format(&log_uuid, text), BLOCK);
	ck_assert_int_eq(block_store_get(remote, key, before, BLOCK, &head, nullptr), 0);
	fixes = 0;
	repair_remote();
	ck_assert_int_eq(block_store_get(remote, key, after, BLOCK, &head, nullptr), 0);
	ck_assert(memcmp(before, after, BLOCK) == 0);
	ck_assert_uint_eq(fixes, 0);
}
END_TEST

static char *manifest_key(uint64_t n)
{
	static char key[BLOCK_KEY_MAX + 1];
	const struct block_key root = {.kind = BLOCK_KEY_ROOT, .position = n};
	return block_key_format(&root, key);
}

static void remove_manifests(uint64_t from, uint64_t to)
{
	for (uint64_t n = from; n <= to; n++)
		ck_assert_int_eq(block_store_delete(remote, manifest_key(n), nullptr), 0);
}

static void put_garbage(uint64_t n)
{
	remove_manifests(n, n);
	ck_assert_int_eq(block_store_put(remote, manifest_key(n), "{}", 2, BLOCK_NO_FRAME, nullptr),
			 0);
}

static int check_chain(void)
{
	struct reterr finding = {}, err = {};
	int r = cloud_chain_check(&source.source, remote, &store, BLOCK, &finding, &err);
	ck_assert_msg(r >= 0, "%s", err.text);
	ck_assert(r == 0 || finding.code != 0);
	return r;
}

static void renew_chain(void)
{
	struct reterr err = {};
	int r = cloud_chain_renew(&source.source, remote, &store, &(struct lineage){}, BLOCK, &err);
	ck_assert_msg(r == 0, "%s", err.text);
}

/* Several manifests; the number of the newest. */
static uint64_t upload_some(void)
{
	uint64_t newest;
	start();
	for (unsigned i = 0; i < 5; i++) {
		source_model_append(&source, i % 2 ? log_number : foreign_number, BLOCK + 100);
		source_model_publish(&source, log_number);
		flush();
	}
	stop();
	ck_assert_int_eq(manifest_find_newest(remote, nullptr, &newest), 0);
	ck_assert_uint_ge(newest, 5);
	return newest;
}

/* Whichever it is: the owner knows all that it said, and says it though there is nothing else to upload. */
START_TEST(a_lost_manifest_is_uploaded_again)
{
	struct restore_point point;
	struct reterr err = {};
	uint64_t newest;
	source_model_append(&source, log_number, 1);
	newest = upload_some();
	ck_assert_int_eq(check_chain(), 0);
	switch (_i) {
	case 0:
		remove_manifests(1, 1);
		break;
	case 1:
		remove_manifests(2, newest);
		break;
	case 2:
		remove_manifests(newest, newest);
		break;
	case 3:
		put_garbage(1);
		break;
	case 4:
		put_garbage(newest);
		ck_assert_int_eq(cloud_chain_renew(&source.source, remote, &store,
						   &(struct lineage){}, BLOCK, nullptr),
				 -EROFS);
		remove_manifests(newest, newest); /* as fsck does, once it has a copy */
		break;
	default:
		remove_manifests(1, newest);
	}
	ck_assert_int_eq(check_chain(), 1);
	renew_chain();
	renew_chain(); /* it was interrupted */
	start();
	flush();
	(void)wait_state(UPLOADER_IDLE);
	stop();
	ck_assert_int_eq(check_chain(), 0);
	int r = restore_point_find(remote, true, &err, &point);
	ck_assert_msg(r == 0, "%s", err.text);
	ck_assert_uint_eq(point.root.seq, 5);
	ck_assert_uint_eq(point.segment_count, 2);
	restore_point_done(&point);
	(void)upload_some();
	ck_assert_int_eq(check_chain(), 0);
	check_bytes(remote, &source, &log_uuid, 4 * (BLOCK + 100) + 1);
	check_bytes(remote, &source, &foreign_uuid, 6 * (BLOCK + 100));
}
END_TEST

/*
 * No manifest is put again after another session's: here the original has put one, and a copy of
 * its store repairs.
 */
START_TEST(a_remote_that_has_advanced_is_left_alone)
{
	struct source_model copy;
	struct reterr err = {};
	source_model_append(&source, log_number, 1);
	(void)upload_some();
	source_model_init(&copy, 0);
	source_model_copy(&source, &copy);
	uint64_t newest = upload_some(), writes = copy.journal_writes;
	remove_manifests(newest - 1, newest - 1);
	ck_assert_int_eq(
		cloud_chain_renew(&copy.source, remote, &store, &(struct lineage){}, BLOCK, &err),
		-EROFS);
	ck_assert_ptr_nonnull(strstr(err.text, "not written by this store"));
	ck_assert_uint_eq(copy.journal_writes, writes);
	source_model_done(&copy);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("uploader lost");
	TCase *tcase = tcase_create("uploader lost");
	tcase_set_timeout(tcase, 60);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, the_journal_records_completed_puts);
	tcase_add_test(tcase, the_journal_records_intended_puts);
	tcase_add_test(tcase, a_corrupt_or_foreign_journal_proves_nothing);
	tcase_add_test(tcase, nothing_is_uploaded_past_a_local_loss);
	tcase_add_test(tcase, a_restored_segment_is_compared);
	tcase_add_loop_test(tcase, a_silently_restored_segment_is_compared, 0, 3);
	tcase_add_test(tcase, remote_only_data_is_not_overwritten);
	tcase_add_test(tcase, a_truncated_journal_keeps_ownership);
	tcase_add_loop_test(tcase, after_a_cut_of_the_journal_a_loss_stops_one_segment, 0, 2);
	tcase_add_loop_test(tcase, a_truncated_journal_learns_from_the_remote, 0, 3);
	tcase_add_test(tcase, an_empty_remote_gets_a_full_upload);
	tcase_add_test(tcase, a_repair_keeps_in_the_remote_what_was_lost_locally);
	tcase_add_test(tcase, a_repair_keeps_in_the_remote_what_was_removed_locally);
	tcase_add_loop_test(tcase, a_lost_manifest_is_uploaded_again, 0, 6);
	tcase_add_test(tcase, a_remote_that_has_advanced_is_left_alone);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
