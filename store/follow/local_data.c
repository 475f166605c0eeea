/*
 * A segment of the tree has a random UUID and one writer, so its name and length identify its bytes.
 * Other segments can be removed and created again under their name, and are compared by checksum,
 * or else by their time of creation.
 * They also become inherited: a later owner may have ended them, so they must not grow here.
 */
#include "store/follow/catch_up.h"

#include <errno.h>
#include <string.h>

#include "engine/damage.h"
#include "engine/follow.h"
#include "engine/locate.h"

constexpr int SUMS_AT_ONCE = 64;

/* Returns 1 if SEGMENT has the checksum of ENTRY, else 0. Reads only its tables and its last MiB. */
static int has_checksum(struct engine *engine, struct engine_segment *segment,
			const struct manifest_segment *entry)
{
	struct engine_sum sums[SUMS_AT_ONCE];
	struct hash_stream *stream;
	size_t count = SUMS_AT_ONCE;

	int r = hash_stream_new(&stream);
	if (r < 0)
		return r;
	for (uint64_t at = 0; r == 0 && count == SUMS_AT_ONCE; at += count * ENGINE_SUM_SIZE) {
		r = engine_sums(engine, segment, at, entry->length, sums, SUMS_AT_ONCE, &count);
		for (size_t i = 0; i < count; i++)
			hash_stream_update(stream, &sums[i].hash, sizeof(sums[i].hash));
	}
	const struct hash sum = hash_stream_sum(stream);
	hash_stream_free(stream);
	return r < 0 ? r : hash_equal(&sum, &entry->sum);
}

/* The uploader needs the checksum after the claim, except of an inherited segment. */
static int disown_if_damaged(struct engine *engine, struct engine_segment *segment,
			     const struct manifest_segment *entry, struct reterr *err)
{
	return has_checksum(engine, segment, entry) == -EBADMSG
		       ? engine_follow_disown(engine, segment, true, err)
		       : 0;
}

static int reconcile(struct engine *engine, const struct manifest_segment *entry,
		     struct reterr *err)
{
	struct engine_segment *segment = engine_segment_find_stored(engine, &entry->uuid);
	char uuid[UUID_TEXT_LENGTH + 1];
	struct engine_segment_info info;
	int same = 0;

	if (!segment || entry->length == 0)
		return 0;
	engine_segment_info(engine, segment, &info);
	if (info.length == 0)
		return engine_copy_remove(engine, &entry->uuid, err);
	const uint64_t absent = engine_bytes_in(segment, ENGINE_ABSENT);
	if (absent == info.length)
		return 0;
	const bool own = engine_is_own(segment), of_tree = engine_class_is_tree(info.class);
	if (of_tree && !own)
		return 0;
	if (of_tree && info.length == entry->length)
		return info.remote > 0 ? 0 : disown_if_damaged(engine, segment, entry, err);
	/* The checksum of an incomplete download would cost the rest of it, before the mount. */
	if (info.length == entry->length && entry->summed && absent == 0)
		same = has_checksum(engine, segment, entry);
	else
		same = !own && entry->created_ns != 0 && entry->created_ns == info.created_ns;
	if (same < 0 && same != -EBADMSG)
		return reterr_set(err, same, "cannot compare segment %s with the bucket: %s",
				  uuid_format(&entry->uuid, uuid), strerror(-same));
	return engine_follow_disown(engine, segment, same > 0, err);
}

int local_data_reconcile(struct engine *engine, const struct manifest_chain *chain,
			 struct reterr *err)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < chain->count; i++)
		r = reconcile(engine, &chain->segments[i].segment, err);
	return r;
}

/* Parts begin and end at blocks, so one look at each block is enough. */
static bool has_any(struct engine *engine, const struct segment_range *range)
{
	struct engine_segment *segment = engine_segment_find_stored(engine, &range->segment);
	struct engine_segment_info info;

	if (!segment || engine_bytes_in(segment, ENGINE_LOCAL) == 0)
		return false;
	engine_segment_info(engine, segment, &info);
	for (uint64_t at = range->from; at < range->to && at < info.length;
	     at += ENGINE_BLOCK_SIZE_MIN - at % ENGINE_BLOCK_SIZE_MIN)
		if (engine_is_here(segment, at, at + 1))
			return true;
	return false;
}

int local_data_check_lost(struct engine *engine, const struct segment_ranges *lost,
			  struct reterr *err)
{
	CLEANUP(segment_ranges_done) struct segment_ranges damaged = {};
	CLEANUP(segment_ranges_done) struct segment_ranges intact = {};

	int r = segment_ranges_add_all(&intact, lost);
	if (r == 0)
		r = engine_damage_list(engine, ENGINE_DAMAGE_ANY, &damaged);
	if (r == 0)
		r = segment_ranges_remove_all(&intact, &damaged);
	if (r < 0)
		return reterr_set(err, r, "cannot list the lost ranges: %s", strerror(-r));
	for (size_t i = 0; i < intact.count; i++)
		if (has_any(engine, &intact.items[i]))
			return reterr_set(
				err, -ENOTEMPTY,
				"a later owner has given up data that this store still has. Rename the store, and mount the URL "
				"again. Then recover the files in .protofs/.ctl/lost with `protofs export RENAMED --to DIR`");
	return 0;
}
