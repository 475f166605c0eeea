/*
 * A block store wrapper that verifies objects whose checksum metadata is missing, as it is after a
 * bucket was copied with `cp -r` or with many S3 tools.
 *
 * The only checksum left is the manifest's, which covers a whole segment. The first GET of such an
 * object therefore scans its segment. If the scan matches the manifest, the checksums of the scanned
 * objects stand in for their metadata. Otherwise every such object of the segment is refused, since
 * the corrupt one cannot be identified. Objects that have their metadata cost nothing here.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/lock.h"
#include "cloud/backend/block_list.h"
#include "cloud/backend/block_wrapper.h"
#include "cloud/cloud.h"
#include "cloud/manifest/chain.h"
#include "cloud/manifest/segment_checksum.h"

constexpr int RESCAN_MS =
	60000; /* a failed scan is repeated after this, as the bucket may be repaired */
constexpr int OBJECTS_MAX = 1 << 20; /* per segment */

struct scanned_object {
	uint64_t from;
	struct hash hash;
};

/* The result of scanning one segment. */
struct scan {
	struct scanned_object *objects;
	size_t count, capacity;
	uint64_t refused_until_ms;
};

struct verifier {
	struct block_wrapper wrapper;
	manifest_verifier_fn *applies;
	void *arg;
	/* Guards the rest. Held during a scan, which concurrent readers would otherwise repeat. */
	struct mutex lock;
	struct manifest_chain chain; /* read on first use */
	struct scan *scans;          /* one for each segment of CHAIN */
	uint64_t generation;         /* in which CHAIN was read */
};

struct scanner {
	struct verifier *verifier;
	struct scan *scan;
	struct segment_checksum checksum;
	uint8_t *block;
	struct reterr *err;
};

/* A delta that overlaps earlier objects is not compared with them: the reader does that. */
static int scan_object(void *arg, const struct block_object *object)
{
	struct scanner *s = arg;
	struct scan *scan = s->scan;
	struct block_head head;

	if (object->from > s->checksum.offset || object->from >= s->checksum.length)
		return 0;
	int r = block_store_get(s->verifier->wrapper.below, object->text, s->block,
				(size_t)s->verifier->chain.newest.block_size, &head, s->err);
	if (r < 0)
		return r;
	if (scan->count == OBJECTS_MAX ||
	    ARRAY_APPEND(scan, objects,
			 (struct scanned_object){.from = object->from, .hash = head.hash}) < 0)
		return reterr_set(s->err, -ENOMEM, "out of memory for the checksum of %s",
				  object->text);
	const uint64_t overlap = s->checksum.offset - object->from;
	if (overlap < head.size)
		segment_checksum_add(&s->checksum, s->block + overlap,
				     (size_t)(head.size - overlap));
	return 0;
}

/*
 * Fills SCAN, or leaves it empty if the segment does not match. Objects may be missing past LENGTH:
 * the operator then allowed that loss, and was warned that the rest cannot be verified.
 */
static int scan_segment(struct verifier *verifier, const struct manifest_segment *segment,
			uint64_t length, struct scan *scan, struct reterr *err)
{
	struct scanner s = {.verifier = verifier, .scan = scan, .err = err};

	scan->count = 0;
	s.block = malloc((size_t)verifier->chain.newest.block_size);
	int r = s.block && segment_checksum_init(&s.checksum, segment->length) == 0
			? block_list_segment(verifier->wrapper.below, &segment->uuid, "",
					     scan_object, &s, err)
			: reterr_set(err, -ENOMEM, "cannot verify a segment: out of memory");
	const bool incomplete = s.checksum.offset < segment->length && s.checksum.offset < length;
	const bool refused = r == 0 &&
			     (incomplete || segment_checksum_differs(&s.checksum, &segment->sum));
	if (refused)
		scan->refused_until_ms = clock_now_ms() + RESCAN_MS;
	if (refused || r < 0)
		scan->count = 0;
	segment_checksum_done(&s.checksum);
	free(s.block);
	return r;
}

static bool scan_has(const struct scan *scan, uint64_t from, const struct hash *hash)
{
	for (size_t i = 0; i < scan->count; i++)
		if (scan->objects[i].from == from && hash_equal(&scan->objects[i].hash, hash))
			return true;
	return false;
}

static void chain_done(struct verifier *verifier)
{
	for (size_t i = 0; i < verifier->chain.count; i++)
		free(verifier->scans[i].objects);
	free(verifier->scans);
	manifest_chain_done(&verifier->chain);
}

/* Moves the scans of the segments that are unchanged in CHAIN to SCANS. */
static void move_scans(struct verifier *verifier, const struct manifest_chain *chain,
		       struct scan *scans)
{
	for (size_t i = 0; i < verifier->chain.count; i++) {
		const struct manifest_segment *old = &verifier->chain.segments[i].segment;
		const struct chain_segment *now = manifest_chain_find(chain, &old->uuid);
		if (!now || !hash_equal(&now->segment.sum, &old->sum))
			continue;
		scans[now - chain->segments] = verifier->scans[i];
		verifier->scans[i] = (struct scan){};
	}
}

static int load_chain(struct verifier *verifier, uint64_t generation, struct reterr *err)
{
	struct manifest_chain chain = {};

	int r = manifest_chain_read_left(verifier->wrapper.below, err, &chain);
	struct scan *scans = r < 0 ? nullptr : calloc(chain.count + 1, sizeof(*scans));
	if (!scans) {
		manifest_chain_done(&chain);
		return r < 0 ? r
			     : reterr_set(err, -ENOMEM, "out of memory for the list of segments");
	}
	if (verifier->scans) {
		move_scans(verifier, &chain, scans);
		chain_done(verifier);
	}
	verifier->chain = chain;
	verifier->scans = scans;
	verifier->generation = generation;
	return r;
}

static bool is_outdated(const struct verifier *verifier, const struct uuid *segment,
			uint64_t length, uint64_t generation)
{
	const struct chain_segment *listed = manifest_chain_find(&verifier->chain, segment);

	return generation > verifier->generation && (!listed || listed->segment.length < length);
}

static int verify(struct verifier *verifier, const struct block_call *get,
		  const struct block_key *key, uint64_t length, uint64_t generation,
		  struct reterr *err)
{
	const uint64_t from = key->position + key->from;

	int r = !verifier->scans || is_outdated(verifier, &key->segment, length, generation)
			? load_chain(verifier, generation, err)
			: 0;
	if (r < 0)
		return r;
	const struct chain_segment *listed = manifest_chain_find(&verifier->chain, &key->segment);
	if (!listed || !listed->segment.summed || from >= listed->segment.length)
		return 0; /* no checksum covers it: see restore_point.unverifiable */
	struct scan *scan = &verifier->scans[listed - verifier->chain.segments];
	if (!scan_has(scan, from, &get->ret_head->hash) && clock_now_ms() >= scan->refused_until_ms)
		r = scan_segment(verifier, &listed->segment, length, scan, err);
	if (r < 0 || scan_has(scan, from, &get->ret_head->hash))
		return r;
	return reterr_set(
		err, -EBADMSG,
		"%s has lost its checksum, and its segment does not match the manifest's: an "
		"object is corrupt or missing; copy the bucket again",
		get->key);
}

static int verifier_around(struct block_wrapper *wrapper, struct block_call *call,
			   struct reterr *err)
{
	struct verifier *verifier = (struct verifier *)wrapper;
	struct block_key key;
	uint64_t length = 0, generation = 0;

	int r = block_wrapper_pass(wrapper, call, err);
	if (r < 0 || call->method != BLOCK_GET || call->ret_head->recorded ||
	    block_key_parse(call->key, &key) < 0 ||
	    (key.kind != BLOCK_KEY_BLOCK && key.kind != BLOCK_KEY_DELTA) ||
	    !verifier->applies(verifier->arg, &key.segment, &length, &generation))
		return r;
	mutex_lock(&verifier->lock);
	r = verify(verifier, call, &key, length, generation, err);
	mutex_unlock(&verifier->lock);
	return r;
}

static void verifier_done(struct block_wrapper *wrapper)
{
	struct verifier *verifier = (struct verifier *)wrapper;

	chain_done(verifier);
	mutex_done(&verifier->lock);
}

int manifest_verifier_new(struct block_store *below, manifest_verifier_fn *applies, void *arg,
			  struct block_store **ret)
{
	static const struct block_wrapper_ops ops = {.around = verifier_around,
						     .done = verifier_done};

	struct verifier *verifier = block_wrapper_new(sizeof(*verifier), &ops, below);
	if (!verifier)
		return -ENOMEM;
	verifier->applies = applies;
	verifier->arg = arg;
	mutex_init(&verifier->lock, "cloud.manifest_verifier");
	*ret = &verifier->wrapper.base;
	return 0;
}
