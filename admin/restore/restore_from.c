/* What all sources have in common: the record of their damage, and the view of their segments. */
#include "admin/restore/restore_from.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <protofs/remote.h>

#include "base/lock.h"
#include "engine/damage.h"
#include "process/log.h"
#include "store/store.h"
#include "tree/tree.h"

/* ---- Damage ---------------------------------------------------------------------------------- */

void restore_from_flaw(struct restore_from *from, enum restore_flaw kind, const char *format, ...)
{
	char text[RETERR_TEXT_SIZE];
	va_list arguments;

	va_start(arguments, format);
	(void)vsnprintf(text, sizeof(text), format, arguments);
	va_end(arguments);
	log_warning("%s", text);
	from->problems++;
	from->incomplete |= kind == RESTORE_FLAW_LOSS;
}

int restore_from_lose(struct restore_from *from, const struct segment_range *range, const char *why)
{
	char uuid[UUID_TEXT_LENGTH + 1];

	if (range->from >= range->to || segment_ranges_cover(&from->lost, range))
		return 0;
	if (why) {
		log_warning("segment %s: %s", uuid_format(&range->segment, uuid), why);
		from->problems++;
	}
	return segment_ranges_add(&from->lost, range);
}

/* ---- Reading --------------------------------------------------------------------------------- */

int restore_from_note_unverified(struct restore_from *from, const struct segment_range *range,
				 uint64_t *bytes, struct reterr *err)
{
	struct restore_coverage coverage = {.verified = range->to};
	struct segment_range rest = *range, lost;

	const int r = from->ops->coverage
			      ? from->ops->coverage(from, &range->segment, &coverage, err)
			      : 0;
	if (r < 0)
		return r;
	if (rest.from < coverage.verified)
		rest.from = coverage.verified;
	for (; rest.from < rest.to; rest.from = lost.to) {
		if (!segment_ranges_find(&from->lost, &rest, &lost))
			lost.from = lost.to = rest.to;
		const struct segment_range kept = {rest.segment, rest.from, lost.from};
		*bytes += kept.to - kept.from;
		/* A full set only shortens the list of files. */
		if (segment_ranges_add(&from->unverified, &kept) == -ENOMEM)
			return reterr_set(err, -ENOMEM, "out of memory");
	}
	return 0;
}

int restore_from_read(struct restore_from *from, const struct segment_range *range, void *data,
		      struct reterr *err)
{
	const int r = from->ops->read(from, range, data, err);
	if (r == -E2BIG)
		return reterr_set(err, r, "the copy is damaged in over %d places",
				  SEGMENT_RANGES_MAX);
	if (r < 0)
		return r;
	segment_ranges_zero(&from->lost, range, data);
	return 0;
}

int restore_from_read_intact(struct restore_from *from, const struct segment_range *range,
			     void *data, size_t *ret, struct reterr *err)
{
	struct segment_range lost;

	const int r = restore_from_read(from, range, data, err);
	if (r < 0)
		return r;
	if (!segment_ranges_find(&from->lost, range, &lost))
		lost.from = range->to;
	else if (lost.from == range->from)
		return reterr_set(err, -EBADMSG, "the backup has no intact copy of these bytes");
	*ret = (size_t)(lost.from - range->from);
	return 0;
}

int restore_from_populate(struct restore_from *from, struct engine *e, bool with_data,
			  struct reterr *err)
{
	const struct tree_options options = {.uid = geteuid(), .gid = getegid()};
	struct tree *tree = nullptr;

	if (!from->ops->populate)
		return 0;
	int r = tree_open(e, &options, err, &tree);
	if (r < 0)
		return r;
	r = from->ops->populate(from, tree, with_data, err);
	const int closed = tree_close(tree, r < 0 ? nullptr : err);
	return r < 0 ? r : closed;
}

/* ---- The view -------------------------------------------------------------------------------- */

/* Allocated as needed, for the metadata of a file copy. */
constexpr uint64_t VIEW_SIZE_MAX = (uint64_t)64 << 30;

/* A store in memory that inherits the segments, as a clone does. The source is its remote. */
struct restore_view {
	struct remote_reader reader;
	struct restore_from *from;
	struct mutex lock; /* serializes the reads of FROM */
	struct store store;
};

static int view_read(struct remote_reader *reader, const struct uuid *segment, void *data,
		     size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct restore_view *view = (struct restore_view *)reader;
	const struct segment_range range = {*segment, offset, offset + size};

	mutex_lock(&view->lock);
	int r = restore_from_read_intact(view->from, &range, data, ret, err);
	if (r == 0)
		r = restore_from_note_unverified(view->from, &range, &(uint64_t){}, err);
	mutex_unlock(&view->lock);
	return r;
}

static int view_frame_before(struct remote_reader *, const struct uuid *, uint64_t, uint64_t *ret,
			     struct reterr *)
{
	*ret = 0;
	return 0;
}

static void view_stop(struct remote_reader *)
{
}

struct inheriting {
	struct engine *engine;
	struct reterr *err;
};

static int inherit_segment(void *arg, const struct uuid *segment, uint64_t size)
{
	const struct inheriting *inheriting = arg;
	const struct engine_inherited inherited = {
		.uuid = *segment, .class = ENGINE_CLASS_RESTORED, .length = size, .node = 1};

	return size > 0 ? engine_inherit(inheriting->engine, &inherited, inheriting->err) : 0;
}

static int open_view(struct restore_from *from, struct engine **ret, struct reterr *err)
{
	static const struct remote_reader_ops ops = {
		.read = view_read, .frame_before = view_frame_before, .stop = view_stop};
	struct restore_view *view = from->view = calloc(1, sizeof(*view));

	if (!view)
		return reterr_set(err, -ENOMEM, "out of memory");
	view->reader.ops = &ops;
	view->from = from;
	mutex_init(&view->lock, "admin.restore_view");
	int r = store_begin_memory(VIEW_SIZE_MAX, nullptr, err, &view->store);
	if (r == 0)
		r = store_open(&view->store, &(struct engine_options){.reader = &view->reader},
			       err);
	if (r < 0)
		return r;
	struct engine *e = *ret = view->store.engine;
	r = from->ops->list(from, inherit_segment, &(struct inheriting){e, err}, err);
	if (r == 0)
		r = engine_damage_lose(e, &from->lost, err);
	return r < 0 ? r : restore_from_populate(from, e, false, err);
}

int restore_from_view(struct restore_from *from, struct engine **ret, struct reterr *err)
{
	struct engine *e = nullptr;
	struct reterr reason;

	const int r = from->ops->view ? from->ops->view(from, &e, err) : open_view(from, &e, err);
	if (r < 0)
		return r;
	/* A writable tree would scan its metadata as it opens. */
	(void)reterr_set(&reason, -EROFS, "it is a view of a backup");
	engine_fence(e, &reason);
	*ret = e;
	return 0;
}

bool restore_from_update_view(struct restore_from *from)
{
	struct restore_view *view = from ? from->view : nullptr;

	if (!view)
		return false;
	const uint64_t known = engine_damage_bytes(view->store.engine, ENGINE_DAMAGE_LOST);
	return engine_damage_lose(view->store.engine, &from->lost, nullptr) == 0 &&
	       engine_damage_bytes(view->store.engine, ENGINE_DAMAGE_LOST) > known;
}

void restore_from_done(struct restore_from *from)
{
	if (from->view) {
		store_abandon(&from->view->store);
		mutex_done(&from->view->lock);
		free(from->view);
	}
	point_details_done(&from->details);
	segment_ranges_done(&from->accepted);
	segment_ranges_done(&from->lost);
	segment_ranges_done(&from->unverified);
}
