/* The table of take-overs, and the holder's name from which its facts come. */
#include <check.h>
#include <errno.h>

#include "base/attr.h"
#include "csi/node/holder.h"
#include "csi/node/takeover.h"

#define ASKED .answered = true, .wanted = true
#define OURS ASKED, .same_cluster = true

START_TEST(test_rows)
{
	static const struct {
		struct takeover_facts facts;
		enum takeover_verdict verdict;
	} rows[] = {
		{{.wanted = true, .annotated = true}, TAKEOVER_WAIT_API},
		{{.answered = true, .annotated = true}, TAKEOVER_WAIT_UNWANTED},
		{{ASKED, .annotated = true}, TAKEOVER_BY_ANNOTATION},
		{{ASKED, .lossless = true, .pod_deleted = true}, TAKEOVER_WAIT_FOREIGN},
		{{OURS, .lossless = true}, TAKEOVER_WAIT_POD},
		{{OURS, .lossless = true, .same_pod = true}, TAKEOVER_WAIT_POD},
		{{OURS, .lossless = true, .same_node = true}, TAKEOVER_WAIT_POD},
		{{OURS, .lossless = true, .pod_deleted = true}, TAKEOVER_BY_DURABILITY},
		{{OURS, .lossless = true, .same_node = true, .same_pod = true},
		 TAKEOVER_BY_DURABILITY},
		{{OURS, .pod_deleted = true}, TAKEOVER_WAIT_NODE},
		{{OURS, .out_of_service = true}, TAKEOVER_BY_TAINT},
		{{OURS, .out_of_service = true, .same_node = true}, TAKEOVER_WAIT_STORE},
	};

	for (size_t i = 0; i < ARRAY_SIZE(rows); i++)
		ck_assert_msg(takeover_decide(&rows[i].facts) == rows[i].verdict, "row %zu", i);
}
END_TEST

START_TEST(test_no_loss_without_consent)
{
	for (unsigned n = 0; n < 512; n++) {
		const struct takeover_facts f = {n & 1,  n & 2,  n & 4,   n & 8,  n & 16,
						 n & 32, n & 64, n & 128, n & 256};
		const enum takeover_verdict verdict = takeover_decide(&f);

		ck_assert_ptr_nonnull(takeover_reason(verdict));
		if (!takeover_allows(verdict))
			continue;
		ck_assert(f.answered && f.wanted);
		ck_assert(f.annotated || f.same_cluster);
		ck_assert(f.annotated || f.out_of_service ||
			  (f.lossless && (f.pod_deleted || f.same_pod)));
	}
}
END_TEST

START_TEST(test_holder_format)
{
	static const char *const foreign[] = {"",       "worker-1", "a/b/c",     "a/b/c/x",
					      "a//c/l", "a/b/c/l/", "a,b/c/d/l", "a/123456789/c/l"};
	struct holder holder = holder_of("worker-1", "5d1c02aa-0000", "", true);
	char text[HOLDER_TEXT_SIZE];

	holder_format(&holder, text);
	ck_assert_str_eq(text, "worker-1/5d1c02aa/-/c");
	ck_assert_int_eq(holder_parse(text, &holder), 0);
	ck_assert_str_eq(holder_node_name(&holder), "worker-1");
	ck_assert_str_eq(holder.pod, "");
	ck_assert(holder.lossless);
	for (size_t i = 0; i < ARRAY_SIZE(foreign); i++)
		ck_assert_int_eq(holder_parse(foreign[i], &holder), -EINVAL);
}
END_TEST

START_TEST(test_names_of_every_length)
{
	char name[254] = "", text[HOLDER_TEXT_SIZE];

	for (size_t last = 0; last < sizeof(name) - 1; last++) {
		name[last] = 'a';
		struct holder holder = holder_of(name, "5d1c02aa-0000", "9f3e77b0-0000", false);
		holder_format(&holder, text);
		ck_assert_int_eq(holder_parse(text, &holder), 0);
		ck_assert(holder_is_on(&holder, name));
		ck_assert_str_eq(holder_node_name(&holder), last < HOLDER_NODE_LENGTH ? name : "");
		name[last] = 'b';
		ck_assert(!holder_is_on(&holder, name));
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("takeover");
	TCase *tests = tcase_create("all");
	tcase_add_test(tests, test_rows);
	tcase_add_test(tests, test_no_loss_without_consent);
	tcase_add_test(tests, test_holder_format);
	tcase_add_test(tests, test_names_of_every_length);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
