/* Drives the uploader inside the crash simulation; cloud.h lists the invariants. */
#include "tests/torture/sim/cloud.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <protofs/block_store.h>
#include <protofs/remote.h>

#include "base/invariant.h"
#include "cloud/backend/block_key.h"
#include "cloud/cloud.h"
#include "cloud/upload/exec/exec.h"
#include "cloud/upload/plan/plan.h"
#include "store/adapters/segments.h"
#include "store/remote/local_loss.h"
#include "tests/lib/model/engine_model_internal.h"
#include "tests/lib/sim/sim_alloc.h"
#include "tests/lib/sim/sim_disk.h"

constexpr int INTERVAL_MS = 5000;
constexpr int STEPS_MAX = 120;
constexpr int ROUNDS_MAX = 200;
constexpr int ROUND_STEPS_MAX = 20000;

constexpr uint64_t PLACE_SIZE = 256 << 20;

struct sim_cloud {
	struct engine_model_guest guest; /* first */
	struct remote_reader reader;
	struct engine_model *model; /* receives the problems found */
	struct block_store *remote;
	uint64_t now_ms, session, disk_max;
	uint64_t objects, evictions;

	/* While an engine is open. */
	struct engine *engine;
	struct disk *disk;
	struct store_segments source;
	struct upload_plan *plan; /* nullptr: it uploads nothing */
	struct upload_io io;
};

static struct sim_cloud *of_guest(struct engine_model_guest *guest)
{
	return (struct sim_cloud *)guest;
}

static struct sim_cloud *of_reader(struct remote_reader *reader)
{
	return (struct sim_cloud *)((char *)reader - offsetof(struct sim_cloud, reader));
}

/* ---- Reading what is there ---- */

/* Bytes of one segment, from its objects in the order of their names. */
struct gather {
	struct block_store *remote;
	uint8_t *data;
	uint64_t offset, at, end;
};

static int gather_one(void *arg, const char *text, uint64_t size)
{
	struct gather *g = arg;
	struct block_key key;
	size_t got = 0;

	int r = block_key_parse(text, &key);
	invariant(r == 0);
	uint64_t from = key.position + (key.kind == BLOCK_KEY_DELTA ? key.from : 0);
	if (from > g->at || from + size <= g->at || g->at == g->end)
		return 0;
	uint64_t to = from + size < g->end ? from + size : g->end;
	r = block_store_get_range(g->remote, text, g->data + (g->at - g->offset),
				  (size_t)(to - g->at), g->at - from, &got, nullptr);
	invariant(r == 0 && got == to - g->at);
	g->at = to;
	return 0;
}

static int remote_read(struct remote_reader *reader, const struct uuid *segment, void *data,
		       size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct sim_cloud *cloud = of_reader(reader);
	struct gather g = {.remote = cloud->remote,
			   .data = data,
			   .offset = offset,
			   .at = offset,
			   .end = offset + size};
	char text[UUID_TEXT_LENGTH + 1], prefix[BLOCK_KEY_MAX];

	(void)snprintf(prefix, sizeof(prefix), "wal/%s/", uuid_format(segment, text));
	int r = block_store_list(cloud->remote, prefix, "", gather_one, &g, err);
	*ret = (size_t)(g.at - offset);
	if (r == 0 && *ret == 0)
		return reterr_set(err, -ENOENT, "the remote has nothing of this segment");
	return r;
}

static int remote_frame_before(struct remote_reader *, const struct uuid *, uint64_t, uint64_t *ret,
			       struct reterr *)
{
	*ret = 0;
	return 0;
}

static void remote_stop(struct remote_reader *)
{
}

/* ---- What must hold at each open ---- */

static const struct model_segment *model_find(const struct engine_model *model,
					      const struct uuid *uuid)
{
	for (unsigned i = 0; i < model->segment_count; i++) {
		if (uuid_equal(&model->segments[i].uuid, uuid))
			return &model->segments[i];
	}
	return nullptr;
}

static bool was_removed(const struct sim_cloud *cloud, const struct uuid *uuid)
{
	const struct model_segment *segment = model_find(cloud->model, uuid);
	return segment && segment->removed;
}

/* Rule 1. */
static int check_witness(void *arg, const struct upload_witnessed *known)
{
	struct sim_cloud *cloud = arg;
	const struct uuid *uuid = &known->uuid;
	struct engine_segment *segment = engine_segment_find(cloud->engine, uuid);
	struct engine_segment_info info = {};
	char text[UUID_TEXT_LENGTH + 1];

	if (was_removed(cloud, uuid))
		return 0;
	if (segment)
		engine_segment_info(cloud->engine, segment, &info);
	if (info.durable < known->length)
		model_problem(cloud->model,
			      "segment %s: the uploader knew %llu durable bytes, %llu are there",
			      uuid_format(uuid, text), (unsigned long long)known->length,
			      (unsigned long long)info.durable);
	return 0;
}

/* Rule 2. */
static void check_segment(struct sim_cloud *cloud, const struct uuid *uuid)
{
	struct engine_segment *segment = engine_segment_find(cloud->engine, uuid);
	struct engine_segment_info info = {};
	char text[UUID_TEXT_LENGTH + 1];
	size_t there = 0, here = 0;

	if (was_removed(cloud, uuid))
		return;
	if (segment)
		engine_segment_info(cloud->engine, segment, &info);
	size_t size = (size_t)info.durable + 1;
	uint8_t *data = sim_malloc(2 * size);
	int r = remote_read(&cloud->reader, uuid, data, size, 0, &there, nullptr);
	if (r == 0 && there == size)
		model_problem(cloud->model, "segment %s: the remote has more than its %zu bytes",
			      uuid_format(uuid, text), size - 1);
	else if (r == 0)
		r = engine_read(cloud->engine, segment, data + size, there, 0, 0, &here, nullptr);
	if (r == -EIO && cloud->model->lenient)
		cloud->model->errors++;
	else if (r < 0 || (there < size && here != there))
		model_problem(cloud->model, "segment %s: %d, %zu bytes of %zu",
			      uuid_format(uuid, text), r, here, there);
	else if (there < size && memcmp(data, data + size, there) != 0)
		model_problem(cloud->model, "segment %s: the remote has other bytes",
			      uuid_format(uuid, text));
	sim_free(data);
}

struct listing {
	struct sim_cloud *cloud;
	struct uuid last;
	bool any;
};

static int check_key(void *arg, const char *text, uint64_t)
{
	struct listing *listing = arg;
	struct block_key key;

	int r = block_key_parse(text, &key);
	invariant(r == 0);
	if (listing->any && uuid_equal(&listing->last, &key.segment))
		return 0;
	listing->any = true;
	listing->last = key.segment;
	check_segment(listing->cloud, &key.segment);
	return 0;
}

/* Rule 3. RET may be nullptr. 0: there is a manifest. */
static int check_root(struct sim_cloud *cloud, struct restore_point *ret)
{
	struct restore_point point;
	struct engine_root root;
	struct reterr err = {};

	int r = restore_point_find(cloud->remote, true, &err, &point);
	if (r == -ENOENT)
		return r;
	if (r < 0) {
		model_problem(cloud->model, "the remote cannot be restored: %d %s", r, err.text);
		return r;
	}
	r = point.root.seq ? engine_root_get(cloud->engine, point.root.seq, &root) : -ENOENT;
	bool pruned = point.root.seq < cloud->model->pruned_to;
	if (r < 0 && point.root.seq && !pruned && !(r == -EIO && cloud->model->lenient))
		model_problem(cloud->model, "root %llu is in the remote, here: %d",
			      (unsigned long long)point.root.seq, r);
	if (r == 0 && (!uuid_equal(&root.pointer.segment, &point.root.segment) ||
		       root.pointer.offset != point.root.offset))
		model_problem(cloud->model, "root %llu is another one in the remote",
			      (unsigned long long)point.root.seq);
	if (ret)
		*ret = point;
	else
		restore_point_done(&point);
	return 0;
}

static void check_remote(struct sim_cloud *cloud)
{
	struct listing listing = {.cloud = cloud};
	int r = block_store_list(cloud->remote, "wal/", "", check_key, &listing, nullptr);
	invariant(r == 0);
	(void)check_root(cloud, nullptr);
}

/* ---- The uploader ---- */

static int start_plan(struct sim_cloud *cloud, const struct engine_stats *stats, struct reterr *err)
{
	const struct upload_plan_options options = {
		.store = stats->store,
		.host = "sim",
		.block_size = stats->block_size,
		.interval_ms = INTERVAL_MS,
		.session = ++cloud->session,
		.disk_max = cloud->disk_max,
		.conditional = true,
	};
	cloud->plan = sim_calloc(sizeof(*cloud->plan));
	int r = upload_plan_init(cloud->plan, &options);
	if (r == 0)
		r = upload_load_journal(&cloud->source.source, cloud->plan, err);
	cloud->io = (struct upload_io){.source = &cloud->source.source,
				       .store = cloud->remote,
				       .block_size = stats->block_size};
	return r;
}

static void closing(struct engine_model_guest *guest)
{
	struct sim_cloud *cloud = of_guest(guest);

	if (cloud->plan)
		upload_plan_done(cloud->plan);
	sim_free(cloud->plan);
	upload_io_done(&cloud->io);
	cloud->plan = nullptr;
	cloud->engine = nullptr;
}

static int opened(struct engine_model_guest *guest, struct engine *engine, struct disk *disk,
		  struct reterr *err)
{
	struct sim_cloud *cloud = of_guest(guest);
	struct engine_stats stats;

	cloud->engine = engine;
	cloud->disk = disk;
	store_segments_init(&cloud->source, engine);
	engine_stats(engine, &stats);
	int r = upload_witness(&cloud->source.source, &stats.store, stats.block_size, check_witness,
			       cloud, nullptr, err);
	if (r == 0)
		r = cloud_witness_restore(engine, nullptr, WITNESS_JOURNAL_KEPT, err);
	if (r < 0)
		return r;
	check_remote(cloud);
	engine_stats(engine, &stats);
	return stats.read_only ? 0 : start_plan(cloud, &stats, err);
}

/* Returns false if the uploader is idle. */
static bool one_step(struct sim_cloud *cloud, struct sim_random *random)
{
	struct upload_step step;
	struct upload_result result;
	bool transfers_first = sim_random_chance(random, 50);

	bool found = transfers_first ? upload_plan_transfer(cloud->plan, cloud->now_ms, &step)
				     : upload_plan_serial(cloud->plan, cloud->now_ms, &step);
	if (!found)
		found = transfers_first ? upload_plan_serial(cloud->plan, cloud->now_ms, &step)
					: upload_plan_transfer(cloud->plan, cloud->now_ms, &step);
	if (!found)
		return false;
	upload_exec(&cloud->io, cloud->plan, &step, &result);
	upload_plan_done_step(cloud->plan, cloud->now_ms, &step, &result);
	if (result.r == 0) {
		cloud->objects += step.kind == UPLOAD_BLOCK || step.kind == UPLOAD_DELTA ||
				  step.kind == UPLOAD_MANIFEST;
		cloud->evictions += step.kind == UPLOAD_EVICT;
	}
	if (result.fenced)
		model_problem(cloud->model, "the uploader met another owner: %s", result.err.text);
	return true;
}

/* Does part of the pending work, so that crashes hit every stage of an upload. */
static int step(struct engine_model_guest *guest, uint64_t seed, struct reterr *err)
{
	struct sim_cloud *cloud = of_guest(guest);
	struct sim_random random = {.state = seed};
	uint64_t steps = 1 + sim_random_below(&random, STEPS_MAX);

	if (!cloud->plan)
		return 0;
	upload_plan_changed(cloud->plan, cloud->now_ms);
	for (uint64_t i = 0; i < steps && !sim_disk_is_off(cloud->disk); i++) {
		if (!one_step(cloud, &random) || sim_random_chance(&random, 5))
			cloud->now_ms += INTERVAL_MS / 2;
	}
	return sim_disk_is_off(cloud->disk) ? reterr_set(err, -EIO, "the power is off") : 0;
}

static const struct remote_reader_ops reader_ops = {
	.read = remote_read, .frame_before = remote_frame_before, .stop = remote_stop};

static struct sim_cloud *new_cloud(void)
{
	struct sim_cloud *cloud = sim_calloc(sizeof(*cloud));
	cloud->reader.ops = &reader_ops;
	cloud->guest = (struct engine_model_guest){.reader = &cloud->reader,
						   .opened = opened,
						   .step = step,
						   .closing = closing,
						   .witnesses = true};
	int r = block_store_memory_new(PLACE_SIZE, &cloud->remote);
	invariant(r == 0);
	return cloud;
}

struct sim_cloud *sim_cloud_new(uint64_t seed, uint64_t disk_max)
{
	struct sim_cloud *cloud = new_cloud();
	cloud->session = seed << 16;
	cloud->now_ms = 1000000;
	cloud->disk_max = disk_max;
	return cloud;
}

struct copying {
	struct block_store *from, *to;
};

static int copy_one(void *arg, const char *key, uint64_t size)
{
	struct copying *c = arg;
	struct block_head head;
	uint8_t *data = sim_malloc((size_t)size);

	int r = block_store_get(c->from, key, data, (size_t)size, &head, nullptr);
	if (r == 0 && strcmp(key, "owner") == 0)
		r = block_store_replace(c->to, key, data, (size_t)size, nullptr);
	else if (r == 0)
		r = block_store_put(c->to, key, data, (size_t)size, head.first_frame, nullptr);
	sim_free(data);
	return r;
}

struct sim_cloud *sim_cloud_clone(const struct sim_cloud *from)
{
	struct sim_cloud *cloud = new_cloud();
	struct copying copying = {from->remote, cloud->remote};

	invariant(!from->engine);
	cloud->now_ms = from->now_ms;
	cloud->session = from->session + 1000;
	cloud->disk_max = from->disk_max;
	int r = block_store_list(from->remote, "", "", copy_one, &copying, nullptr);
	invariant(r == 0);
	return cloud;
}

void sim_cloud_free(struct sim_cloud *cloud)
{
	if (!cloud)
		return;
	block_store_free(cloud->remote);
	sim_free(cloud);
}

void sim_cloud_join(struct sim_cloud *cloud, struct engine_model *model)
{
	cloud->model = model;
	engine_model_set_guest(model, &cloud->guest);
}

void sim_cloud_counts(const struct sim_cloud *cloud, uint64_t *ret_objects, uint64_t *ret_evictions)
{
	*ret_objects = cloud->objects;
	*ret_evictions = cloud->evictions;
}

/* ---- All of it ---- */

/* Runs the uploader in virtual time until it is idle. */
static bool drive(struct sim_cloud *cloud)
{
	struct sim_random random = {.state = cloud->session};

	for (unsigned rounds = 0; rounds < ROUNDS_MAX; rounds++) {
		unsigned steps = 0;
		upload_plan_changed(cloud->plan, cloud->now_ms);
		while (steps < ROUND_STEPS_MAX && one_step(cloud, &random))
			steps++;
		if (steps == ROUND_STEPS_MAX || cloud->plan->backoff.state == UPLOADER_FENCED)
			break;
		if (rounds > 1 && !upload_dirty(cloud->plan) && cloud->plan->phase == PHASE_RUN &&
		    cloud->plan->draft.state < DRAFT_PRINTED && !upload_removals_wait(cloud->plan))
			return true;
		cloud->now_ms += INTERVAL_MS;
	}
	return false;
}

/* The remote must hold no object of a removed segment. */
static int check_left(void *arg, const char *text, uint64_t)
{
	const struct sim_cloud *cloud = arg;
	struct block_key key;
	int r = block_key_parse(text, &key);
	invariant(r == 0);
	if (!engine_segment_find(cloud->engine, &key.segment))
		model_problem(cloud->model, "%s is of a segment that was removed", text);
	return 0;
}

static void check_whole(struct sim_cloud *cloud)
{
	struct restore_point point;
	struct engine_segment_info info;
	struct engine_root root = {};
	char text[UUID_TEXT_LENGTH + 1];

	int r = block_store_list(cloud->remote, "wal/", "", check_left, cloud, nullptr);
	invariant(r == 0);
	if (check_root(cloud, &point) < 0) {
		model_problem(cloud->model, "there is no manifest after all was uploaded");
		return;
	}
	if (engine_root_current(cloud->engine, &root) == 0 && root.seq != point.root.seq)
		model_problem(cloud->model, "the newest root is %llu here and %llu there",
			      (unsigned long long)root.seq, (unsigned long long)point.root.seq);
	for (size_t i = 0; i < point.segment_count; i++) {
		const struct restore_segment *there = &point.segments[i];
		struct engine_segment *here = engine_segment_find(cloud->engine, &there->uuid);
		if (!here)
			continue;
		engine_segment_info(cloud->engine, here, &info);
		if (info.durable != there->length || info.durable != there->length_manifest)
			model_problem(cloud->model,
				      "segment %s: %llu bytes here, %llu there, %llu in the "
				      "manifest",
				      uuid_format(&there->uuid, text),
				      (unsigned long long)info.durable,
				      (unsigned long long)there->length,
				      (unsigned long long)there->length_manifest);
	}
	restore_point_done(&point);
}

void sim_cloud_settle(struct sim_cloud *cloud, struct disk *disk)
{
	struct reterr err = {};

	cloud->model->disk = disk;
	int r = model_open(cloud->model, &err);
	if (r < 0) {
		model_problem(cloud->model, "it cannot be opened to upload: %d %s", r, err.text);
		return;
	}
	if (!cloud->plan)
		model_problem(cloud->model, "it is read-only");
	else if (!drive(cloud))
		model_problem(cloud->model, "the uploader does not come to rest: %s",
			      cloud->plan->backoff.error.text);
	else
		check_whole(cloud);
	check_remote(cloud);
	model_abandon(cloud->model);
}
