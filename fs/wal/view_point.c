/*
 * Serves wal/.point-<ns>. The .sum of a growing segment is copied at another time than the segment,
 * and so may not verify its tail. The point file therefore has a checksum of each segment that
 * changed recently. Computing one reads up to a MiB, which would be too slow for all segments.
 */
#include "fs/wal/view_wal.h"

#include "engine/damage.h"
#include "fs/core/files/segment_file.h"
#include "fs/core/files/text.h"
#include "fs/wal/state.h"

constexpr uint64_t RECENT_NS = 3600000000000;
constexpr int SUM_BATCH = 64;

static int point_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	const struct leased_point *point = (const struct leased_point *)request->node;

	attr_file(request->fs, &ret->attr, request->id, ATTR_FILE_MODE, point->size,
		  point->time_ns);
	ret->entry_timeout = ret->attr_timeout = FS_NEVER;
	return 0;
}

/* A checksum can confirm a guess at the contents, so it is as private as its segment. */
static bool may_read(struct fs_request *request, const struct engine_segment_info *info)
{
	struct entry entry = {.id = request->id};

	segment_file_attr(request, info, ATTR_FILE_MODE, &entry);
	return request->uid == 0 || request->uid == entry.attr.st_uid ||
	       (entry.attr.st_mode & S_IROTH);
}

/* An unreadable segment gets no checksum; copying the segment reports the error. */
static void add_checksum(struct fs_request *request, uint64_t time_ns, struct hash_stream *stream,
			 struct point_segment *listed)
{
	struct engine_segment *segment =
		engine_segment_find_readable(request->engine, &listed->uuid);
	struct engine_segment_info info;
	struct engine_sum sums[SUM_BATCH];
	const struct segment_range all = {.segment = listed->uuid, .to = listed->length};

	/* Without a checksum, a restore reads the .sum, which names the lost ranges. */
	if (!segment || engine_damage_find(request->engine, ENGINE_DAMAGE_LOST, &all, nullptr))
		return;
	engine_segment_info(request->engine, segment, &info);
	const bool needs_remote = info.remote > 0 && info.state != ENGINE_SEGMENT_OPEN;
	if (needs_remote || info.modified_ns + RECENT_NS < time_ns || !may_read(request, &info))
		return;
	hash_stream_reset(stream);
	for (uint64_t from = 0; from < listed->length;) {
		size_t count = 0;
		int r = engine_sums(request->engine, segment, from, listed->length, sums, SUM_BATCH,
				    &count);
		if (r < 0 || count == 0 || sums[0].offset != from)
			return;
		for (size_t i = 0; i < count; i++)
			hash_stream_update(stream, sums[i].hash.bytes, HASH_SIZE);
		from = sums[count - 1].offset + sums[count - 1].length;
	}
	listed->checksum = hash_stream_sum(stream);
	listed->has_checksum = true;
}

static int point_open(struct fs_request *request, int, struct opened *ret)
{
	CLEANUP(point_file_done) struct point_file file = {};
	CLEANUP(buf_done) struct buf text = {.max = POINT_FILE_SIZE_MAX};
	struct hash_stream *stream = nullptr;

	request_block(request);
	(void)leases_opened(wal_leases(request), request);
	int r = leases_describe(wal_leases(request), request->node, &file);
	if (r == 0)
		r = hash_stream_new(&stream);
	for (size_t i = 0; r == 0 && i < file.count; i++)
		add_checksum(request, file.time_ns, stream, &file.segments[i]);
	hash_stream_free(stream);
	if (r == 0)
		r = point_file_print(&file, &text);
	return r < 0 ? r : text_open(request, &text, ret);
}

const struct view view_wal_point = {
	.name = ".protofs/wal/.point",
	.within = NODE_WAL,
	.getattr = point_getattr,
	.open = point_open,
	.read = text_read,
	.release = text_release,
	.read_only = true,
};
