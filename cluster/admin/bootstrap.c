/* The state machine of bootstrap.h, and the thread that answers for a blank peer. */
#include "cluster/admin/bootstrap.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/admin/discovery.h"

enum { REQUEST_MS = 2000 }; /* a silent client delays the others by this much */

enum state { BLANK, JOINING };

struct bootstrap {
	struct bootstrap_options options;
	enum state state;
	struct discovery self;     /* constant */
	struct identity temporary; /* with a CA of its own, since TLS needs some certificate */
	struct listener *listener; /* while BLANK */
	pthread_t thread;          /* likewise */
};

/* What a blank peer at ADDRESS with our list reports. */
static int digest_peers(const struct bootstrap_options *options, const char *address,
			uint8_t ret[static SECRET_PROOF_SIZE], struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = (MEMBERS_MAX + 2) * (MEMBER_ADDRESS_MAX + 1)};

	int r = buf_append_text(&text, address);
	for (unsigned i = 0; r == 0 && i < options->peers->count; i++)
		r = buf_printf(&text, ",%s", options->peers->addresses[i]);
	if (r == 0)
		r = secret_prove(options->secret, SECRET_PEERS, buf_slice(&text), ret);
	return r < 0 ? reterr_set(err, r, "out of memory") : 0;
}

/* ---- Answering -------------------------------------------------------------------------------- */

static void answer(const struct bootstrap *bootstrap, struct link *link)
{
	CLEANUP(buf_done) struct buf payload = {.max = CONTROL_SIZE_MAX};
	CLEANUP(buf_done) struct buf reply = {.max = CONTROL_SIZE_MAX};
	struct control_request request;
	struct reterr err = {0};
	uint8_t type;

	if (link->ops->receive(link, REQUEST_MS, &type, &payload, NULL) < 0 ||
	    type != CONTROL_DISCOVER ||
	    control_read_request(type, buf_slice(&payload), &request) < 0)
		return;
	int r = discovery_answer(bootstrap->options.secret, &request, &bootstrap->self, &reply,
				 &err);
	control_reply(NULL, link, r, &err, &reply);
}

static void *answer_all(void *arg)
{
	const struct bootstrap *bootstrap = arg;
	struct link *link;

	while (listener_accept(bootstrap->listener, &link, NULL) == 0) {
		answer(bootstrap, link);
		link->ops->free(link);
	}
	return NULL;
}

static int start_answering(struct bootstrap *bootstrap, struct reterr *err)
{
	const struct bootstrap_options *options = &bootstrap->options;
	CLEANUP(membership_done) struct membership temporary = {.identity = *options->addresses};

	int r = membership_found(&bootstrap->self.incarnation, IDENTITY_BLANK_NODE, 1, &temporary,
				 err);
	if (r == 0)
		r = membership_write(&temporary, options->scratch, err);
	if (r == 0)
		r = identity_read(options->scratch, &bootstrap->temporary, err);
	if (r == 0)
		r = listener_open(&bootstrap->temporary, &bootstrap->listener, err);
	if (r < 0)
		return r;
	r = -pthread_create(&bootstrap->thread, NULL, answer_all, bootstrap);
	if (r == 0)
		return 0;
	listener_free(bootstrap->listener);
	return reterr_set(err, r, "cannot start a thread: %s", strerror(-r));
}

static void leave_blank(struct bootstrap *bootstrap)
{
	if (bootstrap->state != BLANK)
		return;
	listener_shut(bootstrap->listener);
	(void)pthread_join(bootstrap->thread, NULL);
	listener_free(bootstrap->listener);
	bootstrap->listener = NULL;
	bootstrap->state = JOINING;
}

int bootstrap_open(const struct bootstrap_options *options, struct bootstrap **ret,
		   struct reterr *err)
{
	struct bootstrap *bootstrap = calloc(1, sizeof(*bootstrap));

	if (!bootstrap)
		return reterr_set(err, -ENOMEM, "out of memory");
	bootstrap->options = *options;
	int r = uuid_random(&bootstrap->self.incarnation);
	if (r == 0)
		r = digest_peers(options, options->addresses->address, bootstrap->self.peers, err);
	if (r == 0)
		r = start_answering(bootstrap, err);
	if (r < 0) {
		free(bootstrap);
		return r;
	}
	*ret = bootstrap;
	return 0;
}

void bootstrap_close(struct bootstrap *bootstrap)
{
	if (bootstrap)
		leave_blank(bootstrap);
	free(bootstrap);
}

/* ---- Asking ----------------------------------------------------------------------------------- */

/* The answers of all other peers. */
struct round {
	struct uuid incarnations[MEMBERS_MAX]; /* of the blank ones */
	struct reterr obstacle;                /* why no cluster may be founded, or code 0 */
	struct reterr refusal;                 /* why a member did not admit this peer, or code 0 */
};

/* The proof is a credential, so it goes only to a server of the CA that MEMBER has vouched for. */
static int enroll(const struct bootstrap *bootstrap, const char *address,
		  const struct discovery *member, struct membership *ret, struct reterr *err)
{
	struct join_token token = {0};
	struct uuid store;

	int r = uuid_random(&store);
	if (r == 0)
		r = secret_prove(bootstrap->options.secret, SECRET_ENROLL,
				 (struct slice){.data = store.bytes, .size = sizeof(store.bytes)},
				 token.secret);
	if (r < 0)
		return reterr_set(err, r, "%s", strerror(-r));
	memcpy(token.address, address, strlen(address) + 1);
	memcpy(token.fingerprint, member->fingerprint, sizeof(token.fingerprint));
	*ret = (struct membership){.identity = *bootstrap->options.addresses};
	return membership_enroll(&token, &store, ret, err);
}

static int check_blank(const struct bootstrap *bootstrap, const char *address,
		       const struct discovery *peer, struct reterr *err)
{
	uint8_t expected[SECRET_PROOF_SIZE];

	int r = digest_peers(&bootstrap->options, address, expected, err);
	if (r == 0 && memcmp(expected, peer->peers, sizeof(expected)) != 0)
		r = reterr_set(err, -EINVAL,
			       "it has another list of peers, or takes itself for another one");
	return r;
}

/* True if a member has admitted this peer, and RET is its membership. */
static bool ask_peers(struct bootstrap *bootstrap, struct round *round, struct membership *ret)
{
	const struct bootstrap_options *options = &bootstrap->options;

	for (unsigned i = 0; i < options->peers->count; i++) {
		const char *address = options->peers->addresses[i];
		struct discovery peer = {0};
		struct reterr why = {0};

		if (strcmp(address, options->addresses->address) == 0)
			continue;
		int r = discovery_ask(options->secret, address, &peer, &why);
		if (r == 0 && peer.is_member) {
			leave_blank(bootstrap);
			if (enroll(bootstrap, address, &peer, ret, &why) == 0)
				return true;
			(void)reterr_set(&round->refusal, -EAGAIN,
					 "the member at %.100s cannot admit it yet: %.350s",
					 address, why.text);
			continue;
		}
		if (r == 0)
			r = check_blank(bootstrap, address, &peer, &why);
		/* A wrong secret or list needs the operator, so it outranks a peer that is down. */
		if (r < 0 && (round->obstacle.code == 0 || r == -EACCES || r == -EINVAL))
			(void)reterr_set(&round->obstacle, r, "peer %.100s: %.350s", address,
					 why.text);
		round->incarnations[i] = peer.incarnation;
	}
	return false;
}

static int check_founder(const struct bootstrap *bootstrap, const struct round *round,
			 struct reterr *err)
{
	const char *first = bootstrap->options.peers->addresses[0];

	if (round->refusal.code)
		return reterr_set(err, -EAGAIN, "%s", round->refusal.text);
	if (round->obstacle.code)
		return reterr_set(err, -EAGAIN, "%s", round->obstacle.text);
	if (bootstrap->state == JOINING)
		return reterr_set(err, -EAGAIN,
				  "there was a cluster, and now all peers are blank. To found an "
				  "empty one, start this member again");
	if (bootstrap->options.peers->count < bootstrap->options.peers_min)
		return reterr_set(err, -EAGAIN, "only %u of %u members have registered in etcd",
				  bootstrap->options.peers->count, bootstrap->options.peers_min);
	if (strcmp(first, bootstrap->options.addresses->address) != 0)
		return reterr_set(err, -EAGAIN, "all peers are blank, and %s founds the cluster",
				  first);
	return 0;
}

int bootstrap_step(struct bootstrap *bootstrap, struct membership *ret, struct reterr *err)
{
	struct round rounds[2] = {0};

	for (size_t i = 0; i < ARRAY_SIZE(rounds); i++) {
		if (ask_peers(bootstrap, &rounds[i], ret))
			return BOOTSTRAP_JOINED;
		int r = check_founder(bootstrap, &rounds[i], err);
		if (r < 0)
			return r;
	}
	if (memcmp(rounds[0].incarnations, rounds[1].incarnations,
		   sizeof(rounds[0].incarnations)) != 0)
		return reterr_set(err, -EAGAIN, "a peer has restarted");
	return BOOTSTRAP_FOUNDER;
}
