/* Finds and reads log headers. Searches return 1 for found, 0 for not found, or an error. */
#include <errno.h>
#include <string.h>

#include "engine/part/class.h"
#include "tree/log/replay.h"

/* Reads the first frame, or SIZE bytes. A lost range may begin right after that frame. */
[[nodiscard]] static int read_start(struct tree_log *log, struct engine_segment *segment,
				    uint8_t *bytes, size_t size, size_t *ret, struct reterr *err)
{
	constexpr int PREFIX = ENGINE_FRAME_HEADER_SIZE;
	struct reterr why = {};

	int r = engine_read(log->engine, segment, bytes, size, 0, 0, ret, &why);
	if (r == -EBADMSG &&
	    engine_read(log->engine, segment, bytes, PREFIX, 0, 0, ret, nullptr) == 0 &&
	    *ret == PREFIX && load_le64(bytes) <= size - PREFIX)
		return engine_read(log->engine, segment, bytes, PREFIX + (size_t)load_le64(bytes),
				   0, 0, ret, err);
	return r < 0 && why.code ? reterr_set(err, r, "%s", why.text) : r;
}

int header_read(struct tree_log *log, struct engine_segment *segment, bool may_be_data,
		struct log_header *ret, struct reterr *err)
{
	uint8_t bytes[ENGINE_FRAME_HEADER_SIZE + LOG_HEADER_SIZE_MAX];
	size_t got;

	int r = read_start(log, segment, bytes, sizeof(bytes), &got, err);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	uint64_t size = got < ENGINE_FRAME_HEADER_SIZE ? 0 : load_le64(bytes);
	if (got < ENGINE_FRAME_HEADER_SIZE ||
	    (size <= LOG_HEADER_SIZE_MAX && got < ENGINE_FRAME_HEADER_SIZE + size))
		return 0;
	const struct slice header = {.data = bytes + ENGINE_FRAME_HEADER_SIZE,
				     .size = (size_t)size};
	if (size > LOG_HEADER_SIZE_MAX || bytes[8] != FORMAT_LOG_HEADER ||
	    log_header_parse(header, ret) < 0)
		return may_be_data
			       ? 0
			       : reterr_set(err, -EBADMSG, "it does not begin with a log header");
	ret->segment = segment;
	ret->uuid = *engine_segment_uuid(segment);
	return 1;
}

/* Whether R, from a read of this segment, is not just the failure of an unreachable remote. */
static bool is_unreadable(int r, const struct engine_segment_info *info)
{
	return r == -EBADMSG || (r == -EIO && info->remote == 0);
}

/* Finds the newest header among the candidates. Older ones are not read, and may be corrupt. */
[[nodiscard]] static int header_among(struct tree_log *log, bool restored, bool skips,
				      const struct uuid *below, struct log_header *ret,
				      struct reterr *err)
{
	struct engine_segment_info info;
	struct engine_segment *segment;
	struct uuid last;
	int r;

	while ((r = candidates_before(&log->candidates, log->engine, restored, below, &segment)) ==
	       1) {
		engine_segment_info(log->engine, segment, &info);
		r = header_read(log, segment, restored, ret, err);
		if (skips && is_unreadable(r, &info))
			r = 0;
		if (r != 0)
			return r;
		last = info.uuid;
		below = &last;
	}
	return r;
}

[[nodiscard]] static int header_below(struct tree_log *log, bool skips, const struct uuid *below,
				      struct log_header *ret, struct reterr *err)
{
	int r = header_among(log, false, skips, below, ret, err);
	return r == 0 ? header_among(log, true, skips, below, ret, err) : r;
}

int header_newest(struct tree_log *log, const struct uuid *below, struct log_header *ret,
		  struct reterr *err)
{
	return header_below(log, log_is_damaged(log), below, ret, err);
}

int header_readable(struct tree_log *log, const struct uuid *below, struct log_header *ret)
{
	return header_below(log, true, below, ret, nullptr);
}

enum engine_class class_by_format(struct engine *e, struct engine_segment *segment)
{
	uint8_t header[ENGINE_FRAME_HEADER_SIZE];

	if (segment_read(e, segment, header, sizeof(header), 0) < 0)
		return ENGINE_CLASS_RESTORED;
	const enum engine_class class = class_by_first_frame(engine_segment_uuid(segment), header);
	return engine_class_is_tree(class) ? class : ENGINE_CLASS_RESTORED;
}

/* Whether the replayed state or the segment's first frame identify it as data or as a run. */
static bool is_other(struct tree_log *log, struct engine_segment *segment)
{
	const struct uuid *uuid = engine_segment_uuid(segment), twin = run_twin(uuid);
	const struct tree_segment *known = segment_by_uuid(log->index, uuid, &(uint32_t){});
	const enum engine_class class =
		known ? known->class : class_by_format(log->engine, segment);

	return class == ENGINE_CLASS_TREE_DATA || class == ENGINE_CLASS_TREE_RUN ||
	       engine_segment_find(log->engine, &twin);
}

struct engine_segment *log_segment_after(struct tree_log *log, const struct uuid *after)
{
	const bool owned = atomic_load(&log->owned);
	struct engine_segment_info info = {.number = 0};
	struct engine_segment *segment, *oldest = nullptr;

	while ((segment = engine_segment_next(log->engine, info.number))) {
		engine_segment_info(log->engine, segment, &info);
		if (memcmp(&info.uuid, after, sizeof(*after)) <= 0 ||
		    (oldest && memcmp(&info.uuid, engine_segment_uuid(oldest), sizeof(*after)) > 0))
			continue;
		if (may_be_log(&info, true) ? !is_other(log, segment)
					    : owned && may_be_log(&info, false))
			oldest = segment;
	}
	return oldest;
}

/* The second header of a checkpoint repeats the first, so a segment of its size holds nothing else. */
bool header_is_last(struct tree_log *log, const struct log_header *header)
{
	const uint64_t size = ENGINE_FRAME_HEADER_SIZE + LOG_HEADER_SIZE +
			      (uint64_t)header->run_count * RUN_HANDLE_SIZE +
			      (header->has_usage ? LOG_USAGE_SIZE : 0);
	struct engine_segment_info info = {.uuid = header->uuid};
	struct engine_segment *segment;
	struct log_header unused;
	unsigned repeats = 0;

	while ((segment = log_segment_after(log, &info.uuid))) {
		engine_segment_info(log->engine, segment, &info);
		const int r = header_read(log, segment, may_be_log(&info, true), &unused, nullptr);
		if (r != 0 && (!is_unreadable(r, &info) || info.length != size ||
			       info.state == ENGINE_SEGMENT_DAMAGED || ++repeats > 1))
			return false;
	}
	return true;
}

/* Earlier versions made client segments of the log when they repaired the catalogue. */
static bool is_misfiled_log(struct tree_log *log, struct engine_segment *segment,
			    const struct engine_segment_info *info)
{
	struct log_header unused;

	return info->class == ENGINE_CLASS_FOREIGN && uuid_is_ordered(&info->uuid) &&
	       info->remote == 0 && header_read(log, segment, true, &unused, nullptr) == 1;
}

/* Data may precede the first header: on the disk at a crash, in a restore, and on a member. */
int headers_check_none(struct tree_log *log, struct reterr *err)
{
	struct engine_segment_info info = {.number = 0};
	char uuid[UUID_TEXT_LENGTH + 1];
	struct engine_segment *segment;
	struct reterr event = {};

	if (log->options->member)
		return 0;
	while ((segment = engine_segment_next(log->engine, info.number))) {
		engine_segment_info(log->engine, segment, &info);
		if (info.length == 0)
			continue;
		if (info.class == ENGINE_CLASS_TREE_RUN || is_misfiled_log(log, segment, &info))
			return reterr_set(
				err, -EBADMSG,
				"segment %s holds file metadata, but the metadata log is missing",
				uuid_format(&info.uuid, uuid));
		if (event.code == 0 && (info.class == ENGINE_CLASS_TREE_DATA ||
					(may_be_log(&info, true) && is_other(log, segment))))
			(void)reterr_set(
				&event, -ENODATA,
				"the filesystem is empty, because it has no metadata log, but segment %s holds "
				"parts of files. If it had files, write nothing, and recover it from a copy",
				uuid_format(&info.uuid, uuid));
	}
	if (event.code)
		report_event(log, &event);
	return 0;
}

void headers_note_newest(struct tree_log *log)
{
	struct engine_segment *segment;
	struct engine_segment_info info;

	for (uint32_t number = 0; (segment = engine_segment_next(log->engine, number));
	     number = engine_segment_number(segment)) {
		engine_segment_info(log->engine, segment, &info);
		if (may_be_log(&info, false))
			atomic_store(&log->owned, true);
		if ((may_be_log(&info, false) || may_be_log(&info, true)) &&
		    memcmp(&info.uuid, &log->index->uuid_last, sizeof(info.uuid)) > 0)
			log->index->uuid_last = info.uuid;
	}
}

bool log_may_be_remote(struct tree_log *log)
{
	struct engine_segment *segment;
	struct engine_segment_info info;

	for (uint32_t number = 0; (segment = engine_segment_next(log->engine, number));
	     number = engine_segment_number(segment)) {
		engine_segment_info(log->engine, segment, &info);
		if (info.remote > 0 && (may_be_log(&info, false) || may_be_log(&info, true) ||
					info.class == ENGINE_CLASS_TREE_RUN))
			return true;
	}
	return false;
}
