/* The gateway ignores a misspelt field, so each request is compared byte for byte with one that etcd 3.4 understands. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/coordinator/etcd_json.h"

#include "base/attr.h"

constexpr char PREFIX[] = "/p/";
#define READ_ALL "{\"request_range\":{\"key\":\"L3Av\",\"range_end\":\"L3Aw\"}}"
#define KEYS(kvs) "{\"header\":{},\"responses\":[{\"response_range\":{\"kvs\":[" kvs "]}}]}"

static struct etcd_reply reply;

static void expect_text(const struct etcd_request *request, const char *text)
{
	CLEANUP(buf_done) struct buf out = {.max = ETCD_BODY_MAX};

	ck_assert_int_eq(etcd_json_write(request, PREFIX, &out), 0);
	ck_assert_int_eq(buf_append_zeros(&out, 1), 0);
	ck_assert_str_eq((const char *)out.data, text);
}

START_TEST(requests)
{
	static const struct etcd_request grant = {.call = ETCD_GRANT, .ttl_s = 2};
	static const struct etcd_request renew = {.call = ETCD_KEEPALIVE, .lease = INT64_MAX};
	static const struct etcd_request txn = {
		.call = ETCD_TXN,
		.compare_count = 2,
		.compares = {{.key = "a"}, {.key = "b", .exists = true, .value = "x"}},
		.write_count = 3,
		.writes = {{.key = "a", .exists = true, .value = "y", .lease = 7},
			   {.key = "b", .exists = true, .value = "z"},
			   {.key = "c", .value = "unsent", .lease = 7}},
	};

	expect_text(&grant, "{\"TTL\":\"2\"}");
	expect_text(&renew, "{\"ID\":\"9223372036854775807\"}");
	expect_text(
		&txn,
		"{\"compare\":["
		"{\"target\":\"CREATE\",\"result\":\"EQUAL\",\"key\":\"L3AvYQ==\",\"create_revision\":\"0\"},"
		"{\"target\":\"VALUE\",\"result\":\"EQUAL\",\"key\":\"L3AvYg==\",\"value\":\"eA==\"}],"
		"\"success\":[{\"request_put\":{\"key\":\"L3AvYQ==\",\"value\":\"eQ==\",\"lease\":\"7\"}},"
		"{\"request_put\":{\"key\":\"L3AvYg==\",\"value\":\"eg==\"}},"
		"{\"request_delete_range\":{\"key\":\"L3AvYw==\"}}," READ_ALL "],"
		"\"failure\":[" READ_ALL "]}");
}
END_TEST

static int parse(enum etcd_call call, const char *text)
{
	return etcd_json_read(call, PREFIX, text, &reply, nullptr);
}

START_TEST(replies_omit_false_and_zero)
{
	ck_assert_int_eq(parse(ETCD_GRANT, "{\"header\":{},\"ID\":\"9\",\"TTL\":\"3\"}"), 0);
	ck_assert(reply.lease == 9 && reply.ttl_s == 3);
	ck_assert_int_eq(parse(ETCD_KEEPALIVE, "{\"result\":{\"header\":{},\"ID\":\"9\"}}"), 0);
	ck_assert_uint_eq(reply.ttl_s, 0);
	ck_assert_int_eq(parse(ETCD_TXN, "{\"header\":{},\"succeeded\":true,\"responses\":["
					 "{\"response_put\":{}},{\"response_range\":{}}]}"),
			 0);
	ck_assert(reply.succeeded && reply.snapshot.count == 0);
	ck_assert_int_eq(
		parse(ETCD_TXN, KEYS("{\"key\":\"L3AvYQ==\",\"value\":\"eHk=\",\"lease\":\"7\"},"
				     "{\"key\":\"L3AvYg==\"}")),
		0);
	const struct etcd_entry *entries = reply.snapshot.entries;
	ck_assert(!reply.succeeded && reply.snapshot.count == 2);
	ck_assert(entries[0].lease == 7 && entries[1].lease == 0);
	ck_assert_str_eq(entries[0].key, "a");
	ck_assert_str_eq(entries[0].value, "xy");
	ck_assert_str_eq(entries[1].value, "");
}
END_TEST

/* An error that read as an empty etcd or as an ended lease would cause a failover. */
START_TEST(an_error_is_never_an_empty_answer)
{
	static const char *const malformed[] = {"", "404 page not found", "{}", "[]",
						"{\"header\":"};
	struct reterr err;

	for (enum etcd_call call = ETCD_GRANT; call <= ETCD_TXN; call++) {
		for (size_t i = 0; i < ARRAY_SIZE(malformed); i++)
			ck_assert_int_eq(parse(call, malformed[i]), -EBADMSG);
		ck_assert_int_eq(parse(call, "{\"error\":{\"message\":\"no leader\"}}"), -EIO);
	}
	ck_assert_int_eq(etcd_json_read(ETCD_TXN, PREFIX,
					"{\"error\":\"e\",\"message\":\"space exceeded\"}", &reply,
					&err),
			 -EIO);
	ck_assert_str_eq(err.text, "space exceeded");
	ck_assert_int_eq(parse(ETCD_GRANT, "{\"header\":{}}"), -EBADMSG);
	ck_assert_int_eq(parse(ETCD_TXN, "{\"header\":{},\"succeeded\":true}"), -EBADMSG);
	ck_assert_int_eq(parse(ETCD_TXN, KEYS("{\"key\":\"L3EvYQ==\"}")), -EBADMSG);
	ck_assert_int_eq(parse(ETCD_TXN, KEYS("{\"key\":\"L3AvYQ==\",\"value\":\"AA==\"}")),
			 -EBADMSG);
	ck_assert_int_eq(parse(ETCD_TXN, KEYS("{\"key\":\"L3AvYQ==\",\"value\":\"e\"}")), -EBADMSG);
	ck_assert_int_eq(parse(ETCD_TXN, KEYS("{\"key\":\"L3AvYQ==\",\"lease\":\"-1\"}")),
			 -EBADMSG);
}
END_TEST

START_TEST(a_token_fits_into_a_header_and_never_into_a_message)
{
	static const char *const unusable[] = {
		"{}", "{\"token\":\"\"}", "{\"token\":\"secret\\r\\n\"}", "{\"token\":\"secret"};
	char token[ETCD_TOKEN_SIZE];
	struct reterr err;

	ck_assert_int_eq(etcd_json_read_login("{\"token\":\"abc.7\"}", token, &err), 0);
	ck_assert_str_eq(token, "abc.7");
	for (size_t i = 0; i < ARRAY_SIZE(unusable); i++) {
		ck_assert_int_eq(etcd_json_read_login(unusable[i], token, &err), -EBADMSG);
		ck_assert_ptr_null(strstr(err.text, "secret"));
	}
	ck_assert_int_eq(parse(ETCD_KEEPALIVE,
			       "{\"error\":{\"message\":\"etcdserver: invalid auth token\"}}"),
			 -ENOKEY);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("etcd_json");
	tcase_add_test(tcase, requests);
	tcase_add_test(tcase, replies_omit_false_and_zero);
	tcase_add_test(tcase, an_error_is_never_an_empty_answer);
	tcase_add_test(tcase, a_token_fits_into_a_header_and_never_into_a_message);
	Suite *suite = suite_create("cluster/etcd_json");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
