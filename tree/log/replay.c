/*
 * Reading the log. The newest Head says with which segment a mount begins, and leads back to it. From there on a change
 * counts if the change before it counts and all bytes are there to which it points.
 */
#include "tree/log/replay.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/mutation.h"

/* ---- Frames --------------------------------------------------------------------------------- */

/* The frames of a segment, one after the other. */
struct reader {
	struct tree_log *log;
	struct engine_segment *segment;
	uint64_t end;       /* what lies behind is void */
	uint64_t at;        /* of the next frame */
	uint64_t buffer_at; /* where BUFFER begins in the segment */
	struct buf buffer;
	bool near_damage; /* it does not read ahead, so that it gets all frames before the damage */
};

static bool is_damage(int r)
{
	return r == -EBADMSG || r == -EIO;
}

/*
 * How much to read for SIZE bytes. A follower reads the last few changes again and again, from memory: small pieces save it a
 * large buffer, whose fresh pages would cost more than the changes.
 */
static size_t reader_piece(const struct reader *reader, size_t size)
{
	enum { LARGE = 4 << 20, SMALL = 64 << 10, RECENT = 1 << 20 };
	const uint64_t left = reader->end - reader->at;
	size_t piece = reader->log->options->follows && left <= RECENT ? SMALL : LARGE;

	if (reader->near_damage || piece < size)
		piece = size;
	return left < piece ? (size_t)left : piece;
}

/* SIZE bytes at the reader's place. -ENODATA there are not as many. */
MUST_CHECK static int reader_need(struct reader *reader, size_t size, struct slice *ret,
				  struct reterr *err)
{
	size_t skip = (size_t)(reader->at - reader->buffer_at), got;

	if (size > reader->end - reader->at)
		return -ENODATA;
	while (skip + size > reader->buffer.size) {
		size_t wanted = reader_piece(reader, size);
		buf_clear(&reader->buffer);
		int r = buf_reserve(&reader->buffer, wanted);
		if (r == 0)
			r = engine_read(reader->log->engine, reader->segment, reader->buffer.data,
					wanted, reader->at, 0, &got, err);
		if (is_damage(r) && wanted > size) {
			reader->near_damage = true;
			continue;
		}
		if (r < 0)
			return r;
		reader->buffer.size = got;
		reader->buffer_at = reader->at;
		skip = 0;
		if (got < size)
			return -ENODATA;
	}
	*ret = (struct slice){.data = reader->buffer.data + skip, .size = size};
	return 0;
}

/* The next frame's payload; 1. 0: there is none. */
MUST_CHECK static int reader_next(struct reader *reader, uint8_t *ret_format, struct slice *ret,
				  struct reterr *err)
{
	struct slice prefix;

	int r = reader_need(reader, ENGINE_FRAME_HEADER_SIZE, &prefix, err);
	if (r < 0)
		return r == -ENODATA ? 0 : r;
	uint64_t size = load_le64(prefix.data);
	*ret_format = prefix.data[8];
	if (size > TXN_SIZE_MAX)
		return reterr_set(err, -EBADMSG, "a change of %" PRIu64 " bytes at byte %" PRIu64,
				  size, reader->at);
	r = reader_need(reader, ENGINE_FRAME_HEADER_SIZE + (size_t)size, ret, err);
	if (r < 0)
		return r == -ENODATA ? 0 : r;
	ret->data += ENGINE_FRAME_HEADER_SIZE;
	ret->size = (size_t)size;
	return 1;
}

/* ---- Heads ---------------------------------------------------------------------------------- */

/* 1; 0: the Head never became whole, and nothing behind it either; or the segment was removed a moment ago. */
MUST_CHECK static int header_read(struct tree_log *log, struct engine_segment *segment,
				  bool may_be_data, struct log_header *ret, struct reterr *err)
{
	uint8_t bytes[ENGINE_FRAME_HEADER_SIZE + LOG_HEADER_SIZE_MAX];
	size_t got;

	int r = engine_read(log->engine, segment, bytes, sizeof(bytes), 0, 0, &got, err);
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
		return may_be_data ? 0 : reterr_set(err, -EBADMSG, "it does not begin with a Head");
	ret->segment = segment;
	ret->uuid = *engine_segment_uuid(segment);
	return 1;
}

/* Whether SEGMENT may be of a tree's log. Copied in, it has lost its class; other such segments have random UUIDs. */
static bool may_be_log(const struct engine_segment_info *info, bool restored)
{
	if (restored)
		return info->class == ENGINE_CLASS_RESTORED && uuid_is_ordered(&info->uuid);
	return info->class == ENGINE_CLASS_TREE_LOG;
}

/* The newest segment before BELOW that may be of this store's log, or of one that was copied in. */
static struct engine_segment *log_before(struct tree_log *log, bool restored,
					 const struct uuid *below, struct engine_segment_info *ret)
{
	struct engine_segment_info info = {.number = 0};
	struct engine_segment *segment, *newest = NULL;

	while ((segment = engine_segment_next(log->engine, info.number))) {
		engine_segment_info(log->engine, segment, &info);
		if (may_be_log(&info, restored) &&
		    (!below || memcmp(&info.uuid, below, sizeof(*below)) < 0) &&
		    (!newest || memcmp(&info.uuid, &ret->uuid, sizeof(info.uuid)) > 0)) {
			newest = segment;
			*ret = info;
		}
	}
	return newest;
}

/* The newest Head in such a segment; 1. 0: none. Older ones are not read: they may be damaged, and nobody needs them. */
MUST_CHECK static int header_among(struct tree_log *log, bool restored, const struct uuid *below,
				   struct log_header *ret, struct reterr *err)
{
	struct engine_segment_info info;
	struct engine_segment *segment;
	struct uuid last;

	while ((segment = log_before(log, restored, below, &info))) {
		int r = header_read(log, segment, restored, ret, err);
		/* Of a segment in the cloud the same error may mean a long wait for each other one. */
		if (is_damage(r) && log_is_damaged(log) && info.remote == 0)
			r = 0;
		if (r != 0)
			return r;
		last = info.uuid;
		below = &last;
	}
	return 0;
}

int header_newest(struct tree_log *log, const struct uuid *below, struct log_header *ret,
		  struct reterr *err)
{
	int r = log->restored ? 0 : header_among(log, false, below, ret, err);
	return r == 0 ? header_among(log, true, below, ret, err) : r;
}

/* Whether it came here as a copy, of which the newest segments may be missing. On the disk that wrote it nothing is. */
static bool is_copied(struct tree_log *log, const struct log_header *header)
{
	struct engine_segment_info info;

	engine_segment_info(log->engine, header->segment, &info);
	return log->options->follows || log->options->member || info.inherited ||
	       info.class == ENGINE_CLASS_RESTORED;
}

static bool has_referenced_data(struct tree_log *log, const struct run *run)
{
	struct engine_segment_info info;

	for (size_t i = 0; i < run->ref_count; i++) {
		struct engine_segment *segment =
			engine_segment_find(log->engine, &run->refs[i].uuid);
		if (!segment)
			return false;
		engine_segment_info(log->engine, segment, &info);
		if (info.length < run->refs[i].end)
			return false;
	}
	return true;
}

/* WHOLE: they count only with all bytes to which they point. */
MUST_CHECK static int open_runs(struct tree_log *log, const struct log_header *header, bool whole,
				struct run_set **ret, struct reterr *err)
{
	bool there = true;
	struct run_set *set;

	int r = run_set_new(NULL, NULL, 0, &set);
	if (r < 0)
		return r;
	for (; r == 0 && there && set->count < header->run_count; set->count++) {
		r = run_open(log->engine, log->options->report, log->options->arg,
			     &header->runs[set->count], &set->runs[set->count], err);
		if (r < 0)
			break;
		there = !whole || has_referenced_data(log, set->runs[set->count]);
	}
	if (r == 0 && there) {
		*ret = set;
		return 1;
	}
	run_set_put(set);
	return r == -ENOENT ? 0 : r;
}

/* What damage took from our own segments reads as an error, and the rest is good. */
int header_open_runs(struct tree_log *log, const struct log_header *header, struct run_set **ret,
		     struct reterr *err)
{
	return open_runs(log, header, is_copied(log, header), ret, err);
}

/* ---- Replay --------------------------------------------------------------------------------- */

/* Whether the first LENGTH bytes of SEGMENT are there. To a follower it may have come since it was named. */
static bool segment_has(struct tree_log *log, struct tree_segment *segment, uint64_t length)
{
	struct engine_segment_info info;

	if (!segment->engine && log->options->follows)
		segment->engine = engine_segment_find(log->engine, &segment->uuid);
	if (!segment->engine)
		return false;
	engine_segment_info(log->engine, segment->engine, &info);
	return length <= info.length && info.state != ENGINE_SEGMENT_REMOVED;
}

/* Whether the segment NUMBER has its first END bytes, as far as a change can ask for that. */
static bool has_bytes(struct tree_log *log, uint32_t number, uint64_t end)
{
	struct tree_segment *segment = segment_by_number(log->index, number);

	/* What a run points to was durable. If it is missing, that file is damaged, and the change counts all the same. */
	return segment && ((!log->options->follows && end <= segment->runs_end) ||
			   segment_has(log, segment, end));
}

/* Whether all bytes of the map are there; those of the change itself are. */
static bool map_is_backed(struct tree_log *log, struct slice bytes)
{
	uint32_t seen = 0; /* a segment whose first SEEN_END bytes count */
	uint64_t seen_end = 0;
	struct extent_map map;

	if (map_parse(bytes, &map) < 0)
		return false;
	if (mutated(MUTATE_TREE_WITHOUT_DATA))
		return true;
	/* Backwards: of a file that grows, the last extent in a segment answers for those before it. */
	for (unsigned i = map.count; i-- > 0;) {
		const struct extent *extent = &map.extents[i];
		const uint32_t number = pointer_segment(extent->pointer);
		const uint64_t end = pointer_offset(extent->pointer) + extent_stored(extent);
		if (number == 0 || (number == seen && end <= seen_end))
			continue;
		if (!has_bytes(log, number, end))
			return false;
		seen = number;
		seen_end = end;
	}
	return true;
}

/* Learns the segments that ITEMS name. */
MUST_CHECK static int register_declared(struct tree_log *log, struct slice items)
{
	struct item item;

	while (items.size > 0) {
		if (item_take(&items, &item) < 0)
			return -EBADMSG;
		if (item.tombstone || item.key.object != 0 || key_type(item.key) != ITEM_SEGMENT)
			continue;
		struct uuid uuid;
		if (item.value.size != sizeof(uuid.bytes) + 1)
			return -EBADMSG;
		memcpy(uuid.bytes, item.value.data, sizeof(uuid.bytes));
		int r = segment_register(log->index, (uint32_t)key_rest(item.key), &uuid,
					 (enum engine_class)item.value.data[sizeof(uuid.bytes)]);
		if (r < 0)
			return r;
	}
	return 0;
}

/* Learns the segments that ITEMS name. 1: all bytes are there to which they point; 0. */
MUST_CHECK static int items_are_backed(struct tree_log *log, struct slice items)
{
	struct item item;
	int r = register_declared(log, items);

	if (r < 0)
		return r;
	while (items.size > 0) {
		if (item_take(&items, &item) < 0)
			return -EBADMSG;
		struct slice map = item.value;
		if (item.tombstone ||
		    (key_type(item.key) != ITEM_MAP && key_type(item.key) != ITEM_INODE))
			continue;
		if (key_type(item.key) == ITEM_INODE) {
			struct slice prefix;
			if (slice_take(&map, INODE_HEADER_SIZE, &prefix) < 0)
				return -EBADMSG;
			if (item.key.object > log->inode_last && item.key.object != TREE_SPACE)
				log->inode_last = item.key.object;
		}
		if (!map_is_backed(log, map))
			return 0;
	}
	return 1;
}

/* 1: the change at the reader's place counts, and is applied; 0: it does not. */
MUST_CHECK static int replay_transaction(struct reader *reader, const struct log_header *header,
					 struct slice payload, struct reterr *err)
{
	struct tree_log *log = reader->log;
	struct slice prefix, data;
	CLEANUP(buf_done) struct buf items = {.max = TXN_SIZE_MAX};

	if (slice_take(&payload, TXN_HEADER_SIZE, &prefix) < 0 ||
	    slice_take(&payload, load_le32(prefix.data + 8), &data) < 0)
		return reterr_set(err, -EBADMSG, "the change at byte %" PRIu64 " is none",
				  reader->at);
	uint64_t seq = load_le64(prefix.data);
	if (seq != log->seq + 1)
		return 0;
	int r = items_are_backed(log, payload);
	if (r == 0)
		return 0;
	if (r == 1)
		r = buf_append(&items, payload.data, payload.size);
	(void)pthread_rwlock_wrlock(&log->apply_lock);
	if (r == 0)
		r = txn_apply(log, &items, seq, header->number, reader->at);
	(void)pthread_rwlock_unlock(&log->apply_lock);
	if (r == 0)
		log_account(log, payload.size + data.size, prefix.data);
	if (r < 0)
		return reterr_set(err, r, "the change at byte %" PRIu64 " cannot be read",
				  reader->at);
	log->seq = seq;
	return 1;
}

/* Applies the changes of HEAD's segment that count, from the byte AT on; RET_END is behind the last of them. */
MUST_CHECK static int replay_segment(struct tree_log *log, const struct log_header *header,
				     uint64_t at, uint64_t end, uint64_t *ret_end,
				     struct reterr *err)
{
	struct engine_segment_info info;
	struct slice payload;
	uint8_t format;

	engine_segment_info(log->engine, header->segment, &info);
	struct reader reader = {
		.log = log,
		.segment = header->segment,
		.end = end < info.length ? end : info.length,
		.at = at,
		.buffer_at = at,
		.buffer = {.max = (size_t)8 << 20},
	};
	int r = segment_register(log->index, header->number, &header->uuid, ENGINE_CLASS_TREE_LOG);
	if (r < 0)
		return reterr_set(err, r, "its number has another segment");
	while (reader.at < reader.end && (r = reader_next(&reader, &format, &payload, err)) == 1) {
		if (format == FORMAT_TRANSACTION)
			r = replay_transaction(&reader, header, payload, err);
		if (r != 1)
			break;
		reader.at += ENGINE_FRAME_HEADER_SIZE + payload.size;
	}
	buf_done(&reader.buffer);
	*ret_end = reader.at;
	return r < 0 ? r : 0;
}

MUST_CHECK static int chain_add(struct chain *chain, const struct log_header *header)
{
	struct log_header *headers = realloc(chain->headers, (chain->count + 1) * sizeof(*headers));
	if (!headers)
		return -ENOMEM;
	chain->headers = headers;
	headers[chain->count++] = *header;
	return 0;
}

int chain_find(struct tree_log *log, const struct log_header *newest, const struct uuid *first,
	       struct chain *ret, struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	struct log_header header = *newest;

	int r = chain_add(ret, &header);
	while (r == 0 && !uuid_equal(&header.uuid, first)) {
		const struct uuid before = header.previous;
		struct engine_segment *segment = engine_segment_find(log->engine, &before);
		/* No change that a mount needs lies before such a Head. */
		const bool enough = header.run_count > 0 && header.seq == newest->replay.seq &&
				    !log->options->follows;
		if (segment)
			r = header_read(log, segment, false, &header, enough ? NULL : err);
		if (enough && (r == 0 || is_damage(r)))
			return 1;
		if (r == 0) {
			reterr_set(err, -EBADMSG, "segment %s of the log of files is %s",
				   uuid_format(&before, uuid), segment ? "too short" : "missing");
			return 0;
		}
		if (r == 1)
			r = chain_add(ret, &header);
	}
	return r < 0 ? r : 1;
}

/* The copy ends here, as a crash would have left it. */
static void report_missing(struct tree_log *log, const struct log_header *header, uint64_t end)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	struct reterr event;

	if (log->options->follows) /* they are still to come */
		return;
	(void)reterr_set(&event, -ENODATA,
			 "this copy lacks the newest changes of files: those behind byte %" PRIu64
			 " of segment %s do not count",
			 end, uuid_format(&header->uuid, uuid));
	report_event(log, &event);
}

int chain_replay(struct tree_log *log, const struct chain *chain, uint64_t from, struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1];

	for (size_t i = chain->count; i-- > 0; from = 0) {
		const struct log_header *header = &chain->headers[i],
					*next = i > 0 ? header - 1 : NULL;
		struct reterr why = {0};
		uint64_t end = from;
		int r = 0;
		if (from == 0 && header->seq != log->seq)
			r = reterr_set(&why, -EBADMSG,
				       "it goes on behind change %" PRIu64 ", and change %" PRIu64
				       " was the last",
				       header->seq, log->seq);
		if (r == 0)
			r = replay_segment(log, header, from,
					   next ? next->previous_end : UINT64_MAX, &end, &why);
		if (r == 0) {
			log->previous = header->uuid;
			log->previous_end = end;
		}
		bool whole = !next || end == next->previous_end;
		if (r == 0 && !whole && is_copied(log, header)) {
			report_missing(log, header, end);
			return 0;
		}
		if (r == 0 && !whole)
			r = reterr_set(&why, -EBADMSG, "changes are missing behind byte %" PRIu64,
				       end);
		if (r < 0)
			return reterr_set(err, r, "the log of files, segment %s: %s",
					  uuid_format(&header->uuid, uuid),
					  why.code ? why.text : strerror(-r));
	}
	return 0;
}

/* The numbers that stand in pointers of its runs. The log names segments again that changes point into. */
MUST_CHECK static int register_referenced(struct tree_log *log)
{
	int r = 0;

	for (unsigned i = 0; r == 0 && i < log->index->run_set->count; i++) {
		const struct run *run = log->index->run_set->runs[i];
		for (size_t j = 0; r == 0 && j < run->ref_count; j++) {
			const struct segment_ref *ref = &run->refs[j];
			r = segment_register(log->index, ref->number, &ref->uuid, ref->class);
			if (r < 0)
				break;
			struct tree_segment *segment = segment_by_number(log->index, ref->number);
			segment->declared = false;
			if (ref->end > segment->runs_end)
				segment->runs_end = ref->end;
		}
	}
	return r;
}

struct snapshot_scan {
	struct tree_log *log;
	int result;
};

static bool note_snapshot(void *arg, const struct item *item)
{
	struct snapshot_scan *scan = arg;
	scan->result = index_note_snapshot(scan->log->index, item);
	return scan->result == 0;
}

int replay_begin(struct tree_log *log, const struct log_header *newest, const struct chain *chain,
		 struct run_set *set)
{
	const struct log_header *first = &chain->headers[chain->count - 1];

	run_set_put(log->index->run_set);
	log->index->run_set = set;
	log->uuid = newest->tree;
	atomic_store(&log->index->seed, newest->seed);
	log->inode_last = newest->inode_next - 1;
	log->replay = newest->replay;
	if (newest->replay.offset == 0)
		log->replay.seq = first->seq;
	log->seq = log->replay.seq;
	/* A log that never had a checkpoint may have left something to sweep. */
	atomic_store(&log->garbage, newest->replay.offset ? newest->garbage : INT64_MAX);
	struct snapshot_scan scan = {.log = log};
	int r = register_referenced(log);
	if (r == 0)
		r = index_each(log->index, key_of(ITEM_SNAPSHOT, 0, 0), note_snapshot, &scan);
	return r < 0 ? r : scan.result;
}

/*
 * The runs of HEAD, and the segments to replay; 1. 0: some are not there. If only the log of a damaged tree is to blame, CHECKPOINT
 * gets the last change that these runs have.
 */
MUST_CHECK static int header_open(struct tree_log *log, const struct log_header *header,
				  struct chain *chain, struct run_set **ret_set,
				  uint64_t *checkpoint, struct reterr *err)
{
	int r = header_open_runs(log, header, ret_set, err);
	if (r != 1)
		return r;
	r = chain_find(log, header, &header->replay.segment, chain, err);
	if (r == 1)
		return r;
	run_set_put(*ret_set);
	if (!log_is_damaged(log))
		return r;
	*checkpoint = header->replay.seq;
	return is_damage(r) ? 0 : r;
}

/* The newest Head that counts, with its runs and the segments to replay; 1. 0: there is none. */
MUST_CHECK static int header_find(struct tree_log *log, struct log_header *ret, struct chain *chain,
				  struct run_set **ret_set, struct reterr *err)
{
	const struct uuid *below = NULL;
	uint64_t checkpoint = 0; /* an older state than this is of no use */
	struct uuid last;

	for (;;) {
		int r = header_newest(log, below, ret, err);
		if ((r == 0 && below) || (r == 1 && ret->replay.seq < checkpoint))
			return -EBADMSG; /* ERR says what the newest one lacks */
		if (r <= 0)
			return r;
		r = header_open(log, ret, chain, ret_set, &checkpoint, below ? NULL : err);
		if (r != 0)
			return r;
		if (!is_copied(log, ret) && !log_is_damaged(log))
			return -EBADMSG;
		if (!below && !log_is_damaged(log) && !log->options->member)
			report_event(
				log,
				&(struct reterr){
					.code = -ENODATA,
					.text = "this copy lacks bytes that its newest checkpoint needs, so its files may be much older "
						"than those of the original. Let `protofs scrub` check the original, and copy it again"});
		last = ret->uuid;
		below = &last;
		free(chain->headers);
		*chain = (struct chain){0};
	}
}

/* A segment of a lost writer can be newer than all that count. The next one must be newer still. */
static void note_newest(struct tree_log *log)
{
	struct engine_segment *segment;
	struct engine_segment_info info;

	for (uint32_t number = 0; (segment = engine_segment_next(log->engine, number));
	     number = engine_segment_number(segment)) {
		engine_segment_info(log->engine, segment, &info);
		if (may_be_log(&info, false) && !log->restored)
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

/* Whether the engine knows that bytes of SEGMENT are lost, and does not know how many. */
static bool is_cut(struct tree_log *log, struct engine_segment *segment, uint64_t *ret_length)
{
	struct engine_segment_info info;
	engine_segment_info(log->engine, segment, &info);
	*ret_length = info.length;
	return info.state == ENGINE_SEGMENT_DAMAGED;
}

/* The log ends, but its last changes may be lost, or the bytes to which they point: that is no torn end. */
MUST_CHECK static int check_end(struct tree_log *log, const struct log_header *newest,
				struct reterr *err)
{
	uint64_t length, unused;
	bool cut = is_cut(log, newest->segment, &length);

	for (uint32_t i = 1; !cut && log->previous_end < length && i < segments_count(log->index);
	     i++) {
		const struct tree_segment *segment = segment_by_number(log->index, i);
		cut = segment && segment->engine && is_cut(log, segment->engine, &unused);
	}
	return cut ? reterr_set(err, -EBADMSG, "the end of the log of files is damaged") : 0;
}

/* RET_BEGUN: a Head counts, and the tree has what could be read from there on. */
MUST_CHECK static int replay_newest(struct tree_log *log, struct reterr *err, bool *ret_begun)
{
	struct chain chain = {0};
	struct log_header newest;
	struct run_set *set;

	int r = header_find(log, &newest, &chain, &set, err);
	*ret_begun = r == 1;
	if (r == 1)
		r = replay_begin(log, &newest, &chain, set);
	if (r == 0 && chain.count)
		r = chain_replay(
			log, &chain,
			uuid_equal(&chain.headers[chain.count - 1].uuid, &newest.replay.segment)
				? newest.replay.offset
				: 0,
			err);
	if (r == 0 && chain.count)
		r = check_end(log, &newest, err);
	free(chain.headers);
	return r;
}

/* The files as they were at the last checkpoint, which needs one whole Head, and nothing else of the log. */
MUST_CHECK static int begin_with_runs(struct tree_log *log)
{
	struct log_header newest;
	struct run_set *set;

	int r = header_newest(log, NULL, &newest, NULL);
	if (r == 1)
		r = newest.run_count ? open_runs(log, &newest, false, &set, NULL) : 0;
	if (r != 1)
		return r;
	return replay_begin(log, &newest, &(struct chain){.headers = &newest, .count = 1}, set);
}

int log_replay(struct tree_log *log, struct reterr *err)
{
	bool begun;

	int r = replay_newest(log, err, &begun);
	/* One damaged Head must not hide all files: the newest one whose log is whole shows them as they were. */
	if (is_damage(r) && !begun) {
		log->state = TREE_PARTIAL;
		log->read_only = true;
		int again = replay_newest(log, NULL, &begun);
		if (!begun && again != -ENOMEM)
			again = begin_with_runs(log);
		if (again == -ENOMEM)
			r = -ENOMEM;
	}
	note_newest(log);
	return r;
}
