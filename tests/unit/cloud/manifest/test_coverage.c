/* What the searches of a large remote cost, and what they still find. Odd loops compress. */
#include "cloud/manifest/coverage.h"
#include "cloud/manifest/history.h"
#include "tests/unit/cloud/upload/upload_driver.h"

constexpr int LARGE = COVERAGE_SMALL_MAX + 8;
constexpr int SMALL = 200;
constexpr int DATA = 6;
constexpr int RUN = 7;

static struct block_store *remote;
static struct manifest_segment entries[LARGE];
static struct hash hashes[1024]; /* of the manifests, by number */
static struct restore_point point;

static struct uuid uuid_of(size_t i)
{
	return (struct uuid){
		{1, [6] = 0x70, [8] = 0x80, [14] = (uint8_t)(i >> 8), [15] = (uint8_t)i}};
}

static const char *key_of(size_t i)
{
	static char key[BLOCK_KEY_MAX + 1];
	const struct uuid uuid = uuid_of(i);

	return block_key_of_block(&uuid, 0, key);
}

static void put_object(size_t i)
{
	ck_assert_int_eq(block_store_put(remote, key_of(i), "x", 1, BLOCK_NO_FRAME, nullptr), 0);
}

static void lose(size_t i)
{
	ck_assert_int_eq(block_store_delete(remote, key_of(i), nullptr), 0);
}

/* Its time is its number. */
static void put_manifest(struct manifest m, size_t first, size_t count)
{
	CLEANUP(buf_done) struct buf text = {.max = MANIFEST_SIZE_MAX};
	char key[BLOCK_KEY_MAX + 1];

	m.previous = hashes[m.n - 1];
	m.since_hash = hashes[m.since];
	m.owner = source_model_uuid(1);
	m.block_size = BLOCK;
	m.point_ns = m.n;
	m.segments = entries + first;
	m.segment_count = count;
	ck_assert_int_eq(manifest_print(&m, &text), 0);
	hashes[m.n] = hash_of(text.data, text.size);
	ck_assert_int_eq(block_store_put(remote, block_key_of_manifest(m.n, key), text.data,
					 text.size, BLOCK_NO_FRAME, nullptr),
			 0);
}

static void fill(size_t count, int loop)
{
	const struct cloud_options options = {.codec.compress = loop % 2};

	ck_assert_int_eq(cloud_open("mem:", &options, nullptr, &remote), 0);
	for (size_t i = 0; i < count; i++)
		entries[i] = (struct manifest_segment){.uuid = uuid_of(i),
						       .length = 1,
						       .class = i == 77 ? RUN : DATA,
						       .ended = true};
	put_manifest((struct manifest){.n = 1}, 0, count);
	for (size_t i = 0; i < count; i++)
		put_object(i);
}

static void teardown(void)
{
	restore_point_done(&point);
	block_store_free(remote);
}

static uint64_t requests(void)
{
	struct block_store_status status;

	block_store_status(remote, &status);
	return status.requests[BLOCK_REQUEST_GET] + status.requests[BLOCK_REQUEST_HEAD] +
	       status.requests[BLOCK_REQUEST_LIST];
}

static size_t count_missing(unsigned flags)
{
	restore_point_done(&point);
	ck_assert_int_eq(
		restore_point_find_holes(remote, flags | RESTORE_CHECK_TAILS, nullptr, &point), 0);
	return point.missing.count;
}

START_TEST(a_small_remote_is_checked_in_full)
{
	fill(SMALL, _i);
	const uint64_t before = requests();
	ck_assert_uint_eq(count_missing(RESTORE_BOUNDED), 0);
	ck_assert_uint_le(requests() - before, _i ? 40 : 5);
	lose(5);
	ck_assert_uint_eq(count_missing(RESTORE_BOUNDED), 1);
}
END_TEST

START_TEST(a_hole_in_the_sample_reveals_all_holes)
{
	static const size_t sampled[] = {0, 77, LARGE - 1};

	fill(LARGE, 0);
	put_object(LARGE);
	lose(5);
	const uint64_t before = requests();
	ck_assert_uint_eq(count_missing(RESTORE_BOUNDED), 0);
	ck_assert_uint_le(requests() - before, 20);
	ck_assert_uint_gt(point.trusted, LARGE - 20);
	ck_assert_uint_eq(point.omitted, 1);
	ck_assert_uint_eq(count_missing(0), 1);
	for (size_t i = 0; i < ARRAY_SIZE(sampled); i++) {
		lose(sampled[i]);
		ck_assert_uint_eq(count_missing(RESTORE_BOUNDED), 2);
		ck_assert_uint_eq(point.trusted, 0);
		put_object(sampled[i]);
	}
}
END_TEST

/* Manifest AT removes 100 segments. The deletion has reached only one, which no sample has. */
static void expire(uint64_t at, uint64_t last)
{
	for (size_t i = 0; i < 100; i++)
		entries[i].gone = true;
	for (uint64_t n = 2; n <= last; n++)
		put_manifest((struct manifest){.n = n, .since = n % 64 ? n - 1 : 1}, 0,
			     n == at || (n > at && n % 64 == 0) ? 100 : 0);
	lose(5);
}

START_TEST(an_expired_state_of_a_large_remote_is_refused)
{
	fill(LARGE, 0);
	expire(2, 2);
	ck_assert_int_eq(history_find(remote, 1, RESTORE_BOUNDED, nullptr, &point), -ERANGE);
	put_object(5);
	ck_assert_int_eq(history_find(remote, 1, RESTORE_BOUNDED, nullptr, &point), 0);
	ck_assert_uint_eq(point.segment_count, LARGE);
}
END_TEST

START_TEST(history_begins_exactly_where_expiry_ends)
{
	static const uint64_t ends[] = {2, 64, 65, 500, 999};
	struct history_range range;

	fill(SMALL, _i);
	expire(ends[_i], 1000);
	ck_assert_int_eq(history_range(remote, nullptr, &range), 0);
	ck_assert_uint_eq(range.oldest_ns, ends[_i]);
}
END_TEST

START_TEST(history_begins_with_the_last_slice_of_a_full_list)
{
	char key[BLOCK_KEY_MAX + 1];
	struct history_range range;

	fill(SMALL, 0);
	put_manifest((struct manifest){.n = 2, .since = 1, .slice = 2}, 0, 100);
	put_manifest((struct manifest){.n = 3, .since = 2, .slice = 2, .base = 2}, 100, 100);
	for (uint64_t n = 4; n < 10; n++)
		put_manifest((struct manifest){.n = n, .since = n - 1, .base = 2, .pruned = 2}, 0,
			     0);
	ck_assert_int_eq(block_store_delete(remote, block_key_of_manifest(1, key), nullptr), 0);
	ck_assert_int_eq(history_range(remote, nullptr, &range), 0);
	ck_assert_uint_eq(range.oldest_ns, 3);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("coverage");
	TCase *tcase = tcase_create("coverage");
	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, nullptr, teardown);
	tcase_add_loop_test(tcase, a_small_remote_is_checked_in_full, 0, 2);
	tcase_add_test(tcase, a_hole_in_the_sample_reveals_all_holes);
	tcase_add_test(tcase, an_expired_state_of_a_large_remote_is_refused);
	tcase_add_loop_test(tcase, history_begins_exactly_where_expiry_ends, 0, 5);
	tcase_add_test(tcase, history_begins_with_the_last_slice_of_a_full_list);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
