/* The resolver, against a name server that this test replaces: it answers, fails or hangs. */
#include <arpa/inet.h>
#include <check.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "cluster/transport/resolver.h"
#include "tests/lib/wait.h"

static atomic_uint first;     /* the first of the two addresses of every name; 0: no name exists */
static atomic_bool hangs;     /* until it is cleared */
static atomic_uint questions; /* that have reached the name server */

/* Replaces the C library's. */
int getaddrinfo(const char *, const char *, const struct addrinfo *hints, struct addrinfo **ret)
{
	if (hints->ai_flags & AI_NUMERICHOST)
		return EAI_NONAME;
	atomic_fetch_add(&questions, 1);
	while (atomic_load(&hangs))
		poll_pause();
	const unsigned address = atomic_load(&first);
	struct {
		struct addrinfo info;
		struct sockaddr_in name;
	} *list = address ? calloc(2, sizeof(*list)) : nullptr;
	if (!list)
		return EAI_NONAME;
	for (unsigned i = 0; i < 2; i++) {
		list[i].name.sin_family = AF_INET;
		list[i].name.sin_addr.s_addr = htonl(address + i);
		list[i].info.ai_addr = (struct sockaddr *)&list[i].name;
		list[i].info.ai_addrlen = sizeof(list[i].name);
	}
	list[0].info.ai_next = &list[1].info;
	*ret = &list[0].info;
	return 0;
}

void freeaddrinfo(struct addrinfo *list)
{
	free(list);
}

static void begin(void)
{
	atomic_store(&first, 10);
	atomic_store(&hangs, false);
	atomic_store(&questions, 0);
}

/* The address that would be tried first. */
static unsigned find(const char *host)
{
	struct host_addresses found;

	ck_assert_int_eq(resolver_find(host, 120000, &found, nullptr), 0);
	return ntohl(((const struct sockaddr_in *)&found.at[0].name)->sin_addr.s_addr);
}

/* Returns once a lookup of HOST has begun and ended: there is only one at a time. */
static void await_refresh(const char *host, unsigned expected)
{
	for (const unsigned asked = atomic_load(&questions); atomic_load(&questions) < asked + 2;
	     poll_pause())
		ck_assert_uint_eq(find(host), expected);
}

START_TEST(a_known_name_never_waits_and_follows_a_change)
{
	ck_assert_uint_eq(find("hangs"), 10);
	atomic_store(&hangs, true);
	for (; atomic_load(&questions) < 2; poll_pause())
		ck_assert_uint_eq(find("hangs"), 10);
	ck_assert_uint_eq(find("hangs"), 10);
	atomic_store(&first, 20);
	atomic_store(&hangs, false);
	while (find("hangs") != 20)
		poll_pause();
}
END_TEST

START_TEST(a_failed_lookup_keeps_the_answer)
{
	struct host_addresses found;
	struct reterr err = {};

	ck_assert_uint_eq(find("fails"), 10);
	atomic_store(&first, 0);
	await_refresh("fails", 10);
	ck_assert_int_eq(resolver_find("unknown", 120000, &found, &err), -ENOENT);
	ck_assert_str_ne(err.text, "");
	atomic_store(&first, 30);
	ck_assert_uint_eq(find("unknown"), 30);
}
END_TEST

START_TEST(the_address_that_worked_stays_first)
{
	struct host_addresses found;

	ck_assert_int_eq(resolver_find("two", 120000, &found, nullptr), 0);
	resolver_prefer("two", &found.at[1]);
	await_refresh("two", 11);
}
END_TEST

START_TEST(more_names_than_slots)
{
	char host[32];

	for (unsigned i = 1; i < 100; i++) {
		(void)snprintf(host, sizeof(host), "host%u", i);
		atomic_store(&first, i);
		ck_assert_uint_eq(find(host), i);
	}
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("resolver");
	tcase_add_checked_fixture(tcase, begin, nullptr);
	tcase_add_test(tcase, a_known_name_never_waits_and_follows_a_change);
	tcase_add_test(tcase, a_failed_lookup_keeps_the_answer);
	tcase_add_test(tcase, the_address_that_worked_stays_first);
	tcase_add_test(tcase, more_names_than_slots);
	Suite *suite = suite_create("cluster/resolver");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
