/* The comparison of lineages, their bound, and their text. */
#include <check.h>
#include <stdlib.h>

#include "base/model/lineage.h"

#define ID(n) (&(struct uuid){{(uint8_t)(n)}})

static struct lineage first(unsigned writer, uint64_t until_ns)
{
	struct lineage lineage = {};

	lineage_advance(&lineage, ID(writer), until_ns);
	lineage_name(&lineage);
	return lineage;
}

START_TEST(a_successor_includes_only_what_it_was_handed)
{
	static const struct {
		unsigned writer;
		uint64_t until_ns, digest;
		bool related, included;
	} rows[] = {
		{1, 99, 0, true, true},   {1, 100, 0, true, true},  {1, 101, 0, true, false},
		{1, 101, 7, true, true},  {1, 101, 8, true, false}, {1, 0, 0, true, false},
		{2, 5000, 0, true, true}, {3, 1, 0, false, false},
	};
	struct lineage successor = first(1, 100);

	successor.writers[0].digest = 7;
	lineage_advance(&successor, ID(2), LINEAGE_OPEN);
	struct lineage salvaged = successor;
	lineage_disclaim(&salvaged);
	for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
		const struct lineage copy = first(rows[i].writer, rows[i].until_ns);
		ck_assert_int_eq(lineage_includes(&successor, &copy, rows[i].digest),
				 rows[i].included);
		ck_assert_int_eq(lineage_is_related(&salvaged, &copy), rows[i].related);
		ck_assert(!lineage_includes(&salvaged, &copy, rows[i].digest));
	}
}
END_TEST

START_TEST(the_identity_outlasts_forgotten_writers)
{
	const struct lineage origin = first(1, 100);
	struct lineage lineage = origin;

	for (unsigned i = 0; i < 100; i++)
		lineage_advance(&lineage, ID(2 + i % 2), i);
	ck_assert(lineage_includes(&lineage, &origin, 0));
	for (unsigned i = 2; i < 100; i++)
		lineage_advance(&lineage, ID(i), i);
	ck_assert_uint_eq(lineage.count, LINEAGE_WRITERS_MAX);
	ck_assert(lineage_is_related(&lineage, &origin));
	ck_assert(!lineage_includes(&lineage, &origin, 0));
}
END_TEST

START_TEST(each_prefix_of_the_longest_text_is_refused_or_canonical)
{
	char text[LINEAGE_TEXT_SIZE], again[LINEAGE_TEXT_SIZE];
	struct lineage longest = {.filled_ns = UINT64_MAX, .claimed_ns = UINT64_MAX}, parsed = {};

	longest.term = LINEAGE_UNSYNCED;
	for (unsigned i = 0; i <= LINEAGE_BOOKMARKS_MAX; i++)
		lineage_add_bookmark(&longest, UINT64_MAX - i);
	for (unsigned i = 0; i < LINEAGE_WRITERS_MAX; i++) {
		lineage_advance(&longest, ID(i), UINT64_MAX);
		longest.writers[i].digest = UINT64_MAX;
	}
	const struct slice whole = slice_of_text(lineage_format(&longest, text));
	for (struct slice prefix = {whole.data, 0}; prefix.size <= whole.size; prefix.size++)
		if (lineage_parse(prefix, &parsed) != -EBADMSG)
			ck_assert(slice_is_text(prefix, lineage_format(&parsed, again)));
	ck_assert_mem_eq(&parsed, &longest, sizeof(longest));
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("lineage");
	TCase *tcase = tcase_create("lineage");

	tcase_add_test(tcase, a_successor_includes_only_what_it_was_handed);
	tcase_add_test(tcase, the_identity_outlasts_forgotten_writers);
	tcase_add_test(tcase, each_prefix_of_the_longest_text_is_refused_or_canonical);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
