/* What a member shows of its cluster: as text, JSON and metrics. */
#include "status/members.h"

#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/slice.h"
#include "base/text/json_writer.h"
#include "codec/render.h"
#include "engine/engine.h"

constexpr int TEXT_MAX = 4096;

/*
 * Three members as the leader, node 1, sees them: node 2 is a MiB behind, node 3 has been
 * unreachable for a minute.
 */
static struct members_status sample(void)
{
	struct members_status status = {
		.is_leader = true,
		.node = 1,
		.term = 7,
		.leader = 1,
		.majority = true,
		.config_number = 4,
		.count = 3,
	};
	for (unsigned i = 0; i < status.count; i++) {
		struct member_status *member = &status.members[i];
		*member = (struct member_status){.node = i + 1, .votes = true};
		(void)snprintf(member->address, sizeof(member->address), "host%u:7420", i + 1);
	}
	status.members[1].connected = true;
	status.members[1].behind = 1 << 20;
	status.members[2].heard_ms = 60000;
	status.members[2].votes = false;
	return status;
}

static const char *text_of(struct buf *buf)
{
	ck_assert_int_eq(buf_append(buf, "", 1), 0);
	return (const char *)buf->data;
}

START_TEST(test_text_of_the_leader)
{
	struct members_status status = sample();
	struct buf out = {.max = TEXT_MAX};

	ck_assert_int_eq(members_status_as_text(&status, &out), 0);
	ck_assert_str_eq(text_of(&out),
			 "cluster    this member writes, term 7\n"
			 "members    1  host1:7420  writes (this one)\n"
			 "           2  host2:7420  1.0 MiB behind\n"
			 "           3  host3:7420  AWAY for 60 s, does not vote yet\n");
	buf_clear(&out);
	status.majority = false;
	ck_assert_int_eq(members_status_as_text(&status, &out), 0);
	ck_assert_ptr_nonnull(strstr(text_of(&out), "NO MAJORITY"));
	buf_done(&out);
}
END_TEST

START_TEST(test_text_of_a_follower)
{
	struct members_status status = sample();
	struct buf out = {.max = TEXT_MAX};

	status.is_leader = false;
	status.node = 3;
	status.members[2].votes = true;
	ck_assert_int_eq(members_status_as_text(&status, &out), 0);
	const char *text = text_of(&out);
	ck_assert_ptr_nonnull(strstr(text, "this member follows node 1, term 7\n"));
	ck_assert_ptr_nonnull(strstr(text, "2  host2:7420  not known\n"));
	ck_assert_ptr_nonnull(strstr(text, "3  host3:7420  follows (this one)\n"));
	buf_clear(&out);
	status.members[1] = (struct member_status){.node = 2, .relayed = true, .heard_ms = 15000};
	ck_assert_int_eq(members_status_as_text(&status, &out), 0);
	ck_assert_ptr_nonnull(strstr(text_of(&out), "AWAY for 15 s"));
	buf_clear(&out);
	status.members[2].votes = false;
	ck_assert_int_eq(members_status_as_text(&status, &out), 0);
	ck_assert_ptr_nonnull(strstr(text_of(&out), "term 7; STILL FILLS"));
	buf_clear(&out);
	status.leader = status.node; /* elected, and not open for it yet */
	ck_assert_int_eq(members_status_as_text(&status, &out), 0);
	ck_assert_ptr_nonnull(strstr(text_of(&out), "this member begins to write, term 7\n"));
	buf_clear(&out);
	status.leader = 0;
	ck_assert_ptr_null(members_leader(&status));
	ck_assert_int_eq(members_status_as_text(&status, &out), 0);
	ck_assert_ptr_nonnull(strstr(text_of(&out), "NO WRITER"));
	buf_done(&out);
}
END_TEST

START_TEST(test_json_and_metrics)
{
	struct members_status status = sample();
	struct buf out = {.max = TEXT_MAX};
	struct json_writer w = {.out = &out};

	ck_assert_int_eq(json_open(&w, JSON_MAP), 0);
	ck_assert_int_eq(members_status_as_json(&status, &w), 0);
	ck_assert_int_eq(json_close(&w, JSON_MAP), 0);
	struct slice json = {.data = out.data, .size = out.size};
	ck_assert_int_eq(render_atom(ENGINE_FORMAT_JSON, json, nullptr, nullptr), 0);
	const char *text = text_of(&out);
	ck_assert_ptr_nonnull(strstr(text, "\"role\":\"writer\""));
	ck_assert_ptr_nonnull(strstr(text, "\"bytes_behind\":1048576"));
	buf_clear(&out);
	ck_assert_int_eq(members_status_as_metrics(&status, &out), 0);
	text = text_of(&out);
	ck_assert_ptr_nonnull(strstr(text, "\nprotofs_cluster_term 7\n"));
	ck_assert_ptr_nonnull(
		strstr(text, "\nprotofs_cluster_member_bytes_behind{node=\"2\"} 1048576\n"));
	buf_clear(&out);
	status.is_leader = false; /* it knows nothing of the others */
	ck_assert_int_eq(members_status_as_metrics(&status, &out), 0);
	ck_assert_ptr_null(strstr(text_of(&out), "member_bytes_behind"));
	buf_done(&out);
}
END_TEST

START_TEST(test_every_size_of_buffer)
{
	struct members_status status = sample();
	struct buf whole = {.max = TEXT_MAX};

	ck_assert_int_eq(members_status_as_text(&status, &whole), 0);
	for (size_t max = 0; max < whole.size; max++) {
		struct buf out = {.max = max};
		ck_assert_int_eq(members_status_as_text(&status, &out), -EFBIG);
		buf_done(&out);
	}
	buf_done(&whole);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("members_status");
	TCase *tests = tcase_create("all");
	tcase_add_test(tests, test_text_of_the_leader);
	tcase_add_test(tests, test_text_of_a_follower);
	tcase_add_test(tests, test_json_and_metrics);
	tcase_add_test(tests, test_every_size_of_buffer);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
