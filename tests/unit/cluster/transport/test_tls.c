/* Links over TLS on loopback: authentication and framing. */
#include <errno.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "base/fd.h"
#include "cluster/transport/address.h"
#include "cluster/transport/identity.h"
#include "tests/lib/temp_dir.h"
#include "tests/lib/wait.h"
#include "tests/unit/cluster/members.h"

constexpr int PATIENCE_MS = 120000; /* reached only by a hang */

static char top[TEMP_DIR_SIZE];
static struct members members;
static struct identity one, two;
static struct listener *listener; /* of the member one */
static char address[32];

static void begin(void)
{
	struct reterr err = {};

	temp_dir_make(top);
	members_begin(&members, top);
	members_add(&members, "one", 1, CA_FOREVER, &one);
	members_add(&members, "two", 2, CA_FOREVER, &two);
	int r = listener_open(&one, &listener, &err);
	ck_assert_msg(r == 0, "%s", err.text);
	(void)members_address(listener, address);
}

static void end(void)
{
	listener_free(listener);
	members_end(&members);
	temp_dir_remove(top);
}

static void free_link(struct link *link)
{
	if (link)
		link->ops->free(link);
}

/* ---- A thread that accepts one link ----------------------------------------------------------- */

struct answer {
	pthread_t thread;
	struct link *link;
	int result;
};

static void *accept_one(void *arg)
{
	struct answer *answer = arg;
	answer->result = listener_accept(listener, &answer->link, nullptr);
	return nullptr;
}

static void answer_begin(struct answer *answer)
{
	*answer = (struct answer){};
	ck_assert_int_eq(pthread_create(&answer->thread, nullptr, accept_one, answer), 0);
}

static struct link *answer_end(struct answer *answer)
{
	ck_assert_int_eq(pthread_join(answer->thread, nullptr), 0);
	ck_assert_int_eq(answer->result, 0);
	return answer->link;
}

/* Both ends of a link from two to one. */
static void connect_two(struct link **ret_dialled, struct link **ret_accepted)
{
	struct reterr err = {};
	struct answer answer;

	answer_begin(&answer);
	int r = link_dial(&two, address, 1, PATIENCE_MS, ret_dialled, &err);
	ck_assert_msg(r == 0, "%s", err.text);
	*ret_accepted = answer_end(&answer);
}

static int send_bytes(struct link *link, uint8_t type, const void *data, size_t size)
{
	CLEANUP(buf_done) struct buf copy = {.max = LINK_FRAME_MAX};
	ck_assert_int_eq(buf_append(&copy, data, size), 0);
	const struct iovec iov = {.iov_base = copy.data, .iov_len = size};
	return link->ops->send(link, type, &iov, 1, nullptr);
}

static void expect(struct link *link, uint8_t type, const void *data, size_t size)
{
	CLEANUP(buf_done) struct buf got = {.max = LINK_FRAME_MAX};
	struct reterr err = {};
	uint8_t got_type;

	int r = link->ops->receive(link, PATIENCE_MS, &got_type, &got, &err);
	ck_assert_msg(r == 0, "%s", err.text);
	ck_assert_uint_eq(got_type, type);
	ck_assert_uint_eq(got.size, size);
	if (size > 0)
		ck_assert_mem_eq(got.data, data, size);
}

/* ---- Authentication -------------------------------------------------------------------------- */

START_TEST(members_authenticate_each_other)
{
	struct link *a, *b;

	connect_two(&a, &b);
	ck_assert_uint_eq(a->peer, 1);
	ck_assert_uint_eq(b->peer, 2);
	ck_assert_int_eq(send_bytes(a, 7, "hello", 5), 0);
	expect(b, 7, "hello", 5);
	ck_assert_int_eq(send_bytes(b, 8, "", 0), 0);
	expect(a, 8, "", 0);
	free_link(a);

	CLEANUP(buf_done) struct buf got = {.max = 1};
	uint8_t type;
	ck_assert_int_eq(b->ops->receive(b, PATIENCE_MS, &type, &got, nullptr), -EPIPE);
	free_link(b);
}
END_TEST

/* Dials as IDENTITY. The listener must still accept a real member afterwards. */
static int dial_refused(const struct identity *identity, uint32_t node, struct reterr *err)
{
	CLEANUP(buf_done) struct buf got = {.max = 1};
	struct answer answer;
	struct link *link, *good;
	uint8_t type;

	answer_begin(&answer);
	int r = link_dial(identity, address, node, PATIENCE_MS, &link, err);
	if (r == 0) { /* a TLS 1.3 client learns of the rejection later */
		r = link->ops->receive(link, PATIENCE_MS, &type, &got, err);
		free_link(link);
	}
	ck_assert_int_eq(link_dial(&two, address, 1, PATIENCE_MS, &good, nullptr), 0);
	free_link(good);
	free_link(answer_end(&answer));
	return r;
}

START_TEST(another_authority_is_refused)
{
	struct reterr err = {};
	struct members others;
	struct identity stranger;

	members_begin(&others, top);
	members_add(&others, "stranger", 2, CA_FOREVER, &stranger);
	ck_assert_int_eq(dial_refused(&stranger, 1, &err), -EACCES);
	ck_assert_msg(strstr(err.text, "no certificate of this cluster"), "%s", err.text);
	members_end(&others);
}
END_TEST

START_TEST(an_expired_certificate_is_refused)
{
	struct reterr err = {};
	struct identity expired;

	members_add(&members, "expired", 3, time(nullptr) - 10, &expired);
	ck_assert_int_eq(dial_refused(&expired, 1, &err), -EPIPE);
	ck_assert_msg(strstr(err.text, "expired"), "%s", err.text);
}
END_TEST

START_TEST(an_unexpected_member_is_refused)
{
	struct reterr err = {};
	struct answer answer;
	struct link *link;

	answer_begin(&answer);
	ck_assert_int_eq(link_dial(&two, address, 3, PATIENCE_MS, &link, &err), -EACCES);
	ck_assert_msg(strstr(err.text, "member 1 answers"), "%s", err.text);
	free_link(answer_end(&answer));
}
END_TEST

START_TEST(an_unauthenticated_peer_is_limited)
{
	static const uint8_t large[16384];
	uint8_t fingerprint[CA_FINGERPRINT_SIZE];
	CLEANUP(buf_done) struct buf got = {.max = LINK_FRAME_MAX};
	struct reterr err = {};
	struct answer answer;
	struct link *a, *b;
	uint8_t type;

	ck_assert_int_eq(ca_fingerprint(members_slice(&members.certificate), fingerprint, &err), 0);
	answer_begin(&answer);
	int r = link_dial_anonymous(address, fingerprint, PATIENCE_MS, &a, &err);
	ck_assert_msg(r == 0, "%s", err.text);
	b = answer_end(&answer);
	ck_assert_uint_eq(a->peer, 1);
	ck_assert_uint_eq(b->peer, 0);
	ck_assert_int_eq(send_bytes(a, 1, "x", 1), 0);
	expect(b, 1, "x", 1);
	ck_assert_int_eq(send_bytes(a, 1, large, sizeof(large)), 0);
	ck_assert_int_eq(b->ops->receive(b, PATIENCE_MS, &type, &got, &err), -EBADMSG);
	free_link(a);
	free_link(b);

	fingerprint[0] ^= 1;
	answer_begin(&answer);
	ck_assert_int_eq(link_dial_anonymous(address, fingerprint, PATIENCE_MS, &a, &err), -EACCES);
	free_link(answer_end(&answer));
}
END_TEST

/* ---- Peers that do not speak TLS ------------------------------------------------------------- */

START_TEST(silence_and_garbage_block_no_other_peer)
{
	constexpr int SILENT = 40; /* more than the pending handshakes */
	struct reterr err = {};
	struct link *a, *b;
	int silent[SILENT], loud;

	for (int i = 0; i < SILENT; i++)
		ck_assert_int_eq(address_connect(address, PATIENCE_MS, &silent[i], &err), 0);
	ck_assert_int_eq(address_connect(address, PATIENCE_MS, &loud, &err), 0);
	ck_assert_int_eq(fd_write(loud, "GET / HTTP/1.1\r\n\r\n", 18), 0);
	connect_two(&a, &b);
	free_link(a);
	free_link(b);
	for (int i = 0; i < SILENT; i++)
		fd_close(&silent[i]);
	fd_close(&loud);
}
END_TEST

static void *say_garbage(void *arg)
{
	int socket = *(const int *)arg, fd;

	while ((fd = accept4(socket, nullptr, nullptr, SOCK_CLOEXEC)) < 0) {
		ck_assert_int_eq(errno, EAGAIN);
		(void)sched_yield();
	}
	ck_assert_int_eq(fd_write(fd, "220 mail.example ESMTP\r\n", 24), 0);
	char byte;
	while (read(fd, &byte, 1) > 0)
		;
	fd_close(&fd);
	return nullptr;
}

START_TEST(another_service_on_the_port_is_named)
{
	int sockets[ADDRESS_SOCKETS_MAX];
	struct reterr err = {};
	struct link *link;
	char other[32];
	pthread_t thread;
	uint16_t port;

	ck_assert_int_eq(address_listen("127.0.0.1:0", sockets, &err), 1);
	ck_assert_int_eq(address_port(sockets[0], &port), 0);
	(void)snprintf(other, sizeof(other), "127.0.0.1:%u", port);
	ck_assert_int_eq(pthread_create(&thread, nullptr, say_garbage, &sockets[0]), 0);
	ck_assert_int_eq(link_dial(&two, other, 1, PATIENCE_MS, &link, &err), -EPROTO);
	ck_assert_msg(strstr(err.text, "not speak TLS"), "%s", err.text);
	ck_assert_int_eq(pthread_join(thread, nullptr), 0);

	/* And if it says nothing at all. */
	ck_assert_int_eq(link_dial(&two, other, 1, 50, &link, &err), -ETIMEDOUT);
	fd_close(&sockets[0]);
	CLEANUP(fd_close) int deaf = hold_port(other, sizeof(other));
	ck_assert_int_ge(deaf, 0);
	ck_assert_int_eq(link_dial(&two, other, 1, PATIENCE_MS, &link, &err), -ECONNREFUSED);
}
END_TEST

START_TEST(a_port_that_is_taken)
{
	struct listener *second;
	struct reterr err = {};
	struct identity identity = one;

	(void)strcpy(identity.listen, address);
	ck_assert_int_eq(listener_open(&identity, &second, &err), -EADDRINUSE);
	ck_assert_msg(strstr(err.text, address), "%s", err.text);
}
END_TEST

/* ---- Traffic ---------------------------------------------------------------------------------- */

/* Enough for a new key on the way. */
constexpr int LARGE = 1 << 20;
constexpr int ROUNDS = 100;

static void fill(uint8_t *data, unsigned round)
{
	for (size_t i = 0; i < LARGE; i++)
		data[i] = (uint8_t)(i * 31 + i / 251 + round);
}

/* Sends frames in several pieces. */
static void *send_many(void *arg)
{
	struct link *link = arg;
	uint8_t *data = malloc(LARGE);
	ck_assert_ptr_nonnull(data);
	for (unsigned round = 0; round < ROUNDS; round++) {
		fill(data, round);
		const struct iovec iov[] = {{data, 10},
					    {data + 10, 70000},
					    {nullptr, 0},
					    {data + 70010, LARGE - 70010}};
		ck_assert_int_eq(link->ops->send(link, (uint8_t)round, iov, 4, nullptr), 0);
	}
	free(data);
	return nullptr;
}

static void *receive_many(void *arg)
{
	uint8_t *data = malloc(LARGE);
	ck_assert_ptr_nonnull(data);
	for (unsigned round = 0; round < ROUNDS; round++) {
		fill(data, round);
		expect(arg, (uint8_t)round, data, LARGE);
	}
	free(data);
	return nullptr;
}

START_TEST(large_frames_go_both_ways_at_once)
{
	struct link *a, *b;
	pthread_t threads[4];

	connect_two(&a, &b);
	ck_assert_int_eq(pthread_create(&threads[0], nullptr, send_many, a), 0);
	ck_assert_int_eq(pthread_create(&threads[1], nullptr, send_many, b), 0);
	ck_assert_int_eq(pthread_create(&threads[2], nullptr, receive_many, a), 0);
	ck_assert_int_eq(pthread_create(&threads[3], nullptr, receive_many, b), 0);
	for (int i = 0; i < 4; i++)
		ck_assert_int_eq(pthread_join(threads[i], nullptr), 0);
	free_link(a);
	free_link(b);
}
END_TEST

START_TEST(a_timeout_loses_nothing)
{
	CLEANUP(buf_done) struct buf got = {.max = LINK_FRAME_MAX};
	struct link *a, *b;
	uint8_t type;

	connect_two(&a, &b);
	ck_assert_int_eq(b->ops->receive(b, 1, &type, &got, nullptr), -ETIMEDOUT);
	ck_assert_int_eq(send_bytes(a, 5, "late", 4), 0);
	expect(b, 5, "late", 4);

	got.max = 3;
	ck_assert_int_eq(send_bytes(a, 5, "four", 4), 0);
	ck_assert_int_eq(b->ops->receive(b, PATIENCE_MS, &type, &got, nullptr), -EBADMSG);
	ck_assert_int_eq(b->ops->receive(b, PATIENCE_MS, &type, &got, nullptr), -EPIPE);
	free_link(a);
	free_link(b);
}
END_TEST

static void *receive_one(void *arg)
{
	CLEANUP(buf_done) struct buf got = {.max = LINK_FRAME_MAX};
	struct link *link = arg;
	uint8_t type;

	ck_assert_int_eq(link->ops->receive(link, PATIENCE_MS, &type, &got, nullptr), -EPIPE);
	return nullptr;
}

/* The peer does not read, so the socket's buffer fills. */
static void *send_without_end(void *arg)
{
	struct link *link = arg;
	uint8_t *data = calloc(1, LARGE);
	int r;

	ck_assert_ptr_nonnull(data);
	do
		r = send_bytes(link, 1, data, LARGE);
	while (r == 0);
	ck_assert_int_eq(r, -EPIPE);
	free(data);
	return nullptr;
}

START_TEST(shut_ends_all_waits)
{
	struct link *a, *b;
	pthread_t threads[2];

	connect_two(&a, &b);
	ck_assert_int_eq(pthread_create(&threads[0], nullptr, receive_one, a), 0);
	ck_assert_int_eq(pthread_create(&threads[1], nullptr, send_without_end, a), 0);
	wait_until_others_block();
	a->ops->shut(a);
	ck_assert_int_eq(pthread_join(threads[0], nullptr), 0);
	ck_assert_int_eq(pthread_join(threads[1], nullptr), 0);
	ck_assert_int_eq(send_bytes(a, 1, "x", 1), -EPIPE);
	free_link(a);
	free_link(b);
}
END_TEST

START_TEST(a_listener_that_is_shut_accepts_nobody)
{
	struct answer answer;

	answer_begin(&answer);
	listener_shut(listener);
	ck_assert_int_eq(pthread_join(answer.thread, nullptr), 0);
	ck_assert_int_eq(answer.result, -ECANCELED);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("tls");
	tcase_add_checked_fixture(tcase, begin, end);
	tcase_add_test(tcase, members_authenticate_each_other);
	tcase_add_test(tcase, another_authority_is_refused);
	tcase_add_test(tcase, an_expired_certificate_is_refused);
	tcase_add_test(tcase, an_unexpected_member_is_refused);
	tcase_add_test(tcase, an_unauthenticated_peer_is_limited);
	tcase_add_test(tcase, silence_and_garbage_block_no_other_peer);
	tcase_add_test(tcase, another_service_on_the_port_is_named);
	tcase_add_test(tcase, a_port_that_is_taken);
	tcase_add_test(tcase, large_frames_go_both_ways_at_once);
	tcase_add_test(tcase, a_timeout_loses_nothing);
	tcase_add_test(tcase, shut_ends_all_waits);
	tcase_add_test(tcase, a_listener_that_is_shut_accepts_nobody);
	Suite *suite = suite_create("cluster/tls");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
