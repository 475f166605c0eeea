/* One run: random faults, then calm. All copies must catch up, and then release deleted data. */
#include "tests/lib/sim/sim_disk.h"
#include "tests/system/world.h"

constexpr int STEPS = 30;
constexpr int STEP_REQUESTS = 120;
constexpr int STEP_MS = 1000;
constexpr int SETTLE_MS = 180000;
constexpr int CALM_BUCKET_MS = 4;

struct world world;

/* All machines are lost for good, and a single one continues from DISK. */
static void continue_from(const char *copy, struct disk *disk, bool takes_over)
{
	struct state state;

	if (!disk)
		return;
	trace("continuing from %s", copy);
	for (unsigned i = 0; i < world.count; i++)
		machine_cut_power(&world.machines[i]);
	mount_copy(copy, disk, false, &state);
	(void)history_require(copy, &state, 0);
	history_rewind(&state);
	world.count = 1;
	world.uploaded = 0;
	world.machines[0] = (struct machine){.node = 1, .disk = disk, .takes_over = takes_over};
	network_init();
	if (!takes_over)
		bucket_create();
	check_copies();
	machine_boot(&world.machines[0]);
}

/* Another program takes nearly all free space. */
static void crowd(struct machine *m)
{
	struct disk_space space;

	if (!m->daemon.engine)
		return;
	trace("the disk of member %u fills up", m->node);
	require(m->disk->ops->space(m->disk, &space), "statfs", nullptr);
	sim_disk_set_space(m->disk, space.total - space.available + random_below(2 << 20));
	m->crowded = true;
}

static void repair_all(void)
{
	network_isolate(0);
	for (unsigned i = 0; i < world.count; i++) {
		sim_disk_set_space(world.machines[i].disk, world.disk_size);
		machine_boot(&world.machines[i]);
	}
}

static void inject_fault(void)
{
	struct machine *m = &world.machines[random_below(world.count)];
	const uint64_t percent = random_below(100);
	uint64_t time_ms;
	unsigned oldest;

	if (percent < 8) {
		repair_all();
		machine_cut_power(m);
		if (world.count == 1 || random_below(3) == 0)
			machine_boot(m);
	} else if (percent < 13) {
		network_isolate(m->node);
	} else if (percent < 16) {
		crowd(m);
	} else if (percent < 22) {
		const unsigned faults = random_below(4) == 0 ? 200 : 0;
		bucket_set_weather((uint64_t)CALM_BUCKET_MS << random_below(6), faults);
	} else if (percent < 36) {
		repair_all();
	} else if (percent < (world.count == 1 ? 40 : 37)) {
		if (random_below(3) == 0)
			continue_from("the backup", backup_restore(&oldest), false);
		else
			continue_from("the bucket", bucket_clone(&time_ms), true);
	}
}

static bool workload_is_done(void)
{
	for (unsigned i = 0; i < world.count; i++)
		if (world.machines[i].daemon.done == world.phase)
			return true;
	return false;
}

/* Runs PHASE until FIND names no more copy. */
static void settle(enum phase phase, const char *(*find)(void), const char *complaint)
{
	const uint64_t deadline_ms = now_ms() + SETTLE_MS;
	const char *copy;

	world.phase = phase;
	do {
		thread_sleep(random_below(STEP_MS));
		check_copies();
		copy = workload_is_done() ? find() : "the leader";
	} while (copy && now_ms() < deadline_ms);
	if (copy)
		finding("%s %s", copy, complaint);
}

void scenario_run(const char *directory)
{
	world.directory = directory;
	world.count = random_below(2) ? MACHINES_MAX : 1;
	world.disk_size = (uint64_t)20 << 20 << random_below(2);
	for (unsigned i = 0; i < world.count; i++)
		world.machines[i] = (struct machine){.node = i + 1, .disk = machine_format(i + 1)};
	history_rewind(&(struct state){.top.exists = true});
	network_init();
	bucket_create();
	repair_all();
	for (unsigned i = 0; i < STEPS; i++) {
		io_await(1 + random_below((uint64_t)STEP_REQUESTS * world.count), STEP_MS);
		check_copies();
		inject_fault();
	}
	repair_all();
	bucket_set_weather(CALM_BUCKET_MS, 0);
	settle(PHASE_LAST_WRITE, find_stale_copy, "never catches up");
	settle(PHASE_DELETE_ALL, find_garbage, "never frees the space of deleted files");
}
