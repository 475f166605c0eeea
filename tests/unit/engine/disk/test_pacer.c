/* The pacer, between a simulated committer, simulated bulk work and a simulated disk. */
#include <check.h>
#include <sys/param.h>

#include "base/attr.h"
#include "engine/disk/pacer.h"

constexpr int MS = 1000;
constexpr int SECOND = 1000 * MS;
constexpr int PIECE = 256 << 10;
constexpr int COMMIT = 32 << 10;
constexpr int WORKERS_MAX = 8;

/* Times are in microseconds, and speeds in MB/s. */
struct setting {
	const char *name;
	uint64_t speed, burst, latency; /* of the disk, which serves requests in their order */
	bool commits_pass;              /* ... unless it has a separate queue for short ones */
	unsigned workers;
	uint64_t computing; /* by a worker, for each piece */
	uint64_t thinking;  /* by the committer, for each commit */
};

static struct world {
	struct setting is;
	struct pacer pacer;
	uint64_t now, disk_free;
	struct actor {
		enum { IDLE, ADMITTED, ON_DISK } state;
		uint64_t began, due;
	} actors[1 + WORKERS_MAX]; /* the first one commits */
} world;

struct counts {
	uint64_t commits, pieces;
};

static void begin(const struct setting *setting)
{
	world = (struct world){.is = *setting, .now = SECOND};
}

static void submit(struct actor *actor, uint64_t size)
{
	const uint64_t took = size / world.is.speed;

	world.disk_free = MAX(world.disk_free, world.now - world.is.burst) + took;
	const bool passes = size == COMMIT && world.is.commits_pass;
	const uint64_t served = passes ? world.now : MAX(world.now, world.disk_free);
	*actor = (struct actor){ON_DISK, world.now, served + world.is.latency + took / 8};
}

static void step_committer(struct actor *actor, struct counts *counts)
{
	if (actor->state == IDLE) {
		submit(actor, COMMIT);
		return;
	}
	pacer_note_commit(&world.pacer, world.now, actor->began);
	*actor = (struct actor){IDLE, .due = world.now + world.is.thinking};
	counts->commits++;
}

static void step_worker(struct actor *actor, struct counts *counts)
{
	if (actor->state == IDLE) {
		const uint64_t delay = pacer_admit_us(&world.pacer, world.now, PIECE);
		*actor = (struct actor){ADMITTED, .due = world.now + delay};
	} else if (actor->state == ADMITTED) {
		pacer_begin_transfer(&world.pacer, world.now);
		submit(actor, PIECE);
	} else {
		pacer_end_transfer(&world.pacer, world.now, PIECE);
		*actor = (struct actor){IDLE, .due = world.now + world.is.computing};
		counts->pieces++;
	}
}

constexpr int COMMITS = 1;
constexpr int BULK = 2;
constexpr int BOTH = COMMITS | BULK;

static struct counts run(unsigned active, uint64_t seconds)
{
	struct counts counts = {};

	for (const uint64_t end = world.now + seconds * SECOND; world.now < end;) {
		struct actor *next = active & COMMITS ? &world.actors[0] : &world.actors[1];
		for (unsigned i = 0; i <= world.is.workers; i++) {
			struct actor *actor = &world.actors[i];
			const bool acts = actor->state != IDLE || (active & (i ? BULK : COMMITS));
			next = acts && actor->due < next->due ? actor : next;
		}
		world.now = MAX(world.now, next->due);
		(next == world.actors ? step_committer : step_worker)(next, &counts);
	}
	return counts;
}

/* What each keeps of its speed alone, in percent. */
static const struct {
	struct setting setting;
	uint64_t commits_min, bulk_min;
} shares[] = {
	{{"cloud disk", 125, 100 * MS, 700, .workers = 1, .thinking = 300}, 90, 45},
	{{"eight workers", 125, 100 * MS, 700, .workers = 8, .thinking = 300}, 90, 45},
	{{"slow cloud disk", 50, 100 * MS, 2000, .workers = 1, .thinking = 300}, 90, 45},
	{{"no bursts", 150, 0, 200, .workers = 4, .thinking = 100}, 50, 35},
	{{"fast disk", 2000, 0, 30, .workers = 1, .thinking = 30}, 50, 45},
	{{"commits pass", 2000, 0, 30, .commits_pass = true, .workers = 1, .thinking = 300}, 99, 95},
	{{"short of CPU", 2000, 0, 30, .workers = 1, .computing = 2000, .thinking = 30}, 90, 98},
	{{"rare commits", 125, 100 * MS, 700, .workers = 1, .thinking = SECOND / 2}, 90, 98},
};

START_TEST(bulk_work_and_commits_share_the_disk)
{
	constexpr int SECONDS = 20;

	begin(&shares[_i].setting);
	const uint64_t pieces = run(BULK, SECONDS).pieces, commits = run(COMMITS, SECONDS).commits;
	const struct counts both = run(BOTH, SECONDS);
	const uint64_t kept = 100 * both.commits / commits, bulk = 100 * both.pieces / pieces;
	ck_assert_msg(kept >= shares[_i].commits_min && bulk >= shares[_i].bulk_min,
		      "%s: commits keep %u %%, bulk work %u %%", world.is.name, (unsigned)kept,
		      (unsigned)bulk);
	ck_assert_uint_ge(100 * run(BULK, SECONDS).pieces / pieces, 98);
}
END_TEST

START_TEST(commits_that_begin_during_bulk_work_get_their_share)
{
	begin(&shares[1].setting);
	(void)run(BULK, 1);
	const uint64_t beside = run(BOTH, 5).commits;
	ck_assert_uint_ge(100 * beside / run(COMMITS, 5).commits, 90);
}
END_TEST

START_TEST(the_estimate_follows_the_disk_but_not_a_stall)
{
	begin(&shares[0].setting);
	world.is.speed = 250;
	const uint64_t commits = run(COMMITS, 5).commits;
	(void)run(BOTH, 5);
	world.is.speed = 125;
	const struct counts slower = run(BOTH, 5);
	ck_assert_uint_ge(100 * slower.commits / commits, 85);

	world.disk_free = world.now + UINT64_C(5) * SECOND;
	(void)run(BOTH, 6);
	ck_assert_uint_ge(100 * run(BOTH, 5).pieces / slower.pieces, 80);
}
END_TEST

START_TEST(bulk_work_recovers_after_a_slow_period_of_a_local_disk)
{
	begin(&shares[3].setting);
	const uint64_t pieces = run(BOTH, 5).pieces;
	world.is.speed /= 3;
	(void)run(BOTH, 5);
	world.is.speed *= 3;
	(void)run(BOTH, 5);
	ck_assert_uint_ge(100 * run(BOTH, 5).pieces / pieces, 80);
}
END_TEST

/* A write of 64 MiB is in flight throughout, and each of its slices delays a commit. */
START_TEST(a_long_write_is_measured_before_it_ends)
{
	constexpr int SLICE_US = 2500;
	constexpr int SPEED = PIECE * (SECOND / SLICE_US);
	struct pacer pacer = {};
	uint64_t now = SECOND;

	pacer_note_commit(&pacer, now, now - MS);
	pacer_begin_transfer(&pacer, now);
	for (int i = 0; i < 256; i++) {
		now += SLICE_US;
		pacer_note_commit(&pacer, now, now - SLICE_US);
		pacer_note_progress(&pacer, now, PIECE);
	}
	ck_assert_uint_eq(pacer.capacity, SPEED);
}
END_TEST

START_TEST(the_slowdown_and_each_wait_are_bounded)
{
	uint64_t delay = 0;

	begin(&shares[0].setting);
	world.is.speed = 4;
	(void)run(BOTH, 5);
	world.pacer.admitted_us = world.now;
	(void)pacer_admit_us(&world.pacer, world.now, PACER_RATE_MIN / 4);
	ck_assert_uint_eq(pacer_admit_us(&world.pacer, world.now, PIECE), SECOND / 4);
	for (int i = 0; i < 100; i++)
		delay = pacer_admit_us(&world.pacer, world.now, PIECE);
	ck_assert_uint_eq(delay, PACER_DELAY_MAX_US);
}
END_TEST

/* After each file it syncs the directory, alone or beside the transfers of its upload. */
START_TEST(a_copy_does_not_yield_to_its_own_commits)
{
	begin(&shares[0].setting);
	(void)run(BOTH, 2);
	(void)run(COMMITS, 2);
	if (_i)
		pacer_begin_transfer(&world.pacer, world.now);
	for (uint64_t now = world.now; now < world.now + SECOND; now += 10000) {
		ck_assert_uint_eq(pacer_admit_us(&world.pacer, now, 1 << 20), 0);
		pacer_begin_transfer(&world.pacer, now);
		pacer_end_transfer(&world.pacer, now + 8000, 1 << 20);
		if (_i)
			pacer_note_bulk_commit(&world.pacer);
		pacer_note_commit(&world.pacer, now + 10000, now + 8000);
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("pacer");
	TCase *tests = tcase_create("all");
	tcase_set_timeout(tests, 120);
	tcase_add_loop_test(tests, bulk_work_and_commits_share_the_disk, 0, ARRAY_SIZE(shares));
	tcase_add_test(tests, commits_that_begin_during_bulk_work_get_their_share);
	tcase_add_test(tests, the_estimate_follows_the_disk_but_not_a_stall);
	tcase_add_test(tests, bulk_work_recovers_after_a_slow_period_of_a_local_disk);
	tcase_add_test(tests, a_long_write_is_measured_before_it_ends);
	tcase_add_test(tests, the_slowdown_and_each_wait_are_bounded);
	tcase_add_loop_test(tests, a_copy_does_not_yield_to_its_own_commits, 0, 2);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
