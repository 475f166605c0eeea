/* Finds and renders the pieces of a segment. Nothing is stored: each is computed from the engine. */
#include "fs/pack/piece.h"

#include <errno.h>

#include "base/text/decimal.h"
#include "engine/damage.h"
#include "engine/part/class.h"

/* In a loose segment, the type of a piece follows these bits of its key. */
constexpr int LOOSE_BITS = 34;
constexpr int FRAME_BATCH = 512;

static uint64_t window_of(uint64_t offset)
{
	return offset - offset % PACK_WINDOW;
}

void piece_source_init(struct piece_source *ret, struct engine *e, struct engine_segment *segment,
		       struct reterr *err)
{
	const struct segment_range all = {*engine_segment_uuid(segment), 0, UINT64_MAX};

	*ret = (struct piece_source){.engine = e, .segment = segment, .err = err};
	engine_segment_info(e, segment, &ret->info);
	ret->length = ret->info.length;
	ret->loose = (class_is_marked_log(&all.segment) || uuid_is_loose_remnant(&all.segment)) &&
		     ret->length >> LOOSE_BITS == 0 &&
		     !engine_damage_find(e, ENGINE_DAMAGE_LOST, &all, nullptr);
}

int piece_read(const struct piece_source *source, void *data, size_t size, uint64_t offset)
{
	size_t got = 0;

	int r = engine_read(source->engine, source->segment, data, size, offset, ENGINE_READ_FILL,
			    &got, source->err);
	return r == 0 && got < size ? -EIO : r;
}

static int list_lost(const struct piece_source *source, struct segment_ranges *ret)
{
	struct segment_range rest = {source->info.uuid, 0, UINT64_MAX}, lost;
	int r = 0;

	for (; r == 0 && engine_damage_find(source->engine, ENGINE_DAMAGE_LOST, &rest, &lost);
	     rest.from = lost.to)
		r = segment_ranges_add(ret, &lost);
	return r;
}

/* ---- Finding -------------------------------------------------------------------------------- */

struct piece piece_of_frame(const struct engine_frame *frame)
{
	return (struct piece){
		.type = PIECE_ATOM,
		.from = frame->offset,
		.to = frame->offset + ENGINE_FRAME_HEADER_SIZE + frame->size,
		.last = frame->offset,
		.size = frame->size,
	};
}

static int atom_at(const struct piece_source *source, uint64_t offset, struct piece *ret)
{
	struct engine_frame frame;

	if (!source->loose || offset >= source->length)
		return -ENOENT;
	int r = engine_frame_at(source->engine, source->segment, offset, &frame);
	if (r == 0)
		*ret = piece_of_frame(&frame);
	return r;
}

/* The index of the frames that start in the window of LAST, not after LAST, and end by END. */
static int index_until(const struct piece_source *source, uint64_t last, uint64_t end,
		       struct piece *ret)
{
	struct engine_frame frames[FRAME_BATCH];
	struct piece index = {.type = PIECE_INDEX};
	const size_t entry_size = pack_entry_size(&source->info.uuid);
	bool more = source->loose;

	for (uint64_t from = window_of(last); more; from = index.last + 1) {
		/* Large frames are few, and each header beyond the window may cost a download. */
		const size_t seen = (size_t)(index.size / entry_size);
		size_t count;
		int r = engine_frames(source->engine, source->segment, from, frames,
				      seen < FRAME_BATCH ? seen + 1 : FRAME_BATCH, &count);
		if (r < 0)
			return r;
		more = count > 0;
		for (size_t i = 0; more && i < count; i++) {
			const struct piece atom = piece_of_frame(&frames[i]);
			more = atom.from <= last && atom.to <= end;
			if (!more)
				break;
			index.from = index.size == 0 ? atom.from : index.from;
			index.last = atom.from;
			index.to = atom.to;
			index.size += entry_size;
			more = atom.to <= last;
		}
	}
	if (index.size == 0)
		return -ENOENT;
	*ret = index;
	return 0;
}

static int pack_until(const struct piece_source *source, uint64_t last, struct piece *ret)
{
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {};

	int r = last < source->length ? list_lost(source, &lost) : -ENOENT;
	if (r < 0)
		return r;
	*ret = (struct piece){
		.type = PIECE_PACK, .from = window_of(last), .to = last + 1, .last = last};
	ret->size = ret->to - ret->from + pack_trailer_size(lost.count);
	return 0;
}

int piece_next(const struct piece_source *source, uint64_t from, struct piece *ret)
{
	const uint64_t last = window_of(from) + PACK_WINDOW - 1;
	struct piece index;

	if (from >= source->length)
		return -ENOENT;
	if (from >= ENGINE_FOREIGN_LENGTH_MAX)
		return reterr_set(source->err, -EFBIG,
				  "a segment above 64 GiB cannot be copied: use `protofs export`");
	int r = index_until(source, last, source->length, &index);
	if (r == 0 && index.from == from) {
		*ret = index;
		return 0;
	}
	if (r < 0 && r != -ENOENT)
		return r;
	return pack_until(source, last < source->length ? last : source->length - 1, ret);
}

int piece_find_atom(struct engine *e, const struct engine_holders *holders, const char *name,
		    struct piece_source *ret_source, struct piece *ret)
{
	uint64_t offset = 0, stored = 0;

	if (decimal_parse(name, &offset) < 0)
		return -ENOENT;
	for (size_t i = 0; i < holders->count; i++) {
		piece_source_init(ret_source, e, holders->items[i], nullptr);
		int r = ret_source->loose ? engine_holder_locate(holders->items[i], offset, &stored)
					  : -ENOENT;
		if (r == 0)
			r = atom_at(ret_source, stored, ret);
		if (r != -ENOENT && r != -ENODATA)
			return r;
	}
	return -ENOENT;
}

int piece_of_table(const struct piece_source *source, bool second, struct piece *ret)
{
	int r = uuid_is_remnant(&source->info.uuid) ? atom_at(source, 0, ret) : -ENOENT;

	if (r < 0 || !second)
		return r;
	return engine_holder_overhead(source->segment) > 0
		       ? atom_at(source, source->info.length - ret->to, ret)
		       : -ENOENT;
}

int piece_find(const struct piece_source *source, const char *name, struct piece *ret)
{
	struct pack_name parsed;
	struct piece index;
	uint64_t offset;

	if (decimal_parse(name, &offset) == 0) {
		const int r = piece_of_table(source, offset > 0, ret);
		return r == 0 && ret->from != offset ? -ENOENT : r;
	}
	if (!pack_name_parse(name, &parsed) || parsed.to > source->length)
		return -ENOENT;
	if (!parsed.is_index)
		return pack_until(source, parsed.to - 1, ret);
	int r = index_until(source, window_of(parsed.from) + PACK_WINDOW - 1, parsed.to, &index);
	if (r < 0 || index.from != parsed.from || index.to != parsed.to)
		return r < 0 ? r : -ENOENT;
	*ret = index;
	return 0;
}

char *piece_name(const struct piece *piece, char text[static PACK_NAME_SIZE])
{
	const struct pack_name name = {piece->from, piece->to, piece->type == PIECE_INDEX};

	return piece->type == PIECE_ATOM ? decimal_format(piece->from, text)
					 : pack_name_format(&name, text);
}

uint64_t piece_key(const struct piece_source *source, const struct piece *piece)
{
	return source->loose ? (uint64_t)piece->type << LOOSE_BITS | piece->last : piece->last;
}

int piece_of_key(const struct piece_source *source, uint64_t key, struct piece *ret)
{
	const uint64_t last = key % ((uint64_t)1 << LOOSE_BITS);

	if (!source->loose)
		return pack_until(source, key, ret);
	if (key >> LOOSE_BITS == PIECE_ATOM)
		return atom_at(source, last, ret);
	return key >> LOOSE_BITS == PIECE_INDEX ? index_until(source, last, source->length, ret)
						: pack_until(source, last, ret);
}

/* ---- Rendering ------------------------------------------------------------------------------ */

struct payload {
	const struct piece_source *source;
	uint64_t start;
};

static int read_payload(void *arg, void *data, size_t size, uint64_t offset)
{
	const struct payload *payload = arg;
	return piece_read(payload->source, data, size, payload->start + offset);
}

static int render_index(const struct piece_source *source, const struct piece *index,
			struct buf *ret)
{
	for (uint64_t offset = index->from; offset < index->to;) {
		struct payload payload = {source, offset + ENGINE_FRAME_HEADER_SIZE};
		uint8_t header[ENGINE_FRAME_HEADER_SIZE];

		int r = piece_read(source, header, sizeof(header), offset);
		if (r < 0)
			return r;
		struct pack_entry entry = {
			.frame = {offset, load_le64(header), header[sizeof(header) - 1]},
			.file = {source->info.uuid, offset}};
		r = engine_holder_address(source->segment, offset, &entry.file);
		if (r == 0 || r == -ENOENT) /* the latter for a table */
			r = pack_entry_checksum(&source->info.uuid, &entry.frame, read_payload,
						&payload, &entry.checksum);
		if (r == 0)
			r = pack_entry_append(&source->info.uuid, &entry, index->from, ret);
		if (r < 0)
			return r;
		offset = payload.start + entry.frame.size;
	}
	return 0;
}

int piece_render(const struct piece_source *source, const struct piece *piece, struct buf *ret)
{
	const struct segment_range range = {source->info.uuid, piece->from, piece->to};
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {};

	int r = buf_reserve(ret, (size_t)piece->size);
	if (r < 0)
		return r;
	if (piece->type == PIECE_INDEX)
		return render_index(source, piece, ret);
	ret->size = (size_t)(piece->to - piece->from);
	r = piece_read(source, ret->data, ret->size, piece->from);
	if (r == 0)
		r = list_lost(source, &lost);
	return r < 0 ? r : pack_seal(&range, &lost, ret);
}
