/* The pure parts of the verifier: the walk over a listing, and the rules for a replacement. */
#include <check.h>
#include <stdlib.h>

#include "cloud/verify/verify.h"

constexpr int BLOCK = 100;

static struct segment_ranges lost;
static struct verify_walk walk;

static void setup(void)
{
	walk = (struct verify_walk){.segment = {{1}}, .block_size = BLOCK, .lost = &lost};
	ck_assert_int_eq(segment_ranges_add(&lost, &(struct segment_range){walk.segment, 500, 650}),
			 0);
}

static void teardown(void)
{
	segment_ranges_done(&lost);
}

/* TO is 0 for a block. */
static struct block_key key_of(uint64_t position, uint64_t from, uint64_t to)
{
	return (struct block_key){to ? BLOCK_KEY_DELTA : BLOCK_KEY_BLOCK, walk.segment, position,
				  from, to};
}

static const struct {
	uint64_t covered, position, from, to, size, next;
	bool sized; /* in a segment of 750 bytes */
} listings[] = {
	{0, 0, 0, 0, 100, 100, true},      {0, 100, 0, 0, 100, 0, true}, /* after a gap */
	{0, 0, 0, 0, 0, 0, false},                                       /* empty */
	{0, 0, 0, 0, 101, 0, false},                                     /* too long */
	{0, 0, 0, 0, 40, 40, false},                                     /* too short */
	{50, 50, 0, 0, 100, 50, false},                                  /* misplaced */
	{100, 0, 0, 40, 40, 100, true},                                  /* superseded */
	{120, 100, 10, 40, 30, 140, true},                               /* overlapping */
	{100, 100, 0, 40, 39, 100, false},                               /* a truncated delta */
	{400, 400, 0, 0, 100, 650, true},                                /* before lost bytes */
	{500, 600, 0, 0, 100, 700, true},                                /* after them */
	{700, 700, 0, 0, 50, 750, true},                                 /* the last block */
};

START_TEST(only_a_valid_object_with_the_next_byte_extends_a_walk)
{
	const uint64_t from = listings[_i].position + listings[_i].from;
	const struct block_object object = {
		.key = key_of(listings[_i].position, listings[_i].from, listings[_i].to),
		.size = listings[_i].size,
		.from = from,
		.to = from + listings[_i].size};

	verify_pass(&walk, listings[_i].covered);
	ck_assert(verify_size(&walk, &object, 750) == listings[_i].sized);
	ck_assert(verify_extend(&walk, &object) == (listings[_i].next > listings[_i].covered));
	ck_assert_uint_eq(verify_next(&walk), listings[_i].next);
}
END_TEST

static const struct {
	uint64_t covered, full, gap_end, from, to;
	enum block_key_kind kind;
} gaps[] = {
	{130, 300, 140, 100, 200, BLOCK_KEY_BLOCK}, {200, 250, 250, 200, 250, BLOCK_KEY_BLOCK},
	{130, 100, 140, 130, 140, BLOCK_KEY_DELTA}, {130, 100, 340, 130, 200, BLOCK_KEY_DELTA},
	{500, 700, 700, 600, 700, BLOCK_KEY_BLOCK}, {500, 500, 680, 650, 680, BLOCK_KEY_DELTA},
};

START_TEST(a_gap_is_filled_with_the_objects_that_it_had)
{
	struct segment_range range;

	verify_pass(&walk, gaps[_i].covered);
	const struct block_key key = verify_next_key(&walk, gaps[_i].full, gaps[_i].gap_end);
	ck_assert_int_eq(key.kind, gaps[_i].kind);
	ck_assert(verify_range(&walk, gaps[_i].full, &key, &range));
	ck_assert(range.from == gaps[_i].from && range.to == gaps[_i].to);
}
END_TEST

START_TEST(impossible_lost_and_unconfirmed_keys_hold_nothing)
{
	const struct block_key keys[] = {key_of(50, 0, 0), key_of(0, 0, 101), key_of(500, 0, 0),
					 key_of(700, 0, 0)};
	struct segment_range range;

	for (size_t i = 0; i < ARRAY_SIZE(keys); i++)
		ck_assert(!verify_range(&walk, 700, &keys[i], &range));
}
END_TEST

START_TEST(no_rule_risks_the_only_good_copy)
{
	const enum verify_authority authority = (enum verify_authority)_i;
	const bool owner = authority != VERIFY_NON_OWNER;

	for (enum verify_fault fault = FAULT_NONE; fault < VERIFY_FAULTS; fault++)
		for (enum verify_copy copy = COPY_LOCAL; copy < VERIFY_COPIES; copy++) {
			const enum verify_rule rule = verify_rule(authority, fault, copy);
			if (fault == FAULT_NONE || fault == FAULT_UNCOMPARED ||
			    (!owner && (fault != FAULT_CORRUPT || copy == COPY_FETCHED)))
				ck_assert_int_eq(rule, RULE_KEEP);
			else if (fault == FAULT_DIFFERS)
				ck_assert_int_eq(rule, copy == COPY_LOCAL ? RULE_IF_CONFIRMED
									  : RULE_KEEP);
			else if (copy == COPY_LOCAL)
				ck_assert_int_eq(rule, owner ? RULE_UNLESS_CONTRADICTED
							     : RULE_IF_CONFIRMED);
			else
				ck_assert(rule != RULE_REPLACE || fault == FAULT_CORRUPT);
		}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("verify");
	TCase *tcase = tcase_create("verify");

	tcase_set_timeout(tcase, 60);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_loop_test(tcase, only_a_valid_object_with_the_next_byte_extends_a_walk, 0,
			    (int)ARRAY_SIZE(listings));
	tcase_add_loop_test(tcase, a_gap_is_filled_with_the_objects_that_it_had, 0,
			    (int)ARRAY_SIZE(gaps));
	tcase_add_test(tcase, impossible_lost_and_unconfirmed_keys_hold_nothing);
	tcase_add_loop_test(tcase, no_rule_risks_the_only_good_copy, VERIFY_UPLOADER,
			    VERIFY_NON_OWNER + 1);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	const int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
