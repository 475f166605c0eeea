/*
 * Traces atoms depth-first. Atoms are immutable, so each is read once however many roots share it,
 * and a later root costs only what it has added. A named atom gets no mark, but only an extent of its
 * segment, so a name takes at most 16 bytes.
 *
 * Strings and raw atoms are searched too. Earlier versions ignored their pointers, so the targets may
 * have been collected already. They are therefore traced after the roots, and tolerate missing atoms
 * as names do.
 */
#include "fs/collect/mark.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/le.h"
#include "codec/atom_pointers.h"
#include "codec/format_check.h"
#include "codec/text.h"
#include "fs/collect/name_scan.h"
#include "fs/collect/naming.h"
#include "tree/journal/journal.h"
#include "tree/snapshot/snapshot_atoms.h"

constexpr int MARKS_MAX = 1 << 25 /* about 2 GiB of memory */;
constexpr int GUESS_FIRST_SIZE = 4096;
constexpr int GUESS_WINDOW_SIZE = 1 << 20;

constexpr uint64_t OFFSET_MAX = (uint64_t)1 << 38;

struct mark_key {
	struct marked_segment *segment;
	uint64_t offset;
};

struct mark {
	struct hash_link link;
	struct mark_key key;
	struct mark *next; /* in marks.unread */
};

struct marked_segment *marks_find(const struct marks *marks, const struct uuid *uuid)
{
	return HASH_ENTRY(hash_table_find(&marks->segments, uuid, sizeof(*uuid)),
			  struct marked_segment, link);
}

static bool has_segment(struct engine *e, const struct uuid *uuid)
{
	return engine_segment_find(e, uuid) || engine_has_remnants(e, uuid);
}

/* Marks the segment of POINTER. -ENOENT there is none. */
static int key_of(struct marks *marks, const struct engine_pointer *pointer, struct mark_key *ret)
{
	const struct uuid *uuid = &pointer->segment;

	memset(ret, 0, sizeof(*ret)); /* any padding is hashed too */
	ret->segment = marks_find(marks, uuid);
	ret->offset = pointer->offset;
	if (pointer->offset >= OFFSET_MAX)
		return -ENOENT;
	if (ret->segment)
		return 0;
	if (!has_segment(marks->run->engine, uuid))
		return -ENOENT;
	ret->segment = calloc(1, sizeof(*ret->segment));
	if (!ret->segment)
		return -ENOMEM;
	ret->segment->uuid = *uuid;
	hash_table_insert(&marks->segments, &ret->segment->link, &ret->segment->uuid,
			  sizeof(*uuid));
	return 0;
}

static bool contains(const struct marks *marks, const struct mark_key *key)
{
	return hash_table_find(&marks->table, key, sizeof(*key)) != nullptr;
}

static int add_pointer(struct marks *marks, const struct engine_pointer *pointer)
{
	struct mark_key key;

	const int r = key_of(marks, pointer, &key);
	if (r == -ENOENT && marks->tolerant) /* a record may quote the pointers of another store */
		return 0;
	if (r == -ENOENT)
		marks->at = *pointer;
	if (r < 0 || contains(marks, &key))
		return r;
	struct mark *mark = malloc(sizeof(*mark));
	if (!mark)
		return -ENOMEM;
	memcpy(&mark->key, &key, sizeof(key));
	mark->next = marks->unread;
	marks->unread = mark;
	hash_table_insert(&marks->table, &mark->link, &mark->key, sizeof(mark->key));
	return 0;
}

/* Data may resemble a pointer by accident, so POINTER counts only if an atom begins there. 1: none does. */
static int add_mention(struct marks *marks, const struct engine_pointer *pointer)
{
	struct engine *e = marks->run->engine;
	struct engine_segment *segment = engine_segment_find(e, &pointer->segment);
	struct engine_frame frame;

	const int r = segment && pointer->offset < OFFSET_MAX
			      ? engine_frame_at(e, segment, pointer->offset, &frame)
			      : -ENOENT;
	if (r == -ENOENT || (r == 0 && frame.format > ENGINE_FORMAT_MSGPACK))
		return 1;
	if (r < 0) {
		marks->at = *pointer;
		return r;
	}
	if (marks->tolerant)
		return add_pointer(marks, pointer);
	marks->mentions.max = MARKS_MAX * sizeof(*pointer);
	return buf_append(&marks->mentions, pointer, sizeof(*pointer));
}

/* An atom_pointer_fn for raw atoms. */
static int found_in_raw(void *arg, enum atom_pointer_kind, const struct engine_pointer *pointer)
{
	const int r = add_mention(arg, pointer);

	return r < 0 ? r : 0;
}

/* An atom_pointer_fn for JSON and MessagePack. -ERANGE a pointer into a segment has an invalid offset. */
static int found_in_value(void *arg, enum atom_pointer_kind kind,
			  const struct engine_pointer *pointer)
{
	struct marks *marks = arg;
	const bool is_valid = pointer->offset != ATOM_POINTERS_BAD_OFFSET;

	if (kind == ATOM_POINTER_BARE && is_valid)
		return add_pointer(marks, pointer);
	if (kind <= ATOM_POINTER_ANNOTATED && has_segment(marks->run->engine, &pointer->segment))
		return is_valid ? add_pointer(marks, pointer) : -ERANGE;
	const int r = add_mention(marks, pointer);
	marks->run->result.unresolved_pointers += r > 0 && kind != ATOM_POINTER_MENTION &&
						  !marks->tolerant;
	return r < 0 ? r : 0;
}

/* The bytes of SEGMENT from START on. */
struct source {
	struct engine *engine;
	struct engine_segment *segment;
	uint64_t start;
	struct reterr *err;
	int error; /* of the last read */
};

/* A format_source_fn. -ENOENT the segment is too short. */
static int read_exactly(void *arg, void *data, size_t size, uint64_t offset)
{
	struct source *source = arg;
	size_t n = 0;

	const int r = engine_read(source->engine, source->segment, data, size,
				  source->start + offset, 0, &n, source->err);
	source->error = r == 0 && n < size ? -ENOENT : r;
	return source->error;
}

/* Returns the format of a raw PAYLOAD that may hold pointers, or raw, or -errno. */
static int detect_format(struct source *payload, uint64_t size)
{
	uint8_t first = 0;

	int r = read_exactly(payload, &first, 1, 0);
	const uint8_t format = atom_pointers_guess_format(first);
	if (r < 0 || format == ENGINE_FORMAT_RAW)
		return r < 0 ? r : ENGINE_FORMAT_RAW;
	r = format_check(format, size, read_exactly, payload, &(struct reterr){});
	if (payload->error < 0 || r == -ENOMEM)
		return r;
	return r == 0 ? format : ENGINE_FORMAT_RAW;
}

/* Marks what a raw PAYLOAD might point to, if it is text. */
static int guess(struct marks *marks, struct source *payload, uint64_t size)
{
	CLEANUP(buf_done) struct buf window = {.max = GUESS_WINDOW_SIZE + 1};
	size_t wanted = GUESS_FIRST_SIZE;

	/* The windows overlap, so that a UUID and its offset lie in one of them together. */
	for (uint64_t at = 0;;
	     at += wanted - ATOM_POINTERS_GUESS_SPAN, wanted = GUESS_WINDOW_SIZE) {
		const bool is_last = size - at <= wanted;
		buf_clear(&window);
		int r = buf_append_zeros(&window, is_last ? (size_t)(size - at) : wanted);
		if (r == 0)
			r = read_exactly(payload, window.data, window.size, at);
		if (r < 0 || (at == 0 && !atom_pointers_is_text(buf_slice(&window))))
			return r;
		r = atom_pointers_guess(&window, found_in_raw, marks);
		if (r < 0 || is_last)
			return r;
	}
}

/* Marks the atoms that a payload points to. */
static int search(struct marks *marks, struct source *payload, uint64_t size, uint8_t stored)
{
	CLEANUP(buf_done) struct buf data = {.max = ATOM_POINTERS_PAYLOAD_MAX};
	const bool is_raw = stored == ENGINE_FORMAT_RAW;

	const int format = is_raw ? detect_format(payload, size) : stored;
	if (format < 0 || format == ENGINE_FORMAT_RAW)
		return format < 0 ? format : guess(marks, payload, size);
	if (size > data.max)
		return reterr_set(payload->err, -EFBIG, "it is too large to search for pointers");
	int r = buf_append_zeros(&data, (size_t)size);
	if (r == 0)
		r = read_exactly(payload, data.data, data.size, 0);
	if (r == 0)
		r = atom_pointers((uint8_t)format, buf_slice(&data),
				  is_raw ? found_in_raw : found_in_value, marks, payload->err);
	return r == -ERANGE ? reterr_set(payload->err, -EBADMSG, "a pointer has an invalid offset")
			    : r;
}

/* Marks the atoms that the atom KEY points to. -ENOENT the atom marks.at does not exist. */
static int scan(struct marks *marks, const struct mark_key *key, struct reterr *err)
{
	struct collection *run = marks->run;
	struct engine_segment *segment = engine_segment_find(run->engine, &key->segment->uuid);
	const uint64_t offset = key->offset;
	struct source source = {
		.engine = run->engine, .segment = segment, .start = offset, .err = err};
	uint8_t header[ENGINE_FRAME_HEADER_SIZE];

	if (!segment)
		return reterr_set(err, -EAGAIN, "a reachable segment was removed meanwhile");
	marks->at = (struct engine_pointer){*engine_segment_uuid(segment), offset};
	int r = read_exactly(&source, header, sizeof(header), 0);
	if (r < 0)
		return r;
	const uint64_t size = load_le64(header);
	const uint8_t format = header[sizeof(header) - 1];
	if (size > ENGINE_FRAME_PAYLOAD_MAX || format > ENGINE_FORMAT_MSGPACK)
		return reterr_set(err, -EBADMSG, "no atom of a known format begins there");
	r = engine_extents_add(&key->segment->live, offset, offset + sizeof(header) + size);
	if (r < 0)
		return r;
	run->result.reachable_atoms++;
	run->result.reachable_bytes += sizeof(header) + size;
	if (atomic_load(&run->phase) == COLLECT_MARKING)
		atomic_store(&run->done, run->result.reachable_bytes);
	source.start += sizeof(header);
	return size == 0 ? 0 : search(marks, &source, size, format);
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
		r = scan(marks, &mark->key, err);
		if (r == -ENOENT && marks->tolerant)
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
	struct reterr cause = {};

	marks->run->result.roots++;
	marks->at = root->pointer;
	marks->tolerant = false;
	int r = add_pointer(marks, &root->pointer);
	if (r == 0)
		r = scan_unread(marks, &cause);
	if (r == 0 || r == -ECANCELED)
		return r;
	if (r == -E2BIG)
		return too_many(err);
	if (r == -ENOTSUP && cause.code == r)
		return reterr_set(err, r, "%s: upgrade protofs", cause.text);
	if (r == -ENOENT)
		r = reterr_set(&cause, -EBADMSG, "it does not exist");
	return reterr_set(err, r,
			  "root %" PRIu64 " reaches the atom %s, whose pointers are unknown: %s. "
			  "If that root is obsolete, drop it with `protofs prune`",
			  root->seq, text_pointer(&marks->at, text),
			  cause.code ? cause.text : strerror(-r));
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

static int trace_mentions(struct marks *marks, struct reterr *err)
{
	char text[TEXT_POINTER_LENGTH];
	struct engine_pointer pointer;
	struct reterr cause = {};
	int r = 0;

	marks->tolerant = true;
	for (size_t at = 0; r == 0 && at < marks->mentions.size; at += sizeof(pointer)) {
		(void)buf_read(&marks->mentions, &pointer, sizeof(pointer), at);
		r = add_pointer(marks, &pointer);
	}
	buf_clear(&marks->mentions);
	if (r == 0)
		r = scan_unread(marks, &cause);
	if (r == 0 || r == -ECANCELED)
		return r;
	if (r == -E2BIG)
		return too_many(err);
	return reterr_set(
		err, r,
		"through a raw atom or a string, a root reaches the atom %s, whose pointers are unknown: %s. "
		"If that root is obsolete, drop it with `protofs prune`",
		text_pointer(&marks->at, text), cause.code ? cause.text : strerror(-r));
}

int marks_update_roots(struct marks *marks, struct reterr *err)
{
	struct engine *e = marks->run->engine;
	struct mark_key key;
	struct engine_root dangling;
	uint64_t first, last;

	/* In this order, a dangling root that is being published is seen at least once. */
	int r = engine_root_dangling(e, &dangling);
	if (r == 0)
		r = key_of(marks, &dangling.pointer, &key);
	if (r == 0)
		key.segment->awaited = true;
	r = r == -ENOENT ? 0 : r;
	engine_root_range(e, &first, &last);
	while (r == 0 && marks->next_root <= last)
		r = trace_number(marks, marks->next_root++, err);
	return r < 0 ? r : trace_mentions(marks, err);
}

/* ---- Names ----------------------------------------------------------------------------------- */

/* -ENOENT ATOM does not exist. */
static int scan_named(struct marks *marks, const struct engine_pointer *atom, struct reterr *err)
{
	struct mark_key key;

	marks->tolerant = true;
	int r = key_of(marks, atom, &key);
	if (r == 0 && !contains(marks, &key))
		r = scan(marks, &key, err);
	return r < 0 ? r : scan_unread(marks, err);
}

struct name_trace {
	struct marks *marks;
	struct reterr *err;
};

/* NAME is nullptr if ATOM was named during the run, or is in the feed. */
static int trace_name(void *arg, const struct scanned_name *name, const struct engine_pointer *atom)
{
	const struct name_trace *trace = arg;
	struct collection *run = trace->marks->run;
	char pointer[TEXT_POINTER_LENGTH], text[NESTED_PATH_SIZE];
	struct reterr cause = {};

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
		".protofs/atoms/in/%.150s reaches the atom %s, whose pointers are unknown: %s. "
		"If that name is obsolete, remove it",
		name ? name_scan_text(run->tree, name, text) : "",
		text_pointer(&trace->marks->at, pointer), cause.code ? cause.text : strerror(-r));
}

/* An earlier version ignores snapshots and may have collected their atoms, so those may be missing. */
static int trace_held(void *arg, const struct tree_held *held)
{
	const struct name_trace *trace = arg;
	char pointer[TEXT_POINTER_LENGTH];
	struct reterr cause = {};
	struct engine_root root;

	int r = held->name ? name_scan_target(held->state, held->inode, &root.pointer)
			   : tree_snapshot_root(held->state, &root);
	if (r < 0)
		return r == -EINVAL || r == -ENOENT ? 0 : r;
	r = is_cancelled(trace->marks->run) ? -ECANCELED
					    : scan_named(trace->marks, &root.pointer, &cause);
	if (r == 0 || r == -ENOENT)
		return 0;
	if (r == -ECANCELED)
		return r;
	if (r == -E2BIG)
		return too_many(trace->err);
	return reterr_set(trace->err, r,
			  "snapshot '%.150s' reaches the atom %s, whose pointers are unknown: %s. "
			  "If that snapshot is obsolete, delete it",
			  held->snapshot->name, text_pointer(&trace->marks->at, pointer),
			  cause.code ? cause.text : strerror(-r));
}

constexpr int VERSIONS_MAX = 256;

/* The feed is read in batches, since a trace may wait for the bucket. */
struct versions {
	uint64_t after; /* the number of the last change that was read */
	size_t count;
	struct engine_pointer atoms[VERSIONS_MAX];
};

static int note_version(void *arg, const struct tree_change *change)
{
	struct versions *versions = arg;
	char text[TEXT_POINTER_LENGTH];

	versions->after = change->cursor.number;
	if (change->target.size == 0 || change->target.size >= sizeof(text))
		return 0;
	memcpy(text, change->target.data, change->target.size);
	text[change->target.size] = '\0';
	versions->count += text_parse_pointer(text, &versions->atoms[versions->count]) == 0;
	return versions->count == VERSIONS_MAX;
}

/* The atoms of later changes pass the write barrier. */
static int trace_feed(struct name_trace *trace)
{
	struct tree *tree = trace->marks->run->tree;
	struct versions versions = {};
	struct tree_cursor last;

	int r = tree_feed_cursor(tree, &last);
	if (r < 0)
		return r == -ENODATA ? 0 : r;
	do {
		versions.count = 0;
		r = tree_feed_scan(tree, FEED_RECORDS, versions.after, last.number, note_version,
				   &versions);
		for (size_t i = 0; r == 0 && i < versions.count; i++)
			r = trace_name(trace, nullptr, &versions.atoms[i]);
	} while (r == 0 && versions.count == VERSIONS_MAX);
	return r;
}

/* A name that the first scan has missed is a victim by now. */
static int trace_victims(struct name_trace *trace)
{
	struct tree *tree = trace->marks->run->tree;
	uint64_t inodes[VERSIONS_MAX];
	struct engine_pointer atom;
	size_t count = VERSIONS_MAX;
	int r = 0;

	for (uint64_t after = 0; r == 0 && count == VERSIONS_MAX;) {
		r = tree_victims_list_records(tree, after, VERSIONS_MAX, inodes, &count);
		for (size_t i = 0; r == 0 && i < count; after = inodes[i++]) {
			r = name_scan_target(tree, inodes[i], &atom);
			r = r == -EINVAL ? 0 : r < 0 ? r : trace_name(trace, nullptr, &atom);
		}
	}
	return r;
}

static uint64_t live_bytes(const struct marks *marks)
{
	uint64_t size = 0;

	for (struct hash_link *link = nullptr; (link = hash_table_next(&marks->segments, link));)
		size += engine_extents_merge(&HASH_ENTRY(link, struct marked_segment, link)->live);
	return size;
}

int marks_scan_names(struct marks *marks, struct reterr *err)
{
	struct collection *run = marks->run;
	struct reterr why = {};
	struct name_trace trace = {marks, &why};

	/* A damaged tree shows an older state, which lacks the newest names. */
	int r = tree_is_damaged(run->tree) ? -EIO : name_scan(run->tree, trace_name, &trace);
	const uint64_t present = live_bytes(marks);
	/* Snapshots come second, because one may take over a name that the first scan then misses. */
	if (r == 0)
		r = tree_snapshots_held(run->tree, trace_held, &trace);
	if (r == 0 && !run->options.all) /* which deletes the victims */
		r = trace_victims(&trace);
	run->result.snapshot_bytes = live_bytes(marks) - present;
	if (r == 0 &&
	    !run->options.all) /* which deletes the feed's changes, unless the run is dry */
		r = trace_feed(&trace);
	run->result.feed_bytes = live_bytes(marks) - present - run->result.snapshot_bytes;
	if (r == 0 || r == -ECANCELED)
		return r;
	if (why.code)
		return reterr_set(err, r, "%s", why.text);
	return reterr_set(err, r,
			  "cannot read the names in .protofs/atoms/in: %s; see `protofs status`",
			  strerror(-r));
}

int marks_update_names(struct marks *marks, struct reterr *err)
{
	struct engine_pointer atom;
	int r;

	while ((r = naming_take(marks->run->naming, &atom)) > 0) {
		r = trace_name(&(struct name_trace){marks, err}, nullptr, &atom);
		if (r < 0)
			return r;
	}
	return r < 0 ? reterr_set(err, -EAGAIN, "too many atoms were named meanwhile; run it again")
		     : 0;
}

/* ---- The set --------------------------------------------------------------------------------- */

void marks_done(struct marks *marks)
{
	struct hash_link *link = hash_table_next(&marks->table, nullptr);

	while (link) {
		struct mark *mark = HASH_ENTRY(link, struct mark, link);
		link = hash_table_next(&marks->table, link);
		free(mark);
	}
	hash_table_done(&marks->table);
	for (link = hash_table_next(&marks->segments, nullptr); link;) {
		struct marked_segment *segment = HASH_ENTRY(link, struct marked_segment, link);
		link = hash_table_next(&marks->segments, link);
		engine_extents_done(&segment->live);
		free(segment);
	}
	hash_table_done(&marks->segments);
	buf_done(&marks->mentions);
}
