/* A store that founds a cluster, and its addresses. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <check.h>

#include "cluster/admin/membership.h"
#include "tests/lib/temp_dir.h"

static char store[TEMP_DIR_SIZE];

static void begin(void)
{
	temp_dir_make(store);
}

static void end(void)
{
	temp_dir_remove(store);
}

static const struct {
	const char *listen, *address;
	const char *listens, *reached; /* how they begin; nullptr: refused */
} places[] = {
	{nullptr, nullptr, "127.0.0.1:", "127.0.0.1:"},
	{"127.0.0.1:0", "b:7420", "127.0.0.1:", "b:7420"},
	{"127.0.0.1:0", "b", "127.0.0.1:", "b:7420"},
	{"127.0.0.1:0", "[fe80::1]", "127.0.0.1:", "[fe80::1]:7420"},
	{"*:0", "b:1", "*:", "b:1"},
	{"*:0", nullptr, nullptr, nullptr},
	{"0.0.0.0:0", nullptr, nullptr, nullptr},
	{"127.0.0.1:0", "b:0", nullptr, nullptr},
	{"127.0.0.1:x", nullptr, nullptr, nullptr},
};

START_TEST(an_address_must_be_reachable)
{
	struct identity identity = {};
	struct reterr err = {};

	int r = membership_set_addresses(places[_i].listen, places[_i].address, &identity, &err);
	ck_assert_msg(r == (places[_i].listens ? 0 : -EINVAL), "%d, %s", r, err.text);
	if (r < 0)
		return;
	ck_assert_int_eq(strncmp(identity.listen, places[_i].listens, strlen(places[_i].listens)),
			 0);
	ck_assert_int_eq(strncmp(identity.address, places[_i].reached, strlen(places[_i].reached)),
			 0);
	ck_assert_str_ne(strrchr(identity.listen, ':'), ":0");
}
END_TEST

START_TEST(a_sole_member_can_move)
{
	CLEANUP(membership_done) struct membership membership = {};
	const struct identity place = {.listen = "127.0.0.1:2", .address = "b:2"};
	struct reterr err = {};
	struct identity identity;
	struct member_state state;

	(void)strcpy(membership.identity.listen, "127.0.0.1:1");
	(void)strcpy(membership.identity.address, "a:1");
	int r = membership_found(&(struct uuid){{5}}, 7, 65536, &membership, &err);
	ck_assert_msg(r == 0, "%s", err.text);
	ck_assert_int_eq(membership_write(&membership, store, &err), 0);
	ck_assert_int_eq(membership_move(store, &place, true, &err), 0);
	ck_assert_int_eq(identity_read(store, &identity, &err), 0);
	ck_assert_str_eq(identity.listen, "127.0.0.1:2");
	ck_assert_uint_eq(identity.node, 7);
	ck_assert_int_eq(state_read(identity.directory, &state, &err), 0);
	ck_assert_uint_eq(state.config.count, 1);
	ck_assert_str_eq(state.config.members[0].address, "b:2");
	ck_assert(state.config.members[0].votes);

	state.config.members[1] = (struct member){.node = 8, .address = "c:1"};
	state.config.count = 2;
	state.config.node_last = 8;
	ck_assert_int_eq(state_write(identity.directory, &state, &err), 0);
	ck_assert_int_eq(membership_move(store, &place, true, &err), -EBUSY);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("membership");
	tcase_add_checked_fixture(tcase, begin, end);
	tcase_add_loop_test(tcase, an_address_must_be_reachable, 0, (int)ARRAY_SIZE(places));
	tcase_add_test(tcase, a_sole_member_can_move);
	Suite *suite = suite_create("cluster/membership");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
