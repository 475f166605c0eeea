/* What is in an atom as names of files: the names, the kinds of values, references, limits, failing allocations. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "codec/atom_tree.h"
#include "tests/lib/fault_alloc.h"

#define SEGMENT "f1bc5825-1a79-4af7-8a6d-54c5aef0a00b"

static struct slice text_slice(const char *text)
{
	return (struct slice){.data = (const uint8_t *)text, .size = strlen(text)};
}

static void expect_name(struct slice key, const char *name)
{
	struct buf out = {.max = 4096};
	ck_assert_int_eq(value_name(key, &out), 0);
	ck_assert_str_eq((const char *)out.data, name);
	ck_assert_uint_eq(out.size, strlen(name) + 1);
	buf_done(&out);
}

START_TEST(test_names)
{
	expect_name(text_slice("name"), "name");
	expect_name(text_slice(""), "%");
	expect_name(text_slice("%"), "%25");
	expect_name(text_slice("a/b"), "a%2Fb");
	expect_name(text_slice("."), "%2E");
	expect_name(text_slice(".."), "%2E%2E");
	expect_name(text_slice("..a.b"), "%2E%2Ea.b");
	expect_name(text_slice("a b\n\xc3\xa9"), "a b\n\xc3\xa9");
	expect_name((struct slice){.data = (const uint8_t *)"a\0b", .size = 3}, "a%00b");
}
END_TEST

/* A cut name has 255 bytes at most, whole characters and escapes, and differs from that of any other key. */
START_TEST(test_long_names)
{
	char key[600], names[2][VALUE_NAME_MAX + 2];

	for (size_t size = VALUE_NAME_MAX - 2; size < sizeof(key); size++) {
		for (int last = 0; last < 2; last++) {
			struct buf out = {.max = 4096};
			for (size_t i = 0; i < size; i++)
				key[i] = i % 2 ? '\xa9' : '\xc3';
			key[size - 1] = (char)('a' + last);
			ck_assert_int_eq(
				value_name((struct slice){.data = (uint8_t *)key, .size = size},
					   &out),
				0);
			ck_assert_uint_le(out.size, VALUE_NAME_MAX + 1);
			memcpy(names[last], out.data, out.size);
			const char *cut = strchr(names[last], '%');
			ck_assert(size <= VALUE_NAME_MAX || (cut && strlen(cut) == 17));
			ck_assert(!cut || (cut - names[last]) % 2 == 0);
			buf_done(&out);
		}
		ck_assert_str_ne(names[0], names[1]);
	}
	memset(key, '/', sizeof(key));
	struct buf out = {.max = 4096};
	ck_assert_int_eq(value_name((struct slice){.data = (uint8_t *)key, .size = 86}, &out), 0);
	ck_assert_uint_eq(out.size, 79 * 3 + 17 + 1); /* 238 bytes hold 79 escapes */
	buf_done(&out);
}
END_TEST

/* The tree as a text: "name=text", "name>target", "name(...)", by name. */
static void print(const struct atom_tree *tree, const struct value *value, struct buf *out)
{
	uint32_t number;
	for (uint64_t i = 0; (number = atom_tree_entry(tree, value, i)) != 0; i++) {
		const struct value *entry = atom_tree_value(tree, number);
		struct slice text = atom_tree_text(tree, entry);
		const char *name = atom_tree_name(tree, entry);
		ck_assert_uint_eq(atom_tree_find(tree, value, name), number);
		int r = buf_printf(out, "%s%s%s", i ? " " : "", name,
				   entry->kind == VALUE_FILE   ? "="
				   : entry->kind == VALUE_LINK ? ">"
							       : "(");
		ck_assert_int_eq(r, 0);
		ck_assert_int_eq(buf_append(out, text.data, text.size), 0);
		print(tree, entry, out);
		ck_assert_int_eq(buf_append_text(out, entry->kind == VALUE_DIRECTORY ? ")" : ""),
				 0);
	}
}

static void expect(const char *json, const char *text)
{
	struct buf out = {.max = 4096};
	struct atom_tree *tree;
	ck_assert_int_eq(atom_tree_new(text_slice(json), &tree, nullptr), 0);
	print(tree, atom_tree_value(tree, 0), &out);
	ck_assert_int_eq(buf_append(&out, "", 1), 0);
	ck_assert_str_eq((const char *)out.data, text);
	ck_assert_uint_eq(atom_tree_find(tree, atom_tree_value(tree, 0), "not there"), 0);
	atom_tree_free(tree);
	buf_done(&out);
}

START_TEST(test_values)
{
	expect("{\"b\":\"x\\n\\u00e9\",\"a\":[1.50,null,{\"k\":true}],\"c\":{}}",
	       "a(0=1.50 1=null 2(k=true)) b=x\n\xc3\xa9 c()");
	expect("[]", "");
	expect("12", "value=12");
	expect("\"text\"", "value=text");
	expect("{\"a\":1,\"b\":2,\"a\":{\"c\":3}}", "a(c=3) b=2"); /* the last one counts */
	expect("[0,1,2,3,4,5,6,7,8,9,10]", "0=0 1=1 10=10 2=2 3=3 4=4 5=5 6=6 7=7 8=8 9=9");
}
END_TEST

#define SEGMENT_KEY "\"transaction_id\":\"" SEGMENT "\""

START_TEST(test_references)
{
	expect("{\"r\":{" SEGMENT_KEY ",\"offset\":73},\"z\":1}", "r>" SEGMENT "/73.d z=1");
	expect("[{\"className\":\"A\",\"offset\":0," SEGMENT_KEY "}]", "0>" SEGMENT "/0.d");
	/*
	 * An object with extra or missing keys, or the atom's top-level object, is not treated as a
	 * reference.
	 */
	expect("{" SEGMENT_KEY ",\"offset\":73}", "offset=73 transaction_id=" SEGMENT);
	expect("[{" SEGMENT_KEY ",\"offset\":7,\"x\":1}]",
	       "0(offset=7 transaction_id=" SEGMENT " x=1)");
	expect("[{" SEGMENT_KEY "}]", "0(transaction_id=" SEGMENT ")");
	expect("[{\"transaction_id\":\"x\",\"offset\":7}]", "0(offset=7 transaction_id=x)");
	expect("[{" SEGMENT_KEY ",\"offset\":-7}]", "0(offset=-7 transaction_id=" SEGMENT ")");
	expect("[{" SEGMENT_KEY ",\"offset\":[7]}]", "0(offset(0=7) transaction_id=" SEGMENT ")");
}
END_TEST

START_TEST(test_escapes)
{
	expect("\"\\\"\\\\\"", "value=\"\\");
	expect("[\"\",\"a\\/\\b\\f\\n\\r\\t\\u0041\\u00e9\\u20AC\\ud83d\\ude00z\"]",
	       "0= 1=a/\b\f\n\r\tA\xc3\xa9\xe2\x82\xac\xf0\x9f\x98\x80z");
	expect("{\"\\uD800\\uD800\":\"\\ud800x\",\"\\udc00\\ud800\":\"\\ud800\\n\"}",
	       "\xed\xa0\x80\xed\xa0\x80=\xed\xa0\x80x \xed\xb0\x80\xed\xa0\x80=\xed\xa0\x80\n");
}
END_TEST

START_TEST(test_payload_link)
{
	struct atom_tree *tree;
	struct buf out = {.max = 4096};
	ck_assert_int_eq(atom_tree_new_link(SEGMENT "/9", &tree), 0);
	print(tree, atom_tree_value(tree, 0), &out);
	ck_assert_int_eq(buf_append(&out, "", 1), 0);
	ck_assert_str_eq((const char *)out.data, "value>" SEGMENT "/9");
	ck_assert_ptr_null(atom_tree_value(tree, 2));
	atom_tree_free(tree);
	buf_done(&out);
}
END_TEST

START_TEST(test_too_many_values)
{
	size_t size = 2 * (size_t)ATOM_TREE_VALUES_MAX + 1;
	char *json = malloc(size);
	struct reterr err = {};
	struct atom_tree *tree;

	ck_assert_ptr_nonnull(json);
	for (size_t i = 0; i < size; i++)
		json[i] = i % 2 ? '1' : ',';
	json[0] = '[';
	json[size - 1] = ']';
	struct slice text = {.data = (uint8_t *)json, .size = size};
	ck_assert_int_eq(atom_tree_new(text, &tree, &err), -EFBIG);
	ck_assert_ptr_nonnull(strstr(err.text, "1048576"));
	json[size - 3] = ']'; /* one less, with which the directory itself makes as many */
	text.size -= 2;
	ck_assert_int_eq(atom_tree_new(text, &tree, &err), 0);
	atom_tree_free(tree);
	free(json);
}
END_TEST

START_TEST(test_failing_allocations)
{
	static const char json[] = "{\"r\":{" SEGMENT_KEY ",\"offset\":73},\"z\":[1,2,\"text\"]}";
	uint64_t n = 0;
	bool failed;
	do {
		struct atom_tree *tree;
		fault_alloc_fail(++n);
		int r = atom_tree_new(text_slice(json), &tree, nullptr);
		failed = fault_alloc_stop();
		ck_assert_int_eq(r, failed ? -ENOMEM : 0);
		if (r == 0)
			atom_tree_free(tree);
	} while (failed);
	ck_assert_uint_gt(n, 3);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("atom_tree");
	TCase *tests = tcase_create("atom_tree");
	tcase_set_timeout(tests, 60);
	tcase_add_test(tests, test_names);
	tcase_add_test(tests, test_long_names);
	tcase_add_test(tests, test_values);
	tcase_add_test(tests, test_references);
	tcase_add_test(tests, test_escapes);
	tcase_add_test(tests, test_payload_link);
	tcase_add_test(tests, test_too_many_values);
	tcase_add_test(tests, test_failing_allocations);
	suite_add_tcase(suite, tests);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
