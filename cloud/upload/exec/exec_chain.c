/* Executes the steps that verify and extend the manifest chain. */
#include <errno.h>
#include <stdlib.h>

#include "base/invariant.h"
#include "base/model/errors.h"
#include "base/model/remedy.h"
#include "cloud/attach/attach.h"
#include "cloud/manifest/carried.h"
#include "cloud/manifest/timeline.h"
#include "cloud/upload/exec/exec.h"

/* ---- The chain ------------------------------------------------------------------------------ */

/* Returns 1 if the manifest exists with HASH, 0 if it is absent, -EEXIST if it differs. */
static int probe_manifest(struct block_store *store, uint64_t n, const struct hash *hash,
			  struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;
	int r = block_store_head(store, block_key_of_manifest(n, key), &head, err);
	if (r == -ENOENT)
		return 0;
	if (r < 0)
		return r;
	return hash && hash_equal(&head.hash, hash) ? 1 : -EEXIST;
}

/* Whether FOUND, a result of probe_manifest(), shows another writer's manifest, of any key or format. */
static bool is_foreign(int found)
{
	return found == -EEXIST || found == -EKEYREJECTED || found == -ENOKEY ||
	       found == -ERR_WRONG_ENCODING;
}

/*
 * Deletes the draft if it was uploaded early into a remote that lacks its predecessor. No reader can
 * use it there, and it would make an empty remote look rolled back.
 */
static int withdraw(struct upload_io *io, const struct upload_draft *draft, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	const uint64_t n = draft->manifest.n;

	if (draft->state < DRAFT_PRINTED || !upload_may_be_early(&draft->manifest))
		return 0;
	int r = probe_manifest(io->store, n + 1, nullptr, err);
	if (r == 0)
		r = probe_manifest(io->store, n, &draft->hash, err);
	if (r > 0)
		r = block_store_delete(io->store, block_key_of_manifest(n, key), err);
	return is_foreign(r) || r == -EACCES ? 0 : r;
}

/* Whether FOUND, the result of probing the confirmed manifest, shows that it is lost. */
static bool is_lost(int found)
{
	return found == 0 || is_foreign(found);
}

/*
 * Returns FOUND, the result of probing the confirmed manifest, or 1 if that manifest is merely corrupt:
 * it is invalid, and follows one of this store. It still occupies its number, so the next one fences
 * as usual.
 */
static int excuse_corrupt(struct upload_io *io, const struct upload_plan *plan, int found,
			  struct upload_result *ret)
{
	const struct upload_chain *chain = &plan->chain;
	CLEANUP(manifest_done) struct manifest manifest = {};
	struct hash hash;

	if ((found != -EEXIST && found != -EBADMSG) || !plan->audit.enabled || chain->n < 2 ||
	    manifest_get(io->store, chain->n, nullptr, &manifest, &hash, nullptr) != -EBADMSG ||
	    manifest_get(io->store, chain->n - 1, nullptr, &manifest, &hash, nullptr) < 0)
		return found;
	ret->corrupt_end = uuid_equal(&manifest.owner, &plan->store) &&
			   (manifest.session == chain->claim.session || chain->claim.n == chain->n);
	return ret->corrupt_end ? 1 : found;
}

/* Returns 0 if the chain ends with the confirmed manifest or the draft; -EEXIST if it goes on. */
static int check_end(struct upload_io *io, const struct upload_plan *plan, struct reterr *err)
{
	const struct hash *pending = plan->draft.state >= DRAFT_PRINTED ? &plan->draft.hash
									: nullptr;

	int r = probe_manifest(io->store, plan->chain.n + 1, pending, err);
	/* Until its own claim, the store may be a stale copy whose next number was pruned. */
	if (r >= 0 && plan->phase != PHASE_RUN)
		r = timeline_check_end(io->store, plan->chain.n + (pending != nullptr), err);
	return r < 0 ? r : 0;
}

void upload_verify(struct upload_io *io, const struct upload_plan *plan,
		   const struct upload_step *step, struct upload_result *ret)
{
	const struct upload_chain *chain = &plan->chain;
	int r = chain->n > 0 ? probe_manifest(io->store, chain->n, &chain->hash, &ret->err) : 1;
	r = excuse_corrupt(io, plan, r, ret);
	const bool lost = is_lost(r);

	if (lost)
		r = withdraw(io, &plan->draft, &ret->err);
	else if (r > 0)
		r = check_end(io, plan, &ret->err);
	ret->r = (lost && r == 0) || r == -EEXIST ? upload_reconsider(io, plan, step, ret) : r;
}

/* ---- The requests that upload a manifest ---- */

struct request {
	int (*send)(struct request *request); /* nullptr: it is not needed */
	struct block_store *store;
	const struct upload_draft *draft;
	const struct manifest_delta *delta;
	pthread_t thread;
	bool threaded;

	int r;
	uint64_t bytes; /* that were stored */
	struct hash hash;
	struct reterr err;
};

/* In the order in which their results matter. */
enum { PREDECESSOR, MANIFEST, YIELD, DELTAS, REQUESTS_MAX = DELTAS + MANIFEST_CARRIED_MAX };

static int send_head(struct request *request)
{
	const struct manifest *draft = &request->draft->manifest;
	return draft->n > 1 ? probe_manifest(request->store, draft->n - 1, &draft->previous,
					     &request->err)
			    : 1;
}

/* The same in one round trip for an encoded object, whose HEAD takes two. */
static int send_get(struct request *request)
{
	const struct manifest *draft = &request->draft->manifest;
	const size_t size = 2 * (size_t)MANIFEST_CARRIED_SIZE_MAX;
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;

	uint8_t *text = malloc(size);
	int r = text ? block_store_get(request->store, block_key_of_manifest(draft->n - 1, key),
				       text, size, &head, &request->err)
		     : -ENOMEM;
	free(text);
	if (r == 0)
		return hash_equal(&head.hash, &draft->previous) ? 1 : -EEXIST;
	return r == -ENOENT || r == -EFBIG || r == -EBADMSG || r == -ENOMEM ? send_head(request)
									    : r;
}

/* -EEXIST another manifest has the number. */
static int send_manifest(struct request *request)
{
	const struct upload_draft *draft = request->draft;
	char key[BLOCK_KEY_MAX + 1];

	int r = block_store_put(request->store, block_key_of_manifest(draft->manifest.n, key),
				draft->text.data, draft->text.size, BLOCK_NO_FRAME, &request->err);
	if (r == 0)
		request->bytes = draft->text.size;
	if (r != -EEXIST)
		return r;
	r = probe_manifest(request->store, draft->manifest.n, &draft->hash, &request->err);
	return r == 0 ? -EAGAIN : r; /* deleted again meanwhile */
}

/* A failure only delays a take-over, until the next look. */
static int send_yield(struct request *request)
{
	struct block_head head;
	if (block_store_head(request->store, "owner", &head, nullptr) == 0)
		request->hash = head.hash;
	return 0;
}

static int send_delta(struct request *request)
{
	int r = carried_put(request->store, request->delta, &request->err);
	if (r > 0)
		request->bytes = manifest_delta_size(request->delta);
	return r;
}

static void *run_request(void *arg)
{
	struct request *request = arg;
	request->r = request->send(request);
	return nullptr;
}

/*
 * Sends all requests at once, the manifest from this thread. Any order is safe, so without threads
 * they go one by one, from a start that the draft's hash picks.
 */
static void send_all(const struct upload_io *io, struct request *requests, size_t count)
{
	const size_t start = requests[MANIFEST].draft->hash.bytes[0];

	for (size_t i = count; io->sending && i-- > 0;)
		requests[i].threaded = i != MANIFEST && requests[i].send &&
				       pthread_create(&requests[i].thread, nullptr, run_request,
						      &requests[i]) == 0;
	for (size_t i = 0; i < count; i++) {
		struct request *request = &requests[(start + i) % count];
		if (request->send && !request->threaded)
			(void)run_request(request);
	}
	for (size_t i = 0; i < count; i++)
		if (requests[i].threaded)
			(void)pthread_join(requests[i].thread, nullptr);
}

/* -EEXIST the predecessor is lost. */
static int judge_predecessor(struct upload_io *io, const struct request *request,
			     struct upload_result *ret)
{
	if (request->r < 0)
		ret->err = request->err;
	if (!is_lost(request->r))
		return request->r < 0 ? request->r : 0;
	int r = withdraw(io, request->draft, &ret->err);
	return r < 0 ? r : -EEXIST;
}

static int judge_put(const struct request *request, struct upload_result *ret)
{
	if (request->r >= 0)
		return 0;
	ret->err = request->err;
	if (request->r != -EEXIST || !request->delta)
		return request->r;
	ret->fenced = true;
	return remedy_add(&ret->err,
			  reterr_set(&ret->err, -EROFS, "another owner writes to this bucket: %s",
				     request->err.text),
			  REMEDY_TAKE_BACK);
}

/*
 * Readers walk the chain backwards, so a manifest counts only if its predecessor is there. -EEXIST
 * the chain does not end with the draft.
 */
static int put_draft(struct upload_io *io, const struct upload_plan *plan,
		     const struct upload_step *step, struct upload_result *ret)
{
	const struct upload_draft *draft = &plan->draft;
	const size_t count = DELTAS + draft->manifest.carried_count;
	struct request requests[REQUESTS_MAX] = {};
	struct block_store_status status;

	invariant(count >= DELTAS && count <= REQUESTS_MAX);
	for (size_t i = 0; i < count; i++)
		requests[i] = (struct request){.store = io->store, .draft = draft};
	for (size_t i = DELTAS; i < count; i++) {
		requests[i].send = send_delta;
		requests[i].delta = &draft->manifest.carried[i - DELTAS];
	}
	requests[MANIFEST].send = send_manifest;
	requests[YIELD].send = step->listens ? send_yield : nullptr;
	block_store_status(io->store, &status);
	if (step->early) {
		requests[PREDECESSOR].send = status.encoded ? send_get : send_head;
	} else {
		requests[PREDECESSOR].r =
			excuse_corrupt(io, plan, send_head(&requests[PREDECESSOR]), ret);
		if (requests[PREDECESSOR].r <= 0)
			return judge_predecessor(io, &requests[PREDECESSOR], ret);
	}
	send_all(io, requests, count);
	requests[PREDECESSOR].r = excuse_corrupt(io, plan, requests[PREDECESSOR].r, ret);
	int r = judge_predecessor(io, &requests[PREDECESSOR], ret);
	for (size_t i = MANIFEST; i < count; i++) {
		ret->bytes += requests[i].bytes;
		if (r == 0)
			r = judge_put(&requests[i], ret);
	}
	ret->yield = requests[YIELD].hash;
	/* Some servers reveal a lack of conditional writes only now. */
	block_store_status(io->store, &status);
	ret->weak = !status.conditional;
	if (r == 0 && draft->manifest.is_claim)
		r = timeline_check_claim(io->store, draft->manifest.n, &ret->err);
	return r;
}

void upload_put_manifest(struct upload_io *io, const struct upload_plan *plan,
			 const struct upload_step *step, struct upload_result *ret)
{
	ret->r = put_draft(io, plan, step, ret);
	if (ret->r != -EEXIST)
		return;
	ret->r = upload_reconsider(io, plan, step, ret);
	if (ret->r == 0) /* the verification after this failure begins to fill it */
		ret->r = reterr_set(&ret->err, -EAGAIN, "the bucket has lost all its manifests");
}
