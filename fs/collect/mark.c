/*
 * Traces atoms depth-first. Atoms are immutable, so each is read once however many roots share it,
 * and a later root costs only what it has added. A named atom is marked only through its segment, so
 * names take no memory.
 */
#include "fs/collect/mark.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/le.h"
#include "codec/atom_pointers.h"
#include "codec/text.h"
#include "engine/portable.h"
#include "fs/collect/name_scan.h"
#include "fs/collect/naming.h"

enum { OFFSET_BITS = 38, MARKS_MAX = 1 << 25 /* about 2 GiB of memory */ };

/* In place of an offset: the mark of the segment itself. */
#define WHOLE_SEGMENT (((uint64_t)1 << OFFSET_BITS) - 1)

struct mark {
	struct hash_link link;
	uint64_t key;      /* segment number and offset */
	struct mark *next; /* in marks.unread */
};

static uint64_t key_of(uint32_t number, uint64_t offset)
{
	return (uint64_t)number << OFFSET_BITS | offset;
}

static bool contains(const struct marks *marks, uint64_t key)
{
	return hash_table_find(&marks->table, &key, sizeof(key)) != NULL;
}

static int add(struct marks *marks, uint32_t number, uint64_t offset)
{
	if (contains(marks, key_of(number, offset)))
		return 0;
	struct mark *mark = malloc(sizeof(*mark));
	if (!mark)
		return -ENOMEM;
	*mark = (struct mark){.key = key_of(number, offset), .next = marks->unread};
	hash_table_insert(&marks->table, &mark->link, &mark->key, sizeof(mark->key));
	if (offset != WHOLE_SEGMENT)
		marks->unread = mark;
	return 0;
}

static int add_pointer(void *arg, const struct engine_pointer *pointer)
{
	struct marks *marks = arg;
	const struct engine_segment *segment =
		engine_segment_find(marks->run->engine, &pointer->segment);

	if (!segment || pointer->offset >= WHOLE_SEGMENT) {
		if (marks->of_name) /* a record may quote the pointers of another store */
			return 0;
		marks->at = *pointer;
		return -ENOENT;
	}
	int r = add(marks, engine_segment_number(segment), WHOLE_SEGMENT);
	return r < 0 ? r : add(marks, engine_segment_number(segment), pointer->offset);
}

static int read_exactly(const struct marks *marks, struct engine_segment *segment, void *data,
			size_t size, uint64_t offset, struct reterr *err)
{
	size_t n = 0;

	int r = engine_read(marks->run->engine, segment, data, size, offset, 0, &n, err);
	return r == 0 && n < size ? -ENOENT : r;
}

/* Marks the atoms that the atom KEY points to. -ENOENT the atom marks.at does not exist. */
static int scan(struct marks *marks, uint64_t key, struct reterr *err)
{
	CLEANUP(buf_done) struct buf payload = {.max = ATOM_POINTERS_PAYLOAD_MAX};
	struct collection *run = marks->run;
	struct engine_segment *segment =
		engine_segment_at(run->engine, (uint32_t)(key >> OFFSET_BITS));
	const uint64_t offset = key & WHOLE_SEGMENT;
	uint8_t header[ENGINE_FRAME_HEADER_SIZE];

	if (!segment)
		return reterr_set(err, -EAGAIN, "a reachable segment was removed meanwhile");
	marks->at = (struct engine_pointer){*engine_segment_uuid(segment), offset};
	int r = read_exactly(marks, segment, header, sizeof(header), offset, err);
	if (r < 0)
		return r;
	const uint64_t size = load_le64(header);
	const uint8_t format = header[sizeof(header) - 1];
	if (size > ENGINE_FRAME_PAYLOAD_MAX || format > ENGINE_FORMAT_MSGPACK)
		return reterr_set(err, -EBADMSG, "no atom of a known format begins there");
	run->result.reachable_atoms++;
	run->result.reachable_bytes += sizeof(header) + size;
	if (atomic_load(&run->phase) == COLLECT_MARKING)
		atomic_store(&run->done, run->result.reachable_bytes);
	if (format == ENGINE_FORMAT_RAW || size == 0)
		return 0;
	if (size > payload.max)
		return reterr_set(err, -EFBIG, "it is too large to search for pointers");
	r = buf_append_zeros(&payload, (size_t)size);
	if (r == 0)
		r = read_exactly(marks, segment, payload.data, payload.size,
				 offset + sizeof(header), err);
	return r < 0 ? r : atom_pointers(format, buf_slice(&payload), add_pointer, marks, err);
}

static bool is_cancelled(const struct collection *run)
{
	return run->cancelled && run->cancelled(run->arg);
}

static int scan_unread(struct marks *marks, struct reterr *err)
{
	struct collection *run = marks->run;
	int r = 0;

	while (r == 0 && marks->unread) {
		const struct mark *mark = marks->unread;
		if (is_cancelled(run))
			return -ECANCELED;
		if (marks->table.count > MARKS_MAX)
			return -E2BIG;
		marks->unread = mark->next;
		r = scan(marks, mark->key, err);
		if (r == -ENOENT && marks->of_name)
			r = 0;
	}
	return r;
}

static int too_many(struct reterr *err)
{
	return reterr_set(
		err, -EFBIG,
		"the kept roots and the named atoms point to more than %d atoms; `protofs prune` drops old roots",
		MARKS_MAX);
}

/* ---- Roots ----------------------------------------------------------------------------------- */

static int trace(struct marks *marks, const struct engine_root *root, struct reterr *err)
{
	char text[TEXT_POINTER_LENGTH];
	struct reterr cause = {0};

	marks->run->result.roots++;
	marks->at = root->pointer;
	marks->of_name = false;
	int r = add_pointer(marks, &root->pointer);
	if (r == 0)
		r = scan_unread(marks, &cause);
	if (r == 0 || r == -ECANCELED)
		return r;
	if (r == -E2BIG)
		return too_many(err);
	if (r == -ENOENT)
		r = reterr_set(&cause, -EBADMSG, "it does not exist");
	return reterr_set(
		err, r,
		"root %" PRIu64 " reaches the atom %s, whose pointers are unknown: %.250s. "
		"If that root is obsolete, drop it with `protofs prune`",
		root->seq, text_pointer(&marks->at, text), cause.code ? cause.text : strerror(-r));
}

/* Skips a root that a repair has discarded. */
static int trace_number(struct marks *marks, uint64_t seq, struct reterr *err)
{
	struct engine_root root;
	uint64_t first, last;

	int r = engine_root_get(marks->run->engine, seq, &root);
	if (r == 0)
		return trace(marks, &root, err);
	if (r != -ENOENT)
		return reterr_set(err, r, "cannot read root %" PRIu64 ": %s", seq, strerror(-r));
	engine_root_range(marks->run->engine, &first, &last);
	return seq < first ? reterr_set(err, -EAGAIN, "roots were pruned meanwhile; run it again")
			   : 0;
}

int marks_update_roots(struct marks *marks, struct reterr *err)
{
	struct engine *e = marks->run->engine;
	const struct engine_segment *awaited = NULL;
	struct engine_root dangling;
	uint64_t first, last;

	/* In this order, a dangling root that is being published is seen at least once. */
	if (engine_root_dangling(e, &dangling) == 0)
		awaited = engine_segment_find(e, &dangling.pointer.segment);
	engine_root_range(e, &first, &last);
	int r = awaited ? add(marks, engine_segment_number(awaited), WHOLE_SEGMENT) : 0;
	while (r == 0 && marks->next_root <= last)
		r = trace_number(marks, marks->next_root++, err);
	return r;
}

/* ---- Names ----------------------------------------------------------------------------------- */

/* -ENOENT ATOM does not exist. */
static int scan_named(struct marks *marks, const struct engine_pointer *atom, struct reterr *err)
{
	const struct engine_segment *segment =
		engine_segment_find(marks->run->engine, &atom->segment);

	if (!segment || atom->offset >= WHOLE_SEGMENT)
		return -ENOENT;
	const uint64_t key = key_of(engine_segment_number(segment), atom->offset);
	marks->of_name = true;
	int r = add(marks, engine_segment_number(segment), WHOLE_SEGMENT);
	if (r == 0 && !contains(marks, key))
		r = scan(marks, key, err);
	return r < 0 ? r : scan_unread(marks, err);
}

struct name_trace {
	struct marks *marks;
	struct reterr *err;
};

/* NAME is NULL if ATOM was named during the run. */
static int trace_name(void *arg, const struct scanned_name *name, const struct engine_pointer *atom)
{
	const struct name_trace *trace = arg;
	struct collection *run = trace->marks->run;
	char pointer[TEXT_POINTER_LENGTH], text[TREE_NAME_MAX + 1];
	struct reterr cause = {0};

	int r = is_cancelled(run) ? -ECANCELED : scan_named(trace->marks, atom, &cause);
	if (name) {
		run->result.names++;
		run->result.dangling_names += r == -ENOENT;
	}
	if (r == 0 || r == -ENOENT)
		return 0;
	if (r == -ECANCELED)
		return r;
	if (r == -E2BIG)
		return too_many(trace->err);
	return reterr_set(
		trace->err, r,
		"atoms/in/%.150s reaches the atom %s, whose pointers are unknown: %.200s. "
		"If that name is obsolete, remove it",
		name ? name_scan_text(run->tree, name, text) : "",
		text_pointer(&trace->marks->at, pointer), cause.code ? cause.text : strerror(-r));
}

int marks_scan_names(struct marks *marks, struct reterr *err)
{
	struct collection *run = marks->run;
	struct reterr why = {0};

	/* A damaged tree shows an older state, which lacks the newest names. */
	const bool is_damaged = tree_is_damaged(run->tree);
	if (is_damaged && !engine_is_portable(run->engine))
		return 0;
	int r = is_damaged ? -EIO
			   : name_scan(run->tree, trace_name, &(struct name_trace){marks, &why});
	if (r == 0 || r == -ECANCELED)
		return r;
	if (why.code)
		return reterr_set(err, r, "%s", why.text);
	return reterr_set(err, r, "cannot read the names in atoms/in: %s; see `protofs status`",
			  strerror(-r));
}

int marks_update_names(struct marks *marks, struct reterr *err)
{
	struct engine_pointer atom;
	int r;

	while ((r = naming_take(marks->run->naming, &atom)) > 0) {
		r = trace_name(&(struct name_trace){marks, err}, NULL, &atom);
		if (r < 0)
			return r;
	}
	return r < 0 ? reterr_set(err, -EAGAIN, "too many atoms were named meanwhile; run it again")
		     : 0;
}

/* ---- The set --------------------------------------------------------------------------------- */

bool marks_reach(const struct marks *marks, uint32_t number)
{
	return contains(marks, key_of(number, WHOLE_SEGMENT));
}

void marks_done(struct marks *marks)
{
	struct hash_link *link = hash_table_next(&marks->table, NULL);

	while (link) {
		struct mark *mark = HASH_ENTRY(link, struct mark, link);
		link = hash_table_next(&marks->table, link);
		free(mark);
	}
	hash_table_done(&marks->table);
}
