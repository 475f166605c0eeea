/* The handshake between two members: which peers are accepted, and the errors for the others. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/peers/peers.h"

static struct cluster cluster = {.identity.cluster = {{1}},
				 .lock = MUTEX_INITIALIZER("cluster.core")};
static unsigned sent;

static int count_frame(struct link *, uint8_t type, const struct iovec *, int, struct reterr *)
{
	ck_assert_uint_eq(type, MESSAGE_HELLO);
	sent++;
	return 0;
}

/* Member 2 of cluster UUID offers the versions FROM to TO. Only an accepted peer gets a reply. */
static int greet(struct uuid uuid, uint64_t from, uint64_t to, struct reterr *err)
{
	static const struct link_ops ops = {.send = count_frame};
	const struct message hello = {
		.type = MESSAGE_HELLO, .from = from, .to = to + 1, .uuid = uuid};
	struct link link = {.ops = &ops, .peer = 2};

	sent = 0;
	int r = frame_hello(&cluster, &link, &hello, err);
	ck_assert_uint_eq(sent, r == 0);
	return r;
}

START_TEST(versions_one_apart_work_together)
{
	const struct uuid ours = cluster.identity.cluster;

	ck_assert_int_eq(greet(ours, MESSAGE_VERSION, MESSAGE_VERSION, nullptr), 0);
	ck_assert_int_eq(greet(ours, MESSAGE_VERSION, MESSAGE_VERSION + 1, nullptr), 0);
}
END_TEST

START_TEST(versions_with_nothing_in_common_are_named)
{
	const struct uuid ours = cluster.identity.cluster;
	struct reterr err = {};

	ck_assert_int_eq(greet(ours, 0, MESSAGE_VERSION_PREVIOUS - 1, nullptr), -EPROTO);
	ck_assert_int_eq(greet(ours, MESSAGE_VERSION + 1, MESSAGE_VERSION + 2, &err), -EPROTO);
	ck_assert_msg(strstr(err.text, "member 2 has a newer format") != nullptr, "%s", err.text);
}
END_TEST

START_TEST(a_member_of_another_cluster_is_named)
{
	struct reterr err = {};

	ck_assert_int_eq(greet((struct uuid){{2}}, MESSAGE_VERSION, MESSAGE_VERSION, &err),
			 -EPROTO);
	ck_assert_str_eq(err.text, "member 2 belongs to another cluster");
}
END_TEST

START_TEST(the_previous_version_is_refused_once_a_peer_has_the_new_format)
{
	const struct uuid ours = cluster.identity.cluster;
	struct reterr err = {};

	ck_assert_int_eq(greet(ours, MESSAGE_VERSION_PREVIOUS, MESSAGE_VERSION, nullptr), 0);
	ck_assert_int_eq(greet(ours, 1, MESSAGE_VERSION_PREVIOUS, nullptr), 0);
	ck_assert_uint_eq(cluster.format, FORMAT_PREVIOUS);
	ck_assert_int_eq(greet(ours, MESSAGE_VERSION, MESSAGE_VERSION, nullptr), 0);
	ck_assert_uint_eq(cluster.format, FORMAT_CURRENT);
	ck_assert_int_eq(greet(ours, 1, MESSAGE_VERSION_PREVIOUS, &err), -EPROTO);
	ck_assert_msg(strstr(err.text, "member 2 is refused") != nullptr, "%s", err.text);
}
END_TEST

static void begin(void)
{
	cluster.format = FORMAT_PREVIOUS;
	mutex_init(&cluster.clock_lock, "cluster.clock");
	pthread_cond_init(&cluster.clock_wake, nullptr);
}

int main(void)
{
	TCase *tcase = tcase_create("frames");
	tcase_add_test(tcase, versions_one_apart_work_together);
	tcase_add_test(tcase, versions_with_nothing_in_common_are_named);
	tcase_add_test(tcase, a_member_of_another_cluster_is_named);
	tcase_add_test(tcase, the_previous_version_is_refused_once_a_peer_has_the_new_format);
	tcase_add_checked_fixture(tcase, begin, nullptr);
	Suite *suite = suite_create("cluster/frames");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
