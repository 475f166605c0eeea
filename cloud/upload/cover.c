/* Compares a store with the state that a remote's manifests list, segment by segment. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "cloud/upload/exec/exec.h"

static const char older_copy[] =
	"this directory is an older copy of the store, or its journal was damaged. Clone the bucket, "
	"but keep this directory: it may have changes that were never uploaded";

static int refuse(struct upload_result *ret, const char *format, const struct uuid *segment,
		  uint64_t there, uint64_t here)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	return reterr_set(&ret->err, -EROFS,
			  "segment %s has %" PRIu64 " bytes in the bucket and %" PRIu64 " here: %s",
			  uuid_format(segment, uuid), there, here, format);
}

/* Checks the local segment against the checksum in its manifest entry. */
static int same_bytes(struct upload_io *io, const struct manifest_segment *entry,
		      struct upload_result *ret)
{
	struct hash sum;
	if (!entry->summed || entry->length == 0)
		return 0;
	int r = upload_sum(io->source, &io->tails, &entry->uuid, entry->length, io->buffer,
			   (size_t)io->block_size, &sum, &ret->err);
	if (r < 0) {
		ret->local = true;
		return r;
	}
	if (hash_equal(&sum, &entry->sum))
		return 0;
	return refuse(ret, "they differ. The bucket has diverged from this store", &entry->uuid,
		      entry->length, entry->length);
}

/*
 * After a repair truncated the journal, the disk may have lost more. The store still owns the
 * remote: a conflicting segment stops alone, and a differing or unreadable one is compared later.
 */
static int compare_after_gap(struct upload_io *io, const struct manifest_segment *entry,
			     const struct source_segment *here, struct restore_coverage *coverage)
{
	struct upload_result differs = {.r = 0};
	if (here->durable < entry->length) {
		coverage->lost = true;
		coverage->lost_at = here->durable;
		return 0;
	}
	int r = here->inherited ? 0 : same_bytes(io, entry, &differs);
	coverage->lost = r < 0;
	return r == -ENOMEM ? r : 0;
}

/* Whether a truncated journal explains the differences from the remote. */
static bool has_forgotten(const struct upload_plan *plan, enum upload_title title)
{
	return title == TITLE_AUTHOR && plan->journal.gap && !upload_is_member(plan);
}

/*
 * A segment that only the remote has was removed here, provided that this store ever knew it.
 * Otherwise this directory is a stale copy.
 */
static bool was_removed(const struct upload_plan *plan, enum upload_title title,
			const struct uuid *segment)
{
	return has_forgotten(plan, title) || upload_table_find(&plan->remembered, segment);
}

/* Whether a store that takes over or back once had all of ENTRY. */
static bool was_collected(const struct upload_plan *plan, const struct manifest_segment *entry)
{
	const struct upload_segment *s = upload_table_find(&plan->remembered, &entry->uuid);
	return s && s->listed >= entry->length && !plan->journal.gap;
}

/* Judges segment I of the remote, which the store does not have. */
static int compare_absent(const struct upload_plan *plan, size_t i, enum upload_title title,
			  struct upload_result *ret)
{
	const bool mine = title != TITLE_SUCCESSOR;
	const struct manifest_segment *entry = &plan->chain_read.segments[i].segment;

	if (!mine && was_collected(plan, entry))
		return 0;
	if (title == TITLE_ELECTED || (mine && was_removed(plan, title, &entry->uuid))) {
		/* The disk may have lost it along with journal records. The remote then keeps it. */
		plan->coverage.segments[i].lost = plan->journal.gap && !upload_is_member(plan);
		return 0;
	}
	return refuse(ret, mine ? older_copy : "another owner has added it. Clone the bucket",
		      &entry->uuid, entry->length, 0);
}

/* Whether the journal shows that the store had these very bytes when it last wrote to the remote. */
static bool is_unchanged(const struct upload_plan *plan, const struct manifest_segment *entry,
			 const struct source_segment *here)
{
	const struct upload_segment *s = upload_table_find(&plan->remembered, &entry->uuid);

	return s && s->summed && s->listed == entry->length && s->created_ns == here->created_ns &&
	       hash_equal(&s->sum, &entry->sum);
}

/* Unchecked blocks count as confirmed. So do missing ones, so that their repair holds up no round. */
static void assume_blocks(const struct manifest_segment *entry, const struct source_segment *here,
			  uint64_t block_size, struct restore_coverage *coverage)
{
	const bool ends_short = entry->ended && !here->foreign && coverage->deltas == UINT64_MAX;
	const uint64_t blocks = entry->length - (ends_short ? 0 : entry->length % block_size);

	if (coverage->blocks < blocks)
		coverage->blocks = blocks;
}

static int compare_segment(struct upload_io *io, const struct upload_plan *plan, size_t i,
			   enum upload_title title, struct upload_result *ret)
{
	const bool mine = title != TITLE_SUCCESSOR, elected = title == TITLE_ELECTED;
	const struct manifest_segment *entry = &plan->chain_read.segments[i].segment;
	struct restore_coverage *coverage = &plan->coverage.segments[i];
	struct source_segment here;
	if (!io->source->ops->find(io->source, &entry->uuid, &here))
		return compare_absent(plan, i, title, ret);
	coverage->created_ns = here.created_ns;
	if (coverage->has_hole || coverage->trusted)
		assume_blocks(entry, &here, io->block_size, coverage);
	if (has_forgotten(plan, title))
		return compare_after_gap(io, entry, &here, coverage);
	/*
	 * An elected leader has all uploaded bytes, except of a segment that its peers have collected.
	 * That never grows again, and the remote keeps its longer copy until it is removed here too.
	 */
	if (here.durable < entry->length && elected && here.class >= SOURCE_CLASS_TREE_LOG)
		return 0;
	if (here.durable < entry->length)
		return refuse(ret,
			      mine ? older_copy : "another owner has extended it. Clone the bucket",
			      &entry->uuid, entry->length, here.durable);
	/* A successor ends what it inherits, and nothing can follow a segment's last block. */
	if (here.durable > entry->length && entry->ended && !here.inherited && !elected)
		return refuse(ret, "another owner has completed it. Clone the bucket", &entry->uuid,
			      entry->length, here.durable);
	/* A member has compared what it evicted. The checksum would cost a download per segment. */
	if (upload_is_member(plan) && entry->length > 0 &&
	    !io->source->ops->here(io->source, &entry->uuid, entry->length - 1, entry->length))
		return 0;
	if (coverage->trusted && (elected || is_unchanged(plan, entry, &here)))
		return 0;
	if (!here.inherited)
		return same_bytes(io, entry, ret);
	if (mine && upload_is_member(plan))
		return 0;

	/* The previous owner may have uploaded more, even after it was fenced. */
	if (here.durable > coverage->length)
		return reterr_set(
			&ret->err, -EBADMSG,
			"segment %s: the bucket has lost bytes that this clone depends on",
			uuid_format(&entry->uuid, (char[UUID_TEXT_LENGTH + 1]){}));
	coverage->length = here.durable;
	if (coverage->blocks > here.durable)
		coverage->blocks = here.durable - here.durable % io->block_size;
	return 0;
}

/* Lost bytes may return, but a conflict is final. So it prevails, in whatever order the segments come. */
static int compare_segments(struct upload_io *io, const struct upload_plan *plan,
			    enum upload_title title, struct upload_result *ret)
{
	const struct manifest_chain *chain = &plan->chain_read;
	int r = 0;

	for (size_t i = 0; i < chain->count && (r == 0 || r == -EBADMSG); i++) {
		const struct upload_segment *known =
			upload_table_find(&plan->table, &chain->segments[i].segment.uuid);
		struct upload_result one = {.r = 0};
		if (!known || !known->lost)
			one.r = compare_segment(io, plan, i, title, &one);
		if (one.r == -EROFS || (one.r < 0 && r == 0)) {
			r = one.r;
			ret->err = one.err;
			ret->local = one.local;
		}
	}
	return r;
}

/* A fork reuses the numbers of roots. A successor's copy of a root may have another time. */
static bool is_same_root(const struct source_root *a, const struct source_root *b,
			 enum upload_title title)
{
	return a->seq == b->seq && uuid_equal(&a->segment, &b->segment) && a->offset == b->offset &&
	       (title == TITLE_SUCCESSOR || a->time_ns == b->time_ns);
}

/* Whether the store has the remote's newest root, or had it before a prune or a loss. */
static bool has_root(struct segment_source *source, const struct upload_plan *plan,
		     enum upload_title title)
{
	const struct source_root *there = &plan->chain_read.newest.root;
	struct source_root here;

	if (source->ops->root_at(source, there->seq, &here, nullptr) == 0)
		return is_same_root(&here, there, title);
	/* A root that only a batch has was inherited. */
	if (source->ops->root_oldest && there->seq >= source->ops->root_oldest(source) &&
	    there->seq < source->ops->root_first(source))
		return true;
	return title == TITLE_AUTHOR || is_same_root(&plan->remembered_root, there, title);
}

/* Refuses a store whose roots do not continue the remote's. */
static int compare_roots(struct segment_source *source, const struct upload_plan *plan,
			 enum upload_title title, struct reterr *err)
{
	const struct source_root *there = &plan->chain_read.newest.root;
	struct source_root newest;

	source->ops->root(source, &newest);
	if (there->seq > newest.seq)
		return reterr_set(err, -EROFS,
				  "the bucket has root %" PRIu64 ", this store only %" PRIu64
				  ": it is an older copy. Clone the bucket",
				  there->seq, newest.seq);
	if (there->seq == 0 || title == TITLE_ELECTED || has_root(source, plan, title))
		return 0;
	return reterr_set(err, -EROFS,
			  "the bucket's root %" PRIu64 " is not among this store's: %s", there->seq,
			  title == TITLE_SUCCESSOR ? "the two have diverged. Clone the bucket"
						   : older_copy);
}

/*
 * Refuses a store that would bring back a segment which the remote's writer has removed. An author's
 * repair may have found garbage of the tree or an old root batch again, which is merely collected twice.
 */
static int refuse_gone(struct upload_io *io, const struct manifest_chain *chain,
		       enum upload_title title, struct upload_result *ret)
{
	struct source_segment here;
	for (size_t i = 0; i < chain->gone; i++) {
		const struct uuid *uuid = &chain->segments[chain->count + i].segment.uuid;
		if (!io->source->ops->find(io->source, uuid, &here))
			continue;
		if (title == TITLE_SUCCESSOR)
			return refuse(ret, "another owner has removed it. Clone the bucket", uuid,
				      0, here.durable);
		if (here.class < SOURCE_CLASS_TREE_LOG && !uuid_is_ordered(uuid) &&
		    !uuid_is_root_batch(uuid))
			return refuse(ret, older_copy, uuid, 0, here.durable);
	}
	return 0;
}

/* An earlier owner may have uploaded what this store has beyond the manifest. */
static bool has_grown(void *arg, const struct manifest_segment *entry)
{
	struct segment_source *source = arg;
	struct source_segment here;

	return source->ops->find(source, &entry->uuid, &here) && here.durable > entry->length;
}

/* Passes over the store's lost ranges too, which the manifests may not list yet. */
static int find_coverage(struct upload_io *io, struct upload_plan *plan, bool allow_holes,
			 struct reterr *err)
{
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {};
	struct manifest_chain chain = plan->chain_read;
	const struct reterr *damage = &plan->coverage.damage;
	/* No sweep follows the repair of a journal. */
	const struct coverage_query query = {
		.scope = plan->journal.gap ? COVERAGE_ALL : COVERAGE_BOUNDED,
		.holes = allow_holes ? COVERAGE_SOME_HOLES : COVERAGE_FIRST_HOLE,
		.wants = has_grown,
		.arg = io->source};

	int r = segment_ranges_add_all(&lost, &chain.newest.lost);
	if (r == 0)
		r = upload_read_lost(io->source, &lost);
	if (r < 0)
		return r;
	chain.newest.lost = lost;
	for (size_t i = 0; i < chain.count; i++)
		if (upload_lost_any(&lost, &chain.segments[i].segment.uuid))
			chain.segments[i].segment.summed = false;
	r = coverage_find(io->store, &chain, &query, err, &plan->coverage);
	return r == 0 && damage->code && !allow_holes
		       ? reterr_set(err, -EBADMSG, "%s", damage->text)
		       : r;
}

int upload_cover(struct upload_io *io, struct upload_plan *plan, enum upload_title title,
		 struct upload_result *ret)
{
	const struct manifest_chain *chain = &plan->chain_read;

	/* The audit fills the holes in what this store or its cluster has written. */
	int r = find_coverage(io, plan, plan->audit.enabled && title != TITLE_SUCCESSOR, &ret->err);
	if (r < 0)
		return r;
	if (!io->buffer)
		io->buffer = malloc((size_t)io->block_size);
	if (!io->buffer)
		return -ENOMEM;
	r = compare_roots(io->source, plan, title, &ret->err);
	if (r == 0 && !upload_is_member(plan))
		r = refuse_gone(io, chain, title, ret);
	return r < 0 ? r : compare_segments(io, plan, title, ret);
}
