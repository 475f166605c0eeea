/*
 * The request has a nonce in its field `store`, and the proof of that nonce in `secret`. The answer:
 *
 *   0   16 bytes  the nonce
 *   16  u8        1 for a member
 *   17  16 bytes  fingerprint
 *   33  16 bytes  incarnation
 *   49  16 bytes  digest of the peers
 *   65  16 bytes  the proof of all that precedes it
 */
#include "cluster/admin/discovery.h"

#include <errno.h>
#include <string.h>

#include "cluster/admin/control_client.h"
#include "net/crypto_error.h"

constexpr int AT_MEMBER = 16;
constexpr int AT_FINGERPRINT = 17;
constexpr int AT_INCARNATION = 33;
constexpr int AT_PEERS = 49;
constexpr int AT_PROOF = 65;
constexpr int ANSWER_SIZE = AT_PROOF + SECRET_PROOF_SIZE;

static_assert((int)SECRET_PROOF_SIZE == (int)JOIN_SECRET_SIZE, "a proof replaces a join token");
static_assert(AT_FINGERPRINT + CA_FINGERPRINT_SIZE == AT_INCARNATION, "the layout above");

static struct slice store_of(const struct control_request *request)
{
	return (struct slice){.data = request->store.bytes, .size = sizeof(request->store.bytes)};
}

int discovery_ask(const struct secret *secret, const char *address, struct discovery *ret,
		  struct reterr *err)
{
	CLEANUP(buf_done) struct buf answer = {};
	struct control_request request = {.type = CONTROL_DISCOVER};

	int r = uuid_random(&request.store);
	if (r == 0)
		r = secret_prove(secret, SECRET_ASK, store_of(&request), request.secret);
	if (r < 0)
		return reterr_set(err, r, "%s", strerror(-r));
	r = control_call_unverified(address, &request, &answer, err);
	if (r < 0)
		return r;
	if (answer.size < ANSWER_SIZE || memcmp(answer.data, request.store.bytes, AT_MEMBER) != 0 ||
	    !secret_verify(secret, SECRET_ANSWER,
			   (struct slice){.data = answer.data, .size = AT_PROOF},
			   answer.data + AT_PROOF))
		return reterr_set(err, -EBADMSG,
				  "its answer does not prove that it has the secret");
	ret->is_member = answer.data[AT_MEMBER] != 0;
	memcpy(ret->fingerprint, answer.data + AT_FINGERPRINT, sizeof(ret->fingerprint));
	memcpy(ret->incarnation.bytes, answer.data + AT_INCARNATION,
	       sizeof(ret->incarnation.bytes));
	memcpy(ret->peers, answer.data + AT_PEERS, sizeof(ret->peers));
	return 0;
}

int discovery_check(const struct secret *secret, enum secret_purpose purpose,
		    const struct control_request *request, struct reterr *err)
{
	if (!secret)
		return reterr_set(err, -EACCES,
				  "it is a member without a secret: run it with `protofs cluster "
				  "start` instead of `protofs mount`");
	if (!secret_verify(secret, purpose, store_of(request), request->secret))
		return reterr_set(
			err, -EACCES,
			"it has a different secret: give all members the same --secret-file");
	return 0;
}

int discovery_answer(const struct secret *secret, const struct control_request *request,
		     const struct discovery *self, struct buf *out, struct reterr *err)
{
	uint8_t answer[ANSWER_SIZE];

	int r = discovery_check(secret, SECRET_ASK, request, err);
	if (r < 0)
		return r;
	memcpy(answer, request->store.bytes, AT_MEMBER);
	answer[AT_MEMBER] = self->is_member;
	memcpy(answer + AT_FINGERPRINT, self->fingerprint, sizeof(self->fingerprint));
	memcpy(answer + AT_INCARNATION, self->incarnation.bytes, sizeof(self->incarnation.bytes));
	memcpy(answer + AT_PEERS, self->peers, sizeof(self->peers));
	r = secret_prove(secret, SECRET_ANSWER, (struct slice){.data = answer, .size = AT_PROOF},
			 answer + AT_PROOF);
	if (r == 0)
		r = buf_append(out, answer, sizeof(answer));
	return r < 0 ? reterr_set(err, r, "%s", crypto_strerror(r)) : 0;
}
