/* The auxiliary files of an earlier version's store are imported into the tree atomically. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "engine/disk.h"
#include "engine/engine.h"
#include "fs/fs.h"
#include "fs/space/space.h"
#include "store/upgrade/small_file.h"
#include "store/upgrade/upgrade.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/fault_alloc.h"
#include "tests/lib/model/remote_model.h"
#include "tests/lib/old_change.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"

constexpr int MIB = 1 << 20;

static struct disk *disk;
static struct engine *engine;
static struct fs *fs;

static void store_open_with(const struct engine_options *options)
{
	engine = open_engine(disk, options);
}

static void store_close(void)
{
	struct reterr err = {};
	ck_assert_msg(engine_close(engine, &err) == 0, "%s", err.text);
	engine = nullptr;
}

/* Later records are appended to a new segment. */
static void store_reopen(void)
{
	store_close();
	store_open_with(nullptr);
}

/* A filesystem that is never mounted: its start imports. */
static enum space_import import_with(const struct fs_cloud *cloud)
{
	const struct fs_options options = {.mountpoint = "/nonexistent",
					   .store = "test",
					   .upgrade = upgrade_space,
					   .cloud = cloud};
	struct reterr err = {};
	ck_assert_msg(fs_new(engine, &options, &err, &fs) == 0, "%s", err.text);
	const struct space *space = fs_state(fs, FS_MODULE_SPACE);
	return atomic_load(&space->import);
}

static enum space_import import(void)
{
	return import_with(nullptr);
}

static struct tree *tree(void)
{
	return fs_state(fs, FS_MODULE_TREE);
}

static void remount(void)
{
	fs_free(fs);
	store_reopen();
	ck_assert_int_eq(import(), SPACE_COMPLETE);
}

static void setup(void)
{
	disk = sim_disk_new(1);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	store_open_with(nullptr);
}

static void teardown(void)
{
	if (engine)
		store_close();
	disk_free(disk);
}

/* ---- What the earlier version has written --------------------------------------------------- */

static struct buf payload_of(const char *op, uint64_t seq, const char *name, struct slice content)
{
	const struct old_change change = {
		.op = op, .name = name, .seq = seq, .mode = 0600, .mtime_ns = 5, .content = content};
	struct buf payload = {.max = SMALL_FILE_PAYLOAD_MAX};
	old_change_append(&change, &payload);
	return payload;
}

static void append_frame(uint8_t format, void *data, size_t size)
{
	const struct iovec iov = {.iov_base = data, .iov_len = size};
	struct engine_pointer pointer;
	ck_assert_int_eq(engine_append(engine, ENGINE_CLASS_META, format, &iov, 1, &pointer), 0);
}

static void append_bytes(const char *op, uint64_t seq, const char *name, struct slice content)
{
	struct buf payload = payload_of(op, seq, name, content);
	append_frame(ENGINE_FORMAT_SMALL_FILE, payload.data, payload.size);
	buf_done(&payload);
}

static void append(const char *op, uint64_t seq, const char *name, const char *content)
{
	append_bytes(op, seq, name,
		     (struct slice){.data = (const uint8_t *)content, .size = strlen(content)});
}

/* All before SINCE is void. */
static void append_reset(uint64_t seq, uint8_t since)
{
	const uint8_t bytes[8] = {since};
	append_bytes("reset", seq, "-", (struct slice){.data = bytes, .size = sizeof(bytes)});
}

/* A change that is damaged. */
static void append_bad(void)
{
	char bad[] = "\x86\xa2op";
	append_frame(ENGINE_FORMAT_SMALL_FILE, bad, 4);
}

/* ---- What is there now ---------------------------------------------------------------------- */

/* WANT: nullptr: there is none. */
static void check_file(const char *name, const char *want)
{
	char got[256] = {};
	struct tree_attr attr;
	size_t size;

	int r = tree_lookup(tree(), TREE_SPACE, name, &attr);
	if (!want) {
		ck_assert_msg(r == -ENOENT, "%s: %d", name, r);
		return;
	}
	ck_assert_msg(r == 0, "%s: %d", name, r);
	ck_assert_uint_eq(attr.size, strlen(want));
	ck_assert_uint_eq(attr.mode & 07777, 0600);
	ck_assert_int_eq(attr.mtime_ns, 5);
	ck_assert_int_eq(tree_read(tree(), attr.inode, got, sizeof(got) - 1, 0, &size), 0);
	ck_assert_str_eq(got, want);
}

static bool count_name(void *arg, const char *, uint64_t, uint32_t, uint64_t)
{
	unsigned *count = arg;
	++*count;
	return true;
}

static unsigned count_files(void)
{
	unsigned count = 0;
	ck_assert_int_eq(tree_list(tree(), TREE_SPACE, 0, count_name, &count), 0);
	return count;
}

static unsigned count_segments(enum engine_class class)
{
	struct engine_segment *segment;
	uint32_t number = 0;
	unsigned count = 0;
	while ((segment = engine_segment_next(engine, number)) != nullptr) {
		struct engine_segment_info info;
		engine_segment_info(engine, segment, &info);
		number = info.number;
		count += info.class == class ? 1 : 0;
	}
	return count;
}

static int accept_loss(struct reterr *ret)
{
	struct fs_request request = {
		.fs = fs, .engine = engine, .wait = {.state = INTERRUPT_ANSWERED}};
	int r = space_accept_loss(&request);
	*ret = request.err;
	return r;
}

/* ---- Changes -------------------------------------------------------------------------------- */

START_TEST(changes_apply_in_order)
{
	append("set", 1, "a", "one");
	append("set", 2, "b", "two");
	append("set", 3, "a", "three");
	append("rename", 4, "b", "c");
	append("set", 5, "gone", "x");
	store_reopen();
	append("unlink", 6, "gone", "");
	append("set", 7, "d", "four");
	append("rename", 8, "d", "a");
	append("rename", 9, "no such file", "y");
	append("unlink", 10, "no such file", "");
	append("set", 11, "empty", "");
	ck_assert_int_eq(import(), SPACE_COMPLETE);
	for (int mount = 0; mount < 3; mount++) {
		check_file("a", "four");
		check_file("c", "two");
		check_file("empty", "");
		ck_assert_uint_eq(count_files(), 3);
		remount();
	}
	fs_free(fs);
}
END_TEST

/*
 * Records before a reset that are not copied after it are void, even if the frame that removed them
 * is lost.
 */
START_TEST(a_reset_discards_earlier_changes)
{
	append("set", 1, "zombie", "old");
	append("set", 2, "kept", "old");
	append("set", 3, "accepted", "old");
	append("set", 5, "kept", "copy");
	append("older", 6, "accepted", "older");
	append_reset(7, 5);
	append("older", 8, "kept", "of a copy that was never finished");
	append("set", 9, "later", "new");
	ck_assert_int_eq(import(), SPACE_COMPLETE);
	check_file("kept", "copy");
	check_file("accepted", "older");
	check_file("later", "new");
	ck_assert_uint_eq(count_files(), 3);
	fs_free(fs);
}
END_TEST

START_TEST(a_store_without_small_files_stays_as_it_is)
{
	char text[] = "{}";
	const struct iovec iov = {.iov_base = text, .iov_len = 2};
	struct engine_pointer pointer;
	ck_assert_int_eq(
		engine_append(engine, ENGINE_CLASS_LOG, ENGINE_FORMAT_JSON, &iov, 1, &pointer), 0);
	ck_assert_int_eq(import(), SPACE_COMPLETE);
	ck_assert(!tree_has_space(tree()));
	ck_assert_uint_eq(count_segments(ENGINE_CLASS_TREE_LOG), 0);
	fs_free(fs);
}
END_TEST

/* ---- Damage --------------------------------------------------------------------------------- */

/* A damaged change may have been about any file: none is shown as if it were the newest, until that is accepted. */
START_TEST(damage_waits_to_be_accepted)
{
	struct reterr err;
	char json[] = "{}";

	append("set", 1, "a", "old");
	append("set", 2, "b", "old");
	append_frame(ENGINE_FORMAT_JSON, json, 2); /* no change, and no damage */
	store_reopen();
	append_bad(); /* the segment is ordered by its first readable record */
	append("set", 4, "a", "new");
	for (int mount = 0; mount < 2; mount++) {
		ck_assert_int_eq(import(), SPACE_DAMAGED);
		ck_assert_uint_eq(count_files(), 0);
		CLEANUP(buf_done) struct buf errors = {.max = 65536};
		ck_assert_int_eq(fs_errors_text(fs, &errors), 0);
		ck_assert_int_eq(buf_append(&errors, "", 1), 0);
		ck_assert_msg(strstr((const char *)errors.data, "the record of an auxiliary file"),
			      "%s", (const char *)errors.data);
		struct fs_request request = {.fs = fs, .engine = engine, .id = NODE_SPACE};
		struct entry entry;
		buf_clear(&errors);
		ck_assert_int_eq(fs_ctl_text(fs, "allow-data-loss", &errors), 0);
		ck_assert(errors.size > 6 && memcmp(errors.data, "space:", 6) == 0);
		ck_assert_int_eq(space_file_lookup(&request, "a", &entry), -EIO);
		ck_assert_msg(strstr(request.err.text, "allow-data-loss"), "%s", request.err.text);
		if (mount == 0) {
			fs_free(fs);
			store_reopen();
		}
	}
	ck_assert_msg(accept_loss(&err) == 0, "%s", err.text);
	ck_assert_int_eq(accept_loss(&err), -EINVAL);
	for (int mount = 0; mount < 2; mount++) {
		check_file("a", "new");
		check_file("b", "old");
		ck_assert_uint_eq(count_files(), 2);
		remount();
	}
	fs_free(fs);
}
END_TEST

/* A segment that the catalogue has lost may hold newer content. */
START_TEST(a_lost_catalogue_is_damage)
{
	static const uint8_t zeros[128];
	struct disk_file *file;
	uint64_t size;

	append("set", 1, "a", "old");
	store_reopen();
	append("set", 2, "a", "new");
	store_close();
	/* The records behind the first session's, up to the mark at the end. */
	ck_assert_int_eq(disk_unlink(disk, "catalogue.mirror"), 0);
	ck_assert_int_eq(disk_open(disk, "catalogue", DISK_WRITE, &file), 0);
	ck_assert_int_eq(disk_size(file, &size), 0);
	for (uint64_t at = 4096 + 2 * sizeof(zeros); at + sizeof(zeros) <= size;
	     at += sizeof(zeros))
		ck_assert_int_eq(disk_write_flush(file, zeros, sizeof(zeros), at), 0);
	disk_close(file);
	store_open_with(nullptr);
	ck_assert_int_eq(import(), SPACE_DAMAGED);
	fs_free(fs);
	engine_abandon(engine);
	engine = nullptr;
}
END_TEST

/* ---- Stores that are only read -------------------------------------------------------------- */

START_TEST(a_read_only_mount_has_them_in_memory)
{
	const struct engine_options options = {.read_only = true};

	append("set", 1, "a", "one");
	append("set", 2, "b", "two");
	store_close();
	uint64_t before = sim_disk_operations(disk);
	for (int mount = 0; mount < 2; mount++) {
		struct tree_attr attr;
		store_open_with(&options);
		ck_assert_int_eq(import(), SPACE_COMPLETE);
		check_file("a", "one");
		check_file("b", "two");
		ck_assert_int_eq(tree_unlink(tree(), TREE_SPACE, "a"), -EROFS);
		ck_assert_int_eq(tree_lookup(tree(), TREE_SPACE, "b", &attr), 0);
		ck_assert_int_eq(tree_write(tree(), attr.inode, "x", 1, 0, 0), -EROFS);
		fs_free(fs);
		store_close();
	}
	ck_assert_uint_eq(sim_disk_operations(disk), before);
}
END_TEST

static struct remote_model remote;
static struct uuid away;    /* a segment that ... */
static unsigned away_reads; /* ... this many reads cannot reach */
static int away_error;

static int read_cloud(struct remote_reader *, const struct uuid *segment, void *data, size_t size,
		      uint64_t offset, size_t *ret, struct reterr *err)
{
	if (away_reads > 0 && uuid_equal(segment, &away)) {
		away_reads--;
		return reterr_set(err, away_error, "it does not answer");
	}
	return remote.reader.ops->read(&remote.reader, segment, data, size, offset, ret, err);
}

/* Turns the store into a clone whose segments are all in the remote. */
static void clone_store(struct remote_reader *reader)
{
	const struct engine_options options = {.reader = reader};
	struct engine_segment *segment;
	uint32_t number = 0;
	ck_assert_int_eq(engine_sync(engine, nullptr), 0);
	while ((segment = engine_segment_next(engine, number)) != nullptr) {
		number = engine_segment_number(segment);
		remote_model_copy(&remote, engine, segment);
	}
	store_close();
	disk_free(disk);
	disk = sim_disk_new(2);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	store_open_with(&options);
	for (unsigned i = 0; i < remote.copy_count; i++) {
		const struct engine_inherited inherited = {.uuid = remote.copies[i].uuid,
							   .class = ENGINE_CLASS_META,
							   .length = remote.copies[i].length,
							   .node = 1,
							   .epoch = 1};
		ck_assert_int_eq(engine_inherit(engine, &inherited, nullptr), 0);
	}
	ck_assert_int_eq(engine_make_clone(engine, nullptr, nullptr), 0);
}

/*
 * Data that the remote cannot deliver now is not lost: nothing is imported, and a later mount
 * imports all of it.
 */
START_TEST(a_clone_waits_for_its_cloud)
{
	/* A host that is silent, a disk that is not mounted, a key that is not valid now. */
	static const int errors[] = {-ETIMEDOUT, -EIO, -EACCES};
	static const struct fs_cloud cloud;
	struct reterr err;

	away_error = errors[_i];
	remote_model_init(&remote);
	struct remote_reader_ops ops = *remote.reader.ops;
	struct remote_reader reader = {.ops = &ops};
	ops.read = read_cloud;
	append("set", 1, "a", "old");
	away = *engine_segment_uuid(engine_segment_next(engine, 0));
	store_reopen();
	append("set", 2, "a", "new");
	clone_store(&reader);
	away_reads = 100;
	ck_assert_int_eq(import_with(&cloud), SPACE_UNREACHABLE);
	ck_assert(_i > 0 || away_reads >= 98); /* each may take as long as a timeout does */
	ck_assert_int_eq(accept_loss(&err), -ETIMEDOUT);
	ck_assert_uint_eq(count_files(), 0);
	fs_free(fs);
	away_reads = 0;
	ck_assert_int_eq(import_with(&cloud), SPACE_COMPLETE);
	check_file("a", "new");
	fs_free(fs);
	engine_abandon(engine);
	engine = nullptr;
	remote_model_done(&remote);
}
END_TEST

/* ---- Restored segments ---------------------------------------------------------------------- */

/* As a copy brings it: a segment with one change. */
static void restore(const char *uuid_text, const char *op, uint64_t seq, const char *name,
		    struct slice content)
{
	struct buf payload = payload_of(op, seq, name, content), bytes = {.max = MIB};
	struct engine_stage *stage;
	struct uuid uuid;
	struct reterr err = {};

	ck_assert_int_eq(buf_append_zeros(&bytes, ENGINE_FRAME_HEADER_SIZE), 0);
	store_le64(bytes.data, payload.size);
	bytes.data[8] = ENGINE_FORMAT_SMALL_FILE;
	ck_assert_int_eq(buf_append(&bytes, payload.data, payload.size), 0);
	ck_assert_int_eq(uuid_parse(uuid_text, &uuid), 0);
	ck_assert_int_eq(engine_stage_new(engine, &stage), 0);
	ck_assert_int_eq(engine_stage_write(stage, bytes.data, bytes.size, 0), 0);
	ck_assert_msg(engine_import(engine, &uuid, stage, &err) == 0, "%s", err.text);
	engine_stage_free(stage);
	buf_done(&payload);
	buf_done(&bytes);
}

static struct slice slice_of(const char *text)
{
	return (struct slice){.data = (const uint8_t *)text, .size = strlen(text)};
}

/* Restored segments come in any order. Another store's compaction says nothing of our files, whose numbers are lower. */
START_TEST(restored_ones_are_files_too)
{
	const struct slice since = {.data = (const uint8_t[8]){58}, .size = 8};

	append("set", 1, "mine", "stays");
	append("set", 2, "both", "old");
	restore("0f8fad5b-d9cb-469f-a165-70867728950e", "set", 60, "both", slice_of("newest"));
	restore("1f8fad5b-d9cb-469f-a165-70867728950e", "set", 50, "both", slice_of("newer"));
	restore("2f8fad5b-d9cb-469f-a165-70867728950e", "set", 55, "removed", slice_of("x"));
	restore("3f8fad5b-d9cb-469f-a165-70867728950e", "set", 58, "theirs", slice_of("copy"));
	restore("4f8fad5b-d9cb-469f-a165-70867728950e", "reset", 59, "-", since);
	ck_assert_int_eq(import(), SPACE_COMPLETE);
	for (int mount = 0; mount < 2; mount++) {
		check_file("both", "newest");
		check_file("mine", "stays");
		check_file("theirs", "copy");
		ck_assert_uint_eq(count_files(), 3);
		remount();
	}
	fs_free(fs);
}
END_TEST

/* ---- Bytes that are not copied -------------------------------------------------------------- */

static uint8_t *large_bytes(void)
{
	static uint8_t large[SMALL_FILE_SIZE_MAX];
	for (size_t i = 0; i < sizeof(large); i++)
		large[i] = (uint8_t)(i * 7 + i / 4096);
	return large;
}

static void check_large(size_t size, const uint8_t *want)
{
	static uint8_t got[SMALL_FILE_SIZE_MAX];
	struct tree_attr attr;
	size_t count;

	ck_assert_int_eq(tree_lookup(tree(), TREE_SPACE, "large", &attr), 0);
	ck_assert_uint_eq(attr.size, size);
	ck_assert(!attr.settled || attr.stored == size);
	ck_assert_int_eq(tree_read(tree(), attr.inode, got, sizeof(got), 0, &count), 0);
	ck_assert_uint_eq(count, size);
	ck_assert_int_eq(memcmp(got, want, size), 0);
}

/* Garbage collection removes the old segments, but only after relocating their bytes. */
START_TEST(garbage_collection_removes_the_old_segments)
{
	static const size_t sizes[] = {1, 4096, 262144, 262145, 1000001, SMALL_FILE_SIZE_MAX};
	const size_t size = sizes[_i];
	uint8_t *large = large_bytes();
	struct tree_attr attr;

	append("set", 1, "gone", "x");
	store_reopen();
	append("set", 2, "small", "kept");
	append_bytes("set", 3, "large", (struct slice){.data = large, .size = size});
	append("unlink", 4, "gone", "");
	ck_assert_int_eq(import(), SPACE_COMPLETE);
	check_large(size, large);
	ck_assert_int_eq(tree_lookup(tree(), TREE_SPACE, "large", &attr), 0);
	large[size / 2] ^= 1;
	ck_assert_int_eq(tree_write(tree(), attr.inode, &large[size / 2], 1, size / 2, 0), 0);
	check_large(size, large);
	remount();
	check_large(size, large);
	/* The checkpoint of the unmount has removed the one that had only "gone". */
	ck_assert_uint_eq(count_segments(ENGINE_CLASS_META), 1);
	ck_assert_int_eq(tree_collect(tree(), true), 0);
	ck_assert_uint_le(count_segments(ENGINE_CLASS_META),
			  1); /* the one that is mostly needed stays */
	for (int round = 0; round < 2; round++) {
		check_large(size, large);
		check_file("small", "kept");
		ck_assert_uint_eq(count_files(), 2);
		remount();
	}
	/* The segment is removed once none of its data is live. */
	ck_assert_int_eq(tree_unlink(tree(), TREE_SPACE, "large"), 0);
	ck_assert_int_eq(tree_unlink(tree(), TREE_SPACE, "small"), 0);
	ck_assert_int_eq(tree_collect(tree(), true), 0);
	ck_assert_uint_eq(count_segments(ENGINE_CLASS_META), 0);
	remount();
	ck_assert_uint_eq(count_files(), 0);
	fs_free(fs);
}
END_TEST

/* ---- Power cuts ----------------------------------------------------------------------------- */

/* Wherever the power fails during the first mount, the next mount has all the files. */
START_TEST(a_crash_loses_nothing)
{
	char name[32];

	for (uint64_t seq = 1; seq <= 20; seq++) {
		snprintf(name, sizeof(name), "file %u", (unsigned)seq);
		append("set", seq, name, name);
	}
	store_close();
	struct disk *before = disk;
	for (uint64_t cut = 0; cut < 60; cut += SAMPLE_STEP) {
		disk = sim_disk_crash(before, 0);
		store_open_with(nullptr);
		sim_disk_cut_after(disk, cut);
		const struct fs_options options = {
			.mountpoint = "/nonexistent", .store = "test", .upgrade = upgrade_space};
		if (fs_new(engine, &options, nullptr, &fs) == 0) {
			(void)tree_collect(tree(), true);
			fs_free(fs);
		}
		engine_abandon(engine);
		struct disk *crashed = sim_disk_crash(disk, cut);
		disk_free(disk);
		disk = crashed;
		store_open_with(nullptr);
		ck_assert_int_eq(import(), SPACE_COMPLETE);
		ck_assert_uint_eq(count_files(), 20);
		for (unsigned i = 1; i <= 20; i++) {
			snprintf(name, sizeof(name), "file %u", i);
			check_file(name, name);
		}
		fs_free(fs);
		store_close();
		disk_free(disk);
	}
	disk = before;
}
END_TEST

/*
 * Wherever an allocation fails, a partial import in the log must not keep the rest from being
 * imported.
 */
START_TEST(half_an_import_is_finished_by_the_next_mount)
{
	const struct fs_options options = {
		.mountpoint = "/nonexistent", .store = "test", .upgrade = upgrade_space};
	uint64_t nth = 0;
	bool failed;

	append("set", 1, "a", "one");
	append("set", 2, "b", "two");
	append("set", 3, "c", "three");
	store_close();
	struct disk *before = disk;
	do {
		disk = sim_disk_crash(before, 0);
		store_open_with(nullptr);
		fault_alloc_fail(++nth);
		int r = fs_new(engine, &options, nullptr, &fs);
		failed = fault_alloc_stop();
		if (r == 0)
			ck_assert_int_eq(tree_log_adopted(tree()), 0);
		if (r == 0)
			fs_free(fs);
		store_reopen();
		ck_assert_int_eq(import(), SPACE_COMPLETE);
		check_file("a", "one");
		check_file("b", "two");
		check_file("c", "three");
		ck_assert_uint_eq(count_files(), 3);
		fs_free(fs);
		store_close();
		disk_free(disk);
	} while (failed);
	ck_assert_uint_gt(nth, 20);
	disk = before;
}
END_TEST

/* The log takes a few changes and no more, as when the disk is full. Those that it has taken are durable. */
START_TEST(half_a_log_is_finished_by_the_next_mount)
{
	constexpr int FILES = 3000; /* more than a new segment preallocates */
	char name[32];

	for (uint64_t seq = 1; seq <= FILES; seq++) {
		snprintf(name, sizeof(name), "file %u", (unsigned)seq);
		append("set", seq, name, name);
	}
	store_close();
	struct disk *before = disk;
	unsigned halves = 0;
	for (uint64_t nth = 1, failed = 1; failed; nth++) {
		disk = sim_disk_crash(before, 0);
		store_open_with(nullptr);
		ck_assert_int_eq(import(), SPACE_COMPLETE);
		sim_disk_fail(disk, SIM_RESERVE, nth, -ENOSPC, true);
		failed = tree_log_adopted(tree()) < 0;
		halves += failed && tree_has_own_log(tree());
		fs_free(fs); /* on the full disk: its checkpoint would hold all files */
		sim_disk_fail(disk, SIM_RESERVE, 0, 0, false);
		store_reopen();
		ck_assert_int_eq(import(), SPACE_COMPLETE);
		ck_assert_uint_eq(count_files(), FILES);
		fs_free(fs);
		store_close();
		disk_free(disk);
	}
	ck_assert_uint_gt(halves, 0);
	disk = before;
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("space_import");
	TCase *tests = tcase_create("all");
	tcase_add_checked_fixture(tests, setup, teardown);
	tcase_add_test(tests, changes_apply_in_order);
	tcase_add_test(tests, a_reset_discards_earlier_changes);
	tcase_add_test(tests, a_store_without_small_files_stays_as_it_is);
	tcase_add_test(tests, damage_waits_to_be_accepted);
	tcase_add_test(tests, a_lost_catalogue_is_damage);
	tcase_add_test(tests, a_read_only_mount_has_them_in_memory);
	tcase_add_loop_test(tests, a_clone_waits_for_its_cloud, 0, 3);
	tcase_add_test(tests, restored_ones_are_files_too);
	tcase_add_loop_test(tests, garbage_collection_removes_the_old_segments, 0, 6);
	tcase_add_test(tests, a_crash_loses_nothing);
	tcase_add_test(tests, half_an_import_is_finished_by_the_next_mount);
	tcase_add_test(tests, half_a_log_is_finished_by_the_next_mount);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
