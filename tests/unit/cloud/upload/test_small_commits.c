/* What a small commit at durability=cloud costs beside its requests, and how callers share a round. */
#include "cloud/upload/gather.h"
#include "tests/unit/cloud/upload/upload_driver.h"

static const struct segment_source_ops *model_ops;
static uint64_t bytes_read;

static int counted_read(struct segment_source *source, const struct uuid *segment, void *data,
			size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	bytes_read += size;
	return model_ops->read(source, segment, data, size, offset, ret, err);
}

/* The checksum that continues TAILS equals one from scratch. Returns the bytes that the former read. */
static uint64_t check_sum(struct source_model *model, struct upload_tails *tails,
			  const struct uuid *uuid, uint64_t length)
{
	static uint8_t buffer[BLOCK];
	CLEANUP(upload_tails_done) struct upload_tails none = {};
	struct segment_source_ops ops = *model->source.ops;
	struct hash wanted, got;

	ck_assert_int_eq(
		upload_sum(&model->source, &none, uuid, length, buffer, BLOCK, &wanted, nullptr),
		0);
	model_ops = model->source.ops;
	ops.read = counted_read;
	model->source.ops = &ops;
	bytes_read = 0;
	ck_assert_int_eq(
		upload_sum(&model->source, tails, uuid, length, buffer, BLOCK, &got, nullptr), 0);
	model->source.ops = model_ops;
	ck_assert(hash_equal(&got, &wanted));
	return bytes_read;
}

START_TEST(a_checksum_reads_only_new_bytes)
{
	CLEANUP(upload_tails_done) struct upload_tails tails = {};
	const struct uuid log = source_model_uuid(1), data = source_model_uuid(2);
	struct source_model model;

	source_model_init(&model, 0);
	source_model_append(&model, source_model_add(&model, &log, 1, false), 2 * SOURCE_SUM_SIZE);
	source_model_append(&model, source_model_add(&model, &data, 2, false), SOURCE_SUM_SIZE);
	for (uint64_t length = 70000; length <= 280000; length += 70000) {
		ck_assert_uint_eq(check_sum(&model, &tails, &log, length), 70000);
		ck_assert_uint_eq(check_sum(&model, &tails, &data, length), 70000);
	}
	ck_assert_uint_eq(check_sum(&model, &tails, &log, SOURCE_SUM_SIZE + 5), 5);
	ck_assert_uint_eq(check_sum(&model, &tails, &log, 100), 100);

	/* The UUID is imported again, with other bytes. */
	model.segments[0].removed = true;
	source_model_append(&model, source_model_add(&model, &log, 3, false), 200);
	ck_assert_uint_eq(check_sum(&model, &tails, &log, 200), 200);
	source_model_done(&model);
}
END_TEST

START_TEST(the_pause_lasts_until_all_callers_have_joined)
{
	struct upload_gather gather = {};

	upload_gather_join(&gather, 990); /* during the last round */
	upload_gather_begin(&gather, 8, 1000, 32);
	for (uint64_t at_ms = 1002; at_ms <= 1014; at_ms += 2) {
		ck_assert_uint_gt(upload_gather_end_ms(&gather), at_ms);
		ck_assert_uint_le(upload_gather_end_ms(&gather), 1016);
		upload_gather_join(&gather, at_ms);
	}
	ck_assert_uint_eq(upload_gather_end_ms(&gather), 0);
}
END_TEST

START_TEST(the_pause_is_short_if_no_caller_returns)
{
	struct upload_gather gather = {};

	upload_gather_begin(&gather, 1, 1000, 32);
	ck_assert_uint_eq(upload_gather_end_ms(&gather), 0);
	upload_gather_begin(&gather, 8, 1000, 32);
	ck_assert_uint_eq(upload_gather_end_ms(&gather), 1008);
	upload_gather_begin(&gather, 8, 1000, 30000);
	ck_assert_uint_eq(upload_gather_end_ms(&gather), 1016);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("small commits");
	TCase *tcase = tcase_create("small commits");
	tcase_set_timeout(tcase, 60);
	tcase_add_test(tcase, a_checksum_reads_only_new_bytes);
	tcase_add_test(tcase, the_pause_lasts_until_all_callers_have_joined);
	tcase_add_test(tcase, the_pause_is_short_if_no_caller_returns);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
