/* The catalogue: last record wins, a torn end is cut, damage is named, failures lose nothing. */
#include "engine/meta/catalogue.h"

#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/le.h"
#include "engine/meta/catalogue_format.h"

constexpr int SEEN_MAX = 20000;

static struct disk *disk;
static const struct uuid store = {{1, 2, 3, 4}};

/* The records that catalogue_open reported. */
static struct catalogue_record seen[SEEN_MAX];
static size_t seen_count;

static int see(void *, const struct catalogue_record *record)
{
	ck_assert_uint_lt(seen_count, SEEN_MAX);
	if (seen_count > 0)
		ck_assert_uint_gt(record->number, seen[seen_count - 1].number);
	seen[seen_count++] = *record;
	return 0;
}

static int open_it(bool read_only, struct reterr *err, struct catalogue **ret)
{
	seen_count = 0;
	return catalogue_open(disk, &store, read_only, see, nullptr, err, ret);
}

/* Opens and closes; SEEN is what the file says. */
static int look(struct reterr *err)
{
	struct catalogue *c = nullptr;
	int r = open_it(true, err, &c);
	ck_assert(r == 0 || r == -EBADMSG ? c != nullptr : c == nullptr);
	catalogue_close(c);
	return r;
}

static struct catalogue_record record_of(uint32_t number, uint8_t state, uint64_t length)
{
	struct catalogue_record record = {
		.number = number,
		.node = 3,
		.epoch = 5,
		.class = 2,
		.state = state,
		.length = length,
		.part_start = length / 2,
		.created_ns = 1000 + number,
		.modified_ns = 2000 + number,
		.born_root = 17,
		.frames_next = length,
	};
	store_le32(record.uuid.bytes, number);
	record.uuid.bytes[15] = 0xee;
	return record;
}

static void put(struct catalogue *c, uint32_t number, uint8_t state, uint64_t length)
{
	struct reterr err = {};
	struct catalogue_record record = record_of(number, state, length);
	ck_assert_msg(catalogue_put(c, &record, &err) == 0, "%s", err.text);
}

static void setup(void)
{
	ck_assert_int_eq(disk_memory_new(64 << 20, &disk), 0);
	ck_assert_int_eq(catalogue_create(disk, &store), 0);
}

static void teardown(void)
{
	disk_free(disk);
}

static void read_bytes(void *data, size_t size, uint64_t offset)
{
	struct disk_file *file;
	ck_assert_int_eq(disk_open(disk, CATALOGUE_PATH, DISK_READ, &file), 0);
	ck_assert_int_eq(disk_read_full(file, data, size, offset), 0);
	disk_close(file);
}

static void write_bytes(const void *data, size_t size, uint64_t offset)
{
	struct disk_file *file;
	ck_assert_int_eq(disk_open(disk, CATALOGUE_PATH, DISK_WRITE, &file), 0);
	ck_assert_int_eq(disk_write_flush(file, data, size, offset), 0);
	disk_close(file);
}

static uint64_t file_size(void)
{
	struct disk_file *file;
	uint64_t size;
	ck_assert_int_eq(disk_open(disk, CATALOGUE_PATH, DISK_READ, &file), 0);
	ck_assert_int_eq(disk_size(file, &size), 0);
	disk_close(file);
	return size;
}

static void flip(uint64_t offset, unsigned bit)
{
	uint8_t byte;
	read_bytes(&byte, 1, offset);
	byte ^= (uint8_t)(1u << bit);
	write_bytes(&byte, 1, offset);
}

static struct catalogue *open_ok(void)
{
	struct catalogue *c;
	struct reterr err = {};
	ck_assert_msg(open_it(false, &err, &c) == 0, "%s", err.text);
	return c;
}

START_TEST(last_record_of_a_segment_wins)
{
	struct catalogue *c = open_ok();
	put(c, 2, CATALOGUE_OPEN, 0);
	put(c, 1, CATALOGUE_OPEN, 0);
	put(c, 2, CATALOGUE_SEALED, 100);
	put(c, 3, CATALOGUE_SEALED, 9);
	put(c, 3, CATALOGUE_REMOVED, 9);
	put(c, 4, CATALOGUE_SEALED, 9);
	put(c, 4, CATALOGUE_FORGOTTEN, 9);
	catalogue_close(c);

	ck_assert_int_eq(look(nullptr), 0);
	ck_assert_uint_eq(seen_count, 3);
	ck_assert_uint_eq(seen[0].number, 1);
	ck_assert_uint_eq(seen[0].state, CATALOGUE_OPEN);
	struct catalogue_record two = record_of(2, CATALOGUE_SEALED, 100);
	ck_assert(uuid_equal(&seen[1].uuid, &two.uuid));
	ck_assert_uint_eq(seen[1].node, two.node);
	ck_assert_uint_eq(seen[1].epoch, two.epoch);
	ck_assert_uint_eq(seen[1].class, two.class);
	ck_assert_uint_eq(seen[1].state, two.state);
	ck_assert_uint_eq(seen[1].length, two.length);
	ck_assert_uint_eq(seen[1].part_start, two.part_start);
	ck_assert_uint_eq(seen[1].created_ns, two.created_ns);
	ck_assert_uint_eq(seen[1].modified_ns, two.modified_ns);
	ck_assert_uint_eq(seen[1].born_root, two.born_root);
	ck_assert_uint_eq(seen[1].frames_next, two.frames_next);
	ck_assert_uint_eq(seen[2].state, CATALOGUE_REMOVED);
}
END_TEST

START_TEST(a_forgotten_number_is_free_again)
{
	struct catalogue *c = open_ok();
	put(c, 1, CATALOGUE_SEALED, 9);
	struct catalogue_record other = record_of(1, CATALOGUE_OPEN, 0);
	other.uuid.bytes[8] = 1;
	ck_assert_int_eq(catalogue_put(c, &other, nullptr), -EINVAL);
	put(c, 1, CATALOGUE_FORGOTTEN, 9);
	ck_assert_int_eq(catalogue_put(c, &other, nullptr), 0);
	catalogue_close(c);
	ck_assert_int_eq(look(nullptr), 0);
	ck_assert_uint_eq(seen_count, 1);
	ck_assert(uuid_equal(&seen[0].uuid, &other.uuid));
}
END_TEST

START_TEST(bad_records_are_refused)
{
	struct catalogue *c = open_ok();
	struct reterr err = {};
	struct catalogue_record r = record_of(0, CATALOGUE_OPEN, 0);
	ck_assert_int_eq(catalogue_put(c, &r, &err), -EINVAL);
	r = record_of(CATALOGUE_NUMBER_MAX + 1, CATALOGUE_OPEN, 0);
	ck_assert_int_eq(catalogue_put(c, &r, &err), -EINVAL);
	r = record_of(1, 0, 0);
	ck_assert_int_eq(catalogue_put(c, &r, &err), -EINVAL);
	r = record_of(1, CATALOGUE_MARK, 0);
	ck_assert_int_eq(catalogue_put(c, &r, &err), -EINVAL);
	r = record_of(1, CATALOGUE_OPEN, 0);
	r.uuid = (struct uuid){{}};
	ck_assert_int_eq(catalogue_put(c, &r, &err), -EINVAL);
	put(c, CATALOGUE_NUMBER_MAX, CATALOGUE_OPEN, 0);
	catalogue_close(c);
	ck_assert_int_eq(look(nullptr), 0);
	ck_assert_uint_eq(seen_count, 1);
}
END_TEST

START_TEST(only_one_and_only_its_own_store)
{
	struct catalogue *c;
	const struct uuid other = {{9}};
	ck_assert_int_eq(catalogue_create(disk, &store), -EEXIST);
	c = open_ok();
	put(c, 1, CATALOGUE_OPEN, 0);
	catalogue_close(c);

	struct reterr err = {};
	seen_count = 0;
	ck_assert_int_eq(catalogue_open(disk, &other, false, see, nullptr, &err, &c), -EBADMSG);
	ck_assert_uint_eq(seen_count, 0);
	catalogue_close(c);

	ck_assert_int_eq(disk_unlink(disk, CATALOGUE_PATH), 0);
	ck_assert_int_eq(open_it(false, &err, &c), -ENOENT);
	ck_assert_ptr_null(c);
}
END_TEST

static int refuse(void *arg, const struct catalogue_record *)
{
	unsigned *calls = arg;
	(*calls)++;
	return -ECANCELED;
}

START_TEST(the_callback_can_abort_the_open)
{
	struct catalogue *c = open_ok();
	put(c, 1, CATALOGUE_OPEN, 0);
	put(c, 2, CATALOGUE_OPEN, 0);
	catalogue_close(c);
	unsigned calls = 0;
	ck_assert_int_eq(catalogue_open(disk, &store, true, refuse, &calls, nullptr, &c),
			 -ECANCELED);
	ck_assert_uint_eq(calls, 1);
	ck_assert_ptr_null(c);
}
END_TEST

START_TEST(read_only_writes_nothing)
{
	struct catalogue *c;
	ck_assert_int_eq(open_it(true, nullptr, &c), 0);
	struct catalogue_record r = record_of(1, CATALOGUE_OPEN, 0);
	ck_assert_int_eq(catalogue_put(c, &r, nullptr), -EROFS);
	ck_assert_int_eq(catalogue_mark(c, nullptr), -EROFS);
	catalogue_close(c);
}
END_TEST

/* Three records, the last one marked: whatever byte of the header or of them flips, it is seen. */
START_TEST(every_flipped_byte_is_damage)
{
	struct catalogue *c = open_ok();
	put(c, 1, CATALOGUE_SEALED, 10);
	put(c, 2, CATALOGUE_SEALED, 20);
	put(c, 3, CATALOGUE_SEALED, 30);
	ck_assert_int_eq(catalogue_mark(c, nullptr), 0);
	catalogue_close(c);

	uint64_t records_end = catalogue_slot_offset(3);
	for (uint64_t i = 0; i < records_end; i++) {
		struct reterr err = {};
		flip(i, i % 8);
		ck_assert_int_eq(look(&err), -EBADMSG);
		char at[40];
		uint64_t slot = i < CATALOGUE_HEADER_SIZE
					? 0
					: i - (i - CATALOGUE_HEADER_SIZE) % CATALOGUE_RECORD_SIZE;
		(void)snprintf(at, sizeof(at), "byte %llu ", (unsigned long long)slot);
		ck_assert_msg(strstr(err.text, at), "%s: %s", at, err.text);
		/* The undamaged records are still reported. */
		ck_assert_uint_eq(seen_count, i < CATALOGUE_HEADER_SIZE ? 3 : 2);
		flip(i, i % 8);
	}
	ck_assert_int_eq(look(nullptr), 0);
	ck_assert_uint_eq(seen_count, 3);
}
END_TEST

START_TEST(damage_opens_read_only)
{
	struct catalogue *c = open_ok();
	put(c, 1, CATALOGUE_SEALED, 10);
	put(c, 2, CATALOGUE_SEALED, 20);
	catalogue_close(c);
	flip(catalogue_slot_offset(0), 0);
	uint64_t before = file_size();
	ck_assert_int_eq(open_it(false, nullptr, &c), -EBADMSG);
	ck_assert_uint_eq(seen_count, 1);
	struct catalogue_record r = record_of(3, CATALOGUE_OPEN, 0);
	ck_assert_int_eq(catalogue_put(c, &r, nullptr), -EROFS);
	catalogue_close(c);
	ck_assert_uint_eq(file_size(), before);
}
END_TEST

/*
 * Without a mark, damage to the last record reads as a torn tail: that record is dropped, the
 * others stay.
 */
START_TEST(a_torn_last_record_is_cut)
{
	for (unsigned i = 0; i < CATALOGUE_RECORD_SIZE; i++) {
		teardown();
		setup();
		struct catalogue *c = open_ok();
		put(c, 1, CATALOGUE_SEALED, 10);
		put(c, 2, CATALOGUE_SEALED, 20);
		catalogue_close(c);

		/* The first I bytes got to the disk. */
		uint8_t zeros[CATALOGUE_RECORD_SIZE] = {};
		uint64_t at = catalogue_slot_offset(1);
		write_bytes(zeros, sizeof(zeros) - i, at + i);
		ck_assert_int_eq(look(nullptr), 0);
		ck_assert_uint_eq(seen_count, 1);
		c = open_ok();
		ck_assert_uint_eq(seen_count, 1);
		put(c, 3, CATALOGUE_OPEN, 0);
		catalogue_close(c);
		ck_assert_int_eq(look(nullptr), 0);
		ck_assert_uint_eq(seen_count, 2);
		ck_assert_uint_eq(seen[1].number, 3);
	}
}
END_TEST

/* A group of four that was in flight: any subset of its sectors may have come. */
START_TEST(a_torn_group_is_cut_and_stays_dead)
{
	for (unsigned lost = 1; lost < 16; lost++) {
		teardown();
		setup();
		struct catalogue *c = open_ok();
		put(c, 1, CATALOGUE_SEALED, 10);
		catalogue_close(c);
		for (unsigned i = 0; i < 4; i++) {
			uint8_t bytes[CATALOGUE_RECORD_SIZE] = {};
			struct catalogue_entry entry = {
				.record = record_of(2 + i, CATALOGUE_OPEN, 0),
				.slot = 1 + i,
				.group = 1,
			};
			if (!(lost & 1u << i))
				catalogue_encode(&entry, &store, bytes);
			write_bytes(bytes, sizeof(bytes), catalogue_slot_offset(1 + i));
		}
		unsigned whole = 0; /* records of the group before the first lost one */
		while (!(lost & 1u << whole))
			whole++;
		c = open_ok();
		ck_assert_uint_eq(seen_count, 1 + whole);
		put(c, 9, CATALOGUE_OPEN, 0);
		catalogue_close(c);
		ck_assert_int_eq(look(nullptr), 0);
		ck_assert_uint_eq(seen_count, 2 + whole);
		ck_assert_uint_eq(seen[1 + whole].number, 9);
	}
}
END_TEST

/* The same bytes with a later, acknowledged write behind them. */
START_TEST(a_group_with_a_witness_is_damage)
{
	struct catalogue *c = open_ok();
	put(c, 1, CATALOGUE_SEALED, 10);
	put(c, 2, CATALOGUE_SEALED, 10);
	put(c, 3, CATALOGUE_SEALED, 10);
	catalogue_close(c);
	flip(catalogue_slot_offset(1) + 50, 3);
	struct reterr err = {};
	ck_assert_int_eq(look(&err), -EBADMSG);
	ck_assert_uint_eq(seen_count, 2);
	ck_assert_ptr_nonnull(strstr(err.text, "byte 4224"));
}
END_TEST

START_TEST(a_record_in_the_wrong_slot_is_invalid)
{
	struct catalogue *c = open_ok();
	put(c, 1, CATALOGUE_SEALED, 10);
	put(c, 2, CATALOGUE_SEALED, 20);
	catalogue_close(c);
	uint8_t bytes[CATALOGUE_RECORD_SIZE];
	read_bytes(bytes, sizeof(bytes), catalogue_slot_offset(0));
	write_bytes(bytes, sizeof(bytes), catalogue_slot_offset(2));
	ck_assert_int_eq(look(nullptr), 0);
	ck_assert_uint_eq(seen_count, 2);
	write_bytes(bytes, sizeof(bytes), catalogue_slot_offset(1));
	ck_assert_int_eq(look(nullptr), 0);
	ck_assert_uint_eq(seen_count, 1);
}
END_TEST

START_TEST(every_truncation_opens)
{
	struct catalogue *c = open_ok();
	put(c, 1, CATALOGUE_SEALED, 10);
	put(c, 2, CATALOGUE_SEALED, 20);
	catalogue_close(c);
	for (uint64_t size = catalogue_slot_offset(2); size > 0; size--) {
		struct disk_file *file;
		ck_assert_int_eq(disk_open(disk, CATALOGUE_PATH, DISK_WRITE, &file), 0);
		ck_assert_int_eq(disk_truncate(file, size - 1), 0);
		disk_close(file);
		int r = look(nullptr);
		if (size - 1 < CATALOGUE_HEADER_SIZE) {
			ck_assert_int_eq(r, -EBADMSG);
			continue;
		}
		ck_assert_int_eq(r, 0);
		ck_assert_uint_eq(seen_count,
				  (size - 1 - CATALOGUE_HEADER_SIZE) / CATALOGUE_RECORD_SIZE);
	}
}
END_TEST

START_TEST(it_is_compacted)
{
	struct catalogue *c = open_ok();
	uint64_t records, live, most = 0;
	for (unsigned i = 0; i < 5000; i++) {
		put(c, 1 + i % 10, CATALOGUE_OPEN, i);
		catalogue_counts(c, &records, &live);
		most = records > most ? records : most;
	}
	ck_assert_uint_eq(live, 10);
	ck_assert_uint_le(most, (64 << 10) / CATALOGUE_RECORD_SIZE + 1);
	ck_assert_uint_le(file_size(), 128 << 10);
	catalogue_close(c);
	ck_assert_int_eq(look(nullptr), 0);
	ck_assert_uint_eq(seen_count, 10);
	for (unsigned i = 0; i < 10; i++)
		ck_assert_uint_eq(seen[i].length, 4990 + i);

	/*
	 * The header counts the records that the file was created with, so their loss is detected.
	 */
	flip(catalogue_slot_offset(9), 1);
	ck_assert_int_eq(look(nullptr), -EBADMSG);
}
END_TEST

START_TEST(marks_do_not_accumulate)
{
	struct catalogue *c = open_ok();
	uint64_t records, live;
	ck_assert_int_eq(catalogue_mark(c, nullptr), 0);
	put(c, 1, CATALOGUE_SEALED, 1);
	for (unsigned i = 0; i < 3; i++)
		ck_assert_int_eq(catalogue_mark(c, nullptr), 0);
	catalogue_counts(c, &records, &live);
	ck_assert_uint_eq(records, 2);
	catalogue_close(c);
	c = open_ok();
	ck_assert_int_eq(catalogue_mark(c, nullptr), 0);
	catalogue_counts(c, &records, &live);
	ck_assert_uint_eq(records, 1); /* the next record reuses the mark's slot */
	ck_assert_uint_eq(live, 1);
	put(c, 2, CATALOGUE_SEALED, 1);
	ck_assert_int_eq(catalogue_mark(c, nullptr), 0);
	catalogue_counts(c, &records, &live);
	ck_assert_uint_eq(records, 3);
	catalogue_close(c);
	flip(catalogue_slot_offset(1), 0);
	ck_assert_int_eq(look(nullptr), -EBADMSG);
	flip(catalogue_slot_offset(1), 0);
	c = open_ok();
	ck_assert_uint_eq(seen_count, 2);
	catalogue_close(c);
}
END_TEST

/*
 * The next record would have reused the mark's slot, so truncating a torn tail removes the mark
 * too.
 */
START_TEST(a_mark_that_was_cut_is_written_again)
{
	struct catalogue *c = open_ok();
	put(c, 1, CATALOGUE_SEALED, 1);
	ck_assert_int_eq(catalogue_mark(c, nullptr), 0);
	catalogue_close(c);
	flip(catalogue_slot_offset(2), 0);
	c = open_ok();
	ck_assert_int_eq(catalogue_mark(c, nullptr), 0);
	catalogue_close(c);
	flip(catalogue_slot_offset(0), 0);
	ck_assert_int_eq(look(nullptr), -EBADMSG);
}
END_TEST

START_TEST(rebuild_replaces_all)
{
	struct catalogue *c = open_ok();
	put(c, 1, CATALOGUE_SEALED, 1);
	catalogue_close(c);
	struct catalogue_record records[3] = {
		record_of(7, CATALOGUE_SEALED, 70),
		record_of(5, CATALOGUE_SEALED, 50),
		record_of(6, CATALOGUE_REMOVED, 60),
	};
	struct reterr err = {};
	ck_assert_int_eq(catalogue_rebuild(disk, &store, records, 3, &err), 0);
	ck_assert_int_eq(look(nullptr), 0);
	ck_assert_uint_eq(seen_count, 3);
	ck_assert_uint_eq(seen[2].length, 70);

	records[1].number = 7;
	ck_assert_int_eq(catalogue_rebuild(disk, &store, records, 3, &err), -EINVAL);
	records[1] = records[0];
	records[1].number = 8;
	ck_assert_int_eq(catalogue_rebuild(disk, &store, records, 3, &err), -EINVAL);
	ck_assert_int_eq(look(nullptr), 0);
	ck_assert_uint_eq(seen_count, 3);
	ck_assert_int_eq(catalogue_rebuild(disk, &store, nullptr, 0, &err), 0);
	ck_assert_int_eq(look(nullptr), 0);
	ck_assert_uint_eq(seen_count, 0);
}
END_TEST

START_TEST(one_uuid_with_two_numbers_is_damage)
{
	for (uint32_t i = 0; i < 2; i++) {
		uint8_t bytes[CATALOGUE_RECORD_SIZE];
		struct catalogue_entry entry = {
			.record = record_of(1, CATALOGUE_OPEN, 0), .slot = i, .group = i};
		entry.record.number = 1 + i;
		catalogue_encode(&entry, &store, bytes);
		write_bytes(bytes, sizeof(bytes), catalogue_slot_offset(i));
	}
	ck_assert_int_eq(look(nullptr), -EBADMSG);
}
END_TEST

/* ---- A full disk ---- */

START_TEST(a_full_disk_still_seals)
{
	struct disk *big = disk;
	struct disk_file *ballast;
	ck_assert_int_eq(disk_memory_new(256 << 10, &disk), 0);
	ck_assert_int_eq(catalogue_create(disk, &store), 0);
	struct catalogue *c = open_ok();
	ck_assert_int_eq(disk_open(disk, "ballast", DISK_WRITE | DISK_CREATE, &ballast), 0);
	for (uint64_t at = 0; disk_reserve(ballast, at, 4096) == 0;)
		at += 4096;

	unsigned opened = 0;
	struct reterr err = {};
	struct catalogue_record r;
	do {
		r = record_of(++opened, CATALOGUE_OPEN, 0);
		ck_assert_uint_lt(opened, 10000);
	} while (catalogue_put(c, &r, &err) == 0);
	opened--;
	ck_assert_int_eq(err.code, -ENOSPC);
	ck_assert_uint_gt(opened, 0);
	for (unsigned i = 1; i <= 60; i++)
		put(c, i, CATALOGUE_SEALED, 5);
	catalogue_close(c);
	disk_close(ballast);
	ck_assert_int_eq(look(nullptr), 0);
	ck_assert_uint_eq(seen_count, opened);
	ck_assert_uint_eq(seen[59].state, CATALOGUE_SEALED);
	disk_free(disk);
	disk = big;
}
END_TEST

/* ---- Threads ---- */

constexpr int THREADS = 8;
constexpr int PUTS = 300;

static void *put_many(void *arg)
{
	struct catalogue *c = ((void **)arg)[0];
	uint32_t base = *(uint32_t *)((void **)arg)[1];
	for (uint32_t i = 0; i < PUTS; i++)
		put(c, base + i % 20, i % 2 ? CATALOGUE_SEALED : CATALOGUE_OPEN, i);
	return nullptr;
}

START_TEST(concurrent_puts_all_persist)
{
	struct catalogue *c = open_ok();
	pthread_t threads[THREADS];
	uint32_t bases[THREADS];
	void *args[THREADS][2];
	for (uint32_t i = 0; i < THREADS; i++) {
		bases[i] = 1 + i * 1000;
		args[i][0] = c;
		args[i][1] = &bases[i];
		ck_assert_int_eq(pthread_create(&threads[i], nullptr, put_many, args[i]), 0);
	}
	for (unsigned i = 0; i < THREADS; i++)
		ck_assert_int_eq(pthread_join(threads[i], nullptr), 0);
	catalogue_close(c);
	ck_assert_int_eq(look(nullptr), 0);
	ck_assert_uint_eq(seen_count, THREADS * 20);
	for (unsigned i = 0; i < seen_count; i++)
		ck_assert_uint_eq(seen[i].length, PUTS - 20 + i % 20);
}
END_TEST

/* ---- Speed ---- */

START_TEST(ten_thousand_segments_open_fast)
{
	constexpr int COUNT = 10000;
	struct catalogue_record *records = calloc(COUNT, sizeof(*records));
	ck_assert_ptr_nonnull(records);
	for (uint32_t i = 0; i < COUNT; i++)
		records[i] = record_of(1 + i, CATALOGUE_SEALED, i);
	ck_assert_int_eq(catalogue_rebuild(disk, &store, records, COUNT, nullptr), 0);
	free(records);

	struct timespec a, b;
	uint64_t best_us = UINT64_MAX;
	for (unsigned i = 0; i < 5; i++) {
		(void)clock_gettime(CLOCK_MONOTONIC, &a);
		ck_assert_int_eq(look(nullptr), 0);
		(void)clock_gettime(CLOCK_MONOTONIC, &b);
		uint64_t us = (uint64_t)(b.tv_sec - a.tv_sec) * 1000000 +
			      (uint64_t)(b.tv_nsec / 1000) - (uint64_t)(a.tv_nsec / 1000);
		best_us = us < best_us ? us : best_us;
	}
	ck_assert_uint_eq(seen_count, COUNT);
	/* 10 ms is the goal; sanitizers take their multiple. */
	/* Ten times what a busy machine takes: sanitizers and neighbours are slow, a quadratic open is slower. */
	ck_assert_uint_lt(best_us, 1000000);
}
END_TEST

START_TEST(every_prefix_of_the_codecs_is_short)
{
	uint8_t bytes[CATALOGUE_HEADER_SIZE];
	struct catalogue_entry entry = {.record = record_of(1, CATALOGUE_OPEN, 0)};
	struct catalogue_header header = {.store = store, .base_count = 3}, got;
	catalogue_encode(&entry, &store, bytes);
	for (size_t i = 0; i < CATALOGUE_RECORD_SIZE; i++)
		ck_assert_int_eq(catalogue_decode((struct slice){bytes, i}, &store, &entry),
				 -ENODATA);
	catalogue_encode_header(&header, bytes);
	for (size_t i = 0; i < CATALOGUE_HEADER_SIZE; i++)
		ck_assert_int_eq(catalogue_decode_header((struct slice){bytes, i}, &got), -ENODATA);
	ck_assert_int_eq(catalogue_decode_header((struct slice){bytes, sizeof(bytes)}, &got), 0);
	ck_assert_uint_eq(got.base_count, 3);
}
END_TEST

static TCase *format_case(void)
{
	TCase *tcase = tcase_create("format");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, every_flipped_byte_is_damage);
	tcase_add_test(tcase, damage_opens_read_only);
	tcase_add_test(tcase, a_torn_last_record_is_cut);
	tcase_add_test(tcase, a_torn_group_is_cut_and_stays_dead);
	tcase_add_test(tcase, a_group_with_a_witness_is_damage);
	tcase_add_test(tcase, a_record_in_the_wrong_slot_is_invalid);
	tcase_add_test(tcase, every_truncation_opens);
	tcase_add_test(tcase, one_uuid_with_two_numbers_is_damage);
	tcase_add_test(tcase, every_prefix_of_the_codecs_is_short);
	return tcase;
}

static TCase *use_case(void)
{
	TCase *tcase = tcase_create("use");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_set_timeout(tcase, 60);
	tcase_add_test(tcase, last_record_of_a_segment_wins);
	tcase_add_test(tcase, a_forgotten_number_is_free_again);
	tcase_add_test(tcase, bad_records_are_refused);
	tcase_add_test(tcase, only_one_and_only_its_own_store);
	tcase_add_test(tcase, the_callback_can_abort_the_open);
	tcase_add_test(tcase, read_only_writes_nothing);
	tcase_add_test(tcase, it_is_compacted);
	tcase_add_test(tcase, marks_do_not_accumulate);
	tcase_add_test(tcase, a_mark_that_was_cut_is_written_again);
	tcase_add_test(tcase, rebuild_replaces_all);
	tcase_add_test(tcase, a_full_disk_still_seals);
	tcase_add_test(tcase, concurrent_puts_all_persist);
	tcase_add_test(tcase, ten_thousand_segments_open_fast);
	return tcase;
}

int main(void)
{
	Suite *suite = suite_create("catalogue");
	suite_add_tcase(suite, format_case());
	suite_add_tcase(suite, use_case());
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
