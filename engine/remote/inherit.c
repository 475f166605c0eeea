/*
 * Clones: stores that start with another store's segments, without any local bytes.
 *
 * An inherited segment begins as one part, [0, length), that exists on disk only as a catalogue record.
 * The remote reader supplies and verifies its bytes, and frames are found by following their
 * headers. Its bytes never change; its length does only while the clone follows its remote.
 * locate.h says how it gains local parts.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "engine/core.h"
#include "engine/follow.h"
#include "engine/remote/inherited_parts.h"

/* The longest stream that a store can have made: one atom of the largest size is one segment. */
#define INHERITED_LENGTH_MAX (2 * ENGINE_FRAME_PAYLOAD_MAX)

static int check(const struct engine_inherited *inherited, struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];

	if (uuid_is_zero(&inherited->uuid) || inherited->length == 0 ||
	    inherited->length > INHERITED_LENGTH_MAX ||
	    !segment_class_is_known((unsigned)inherited->class))
		return reterr_set(err, -EINVAL,
				  "segment %s of %" PRIu64 " bytes and class %u is invalid",
				  uuid_format(&inherited->uuid, text), inherited->length,
				  (unsigned)inherited->class);
	return 0;
}

/* Adds the segment in memory. Sets RET if it was added, also after a failure. */
static int add(struct engine *e, const struct engine_inherited *inherited, uint64_t now_ns,
	       struct engine_segment **ret, struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];

	const int r = segment_add_inherited(e, inherited, now_ns, ret);
	if (r == -EEXIST)
		return reterr_set(err, r, "segment %s already exists",
				  uuid_format(&inherited->uuid, text));
	return r < 0 ? r : segment_clear_predecessors(*ret, err);
}

int inherit_group(struct engine *e, const struct engine_inherited *inherited, size_t count,
		  struct reterr *err)
{
	struct engine_segment **segments =
		(struct engine_segment **)calloc(count + 1, sizeof(*segments));
	const uint64_t now_ns = e->clock->wall_ns(e->clock);
	int r = 0;

	if (!segments)
		return reterr_set(err, -ENOMEM, "out of memory for a list of segments");
	for (size_t i = 0; r == 0 && i < count; i++)
		r = check(&inherited[i], err);
	if (r == 0)
		r = superblock_require(e, SUPERBLOCK_INHERITS | SUPERBLOCK_REMOTE, err);
	for (size_t i = 0; r == 0 && i < count; i++)
		r = add(e, &inherited[i], now_ns, &segments[i], err);
	if (r == 0)
		r = segment_record_all(segments, count, CATALOGUE_SEALED, err);
	for (size_t i = 0; r < 0 && i < count && segments[i]; i++) {
		segment_lock(segments[i]);
		segment_enter(segments[i], SEGMENT_REMOVED);
		segment_unlock(segments[i]);
	}
	free((void *)segments);
	if (r == 0)
		engine_changed(e);
	return r;
}

int engine_inherit_all(struct engine *e, const struct engine_inherited *inherited, size_t count,
		       struct reterr *err)
{
	int r = engine_check_writable(e, err);

	return r < 0 || count == 0 ? r : inherit_group(e, inherited, count, err);
}

int engine_inherit(struct engine *e, const struct engine_inherited *inherited, struct reterr *err)
{
	return engine_inherit_all(e, inherited, 1, err);
}

/* ---- A whole store -------------------------------------------------------------------------- */

static int check_empty(struct engine *e, struct reterr *err)
{
	struct engine_segment *segment;
	uint64_t first, last;

	engine_root_range(e, &first, &last);
	if (last)
		return reterr_set(err, -ENOTEMPTY, "the store already has a root");
	for (uint32_t number = 0; (segment = engine_segment_next(e, number));
	     number = engine_segment_number(segment)) {
		struct engine_segment_info info;
		engine_segment_info(e, segment, &info);
		if (engine_is_own(segment) && info.state != ENGINE_SEGMENT_VOLATILE)
			return reterr_set(err, -ENOTEMPTY, "the store has segments of its own");
	}
	return 0;
}

int engine_make_clone(struct engine *e, const struct engine_root *root, struct reterr *err)
{
	int r = engine_check_writable(e, err);
	if (r == 0)
		r = check_empty(e, err);
	if (r == 0 && root)
		r = engine_history_check_root(e, root, err);
	/* Set first, so that a clone interrupted by a crash is never writable. */
	if (r == 0)
		r = superblock_require(
			e, SUPERBLOCK_INHERITS | SUPERBLOCK_REMOTE | SUPERBLOCK_CLONE, err);
	if (r == 0 && root)
		r = roots_begin(e, root, 1, err);
	if (r == 0)
		engine_changed(e);
	return r;
}

int engine_fix_clone(struct engine *e, struct reterr *err)
{
	int r = engine_check_writable(e, err);
	return r < 0 ? r : superblock_require(e, SUPERBLOCK_FIXED, err);
}

/* ---- Following the remote ------------------------------------------------------------------- */

static int check_follows(struct engine *e, struct reterr *err)
{
	if (!e->opened.clone || e->options.member != ENGINE_FOLLOWER)
		return reterr_set(err, -EINVAL, "only a clone can follow a bucket");
	return engine_check_running(e, err);
}

int engine_mark_former_owner(struct engine *e, struct reterr *err)
{
	const int r = check_follows(e, err);
	return r < 0 ? r : superblock_require(e, SUPERBLOCK_FORMER_OWNER, err);
}

bool engine_is_former_owner(struct engine *e)
{
	return superblock_flags(&e->superblock_writer) & SUPERBLOCK_FORMER_OWNER;
}

/* Owns SEALING. */
static int record_inherited(void *arg)
{
	return origin_record_inherited(arg);
}

/* Owns SEALING. The mark keeps damage to the record from passing for a torn write. */
static int drop_parts(void *arg)
{
	const int r = catalogue_mark(segment_engine(arg)->catalogue, nullptr);

	return r < 0 ? r : inherited_parts_drop(arg);
}

int engine_follow_disown(struct engine *e, struct engine_segment *segment, bool keep,
			 struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];

	int r = check_follows(e, err);
	if (r == 0 && engine_is_own(segment))
		r = engine_seal(e, segment, err);
	if (r == 0)
		r = segment_load_parts(segment, err);
	if (r < 0)
		return r;
	if (engine_is_own(segment))
		r = segment_with_sealing(segment, record_inherited, segment);
	if (r == 0 && !keep)
		r = segment_with_sealing(segment, drop_parts, segment);
	return r < 0 ? reterr_set(err, r, "cannot update segment %s: %s",
				  uuid_format(&segment->uuid, text), strerror(-r))
		     : 0;
}

/* Moves the end of the last part, which is absent. Returns the previous length. */
static uint64_t set_length(struct engine_segment *segment, uint64_t length, uint64_t modified_ns)
{
	struct engine *e = segment_engine(segment);

	segment_lock(segment);
	const uint64_t before = segment->length;
	segment->parts[segment->part_count - 1]->end = length;
	segment->remote = segment->remote + length - before;
	segment->length = segment->durable = segment->sealed = segment->frames_end = length;
	change_log_note(segment);
	segment->modified_ns = modified_ns ? modified_ns : e->clock->wall_ns(e->clock);
	segment_unlock(segment);
	return before;
}

/* Makes the last part an absent one that can end at LENGTH. A growing segment keeps its parts. */
static int prepare_length(struct engine *e, struct engine_segment *segment, uint64_t length,
			  struct reterr *err)
{
	struct engine_segment_info info;

	if (!segment->has_parts)
		return 0;
	engine_segment_info(e, segment, &info);
	if (length <= info.length)
		return engine_follow_disown(e, segment, false, err);
	const int r = inherited_parts_extend(segment);
	return r < 0 ? reterr_set(err, r, "out of memory") : 0;
}

int engine_follow_segment(struct engine *e, const struct engine_inherited *inherited,
			  struct reterr *err)
{
	struct engine_segment *segment = engine_segment_find_stored(e, &inherited->uuid);

	int r = check_follows(e, err);
	if (r < 0)
		return r;
	if (!segment || engine_is_own(segment))
		return inherit_group(e, inherited, 1, err);
	r = check(inherited, err);
	if (r == 0)
		r = prepare_length(e, segment, inherited->length, err);
	if (r < 0)
		return r;
	segment_lock(segment);
	if (inherited->created_ns) /* it changes if the owner has created the segment again */
		segment->created_ns = inherited->created_ns;
	segment_unlock(segment);
	const uint64_t before = set_length(segment, inherited->length, inherited->modified_ns);
	r = segment_record(segment, CATALOGUE_SEALED, err);
	if (r < 0) /* so that the caller's next attempt records it */
		(void)set_length(segment, before, 0);
	engine_changed(e);
	return r;
}
