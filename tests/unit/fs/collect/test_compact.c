/* Compaction of atoms against a model: through power cuts, damage, and clients that act in its middle. */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/le.h"
#include "codec/text.h"
#include "engine/compact.h"
#include "fs/collect/atoms.h"
#include "fs/collect/naming.h"
#include "tests/lib/model/remote_model.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/hidden.h"

constexpr int ATOMS = 600;
constexpr int PAYLOAD_MAX = 1500;
constexpr int FRAME_MAX = ENGINE_FRAME_HEADER_SIZE + PAYLOAD_MAX;

static const struct uuid origin = {{1, 2, 3, [6] = 0x40}};
static struct disk *disk;
static struct engine *e;
static struct naming naming;
static struct collection run;
static uint64_t offsets[ATOMS + 1];

static size_t frame_of(unsigned i, uint8_t frame[static FRAME_MAX])
{
	const size_t size = i * 7919 % PAYLOAD_MAX;

	memset(frame, 0, ENGINE_FRAME_HEADER_SIZE);
	store_le64(frame, size);
	for (size_t at = 0; at < size; at++)
		frame[ENGINE_FRAME_HEADER_SIZE + at] = (uint8_t)(at * i);
	return ENGINE_FRAME_HEADER_SIZE + size;
}

static const char *name_of(unsigned i)
{
	static char text[16];

	(void)snprintf(text, sizeof(text), "%u", i);
	return text;
}

static void name(unsigned i)
{
	const struct engine_pointer atom = {origin, offsets[i]};
	char target[100], text[TEXT_POINTER_LENGTH];
	const struct tree_new link = {
		.parent = TREE_NAMES, .name = name_of(i), .mode = S_IFLNK | 0777, .target = target};

	(void)snprintf(target, sizeof(target), "../%s", text_pointer(&atom, text));
	naming_begin(&naming);
	ck_assert_int_eq(tree_make(run.tree, &link, &(struct tree_attr){}), 0);
	naming_end(&naming, &atom);
}

static bool is_named(unsigned i)
{
	return tree_lookup(run.tree, TREE_NAMES, name_of(i), &(struct tree_attr){}) == 0;
}

static void unname_every(unsigned step)
{
	for (unsigned i = step; i < ATOMS; i += step)
		if (is_named(i))
			ck_assert_int_eq(tree_unlink(run.tree, TREE_NAMES, name_of(i)), 0);
}

static int append(unsigned i)
{
	uint8_t frame[FRAME_MAX];
	const size_t size = frame_of(i, frame);

	return engine_segment_append(e, engine_segment_find_stored(e, &origin),
				     &(struct iovec){frame, size}, 1, &offsets[i]);
}

static int publish(unsigned i)
{
	return engine_root_publish(e, ENGINE_ROOT_EXPECT_ANY,
				   &(struct engine_pointer){origin, offsets[i]}, nullptr, 0,
				   nullptr, nullptr);
}

static void open_store(void)
{
	e = open_engine(disk, &(struct engine_options){.strict_root = true});
	run = (struct collection){
		.engine = e,
		.naming = &naming,
		.options = {.atoms = true, .compact = true, .all = true, .force = true}};
	run.tree = open_idle_tree(e);
}

static void close_store(void)
{
	(void)tree_close(run.tree, nullptr);
	(void)engine_close(e, nullptr);
}

static int collect(void)
{
	run.result = (struct collect_result){};
	return collect_atoms(&run, &(struct reterr){});
}

/* Atom 1 is the root. Every third atom, from the first on, is dead. */
static void setup(void)
{
	struct engine_segment *segment;

	disk = sim_disk_new(1);
	naming_init(&naming);
	ck_assert_int_eq(engine_format(disk,
				       &(struct engine_format_options){.block_size = 64 << 10},
				       nullptr),
			 0);
	open_store();
	ck_assert_int_eq(engine_segment_create(e, &origin, &segment), 0);
	for (unsigned i = 0; i < ATOMS; i++) {
		ck_assert_int_eq(append(i), 0);
		if (i % 3)
			name(i);
	}
	ck_assert_int_eq(publish(1), 0);
	close_store();
	open_store();
}

static void teardown(void)
{
	close_store();
	naming_done(&naming);
	disk_free(disk);
}

/* Fails the test if the atom reads as other bytes. */
static int read_atom(struct engine_segment *segment, unsigned i)
{
	uint8_t wanted[FRAME_MAX], frame[FRAME_MAX];
	const size_t size = frame_of(i, wanted);
	struct engine_frame found;
	size_t got;

	int r = engine_read(e, segment, frame, size, offsets[i], 0, &got, nullptr);
	if (r == 0)
		r = engine_frame_at(e, segment, offsets[i], &found);
	if (r == 0 && (got != size || memcmp(frame, wanted, size) != 0 ||
		       found.offset != offsets[i] || ENGINE_FRAME_HEADER_SIZE + found.size != size))
		ck_abort_msg("atom %u differs", i);
	return r;
}

/* Named atoms are readable, and the listing has just the readable ones. Returns how many dead ones are. */
static unsigned verify(void)
{
	struct engine_segment *segment = engine_segment_find(e, &origin);
	static struct engine_frame frames[ATOMS];
	size_t count, listed = 0;
	unsigned dead = 0;

	ck_assert_int_eq(engine_frames(e, segment, 0, frames, ATOMS, &count), 0);
	for (unsigned i = 0; i < ATOMS; i++) {
		const int r = read_atom(segment, i);
		if (r == 0 ? frames[listed++].offset != offsets[i] : r != -ENOENT || is_named(i))
			ck_abort_msg("atom %u: %d", i, r);
		dead += r == 0 && !is_named(i);
	}
	ck_assert_uint_eq(listed, count);
	return dead;
}

static struct engine_segment *only_holder(void)
{
	CLEANUP(engine_holders_done) struct engine_holders holders = {};

	ck_assert_int_eq(engine_holders(e, &origin, false, &holders), 0);
	ck_assert_uint_eq(holders.count, 1);
	return holders.items[0];
}

START_TEST(only_live_atoms_stay)
{
	for (unsigned step = 7; step >= 4; step--) {
		unname_every(step == 6 ? 11 : step);
		ck_assert_int_eq(collect(), 0);
		ck_assert_uint_eq(run.result.compacted_segments, 1);
		ck_assert_uint_eq(verify(), 0);
	}
	const struct engine_segment *remnant = only_holder();
	ck_assert_int_eq(collect(), 0);
	ck_assert_ptr_eq(only_holder(), remnant);
	ck_assert_int_eq(publish(3), -EINVAL);
	ck_assert_int_eq(publish(2), 0);
}

/* The first compaction if _i is 0, and otherwise that of a remnant. The removals of names are not synced. */
START_TEST(a_power_cut_loses_no_live_atom)
{
	struct disk *base = disk;
	uint64_t cut = 0;

	ck_assert_int_eq(_i ? collect() : 0, 0);
	close_store();
	for (bool was_cut = true; was_cut; cut++) {
		disk = sim_disk_crash(base, 0);
		open_store();
		unname_every(5);
		sim_disk_cut_after(disk, cut);
		const int r = collect();
		was_cut = sim_disk_is_off(disk);
		ck_assert(r == 0 || was_cut);
		sim_disk_cut_after(disk, 0);
		close_store();
		struct disk *crashed = sim_disk_crash(disk, cut);
		disk_free(disk);
		disk = crashed;
		open_store();
		const unsigned dead = verify();
		ck_assert(was_cut || dead == 0);
		ck_assert_int_eq(collect(), 0);
		ck_assert_uint_eq(verify(), 0);
		(void)only_holder();
		close_store();
		struct engine_fsck_result result;
		ck_assert_int_eq(engine_fsck(disk, &(struct engine_fsck_options){.deep = true},
					     &result, nullptr),
				 0);
		ck_assert_uint_eq(result.problems, 0);
		disk_free(disk);
	}
	ck_assert_uint_gt(cut, 20);
	disk = base;
	open_store();
}

enum action { PUBLISH_LIVE, PUBLISH_DEAD, NAME_DEAD, APPEND, OPEN, ACTIONS };

static bool act_during_the_copy(void *arg)
{
	int *pending = arg;

	if (!engine_has_remnants(e, &origin))
		return false;
	const int action = *pending;
	*pending = ACTIONS;
	if (action == PUBLISH_LIVE || action == PUBLISH_DEAD)
		ck_assert_int_eq(publish(action == PUBLISH_LIVE ? 2 : 3), 0);
	if (action == NAME_DEAD)
		name(3);
	if (action == APPEND)
		ck_assert_int_eq(append(ATOMS), 0);
	if (action == OPEN)
		engine_writer_add(e, engine_segment_find_stored(e, &origin));
	return false;
}

START_TEST(a_segment_that_is_needed_after_all_stays)
{
	const struct engine_segment *original = only_holder();
	int pending = _i;

	run.cancelled = act_during_the_copy;
	run.arg = &pending;
	ck_assert_int_eq(collect(), 0);
	ck_assert_int_eq(pending, ACTIONS);
	ck_assert_int_eq(only_holder() == original, _i != PUBLISH_LIVE);
	ck_assert_uint_eq(run.result.deferred_segments, _i != PUBLISH_LIVE);
	(void)verify();
}

static atomic_bool stop;

static void *read_and_publish(void *original)
{
	while (!atomic_load(&stop))
		if (read_atom(original, ATOMS - 1) < 0 ||
		    read_atom(engine_segment_find(e, &origin), 2) < 0 || publish(2) != 0)
			return original;
	return nullptr;
}

START_TEST(readers_and_publishers_notice_nothing)
{
	pthread_t thread;
	void *failed;

	ck_assert_int_eq(pthread_create(&thread, nullptr, read_and_publish, only_holder()), 0);
	for (unsigned step = 100; step < 160; step++) {
		unname_every(step);
		ck_assert_int_eq(collect(), 0);
	}
	atomic_store(&stop, true);
	ck_assert_int_eq(pthread_join(thread, &failed), 0);
	ck_assert_ptr_null(failed);
	ck_assert_uint_eq(verify(), 0);
}

START_TEST(a_bad_sector_in_the_table_costs_only_its_neighbours)
{
	char path[DISK_PATH_MAX], uuid[UUID_TEXT_LENGTH + 1];

	ck_assert_int_eq(collect(), 0);
	(void)snprintf(path, sizeof(path), "segments/%s/%020d",
		       uuid_format(engine_segment_uuid(only_holder()), uuid), 0);
	close_store();
	sim_disk_zero(disk, path, 0, 4096);
	open_store();
	ck_assert_int_eq(read_atom(engine_segment_find(e, &origin), 1), -EBADMSG);
	for (unsigned i = ATOMS / 3; i < ATOMS; i++)
		ck_assert_int_eq(read_atom(engine_segment_find(e, &origin), i),
				 i % 3 ? 0 : -ENOENT);
}

static int read_segment(void *segment, void *data, size_t size, uint64_t offset)
{
	return engine_read(e, segment, data, size, offset, 0, &(size_t){}, nullptr);
}

/* A failover can leave a part of a remnant, or bring back a part of the original. */
START_TEST(incomplete_holders_do_no_harm)
{
	static const uint64_t lengths[] = {20, 100, 100000};
	struct engine_segment *original;
	struct uuid uuid;

	ck_assert_int_eq(collect(), 0);
	ck_assert_int_eq(remnant_uuid(&origin, false, &uuid), 0);
	ck_assert_int_eq(
		engine_import_from(e, &uuid, lengths[_i], read_segment, only_holder(), nullptr), 0);
	ck_assert_uint_eq(verify(), 0);
	ck_assert_int_eq(engine_segment_create(e, &origin, &original), 0);
	for (unsigned i = 0; i < 30; i++)
		ck_assert_int_eq(append(i), 0);
	ck_assert_int_eq(publish(ATOMS - 1), 0);
	ck_assert_int_eq(engine_root_prune(e, UINT64_MAX, false, nullptr, nullptr), 0);
	close_store();
	open_store();
	ck_assert_uint_eq(verify(), 10);
	ck_assert_int_eq(collect(), 0);
	ck_assert_uint_eq(verify(), 0);
	(void)only_holder();
}

static int remnant_wait_result;
static uint64_t awaited_length; /* of a remnant, while its origin was still there */

static int wait_for_remnant(struct remote_keeper *, const struct remote_length *lengths,
			    size_t count, const struct remote_caller *, struct reterr *err)
{
	for (size_t i = 0; i < count; i++) {
		if (!uuid_is_remnant_of(&lengths[i].segment, &origin) ||
		    !engine_segment_find_stored(e, &origin))
			continue;
		awaited_length = lengths[i].length;
		if (remnant_wait_result < 0)
			return reterr_set(err, remnant_wait_result,
					  "the remnant has no other copy");
	}
	return 0;
}

START_TEST(the_origin_stays_until_the_majority_or_the_bucket_has_the_remnant)
{
	static struct remote_model model;
	struct engine_segment_info info;

	remote_model_init(&model);
	struct remote_keeper_ops ops = *model.keeper.ops;
	ops.level = _i ? "cloud" : "quorum";
	ops.wait_bytes = wait_for_remnant;
	model.keeper.ops = &ops;
	engine_set_keeper(e, &model.keeper);

	remnant_wait_result = -EINTR;
	ck_assert_int_eq(collect(), -EINTR);
	ck_assert_ptr_nonnull(engine_segment_find_stored(e, &origin));
	ck_assert_uint_eq(verify(), ATOMS / 3);

	remnant_wait_result = 0;
	awaited_length = 0;
	ck_assert_int_eq(collect(), 0);
	ck_assert_uint_eq(verify(), 0);
	engine_segment_info(e, only_holder(), &info);
	ck_assert_uint_eq(awaited_length, info.length);
	engine_set_keeper(e, nullptr);
	remote_model_done(&model);
}

int main(void)
{
	Suite *suite = suite_create("collect: compact");
	TCase *tcase = tcase_create("compact");

	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, only_live_atoms_stay);
	tcase_add_loop_test(tcase, a_power_cut_loses_no_live_atom, 0, 2);
	tcase_add_loop_test(tcase, a_segment_that_is_needed_after_all_stays, 0, ACTIONS);
	tcase_add_test(tcase, readers_and_publishers_notice_nothing);
	tcase_add_test(tcase, a_bad_sector_in_the_table_costs_only_its_neighbours);
	tcase_add_loop_test(tcase, incomplete_holders_do_no_harm, 0, 3);
	tcase_add_loop_test(
		tcase, the_origin_stays_until_the_majority_or_the_bucket_has_the_remnant, 0, 2);
	tcase_set_timeout(tcase, 600);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
