/* Creates and renews the files in STORE/cluster/ while the store is unmounted. */
#include "cluster/admin/membership.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/fd.h"
#include "base/hash.h"
#include "cluster/admin/control_client.h"
#include "cluster/transport/address.h"
#include "cluster/transport/ca.h"

constexpr char DEFAULT_LISTEN[] = "127.0.0.1:0";
#define DEFAULT_PORT "7420"

constexpr int RETIRED_SIZE_MAX = 8 << 10;

static_assert((int)CA_FINGERPRINT_SIZE == (int)HASH_SIZE, "it is printed as a hash");

void membership_done(struct membership *membership)
{
	buf_done(&membership->ca);
	ca_secret_done(&membership->ca_key);
	buf_done(&membership->certificate);
	buf_done(&membership->settings);
	ca_secret_done(&membership->key);
}

/* ---- Addresses -------------------------------------------------------------------------------- */

int membership_read_address(const char *text, struct address *ret, struct reterr *err)
{
	char with_port[MEMBER_ADDRESS_MAX + 8];
	size_t length = strlen(text);
	bool whole = length > MEMBER_ADDRESS_MAX || (strchr(text, ':') && text[length - 1] != ']');

	if (whole)
		return address_split(text, ret, err);
	(void)snprintf(with_port, sizeof(with_port), "%s:" DEFAULT_PORT, text);
	return address_split(with_port, ret, err);
}

/* Checks that ADDRESS can be bound, and replaces port 0 by a free port. */
static int try_to_listen(struct address *address, struct reterr *err)
{
	char text[MEMBER_ADDRESS_MAX + 1];
	int sockets[ADDRESS_SOCKETS_MAX];
	uint16_t port;

	int r = address_join(address, text, err);
	if (r < 0)
		return r;
	int count = address_listen(text, sockets, err);
	if (count < 0)
		return count;
	r = address_port(sockets[0], &port);
	while (count > 0)
		fd_close(&sockets[--count]);
	if (r < 0)
		return reterr_set(err, r, "%s", strerror(-r));
	(void)snprintf(address->port, sizeof(address->port), "%" PRIu16, port);
	return 0;
}

/* Neither the wildcards 0.0.0.0 and :: nor port 0 can. */
static bool can_advertise(const struct address *address)
{
	return strspn(address->host, "0.:") < strlen(address->host) &&
	       strcmp(address->port, "0") != 0;
}

int membership_set_addresses(const char *listen, const char *address, struct identity *ret,
			     struct reterr *err)
{
	struct address listens, reached;

	int r = membership_read_address(listen ? listen : DEFAULT_LISTEN, &listens, err);
	if (r == 0)
		r = try_to_listen(&listens, err);
	if (r < 0)
		return r;
	reached = listens;
	if (address) {
		r = membership_read_address(address, &reached, err);
		if (r < 0)
			return r;
	}
	if (!can_advertise(&reached))
		return reterr_set(
			err, -EINVAL,
			"the other members need an address at which they reach this machine: "
			"give it with --address, such as --address server1:%s",
			listens.port);
	r = address_join(&listens, ret->listen, err);
	return r < 0 ? r : address_join(&reached, ret->address, err);
}

/* ---- Founding and joining -------------------------------------------------------------------- */

static int found(struct membership *membership, struct reterr *err)
{
	CLEANUP(buf_done) struct buf request = {};

	int r = ca_make(&membership->identity.cluster, &membership->ca, &membership->ca_key, err);
	if (r == 0)
		r = ca_request(&membership->key, &request, err);
	if (r == 0)
		r = ca_sign(buf_slice(&membership->ca), buf_slice(&membership->ca_key),
			    buf_slice(&request), membership->identity.node, CA_FOREVER,
			    &membership->certificate, err);
	return r;
}

int membership_found(const struct uuid *store, uint32_t node, uint64_t block_size,
		     struct membership *ret, struct reterr *err)
{
	struct identity *identity = &ret->identity;
	struct cluster_config *config = &ret->state.config;

	int r = uuid_random(&identity->cluster);
	if (r < 0)
		return reterr_set(err, r, "cannot generate random numbers: %s", strerror(-r));
	identity->node = node;
	identity->block_size = block_size;
	*config = (struct cluster_config){.number = 1, .node_last = node, .count = 1};
	config->members[0] = (struct member){.node = node, .store = *store, .votes = true};
	(void)snprintf(config->members[0].address, sizeof(config->members[0].address), "%s",
		       identity->address);
	r = found(ret, err);
	if (r < 0)
		membership_done(ret);
	return r;
}

/* Copies the reply to JOIN or RENEW into MEMBERSHIP. */
static int take_joined(struct membership *membership, const struct buf *answer, struct reterr *err)
{
	struct control_joined joined;

	int r = control_read_joined(buf_slice(answer), &joined);
	if (r < 0)
		return reterr_set(err, r, "malformed reply from the cluster");
	membership->identity.cluster = joined.cluster;
	membership->identity.node = joined.node;
	membership->identity.block_size = joined.block_size;
	membership->state.config = joined.config;
	membership->ca.max = membership->ca_key.max = membership->certificate.max =
		CONTROL_SIZE_MAX;
	r = buf_append(&membership->ca, joined.ca.data, joined.ca.size);
	if (r == 0)
		r = buf_append(&membership->ca_key, joined.ca_key.data, joined.ca_key.size);
	if (r == 0)
		r = buf_append(&membership->certificate, joined.certificate.data,
			       joined.certificate.size);
	membership->settings.max = CONTROL_SIZE_MAX;
	if (r == 0)
		r = buf_append(&membership->settings, joined.settings.data, joined.settings.size);
	return r < 0 ? reterr_set(err, r, "out of memory") : 0;
}

static int check_own_ca(const struct ca *ca, const struct join_token *token, struct reterr *err)
{
	uint8_t fingerprint[CA_FINGERPRINT_SIZE];

	int r = ca_fingerprint(buf_slice(&ca->certificate), fingerprint, err);
	if (r == 0 && memcmp(fingerprint, token->fingerprint, sizeof(fingerprint)) != 0)
		r = reterr_set(err, -EACCES,
			       "--ca-cert is not the CA of the member that issued the join token");
	return r;
}

/* Creates a key, sends REQUEST with TOKEN, and stores the reply in RET. */
static int ask_with_token(const struct join_token *token, struct control_request request,
			  struct membership *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf certificate = {};
	CLEANUP(ca_secret_done) struct buf answer = {};

	int r = ret->own_ca ? check_own_ca(ret->own_ca, token, err) : 0;
	if (r == 0)
		r = ca_request(&ret->key, &certificate, err);
	if (r == 0) {
		if (!ret->own_ca)
			request.payload = buf_slice(&certificate);
		memcpy(request.secret, token->secret, sizeof(request.secret));
		(void)snprintf(request.address, sizeof(request.address), "%s",
			       ret->identity.address);
		r = control_join(token, &request, &answer, err);
	}
	if (r == 0)
		r = take_joined(ret, &answer, err);
	if (r == 0 && ret->own_ca)
		r = ca_certify(ret->own_ca, buf_slice(&certificate), &ret->identity.cluster,
			       ret->identity.node, &ret->certificate, err);
	if (r < 0)
		membership_done(ret);
	return r;
}

int membership_join(const struct join_token *token, const struct uuid *attempt,
		    struct membership *ret, struct reterr *err)
{
	struct control_request request = {.type = CONTROL_JOIN, .attempt = *attempt};
	struct cluster_config *config = &ret->state.config;

	int r = join_token_store(token->secret, &request.store, err);
	if (r == 0)
		r = ask_with_token(token, request, ret, err);
	/* A repetition may have another port. The others learn of it as after a move. */
	for (unsigned i = 0; r == 0 && i < config->count; i++)
		if (config->members[i].node == ret->identity.node)
			memcpy(config->members[i].address, ret->identity.address,
			       sizeof(config->members[i].address));
	return r;
}

bool membership_has_joined(const char *store, const struct join_token *token,
			   struct membership *ret)
{
	struct reterr ignored = {};

	if (identity_read(store, &ret->identity, &ignored) < 0 ||
	    state_read(ret->identity.directory, &ret->state, &ignored) < 0)
		return false;
	const struct member *self = cluster_config_find(&ret->state.config, ret->identity.node);
	return self && join_token_made(token->secret, &self->store);
}

int membership_enroll(const struct join_token *token, const struct uuid *store,
		      struct membership *ret, struct reterr *err)
{
	return ask_with_token(
		token, (struct control_request){.type = CONTROL_ENROLL, .store = *store}, ret, err);
}

/* ---- The store -------------------------------------------------------------------------------- */

static int write_certificates(const struct membership *membership, const struct identity *identity,
			      struct reterr *err)
{
	const struct buf none = {};
	const struct {
		const char *name;
		const struct buf *data;
	} files[] = {
		{"ca.pem", &membership->ca},
		{"ca.key", &membership->ca_key},
		{"node.pem", &membership->certificate},
		{"node.key", &membership->key},
		{TRUSTED_FILE, &none}, /* of an interrupted rotation */
		{NEXT_KEY_FILE, &none},
	};

	int r = 0;

	for (size_t i = 0; r == 0 && i < ARRAY_SIZE(files); i++)
		r = files[i].data->size > 0 ? identity_write_file(identity, files[i].name,
								  buf_slice(files[i].data), err)
					    : identity_remove_file(identity, files[i].name, err);
	return r;
}

int membership_write(const struct membership *membership, const char *store, struct reterr *err)
{
	struct identity identity = membership->identity;

	int r = identity_prepare(store, &identity, err);
	if (r == 0)
		r = write_certificates(membership, &identity, err);
	if (r == 0)
		r = state_write(identity.directory, &membership->state, err);
	return r < 0 ? r : identity_write(&identity, err);
}

/* Requests a certificate for RET's identity from the CA that issued TOKEN. */
static int ask_renewal(const struct join_token *token, struct membership *ret, struct reterr *err)
{
	struct member_state state;

	int r = state_read(ret->identity.directory, &state, err);
	if (r < 0)
		return r;
	const struct member *self = cluster_config_find(&state.config, ret->identity.node);
	if (!self)
		return reterr_set(
			err, -ENOENT,
			"it was removed from its cluster: delete it, and let an empty store join");
	return ask_with_token(token,
			      (struct control_request){.type = CONTROL_RENEW,
						       .node = self->node,
						       .store = self->store},
			      ret, err);
}

int membership_check_store(const struct identity *identity, const struct uuid *store,
			   struct reterr *err)
{
	struct member_state state;

	int r = state_read(identity->directory, &state, err);
	if (r < 0)
		return r;
	const struct member *self = cluster_config_find(&state.config, identity->node);
	if (!self || uuid_equal(&self->store, store))
		return 0;
	return reterr_set(
		err, -ESTALE,
		"its directory " CLUSTER_DIRECTORY
		"/ belongs to another store, which was member %u. "
		"Remove that member with `protofs cluster remove`, and let an empty store join",
		identity->node);
}

bool membership_ca(const struct identity *identity, char ret[static MEMBERSHIP_CA_SIZE])
{
	CLEANUP(buf_done) struct buf pem = {};
	struct hash fingerprint;

	if (identity_read_file(identity, "ca.pem", &pem, nullptr) < 0 ||
	    ca_fingerprint(buf_slice(&pem), fingerprint.bytes, nullptr) < 0)
		return false;
	(void)hash_format(&fingerprint, ret);
	return true;
}

int membership_retire(const struct identity *identity, const uint8_t *fingerprint, struct buf *ret,
		      struct reterr *err)
{
	char own[MEMBERSHIP_CA_SIZE], next[MEMBERSHIP_CA_SIZE] = "";
	struct hash hash;

	int r = identity_read_file(identity, RETIRED_FILE, ret, err);
	if (r < 0 && r != -ENOENT)
		return r;
	if (fingerprint) {
		memcpy(hash.bytes, fingerprint, sizeof(hash.bytes));
		(void)hash_format(&hash, next);
	}
	if (fingerprint && ret->size > 0 && memmem(ret->data, ret->size, next, strlen(next)))
		return reterr_set(err, -EKEYREVOKED,
				  "member %" PRIu32 " has retired the CA %s, which cannot be used "
				  "again. Use the current CA, or a new one",
				  identity->node, next);
	if (!membership_ca(identity, own) || strcmp(own, next) == 0)
		return 0;
	if (ret->size + sizeof(own) > RETIRED_SIZE_MAX) { /* drop the oldest line */
		ret->size -= sizeof(own);
		memmove(ret->data, ret->data + sizeof(own), ret->size);
	}
	r = buf_printf(ret, "%s\n", own);
	return r < 0 ? reterr_set(err, r, "out of memory") : 0;
}

int membership_renew(const struct identity *identity, const struct join_token *token,
		     const struct ca *own_ca, struct reterr *err)
{
	CLEANUP(membership_done)
	struct membership membership = {.identity = *identity, .own_ca = own_ca};
	CLEANUP(buf_done) struct buf retired = {};

	int r = membership_retire(identity, token ? token->fingerprint : nullptr, &retired, err);
	if (r == 0)
		r = token ? ask_renewal(token, &membership, err) : found(&membership, err);
	if (r == 0)
		r = identity_write_file(identity, RETIRED_FILE, buf_slice(&retired), err);
	/* An old token would disclose the new CA's key. */
	if (r == 0)
		r = join_token_revoke_all(identity, err);
	return r < 0 ? r : write_certificates(&membership, identity, err);
}

/* ---- Moving ----------------------------------------------------------------------------------- */

static int set_member(struct cluster_config *config, const struct moved_member *moved,
		      struct reterr *err)
{
	const struct member *found = cluster_config_find(config, moved->node);
	struct address address;

	if (!found)
		return reterr_set(err, -ENOENT, "its cluster has no member %" PRIu32, moved->node);
	struct member *member = &config->members[found - config->members];
	int r = membership_read_address(moved->address, &address, err);
	if (r == 0)
		r = address_join(&address, member->address, err);
	if (r == 0 && (!can_advertise(&address) || !member_address_is_valid(member->address)))
		r = reterr_set(err, -EINVAL, "'%.255s' is not a usable member address",
			       moved->address);
	return r;
}

/* The configuration keeps its number: addresses have no part in elections. */
int membership_set_members(const struct identity *identity, const struct moved_member *others,
			   unsigned count, struct reterr *err)
{
	const struct moved_member self = {.node = identity->node, .address = identity->address};
	struct member_state state;

	int r = state_read(identity->directory, &state, err);
	for (unsigned i = 0; r == 0 && i < count; i++)
		r = set_member(&state.config, &others[i], err);
	if (r == 0)
		r = set_member(&state.config, &self, err);
	if (r == 0)
		r = state_write(identity->directory, &state, err);
	return r < 0 ? r : identity_write(identity, err);
}

int membership_move(const char *store, const struct identity *addresses, bool alone,
		    struct reterr *err)
{
	struct identity identity;
	struct member_state state;

	int r = identity_read(store, &identity, err);
	if (r == 0)
		r = state_read(identity.directory, &state, err);
	if (r < 0)
		return r;
	if (alone && state.config.count != 1)
		return reterr_set(err, -EBUSY, "it is already a member of a cluster");
	memcpy(identity.listen, addresses->listen, sizeof(identity.listen));
	memcpy(identity.address, addresses->address, sizeof(identity.address));
	return membership_set_members(&identity, nullptr, 0, err);
}
