/* HOST:PORT addresses. No case needs DNS: each name is invalid or in /etc/hosts. */
#include <check.h>
#include <errno.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/fd.h"
#include "cluster/transport/address.h"
#include "cluster/transport/address_cache.h"

static const struct {
	const char *text;
	const char *host; /* NULL: it is none */
	const char *again;
} texts[] = {
	{"a:7420", "a", "a:7420"},
	{"127.0.0.1:0", "127.0.0.1", "127.0.0.1:0"},
	{"[::1]:7420", "::1", "[::1]:7420"},
	{"*:7420", "", "*:7420"},
	{":7420", "", "*:7420"},
	{"a", NULL, NULL},
	{"", NULL, NULL},
	{"a:", NULL, NULL},
	{"a:b", NULL, NULL},
	{"a:-1", NULL, NULL},
	{"a:65536", NULL, NULL},
	{"a:000001", NULL, NULL},
	{"::1:7420", NULL, NULL},
	{"http://a:80", NULL, NULL},
	{"a b:80", NULL, NULL},
	{"user@a:80", NULL, NULL},
};

START_TEST(is_split_and_joined)
{
	struct address address;
	struct reterr err = {0};
	char again[MEMBER_ADDRESS_MAX + 1];

	int r = address_split(texts[_i].text, &address, &err);
	ck_assert_msg(r == (texts[_i].host ? 0 : -EINVAL), "'%s': %d", texts[_i].text, r);
	if (r < 0) {
		ck_assert_str_ne(err.text, "");
		return;
	}
	ck_assert_str_eq(address.host, texts[_i].host);
	ck_assert_int_eq(address_join(&address, again, &err), 0);
	ck_assert_str_eq(again, texts[_i].again);
}
END_TEST

START_TEST(a_name_that_cannot_be_found)
{
	char text[MEMBER_ADDRESS_MAX + 1];
	int sockets[ADDRESS_SOCKETS_MAX];
	struct reterr err = {0};

	/* No part of a name has more than 63 letters, so no server is asked. */
	memset(text, 'x', 70);
	memcpy(text + 70, ":7420", sizeof(":7420"));
	ck_assert_int_eq(address_listen(text, sockets, &err), -ENOENT);
	ck_assert_msg(strstr(err.text, "cannot find 'xxx"), "%s", err.text);
}
END_TEST

START_TEST(all_addresses_get_the_same_port)
{
	int sockets[ADDRESS_SOCKETS_MAX];
	struct reterr err = {0};
	uint16_t first, other;

	int count = address_listen("*:0", sockets, &err);
	ck_assert_msg(count > 0, "%s", err.text);
	ck_assert_int_eq(address_port(sockets[0], &first), 0);
	ck_assert_uint_ne(first, 0);
	for (int i = 0; i < count; i++) {
		ck_assert_int_eq(address_port(sockets[i], &other), 0);
		ck_assert_uint_eq(first, other);
		fd_close(&sockets[i]);
	}
}
END_TEST

/* The port that LISTENER has got, as text of localhost. */
static void listen_somewhere(int *listener, char text[static 32])
{
	int sockets[ADDRESS_SOCKETS_MAX];
	struct reterr err = {0};
	uint16_t port;

	ck_assert_int_eq(address_listen("127.0.0.1:0", sockets, &err), 1);
	*listener = sockets[0];
	ck_assert_int_eq(address_port(*listener, &port), 0);
	(void)snprintf(text, 32, "localhost:%u", port);
}

static int port_of_peer(int fd)
{
	struct sockaddr_in name;
	socklen_t size = sizeof(name);
	ck_assert_int_eq(getpeername(fd, (struct sockaddr *)&name, &size), 0);
	return ntohs(name.sin_port);
}

/* What was reached last is tried before the name is looked up, and after it. */
START_TEST(a_name_is_remembered)
{
	enum { PATIENCE_MS = 120000 };
	char one[32], two[32];
	int listener_one, listener_two, fd;
	struct sockaddr_storage name;
	struct reterr err = {0};
	socklen_t size;

	listen_somewhere(&listener_one, one);
	listen_somewhere(&listener_two, two);
	ck_assert(!address_cache_find(one, &name, &size));
	ck_assert_int_eq(address_connect(one, PATIENCE_MS, &fd, &err), 0);
	ck_assert_int_eq(port_of_peer(fd), atoi(one + 10));
	fd_close(&fd);

	ck_assert(address_cache_find(one, &name, &size));
	address_cache_set(two, (const struct sockaddr *)&name, size);
	ck_assert_int_eq(address_connect(two, PATIENCE_MS, &fd, &err), 0);
	ck_assert_int_eq(port_of_peer(fd), atoi(one + 10));
	fd_close(&fd);
	fd_close(&listener_one);
	ck_assert_int_eq(address_connect(two, PATIENCE_MS, &fd, &err), 0);
	ck_assert_int_eq(port_of_peer(fd), atoi(two + 10));
	fd_close(&fd);

	address_cache_forget(two);
	ck_assert(!address_cache_find(two, &name, &size));
	fd_close(&listener_two);
}
END_TEST

START_TEST(more_names_than_places)
{
	const struct sockaddr_in name = {.sin_family = AF_INET};
	struct sockaddr_storage found;
	char text[32];
	socklen_t size;

	for (int i = 0; i < 1000; i++) {
		(void)snprintf(text, sizeof(text), "a:%d", i);
		address_cache_set(text, (const struct sockaddr *)&name, sizeof(name));
		ck_assert(address_cache_find(text, &found, &size));
	}
	ck_assert(!address_cache_find("a:0", &found, &size));
	ck_assert(!address_cache_find("", &found, &size));
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("address");
	tcase_add_loop_test(tcase, is_split_and_joined, 0, (int)ARRAY_SIZE(texts));
	tcase_add_test(tcase, a_name_that_cannot_be_found);
	tcase_add_test(tcase, all_addresses_get_the_same_port);
	tcase_add_test(tcase, a_name_is_remembered);
	tcase_add_test(tcase, more_names_than_places);
	Suite *suite = suite_create("cluster/address");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
