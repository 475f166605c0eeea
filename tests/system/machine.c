/* A machine's daemon without FUSE: it assembles the product's modules as daemon/member.c does. */
#include <errno.h>

#include "cluster/cluster.h"
#include "store/adapters/segments.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/system/world.h"

constexpr int UPLOAD_INTERVAL_MS = 300;
constexpr int BUCKET_KEEP_MS = 1000;
constexpr int DATA_SEGMENT_BYTES = 256 << 10;
constexpr int CACHE_BYTES = 1 << 20; /* a killed daemon leaks its cache */

static void report(void *, const struct reterr *event)
{
	trace("reported: %s", event->text);
}

struct disk *machine_format(uint32_t node)
{
	const struct engine_format_options options = {.block_size = BLOCK_BYTES, .node = node};
	struct disk *disk = sim_disk_new(random_below(UINT64_MAX));

	require(engine_format(disk, &options, nullptr), "format", nullptr);
	return disk;
}

struct engine *machine_open_offline(const char *copy, struct disk *disk, bool read_only)
{
	const struct engine_options options = {
		.read_only = read_only, .cache_size_max = CACHE_BYTES, .reader = bucket_reader()};
	struct engine *engine = nullptr;
	struct reterr err = {};

	require(engine_open(disk, &options, &err, &engine), copy, &err);
	return engine;
}

static void start_upload(struct machine *m, struct segment_source *source, uint64_t term)
{
	struct daemon *d = &m->daemon;
	struct engine_stats stats;
	struct reterr err = {};

	engine_stats(d->engine, &stats);
	struct uploader_options options = {.block_size = BLOCK_BYTES,
					   .policy.interval_ms = UPLOAD_INTERVAL_MS,
					   .transfers = 2,
					   .policy.keep_ms = BUCKET_KEEP_MS,
					   .store = stats.store,
					   .host = "simulated",
					   .take_over = m->takes_over,
					   .report = report};
	if (d->cluster) {
		options.member =
			(struct uploader_member){.cluster.bytes = {1},
						 .term = term,
						 .alone = true, /* so it may fill an empty bucket */

						 .isolated_ms = cluster_barrier_isolated_ms,
						 .majority = cluster_barrier(d->cluster)};
		engine_set_keeper(d->engine, options.member.majority);
	}
	require(uploader_start(source, bucket_connect(), &options, &err, &d->uploader),
		"starting the upload", &err);
}

static void lead(struct machine *m)
{
	struct daemon *d = &m->daemon;
	struct cluster_status status = {.role = CLUSTER_LEADER};
	struct store_segments segments;
	struct reterr err = {};

	if (d->cluster)
		cluster_status(d->cluster, &status);
	if (status.role != CLUSTER_LEADER)
		return;
	d->acknowledged = history_acknowledged(FOREVER);
	store_segments_init(&segments, d->engine);
	start_upload(m, &segments.source, status.term);
	const struct tree_options options = {.data_size = DATA_SEGMENT_BYTES,
					     .member = d->cluster != nullptr,
					     .term = status.term,
					     .report = report};
	require(tree_open(d->engine, &options, &err, &d->tree), "mounting", &err);

	const unsigned collector = thread_start(d->process, workload_collect, m);
	const unsigned backup = thread_start(d->process, backup_repeat, m);
	(void)workload_write(m);
	thread_join(collector);
	thread_join(backup);

	struct uploader *uploader = d->uploader;
	d->uploader = nullptr;
	(void)tree_close(d->tree, nullptr);
	d->tree = nullptr;
	engine_set_keeper(d->engine, nullptr);
	uploader_free(uploader);
}

/* Nothing is evicted, but only an engine with this callback waits for the uploader's pin. */
static int wait_for_eviction(void *)
{
	return -ENOSPC;
}

static void run_role(struct machine *m, enum cluster_role role)
{
	struct daemon *d = &m->daemon;
	const bool leads = role == CLUSTER_LEADER;
	struct engine_options options = {.reader = bucket_reader(),
					 .take_over = m->takes_over,
					 .strict_root = true,
					 .cache_size_max = CACHE_BYTES,
					 .wait_for_room = wait_for_eviction,
					 .report = report};
	struct store_segments segments;
	struct reterr err = {};

	trace("member %u %s", m->node, leads ? "leads" : "follows");
	if (d->cluster)
		options.member = leads ? ENGINE_WRITER : ENGINE_FOLLOWER;
	sim_disk_set_space(m->disk, world.disk_size);
	require(engine_open(m->disk, &options, &err, &d->engine), "recovery", &err);
	store_segments_init_cluster(&segments, d->engine);
	if (d->cluster)
		cluster_attach(d->cluster, role, &segments.source,
			       leads ? nullptr : &segments.sink);
	if (leads)
		lead(m);
	else
		backup_follower(m);
	cluster_detach(d->cluster);
	struct engine *engine = d->engine;
	*d = (struct daemon){.process = d->process, .cluster = d->cluster};
	(void)engine_close(engine, nullptr);
}

static void *run_daemon(void *arg)
{
	struct machine *m = arg;
	struct daemon *d = &m->daemon;

	if (world.count > 1)
		d->cluster = network_join(m);
	while (d->process != 0)
		run_role(m, d->cluster ? cluster_role(d->cluster) : CLUSTER_LEADER);
	return nullptr;
}

const struct machine *machine_current(void)
{
	const struct machine *m = world.machines;

	while (m->daemon.process != process_current())
		m++;
	return m;
}

void machine_boot(struct machine *m)
{
	if (m->daemon.process != 0)
		return;
	m->crowded = false;
	m->daemon.process = process_new();
	(void)thread_start(m->daemon.process, run_daemon, m);
}

void machine_cut_power(struct machine *m)
{
	if (m->daemon.process == 0)
		return;
	trace("member %u loses power", m->node);
	process_kill(m->daemon.process);
	network_leave(m);
	m->daemon = (struct daemon){};
	struct disk *lost = m->disk;
	m->disk = sim_disk_crash(lost, random_below(UINT64_MAX));
	disk_free(lost);
	m->seen_operations = UINT64_MAX;
}
