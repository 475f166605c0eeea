/* The ledger against a model of a remote that changes during the census, and the upload rate. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "cloud/usage/ledger.h"
#include "cloud/usage/traffic.h"

constexpr int SEGMENTS = 4;
constexpr int BLOCKS = 6;
constexpr int OBJECTS = SEGMENTS * BLOCKS;
constexpr int PAGE = 5;

struct model {
	struct ledger ledger;
	unsigned random;
	bool exists[OBJECTS], gone[SEGMENTS];
	bool putting[OBJECTS]; /* it exists, but the reply is still to come */
	bool page[OBJECTS];    /* EXISTS, when the census fetched its current page */
	unsigned listed;
	char key[BLOCK_KEY_MAX + 1];
};

static unsigned chance(struct model *m, unsigned n)
{
	return (unsigned)rand_r(&m->random) / 16 % n;
}

static const char *key_of(struct model *m, unsigned i)
{
	return block_key_of_block(&(struct uuid){{1, (uint8_t)(i / BLOCKS)}}, i % BLOCKS, m->key);
}

static uint64_t size_of(unsigned i)
{
	return UINT64_C(1) << i;
}

static void list_one(struct model *m)
{
	if (m->listed % PAGE == 0)
		memcpy(m->page, m->exists, sizeof(m->page));
	if (m->page[m->listed])
		ledger_count(&m->ledger, key_of(m, m->listed), size_of(m->listed));
	if (++m->listed == OBJECTS)
		ledger_counted(&m->ledger);
}

/* Passes a counted ledger through its bytes, as a clean restart does. */
static void restart(struct model *m)
{
	CLEANUP(buf_done) struct buf bytes = {.max = LEDGER_PRINTED_MAX};

	if (ledger_print(&m->ledger, &bytes) == -EAGAIN)
		return;
	const struct slice torn = {bytes.data, bytes.size - 1};
	ck_assert_int_eq(ledger_parse(&m->ledger, torn), -ENODATA);
	ck_assert_int_eq(ledger_parse(&m->ledger, buf_slice(&bytes)), 0);
}

/* If the reply is lost, a HEAD or a second put finds the object. */
static void finish_put(struct model *m, unsigned i)
{
	const unsigned how = chance(m, 3);

	if (chance(m, 2)) /* a HEAD may overtake the reply */
		ledger_found(&m->ledger, key_of(m, i), size_of(i));
	ledger_after_put(&m->ledger, key_of(m, i), size_of(i), how == 0 ? 0 : -ETIMEDOUT);
	m->putting[i] = false;
	if (!memchr(m->putting, 1, OBJECTS)) /* a clean stop awaits every reply */
		restart(m);
	if (how == 1)
		ledger_after_put(&m->ledger, key_of(m, i), size_of(i), -EEXIST);
	if (how == 2)
		ledger_found(&m->ledger, key_of(m, i), size_of(i));
}

static void change(struct model *m, unsigned i)
{
	const char *key = key_of(m, i);

	if (m->putting[i]) {
		finish_put(m, i);
	} else if (!m->exists[i]) {
		ledger_before_put(&m->ledger, key);
		m->exists[i] = m->putting[i] = true;
	} else if (chance(m, 3) == 0) {
		ledger_before_put(&m->ledger, key);
		ledger_after_put(&m->ledger, key, size_of(i), -EEXIST);
		ledger_after_delete(&m->ledger, key, size_of(i), -EACCES);
	} else {
		if (chance(m, 2))
			ledger_after_delete(&m->ledger, key, size_of(i), -ETIMEDOUT);
		ledger_after_delete(&m->ledger, key, size_of(i), 0);
		m->exists[i] = false;
	}
}

START_TEST(each_object_counts_once_whatever_races_with_the_census)
{
	for (unsigned seed = 0; seed < 500; seed++) {
		struct model m = {.random = seed};
		uint64_t sums[2] = {};

		for (unsigned i = 0; i < OBJECTS; i++)
			m.exists[i] = chance(&m, 2);
		ledger_open(&m.ledger, 0, 1);
		for (unsigned step = 0; step < 4 * OBJECTS; step++) {
			const unsigned i = chance(&m, OBJECTS), segment = i / BLOCKS;
			if (step % 3 == 0 && m.listed < OBJECTS)
				list_one(&m);
			if (m.exists[i] || !m.gone[segment])
				change(&m, i);
			if (chance(&m, 50) > 0 || memchr(&m.putting[i - i % BLOCKS], 1, BLOCKS))
				continue;
			m.gone[segment] = !m.gone[segment];
			ledger_set_gone(&m.ledger, &(struct uuid){{1, (uint8_t)segment}},
					m.gone[segment]);
		}
		for (unsigned i = 0; i < OBJECTS; i++) {
			if (m.putting[i])
				finish_put(&m, i);
			sums[m.gone[i / BLOCKS]] += m.exists[i] ? size_of(i) : 0;
		}
		ck_assert_int_eq(m.ledger.state, LEDGER_COUNTED);
		ck_assert_msg(m.ledger.live == sums[0] && m.ledger.history == sums[1], "seed %u",
			      seed);
		ck_assert_uint_eq(m.ledger.notes.count, 0);
		ledger_close(&m.ledger);
	}
}
END_TEST

START_TEST(manifests_before_a_full_one_are_history_but_claims_stay)
{
	struct ledger ledger = {};
	char key[BLOCK_KEY_MAX + 1];

	ledger_open(&ledger, 0, 1);
	ledger_count(&ledger, block_key_of_manifest(1, key), 1);
	ledger_before_put(&ledger, block_key_of_manifest(3, key));
	ledger_after_put(&ledger, key, 100, 0);
	ledger_set_full(&ledger, 3);
	ledger_count(&ledger, block_key_of_manifest(2, key), 10);
	ledger_count(&ledger, block_key_of_manifest(3, key), 100);
	ledger_counted(&ledger);
	ck_assert_uint_eq(ledger.live, 100);
	ck_assert_uint_eq(ledger.history, 11);
	ledger_after_delete(&ledger, block_key_of_manifest(2, key), 10, 0);
	ledger_keep_claim(&ledger, 1, 1);
	ledger_keep_claim(&ledger, 1, 1);
	ck_assert_uint_eq(ledger.live, 101);
	ck_assert_uint_eq(ledger.history, 0);
	ledger_close(&ledger);
}
END_TEST

START_TEST(traffic_counts_for_a_day)
{
	constexpr int DAY_S = 86400;
	const struct traffic_sum one = {{[TRAFFIC_PUTS] = 1}};
	struct traffic traffic = {};
	uint64_t now_s = 1800000000;

	for (uint64_t hours = 1; hours <= 60; hours++) {
		traffic_add(&traffic, now_s += 3600, &one);
		ck_assert_uint_eq(traffic_of_day(&traffic, now_s).of[TRAFFIC_PUTS],
				  hours < 24 ? hours : 24);
	}
	ck_assert_uint_eq(traffic_of_day(&traffic, now_s + DAY_S / 2).of[TRAFFIC_PUTS], 12);
	ck_assert_uint_eq(traffic_of_day(&traffic, now_s + DAY_S).of[TRAFFIC_PUTS], 0);
	ck_assert_uint_eq(traffic_of_day(&traffic, now_s - DAY_S).of[TRAFFIC_PUTS], 0);
}
END_TEST

START_TEST(archived_segments_need_no_account)
{
	const struct uuid live = {{1, [6] = 0x70}}, old = {{2, [6] = 0x70}},
			  recent = {{3, [6] = 0x70}};
	char key[BLOCK_KEY_MAX + 1];
	struct ledger ledger = {};

	ledger_open(&ledger, 0, 0);
	ledger_set_gone(&ledger, &live, false);
	ledger_set_archived(&ledger, &old);
	ledger_count(&ledger, block_key_of_block(&live, 0, key), 1);
	ledger_count(&ledger, block_key_of_block(&old, 0, key), 10);
	ledger_count(&ledger, block_key_of_block(&recent, 0, key), 100);
	ledger_counted(&ledger);
	ledger_set_gone(&ledger, &recent, true);
	ledger_set_archived(&ledger, &recent);
	ck_assert_uint_eq(ledger.accounts.count, 1);
	ck_assert_uint_eq(ledger.history, 110);
	ledger_after_delete(&ledger, key, 100, 0);
	ck_assert_uint_eq(ledger.history, 10);
	ck_assert_uint_eq(ledger.live, 1);
	ledger_close(&ledger);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("ledger");
	TCase *tcase = tcase_create("all");
	tcase_set_timeout(tcase, 60);
	tcase_add_test(tcase, each_object_counts_once_whatever_races_with_the_census);
	tcase_add_test(tcase, manifests_before_a_full_one_are_history_but_claims_stay);
	tcase_add_test(tcase, archived_segments_need_no_account);
	tcase_add_test(tcase, traffic_counts_for_a_day);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
