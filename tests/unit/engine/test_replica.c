/* The store of a follower: what another member wrote is there as it was written, also after a power cut at any step. */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/part/format.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/fake_clock.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"
#include "tests/lib/wait.h"

constexpr int BLOCK = 64 << 10;    /* so that a part has 4 MiB */
constexpr int LARGE = 5 << 20;     /* more than one part */
constexpr int PIECE_MAX = 2 << 20; /* of a copy */
constexpr int FRAMES_MAX = 64;
constexpr int CLASSES = 10; /* segments of the original, at least one of each class */
constexpr int ROOTS = 3;

static struct disk *original_disk, *disk;
static struct engine *original, *e;
static uint8_t bytes[PIECE_MAX], others[PIECE_MAX];

static struct engine *open_as(struct disk *on, enum engine_member member)
{
	const struct engine_options options = {.member = member, .flush_interval_ms = 1000 * 1000};
	struct engine *ret = nullptr;

	ret = open_engine(on, &options);
	return ret;
}

static struct disk *new_store(uint64_t seed)
{
	const struct engine_format_options format = {.block_size = BLOCK};
	struct disk *ret = sim_disk_new(seed);

	ck_assert_int_eq(engine_format(ret, &format, nullptr), 0);
	return ret;
}

/* ---- The original --------------------------------------------------------------------------- */

static struct engine_pointer atom(enum engine_class class, uint8_t format, size_t size)
{
	struct iovec iov = {.iov_base = bytes, .iov_len = size};
	struct engine_pointer ret;

	ck_assert_int_eq(engine_append(original, class, format, &iov, 1, &ret), 0);
	return ret;
}

static struct engine_segment *client_segment(uint8_t name, size_t size)
{
	const struct uuid uuid = {{name}};
	struct iovec iov = {.iov_base = bytes, .iov_len = size};
	struct engine_segment *ret;

	ck_assert_int_eq(engine_segment_create(original, &uuid, &ret), 0);
	for (; size > sizeof(bytes); size -= sizeof(bytes)) {
		iov.iov_len = sizeof(bytes);
		ck_assert_int_eq(engine_segment_append(original, ret, &iov, 1, nullptr), 0);
	}
	iov.iov_len = size;
	ck_assert_int_eq(engine_segment_append(original, ret, &iov, 1, nullptr), 0);
	return ret;
}

static int read_restored(void *arg, void *data, size_t size, uint64_t offset)
{
	const uint8_t *format = arg;
	memset(data, 'r', size);
	if (offset == 0) {
		memset(data, 0, ENGINE_FRAME_HEADER_SIZE);
		((uint8_t *)data)[0] = 40;
		((uint8_t *)data)[8] = *format;
	}
	return 0;
}

static void restored_segment(uint8_t name, uint8_t format)
{
	const struct uuid uuid = {{name}};
	ck_assert_int_eq(engine_import_from(original, &uuid, 49, read_restored, &format, nullptr),
			 0);
}

static void tree_segment(uint8_t name, enum engine_class class)
{
	const struct uuid uuid = {{name}};
	struct iovec iov = {.iov_base = bytes, .iov_len = 3000};
	struct engine_segment *segment;
	uint64_t offset;

	ck_assert_int_eq(engine_segment_begin(original, class, &uuid, &segment), 0);
	for (unsigned i = 0; i < 3; i++)
		ck_assert_int_eq(engine_segment_atom(original, segment, ENGINE_FORMAT_OURS_MIN,
						     &iov, 1, &offset),
				 0);
}

static void publish(struct engine *of, const struct engine_pointer *pointer)
{
	struct engine_root root;
	ck_assert_int_eq(engine_root_publish(of, ENGINE_ROOT_EXPECT_ANY, pointer, "payload", 7,
					     &root, nullptr),
			 0);
}

static void make_original_with(size_t large)
{
	struct engine_pointer pointer;

	for (size_t i = 0; i < sizeof(bytes); i++)
		bytes[i] = (uint8_t)(i * 7 + i / 256 * 13 + i / 65536);
	for (unsigned i = 0; i < ROOTS; i++) {
		pointer = atom(ENGINE_CLASS_LOG, ENGINE_FORMAT_JSON, 100 + 30000 * i);
		(void)atom(ENGINE_CLASS_META, ENGINE_FORMAT_SMALL_FILE, 200);
		publish(original, &pointer);
	}
	(void)client_segment(1, large);
	(void)client_segment(2, 1);
	restored_segment(3, ENGINE_FORMAT_JSON);
	restored_segment(4, ENGINE_FORMAT_SMALL_FILE);
	tree_segment(5, ENGINE_CLASS_TREE_LOG);
	tree_segment(6, ENGINE_CLASS_TREE_DATA);
	tree_segment(7, ENGINE_CLASS_TREE_RUN);
	engine_roll(original, ENGINE_CLASS_LOG);
	(void)atom(ENGINE_CLASS_LOG, ENGINE_FORMAT_RAW, 10);
	ck_assert_int_eq(engine_sync(original, nullptr), 0);
}

static void make_original(void)
{
	make_original_with(LARGE);
}

/* ---- Copying and comparing ------------------------------------------------------------------ */

static struct engine_copied copied_of(struct engine *from, struct engine_segment *segment)
{
	struct engine_segment_info info;

	engine_segment_info(from, segment, &info);
	return (struct engine_copied){
		.uuid = info.uuid,
		.class = info.class,
		.fileless = info.class == ENGINE_CLASS_RESTORED && !info.small_files,
		.node = info.node,
		.created_ns = info.created_ns,
	};
}

static uint64_t length_in(struct engine *of, const struct uuid *uuid)
{
	struct engine_segment *segment = engine_segment_find(of, uuid);
	struct engine_segment_info info = {};

	if (segment)
		engine_segment_info(of, segment, &info);
	return info.length;
}

/* The next SIZE bytes of SEGMENT that E lacks. 0 if it has all, else 1; or the error. */
static int copy_piece(struct engine *from, struct engine_segment *segment, size_t size)
{
	const struct engine_copied copied = copied_of(from, segment);
	uint64_t at = length_in(e, &copied.uuid);
	size_t got;

	ck_assert_int_eq(engine_read(from, segment, others, size, at, 0, &got, nullptr), 0);
	if (got == 0)
		return 0;
	int r = engine_copy_append(e, &copied, others, got, at, nullptr);
	return r < 0 ? r : 1;
}

static int copy_root(struct engine *from, uint64_t seq)
{
	struct engine_root root;
	ck_assert_int_eq(engine_root_get(from, seq, &root), 0);
	return engine_copy_root(e, &root, nullptr);
}

static void copy_all(struct engine *from, size_t piece)
{
	struct engine_segment *segment;
	uint64_t first, last, here;
	int r;

	for (uint32_t number = 0; (segment = engine_segment_next(from, number));
	     number = engine_segment_number(segment)) {
		while ((r = copy_piece(from, segment, piece)) > 0)
			;
		ck_assert_int_eq(r, 0);
	}
	ck_assert_int_eq(engine_sync_here(e, nullptr), 0);
	engine_root_range(from, &first, &last);
	engine_root_range(e, &(uint64_t){}, &here);
	for (uint64_t seq = here ? here + 1 : first; seq && seq <= last; seq++)
		ck_assert_int_eq(copy_root(from, seq), 0);
}

/* Every byte of COPY equals the byte of SEGMENT at the same offset. */
static void check_bytes(struct engine_segment *segment, struct engine_segment *copy)
{
	uint64_t at = 0;
	size_t got, there;

	do {
		ck_assert_int_eq(engine_read(e, copy, others, sizeof(others), at, 0, &got, nullptr),
				 0);
		ck_assert_int_eq(engine_read(original, segment, bytes, got, at, 0, &there, nullptr),
				 0);
		ck_assert_uint_eq(got, there);
		ck_assert_mem_eq(bytes, others, got);
		at += got;
	} while (got > 0);
}

static void check_frames(struct engine_segment *segment, struct engine_segment *copy)
{
	struct engine_frame frames[FRAMES_MAX], copies[FRAMES_MAX];
	size_t count, copy_count;

	ck_assert_int_eq(engine_frames(original, segment, 0, frames, FRAMES_MAX, &count), 0);
	ck_assert_int_eq(engine_frames(e, copy, 0, copies, FRAMES_MAX, &copy_count), 0);
	ck_assert_uint_eq(count, copy_count);
	for (size_t i = 0; i < count; i++) {
		ck_assert_uint_eq(frames[i].offset, copies[i].offset);
		ck_assert_uint_eq(frames[i].size, copies[i].size);
	}
}

static void check_root(uint64_t seq)
{
	struct engine_root root, copy;

	ck_assert_int_eq(engine_root_get(original, seq, &root), 0);
	ck_assert_int_eq(engine_root_get(e, seq, &copy), 0);
	ck_assert_uint_eq(copy.seq, root.seq);
	ck_assert_uint_eq(copy.time_ns, root.time_ns);
	ck_assert_uint_eq(copy.node, root.node);
	ck_assert(uuid_equal(&copy.pointer.segment, &root.pointer.segment));
	ck_assert_uint_eq(copy.pointer.offset, root.pointer.offset);
	ck_assert_uint_eq(copy.payload_size, root.payload_size);
	ck_assert_mem_eq(copy.payload, root.payload, root.payload_size);
}

static void check_same(void)
{
	struct engine_segment *segment;
	uint64_t first, last, copy_first, copy_last;
	unsigned count = 0;

	for (uint32_t number = 0; (segment = engine_segment_next(original, number)); count++) {
		const struct engine_copied wanted = copied_of(original, segment);
		struct engine_segment *copy = engine_segment_find(e, &wanted.uuid);
		number = engine_segment_number(segment);
		ck_assert_ptr_nonnull(copy);
		const struct engine_copied got = copied_of(e, copy);
		ck_assert_int_eq(got.class, wanted.class);
		ck_assert_int_eq(got.fileless, wanted.fileless);
		ck_assert_uint_eq(got.node, wanted.node);
		ck_assert_uint_eq(got.created_ns, wanted.created_ns);
		ck_assert_uint_eq(length_in(e, &wanted.uuid), length_in(original, &wanted.uuid));
		check_bytes(segment, copy);
		check_frames(segment, copy);
	}
	ck_assert_uint_ge(count, CLASSES);
	engine_root_range(original, &first, &last);
	engine_root_range(e, &copy_first, &copy_last);
	ck_assert_uint_eq(first, copy_first);
	ck_assert_uint_eq(last, copy_last);
	for (uint64_t seq = first; seq <= last; seq++)
		check_root(seq);
}

static void check_sound(void)
{
	const struct engine_fsck_options options = {.deep = true};
	struct engine_fsck_result result;

	ck_assert_int_eq(engine_fsck(disk, &options, &result, nullptr), 0);
	ck_assert_uint_eq(result.problems, 0);
}

static void setup(void)
{
	original_disk = new_store(1);
	original = open_as(original_disk, ENGINE_WRITER);
	disk = new_store(2);
	e = open_as(disk, ENGINE_FOLLOWER);
}

static void teardown(void)
{
	engine_abandon(e);
	engine_abandon(original);
	disk_free(disk);
	disk_free(original_disk);
}

/* ---- Copies --------------------------------------------------------------------------------- */

static void reopen(enum engine_member member)
{
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	e = open_as(disk, member);
}

START_TEST(a_copy_opens_as_a_store_like_the_original)
{
	static const size_t pieces[] = {PIECE_MAX, 4097, 1 << 20};

	make_original();
	copy_all(original, pieces[_i]);
	check_same();
	reopen(ENGINE_ALONE);
	check_same();

	/* The store accepts writes of its own. */
	struct iovec iov = {.iov_base = bytes, .iov_len = 5};
	struct engine_pointer pointer;
	struct engine_root root;
	ck_assert_int_eq(engine_append(e, ENGINE_CLASS_LOG, 0, &iov, 1, &pointer), 0);
	ck_assert_int_eq(engine_root_publish(e, ROOTS, &pointer, nullptr, 0, &root, nullptr), 0);
	ck_assert_uint_eq(root.seq, ROOTS + 1);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	e = nullptr;
	check_sound();
}
END_TEST

/* Each piece comes after another start, so in another part. */
START_TEST(a_copy_resumes_after_a_restart)
{
	struct engine_segment *segment;

	make_original();
	for (unsigned round = 0; round < 4; round++) {
		for (uint32_t number = 0; (segment = engine_segment_next(original, number));
		     number = engine_segment_number(segment))
			ck_assert_int_ge(copy_piece(original, segment, 33), 0);
		if (round % 2 == 0) {
			reopen(ENGINE_FOLLOWER);
			continue;
		}
		ck_assert_int_eq(engine_sync_here(e, nullptr), 0);
		engine_abandon(e);
		e = open_as(disk, ENGINE_FOLLOWER);
	}
	copy_all(original, PIECE_MAX);
	reopen(ENGINE_FOLLOWER);
	check_same();
}
END_TEST

/*
 * The leader has lost power, and with it bytes that were not durable yet. Another member has them.
 */
START_TEST(a_leader_recovers_lost_data)
{
	make_original();
	struct engine_segment *segment = client_segment(9, 3000);
	(void)atom(ENGINE_CLASS_LOG, ENGINE_FORMAT_RAW, 4000);
	copy_all(original, PIECE_MAX);

	/* The two stores swap roles. */
	struct uuid uuid = *engine_segment_uuid(segment);
	engine_abandon(original);
	struct disk *crashed = sim_disk_crash(original_disk, 0);
	disk_free(original_disk);
	original_disk = disk;
	original = e;
	disk = crashed;
	e = open_as(disk, ENGINE_FOLLOWER);
	ck_assert_uint_eq(length_in(e, &uuid), 0);
	copy_all(original, PIECE_MAX);
	check_same();
	reopen(ENGINE_WRITER);
	check_same();
}
END_TEST

START_TEST(mismatched_input_is_refused)
{
	make_original();
	struct engine_segment *segment = engine_segment_find(original, &(struct uuid){{1}});
	struct engine_copied copied = copied_of(original, segment);

	ck_assert_int_eq(engine_copy_append(e, &copied, bytes, 5, 5, nullptr), -ESTALE);
	ck_assert_int_eq(engine_copy_append(e, &copied, bytes, 5, 0, nullptr), 0);
	ck_assert_int_eq(engine_copy_append(e, &copied, bytes, 5, 0, nullptr), -ESTALE);
	ck_assert_int_eq(engine_copy_append(e, &copied, bytes, 5, 6, nullptr), -ESTALE);
	copied.created_ns++;
	ck_assert_int_eq(engine_copy_append(e, &copied, bytes, 5, 5, nullptr), -ESTALE);
	copied.created_ns--;
	ck_assert_int_eq(engine_copy_append(e, &copied, bytes, 5, 5, nullptr), 0);
	copied.class = (enum engine_class)4;
	ck_assert_int_eq(engine_copy_append(e, &copied, bytes, 5, 10, nullptr), -EINVAL);

	ck_assert_int_eq(engine_copy_remove(e, &copied.uuid, nullptr), 0);
	ck_assert_ptr_null(engine_segment_find(e, &copied.uuid));
	ck_assert_int_eq(engine_copy_remove(e, &copied.uuid, nullptr), 0);
	/* Another one of that name. */
	copied.class = ENGINE_CLASS_TREE_DATA;
	ck_assert_int_eq(engine_copy_append(e, &copied, bytes, 7, 0, nullptr), 0);
	reopen(ENGINE_FOLLOWER);
	ck_assert_uint_eq(length_in(e, &copied.uuid), 7);
}
END_TEST

static void *commit_and_read(void *arg)
{
	const atomic_bool *done = arg;
	struct engine_segment *segment;
	uint8_t piece[4096];
	size_t got;

	while (!atomic_load(done)) {
		ck_assert_int_eq(engine_sync_here(e, nullptr), 0);
		for (uint32_t number = 0; (segment = engine_segment_next(e, number));
		     number = engine_segment_number(segment))
			ck_assert_int_eq(
				engine_read(e, segment, piece, sizeof(piece), 0, 0, &got, nullptr),
				0);
	}
	return nullptr;
}

/* Bytes come while the disk flushes others, and while programs read. */
START_TEST(one_thread_copies_and_others_commit_and_read)
{
	atomic_bool done = false;
	pthread_t threads[2];

	make_original();
	for (size_t i = 0; i < ARRAY_SIZE(threads); i++)
		ck_assert_int_eq(pthread_create(&threads[i], nullptr, commit_and_read, &done), 0);
	copy_all(original, 50000);
	ck_assert_int_eq(engine_copy_cut_roots(e, 1, nullptr), 0);
	copy_all(original, 50000);
	atomic_store(&done, true);
	for (size_t i = 0; i < ARRAY_SIZE(threads); i++)
		ck_assert_int_eq(pthread_join(threads[i], nullptr), 0);
	check_same();
}
END_TEST

/* ---- Who may write -------------------------------------------------------------------------- */

START_TEST(a_follower_writes_nothing_by_itself)
{
	const struct uuid uuid = {{9}};
	struct iovec iov = {.iov_base = bytes, .iov_len = 5};
	struct engine_segment *segment;
	struct engine_pointer pointer;
	struct engine_root root;
	struct reterr err = {};

	make_original();
	copy_all(original, PIECE_MAX);
	ck_assert_int_eq(engine_check_writable(e, &err), -EROFS);
	ck_assert_msg(strstr(err.text, "another member") != nullptr, "%s", err.text);
	ck_assert_int_eq(engine_append(e, ENGINE_CLASS_LOG, 0, &iov, 1, &pointer), -EROFS);
	/*
	 * A follower may know a segment whose bytes the leader will accept, but stores none itself.
	 */
	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), -EROFS);
	engine_segment_forget(e, segment);
	ck_assert_int_eq(engine_segment_begin(e, ENGINE_CLASS_TREE_LOG, &uuid, &segment), -EROFS);
	segment = engine_segment_find(e, &(struct uuid){{1}});
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), -EROFS);
	ck_assert_int_eq(engine_segment_remove(e, segment), -EROFS);
	ck_assert_int_eq(engine_root_current(e, &root), 0);
	ck_assert_int_eq(
		engine_root_publish(e, root.seq, &root.pointer, nullptr, 0, nullptr, nullptr),
		-EROFS);
	ck_assert_int_eq(engine_root_prune(e, root.seq, false, nullptr, nullptr), -EROFS);
	reopen(ENGINE_FOLLOWER);
	check_same();

	/* Only a follower accepts replicated data. */
	const struct engine_copied copied = {.uuid = uuid, .class = ENGINE_CLASS_FOREIGN};
	ck_assert_int_eq(engine_copy_append(original, &copied, bytes, 5, 0, nullptr), -EINVAL);
	ck_assert_int_eq(engine_copy_cut_roots(original, 0, nullptr), -EINVAL);
}
END_TEST

static struct engine *open_with(struct disk *on, enum engine_member member,
				const struct fake_clock *clock)
{
	const struct engine_options options = {.member = member, .clock = &clock->clock};
	return open_engine(on, &options);
}

static enum engine_segment_state state_in(struct engine *of, const struct uuid *uuid)
{
	struct engine_segment_info info;
	engine_segment_info(of, engine_segment_find(of, uuid), &info);
	return info.state;
}

/* A part for each line that a program appends every other minute would be many files. */
START_TEST(a_follower_keeps_parts_open_for_longer)
{
	struct fake_clock clock;
	unsigned minutes = 0;

	fake_clock_init(&clock);
	engine_abandon(original);
	engine_abandon(e);
	original = open_with(original_disk, ENGINE_WRITER, &clock);
	e = open_with(disk, ENGINE_FOLLOWER, &clock);
	/* When the second one is sealed, both engines have looked at the first one. */
	for (uint8_t name = 1; name <= 2; name++) {
		(void)client_segment(name, 10);
		copy_all(original, PIECE_MAX);
		for (; minutes < 55 &&
		       state_in(original, &(struct uuid){{name}}) != ENGINE_SEGMENT_SEALED;
		     minutes++) {
			fake_clock_advance_ms(&clock, 60 * 1000);
			let_time_pass_us(200000, "the pace of the fake clock");
		}
	}
	ck_assert_int_eq(state_in(e, &(struct uuid){{1}}), ENGINE_SEGMENT_OPEN);
}
END_TEST

/* Whether the byte at 10 of segment 1 could become another one than a follower has there already. */
static bool grows_in_two_stores(enum engine_member member, struct reterr *err)
{
	struct engine_segment *segment = client_segment(1, 10);
	struct iovec iov = {.iov_base = "x", .iov_len = 1};
	uint8_t here = 0;
	size_t got;

	ck_assert_int_eq(engine_sync(original, nullptr), 0);
	ck_assert_int_eq(engine_segment_append(original, segment, &iov, 1, nullptr), 0);
	copy_all(original, PIECE_MAX);

	/* The leader loses power, and with it data that it had sent before its own disk had it. */
	engine_abandon(original);
	struct disk *crashed = sim_disk_crash(original_disk, 0);
	disk_free(original_disk);
	original_disk = crashed;
	original = open_as(original_disk, member);
	segment = engine_segment_find(original, &(struct uuid){{1}});
	ck_assert_uint_eq(length_in(original, &(struct uuid){{1}}), 10);
	(void)engine_segment_check(original, segment, err);
	iov.iov_base = "y";
	int r = engine_segment_append(original, segment, &iov, 1, nullptr);
	ck_assert(r == 0 || r == -EROFS);
	ck_assert_int_eq(engine_read(original, segment, &here, 1, 10, 0, &got, nullptr), 0);
	return got == 1 && here != 'x';
}

START_TEST(a_writer_appends_to_no_old_segment)
{
	struct reterr err = {};

	ck_assert(!grows_in_two_stores(ENGINE_WRITER, &err));
	ck_assert_int_eq(err.code, -EROFS);
	ck_assert_msg(strstr(err.text, "open a new segment") != nullptr, "%s", err.text);
	/* New ones are as always. */
	(void)client_segment(2, 10);
	(void)atom(ENGINE_CLASS_LOG, ENGINE_FORMAT_RAW, 10);
}
END_TEST

START_TEST(without_that_rule_a_segment_grows_in_two_stores)
{
	struct reterr err = {};
	ck_assert(grows_in_two_stores(ENGINE_ALONE, &err));
	ck_assert_int_eq(err.code, 0);
}
END_TEST

/* ---- Roots ---------------------------------------------------------------------------------- */

static void check_range(uint64_t first, uint64_t last)
{
	uint64_t here_first, here_last;
	engine_root_range(e, &here_first, &here_last);
	ck_assert_uint_eq(here_first, first);
	ck_assert_uint_eq(here_last, last);
}

START_TEST(roots_begin_anywhere_and_are_cut)
{
	struct engine_root root = {.seq = (uint64_t)1 << 40, .time_ns = 5, .node = 3};
	const uint64_t first = root.seq;

	ck_assert_int_eq(engine_copy_cut_roots(e, 0, nullptr), 0);
	for (; root.seq < first + 5; root.seq++)
		ck_assert_int_eq(engine_copy_root(e, &root, nullptr), 0);
	root.seq++;
	ck_assert_int_eq(engine_copy_root(e, &root, nullptr), -EINVAL);
	check_range(first, first + 4);
	reopen(ENGINE_FOLLOWER);
	check_range(first, first + 4);

	ck_assert_int_eq(engine_copy_cut_roots(e, first + 4, nullptr), 0);
	check_range(first, first + 4);
	ck_assert_int_eq(engine_copy_cut_roots(e, first + 2, nullptr), 0);
	check_range(first, first + 2);
	root.seq = first + 3;
	root.time_ns = 77;
	ck_assert_int_eq(engine_copy_root(e, &root, nullptr), 0);
	reopen(ENGINE_FOLLOWER);
	check_range(first, first + 3);
	ck_assert_int_eq(engine_root_current(e, &root), 0);
	ck_assert_uint_eq(root.time_ns, 77);

	ck_assert_int_eq(engine_copy_cut_roots(e, first - 1, nullptr), 0);
	check_range(0, 0);
	root.seq = 7;
	ck_assert_int_eq(engine_copy_root(e, &root, nullptr), 0);
	reopen(ENGINE_FOLLOWER);
	check_range(7, 7);
	ck_assert_int_eq(engine_copy_cut_roots(e, 0, nullptr), 0);
	reopen(ENGINE_FOLLOWER);
	check_range(0, 0);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	e = nullptr;
	check_sound();
}
END_TEST

START_TEST(a_root_that_points_behind_the_end_is_refused)
{
	struct engine_root root;

	make_original();
	ck_assert_int_eq(engine_root_get(original, ROOTS, &root), 0);
	struct engine_segment *segment = engine_segment_find(original, &root.pointer.segment);
	ck_assert_int_eq(copy_piece(original, segment, 20), 1);
	ck_assert_int_eq(engine_copy_root(e, &root, nullptr), -ENODATA);
	root.pointer.offset = UINT64_MAX - 2;
	ck_assert_int_eq(engine_copy_root(e, &root, nullptr), -ENODATA);
	root.payload_size = ENGINE_ROOT_PAYLOAD_MAX + 1;
	ck_assert_int_eq(engine_copy_root(e, &root, nullptr), -EINVAL);
}
END_TEST

/*
 * A segment was created after root 3. Root 3 is replaced by another root 3 that points into the
 * segment: if this store becomes the leader, it must not remove the segment.
 */
START_TEST(a_segment_is_needed_by_a_root_that_replaced_another)
{
	make_original();
	copy_all(original, PIECE_MAX);
	struct engine_segment *segment = client_segment(9, 100);
	ck_assert_int_eq(copy_piece(original, segment, 100), 1);
	struct engine_root root;
	ck_assert_int_eq(engine_root_get(original, ROOTS, &root), 0);
	ck_assert_int_eq(engine_copy_cut_roots(e, ROOTS - 1, nullptr), 0);
	root.pointer = (struct engine_pointer){.segment = *engine_segment_uuid(segment)};
	ck_assert_int_eq(engine_copy_root(e, &root, nullptr), 0);
	reopen(ENGINE_WRITER);
	segment = engine_segment_find(e, &root.pointer.segment);
	ck_assert_int_eq(engine_segment_remove_unneeded(e, segment), -EPERM);
}
END_TEST

/* ---- Power cuts ------------------------------------------------------------------------------ */

/* What a follower has acknowledged. */
struct acked {
	uint64_t lengths[2 * CLASSES]; /* by number in the original */
	uint64_t roots_min, roots_max; /* the newest root is one of these */
};

static int commit(struct acked *acked)
{
	struct engine_segment *segment;
	uint64_t lengths[2 * CLASSES] = {};

	for (uint32_t number = 0; (segment = engine_segment_next(original, number));
	     number = engine_segment_number(segment))
		lengths[engine_segment_number(segment)] =
			length_in(e, engine_segment_uuid(segment));
	int r = engine_sync_here(e, nullptr);
	if (r == 0)
		memcpy(acked->lengths, lengths, sizeof(lengths));
	return r;
}

static int put_root(struct acked *acked, uint64_t seq)
{
	acked->roots_max = seq;
	int r = copy_root(original, seq);
	if (r == 0)
		acked->roots_min = seq;
	return r;
}

static int cut_roots(struct acked *acked, uint64_t seq)
{
	acked->roots_min = seq;
	int r = engine_copy_cut_roots(e, seq, nullptr);
	if (r == 0)
		acked->roots_max = seq;
	return r;
}

/* The work of a follower, until the disk fails. */
static int follow(struct acked *acked)
{
	struct engine_segment *segment;
	int r = 0;

	for (unsigned round = 0; r == 0 && round < 2; round++) {
		for (uint32_t number = 0;
		     r >= 0 && (segment = engine_segment_next(original, number));
		     number = engine_segment_number(segment))
			r = copy_piece(original, segment, round == 0 ? 1000 : PIECE_MAX);
		r = r < 0 ? r : commit(acked);
	}
	for (uint64_t seq = 1; r == 0 && seq <= ROOTS; seq++)
		r = put_root(acked, seq);
	if (r == 0)
		r = cut_roots(acked, 1);
	if (r == 0)
		r = put_root(acked, 2);
	return r == 0 ? cut_roots(acked, 0) : r;
}

static void check_survivor(const struct acked *acked)
{
	struct engine_segment *segment, *copy;
	uint64_t first, last;

	for (uint32_t number = 0; (segment = engine_segment_next(original, number));) {
		number = engine_segment_number(segment);
		const struct uuid *uuid = engine_segment_uuid(segment);
		ck_assert_uint_ge(length_in(e, uuid), acked->lengths[number]);
		copy = engine_segment_find(e, uuid);
		if (copy)
			check_bytes(segment, copy);
	}
	engine_root_range(e, &first, &last);
	ck_assert_uint_ge(last, acked->roots_min);
	ck_assert_uint_le(last, acked->roots_max);
	for (uint64_t seq = first; seq && seq <= last; seq++)
		check_root(seq);
}

/* One in so many operations is the last one. */
constexpr int CUT_STEP = THOROUGH ? 2 : 9;

START_TEST(a_power_cut_at_every_step)
{
	bool off = true;

	make_original_with(100000);
	engine_abandon(e);
	disk_free(disk);
	for (uint64_t n = (uint64_t)_i; off; n += CUT_STEP) {
		struct acked acked = {};
		struct disk *before = new_store(n);
		e = open_as(before, ENGINE_FOLLOWER);
		sim_disk_cut_after(before, n);
		(void)follow(&acked);
		off = sim_disk_is_off(before);
		engine_abandon(e);
		disk = sim_disk_crash(before, n + 1);
		disk_free(before);
		e = open_as(disk, ENGINE_FOLLOWER);
		check_survivor(&acked);
		copy_all(original, PIECE_MAX);
		check_same();
		if (!off)
			break;
		engine_abandon(e);
		disk_free(disk);
	}
}
END_TEST

/*
 * Replication reads each byte just after its commit. A disk check must still get the bytes from the
 * disk.
 */
START_TEST(recent_commits_are_read_from_memory)
{
	constexpr int SIZE = 1 << 20;
	constexpr int RECENT = SIZE - (200 << 10);
	struct engine_segment *segment = client_segment(0x77, SIZE);
	char path[DISK_PATH_MAX];
	uint8_t byte;
	size_t got;

	ck_assert_int_eq(engine_sync(original, nullptr), 0);
	part_path(PART_DATA, engine_segment_uuid(segment), 0, path);
	sim_disk_flip(original_disk, path, 0, 1);
	sim_disk_flip(original_disk, path, RECENT, 1);
	ck_assert_int_eq(engine_read(original, segment, &byte, 1, RECENT, 0, &got, nullptr), 0);
	ck_assert_uint_eq(byte, bytes[RECENT]);
	ck_assert_int_eq(
		engine_read(original, segment, &byte, 1, RECENT, ENGINE_READ_DISK, &got, nullptr),
		-EBADMSG);
	ck_assert_int_eq(engine_read(original, segment, &byte, 1, 0, 0, &got, nullptr), -EBADMSG);
	sim_disk_flip(original_disk, path, 0, 1);
	sim_disk_flip(original_disk, path, RECENT, 1);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("copies");
	TCase *tests = tcase_create("copies");

	tcase_set_timeout(tests, 60);
	tcase_add_checked_fixture(tests, setup, teardown);
	tcase_add_loop_test(tests, a_copy_opens_as_a_store_like_the_original, 0, 3);
	tcase_add_test(tests, a_copy_resumes_after_a_restart);
	tcase_add_test(tests, a_leader_recovers_lost_data);
	tcase_add_test(tests, mismatched_input_is_refused);
	tcase_add_test(tests, one_thread_copies_and_others_commit_and_read);
	tcase_add_test(tests, a_follower_writes_nothing_by_itself);
	tcase_add_test(tests, a_follower_keeps_parts_open_for_longer);
	tcase_add_test(tests, roots_begin_anywhere_and_are_cut);
	tcase_add_test(tests, a_root_that_points_behind_the_end_is_refused);
	tcase_add_test(tests, a_segment_is_needed_by_a_root_that_replaced_another);
	tcase_add_test(tests, a_power_cut_at_every_step);
	suite_add_tcase(suite, tests);

	TCase *writer = tcase_create("writer");
	tcase_add_checked_fixture(writer, setup, teardown);
	tcase_add_test(writer, a_writer_appends_to_no_old_segment);
	tcase_add_test(writer, without_that_rule_a_segment_grows_in_two_stores);
	tcase_add_test(writer, recent_commits_are_read_from_memory);
	suite_add_tcase(suite, writer);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
