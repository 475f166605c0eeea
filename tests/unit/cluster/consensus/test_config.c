/* The codec of the list of members: every prefix, every wrong byte that must not pass. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/consensus/config.h"

enum { LIST_SIZE_MAX = 4096, HEAD_SIZE = 24 };

static struct member_list three(void)
{
	struct member_list list = {.term = 7, .number = 12, .node_last = 5, .count = 3};
	for (unsigned i = 0; i < list.count; i++) {
		struct member *member = &list.members[i];
		member->node = 2 * i + 1;
		member->votes = i < 2;
		member->store.bytes[0] = (uint8_t)(i + 1);
		(void)snprintf(member->address, sizeof(member->address), "host%u:7420", i);
	}
	return list;
}

static void encode(const struct member_list *list, struct buf *out)
{
	out->max = LIST_SIZE_MAX;
	buf_clear(out);
	ck_assert_int_eq(member_list_write(list, out), 0);
}

static int decode(const struct buf *bytes, struct member_list *ret)
{
	struct slice in = {.data = bytes->data, .size = bytes->size};
	return member_list_take(&in, ret);
}

START_TEST(comes_back_as_it_was)
{
	CLEANUP(buf_done) struct buf bytes = {0};
	struct member_list list = three(), back;

	(void)memset(list.members[0].address, 'x', MEMBER_ADDRESS_MAX);
	encode(&list, &bytes);
	ck_assert_int_eq(buf_append_text(&bytes, "more"), 0);
	struct slice in = {.data = bytes.data, .size = bytes.size};
	ck_assert_int_eq(member_list_take(&in, &back), 0);
	ck_assert_uint_eq(in.size, 4);
	ck_assert_int_eq(member_list_compare(&list, &back), 0);
	ck_assert_uint_eq(back.node_last, 5);
	ck_assert_uint_eq(back.count, 3);
	for (unsigned i = 0; i < 3; i++) {
		const struct member *a = &list.members[i], *b = &back.members[i];
		ck_assert_uint_eq(a->node, b->node);
		ck_assert(uuid_equal(&a->store, &b->store));
		ck_assert(a->votes == b->votes);
		ck_assert_str_eq(a->address, b->address);
	}
}
END_TEST

START_TEST(no_prefix_is_a_list)
{
	CLEANUP(buf_done) struct buf bytes = {0};
	struct member_list list = three(), back;

	encode(&list, &bytes);
	for (size_t size = 0; size < bytes.size; size++) {
		struct slice in = {.data = bytes.data, .size = size};
		ck_assert_int_eq(member_list_take(&in, &back), -EBADMSG);
		ck_assert_uint_eq(in.size, size);
	}
}
END_TEST

START_TEST(what_cannot_be_is_refused)
{
	CLEANUP(buf_done) struct buf bytes = {0};
	struct member_list list, back;

	list = three();
	list.members[1].node = 1; /* twice */
	encode(&list, &bytes);
	ck_assert_int_eq(decode(&bytes, &back), -EBADMSG);
	list = three();
	list.members[0].node = 0;
	encode(&list, &bytes);
	ck_assert_int_eq(decode(&bytes, &back), -EBADMSG);
	list = three();
	list.node_last = 4;
	encode(&list, &bytes);
	ck_assert_int_eq(decode(&bytes, &back), -EBADMSG);
	list = three();
	list.members[2].store = list.members[0].store;
	encode(&list, &bytes);
	ck_assert_int_eq(decode(&bytes, &back), -EBADMSG);
	list = three();
	list.members[2].address[0] = '\n';
	encode(&list, &bytes);
	ck_assert_int_eq(decode(&bytes, &back), -EBADMSG);
	list = three();
	list.members[2].address[0] = '\0';
	encode(&list, &bytes);
	ck_assert_int_eq(decode(&bytes, &back), -EBADMSG);

	list = three();
	encode(&list, &bytes);
	bytes.data[HEAD_SIZE + 20] = 2; /* neither votes nor does not */
	ck_assert_int_eq(decode(&bytes, &back), -EBADMSG);
	encode(&list, &bytes);
	bytes.data[20] = MEMBERS_MAX + 1;
	ck_assert_int_eq(decode(&bytes, &back), -EBADMSG);
}
END_TEST

START_TEST(majorities_count_voters)
{
	struct member_list list = three();

	ck_assert_uint_eq(member_list_majority(&list), 2);
	list.members[2].votes = true;
	ck_assert_uint_eq(member_list_majority(&list), 2);
	list.members[0].votes = list.members[1].votes = false;
	ck_assert_uint_eq(member_list_majority(&list), 1);
}
END_TEST

START_TEST(the_term_counts_before_the_number)
{
	const struct member_list old = {.term = 1, .number = 9}, new = {.term = 2, .number = 1};
	const struct member_list newer = {.term = 2, .number = 2};

	ck_assert_int_lt(member_list_compare(&old, &new), 0);
	ck_assert_int_gt(member_list_compare(&newer, &new), 0);
	ck_assert_int_eq(member_list_compare(&new, &new), 0);
}
END_TEST

START_TEST(members_are_found_by_node)
{
	const struct member_list list = three();

	ck_assert_ptr_eq(member_list_find(&list, 3), &list.members[1]);
	ck_assert_ptr_null(member_list_find(&list, 2));
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("list");
	tcase_add_test(tcase, comes_back_as_it_was);
	tcase_add_test(tcase, no_prefix_is_a_list);
	tcase_add_test(tcase, what_cannot_be_is_refused);
	tcase_add_test(tcase, majorities_count_voters);
	tcase_add_test(tcase, the_term_counts_before_the_number);
	tcase_add_test(tcase, members_are_found_by_node);
	Suite *suite = suite_create("cluster/list");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
