/* The forms of HOST:PORT. */
#include <check.h>
#include <errno.h>
#include <string.h>

#include "base/attr.h"
#include "base/text/host_port.h"

START_TEST(test_forms)
{
	static const struct {
		const char *text, *host;
		int port;
	} cases[] = {{"", "", -1},
		     {":0", "", 0},
		     {"a", "a", -1},
		     {"a:65535", "a", 65535},
		     {"[", "[", -1},
		     {"[::1]", "::1", -1},
		     {"[::1]:80", "::1", 80},
		     {"::1:80", "::1:80", -1}};
	struct host_port split;

	for (size_t i = 0; i < ARRAY_SIZE(cases); i++) {
		ck_assert_int_eq(host_port_split(cases[i].text, &split), 0);
		ck_assert_uint_eq(split.host_length, strlen(cases[i].host));
		ck_assert_int_eq(strncmp(split.host, cases[i].host, split.host_length), 0);
		ck_assert(split.bracketed == (split.host != cases[i].text));
		ck_assert_int_eq(split.port_text ? split.port : -1, cases[i].port);
	}
}
END_TEST

START_TEST(test_bad_ports)
{
	static const char *const texts[] = {":",    "a:",       "a:65536", "a:-1",
					    "a: 1", "a:000080", "[::1]:x"};
	struct host_port split;

	for (size_t i = 0; i < ARRAY_SIZE(texts); i++)
		ck_assert_int_eq(host_port_split(texts[i], &split), -EINVAL);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("host_port");
	TCase *tests = tcase_create("all");
	tcase_set_timeout(tests, 60);
	tcase_add_test(tests, test_forms);
	tcase_add_test(tests, test_bad_ports);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
