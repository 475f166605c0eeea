/*
 * Checks a remote against its manifests and the local store, for `fsck --cloud` and `scrub
 * --cloud`. It costs one listing, and a HEAD (with DEEP, a GET) per object.
 *
 * The remote must hold the bytes that a manifest lists, that the journal records as uploaded, or
 * that are not on this disk. Any other bytes are merely not uploaded yet.
 *
 * Objects are never overwritten, so repair deletes a corrupt object and uploads it again; a crash
 * in between leaves it missing, which the next repair fixes. A store that does not own the remote
 * replaces only a corrupt object, and only with local bytes that the manifest's checksum confirms.
 * An object that merely differs is replaced only from bytes on this disk: evicted or
 * inherited bytes could come from that very object. upload_may_overrule() must agree to any
 * replacement from this disk, since a corrupt object may still have the only good copy of some bytes.
 *
 * A former owner lacks the segments of its successors. A backup stands in for those, on the same terms.
 *
 * Lost ranges need no object, and are not compared.
 *
 * If the journal marks a segment as lost, the remote has acknowledged bytes that this disk no
 * longer has. Its objects are left untouched.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cloud/backend/block_list.h"
#include "cloud/cloud.h"
#include "cloud/manifest/carried.h"
#include "cloud/manifest/chain.h"
#include "cloud/manifest/restore_point.h"
#include "cloud/manifest/segment_checksum.h"
#include "cloud/upload/source.h"

enum { MISSING_REPORTED_MAX = 100 }; /* blocks of one gap reported individually */

enum flaw {
	FLAW_CORRUPT,          /* no reader accepts the object */
	FLAW_DIFFERS,          /* it is intact, so the store may be at fault */
	FLAW_DIFFERS_UNSUMMED, /* likewise, but it has lost its own checksum */
};

/* Whether the backup stands in for a segment. */
enum stand_in { STAND_IN_UNTRIED, STAND_IN_NONE, STAND_IN_CONFIRMED };

struct check {
	struct segment_source *source;
	struct block_store *store;
	uint64_t block_size;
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
	uint8_t *mine, *theirs;  /* a block each */
	uint64_t done, total;
	struct segment_ranges lost_ranges;
	struct segment_ranges unlisted; /* those of them that the newest manifest lacks */
	int error;                      /* the list of gone ranges is incomplete */

	/* The current segment. */
	bool any;
	struct uuid uuid;
	bool here; /* the source has it */
	bool lost; /* ... with bytes that differ from those uploaded */
	enum stand_in stand_in;
	struct source_segment segment;
	uint64_t local_start; /* bytes below this offset are not on this disk */
	uint64_t listed;      /* bytes that the remote must hold */
	bool ended;           /* ... and nothing follows */
	bool removed;         /* the manifests say that it is gone */
	uint64_t covered;     /* by the objects so far, without a gap */
	uint64_t block_end;   /* of the last block */
	bool behind;          /* not all of it is uploaded yet */
	bool gaps;            /* objects of it are missing, and were not put again */
	bool outdated;        /* the owner has removed it since this clone was made */
};

static uint64_t larger(uint64_t a, uint64_t b)
{
	return a > b ? a : b;
}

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
	if (c->options->progress)
		c->options->progress(c->options->arg, c->done, c->total);
}

/* ---- The backup ---- */

/* Reads at most a block into MINE. */
static int read_backup(struct check *c, uint64_t from, uint64_t to, struct reterr *why)
{
	struct remote_reader *backup = c->options->backup;

	for (uint64_t at = from; at < to;) {
		size_t got = 0;
		const int r = backup->ops->read(backup, &c->uuid, c->mine + (at - from),
						(size_t)(to - at), at, &got, why);
		if (r < 0 || got == 0)
			return r < 0 ? r : reterr_set(why, -ENODATA, "the backup ends too early");
		at += got;
	}
	return 0;
}

static bool backup_matches(struct check *c, const struct manifest_segment *listed)
{
	CLEANUP(segment_checksum_done) struct segment_checksum sum = {0};

	if (segment_checksum_init(&sum, listed->length) < 0)
		return false;
	for (uint64_t at = 0; at < listed->length; at += c->block_size) {
		const uint64_t rest = listed->length - at;
		const uint64_t size = rest < c->block_size ? rest : c->block_size;
		if (read_backup(c, at, at + size, NULL) < 0)
			return false;
		segment_checksum_add(&sum, c->mine, (size_t)size);
	}
	return !segment_checksum_differs(&sum, &listed->sum);
}

/* The first call for a segment reads all of it, to compare it with the manifest's checksum. */
static bool backup_stands_in(struct check *c)
{
	if (c->stand_in != STAND_IN_UNTRIED)
		return c->stand_in == STAND_IN_CONFIRMED;
	const struct chain_segment *said = manifest_chain_find(&c->chain, &c->uuid);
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

/* ---- What is missing ------------------------------------------------------------------------ */

static int leave_lost(struct reterr *why)
{
	return reterr_set(why, -EPERM,
			  "the local segment has lost data, or is a different segment with the "
			  "same UUID: the bucket's copy is left unchanged");
}

/* Reads the bytes of a new object into MINE. */
static int read_for_put(struct check *c, uint64_t from, uint64_t to, struct reterr *why)
{
	if (segment_ranges_find(&c->unlisted, &(struct segment_range){c->uuid, from, to}, NULL))
		return reterr_set(
			why, -EPERM,
			"no manifest records its lost bytes yet: mount the bucket's owner");
	return c->here ? upload_read(c->source, &c->uuid, from, to, c->mine, why)
		       : read_backup(c, from, to, why);
}

/*
 * Uploads the object that covers FROM: the block if it is complete, otherwise a delta up to TO.
 * Returns the object's end, or 0 on failure.
 */
static uint64_t put_missing(struct check *c, uint64_t from, uint64_t to, struct reterr *why)
{
	char text[BLOCK_KEY_MAX + 1];
	struct block_key key = {.kind = BLOCK_KEY_BLOCK,
				.segment = c->uuid,
				.position = from - from % c->block_size};
	if (c->lost) {
		(void)leave_lost(why);
		return 0;
	}
	uint64_t start = key.position, end = key.position + c->block_size;
	bool whole = c->segment.durable >= end;
	bool last = !whole && c->segment.final && !c->segment.foreign;
	if (last)
		end = c->segment.durable;
	if (!whole && !last) {
		start = from;
		end = to < end ? to : end;
		key.kind = BLOCK_KEY_DELTA;
		key.from = start - key.position;
		key.to = end - key.position;
	}
	if (end > c->segment.durable || end <= from)
		return 0;
	if (read_for_put(c, start, end, why) < 0)
		return 0;
	int r = upload_put(c->source, &c->uuid, start, end, c->mine, c->store,
			   block_key_format(&key, text), why);
	if (r == -EEXIST) { /* the existing object may be corrupt */
		struct block_head head;
		r = block_store_head(c->store, text, &head, why);
		r = r == 0 && head.size != end - start ? -EEXIST : r;
	}
	return r == 0 ? end : 0;
}

/* Whether a block replaced its deltas during the listing. */
static bool came(struct check *c, const char *text, uint64_t position, uint64_t end)
{
	struct block_head head;
	return block_store_head(c->store, text, &head, NULL) == 0 && position + head.size >= end;
}

/* Whether the source has a verified copy of the range, if only in its cache. */
static bool is_readable(struct check *c, uint64_t from, uint64_t to)
{
	return to - from <= c->block_size &&
	       upload_read(c->source, &c->uuid, from, to, c->mine, NULL) == 0;
}

/*
 * The remote lacks [FROM, TO). Reports the bytes that this store lacks too, and returns whether there
 * are any. Unknown (false) for a mounted store.
 */
static bool report_gone(struct check *c, uint64_t from, uint64_t to)
{
	CLEANUP(segment_ranges_done) struct segment_ranges gone = {0};

	if (!c->options->owner || !c->here || from >= c->segment.durable)
		return false;
	to = to < c->segment.durable ? to : c->segment.durable;
	int r = upload_find_absent(c->source, &(struct segment_range){c->uuid, from, to}, &gone);
	if (r == 0)
		r = segment_ranges_remove_all(&gone, &c->lost_ranges);
	if (r < 0)
		c->error = r;
	if (r < 0 || gone.count == 0 || is_readable(c, from, to))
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
		" of the segment are missing%s%s%.200s",
		text, from, to,
		gone ? ", and are not on this disk either: only a copy of the bucket or a backup can have them"
		     : "",
		why->code ? ", and cannot be uploaded: " : "", why->code ? why->text : "");
	found(c, &finding, fixed);
	c->gaps |= !fixed;
}

/*
 * Reports or repairs the missing range [FROM, TO), and returns the end of what was handled. The
 * tail of a long gap is one finding, since a corrupt manifest may claim terabytes.
 */
static uint64_t missing(struct check *c, uint64_t from, uint64_t to)
{
	for (unsigned reported = 0;
	     (from = upload_lost_skip(&c->lost_ranges, &c->uuid, from)) < to;) {
		char text[BLOCK_KEY_MAX + 1];
		struct reterr why = {0};
		const uint64_t position = from - from % c->block_size;
		const uint64_t block_end = position + c->block_size;
		bool can_be_put = c->options->repair && (c->here || backup_stands_in(c)) &&
				  from < c->segment.durable;
		bool rest = reported == MISSING_REPORTED_MAX && !can_be_put;
		uint64_t end = to < block_end || rest ? to : block_end;
		(void)block_key_of_block(&c->uuid, position, text);
		if (!rest && came(c, text, position, end)) {
			from = end;
			continue;
		}
		uint64_t fixed = can_be_put ? put_missing(c, from, end, &why) : 0;
		reported += reported < MISSING_REPORTED_MAX;
		report_missing(c, text, from, end, fixed > 0, &why);
		progress(c, end - from);
		from = fixed > end ? fixed : end;
	}
	return from;
}

/* ---- One object ---- */

/* Finds the byte range that object KEY should hold. False if the local segment lacks it. */
static bool should_have(const struct check *c, const struct block_key *key, uint64_t *ret_from,
			uint64_t *ret_to)
{
	uint64_t durable = c->segment.durable;
	*ret_from = key->position + key->from;
	*ret_to = key->kind == BLOCK_KEY_DELTA ? key->position + key->to
					       : key->position + c->block_size;
	if (key->kind == BLOCK_KEY_BLOCK && *ret_to > durable && c->segment.final)
		*ret_to = durable;
	bool possible = key->position % c->block_size == 0 &&
			(key->kind == BLOCK_KEY_BLOCK || key->to <= c->block_size);
	return (c->here || c->stand_in == STAND_IN_CONFIRMED) && possible && *ret_from < *ret_to &&
	       *ret_to <= durable;
}

static int may_overrule(struct check *c, uint64_t to, bool needs_proof, struct reterr *why)
{
	const struct chain_segment *said = manifest_chain_find(&c->chain, &c->uuid);
	struct manifest_segment listed = {.uuid = c->uuid};

	if (said && !upload_lost_any(&c->lost_ranges, &c->uuid))
		listed = said->segment;
	return upload_may_overrule(c->source, &listed, to, needs_proof, c->mine,
				   (size_t)c->block_size, why);
}

/* Whether this disk has the bytes of the object, and the manifest's checksum confirms them. */
static bool has_confirmed_copy(struct check *c, const char *text)
{
	struct block_key key;
	uint64_t from, to;

	return c->options->owner && block_key_parse(text, &key) == 0 &&
	       should_have(c, &key, &from, &to) &&
	       c->source->ops->here(c->source, &c->uuid, from, to) &&
	       may_overrule(c, to, true, NULL) == 0;
}

/*
 * Deletes the object and uploads it again. On failure WHY says why it was left. A check takes the same
 * steps up to the deletion, so that it promises only what a repair does.
 */
static int replace(struct check *c, const char *text, enum flaw flaw, struct reterr *why)
{
	struct block_key key;
	uint64_t from, to;
	if (c->lost)
		return leave_lost(why);
	/* A check through a mount knows neither the owner, nor what is on its disk. */
	if (!c->options->owner && !c->options->repair)
		return reterr_set(why, -EBADMSG,
				  "the bucket's owner can replace it if it has a verified copy");
	if (!c->owns && (c->options->repair || c->plan.chain.n == 0 || c->result.fenced) &&
	    !(flaw == FLAW_CORRUPT && (backup_stands_in(c) || has_confirmed_copy(c, text))))
		return reterr_set(
			why, -EPERM,
			"only the store that owns the bucket can upload it again, while unmounted");
	if (block_key_parse(text, &key) < 0 || !should_have(c, &key, &from, &to))
		return reterr_set(why, -ENODATA, "its data is not on this disk");
	const bool local = c->source->ops->here(c->source, &c->uuid, from, to);
	int r = local ? may_overrule(c, to, flaw == FLAW_DIFFERS, why) : 0;
	if (r < 0)
		return r;
	r = local || flaw == FLAW_CORRUPT ? read_for_put(c, from, to, why) : -ENODATA;
	if (r < 0 && !local)
		return reterr_set(
			why, -ENODATA,
			"it is kept, since its data is not on this disk: it may be the only copy");
	if (r < 0)
		return r;
	if (!c->options->repair)
		return reterr_set(why, -EBADMSG,
				  "`protofs fsck --cloud --repair%s` uploads it again",
				  c->options->deep ? " --deep" : "");
	r = block_store_delete(c->store, text, why);
	if (r < 0 && r != -ENOENT)
		return r;
	return upload_put(c->source, &c->uuid, from, to, c->mine, c->store, text, why);
}

/* Reports a bad object, and returns whether it was repaired. */
static bool damaged(struct check *c, const char *text, enum flaw flaw, const char *what)
{
	struct reterr finding, why = {0};
	int r = replace(c, text, flaw, &why);
	(void)reterr_set(&finding, -EBADMSG, "%s %s%s%.200s", text, what, r < 0 ? "; " : "",
			 r < 0 ? why.text : "");
	found(c, &finding, r == 0);
	c->gaps |= r < 0;
	return r == 0;
}

static void orphan(struct check *c)
{
	/* If the manifests are unreadable, any object may be needed. */
	c->result.orphans += c->newest == 0 || c->chain.newest.n > 0;
}

/* Gets the object's checksum: from its metadata or, with DEEP or lost bytes, from its bytes. */
static int sum_of(struct check *c, const char *text, const struct segment_range *range,
		  struct block_head *head)
{
	const uint64_t size = range->to - range->from;
	const bool partly_lost = segment_ranges_find(&c->lost_ranges, range, NULL);

	if (!c->options->deep && !partly_lost)
		return block_store_head(c->store, text, head, c->err);
	int r = block_store_get(c->store, text, c->theirs, (size_t)size, head, c->err);
	if (r < 0)
		return r == -EFBIG ? -EBADMSG : r;
	struct hash recorded = head->hash;
	head->hash = hash_of(c->theirs, (size_t)head->size);
	if (head->recorded && !hash_equal(&recorded, &head->hash))
		return -EBADMSG;
	if (partly_lost) {
		segment_ranges_zero(&c->lost_ranges, range, c->theirs);
		head->hash = hash_of(c->theirs, (size_t)head->size);
	}
	return 0;
}

/* Reports the object for RANGE. Returns 0. */
static int reported(struct check *c, const char *text, const struct segment_range *range,
		    enum flaw flaw, const char *what)
{
	if (!damaged(c, text, flaw, what) && flaw == FLAW_CORRUPT)
		(void)report_gone(c, larger(range->from, c->covered), range->to);
	return 0;
}

/* Reads RANGE into MINE. A mount refuses to read lost bytes, so they are zeroed here. */
static int read_mine(struct check *c, const struct segment_range *range, struct reterr *err)
{
	int r = 0;

	for (struct segment_range rest = *range; r == 0 && rest.from < rest.to;) {
		struct segment_range lost = {.from = rest.to, .to = rest.to};
		(void)segment_ranges_find(&c->lost_ranges, &rest, &lost);
		r = upload_read(c->source, &c->uuid, rest.from, lost.from,
				c->mine + (rest.from - range->from), err);
		rest.from = lost.to;
	}
	segment_ranges_zero(&c->lost_ranges, range, c->mine);
	return r;
}

/* Compares the object for RANGE with the local segment. */
static int compare(struct check *c, const char *text, const struct segment_range *range)
{
	const uint64_t size = range->to - range->from;
	struct block_head head;
	int r = sum_of(c, text, range, &head);
	progress(c, size);
	if (r == -ENOENT)
		return 0; /* a delta that its block has replaced */
	if (r == -EBADMSG)
		return reported(c, text, range, FLAW_CORRUPT,
				"is corrupt: its checksum does not match");
	if (r < 0)
		return r;
	if (head.size != size)
		return reported(c, text, range, FLAW_CORRUPT, "changed its size");
	if (!c->here || range->to > c->segment.durable)
		return 0; /* only the remote has these bytes */
	/* Reading bytes that are not on this disk would download the object. */
	if (!c->options->deep && head.recorded &&
	    !c->source->ops->here(c->source, &c->uuid, range->from, range->to))
		return 0;
	struct reterr why = {0};
	r = read_mine(c, range, &why);
	if (r == -ENOMEM)
		return reterr_set(c->err, r, "%.400s", why.text);
	/* Only the store's checksums verify an object that has lost its own. */
	if (r < 0)
		return reported(c, text, range,
				r == -EBADMSG && !head.recorded ? FLAW_CORRUPT : FLAW_DIFFERS,
				"cannot be compared: it cannot be read here");
	struct hash mine = hash_of(c->mine, (size_t)size);
	if (!hash_equal(&mine, &head.hash))
		return reported(c, text, range,
				head.recorded ? FLAW_DIFFERS : FLAW_DIFFERS_UNSUMMED,
				"differs from this store's data");
	return 0;
}

/* Handles the gap between the objects seen so far and TO. */
static void pass_gap(struct check *c, uint64_t to)
{
	if (c->covered < c->listed)
		c->covered = missing(c, c->covered, to < c->listed ? to : c->listed);
	if (c->covered >= to)
		return;
	/* A lost segment is not uploaded any further, which the mount reports. */
	if (c->here && !c->lost) {
		c->result.behind += to - c->covered;
		c->result.segments_behind += !c->behind;
		c->behind = true;
	}
	c->covered = to;
}

/* Its bytes are not lost, so a repair neither replaces them nor gives them up. */
static void report_archived(struct check *c, const struct block_object *object)
{
	struct reterr finding;

	(void)reterr_set(&finding, -EBADMSG, "%s is archived: " BLOCK_ARCHIVED_ADVICE,
			 object->text);
	found(c, &finding, false);
	progress(c, object->size);
}

static int check_object(struct check *c, const struct block_object *object)
{
	const char *text = object->text;
	const struct block_key *key = &object->key;
	bool delta = key->kind == BLOCK_KEY_DELTA;
	uint64_t from = object->from, size = object->size;
	uint64_t known = c->here && c->segment.durable > c->listed ? c->segment.durable : c->listed;
	const uint64_t end = key->position + (delta ? key->to : c->block_size);
	if (from < known &&
	    upload_lost_skip(&c->lost_ranges, &c->uuid, from) >= (end < known ? end : known))
		return 0;
	if (!block_object_is_possible(object, c->block_size)) {
		uint64_t to;
		if (!damaged(c, text, FLAW_CORRUPT, "has an invalid size or offset") ||
		    !should_have(c, key, &from, &to))
			return 0;
		size = to - from; /* after the repair */
	}
	if ((delta && from + size <= c->block_end) || from >= known ||
	    (c->ended && from >= c->listed)) {
		orphan(c);
		progress(c, 0);
		return 0;
	}
	if (from > c->covered)
		pass_gap(c, from);
	/* A block that is neither full nor the last one. */
	bool cut = !delta && size < c->block_size && from + size < c->listed;
	struct segment_range range = {c->uuid, from, from + size};
	const int archived = object->tiered
				     ? block_is_archived(codec_stored(c->store), text, c->err)
				     : object->archived;
	if (archived < 0)
		return archived;
	int r = 0;
	if (cut) {
		range.to = from + c->block_size < c->listed ? from + c->block_size : c->listed;
		r = reported(c, text, &range, FLAW_CORRUPT, "is too short");
		progress(c, size);
	} else if (archived) {
		report_archived(c, object);
	} else {
		r = compare(c, text, &range);
	}
	c->covered = larger(c->covered, range.to);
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
	if (c->outdated)
		return;
	uint64_t end = c->here ? c->segment.durable : 0;
	end = end > c->listed ? end : c->listed;
	if (c->covered < end)
		pass_gap(c, end);
	if (c->gaps && c->here && c->options->gaps)
		c->options->gaps(c->options->arg, &c->uuid);
}

/* Returns the offset from which all of the segment is on this disk. */
static uint64_t local_from(const struct check *c)
{
	uint64_t low = 0, high = c->segment.durable; /* all from HIGH on are here */
	if (!c->options->owner || !c->here)
		return 0;
	while (low < high) {
		uint64_t middle = low + (high - low) / 2;
		if (c->source->ops->here(c->source, &c->uuid, middle, c->segment.durable))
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
	c->uuid = *uuid;
	c->stand_in = STAND_IN_UNTRIED;
	c->here = c->source->ops->find(c->source, uuid, &c->segment);
	const struct upload_segment *known = upload_table_find(&c->plan.table, uuid);
	c->lost = known && (known->lost || (c->here && upload_is_recreated(known, &c->segment)));
	c->local_start = local_from(c);
	c->listed = larger(said ? said->segment.length : 0, c->local_start);
	if (c->here && known && !c->lost && c->plan.backoff.state != UPLOADER_FENCED)
		c->listed = larger(c->listed, upload_covered(known));
	/* Bytes whose loss the operator allowed are no longer expected. */
	if (c->lost && known->lost && c->listed > known->lost_at && known->lost_at > 0)
		c->listed = known->lost_at;
	c->ended = said && said->segment.ended;
	/* A flush does not wait until the manifests list a removal. */
	const bool superseded = c->options->flushed && known && !c->here;
	if (superseded)
		c->listed = 0;
	c->removed = superseded || manifest_chain_is_gone(&c->chain, uuid);
	c->outdated = c->removed && c->here && c->options->clone;
	c->result.outdated += c->outdated;
	c->covered = c->block_end = 0;
	c->behind = c->gaps = false;
	if (said)
		c->visited[said - c->chain.segments] = true;
	if (c->here && c->segment.number <= c->last_number)
		c->seen[c->segment.number] = true;
}

static int take_object(void *arg, const struct block_object *object)
{
	struct check *c = arg;
	if (!c->any || !uuid_equal(&c->uuid, &object->key.segment)) {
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
	return check_object(c, object);
}

/* Checks the local segments that appear in neither the listing nor a manifest. */
static void check_unseen(struct check *c)
{
	struct source_segment segment;
	for (uint32_t after = 0; c->source->ops->next(c->source, after, &segment);) {
		after = segment.number;
		if (after > c->last_number || c->seen[after] || segment.durable == 0)
			continue;
		enter(c, &segment.uuid);
		leave(c);
	}
}

static int check_all(struct check *c)
{
	int r = block_list_segment(c->store, NULL, "", take_object, c, c->err);
	if (r < 0)
		return r;
	leave(c);
	for (size_t i = 0; i < c->chain.count; i++) {
		if (c->visited[i])
			continue;
		enter(c, &c->chain.segments[i].segment.uuid);
		leave(c);
	}
	check_unseen(c);
	return c->error ? reterr_set(c->err, c->error, "cannot list the missing bytes: %s",
				     strerror(-c->error))
			: 0;
}

static int make_lists(struct check *c)
{
	struct source_segment segment;
	while (c->source->ops->next(c->source, c->last_number, &segment))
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

	int r = upload_read_lost(c->source, &c->lost_ranges);
	for (size_t i = 0; i < listed->count && r == 0; i++)
		if (!c->owns ||
		    !c->source->ops->find(c->source, &listed->items[i].segment, &segment))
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
	struct reterr why = {0};
	int r = manifest_find_newest(c->store, &why, &c->newest);
	if (r == 0)
		r = manifest_chain_read(c->store, &why, &c->chain);
	if (r == -ENOENT)
		return 0;
	if (r == -EBADMSG || r == -E2BIG) {
		struct reterr finding = why;
		if (r == -EBADMSG && c->options->clone)
			(void)restore_point_refuse(why.text, &finding);
		found(c, &finding, false);
		if (c->options->gaps)
			c->options->gaps(c->options->arg, NULL);
		return 0;
	}
	if (r < 0)
		return reterr_set(c->err, r, "%s", why.text);
	if (c->chain.newest.block_size != c->block_size)
		return reterr_set(c->err, -EINVAL,
				  "the bucket's block size is %" PRIu64
				  " bytes, but this store's is %" PRIu64,
				  c->chain.newest.block_size, c->block_size);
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
				 "there is no manifest, although this store was uploaded: unmount "
				 "it, and run `protofs fsck --cloud` to list what is missing");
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
	int r = upload_open_journal(c->source, owner, c->block_size, plan, false, NULL);
	c->owns = r == 0 && !c->options->copied && plan->backoff.state != UPLOADER_FENCED &&
		  plan->chain.n > 0 && uuid_equal(&plan->chain.owner, owner) &&
		  plan->chain.n == c->chain.newest.n &&
		  hash_equal(&plan->chain.hash, &c->chain.hash);
	c->result.fenced = plan->backoff.state == UPLOADER_FENCED;
	if (r == 0)
		check_newest(c);
	/* A corrupt journal is treated as empty. */
	return r == -ENOMEM ? reterr_set(c->err, r, "out of memory for the uploader's journal") : 0;
}

int cloud_check(struct segment_source *source, struct block_store *store, uint64_t block_size,
		const struct cloud_check_options *options, struct cloud_check_result *ret,
		struct reterr *err)
{
	struct check c = {.source = source,
			  .store = store,
			  .block_size = block_size,
			  .options = options,
			  .err = err,
			  .mine = malloc((size_t)block_size),
			  .theirs = malloc((size_t)block_size)};
	int r = c.mine && c.theirs ? read_chain(&c)
				   : reterr_set(err, -ENOMEM, "out of memory for two blocks");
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
	free(c.mine);
	free(c.theirs);
	manifest_chain_done(&c.chain);
	upload_plan_done(&c.plan);
	if (r == 0)
		*ret = c.result;
	return r;
}
