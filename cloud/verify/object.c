/* Examines one object, and decides whether a copy may replace it. */
#include "cloud/backend/limiting.h"
#include "cloud/upload/source.h"
#include "cloud/verify/verify.h"

/* Downloads KEY into the buffer, with zeros for the lost bytes. */
static int download(const struct verify *v, const char *key, const struct segment_range *range,
		    struct block_head *head, struct reterr *err)
{
	static const atomic_bool never;

	limiting_yield(v->yields ? &never : nullptr);
	const int r =
		block_store_get(v->store, key, v->buffer, (size_t)v->walk.block_size, head, err);
	limiting_yield(nullptr);
	if (r < 0)
		return r == -EFBIG ? -EBADMSG : r;
	const struct hash hash = hash_of(v->buffer, (size_t)head->size);
	segment_ranges_zero(v->walk.lost, range, v->buffer);
	return head->recorded && !hash_equal(&hash, &head->hash) ? -EBADMSG : 0;
}

/* Moves REST past the MiBs in the buffer that the store's checksums confirm. False if one differs. */
static bool match_sums(const struct verify *v, struct segment_range *rest)
{
	struct hash mine;
	size_t got;

	for (const uint8_t *bytes = v->buffer;
	     rest->from % SOURCE_SUM_SIZE == 0 && rest->to - rest->from >= SOURCE_SUM_SIZE;
	     bytes += SOURCE_SUM_SIZE, rest->from += SOURCE_SUM_SIZE) {
		const int r = v->source->ops->sums(v->source, &rest->segment, rest->from, rest->to,
						   &mine, 1, &got);
		if (r < 0 || got == 0)
			break;
		const struct hash theirs = hash_of(bytes, SOURCE_SUM_SIZE);
		if (!hash_equal(&mine, &theirs))
			return false;
	}
	return true;
}

/* Reads RANGE from the store, and compares it with the checksum in HEAD. */
static int compare(const struct verify *v, const struct segment_range *range, bool here,
		   const struct block_head *head, struct reterr *err)
{
	const size_t size = (size_t)(range->to - range->from);
	struct reterr why = {};
	size_t got = 0;

	int r = v->depth == VERIFY_EVICTABLE
			? v->source->ops->read_local(v->source, &range->segment, v->buffer, size,
						     range->from, &got, nullptr)
			: -ENODATA;
	if (r == -EREMOTE)
		return FAULT_NONE; /* it was compared when its first bytes were evicted */
	const bool own = here && v->leaves_disk;
	if (r < 0 || got != size)
		r = own ? v->source->ops->read_own(v->source, &range->segment, v->buffer, size,
						   range->from, &got, &why)
			: upload_read(v->source, &range->segment, range->from, range->to, v->buffer,
				      &why);
	if (own && (r == -EBADMSG || r == -EIO))
		return FAULT_NONE;
	/* The store has fetched these bytes, and its checksums have rejected them. */
	if (r == -EBADMSG && !here)
		return head->recorded ? FAULT_DIFFERS : FAULT_CORRUPT;
	if (r == -ENOENT &&
	    !v->source->ops->find(v->source, &range->segment, &(struct source_segment){}))
		return FAULT_NONE; /* the segment has just been removed */
	if (r < 0) {
		(void)reterr_set(err, r, "%s", why.text);
		return r == -ENOMEM ? r : FAULT_UNCOMPARED;
	}
	segment_ranges_zero(v->walk.lost, range, v->buffer);
	const struct hash mine = hash_of(v->buffer, size);
	if (hash_equal(&mine, &head->hash))
		return FAULT_NONE;
	return head->recorded ? FAULT_DIFFERS : FAULT_UNSUMMED;
}

int verify_object(const struct verify *v, const char *key, const struct segment_range *range,
		  struct reterr *err)
{
	const bool gets = v->depth >= VERIFY_BYTES ||
			  segment_ranges_find(v->walk.lost, range, nullptr);
	const uint64_t size = range->to - range->from;
	struct segment_range rest = *range;
	struct source_segment segment;
	struct block_head head;

	const int r = gets ? download(v, key, range, &head, err)
			   : block_store_head(v->store, key, &head, err);
	if (r < 0)
		return r == -EBADMSG ? FAULT_CORRUPT : r;
	/* Only the uploader's RANGE is not the listed one: a fenced copy may have written more. */
	if (head.size < size || (head.size > size && v->authority != VERIFY_UPLOADER))
		return FAULT_CORRUPT;
	/* A removed segment is not found, but is uploaded while a recovery point has it. */
	const bool here = v->depth == VERIFY_EVICTABLE ||
			  v->source->ops->here(v->source, &range->segment, range->from, range->to);
	bool reads = here && v->depth > VERIFY_SIZE;
	if (!here) {
		if (!v->source->ops->find(v->source, &range->segment, &segment) ||
		    range->to > segment.durable)
			return FAULT_NONE;
		/* The store has no checksums of inherited bytes. */
		if (v->depth >= VERIFY_BYTES && !segment.inherited)
			reads = (v->source->ops->sums && !match_sums(v, &rest)) ||
				v->depth == VERIFY_ALL;
	}
	if (!reads && head.recorded)
		return FAULT_NONE;
	if (gets)
		head.hash = hash_of(v->buffer + (rest.from - range->from),
				    (size_t)(rest.to - rest.from));
	return compare(v, &rest, here, &head, err);
}

enum verify_rule verify_rule(enum verify_authority authority, enum verify_fault fault,
			     enum verify_copy copy)
{
	/* Even a corrupt object may have the only good copy of some bytes. The default is KEEP. */
	static const enum verify_rule rules[][VERIFY_FAULTS][VERIFY_COPIES] = {
		[VERIFY_UPLOADER][FAULT_CORRUPT] = {RULE_UNLESS_CONTRADICTED, RULE_REPLACE},
		[VERIFY_UPLOADER][FAULT_UNSUMMED] = {RULE_UNLESS_CONTRADICTED,
						     RULE_UNLESS_CONTRADICTED},
		[VERIFY_UPLOADER][FAULT_DIFFERS] = {RULE_IF_CONFIRMED},
		[VERIFY_OFFLINE_OWNER][FAULT_CORRUPT] = {RULE_UNLESS_CONTRADICTED, RULE_REPLACE,
							 RULE_REPLACE},
		[VERIFY_OFFLINE_OWNER][FAULT_UNSUMMED] = {RULE_UNLESS_CONTRADICTED},
		[VERIFY_OFFLINE_OWNER][FAULT_DIFFERS] = {RULE_IF_CONFIRMED},
		[VERIFY_NON_OWNER][FAULT_CORRUPT] = {RULE_IF_CONFIRMED, RULE_KEEP, RULE_REPLACE},
	};

	return rules[authority][fault][copy];
}

int verify_may_replace(const struct verify *v, enum verify_fault fault, enum verify_copy copy,
		       const struct manifest_segment *listed, uint64_t to, struct reterr *err)
{
	const enum verify_rule rule = verify_rule(v->authority, fault, copy);
	int confirmed = 0;

	if (rule != RULE_KEEP && rule != RULE_REPLACE && to <= listed->length)
		confirmed = upload_check_listed(v->source, listed, v->buffer,
						(size_t)v->walk.block_size, nullptr);
	if (confirmed > 0 || (confirmed == 0 && rule >= RULE_UNLESS_CONTRADICTED))
		return 0;
	if (v->authority == VERIFY_NON_OWNER)
		return reterr_set(
			err, -EPERM,
			"only the store that owns the bucket can upload it again, while unmounted");
	if (rule == RULE_KEEP)
		return reterr_set(err, -EPERM, VERIFY_ONLY_COPY);
	return reterr_set(
		err, -EPERM,
		"it is kept, since the manifest's checksum %s this store's data. Compare the files with a `protofs export` of the bucket; if the object is wrong, delete it",
		confirmed < 0 ? "contradicts" : "does not cover");
}
