/*
 * Checks a remote against its manifests and the local store, for `fsck --cloud` and `scrub
 * --cloud`. It costs one listing, and a HEAD (with DEEP, a GET) per object.
 *
 * The remote must hold the bytes that a manifest lists, that the journal records as uploaded, or
 * that are not on this disk. Any other bytes are merely not uploaded yet.
 *
 * Objects are never overwritten, so repair deletes a corrupt object and uploads it again; a crash
 * in between leaves it missing, which the next repair fixes.
 * A former owner lacks the segments of its successors, so a backup stands in for those.
 *
 * If the journal marks a segment as lost, the remote has acknowledged bytes that this disk no
 * longer has. Its objects are left untouched.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/model/remedy.h"
#include "cloud/cloud.h"
#include "cloud/manifest/carried.h"
#include "cloud/manifest/chain.h"
#include "cloud/manifest/segment_checksum.h"
#include "cloud/upload/source.h"
#include "cloud/upload/uploader_audit.h"
#include "cloud/verify/verify.h"

constexpr int MISSING_REPORTED_MAX = 100; /* blocks of one gap reported individually */

/* Whether the backup stands in for a segment. */
enum stand_in { STAND_IN_UNTRIED, STAND_IN_NONE, STAND_IN_CONFIRMED };

struct check {
	struct verify v;
	const struct cloud_check_options *options;
	struct cloud_check_result result;
	struct reterr *err;
	uint64_t newest; /* manifest; 0: there is none */
	struct manifest_chain chain;
	bool *visited;
	bool *seen; /* by number: local segments found in the listing */
	uint32_t last_number;
	struct upload_plan plan; /* loaded from SOURCE's journal, if any */
	bool owns;               /* this store owns the remote: a difference is corruption */
	uint64_t done, total;
	struct segment_ranges lost_ranges;
	struct segment_ranges unlisted; /* those of them that the newest manifest lacks */
	int error;                      /* ends the check */

	/* The current segment. */
	bool any;
	bool here; /* the source has it */
	bool lost; /* ... with bytes that differ from those uploaded */
	enum stand_in stand_in;
	struct source_segment segment;
	uint64_t listed;          /* bytes that the remote must hold */
	bool ended;               /* ... and nothing follows */
	bool removed;             /* the manifests say that it is gone */
	bool dropped;             /* the owner has removed it, perhaps after its last manifest */
	uint64_t block_end;       /* of the last block */
	bool behind;              /* not all of it is uploaded yet */
	struct segment_range bad; /* spans its unrepaired objects */
	bool outdated;            /* the owner has removed it since this clone was made */
};

static void found(struct check *c, const struct reterr *finding, bool fixed)
{
	c->result.problems++;
	c->result.fixed += fixed;
	if (c->options->found)
		c->options->found(c->options->arg, finding, fixed);
}

static void progress(struct check *c, uint64_t bytes)
{
	c->done += bytes;
	if (c->done > c->total)
		c->total = c->done;
	if (c->options->progress && !c->options->progress(c->options->arg, c->done, c->total))
		c->error = -ECANCELED;
}

static bool is_local(const struct check *c, uint64_t from, uint64_t to)
{
	return c->v.source->ops->here(c->v.source, &c->v.walk.segment, from, to);
}

/* ---- The backup ---- */

/* Reads at most a block into the buffer. */
static int read_backup(struct check *c, uint64_t from, uint64_t to, struct reterr *why)
{
	struct remote_reader *backup = c->options->backup;

	for (uint64_t at = from; at < to;) {
		size_t got = 0;
		const int r = backup->ops->read(backup, &c->v.walk.segment,
						c->v.buffer + (at - from), (size_t)(to - at), at,
						&got, why);
		if (r < 0 || got == 0)
			return r < 0 ? r : reterr_set(why, -ENODATA, "the backup ends too early");
		at += got;
	}
	return 0;
}

static bool backup_matches(struct check *c, const struct manifest_segment *listed)
{
	CLEANUP(segment_checksum_done) struct segment_checksum sum = {};

	if (segment_checksum_init(&sum, listed->length) < 0)
		return false;
	for (uint64_t at = 0; at < listed->length; at += c->v.walk.block_size) {
		const uint64_t rest = listed->length - at;
		const uint64_t size = rest < c->v.walk.block_size ? rest : c->v.walk.block_size;
		if (read_backup(c, at, at + size, nullptr) < 0)
			return false;
		segment_checksum_add(&sum, c->v.buffer, (size_t)size);
	}
	return !segment_checksum_differs(&sum, &listed->sum);
}

/* The first call for a segment reads all of it, to compare it with the manifest's checksum. */
static bool backup_stands_in(struct check *c)
{
	if (c->stand_in != STAND_IN_UNTRIED)
		return c->stand_in == STAND_IN_CONFIRMED;
	const struct chain_segment *said = manifest_chain_find(&c->chain, &c->v.walk.segment);
	c->stand_in = STAND_IN_NONE;
	if (c->here || !c->options->repair || !c->options->backup || !said ||
	    !said->segment.summed || !backup_matches(c, &said->segment))
		return false;
	c->stand_in = STAND_IN_CONFIRMED;
	c->segment = (struct source_segment){.durable = said->segment.length,
					     .final = said->segment.ended,
					     .foreign = said->segment.class == CLOUD_CLASS_FOREIGN};
	return true;
}

/* ---- Repairing ---- */

/* Where the blocks of the segment end, and its deltas begin. */
static uint64_t blocks_end(const struct check *c, bool final)
{
	return c->segment.durable - (final ? 0 : c->segment.durable % c->v.walk.block_size);
}

static int explain_dropped(struct reterr *why)
{
	return reterr_set(
		why, -ENODATA,
		"this store has removed the segment since its last upload. "
		"Mount it for writing and run `protofs flush`, so that the bucket no longer needs it");
}

/* Reads the bytes for KEY, which has FAULT or else is missing, if they may be uploaded. */
static int read_copy(struct check *c, const struct block_key *key, enum verify_fault fault,
		     struct segment_range *range, struct reterr *why)
{
	const struct chain_segment *said = manifest_chain_find(&c->chain, &key->segment);
	struct manifest_segment listed = {.uuid = key->segment};

	if (c->lost)
		return reterr_set(
			why, -EPERM,
			"the local segment has lost data, or is a different segment with the "
			"same UUID: the bucket's copy is left unchanged");
	if (!(c->here || backup_stands_in(c)) ||
	    !verify_range(&c->v.walk, blocks_end(c, c->segment.final), key, range) ||
	    range->to > c->segment.durable)
		return c->dropped ? explain_dropped(why)
				  : reterr_set(why, -ENODATA, "its data is not on this disk");
	if (said && c->options->owner && !upload_lost_any(&c->lost_ranges, &key->segment))
		listed = said->segment;
	const bool local = is_local(c, range->from, range->to);
	const enum verify_copy copy = !c->here ? COPY_BACKUP : local ? COPY_LOCAL : COPY_FETCHED;
	if (fault != FAULT_NONE &&
	    verify_may_replace(&c->v, fault, copy, &listed, range->to, why) < 0)
		return -EPERM;
	if (segment_ranges_find(&c->unlisted, range, nullptr))
		return reterr_set(
			why, -EPERM,
			"no manifest records its lost bytes yet: mount the bucket's owner");
	const int r = c->here ? upload_read(c->v.source, &key->segment, range->from, range->to,
					    c->v.buffer, why)
			      : read_backup(c, range->from, range->to, why);
	return r < 0 && fault != FAULT_NONE && !local ? reterr_set(why, r, VERIFY_ONLY_COPY) : r;
}

/*
 * Uploads KEY again, and returns its end. On failure it returns 0, and WHY says why. A check takes the
 * same steps up to the deletion, so that it promises only what a repair does.
 */
static uint64_t repair(struct check *c, const struct block_key *key, enum verify_fault fault,
		       struct reterr *why)
{
	char text[BLOCK_KEY_MAX + 1];
	struct segment_range range = {};
	struct block_head head;

	(void)block_key_format(key, text);
	int r = c->options->owner || c->options->repair
			? read_copy(c, key, fault, &range, why)
			: reterr_set(why, -EBADMSG,
				     "the bucket's owner can replace it if it has a verified copy");
	if (r == 0 && !c->options->repair)
		r = reterr_set(why, -EBADMSG, "%s",
			       remedy_text(c->options->deep ? REMEDY_UPLOAD_AGAIN_DEEP
							    : REMEDY_UPLOAD_AGAIN,
					   REMEDY_OWNER));
	if (r == 0 && fault != FAULT_NONE)
		r = block_store_delete(c->v.store, text, why);
	if (r == 0)
		r = upload_put(c->v.source, &key->segment, range.from, range.to, c->v.buffer,
			       c->v.store, text, why);
	/* An object that has appeared meanwhile may be corrupt. */
	if (r == -EEXIST && fault == FAULT_NONE &&
	    block_store_head(c->v.store, text, &head, why) == 0 &&
	    head.size == range.to - range.from)
		r = 0;
	return r == 0 ? range.to : 0;
}

/* ---- What is missing ---- */

/* Whether a block replaced its deltas during the listing. */
static bool came(struct check *c, const char *text, uint64_t position, uint64_t end)
{
	struct block_head head;
	return block_store_head(c->v.store, text, &head, nullptr) == 0 &&
	       position + head.size >= end;
}

/* Returns 0 if the source has a verified copy of the range, if only in its cache. */
static int try_read(struct check *c, uint64_t from, uint64_t to)
{
	if (to - from > c->v.walk.block_size)
		return -E2BIG;
	return upload_read(c->v.source, &c->v.walk.segment, from, to, c->v.buffer, nullptr);
}

/* The object for [FROM, TO) stays bad. A scrub records that in the store, unless there is a copy. */
static void note_bad(struct check *c, uint64_t from, uint64_t to)
{
	const struct segment_range range = {c->bad.segment, from, MIN(to, c->segment.durable)};
	struct segment_source *source = c->v.source;

	c->bad = (struct segment_range){range.segment, MIN(c->bad.from, from), MAX(c->bad.to, to)};
	if (!c->options->scrubs || !c->here || from >= range.to || is_local(c, from, range.to))
		return;
	const int r = try_read(c, from, range.to);
	if (r == -EBADMSG)
		source->ops->note_missing(source, &range);
	else
		c->result.unread |= r < 0;
}

/*
 * The remote lacks [FROM, TO). Reports the bytes that this store lacks too, and returns whether there
 * are any. Unknown (false) for a mounted store.
 */
static bool report_gone(struct check *c, uint64_t from, uint64_t to)
{
	CLEANUP(segment_ranges_done) struct segment_ranges gone = {};

	if (!c->options->owner || !c->here || from >= c->segment.durable)
		return false;
	to = to < c->segment.durable ? to : c->segment.durable;
	int r = upload_find_absent(c->v.source,
				   &(struct segment_range){c->v.walk.segment, from, to}, &gone);
	if (r == 0)
		r = segment_ranges_remove_all(&gone, &c->lost_ranges);
	if (r < 0)
		c->error = r;
	if (r < 0 || gone.count == 0 || try_read(c, from, to) == 0)
		return false;
	c->result.gone += segment_ranges_bytes(&gone);
	for (size_t i = 0; i < gone.count && c->options->gone; i++)
		c->options->gone(c->options->arg, &gone.items[i]);
	return true;
}

/* Reports the missing range [FROM, TO) of block TEXT. WHY is the error of a failed repair. */
static void report_missing(struct check *c, const char *text, uint64_t from, uint64_t to,
			   bool fixed, const struct reterr *why)
{
	struct reterr finding;
	bool gone = !fixed && report_gone(c, from, to);

	(void)reterr_set(
		&finding, -ENOENT,
		"%s or its deltas: bytes %" PRIu64 " to %" PRIu64
		" of the segment are missing%s%s%s",
		text, from, to,
		gone ? ", and are not on this disk either: only a copy of the bucket or a backup can have them"
		     : "",
		why->code ? ", and cannot be uploaded: " : "", why->code ? why->text : "");
	found(c, &finding, fixed);
	if (!fixed)
		note_bad(c, from, to);
}

/* The tail of a long gap is one finding, since a corrupt manifest may claim terabytes. */
static void pass_missing(struct check *c, uint64_t to)
{
	uint64_t from;

	for (unsigned reported = 0; (from = verify_next(&c->v.walk)) < to && !c->error;) {
		char text[BLOCK_KEY_MAX + 1];
		struct reterr why = {};
		const uint64_t position = from - from % c->v.walk.block_size;
		const uint64_t block_end = position + c->v.walk.block_size;
		bool can_be_put = c->options->repair && (c->here || backup_stands_in(c)) &&
				  from < c->segment.durable;
		bool rest = reported == MISSING_REPORTED_MAX && !can_be_put;
		uint64_t end = to < block_end || rest ? to : block_end;
		const struct block_key key = verify_next_key(
			&c->v.walk, blocks_end(c, c->segment.final && !c->segment.foreign), to);
		verify_pass(&c->v.walk, end);
		(void)block_key_of_block(&key.segment, position, text);
		if (!rest && came(c, text, position, end))
			continue;
		const uint64_t fixed = can_be_put ? repair(c, &key, FAULT_NONE, &why) : 0;
		if (!can_be_put && c->dropped)
			(void)explain_dropped(&why);
		reported += reported < MISSING_REPORTED_MAX;
		report_missing(c, text, from, end, fixed > 0, &why);
		progress(c, end - from);
		verify_pass(&c->v.walk, fixed);
	}
	verify_pass(&c->v.walk, from);
}

/* ---- One object ---- */

/* Reports a bad object. Returns as repair(). */
static uint64_t damaged(struct check *c, const struct block_object *object, enum verify_fault fault,
			const char *what)
{
	struct reterr finding, why = {};

	const uint64_t fixed = repair(c, &object->key, fault, &why);
	(void)reterr_set(&finding, -EBADMSG, "%s %s%s%s", object->text, what, fixed ? "" : "; ",
			 fixed ? "" : why.text);
	found(c, &finding, fixed > 0);
	if (!fixed)
		note_bad(c, object->from,
			 object->key.position +
				 (object->key.to ? object->key.to : c->v.walk.block_size));
	return fixed;
}

static void orphan(struct check *c)
{
	/* If the manifests are unreadable, any object may be needed. */
	c->result.orphans += c->newest == 0 || c->chain.newest.n > 0;
}

/* Handles the gap between the objects seen so far and TO. */
static void pass_gap(struct check *c, uint64_t to)
{
	if (c->v.walk.covered < c->listed)
		pass_missing(c, MIN(to, c->listed));
	if (c->v.walk.covered >= to)
		return;
	c->result.unread |= c->here && !is_local(c, c->v.walk.covered, to);
	/* A lost segment is not uploaded any further, which the mount reports. */
	if (c->here && !c->lost) {
		c->result.behind += to - c->v.walk.covered;
		c->result.segments_behind += !c->behind;
		c->behind = true;
	}
	c->v.walk.covered = to;
}

/* Examines the valid OBJECT, which should hold RANGE. */
static int examine(struct check *c, const struct block_object *object,
		   const struct segment_range *range)
{
	static const char *const words[VERIFY_FAULTS] = {
		[FAULT_CORRUPT] = "is corrupt: its checksum does not match",
		[FAULT_UNSUMMED] = "differs from this store's data",
		[FAULT_DIFFERS] = "differs from this store's data",
		[FAULT_UNCOMPARED] = "cannot be compared: it cannot be read here",
	};
	const bool cut = object->to < range->to;
	struct reterr finding;

	int r = object->tiered ? block_is_archived(codec_stored(c->v.store), object->text, c->err)
			       : object->archived;
	/* Its bytes are not lost, so a repair neither replaces them nor gives them up. */
	if (r > 0 && !cut) {
		(void)reterr_set(&finding, -EBADMSG, "%s is archived: " BLOCK_ARCHIVED_ADVICE,
				 object->text);
		found(c, &finding, false);
		c->result.unread = true;
		return 0;
	}
	if (r >= 0)
		r = cut ? FAULT_CORRUPT : verify_object(&c->v, object->text, range, c->err);
	c->result.unread |= r == -ENOENT && c->here && !is_local(c, range->from, range->to);
	if (r <= 0)
		return r == -ENOENT ? 0 : r; /* a block has replaced this delta */
	if (!damaged(c, object, (enum verify_fault)r, cut ? "is too short" : words[r]) &&
	    r == FAULT_CORRUPT)
		(void)report_gone(c, MAX(range->from, c->v.walk.covered), range->to);
	return 0;
}

static int check_object(struct check *c, struct block_object object)
{
	const bool delta = object.key.kind == BLOCK_KEY_DELTA;
	const uint64_t known = MAX(c->here ? c->segment.durable : 0, c->listed);
	struct verify_walk *walk = &c->v.walk;
	struct segment_range range;

	(void)verify_range(walk, known, &object.key, &range);
	range.to = MIN(range.to, known);
	if (range.from < known && segment_ranges_cover(walk->lost, &range))
		return 0;
	if (!verify_size(walk, &object, 0)) {
		object.to = damaged(c, &object, FAULT_CORRUPT, "has an invalid size or offset");
		if (object.to == 0)
			return 0;
		object.size = object.to - object.from;
	}
	if ((delta && object.to <= c->block_end) || object.from >= (c->ended ? c->listed : known)) {
		orphan(c);
		return 0;
	}
	if (object.from > walk->covered)
		pass_gap(c, object.from);
	range.to = verify_size(walk, &object, c->listed) ? object.to : MIN(range.to, c->listed);
	const int r = examine(c, &object, &range);
	progress(c, object.size);
	verify_pass(walk, range.to);
	if (!delta)
		c->block_end = range.to;
	return r;
}

/* ---- All segments ---- */

static void leave(struct check *c)
{
	if (!c->any)
		return;
	c->any = false;
	if (c->outdated || c->error)
		return;
	uint64_t end = c->here ? c->segment.durable : 0;
	end = end > c->listed ? end : c->listed;
	if (c->v.walk.covered < end)
		pass_gap(c, end);
	if (c->bad.to == 0 || !c->here)
		return;
	if (c->options->uploader)
		c->result.requeued |=
			uploader_note_corrupt(c->options->uploader, &c->bad, nullptr) == 0;
}

/* Returns the offset from which all of the segment is on this disk. */
static uint64_t local_from(const struct check *c)
{
	uint64_t low = 0, high = c->segment.durable; /* all from HIGH on are here */
	if (!c->options->owner || !c->here)
		return 0;
	while (low < high) {
		uint64_t middle = low + (high - low) / 2;
		if (is_local(c, middle, c->segment.durable))
			high = middle;
		else
			low = middle + 1;
	}
	return high;
}

static void enter(struct check *c, const struct uuid *uuid)
{
	const struct chain_segment *said = manifest_chain_find(&c->chain, uuid);
	c->any = true;
	c->v.walk.segment = *uuid;
	c->stand_in = STAND_IN_UNTRIED;
	c->here = c->v.source->ops->find(c->v.source, uuid, &c->segment);
	const struct upload_segment *known = upload_table_find(&c->plan.table, uuid);
	c->lost = known && (known->lost || (c->here && upload_is_recreated(known, &c->segment)));
	const uint64_t local_start = local_from(c);
	c->listed = MAX(said ? said->segment.length : 0, local_start);
	if (c->here && known && !c->lost && c->plan.backoff.state != UPLOADER_FENCED)
		c->listed = MAX(c->listed, upload_covered(known));
	/* Bytes whose loss the operator allowed are no longer expected. */
	if (c->lost && known->lost && c->listed > known->lost_at && known->lost_at > 0)
		c->listed = known->lost_at;
	c->ended = said && said->segment.ended;
	/* A flush does not wait until the manifests list a removal. */
	const bool superseded = c->options->flushed && known && !c->here;
	if (superseded)
		c->listed = 0;
	c->dropped = c->owns && known && !c->here;
	c->removed = superseded || manifest_chain_is_gone(&c->chain, uuid);
	c->outdated = c->removed && c->here && c->options->clone;
	c->result.outdated += c->outdated;
	c->result.unread |= c->outdated;
	c->v.walk.covered = c->block_end = 0;
	c->behind = false;
	c->bad = (struct segment_range){*uuid, UINT64_MAX, 0};
	if (said)
		c->visited[said - c->chain.segments] = true;
	if (c->here && c->segment.number <= c->last_number)
		c->seen[c->segment.number] = true;
}

static int take_object(void *arg, const struct block_object *object)
{
	struct check *c = arg;
	if (!c->any || !uuid_equal(&c->v.walk.segment, &object->key.segment)) {
		leave(c);
		enter(c, &object->key.segment);
	}
	c->result.objects++;
	c->result.bytes += object->size;
	if (c->outdated || (!c->here && c->removed)) {
		c->result.removed++;
		return 0;
	}
	if (!c->here && c->listed == 0) {
		orphan(c);
		return 0;
	}
	return c->error ? c->error : check_object(c, *object);
}

/* Checks the local segments that appear in neither the listing nor a manifest. */
static void check_unseen(struct check *c)
{
	struct source_segment segment;
	for (uint32_t after = 0; c->v.source->ops->next(c->v.source, after, &segment);) {
		after = segment.number;
		if (after > c->last_number || c->seen[after] || segment.durable == 0)
			continue;
		enter(c, &segment.uuid);
		leave(c);
	}
}

static int check_all(struct check *c)
{
	int r = block_list_segment(c->v.store, nullptr, "", take_object, c, c->err);
	if (r < 0 && !c->error)
		return r;
	leave(c);
	for (size_t i = 0; i < c->chain.count; i++) {
		if (c->visited[i])
			continue;
		enter(c, &c->chain.segments[i].segment.uuid);
		leave(c);
	}
	check_unseen(c);
	return c->error ? reterr_set(c->err, c->error, "the check is incomplete: %s",
				     strerror(-c->error))
			: 0;
}

static int make_lists(struct check *c)
{
	struct source_segment segment;
	while (c->v.source->ops->next(c->v.source, c->last_number, &segment))
		c->last_number = segment.number;
	c->visited = calloc(c->chain.count + 1, sizeof(*c->visited));
	c->seen = calloc((size_t)c->last_number + 1, sizeof(*c->seen));
	return c->visited && c->seen ? 0 : reterr_set(c->err, -ENOMEM, "out of memory for a list");
}

/* The owner needs every byte of its segments that it has not given up itself. */
static int read_lost(struct check *c)
{
	const struct segment_ranges *listed = &c->chain.newest.lost;
	struct source_segment segment;

	int r = upload_read_lost(c->v.source, &c->lost_ranges);
	for (size_t i = 0; i < listed->count && r == 0; i++)
		if (!c->owns ||
		    !c->v.source->ops->find(c->v.source, &listed->items[i].segment, &segment))
			r = segment_ranges_add(&c->lost_ranges, &listed->items[i]);
	if (r == 0)
		r = segment_ranges_add_all(&c->unlisted, &c->lost_ranges);
	if (r == 0)
		r = segment_ranges_remove_all(&c->unlisted, listed);
	return r < 0 ? reterr_set(c->err, r, "cannot list the lost ranges: %s", strerror(-r)) : 0;
}

/* A broken manifest chain is a finding, not an error. */
static int read_chain(struct check *c)
{
	struct reterr why = {};
	int r = manifest_find_newest(c->v.store, &why, &c->newest);
	if (r == 0)
		r = manifest_chain_read(c->v.store, &why, &c->chain);
	if (r == -ENOENT)
		return 0;
	if (r == -EBADMSG || r == -E2BIG) {
		struct reterr finding = why;
		if (r == -EBADMSG && c->options->clone)
			(void)restore_point_refuse(why.text, &finding);
		found(c, &finding, false);
		c->result.requeued = c->options->uploader != nullptr;
		if (c->options->uploader)
			uploader_audit(c->options->uploader);
		return 0;
	}
	if (r < 0)
		return reterr_set(c->err, r, "%s", why.text);
	if (c->chain.newest.block_size != c->v.walk.block_size)
		return reterr_set(c->err, -EINVAL,
				  "the bucket's block size is %" PRIu64
				  " bytes, but this store's is %" PRIu64,
				  c->chain.newest.block_size, c->v.walk.block_size);
	for (size_t i = 0; i < c->chain.count; i++)
		c->total += c->chain.segments[i].segment.length;
	return 0;
}

/* The remote must have the newest manifest that the journal records, or a later one. */
static void check_newest(struct check *c)
{
	struct reterr finding;
	const uint64_t mine = c->plan.chain.n;
	if (c->options->clone && mine == 0 && c->newest == 0) {
		(void)reterr_set(
			&finding, -ENOENT,
			"there is no manifest, and a clone uploads nothing: "
			"restore the bucket, or save this store's data with `protofs backup`");
		found(c, &finding, false);
	} else if (c->options->in_cloud && c->newest == 0) {
		(void)reterr_set(&finding, -ENOENT,
				 "there is no manifest, although this store was uploaded");
		remedy_set(&finding, REMEDY_CHECK_BUCKET, REMEDY_OWNER);
		found(c, &finding, false);
	}
	if (c->plan.backoff.state == UPLOADER_FENCED || c->newest >= mine)
		return;
	(void)reterr_set(&finding, -ENOENT,
			 "manifest %" PRIu64 ", the newest of this store, is missing; %s", mine,
			 c->newest ? "older manifests exist" : "the bucket has no manifests");
	found(c, &finding, false);
}

/* Loads the journal, for the lost segments and to learn whether this store owns the remote. */
static int read_journal(struct check *c)
{
	const struct uuid *owner = c->options->owner;
	struct upload_plan *plan = &c->plan;
	if (!owner) {
		check_newest(c);
		return 0;
	}
	int r = upload_open_journal(c->v.source, owner, c->v.walk.block_size, plan, false, nullptr);
	c->owns = r == 0 && !c->options->copied && plan->backoff.state != UPLOADER_FENCED &&
		  plan->chain.n > 0 && uuid_equal(&plan->chain.owner, owner) &&
		  plan->chain.n == c->chain.newest.n &&
		  hash_equal(&plan->chain.hash, &c->chain.hash);
	c->result.fenced = plan->backoff.state == UPLOADER_FENCED;
	/* A repair first restores the manifests, which a check anticipates. */
	if (c->owns || (!c->options->repair && plan->chain.n > 0 && !c->result.fenced))
		c->v.authority = VERIFY_OFFLINE_OWNER;
	if (r == 0)
		check_newest(c);
	/* A corrupt journal is treated as empty. */
	return r == -ENOMEM ? reterr_set(c->err, r, "out of memory for the uploader's journal") : 0;
}

int cloud_check(struct segment_source *source, struct block_store *store, uint64_t block_size,
		const struct cloud_check_options *options, struct cloud_check_result *ret,
		struct reterr *err)
{
	const enum verify_depth shallow = options->owner || options->repair ? VERIFY_CHECKSUM
									    : VERIFY_SIZE;
	struct check c = {.v = {.walk = {.block_size = block_size, .lost = &c.lost_ranges},
				.source = source,
				.store = store,
				.buffer = malloc((size_t)block_size),
				.depth = options->deep ? VERIFY_ALL : shallow,
				.authority = VERIFY_NON_OWNER,
				.leaves_disk = options->scrubs,
				.yields = true},
			  .options = options,
			  .err = err};
	int r = c.v.buffer ? read_chain(&c) : reterr_set(err, -ENOMEM, "out of memory for a block");
	if (r == 0)
		r = read_journal(&c);
	/* Never repair into an empty bucket that may be the wrong one. */
	if (r == 0 && options->repair && c.newest == 0 &&
	    (c.plan.chain.n > 0 || c.plan.remembered.count > 0))
		r = cloud_check_remote(store, err);
	if (r == 0)
		r = make_lists(&c);
	if (r == 0)
		r = read_lost(&c);
	if (r == 0)
		r = check_all(&c);
	/* Their copies hide the loss of these deltas until the next manifest. */
	if (r == 0 && options->repair && c.owns)
		r = carried_put_all(store, &c.chain.newest, err);
	segment_ranges_done(&c.lost_ranges);
	segment_ranges_done(&c.unlisted);
	free(c.visited);
	free(c.seen);
	free(c.v.buffer);
	manifest_chain_done(&c.chain);
	upload_plan_done(&c.plan);
	if (r == 0)
		*ret = c.result;
	return r;
}
