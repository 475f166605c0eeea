/* A piece that does not verify may still be being written, so it is kept. */
#include "fs/pack/assemble.h"

#include <errno.h>

#include "base/text/decimal.h"
#include "engine/damage.h"
#include "fs/pack/incoming.h"
#include "fs/pack/piece.h"
#include "fs/pack/unpack.h"

constexpr int APPEND_MAX = 1 << 20;

struct assembly {
	const struct import_target *target;
	struct incoming_dir log;
	struct copy_files incoming;
	struct piece_source holder; /* of the one open file that is not incoming */
	char uuid[UUID_TEXT_LENGTH + 1];
	struct engine_segment *segment; /* nullptr until the first append */
	uint64_t length;
	struct unpack unpack; /* its span has the byte at LENGTH */
	struct reterr *why;
};

uint64_t assemble_length(struct engine *e, const struct uuid *segment)
{
	struct engine_segment *found = engine_segment_find_stored(e, segment);
	struct engine_segment_info info = {.length = 0};

	if (found)
		engine_segment_info(e, found, &info);
	return info.length;
}

/* ---- The files of a copy --------------------------------------------------------------------- */

/*
 * A copy may have a segment both before and after its compaction. The two share the files of their
 * atoms, so the second reads those from the first. Likewise, a record stands for the file that it has
 * replaced. Such a file has this stamp, and its offset as handle.
 */
constexpr int64_t STAMP_OF_HOLDER = INT64_MIN;

static int list_files(void *self, const struct incoming_dir *dir, copy_name_fn *fn, void *arg)
{
	const struct assembly *a = self;

	return a->incoming.list(a->incoming.self, dir, fn, arg);
}

/* Sets the holder. */
static int find_stored(struct assembly *a, const struct incoming_dir *dir, const char *name,
		       struct arrived_atom *ret)
{
	CLEANUP(engine_holders_done) struct engine_holders holders = {};
	struct engine *e = a->target->engine;
	struct piece atom = {};

	if (dir->area == INCOMING_RECORDS) {
		const int r = arrivals_find_atom(a->target, name, ret);
		a->holder = (struct piece_source){.engine = e, .segment = ret->segment};
		return r;
	}
	int r = dir->area == INCOMING_ATOMS ? engine_holders(e, &dir->segment, false, &holders)
					    : -ENOENT;
	if (r == 0)
		r = piece_find_atom(e, &holders, name, &a->holder, &atom);
	*ret = (struct arrived_atom){.offset = atom.to - atom.size, .size = atom.size};
	return r;
}

static int open_file(void *self, const struct incoming_dir *dir, const char *name,
		     struct copy_file *ret)
{
	struct assembly *a = self;
	struct arrived_atom atom = {};

	int r = a->incoming.open(a->incoming.self, dir, name, ret);
	if (r != -ENOENT)
		return r;
	r = find_stored(a, dir, name, &atom);
	if (r == 0)
		*ret = (struct copy_file){true, atom.offset, atom.size, STAMP_OF_HOLDER};
	return r;
}

static int read_file(void *self, const struct copy_file *file, void *data, size_t size,
		     uint64_t offset)
{
	const struct assembly *a = self;

	return file->stamp == STAMP_OF_HOLDER
		       ? piece_read(&a->holder, data, size, file->handle + offset)
		       : a->incoming.read(a->incoming.self, file, data, size, offset);
}

/* ---- Appending ------------------------------------------------------------------------------ */

static int open_segment(struct assembly *a)
{
	struct engine *e = a->target->engine;

	int r = engine_segment_create(e, &a->log.segment, &a->segment);
	if (r < 0 && r != -EEXIST)
		return r;
	if (engine_segment_check(e, a->segment, nullptr) == 0)
		return 0;
	return reterr_set(a->why, -EROFS,
			  "the copy has more of the segment %s, which cannot grow in this "
			  "filesystem: copy the backup into a new one",
			  a->uuid);
}

/* Appends the rest of the span, up to END. */
static int append(struct assembly *a, uint64_t end)
{
	CLEANUP(buf_done) struct buf data = {.max = APPEND_MAX};

	int r = a->segment ? 0 : open_segment(a);
	while (r == 0 && a->length < end) {
		const uint64_t left = end - a->length;
		const size_t step = left < APPEND_MAX ? (size_t)left : APPEND_MAX;
		r = buf_reserve(&data, step);
		if (r == 0)
			r = unpack_read(&a->unpack, data.data, step, a->length);
		if (r == 0)
			r = engine_segment_append_at(a->target->engine, a->segment, a->length,
						     &(struct iovec){data.data, step}, 1);
		if (r == 0)
			a->length += step;
	}
	return r;
}

/* Records those bytes of LOST that the segment does not have yet. Changes LOST. */
static int lose(struct assembly *a, struct segment_ranges *lost)
{
	const struct segment_range present = {a->log.segment, 0, a->length};
	CLEANUP(segment_ranges_done) struct segment_ranges known = {};

	if (lost->count == 0)
		return 0;
	int r = engine_damage_list(a->target->engine, ENGINE_DAMAGE_LOST, &known);
	if (r == 0)
		r = segment_ranges_remove_all(lost, &known);
	if (r == 0 && a->length > 0)
		r = segment_ranges_remove(lost, &present);
	if (r < 0 || lost->count == 0)
		return r;
	r = a->segment ? 0 : open_segment(a);
	return r < 0 ? r : engine_damage_lose(a->target->engine, lost, a->why);
}

/* A user may have synced an incoming file, so it stays until the segment is as durable. */
static int commit(struct assembly *a)
{
	const struct engine_position all = {
		engine_segment_find_stored(a->target->engine, &a->log.segment), a->length};

	return all.segment
		       ? engine_commit_for(a->target->engine, &all, 1, a->target->caller, a->why)
		       : -ESTALE;
}

static int discard(const struct assembly *a, const struct incoming_dir *dir, const char *name)
{
	int r = incoming_unlink(a->target->tree, dir, name);
	return r == -ENOENT ? 0 : r;
}

static int discard_atom(void *arg, const struct incoming_dir *dir, uint64_t offset)
{
	const struct assembly *a = arg;
	const struct engine_pointer atom = {dir->segment, offset};
	char name[DECIMAL_SIZE];

	int r = discard(a, dir, decimal_format(offset, name));
	for (size_t i = 0; r == 0 && i < a->unpack.records.count; i++)
		r = arrivals_adopt(a->target, a->unpack.records.lists[i], &atom);
	return r;
}

/* ---- Spans ---------------------------------------------------------------------------------- */

/* Compares a pack with what the segment has of it. */
static int check_overlap(struct assembly *a)
{
	const uint64_t from = a->unpack.span.from;
	struct engine *e = a->target->engine;
	const struct segment_range range = {a->log.segment, from, a->length};
	const size_t size = (size_t)(a->length - from);
	CLEANUP(buf_done) struct buf present = {.max = PACK_WINDOW};
	CLEANUP(buf_done) struct buf copied = {.max = PACK_WINDOW};

	if (size == 0 || segment_ranges_find(&a->unpack.lost, &range, nullptr) ||
	    engine_damage_find(e, ENGINE_DAMAGE_LOST, &range, nullptr))
		return 0;
	int r = a->segment ? 0 : open_segment(a);
	if (r == 0)
		r = buf_reserve(&present, size);
	if (r == 0)
		r = engine_read(e, a->segment, present.data, size, from, 0, &present.size, a->why);
	if (r == 0)
		r = buf_reserve(&copied, size);
	if (r == 0)
		r = unpack_read(&a->unpack, copied.data, size, from);
	if (r != 0 || memcmp(present.data, copied.data, present.size) == 0)
		return r;
	return reterr_set(a->why, -EEXIST,
			  "the segment %s has other bytes in this filesystem than in the copy: "
			  "copy the backup into a new one",
			  a->uuid);
}

/* Appends an intact span, and deletes the piece that it completes. */
static int apply_span(struct assembly *a)
{
	const struct pack_name *piece = &a->unpack.span.piece;
	char name[PACK_NAME_SIZE];

	int r = piece->is_index ? 0 : check_overlap(a);
	if (r == 0)
		r = lose(a, &a->unpack.lost);
	if (r == 0)
		r = append(a, a->unpack.span.to);
	if (r < 0 || a->length < piece->to)
		return r;
	r = commit(a);
	if (r == 0)
		r = unpack_list_atoms(&a->unpack, discard_atom, a);
	if (r < 0)
		return r;
	pack_name_format(piece, name);
	return pack_is_partial(piece->from, piece->to)
		       ? incoming_note(a->target->tree, &a->log, name)
		       : discard(a, &a->log, name);
}

/* Gives up the bad bytes of the span that lie below END. */
static int skip_span(struct assembly *a, uint64_t end)
{
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {};

	int r = engine_damage_list(a->target->engine, ENGINE_DAMAGE_LOST, &lost);
	const struct segment_range gap = unpack_loss(&a->unpack, a->length, end, &lost);
	segment_ranges_done(&lost);
	if (r == 0)
		r = segment_ranges_add(&lost, &gap);
	if (r == 0)
		r = lose(a, &lost);
	return r < 0 ? r : append(a, gap.to);
}

/* Ends at the first bad span from LENGTH on. */
static int apply_spans(struct assembly *a, uint64_t length)
{
	const struct span *span = &a->unpack.span;
	int r;

	while ((r = unpack_seek(&a->unpack, a->length)) == 0) {
		if (!span_is_intact(span) && a->length >= length) {
			*a->why = span->why;
			break;
		}
		r = span_is_intact(span) ? apply_span(a) : skip_span(a, length);
		/* A tool is rewriting a large atom, and its close will resume the import. */
		if (r == -EBADMSG && span->piece.is_index && a->length >= length) {
			(void)reterr_set(a->why, -ENODATA,
					 "the file of an atom in the segment %s is incomplete",
					 a->uuid);
			return 0;
		}
		if (r < 0)
			break;
	}
	return r;
}

int assemble_with_loss(const struct import_target *target, struct unpack_records records,
		       const struct uuid *segment, uint64_t length, struct reterr *why)
{
	struct assembly a = {
		.target = target,
		.log = {INCOMING_LOG, *segment},
		.incoming = incoming_files(target->tree),
		.length = assemble_length(target->engine, segment),
		.why = why,
	};
	const struct copy_files files = {
		.list = list_files, .open = open_file, .read = read_file, .self = &a};

	why->code = 0;
	uuid_format(segment, a.uuid);
	int r = unpack_init(&a.unpack, &files, segment, records);
	if (r == 0)
		r = apply_spans(&a, length);
	unpack_done(&a.unpack);
	if (r < 0 && why->code != r)
		return reterr_set(why, r, "cannot restore the segment %s: %s", a.uuid,
				  strerror(-r));
	return r;
}

int assemble(const struct import_target *target, struct unpack_records records,
	     const struct uuid *segment, struct reterr *why)
{
	return assemble_with_loss(target, records, segment, 0, why);
}
