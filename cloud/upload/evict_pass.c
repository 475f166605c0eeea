/* Proves that the remote has a part, and evicts it. evict_pass.h has the rules. */
#include "cloud/upload/evict_pass.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/model/remedy.h"
#include "cloud/cloud.h"
#include "cloud/upload/source.h"
#include "cloud/verify/verify.h"

constexpr int OBJECTS_MAX = 65536; /* of one part: its blocks, and the deltas of the last one */

/* Functions that return a verdict may return the remote's error instead. */
enum verdict { UNPROVEN, PROVEN };

/* The objects that hold the bytes which evicting a part would free. */
struct cover {
	const struct evict_pass *pass;
	uint64_t wanted, durable; /* the listing ends at WANTED; objects must end by DURABLE */
	struct verify_walk walk;
	struct block_object *objects; /* without TEXT */
	size_t count, capacity;
	uint64_t deltas_from; /* deltas from here on stay, and count for an owner too */
	bool archived;        /* one of the objects cannot be read */
	struct buf block;
	struct segment_ranges lost; /* need no object */
};

static int take_object(void *arg, const struct block_object *object)
{
	struct cover *cover = arg;
	const bool owner = cover->pass->role == EVICT_OWNER;
	const uint64_t next = verify_next(&cover->walk);

	if (object->from > next || object->from > cover->wanted || cover->count == OBJECTS_MAX)
		return -ERANGE;
	if (object->to > cover->durable ||
	    (owner && object->from < cover->deltas_from && object->key.kind != BLOCK_KEY_BLOCK) ||
	    !verify_extend(&cover->walk, object))
		return 0;
	cover->archived = object->archived && object->from < cover->wanted;
	if (cover->archived)
		return -ERANGE;
	if (array_reserve(&cover->objects, &cover->capacity, cover->count + 1, sizeof(*object)) < 0)
		return -ENOMEM;
	cover->objects[cover->count] = *object;
	cover->objects[cover->count++].text = nullptr;
	return object->to < cover->wanted ? 0 : -ERANGE;
}

/* Asks for each object whose listing does not say whether it is archived. */
static int check_tiers(struct cover *cover, struct reterr *err)
{
	for (size_t i = 0; i < cover->count && !cover->archived; i++) {
		const struct block_object *object = &cover->objects[i];
		char key[BLOCK_KEY_MAX + 1];
		struct block_head head;

		if (!object->tiered || object->from >= cover->wanted)
			continue;
		const int r = block_store_head(codec_stored(cover->pass->store),
					       block_key_format(&object->key, key), &head, err);
		if (r == -ENOENT && object->key.kind == BLOCK_KEY_DELTA)
			continue; /* a new block has just replaced it */
		if (r < 0)
			return r;
		cover->archived = head.archived;
	}
	return 0;
}

static int list_cover(struct cover *cover, const struct source_part *part, struct reterr *err)
{
	const uint64_t size = cover->pass->block_size,
		       from = (part->away - part->size) / size * size;
	char after[BLOCK_KEY_MAX + 1] = "";

	cover->wanted = part->away;
	cover->walk = (struct verify_walk){part->segment, size, &cover->lost, from};
	cover->count = 0;
	cover->archived = false;
	if (from > 0)
		(void)block_key_of_block(&part->segment, from - 1, after);
	int r = block_list_segment(cover->pass->store, &part->segment, after, take_object, cover,
				   err);
	return r == 0 || r == -ERANGE ? check_tiers(cover, err) : r;
}

/* Checks the size in OBJECT's header and, on a member, its checksum. Returns a verdict. */
static int confirm(struct cover *cover, const struct block_object *object, struct reterr *why)
{
	const bool member = cover->pass->role != EVICT_OWNER;
	const struct segment_range range = {object->key.segment, object->from, object->to};
	char key[BLOCK_KEY_MAX + 1];

	if (member && atomic_load(cover->pass->stopping))
		return -ECANCELED;
	if (buf_reserve(&cover->block, cover->block.max) < 0)
		return -ENOMEM;
	const struct verify v = {.walk = cover->walk,
				 .source = cover->pass->source,
				 .store = cover->pass->store,
				 .buffer = cover->block.data,
				 .depth = member ? VERIFY_EVICTABLE : VERIFY_SIZE,
				 .authority = VERIFY_NON_OWNER};
	const int r = verify_object(&v, block_key_format(&object->key, key), &range, why);
	if (r == FAULT_UNCOMPARED || r == -ENOENT) /* or a block has just replaced this delta */
		return UNPROVEN;
	if (r <= 0)
		return r < 0 ? r : PROVEN;
	(void)reterr_set(why, -EBADMSG, "%s differs from the bytes on this disk", key);
	remedy_set(why, REMEDY_CHECK_BUCKET, member ? REMEDY_MEMBER : REMEDY_OWNER);
	return UNPROVEN;
}

/* Returns the verdict on whether the remote has PART up to its AWAY, which may be lowered. */
static int prove(struct evict_pass *pass, struct cover *cover, struct source_part *part,
		 struct reterr *why)
{
	struct source_segment segment = {.durable = UINT64_MAX};
	struct block_store_status status;

	if (pass->role != EVICT_OWNER &&
	    (!pass->source->ops->find(pass->source, &part->segment, &segment) ||
	     segment.number != part->number))
		return UNPROVEN;
	if (pass->role == EVICT_LEADER && pass->holds(pass->uploader, &segment) < part->end)
		return UNPROVEN;
	pass->requested = true;
	cover->durable = segment.durable;
	cover->deltas_from = UINT64_MAX;
	if (pass->source->ops->find(pass->source, &part->segment, &segment) &&
	    (segment.inherited || part->ends_in_deltas))
		cover->deltas_from = segment.inherited
					     ? 0
					     : segment.durable - segment.durable % pass->block_size;
	int r = list_cover(cover, part, why);
	if (r < 0)
		return r;
	why->code = 0; /* a listing that was ended early may have set it */
	if (cover->archived) {
		(void)reterr_set(why, -ENODATA,
				 "its copy in the bucket is archived: " BLOCK_ARCHIVED_ADVICE);
		return UNPROVEN;
	}
	const uint64_t end = verify_next(&cover->walk);
	if (end < part->away && pass->role != EVICT_FOLLOWER) {
		if (pass->role == EVICT_LEADER)
			(void)pass->note_gaps(pass->uploader, &part->segment, nullptr);
		if (!pass->has_gap)
			pass->gap = part->segment;
		pass->has_gap = true;
		(void)reterr_set(why, -ENODATA,
				 "the bucket had lost blocks, which are being uploaded again");
		return UNPROVEN;
	}
	if (end < part->away) {
		/* A former leader has tails that are never uploaded. The marker keeps a short one. */
		if (end <= part->away - part->size || part->end - end > 2 * pass->block_size)
			return UNPROVEN;
		part->away = end;
	}
	/* The listed size of an encoded object is only inferred. */
	block_store_status(pass->store, &status);
	const bool trusted = pass->role != EVICT_FOLLOWER && !status.encoded;
	r = PROVEN;
	for (size_t i = 0; !trusted && i < cover->count && r == PROVEN; i++)
		r = confirm(cover, &cover->objects[i], why);
	return r;
}

static void explain(struct evict_pass *pass, const struct source_part *part, int code,
		    const struct reterr *why)
{
	char uuid[UUID_TEXT_LENGTH + 1];

	(void)reterr_set(&pass->why, code,
			 "segment %s: the part at byte %" PRIu64 " cannot be evicted: %s",
			 uuid_format(&part->segment, uuid), part->start,
			 why->code ? why->text : strerror(-code));
}

/* Returns the verdict. Busy and removed parts are skipped silently. */
static int evict_part(struct evict_pass *pass, struct cover *cover, struct source_part *part)
{
	struct reterr why = {};

	const int verdict = prove(pass, cover, part, &why);
	if (verdict < 0) {
		if (why.code == 0)
			(void)upload_explain(&why, verdict);
		if (verdict != -ECANCELED)
			explain(pass, part, -ENODATA, &why);
		return verdict;
	}
	int r = why.code ? why.code : -EBUSY;
	if (verdict == PROVEN)
		r = pass->source->ops->evict(pass->source, part, &why);
	if (r == 0) {
		pass->evicted++;
		pass->used -= part->size < pass->used ? part->size : pass->used;
		if (pass->used <= pass->threshold) /* writers may have added more */
			pass->used = pass->source->ops->disk_used(pass->source);
	} else if (r != -EBUSY && r != -ENOENT && r != -ECANCELED) {
		pass->unrepaired |= verdict == UNPROVEN && !pass->has_gap;
		if (pass->why.code == 0)
			explain(pass, part, r, &why);
	}
	return verdict;
}

/*
 * A follower learns only by a listing that a part is not uploaded yet. To bound those requests, it tries
 * the oldest candidates, and a few others in turn. Returns the candidate after the MISSES-th such part, AT.
 */
static size_t after_miss(struct evict_pass *pass, size_t at, size_t count, unsigned misses)
{
	constexpr int MISSES_OLDEST = 4;
	constexpr int MISSES_MAX = 8;
	const size_t resume = pass->resume;

	if (misses == MISSES_MAX) {
		pass->resume = at + 1;
		return count;
	}
	if (misses != MISSES_OLDEST)
		return at + 1;
	pass->resume = 0;
	return resume > at && resume < count ? resume : at + 1;
}

int evict_pass_run(struct evict_pass *pass, struct source_part *parts, size_t count)
{
	struct cover cover = {.pass = pass, .block.max = (size_t)pass->block_size};
	int r = upload_read_lost(pass->source, &cover.lost);
	unsigned misses = 0;

	pass->used = pass->source->ops->disk_used(pass->source);
	for (size_t i = 0; r >= 0 && i < count && pass->used > pass->threshold;) {
		r = evict_part(pass, &cover, &parts[i]);
		const bool missed = r == UNPROVEN && pass->role == EVICT_FOLLOWER;
		i = missed ? after_miss(pass, i, count, ++misses) : i + 1;
	}
	buf_done(&cover.block);
	free(cover.objects);
	segment_ranges_done(&cover.lost);
	return r < 0 ? r : 0;
}
