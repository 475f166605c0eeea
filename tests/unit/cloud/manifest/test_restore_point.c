/* Finding restore points in intact, corrupt and hostile remotes. */
#include <inttypes.h>

#include "cloud/manifest/coverage.h"
#include "cloud/manifest/history.h"
#include "tests/unit/cloud/upload/upload_driver.h"

static struct watch_store *remote;
static struct block_store *store; /* below it: to fill it */
static struct block_store *stack; /* on it, as cloud_open builds it */
static struct uuid owner, segment;
static struct hash hashes[8192]; /* of the manifests, by number */

static void setup(void)
{
	remote = watch_new();
	store = remote->below;
	ck_assert_int_eq(block_store_counting_new(&remote->base, &stack), 0);
	ck_assert_int_eq(
		block_store_retrying_new(stack, &(struct retry_options){.seed = 1}, &stack), 0);
	ck_assert_int_eq(block_store_verifying_new(stack, &stack), 0);
	owner = source_model_uuid(1);
	segment = source_model_uuid(2);
}

static void teardown(void)
{
	block_store_free(stack);
}

/* Puts N with the head that the caller changed, and the one segment if it has bytes. */
static void put_manifest_of(struct manifest m, uint64_t n, const struct manifest_segment *said)
{
	struct manifest_segment entry = *said;
	struct buf text = {.max = MANIFEST_SIZE_MAX};
	char key[BLOCK_KEY_MAX + 1];
	m.n = n;
	m.previous = hashes[n - 1];
	m.owner = owner;
	(void)snprintf(m.host, sizeof(m.host), "h");
	if (m.block_size == 0)
		m.block_size = BLOCK;
	m.segments = &entry;
	m.segment_count = said->length > 0;
	ck_assert_int_eq(manifest_print(&m, &text), 0);
	hashes[n] = hash_of(text.data, text.size);
	(void)snprintf(key, sizeof(key), "roots/%020" PRIu64, n);
	ck_assert_int_eq(block_store_put(store, key, text.data, text.size, BLOCK_NO_FRAME, nullptr),
			 0);
	buf_done(&text);
}

static void put_manifest(struct manifest m, uint64_t n, uint64_t length, bool ended)
{
	put_manifest_of(
		m, n,
		&(struct manifest_segment){.uuid = segment, .length = length, .ended = ended});
}

static void put_round(uint64_t n, uint64_t length)
{
	put_manifest((struct manifest){.since = n - 1}, n, length, false);
}

static void put_object(const char *rest, size_t size, char fill)
{
	char uuid[UUID_TEXT_LENGTH + 1], key[BLOCK_KEY_MAX + 1];
	char *data = malloc(size);
	memset(data, fill, size);
	(void)snprintf(key, sizeof(key), "wal/%s/%s", uuid_format(&segment, uuid), rest);
	ck_assert_int_eq(block_store_put(store, key, data, size, BLOCK_NO_FRAME, nullptr), 0);
	free(data);
}

static const char *key_of_manifest(uint64_t n)
{
	static char key[BLOCK_KEY_MAX + 1];
	(void)snprintf(key, sizeof(key), "roots/%020" PRIu64, n);
	return key;
}

static void delete_manifest(uint64_t n)
{
	ck_assert_int_eq(block_store_delete(store, key_of_manifest(n), nullptr), 0);
}

#define P0 "00000000000000000000"
#define P1 "00000000000000065536"
#define P2 "00000000000000131072"

/* Finds; the length of the segment, or the error. TEXT must be in it. */
static int64_t find(const char *text)
{
	struct restore_point point;
	struct reterr err = {};
	int r = restore_point_find(stack, true, &err, &point);
	if (r < 0) {
		ck_assert_int_eq(err.code, r);
		ck_assert_msg(text && strstr(err.text, text), "%s", err.text);
		return r;
	}
	ck_assert_msg(text == nullptr, "it was taken");
	int64_t length = point.segment_count > 0 ? (int64_t)point.segments[0].length : 0;
	restore_point_done(&point);
	return length;
}

START_TEST(test_whole)
{
	put_round(1, 0);
	put_round(2, BLOCK + 10);
	put_object(P0, BLOCK, 'a');
	put_object(P1 "+0000000000-0000000010", 10, 'b');
	ck_assert_int_eq(find(nullptr), BLOCK + 10);
	/* What follows without a gap is there, too. */
	put_object(P1 "+0000000010-0000000015", 5, 'b');
	put_object(P1 "+0000000016-0000000020", 4, 'b');
	ck_assert_int_eq(find(nullptr), BLOCK + 15);
	/* A block takes precedence over its deltas. */
	put_object(P1, BLOCK, 'b');
	ck_assert_int_eq(find(nullptr), 2 * BLOCK);
}
END_TEST

/* Two copies of one store wrote: one put a delta, which its manifest counts, the other the whole block. */
START_TEST(test_block_of_another)
{
	put_round(1, 0);
	put_round(2, BLOCK + 10);
	put_object(P0, BLOCK, 'a');
	put_object(P1, BLOCK, 'c');
	put_object(P1 "+0000000000-0000000010", 10, 'b');
	ck_assert_int_eq(find(P1 " and "), -EBADMSG);
	ck_assert_int_eq(find("two owners wrote to this bucket"), -EBADMSG);
	/* The block is counted: what deltas say does not count any more. */
	put_round(3, 2 * BLOCK);
	ck_assert_int_eq(find(nullptr), 2 * BLOCK);
}
END_TEST

START_TEST(test_short_block_of_another)
{
	put_manifest((struct manifest){.since = 0}, 1, 20, true);
	put_object(P0, 15, 'a');
	put_object(P0 "+0000000000-0000000010", 10, 'a');
	put_object(P0 "+0000000010-0000000020", 10, 'a');
	ck_assert_int_eq(find(nullptr), 20);
	put_object(P0 "+0000000012-0000000020", 8, 'x');
	ck_assert_int_eq(find("overlap and differ"), -EBADMSG);
}
END_TEST

START_TEST(test_ended)
{
	put_manifest((struct manifest){.since = 0}, 1, 10, true);
	put_object(P0 "+0000000000-0000000010", 10, 'b');
	put_object(P0 "+0000000010-0000000020", 10, 'x');
	ck_assert_int_eq(find(nullptr), 10);
}
END_TEST

START_TEST(test_missing)
{
	ck_assert_int_eq(find("no manifest"), -ENOENT);
	put_round(1, 2 * BLOCK);
	ck_assert_int_eq(find(P0 " is missing"), -EBADMSG);
	put_object(P0, BLOCK, 'a');
	ck_assert_int_eq(find(P1 " is missing"), -EBADMSG);
	put_object(P1 "+0000000000-0000000010", 10, 'b');
	ck_assert_int_eq(find(P1 " is missing"), -EBADMSG);
	put_object(P1, BLOCK, 'b');
	ck_assert_int_eq(find(nullptr), 2 * BLOCK);
}
END_TEST

/* The segment keeps its length, with LOST bytes in all from FIRST on. */
static void check_left(uint64_t first, uint64_t lost)
{
	struct restore_point point;
	ck_assert_int_eq(restore_point_find_left(stack, nullptr, &point), 0);
	ck_assert_uint_eq(point.segment_count, 1);
	const struct restore_segment *left = &point.segments[0];
	ck_assert_uint_eq(left->length, 2 * BLOCK + 10);
	ck_assert_uint_eq(segment_ranges_bytes(&point.missing), lost);
	ck_assert_uint_eq(segment_ranges_bytes(&point.lost), lost);
	ck_assert(lost == 0 || point.missing.items[0].from == first);
	ck_assert(left->summed == (lost == 0));
	ck_assert_uint_eq(left->length_manifest, 2 * BLOCK + 10);
	ck_assert_uint_eq(point.root.offset, BLOCK);
	restore_point_done(&point);
}

START_TEST(test_left)
{
	const struct manifest_segment said = {
		.uuid = segment, .length = 2 * BLOCK + 10, .ended = true, .summed = true};
	struct manifest m = {.root = {.seq = 1, .segment = segment, .offset = BLOCK}};
	put_manifest_of(m, 1, &said);
	check_left(0, 2 * BLOCK + 10);
	put_object(P2 "+0000000000-0000000010", 10, 'c');
	put_object(P0, BLOCK, 'a');
	check_left(BLOCK, BLOCK);
	put_object(P1 "+0000000000-0000000010", 10, 'b');
	put_object(P1 "+0000000011-0000000020", 9, 'b');
	check_left(BLOCK + 10, BLOCK - 19);
	ck_assert_int_eq(find("`protofs restore URL NEW --allow-data-loss`"), -EBADMSG);
	put_object(P1, BLOCK, 'b');
	check_left(2 * BLOCK + 10, 0);
	/* An invalid block hides its deltas from readers. */
	put_object(P2, BLOCK + 1, 'c');
	check_left(2 * BLOCK, 10);
}
END_TEST

START_TEST(test_recorded_loss)
{
	struct segment_range range = {segment, BLOCK, 2 * BLOCK};
	struct coverage coverage;
	struct manifest_chain chain;
	struct restore_point point;

	put_manifest((struct manifest){.point_ns = 1}, 1, 3 * BLOCK, false);
	put_manifest((struct manifest){.since = 1, .point_ns = 2, .lost = {&range, 1, 1}}, 2, 0,
		     false);
	put_object(P2, BLOCK, 'c');
	ck_assert_int_eq(find(P0 " is missing"), -EBADMSG);
	put_object(P0, BLOCK, 'a');
	ck_assert_int_eq(find(nullptr), 3 * BLOCK);
	ck_assert_int_eq(manifest_chain_read(stack, nullptr, &chain), 0);
	ck_assert_int_eq(
		coverage_find(stack, &chain, &(struct coverage_query){}, nullptr, &coverage), 0);
	ck_assert_uint_eq(coverage.segments->blocks, 3 * BLOCK);
	coverage_done(&coverage);
	manifest_chain_done(&chain);
	/* An older state must not read the filler. */
	put_object(P1, BLOCK, 0);
	ck_assert_int_eq(history_find(stack, 1, 0, nullptr, &point), 0);
	ck_assert_uint_eq(point.manifest, 1);
	ck_assert(segment_ranges_cover(&point.lost, &range));
	ck_assert_uint_eq(point.missing.count, 0);
	restore_point_done(&point);
}
END_TEST

/* Manifest 40 is the full one. Pruning has left only the outdated manifest 1 before it. */
START_TEST(test_lost_full_manifest)
{
	struct restore_point point;

	put_manifest_of((struct manifest){}, 1,
			&(struct manifest_segment){.uuid = owner, .length = 1, .class = 6});
	put_manifest((struct manifest){.since = 40, .pruned = 40}, 41, 0, false);
	put_object(P0, BLOCK, 'a');
	ck_assert_int_eq(find("manifest 40 is missing"), -EBADMSG);
	ck_assert_int_eq(restore_point_find_left(stack, nullptr, &point), 0);
	ck_assert_uint_eq(point.gap, 40);
	ck_assert_uint_eq(point.segment_count, 1);
	ck_assert(point.segments[0].unlisted && point.segments[0].length == BLOCK);
	restore_point_done(&point);
}
END_TEST

START_TEST(test_sizes)
{
	put_round(1, BLOCK);
	put_object(P0, BLOCK + 1, 'a');
	ck_assert_int_eq(find("has an invalid size"), -EBADMSG);
}
END_TEST

START_TEST(test_delta_size)
{
	put_round(1, 10);
	put_object(P0 "+0000000000-0000000010", 9, 'a');
	ck_assert_int_eq(find("has an invalid size"), -EBADMSG);
}
END_TEST

START_TEST(test_odd_position)
{
	put_round(1, 10);
	put_object("00000000000000000001", 9, 'a');
	ck_assert_int_eq(find("has an invalid size"), -EBADMSG);
}
END_TEST

/* Two owners' deltas: never mixed. */
START_TEST(test_overlap)
{
	put_round(1, 10);
	put_object(P0 "+0000000000-0000000010", 10, 'a');
	put_object(P0 "+0000000000-0000000020", 20, 'a');
	ck_assert_int_eq(find(nullptr), 20);
	put_object(P0 "+0000000005-0000000030", 25, 'b');
	ck_assert_int_eq(find("overlap and differ"), -EBADMSG);
}
END_TEST

START_TEST(test_hole)
{
	for (uint64_t n = 1; n <= 9; n++)
		put_round(n, 0);
	delete_manifest(1);
	ck_assert_int_eq(find("manifest 1 is missing"), -EBADMSG);
	put_round(1, 0);
	delete_manifest(5);
	ck_assert_int_eq(find("is missing"), -EBADMSG);
}
END_TEST

/* A missing manifest that the newest one does not name is harmless, and hides no newer one. */
START_TEST(test_gaps)
{
	const uint64_t full = 900, last = 1000;
	struct restore_point point;
	for (uint64_t n = 1; n <= last; n++)
		put_manifest((struct manifest){.since = n == full ? 0 : n - 1}, n, 0, false);
	delete_manifest(2);
	remote->requests = 0;
	ck_assert_int_eq(find(nullptr), 0);
	ck_assert_uint_le(remote->requests, last - full + 1 + 40);
	for (uint64_t n = 1; n < full; n += 1 + n % 3)
		delete_manifest(n);
	ck_assert_int_eq(restore_point_find(stack, true, nullptr, &point), 0);
	ck_assert_uint_eq(point.manifest, last);
	restore_point_done(&point);
	/*
	 * A missing manifest that the newest one names is an error; a store with the data can
	 * repair it.
	 */
	delete_manifest(950);
	ck_assert_int_eq(find("manifest 950 is missing"), -EBADMSG);
	ck_assert_int_eq(find("`protofs fsck --cloud --repair`"), -EBADMSG);
}
END_TEST

START_TEST(test_exchanged)
{
	for (uint64_t n = 1; n <= 4; n++)
		put_round(n, 0);
	struct hash real = hashes[2];
	delete_manifest(2);
	put_manifest((struct manifest){.since = 1, .epoch = 77}, 2, 0, false);
	ck_assert(!hash_equal(&real, &hashes[2]));
	ck_assert_int_eq(find("does not match the reference"), -EBADMSG);
}
END_TEST

START_TEST(test_block_size)
{
	put_round(1, 0);
	put_manifest((struct manifest){.since = 1, .block_size = 2 * BLOCK}, 2, 0, false);
	ck_assert_int_eq(find("different block size"), -EBADMSG);
}
END_TEST

START_TEST(test_uncounted_root)
{
	struct manifest m = {.root = {.seq = 1, .segment = segment, .offset = 10}};
	put_manifest(m, 1, 10, false);
	put_object(P0 "+0000000000-0000000010", 10, 'a');
	ck_assert_int_eq(find("outside the recorded segments"), -EBADMSG);
}
END_TEST

START_TEST(test_no_manifest)
{
	static char junk[MANIFEST_SIZE_MAX + 1];
	const char *key = "roots/00000000000000000001";
	ck_assert_int_eq(block_store_put(store, key, "hello", 5, BLOCK_NO_FRAME, nullptr), 0);
	ck_assert_int_eq(find("not JSON"), -EBADMSG);
	ck_assert_int_eq(block_store_delete(store, key, nullptr), 0);
	ck_assert_int_eq(block_store_put(store, key, junk, sizeof(junk), BLOCK_NO_FRAME, nullptr),
			 0);
	ck_assert_int_eq(find("exceed the maximum"), -EBADMSG);
}
END_TEST

/* Says that it is another one. */
START_TEST(test_number)
{
	struct buf text = {.max = 65536};
	struct manifest m = {.n = 7, .since = 6, .owner = owner, .block_size = BLOCK};
	ck_assert_int_eq(manifest_print(&m, &text), 0);
	ck_assert_int_eq(block_store_put(store, "roots/00000000000000000001", text.data, text.size,
					 BLOCK_NO_FRAME, nullptr),
			 0);
	ck_assert_int_eq(find("wrong manifest number, 7"), -EBADMSG);
	buf_done(&text);
}
END_TEST

/* A chain without end is not followed for ever. */
START_TEST(test_endless)
{
	for (uint64_t n = 1; n <= 1100; n++)
		put_round(n, 0);
	ck_assert_int_eq(find("full segment list"), -E2BIG);
}
END_TEST

/* Half a year of rounds: the newest is found by a few requests. */
START_TEST(test_probing)
{
	for (uint64_t n = 1; n <= 8000; n++)
		put_manifest((struct manifest){.since = n % 64 == 0 ? 0 : n - 1}, n, 0, false);
	remote->requests = 0;
	ck_assert_int_eq(find(nullptr), 0);
	ck_assert_uint_le(remote->requests, 64 + 40);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("restore point");
	TCase *tcase = tcase_create("restore point");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, test_whole);
	tcase_add_test(tcase, test_block_of_another);
	tcase_add_test(tcase, test_short_block_of_another);
	tcase_add_test(tcase, test_ended);
	tcase_add_test(tcase, test_missing);
	tcase_add_test(tcase, test_left);
	tcase_add_test(tcase, test_recorded_loss);
	tcase_add_test(tcase, test_lost_full_manifest);
	tcase_add_test(tcase, test_sizes);
	tcase_add_test(tcase, test_delta_size);
	tcase_add_test(tcase, test_odd_position);
	tcase_add_test(tcase, test_overlap);
	tcase_add_test(tcase, test_hole);
	tcase_add_test(tcase, test_gaps);
	tcase_add_test(tcase, test_exchanged);
	tcase_add_test(tcase, test_block_size);
	tcase_add_test(tcase, test_uncounted_root);
	tcase_add_test(tcase, test_no_manifest);
	tcase_add_test(tcase, test_number);
	tcase_add_test(tcase, test_endless);
	tcase_add_test(tcase, test_probing);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
