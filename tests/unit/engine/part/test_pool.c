/* The pool of write buffers when memory runs out. */
#include <check.h>
#include <errno.h>

#include "base/attr.h"
#include "engine/part/pool.h"
#include "tests/lib/fault_alloc.h"

START_TEST(a_failed_allocation_does_not_count_against_the_limit)
{
	uint8_t *chunks[POOL_CHUNKS_MAX], *extra;
	struct pool *pool;

	ck_assert_int_eq(pool_new(&pool), 0);
	/* With these, the pool's mapping is used up. */
	for (size_t i = 0; i < POOL_DETACHED_MAX; i++) {
		ck_assert_int_eq(pool_take(pool, &extra), 0);
		pool_detach(pool);
	}
	for (size_t i = 0; i < ARRAY_SIZE(chunks); i++)
		ck_assert_int_eq(pool_take(pool, &chunks[i]), 0);
	ck_assert_int_eq(pool_take(pool, &extra), -EAGAIN);

	fault_alloc_fail(1);
	int r = pool_take_reserve(pool, &extra);
	ck_assert(fault_alloc_stop());
	ck_assert_int_eq(r, -ENOMEM);

	for (size_t i = 0; i < ARRAY_SIZE(chunks); i++)
		pool_give(pool, chunks[i]);
	ck_assert_uint_eq(pool_bytes(pool), 0);
	pool_free(pool);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("pool");
	TCase *tests = tcase_create("all");
	tcase_add_test(tests, a_failed_allocation_does_not_count_against_the_limit);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
