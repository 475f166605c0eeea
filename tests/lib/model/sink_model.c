/* An in-memory replica for cluster tests; see sink_model.h. */
#include "tests/lib/model/sink_model.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"
#include "tests/lib/fault_alloc.h"

struct sink_model_point {
	struct sink_model_point *older;
	uint32_t number, count;
	struct source_segment segments[]; /* as in sink_model.segments */
};

static struct sink_model *of_source(struct segment_source *source)
{
	return (struct sink_model *)source;
}

static struct sink_model *of_sink(struct segment_sink *sink)
{
	return (struct sink_model *)(void *)((char *)sink - offsetof(struct sink_model, sink));
}

static void *grown(void *data, size_t size)
{
	fault_alloc_pause();
	void *ret = realloc(data, size);
	fault_alloc_resume();
	invariant(ret);
	return ret;
}

static struct sink_model_segment *find(const struct sink_model *m, const struct uuid *uuid)
{
	for (uint32_t i = 0; i < m->count; i++)
		if (m->segments[i].info.number > 0 && uuid_equal(&m->segments[i].info.uuid, uuid))
			return &m->segments[i];
	return nullptr;
}

/* Also finds a removed segment that a point pins. */
static const struct sink_model_segment *find_readable(const struct sink_model *m,
						      const struct uuid *uuid)
{
	const struct sink_model_segment *s = find(m, uuid);

	for (const struct sink_model_point *p = m->points; !s && p && p->number > m->points_broken;
	     p = p->older)
		for (uint32_t i = 0; i < p->count; i++)
			if (p->segments[i].durable > 0 && uuid_equal(&p->segments[i].uuid, uuid))
				s = &m->segments[i];
	return s;
}

uint64_t sink_model_used(const struct sink_model *model)
{
	uint64_t used = 0;

	for (uint32_t i = 0; i < model->count; i++)
		if (model->segments[i].info.number > 0)
			used += model->segments[i].info.length;
	return used;
}

static uint64_t newest(const struct sink_model *m)
{
	return m->root_count > 0 ? m->roots[m->root_count - 1].seq : 0;
}

/* ---- The source ----------------------------------------------------------------------------- */

static void model_newest_root(struct segment_source *source, struct source_root *ret)
{
	struct sink_model *m = of_source(source);

	*ret = (struct source_root){};
	pthread_mutex_lock(&m->lock);
	if (m->root_count > 0)
		*ret = m->roots[m->root_count - 1];
	pthread_mutex_unlock(&m->lock);
}

static const struct source_root *find_root(const struct sink_model *m, uint64_t seq)
{
	if (m->root_count == 0 || seq < m->roots[0].seq || seq > newest(m))
		return nullptr;
	return &m->roots[seq - m->roots[0].seq];
}

static int model_root_at(struct segment_source *source, uint64_t seq, struct source_root *ret,
			 struct reterr *err)
{
	struct sink_model *m = of_source(source);
	int r = 0;

	pthread_mutex_lock(&m->lock);
	const struct source_root *root = find_root(m, seq);
	if (root)
		*ret = *root;
	else
		r = reterr_set(err, -ENOENT, "root %" PRIu64 " is not kept", seq);
	pthread_mutex_unlock(&m->lock);
	return r;
}

static uint64_t model_root_first(struct segment_source *source)
{
	struct sink_model *m = of_source(source);

	pthread_mutex_lock(&m->lock);
	const uint64_t first = m->root_count > 0 ? m->roots[0].seq : 0;
	pthread_mutex_unlock(&m->lock);
	return first;
}

static bool model_next(struct segment_source *source, uint32_t after, struct source_segment *ret)
{
	struct sink_model *m = of_source(source);
	bool found = false;

	pthread_mutex_lock(&m->lock);
	m->lookups++;
	for (uint32_t i = after; i < m->count && !found; i++) {
		found = m->segments[i].info.number > 0;
		if (found)
			*ret = m->segments[i].info;
	}
	pthread_mutex_unlock(&m->lock);
	return found;
}

static bool model_find(struct segment_source *source, const struct uuid *uuid,
		       struct source_segment *ret)
{
	struct sink_model *m = of_source(source);

	pthread_mutex_lock(&m->lock);
	m->lookups++;
	const struct sink_model_segment *s = find(m, uuid);
	if (s)
		*ret = s->info;
	pthread_mutex_unlock(&m->lock);
	return s;
}

static int model_read(struct segment_source *source, const struct uuid *uuid, void *data,
		      size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct sink_model *m = of_source(source);
	int r = 0;

	pthread_mutex_lock(&m->lock);
	const struct sink_model_segment *s = find_readable(m, uuid);
	if (!s) {
		r = reterr_set(err, -ENOENT, "there is no such segment");
	} else {
		uint64_t left = offset < s->info.length ? s->info.length - offset : 0;
		*ret = left < size ? (size_t)left : size;
		if (*ret > 0)
			memcpy(data, s->data + offset, *ret);
	}
	pthread_mutex_unlock(&m->lock);
	return r;
}

static bool model_here(struct segment_source *source, const struct uuid *uuid, uint64_t from,
		       uint64_t to)
{
	struct source_segment info;
	return model_find(source, uuid, &info) && from <= to && to <= info.length;
}

static void model_listen(struct segment_source *source, segment_source_changed_fn *fn, void *arg)
{
	struct sink_model *m = of_source(source);

	pthread_mutex_lock(&m->lock);
	m->changed = fn;
	m->changed_arg = arg;
	pthread_mutex_unlock(&m->lock);
}

static uint64_t model_removals(struct segment_source *source)
{
	struct sink_model *m = of_source(source);

	pthread_mutex_lock(&m->lock);
	const uint64_t removals = m->removals;
	pthread_mutex_unlock(&m->lock);
	return removals;
}

static int model_changes(struct segment_source *source, uint64_t *cursor,
			 segment_source_change_fn *fn, void *arg)
{
	struct sink_model *m = of_source(source);
	int r = *cursor == 0 ? -ESTALE : 0;

	pthread_mutex_lock(&m->lock);
	const uint64_t next = m->calls + 1;
	for (uint32_t i = 0; r == 0 && i < m->count; i++) {
		if (m->segments[i].changed < *cursor)
			continue;
		const struct uuid uuid = m->segments[i].info.uuid;
		pthread_mutex_unlock(&m->lock);
		r = fn(arg, i + 1, &uuid);
		pthread_mutex_lock(&m->lock);
	}
	pthread_mutex_unlock(&m->lock);
	if (r == 0 || r == -ESTALE)
		*cursor = next;
	return r;
}

static int model_point_take(struct segment_source *source, enum source_pin,
			    struct source_point *ret)
{
	struct sink_model *m = of_source(source);

	pthread_mutex_lock(&m->lock);
	struct sink_model_point *p = grown(nullptr, sizeof(*p) + m->count * sizeof(*p->segments));
	p->older = m->points;
	p->number = ++m->points_taken;
	p->count = m->count;
	for (uint32_t i = 0; i < m->count; i++)
		p->segments[i] = m->segments[i].info.number > 0 ? m->segments[i].info
								: (struct source_segment){};
	m->points = p;
	*ret = (struct source_point){.number = p->number, .last = p->count, .pin = p};
	pthread_mutex_unlock(&m->lock);
	return 0;
}

static void model_point_release(struct segment_source *source, struct source_point *point)
{
	struct sink_model *m = of_source(source);

	pthread_mutex_lock(&m->lock);
	struct sink_model_point **link = &m->points;
	while (*link && *link != point->pin)
		link = &(*link)->older;
	if (*link)
		*link = (*link)->older;
	pthread_mutex_unlock(&m->lock);
	free(point->pin);
	*point = (struct source_point){};
}

static bool model_point_broken(struct segment_source *source, const struct source_point *point)
{
	struct sink_model *m = of_source(source);

	pthread_mutex_lock(&m->lock);
	const bool broken = point->number <= m->points_broken;
	pthread_mutex_unlock(&m->lock);
	return broken;
}

static bool model_point_next(struct segment_source *, const struct source_point *point,
			     uint32_t after, struct source_segment *ret)
{
	const struct sink_model_point *p = point->pin;

	while (after < p->count && p->segments[after].durable == 0)
		after++;
	if (after < p->count)
		*ret = p->segments[after];
	return after < p->count;
}

static bool model_inheritable(struct segment_source *source, const struct source_segment *segment)
{
	struct sink_model *m = of_source(source);

	pthread_mutex_lock(&m->lock);
	const struct sink_model_segment *s = find_readable(m, &segment->uuid);
	const bool found = s && s->info.inherited && s->info.created_ns == segment->created_ns &&
			   s->info.length == segment->length;
	pthread_mutex_unlock(&m->lock);
	return found;
}

static const struct segment_source_ops source_ops = {
	.inheritable = model_inheritable,
	.removals = model_removals,
	.changes = model_changes,
	.point_take = model_point_take,
	.point_release = model_point_release,
	.point_broken = model_point_broken,
	.point_next = model_point_next,
	.root = model_newest_root,
	.root_at = model_root_at,
	.root_first = model_root_first,
	.next = model_next,
	.find = model_find,
	.read = model_read,
	.read_own = model_read,
	.here = model_here,
	.listen = model_listen,
};

/* ---- The sink ------------------------------------------------------------------------------- */

/* Takes the lock for a call that changes something, if that call is to succeed. */
static int begin(struct sink_model *m, struct reterr *err)
{
	pthread_mutex_lock(&m->lock);
	if (m->calls_left == 0) {
		int r = reterr_set(err, m->error, "the model's disk fails");
		pthread_mutex_unlock(&m->lock);
		return r;
	}
	if (m->calls_left != UINT64_MAX)
		m->calls_left--;
	m->calls++;
	return 0;
}

/* Releases the lock and, if the call succeeded, notifies the listener. */
static int end(struct sink_model *m, int r)
{
	segment_source_changed_fn *fn = r < 0 ? nullptr : m->changed;
	void *arg = m->changed_arg;

	pthread_mutex_unlock(&m->lock);
	if (fn)
		fn(arg);
	return r;
}

static struct sink_model_segment *add(struct sink_model *m, const struct source_segment *like)
{
	if (find_readable(m, &like->uuid))
		m->points_broken = m->points_taken;
	m->segments = grown(m->segments, (m->count + 1) * sizeof(*m->segments));
	struct sink_model_segment *s = &m->segments[m->count++];
	*s = (struct sink_model_segment){
		.info = {.uuid = like->uuid,
			 .number = m->count,
			 .node = like->node,
			 .class = like->class,
			 .foreign = like->foreign,
			 .created_ns = like->created_ns},
	};
	return s;
}

static int model_append(struct segment_sink *sink, const struct source_segment *segment,
			const void *data, size_t size, uint64_t offset, struct reterr *err)
{
	struct sink_model *m = of_sink(sink);
	int r = begin(m, err);

	if (r < 0)
		return r;
	struct sink_model_segment *s = find(m, &segment->uuid);
	uint64_t length = s ? s->info.length : 0;
	if (offset != length)
		return end(m, reterr_set(err, -ESTALE, "the segment has %" PRIu64 " bytes here",
					 length));
	if (s && (s->info.node != segment->node || s->info.created_ns != segment->created_ns))
		return end(m, reterr_set(err, -ESTALE, "another segment of that name is here"));
	if (size == 0)
		return end(m, 0);
	if (m->space > 0 && sink_model_used(m) + size > m->space)
		return end(m, reterr_set(err, -ENOSPC, "the model's disk is full"));
	if (!s)
		s = add(m, segment);
	if (length + size > s->capacity) {
		s->capacity = 2 * (size_t)length + size;
		s->data = grown(s->data, s->capacity);
	}
	memcpy(s->data + length, data, size);
	s->info.length += size;
	s->changed = m->calls;
	return end(m, 0);
}

/* Inherited segments consist of zeros. */
static int model_inherit(struct segment_sink *sink, const struct source_segment *segments,
			 size_t count, struct reterr *err)
{
	struct sink_model *m = of_sink(sink);
	int r = begin(m, err);

	if (r < 0)
		return r;
	for (size_t i = 0; i < count; i++) {
		if (find(m, &segments[i].uuid))
			return end(m, reterr_set(err, -ESTALE, "the segment has bytes here"));
		struct sink_model_segment *s = add(m, &segments[i]);
		s->info.inherited = true;
		s->info.length = s->info.durable = segments[i].length;
		s->capacity = (size_t)segments[i].length;
		s->data = memset(grown(nullptr, s->capacity), 0, s->capacity);
		s->changed = m->calls;
	}
	return end(m, 0);
}

static void commit_all(struct sink_model *m)
{
	for (uint32_t i = 0; i < m->count; i++) {
		struct sink_model_segment *s = &m->segments[i];
		if (s->info.durable < s->info.length)
			s->changed = m->calls;
		s->info.durable = s->info.length;
	}
}

static int model_commit(struct segment_sink *sink, struct reterr *err)
{
	struct sink_model *m = of_sink(sink);
	int r = begin(m, err);

	if (r < 0)
		return r;
	commit_all(m);
	return end(m, 0);
}

static void forget(struct sink_model_segment *s)
{
	free(s->data);
	*s = (struct sink_model_segment){.info.uuid = s->info.uuid, .changed = s->changed};
}

static int model_remove(struct segment_sink *sink, const struct uuid *uuid, struct reterr *err)
{
	struct sink_model *m = of_sink(sink);
	int r = begin(m, err);

	if (r < 0)
		return r;
	struct sink_model_segment *s = find(m, uuid);
	m->removals += s != nullptr;
	if (s)
		s->changed = m->calls;
	if (s && m->points)
		s->info.number = 0; /* its bytes may be pinned */
	else if (s)
		forget(s);
	return end(m, 0);
}

static int model_root_put(struct segment_sink *sink, const struct source_root *root,
			  struct reterr *err)
{
	struct sink_model *m = of_sink(sink);
	int r = begin(m, err);

	if (r < 0)
		return r;
	if (root->seq == 0 || (m->root_count > 0 && root->seq != newest(m) + 1))
		return end(m, reterr_set(err, -EINVAL, "the newest root is %" PRIu64, newest(m)));
	commit_all(m);
	m->roots = grown(m->roots, (m->root_count + 1) * sizeof(*m->roots));
	m->roots[m->root_count++] = *root;
	return end(m, 0);
}

static int model_root_cut(struct segment_sink *sink, uint64_t seq, struct reterr *err)
{
	struct sink_model *m = of_sink(sink);
	int r = begin(m, err);

	if (r < 0)
		return r;
	while (m->root_count > 0 && newest(m) > seq)
		m->root_count--;
	return end(m, 0);
}

static int model_root_prune(struct segment_sink *sink, uint64_t keep_from, struct reterr *err)
{
	struct sink_model *m = of_sink(sink);
	size_t count = 0;
	int r = begin(m, err);

	if (r < 0)
		return r;
	while (count + 1 < m->root_count && m->roots[count].seq < keep_from)
		count++;
	m->root_count -= count;
	if (count > 0)
		memmove(m->roots, m->roots + count, m->root_count * sizeof(*m->roots));
	return end(m, 0);
}

static const struct segment_sink_ops sink_ops = {
	.append = model_append,
	.inherit = model_inherit,
	.commit = model_commit,
	.remove = model_remove,
	.root_put = model_root_put,
	.root_cut = model_root_cut,
	.root_prune = model_root_prune,
};

/* ---- The model ------------------------------------------------------------------------------ */

void sink_model_init(struct sink_model *model)
{
	*model = (struct sink_model){
		.source.ops = &source_ops, .sink.ops = &sink_ops, .calls_left = UINT64_MAX};
	(void)pthread_mutex_init(&model->lock, nullptr);
}

void sink_model_done(struct sink_model *model)
{
	invariant(!model->points);
	for (uint32_t i = 0; i < model->count; i++)
		free(model->segments[i].data);
	free(model->segments);
	free(model->roots);
	(void)pthread_mutex_destroy(&model->lock);
}

static uint64_t mix(uint64_t x)
{
	x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9;
	x = (x ^ x >> 27) * 0x94d049bb133111eb;
	return x ^ x >> 31;
}

void sink_model_crash(struct sink_model *model, uint64_t seed)
{
	for (uint32_t i = 0; i < model->count; i++) {
		struct sink_model_segment *s = &model->segments[i];
		uint64_t more = s->info.length - s->info.durable;
		if (seed > 0)
			s->info.durable += mix(seed + i) % (more + 1);
		s->info.length = s->info.durable;
		if (s->info.length == 0)
			forget(s);
	}
	model->calls_left = UINT64_MAX;
	model->changed = nullptr;
}

/* ---- Comparing ------------------------------------------------------------------------------ */

static bool same_segment(const struct sink_model_segment *a, const struct sink_model_segment *b,
			 struct reterr *err)
{
	uint64_t common = a->info.length < b->info.length ? a->info.length : b->info.length;
	char text[UUID_TEXT_LENGTH + 1];

	uuid_format(&a->info.uuid, text);
	if (a->info.class != b->info.class || a->info.foreign != b->info.foreign ||
	    a->info.node != b->info.node || a->info.created_ns != b->info.created_ns) {
		reterr_set(err, -EBADMSG, "segment %s was begun by different writers", text);
		return false;
	}
	for (uint64_t i = 0; i < common; i++)
		if (a->data[i] != b->data[i]) {
			reterr_set(err, -EBADMSG, "segment %s differs at byte %" PRIu64, text, i);
			return false;
		}
	return true;
}

static bool same_root(const struct source_root *a, const struct source_root *b)
{
	return a->seq == b->seq && uuid_equal(&a->segment, &b->segment) && a->offset == b->offset &&
	       a->time_ns == b->time_ns && a->node == b->node &&
	       a->payload_size == b->payload_size &&
	       memcmp(a->payload, b->payload, a->payload_size) == 0;
}

bool sink_model_agree(const struct sink_model *a, const struct sink_model *b, struct reterr *err)
{
	for (uint32_t i = 0; i < a->count; i++) {
		const struct sink_model_segment *s = &a->segments[i];
		const struct sink_model_segment *other = s->info.number > 0 ? find(b, &s->info.uuid)
									    : nullptr;
		if (other && !same_segment(s, other, err))
			return false;
	}
	for (size_t i = 0; i < a->root_count; i++) {
		const struct source_root *other = find_root(b, a->roots[i].seq);
		if (other && !same_root(&a->roots[i], other)) {
			reterr_set(err, -EBADMSG, "root %" PRIu64 " differs", a->roots[i].seq);
			return false;
		}
	}
	return true;
}

bool sink_model_has_all(const struct sink_model *b, const struct sink_model *a, struct reterr *err)
{
	if (!sink_model_agree(a, b, err))
		return false;
	for (uint32_t i = 0; i < a->count; i++) {
		const struct source_segment *info = &a->segments[i].info;
		if (info->number == 0)
			continue;
		const struct sink_model_segment *other = find(b, &info->uuid);
		uint64_t length = other ? other->info.length : 0;
		if (length < info->length) {
			char text[UUID_TEXT_LENGTH + 1];
			reterr_set(err, -ENODATA,
				   "segment %s has %" PRIu64 " bytes instead of %" PRIu64,
				   uuid_format(&info->uuid, text), length, info->length);
			return false;
		}
	}
	if (a->root_count > 0 && !find_root(b, newest(a))) {
		reterr_set(err, -ENODATA, "root %" PRIu64 " is missing", newest(a));
		return false;
	}
	return true;
}
