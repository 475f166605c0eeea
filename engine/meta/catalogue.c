/*
 * The segment catalogue at run time: a table of live records, updated by group commit.
 *
 * Callers of catalogue_put queue up. The group leader appends a batch with one write and one flush,
 * applies it to the table, and wakes the others.
 *
 * catalogue_format.c has the format, and log_file.h the write protocol. Further invariants:
 *  6. The table reflects acknowledged records only. A BROKEN file is rebuilt from it.
 *  7. On a full disk, RESERVE_RECORDS slots are kept for records other than OPEN.
 *  8. A READY mirror has the same records in the same slots.
 *
 * `lock` guards the queue and the table. The flag `leading` guards the group leader's state during
 * I/O, which runs without the lock.
 */
#include "engine/meta/catalogue.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/invariant.h"
#include "base/le.h"
#include "base/lock.h"
#include "engine/engine.h"
#include "engine/meta/catalogue_format.h"
#include "engine/meta/catalogue_mirror.h"
#include "engine/meta/catalogue_table.h"
#include "engine/meta/log_file.h"

constexpr int GROUP_MAX = CATALOGUE_GROUP_MAX;
constexpr int RESERVE_RECORDS = 64;
constexpr int WINDOW_RECORDS = 128; /* reserved at once: 16 KiB */
constexpr int COMPACT_FACTOR = 4;
constexpr int COMPACT_SIZE_MIN = 64 << 10;

/* A queued record, on its caller's stack. */
struct put {
	struct catalogue_record record;
	struct put *next;
	size_t bound; /* so many of the next records must be in the same group */
	int result;
	bool done;
};

struct catalogue {
	struct uuid store;
	bool was_torn, was_restored;

	struct mutex lock;
	pthread_cond_t finished; /* a leader has finished */
	struct put *first, **last;
	struct catalogue_table table;
	bool leading;

	/* The leader's. */
	struct log_file log;    /* read-only also if it is damaged */
	struct log_file mirror; /* FOUND: none is kept */
	uint64_t base_count;    /* records that the header counts */
	bool last_is_mark;
	uint8_t buffer[GROUP_MAX * CATALOGUE_RECORD_SIZE];
};

/* ---- A whole new file ---- */

static int encode_table(const struct uuid *store, const struct catalogue_table *table,
			bool mirrored, struct buf *buf)
{
	struct uuid random = {};

	if (table->count > CATALOGUE_SLOT_MAX)
		return -EFBIG;
	buf->max = catalogue_slot_offset(table->count);
	int r = buf_append_zeros(buf, buf->max);
	if (r == 0 && mirrored)
		r = uuid_random(&random);
	if (r < 0)
		return r;

	struct catalogue_header header = {.store = *store,
					  .base_count = (uint32_t)table->count,
					  .generation = load_le64(random.bytes)};
	catalogue_encode_header(&header, buf->data);
	for (size_t i = 0; i < table->count; i++) {
		struct catalogue_entry entry = {.record = table->records[i], .slot = (uint32_t)i};
		catalogue_encode(&entry, store, buf->data + catalogue_slot_offset(i));
	}
	return 0;
}

/* Writes CONTENTS to a new file for LOG. */
static int draft_table(const struct log_file *log, const struct buf *contents, struct log_file *ret)
{
	int r = log_file_draft(log, ret);
	if (r < 0)
		return r;
	r = log_file_reserve(ret, contents->size + (size_t)WINDOW_RECORDS * CATALOGUE_RECORD_SIZE);
	/* Failing to preallocate is not an error. */
	return r < 0 && r != -ENOSPC ? r : log_file_append(ret, contents->data, contents->size);
}

/* Writes TABLE as the catalogue, which must not be open. */
static int write_table(struct disk *disk, const struct uuid *store,
		       const struct catalogue_table *table, bool mirrored)
{
	struct log_file log = {.disk = disk, .path = CATALOGUE_PATH};
	struct log_file mirror = catalogue_mirror_of(disk, false);
	CLEANUP(log_file_discard) struct log_file draft = {};
	CLEANUP(buf_done) struct buf contents = {};

	int r = encode_table(store, table, mirrored, &contents);
	if (r == 0)
		r = draft_table(&log, &contents, &draft);
	if (r == 0)
		r = log_file_replace(&log, &draft);
	if (r == 0 && mirrored)
		catalogue_mirror_replace(&mirror, buf_slice(&contents));
	disk_close(log.file);
	disk_close(mirror.file);
	return r;
}

int catalogue_create(struct disk *disk, const struct uuid *store)
{
	int r = log_file_exists(disk, CATALOGUE_PATH);
	if (r != 0)
		return r < 0 ? r : -EEXIST;
	return write_table(disk, store, &(struct catalogue_table){}, false);
}

int catalogue_rebuild(struct disk *disk, const struct uuid *store,
		      const struct catalogue_record *records, size_t count, struct reterr *err)
{
	CLEANUP(catalogue_table_done) struct catalogue_table table = {};
	int r = catalogue_table_reserve(&table, count);
	if (r < 0)
		return reterr_set(err, r, "out of memory for %zu records", count);
	for (size_t i = 0; i < count; i++) {
		r = catalogue_check(&records[i], err);
		if (r < 0)
			return r;
		if (catalogue_table_find(&table, records[i].number))
			return reterr_set(err, -EINVAL, "duplicate segment number %" PRIu32,
					  records[i].number);
		catalogue_table_apply(&table, &records[i]);
	}

	const struct catalogue_record *twice;
	r = catalogue_table_check_uuids(&table, &twice);
	if (r == -EEXIST)
		return reterr_set(err, -EINVAL, "segment number %" PRIu32 " has a duplicate UUID",
				  twice->number);
	if (r == 0)
		r = write_table(disk, store, &table, true);
	if (r < 0)
		return reterr_set(err, r, "cannot rewrite %s: %s", CATALOGUE_PATH, strerror(-r));
	return 0;
}

/* ---- The leader ---- */

static uint64_t slots_used(const struct catalogue *c)
{
	return (c->log.end - CATALOGUE_HEADER_SIZE) / CATALOGUE_RECORD_SIZE;
}

/* -ENOSPC if COUNT slots are unavailable, or an OPEN record would use the reserve. */
static int ensure_space(struct log_file *log, size_t count, bool open)
{
	if (log_file_has_space(log, (count + RESERVE_RECORDS) * CATALOGUE_RECORD_SIZE))
		return 0;
	int r = log_file_reserve(log, (count + WINDOW_RECORDS) * CATALOGUE_RECORD_SIZE);
	return r == -ENOSPC && !open && log_file_has_space(log, count * CATALOGUE_RECORD_SIZE) ? 0
											       : r;
}

/* Appends with one write and one flush. */
static int append_group(struct catalogue *c, const struct put *group, size_t count)
{
	const uint64_t first = slots_used(c);

	if (first + count > CATALOGUE_SLOT_MAX)
		return -EFBIG;
	int r = ensure_space(&c->log, count, group->record.state == CATALOGUE_OPEN);
	if (r < 0)
		return r;

	struct catalogue_entry entry = {.group = (uint32_t)first};
	for (size_t i = 0; i < count; i++, group = group->next) {
		entry.record = group->record;
		entry.slot = (uint32_t)(first + i);
		catalogue_encode(&entry, &c->store, c->buffer + i * CATALOGUE_RECORD_SIZE);
	}
	r = log_file_append(&c->log, c->buffer, count * CATALOGUE_RECORD_SIZE);
	if (r < 0)
		return r;
	catalogue_mirror_append(&c->mirror, (struct slice){.data = c->buffer,
							   .size = count * CATALOGUE_RECORD_SIZE});
	if (entry.record.state == CATALOGUE_MARK)
		catalogue_mirror_flush(&c->mirror);
	return 0;
}

/* Writes the table plus GROUP to a new file, without changing the table. */
static int rewrite_with(struct catalogue *c, const struct put *group, size_t count)
{
	CLEANUP(catalogue_table_done) struct catalogue_table next = {};
	int r = catalogue_table_reserve(&next, c->table.count + count);
	if (r < 0)
		return r;
	if (c->table.count)
		memcpy(next.records, c->table.records, c->table.count * sizeof(*next.records));
	next.count = c->table.count;
	for (size_t i = 0; i < count; i++, group = group->next)
		catalogue_table_apply(&next, &group->record);

	CLEANUP(log_file_discard) struct log_file draft = {};
	CLEANUP(buf_done) struct buf contents = {};
	const bool mirrored = c->mirror.state != LOG_FILE_FOUND;
	r = encode_table(&c->store, &next, mirrored, &contents);
	if (r == 0)
		r = draft_table(&c->log, &contents, &draft);
	if (r < 0)
		return r;
	r = log_file_replace(&c->log, &draft);
	if (r == 0)
		c->base_count = next.count;
	if (r == 0 && mirrored)
		catalogue_mirror_replace(&c->mirror, buf_slice(&contents));
	return r < 0 && r != -ENOSPC ? -EIO : r;
}

/*
 * Appends GROUP or, after a failure, rewrites the file, which also discards any remains of failed
 * records.
 */
static int write_group(struct catalogue *c, const struct put *group, size_t count)
{
	if (count > GROUP_MAX)
		return rewrite_with(c, group, count);
	int appended = c->log.state == LOG_FILE_READY ? append_group(c, group, count) : 0;
	if (c->log.state == LOG_FILE_READY)
		return appended;
	int r = rewrite_with(c, group, count);
	if (r == -ENOSPC && appended == -ENOSPC)
		return r;
	return r < 0 && appended < 0 ? -EIO : r;
}

/* Called and left with the lock held. At most GROUP_MAX or one caller's, all OPEN or none (invariant 7). */
static size_t take_group(struct catalogue *c, struct put **ret)
{
	bool open = c->first->record.state == CATALOGUE_OPEN;
	size_t count = 0;
	struct put **end = &c->first;

	mutex_assert_held(&c->lock);
	*ret = c->first;
	while (*end && (count <= c->first->bound || count + (*end)->bound < GROUP_MAX) &&
	       ((*end)->record.state == CATALOGUE_OPEN) == open) {
		end = &(*end)->next;
		count++;
	}
	c->first = *end;
	*end = nullptr;
	if (!c->first)
		c->last = &c->first;
	return count;
}

/* Called and left with the lock held. */
static void finish_group(struct catalogue *c, struct put *group, int result)
{
	mutex_assert_held(&c->lock);
	while (group) {
		struct put *next = group->next;
		if (result == 0) {
			catalogue_table_apply(&c->table, &group->record);
			c->last_is_mark = group->record.state == CATALOGUE_MARK;
		}
		group->result = result;
		group->done = true; /* its caller may now free it */
		group = next;
	}
}

/* Best effort: a failure keeps the old file, possibly BROKEN. */
static void compact(struct catalogue *c)
{
	bool large = c->log.end > COMPACT_SIZE_MIN &&
		     c->log.end > COMPACT_FACTOR * catalogue_slot_offset(c->table.count);
	if (large && rewrite_with(c, nullptr, 0) == 0)
		c->last_is_mark = false;
}

/* Commits one group. Called with the lock held; drops it for the I/O. */
static void lead(struct catalogue *c)
{
	struct put *group;
	size_t count = take_group(c, &group);
	int r = catalogue_table_reserve(&c->table, count);

	mutex_assert_held(&c->lock);
	c->leading = true;
	mutex_unlock(&c->lock);
	if (r == 0)
		r = write_group(c, group, count);
	mutex_lock(&c->lock);

	finish_group(c, group, r);
	pthread_cond_broadcast(&c->finished);
	mutex_unlock(&c->lock);
	if (r == 0)
		compact(c);
	mutex_lock(&c->lock);
	c->leading = false;
	pthread_cond_broadcast(&c->finished);
}

/* Commits the COUNT records of MINE in one group. */
static int put(struct catalogue *c, struct put *mine, size_t count, struct reterr *err)
{
	mutex_lock(&c->lock);
	for (size_t i = 0; i < count; i++) {
		const struct catalogue_record *record = &mine[i].record;
		const struct catalogue_record *other =
			catalogue_table_find(&c->table, record->number);
		if (other && !uuid_equal(&other->uuid, &record->uuid)) {
			mutex_unlock(&c->lock);
			return reterr_set(err, -EINVAL,
					  "number %" PRIu32 " belongs to another segment",
					  record->number);
		}
	}
	for (size_t i = 0; i < count; i++) {
		mine[i].bound = count - 1 - i;
		*c->last = &mine[i];
		c->last = &mine[i].next;
	}
	while (!mine->done) {
		if (c->leading)
			cond_wait(&c->finished, &c->lock);
		else
			lead(c);
	}
	mutex_unlock(&c->lock);
	return mine->result < 0 ? log_file_error(&c->log, err, mine->result, "write") : 0;
}

int catalogue_put_all(struct catalogue *c, const struct catalogue_record *records, size_t count,
		      struct reterr *err)
{
	struct put one, *mine = count > 1 ? calloc(count, sizeof(*mine)) : &one;

	invariant(count > 0);
	if (!mine)
		return log_file_error(&c->log, err, -ENOMEM, "write");
	int r = log_file_check_writable(&c->log, err);
	for (size_t i = 0; r == 0 && i < count; i++) {
		invariant(records[i].state == records[0].state);
		mine[i] = (struct put){.record = records[i]};
		r = catalogue_check(&records[i], err);
	}
	if (r == 0)
		r = put(c, mine, count, err);
	if (mine != &one)
		free(mine);
	return r;
}

int catalogue_put(struct catalogue *c, const struct catalogue_record *record, struct reterr *err)
{
	return catalogue_put_all(c, record, 1, err);
}

/* Takes the lock while there is no group leader, so that its state can be read. */
static void lock_idle(struct catalogue *c)
{
	mutex_lock(&c->lock);
	while (c->leading)
		cond_wait(&c->finished, &c->lock);
}

int catalogue_mark(struct catalogue *c, struct reterr *err)
{
	int r = log_file_check_writable(&c->log, err);
	if (r < 0)
		return r;

	lock_idle(c);
	bool needed = c->log.state == LOG_FILE_BROKEN || (!c->last_is_mark && slots_used(c) > 0);
	mutex_unlock(&c->lock);
	struct put mark = {.record.state = CATALOGUE_MARK};
	return needed ? put(c, &mark, 1, err) : 0;
}

void catalogue_counts(struct catalogue *c, uint64_t *ret_records, uint64_t *ret_live)
{
	lock_idle(c);
	*ret_records = slots_used(c);
	*ret_live = c->table.count;
	mutex_unlock(&c->lock);
}

bool catalogue_was_torn(const struct catalogue *c)
{
	return c->was_torn;
}

bool catalogue_was_restored(const struct catalogue *c)
{
	return c->was_restored;
}

int catalogue_heal(struct catalogue *c, struct reterr *err)
{
	int r = log_file_check_writable(&c->log, err);
	if (r < 0 || (c->log.state == LOG_FILE_READY && c->mirror.state == LOG_FILE_READY))
		return r;
	c->mirror.state = LOG_FILE_BROKEN;
	r = rewrite_with(c, nullptr, 0);
	if (r < 0)
		return log_file_error(&c->log, err, r, "rewrite");
	c->last_is_mark = false;
	return 0;
}

void catalogue_checkpoint(struct catalogue *c)
{
	if (!c->log.read_only && slots_used(c) > c->base_count && rewrite_with(c, nullptr, 0) == 0)
		c->last_is_mark = false;
}

/* ---- Open and close ---- */

struct loading {
	struct catalogue *c;
	bool number_twice;
};

static int visit(void *arg, const struct catalogue_record *record)
{
	struct loading *loading = arg;
	struct catalogue_table *table = &loading->c->table;
	int r = catalogue_table_reserve(table, 1);
	if (r < 0)
		return r;
	/* Invariant 5 is broken: the record that freed the number is lost. The later owner wins. */
	const struct catalogue_record *old = catalogue_table_find(table, record->number);
	loading->number_twice |= old && !uuid_equal(&old->uuid, &record->uuid);
	catalogue_table_apply(table, record);
	return 0;
}

static int settle(struct catalogue *c, const struct catalogue_scan *scan)
{
	bool torn = scan->torn;
	uint64_t unsure = scan->settled;

	if (scan->restored) {
		c->log.state = LOG_FILE_BROKEN;
		return 0;
	}
	/* A mark was written after the flush of the file's name, and of all groups before its own. */
	if (scan->last_is_mark && !torn && unsure >= scan->end) {
		c->log.state = LOG_FILE_READY;
		return 0;
	}
	return log_file_settle(&c->log, torn, catalogue_slot_offset(unsure));
}

static int scan_files(struct loading *loading, struct reterr *err, struct catalogue_scan *ret)
{
	struct catalogue *c = loading->c;
	struct catalogue_mirror mirror;

	int r = catalogue_mirror_open(&c->mirror, &c->store, &mirror);
	if (r < 0)
		return r;
	if (mirror.file) {
		r = catalogue_scan(c->log.file, &mirror, &c->store, visit, loading, err, ret);
		if (r != -ESTALE)
			return r;
		c->mirror.state = LOG_FILE_BROKEN;
		catalogue_table_done(&c->table);
		loading->number_twice = false;
	}
	return c->log.file
		       ? catalogue_scan(c->log.file, nullptr, &c->store, visit, loading, err, ret)
		       : -ENOENT;
}

/* Whether recovery would delete files because of a record, which a later one may have superseded. */
static bool orders_deletion(const struct catalogue_table *table)
{
	for (size_t i = 0; i < table->count; i++) {
		const struct catalogue_record *record = &table->records[i];
		if (record->state == CATALOGUE_REMOVED ||
		    (record->class == ENGINE_CLASS_RESTORED && record->state == CATALOGUE_OPEN &&
		     record->epoch <= 1))
			return true;
	}
	return false;
}

/* On -EBADMSG the table holds all records that verify. Other errors fail the open. */
static int load(struct catalogue *c, struct reterr *err)
{
	struct loading loading = {.c = c};
	struct catalogue_scan scan = {};
	int r = scan_files(&loading, err, &scan);
	if (r == -ENOTSUP)
		return r;
	if (r < 0)
		return log_file_error(&c->log, err, r, "read");
	/*
	 * The next record overwrites a mark, so the mark need not be made durable. After a clean
	 * shutdown nothing is written here.
	 */
	if (scan.last_is_mark && !scan.damaged)
		scan.end--;
	c->log.end = catalogue_slot_offset(scan.end);
	c->log.allocated = catalogue_slot_offset(scan.slots);
	c->last_is_mark = scan.last_is_mark && !scan.torn; /* truncated with a torn tail */
	c->base_count = scan.base_count;
	c->was_torn = scan.torn || scan.restored;
	c->was_restored = scan.restored && !scan.damaged;
	if (c->mirror.state == LOG_FILE_READY && c->mirror.end != c->log.end)
		c->mirror.state = LOG_FILE_BROKEN;

	const struct catalogue_record *twice;
	r = catalogue_table_check_uuids(&c->table, &twice);
	if (r == -EEXIST)
		return reterr_set(err, -EBADMSG,
				  "%s assigns number %" PRIu32 " to a segment that already has one",
				  CATALOGUE_PATH, twice->number);
	if (r < 0)
		return r;
	if (scan.damaged)
		return -EBADMSG; /* catalogue_scan said why */
	if (loading.number_twice)
		return reterr_set(err, -EBADMSG, "%s assigns the same number to two segments",
				  CATALOGUE_PATH);
	if (scan.restored && orders_deletion(&c->table))
		return reterr_set(
			err, -EBADMSG,
			"%s is corrupt or missing; `protofs fsck --repair` restores it from its mirror",
			CATALOGUE_PATH);
	r = c->log.read_only ? 0 : settle(c, &scan);
	return r < 0 ? log_file_error(&c->log, err, r, "write") : 0;
}

static int visit_each(const struct catalogue_table *table, catalogue_each_fn *each, void *arg)
{
	int r = 0;
	for (size_t i = 0; i < table->count && r >= 0; i++)
		r = each(arg, &table->records[i]);
	return r < 0 ? r : 0;
}

int catalogue_open(struct disk *disk, const struct uuid *store, bool read_only,
		   catalogue_each_fn *each, void *arg, struct reterr *err, struct catalogue **ret)
{
	*ret = nullptr;
	struct catalogue *c = calloc(1, sizeof(*c));
	if (!c)
		return reterr_set(err, -ENOMEM, "out of memory for the catalogue");
	c->store = *store;
	c->log = (struct log_file){.disk = disk, .path = CATALOGUE_PATH, .read_only = read_only};
	c->mirror = catalogue_mirror_of(disk, read_only);
	c->last = &c->first;
	mutex_init(&c->lock, "engine.catalogue");
	(void)pthread_cond_init(&c->finished, nullptr);

	int r = log_file_open(&c->log);
	if (r < 0 && r != -ENOENT) {
		catalogue_close(c);
		return reterr_set(err, r, "cannot open %s: %s", CATALOGUE_PATH, strerror(-r));
	}
	r = load(c, err);
	if (r == -EBADMSG)
		c->log.read_only = true;
	int visited = r == 0 || r == -EBADMSG ? visit_each(&c->table, each, arg) : 0;
	if (visited < 0 || (r < 0 && r != -EBADMSG)) {
		catalogue_close(c);
		return visited < 0 ? visited : r;
	}
	*ret = c;
	return r;
}

void catalogue_close(struct catalogue *c)
{
	if (!c)
		return;
	invariant(!c->leading && !c->first);
	disk_close(c->log.file);
	disk_close(c->mirror.file);
	catalogue_table_done(&c->table);
	mutex_done(&c->lock);
	(void)pthread_cond_destroy(&c->finished);
	free(c);
}
