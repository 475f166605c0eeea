/*
 * Recovery. The newest log header names the runs and the replay point. From that point on, a
 * transaction is valid if and only if its predecessor is valid and all data to which it points
 * exists. Functions that search return 1 for found, 0 for not found, or an error.
 */
#include "tree/log/replay.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "engine/damage.h"
#include "engine/locate.h"

/* ---- Frames --------------------------------------------------------------------------------- */

/* A buffered, sequential reader of the frames of one segment. */
struct reader {
	struct tree_log *log;
	struct engine_segment *segment;
	uint64_t end;       /* the segment's valid length */
	uint64_t at;        /* offset of the next frame */
	uint64_t buffer_at; /* offset of BUFFER in the segment */
	struct buf buffer;
	bool near_damage; /* no read-ahead, so as to get every frame before a corrupt page */
};

constexpr int LARGE = 4 << 20;
constexpr int SMALL = 64 << 10;
constexpr int RECENT = 1 << 20;

/*
 * Chooses the read-ahead. A follower makes many short reads at the tail, for which the page faults
 * of a large buffer would cost more than the transactions.
 */
static size_t reader_piece(const struct reader *reader, size_t size)
{
	const uint64_t left = reader->end - reader->at;
	size_t piece = reader->log->options->follows && left <= RECENT ? SMALL : LARGE;

	if (reader->near_damage || piece < size)
		piece = size;
	return left < piece ? (size_t)left : piece;
}

/* Returns SIZE bytes at the current offset. -ENODATA: the segment ends earlier. */
[[nodiscard]] static int reader_need(struct reader *reader, size_t size, struct slice *ret,
				     struct reterr *err)
{
	size_t skip = (size_t)(reader->at - reader->buffer_at), got;

	if (size > reader->end - reader->at)
		return -ENODATA;
	while (skip + size > reader->buffer.size) {
		size_t wanted = reader_piece(reader, size);
		buf_clear(&reader->buffer);
		int r = buf_reserve(&reader->buffer, wanted);
		if (r >= 0)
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

/* Finds the payload of the next frame. */
[[nodiscard]] static int reader_next(struct reader *reader, uint8_t *ret_format, struct slice *ret,
				     struct reterr *err)
{
	struct slice prefix;

	int r = reader_need(reader, ENGINE_FRAME_HEADER_SIZE, &prefix, err);
	if (r < 0)
		return r == -ENODATA ? 0 : r;
	uint64_t size = load_le64(prefix.data);
	*ret_format = prefix.data[8];
	if (size > TXN_SIZE_MAX)
		return reterr_set(err, -EBADMSG,
				  "an oversized transaction of %" PRIu64 " bytes at byte %" PRIu64,
				  size, reader->at);
	r = reader_need(reader, ENGINE_FRAME_HEADER_SIZE + (size_t)size, ret, err);
	if (r < 0)
		return r == -ENODATA ? 0 : r;
	ret->data += ENGINE_FRAME_HEADER_SIZE;
	ret->size = (size_t)size;
	return 1;
}

/* ---- Runs ------------------------------------------------------------------------------------ */

/* Whether the segment came from another store, so that the newest segments may be missing. */
static bool is_copied(struct tree_log *log, const struct log_header *header)
{
	struct engine_segment_info info;

	engine_segment_info(log->engine, header->segment, &info);
	return log->options->follows || log->options->member || !engine_is_own(header->segment) ||
	       info.class == ENGINE_CLASS_RESTORED;
}

bool run_has_referenced_data(const struct tree_log *log, const struct run *run)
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

/* A follower keeps the runs that a checkpoint has not changed: their block indexes can be large. */
[[nodiscard]] static int open_run(struct tree_log *log, const struct run_handle *name,
				  struct run **ret, struct reterr *err)
{
	const struct run_set *shown = log->index->run_set;

	for (unsigned i = 0; i < shown->count; i++) {
		struct run *run = shown->runs[i];
		if (uuid_equal(&run->name.uuid, &name->uuid) && run->name.length == name->length &&
		    engine_segment_find(log->engine, engine_segment_uuid(run->segment)) ==
			    run->segment) {
			*ret = run_get(run);
			return 0;
		}
	}
	return run_open(log->engine, log->options->report, log->options->arg, name, ret, err);
}

/* With WHOLE, a run is found only if all data to which it points exists. */
[[nodiscard]] static int open_runs(struct tree_log *log, const struct log_header *header,
				   bool whole, struct run_set **ret, struct reterr *err)
{
	bool there = true;
	struct run_set *set;

	int r = run_set_new(nullptr, nullptr, 0, &set);
	if (r < 0)
		return r;
	for (; r == 0 && there && set->count < header->run_count; set->count++) {
		r = open_run(log, &header->runs[set->count], &set->runs[set->count], err);
		if (r < 0)
			break;
		there = !whole || run_has_referenced_data(log, set->runs[set->count]);
	}
	if (r == 0 && there) {
		run_set_bound(set, header->replay.seq);
		*ret = set;
		return 1;
	}
	run_set_put(set);
	return r == -ENOENT ? 0 : r;
}

/* In the original store, missing data makes only the affected files unreadable. */
int header_open_runs(struct tree_log *log, const struct log_header *header, struct run_set **ret,
		     struct reterr *err)
{
	return open_runs(log, header, is_copied(log, header) && !log->options->assume_data, ret,
			 err);
}

/* ---- Replay --------------------------------------------------------------------------------- */

/*
 * Whether SEGMENT has LENGTH bytes. On a follower it may have arrived since it was declared. One that
 * is damaged may have had them: their reads then fail, whereas an end of the replay would show this
 * file and all later ones as they were before.
 */
static bool segment_has(struct tree_log *log, struct tree_segment *segment, uint64_t length)
{
	struct engine_segment_info info;

	if (!segment->engine && log->options->follows)
		segment->engine = engine_segment_find(log->engine, &segment->uuid);
	if (!segment->engine)
		return false;
	engine_segment_info(log->engine, segment->engine, &info);
	if (length > info.length && info.state == ENGINE_SEGMENT_DAMAGED &&
	    !log->options->follows && !log->options->member) {
		log->passed_damage = true;
		return true;
	}
	return length <= info.length && info.state != ENGINE_SEGMENT_REMOVED;
}

/* Whether a transaction may point into segment NUMBER up to offset END. */
static bool has_bytes(struct tree_log *log, uint32_t number, uint64_t end)
{
	struct tree_segment *segment = segment_by_number(log->index, number);

	if (segment && log->options->assume_data && end > segment->runs_end)
		segment->runs_end = end;
	/* Data that a run references was durable. Its loss damages a file, but not the log. */
	return segment && ((!log->options->follows && end <= segment->runs_end) ||
			   segment_has(log, segment, end));
}

/* Whether the data of all extents exists. Embedded data always does. */
static bool map_is_backed(struct tree_log *log, struct slice bytes)
{
	uint32_t seen = 0; /* a segment already checked up to SEEN_END */
	uint64_t seen_end = 0;
	struct extent_map map;

	if (map_parse(bytes, &map) < 0)
		return false;
	/* Go backwards: in a growing file, the last extent vouches for the earlier ones. */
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

/* Registers the segments that ITEMS declare. */
[[nodiscard]] static int register_declared(struct tree_log *log, struct slice items)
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

/* Registers declared segments. Returns 1 if all data to which ITEMS point exists, else 0. */
[[nodiscard]] static int items_are_backed(struct tree_log *log, struct slice items)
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
			const uint64_t number = item.key.object -
						(tree_is_nested(item.key.object) ? TREE_NESTED : 0);
			if (number > log->inode_last && !tree_is_hidden(number))
				log->inode_last = number;
		}
		if (!map_is_backed(log, map))
			return 0;
	}
	return 1;
}

/* Applies the transaction and returns 1, or returns 0 if it is not valid. */
[[nodiscard]] static int replay_transaction(struct reader *reader, const struct log_header *header,
					    struct slice payload, struct reterr *err)
{
	struct tree_log *log = reader->log;
	struct slice prefix, data;
	CLEANUP(buf_done) struct buf items = {.max = TXN_SIZE_MAX};

	if (slice_take(&payload, TXN_HEADER_SIZE, &prefix) < 0 ||
	    slice_take(&payload, load_le32(prefix.data + 8), &data) < 0)
		return reterr_set(err, -EBADMSG, "the transaction at byte %" PRIu64 " is malformed",
				  reader->at);
	uint64_t seq = load_le64(prefix.data);
	if (seq != log->seq + 1)
		return 0;
	int r = items_are_backed(log, payload);
	if (r == 0)
		return 0;
	if (r == 1)
		r = buf_append(&items, payload.data, payload.size);
	rwlock_wrlock(&log->apply_lock);
	if (r == 0)
		r = txn_apply(log, &items, seq, header->number, reader->at);
	rwlock_unlock(&log->apply_lock);
	if (r == 0)
		log_account(log, payload.size + data.size, prefix.data);
	if (r < 0)
		return reterr_set(err, r, "the transaction at byte %" PRIu64 " cannot be read",
				  reader->at);
	log->seq = seq;
	log_usage_from_data(log, header, data);
	return 1;
}

/* Applies the valid transactions of one segment from offset AT. RET_END is where they end. */
[[nodiscard]] static int replay_segment(struct tree_log *log, const struct log_header *header,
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
		return reterr_set(err, r, "its number belongs to another segment");
	/* A successor proves that the atoms were durable, but they may not have reached a replica. */
	const bool restored = info.class == ENGINE_CLASS_RESTORED;
	const bool may_lack_atoms = end == UINT64_MAX || (!restored && is_copied(log, header));
	while (reader.at < reader.end && (r = reader_next(&reader, &format, &payload, err)) == 1) {
		if (format == FORMAT_TRANSACTION)
			r = replay_transaction(&reader, header, payload, err);
		else if (format == FORMAT_DEPENDENCY && may_lack_atoms)
			r = dependency_is_met(log, payload, restored);
		if (r != 1)
			break;
		reader.at += ENGINE_FRAME_HEADER_SIZE + payload.size;
	}
	buf_done(&reader.buffer);
	*ret_end = reader.at;
	return r < 0 ? r : 0;
}

[[nodiscard]] static int chain_add(struct chain *chain, const struct log_header *header)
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
		/* The runs contain everything before such a header. */
		const bool enough = header.run_count > 0 && header.seq == newest->replay.seq;
		if (segment)
			r = header_read(log, segment, false, &header, enough ? nullptr : err);
		if (enough && (r == 0 || is_damage(r)))
			return 1;
		if (r == 0) {
			reterr_set(err, -EBADMSG, "segment %s of the metadata log is %s",
				   uuid_format(&before, uuid), segment ? "too short" : "missing");
			return 0;
		}
		if (r == 1)
			r = chain_add(ret, &header);
	}
	return r < 0 ? r : 1;
}

/* A copy with an incomplete log is treated as if the original had crashed at that point. */
static void report_missing(struct tree_log *log, const struct log_header *header, uint64_t end)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	struct reterr event;

	if (log->options->follows) /* the rest may still arrive */
		return;
	(void)reterr_set(&event, -ENODATA,
			 "this copy lacks the newest changes of files: those after byte %" PRIu64
			 " of segment %s are ignored",
			 end, uuid_format(&header->uuid, uuid));
	report_event(log, &event);
}

int chain_replay(struct tree_log *log, const struct chain *chain, uint64_t from, struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1];

	for (size_t i = chain->count; i-- > 0; from = 0) {
		const struct log_header *header = &chain->headers[i],
					*next = i > 0 ? header - 1 : nullptr;
		struct reterr why = {};
		uint64_t end = from;
		int r = 0;
		if (from == 0 && header->seq != log->seq)
			r = reterr_set(&why, -EBADMSG,
				       "it continues after transaction %" PRIu64
				       ", but transaction %" PRIu64 " was the last",
				       header->seq, log->seq);
		if (r == 0 && from == 0)
			log_usage_from_header(log, header);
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
			r = reterr_set(&why, -EBADMSG,
				       "transactions are missing after byte %" PRIu64, end);
		if (r < 0)
			return reterr_set(err, r, "the metadata log, segment %s: %s",
					  uuid_format(&header->uuid, uuid),
					  why.code ? why.text : strerror(-r));
	}
	return 0;
}

/* Registers the segments that runs reference. A transaction must declare them again. */
[[nodiscard]] static int register_referenced(struct tree_log *log)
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
	log_usage_from_header(log, newest);
	/* Without a checkpoint the amount of garbage is unknown, so force a collection. */
	atomic_store(&log->garbage, newest->replay.offset ? newest->garbage : INT64_MAX);
	struct snapshot_scan scan = {.log = log};
	int r = register_referenced(log);
	if (r == 0)
		r = index_each(log->index, key_of(ITEM_SNAPSHOT, 0, 0), note_snapshot, &scan);
	return r < 0 ? r : scan.result;
}

/*
 * Finds the runs of HEADER and the segments to replay. If a damaged tree has the runs but not the
 * log, CHECKPOINT receives the last sequence number in those runs.
 */
[[nodiscard]] static int header_open(struct tree_log *log, const struct log_header *header,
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

/* Finds the newest usable header, with its runs and the segments to replay. */
[[nodiscard]] static int header_find(struct tree_log *log, struct log_header *ret,
				     struct chain *chain, struct run_set **ret_set,
				     struct reterr *err)
{
	const struct uuid *below = nullptr;
	uint64_t checkpoint = 0; /* never fall back to a state older than this */
	struct uuid last;

	for (;;) {
		int r = header_newest(log, below, ret, err);
		if ((r == 0 && below) || (r == 1 && ret->replay.seq < checkpoint))
			return -EBADMSG; /* ERR describes the newest header's problem */
		if (r <= 0)
			return r;
		r = header_open(log, ret, chain, ret_set, &checkpoint, below ? nullptr : err);
		if (r != 0)
			return r;
		if (!is_copied(log, ret) && !log_is_damaged(log))
			return -EBADMSG;
		if (!below && !log_is_damaged(log) && !log->options->member)
			report_event(
				log,
				&(struct reterr){
					.code = -ENODATA,
					.text = "this copy lacks bytes that its newest checkpoint "
						"needs, so its files may be much older than those "
						"of the original. Run `protofs scrub` on the "
						"original, and copy it again"});
		last = ret->uuid;
		below = &last;
		free(chain->headers);
		*chain = (struct chain){};
	}
}

/* Whether the engine knows that SEGMENT has lost a tail of unknown length. */
static bool is_cut(struct tree_log *log, struct engine_segment *segment, uint64_t *ret_length)
{
	struct engine_segment_info info;
	engine_segment_info(log->engine, segment, &info);
	*ret_length = info.length;
	return info.state == ENGINE_SEGMENT_DAMAGED;
}

/* Distinguishes a torn tail from corruption that took the last transactions or their data. */
[[nodiscard]] static int check_end(struct tree_log *log, const struct log_header *newest,
				   struct reterr *err)
{
	const struct segment_range rest = {
		.segment = log->previous, .from = log->previous_end, .to = UINT64_MAX};
	uint64_t length, unused;
	bool cut = is_cut(log, newest->segment, &length) ||
		   engine_damage_find(log->engine, ENGINE_DAMAGE_LOST, &rest, nullptr);

	for (const struct tree_segment *segment = segment_after(log->index, 0);
	     segment && !cut && log->previous_end < length;
	     segment = segment_after(log->index, segment->number))
		cut = segment->engine && is_cut(log, segment->engine, &unused);
	return cut ? reterr_set(err, -EBADMSG, "the end of the metadata log is damaged") : 0;
}

/* Sets RET_BEGUN if a usable header was found, even if replay then fails. */
[[nodiscard]] static int replay_newest(struct tree_log *log, struct reterr *err, bool *ret_begun)
{
	struct chain chain = {};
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
	/* The unreadable headers that were skipped may have cost nothing. */
	if (r == 0 && chain.count && log_is_damaged(log) && header_is_last(log, &newest)) {
		log->state = TREE_INTACT;
		log->read_only = false;
	}
	free(chain.headers);
	return r;
}

/* Falls back to the last checkpoint, which needs one intact header and no other part of the log. */
[[nodiscard]] static int begin_with_runs(struct tree_log *log)
{
	struct log_header newest;
	struct run_set *set;

	int r = header_newest(log, nullptr, &newest, nullptr);
	if (r == 1)
		r = newest.run_count ? open_runs(log, &newest, false, &set, nullptr) : 0;
	if (r != 1)
		return r;
	r = replay_begin(log, &newest, &(struct chain){.headers = &newest, .count = 1}, set);
	/* The transactions that ran during the checkpoint precede its headers. */
	struct engine_segment *segment = engine_segment_find(log->engine, &newest.replay.segment);
	struct log_header first;
	uint64_t end;
	if (r < 0 || !segment || header_read(log, segment, false, &first, nullptr) != 1)
		return r;
	return replay_segment(log, &first, newest.replay.offset, UINT64_MAX, &end, nullptr);
}

int log_replay(struct tree_log *log, struct reterr *err)
{
	bool begun;

	headers_note_newest(log);
	int r = replay_newest(log, err, &begun);
	if (r == 0 && !begun)
		return headers_check_none(log, err);
	/* One corrupt header must not hide all files: fall back to an older, intact one. */
	if (is_damage(r) && !begun) {
		log->state = TREE_PARTIAL;
		log->read_only = true;
		int again = replay_newest(log, nullptr, &begun);
		if (!begun && again != -ENOMEM)
			again = begin_with_runs(log);
		if (again == -ENOMEM || !log_is_damaged(log))
			r = again;
	}
	return r;
}
