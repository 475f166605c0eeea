/* The state machine of bootstrap.h, and the thread that answers for a blank peer. */
#include "cluster/admin/bootstrap.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/admin/discovery.h"
#include "net/crypto_error.h"

constexpr int REQUEST_MS = 2000; /* a silent client delays the others by this much */

enum state { BLANK, JOINING };

/*
 * The traits of a peer are part of its digest, and the asking peer tries each combination. A version
 * that would ignore them sees another list of peers, and founds nothing.
 */
enum trait { ENCRYPTS = 1, SURVIVOR = 2, SAW_MEMBER = 4, RECOVERS = 8, TRAITS_ALL = 15 };

struct bootstrap {
	struct bootstrap_options options;
	enum state state;
	unsigned traits;
	struct discovery self;     /* constant while BLANK */
	struct identity temporary; /* with a CA of its own, since TLS needs some certificate */
	struct listener *listener; /* while BLANK */
	pthread_t thread;          /* likewise */
};

/* What a blank peer at ADDRESS with our list reports. */
static int digest_peers(const struct bootstrap_options *options, const char *address,
			unsigned traits, uint8_t ret[static SECRET_PROOF_SIZE], struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = (MEMBERS_MAX + 2) * (MEMBER_ADDRESS_MAX + 1)};

	int r = buf_append_text(&text, address);
	for (unsigned i = 0; r == 0 && i < options->peers->count; i++)
		r = buf_printf(&text, ",%s", options->peers->addresses[i]);
	if (r == 0 && traits)
		r = buf_printf(&text, " %u", traits);
	if (r == 0)
		r = secret_prove(options->secret, SECRET_PEERS, buf_slice(&text), ret);
	return r < 0 ? reterr_set(err, r, "%s", crypto_strerror(r)) : 0;
}

/* ---- Answering -------------------------------------------------------------------------------- */

static void answer(const struct bootstrap *bootstrap, struct link *link)
{
	CLEANUP(buf_done) struct buf payload = {.max = CONTROL_SIZE_MAX};
	CLEANUP(buf_done) struct buf reply = {.max = CONTROL_SIZE_MAX};
	struct control_request request;
	struct reterr err = {};
	uint8_t type;

	if (link->ops->receive(link, REQUEST_MS, &type, &payload, nullptr) < 0 ||
	    type != CONTROL_DISCOVER ||
	    control_read_request(type, buf_slice(&payload), &request) < 0)
		return;
	int r = discovery_answer(bootstrap->options.secret, &request, &bootstrap->self, &reply,
				 &err);
	control_reply(nullptr, link, r, &err, &reply);
}

static void *answer_all(void *arg)
{
	const struct bootstrap *bootstrap = arg;
	struct link *link;

	while (listener_accept(bootstrap->listener, &link, nullptr) == 0) {
		answer(bootstrap, link);
		link->ops->free(link);
	}
	return nullptr;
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
	r = -pthread_create(&bootstrap->thread, nullptr, answer_all, bootstrap);
	if (r == 0)
		return 0;
	listener_free(bootstrap->listener);
	return reterr_set(err, r, "cannot start a thread: %s", strerror(-r));
}

static int enter_blank(struct bootstrap *bootstrap, struct reterr *err)
{
	const struct bootstrap_options *options = &bootstrap->options;

	int r = uuid_random(&bootstrap->self.incarnation);
	if (r == 0)
		r = digest_peers(options, options->addresses->address, bootstrap->traits,
				 bootstrap->self.peers, err);
	if (r == 0)
		r = start_answering(bootstrap, err);
	if (r == 0)
		bootstrap->state = BLANK;
	return r;
}

static void leave_blank(struct bootstrap *bootstrap)
{
	if (bootstrap->state != BLANK)
		return;
	listener_shut(bootstrap->listener);
	(void)pthread_join(bootstrap->thread, nullptr);
	listener_free(bootstrap->listener);
	bootstrap->listener = nullptr;
	bootstrap->state = JOINING;
}

int bootstrap_open(const struct bootstrap_options *options, struct bootstrap **ret,
		   struct reterr *err)
{
	struct bootstrap *bootstrap = calloc(1, sizeof(*bootstrap));

	if (!bootstrap)
		return reterr_set(err, -ENOMEM, "out of memory");
	bootstrap->options = *options;
	bootstrap->traits = (options->encrypts ? ENCRYPTS : 0U) |
			    (options->survivor ? SURVIVOR : 0U) |
			    (options->recovers ? RECOVERS : 0U);
	int r = enter_blank(bootstrap, err);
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
	unsigned traits[MEMBERS_MAX];
};

/* The proof is a credential, so it goes only to a server of the CA that MEMBER has vouched for. */
static int enroll(const struct bootstrap *bootstrap, const char *address,
		  const struct discovery *member, struct membership *ret, struct reterr *err)
{
	struct join_token token = {};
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
		       const struct discovery *peer, unsigned *ret_traits, struct reterr *err)
{
	uint8_t expected[SECRET_PROOF_SIZE];

	for (unsigned traits = 0; traits <= TRAITS_ALL; traits++) {
		int r = digest_peers(&bootstrap->options, address, traits, expected, err);
		if (r < 0)
			return r;
		if (memcmp(expected, peer->peers, sizeof(expected)) == 0) {
			*ret_traits = traits;
			return 0;
		}
	}
	return reterr_set(err, -EINVAL,
			  "its peer list, or its own place in that list, is different");
}

/* True if a member has admitted this peer, and RET is its membership. */
static bool ask_peers(struct bootstrap *bootstrap, struct round *round, struct membership *ret)
{
	const struct bootstrap_options *options = &bootstrap->options;

	for (unsigned i = 0; i < options->peers->count; i++) {
		const char *address = options->peers->addresses[i];
		struct discovery peer = {};
		struct reterr why = {};

		if (strcmp(address, options->addresses->address) == 0)
			continue;
		int r = discovery_ask(options->secret, address, &peer, &why);
		if (r == 0 && peer.is_member && options->survivor) {
			(void)reterr_set(&round->refusal, -EAGAIN,
					 "peer %.100s is a running member, so nothing is "
					 "recovered. If it belongs to this store's cluster, omit "
					 "--recover, or move one of the two stores away. If the "
					 "cluster was recovered there, move this store away",
					 address);
			continue;
		}
		if (r == 0 && peer.is_member) {
			bootstrap->traits |= SAW_MEMBER;
			leave_blank(bootstrap);
			if (enroll(bootstrap, address, &peer, ret, &why) == 0)
				return true;
			(void)reterr_set(&round->refusal, -EAGAIN,
					 "the member at %.100s cannot admit it yet: %s", address,
					 why.text);
			continue;
		}
		if (r == 0)
			r = check_blank(bootstrap, address, &peer, &round->traits[i], &why);
		/* A wrong secret or list needs the operator, so it outranks a peer that is down. */
		if (r < 0 && (round->obstacle.code == 0 || r == -EACCES || r == -EINVAL))
			(void)reterr_set(&round->obstacle, r, "peer %.100s: %s", address, why.text);
		round->incarnations[i] = peer.incarnation;
	}
	return false;
}

/* The address of another peer with TRAIT, or nullptr. */
static const char *find_peer(const struct bootstrap *bootstrap, const struct round *round,
			     unsigned trait)
{
	for (unsigned i = 0; i < bootstrap->options.peers->count; i++)
		if (round->traits[i] & trait)
			return bootstrap->options.peers->addresses[i];
	return nullptr;
}

/* Rules 5 to 7, once all peers have answered. */
static int check_traits(const struct bootstrap *bootstrap, const struct round *round,
			struct reterr *err)
{
	const struct bootstrap_options *options = &bootstrap->options;
	const char *first = options->peers->addresses[0], *self = options->addresses->address;
	const char *survivor = find_peer(bootstrap, round, SURVIVOR);
	const char *encrypts = find_peer(bootstrap, round, ENCRYPTS);
	const char *recovers = find_peer(bootstrap, round, RECOVERS);
	const char *witness =
		bootstrap->traits & SAW_MEMBER ? self : find_peer(bootstrap, round, SAW_MEMBER);

	if (survivor && options->survivor)
		return reterr_set(err, -EAGAIN,
				  "peer %s has a store of the cluster too. If a majority has one, "
				  "omit --recover. Otherwise keep the store with the most data, "
				  "and move the others away",
				  survivor);
	if (survivor)
		return reterr_set(err, -EAGAIN, "%s is recovering the cluster", survivor);
	if (!options->survivor && strcmp(first, self) != 0)
		return reterr_set(err, -EAGAIN, "all peers are blank, and %s creates the cluster%s",
				  first,
				  options->recovers ? ", so that peer needs --recover too" : "");
	if (recovers && !options->recovers)
		return reterr_set(err, -EAGAIN,
				  "peer %s has --recover, so no empty cluster is created: give "
				  "this peer the same option",
				  recovers);
	if (witness && !options->recovers)
		return reterr_set(err, -EAGAIN,
				  "a cluster existed, but all peers are blank now. To continue "
				  "without its members, restart %s",
				  witness);
	if (encrypts && !options->encrypts)
		return reterr_set(
			err, -EAGAIN,
			"peer %s expects an encrypted bucket, and this one would upload plaintext: give all peers the same --cloud and --key-file",
			encrypts);
	return 0;
}

static int check_founder(const struct bootstrap *bootstrap, const struct round *round,
			 struct reterr *err)
{
	const struct bootstrap_options *options = &bootstrap->options;

	if (round->refusal.code)
		return reterr_set(err, -EAGAIN, "%s", round->refusal.text);
	if (round->obstacle.code)
		return reterr_set(
			err, -EAGAIN, "%s%s", round->obstacle.text,
			options->recovers
				? ". A recovery needs all peers: list only those that remain in --peers"
				: "");
	if (options->peers->count < options->peers_min)
		return reterr_set(err, -EAGAIN, "only %u of %u members have registered in etcd",
				  options->peers->count, options->peers_min);
	return check_traits(bootstrap, round, err);
}

int bootstrap_step(struct bootstrap *bootstrap, struct membership *ret, struct reterr *err)
{
	struct round rounds[2] = {};

	for (size_t i = 0; i < ARRAY_SIZE(rounds); i++) {
		if (ask_peers(bootstrap, &rounds[i], ret))
			return BOOTSTRAP_JOINED;
		int r = bootstrap->state == JOINING && !rounds[i].refusal.code
				? enter_blank(bootstrap, err)
				: 0;
		if (r == 0)
			r = check_founder(bootstrap, &rounds[i], err);
		if (r < 0)
			return r;
	}
	if (memcmp(rounds[0].incarnations, rounds[1].incarnations,
		   sizeof(rounds[0].incarnations)) != 0)
		return reterr_set(err, -EAGAIN, "a peer has restarted");
	return BOOTSTRAP_FOUNDER;
}
