/* An in-memory segment_source for uploader tests; see source_model.h. */
#include "tests/lib/model/source_model.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/invariant.h"
#include "tests/lib/fault_alloc.h"

static struct source_model *model_of(struct segment_source *source)
{
	return (struct source_model *)source;
}

static uint64_t mix(uint64_t x)
{
	x ^= x >> 30;
	x *= 0xbf58476d1ce4e5b9;
	x ^= x >> 27;
	x *= 0x94d049bb133111eb;
	return x ^ x >> 31;
}

static uint64_t word_at(const struct source_model_segment *s, uint64_t offset)
{
	return mix((offset >= s->fork_at ? s->fork_salt : s->salt) + offset / 8);
}

static struct source_model_segment *find(const struct source_model *model, const struct uuid *uuid)
{
	struct source_model *m = (struct source_model *)(uintptr_t)model;
	for (unsigned i = 0; i < m->count; i++)
		if (uuid_equal(&m->segments[i].info.uuid, uuid) && !m->segments[i].removed)
			return &m->segments[i];
	return nullptr;
}

const struct source_model_segment *source_model_find(const struct source_model *model,
						     const struct uuid *uuid)
{
	return find(model, uuid);
}

/* FORK_AT is a multiple of 8. */
static void bytes(const struct source_model_segment *s, uint8_t *data, size_t size, uint64_t offset)
{
	for (size_t i = 0; i < size;) {
		uint64_t word = word_at(s, offset + i);
		size_t skip = (offset + i) % 8, count = 8 - skip;
		if (count > size - i)
			count = size - i;
		if (count == sizeof(word)) /* without a call */
			memcpy(data + i, &word, sizeof(word));
		else
			memcpy(data + i, (uint8_t *)&word + skip, count);
		i += count;
	}
	const uint64_t from = s->lost_from > offset ? s->lost_from : offset;
	const uint64_t to = s->lost_to < offset + size ? s->lost_to : offset + size;
	if (from < to)
		memset(data + (from - offset), 0, (size_t)(to - from));
}

void source_model_bytes(const struct source_model *model, uint32_t number, void *data, size_t size,
			uint64_t offset)
{
	bytes(&model->segments[number - 1], data, size, offset);
}

/* ---- The source ----------------------------------------------------------------------------- */

static void model_root(struct segment_source *source, struct source_root *ret)
{
	struct source_model *m = model_of(source);
	pthread_mutex_lock(&m->lock);
	*ret = m->root;
	pthread_mutex_unlock(&m->lock);
}

static int model_root_at(struct segment_source *source, uint64_t seq, struct source_root *ret,
			 struct reterr *err)
{
	struct source_model *m = model_of(source);
	pthread_mutex_lock(&m->lock);
	const bool kept = seq > 0 && seq <= m->barrier_count;
	if (kept)
		*ret = m->barriers[seq - 1]->root;
	pthread_mutex_unlock(&m->lock);
	return kept ? 0 : reterr_set(err, -ENOENT, "there is no such root");
}

static bool model_next(struct segment_source *source, uint32_t after, struct source_segment *ret)
{
	struct source_model *m = model_of(source);
	bool found = false;
	pthread_mutex_lock(&m->lock);
	for (unsigned i = after; i < m->count && !found; i++) {
		found = !m->segments[i].removed && !m->segments[i].hidden;
		*ret = m->segments[i].info;
		ret->length = ret->durable;
	}
	pthread_mutex_unlock(&m->lock);
	return found;
}

static bool model_find(struct segment_source *source, const struct uuid *uuid,
		       struct source_segment *ret)
{
	struct source_model *m = model_of(source);
	pthread_mutex_lock(&m->lock);
	const struct source_model_segment *s = find(m, uuid);
	if (s) {
		*ret = s->info;
		ret->length = ret->durable;
	}
	const bool found = s && !s->hidden;
	pthread_mutex_unlock(&m->lock);
	return found;
}

static bool model_removed(struct segment_source *source, const struct uuid *uuid)
{
	struct source_model *m = model_of(source);
	pthread_mutex_lock(&m->lock);
	const bool removed = !find(m, uuid);
	pthread_mutex_unlock(&m->lock);
	return removed;
}

static uint64_t model_removals(struct segment_source *source)
{
	struct source_model *m = model_of(source);
	uint64_t count = 0;
	pthread_mutex_lock(&m->lock);
	for (unsigned i = 0; i < m->count; i++)
		count += m->segments[i].removed;
	pthread_mutex_unlock(&m->lock);
	return count;
}

/* Segments never move and their bytes never change: only what guards them is read under the lock. */
static const struct source_model_segment *look(struct source_model *m, const struct uuid *uuid,
					       struct source_model_segment *copy)
{
	pthread_mutex_lock(&m->lock);
	const struct source_model_segment *s = find(m, uuid);
	for (unsigned i = 0; !s && i < m->count; i++)
		if (m->segments[i].pinned && uuid_equal(&m->segments[i].info.uuid, uuid))
			s = &m->segments[i];
	if (s)
		*copy = *s;
	pthread_mutex_unlock(&m->lock);
	return s ? copy : nullptr;
}

static int model_read(struct segment_source *source, const struct uuid *segment, void *data,
		      size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct source_model_segment copy;
	const struct source_model_segment *s = look(model_of(source), segment, &copy);
	if (!s)
		return reterr_set(err, -ENOENT, "there is no such segment");
	if (s->unreadable)
		return reterr_set(err, -EIO, "the model's disk fails");
	if (s->uncached && offset < s->evicted &&
	    (offset < s->lost_from || s->lost_to < s->evicted))
		return reterr_set(err, -EBADMSG, "the bucket lacks these bytes");
	invariant(offset <= s->info.durable);
	if (size > s->info.durable - offset)
		size = (size_t)(s->info.durable - offset);
	bytes(s, data, size, offset);
	*ret = size;
	return 0;
}

static bool model_here(struct segment_source *source, const struct uuid *segment, uint64_t from,
		       uint64_t to)
{
	struct source_model_segment copy;
	const struct source_model_segment *s = look(model_of(source), segment, &copy);
	return s && !s->info.inherited && from >= s->evicted && to <= s->info.durable;
}

static int model_sums(struct segment_source *source, const struct uuid *segment, uint64_t from,
		      uint64_t length, struct hash *sums, size_t count, size_t *ret)
{
	struct source_model_segment copy;
	const struct source_model_segment *s = look(model_of(source), segment, &copy);
	if (!s)
		return -ENOENT;
	uint8_t *mib = malloc(SOURCE_SUM_SIZE);
	invariant(mib);
	*ret = 0;
	for (uint64_t at = from - from % SOURCE_SUM_SIZE;
	     *ret < count && at + SOURCE_SUM_SIZE <= length; at += SOURCE_SUM_SIZE) {
		bytes(s, mib, SOURCE_SUM_SIZE, at);
		sums[(*ret)++] = hash_of(mib, SOURCE_SUM_SIZE);
	}
	free(mib);
	return 0;
}

static int model_first_frame(struct segment_source *source, const struct uuid *, uint64_t from,
			     uint64_t to, uint64_t *ret)
{
	struct source_model *m = model_of(source);
	if (m->frame_size == 0)
		return -ENOENT;
	*ret = (from + m->frame_size - 1) / m->frame_size * m->frame_size;
	return *ret < to ? 0 : -ENOENT;
}

static void model_listen(struct segment_source *source, segment_source_changed_fn *fn, void *arg)
{
	struct source_model *m = model_of(source);
	pthread_mutex_lock(&m->lock);
	m->changed = fn;
	m->changed_arg = arg;
	pthread_mutex_unlock(&m->lock);
}

static void changed(struct source_model *m)
{
	pthread_mutex_lock(&m->lock);
	segment_source_changed_fn *fn = m->changed;
	void *arg = m->changed_arg;
	pthread_mutex_unlock(&m->lock);
	if (fn)
		fn(arg);
}

/* ---- The journal ---------------------------------------------------------------------------- */

static int model_journal_load(struct segment_source *source, segment_source_record_fn *fn,
			      void *arg, struct reterr *)
{
	struct source_model *m = model_of(source);
	for (size_t i = 0; i < m->journal_count; i++) {
		int r = fn(arg, m->journal[i].data, m->journal[i].size);
		if (r < 0)
			return r;
	}
	return 0;
}

/* Whether a write takes place. */
static int write_journal(struct source_model *m, struct reterr *err)
{
	if (m->journal_error < 0)
		return reterr_set(err, m->journal_error, "the model's journal fails");
	if (m->journal_left == 0)
		return reterr_set(err, -EIO, "the model is dead");
	if (m->journal_left != UINT64_MAX)
		m->journal_left--;
	m->journal_writes++;
	return 0;
}

static void push(struct source_model *m, const void *data, size_t size)
{
	fault_alloc_pause();
	m->journal = realloc(m->journal, (m->journal_count + 1) * sizeof(*m->journal));
	uint8_t *copy = malloc(size);
	fault_alloc_resume();
	invariant(m->journal && copy);
	memcpy(copy, data, size);
	m->journal[m->journal_count++] = (struct source_model_record){copy, size};
}

static int model_journal_append(struct segment_source *source, const void *record, size_t size,
				struct reterr *err)
{
	struct source_model *m = model_of(source);
	if (size > SOURCE_RECORD_MAX)
		return reterr_set(err, -EFBIG, "the record is too large");
	int r = write_journal(m, err);
	if (r == 0)
		push(m, record, size);
	return r;
}

static void clear_journal(struct source_model *m)
{
	for (size_t i = 0; i < m->journal_count; i++)
		free(m->journal[i].data);
	m->journal_count = 0;
}

static int model_journal_replace(struct segment_source *source, const void *const *records,
				 const size_t *sizes, size_t count, struct reterr *err)
{
	struct source_model *m = model_of(source);
	int r = write_journal(m, err);
	if (r < 0)
		return r;
	clear_journal(m);
	for (size_t i = 0; i < count; i++)
		push(m, records[i], sizes[i]);
	return 0;
}

/* ---- Parts ---------------------------------------------------------------------------------- */

static size_t model_parts(struct segment_source *source, struct source_part *parts, size_t count)
{
	struct source_model *m = model_of(source);
	size_t found = 0;
	pthread_mutex_lock(&m->lock);
	for (unsigned i = 0; i < m->count && m->part_size > 0; i++) {
		const struct source_model_segment *s = &m->segments[i];
		for (uint64_t at = s->evicted; found < count && at < s->info.durable;
		     at += m->part_size) {
			uint64_t end = at + m->part_size;
			bool last = end >= s->info.durable;
			if (last && !s->info.final)
				break;
			if (last)
				end = s->info.durable;
			parts[found++] = (struct source_part){.segment = s->info.uuid,
							      .number = s->info.number,
							      .start = at,
							      .end = end,
							      .away = end,
							      .size = end - at};
		}
	}
	pthread_mutex_unlock(&m->lock);
	return found;
}

static uint64_t model_disk_used(struct segment_source *source)
{
	struct source_model *m = model_of(source);
	uint64_t used = 0;
	m->disk_used_calls++;
	pthread_mutex_lock(&m->lock);
	for (unsigned i = 0; i < m->count; i++)
		used += m->segments[i].info.durable - m->segments[i].evicted;
	pthread_mutex_unlock(&m->lock);
	return used;
}

static int model_evict(struct segment_source *source, const struct source_part *part,
		       struct reterr *err)
{
	struct source_model *m = model_of(source);
	pthread_mutex_lock(&m->lock);
	struct source_model_segment *s = find(m, &part->segment);
	int r = s && part->start == s->evicted ? 0 : -ENOENT;
	if (r == 0 && s == m->segments && m->evict_error)
		r = reterr_set(err, m->evict_error, "the model keeps it");
	if (r == 0) {
		uint64_t end = part->start + m->part_size;
		s->evicted = end < s->info.durable ? end : s->info.durable;
		m->evictions++;
	}
	pthread_mutex_unlock(&m->lock);
	return r;
}

static void model_fence(struct segment_source *source, const struct reterr *reason)
{
	struct source_model *m = model_of(source);
	pthread_mutex_lock(&m->lock);
	m->fenced = *reason;
	m->fences++;
	pthread_mutex_unlock(&m->lock);
}

/* ---- Recovery points ------------------------------------------------------------------------ */

static bool model_point_broken(struct segment_source *source, const struct source_point *point)
{
	return point->number == model_of(source)->broken_point;
}

static int model_point_take(struct segment_source *source, enum source_pin,
			    struct source_point *ret)
{
	struct source_model *m = model_of(source);
	pthread_mutex_lock(&m->lock);
	m->points++;
	*ret = (struct source_point){.number = m->points,
				     .time_ns = m->points,
				     .last = m->count,
				     .root = m->root,
				     .pin = m};
	for (unsigned i = 0; m->pins && i < m->count; i++)
		m->segments[i].pinned = !m->segments[i].removed;
	pthread_mutex_unlock(&m->lock);
	return 0;
}

static void model_point_release(struct segment_source *source, struct source_point *point)
{
	struct source_model *m = model_of(source);
	pthread_mutex_lock(&m->lock);
	for (unsigned i = 0; m->pins && i < m->count; i++)
		m->segments[i].pinned = false;
	pthread_mutex_unlock(&m->lock);
	*point = (struct source_point){};
}

/* Only tests without threads use pins, so nothing is retired during a scan. */
static bool model_point_next(struct segment_source *source, const struct source_point *point,
			     uint32_t after, struct source_segment *ret)
{
	return model_next(source, after, ret) && ret->number <= point->last;
}

static bool model_point_find(struct segment_source *source, const struct source_point *point,
			     const struct uuid *uuid, struct source_segment *ret)
{
	struct source_model_segment copy;
	if (!look(model_of(source), uuid, &copy) || copy.info.number > point->last)
		return false;
	*ret = copy.info;
	return true;
}

static int model_lost(struct segment_source *source, struct segment_ranges *ret)
{
	struct source_model *m = model_of(source);
	int r = 0;

	(void)pthread_mutex_lock(&m->lock);
	for (unsigned i = 0; i < m->count && r == 0; i++) {
		const struct source_model_segment *s = &m->segments[i];
		if (s->lost_to > 0 && !s->removed)
			r = segment_ranges_add(
				ret,
				&(struct segment_range){s->info.uuid, s->lost_from, s->lost_to});
	}
	(void)pthread_mutex_unlock(&m->lock);
	return r;
}

static void model_note_missing(struct segment_source *source, const struct segment_range *range)
{
	model_of(source)->bytes_missing += range->to - range->from;
}

static const struct segment_source_ops model_ops = {
	.lost = model_lost,
	.note_missing = model_note_missing,
	.root = model_root,
	.root_at = model_root_at,
	.next = model_next,
	.find = model_find,
	.removed = model_removed,
	.removals = model_removals,
	.read = model_read,
	.here = model_here,
	.sums = model_sums,
	.first_frame = model_first_frame,
	.listen = model_listen,
	.journal_load = model_journal_load,
	.journal_append = model_journal_append,
	.journal_replace = model_journal_replace,
	.parts = model_parts,
	.disk_used = model_disk_used,
	.evict = model_evict,
	.fence = model_fence,
	.point_take = model_point_take,
	.point_release = model_point_release,
	.point_broken = model_point_broken,
	.point_next = model_point_next,
	.point_find = model_point_find,
};

/* ---- The model ------------------------------------------------------------------------------ */

void source_model_init(struct source_model *model, uint64_t part_size)
{
	*model = (struct source_model){
		.source.ops = &model_ops, .part_size = part_size, .journal_left = UINT64_MAX};
	(void)pthread_mutex_init(&model->lock, nullptr);
}

void source_model_done(struct source_model *model)
{
	clear_journal(model);
	free(model->journal);
	for (unsigned i = 0; i < model->barrier_count; i++)
		free(model->barriers[i]);
	(void)pthread_mutex_destroy(&model->lock);
}

struct uuid source_model_uuid(uint64_t seed)
{
	struct uuid uuid;
	uint64_t words[2] = {mix(seed + 1), mix(seed + 2)};
	memcpy(uuid.bytes, words, sizeof(words));
	return uuid;
}

uint32_t source_model_add(struct source_model *model, const struct uuid *uuid, uint64_t salt,
			  bool foreign)
{
	pthread_mutex_lock(&model->lock);
	invariant(model->count < SOURCE_MODEL_SEGMENTS_MAX);
	struct source_model_segment *s = &model->segments[model->count];
	*s = (struct source_model_segment){
		.info = {.uuid = *uuid,
			 .number = model->count + 1,
			 .class = foreign ? 2 : 0,
			 .created_ns = model->count + 1,
			 .foreign = foreign},
		.salt = mix(salt + 17),
		.fork_at = UINT64_MAX,
	};
	model->count++;
	pthread_mutex_unlock(&model->lock);
	changed(model);
	return s->info.number;
}

void source_model_append(struct source_model *model, uint32_t number, uint64_t size)
{
	pthread_mutex_lock(&model->lock);
	invariant(!model->segments[number - 1].info.final);
	model->segments[number - 1].info.durable += size;
	pthread_mutex_unlock(&model->lock);
	changed(model);
}

void source_model_finish(struct source_model *model, uint32_t number)
{
	pthread_mutex_lock(&model->lock);
	model->segments[number - 1].info.final = true;
	pthread_mutex_unlock(&model->lock);
	changed(model);
}

void source_model_publish(struct source_model *model, uint32_t number)
{
	struct source_model_barrier *barrier = calloc(1, sizeof(*barrier));
	invariant(barrier && model->barrier_count < SOURCE_MODEL_ROOTS_MAX);
	pthread_mutex_lock(&model->lock);
	invariant(model->segments[number - 1].info.durable > 0);
	model->root = (struct source_root){.seq = model->root.seq + 1,
					   .segment = model->segments[number - 1].info.uuid,
					   .offset = model->segments[number - 1].info.durable - 1,
					   .time_ns = 1700000000000000000 + model->root.seq,
					   .node = 1};
	barrier->root = model->root;
	for (unsigned i = 0; i < model->count; i++) {
		barrier->uuids[barrier->count] = model->segments[i].info.uuid;
		barrier->lengths[barrier->count++] = model->segments[i].info.durable;
	}
	model->barriers[model->barrier_count++] = barrier;
	pthread_mutex_unlock(&model->lock);
	changed(model);
}

void source_model_copy(const struct source_model *from, struct source_model *to)
{
	memcpy(to->segments, from->segments, sizeof(to->segments));
	to->count = from->count;
	to->root = from->root;
	for (unsigned i = 0; i < from->barrier_count; i++) {
		to->barriers[i] = malloc(sizeof(*to->barriers[i]));
		invariant(to->barriers[i]);
		*to->barriers[i] = *from->barriers[i];
	}
	to->barrier_count = from->barrier_count;
	for (size_t i = 0; i < from->journal_count; i++)
		push(to, from->journal[i].data, from->journal[i].size);
	to->frame_size = from->frame_size;
}
