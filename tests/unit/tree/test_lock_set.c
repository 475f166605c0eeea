/* The locks of one file, against a model that keeps the mode of each byte. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "tests/lib/tree_fixture.h"
#include "tree/update/lock_set.h"

/* The last byte of the model stands for all up to LOCK_END. */
constexpr int OWNERS = 3;
constexpr int BYTES = 12;
constexpr int STEPS = 20000;

static enum lock_mode model[OWNERS][LOCK_KINDS][BYTES];
static unsigned seed;

static unsigned draw(unsigned count)
{
	return (unsigned)rand_r(&seed) % count;
}

static unsigned last_of(const struct file_lock *lock)
{
	return lock->last == LOCK_END ? BYTES - 1 : (unsigned)lock->last;
}

static struct file_lock draw_lock(void)
{
	const unsigned first = draw(BYTES), last = first + draw(BYTES - first);

	return (struct file_lock){.owner = draw(OWNERS),
				  .first = first,
				  .last = last == BYTES - 1 ? LOCK_END : last,
				  .kind = draw(4) ? LOCK_KIND_RANGE : LOCK_KIND_FLOCK,
				  .mode = (enum lock_mode)draw(3)};
}

static bool model_conflicts(const struct file_lock *wanted)
{
	for (unsigned owner = 0; owner < OWNERS; owner++)
		for (uint64_t at = wanted->first; at <= last_of(wanted); at++) {
			const enum lock_mode held = model[owner][wanted->kind][at];
			if (owner != wanted->owner && held && wanted->mode &&
			    (held == LOCK_MODE_EXCLUSIVE || wanted->mode == LOCK_MODE_EXCLUSIVE))
				return true;
		}
	return false;
}

static bool model_apply(const struct file_lock *wanted)
{
	enum lock_mode *bytes = model[wanted->owner][wanted->kind];
	bool changes = false;

	for (uint64_t at = wanted->first; at <= last_of(wanted); at++) {
		changes |= bytes[at] != wanted->mode;
		bytes[at] = wanted->mode;
	}
	return changes;
}

/* Each lock must be one whole run of the model, and there must be no other run. */
static bool equals_model(const struct lock_set *set)
{
	enum lock_mode seen[OWNERS][LOCK_KINDS][BYTES] = {};

	for (const struct file_lock *lock = set->locks; lock < set->locks + set->count; lock++) {
		const enum lock_mode *bytes = model[lock->owner][lock->kind];
		if (lock->first > lock->last || lock->mode == LOCK_MODE_NONE ||
		    (lock->first > 0 && bytes[lock->first - 1] == lock->mode) ||
		    (lock->last != LOCK_END && bytes[lock->last + 1] == lock->mode))
			return false;
		for (uint64_t at = lock->first; at <= last_of(lock); at++) {
			if (seen[lock->owner][lock->kind][at])
				return false;
			seen[lock->owner][lock->kind][at] = lock->mode;
		}
	}
	return memcmp(seen, model, sizeof(model)) == 0;
}

/* The summary, as another member decodes it, excludes a stranger exactly where the set does. */
static void check_summary(const struct lock_set *set)
{
	CLEANUP(lock_set_done) struct lock_set summary = {}, decoded = {};
	CLEANUP(buf_done) struct buf bytes = {.max = 1 << 16};
	struct file_lock stranger = draw_lock();

	stranger.owner = OWNERS;
	OK(lock_set_summarize(set, UINT64_MAX, &summary));
	OK(lock_set_encode(&summary, &bytes));
	OK(lock_set_decode(buf_slice(&bytes), &decoded));
	ck_assert((lock_set_conflict(&decoded, &stranger) != nullptr) ==
		  model_conflicts(&stranger));
}

START_TEST(random_locks_match_the_model)
{
	CLEANUP(lock_set_done) struct lock_set set = {};

	seed = (unsigned)_i;
	memset(model, 0, sizeof(model));
	for (unsigned step = 0; step < STEPS; step++) {
		const struct file_lock wanted = draw_lock();
		const bool conflicts = model_conflicts(&wanted);
		bool is_right = (lock_set_conflict(&set, &wanted) != nullptr) == conflicts;
		if (draw(20) == 0) {
			(void)lock_set_drop_owner(&set, wanted.owner);
			memset(model[wanted.owner], 0, sizeof(model[0]));
		} else if (!conflicts) {
			is_right &= lock_set_reserve(&set) == 0 &&
				    lock_set_apply(&set, &wanted) == model_apply(&wanted);
		}
		if (!is_right || !equals_model(&set))
			ck_abort_msg("seed %d, step %u", _i, step);
		if (step % 8 == 0)
			check_summary(&set);
	}
}
END_TEST

START_TEST(readers_of_one_range_count_as_the_oldest)
{
	CLEANUP(lock_set_done) struct lock_set set = {}, summary = {};

	for (uint32_t i = 1; i <= 500; i++)
		OK(lock_set_append(&set, &(struct file_lock){.owner = i,
							     .last = 9,
							     .handle = i,
							     .pid = i,
							     .mode = LOCK_MODE_SHARED}));
	ck_assert(lock_set_drop_handle(&set, 1));
	ck_assert(!lock_set_drop_handle(&set, 1));
	OK(lock_set_summarize(&set, 7, &summary));
	ck_assert_uint_eq(summary.count, 1);
	ck_assert_uint_eq(summary.locks[0].owner, 7);
	ck_assert_uint_eq(summary.locks[0].pid, 2);
}
END_TEST

START_TEST(malformed_bytes_are_refused)
{
	static const struct {
		size_t at;
		uint8_t value;
	} faults[] = {{8, 6}, {23, 0x80}, {28, LOCK_KINDS}, {29, 0}, {29, 3}};
	struct file_lock lock = {.first = 1, .last = 5, .mode = LOCK_MODE_SHARED};
	CLEANUP(buf_done) struct buf bytes = {.max = LOCK_ENCODED_SIZE};
	CLEANUP(lock_set_done) struct lock_set set = {};

	OK(lock_set_encode(&(struct lock_set){.locks = &lock, .count = 1}, &bytes));
	for (size_t size = 1; size < bytes.size; size++)
		ck_assert_int_eq(lock_set_decode((struct slice){bytes.data, size}, &set), -EBADMSG);
	for (size_t i = 0; i < ARRAY_SIZE(faults); i++) {
		const uint8_t before = bytes.data[faults[i].at];
		bytes.data[faults[i].at] = faults[i].value;
		ck_assert_int_eq(lock_set_decode(buf_slice(&bytes), &set), -EBADMSG);
		bytes.data[faults[i].at] = before;
	}
	OK(lock_set_decode(buf_slice(&bytes), &set));
	ck_assert_uint_eq(set.count, 1);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("lock_set");
	tcase_set_timeout(tcase, 60);
	tcase_add_loop_test(tcase, random_locks_match_the_model, 0, 4);
	tcase_add_test(tcase, readers_of_one_range_count_as_the_oldest);
	tcase_add_test(tcase, malformed_bytes_are_refused);
	Suite *suite = suite_create("tree/lock_set");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
