/* attach_decide() against the table in docs/reference/ownership.md, which is read from that page. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "cloud/attach/attach.h"

/*
 * Store 1, perhaps of cluster 9, meets a bucket whose manifest 10 store OWNER wrote in term 5, session 6.
 * The store is of filesystem 3, whose bucket was filled at time 4.
 */
static const struct example {
	const char *row;
	uint64_t position, term, root, block_size, from, epoch, filled;
	int error;
	enum manifest_mark mark;
	enum attach_role role;
	enum attach_content content;
	uint8_t owner, cluster, filesystem;
	bool diverged, uncovered, pending;
} examples[] = {
#define WRITER .role = ATTACH_WRITER, .content = ATTACH_FILESYSTEM
#define CLONE .role = ATTACH_CLONE, .content = ATTACH_FILESYSTEM
	{"| of a newer format", .role = ATTACH_WRITER, .content = ATTACH_UNREADABLE,
	 .error = -EPROTONOSUPPORT},
	{"| any | unreachable", .role = ATTACH_CLONE, .content = ATTACH_UNREADABLE,
	 .error = -EPROTONOSUPPORT},
	{"| any | unreachable", .role = ATTACH_WRITER, .content = ATTACH_UNREADABLE},
	{"| any | unreachable", .role = ATTACH_NO_STORE, .content = ATTACH_UNREADABLE},
	{"| none | empty", .role = ATTACH_NO_STORE, .content = ATTACH_NOTHING},
	{"| none | objects", .role = ATTACH_NO_STORE, .content = ATTACH_REMAINS},
	{"| none | a filesystem", .role = ATTACH_NO_STORE, .content = ATTACH_FILESYSTEM},
	{"| never uploaded |", .role = ATTACH_NEW_STORE, .content = ATTACH_NOTHING},
	{"| any | no manifest", .role = ATTACH_WRITER, .content = ATTACH_NOTHING},
	{"| any | no manifest", .role = ATTACH_CLONE, .content = ATTACH_NOTHING},
#define APART .diverged = true, .position = 11
	{"| refilled, and available", CLONE, APART, .filesystem = 3, .filled = 5, .from = 6},
	{"| refilled by", WRITER, APART, .filesystem = 3, .filled = 5},
	{"| any | diverged", WRITER, APART, .filesystem = 3, .filled = 4},
	{"| any | rolled back", WRITER, APART, .cluster = 9, .term = 6},
	{"| any | rolled back", CLONE, APART, .filesystem = 2, .filled = 5},
	{"| any | rolled back", WRITER, .owner = 1, .position = 11, .diverged = true},
	{"| any | rolled back", CLONE, .position = 11},
	{"| any | rolled back", CLONE, .root = 1},
	{"| any | diverged", WRITER, .owner = 1, .position = 10, .diverged = true},
	{"| any | diverged", CLONE, .position = 3, .diverged = true},
	{"| any | diverged", CLONE, .block_size = 65536},
	{"| any | being destroyed", CLONE, .position = 9, .from = 6, .mark = MARK_DESTROYING},
	{"| any | being destroyed", WRITER, .owner = 1, .mark = MARK_DESTROYING},
	{"| a clone | held by it", CLONE, .owner = 1, .position = 10, .mark = MARK_STOPPED},
	{"| a clone | held by it", CLONE, .owner = 1, .position = 9},
	{"| a clone | available", CLONE, .owner = 1, .position = 9, .mark = MARK_RELEASED},
	{"| a clone | available", CLONE, .position = 3, .from = 6},
	{"| a clone | continues", CLONE, .owner = 1, .position = 9, .epoch = 1},
	{"| a clone | continues", CLONE, .owner = 1, .position = 8},
	{"| a clone | continues", CLONE, .position = 10, .mark = MARK_STOPPED},
	{"| a clone | continues", CLONE, .position = 3, .from = 5},
	{"| a member |", WRITER, .cluster = 9, .term = 4, .uncovered = true},
	{"| about to claim |", WRITER, .owner = 1, .uncovered = true},
	{"| about to claim |", WRITER, .cluster = 9, .term = 6, .uncovered = true},
	{"| any | written last", WRITER, .owner = 1, .position = 10},
	{"| any | written last", WRITER, .owner = 1, .position = 9, .pending = true},
	{"| any | written last", WRITER, .owner = 1},
	{"| any | written last", WRITER, .owner = 2, .cluster = 9, .term = 5},
	{"| with a position | available", WRITER, .position = 9, .mark = MARK_RELEASED},
	{"| with a position | available", WRITER, .position = 9, .from = 6},
	{"| with a position | continued", WRITER, .owner = 2, .position = 9},
	{"| with a position | continued", WRITER, .owner = 1, .position = 9},
	{"| without a position |", WRITER, .owner = 2},
	{"| without a position |", WRITER, .owner = 2, .cluster = 8, .term = 4},
	{"| without a position |", .role = ATTACH_NEW_STORE, .content = ATTACH_FILESYSTEM},
};

static const char *const verdicts[] = {
	[VERDICT_REFUSE] = "refuse",       [VERDICT_HOLD] = "hold",
	[VERDICT_CREATE] = "create",       [VERDICT_CLONE] = "clone",
	[VERDICT_FOLLOW] = "follow",       [VERDICT_CLAIM] = "claim",
	[VERDICT_STEP_DOWN] = "step down", [VERDICT_FENCE] = "fence",
	[VERDICT_DEPOSED] = "deposed",     [VERDICT_WAIT] = "wait",
};

static char rows[ATTACH_CASES][512];

static void read_rows(void)
{
	char line[sizeof(rows[0])];
	FILE *page = fopen(OWNERSHIP_PAGE, "re");

	ck_assert_ptr_nonnull(page);
	do
		ck_assert_ptr_nonnull(fgets(line, sizeof(line), page));
	while (strncmp(line, "|---", 4) != 0);
	for (size_t i = 0; i < ATTACH_CASES; i++)
		ck_assert_ptr_nonnull(fgets(rows[i], sizeof(rows[i]), page));
	ck_assert_ptr_nonnull(fgets(line, sizeof(line), page));
	ck_assert_str_eq(line, "\n");
	(void)fclose(page);
}

/* Also checks that exactly the verdicts that stop a store come with an error and its text. */
static struct attach_decision decide(const struct example *e, enum attach_intent intent)
{
	const struct attach_store store = {.role = e->role,
					   .uuid = {{1}},
					   .lineage = {.filesystem = {{3}}, .filled_ns = 4},
					   .cluster = {{e->term ? 9 : 0}},
					   .term = e->term,
					   .block_size = e->block_size,
					   .position.n = e->position,
					   .pending = {{e->pending ? 7 : 0}},
					   .claim_from = e->from,
					   .root_seq = e->root};
	const struct attach_bucket bucket = {
		.content = e->content,
		.newest = {.n = 10,
			   .owner = {{e->owner}},
			   .cluster = {{e->cluster}},
			   .term = 5,
			   .lineage.filesystem = {{e->filesystem}},
			   .lineage.filled_ns = e->filled,
			   .session = 6,
			   .epoch = e->epoch,
			   .mark = e->mark},
		.hash = {{7}},
		.diverged = e->diverged,
		.uncovered = e->uncovered,
		.detail = {.code = e->error ? e->error : -EIO, .text = "the detail"}};
	const struct attach_decision decision = attach_decide(&store, &bucket, intent);
	const bool stops = !strstr("create clone follow claim", verdicts[decision.verdict]);
	struct reterr err = {};

	const int r = attach_explain(&store, &bucket, decision, &err);
	ck_assert(stops ? r < 0 && err.code == r && err.text[0] : r == 0);
	return decision;
}

START_TEST(the_manual_has_the_table)
{
	bool seen[ATTACH_CASES] = {};
	char cells[64];

	read_rows();
	for (size_t i = 0; i < ARRAY_SIZE(examples); i++) {
		const struct example *e = &examples[i];
		const enum attach_case found = decide(e, ATTACH_READ).found;
		(void)snprintf(cells, sizeof(cells), "| %s | %s | %s | %s |\n",
			       verdicts[decide(e, ATTACH_READ).verdict],
			       verdicts[decide(e, ATTACH_WRITE).verdict],
			       verdicts[decide(e, ATTACH_TAKE_OVER).verdict],
			       verdicts[decide(e, ATTACH_CLAIM).verdict]);
		ck_assert_msg(strstr(rows[found], e->row) && strstr(rows[found], cells),
			      "example %zu (%s) gives %sby the row %s", i, e->row, cells,
			      rows[found]);
		seen[found] = true;
	}
	for (size_t i = 0; i < ATTACH_CASES; i++)
		ck_assert_msg(seen[i], "no example of %s", rows[i]);
}
END_TEST

START_TEST(a_repair_continues_only_a_state_that_the_store_includes)
{
	struct attach_store store = {.uuid = {{1}}};
	struct manifest newest = {.owner = {{2}}, .point_ns = 100};

	ck_assert(!attach_may_roll_forward(&store, &newest));
	lineage_advance(&store.lineage, &newest.owner, 100);
	for (newest.point_ns = 99; newest.point_ns <= 101; newest.point_ns++) {
		newest.is_claim = false;
		ck_assert_int_eq(attach_may_roll_forward(&store, &newest), newest.point_ns <= 100);
		newest.is_claim = true;
		ck_assert_int_eq(attach_may_roll_forward(&store, &newest), newest.point_ns < 100);
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("attach");
	TCase *tcase = tcase_create("decide");
	tcase_add_test(tcase, the_manual_has_the_table);
	tcase_add_test(tcase, a_repair_continues_only_a_state_that_the_store_includes);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
