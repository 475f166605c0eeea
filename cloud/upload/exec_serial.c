/* Executes the serial steps: scans, journal writes, checksums, and recovery from the remote. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/invariant.h"
#include "cloud/backend/block_list.h"
#include "cloud/manifest/carried.h"
#include "cloud/upload/exec.h"

/* ---- How old manifests are ------------------------------------------------------------------ */

struct age {
	struct upload_io *io;
	struct reterr *err;
	uint64_t now_ns; /* by the clock of the remote */
	uint64_t keep_ns;
	uint64_t young_ns; /* time until the last manifest examined is old enough */
};

/* Returns 1 if manifest N is old enough or already deleted; 0 if it is younger or undated. */
static int is_old(struct age *age, uint64_t n)
{
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;
	int r = block_store_head(age->io->store, block_key_of_manifest(n, key), &head, age->err);
	if (r == -ENOENT)
		return 1;
	if (r < 0)
		return r;
	const uint64_t old_ns = head.modified_ns + age->keep_ns;
	age->young_ns = old_ns > age->now_ns ? old_ns - age->now_ns : 0;
	return head.modified_ns > 0 && age->young_ns == 0;
}

static void find_old(struct upload_io *io, const struct upload_step *step,
		     struct upload_result *ret)
{
	char key[BLOCK_KEY_MAX + 1];
	struct block_head newest;
	struct age age = {.io = io, .err = &ret->err, .keep_ns = step->keep_ms * 1000000};
	uint64_t low = step->from - 1, high = step->n + 1;
	int r = block_store_head(io->store, block_key_of_manifest(step->n, key), &newest,
				 &ret->err);
	if (r == 0) {
		age.now_ns = newest.modified_ns + step->age_ms * 1000000;
		r = is_old(&age, step->from);
		ret->young_ms = age.young_ns / 1000000;
	}
	if (r > 0)
		low = step->from;
	while (r >= 0 && low >= step->from && high - low > 1) {
		const uint64_t middle = low + (high - low) / 2;
		r = is_old(&age, middle);
		if (r > 0)
			low = middle;
		else
			high = middle;
	}
	ret->old_n = low;
	ret->r = r < 0 ? r : 0;
}

/* ---- Recovery without a journal ---- */

static int report_taken(const struct manifest *newest, struct upload_result *ret)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	ret->fenced = true;
	return reterr_set(&ret->err, -EROFS,
			  "this remote belongs to another store, %s on host %s, which has put "
			  "%" PRIu64
			  " manifests there. Nothing of this one is there or anywhere else: "
			  "unmount it, and mount it with an empty remote of its own (-o "
			  "cloud=URL). To use the other store here, run `protofs clone URL "
			  "STORE`",
			  uuid_format(&newest->owner, uuid), newest->host, newest->n);
}

static int refuse(struct upload_result *ret, const char *format, const struct uuid *segment,
		  uint64_t there, uint64_t here)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	ret->fenced = true;
	return reterr_set(&ret->err, -EROFS,
			  "segment %s has %" PRIu64 " bytes in the remote and %" PRIu64 " here: %s",
			  uuid_format(segment, uuid), there, here, format);
}

/* Checks the local segment against the checksum in its manifest entry. */
static int same_bytes(struct upload_io *io, const struct manifest_segment *entry,
		      struct upload_result *ret)
{
	struct hash sum;
	if (!entry->summed || entry->length == 0)
		return 0;
	int r = upload_sum(io->source, &entry->uuid, entry->length, io->buffer,
			   (size_t)io->block_size, &sum, &ret->err);
	if (r < 0) {
		ret->local = true;
		return r;
	}
	if (hash_equal(&sum, &entry->sum))
		return 0;
	return refuse(ret, "they differ. The remote is of another history of this store",
		      &entry->uuid, entry->length, entry->length);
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

/* Whether a member of this store's cluster has put the newest manifest. */
static bool is_of_cluster(const struct upload_plan *plan)
{
	return upload_is_member(plan) &&
	       uuid_equal(&plan->chain_read.newest.cluster, &plan->member.cluster);
}

/*
 * A segment that only the remote has was removed here, provided that this store ever knew it.
 * Otherwise this directory is a stale copy.
 */
static bool was_removed(const struct upload_plan *plan, const struct uuid *segment)
{
	return plan->journal.gap || is_of_cluster(plan) ||
	       upload_table_find(&plan->remembered, segment);
}

/* Whether a clone that takes over once had all of ENTRY. */
static bool was_collected(const struct upload_plan *plan, const struct manifest_segment *entry)
{
	const struct upload_segment *s = upload_table_find(&plan->remembered, &entry->uuid);
	return s && s->listed >= entry->length && !plan->take_back && !plan->journal.gap;
}

static int compare_segment(struct upload_io *io, const struct upload_plan *plan, size_t i,
			   bool mine, struct upload_result *ret)
{
	const struct manifest_segment *entry = &plan->chain_read.segments[i].segment;
	struct restore_coverage *coverage = &plan->coverage[i];
	struct source_segment here;
	if (!io->source->ops->find(io->source, &entry->uuid, &here)) {
		if (!mine && was_collected(plan, entry))
			return 0;
		if (mine && was_removed(plan, &entry->uuid)) {
			/*
			 * The disk may have lost it along with journal records. The remote then
			 * keeps it.
			 */
			coverage->lost = plan->journal.gap && !upload_is_member(plan);
			return 0;
		}
		return refuse(
			ret,
			mine ? "this directory is an older copy of the store. Clone the remote"
			     : "it came after this clone was made. Clone again",
			&entry->uuid, entry->length, 0);
	}
	coverage->created_ns = here.created_ns;
	if (mine && plan->journal.gap && !upload_is_member(plan))
		return compare_after_gap(io, entry, &here, coverage);
	/*
	 * An elected leader has all uploaded bytes, except of a segment that its peers have collected.
	 * That never grows again, and the remote keeps its longer copy until it is removed here too.
	 */
	if (here.durable < entry->length && is_of_cluster(plan) &&
	    here.class >= SOURCE_CLASS_TREE_LOG)
		return 0;
	if (here.durable < entry->length)
		return refuse(
			ret,
			mine ? "this directory is an older copy of the store. Clone the remote"
			     : "it went on after this clone was made. Clone again",
			&entry->uuid, entry->length, here.durable);
	/* A member has compared what it evicted. The checksum would cost a download per segment. */
	if (is_of_cluster(plan) && entry->length > 0 &&
	    !io->source->ops->here(io->source, &entry->uuid, entry->length - 1, entry->length))
		return 0;
	if (mine && !here.inherited)
		return same_bytes(io, entry, ret);
	if (mine && upload_is_member(plan))
		return 0;

	/* The previous owner may have uploaded more, even after it was fenced. */
	if (here.durable > coverage->length)
		return reterr_set(&ret->err, -EBADMSG,
				  "segment %s: the remote has lost bytes that this clone counts on",
				  uuid_format(&entry->uuid, (char[UUID_TEXT_LENGTH + 1]){0}));
	coverage->length = here.durable;
	if (coverage->blocks > here.durable)
		coverage->blocks = here.durable - here.durable % io->block_size;
	return 0;
}

/* Refuses a clone that inherited segments which the owner has since removed. */
static int refuse_gone(struct upload_io *io, const struct manifest_chain *chain,
		       struct upload_result *ret)
{
	struct source_segment here;
	for (size_t i = 0; i < chain->gone; i++) {
		const struct uuid *uuid = &chain->segments[chain->count + i].segment.uuid;
		if (io->source->ops->find(io->source, uuid, &here))
			return refuse(ret,
				      "it was removed there after this clone was made. Clone again",
				      uuid, 0, here.durable);
	}
	return 0;
}

/* Decides whether this store may continue the remote's chain. */
static int compare_chain(struct upload_io *io, const struct upload_plan *plan, bool take_over,
			 struct upload_result *ret)
{
	const struct manifest_chain *chain = &plan->chain_read;
	const struct manifest *newest = &chain->newest;
	/* Cluster members hold replicas of the owner's segments, not inherited ones. */
	bool mine = uuid_equal(&newest->owner, &plan->store) || is_of_cluster(plan) ||
		    (upload_is_member(plan) && take_over);
	struct source_root root;
	if (is_of_cluster(plan) && newest->term > plan->member.term) {
		ret->fenced = true;
		return reterr_set(
			&ret->err, -EROFS,
			"this member uploads no more: the one on host %s was elected after "
			"it, and is the leader",
			newest->host);
	}
	if (!mine && !take_over)
		return plan->journal.newcomer
			       ? report_taken(newest, ret)
			       : upload_report_owner(io, newest->n, "it belongs to that store",
						     ret);
	if (newest->block_size != io->block_size)
		return reterr_set(&ret->err, -EBADMSG,
				  "the remote has blocks of %" PRIu64
				  " bytes, this store of %" PRIu64,
				  newest->block_size, io->block_size);
	io->source->ops->root(io->source, &root);
	if (newest->root.seq > root.seq) {
		ret->fenced = true;
		return reterr_set(&ret->err, -EROFS,
				  "the remote has root %" PRIu64 ", this store only %" PRIu64
				  ": it is an older copy. Clone the remote",
				  newest->root.seq, root.seq);
	}
	int r = mine ? 0 : refuse_gone(io, chain, ret);
	for (size_t i = 0; i < chain->count && r == 0; i++) {
		const struct upload_segment *known =
			upload_table_find(&plan->table, &chain->segments[i].segment.uuid);
		if (!known || !known->lost)
			r = compare_segment(io, plan, i, mine, ret);
	}
	return r;
}

/* Inherited bytes exist only in the remote that the clone was made from. */
static bool has_inherited(struct segment_source *source)
{
	struct source_segment segment;
	for (uint32_t after = 0; source->ops->next(source, after, &segment); after = segment.number)
		if (segment.inherited)
			return true;
	return false;
}

/* Collects the segments that have objects but are in no manifest, as many as the table can take. */
static int note_unlisted(void *arg, const struct block_object *object)
{
	struct upload_plan *plan = arg;
	struct upload_unlisted *list = &plan->unlisted;
	const struct manifest_chain *chain = &plan->chain_read;
	const struct uuid *uuid = &object->key.segment;

	if ((list->count > 0 && uuid_equal(&list->uuids[list->count - 1], uuid)) ||
	    manifest_chain_find(chain, uuid) || manifest_chain_is_gone(chain, uuid) ||
	    chain->count + chain->gone + list->count >= UPLOAD_SEGMENTS_MAX / 2)
		return 0;
	int r = array_reserve(&list->uuids, &list->capacity, list->count + 1, sizeof(*list->uuids));
	if (r == 0)
		list->uuids[list->count++] = *uuid;
	return r;
}

static void recover(struct upload_io *io, struct upload_plan *plan, const struct upload_step *step,
		    struct upload_result *ret)
{
	int r = manifest_chain_read(io->store, &ret->err, &plan->chain_read);
	if (r == -ENOENT) {
		ret->r = 0; /* the remote is unused */
		ret->empty = plan->remembered.count > 0 || has_inherited(io->source) ||
			     (upload_is_member(plan) && !plan->member.alone);
		return;
	}
	if (r == 0)
		r = restore_cover(io->store, &plan->chain_read, false, &ret->err, &plan->coverage);
	if (r == 0 && !io->buffer)
		io->buffer = malloc((size_t)io->block_size);
	if (r == 0 && !io->buffer)
		r = -ENOMEM;
	if (r == 0)
		r = compare_chain(io, plan, step->claiming, ret);
	if (r == 0)
		r = carried_put_all(io->store, &plan->chain_read.newest, &ret->err);
	/* After a repair of this disk, unlisted objects may be the only copy of what it lost. */
	if (r == 0 && !plan->journal.gap)
		r = block_list_segment(io->store, NULL, "", note_unlisted, plan, &ret->err);
	ret->r = r;
}

/* ---- The source ----------------------------------------------------------------------------- */

static int read_carried(struct upload_io *io, struct manifest_delta *delta)
{
	const struct block_key *key = &delta->key;
	const uint64_t from = key->position + key->from, to = key->position + key->to;

	delta->first_frame = upload_first_frame(io->source, &key->segment, from, to);
	return upload_read(io->source, &key->segment, from, to, delta->bytes, NULL);
}

/* A checksum that cannot be computed is omitted. The read error is reported by a later step. */
static void make_sums(struct upload_io *io, struct upload_draft *draft, struct upload_result *ret)
{
	if (!io->buffer)
		io->buffer = malloc((size_t)io->block_size);
	if (!io->buffer) {
		ret->r = -ENOMEM;
		ret->local = true;
		return;
	}
	for (size_t i = 0; i < draft->manifest.segment_count; i++) {
		struct manifest_segment *entry = &draft->manifest.segments[i];
		if (draft->sum[i])
			entry->summed = upload_sum(io->source, &entry->uuid, entry->length,
						   io->buffer, (size_t)io->block_size, &entry->sum,
						   NULL) == 0;
	}
	for (size_t i = 0; i < draft->manifest.carried_count && !ret->unreadable; i++)
		ret->unreadable = read_carried(io, &draft->manifest.carried[i]) < 0;
}

/* ---- The disk ------------------------------------------------------------------------------- */

static void save(struct upload_io *io, const struct upload_plan *plan, struct upload_result *ret)
{
	ret->r = io->source->ops->journal_append(io->source, plan->journal.record.data,
						 plan->journal.record.size, &ret->err);
	ret->local = ret->r < 0;
}

void upload_exec_serial(struct upload_io *io, struct upload_plan *plan,
			const struct upload_step *step, struct upload_result *ret)
{
	switch ((int)step->kind) {
	case UPLOAD_SCAN:
		ret->r = upload_run_scan(io, &plan->source.scan, plan->member.majority);
		ret->local = ret->r < 0;
		break;
	case UPLOAD_UNPIN:
		upload_unpin(io);
		break;
	case UPLOAD_SAVE:
		save(io, plan, ret);
		break;
	case UPLOAD_COMPACT:
		ret->r = upload_replace_journal(io->source, plan, &ret->err);
		ret->local = ret->r < 0;
		break;
	case UPLOAD_RECOVER:
		recover(io, plan, step, ret);
		break;
	case UPLOAD_VERIFY:
		upload_verify(io, &plan->draft, step, ret);
		break;
	case UPLOAD_OWNER:
		upload_check_owner(io, plan, step->claiming, ret);
		break;
	case UPLOAD_SUM:
		make_sums(io, &plan->draft, ret);
		break;
	case UPLOAD_MANIFEST:
		upload_put_manifest(io, &plan->draft, step, ret);
		break;
	case UPLOAD_AGE:
		find_old(io, step, ret);
		break;
	case UPLOAD_PARTS:
		upload_list_parts(io, &plan->eviction);
		break;
	case UPLOAD_EVICT:
		upload_evict(io, &plan->eviction, ret);
		break;
	default:
		invariant(false);
	}
}
