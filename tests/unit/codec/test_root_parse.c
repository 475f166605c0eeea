/* Roots as JSON. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/attr.h"
#include "codec/root_json.h"
#include "engine/engine.h"

#define UUID "01234567-89ab-4def-8123-456789abcdef"

static int parse(const char *text, struct engine_root *ret)
{
	return root_parse((struct slice){.data = (const uint8_t *)text, .size = strlen(text)}, ret);
}

START_TEST(a_root_is_read_back_as_it_was_written)
{
	struct engine_root root = {
		.seq = UINT64_C(12345678901234567890),
		.pointer = {.offset = (UINT64_C(1) << 36) - 1},
		.time_ns = UINT64_C(1714564800123456789),
		.node = UINT32_MAX,
	};
	struct engine_root back;
	struct buf text = {.max = ROOT_TEXT_MAX};

	ck_assert_int_eq(uuid_parse(UUID, &root.pointer.segment), 0);
	ck_assert_int_eq(root_text_print(&root, &text), 0);
	ck_assert_int_eq(root_parse((struct slice){.data = text.data, .size = text.size}, &back),
			 0);
	buf_done(&text);
	ck_assert(uuid_equal(&back.pointer.segment, &root.pointer.segment));
	ck_assert_uint_eq(back.pointer.offset, root.pointer.offset);
	ck_assert_uint_eq(back.seq, root.seq);
	ck_assert_uint_eq(back.time_ns, root.time_ns);
	ck_assert_uint_eq(back.node, root.node);
}
END_TEST

START_TEST(every_prefix_of_a_root_is_refused)
{
	static const char whole[] = "{\"transaction_id\": \"" UUID "\", \"offset\": 7}";
	struct engine_root root;

	for (size_t length = 0; length < sizeof(whole) - 1; length++) {
		const struct slice text = {.data = (const uint8_t *)whole, .size = length};
		ck_assert_int_eq(root_parse(text, &root), -EINVAL);
	}
	ck_assert_int_eq(parse(whole, &root), 0);
	ck_assert_uint_eq(root.pointer.offset, 7);
	ck_assert_uint_eq(root.seq, 0);
}
END_TEST

START_TEST(the_payload_that_only_a_backup_has)
{
	static const struct {
		const char *text;
		int result;
	} members[] = {
		{"{\"payload\": \"7b0aff\"}", 0},
		{"{\"payload\": \"7b0\"}", -EINVAL},
		{"{\"payload\": \"7B\"}", -EINVAL},
		{"{}", -ENOENT},
		{"{", -EINVAL},
	};
	struct engine_root root = {};

	for (size_t i = 0; i < ARRAY_SIZE(members); i++) {
		const struct slice text = {.data = (const uint8_t *)members[i].text,
					   .size = strlen(members[i].text)};
		ck_assert_int_eq(root_parse_payload(text, &root), members[i].result);
	}
	ck_assert_uint_eq(root.payload_size, 3);
	ck_assert_mem_eq(root.payload, "\x7b\x0a\xff", 3);

	struct buf text = {.max = ROOT_PARSE_SIZE_MAX};
	ck_assert_int_eq(buf_append_text(&text, "{\"payload\": \""), 0);
	for (size_t i = 0; i <= sizeof(root.payload); i++)
		ck_assert_int_eq(buf_append_text(&text, "00"), 0);
	ck_assert_int_eq(buf_append_text(&text, "\"}"), 0);
	ck_assert_int_eq(
		root_parse_payload((struct slice){.data = text.data, .size = text.size}, &root),
		-EINVAL);
	buf_done(&text);
}
END_TEST

START_TEST(the_list_that_only_a_backup_has)
{
	static const struct {
		const char *text;
		int result;
		size_t count;
	} lists[] = {
		{"{\"segments\": []}", 0, 0},
		{"{\"segments\": [\"" UUID "\",\n\"" UUID "\"]}", 0, 2},
		{"{\"segments\": [\"" UUID "\", 1]}", -EINVAL, 1},
		{"{\"segments\": [\"no UUID\"]}", -EINVAL, 0},
		{"{\"segments\": 1}", -ENOENT, 0},
		{"{}", -ENOENT, 0},
		{"{\"segments\": [", -EINVAL, 0},
		{"", -EINVAL, 0},
	};
	struct engine_root root;

	for (size_t i = 0; i < ARRAY_SIZE(lists); i++) {
		struct buf list = {.max = 1024};
		const struct slice text = {.data = (const uint8_t *)lists[i].text,
					   .size = strlen(lists[i].text)};
		ck_assert_int_eq(root_parse_segments(text, &list), lists[i].result);
		ck_assert_uint_eq(list.size, lists[i].count * sizeof(struct uuid));
		buf_done(&list);
	}
	ck_assert_int_eq(parse(lists[1].text, &root), -ENOENT);

	struct buf deep = {.max = SIZE_MAX};
	ck_assert_int_eq(buf_append_zeros(&deep, 1000000), 0);
	memset(deep.data, '[', deep.size);
	ck_assert_int_eq(root_parse((struct slice){.data = deep.data, .size = deep.size}, &root),
			 -EINVAL);
	buf_done(&deep);
}
END_TEST

START_TEST(an_invalid_root_is_refused)
{
	static const char *const roots[] = {
		"null",
		"[]",
		"{}",
		"{\"transaction_id\": \"" UUID "\"}",
		"{\"transaction_id\": \"" UUID "\", \"offset\": -1}",
		"{\"transaction_id\": \"" UUID "\", \"offset\": 1.5}",
		"{\"transaction_id\": \"" UUID "\", \"offset\": \"1\"}",
		"{\"transaction_id\": \"" UUID "\", \"offset\": 1e3}",
		"{\"transaction_id\": 1, \"offset\": 1}",
		"{\"transaction_id\": \"x\", \"offset\": 1}",
		"{\"transaction_id\": \"" UUID "\", \"offset\": 1, \"node\": 4294967296}",
		"{\"transaction_id\": \"" UUID "\", \"offset\": 1, \"seq\": -1}",
		"{\"transaction_id\": \"" UUID "\", \"offset\": 1, \"time\": \"soon\"}",
	};
	struct engine_root root;
	for (size_t i = 0; i < ARRAY_SIZE(roots); i++)
		ck_assert_msg(parse(roots[i], &root) == -EINVAL, "%s", roots[i]);
}
END_TEST

START_TEST(a_huge_root_is_refused)
{
	struct engine_root root;
	char *text = malloc(ROOT_PARSE_SIZE_MAX + 2);

	memset(text, ' ', ROOT_PARSE_SIZE_MAX + 1);
	text[ROOT_PARSE_SIZE_MAX + 1] = '\0';
	ck_assert_int_eq(parse(text, &root), -EINVAL);
	memset(text, '[', ROOT_PARSE_SIZE_MAX - 1);
	text[ROOT_PARSE_SIZE_MAX - 1] = '\0';
	ck_assert_int_eq(parse(text, &root), -EINVAL);
	free(text);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("root_parse");
	tcase_add_test(tcase, a_root_is_read_back_as_it_was_written);
	tcase_add_test(tcase, every_prefix_of_a_root_is_refused);
	tcase_add_test(tcase, the_payload_that_only_a_backup_has);
	tcase_add_test(tcase, the_list_that_only_a_backup_has);
	tcase_add_test(tcase, an_invalid_root_is_refused);
	tcase_add_test(tcase, a_huge_root_is_refused);
	Suite *suite = suite_create("cmd/root_parse");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
