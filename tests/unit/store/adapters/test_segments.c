/* The engine's segments as the uploader sees them, and as a follower receives them. */
#include <check.h>
#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "engine/disk.h"
#include "engine/engine.h"
#include "store/adapters/segments.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/model/sink_model.h"
#include "tests/lib/thorough.h"

constexpr int SIZE_MAX_BYTES = 64 << 20;

static struct disk *disk;
static struct engine *engine;
static struct store_segments source;
static uint64_t paced;

static uint64_t count_paced(struct disk *, uint64_t size)
{
	paced += size;
	return 0;
}

static void setup(void)
{
	static struct disk_ops ops;

	ck_assert_int_eq(disk_memory_new(SIZE_MAX_BYTES, &disk), 0);
	ops = *disk->ops;
	ops.pace_ms = count_paced;
	disk->ops = &ops;
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, nullptr);
	store_segments_init(&source, engine);
}

static void teardown(void)
{
	ck_assert_int_eq(engine_close(engine, nullptr), 0);
	disk_free(disk);
}

static struct engine_segment *create(uint8_t name)
{
	const struct uuid uuid = {{name}};
	struct engine_segment *segment;
	ck_assert_int_eq(engine_segment_create(engine, &uuid, &segment), 0);
	return segment;
}

static void append(struct engine_segment *segment)
{
	struct iovec iov = {"bytes", 5};
	ck_assert_int_eq(engine_segment_append(engine, segment, &iov, 1, nullptr), 0);
	ck_assert_int_eq(engine_sync(engine, nullptr), 0);
}

static bool next(uint32_t after, struct source_segment *ret)
{
	return source.source.ops->next(&source.source, after, ret);
}

/*
 * A segment may be opened before another one but get its first byte later. A scan that resumes at
 * the first empty segment must find it.
 */
START_TEST(an_empty_segment_is_listed)
{
	struct source_segment seen;
	struct engine_segment *first = create(1);
	append(create(2));

	ck_assert(next(0, &seen));
	ck_assert_int_eq(seen.uuid.bytes[0], 1);
	ck_assert_uint_eq(seen.durable, 0);
	ck_assert(!seen.final);
	ck_assert(next(seen.number, &seen));
	ck_assert_int_eq(seen.uuid.bytes[0], 2);
	ck_assert_uint_eq(seen.durable, 5);
	ck_assert(!next(seen.number, &seen));

	append(first);
	ck_assert(next(0, &seen));
	ck_assert_uint_eq(seen.durable, 5);
}
END_TEST

static const struct uuid copied = {{7}};

/* Called in the middle of the import: a segment that may still fail is not listed. */
static int read_and_look(void *arg, void *data, size_t size, uint64_t offset)
{
	struct source_segment seen;
	unsigned *looks = arg;
	memset(data, 'x', size);
	++*looks;
	ck_assert(!source.source.ops->find(&source.source, &copied, &seen));
	ck_assert(next(0, &seen));
	ck_assert(uuid_equal(&seen.uuid, &copied));
	ck_assert_uint_eq(seen.durable, 0);
	ck_assert(!seen.final);
	if (offset > 0)
		ck_assert_int_eq(engine_sync(engine, nullptr), 0);
	return 0;
}

START_TEST(a_segment_is_listed_once_fully_imported)
{
	constexpr int SIZE = 9 << 20;
	struct source_segment seen;
	unsigned looks = 0;
	ck_assert_int_eq(engine_import_from(engine, &copied, SIZE, read_and_look, &looks, nullptr),
			 0);
	ck_assert_uint_gt(looks, 2);
	ck_assert(source.source.ops->find(&source.source, &copied, &seen));
	ck_assert_uint_eq(seen.durable, SIZE);
	ck_assert(seen.final);
}
END_TEST

static int read_frame(void *arg, void *data, size_t size, uint64_t offset)
{
	const uint8_t *format = arg;
	ck_assert_uint_eq(offset, 0);
	memset(data, 0, size);
	((uint8_t *)data)[0] = (uint8_t)(size - ENGINE_FRAME_HEADER_SIZE);
	((uint8_t *)data)[8] = *format;
	return 0;
}

/* A clone that cannot read such a segment knows that no auxiliary file is affected. */
START_TEST(an_imported_segment_reports_auxiliary_files)
{
	uint8_t format = _i ? ENGINE_FORMAT_SMALL_FILE : ENGINE_FORMAT_JSON;
	struct source_segment seen;
	ck_assert_int_eq(engine_import_from(engine, &copied, 100, read_frame, &format, nullptr), 0);
	ck_assert(next(0, &seen));
	ck_assert_uint_eq(seen.class, _i ? ENGINE_CLASS_RESTORED : CLOUD_CLASS_FILELESS);
}
END_TEST

/* ---- A follower, beside the model that the cluster's tests use ------------------------------- */

constexpr int STEPS = THOROUGH ? 1000 : 300;
constexpr int SEGMENTS = 6;
constexpr int DATA_SIZE = 3000;

static struct sink_model model;
static uint64_t random_state;

static uint64_t below(uint64_t n)
{
	random_state = random_state * 6364136223846793005 + 1442695040888963407;
	return (random_state >> 33) % n;
}

static void open_follower(void)
{
	const struct engine_options options = {.member = ENGINE_FOLLOWER};
	ck_assert_int_eq(engine_close(engine, nullptr), 0);
	engine = open_engine(disk, &options);
	store_segments_init_cluster(&source, engine);
}

static struct source_segment random_segment(void)
{
	static const uint8_t classes[] = {ENGINE_CLASS_LOG,     ENGINE_CLASS_META,
					  ENGINE_CLASS_FOREIGN, ENGINE_CLASS_RESTORED,
					  CLOUD_CLASS_FILELESS, ENGINE_CLASS_TREE_DATA};
	uint8_t name = (uint8_t)below(SEGMENTS);
	return (struct source_segment){
		.uuid = {{name + 1u}},
		.class = classes[name],
		.foreign = classes[name] == ENGINE_CLASS_FOREIGN,
		.node = name,
		.created_ns = below(10) ? 5 : 6,
	};
}

static int append_to(struct segment_sink *sink, const struct source_segment *segment,
		     uint64_t offset, size_t size)
{
	static uint8_t data[DATA_SIZE];
	for (size_t i = 0; i < size; i++)
		data[i] = (uint8_t)((offset + i) * 31 + segment->uuid.bytes[0]);
	return sink->ops->append(sink, segment, data, size, offset, nullptr);
}

/* The same call to both. */
static void random_step(void)
{
	struct segment_sink *a = &source.sink, *b = &model.sink;
	struct source_segment segment = random_segment(), there;
	struct source_root root;
	bool found = model.source.ops->find(&model.source, &segment.uuid, &there);

	model.source.ops->root(&model.source, &root);
	switch (below(12)) {
	case 0:
		ck_assert_int_eq(a->ops->remove(a, &segment.uuid, nullptr),
				 b->ops->remove(b, &segment.uuid, nullptr));
		break;
	case 1:
		ck_assert_int_eq(a->ops->commit(a, nullptr), b->ops->commit(b, nullptr));
		break;
	case 2:
		root.seq = below(8) ? root.seq - root.seq % 3 : 0;
		ck_assert_int_eq(a->ops->root_cut(a, root.seq, nullptr),
				 b->ops->root_cut(b, root.seq, nullptr));
		break;
	case 3:
	case 4:
		/*
		 * The root points into a removed or unknown segment: checking that is the leader's
		 * job.
		 */
		root = (struct source_root){.seq = root.seq + (below(5) ? 1 : below(1000)),
					    .segment = {{100}},
					    .time_ns = 10,
					    .node = 3,
					    .payload_size = 2,
					    .payload = "ab"};
		ck_assert_int_eq(a->ops->root_put(a, &root, nullptr),
				 b->ops->root_put(b, &root, nullptr));
		break;
	default: {
		uint64_t at = (found ? there.length : 0) + !below(10);
		size_t size = below(DATA_SIZE);
		ck_assert_int_eq(append_to(a, &segment, at, size),
				 append_to(b, &segment, at, size));
	}
	}
}

/* Copies the content of FROM into a new model. */
static void read_all(struct segment_source *from, struct sink_model *ret)
{
	static uint8_t data[1 << 20];
	struct source_segment segment;
	struct source_root last, root;
	size_t got;

	sink_model_init(ret);
	for (uint32_t number = 0; from->ops->next(from, number, &segment); number = segment.number)
		for (uint64_t at = 0; at < segment.length; at += got) {
			ck_assert_int_eq(from->ops->read(from, &segment.uuid, data, sizeof(data),
							 at, &got, nullptr),
					 0);
			ck_assert_uint_gt(got, 0);
			ck_assert_int_eq(
				ret->sink.ops->append(&ret->sink, &segment, data, got, at, nullptr),
				0);
		}
	from->ops->root(from, &last);
	for (uint64_t seq = 1; seq <= last.seq; seq++)
		if (from->ops->root_at(from, seq, &root, nullptr) == 0)
			ck_assert_int_eq(ret->sink.ops->root_put(&ret->sink, &root, nullptr), 0);
}

static void check_model(void)
{
	struct sink_model copy;
	struct reterr err = {};

	read_all(&source.source, &copy);
	ck_assert_msg(sink_model_has_all(&copy, &model, &err), "%s", err.text);
	ck_assert_msg(sink_model_has_all(&model, &copy, &err), "%s", err.text);
	sink_model_done(&copy);
}

START_TEST(a_follower_matches_the_model)
{
	random_state = (uint64_t)_i;
	sink_model_init(&model);
	open_follower();
	for (unsigned i = 1; i <= STEPS; i++) {
		random_step();
		if (i % 100 == 0)
			check_model();
		if (i % 250 == 0)
			open_follower();
	}
	check_model();
	sink_model_done(&model);
}
END_TEST

static void count_change(void *arg)
{
	atomic_fetch_add((atomic_uint *)arg, 1);
}

/* Uploader and cluster do not take the calls from each other. */
START_TEST(both_listeners_are_notified)
{
	struct store_segments cluster;
	atomic_uint here = 0, there = 0;

	store_segments_init_cluster(&cluster, engine);
	source.source.ops->listen(&source.source, count_change, &here);
	cluster.source.ops->listen(&cluster.source, count_change, &there);
	append(create(1));
	source.source.ops->listen(&source.source, nullptr, nullptr);
	unsigned heard = atomic_load(&here);
	ck_assert_uint_gt(heard, 0);
	ck_assert_uint_gt(atomic_exchange(&there, 0), 0);
	append(create(2));
	ck_assert_uint_eq(atomic_load(&here), heard);
	ck_assert_uint_gt(atomic_load(&there), 0);
	cluster.source.ops->listen(&cluster.source, nullptr, nullptr);
}
END_TEST

/* Reads SIZE bytes, and returns how many of them were paced. */
static uint64_t paced_read(struct segment_source *from, size_t size)
{
	static uint8_t data[1 << 20];
	const struct uuid uuid = {{1}};
	size_t got;

	paced = 0;
	ck_assert_int_eq(from->ops->read(from, &uuid, data, size, 0, &got, nullptr), 0);
	return paced;
}

START_TEST(long_reads_are_paced_unless_commits_wait_for_them)
{
	static const struct remote_keeper_ops cloud = {.level = "cloud"};
	static struct remote_keeper keeper = {.ops = &cloud};
	struct store_segments cluster;

	append(create(1));
	store_segments_init_cluster(&cluster, engine);
	ck_assert_uint_eq(paced_read(&source.source, 1 << 20), 1 << 20);
	ck_assert_uint_eq(paced_read(&source.source, 4096), 0);
	ck_assert_uint_eq(paced_read(&cluster.source, 1 << 20), 0);
	engine_set_keeper(engine, &keeper);
	ck_assert_uint_eq(paced_read(&source.source, 1 << 20), 0);
	engine_set_keeper(engine, nullptr);
}
END_TEST

START_TEST(reads_from_memory_are_not_paced)
{
	static uint8_t bytes[1 << 20];
	const struct iovec iov = {bytes, sizeof(bytes)};
	atomic_uint changes = 0;

	source.source.ops->listen(&source.source, count_change, &changes);
	ck_assert_int_eq(engine_segment_append(engine, create(1), &iov, 1, nullptr), 0);
	ck_assert_int_eq(engine_sync(engine, nullptr), 0);
	ck_assert_uint_eq(paced_read(&source.source, 1 << 20), 0);
	source.source.ops->listen(&source.source, nullptr, nullptr);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("store_segments");
	TCase *tests = tcase_create("all");
	tcase_add_checked_fixture(tests, setup, teardown);
	tcase_add_test(tests, an_empty_segment_is_listed);
	tcase_add_test(tests, a_segment_is_listed_once_fully_imported);
	tcase_add_loop_test(tests, an_imported_segment_reports_auxiliary_files, 0, 2);
	tcase_add_loop_test(tests, a_follower_matches_the_model, 0, 4);
	tcase_add_test(tests, both_listeners_are_notified);
	tcase_add_test(tests, long_reads_are_paced_unless_commits_wait_for_them);
	tcase_add_test(tests, reads_from_memory_are_not_paced);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
