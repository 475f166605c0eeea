/*
 * A follower receives segments in random order and pieces. It always shows a state that the leader
 * had, and never goes back unless the leader lost power.
 */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/buf.h"
#include "base/hash.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"
#include "tests/lib/tree_fixture.h"
#include "tree/check/check.h"
#include "tree/core.h"
#include "tree/tree.h"

constexpr int NAMES = 6;
constexpr int SIZE_MAX_ = 200000;
constexpr int STATES = 1 << 12;
constexpr int STEPS = 150;

struct member {
	struct disk *disk;
	struct engine *engine;
	struct tree *tree;
};

struct history {
	uint64_t random;
	struct member leader, follower;
	uint64_t states[STATES]; /* hashes of the leader's states */
	size_t count;
	size_t shown; /* the follower has this state, or a later one */
	bool lost;    /* it may show transactions that the leader lost, and roll back */
};

static uint64_t draw(struct history *history, uint64_t below)
{
	history->random ^= history->random << 13;
	history->random ^= history->random >> 7;
	history->random ^= history->random << 17;
	return history->random % below;
}

static const char *name_of(uint64_t name)
{
	static const char *const names[NAMES] = {"a", "b", "c", "d", "e", "f"};
	return names[name];
}

static void tree_start(struct member *member, bool follows)
{
	const struct tree_options options = {
		.no_flusher = true, .data_size = 500000, .follows = follows, .member = true};
	member->tree = open_tree(member->engine, &options);
}

static void member_open(struct member *member, bool follows)
{
	member->engine = open_engine(member->disk, nullptr);
	tree_start(member, follows);
}

static void member_close(struct member *member)
{
	close_tree_and_engine(member->tree, member->engine);
}

static void member_new(struct member *member, uint64_t seed, bool follows)
{
	member->disk = sim_disk_new(seed);
	ck_assert_int_eq(engine_format(member->disk, nullptr, nullptr), 0);
	member_open(member, follows);
}

/* Names and contents of the top directory. */
static uint64_t state_of(struct tree *tree)
{
	static uint8_t bytes[SIZE_MAX_];
	uint64_t state[NAMES + 1] = {};
	struct tree_attr attr;
	size_t size;

	for (unsigned i = 0; i < NAMES; i++) {
		if (tree_lookup(tree, TREE_TOP, name_of(i), &attr) < 0)
			continue;
		ck_assert_int_eq(tree_read(tree, attr.inode, bytes, sizeof(bytes), 0, &size), 0);
		ck_assert_uint_eq(size, attr.size);
		state[i] = hash64_of(bytes, size) + size + 1;
	}
	return hash64_of(state, sizeof(state));
}

static void note_state(struct history *history)
{
	ck_assert_uint_lt(history->count, STATES);
	history->states[history->count++] = state_of(history->leader.tree);
}

/* ---- What the leader does: one change each -------------------------------------------------- */

static void write_file(struct history *history, uint64_t inode)
{
	static uint8_t bytes[SIZE_MAX_];
	size_t size = 1 + draw(history, draw(history, 2) ? 3000 : SIZE_MAX_ - 1);

	memset(bytes, (int)draw(history, 256), size);
	ck_assert_int_eq(tree_write(history->leader.tree, inode, bytes, size, 0, 0), 0);
	ck_assert_int_eq(tree_flush(history->leader.tree), 0);
}

static void change_something(struct history *history)
{
	struct tree *tree = history->leader.tree;
	const char *name = name_of(draw(history, NAMES));
	const struct tree_new wanted = {.parent = TREE_TOP, .name = name, .mode = S_IFREG | 0600};
	struct tree_attr attr;

	if (tree_lookup(tree, TREE_TOP, name, &attr) < 0) {
		ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
		note_state(history);
	}
	switch (draw(history, 5)) {
	case 0:
		ck_assert_int_eq(tree_unlink(tree, TREE_TOP, name), 0);
		break;
	case 1:
		ck_assert_int_eq(tree_rename(tree, TREE_TOP, name, TREE_TOP,
					     name_of(draw(history, NAMES)), 0),
				 0);
		break;
	case 2:
		ck_assert_int_eq(tree_sync(tree, attr.inode, nullptr, nullptr), 0);
		break;
	default:
		write_file(history, attr.inode);
	}
	note_state(history);
}

/* The leader may lose unflushed transactions that the follower already has. */
static void lose_power(struct history *history)
{
	struct member *leader = &history->leader;
	struct disk *crashed = sim_disk_crash(leader->disk, draw(history, 1000));

	member_close(leader);
	disk_free(leader->disk);
	leader->disk = crashed;
	member_open(leader, false);
	note_state(history);
	history->lost = true;
}

/* ---- What comes to the follower ------------------------------------------------------------- */

/* Copies up to COUNT atoms of FROM that the follower lacks. False: it lacks none. */
static bool copy_atoms(struct history *history, struct engine_segment *from, size_t count)
{
	static uint8_t bytes[1 << 20];
	struct engine *source = history->leader.engine, *target = history->follower.engine;
	struct engine_segment_info info = {}, there = {};
	struct engine_frame frames[8];
	uint64_t offset;
	size_t got;

	engine_segment_info(source, from, &info);
	if (info.length == 0)
		return false;
	struct engine_segment *to = engine_segment_find(target, &info.uuid);
	if (!to)
		ck_assert_int_eq(engine_segment_begin(target, info.class, &info.uuid, &to), 0);
	engine_segment_info(target, to, &there);
	if (there.length >= info.length)
		return false;
	ck_assert_int_eq(engine_frames(source, from, there.length, frames, count, &count), 0);
	for (size_t i = 0; i < count; i++) {
		size_t size = ENGINE_FRAME_HEADER_SIZE + (size_t)frames[i].size;
		ck_assert_int_eq(
			engine_read(source, from, bytes, size, frames[i].offset, 0, &got, nullptr),
			0);
		const struct iovec iov = {.iov_base = bytes + ENGINE_FRAME_HEADER_SIZE,
					  .iov_len = (size_t)frames[i].size};
		ck_assert_int_eq(engine_segment_atom(target, to, bytes[8], &iov, 1, &offset), 0);
		ck_assert_uint_eq(offset, frames[i].offset);
	}
	return true;
}

/* Replicates a piece of a random segment, or everything. */
static void copy(struct history *history, bool all)
{
	struct engine *source = history->leader.engine;
	uint32_t number = all ? 0 : (uint32_t)draw(history, 12);
	struct engine_segment *segment = engine_segment_next(source, number);

	if (!all && segment)
		(void)copy_atoms(history, segment, 1 + draw(history, 8));
	while (all && segment) {
		while (copy_atoms(history, segment, 8))
			;
		segment = engine_segment_next(source, engine_segment_number(segment));
	}
}

/* Once the follower is in sync, removes the segments that the leader has removed. */
static void remove_gone(struct history *history)
{
	struct engine *engine = history->follower.engine;
	struct engine_segment *segment;
	uint32_t number = 0;

	while ((segment = engine_segment_next(engine, number))) {
		number = engine_segment_number(segment);
		if (!engine_segment_find(history->leader.engine, engine_segment_uuid(segment)))
			ck_assert_int_eq(engine_segment_remove(engine, segment), 0);
	}
}

/* The follower shows one of the leader's states, from SHOWN on. */
static void check_follower(struct history *history)
{
	uint64_t state = state_of(history->follower.tree);
	size_t i = history->lost ? 0 : history->shown;

	while (i < history->count && history->states[i] != state)
		i++;
	ck_assert_uint_lt(i, history->count);
	history->shown = i;

	uint64_t problems;
	ck_assert_int_eq(tree_check(history->follower.tree, nullptr, nullptr, &problems), 0);
	ck_assert_uint_eq(problems, 0);
}

static void catch_up(struct history *history)
{
	copy(history, true);
	int r = tree_follow(history->follower.tree, nullptr);
	ck_assert(r == 0 || r == -EAGAIN);
	remove_gone(history);
	r = tree_follow(history->follower.tree, nullptr);
	ck_assert(r == 0 || r == -EAGAIN);
	ck_assert_uint_eq(state_of(history->follower.tree), history->states[history->count - 1]);
	ck_assert_int_eq(tree_follow(history->follower.tree, nullptr), -EAGAIN);
	history->lost = false;
}

static void step(struct history *history)
{
	switch (draw(history, 30)) {
	case 0:
		lose_power(history);
		break;
	case 1:
		ck_assert_int_eq(tree_collect(history->leader.tree, true), 0);
		break;
	case 2:
		ck_assert_int_eq(tree_checkpoint(history->leader.tree, true), 0);
		break;
	case 3:
		catch_up(history);
		break;
	case 4:
		/* Keep the engine open: a new one could not append to these segments. */
		ck_assert_int_eq(tree_close(history->follower.tree, nullptr), 0);
		tree_start(&history->follower, true);
		history->lost = true; /* the rebuilt state may be incomplete */
		break;
	default:
		if (draw(history, 2))
			change_something(history);
		else
			copy(history, false);
	}
	struct reterr err = {};
	int r = tree_follow(history->follower.tree, &err);
	ck_assert_msg(r == 0 || r == -EAGAIN, "%d: %s", r, err.text);
	check_follower(history);
}

START_TEST(a_follower_shows_the_leaders_state)
{
	struct history *history = calloc(1, sizeof(*history));
	ck_assert_ptr_nonnull(history);
	history->random = (uint64_t)_i * 7919 + 88172645463325252u;
	member_new(&history->leader, (uint64_t)_i, false);
	member_new(&history->follower, (uint64_t)_i + 1000, true);
	note_state(history);
	for (int i = 0; i < STEPS; i++)
		step(history);
	catch_up(history);

	const struct tree_new wanted = {.parent = TREE_TOP, .name = "x", .mode = S_IFREG | 0600};
	struct tree_attr attr;
	ck_assert_int_eq(tree_make(history->follower.tree, &wanted, &attr), -EROFS);
	ck_assert_int_eq(tree_follow(history->leader.tree, nullptr), -EINVAL);
	member_close(&history->leader);
	member_close(&history->follower);
	disk_free(history->leader.disk);
	disk_free(history->follower.disk);
	free(history);
}
END_TEST

enum lost { LOST_CHANGE, LOST_NAME_OF_SEGMENT, LOST_WHOLE_LOG, LOST_KINDS };

/* The follower has uncommitted transactions, and must converge on the new leader's state. */
START_TEST(unreplicated_changes_of_a_lost_leader_are_discarded)
{
	static const uint8_t bytes[SIZE_MAX_];
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "a", .mode = S_IFREG | 0600};
	struct history *history = calloc(1, sizeof(*history));
	struct tree_attr attr;

	ck_assert_ptr_nonnull(history);
	struct member *leader = &history->leader;
	member_new(leader, 1, false);
	member_new(&history->follower, 2, true);
	struct disk *next = _i == LOST_WHOLE_LOG ? sim_disk_crash(leader->disk, 1) : nullptr;
	ck_assert_int_eq(tree_make(leader->tree, &wanted, &attr), 0);
	ck_assert_int_eq(tree_sync(leader->tree, attr.inode, nullptr, nullptr), 0);
	if (!next)
		next = sim_disk_crash(leader->disk, 1);
	const size_t size = _i == LOST_NAME_OF_SEGMENT ? sizeof(bytes) : 1;
	ck_assert_int_eq(tree_write(leader->tree, attr.inode, bytes, size, 0, 0), 0);
	ck_assert_int_eq(tree_flush(leader->tree), 0);
	/* Only the log is replicated, without data segments. */
	while (copy_atoms(history, engine_segment_next(leader->engine, 0), 8))
		;
	ck_assert_int_eq(tree_follow(history->follower.tree, nullptr), 0);

	member_close(leader);
	disk_free(leader->disk);
	leader->disk = next;
	member_open(leader, false);
	if (_i == LOST_NAME_OF_SEGMENT)
		ck_assert_int_eq(tree_unlink(leader->tree, TREE_TOP, "a"), 0);
	note_state(history);
	catch_up(history);
	member_close(leader);
	member_close(&history->follower);
	disk_free(leader->disk);
	disk_free(history->follower.disk);
	free(history);
}
END_TEST

/* The follower's runs are compacted and removed without any new transaction. */
START_TEST(a_merge_reaches_followers_without_a_change)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "a", .mode = S_IFREG | 0600};
	struct history *history = calloc(1, sizeof(*history));
	struct tree_attr attr;

	ck_assert_ptr_nonnull(history);
	member_new(&history->leader, 1, false);
	member_new(&history->follower, 2, true);
	ck_assert_int_eq(tree_make(history->leader.tree, &wanted, &attr), 0);
	note_state(history);
	for (int i = 0; i < 3;
	     i++) { /* no reads in between: they would cache blocks of removed runs */
		ck_assert_int_eq(tree_collect(history->leader.tree, true), 0);
		copy(history, true);
		ck_assert_int_eq(tree_follow(history->follower.tree, nullptr), 0);
		remove_gone(history);
	}
	catch_up(history);
	member_close(&history->leader);
	member_close(&history->follower);
	disk_free(history->leader.disk);
	disk_free(history->follower.disk);
	free(history);
}
END_TEST

static struct history *history_new(void)
{
	struct history *history = calloc(1, sizeof(*history));

	ck_assert_ptr_nonnull(history);
	history->random = 1;
	member_new(&history->leader, 1, false);
	member_new(&history->follower, 2, true);
	return history;
}

static void history_free(struct history *history)
{
	member_close(&history->leader);
	member_close(&history->follower);
	disk_free(history->leader.disk);
	disk_free(history->follower.disk);
	free(history);
}

static void make_files(struct history *history, unsigned first, unsigned count)
{
	char name[16];
	const struct tree_new wanted = {.parent = TREE_TOP, .name = name, .mode = S_IFREG | 0600};
	struct tree_attr attr;

	for (unsigned i = first; i < first + count; i++) {
		(void)snprintf(name, sizeof(name), "%u", i);
		ck_assert_int_eq(tree_make(history->leader.tree, &wanted, &attr), 0);
	}
}

static void replicate(struct history *history)
{
	copy(history, true);
	ck_assert_int_eq(tree_follow(history->follower.tree, nullptr), 0);
}

/* The segments that a follower examines for ten transactions, if it has OLD more log segments. */
static uint64_t visited_with(unsigned old)
{
	struct history *history = history_new();
	const struct candidates *candidates = &history->follower.tree->log->candidates;
	struct engine_segment *segment;
	struct uuid uuid = {{}};

	for (unsigned i = 1; i <= old; i++) {
		store_le32(uuid.bytes + 12, i);
		ck_assert_int_eq(engine_segment_begin(history->follower.engine,
						      ENGINE_CLASS_TREE_LOG, &uuid, &segment),
				 0);
	}
	make_files(history, 0, 1);
	replicate(history);
	const uint64_t before = candidates->visited;
	for (unsigned i = 1; i <= 10; i++) {
		make_files(history, i, 1);
		replicate(history);
	}
	const uint64_t visited = candidates->visited - before;
	history_free(history);
	return visited;
}

START_TEST(a_transaction_costs_the_same_with_many_segments)
{
	const uint64_t few = visited_with(100);

	ck_assert_uint_gt(few, 0);
	ck_assert_uint_eq(visited_with(10000), few);
}
END_TEST

START_TEST(a_checkpoint_is_adopted_without_replay_or_reopening_of_old_runs)
{
	struct history *history = history_new();
	struct tree_index *index = history->follower.tree->index;
	struct tree_attr attr;

	make_files(history, 0, 2000);
	ck_assert_int_eq(tree_checkpoint(history->leader.tree, true), 0);
	replicate(history);
	struct run *large = run_get(index->run_set->runs[0]);
	const uint64_t changes = atomic_load(&index->changes);

	make_files(history, 2000, 10);
	ck_assert_int_eq(tree_checkpoint(history->leader.tree, true), 0);
	replicate(history);
	ck_assert_uint_eq(index->run_set->count, 2);
	ck_assert_ptr_eq(index->run_set->runs[1], large);
	ck_assert_uint_eq(atomic_load(&index->changes), changes + 1);
	ck_assert_int_eq(tree_lookup(history->follower.tree, TREE_TOP, "0", &attr), 0);
	ck_assert_int_eq(tree_lookup(history->follower.tree, TREE_TOP, "2009", &attr), 0);
	run_put(large);
	history_free(history);
}
END_TEST

static void rewrite_and_collect(struct history *history, uint64_t inode)
{
	write_file(history, inode);
	note_state(history);
	ck_assert_int_eq(tree_collect(history->leader.tree, true), 0);
}

START_TEST(a_follower_keeps_a_whole_state_between_two_points)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "a", .mode = S_IFREG | 0600};
	struct history *history = calloc(1, sizeof(*history));
	struct engine_segment_info info = {};
	struct engine_segment *segment;
	struct tree_attr attr;

	ck_assert_ptr_nonnull(history);
	history->random = 1;
	member_new(&history->leader, 1, false);
	member_new(&history->follower, 2, true);
	ck_assert_int_eq(tree_make(history->leader.tree, &wanted, &attr), 0);
	rewrite_and_collect(history, attr.inode);
	copy(history, true);

	/* It restarts with the next point's log, but without its runs. */
	rewrite_and_collect(history, attr.inode);
	while ((segment = engine_segment_next(history->leader.engine, info.number))) {
		engine_segment_info(history->leader.engine, segment, &info);
		if (info.class == ENGINE_CLASS_TREE_LOG)
			(void)copy_atoms(history, segment, 1);
	}
	ck_assert_int_eq(tree_close(history->follower.tree, nullptr), 0);
	tree_start(&history->follower, true);
	check_follower(history);

	/* The deletions arrive before it has replayed the replacement. */
	copy(history, true);
	ck_assert_int_eq(engine_sync(history->follower.engine, nullptr), 0);
	remove_gone(history);
	ck_assert_uint_eq(state_of(history->follower.tree), history->states[history->shown]);
	ck_assert_uint_gt(engine_pinned_size(history->follower.engine), 0);
	catch_up(history);
	ck_assert_uint_eq(engine_pinned_size(history->follower.engine), 0);
	member_close(&history->leader);
	member_close(&history->follower);
	disk_free(history->leader.disk);
	disk_free(history->follower.disk);
	free(history);
}
END_TEST

static enum tree_replica is_in_sync(void *)
{
	return TREE_REPLICA_IN_SYNC;
}

static void replicate_next_point(struct history *history, uint64_t inode)
{
	rewrite_and_collect(history, inode);
	copy(history, true);
	ck_assert_int_eq(engine_sync(history->follower.engine, nullptr), 0);
	remove_gone(history);
}

START_TEST(the_shown_state_stays_pinned_until_a_replay_replaces_it)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "a", .mode = S_IFREG | 0600};
	struct history *history = calloc(1, sizeof(*history));
	struct tree_attr attr;

	ck_assert_ptr_nonnull(history);
	struct member *follower = &history->follower;
	history->random = 1;
	member_new(&history->leader, 1, false);
	member_new(follower, 2, true);
	follower->tree->options.replica = is_in_sync;
	const struct tree_new still = {.parent = TREE_TOP, .name = "b", .mode = S_IFREG | 0600};
	ck_assert_int_eq(tree_make(history->leader.tree, &still, &attr), 0);
	write_file(history, attr.inode);
	ck_assert_int_eq(tree_make(history->leader.tree, &wanted, &attr), 0);
	replicate_next_point(history, attr.inode);
	catch_up(history);

	/* The replay finds a header whose runs a still later point has removed. */
	replicate_next_point(history, attr.inode);
	struct engine_segment_info info = {};
	struct engine_segment *segment;
	while ((segment = engine_segment_next(follower->engine, info.number))) {
		engine_segment_info(follower->engine, segment, &info);
		if (info.class == ENGINE_CLASS_TREE_RUN)
			ck_assert_int_eq(engine_segment_remove(follower->engine, segment), 0);
	}
	ck_assert_int_eq(tree_follow(follower->tree, nullptr), 0);
	ck_assert_uint_eq(state_of(follower->tree), state_of(history->leader.tree));
	ck_assert_uint_gt(engine_pinned_size(follower->engine), 0);

	rewrite_and_collect(history, attr.inode);
	catch_up(history);
	ck_assert_uint_eq(engine_pinned_size(follower->engine), 0);
	member_close(&history->leader);
	member_close(follower);
	disk_free(history->leader.disk);
	disk_free(follower->disk);
	free(history);
}
END_TEST

static bool reports_a_loss(struct tree *tree)
{
	CLEANUP(buf_done) struct buf lost = {.max = 1 << 10};

	ck_assert_int_eq(tree_lost(tree, &lost), 0);
	return lost.size > 0;
}

START_TEST(a_follower_that_has_dropped_its_state_says_so)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "a", .mode = S_IFREG | 0600};
	struct history *history = calloc(1, sizeof(*history));
	struct tree_attr attr;

	ck_assert_ptr_nonnull(history);
	history->random = 1;
	member_new(&history->leader, 1, false);
	member_new(&history->follower, 2, true);
	ck_assert_int_eq(tree_make(history->leader.tree, &wanted, &attr), 0);
	rewrite_and_collect(history, attr.inode);
	catch_up(history);
	rewrite_and_collect(history, attr.inode);
	ck_assert(!reports_a_loss(history->follower.tree));
	remove_gone(history);
	ck_assert(reports_a_loss(history->follower.tree));
	catch_up(history);
	ck_assert(!reports_a_loss(history->follower.tree));
	member_close(&history->leader);
	member_close(&history->follower);
	disk_free(history->leader.disk);
	disk_free(history->follower.disk);
	free(history);
}
END_TEST

/* ---- Readers meanwhile ---------------------------------------------------------------------- */

struct reading {
	struct tree *tree;
	uint64_t inode;
	atomic_bool end;
};

/* Counts the reads that mixed data of two transactions. */
static void *read_always(void *arg)
{
	static uint8_t bytes[SIZE_MAX_];
	struct reading *reading = arg;
	uintptr_t wrong = 0;
	size_t size;

	while (!atomic_load(&reading->end)) {
		int r = tree_read(reading->tree, reading->inode, bytes, sizeof(bytes), 0, &size);
		wrong += r < 0 || (size > 1 && memcmp(bytes, bytes + 1, size - 1) != 0);
	}
	return (void *)wrong;
}

START_TEST(a_read_has_the_bytes_of_one_change)
{
	static uint8_t bytes[SIZE_MAX_];
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "a", .mode = S_IFREG | 0600};
	struct history *history = calloc(1, sizeof(*history));
	struct tree_attr attr;
	pthread_t thread;
	void *wrong;

	ck_assert_ptr_nonnull(history);
	member_new(&history->leader, 1, false);
	member_new(&history->follower, 2, true);
	ck_assert_int_eq(tree_make(history->leader.tree, &wanted, &attr), 0);
	copy(history, true);
	ck_assert_int_eq(tree_follow(history->follower.tree, nullptr), 0);
	struct reading reading = {.tree = history->follower.tree, .inode = attr.inode};
	ck_assert_int_eq(pthread_create(&thread, nullptr, read_always, &reading), 0);
	for (int i = 1; i <= (THOROUGH ? 200 : 40); i++) {
		memset(bytes, i, sizeof(bytes));
		ck_assert_int_eq(
			tree_write(history->leader.tree, attr.inode, bytes, sizeof(bytes), 0, 0),
			0);
		ck_assert_int_eq(tree_flush(history->leader.tree), 0);
		if (i % 20 == 0)
			ck_assert_int_eq(tree_collect(history->leader.tree, true), 0);
		copy(history, true);
		int r = tree_follow(history->follower.tree, nullptr);
		ck_assert(r == 0 || r == -EAGAIN); /* the reader may have done it */
		if (i % 3 == 0)
			remove_gone(history);
	}
	atomic_store(&reading.end, true);
	ck_assert_int_eq(pthread_join(thread, &wrong), 0);
	ck_assert_uint_eq((uintptr_t)wrong, 0);
	member_close(&history->leader);
	member_close(&history->follower);
	disk_free(history->leader.disk);
	disk_free(history->follower.disk);
	free(history);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("follow");
	TCase *tests = tcase_create("follow");
	tcase_set_timeout(tests, 120);
	tcase_add_loop_test(tests, a_follower_shows_the_leaders_state, 1, THOROUGH ? 40 : 4);
	tcase_add_loop_test(tests, unreplicated_changes_of_a_lost_leader_are_discarded, 0,
			    LOST_KINDS);
	tcase_add_test(tests, a_merge_reaches_followers_without_a_change);
	tcase_add_test(tests, a_transaction_costs_the_same_with_many_segments);
	tcase_add_test(tests, a_checkpoint_is_adopted_without_replay_or_reopening_of_old_runs);
	tcase_add_test(tests, a_follower_keeps_a_whole_state_between_two_points);
	tcase_add_test(tests, the_shown_state_stays_pinned_until_a_replay_replaces_it);
	tcase_add_test(tests, a_follower_that_has_dropped_its_state_says_so);
	tcase_add_test(tests, a_read_has_the_bytes_of_one_change);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
