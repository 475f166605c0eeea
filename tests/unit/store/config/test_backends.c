/* A backend that is added by one row is parsed, opened, and treated as its properties say. */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cloud/backend/block_wave.h"
#include "cloud/backend/block_wrapper.h"
#include "cloud/cloud.h"
#include "cloud/s3/resolved.h"
#include "store/config/settings.h"
#include "store/locate/locate.h"
#include "tests/lib/temp_dir.h"

/* The linker takes this file's backend_at(), which appends a row to the real table. */
const struct backend *real_backend_at(size_t index);
#define backend_at real_backend_at
#include "base/model/backend_table.c" /* NOLINT(bugprone-suspicious-include) */
#undef backend_at

/* It uses the network, but not the S3 client. */
static const struct backend share = {
	.prefix = "share://",
	.place = "share",
	.form = "share:///directory",
	.opener = BACKEND_DIRECTORY,
	.concurrency = 4,
	.uses_network = true,
};

const struct backend *backend_at(size_t index)
{
	return index == ARRAY_SIZE(rows) ? &share : real_backend_at(index);
}

START_TEST(a_row_is_complete)
{
	const struct backend *row = real_backend_at((size_t)_i);

	ck_assert_ptr_eq(backend_of_url(row->form), row);
	ck_assert_ptr_eq(backend_of_place(row->place), row);
	ck_assert_uint_gt(row->concurrency, 0);
	ck_assert_int_eq(strstr(BUCKET_URL_FORMS, row->prefix) != nullptr, row->uses_network);
}
END_TEST

START_TEST(a_new_url_is_read_and_has_its_properties)
{
	struct settings settings = {};
	struct s3_url room;

	ck_assert(locate_is_url("share:/a"));
	ck_assert_int_eq(settings_set(&settings, "cloud", "SHARE:/a//b/", nullptr), 0);
	ck_assert_str_eq(settings.cloud, "share:///a/b");
	ck_assert(backend_uses_network(settings.cloud));
	ck_assert(!backend_is_volatile(settings.cloud));
	ck_assert(!settings_is_s3(&settings));
	ck_assert_int_eq(settings_set(&settings, "endpoint", "http://localhost", nullptr), 0);
	ck_assert_ptr_null(settings_endpoint(&settings, &room));
	settings_done(&settings);
}
END_TEST

static void report_place(struct block_wrapper *, struct block_store_status *status)
{
	status->place = share.place;
}

START_TEST(a_new_url_is_opened_and_has_its_concurrency)
{
	static const struct block_wrapper_ops client = {.around = block_wrapper_pass,
							.status = report_place};
	const struct cloud_options options = {.make = true};
	char dir[TEMP_DIR_SIZE], url[TEMP_DIR_SIZE + 16];
	struct block_store *store;

	temp_dir_make(dir);
	(void)snprintf(url, sizeof(url), "share://%s", dir);
	ck_assert_int_eq(cloud_open(url, &options, nullptr, &store), 0);
	ck_assert_int_eq(block_store_replace(store, "owner", "abc", 3, nullptr), 0);
	ck_assert_uint_eq(block_wave_width(store), 1);

	/* A client of its own would report its place. */
	struct block_wrapper *wrapper = block_wrapper_new(sizeof(*wrapper), &client, store);
	ck_assert_ptr_nonnull(wrapper);
	ck_assert_uint_eq(block_wave_width(&wrapper->base), share.concurrency);
	block_store_free(&wrapper->base);
	temp_dir_remove(dir);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("backends");
	tcase_set_timeout(tcase, 120);
	tcase_add_loop_test(tcase, a_row_is_complete, 0, (int)ARRAY_SIZE(rows));
	tcase_add_test(tcase, a_new_url_is_read_and_has_its_properties);
	tcase_add_test(tcase, a_new_url_is_opened_and_has_its_concurrency);
	Suite *suite = suite_create("store/backends");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	const int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
