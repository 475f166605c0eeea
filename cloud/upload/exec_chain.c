/* Executes the steps that verify and extend the manifest chain, and that detect another owner. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "cloud/manifest/carried.h"
#include "cloud/upload/exec.h"

/* ---- Naming the owner ---- */

static void format_time(uint64_t ns, char *text, size_t size)
{
	time_t seconds = (time_t)(ns / 1000000000);
	struct tm tm;
	if (ns == 0 || !gmtime_r(&seconds, &tm) ||
	    strftime(text, size, "at %Y-%m-%d %H:%M:%S UTC", &tm) == 0)
		(void)snprintf(text, size, "at an unknown time");
}

int upload_report_owner(struct upload_io *io, uint64_t n, const char *what,
			struct upload_result *ret)
{
	struct manifest manifest;
	struct block_head head;
	struct hash hash;
	char uuid[UUID_TEXT_LENGTH + 1], when[64];
	ret->fenced = true;
	int r = manifest_get(io->store, n, NULL, &manifest, &hash, &head);
	if (r < 0)
		return reterr_set(&ret->err, -EROFS,
				  "another owner writes to this remote: %s. " UPLOAD_FENCED_ADVICE,
				  what);
	format_time(head.modified_ns, when, sizeof(when));
	manifest_done(&manifest);
	if (uuid_equal(&manifest.owner, &io->owner))
		return reterr_set(
			&ret->err, -EROFS,
			"this remote or this store's directory was rolled back to an older "
			"copy, or a copy of it writes there: the store itself put manifest "
			"%" PRIu64 " on host %s %s (%s). " UPLOAD_FENCED_ADVICE,
			n, manifest.host, when, what);
	return reterr_set(&ret->err, -EROFS,
			  "another owner writes to this remote: store %s on host %s put "
			  "manifest %" PRIu64 " %s (%s). " UPLOAD_FENCED_ADVICE,
			  uuid_format(&manifest.owner, uuid), manifest.host, n, when, what);
}

/* ---- The chain ------------------------------------------------------------------------------ */

/* Returns 1 if the manifest exists with HASH, 0 if it is absent, -EEXIST if it differs. */
static int look_at(struct block_store *store, uint64_t n, const struct hash *hash,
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

/*
 * Explains why confirmed manifest N is missing. -ENOENT the remote is empty; -EBADMSG the remote
 * was rolled back; -EROFS this store is stale: there are manifests beyond NEXT, and N has expired.
 */
static int report_missing(struct upload_io *io, uint64_t n, uint64_t next,
			  struct upload_result *ret)
{
	uint64_t newest;
	int r = manifest_find_newest(io->store, &ret->err, &newest);
	if (r == -ENOENT)
		return reterr_set(&ret->err, r, "the remote has lost everything");
	if (r < 0)
		return r;
	if (newest > next)
		return upload_report_owner(io, newest, "it came after ours", ret);
	return reterr_set(&ret->err, -EBADMSG,
			  "the remote was rolled back to an older copy: manifest %" PRIu64
			  ", the newest of this store, is missing there. Bring it back, or "
			  "upload to another, empty remote (`cloud =` in cloud.conf)",
			  n);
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
	int r = look_at(io->store, n + 1, NULL, err);
	if (r == 0)
		r = look_at(io->store, n, &draft->hash, err);
	if (r > 0)
		r = block_store_delete(io->store, block_key_of_manifest(n, key), err);
	return r == -EEXIST || r == -EACCES ? 0 : r;
}

/* Turns FOUND, what look_at() said of confirmed manifest N, into 0 or an error of report_missing(). */
static int judge_confirmed(struct upload_io *io, const struct upload_draft *draft, uint64_t n,
			   int found, struct upload_result *ret)
{
	if (found != 0 && found != -EEXIST)
		return found < 0 ? found : 0;
	int r = withdraw(io, draft, &ret->err);
	if (r < 0)
		return r;
	return found == 0 ? report_missing(io, n, n + (draft->state >= DRAFT_PRINTED), ret)
			  : upload_report_owner(io, n, "it is not ours", ret);
}

void upload_verify(struct upload_io *io, const struct upload_draft *draft,
		   const struct upload_step *step, struct upload_result *ret)
{
	const int found = step->n > 0 ? look_at(io->store, step->n, &step->hash, &ret->err) : 1;
	int r = judge_confirmed(io, draft, step->n, found, ret);
	ret->empty = found == 0 && r == -ENOENT;
	if (r == 0)
		r = look_at(io->store, step->n + 1, step->has_pending ? &step->pending : NULL,
			    &ret->err);
	if (r == -EEXIST)
		r = upload_report_owner(io, step->n + 1, "it was not there before", ret);
	ret->r = r < 0 && !ret->empty ? r : 0;
}

/* ---- The requests that upload a manifest ---- */

struct request {
	int (*send)(struct request *request); /* NULL: it is not needed */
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
	return draft->n > 1 ? look_at(request->store, draft->n - 1, &draft->previous, &request->err)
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
	r = look_at(request->store, draft->manifest.n, &draft->hash, &request->err);
	return r == 0 ? -EAGAIN : r; /* deleted again meanwhile */
}

/* A failure only delays a take-over, until the next look. */
static int send_yield(struct request *request)
{
	struct block_head head;
	if (block_store_head(request->store, "owner", &head, NULL) == 0)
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
	return NULL;
}

/*
 * Sends all requests at once, the manifest from this thread. Any order is safe, so without threads
 * they go one by one, from a start that the draft's hash picks.
 */
static void send_all(const struct upload_io *io, struct request *requests, size_t count)
{
	const size_t start = requests[MANIFEST].draft->hash.bytes[0];

	for (size_t i = count; io->sending && i-- > 0;)
		requests[i].threaded =
			i != MANIFEST && requests[i].send &&
			pthread_create(&requests[i].thread, NULL, run_request, &requests[i]) == 0;
	for (size_t i = 0; i < count; i++) {
		struct request *request = &requests[(start + i) % count];
		if (request->send && !request->threaded)
			(void)run_request(request);
	}
	for (size_t i = 0; i < count; i++)
		if (requests[i].threaded)
			(void)pthread_join(requests[i].thread, NULL);
}

/* The verification after a failure decides what to do about a missing predecessor. */
static int judge_predecessor(struct upload_io *io, const struct request *request,
			     struct upload_result *ret)
{
	if (request->r < 0)
		ret->err = request->err;
	int r = judge_confirmed(io, request->draft, request->draft->manifest.n - 1, request->r,
				ret);
	return r == -ENOENT ? -EAGAIN : r;
}

static int judge_put(struct upload_io *io, const struct request *request, struct upload_result *ret)
{
	if (request->r == -EEXIST)
		return upload_report_owner(io, request->draft->manifest.n,
					   request->delta ? request->err.text : "ours came later",
					   ret);
	if (request->r >= 0)
		return 0;
	ret->err = request->err;
	return request->r;
}

/*
 * Readers walk the chain backwards, so a manifest counts only if its predecessor is there. That also
 * fences a store whose next number is free again, since the new owner has deleted old manifests.
 */
void upload_put_manifest(struct upload_io *io, const struct upload_draft *draft,
			 const struct upload_step *step, struct upload_result *ret)
{
	const size_t count = DELTAS + draft->manifest.carried_count;
	struct request requests[REQUESTS_MAX] = {0};
	struct block_store_status status;

	for (size_t i = 0; i < count; i++)
		requests[i] = (struct request){.store = io->store, .draft = draft};
	for (size_t i = DELTAS; i < count; i++) {
		requests[i].send = send_delta;
		requests[i].delta = &draft->manifest.carried[i - DELTAS];
	}
	requests[MANIFEST].send = send_manifest;
	requests[YIELD].send = step->listens ? send_yield : NULL;
	block_store_status(io->store, &status);
	if (step->early) {
		requests[PREDECESSOR].send = status.encoded ? send_get : send_head;
	} else {
		requests[PREDECESSOR].r = send_head(&requests[PREDECESSOR]);
		ret->r = judge_predecessor(io, &requests[PREDECESSOR], ret);
		if (ret->r < 0)
			return;
	}
	send_all(io, requests, count);
	ret->r = judge_predecessor(io, &requests[PREDECESSOR], ret);
	for (size_t i = MANIFEST; i < count; i++) {
		ret->bytes += requests[i].bytes;
		if (ret->r == 0)
			ret->r = judge_put(io, &requests[i], ret);
	}
	ret->yield = requests[YIELD].hash;
	/* Some servers reveal a lack of conditional writes only now. */
	block_store_status(io->store, &status);
	ret->weak = !status.conditional;
}
