/*
 * Applies the leader's segments and roots to a follower's store.
 *
 * A replica has the original's bytes, class, creator and creation time, but its own part
 * boundaries. Bytes are committed before the root that needs them, so a replicated root has no
 * barrier.
 */
#include <errno.h>
#include <inttypes.h>

#include "engine/core.h"
#include "engine/tier.h"

static int check_follower(struct engine *e, struct reterr *err)
{
	if (e->options.member != ENGINE_FOLLOWER)
		return reterr_set(err, -EINVAL, "only a follower accepts replicated data");
	return engine_check_running(e, err);
}

/* ---- Segments ------------------------------------------------------------------------------- */

static bool is_same(const struct engine_segment *segment, const struct engine_copied *copied)
{
	return segment->class == copied->class && segment->node == copied->node &&
	       segment->created_ns == copied->created_ns;
}

static int check_end(struct engine_segment *segment, const struct engine_copied *copied,
		     uint64_t offset, struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];

	(void)uuid_format(&copied->uuid, text);
	segment_lock(segment);
	uint64_t length = segment->length;
	bool same = length == 0 || is_same(segment, copied);
	bool damaged = segment->state == SEGMENT_DAMAGED;
	segment_unlock(segment);
	if (damaged)
		return reterr_set(err, -EROFS, "segment %s is damaged", text);
	if (!same)
		return reterr_set(err, -ESTALE, "a different segment %s already exists", text);
	if (length != offset)
		return reterr_set(err, -ESTALE,
				  "segment %s has %" PRIu64 " bytes here, not %" PRIu64, text,
				  length, offset);
	return !segment_may_grow(segment)
		       ? reterr_set(err, -EROFS, "segment %s belongs to another store", text)
		       : 0;
}

/* *RET is nullptr, or an empty segment that a local client created. */
static int begin_copy(struct engine *e, const struct engine_copied *copied,
		      struct engine_segment **ret)
{
	int r = 0;

	if (*ret && (*ret)->class != copied->class) {
		r = segment_remove(*ret);
		*ret = nullptr;
	}
	if (r == 0 && !*ret)
		r = segment_add(e, &copied->uuid, 0, copied->class, ret);
	if (r != 0)
		return r;
	segment_lock(*ret);
	(*ret)->node = copied->node;
	(*ret)->created_ns = copied->created_ns;
	(*ret)->copied = true;
	(*ret)->flags = copied->fileless ? CATALOGUE_FILELESS : 0;
	/* Start at epoch 2: recovery would remove an open import, which has epoch 1. */
	if (copied->class == ENGINE_CLASS_RESTORED)
		(*ret)->epoch = 1;
	segment_unlock(*ret);
	return 0;
}

/*
 * On a full disk, metadata may take half of the reserve, so that the leader can still commit deletions
 * and the checkpoint that frees their space. The other half stays for this member's own removals.
 */
static int append_or_borrow(struct engine_segment *segment, const uint8_t *data, size_t size)
{
	struct engine *e = segment_engine(segment);

	int r = segment_append_owned(segment, data, size);
	if (r != -ENOSPC ||
	    (segment->class != ENGINE_CLASS_TREE_LOG && segment->class != ENGINE_CLASS_TREE_RUN) ||
	    atomic_load(&e->reserve.size) < atomic_load(&e->reserve.wanted) / 2 + size ||
	    !reserve_release(e))
		return r;
	r = segment_append_owned(segment, data, size);
	reserve_restore(e);
	return r;
}

static int append_all(struct engine_segment *segment, const uint8_t *data, size_t size)
{
	int r = 0;

	while (r == 0 && size > 0) {
		size_t piece = size < APPEND_PIECE_MAX ? size : APPEND_PIECE_MAX;
		r = append_or_borrow(segment, data, piece);
		data += piece;
		size -= piece;
	}
	return r;
}

/* Appends DATA, which is the summary of a part if ADOPTS. */
static int copy_to_end(struct engine *e, const struct engine_copied *copied, struct slice data,
		       bool adopts, uint64_t offset, struct reterr *err)
{
	struct engine_segment *segment = engine_segment_find_stored(e, &copied->uuid);
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr cause = {};

	int r = check_follower(e, err);
	if (r == 0 && !segment_class_is_known(copied->class))
		r = reterr_set(err, -EINVAL, "unknown segment class %d", (int)copied->class);
	if (r < 0)
		return r;
	if (!segment && offset > 0)
		return reterr_set(err, -ESTALE, "segment %s does not exist on this member",
				  uuid_format(&copied->uuid, text));
	if (segment)
		r = check_end(segment, copied, offset, err);
	if (r < 0 || data.size == 0)
		return r;
	if (offset == 0)
		r = begin_copy(e, copied, &segment);
	if (r == 0)
		r = adopts ? segment_adopt_part(segment, data, &cause)
			   : append_all(segment, data.data, data.size);
	if (r == 0)
		return 0;
	if (segment)
		engine_segment_forget(e, segment); /* if it has no byte */
	return reterr_set(err, r, "segment %s: the copy cannot be written: %s",
			  uuid_format(&copied->uuid, text), cause.code ? cause.text : strerror(-r));
}

int engine_copy_append(struct engine *e, const struct engine_copied *copied, const void *data,
		       size_t size, uint64_t offset, struct reterr *err)
{
	return copy_to_end(e, copied, (struct slice){data, size}, false, offset, err);
}

int engine_copy_part(struct engine *e, const struct engine_copied *copied, struct slice summary,
		     uint64_t offset, struct reterr *err)
{
	return summary.size > 0 ? copy_to_end(e, copied, summary, true, offset, err)
				: reterr_set(err, -EBADMSG, "the summary of a part is empty");
}

/* An empty segment that a local client created gives way. */
static int prepare_inherited(struct engine *e, const struct engine_copied *copied,
			     struct reterr *err)
{
	struct engine_segment *segment = engine_segment_find_stored(e, &copied->uuid);

	if (!segment)
		return 0;
	const int r = check_end(segment, copied, 0, err);
	return r < 0 ? r : segment_remove(segment);
}

int engine_copy_inherited(struct engine *e, const struct engine_copied *segments,
			  const uint64_t *lengths, size_t count, struct reterr *err)
{
	struct engine_inherited inherited[ENGINE_COPY_INHERITED_MAX];

	static_assert((int)ENGINE_COPY_INHERITED_MAX <= (int)CATALOGUE_GROUP_MAX, "one flush");
	invariant(count > 0 && count <= ENGINE_COPY_INHERITED_MAX);
	int r = check_follower(e, err);
	for (size_t i = 0; r == 0 && i < count; i++) {
		const struct engine_copied *copied = &segments[i];
		inherited[i] = (struct engine_inherited){.uuid = copied->uuid,
							 .class = copied->class,
							 .fileless = copied->fileless,
							 .length = lengths[i],
							 .node = copied->node,
							 .epoch = 1};
		inherited[i].created_ns = inherited[i].modified_ns = copied->created_ns;
		r = prepare_inherited(e, copied, err);
	}
	return r != 0 ? r : inherit_group(e, inherited, count, err);
}

int engine_copy_remove(struct engine *e, const struct uuid *uuid, struct reterr *err)
{
	struct engine_segment *segment = engine_segment_find_stored(e, uuid);
	char text[UUID_TEXT_LENGTH + 1];

	int r = check_follower(e, err);
	if (r < 0 || !segment)
		return r;
	r = segment_remove(segment);
	return r < 0 ? reterr_set(err, r, "segment %s cannot be removed: %s",
				  uuid_format(uuid, text), strerror(-r))
		     : 0;
}

/* ---- Roots ---------------------------------------------------------------------------------- */

/* Recovery treats a root beyond its segment's end as corruption. A removed segment is fine. */
static int check_reached(struct engine *e, const struct engine_root *root, struct reterr *err)
{
	struct engine_segment *segment = engine_segment_find_stored(e, &root->pointer.segment);
	char text[UUID_TEXT_LENGTH + 1];

	if (!segment || engine_has_remnants(e, &root->pointer.segment))
		return 0;
	segment_lock(segment);
	uint64_t length = segment->length;
	segment_unlock(segment);
	if (root->pointer.offset < length &&
	    length - root->pointer.offset >= ENGINE_FRAME_HEADER_SIZE)
		return 0;
	return reterr_set(err, -ENODATA,
			  "root %" PRIu64 " points at byte %" PRIu64
			  " of segment %s, whose local length is %" PRIu64,
			  root->seq, root->pointer.offset,
			  uuid_format(&root->pointer.segment, text), length);
}

int engine_copy_root(struct engine *e, const struct engine_root *root, struct reterr *err)
{
	int r = check_follower(e, err);
	if (r == 0 && root->payload_size > ENGINE_ROOT_PAYLOAD_MAX)
		r = reterr_set(err, -EINVAL, "a root's payload cannot exceed %d bytes",
			       ENGINE_ROOT_PAYLOAD_MAX);
	if (r == 0)
		r = check_reached(e, root, err);
	if (r == 0)
		r = commit_all(e, err);
	if (r == 0)
		r = roots_copy(e, root, err);
	if (r < 0)
		return r;
	background_write(e); /* to pre-zero the root log */
	engine_changed(e);
	return 0;
}

/*
 * Lowers born_root when roots are truncated: a segment must predate every root that can point into
 * it, including those that reuse the dropped seqs.
 */
static int lower_born_root(struct engine_segment *segment, uint64_t seq, struct reterr *err)
{
	int r = 0;

	segment_lock(segment);
	if (segment->born_root > seq && segment->state == SEGMENT_SEALED &&
	    engine_is_own(segment)) {
		segment_take(segment, SEGMENT_APPENDING);
		segment->born_root = seq;
		segment_unlock(segment);
		r = segment_record(segment, CATALOGUE_SEALED, err);
		segment_lock(segment);
		segment_release(segment, SEGMENT_APPENDING);
	}
	segment_unlock(segment);
	return r;
}

/* The newest root up to SEQ that is neither lost nor pruned, or 0. */
static uint64_t newest_up_to(struct engine *e, uint64_t seq)
{
	struct engine_root root;
	const uint64_t first = engine_logged_first(e);

	while (seq >= first && engine_logged_root(e, seq, &root) == -ENOENT)
		seq--;
	return seq >= first ? seq : 0;
}

int engine_copy_cut_roots(struct engine *e, uint64_t seq, struct reterr *err)
{
	struct engine_segment *segment;
	uint64_t first, last;

	int r = check_follower(e, err);
	engine_root_range(e, &first, &last);
	if (r < 0 || last <= seq)
		return r;
	seq = newest_up_to(e, seq);
	r = engine_seal(e, nullptr, err);
	for (uint32_t number = 0; r == 0 && (segment = engine_segment_next(e, number));
	     number = engine_segment_number(segment))
		r = lower_born_root(segment, seq, err);
	if (r == 0)
		r = roots_cut(e, seq, err);
	if (r == 0)
		engine_changed(e);
	return r;
}

int engine_copy_prune_roots(struct engine *e, uint64_t keep_from, struct reterr *err)
{
	const int r = check_follower(e, err);
	return r < 0 ? r : roots_prune(e, keep_from, false, nullptr, err);
}
