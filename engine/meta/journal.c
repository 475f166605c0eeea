/*
 * The upload journal at run time. journal_format.c has the format, and log_file.h the write
 * protocol. Records are not kept in memory: if the file is BROKEN, the next append copies the
 * acknowledged ones to a new file.
 */
#include "engine/meta/journal.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "engine/meta/journal_format.h"
#include "engine/meta/log_file.h"
#include "engine/meta/lost_found.h"

constexpr int WINDOW_SIZE = 64 << 10;

struct journal {
	struct uuid store;
	struct log_file log; /* has no file until loaded, or if none exists */
	bool looked;
	struct journal_scan at; /* the result of the last scan, advanced by appends */
	bool appended;          /* since it was opened: a clean stop leaves a mark */
};

int journal_exists(struct disk *disk)
{
	return log_file_exists(disk, JOURNAL_PATH);
}

int journal_new(struct disk *disk, const struct uuid *store, bool read_only, struct journal **ret)
{
	struct journal *j = calloc(1, sizeof(*j));
	if (!j)
		return -ENOMEM;
	j->store = *store;
	j->log = (struct log_file){.disk = disk, .path = JOURNAL_PATH, .read_only = read_only};
	*ret = j;
	return 0;
}

void journal_free(struct journal *j)
{
	if (!j)
		return;
	disk_close(j->log.file);
	free(j);
}

uint64_t journal_size(struct journal *j)
{
	return j->log.allocated;
}

/* ---- Reading -------------------------------------------------------------------------------- */

/* Iterates over acknowledged records only; a failed append may have left more. */
struct known {
	engine_journal_fn *fn; /* may be nullptr */
	void *arg;
	uint64_t left;
	bool done;
};

static int visit_known(void *arg, const void *record, size_t size)
{
	struct known *known = arg;

	known->done = known->left == 0;
	if (known->done)
		return -ECANCELED;
	known->left--;
	return known->fn ? known->fn(known->arg, record, size) : 0;
}

/* Calls FN for each acknowledged record. -EBADMSG if some are lost. */
static int each_known(struct journal *j, engine_journal_fn *fn, void *arg, struct reterr *err)
{
	struct known known = {.fn = fn, .arg = arg, .left = j->at.records};
	struct journal_scan scan;

	int r = journal_scan(j->log.file, &j->store, visit_known, &known, err, &scan);
	if (known.done)
		return 0;
	return r == 0 && known.left ? -EBADMSG : r;
}

int journal_load(struct journal *j, engine_journal_fn *fn, void *arg, struct reterr *err)
{
	struct reterr why = {};
	int r = j->log.file ? 0 : log_file_open(&j->log);
	if (r == -ENOENT) {
		j->looked = true;
		return 0;
	}
	if (r < 0)
		return log_file_error(&j->log, err, r, "open");

	if (j->looked && !j->at.damaged) {
		r = each_known(j, fn, arg, &why);
	} else {
		struct journal_scan scan;
		r = journal_scan(j->log.file, &j->store, fn, arg, &why, &scan);
		if (r == 0) {
			j->at = scan;
			j->log.end = scan.end;
			j->log.allocated = scan.size;
			j->looked = true;
			r = scan.damaged ? -EBADMSG : 0;
		}
	}
	if (r < 0)
		return reterr_set(err, r, "%s", why.code ? why.text : "the journal cannot be read");
	return 0;
}

/* Scans the file before the first append. */
static int inspect(struct journal *j, struct reterr *err)
{
	int r = log_file_check_writable(&j->log, err);
	if (r == 0 && !j->looked)
		r = journal_load(j, nullptr, nullptr, err);
	if (r == 0 && j->at.damaged)
		r = reterr_set(err, -EBADMSG,
			       "%s is damaged at byte %" PRIu64
			       "; `protofs fsck --repair` keeps the earlier records",
			       JOURNAL_PATH, j->at.end);
	return r;
}

/* ---- Writing -------------------------------------------------------------------------------- */

/* Appends a record to LOG, and counts it in AT. */
static int put(struct log_file *log, struct journal_scan *at, enum journal_kind kind,
	       const void *payload, size_t size)
{
	struct journal_record record = {.kind = kind,
					.size = (uint32_t)size,
					.sequence = at->sequence,
					.hash = hash_of(payload, size)};
	size_t span = (size_t)journal_record_span(size);
	uint8_t *bytes = calloc(1, span);
	if (!bytes)
		return -ENOMEM;
	journal_encode_record(&record, at->header.seed, bytes);
	if (size)
		memcpy(bytes + JOURNAL_RECORD_HEADER_SIZE, payload, size);
	int r = log_file_append(log, bytes, span);
	free(bytes);
	if (r < 0)
		return r;
	at->last_is_mark = kind == JOURNAL_MARK;
	at->records += kind == JOURNAL_RECORD;
	at->sequence++;
	return 0;
}

/* ---- A whole new file ----------------------------------------------------------------------- */

struct draft {
	struct log_file log;
	struct journal_scan at;
};

static void draft_done(struct draft *draft)
{
	log_file_discard(&draft->log);
}

/* Starts a replacement file, preallocated to SIZE. Its header is written last. */
static int draft_begin(struct journal *j, uint64_t size, struct draft *ret)
{
	struct uuid seed;

	if (size > JOURNAL_SIZE_MAX)
		return -EFBIG;
	int r = uuid_random(&seed);
	if (r == 0)
		r = log_file_draft(&j->log, &ret->log);
	if (r < 0)
		return r;
	ret->at.header = (struct journal_header){.store = j->store, .seed = load_le64(seed.bytes)};
	ret->log.end = JOURNAL_HEADER_SIZE;
	return log_file_reserve(&ret->log, size - JOURNAL_HEADER_SIZE);
}

/* An engine_journal_fn. */
static int draft_add(void *arg, const void *payload, size_t size)
{
	struct draft *draft = arg;
	return put(&draft->log, &draft->at, JOURNAL_RECORD, payload, size);
}

/* DRAFT becomes the journal, durably. */
static int draft_end(struct journal *j, struct draft *draft)
{
	uint8_t bytes[JOURNAL_HEADER_SIZE];

	draft->at.header.base_size = draft->log.end;
	journal_encode_header(&draft->at.header, bytes);
	int r = disk_write(draft->log.file, bytes, sizeof(bytes), 0);
	if (r == 0)
		r = log_file_replace(&j->log, &draft->log);
	if (r < 0)
		return r;
	j->at = draft->at;
	j->looked = true;
	return 0;
}

/* Writes the acknowledged records plus RECORD to a new file. */
static int rewrite_with(struct journal *j, const void *record, size_t size)
{
	CLEANUP(draft_done) struct draft draft = {};
	uint64_t kept = j->at.records ? j->log.end : JOURNAL_HEADER_SIZE;

	int r = draft_begin(j, kept + journal_record_span(size), &draft);
	if (r == 0 && j->log.file)
		r = each_known(j, draft_add, &draft, nullptr);
	if (r == 0)
		r = draft_add(&draft, record, size);
	return r < 0 ? r : draft_end(j, &draft);
}

int journal_replace(struct journal *j, const void *const *records, const size_t *sizes,
		    size_t count, struct reterr *err)
{
	CLEANUP(draft_done) struct draft draft = {};
	uint64_t total = JOURNAL_HEADER_SIZE;

	int r = log_file_check_writable(&j->log, err);
	if (r < 0)
		return r;
	for (size_t i = 0; i < count; i++) {
		if (sizes[i] > ENGINE_JOURNAL_RECORD_MAX || total > JOURNAL_SIZE_MAX)
			return log_file_error(&j->log, err, -EFBIG, "write");
		total += journal_record_span(sizes[i]);
	}
	/* Scan the old file first: if the replacement fails, the next append extends it. */
	struct reterr ignored;
	if (!j->looked)
		(void)journal_load(j, nullptr, nullptr, &ignored);
	r = draft_begin(j, total, &draft);
	for (size_t i = 0; i < count && r == 0; i++)
		r = draft_add(&draft, records[i], sizes[i]);
	if (r == 0)
		r = draft_end(j, &draft);
	return r < 0 ? log_file_error(&j->log, err, r, "write") : 0;
}

/* ---- Appending ------------------------------------------------------------------------------ */

/* -ENOSPC: nothing was written. */
static int ensure_space(struct log_file *log, uint64_t size)
{
	if (log_file_has_space(log, size))
		return 0;
	if (log->end + size > JOURNAL_SIZE_MAX)
		return -EFBIG;
	int r = log_file_reserve(log, size + WINDOW_SIZE);
	if (r == -ENOSPC)
		r = log_file_reserve(log, size);
	if (r < 0)
		return r;
	r = disk_flush(log->file); /* so that no crash ends the file within a record */
	if (r < 0)
		log->state = LOG_FILE_BROKEN;
	return r;
}

static int append_behind(struct journal *j, enum journal_kind kind, const void *record, size_t size)
{
	int r = ensure_space(&j->log, journal_record_span(size));
	if (r == 0)
		r = put(&j->log, &j->at, kind, record, size);
	return r;
}

int journal_append(struct journal *j, const void *record, size_t size, struct reterr *err)
{
	if (size > ENGINE_JOURNAL_RECORD_MAX)
		return reterr_set(err, -EFBIG, "a journal record cannot exceed %zu bytes",
				  ENGINE_JOURNAL_RECORD_MAX);
	int r = inspect(j, err);
	if (r < 0)
		return r;
	/* A file that cannot be settled is BROKEN, and is replaced. */
	if (j->log.file && j->log.state == LOG_FILE_FOUND)
		(void)log_file_settle(&j->log, j->at.torn,
				      j->at.last_at ? j->at.last_at : j->at.end);
	r = j->log.state == LOG_FILE_READY ? append_behind(j, JOURNAL_RECORD, record, size)
					   : rewrite_with(j, record, size);
	if (r < 0)
		return log_file_error(&j->log, err, r, "write");
	j->appended = true;
	return 0;
}

int journal_mark(struct journal *j, struct reterr *err)
{
	if (!j->appended || j->log.state != LOG_FILE_READY || j->at.last_is_mark)
		return 0;
	int r = append_behind(j, JOURNAL_MARK, nullptr, 0);
	return r < 0 ? log_file_error(&j->log, err, r, "write") : 0;
}

/* ---- Repair --------------------------------------------------------------------------------- */

static int keep_before_damage(struct journal *j)
{
	CLEANUP(draft_done) struct draft draft = {};
	char path[DISK_PATH_MAX];
	struct journal_scan scan;

	int r = lost_found_path(j->log.disk, JOURNAL_PATH, path);
	if (r == 0)
		r = lost_found_copy(j->log.disk, j->log.file, 0, UINT64_MAX, path);
	if (r == 0)
		r = draft_begin(j, j->at.end + journal_record_span(0), &draft);
	/* Without a valid header, no record can be verified. */
	if (r == 0 && j->at.header.base_size)
		r = journal_scan(j->log.file, &j->store, draft_add, &draft, nullptr, &scan);
	/* An empty record shows the uploader that later records were lost. */
	if (r == 0)
		r = draft_add(&draft, nullptr, 0);
	return r < 0 ? r : draft_end(j, &draft);
}

int journal_repair(struct disk *disk, const struct uuid *store, struct reterr *err)
{
	struct journal *j;
	int r = journal_new(disk, store, false, &j);

	if (r < 0)
		return r;
	r = journal_load(j, nullptr, nullptr, err);
	if (r == -EBADMSG || (r == 0 && j->at.torn)) {
		r = keep_before_damage(j);
		if (r < 0)
			(void)log_file_error(&j->log, err, r, "repair");
	}
	journal_free(j);
	return r;
}
