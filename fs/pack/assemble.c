/*
 * A piece that does not verify may still be being written, so it is skipped and kept. The functions
 * here return STALLED for it.
 */
#include "fs/pack/assemble.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/decimal.h"
#include "codec/pack_file.h"
#include "engine/damage.h"
#include "fs/pack/incoming.h"

enum { STALLED = 1, APPEND_MAX = 1 << 20 };

struct assembly {
	const struct import_target *target;
	struct incoming_dir log, atoms;
	char uuid[UUID_TEXT_LENGTH + 1];
	struct engine_segment *segment; /* NULL until the first append */
	uint64_t length;
	struct pack_name *pieces; /* the incoming indexes and packs, by offset */
	size_t count, capacity;
	struct engine_frame awaited; /* the atom at which an index has stalled; size 0: none */
	struct reterr *why;
};

uint64_t assemble_length(struct engine *e, const struct uuid *segment)
{
	struct engine_segment *found = engine_segment_find(e, segment);
	struct engine_segment_info info = {.length = 0};

	if (found)
		engine_segment_info(e, found, &info);
	return info.length;
}

static int stall(struct assembly *a, const char *area, const char *name, const char *state)
{
	(void)reterr_set(a->why, -ENODATA, ".protofs/data/%s/%s/%s is %s", area, a->uuid, name,
			 state);
	return STALLED;
}

static const char corrupt[] = "incomplete or corrupt";

/* ---- Appending ------------------------------------------------------------------------------ */

static int open_segment(struct assembly *a)
{
	struct engine *e = a->target->engine;

	int r = engine_segment_create(e, &a->log.segment, &a->segment);
	if (r < 0 && r != -EEXIST)
		return r;
	if (engine_segment_check(e, a->segment, NULL) == 0)
		return 0;
	return reterr_set(a->why, -EROFS,
			  "the copy has more of the segment %s, which cannot grow in this "
			  "filesystem: copy the backup into a new one",
			  a->uuid);
}

/* Appends what the segment lacks of the SIZE bytes that belong at START. READ counts from START. */
static int append(struct assembly *a, uint64_t start, uint64_t size, engine_source_fn *read,
		  void *arg)
{
	CLEANUP(buf_done) struct buf data = {.max = APPEND_MAX};

	int r = a->segment ? 0 : open_segment(a);
	while (r == 0 && a->length < start + size) {
		const uint64_t left = start + size - a->length;
		const size_t step = left < APPEND_MAX ? (size_t)left : APPEND_MAX;
		r = buf_reserve(&data, step);
		if (r == 0)
			r = read(arg, data.data, step, a->length - start);
		if (r == 0)
			r = engine_segment_append_at(a->target->engine, a->segment, a->length,
						     &(struct iovec){data.data, step}, 1);
		if (r == 0)
			a->length += step;
	}
	return r;
}

/* NULL reads as zeros. */
static int read_memory(void *bytes, void *data, size_t size, uint64_t offset)
{
	if (bytes)
		memcpy(data, (const uint8_t *)bytes + offset, size);
	else
		memset(data, 0, size);
	return 0;
}

static int append_header(struct assembly *a, const struct engine_frame *frame)
{
	uint8_t header[ENGINE_FRAME_HEADER_SIZE];

	store_le64(header, frame->size);
	header[sizeof(header) - 1] = frame->format;
	return append(a, frame->offset, sizeof(header), read_memory, header);
}

/* Records those bytes of LOST that the segment does not have yet. Changes LOST. */
static int lose(struct assembly *a, struct segment_ranges *lost)
{
	const struct segment_range present = {a->log.segment, 0, a->length};
	CLEANUP(segment_ranges_done) struct segment_ranges known = {0};

	if (lost->count == 0)
		return 0;
	int r = engine_damage_list(a->target->engine, ENGINE_DAMAGE_LOST, &known);
	if (r == 0)
		r = segment_ranges_remove_all(lost, &known);
	if (r == 0 && a->length > 0)
		r = segment_ranges_remove(lost, &present);
	if (r < 0 || lost->count == 0)
		return r;
	if (a->length > 0 && a->target->replicated) /* see damage.h */
		return reterr_set(a->why, -ENOTSUP,
				  "a part of the segment %s is lost: copy the backup into a store "
				  "without a bucket or cluster, and add those afterwards",
				  a->uuid);
	r = a->segment ? 0 : open_segment(a);
	return r < 0 ? r : engine_damage_lose(a->target->engine, lost, a->why);
}

/* A user may have synced an incoming file, so it stays until the segment is as durable. */
static int commit(struct assembly *a)
{
	const struct engine_position all = {engine_segment_find(a->target->engine, &a->log.segment),
					    a->length};

	return all.segment
		       ? engine_commit_for(a->target->engine, &all, 1, a->target->caller, a->why)
		       : -ESTALE;
}

static int discard(struct assembly *a, const struct incoming_dir *dir, const char *name)
{
	int r = incoming_unlink(a->target->tree, dir, name);
	return r == -ENOENT ? 0 : r;
}

/* ---- Packs ---------------------------------------------------------------------------------- */

/* Compares the pack that has BYTES from FROM on with what the segment has of it. */
static int check_overlap(struct assembly *a, uint64_t from, const uint8_t *bytes,
			 const struct segment_ranges *lost)
{
	struct engine *e = a->target->engine;
	const struct segment_range range = {a->log.segment, from, a->length};
	const size_t size = (size_t)(a->length - from);
	CLEANUP(buf_done) struct buf present = {.max = PACK_WINDOW};

	if (size == 0 || segment_ranges_find(lost, &range, NULL) ||
	    engine_damage_find(e, ENGINE_DAMAGE_LOST, &range, NULL))
		return 0;
	int r = a->segment ? 0 : open_segment(a);
	if (r == 0)
		r = buf_reserve(&present, size);
	if (r == 0)
		r = engine_read(e, a->segment, present.data, size, from, 0, &present.size, a->why);
	if (r != 0 || memcmp(present.data, bytes, present.size) == 0)
		return r;
	return reterr_set(a->why, -EEXIST,
			  "the segment %s has other bytes in this filesystem than in the copy: "
			  "copy the backup into a new one",
			  a->uuid);
}

static int apply_pack(struct assembly *a, const struct pack_name *pack, const char *name)
{
	const struct segment_range range = {a->log.segment, pack->from, pack->to};
	CLEANUP(buf_done) struct buf file = {.max = PACK_FILE_SIZE_MAX};
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {0};

	int r = incoming_read(a->target->tree, &a->log, name, &file);
	if (r == 0)
		r = pack_verify(buf_slice(&file), &range, &lost);
	if (r == -EBADMSG || r == -EFBIG || r == -ENOENT)
		return stall(a, ".log", name, corrupt);
	if (r == 0)
		r = check_overlap(a, pack->from, file.data, &lost);
	if (r == 0)
		r = lose(a, &lost);
	if (r == 0)
		r = append(a, pack->from, pack->to - pack->from, read_memory, file.data);
	return r < 0 ? r : commit(a);
}

/* ---- Indexes and loose atoms ---------------------------------------------------------------- */

struct stored {
	struct tree *tree;
	struct tree_attr attr;
};

/* -EBADMSG the file has changed since its lookup. */
static int read_stored(void *arg, void *data, size_t size, uint64_t offset)
{
	const struct stored *file = arg;
	struct tree_attr now = {0};
	size_t got = 0;

	int r = tree_read(file->tree, file->attr.inode, data, size, offset, &got);
	if (r == 0)
		r = tree_attr(file->tree, file->attr.inode, &now);
	if (r == -ESTALE || (r == 0 && (got < size || now.mtime_ns != file->attr.mtime_ns)))
		return -EBADMSG;
	return r;
}

static int read_entry(struct stored *file, const struct pack_name *index, uint64_t number,
		      struct pack_entry *ret)
{
	uint8_t bytes[2 * PACK_ENTRY_SIZE];
	const uint64_t offset = number * PACK_ENTRY_SIZE;

	if (offset >= file->attr.size)
		return -EBADMSG;
	const uint64_t left = file->attr.size - offset;
	const size_t size = left < sizeof(bytes) ? (size_t)left : sizeof(bytes);
	int r = read_stored(file, bytes, size, offset);
	return r < 0 ? r : pack_entry_parse((struct slice){bytes, size}, index, ret);
}

/* The number of the last entry that starts at or before OFFSET. */
static int find_entry(struct stored *file, const struct pack_name *index, uint64_t offset,
		      uint64_t *ret)
{
	uint64_t low = 0, high = offset > index->from ? file->attr.size / PACK_ENTRY_SIZE : 0;

	while (low + 1 < high) {
		const uint64_t middle = low + (high - low) / 2;
		struct pack_entry entry;
		int r = read_entry(file, index, middle, &entry);
		if (r < 0 && r != -EBADMSG)
			return r;
		*(r == 0 && entry.frame.offset <= offset ? &low : &high) = middle;
	}
	*ret = low;
	return 0;
}

static int apply_atom(struct assembly *a, const struct pack_entry *entry)
{
	const struct engine_frame *frame = &entry->frame;
	struct stored file = {.tree = a->target->tree};
	char name[DECIMAL_SIZE];
	uint32_t checksum = 0;

	int r = incoming_lookup(file.tree, &a->atoms, decimal_format(frame->offset, name),
				&file.attr);
	if (r == 0 && file.attr.size != frame->size)
		r = -EBADMSG;
	if (r == 0)
		r = pack_entry_checksum(&a->log.segment, frame, read_stored, &file, &checksum);
	if (r == 0)
		r = checksum == entry->checksum ? append_header(a, frame) : -EBADMSG;
	if (r == 0)
		r = append(a, frame->offset + ENGINE_FRAME_HEADER_SIZE, frame->size, read_stored,
			   &file);
	if (r != -ENOENT && r != -EBADMSG)
		return r;
	/* The last entry of a truncated index claims too much. */
	if (a->awaited.size == 0 || a->awaited.offset != frame->offset ||
	    frame->size < a->awaited.size)
		a->awaited = *frame;
	return stall(a, "atoms", name, r == -ENOENT ? "missing" : "corrupt, or its index is");
}

static int discard_atoms(struct assembly *a, struct stored *file, const struct pack_name *index)
{
	char name[DECIMAL_SIZE];
	struct pack_entry entry;

	for (uint64_t i = 0;; i++) {
		int r = read_entry(file, index, i, &entry);
		if (r < 0)
			return r == -EBADMSG ? 0 : r;
		r = discard(a, &a->atoms, decimal_format(entry.frame.offset, name));
		if (r < 0)
			return r;
	}
}

static int apply_index(struct assembly *a, const struct pack_name *index, const char *name)
{
	struct stored file = {.tree = a->target->tree};
	uint64_t number = 0;

	int r = incoming_lookup(file.tree, &a->log, name, &file.attr);
	if (r == 0)
		r = find_entry(&file, index, a->length, &number);
	for (; r == 0 && a->length < index->to; number++) {
		struct pack_entry entry;
		r = read_entry(&file, index, number, &entry);
		if (r == 0)
			r = entry.frame.offset <= a->length ? apply_atom(a, &entry) : -EBADMSG;
	}
	if (r == -ENOENT || r == -EBADMSG)
		return stall(a, ".log", name, corrupt);
	if (r == 0)
		r = commit(a);
	return r == 0 ? discard_atoms(a, &file, index) : r;
}

/* ---- A segment ------------------------------------------------------------------------------ */

static int note_piece(void *arg, const char *name)
{
	struct assembly *a = arg;
	struct pack_name piece;

	if (!pack_name_parse(name, &piece))
		return 0; /* a temporary name */
	int r = array_reserve((void *)&a->pieces, &a->capacity, a->count + 1, sizeof(piece));
	if (r == 0)
		a->pieces[a->count++] = piece;
	return r;
}

static int by_offset(const void *first, const void *second)
{
	const struct pack_name *a = first, *b = second;

	if (a->from != b->from)
		return a->from < b->from ? -1 : 1;
	return (a->to > b->to) - (a->to < b->to);
}

/* Several pieces may cover the end of the segment, since cp keeps those of earlier nights. */
static int apply_pieces(struct assembly *a)
{
	a->why->code = 0;
	a->awaited.size = 0;
	for (size_t i = 0; i < a->count && a->pieces[i].from <= a->length; i++) {
		const struct pack_name *piece = &a->pieces[i];
		char name[PACK_NAME_SIZE];

		if (piece->to <= a->length)
			continue;
		pack_name_format(piece, name);
		a->why->code = 0;
		int r = piece->is_index ? apply_index(a, piece, name) : apply_pack(a, piece, name);
		if (r == 0)
			r = pack_is_partial(piece->from, piece->to)
				    ? incoming_note(a->target->tree, &a->log, name)
				    : discard(a, &a->log, name);
		if (r < 0)
			return r;
	}
	if (a->why->code == 0)
		(void)reterr_set(a->why, -ENODATA,
				 ".protofs/data/.log/%s/ lacks the file with byte %" PRIu64,
				 a->uuid, a->length);
	return 0;
}

/* Gives up the awaited atom, or else the bytes up to the next piece or to END. */
static int skip_gap(struct assembly *a, uint64_t end)
{
	const uint64_t payload = a->awaited.offset + ENGINE_FRAME_HEADER_SIZE;
	const bool is_atom = a->awaited.size > 0 && payload + a->awaited.size > a->length;
	struct segment_range gap = {a->log.segment, a->length, end};
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {0};

	for (size_t i = 0; i < a->count; i++)
		if (a->pieces[i].from > gap.from && a->pieces[i].from < gap.to)
			gap.to = a->pieces[i].from;
	if (is_atom) {
		gap.from = payload > gap.from ? payload : gap.from;
		gap.to = payload + a->awaited.size;
	}
	int r = segment_ranges_add(&lost, &gap);
	if (r == 0)
		r = lose(a, &lost);
	if (r == 0 && is_atom)
		r = append_header(a, &a->awaited);
	return r < 0 ? r : append(a, gap.from, gap.to - gap.from, read_memory, NULL);
}

int assemble_with_loss(const struct import_target *target, const struct uuid *segment,
		       uint64_t length, struct reterr *why)
{
	struct assembly a = {
		.target = target,
		.log = {INCOMING_LOG, *segment},
		.atoms = {INCOMING_ATOMS, *segment},
		.length = assemble_length(target->engine, segment),
		.why = why,
	};

	why->code = 0;
	uuid_format(segment, a.uuid);
	int r = incoming_list(target->tree, &a.log, note_piece, &a);
	if (a.count > 0)
		qsort(a.pieces, a.count, sizeof(*a.pieces), by_offset);
	while (r == 0) {
		r = apply_pieces(&a);
		if (r < 0 || a.length >= length)
			break;
		r = skip_gap(&a, length);
	}
	free(a.pieces);
	if (r < 0 && why->code != r)
		return reterr_set(why, r, "cannot restore the segment %s: %s", a.uuid,
				  strerror(-r));
	return r;
}

int assemble(const struct import_target *target, const struct uuid *segment, struct reterr *why)
{
	return assemble_with_loss(target, segment, 0, why);
}
