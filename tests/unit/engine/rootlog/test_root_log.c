/* The root log is dense and chained, loses only unacknowledged records, and is readable while it grows. */
#include "engine/rootlog/root_log.h"

#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/le.h"
#include "engine/rootlog/format.h"
#include "tests/lib/thorough.h"

static struct disk *disk;
static struct root_log *root_log; /* log would hide the one of math.h */

static struct root_record record_of(uint64_t seq)
{
	struct root_record record = {
		.root =
			{
				.seq = seq,
				.pointer.offset = seq * 3,
				.time_ns = 1000 + seq / 2 * 10, /* two of each time */
				.node = 4,
				.payload_size = (uint32_t)(seq % (ENGINE_ROOT_PAYLOAD_MAX + 1)),
			},
		.epoch = 6,
		.barrier_count = (unsigned)(seq % (ENGINE_ROOT_BARRIER_MAX + 1)),
	};
	memset(record.root.pointer.segment.bytes, (int)(seq & 0x7f), sizeof(struct uuid));
	memset(record.root.payload, (int)(seq & 0x7f) + 1, record.root.payload_size);
	for (unsigned i = 0; i < record.barrier_count; i++) {
		memset(record.barrier[i].segment.bytes, (int)i + 1, sizeof(struct uuid));
		record.barrier[i].length = seq * 100 + i;
	}
	return record;
}

static void check_record(const struct root_record *got, uint64_t seq)
{
	struct root_record want = record_of(seq);
	ck_assert_uint_eq(got->root.seq, seq);
	ck_assert(uuid_equal(&got->root.pointer.segment, &want.root.pointer.segment));
	ck_assert_uint_eq(got->root.pointer.offset, want.root.pointer.offset);
	ck_assert_uint_eq(got->root.time_ns, want.root.time_ns);
	ck_assert_uint_eq(got->root.node, want.root.node);
	ck_assert_uint_eq(got->epoch, want.epoch);
	ck_assert_uint_eq(got->root.payload_size, want.root.payload_size);
	if (want.root.payload_size)
		ck_assert_mem_eq(got->root.payload, want.root.payload, want.root.payload_size);
	ck_assert_uint_eq(got->barrier_count, want.barrier_count);
	for (unsigned i = 0; i < want.barrier_count; i++) {
		ck_assert(uuid_equal(&got->barrier[i].segment, &want.barrier[i].segment));
		ck_assert_uint_eq(got->barrier[i].length, want.barrier[i].length);
	}
}

static uint64_t last_seq(void)
{
	struct root_record record;
	int r = root_log_last(root_log, &record);
	ck_assert(r == 0 || r == -ENOENT);
	return r == 0 ? record.root.seq : 0;
}

static int publish(uint64_t seq)
{
	struct root_record record = record_of(seq);
	struct disk_job job;
	int r = root_log_prepare(root_log, &record, &job);
	if (r < 0)
		return r;
	r = disk_commit(disk, &job, 1);
	root_log_done(root_log, r);
	return r;
}

static void publish_to(uint64_t last)
{
	for (uint64_t seq = last_seq() + 1; seq <= last; seq++)
		ck_assert_int_eq(publish(seq), 0);
}

static void check_all(uint64_t first, uint64_t last)
{
	struct root_record record;
	uint64_t from, to;
	root_log_range(root_log, &from, &to);
	ck_assert_uint_eq(from, first);
	ck_assert_uint_eq(to, last);
	for (uint64_t seq = first; seq <= last && seq != 0; seq++) {
		ck_assert_int_eq(root_log_get(root_log, seq, &record), 0);
		check_record(&record, seq);
	}
	ck_assert_int_eq(root_log_get(root_log, last + 1, &record), -ENOENT);
	ck_assert_int_eq(root_log_get(root_log, 0, &record), -ENOENT);
	if (first > 1)
		ck_assert_int_eq(root_log_get(root_log, first - 1, &record), -ENOENT);
}

static int reopen(bool read_only, struct reterr *err)
{
	root_log_close(root_log);
	return root_log_open(disk, read_only, err, &root_log);
}

static void reopen_ok(void)
{
	struct reterr err = {};
	int r = reopen(false, &err);
	ck_assert_msg(r == 0, "%s", err.text);
}

static void setup(void)
{
	root_log = nullptr;
	ck_assert_int_eq(disk_memory_new((uint64_t)512 << 20, &disk), 0);
	ck_assert_int_eq(root_log_create(disk), 0);
	reopen_ok();
}

static void teardown(void)
{
	root_log_close(root_log);
	disk_free(disk);
}

/* ---- The bytes of a file, from outside ---- */

static void access_bytes(uint64_t first, void *data, size_t size, uint64_t offset, bool write)
{
	char path[ROOT_LOG_PATH_SIZE];
	struct disk_file *file;
	ck_assert_int_eq(
		disk_open(disk, root_log_path(first, path), write ? DISK_WRITE : DISK_READ, &file),
		0);
	if (write)
		ck_assert_int_eq(disk_write_flush(file, data, size, offset), 0);
	else
		ck_assert_int_eq(disk_read_full(file, data, size, offset), 0);
	disk_close(file);
}

static void flip(uint64_t first, uint64_t offset, unsigned bit)
{
	uint8_t byte;
	access_bytes(first, &byte, 1, offset, false);
	byte ^= (uint8_t)(1u << bit);
	access_bytes(first, &byte, 1, offset, true);
}

static unsigned count_files(void);

/* ---- Use ---- */

START_TEST(an_empty_log)
{
	struct root_record record;
	ck_assert_int_eq(root_log_last(root_log, &record), -ENOENT);
	check_all(0, 0);
	ck_assert_int_eq(root_log_since(root_log, 0, &record), -ENOENT);
	ck_assert_int_eq(root_log_prune(root_log, 10, nullptr), 0);
	ck_assert_int_eq(root_log_cut_last(root_log, nullptr), -ENOENT);
	ck_assert_int_eq(root_log_create(disk), -EEXIST);
	reopen_ok();
	check_all(0, 0);
}
END_TEST

START_TEST(published_roots_are_readable)
{
	struct root_record record;
	for (uint64_t last = 1; last <= 40; last++) {
		publish_to(last);
		check_all(1, last);
		ck_assert_int_eq(root_log_last(root_log, &record), 0);
		check_record(&record, last);
		reopen_ok();
		check_all(1, last);
		ck_assert_int_eq(reopen(true, nullptr), 0);
		check_all(1, last);
		reopen_ok();
	}
}
END_TEST

START_TEST(nothing_is_seen_before_done)
{
	struct root_record record = record_of(3), got;
	struct disk_job job;
	publish_to(2);
	ck_assert_int_eq(root_log_prepare(root_log, &record, &job), 0);
	ck_assert_uint_eq(job.write_count, 1);
	ck_assert_uint_eq(job.writes[0].offset % DISK_BLOCK_SIZE, 0);
	ck_assert_uint_eq((uintptr_t)job.writes[0].iov->iov_base % DISK_BLOCK_SIZE, 0);
	check_all(1, 2);
	ck_assert_int_eq(disk_commit(disk, &job, 1), 0);
	check_all(1, 2);
	root_log_done(root_log, 0);
	ck_assert_int_eq(root_log_get(root_log, 3, &got), 0);
	check_record(&got, 3);
}
END_TEST

START_TEST(since_finds_the_first)
{
	struct root_record record;
	publish_to(50);
	for (uint64_t time = 900; time < 1300; time++) {
		uint64_t want = 0;
		for (uint64_t seq = 50; seq >= 1; seq--)
			want = record_of(seq).root.time_ns >= time ? seq : want;
		int r = root_log_since(root_log, time, &record);
		ck_assert_int_eq(r, want ? 0 : -ENOENT);
		if (want)
			check_record(&record, want);
	}
	ck_assert_int_eq(root_log_prune(root_log, 20, nullptr), 0);
	ck_assert_int_eq(root_log_since(root_log, 0, &record), 0);
	check_record(&record, 20);
}
END_TEST

START_TEST(read_only_writes_nothing)
{
	struct root_record record = record_of(3);
	struct disk_job job;
	publish_to(2);
	ck_assert_int_eq(reopen(true, nullptr), 0);
	ck_assert_int_eq(root_log_prepare(root_log, &record, &job), -EROFS);
	ck_assert_int_eq(root_log_prune(root_log, 2, nullptr), -EROFS);
	ck_assert_int_eq(root_log_mark(root_log, nullptr), -EROFS);
	ck_assert_int_eq(root_log_prepare_ahead(root_log), 0);
	ck_assert_int_eq(root_log_cut_last(root_log, nullptr), 0);
	check_all(1, 1);
	reopen_ok();
	check_all(1, 2);
}
END_TEST

/* ---- Damage and torn ends ---- */

constexpr int FLIP_STEP = THOROUGH ? 1 : 5;

START_TEST(every_flipped_byte_is_seen)
{
	publish_to(6);
	ck_assert_int_eq(root_log_mark(root_log, nullptr), 0);
	for (uint64_t i = 0; i < 6 * ROOT_LOG_RECORD_SIZE; i += FLIP_STEP) {
		struct reterr err = {};
		struct root_record record;
		char at[60];
		uint64_t seq = 1 + i / ROOT_LOG_RECORD_SIZE;
		flip(1, i, i % 8);
		ck_assert_int_eq(reopen(false, &err), -EBADMSG);
		(void)snprintf(at, sizeof(at), "root %u at byte %u ", (unsigned)seq,
			       (unsigned)((seq - 1) * ROOT_LOG_RECORD_SIZE));
		ck_assert_msg(strstr(err.text, at), "%s: %s", at, err.text);

		/* The others can be read, nothing can be written. */
		for (uint64_t other = 1; other <= 6; other++) {
			int r = root_log_get(root_log, other, &record);
			if (other != seq)
				ck_assert_int_eq(r, 0);
			else
				ck_assert_int_eq(r, seq == 6 ? -ENOENT : -EBADMSG);
		}
		ck_assert_int_eq(publish(last_seq() + 1), -EROFS);
		flip(1, i, i % 8);
	}
	reopen_ok();
	check_all(1, 6);
}
END_TEST

/* Behind the last record nothing matters: it is overwritten before it counts. */
START_TEST(every_flipped_byte_behind_the_end_is_harmless)
{
	publish_to(2);
	for (uint64_t i = 2 * ROOT_LOG_RECORD_SIZE; i < 2 * DISK_BLOCK_SIZE; i += 7 * FLIP_STEP) {
		flip(1, i, i % 8);
		reopen_ok();
		ck_assert_uint_eq(last_seq(), 2);
		publish_to(6);
		reopen_ok();
		check_all(1, 6);
		teardown();
		setup();
		publish_to(2);
	}
}
END_TEST

/*
 * Each record is written after the flush of its predecessor, so of two torn records one was
 * acknowledged.
 */
START_TEST(a_damaged_block_at_the_end_is_no_torn_record)
{
	constexpr int GARBAGE = 2 * ROOT_LOG_RECORD_SIZE;
	static uint8_t garbage[GARBAGE];
	struct reterr err = {};

	publish_to(6);
	for (size_t i = 0; i < sizeof(garbage); i++)
		garbage[i] = (uint8_t)(i * 7 + 1);
	access_bytes(1, garbage, ROOT_LOG_RECORD_SIZE, 5 * ROOT_LOG_RECORD_SIZE, true);
	reopen_ok(); /* the last one may be torn */
	ck_assert_uint_eq(last_seq(), 5);
	publish_to(6);
	access_bytes(1, garbage, 2 * ROOT_LOG_RECORD_SIZE, 4 * ROOT_LOG_RECORD_SIZE, true);
	ck_assert_int_eq(reopen(false, &err), -EBADMSG);
	ck_assert_msg(strstr(err.text, "root 5 at byte 4096") != nullptr, "%s", err.text);
}
END_TEST

START_TEST(every_byte_of_kept_is_checked)
{
	publish_to(6);
	ck_assert_int_eq(root_log_prune(root_log, 3, nullptr), 0);
	for (unsigned i = 0; i < ROOT_LOG_KEPT_SIZE; i++) {
		struct disk_file *file;
		uint8_t byte;
		struct reterr err = {};
		ck_assert_int_eq(disk_open(disk, ROOT_LOG_KEPT_PATH, DISK_WRITE, &file), 0);
		ck_assert_int_eq(disk_read_full(file, &byte, 1, i), 0);
		byte ^= 0x10;
		ck_assert_int_eq(disk_write_flush(file, &byte, 1, i), 0);
		ck_assert_int_eq(reopen(false, &err), -EBADMSG);
		ck_assert_ptr_nonnull(strstr(err.text, ROOT_LOG_KEPT_PATH));
		check_all(1, 6); /* all that is there */
		byte ^= 0x10;
		ck_assert_int_eq(disk_write_flush(file, &byte, 1, i), 0);
		disk_close(file);
	}
	ck_assert_int_eq(disk_unlink(disk, ROOT_LOG_KEPT_PATH), 0);
	ck_assert_int_eq(reopen(false, nullptr), -EBADMSG);
}
END_TEST

START_TEST(corruption_of_pruned_roots_is_harmless)
{
	publish_to(6);
	ck_assert_int_eq(root_log_prune(root_log, 6, nullptr), 0);
	for (uint64_t seq = 1; seq <= 5; seq++) {
		flip(1, (seq - 1) * ROOT_LOG_RECORD_SIZE + 100, 2);
		reopen_ok();
		check_all(6, 6);
	}
	flip(1, 5 * ROOT_LOG_RECORD_SIZE + 100, 2);
	ck_assert_int_eq(reopen(false, nullptr), -EBADMSG);
}
END_TEST

/* The last publication stopped at any sector: the older records of its block are what they were. */
START_TEST(torn_at_every_sector)
{
	for (uint64_t last = 1; last <= 8; last++) {
		for (unsigned kept = 0; kept < ROOT_LOG_RECORD_SIZE; kept += DISK_SECTOR_SIZE) {
			uint8_t zeros[ROOT_LOG_RECORD_SIZE] = {};
			teardown();
			setup();
			publish_to(last);
			access_bytes(1, zeros, sizeof(zeros) - kept,
				     (last - 1) * ROOT_LOG_RECORD_SIZE + kept, true);
			reopen_ok();
			check_all(last > 1 ? 1 : 0, last - 1);
			publish_to(last + 1);
			reopen_ok();
			check_all(1, last + 1);
		}
	}
}
END_TEST

/* The second sector alone came. */
START_TEST(torn_front)
{
	uint8_t zeros[DISK_SECTOR_SIZE] = {};
	publish_to(5);
	access_bytes(1, zeros, sizeof(zeros), 4 * ROOT_LOG_RECORD_SIZE, true);
	reopen_ok();
	check_all(1, 4);
}
END_TEST

/* Lost records, and one of the two sectors of the root after them: none was acknowledged. */
START_TEST(torn_behind_a_gap)
{
	uint8_t zeros[DISK_SECTOR_SIZE] = {};
	for (uint64_t seq = 3; seq <= 10; seq++) {
		struct root_record record = record_of(seq);
		record.root.payload_size = ENGINE_ROOT_PAYLOAD_MAX;
		memset(record.root.payload, 'x', ENGINE_ROOT_PAYLOAD_MAX);
		teardown();
		setup();
		publish_to(1);
		ck_assert_int_eq(root_log_put_after_gap(root_log, &record), 0);
		access_bytes(1, zeros, sizeof(zeros),
			     (seq - 1) * ROOT_LOG_RECORD_SIZE + (_i ? DISK_SECTOR_SIZE : 0), true);
		reopen_ok();
		check_all(1, 1);
		publish_to(2);
		reopen_ok();
		check_all(1, 2);
	}
}
END_TEST

START_TEST(exchanged_records_are_seen)
{
	uint8_t a[ROOT_LOG_RECORD_SIZE], b[ROOT_LOG_RECORD_SIZE];
	publish_to(8);
	access_bytes(1, a, sizeof(a), 3 * ROOT_LOG_RECORD_SIZE, false);
	access_bytes(1, b, sizeof(b), 4 * ROOT_LOG_RECORD_SIZE, false);
	access_bytes(1, b, sizeof(b), 3 * ROOT_LOG_RECORD_SIZE, true);
	access_bytes(1, a, sizeof(a), 4 * ROOT_LOG_RECORD_SIZE, true);
	ck_assert_int_eq(reopen(false, nullptr), -EBADMSG);
}
END_TEST

static void note(void *arg, const struct reterr *finding)
{
	struct reterr *last = arg;
	*last = *finding;
}

/* A record that verifies by itself, but is not the one that was there. */
START_TEST(a_forged_record_breaks_the_chain)
{
	uint8_t bytes[ROOT_LOG_RECORD_SIZE];
	struct root_log_entry entry;
	struct reterr err = {};
	struct root_log_checked checked;
	publish_to(200);
	access_bytes(1, bytes, sizeof(bytes), 99 * ROOT_LOG_RECORD_SIZE, false);
	ck_assert_int_eq(root_log_decode((struct slice){bytes, sizeof(bytes)}, &entry), 0);
	entry.record.root.pointer.offset++;
	(void)root_log_encode(&entry.record, &entry.previous, bytes);
	access_bytes(1, bytes, sizeof(bytes), 99 * ROOT_LOG_RECORD_SIZE, true);

	reopen_ok(); /* too far from the end to be looked at */
	ck_assert_int_eq(root_log_check(root_log, true, note, &err, &checked), 0);
	ck_assert_uint_eq(checked.problems, 1);
	ck_assert_uint_eq(checked.records, 200);
	ck_assert_ptr_nonnull(strstr(err.text, "root 101 at byte 102400 does not chain"));

	publish_to(201);
	access_bytes(1, bytes, sizeof(bytes), 199 * ROOT_LOG_RECORD_SIZE, false);
	ck_assert_int_eq(root_log_decode((struct slice){bytes, sizeof(bytes)}, &entry), 0);
	entry.record.root.pointer.offset++;
	(void)root_log_encode(&entry.record, &entry.previous, bytes);
	access_bytes(1, bytes, sizeof(bytes), 199 * ROOT_LOG_RECORD_SIZE, true);
	ck_assert_int_eq(reopen(false, &err), -EBADMSG);
}
END_TEST

START_TEST(check_finds_what_open_does_not_read)
{
	struct root_log_checked checked;
	struct reterr err = {};
	struct root_record record;
	publish_to(300);
	ck_assert_int_eq(root_log_check(root_log, true, note, &err, &checked), 0);
	ck_assert_uint_eq(checked.records, 300);
	ck_assert_uint_eq(checked.problems, 0);
	flip(1, 10 * ROOT_LOG_RECORD_SIZE + 700, 3);
	reopen_ok();
	ck_assert_int_eq(root_log_get(root_log, 11, &record), -EBADMSG);
	ck_assert_int_eq(root_log_check(root_log, false, note, &err, &checked), 0);
	ck_assert_uint_eq(checked.problems, 0);
	ck_assert_uint_eq(checked.records, 2);
	ck_assert_int_eq(root_log_check(root_log, true, note, &err, &checked), 0);
	ck_assert_uint_eq(checked.problems, 1);
	ck_assert_uint_eq(checked.records, 299);
	ck_assert_ptr_nonnull(strstr(err.text, "root 11 at byte 10240 "));
	/* A damaged record does not hide its neighbours from a search by time. */
	ck_assert_int_eq(root_log_since(root_log, record_of(11).root.time_ns, &record), 0);
	ck_assert_uint_eq(record.root.seq, 10);
	ck_assert_int_eq(root_log_since(root_log, record_of(12).root.time_ns, &record), 0);
	ck_assert_uint_eq(record.root.seq, 12);
}
END_TEST

/* ---- Cutting ---- */

START_TEST(cut_removes_the_last_record_durably)
{
	for (uint64_t last = 1; last <= 9; last++) {
		teardown();
		setup();
		publish_to(last);
		reopen_ok();
		ck_assert_int_eq(root_log_cut_last(root_log, nullptr), 0);
		check_all(last > 1 ? 1 : 0, last - 1);
		reopen_ok();
		check_all(last > 1 ? 1 : 0, last - 1);
		publish_to(last + 5);
		reopen_ok();
		check_all(1, last + 5);
	}
}
END_TEST

START_TEST(a_marked_record_is_not_cut)
{
	struct reterr err = {};
	publish_to(5);
	ck_assert_int_eq(root_log_mark(root_log, nullptr), 0);
	reopen_ok();
	ck_assert_int_eq(root_log_cut_last(root_log, &err), -EBADMSG);
	ck_assert_ptr_nonnull(strstr(err.text, "root 5"));
	check_all(1, 5);
	ck_assert_int_eq(publish(6), -EROFS);
	reopen_ok();
	publish_to(6);
	reopen_ok();
	ck_assert_int_eq(root_log_cut_last(root_log, &err), 0);
	check_all(1, 5);
}
END_TEST

START_TEST(a_mark_makes_a_lost_end_damage)
{
	uint8_t zeros[ROOT_LOG_RECORD_SIZE] = {};
	struct reterr err = {};
	publish_to(5);
	access_bytes(1, zeros, sizeof(zeros), 4 * ROOT_LOG_RECORD_SIZE, true);
	reopen_ok();
	check_all(1, 4);
	publish_to(5);
	ck_assert_int_eq(root_log_mark(root_log, nullptr), 0);
	access_bytes(1, zeros, sizeof(zeros), 4 * ROOT_LOG_RECORD_SIZE, true);
	ck_assert_int_eq(reopen(false, &err), -EBADMSG);
	ck_assert_ptr_nonnull(strstr(err.text, "root 5 at byte 4096 "));
	check_all(1, 4);
}
END_TEST

/* ---- Files ---- */

static int count_file(void *arg, const char *name, bool)
{
	uint64_t first;
	if (root_log_parse_name(name, &first) == 0)
		++*(unsigned *)arg;
	return 0;
}

static unsigned count_files(void)
{
	unsigned count = 0;
	ck_assert_int_eq(disk_list(disk, ROOT_LOG_DIR, count_file, &count), 0);
	return count;
}

static void fail_publication(uint64_t seq)
{
	struct root_record record = record_of(seq);
	struct disk_job job;
	ck_assert_int_eq(root_log_prepare(root_log, &record, &job), 0);
	root_log_done(root_log, -EIO);
}

START_TEST(a_failed_publication_moves_to_a_new_file)
{
	for (uint64_t at = 1; at <= 6; at++) {
		teardown();
		setup();
		publish_to(at - 1);
		struct root_record record = record_of(at);
		struct disk_job job;
		record.root.pointer.offset = 77777;
		ck_assert_int_eq(root_log_prepare(root_log, &record, &job), 0);
		/* It did come to the disk, though the flush said otherwise. */
		ck_assert_int_eq(disk_commit(disk, &job, 1), 0);
		root_log_done(root_log, -EIO);
		check_all(at > 1 ? 1 : 0, at - 1);
		fail_publication(at); /* and the first of the new file fails too */
		fail_publication(at);
		publish_to(at + 3);
		check_all(1, at + 3);
		ck_assert_uint_eq(count_files(), at == 1 ? 1 : 2);
		reopen_ok();
		check_all(1, at + 3);
		fail_publication(at + 4);
		publish_to(at + 9);
		reopen_ok();
		check_all(1, at + 9);
		struct root_log_checked checked;
		ck_assert_int_eq(root_log_check(root_log, true, nullptr, nullptr, &checked), 0);
		ck_assert_uint_eq(checked.problems, 0);
		ck_assert_uint_eq(checked.records, at + 9);
	}
}
END_TEST

/* A hook that runs just before the next file is opened. */
static int (*before_open)(void);
static const struct disk_ops *memory_ops;

static int hooked_open(struct disk *d, const char *path, unsigned flags, struct disk_file **ret)
{
	int (*hook)(void) = before_open;
	before_open = nullptr;
	int r = hook ? hook() : 0;
	return r < 0 ? r : memory_ops->open(d, path, flags, ret);
}

static int refuse(void)
{
	return -EIO;
}

static int fail_and_go_on(void)
{
	fail_publication(6);
	ck_assert_int_eq(root_log_leave_failed(root_log), 0);
	publish_to(200);
	return 0;
}

/* The first record of a file fails, and another file gets that name, before the zeros ahead are written. */
START_TEST(zeros_ahead_hit_no_file_of_the_same_name)
{
	memory_ops = disk->ops;
	struct disk_ops hooked = *memory_ops;
	hooked.open = hooked_open;
	disk->ops = &hooked;
	publish_to(5);
	fail_publication(6);
	ck_assert_int_eq(root_log_leave_failed(root_log), 0);
	before_open = refuse; /* only a spare file is created, larger than this one */
	ck_assert_int_lt(root_log_prepare_ahead(root_log), 0);
	before_open = fail_and_go_on;
	ck_assert_int_eq(root_log_prepare_ahead(root_log), 0);
	disk->ops = memory_ops;
	reopen_ok();
	check_all(1, 200);
}
END_TEST

START_TEST(an_empty_new_file_proves_the_record_before_it)
{
	struct reterr err = {};
	publish_to(5);
	fail_publication(6);
	fail_publication(6);
	reopen_ok();
	check_all(1, 5);
	ck_assert_uint_eq(count_files(), 2);
	ck_assert_int_eq(root_log_cut_last(root_log, &err), -EBADMSG);
	flip(1, 4 * ROOT_LOG_RECORD_SIZE + 20, 0);
	ck_assert_int_eq(reopen(false, &err), -EBADMSG);
	ck_assert_ptr_nonnull(strstr(err.text, "root 5 at byte 4096 "));
	check_all(1, 4);
}
END_TEST

START_TEST(a_lost_file_is_damage)
{
	char path[ROOT_LOG_PATH_SIZE];
	struct reterr err = {};
	struct root_record record;
	publish_to(5);
	fail_publication(6);
	publish_to(10);
	fail_publication(11);
	publish_to(12);
	ck_assert_uint_eq(count_files(), 3);

	ck_assert_int_eq(disk_rename(disk, root_log_path(1, path), "aside"), 0);
	ck_assert_int_eq(reopen(false, &err), -EBADMSG);
	ck_assert_ptr_nonnull(strstr(err.text, "root 1 "));
	ck_assert_int_eq(root_log_get(root_log, 3, &record), -EBADMSG);
	ck_assert_int_eq(root_log_get(root_log, 8, &record), 0);
	ck_assert_int_eq(disk_rename(disk, "aside", path), 0);

	/* In the middle: the slots behind root 5 in the first file are not the log's any more. */
	ck_assert_int_eq(disk_unlink(disk, root_log_path(6, path)), 0);
	ck_assert_int_eq(reopen(false, &err), -EBADMSG);
	ck_assert_int_eq(root_log_get(root_log, 7, &record), -EBADMSG);
	check_record((root_log_get(root_log, 12, &record) == 0 ? &record : nullptr), 12);
}
END_TEST

START_TEST(no_files_and_hostile_names)
{
	static const char *const names[] = {
		"rootlog/00000000000000000000",  "rootlog/99999999999999999999",
		"rootlog/18446744073709551615",  "rootlog/0000000000000000001",
		"rootlog/0000000000000000000x1", "rootlog/-0000000000000000001",
	};
	char path[ROOT_LOG_PATH_SIZE];
	publish_to(3);
	for (size_t i = 0; i < ARRAY_SIZE(names); i++) {
		struct disk_file *file;
		ck_assert_int_eq(disk_open(disk, names[i], DISK_WRITE | DISK_CREATE, &file), 0);
		disk_close(file);
		reopen_ok();
		check_all(1, 3);
	}
	ck_assert_int_eq(disk_unlink(disk, root_log_path(1, path)), 0);
	ck_assert_int_eq(reopen(false, nullptr), -EBADMSG);
	check_all(0, 0);
	struct disk *empty;
	ck_assert_int_eq(disk_memory_new(1 << 20, &empty), 0);
	struct root_log *none;
	ck_assert_int_eq(root_log_open(empty, false, nullptr, &none), -ENOENT);
	ck_assert_ptr_null(none);
	disk_free(empty);
}
END_TEST

START_TEST(a_file_far_ahead_is_damage_and_ends)
{
	struct disk_file *file;
	publish_to(3);
	ck_assert_int_eq(
		disk_open(disk, "rootlog/04000000000000000000", DISK_WRITE | DISK_CREATE, &file),
		0);
	disk_close(file);
	struct reterr err = {};
	ck_assert_int_eq(reopen(false, &err), -EBADMSG);
	ck_assert_ptr_nonnull(strstr(err.text, "missing"));
}
END_TEST

START_TEST(files_roll_and_are_pruned)
{
	constexpr int LAST = 3 * ROOT_LOG_FILE_RECORDS + 10;
	struct root_record record;
	for (uint64_t seq = 1; seq <= LAST; seq++) {
		ck_assert_int_eq(publish(seq), 0);
		if (seq % 500 == 0)
			ck_assert_int_eq(root_log_prepare_ahead(root_log), 0);
	}
	ck_assert_uint_eq(count_files(), 4);
	reopen_ok();
	static const uint64_t probes[] = {1, 65535, 65536, 65537, 65538, 131072, 131073, LAST};
	for (size_t i = 0; i < ARRAY_SIZE(probes); i++) {
		ck_assert_int_eq(root_log_get(root_log, probes[i], &record), 0);
		check_record(&record, probes[i]);
	}

	ck_assert_int_eq(root_log_prune(root_log, ROOT_LOG_FILE_RECORDS, nullptr), 0);
	ck_assert_uint_eq(count_files(), 4);
	ck_assert_int_eq(root_log_prune(root_log, ROOT_LOG_FILE_RECORDS + 1, nullptr), 0);
	ck_assert_uint_eq(count_files(), 3);
	ck_assert_int_eq(root_log_get(root_log, ROOT_LOG_FILE_RECORDS, &record), -ENOENT);
	ck_assert_int_eq(root_log_prune(root_log, 5, nullptr), 0); /* nothing comes back */
	reopen_ok();
	uint64_t first, last;
	root_log_range(root_log, &first, &last);
	ck_assert_uint_eq(first, ROOT_LOG_FILE_RECORDS + 1);
	ck_assert_uint_eq(last, LAST);
	ck_assert_int_eq(root_log_prune(root_log, UINT64_MAX, nullptr), 0);
	ck_assert_uint_eq(count_files(), 1);
	check_all(LAST, LAST);
	reopen_ok();
	check_all(LAST, LAST);
	publish_to(LAST + 3);
	reopen_ok();
	check_all(LAST, LAST + 3);
	struct root_log_checked checked;
	ck_assert_int_eq(root_log_check(root_log, true, nullptr, nullptr, &checked), 0);
	ck_assert_uint_eq(checked.records, 4);
	ck_assert_uint_eq(checked.problems, 0);
}
END_TEST

/* Its removal failed, or a power cut undid it; that of the next one was done. */
static const struct disk_ops *plain_ops;

static int refuse_first_file(struct disk *d, const char *path, unsigned flags,
			     struct disk_file **ret)
{
	char first[ROOT_LOG_PATH_SIZE];
	return strcmp(path, root_log_path(1, first)) == 0 ? -EIO
							  : plain_ops->open(d, path, flags, ret);
}

/* The newest file is empty, as after an unclean stop, and the one before cannot be read just now. */
START_TEST(a_root_that_cannot_be_read_is_not_replaced_by_an_older_one)
{
	struct reterr err = {};

	publish_to(3);
	root_log_distrust_file(root_log);
	ck_assert_int_eq(root_log_leave_failed(root_log), 0);
	plain_ops = disk->ops;
	struct disk_ops refusing = *plain_ops;
	refusing.open = refuse_first_file;
	disk->ops = &refusing;
	ck_assert_int_eq(reopen(false, &err), -EIO);
	disk->ops = plain_ops;
	reopen_ok();
	check_all(1, 3);
}
END_TEST

START_TEST(a_pruned_file_may_come_back)
{
	constexpr int LAST = 2 * ROOT_LOG_FILE_RECORDS + 5;
	char path[ROOT_LOG_PATH_SIZE];

	publish_to(LAST);
	ck_assert_uint_eq(count_files(), 3);
	ck_assert_int_eq(disk_rename(disk, root_log_path(1, path), "aside"), 0);
	ck_assert_int_eq(root_log_prune(root_log, LAST - 2, nullptr), 0);
	ck_assert_int_eq(disk_rename(disk, "aside", path), 0);
	reopen_ok();
	check_all(LAST - 2, LAST);
	ck_assert_int_eq(root_log_prune(root_log, LAST - 1, nullptr), 0);
	ck_assert_uint_eq(count_files(), 1);
}
END_TEST

START_TEST(the_last_record_of_a_full_file)
{
	publish_to(ROOT_LOG_FILE_RECORDS);
	reopen_ok();
	ck_assert_uint_eq(last_seq(), ROOT_LOG_FILE_RECORDS);
	ck_assert_uint_eq(count_files(), 1);
	ck_assert_int_eq(root_log_cut_last(root_log, nullptr), 0);
	publish_to(ROOT_LOG_FILE_RECORDS + 1);
	ck_assert_uint_eq(count_files(), 2);
	reopen_ok();
	ck_assert_uint_eq(last_seq(), ROOT_LOG_FILE_RECORDS + 1);
	ck_assert_int_eq(root_log_cut_last(root_log, nullptr), 0);
	ck_assert_uint_eq(last_seq(), ROOT_LOG_FILE_RECORDS);
	publish_to(ROOT_LOG_FILE_RECORDS + 2);
	reopen_ok();
	ck_assert_uint_eq(last_seq(), ROOT_LOG_FILE_RECORDS + 2);
}
END_TEST

/* ---- Readers and pruners beside the publisher ---- */

static atomic_bool stop;

static void *read_all_the_time(void *)
{
	struct root_record record;
	uint64_t first, last;
	while (!atomic_load(&stop)) {
		root_log_range(root_log, &first, &last);
		for (uint64_t seq = last > 20 ? last - 20 : first; seq <= last && seq; seq++) {
			int r = root_log_get(root_log, seq, &record);
			if (r == 0)
				check_record(&record, seq);
			else
				ck_assert_int_eq(r, -ENOENT); /* pruned meanwhile */
		}
		int r = root_log_since(root_log, 1000 + last * 2, &record);
		ck_assert(r == 0 || r == -ENOENT);
	}
	return nullptr;
}

static void *make_room_all_the_time(void *)
{
	uint64_t first, last;
	while (!atomic_load(&stop)) {
		ck_assert_int_eq(root_log_prepare_ahead(root_log), 0);
		root_log_range(root_log, &first, &last);
		if (last > 100)
			ck_assert_int_eq(root_log_prune(root_log, last - 100, nullptr), 0);
	}
	return nullptr;
}

START_TEST(threads)
{
	pthread_t readers[2], maker;
	atomic_store(&stop, false);
	for (unsigned i = 0; i < ARRAY_SIZE(readers); i++)
		ck_assert_int_eq(pthread_create(&readers[i], nullptr, read_all_the_time, nullptr),
				 0);
	ck_assert_int_eq(pthread_create(&maker, nullptr, make_room_all_the_time, nullptr), 0);
	for (uint64_t seq = 1; seq <= 6000; seq++) {
		if (seq % 700 == 0)
			fail_publication(seq);
		ck_assert_int_eq(publish(seq), 0);
	}
	atomic_store(&stop, true);
	for (unsigned i = 0; i < ARRAY_SIZE(readers); i++)
		ck_assert_int_eq(pthread_join(readers[i], nullptr), 0);
	ck_assert_int_eq(pthread_join(maker, nullptr), 0);
	reopen_ok();
	ck_assert_uint_eq(last_seq(), 6000);
}
END_TEST

/* ---- Repair ---- */

static unsigned fixes;

static void count_fix(void *, const struct reterr *event)
{
	ck_assert_int_ne(event->text[0], 0);
	fixes++;
}

/* The log is consistent again, has FIRST to LAST except LOST (0: none), and accepts new roots. */
static void check_repaired(uint64_t first, uint64_t last, uint64_t lost)
{
	struct root_log_checked checked;
	struct root_record record;
	struct reterr err = {};
	root_log_close(root_log);
	root_log = nullptr;
	fixes = 0;
	int r = root_log_repair(disk, nullptr, count_fix, nullptr, &err);
	ck_assert_msg(r == 0, "%s", err.text);
	ck_assert_uint_gt(fixes, 0);
	fixes = 0;
	ck_assert_int_eq(root_log_repair(disk, nullptr, count_fix, nullptr, &err), 0);
	ck_assert_uint_eq(fixes, 0);

	reopen_ok();
	for (unsigned round = 0; round < 2; round++) {
		uint64_t from, to;
		root_log_range(root_log, &from, &to);
		ck_assert_uint_eq(from, last ? first : 0);
		ck_assert_uint_eq(to, last);
		for (uint64_t seq = first; seq <= last; seq++) {
			r = root_log_get(root_log, seq, &record);
			ck_assert_int_eq(r, seq == lost ? -ENOENT : 0);
			if (r == 0)
				check_record(&record, seq);
		}
		ck_assert_int_eq(root_log_check(root_log, true, nullptr, nullptr, &checked), 0);
		ck_assert_uint_eq(checked.problems, 0);
		last += 7;
		publish_to(last);
		first = first ? first : 1;
		reopen_ok();
	}
}

START_TEST(any_damaged_record_is_repaired)
{
	for (uint64_t seq = 1; seq <= 9; seq++) {
		for (unsigned marked = 0; marked < 2; marked++) {
			teardown();
			setup();
			publish_to(9);
			if (marked)
				ck_assert_int_eq(root_log_mark(root_log, nullptr), 0);
			flip(1, (seq - 1) * ROOT_LOG_RECORD_SIZE + 30, 4);
			if (seq == 9 && !marked)
				continue; /* torn, not damaged */
			check_repaired(1, seq == 9 ? 8 : 9, seq == 9 ? 0 : seq);
		}
	}
}
END_TEST

START_TEST(neighbours_far_records_and_forgeries_are_repaired)
{
	uint8_t bytes[ROOT_LOG_RECORD_SIZE];
	struct root_log_entry entry;
	struct root_record record;
	publish_to(300);
	flip(1, 9 * ROOT_LOG_RECORD_SIZE, 0);
	check_repaired(1, 300, 10);

	/* Two side by side, on top of the lost one: of 11 and 12 only one is asked for here. */
	flip(1, 10 * ROOT_LOG_RECORD_SIZE, 0);
	flip(1, 11 * ROOT_LOG_RECORD_SIZE, 0);
	root_log_close(root_log);
	root_log = nullptr;
	ck_assert_int_eq(root_log_repair(disk, nullptr, nullptr, nullptr, nullptr), 0);
	reopen_ok();
	for (uint64_t seq = 10; seq <= 12; seq++)
		ck_assert_int_eq(root_log_get(root_log, seq, &record), -ENOENT);
	ck_assert_int_eq(root_log_get(root_log, 13, &record), 0);
	ck_assert_int_eq(root_log_since(root_log, record_of(12).root.time_ns, &record), 0);
	ck_assert_uint_eq(record.root.seq, 13);

	/* A record that verifies, but is not the one that the next one names. */
	teardown();
	setup();
	publish_to(30);
	access_bytes(1, bytes, sizeof(bytes), 14 * ROOT_LOG_RECORD_SIZE, false);
	ck_assert_int_eq(root_log_decode((struct slice){bytes, sizeof(bytes)}, &entry), 0);
	entry.record.root.pointer.offset++;
	(void)root_log_encode(&entry.record, &entry.previous, bytes);
	access_bytes(1, bytes, sizeof(bytes), 14 * ROOT_LOG_RECORD_SIZE, true);
	check_repaired(1, 30, 15);
}
END_TEST

START_TEST(lost_files_are_repaired)
{
	char path[ROOT_LOG_PATH_SIZE];
	struct root_record record;
	publish_to(5);
	fail_publication(6);
	publish_to(10);
	fail_publication(11);
	publish_to(12);

	/* The middle one: its records are written off where an older file has slots for them. */
	ck_assert_int_eq(disk_unlink(disk, root_log_path(6, path)), 0);
	root_log_close(root_log);
	root_log = nullptr;
	ck_assert_int_eq(root_log_repair(disk, nullptr, nullptr, nullptr, nullptr), 0);
	reopen_ok();
	for (uint64_t seq = 1; seq <= 12; seq++)
		ck_assert_int_eq(root_log_get(root_log, seq, &record),
				 seq >= 6 && seq <= 10 ? -ENOENT : 0);

	/* The first file is lost: all its roots are discarded. */
	ck_assert_int_eq(disk_unlink(disk, root_log_path(1, path)), 0);
	check_repaired(11, 12, 0);

	/* kept: all that is there is kept. */
	ck_assert_int_eq(disk_unlink(disk, ROOT_LOG_KEPT_PATH), 0);
	root_log_close(root_log);
	root_log = nullptr;
	ck_assert_int_eq(root_log_repair(disk, nullptr, nullptr, nullptr, nullptr), 0);
	reopen_ok();
	check_all(11, 26);
}
END_TEST

START_TEST(a_lost_end_is_repaired)
{
	publish_to(5);
	fail_publication(6);
	publish_to(9);
	fail_publication(10);
	publish_to(12);
	ck_assert_int_eq(root_log_mark(root_log, nullptr), 0);
	/* 9, and all behind it. */
	for (uint64_t seq = 9; seq <= 12; seq++) {
		uint64_t first = seq < 10 ? 6 : 10;
		flip(first, (seq - first) * ROOT_LOG_RECORD_SIZE + 5, 1);
	}
	check_repaired(1, 8, 0);

	/* Nothing left at all: the only record, then every file. */
	teardown();
	setup();
	publish_to(1);
	ck_assert_int_eq(root_log_mark(root_log, nullptr), 0);
	flip(1, 5, 1);
	check_repaired(1, 0, 0);

	char path[ROOT_LOG_PATH_SIZE];
	ck_assert_int_eq(disk_unlink(disk, root_log_path(1, path)), 0);
	root_log_close(root_log);
	root_log = nullptr;
	check_repaired(1, 0, 0);

	/* The older roots were pruned, and the last one is unreadable. */
	teardown();
	setup();
	publish_to(2);
	ck_assert_int_eq(root_log_prune(root_log, 2, nullptr), 0);
	flip(1, ROOT_LOG_RECORD_SIZE + 5, 1);
	check_repaired(1, 0, 0);
}
END_TEST

static const struct disk_ops *plain_ops;
static unsigned reads_until_refused, refusals_left;

static int refuse_some(struct disk_file *file, void *data, size_t size, uint64_t offset,
		       size_t *ret)
{
	if (reads_until_refused)
		reads_until_refused--;
	else if (refusals_left && refusals_left--)
		return -EIO;
	return plain_ops->read(file, data, size, offset, ret);
}

/*
 * Next to a damaged record, _i reads in a row fail from the Nth on: no other record may be lost
 * because of that.
 */
START_TEST(a_transient_read_error_loses_no_root)
{
	const uint64_t lost = 30, last = 70;
	const unsigned refusals = (unsigned)_i;
	bool refused = true;

	for (unsigned nth = 0; refused; nth++) {
		teardown();
		setup();
		publish_to(last);
		ck_assert_int_eq(root_log_mark(root_log, nullptr), 0);
		flip(1, (lost - 1) * ROOT_LOG_RECORD_SIZE + 30, 4);
		root_log_close(root_log);
		root_log = nullptr;
		reads_until_refused = nth;
		refusals_left = refusals;
		plain_ops = disk->ops;
		struct disk_ops refusing = *plain_ops;
		refusing.read = refuse_some;
		disk->ops = &refusing;
		int r = root_log_repair(disk, nullptr, nullptr, nullptr, nullptr);
		refused = refusals_left < refusals;
		disk->ops = plain_ops;
		if (r < 0)
			ck_assert_int_eq(root_log_repair(disk, nullptr, nullptr, nullptr, nullptr),
					 0);
		reopen_ok();
		ck_assert_uint_eq(last_seq(), last);
		for (uint64_t seq = 1; seq <= last; seq++) {
			struct root_record record;
			r = root_log_get(root_log, seq, &record);
			ck_assert_msg(r == (seq == lost ? -ENOENT : 0), "read %u: root %llu: %d",
				      nth, (unsigned long long)seq, r);
		}
	}
}
END_TEST

START_TEST(traces_behind_the_end_are_cleared)
{
	publish_to(9);
	/* Roots 7 to 9 are unreadable, but their remains show that they existed. */
	for (uint64_t seq = 7; seq <= 9; seq++)
		flip(1, (seq - 1) * ROOT_LOG_RECORD_SIZE + 5, 1);
	check_repaired(1, 6, 0);
}
END_TEST

START_TEST(a_sound_log_is_left_alone)
{
	publish_to(9);
	root_log_close(root_log);
	root_log = nullptr;
	fixes = 0;
	ck_assert_int_eq(root_log_repair(disk, nullptr, count_fix, nullptr, nullptr), 0);
	ck_assert_uint_eq(fixes, 0);
	reopen_ok();
	check_all(1, 9);
}
END_TEST

/* ---- Codec ---- */

START_TEST(every_prefix_is_short)
{
	uint8_t bytes[ROOT_LOG_RECORD_SIZE];
	struct root_record record = record_of(33);
	struct root_log_entry entry;
	struct hash previous = {{1}};
	struct root_log_kept kept = {.first = 5, .acknowledged = 9}, got;
	struct hash self = root_log_encode(&record, &previous, bytes);
	for (size_t i = 0; i < sizeof(bytes); i++)
		ck_assert_int_eq(root_log_decode((struct slice){bytes, i}, &entry), -ENODATA);
	ck_assert_int_eq(root_log_decode((struct slice){bytes, sizeof(bytes)}, &entry), 0);
	check_record(&entry.record, 33);
	ck_assert(hash_equal(&entry.self, &self));
	ck_assert(hash_equal(&entry.previous, &previous));
	memset(bytes, 0, sizeof(bytes));
	ck_assert_int_eq(root_log_decode((struct slice){bytes, sizeof(bytes)}, &entry), -ENOENT);

	root_log_encode_kept(&kept, bytes);
	for (size_t i = 0; i < ROOT_LOG_KEPT_SIZE; i++)
		ck_assert_int_eq(root_log_decode_kept((struct slice){bytes, i}, &got), -ENODATA);
	ck_assert_int_eq(root_log_decode_kept((struct slice){bytes, ROOT_LOG_KEPT_SIZE}, &got), 0);
	ck_assert_uint_eq(got.first, 5);
	ck_assert_uint_eq(got.acknowledged, 9);
}
END_TEST

/* Counts that would lead out of the record, with a hash that matches. */
START_TEST(hostile_counts_are_refused)
{
	static const struct {
		size_t offset;
		uint32_t value;
	} cases[] = {
		{4, 2},           {60, ENGINE_ROOT_BARRIER_MAX + 1},
		{60, UINT32_MAX}, {64, ENGINE_ROOT_PAYLOAD_MAX + 1},
		{64, UINT32_MAX}, {12, UINT32_MAX},
	};
	for (size_t i = 0; i < ARRAY_SIZE(cases); i++) {
		uint8_t bytes[ROOT_LOG_RECORD_SIZE];
		struct root_record record = record_of(33);
		struct root_log_entry entry = {.record.epoch = 99};
		(void)root_log_encode(&record, &(struct hash){{}}, bytes);
		store_le32(bytes + cases[i].offset, cases[i].value);
		memset(bytes + 112, 0, HASH_SIZE);
		struct hash sum = hash_of(bytes, sizeof(bytes));
		memcpy(bytes + 112, sum.bytes, HASH_SIZE);
		ck_assert_int_eq(root_log_decode((struct slice){bytes, sizeof(bytes)}, &entry),
				 -EBADMSG);
		ck_assert_uint_eq(entry.record.epoch, 99);
	}
}
END_TEST

/* ---- Speed ---- */

START_TEST(a_million_roots_open_fast)
{
	constexpr int LAST = THOROUGH ? 1000000 : 100000;
	struct timespec a, b;
	uint64_t best_us = UINT64_MAX;
	teardown();
	root_log = nullptr;
	ck_assert_int_eq(disk_memory_new((uint64_t)2 << 30, &disk), 0);
	ck_assert_int_eq(root_log_create(disk), 0);
	reopen_ok();
	publish_to(LAST);
	ck_assert_int_eq(root_log_mark(root_log, nullptr), 0);
	for (unsigned i = 0; i < 5; i++) {
		root_log_close(root_log);
		root_log = nullptr;
		(void)clock_gettime(CLOCK_MONOTONIC, &a);
		reopen_ok();
		(void)clock_gettime(CLOCK_MONOTONIC, &b);
		uint64_t us = (uint64_t)(b.tv_sec - a.tv_sec) * 1000000 +
			      (uint64_t)(b.tv_nsec / 1000) - (uint64_t)(a.tv_nsec / 1000);
		best_us = us < best_us ? us : best_us;
	}
	ck_assert_uint_eq(last_seq(), LAST);
	/* 5 ms is the goal; sanitizers take their multiple. */
	/* Ten times what a busy machine takes: sanitizers and neighbours are slow, reading all records is slower. */
	ck_assert_uint_lt(best_us, 500000);
}
END_TEST

static TCase *use_case(void)
{
	TCase *tcase = tcase_create("use");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_set_timeout(tcase, 60);
	tcase_add_test(tcase, an_empty_log);
	tcase_add_test(tcase, published_roots_are_readable);
	tcase_add_test(tcase, nothing_is_seen_before_done);
	tcase_add_test(tcase, since_finds_the_first);
	tcase_add_test(tcase, read_only_writes_nothing);
	tcase_add_test(tcase, cut_removes_the_last_record_durably);
	tcase_add_test(tcase, a_marked_record_is_not_cut);
	tcase_add_test(tcase, a_mark_makes_a_lost_end_damage);
	tcase_add_test(tcase, threads);
	tcase_add_test(tcase, a_million_roots_open_fast);
	return tcase;
}

static TCase *damage_case(void)
{
	TCase *tcase = tcase_create("damage");
	tcase_set_tags(tcase, "sequential");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_set_timeout(tcase, 60);
	tcase_add_test(tcase, every_flipped_byte_is_seen);
	tcase_add_test(tcase, every_flipped_byte_behind_the_end_is_harmless);
	tcase_add_test(tcase, a_damaged_block_at_the_end_is_no_torn_record);
	tcase_add_test(tcase, every_byte_of_kept_is_checked);
	tcase_add_test(tcase, corruption_of_pruned_roots_is_harmless);
	tcase_add_test(tcase, torn_at_every_sector);
	tcase_add_test(tcase, torn_front);
	tcase_add_loop_test(tcase, torn_behind_a_gap, 0, 2);
	tcase_add_test(tcase, exchanged_records_are_seen);
	tcase_add_test(tcase, a_forged_record_breaks_the_chain);
	tcase_add_test(tcase, check_finds_what_open_does_not_read);
	tcase_add_test(tcase, every_prefix_is_short);
	tcase_add_test(tcase, hostile_counts_are_refused);
	return tcase;
}

static TCase *repair_case(void)
{
	TCase *tcase = tcase_create("repair");
	tcase_set_tags(tcase, "sequential");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_set_timeout(tcase, 60);
	tcase_add_test(tcase, any_damaged_record_is_repaired);
	tcase_add_test(tcase, neighbours_far_records_and_forgeries_are_repaired);
	tcase_add_test(tcase, lost_files_are_repaired);
	tcase_add_test(tcase, a_lost_end_is_repaired);
	tcase_add_loop_test(tcase, a_transient_read_error_loses_no_root, 1, 4);
	tcase_add_test(tcase, traces_behind_the_end_are_cleared);
	tcase_add_test(tcase, a_sound_log_is_left_alone);
	return tcase;
}

static TCase *files_case(void)
{
	TCase *tcase = tcase_create("files");
	tcase_set_tags(tcase, "sequential");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_set_timeout(tcase, 60);
	tcase_add_test(tcase, a_failed_publication_moves_to_a_new_file);
	tcase_add_test(tcase, an_empty_new_file_proves_the_record_before_it);
	tcase_add_test(tcase, a_lost_file_is_damage);
	tcase_add_test(tcase, no_files_and_hostile_names);
	tcase_add_test(tcase, a_file_far_ahead_is_damage_and_ends);
	tcase_add_test(tcase, files_roll_and_are_pruned);
	tcase_add_test(tcase, zeros_ahead_hit_no_file_of_the_same_name);
	tcase_add_test(tcase, a_root_that_cannot_be_read_is_not_replaced_by_an_older_one);
	tcase_add_test(tcase, a_pruned_file_may_come_back);
	tcase_add_test(tcase, the_last_record_of_a_full_file);
	return tcase;
}

int main(void)
{
	Suite *suite = suite_create("root_log");
	suite_add_tcase(suite, use_case());
	suite_add_tcase(suite, damage_case());
	suite_add_tcase(suite, files_case());
	suite_add_tcase(suite, repair_case());
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
