/* HOST:PORT addresses. No case needs DNS: each name is invalid or in /etc/hosts. */
#include <check.h>
#include <errno.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/fd.h"
#include "cluster/transport/address.h"

static const struct {
	const char *text;
	const char *host; /* nullptr: it is none */
	const char *again;
} texts[] = {
	{"a:7420", "a", "a:7420"},
	{"127.0.0.1:0", "127.0.0.1", "127.0.0.1:0"},
	{"[::1]:7420", "::1", "[::1]:7420"},
	{"*:7420", "", "*:7420"},
	{":7420", "", "*:7420"},
	{"a", nullptr, nullptr},
	{"", nullptr, nullptr},
	{"a:", nullptr, nullptr},
	{"a:b", nullptr, nullptr},
	{"a:-1", nullptr, nullptr},
	{"a:65536", nullptr, nullptr},
	{"a:000001", nullptr, nullptr},
	{"::1:7420", nullptr, nullptr},
	{"http://a:80", nullptr, nullptr},
	{"a b:80", nullptr, nullptr},
	{"user@a:80", nullptr, nullptr},
};

START_TEST(is_split_and_joined)
{
	struct address address;
	struct reterr err = {};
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
	struct reterr err = {};

	/* No part of a name has more than 63 letters, so no server is asked. */
	memset(text, 'x', 70);
	memcpy(text + 70, ":7420", sizeof(":7420"));
	ck_assert_int_eq(address_listen(text, sockets, &err), -ENOENT);
	ck_assert_msg(strstr(err.text, "cannot resolve 'xxx"), "%s", err.text);
}
END_TEST

START_TEST(all_addresses_get_the_same_port)
{
	int sockets[ADDRESS_SOCKETS_MAX];
	struct reterr err = {};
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

START_TEST(a_name_is_connected)
{
	constexpr int PATIENCE_MS = 120000;
	int sockets[ADDRESS_SOCKETS_MAX], fd;
	struct reterr err = {};
	char text[32];
	uint16_t port;

	ck_assert_int_eq(address_listen("127.0.0.1:0", sockets, &err), 1);
	ck_assert_int_eq(address_port(sockets[0], &port), 0);
	(void)snprintf(text, sizeof(text), "localhost:%u", port);
	ck_assert_int_eq(address_connect(text, PATIENCE_MS, &fd, &err), 0);
	fd_close(&fd);
	fd_close(&sockets[0]);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("address");
	tcase_add_loop_test(tcase, is_split_and_joined, 0, (int)ARRAY_SIZE(texts));
	tcase_add_test(tcase, a_name_that_cannot_be_found);
	tcase_add_test(tcase, all_addresses_get_the_same_port);
	tcase_add_test(tcase, a_name_is_connected);
	Suite *suite = suite_create("cluster/address");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
