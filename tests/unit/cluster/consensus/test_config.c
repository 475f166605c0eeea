/* The codec of the membership configuration: every truncation and every invalid byte. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/consensus/config.h"

constexpr int LIST_SIZE_MAX = 4096;
constexpr int HEAD_SIZE = 24;

static struct cluster_config three(void)
{
	struct cluster_config config = {.term = 7, .number = 12, .node_last = 5, .count = 3};
	for (unsigned i = 0; i < config.count; i++) {
		struct member *member = &config.members[i];
		member->node = 2 * i + 1;
		member->votes = i < 2;
		member->store.bytes[0] = (uint8_t)(i + 1);
		(void)snprintf(member->address, sizeof(member->address), "host%u:7420", i);
	}
	return config;
}

static void encode(const struct cluster_config *config, struct buf *out)
{
	out->max = LIST_SIZE_MAX;
	buf_clear(out);
	ck_assert_int_eq(cluster_config_write(config, out), 0);
}

static int decode(const struct buf *bytes, struct cluster_config *ret)
{
	struct slice in = {.data = bytes->data, .size = bytes->size};
	return cluster_config_take(&in, ret);
}

START_TEST(survives_a_round_trip)
{
	CLEANUP(buf_done) struct buf bytes = {};
	struct cluster_config config = three(), back;

	(void)memset(config.members[0].address, 'x', MEMBER_ADDRESS_MAX);
	encode(&config, &bytes);
	ck_assert_int_eq(buf_append_text(&bytes, "more"), 0);
	struct slice in = {.data = bytes.data, .size = bytes.size};
	ck_assert_int_eq(cluster_config_take(&in, &back), 0);
	ck_assert_uint_eq(in.size, 4);
	ck_assert_int_eq(cluster_config_compare(&config, &back), 0);
	ck_assert_uint_eq(back.node_last, 5);
	ck_assert_uint_eq(back.count, 3);
	for (unsigned i = 0; i < 3; i++) {
		const struct member *a = &config.members[i], *b = &back.members[i];
		ck_assert_uint_eq(a->node, b->node);
		ck_assert(uuid_equal(&a->store, &b->store));
		ck_assert(a->votes == b->votes);
		ck_assert_str_eq(a->address, b->address);
	}
}
END_TEST

START_TEST(etcd_and_leases_round_trip_and_truncation_is_refused)
{
	CLEANUP(buf_done) struct buf bytes = {};
	struct cluster_config config = three(), back;

	config.etcd = (struct etcd_settings){.urls = "https://e", .cert = "/c", .key = "/k"};
	(void)memset(config.etcd.cacert, 'x', ETCD_PATH_SIZE - 1);
	if (_i == 1) {
		(void)memset(config.etcd.user, 'u', ETCD_USER_SIZE - 1);
		config.etcd.password_file[0] = 'p';
	}
	config.members[1].lease = UINT64_MAX;
	encode(&config, &bytes);
	ck_assert_int_eq(decode(&bytes, &back), 0);
	ck_assert(etcd_settings_equal(&config.etcd, &back.etcd));
	ck_assert(back.count == 3 && back.members[0].lease == 0 &&
		  back.members[1].lease == UINT64_MAX);
	ck_assert_uint_gt(load_le32(bytes.data + 20), MEMBERS_MAX); /* older versions refuse it */
	while (bytes.size-- > 0)
		ck_assert_int_eq(decode(&bytes, &back), -EBADMSG);
}
END_TEST

START_TEST(a_truncated_list_is_refused)
{
	CLEANUP(buf_done) struct buf bytes = {};
	struct cluster_config config = three(), back;

	encode(&config, &bytes);
	for (size_t size = 0; size < bytes.size; size++) {
		struct slice in = {.data = bytes.data, .size = size};
		ck_assert_int_eq(cluster_config_take(&in, &back), -EBADMSG);
		ck_assert_uint_eq(in.size, size);
	}
}
END_TEST

START_TEST(invalid_configurations_are_refused)
{
	CLEANUP(buf_done) struct buf bytes = {};
	struct cluster_config config, back;

	config = three();
	config.members[1].node = 1; /* twice */
	encode(&config, &bytes);
	ck_assert_int_eq(decode(&bytes, &back), -EBADMSG);
	config = three();
	config.members[0].node = 0;
	encode(&config, &bytes);
	ck_assert_int_eq(decode(&bytes, &back), -EBADMSG);
	config = three();
	config.node_last = 4;
	encode(&config, &bytes);
	ck_assert_int_eq(decode(&bytes, &back), -EBADMSG);
	config = three();
	config.members[2].store = config.members[0].store;
	encode(&config, &bytes);
	ck_assert_int_eq(decode(&bytes, &back), -EBADMSG);
	config = three();
	config.members[2].address[0] = '\n';
	encode(&config, &bytes);
	ck_assert_int_eq(decode(&bytes, &back), -EBADMSG);
	config = three();
	config.members[2].address[0] = '\0';
	encode(&config, &bytes);
	ck_assert_int_eq(decode(&bytes, &back), -EBADMSG);

	config = three();
	encode(&config, &bytes);
	bytes.data[HEAD_SIZE + 20] = 2; /* not a boolean */
	ck_assert_int_eq(decode(&bytes, &back), -EBADMSG);
	encode(&config, &bytes);
	bytes.data[20] = MEMBERS_MAX + 1;
	ck_assert_int_eq(decode(&bytes, &back), -EBADMSG);
}
END_TEST

START_TEST(majorities_count_voters)
{
	struct cluster_config config = three();

	ck_assert_uint_eq(cluster_config_majority(&config), 2);
	config.members[2].votes = true;
	ck_assert_uint_eq(cluster_config_majority(&config), 2);
	config.members[0].votes = config.members[1].votes = false;
	ck_assert_uint_eq(cluster_config_majority(&config), 1);
}
END_TEST

START_TEST(the_term_outranks_the_number)
{
	const struct cluster_config old = {.term = 1, .number = 9}, new = {.term = 2, .number = 1};
	const struct cluster_config newer = {.term = 2, .number = 2};

	ck_assert_int_lt(cluster_config_compare(&old, &new), 0);
	ck_assert_int_gt(cluster_config_compare(&newer, &new), 0);
	ck_assert_int_eq(cluster_config_compare(&new, &new), 0);
}
END_TEST

START_TEST(members_are_found_by_node)
{
	const struct cluster_config config = three();

	ck_assert_ptr_eq(cluster_config_find(&config, 3), &config.members[1]);
	ck_assert_ptr_null(cluster_config_find(&config, 2));
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("list");
	tcase_add_test(tcase, survives_a_round_trip);
	tcase_add_loop_test(tcase, etcd_and_leases_round_trip_and_truncation_is_refused, 0, 2);
	tcase_add_test(tcase, a_truncated_list_is_refused);
	tcase_add_test(tcase, invalid_configurations_are_refused);
	tcase_add_test(tcase, majorities_count_voters);
	tcase_add_test(tcase, the_term_outranks_the_number);
	tcase_add_test(tcase, members_are_found_by_node);
	Suite *suite = suite_create("cluster/list");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
