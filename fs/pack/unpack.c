/* Tries each piece that covers an offset. If none verifies, the shortest failure is the gap. */
#include "fs/pack/unpack.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/model/remnant.h"
#include "base/text/decimal.h"

constexpr int POINT_SIZE_MAX = 1 << 30 /* over 10 million records */;

/* ---- Files ---------------------------------------------------------------------------------- */

static bool is_damage(int r)
{
	return r == -ENOENT || r == -EBADMSG;
}

static void close_file(const struct copy_files *files, struct copy_file *file)
{
	if (file->is_open && files->close)
		files->close(file);
	*file = (struct copy_file){};
}

static struct incoming_dir log_of(const struct unpack *u)
{
	return (struct incoming_dir){INCOMING_LOG, u->segment};
}

static struct incoming_dir dir_of(const struct pack_entry *entry)
{
	const struct uuid *segment = &entry->file.segment;

	return (struct incoming_dir){uuid_is_remnant(segment) ? INCOMING_LOG : INCOMING_ATOMS,
				     *segment};
}

static int open_file(struct unpack *u, struct incoming_dir dir, const char *name,
		     struct copy_file *file)
{
	close_file(&u->files, file);
	return u->files.open(u->files.self, &dir, name, file);
}

/* Replaces the contents of RET with FILE, and closes FILE. */
static int load(const struct copy_files *files, struct copy_file *file, struct buf *ret)
{
	buf_clear(ret);
	int r = file->size > ret->max ? -EBADMSG : buf_reserve(ret, (size_t)file->size);
	if (r == 0 && file->size > 0)
		r = files->read(files->self, file, ret->data, (size_t)file->size, 0);
	if (r == 0)
		ret->size = (size_t)file->size;
	close_file(files, file);
	return r;
}

int unpack_point(const struct copy_files *files, uint64_t time_ns, struct point_file *ret)
{
	CLEANUP(buf_done) struct buf text = {.max = POINT_SIZE_MAX};
	const struct incoming_dir dir = {.area = INCOMING_POINTS};
	char name[POINT_FILE_NAME_SIZE];
	struct copy_file file = {};

	ret->time_ns = time_ns;
	int r = files->open(files->self, &dir, point_file_name(time_ns, name), &file);
	if (r == 0)
		r = load(files, &file, &text);
	if (r < 0)
		return is_damage(r) ? -EINVAL : r;
	return point_file_parse_checked(buf_slice(&text), ret);
}

/* ---- Indexes -------------------------------------------------------------------------------- */

static uint64_t entry_count(const struct unpack *u)
{
	return u->index.size / pack_entry_size(&u->segment);
}

/* -EBADMSG unless its neighbours decode too: a corrupt offset must not mislead a search. */
static int read_entry(const struct unpack *u, uint64_t number, struct pack_entry *ret)
{
	uint8_t bytes[4 * PACK_ENTRY_SIZE_MAX];
	const size_t entry_size = pack_entry_size(&u->segment);
	const uint64_t first = number > 0 ? number - 1 : 0;
	const uint64_t left = u->index.size - first * entry_size;
	const size_t size = left < 4 * entry_size ? (size_t)left : 4 * entry_size;

	int r = u->files.read(u->files.self, &u->index, bytes, size, first * entry_size);
	for (uint64_t i = first; r == 0 && i <= number + 1 && i < entry_count(u); i++) {
		const size_t at = (size_t)(i - first) * entry_size;
		struct pack_entry neighbour;
		r = pack_entry_parse(&u->segment, (struct slice){bytes + at, size - at},
				     &u->index_name, i == number ? ret : &neighbour);
	}
	return r;
}

/* Advances NUMBER to the first valid entry below END. -ENOENT. */
static int next_entry(const struct unpack *u, uint64_t *number, uint64_t end,
		      struct pack_entry *ret)
{
	for (; *number < end; ++*number) {
		const int r = read_entry(u, *number, ret);
		if (r != -EBADMSG)
			return r;
	}
	return -ENOENT;
}

static uint64_t end_of(const struct engine_frame *frame)
{
	return frame->offset + ENGINE_FRAME_HEADER_SIZE + frame->size;
}

/* Finds the first valid entry that ends after OFFSET. -ENOENT. */
static int find_entry(struct unpack *u, uint64_t offset, struct pack_entry *ret)
{
	const bool follows = offset > 0 && offset == u->entry_end;
	uint64_t low = follows ? u->entry + 1 : 0, high = follows ? low : entry_count(u);

	while (low < high) {
		const uint64_t middle = low + (high - low) / 2;
		uint64_t found = middle;
		const int r = next_entry(u, &found, high, ret);
		if (r < 0 && r != -ENOENT)
			return r;
		if (r == 0 && end_of(&ret->frame) <= offset)
			low = found + 1;
		else
			high = middle;
	}
	do {
		const int r = next_entry(u, &low, entry_count(u), ret);
		if (r < 0)
			return r;
		u->entry = low++;
		u->entry_end = end_of(&ret->frame);
	} while (u->entry_end <= offset);
	return 0;
}

static int open_index(struct unpack *u, const struct pack_name *index)
{
	char name[PACK_NAME_SIZE];

	if (u->index.is_open && u->index_name.from == index->from && u->index_name.to == index->to)
		return 0;
	u->index_name = *index;
	u->entry_end = 0;
	const int r = open_file(u, log_of(u), pack_name_format(index, name), &u->index);
	if (u->index.size > PACK_INDEX_SIZE_MAX)
		u->index.size = PACK_INDEX_SIZE_MAX;
	return r;
}

int unpack_list_atoms(struct unpack *u, unpack_file_fn *fn, void *arg)
{
	struct pack_entry entry = {};
	int r = 0;

	for (uint64_t i = 0; r == 0 && u->span.piece.is_index; i++) {
		r = next_entry(u, &i, entry_count(u), &entry);
		if (r == -ENOENT)
			return 0;
		const struct incoming_dir dir = dir_of(&entry);
		if (r == 0)
			r = fn(arg, &dir, entry.file.offset);
	}
	return r;
}

/* ---- Spans ---------------------------------------------------------------------------------- */

/* Says that the file NAME makes SPAN bad, if R is damage. Returns any other error. */
static int blame(int r, struct incoming_dir dir, const char *name, const char *state,
		 struct span *span)
{
	char uuid[UUID_TEXT_LENGTH + 1];

	if (!is_damage(r))
		return r;
	if (r == -ENOENT)
		state = "missing";
	if (dir.area == INCOMING_RECORDS)
		(void)reterr_set(&span->why, -ENODATA, ".protofs/data/records/%.300s is %s", name,
				 state);
	else
		(void)reterr_set(&span->why, -ENODATA, ".protofs/data/%s/%s/%s is %s",
				 dir.area == INCOMING_LOG ? ".log" : "atoms",
				 uuid_format(&dir.segment, uuid), name, state);
	return 0;
}

static int blame_piece(const struct unpack *u, int r, struct span *span)
{
	char name[PACK_NAME_SIZE];

	return blame(r == -ENOENT ? -EBADMSG : r, log_of(u), pack_name_format(&span->piece, name),
		     "incomplete or corrupt", span);
}

/* Reads the pack, or the payload of the atom. */
static int read_data(void *arg, void *data, size_t size, uint64_t offset)
{
	const struct unpack *u = arg;

	if (u->atom.is_open)
		return u->files.read(u->files.self, &u->atom, data, size, offset);
	return buf_read(&u->data, data, size, offset) == size ? 0 : -EBADMSG;
}

/* Loads or opens the file NAME. -EBADMSG it is not the payload of ENTRY. */
static int try_payload(struct unpack *u, const struct pack_entry *entry, struct incoming_dir dir,
		       const char *name)
{
	const struct engine_frame *frame = &entry->frame;
	uint32_t checksum = 0;

	int r = open_file(u, dir, name, &u->atom);
	if (r == 0 && u->atom.size != frame->size)
		r = -EBADMSG;
	if (r == 0 && frame->size <= PACK_WINDOW)
		r = load(&u->files, &u->atom, &u->data);
	if (r == 0)
		r = pack_entry_checksum(&u->segment, frame, read_data, u, &checksum);
	return r == 0 && checksum != entry->checksum ? -EBADMSG : r;
}

/* Tries the files of its records, and then its own. After damage, SPAN blames the first of them. */
static int find_payload(struct unpack *u, const struct pack_entry *entry, struct span *span)
{
	const struct incoming_dir records = {.area = INCOMING_RECORDS};
	char name[DECIMAL_SIZE];

	for (size_t i = 0; i < u->records.count; i++) {
		const struct record_list *list = u->records.lists[i];
		for (const struct listed_record *record = nullptr;
		     (record = record_list_of_atom(list, &entry->file, record));) {
			const char *path = record_list_path(list, record);
			const int r = try_payload(u, entry, records, path);
			if (!is_damage(r))
				return r;
			if (span->why.code == 0)
				(void)blame(r, records, path,
					    "corrupt or from another backup, or its index is",
					    span);
		}
	}
	const int r =
		try_payload(u, entry, dir_of(entry), decimal_format(entry->file.offset, name));
	if (span->why.code == 0)
		(void)blame(r, dir_of(entry), name, "corrupt, or its index is", span);
	return r;
}

static int try_atom(struct unpack *u, const struct pack_entry *entry, struct span *span)
{
	const struct engine_frame *frame = &entry->frame;

	const int r = find_payload(u, entry, span);
	span->atom = entry->file;
	span->from = frame->offset;
	span->bad = span->to = end_of(frame);
	span->size = frame->size;
	span->format = frame->format;
	if (r == 0)
		return 0;
	span->bad = frame->size > 0 ? span->to - frame->size : span->from;
	span->format = frame->format > ENGINE_FORMAT_MSGPACK ? ENGINE_FORMAT_RAW : frame->format;
	return is_damage(r) ? 0 : r;
}

/* In the next two, SPAN starts as a gap from the wanted byte to the end of its piece. */
static int try_index(struct unpack *u, struct span *span)
{
	struct pack_entry entry = {};

	int r = open_index(u, &span->piece);
	if (r == 0)
		r = find_entry(u, span->from, &entry);
	if (r < 0)
		return blame_piece(u, r, span);
	if (entry.frame.offset <= span->from)
		return try_atom(u, &entry, span);
	span->to = entry.frame.offset;
	return blame_piece(u, -EBADMSG, span);
}

static int try_pack(struct unpack *u, struct span *span)
{
	const struct segment_range range = {u->segment, span->piece.from, span->piece.to};
	char name[PACK_NAME_SIZE];
	struct copy_file file = {};

	close_file(&u->files, &u->atom);
	int r = open_file(u, log_of(u), pack_name_format(&span->piece, name), &file);
	if (r == 0)
		r = load(&u->files, &file, &u->data);
	if (r == 0)
		r = pack_verify(buf_slice(&u->data), &range, &u->lost);
	if (r < 0) {
		segment_ranges_done(&u->lost);
		return blame_piece(u, r, span);
	}
	span->from = range.from;
	span->bad = span->to;
	return 0;
}

int unpack_seek(struct unpack *u, uint64_t offset)
{
	struct span gap = {.from = offset, .bad = offset, .to = UINT64_MAX};
	char uuid[UUID_TEXT_LENGTH + 1];
	size_t i = 0;

	if (u->span.from <= offset && offset < u->span.to)
		return 0;
	u->span = (struct span){};
	segment_ranges_done(&u->lost);
	for (; i < u->count && u->pieces[i].from <= offset; i++) {
		const struct pack_name *piece = &u->pieces[i];
		if (piece->to <= offset)
			continue;
		struct span span = {
			.from = offset, .bad = offset, .to = piece->to, .piece = *piece};
		const int r = piece->is_index ? try_index(u, &span) : try_pack(u, &span);
		if (r < 0)
			return r;
		if (span_is_intact(&span)) {
			u->span = span;
			return 0;
		}
		if (span.to < gap.to || (span.to == gap.to && span.bad > gap.bad))
			gap = span;
	}
	if (i < u->count && gap.bad < u->pieces[i].from && u->pieces[i].from < gap.to)
		gap.to = u->pieces[i].from;
	if (gap.why.code == 0)
		(void)reterr_set(&gap.why, -ENODATA,
				 ".protofs/data/.log/%s/ lacks the file with byte %" PRIu64,
				 uuid_format(&u->segment, uuid), offset);
	u->span = gap;
	return 0;
}

int unpack_read(struct unpack *u, void *data, size_t size, uint64_t offset)
{
	const struct span *span = &u->span;
	uint8_t header[ENGINE_FRAME_HEADER_SIZE], *out = data;
	const bool has_header = span->piece.is_index && span->bad > span->from;
	const uint64_t start = span->from + (has_header ? sizeof(header) : 0);

	store_le64(header, span->size);
	header[sizeof(header) - 1] = span->format;
	for (; size > 0 && offset < start; size--)
		*out++ = header[offset++ - span->from];
	if (size > 0 && span_is_intact(span))
		return read_data(u, out, size, offset - start);
	memset(out, 0, size);
	return 0;
}

struct segment_range unpack_loss(const struct unpack *u, uint64_t from, uint64_t to,
				 const struct segment_ranges *known)
{
	const uint64_t bad = known->count < SEGMENT_RANGES_MAX / 4 ? u->span.bad : u->span.from;

	return (struct segment_range){u->segment, from < bad && bad < to ? bad : from,
				      u->span.to < to ? u->span.to : to};
}

/* ---- Life cycle ----------------------------------------------------------------------------- */

static int note_piece(void *arg, const char *name)
{
	struct unpack *u = arg;
	struct pack_name piece;

	if (!pack_name_parse(name, &piece))
		return 0; /* a temporary name */
	int r = ARRAY_APPEND(u, pieces, piece);
	if (r < 0)
		return r;
	u->length = piece.to > u->length ? piece.to : u->length;
	return 0;
}

static int by_offset(const void *first, const void *second)
{
	const struct pack_name *a = first, *b = second;

	if (a->from != b->from)
		return a->from < b->from ? -1 : 1;
	return (a->to > b->to) - (a->to < b->to);
}

int unpack_init(struct unpack *ret, const struct copy_files *files, const struct uuid *segment,
		struct unpack_records records)
{
	const struct incoming_dir log = {INCOMING_LOG, *segment};

	*ret = (struct unpack){.segment = *segment,
			       .files = *files,
			       .records = records,
			       .data.max = PACK_FILE_SIZE_MAX};
	const int r = files->list(files->self, &log, note_piece, ret);
	SORT(ret->pieces, ret->count, by_offset);
	return r;
}

void unpack_done(struct unpack *u)
{
	close_file(&u->files, &u->index);
	close_file(&u->files, &u->atom);
	segment_ranges_done(&u->lost);
	buf_done(&u->data);
	free(u->pieces);
	*u = (struct unpack){};
}
