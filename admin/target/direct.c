/* The target for an unmounted store: opens the engine in this process. */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "admin/target/call.h"
#include "admin/target/input.h"
#include "admin/target/target.h"
#include "base/buf.h"
#include "base/fd.h"
#include "base/io.h"
#include "codec/atom_pointers.h"
#include "codec/point_file.h"
#include "codec/render.h"
#include "codec/text.h"
#include "engine/damage.h"
#include "engine/disk.h"
#include "engine/history.h"
#include "fs/call/inspect.h"
#include "fs/collect/name_scan.h"
#include "fs/collect/naming.h"
#include "fs/fs.h"
#include "fs/pack/import.h"
#include "fs/pack/record.h"
#include "fs/scrub/record.h"
#include "process/inherited.h"
#include "process/mountinfo.h"
#include "process/progress.h"
#include "status/status.h"
#include "store/config/settings.h"
#include "store/config/settings_copy.h"
#include "store/remote/cloud.h"
#include "store/remote/properties.h"
#include "store/report.h"
#include "store/set_aside.h"
#include "store/store.h"
#include "tree/hidden.h"

constexpr int CHUNK_SIZE = 1 << 20;

struct direct {
	struct target target;
	char directory[PATH_MAX];
	bool is_member; /* of a cluster */
	bool settings_missing;
	bool borrows; /* the engine; STORE has nothing else */
	struct scrub_record scrub;
	struct store store;
	struct engine *engine;
	struct engine_point *point; /* pinned for a backup */
	struct tree *tree;          /* opened on first use */
	uint8_t *chunk;             /* CHUNK_SIZE bytes */
};

static struct direct *direct_of(struct target *target)
{
	return (struct direct *)target;
}

static void free_direct(struct direct *direct)
{
	engine_point_release(direct->point);
	free(direct->chunk);
	free(direct);
}

static int direct_close(struct target *target, struct reterr *err)
{
	struct direct *direct = direct_of(target);
	(void)tree_close(direct->tree, nullptr); /* its changes have been synced */
	const int r = direct->borrows ? 0 : store_end(&direct->store, 0, err);
	free_direct(direct);
	return r;
}

/* ---- Atoms ---------------------------------------------------------------------------------- */

static int read_source(void *arg, void *data, size_t size, uint64_t offset)
{
	int r = source_read_at(arg, data, size, offset);
	if (r == 0)
		progress_add(size);
	return r;
}

static int read_stage(void *arg, void *data, size_t size, uint64_t offset)
{
	size_t n;
	int r = engine_stage_read(arg, data, size, offset, &n);
	return r < 0 ? r : n < size ? -EIO : 0;
}

static int append_failed(struct direct *direct, const struct source *source, int r,
			 struct reterr *err)
{
	struct engine_stats stats;

	if (r == -ENODATA)
		return reterr_set(err, r, "it shrank while being read");
	if (r == -EFBIG && inherited_file_size_max() == UINT64_MAX)
		return reterr_set(err, r, "an atom cannot exceed %" PRIu64 " bytes",
				  ENGINE_FRAME_PAYLOAD_MAX);
	engine_stats(direct->engine, &stats);
	if (r == -EROFS && stats.read_only_reason[0])
		return reterr_set(err, r, "the store is read-only: %s", stats.read_only_reason);
	return reterr_set(err, r, "after reading %" PRIu64 " bytes: %s", source->at, strerror(-r));
}

/*
 * Input of unknown length, such as a pipe, is staged in the store and validated before the append.
 */
static int put_staged(struct direct *direct, struct source *source, struct engine_pointer *ret,
		      struct reterr *err)
{
	struct engine_stage *stage;
	size_t n = 1;

	int r = engine_stage_new(direct->engine, &stage);
	if (r < 0)
		return reterr_set(err, r, "cannot stage it in the store: %s", strerror(-r));
	while (n > 0) {
		uint64_t at = source->at;
		r = source_next(source, direct->chunk, CHUNK_SIZE, &n, err);
		if (r == 0 && n > 0) {
			r = engine_stage_write(stage, direct->chunk, n, at);
			if (r < 0)
				(void)append_failed(direct, source, r, err);
		}
		if (r < 0)
			goto out;
		progress_add(n);
	}
	if (source->at == 0 && !source->may_be_empty) {
		r = reterr_set(err, -EINVAL, "it is empty, and an atom needs at least one byte");
		goto out;
	}
	r = engine_append_from(direct->engine, ENGINE_CLASS_LOG, source->format, source->at,
			       read_stage, stage, ret);
	if (r < 0)
		(void)append_failed(direct, source, r, err);
out:
	engine_stage_free(stage);
	return r;
}

static int direct_put(struct target *target, struct source *source, struct engine_pointer *ret,
		      struct reterr *err)
{
	struct direct *direct = direct_of(target);
	const bool has_quota = *direct->store.settings->saved.values.of[PROPERTY_QUOTA].value;
	struct tree *tree;

	/* The open tree enforces the quota. */
	int r = has_quota ? target_direct_tree(target, &tree, err) : 0;
	if (r < 0)
		return r;
	if (!source->sized)
		return put_staged(direct, source, ret, err);
	r = source_check(source, err);
	if (r < 0)
		return r;
	r = engine_append_from(direct->engine, ENGINE_CLASS_LOG, source->format, source->size,
			       read_source, source, ret);
	return r < 0 ? append_failed(direct, source, r, err) : 0;
}

static int direct_sync(struct target *target, struct reterr *err)
{
	return engine_sync(direct_of(target)->engine, err);
}

enum segment_use { FOR_ATOMS, FOR_COPY };

static int find_segment(struct direct *direct, enum segment_use use, const struct uuid *uuid,
			struct engine_segment **ret, struct reterr *err)
{
	struct engine_segment *segment =
		use == FOR_COPY ? engine_segment_find_readable(direct->engine, uuid)
				: engine_segment_find(direct->engine, uuid);
	if (!segment)
		return call_no_segment(uuid, err);
	*ret = segment;
	return 0;
}

static int copy_range(struct direct *direct, struct engine_segment *segment, uint64_t offset,
		      uint64_t size, int fd, struct reterr *err)
{
	while (size > 0) {
		size_t want = size < CHUNK_SIZE ? (size_t)size : CHUNK_SIZE;
		size_t n = 0;
		int r = engine_read(direct->engine, segment, direct->chunk, want, offset, 0, &n,
				    err);
		if (r == 0 && n == 0)
			r = -ENODATA;
		if (r < 0)
			return call_read_failed(r, engine_segment_uuid(segment), offset, err);
		r = fd_write(fd, direct->chunk, n);
		if (r < 0)
			return reterr_set(err, r, "cannot write the output: %s", strerror(-r));
		offset += n;
		size -= n;
	}
	return 0;
}

static int write_json(struct direct *direct, struct engine_segment *segment,
		      const struct engine_frame *frame, int fd, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = RENDER_TEXT_MAX};

	if (frame->size > RENDER_PAYLOAD_MAX)
		return reterr_set(err, -EFBIG, "%" PRIu64 " bytes are too large for --json",
				  frame->size);
	size_t size = (size_t)frame->size, n = 0;
	uint64_t offset = frame->offset + ENGINE_FRAME_HEADER_SIZE;
	uint8_t *payload = malloc(size ? size : 1);
	if (!payload)
		return reterr_set(err, -ENOMEM, "out of memory");
	int r = engine_read(direct->engine, segment, payload, size, offset, 0, &n, err);
	if (r == 0 && n < size)
		r = -ENODATA;
	if (r < 0) {
		(void)call_read_failed(r, engine_segment_uuid(segment), offset, err);
	} else {
		struct slice bytes = {.data = payload, .size = size};
		r = render_atom(frame->format, bytes, &text, err);
		if (r == 0)
			r = fd_write(fd, text.data, text.size);
	}
	free(payload);
	return r;
}

static int direct_cat(struct target *target, const struct engine_pointer *pointer,
		      enum target_form form, int fd, struct reterr *err)
{
	struct direct *direct = direct_of(target);
	struct engine_segment_info info;
	struct engine_segment *segment = nullptr;
	struct engine_frame frame;

	int r = find_segment(direct, FOR_ATOMS, &pointer->segment, &segment, err);
	if (r < 0)
		return r;
	r = engine_frame_at(direct->engine, segment, pointer->offset, &frame);
	if (r == -ENOENT) {
		engine_segment_info(direct->engine, segment, &info);
		return target_no_atom(pointer->offset, info.length, err);
	}
	if (r < 0)
		return call_read_failed(r, &pointer->segment, pointer->offset, err);
	if (form == TARGET_JSON)
		return write_json(direct, segment, &frame, fd, err);
	if (form == TARGET_FRAME)
		return copy_range(direct, segment, frame.offset,
				  frame.size + ENGINE_FRAME_HEADER_SIZE, fd, err);
	return copy_range(direct, segment, frame.offset + ENGINE_FRAME_HEADER_SIZE, frame.size, fd,
			  err);
}

/* ---- Segments ------------------------------------------------------------------------------- */

static int direct_point(struct target *target, struct point_file *ret, struct reterr *err)
{
	struct direct *direct = direct_of(target);

	engine_point_release(direct->point);
	direct->point = nullptr;
	ret->of_follower = direct->is_member; /* its last role is unknown */
	int r = engine_point_take(direct->engine, ENGINE_PIN_BREAKABLE, &direct->point);
	if (r == 0 && direct->point->root_unreadable)
		return call_root_unreadable(err);
	if (r == 0)
		r = point_file_of(direct->engine, direct->point, nullptr, nullptr, ret);
	if (r == 0)
		r = point_details_of(direct->engine, direct->point, &ret->details);
	if (r == 0 && engine_point_is_broken(direct->point))
		r = -EAGAIN;
	return r < 0 ? reterr_set(err, r, "cannot take a recovery point: %s", strerror(-r)) : 0;
}

static int direct_read(struct target *target, const struct uuid *uuid, void *data, size_t size,
		       uint64_t offset, bool from_disk, size_t *ret, struct reterr *err)
{
	struct direct *direct = direct_of(target);
	struct engine_segment *segment = nullptr;

	int r = find_segment(direct, FOR_COPY, uuid, &segment, err);
	if (r < 0)
		return r;
	r = engine_read(direct->engine, segment, data, size, offset,
			ENGINE_READ_FILL | (from_disk ? ENGINE_READ_DISK : 0U), ret, err);
	return r < 0 ? call_read_failed(r, uuid, offset, err) : 0;
}

static int direct_sums(struct target *target, const struct uuid *uuid, struct checksum_file *ret,
		       struct reterr *err)
{
	struct direct *direct = direct_of(target);
	struct engine_segment_info info;
	struct engine_segment *segment = nullptr;
	struct checksum_file file = {};

	int r = find_segment(direct, FOR_COPY, uuid, &segment, err);
	if (r < 0)
		return r;
	engine_segment_info(direct->engine, segment, &info);
	r = checksum_file_of(direct->engine, segment, info.durable, &file);
	if (r < 0) {
		uint64_t at = file.length;
		checksum_file_done(&file);
		return call_read_failed(r, uuid, at, err);
	}
	*ret = file;
	return 0;
}

/* ---- Roots ---------------------------------------------------------------------------------- */

static int direct_publish(struct target *target, uint64_t expected,
			  const struct engine_root *wanted, struct engine_root *ret,
			  struct reterr *err)
{
	char text[TEXT_POINTER_LENGTH];
	struct reterr cause = {};
	struct engine_segment *segment = nullptr;
	struct engine_frame frame;
	struct engine_root old;

	if (wanted->seq && wanted->payload_size == 0 &&
	    engine_root_get(direct_of(target)->engine, wanted->seq, &old) == 0 &&
	    pointer_equal(&old.pointer, &wanted->pointer))
		wanted = &old;
	/* The engine asks only whether the bytes look like a frame. */
	int r = find_segment(direct_of(target), FOR_ATOMS, &wanted->pointer.segment, &segment, err);
	if (r < 0)
		return r;
	r = engine_frame_at(direct_of(target)->engine, segment, wanted->pointer.offset, &frame);
	if (r == -ENOENT)
		return reterr_set(err, -ENODATA, "no complete atom begins at %s",
				  text_pointer(&wanted->pointer, text));
	if (r < 0)
		return call_read_failed(r, &wanted->pointer.segment, wanted->pointer.offset, err);
	r = engine_root_publish(direct_of(target)->engine, expected, &wanted->pointer,
				wanted->payload, wanted->payload_size, ret, &cause);
	engine_history_sync(direct_of(target)->engine);
	if (r == -ESTALE)
		return reterr_set(err, r, "the newest root is %" PRIu64 ", not %" PRIu64, ret->seq,
				  expected);
	if (r > 0 || r == -ENODATA)
		return reterr_set(err, -ENODATA, "no complete atom begins at %s",
				  text_pointer(&wanted->pointer, text));
	return r < 0 ? reterr_set(err, r, "%s", store_why(&cause, r)) : 0;
}

static int open_tree(struct direct *direct, struct reterr *err)
{
	const struct tree_options options = {.no_flusher = true,
					     .member = direct->is_member,
					     .only_copy = !direct->is_member &&
							  !direct->store.settings->cloud};

	return direct->tree ? 0 : tree_open(direct->engine, &options, err, &direct->tree);
}

int target_direct_tree(struct target *target, struct tree **ret, struct reterr *err)
{
	int r = open_tree(direct_of(target), nullptr);

	*ret = direct_of(target)->tree;
	if (r == 0 && tree_log_is_unreachable(*ret))
		return reterr_set(err, -EIO, "its metadata is in the bucket, which is unreachable");
	if (r == 0 && tree_is_damaged(*ret))
		return reterr_set(err, -EIO, "its metadata is damaged; `protofs fsck` has details");
	if (r < 0 || engine_check_writable(direct_of(target)->engine, nullptr) < 0)
		return r;
	const struct fs_properties *properties = properties_fs(direct_of(target)->store.properties);
	return properties->reconcile(properties->arg, *ret, true, err);
}

const struct store *target_direct_store(struct target *target)
{
	return &direct_of(target)->store;
}

int target_direct_upload(struct target *target, struct reterr *err)
{
	struct store_cloud *cloud = direct_of(target)->store.cloud;

	return cloud ? store_cloud_flush_all(cloud, err) : 0;
}

int target_direct_any_tree(struct target *target, struct tree **ret)
{
	const int r = open_tree(direct_of(target), nullptr);

	*ret = direct_of(target)->tree;
	return r;
}

int target_direct_collect(struct target *target, struct collection *run, struct call *call)
{
	struct direct *direct = direct_of(target);
	struct naming naming;

	int r = open_tree(direct, call->err);
	if (r < 0)
		return r;
	run->tree = direct->tree;
	run->naming = &naming;
	direct->tree = nullptr;
	naming_init(&naming);
	r = call_collect(run, call, call->err);
	naming_done(&naming);
	const int closed = tree_close(run->tree, r < 0 ? nullptr : call->err);
	run->naming = nullptr;
	return r < 0 ? r : closed;
}

/* ---- Status and opening ---------------------------------------------------------------------- */

/* Whether the tree can be opened without a request to the cloud. */
static bool metadata_is_local(struct engine *e)
{
	struct engine_segment_info info = {};
	struct engine_segment *segment;

	while ((segment = engine_segment_next(e, info.number))) {
		engine_segment_info(e, segment, &info);
		if (info.remote > 0 &&
		    (info.class == ENGINE_CLASS_TREE_LOG || info.class == ENGINE_CLASS_TREE_RUN ||
		     info.class == ENGINE_CLASS_RESTORED))
			return false;
	}
	return true;
}

/* Only a daemon knows the growth rate. */
static int direct_status(struct target *target, bool json, struct buf *ret, struct reterr *err)
{
	struct direct *direct = direct_of(target);
	CLEANUP(mountinfo_done) struct mountinfo dead = {};
	struct status_report report;

	store_report(direct->engine, direct->store.settings, direct->is_member, &report);
	report.settings_missing = direct->settings_missing;
	(void)set_aside_find(direct->directory, &report.set_aside);
	set_aside_describe(direct->directory, &report.is_set_aside);
	if (mountinfo_of(direct->directory, &dead) == 0) /* a live mount would be the target */
		target_explain_dead(&dead, &report.dead_mount);
	scrub_record_status(&direct->scrub, direct->engine, &report.scrub);
	if (metadata_is_local(direct->engine) && open_tree(direct, nullptr) == 0) {
		struct reterr copy;
		status_count_files(&report, direct->engine, direct->tree);
		if (import_check_complete(direct->tree, &copy) == -EINPROGRESS)
			report.copy_incomplete = copy;
		report.restore_incomplete = restore_mark_load(direct->tree) > 0;
	}
	int r = json ? status_as_json(&report, ret) : status_as_text(&report, ret);
	return r < 0 ? reterr_set(err, r, "%s", strerror(-r)) : 0;
}

static int direct_resolve(struct target *target, const char *name, struct engine_pointer *ret,
			  struct reterr *err)
{
	struct tree *tree = nullptr;
	struct tree_attr attr;

	if (strlen(name) >= NESTED_PATH_SIZE)
		return -ENOENT;
	int r = target_direct_tree(target, &tree, err);
	if (r < 0)
		return r;
	r = nested_lookup(tree, name, &attr);
	if (r == -ENOTDIR || r == -ENAMETOOLONG)
		return -ENOENT;
	return r < 0 ? r : name_scan_target(tree, attr.inode, ret);
}

static const struct target_ops direct_ops = {
	.close = direct_close,
	.put = direct_put,
	.sync = direct_sync,
	.resolve = direct_resolve,
	.cat = direct_cat,
	.point = direct_point,
	.read = direct_read,
	.sums = direct_sums,
	.publish = direct_publish,
	.call = target_direct_call,
	.status = direct_status,
};

int target_of_engine(struct engine *e, struct target **ret)
{
	struct direct *direct = calloc(1, sizeof(*direct));

	if (!direct)
		return -ENOMEM;
	direct->target = (struct target){.ops = &direct_ops, .path = ""};
	direct->engine = direct->store.engine = e;
	direct->borrows = true;
	*ret = &direct->target;
	return 0;
}

int target_direct_open(const char *path, enum store_purpose purpose, struct reterr *err,
		       struct target **ret)
{
	struct direct *direct = calloc(1, sizeof(*direct));
	if (!direct)
		return reterr_set(err, -ENOMEM, "out of memory");
	direct->target.ops = &direct_ops;
	(void)snprintf(direct->directory, sizeof(direct->directory), "%s", path);
	direct->chunk = io_alloc(CHUNK_SIZE);
	const int r = direct->chunk ? store_begin(direct->directory, nullptr, purpose, err,
						  &direct->store)
				    : reterr_set(err, -ENOMEM, "out of memory");
	if (r < 0) {
		free_direct(direct);
		return r;
	}
	direct->engine = direct->store.engine;
	direct->is_member = direct->store.opened.role == STORE_MEMBER;
	direct->settings_missing = settings_copy_is_orphaned(path);
	scrub_record_load(path, &direct->scrub);
	*ret = &direct->target;
	return 0;
}
