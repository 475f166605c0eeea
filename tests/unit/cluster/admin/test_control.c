/* Operator requests to running members, over TLS on loopback, against a stub membership. */
#include <errno.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/fd.h"
#include "base/model/errors.h"
#include "base/model/format.h"
#include "cluster/admin/control_client.h"
#include "cluster/admin/discovery.h"
#include "cluster/admin/membership.h"
#include "cluster/transport/address.h"
#include "tests/lib/temp_dir.h"
#include "tests/unit/cluster/members.h"

constexpr int PATIENCE_MS = 120000; /* reached only by a hang */

/* ---- A cluster without elections --------------------------------------------------------------- */

struct cluster {
	struct identity identity;
	struct listener *listener;
	pthread_t thread;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct cluster_config config;
static atomic_uint leader;
static atomic_int add_fails; /* the error to inject */

void cluster_status(struct cluster *cluster, struct cluster_status *ret)
{
	(void)pthread_mutex_lock(&lock);
	*ret = (struct cluster_status){
		.role = cluster->identity.node == leader ? CLUSTER_LEADER : CLUSTER_FOLLOWER,
		.term = 5,
		.leader = leader,
		.majority = true,
		.config_number = config.number,
		.count = config.count,
	};
	for (unsigned i = 0; i < config.count; i++)
		ret->members[i] = (struct cluster_member_status){
			.member = config.members[i], .in_sync = true, .behind = i, .heard_ms = 7};
	(void)pthread_mutex_unlock(&lock);
}

void cluster_get_config(struct cluster *, struct cluster_config *ret)
{
	(void)pthread_mutex_lock(&lock);
	*ret = config;
	(void)pthread_mutex_unlock(&lock);
}

struct slice cluster_settings(struct cluster *)
{
	return (struct slice){.size = 0};
}

static const struct secret shared = {{1}}, other = {{2}};

/* Only the first member has one. */
const struct secret *cluster_secret(const struct cluster *cluster)
{
	return cluster->identity.node == 1 ? &shared : nullptr;
}

int cluster_add(struct cluster *cluster, const struct member *member, struct cluster_config *ret,
		struct reterr *err)
{
	if (cluster->identity.node != leader)
		return reterr_set(err, -ERR_NOT_LEADER, "member %u writes", leader);
	if (add_fails)
		return reterr_set(err, add_fails, "it fails");
	(void)pthread_mutex_lock(&lock);
	struct member *added = &config.members[config.count++];
	*added = *member;
	added->node = ++config.node_last;
	config.number++;
	*ret = config;
	(void)pthread_mutex_unlock(&lock);
	return 0;
}

int cluster_remove(struct cluster *cluster, uint32_t node, struct reterr *err)
{
	if (cluster->identity.node != leader)
		return reterr_set(err, -ERR_NOT_LEADER, "member %u writes", leader);
	(void)pthread_mutex_lock(&lock);
	bool last = config.count > 0 && config.members[config.count - 1].node == node;
	config.count -= last;
	(void)pthread_mutex_unlock(&lock);
	return last ? 0 : reterr_set(err, -ENOENT, "there is no member %u", node);
}

int cluster_promote(struct cluster *, uint32_t node, struct reterr *err)
{
	return reterr_set(err, -EAGAIN, "member %u cannot be the leader of this model", node);
}

int cluster_force(struct cluster *cluster, uint32_t node, struct reterr *err)
{
	return cluster_promote(cluster, node, err);
}

int cluster_set_coordinator(struct cluster *, const struct etcd_settings *etcd, struct reterr *err)
{
	return reterr_set(err, -EAGAIN, "this model cannot use %s", etcd->urls);
}

static void *serve(void *arg)
{
	CLEANUP(buf_done) struct buf payload = {.max = LINK_FRAME_MAX};
	struct cluster *cluster = arg;
	struct link *link;
	uint8_t type;

	while (listener_accept(cluster->listener, &link, nullptr) == 0) {
		if (link->ops->receive(link, PATIENCE_MS, &type, &payload, nullptr) == 0)
			(void)control_serve(cluster, &cluster->identity, link, type,
					    members_slice(&payload));
		link->ops->free(link);
	}
	return nullptr;
}

/* ---- Two members, of which the second leads -------------------------------------------------- */

static char top[TEMP_DIR_SIZE];
static struct members members;
static struct cluster clusters[2];

static void begin(void)
{
	struct reterr err = {};

	temp_dir_make(top);
	members_begin(&members, top);
	config = (struct cluster_config){.term = 1, .number = 1, .node_last = 2, .count = 2};
	leader = 2;
	add_fails = 0;
	for (uint32_t i = 0; i < 2; i++) {
		struct cluster *cluster = &clusters[i];
		struct identity *identity = &cluster->identity;
		members_add(&members, i ? "two" : "one", i + 1, CA_FOREVER, identity);
		ck_assert_int_eq(listener_open(identity, &cluster->listener, &err), 0);
		(void)members_address(cluster->listener, identity->address);
		(void)strcpy(identity->listen, identity->address);
		config.members[i] = (struct member){.node = i + 1, .store = {{(uint8_t)i}}};
		(void)strcpy(config.members[i].address, identity->address);
	}
	for (int i = 0; i < 2; i++)
		ck_assert_int_eq(pthread_create(&clusters[i].thread, nullptr, serve, &clusters[i]),
				 0);
}

static void end(void)
{
	for (int i = 0; i < 2; i++) {
		listener_shut(clusters[i].listener);
		ck_assert_int_eq(pthread_join(clusters[i].thread, nullptr), 0);
		listener_free(clusters[i].listener);
	}
	members_end(&members);
	temp_dir_remove(top);
}

static int ask(const struct control_request *request, struct buf *answer, struct reterr *err)
{
	const struct identity *identity = &clusters[0].identity;
	return control_call(identity, identity->listen, identity->node, request, answer, err);
}

/* Issues a join token on the first member, and parses it. */
static void token(uint32_t valid_s, struct join_token *ret)
{
	CLEANUP(buf_done) struct buf token_text = {};
	struct reterr err = {};

	int r = ask(&(struct control_request){.type = CONTROL_INVITE, .valid_s = valid_s},
		    &token_text, &err);
	ck_assert_msg(r == 0, "%s", err.text);
	ck_assert_int_eq(buf_append(&token_text, "", 1), 0);
	r = join_token_parse((const char *)token_text.data, ret, &err);
	ck_assert_msg(r == 0, "%s", err.text);
}

static int join(const struct join_token *token, struct membership *ret, struct reterr *err)
{
	*ret = (struct membership){.identity = {.listen = "127.0.0.1:0", .address = "c:1"}};
	struct uuid attempt;
	ck_assert_int_eq(uuid_random(&attempt), 0);
	return membership_join(token, &attempt, ret, err);
}

START_TEST(every_member_reports_its_status)
{
	CLEANUP(buf_done) struct buf answer = {};
	struct cluster_status status;
	struct reterr err = {};

	int r = ask(&(struct control_request){.type = CONTROL_STATUS}, &answer, &err);
	ck_assert_msg(r == 0, "%s", err.text);
	ck_assert_int_eq(control_read_status(members_slice(&answer), &status), 0);
	ck_assert_int_eq(status.role, CLUSTER_FOLLOWER);
	ck_assert_uint_eq(status.leader, 2);
	ck_assert_uint_eq(status.term, 5);
	ck_assert_uint_eq(status.count, 2);
	ck_assert_uint_eq(status.members[1].behind, 1);
	ck_assert_uint_eq(status.members[1].heard_ms, 7);
	ck_assert_str_eq(status.members[1].member.address, clusters[1].identity.address);
}
END_TEST

START_TEST(a_status_of_an_older_or_newer_version_is_understood)
{
	const struct cluster_status ours = {
		.term = 5, .format = FORMAT_CURRENT, .version = {.program = "1.2", .protocol = 7}};
	const size_t optional_size = 4 + 4 + 2; /* fenced, delay_ms, writers and format */
	CLEANUP(buf_done) struct buf bytes = {.max = CONTROL_SIZE_MAX};
	struct cluster_status status = ours;

	status.count = 1;
	status.members[0].member = config.members[0];
	ck_assert_int_eq(control_write_status(&status, &bytes), 0);
	const struct slice older = {.data = bytes.data, .size = bytes.size - optional_size};
	ck_assert_int_eq(control_read_status(older, &status), 0);
	ck_assert_uint_eq(status.term, 5);
	ck_assert_uint_eq(status.format, FORMAT_PREVIOUS);
	ck_assert_int_eq(buf_append_text(&bytes, "what a newer version adds"), 0);
	ck_assert_int_eq(control_read_status(members_slice(&bytes), &status), 0);
	ck_assert_uint_eq(status.format, FORMAT_CURRENT);
	ck_assert_str_eq(status.version.program, "1.2");
}
END_TEST

static int enroll(const struct secret *secret, enum secret_purpose purpose,
		  struct join_token *token, struct membership *ret)
{
	const struct uuid store = {{9}};
	const struct slice proven = {.data = store.bytes, .size = sizeof(store.bytes)};
	struct reterr err = {};

	ck_assert_int_eq(secret_prove(secret, purpose, proven, token->secret), 0);
	*ret = (struct membership){.identity = {.listen = "127.0.0.1:0", .address = "c:1"}};
	return membership_enroll(token, &store, ret, &err);
}

START_TEST(only_the_secret_replaces_a_member)
{
	CLEANUP(membership_done) struct membership first = {};
	CLEANUP(membership_done) struct membership second = {};
	CLEANUP(buf_done) struct buf answer = {};
	const struct control_request replace = {.type = CONTROL_REPLACE, .address = "c:1"};
	struct discovery found = {};
	struct join_token token = {};
	struct reterr err = {};

	(void)strcpy(token.address, clusters[0].identity.address);
	ck_assert_int_eq(discovery_ask(&other, token.address, &found, &err), -EACCES);
	ck_assert_int_eq(discovery_ask(&shared, clusters[1].identity.address, &found, &err),
			 -EACCES);
	ck_assert_int_eq(discovery_ask(&shared, token.address, &found, &err), 0);
	ck_assert(found.is_member);
	memcpy(token.fingerprint, found.fingerprint, sizeof(token.fingerprint));

	ck_assert_int_eq(enroll(&other, SECRET_ENROLL, &token, &first), -EACCES);
	/* This proof is sent to peers that are not yet authenticated. */
	ck_assert_int_eq(enroll(&shared, SECRET_ASK, &token, &first), -EACCES);
	ck_assert_int_eq(control_join(&token, &replace, &answer, &err), -EACCES);
	ck_assert_int_eq(enroll(&shared, SECRET_ENROLL, &token, &first), 0);
	ck_assert_int_eq(enroll(&shared, SECRET_ENROLL, &token, &second), 0);
	ck_assert_uint_eq(second.identity.node, 4);
	ck_assert_uint_eq(second.state.config.count, 3);
}
END_TEST

START_TEST(a_token_admits_one_member)
{
	CLEANUP(membership_done) struct membership joined = {};
	CLEANUP(membership_done) struct membership second = {};
	CLEANUP(buf_done) struct buf answer = {};
	struct reterr err = {};
	struct identity identity;
	struct join_token token_text;

	token(3600, &token_text);
	int r = join(&token_text, &joined, &err);
	ck_assert_msg(r == 0, "%s", err.text);
	ck_assert_uint_eq(joined.identity.node, 3);
	ck_assert(uuid_equal(&joined.identity.cluster, &members.cluster));
	ck_assert_uint_eq(joined.identity.block_size, 65536);
	ck_assert_str_eq(joined.state.config.members[2].address, "c:1");
	ck_assert_int_eq(join(&token_text, &second, &err), -EACCES);
	ck_assert_msg(strstr(err.text, "was used"), "%s", err.text);

	/* What it got makes a store a member. */
	ck_assert_int_eq(membership_write(&joined, top, &err), 0);
	ck_assert_int_eq(identity_read(top, &identity, &err), 0);
	r = control_call(&identity, clusters[1].identity.address, 2,
			 &(struct control_request){.type = CONTROL_STATUS}, &answer, &err);
	ck_assert_msg(r == 0, "%s", err.text);
}
END_TEST

/* Its own member is not running. */
START_TEST(another_member_answers)
{
	CLEANUP(membership_done) struct membership joined = {};
	CLEANUP(buf_done) struct buf answer = {};
	struct reterr err = {};
	struct identity identity;
	struct join_token token_text;
	uint32_t node;

	token(3600, &token_text);
	ck_assert_int_eq(join(&token_text, &joined, &err), 0);
	ck_assert_int_eq(membership_set_addresses(nullptr, nullptr, &joined.identity, &err), 0);
	CLEANUP(fd_close)
	int deaf = hold_port(joined.identity.listen, sizeof(joined.identity.listen));
	ck_assert_int_ge(deaf, 0);
	ck_assert_int_eq(membership_write(&joined, top, &err), 0);
	ck_assert_int_eq(identity_read(top, &identity, &err), 0);
	int r = control_call_any(&identity, &(struct control_request){.type = CONTROL_STATUS},
				 &node, &answer, &err);
	ck_assert_msg(r == 0, "%s", err.text);
	ck_assert_uint_eq(node, 1);
}
END_TEST

START_TEST(a_token_expires)
{
	CLEANUP(membership_done) struct membership joining = {};
	struct reterr err = {};
	struct join_token token_text;

	token(0, &token_text);
	ck_assert_int_eq(join(&token_text, &joining, &err), -EACCES);
	ck_assert_msg(strstr(err.text, "has expired"), "%s", err.text);
}
END_TEST

START_TEST(a_token_stays_valid_after_a_failed_join)
{
	CLEANUP(membership_done) struct membership failed = {};
	CLEANUP(membership_done) struct membership joining = {};
	struct reterr err = {};
	struct join_token token_text;

	token(3600, &token_text);
	add_fails = -ENOSPC;
	ck_assert_int_eq(join(&token_text, &failed, &err), -ENOSPC);
	ck_assert_str_eq(err.text, "it fails");
	add_fails = 0;
	ck_assert_int_eq(join(&token_text, &joining, &err), 0);
}
END_TEST

START_TEST(the_oldest_of_many_tokens_is_dropped)
{
	CLEANUP(membership_done) struct membership refused = {};
	CLEANUP(membership_done) struct membership joining = {};
	struct join_token first, second, token_text;
	struct reterr err = {};

	token(3600, &first);
	token(3700, &second);
	for (int i = 0; i < JOIN_TOKENS_MAX - 1; i++)
		token(7200, &token_text);
	ck_assert_int_eq(join(&first, &refused, &err), -EACCES);
	ck_assert_int_eq(join(&second, &joining, &err), 0);
}
END_TEST

START_TEST(the_leader_removes_members)
{
	CLEANUP(buf_done) struct buf answer = {};
	struct control_request request = {.type = CONTROL_REMOVE, .node = 7};
	struct reterr err = {};

	ck_assert_int_eq(ask(&request, &answer, &err), -ENOENT);
	ck_assert_str_eq(err.text, "there is no member 7");
	leader = 0;
	ck_assert_int_eq(ask(&request, &answer, &err), -ERR_NOT_LEADER);
	leader = 1;
	request.node = 2;
	ck_assert_int_eq(ask(&request, &answer, &err), 0);

	/* The removed member is refused. */
	const struct identity *removed = &clusters[1].identity;
	request = (struct control_request){.type = CONTROL_STATUS};
	ck_assert_int_eq(
		control_call(removed, clusters[0].identity.address, 1, &request, &answer, &err),
		-EACCES);
	ck_assert_msg(strstr(err.text, "was removed"), "%s", err.text);
}
END_TEST

START_TEST(non_members_can_only_present_a_token)
{
	CLEANUP(buf_done) struct buf answer = {};
	struct reterr err = {};
	struct join_token token_text;

	token(3600, &token_text);
	for (int type = CONTROL_TYPE_FIRST; type <= CONTROL_RENEW; type++) {
		const bool takes_token = type == CONTROL_JOIN || type == CONTROL_RENEW;
		struct control_request request = {.type = (enum control_type)type,
						  .address = "c:1"};
		int r = control_join(&token_text, &request, &answer, &err);
		if (type == CONTROL_DONE || type == CONTROL_FAILED) {
			ck_assert_int_eq(r, -EPIPE);
			continue;
		}
		ck_assert_int_eq(r, -EACCES);
		ck_assert_msg(strstr(err.text, takes_token ? "was used" : "only members"), "%s",
			      err.text);
	}
}
END_TEST

static const char *const bad_tokens[] = {
	"",
	"a:1",
	"a:1/",
	"a:1/00",
	"a/0000000000000000000000000000000000000000000000000000000000000000",
	"a:1/000000000000000000000000000000000000000000000000000000000000000",
	"a:1/000000000000000000000000000000000000000000000000000000000000000x",
	"a:1/00000000000000000000000000000000000000000000000000000000000000000",
};

START_TEST(a_truncated_token_is_refused)
{
	struct reterr err = {};
	struct join_token token_text;

	ck_assert_int_eq(join_token_parse(bad_tokens[_i], &token_text, &err), -EINVAL);
	ck_assert_str_ne(err.text, "");
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("control");
	tcase_add_checked_fixture(tcase, begin, end);
	tcase_add_test(tcase, every_member_reports_its_status);
	tcase_add_test(tcase, a_status_of_an_older_or_newer_version_is_understood);
	tcase_add_test(tcase, a_token_admits_one_member);
	tcase_add_test(tcase, only_the_secret_replaces_a_member);
	tcase_add_test(tcase, another_member_answers);
	tcase_add_test(tcase, a_token_expires);
	tcase_add_test(tcase, a_token_stays_valid_after_a_failed_join);
	tcase_add_test(tcase, the_oldest_of_many_tokens_is_dropped);
	tcase_add_test(tcase, the_leader_removes_members);
	tcase_add_test(tcase, non_members_can_only_present_a_token);
	TCase *text = tcase_create("tokens");
	tcase_add_loop_test(text, a_truncated_token_is_refused, 0, (int)ARRAY_SIZE(bad_tokens));
	Suite *suite = suite_create("cluster/control");
	suite_add_tcase(suite, tcase);
	suite_add_tcase(suite, text);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
