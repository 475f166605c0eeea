/* Mounts each copy, and compares it with the model. */
#include "tests/lib/sim/sim_disk.h"
#include "tests/system/world.h"

/* What a store without files may keep: log headers, a run, and the atoms of the roots. */
constexpr int EMPTY_BYTES_MAX = 96 << 10;

static const char *const member_names[MACHINES_MAX] = {"member 1", "member 2", "member 3"};
static struct state in_bucket;
static unsigned bucket_oldest;

static void report(void *, const struct reterr *event)
{
	trace("mounting a copy: %s", event->text);
}

void mount_copy(const char *copy, struct disk *disk, bool member, struct state *ret)
{
	const struct tree_options options = {
		.no_flusher = true, .follows = member, .member = member, .report = report};
	struct engine *engine = machine_open_offline(copy, disk, true);
	struct tree *tree = nullptr;
	struct reterr err = {};

	require(tree_open(engine, &options, &err, &tree), copy, &err);
	state_read_from(copy, engine, tree, ret);
	(void)tree_close(tree, nullptr);
	engine_abandon(engine);
}

/* A copy may lose changes that were never acknowledged, but no others. */
static void check_advances(const char *copy, const struct state *state, unsigned *oldest)
{
	const unsigned number = history_require(copy, state, *oldest);

	trace("%s has state %u", copy, number);
	if (*oldest < history_base(number))
		*oldest = history_base(number);
}

/* Mounts what would remain if a power failure lost every unflushed write. */
static void check_disk(struct machine *m)
{
	if (network_may_drop(m) || m->seen_operations == sim_disk_operations(m->disk))
		return;
	m->seen_operations = sim_disk_operations(m->disk);
	struct disk *disk = sim_disk_crash_as(m->disk, &(struct sim_choices){});
	mount_copy(member_names[m->node - 1], disk, world.count > 1, &m->seen);
	disk_free(disk);
	check_advances(member_names[m->node - 1], &m->seen, &m->oldest);
}

/* ---- What an election would recover ---- */

struct replica {
	struct engine *engine;
	struct engine_segment *segment;
};

static int read_replica(void *arg, void *data, size_t size, uint64_t offset)
{
	const struct replica *replica = arg;
	size_t got;

	return engine_read(replica->engine, replica->segment, data, size, offset, 0, &got, nullptr);
}

/* Imports into TO the segments that it lacks, and of which OTHER has no more than FROM. */
static void import_longest(struct engine *to, struct engine *from, struct engine *other)
{
	struct engine_segment_info info = {};
	struct replica replica = {.engine = from};

	while ((replica.segment = engine_segment_next(from, info.number))) {
		struct engine_segment_info rival = {};
		engine_segment_info(from, replica.segment, &info);
		struct engine_segment *segment = engine_segment_find(other, &info.uuid);
		if (segment)
			engine_segment_info(other, segment, &rival);
		if (info.length > 0 && info.length >= rival.length &&
		    !engine_segment_find(to, &info.uuid))
			require(engine_import_from(to, &info.uuid, info.length, read_replica,
						   &replica, nullptr),
				"merging two disks", nullptr);
	}
}

/*
 * A member that returns at the current point acknowledges new bytes before it has the older ones.
 * Two members at one point need only have STATE between them, since an election merges their disks.
 */
static bool have_together(const struct machine *const pair[2], unsigned state)
{
	struct disk *images[2], *disk = machine_format(1);
	struct engine *engines[2], *merged = machine_open_offline("merging", disk, false);
	struct state seen;

	for (unsigned i = 0; i < 2; i++) {
		images[i] = sim_disk_crash_as(pair[i]->disk, &(struct sim_choices){});
		engines[i] = machine_open_offline("merging", images[i], true);
	}
	import_longest(merged, engines[0], engines[1]);
	import_longest(merged, engines[1], engines[0]);
	require(engine_close(merged, nullptr), "merging", nullptr);
	for (unsigned i = 0; i < 2; i++) {
		engine_abandon(engines[i]);
		disk_free(images[i]);
	}
	mount_copy("two merged disks", disk, false, &seen);
	disk_free(disk);
	return history_has(&seen, state);
}

static void check_majorities(void)
{
	const unsigned acknowledged = history_acknowledged(FOREVER);
	const struct machine *behind[MACHINES_MAX];
	unsigned count = 0;

	for (unsigned i = 0; i < world.count; i++) {
		const struct machine *m = &world.machines[i];
		if (!network_may_drop(m) && !history_has(&m->seen, acknowledged))
			behind[count++] = m;
	}
	if (count > world.count / 2 && !(count == 2 && network_same_point(behind[0], behind[1]) &&
					 have_together(behind, acknowledged)))
		finding("state %u was acknowledged, but %u disks lack it", acknowledged, count);
}

/* ---- All copies ---- */

static void check_bucket(void)
{
	uint64_t time_ms = 0;
	struct disk *disk = bucket_clone(&time_ms);

	if (!disk) {
		in_bucket = (struct state){.top.exists = true};
		bucket_oldest = 0;
		return;
	}
	mount_copy("the bucket", disk, false, &in_bucket);
	disk_free(disk);
	check_advances("the bucket", &in_bucket, &bucket_oldest);
	(void)history_require("by its manifest's time, the bucket", &in_bucket,
			      history_acknowledged(time_ms));
}

static void check_backup(void)
{
	struct state state;
	unsigned oldest = 0;
	struct disk *disk = backup_restore(&oldest);

	if (!disk)
		return;
	mount_copy("the backup", disk, false, &state);
	disk_free(disk);
	check_advances("the backup", &state, &oldest);
}

void check_copies(void)
{
	for (unsigned i = 0; i < world.count; i++)
		check_disk(&world.machines[i]);
	check_majorities();
	if (bucket_take_changed())
		check_bucket();
	(void)history_require("by the reported lag, the bucket", &in_bucket, world.uploaded);
	if (backup_take_changed())
		check_backup();
}

const char *find_stale_copy(void)
{
	const unsigned acknowledged = history_acknowledged(FOREVER);

	for (unsigned i = 0; i < world.count; i++)
		if (!history_has(&world.machines[i].seen, acknowledged))
			return member_names[i];
	return history_has(&in_bucket, acknowledged) ? nullptr : "the bucket";
}

/* The collector leaves a small open data segment alone. */
static uint64_t open_data_size(void)
{
	struct engine_segment_info info = {};
	struct engine_segment *segment;
	const struct machine *m = world.machines;
	uint64_t size = 0;

	while (m->daemon.done != PHASE_DELETE_ALL)
		m++;
	while ((segment = engine_segment_next(m->daemon.engine, info.number))) {
		engine_segment_info(m->daemon.engine, segment, &info);
		trace("the leader keeps %u bytes of class %d", (unsigned)info.length,
		      (int)info.class);
		if (info.class == ENGINE_CLASS_TREE_DATA && !info.inherited)
			size = info.length;
	}
	return size;
}

const char *find_garbage(void)
{
	const uint64_t limit = EMPTY_BYTES_MAX + open_data_size();
	struct engine_stats stats;

	for (unsigned i = 0; i < world.count; i++) {
		struct engine *engine = world.machines[i].daemon.engine;
		if (!engine || engine_pinned_size(engine) > 0)
			return member_names[i];
		engine_stats(engine, &stats);
		trace("%s stores %u bytes", member_names[i], (unsigned)stats.bytes_stored);
		if (stats.bytes_stored > limit)
			return member_names[i];
	}
	if (bucket_size() > limit)
		return "the bucket";
	return backup_size() > limit ? "the backup" : nullptr;
}
