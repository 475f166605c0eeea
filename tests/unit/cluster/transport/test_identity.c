/* member.conf: the round trip, and the diagnostics for a corrupt file. */
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "cluster/format/timeout_file.h"
#include "tests/lib/temp_dir.h"
#include "tests/unit/cluster/members.h"

static char top[TEMP_DIR_SIZE];
static char store[TEMP_DIR_SIZE + 8];
static struct members members;

static void begin(void)
{
	temp_dir_make(top);
	(void)snprintf(store, sizeof(store), "%s/a", top);
	members_begin(&members, top);
}

static void end(void)
{
	members_end(&members);
	temp_dir_remove(top);
}

START_TEST(survives_a_round_trip)
{
	struct identity written, found;
	struct reterr err = {};
	struct stat st;

	ck_assert_int_eq(identity_read(top, &found, &err), -ENOENT);
	members_add(&members, "a", 4000000000, CA_FOREVER, &written);
	ck_assert_int_eq(identity_read(store, &found, &err), 0);
	ck_assert(uuid_equal(&found.cluster, &members.cluster));
	ck_assert_uint_eq(found.node, 4000000000);
	ck_assert_str_eq(found.listen, written.listen);
	ck_assert_str_eq(found.address, written.address);

	ck_assert_int_eq(stat(found.directory, &st), 0);
	ck_assert_uint_eq(st.st_mode & 0777, 0700);
	for (const char *const *name = (const char *const[]){"ca.key", "node.key", "member.conf",
							     "ca.pem", "node.pem", nullptr};
	     *name; name++) {
		char path[TEMP_DIR_SIZE + 64];
		(void)snprintf(path, sizeof(path), "%s/cluster/%s", store, *name);
		ck_assert_int_eq(stat(path, &st), 0);
		ck_assert_uint_eq(st.st_mode & 0777, 0600);
	}
}
END_TEST

START_TEST(a_failed_lookup_does_not_make_a_member_standalone)
{
	char path[TEMP_DIR_SIZE + 64];
	struct identity found;

	(void)snprintf(path, sizeof(path), "%s/cluster", top);
	ck_assert_int_eq(symlink("cluster", path), 0); /* unlike EACCES, ELOOP also stops root */
	ck_assert_int_eq(identity_read(top, &found, nullptr), -ELOOP);
}
END_TEST

#define UUID "cluster = 01234567-89ab-4cde-8f01-23456789abcd\n"
#define SIZE "block_size = 65536\n"

static const struct {
	const char *text;
	const char *says; /* nullptr: it is good */
} files[] = {
	{UUID SIZE "node=1\n\n  # x\nlisten\t=[::1]:1\r\naddress = a:2", nullptr},
	{UUID "node = 1\nlisten = a:1\n", "`address = ...`"},
	{UUID "node = 0\nlisten = a:1\naddress = a:1\n", "line 2"},
	{UUID "node = -1\nlisten = a:1\naddress = a:1\n", "line 2"},
	{UUID "node = 4294967296\nlisten = a:1\naddress = a:1\n", "line 2"},
	{UUID "node = 1\nlisten = a\naddress = a:1\n", "line 3"},
	{UUID "node = 1\nlisten = ::1:1\naddress = a:1\n", "line 3"},
	{UUID "node = 1\nlisten = a:1\naddress = a:65536\n", "line 4"},
	{"cluster = x\n", "line 1"},
	{"block_size = 0\n", "line 1"},
	{UUID "nodes = 1\n", "line 2"},
	{UUID "node\n", "line 2"},
	{"", "`cluster = ...`"},
};

START_TEST(says_what_is_damaged)
{
	struct identity identity;
	struct reterr err = {};
	const struct slice text = {.data = (const uint8_t *)files[_i].text,
				   .size = strlen(files[_i].text)};

	members_add(&members, "a", 1, CA_FOREVER, &identity);
	ck_assert_int_eq(identity_write_file(&identity, "member.conf", text, &err), 0);
	int r = identity_read(store, &identity, &err);
	ck_assert_msg(r == (files[_i].says ? -EBADMSG : 0), "%d, %s", r, err.text);
	if (files[_i].says) {
		ck_assert_msg(strstr(err.text, "member.conf"), "%s", err.text);
		ck_assert_msg(strstr(err.text, files[_i].says), "%s", err.text);
	}
}
END_TEST

START_TEST(a_truncated_timeout_counts_as_the_longest)
{
	struct identity identity;

	members_add(&members, "a", 1, CA_FOREVER, &identity);
	ck_assert_uint_eq(timeout_file_read(&identity, 1500), 1500);
	ck_assert_int_eq(timeout_file_write(&identity, 20000, nullptr), 0);
	ck_assert_uint_eq(timeout_file_read(&identity, 1500), 20000);
	for (size_t size = 0; size <= strlen("20000"); size++) {
		const struct slice text = {.data = (const uint8_t *)"20000", .size = size};
		ck_assert_int_eq(identity_write_file(&identity, "timeout", text, nullptr), 0);
		ck_assert_uint_eq(timeout_file_read(&identity, 1500), 60000);
	}
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("identity");
	tcase_add_checked_fixture(tcase, begin, end);
	tcase_add_test(tcase, survives_a_round_trip);
	tcase_add_test(tcase, a_failed_lookup_does_not_make_a_member_standalone);
	tcase_add_test(tcase, a_truncated_timeout_counts_as_the_longest);
	tcase_add_loop_test(tcase, says_what_is_damaged, 0, (int)ARRAY_SIZE(files));
	Suite *suite = suite_create("cluster/identity");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
