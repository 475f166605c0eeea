/* Sizes and names as Kubernetes writes them. */
#include <check.h>
#include <errno.h>

#include "csi/kube/objects.h"

START_TEST(test_quantities)
{
	static const struct {
		const char *text;
		uint64_t bytes;
	} good[] = {{"123", 123},
		    {"1536Mi", 1610612736},
		    {"5G", 5000000000},
		    {"2k", 2000},
		    {"10e9", 10000000000},
		    {"1181116006400m", 1181116007},
		    {"7Ei", UINT64_C(7) << 60}};
	static const char *const bad[] = {"", "Gi", "-1", "1GB", "1 Gi", "16Ei"};
	uint64_t bytes;

	for (size_t i = 0; i < ARRAY_SIZE(good); i++) {
		ck_assert_int_eq(kube_parse_quantity(good[i].text, &bytes), 0);
		ck_assert_uint_eq(bytes, good[i].bytes);
	}
	for (size_t i = 0; i < ARRAY_SIZE(bad); i++)
		ck_assert_int_eq(kube_parse_quantity(bad[i], &bytes), -EINVAL);
}
END_TEST

START_TEST(test_names)
{
	static const char *const bad[] = {"", "..", "a/b", "a?b", "a%2f", "a\"", "a b"};

	ck_assert(kube_is_name("db-0.example"));
	for (size_t i = 0; i < ARRAY_SIZE(bad); i++)
		ck_assert(!kube_is_name(bad[i]));
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("objects");
	TCase *tests = tcase_create("all");
	tcase_add_test(tests, test_quantities);
	tcase_add_test(tests, test_names);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
