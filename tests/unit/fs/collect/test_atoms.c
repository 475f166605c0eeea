/* Which segments a collection of atoms keeps, also when clients act in the middle of it. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/clock.h"
#include "base/le.h"
#include "base/text/json_writer.h"
#include "codec/atom_pointers.h"
#include "engine/core.h"
#include "engine/disk.h"
#include "fs/collect/atoms.h"
#include "fs/collect/naming.h"
#include "tests/lib/tree_fixture.h"
#include "tests/lib/wait.h"
#include "tree/hidden.h"

constexpr int PAYLOAD_MAX = 2000;

static struct disk *disk;
static struct engine *e;
static struct engine_segment *first, *second; /* old and unreachable */
static struct naming naming;
static struct collection run;

static void append_as(struct engine_segment *segment, uint8_t format, const char *payload)
{
	uint8_t frame[ENGINE_FRAME_HEADER_SIZE + PAYLOAD_MAX] = {[ENGINE_FRAME_HEADER_SIZE - 1] =
									 format};
	const struct iovec iov = {frame, ENGINE_FRAME_HEADER_SIZE + strlen(payload)};

	store_le64(frame, strlen(payload));
	memcpy(frame + ENGINE_FRAME_HEADER_SIZE, payload, strlen(payload) + 1);
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
}

static void append(struct engine_segment *segment, const char *json)
{
	append_as(segment, ENGINE_FORMAT_JSON, json);
}

static struct engine_segment *segment_of(uint8_t format, const char *payload)
{
	struct engine_segment *segment;
	struct uuid uuid;

	ck_assert_int_eq(uuid_random(&uuid), 0);
	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
	append_as(segment, format, payload);
	return segment;
}

static struct engine_segment *segment_with(const char *json)
{
	return segment_of(ENGINE_FORMAT_JSON, json);
}

static struct engine_segment *pointing_to(const struct engine_segment *target, const char *offset)
{
	char json[200], uuid[UUID_TEXT_LENGTH + 1];

	(void)snprintf(
		json, sizeof(json),
		"[NaN, {\"offset\": %s, \"x\": {\"offset\": 7}, \"transaction_id\": \"%s\"}]",
		offset, uuid_format(engine_segment_uuid(target), uuid));
	return segment_with(json);
}

static int publish(const struct engine_segment *segment)
{
	const struct engine_pointer pointer = {*engine_segment_uuid(segment), 0};
	return engine_root_publish(e, ENGINE_ROOT_EXPECT_ANY, &pointer, nullptr, 0, nullptr,
				   nullptr);
}

static void name(const char *text, const struct engine_segment *segment, unsigned offset)
{
	const struct engine_pointer atom = {*engine_segment_uuid(segment), offset};
	char target[100], uuid[UUID_TEXT_LENGTH + 1];
	const struct tree_new link = {
		.parent = TREE_NAMES, .name = text, .mode = S_IFLNK | 0777, .target = target};

	(void)snprintf(target, sizeof(target), "../%s/%u", uuid_format(&atom.segment, uuid),
		       offset);
	naming_begin(&naming);
	ck_assert_int_eq(tree_make(run.tree, &link, &(struct tree_attr){}), 0);
	naming_end(&naming, &atom);
}

static bool exists(const struct engine_segment *segment)
{
	return engine_segment_find(e, engine_segment_uuid(segment)) != nullptr;
}

static int collect(void)
{
	struct reterr err = {};
	return collect_atoms(&run, &err);
}

static void setup(void)
{
	ck_assert_int_eq(disk_memory_new(64 << 20, &disk), 0);
	ck_assert_int_eq(engine_format(disk,
				       &(struct engine_format_options){.block_size = 64 << 10},
				       nullptr),
			 0);
	e = open_engine(disk, &(struct engine_options){.strict_root = true});
	first = segment_with("1");
	second = segment_with("2");
	ck_assert_int_eq(publish(segment_with("3")), 0);
	run = (struct collection){.engine = e, .naming = &naming};
	naming_init(&naming);
	run.tree = open_idle_tree(e);
}

static void teardown(void)
{
	naming_done(&naming);
	close_tree_and_engine(run.tree, e);
	disk_free(disk);
}

enum action { NOTHING, PUBLISH, APPEND, OPEN, NAME, NAME_REFERRER, ACTIONS };

static void act(void *arg, const struct engine_segment_info *)
{
	const int *action = arg;

	if (*action == PUBLISH)
		ck_assert_int_eq(publish(pointing_to(second, "0")), 0);
	if (*action == NAME)
		name("late", second, 0);
	if (*action == NAME_REFERRER)
		name("late", pointing_to(second, "0"), 0);
	if (*action == APPEND)
		append(second, "4");
	if (*action == OPEN)
		engine_writer_add(e, second);
}

START_TEST(a_victim_that_a_client_uses_meanwhile_stays)
{
	int action = _i;

	run.removed = act;
	run.arg = &action;
	ck_assert_int_eq(collect(), 0);
	run.arg = nullptr;
	ck_assert(!exists(first));
	ck_assert(exists(second) == (action != NOTHING));
	if (action == OPEN)
		engine_writer_drop(e, second);
}

static void *publish_in_thread(void *segment)
{
	return (void *)(intptr_t)publish(segment);
}

struct late_root {
	struct engine_segment *segment;
	pthread_t thread;
};

static uint64_t newest_root(void)
{
	struct engine_root root;

	ck_assert_int_eq(engine_root_current(e, &root), 0);
	return root.seq;
}

static int publish_too_late(void *arg, const struct engine_segment *)
{
	struct late_root *late = arg;

	ck_assert_int_eq(pthread_create(&late->thread, nullptr, publish_in_thread, late->segment),
			 0);
	for (bool is_held_back = false; !is_held_back; poll_pause()) {
		mutex_lock(&e->publisher.lock);
		is_held_back = e->publisher.held_back > 0;
		mutex_unlock(&e->publisher.lock);
		ck_assert_int_eq(pthread_tryjoin_np(late->thread, nullptr), EBUSY);
	}
	return 1;
}

static int expect_late_root(void *, const struct engine_segment *)
{
	ck_assert_uint_eq(newest_root(), 2);
	return 1;
}

START_TEST(a_root_waits_for_the_current_removal_only)
{
	struct late_root late = {.segment = _i ? pointing_to(first, "0") : first};
	void *result;

	ck_assert_int_eq(
		engine_segment_remove_unreached(e, first, UINT64_MAX, publish_too_late, &late), 1);
	ck_assert_int_eq(
		engine_segment_remove_unreached(e, second, UINT64_MAX, expect_late_root, nullptr),
		1);
	ck_assert_int_eq(pthread_join(late.thread, &result), 0);
	ck_assert_ptr_null(result);
}

START_TEST(unpublished_atoms_stay)
{
	struct engine_segment *copied = segment_with("4");

	engine_segment_set_time(e, copied, 1);
	append(second, "5");
	ck_assert_int_eq(collect(), 0);
	ck_assert(!exists(first) && exists(second) && exists(copied));
	ck_assert_uint_eq(run.result.deferred_segments, 2);
}

START_TEST(running_clients_get_a_grace_period)
{
	engine_writer_add(e, second);
	ck_assert_int_eq(collect(), -EBUSY);
	ck_assert(exists(first));
	run.options.force = true;
	ck_assert_int_eq(collect(), 0);
	ck_assert(!exists(first) && exists(second));
	engine_writer_drop(e, second);
}

static const char *const bad_offsets[] = {"oops", "-1", "0.5", "1", "1000", "274877906944"};

START_TEST(an_atom_with_unknown_pointers_ends_the_run)
{
	ck_assert_int_eq(publish(pointing_to(second, bad_offsets[_i])), 0);
	ck_assert_int_eq(collect(), -EBADMSG);
	ck_assert(exists(first) && exists(second));
}

START_TEST(a_name_keeps_what_its_atom_points_to)
{
	name("referrer", pointing_to(second, "0"), 0);
	ck_assert_int_eq(collect_unless_named(&run, second, engine_segment_remove, nullptr), 1);
	ck_assert_int_eq(collect(), 0);
	ck_assert(!exists(first) && exists(second));
	ck_assert_int_eq(tree_unlink(run.tree, TREE_NAMES, "referrer"), 0);
	ck_assert_int_eq(collect_unless_named(&run, second, engine_segment_remove, nullptr), 0);
	ck_assert(!exists(second));
}

static void snapshot(const char *text)
{
	ck_assert_int_eq(tree_snapshot_make(run.tree, text, &(struct tree_snapshot){}), 0);
}

START_TEST(a_snapshot_keeps_the_atoms_of_its_names_only)
{
	snapshot("before");
	name("record", first, 0);
	ck_assert_int_eq(tree_unlink(run.tree, TREE_NAMES, "record"), 0);
	name("record", pointing_to(second, "0"), 0);
	snapshot("during");
	ck_assert_int_eq(tree_unlink(run.tree, TREE_NAMES, "record"), 0);
	snapshot("after");
	ck_assert_int_eq(tree_checkpoint(run.tree, _i), 0);
	ck_assert_int_eq(collect(), 0);
	ck_assert(!exists(first) && exists(second));
	ck_assert_int_eq(tree_snapshot_remove(run.tree, "during"), 0);
	ck_assert_int_eq(collect(), 0);
	ck_assert(!exists(second));
}

START_TEST(a_snapshot_keeps_its_pruned_root)
{
	ck_assert_int_eq(publish(pointing_to(second, "0")), 0);
	snapshot("old");
	ck_assert_int_eq(publish(segment_with("4")), 0);
	snapshot("new");
	ck_assert_int_eq(engine_root_prune(e, 3, false, nullptr, nullptr), 0);
	ck_assert_int_eq(tree_checkpoint(run.tree, _i), 0);
	ck_assert_int_eq(collect(), 0);
	ck_assert(!exists(first) && exists(second));
	ck_assert_int_eq(tree_snapshot_remove(run.tree, "old"), 0);
	ck_assert_int_eq(collect(), 0);
	ck_assert(!exists(second));
}

START_TEST(dangling_names_are_counted)
{
	struct engine_segment *gone = segment_with("4");

	name("no segment", gone, 0);
	name("past the end", second, 1000);
	name("quotes a foreign pointer", pointing_to(gone, "0"), 0);
	ck_assert_int_eq(engine_segment_remove(e, gone), 0);
	ck_assert_int_eq(collect(), 0);
	ck_assert(!exists(first) && exists(second));
	ck_assert_uint_eq(run.result.names, 3);
	ck_assert_uint_eq(run.result.dangling_names, 2);
}

START_TEST(a_named_atom_with_unknown_pointers_ends_the_run)
{
	struct reterr err = {};

	name("good", second, 0);
	name("bad", segment_with("{oops"), 0);
	ck_assert_int_eq(collect_atoms(&run, &err), -EBADMSG);
	ck_assert_ptr_nonnull(strstr(err.text, "atoms/in/bad reaches"));
	ck_assert(exists(first));
}

/* The text before and after the UUID of a segment. */
static const struct raw_case {
	const char *before, *after;
	bool keeps;
} raw_cases[] = {
	{"{\"transaction_id\": \"", "\", \"offset\": 0}", true},
	{"\xef\xbb\xbf[{\"transaction_id\": \"", "\", \"offset\": 0}]\r\n", true},
	{"\n {\"offset\": 0, \"transaction_id\": \"", "\"}", true},
	{"\x82\xa6offset\xa1\x30\xaetransaction_id\xd9\x24", "", true},
	{"{\"transaction_id\": \"", "\", \"offset\": 1}", false}, /* no atom begins there */
	{"{\"transaction_id\": \"", "\", \"offset\": 0", true},
	{"{\"offset\": 0, \"v\": NaN, \"transaction_id\": \"", "\",}\n{}", true},
	{"segment ", " is mentioned in a log", false},
	{"photo: ", "/0\r\n", true},
	{"{\"photo\": \"", "/0\"}", true},
	{"{\"photo\": \"", "/1\"}", false},
	{"\x89PNG\r\n\x01{", "", false},
};

static struct engine_segment *holding(uint8_t format, const struct engine_segment *target,
				      const struct raw_case *text)
{
	char payload[200], uuid[UUID_TEXT_LENGTH + 1];

	(void)snprintf(payload, sizeof(payload), "%s%s%s", text->before,
		       uuid_format(engine_segment_uuid(target), uuid), text->after);
	return segment_of(format, payload);
}

static struct engine_segment *raw_pointing_to(const struct engine_segment *target,
					      const struct raw_case *text)
{
	return holding(ENGINE_FORMAT_RAW, target, text);
}

enum reach { BY_ROOT, BY_ATOM, BY_NAME, REACHES };

START_TEST(a_raw_record_keeps_what_it_points_to)
{
	const struct raw_case *text = &raw_cases[_i / REACHES];
	const struct engine_segment *raw = raw_pointing_to(pointing_to(second, "0"), text);

	if (_i % REACHES == BY_NAME)
		name("record.json", raw, 0);
	else
		ck_assert_int_eq(publish(_i % REACHES == BY_ROOT ? raw : pointing_to(raw, "0")), 0);
	ck_assert_int_eq(collect(), 0);
	ck_assert(!exists(first) && exists(second) == text->keeps);
}

START_TEST(a_raw_record_may_reach_a_missing_atom)
{
	struct engine_segment *gone = segment_with("4");
	struct engine_segment *referrer = holding(ENGINE_FORMAT_JSON, gone, raw_cases);

	ck_assert_int_eq(publish(raw_pointing_to(gone, raw_cases)), 0);
	ck_assert_int_eq(publish(raw_pointing_to(referrer, raw_cases)), 0);
	ck_assert_int_eq(engine_segment_remove(e, gone), 0);
	ck_assert_int_eq(collect(), 0);
	ck_assert_int_eq(publish(referrer), 0);
	ck_assert_int_eq(collect(), -EBADMSG);
}

#define PROTOBASE "{\"className\": \"List\", \"value\": "
#define SEGMENT_KEY "\"transaction_id\": \""

static const struct lookalike {
	struct raw_case text;
	bool is_reference; /* so that a missing segment ends the run */
} lookalikes[] = {
	{{"[{" SEGMENT_KEY, "\", \"offset\": 0}]", true}, true},
	{{"[{" SEGMENT_KEY, "\", \"offset\": 0, \"topic\": 1}]", true}, false},
	{{"\x83\xa6offset\xa1\x30\x01\xc0\xaetransaction_id\xd9\x24", "", true}, false},
	{{"\x91\x82\xa6offset\xa1\x30\xaetransaction_id\xd9\x24", "", true}, true},
	{{PROTOBASE "{\"className\": \"List\", " SEGMENT_KEY, "\", \"offset\": 0}}", true}, true},
	{{PROTOBASE "[{\"className\": \"List\", " SEGMENT_KEY, "\", \"offset\": 0}]}", true},
	 false},
	{{PROTOBASE "{" SEGMENT_KEY, "\", \"offset\": 0}}", true}, false},
	{{PROTOBASE "{" SEGMENT_KEY, "\", \"offset\": 1}}", false}, false},
	{{PROTOBASE "{" SEGMENT_KEY, "\", \"offset\": -0.5}}", false}, false},
	{{PROTOBASE "{" SEGMENT_KEY, "\", \"offset\": 274877906944}}", false}, false},
};

START_TEST(only_a_reference_needs_its_atom)
{
	const struct lookalike *map = &lookalikes[_i];
	const uint8_t format = atom_pointers_guess_format((uint8_t)map->text.before[0]);
	struct engine_segment *gone = segment_with("4");

	ck_assert_int_eq(publish(holding(format, second, &map->text)), 0);
	ck_assert_int_eq(collect(), 0);
	ck_assert(!exists(first) && exists(second) == map->text.keeps);
	ck_assert_uint_eq(run.result.unresolved_pointers, !map->text.keeps);

	ck_assert_int_eq(publish(holding(format, gone, &map->text)), 0);
	ck_assert_int_eq(engine_segment_remove(e, gone), 0);
	run.result = (struct collect_result){};
	ck_assert_int_eq(collect(), map->is_reference ? -EBADMSG : 0);
	ck_assert(map->is_reference || run.result.unresolved_pointers > 0);
}

START_TEST(a_pointer_is_found_below_the_depth_that_renders)
{
	constexpr int DEPTH = 5 * JSON_DEPTH_MAX;
	const bool is_json = _i == ENGINE_FORMAT_JSON;
	char arrays[DEPTH + 1] = "", ends[DEPTH + 1] = "", payload[PAYLOAD_MAX];
	char uuid[UUID_TEXT_LENGTH + 1];

	memset(arrays, is_json ? '[' : 0x91, DEPTH);
	memset(ends, ']', DEPTH);
	(void)snprintf(payload, sizeof(payload), "%s%s%s%s%s", arrays,
		       is_json ? "{\"offset\": 0, " SEGMENT_KEY
			       : "\x82\xa6offset\xa1\x30\xaetransaction_id\xd9\x24",
		       uuid_format(engine_segment_uuid(second), uuid), is_json ? "\"}" : "",
		       is_json ? ends : "");
	ck_assert_int_eq(publish(segment_of((uint8_t)_i, payload)), 0);
	ck_assert_int_eq(collect(), 0);
	ck_assert(!exists(first) && exists(second));
}

static void *name_once_awaited(void *arg)
{
	for (bool is_awaited = false; !is_awaited; poll_pause()) {
		mutex_lock(&naming.lock);
		is_awaited = naming.state == NAMING_DRAINING;
		mutex_unlock(&naming.lock);
	}
	name("slow", first, 0);
	naming_end(&naming, nullptr);
	return arg;
}

START_TEST(a_removal_waits_for_a_name_that_is_being_written)
{
	pthread_t writer;

	naming_begin(&naming);
	ck_assert_int_eq(pthread_create(&writer, nullptr, name_once_awaited, nullptr), 0);
	ck_assert_int_eq(collect(), 0);
	ck_assert(exists(first) && !exists(second));
	ck_assert_int_eq(pthread_join(writer, nullptr), 0);
}

START_TEST(the_wait_for_a_name_is_bounded)
{
	naming_begin(&naming);
	ck_assert_int_eq(naming_watch(&naming), 0);
	ck_assert_int_eq(collect(), -EBUSY);
	ck_assert_int_eq(naming_freeze(&naming, 1), -EBUSY);
	naming_end(&naming, nullptr);
	ck_assert_int_eq(naming_freeze(&naming, 1), 0);
	naming_unwatch(&naming);
}

int main(void)
{
	Suite *suite = suite_create("collect: atoms");
	TCase *tcase = tcase_create("atoms");

	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_loop_test(tcase, a_victim_that_a_client_uses_meanwhile_stays, 0, ACTIONS);
	tcase_add_loop_test(tcase, a_root_waits_for_the_current_removal_only, 0, 2);
	tcase_add_test(tcase, unpublished_atoms_stay);
	tcase_add_test(tcase, running_clients_get_a_grace_period);
	tcase_add_loop_test(tcase, an_atom_with_unknown_pointers_ends_the_run, 0,
			    ARRAY_SIZE(bad_offsets));
	tcase_add_test(tcase, a_name_keeps_what_its_atom_points_to);
	tcase_add_loop_test(tcase, a_snapshot_keeps_the_atoms_of_its_names_only, 0, 2);
	tcase_add_loop_test(tcase, a_snapshot_keeps_its_pruned_root, 0, 2);
	tcase_add_test(tcase, dangling_names_are_counted);
	tcase_add_test(tcase, a_named_atom_with_unknown_pointers_ends_the_run);
	tcase_add_loop_test(tcase, a_raw_record_keeps_what_it_points_to, 0,
			    REACHES * ARRAY_SIZE(raw_cases));
	tcase_add_test(tcase, a_raw_record_may_reach_a_missing_atom);
	tcase_add_loop_test(tcase, only_a_reference_needs_its_atom, 0, ARRAY_SIZE(lookalikes));
	tcase_add_loop_test(tcase, a_pointer_is_found_below_the_depth_that_renders,
			    ENGINE_FORMAT_JSON, ENGINE_FORMAT_MSGPACK + 1);
	tcase_add_test(tcase, a_removal_waits_for_a_name_that_is_being_written);
	tcase_add_test(tcase, the_wait_for_a_name_is_bounded);
	tcase_set_timeout(tcase, 60);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
