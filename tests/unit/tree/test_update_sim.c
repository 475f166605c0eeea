/*
 * Simulates mounts that send updates to a real tree. The network delays, reorders and repeats them,
 * and a failover keeps some prefix of the log that includes every commit. The cluster's own rules are
 * assumed: a reply follows its commit, and no update or reply outlasts its term.
 */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/model/errors.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/update/update.h"

enum { MOUNTS = 2, SLOTS = 2, CALLS_MAX = 400, MESSAGES_MAX = 12, STEPS = 1500, SEEDS = 8 };

enum state { WAITING, SUCCEEDED, FAILED };

/* Call N appends its own number to the file, or makes or removes the directory. */
struct call {
	struct update update;
	uint32_t number;
	enum state state;
};

struct reply {
	struct call *call;
	int error;
	bool is_committed;
};

static struct world {
	uint64_t random;
	struct disk *disk;
	struct engine *engine;
	struct tree *tree;
	uint64_t file;
	uint64_t registrations[MOUNTS];
	struct call calls[CALLS_MAX], *slots[MOUNTS][SLOTS];
	uint32_t call_count;
	struct call *requests[MESSAGES_MAX]; /* each stays until another replaces it */
	struct reply replies[MESSAGES_MAX];
} world;

static uint32_t draw(uint32_t limit)
{
	world.random = world.random * 6364136223846793005U + 1442695040888963407U;
	return (uint32_t)(world.random >> 33) % limit;
}

static void open_leader(void)
{
	world.engine = open_engine(world.disk, NULL);
	world.tree =
		open_tree(world.engine, &(struct tree_options){.no_flusher = true, .member = true});
}

static void commit(void)
{
	OK(tree_sync(world.tree, TREE_TOP, NULL, NULL));
	for (size_t i = 0; i < MESSAGES_MAX; i++)
		world.replies[i].is_committed = true;
}

/* The last commit may have reached a majority without any reply. */
static void fail_over(void)
{
	if (draw(2))
		commit();
	struct disk *next = sim_disk_crash(world.disk, world.random);
	close_tree_and_engine(world.tree, world.engine);
	disk_free(world.disk);
	world.disk = next;
	open_leader();
	memset(world.requests, 0, sizeof(world.requests));
	memset(world.replies, 0, sizeof(world.replies));
}

/* Also ends the mount's registration while its calls are waiting, as the loss of a lock does. */
static void register_mount(uint32_t mount)
{
	OK(tree_update(world.tree, &(struct update_sender){.node = mount + 1},
		       &(struct update){.kind = UPDATE_REGISTER}, &world.registrations[mount],
		       NULL));
	commit();
}

static struct call *begin_call(uint32_t mount, uint32_t slot)
{
	static const enum update_kind kinds[] = {UPDATE_APPEND, UPDATE_MAKE, UPDATE_RMDIR};
	struct call *call = &world.calls[world.call_count];

	call->number = world.call_count++;
	call->update = (struct update){.kind = kinds[draw(ARRAY_SIZE(kinds))],
				       .slot = slot,
				       .registration = world.registrations[mount],
				       .sequence = world.call_count,
				       .inode = TREE_TOP,
				       .name = "directory",
				       .attr.mode = S_IFDIR};
	if (call->update.kind == UPDATE_APPEND) {
		call->update.inode = world.file;
		call->update.data =
			(struct slice){(const uint8_t *)&call->number, sizeof(call->number)};
	}
	return call;
}

static void send_or_resend(bool may_begin)
{
	const uint32_t mount = draw(MOUNTS), slot = draw(SLOTS);
	struct call **call = &world.slots[mount][slot];

	if (may_begin && (!*call || (*call)->state != WAITING) && world.call_count < CALLS_MAX)
		*call = begin_call(mount, slot);
	if (*call && (*call)->state == WAITING)
		world.requests[draw(MESSAGES_MAX)] = *call;
}

static void deliver_request(void)
{
	struct call *call = world.requests[draw(MESSAGES_MAX)];
	uint64_t result;

	if (!call)
		return;
	const uint64_t before = tree_position(world.tree);
	const bool is_live = tree_check_registration(world.tree, call->update.registration) == 0;
	const struct update_sender sender = {.node = registration_node(call->update.registration)};
	const int r = tree_update(world.tree, &sender, &call->update, &result, NULL);
	const uint64_t logged = tree_position(world.tree) - before;
	ck_assert_msg(logged <= 1, "a failover could separate a change from its receipt");
	ck_assert_msg(!logged || is_live, "an ended registration has made a change");
	ck_assert_msg(!logged || call->state == WAITING, "a call has run after it returned");
	world.replies[draw(MESSAGES_MAX)] = (struct reply){.call = call, .error = r};
}

static void deliver_reply(void)
{
	const struct reply *reply = &world.replies[draw(MESSAGES_MAX)];
	const int r = reply->error;

	if (!reply->call || !reply->is_committed || reply->call->state != WAITING)
		return;
	ck_assert(r == 0 || r == -EEXIST || r == -ENOENT || r == -ERR_UNREGISTERED);
	reply->call->state = r == 0 ? SUCCEEDED : FAILED;
}

static void step(bool is_calm)
{
	const uint32_t event = draw(100);

	if (event < 25)
		send_or_resend(!is_calm);
	else if (event < 55)
		deliver_request();
	else if (event < 85)
		deliver_reply();
	else if (event < 97 || is_calm)
		commit();
	else if (event < 99)
		fail_over();
	else
		register_mount(draw(MOUNTS));
}

static bool is_any_waiting(void)
{
	for (uint32_t n = 0; n < world.call_count; n++)
		if (world.calls[n].state == WAITING)
			return true;
	return false;
}

static void check_results(void)
{
	uint32_t numbers[2 * CALLS_MAX], seen[CALLS_MAX] = {0};
	struct tree_attr attr;
	int directories = 0;
	size_t size;

	OK(tree_read(world.tree, world.file, numbers, sizeof(numbers), 0, &size));
	ck_assert_uint_gt(size, 0);
	for (size_t i = 0; i < size / sizeof(*numbers); i++)
		seen[numbers[i]]++;
	for (const struct call *call = world.calls; call < world.calls + world.call_count; call++) {
		const enum update_kind kind = call->update.kind;
		const bool is_done = call->state == SUCCEEDED;
		ck_assert_uint_eq(seen[call->number], is_done && kind == UPDATE_APPEND);
		directories += is_done ? (kind == UPDATE_MAKE) - (kind == UPDATE_RMDIR) : 0;
	}
	ck_assert_int_eq(directories, tree_lookup(world.tree, TREE_TOP, "directory", &attr) == 0);
}

START_TEST(each_call_takes_effect_if_and_only_if_it_succeeds)
{
	const struct tree_new file = {.parent = TREE_TOP, .name = "file", .mode = S_IFREG};
	struct tree_attr attr;

	world = (struct world){.random = (uint64_t)_i, .disk = sim_disk_new(1)};
	OK(engine_format(world.disk, NULL, NULL));
	open_leader();
	OK(tree_make(world.tree, &file, &attr));
	world.file = attr.inode;
	for (uint32_t mount = 0; mount < MOUNTS; mount++)
		register_mount(mount);
	for (unsigned i = 0; i < STEPS; i++)
		step(false);
	while (is_any_waiting())
		step(true);
	fail_over();
	check_results();
	close_tree_and_engine(world.tree, world.engine);
	disk_free(world.disk);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("update_sim");
	tcase_add_loop_test(tcase, each_call_takes_effect_if_and_only_if_it_succeeds, 0, SEEDS);
	Suite *suite = suite_create("tree/update_sim");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
