/* Creates, suspends, resumes and frees a filesystem and its modules. session.c mounts it. */
#include "fs/fs.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/invariant.h"
#include "base/thread/periodic.h"
#include "base/thread/waiting.h"
#include "engine/engine.h"
#include "fs/atoms/views.h"
#include "fs/core/cluster/flock.h"
#include "fs/core/cluster/followed.h"
#include "fs/core/core.h"
#include "fs/core/errors.h"
#include "fs/core/files/text.h"
#include "fs/core/mount_flags.h"
#include "fs/core/notifier.h"
#include "fs/core/reply/open_table.h"
#include "fs/core/reply/readdir_cache.h"
#include "fs/ctl/call.h"
#include "fs/dispatch.h"
#include "fs/follow.h"
#include "fs/fuse/authors.h"
#include "fs/fuse/load.h"
#include "fs/fuse/worker_pool.h"
#include "fs/posix/view_snap.h"
#include "fs/shared/role/orphans.h"
#include "fs/shared/role/read_lease.h"
#include "fs/shared/role/writers.h"
#include "tree/tree.h"

/* Unless the user has set the number of receivers. Under pgbench, four gain no more than two. */
constexpr int SPARE_RECEIVERS = 2;

/* Few, because a worker that blocks is replaced, and most requests take less time than a wakeup. */
static unsigned receivers_default(void)
{
	constexpr int RECEIVERS_MAX = 4;
	long processors = sysconf(_SC_NPROCESSORS_ONLN);
	if (processors < 4)
		return 1;
	return processors / 2 < RECEIVERS_MAX ? (unsigned)(processors / 2) : RECEIVERS_MAX;
}

static void options_fill(struct fs *fs, const struct fs_options *options)
{
	fs->options = *options;
	fs->options.read_only |= fs_follows(fs);
	if (sysconf(_SC_NPROCESSORS_ONLN) < 2)
		fs->options.spin_us = 0; /* spinning would starve the caller */
	if (fs->options.blob_size_max == 0)
		fs->options.blob_size_max = FS_BLOB_SIZE_MAX_DEFAULT;
	fs->uid = options->uid_set ? options->uid : getuid();
	fs->gid = options->gid_set ? options->gid : getgid();
}

void fs_prepare_stop(struct fs *fs, uint64_t wait_ms)
{
	uint64_t deadline_ms = clock_now_ms() + wait_ms;
	const struct remote_caller caller = {.gone = waiting_is_past, .arg = &deadline_ms};

	view_snap_prepare_stop(fs, &caller);
	tree_prepare_stop(fs_state(fs, FS_MODULE_TREE), &caller);
}

static void stop_waiting(void *arg)
{
	struct fs *fs = arg;

	programs_trip(&fs->programs);
	writers_stop(fs);
	followed_stop(fs, true);
	flock_table_stop(fs->flocks, true);
	if (fs->options.ending)
		fs->options.ending(fs->options.ending_arg, fs);
	if (fs->options.cluster)
		fs->options.cluster->stop(fs->options.cluster->arg);
	if (fs->options.cloud)
		fs->options.cloud->stop(fs->options.cloud->arg);
}

static void look_at_callers(void *arg)
{
	const struct fs *fs = arg;
	workers_poll(fs->workers);
}

static bool tick(void *arg)
{
	const struct fs *fs = arg;
	return interrupt_poll(fs->watch);
}

static bool delays_stop(void *arg)
{
	struct fs *fs = arg;

	return programs_delay_stop(&fs->programs);
}

static void caller_left(void *arg)
{
	const struct fs *fs = arg;
	engine_caller_left(fs->engine);
}

/* The first request of a role has been answered. */
static void ready(void *arg)
{
	struct fs *fs = arg;

	session_ready(fs);
	if (!fs->had_role[FS_ROLE_LEADER])
		return;
	workers_block();
	open_table_invalidate(fs);
}

/* ---- One role -------------------------------------------------------------------------------- */

static int role_begin(struct fs *fs, struct engine *e, bool is_first, struct reterr *err)
{
	struct engine_stats stats;

	fs->engine = e;
	engine_stats(e, &stats);
	fs->errors_before += stats.errors;
	int r = 0;
	for (size_t i = 0; i < FS_MODULES && r == 0; i++) {
		void *state = fs->states[i];
		r = fs_modules[i]->start(fs, err, &state);
		fs->states[i] = state;
	}
	if (r == 0 && fs->options.cluster)
		r = orphans_start(fs, &fs->orphans);
	if (r == 0)
		r = writers_begin_role(fs, is_first);
	if (r == 0 && is_first && !fs->locks && (fs->options.cluster || fs_follows(fs)))
		r = followed_new(&fs->followed);
	if (r == 0) {
		followed_begin_role(fs);
		in_start_sweeping(fs);
	}
	return r == 0 && fs_follows(fs) ? follow_start(fs) : r;
}

int fs_finish(struct fs *fs, struct reterr *err)
{
	int result = 0;

	writers_end_role(fs);
	orphans_stop(&fs->orphans);
	(void)periodic_join(fs->follower);
	/* Continue after a failure: every module must flush its data and stop its threads. */
	for (size_t i = 0; i < FS_MODULES; i++) {
		if (!fs_modules[i]->finish || !fs->states[i])
			continue;
		int r = fs_modules[i]->finish(fs, fs->states[i], result < 0 ? nullptr : err);
		if (result == 0)
			result = r;
	}
	return result;
}

/* SUSPEND: another role follows. */
static void role_end(struct fs *fs, bool suspend)
{
	(void)fs_finish(fs, nullptr);
	periodic_stop(&fs->follower);
	if (suspend && fs->states[FS_MODULE_TREE])
		followed_end_role(fs);
	follow_grace_end(&fs->grace);
	for (size_t i = FS_MODULES; i-- > 0;) {
		const struct module *module = fs_modules[i];
		if (fs->states[i] && suspend && module->suspend) {
			module->suspend(fs, fs->states[i]);
			continue;
		}
		if (fs->states[i] && module->stop)
			module->stop(fs, fs->states[i]);
		fs->states[i] = nullptr;
	}
	if (fs->nodes)
		node_table_clear(fs->nodes);
	fs->engine = nullptr;
}

void fs_suspend(struct fs *fs)
{
	role_end(fs, true);
	memset(fs->kinds, 0, sizeof(fs->kinds));
	memset(fs->subtypes, 0, sizeof(fs->subtypes));
	atomic_store(&fs->has_forwarded, false);
	atomic_store(&fs->has_own_changes, false);
	fs->atoms_end = (struct remote_length){.length = 0};
}

int fs_resume(struct fs *fs, struct engine *e, const struct fs_options *options, struct reterr *err)
{
	const bool wrote = !fs_only_reads(fs);

	invariant(fs->opens && !fs->engine);
	fs->had_role[fs->options.role] = true;
	options_fill(fs, options);
	programs_next_role(&fs->programs, options->role != FS_ROLE_FOLLOWER);
	flock_table_stop(fs->flocks, false);
	followed_stop(fs, false);
	const bool updates_resume = writers_resume(fs);
	int r = role_begin(fs, e, false, err);
	if (r < 0) {
		fs_suspend(fs);
		return r;
	}
	open_table_resume(fs, wrote, updates_resume);
	workers_resume(fs->workers);
	return 0;
}

/* ---- The mount ------------------------------------------------------------------------------- */

static int parts_new(struct fs *fs)
{
	const struct interrupt_watch_options watch = {
		.begin = look_at_callers, .answered = caller_left, .arg = fs};
	const unsigned receivers = fs->options.receivers;
	struct workers_options workers = {.listeners = receivers ? receivers : receivers_default(),
					  .spares = receivers ? 0 : SPARE_RECEIVERS,
					  .spin_us = fs->options.spin_us,
					  .ready = ready,
					  .tick = tick,
					  .tick_ms = INTERRUPT_POLL_MS,
					  .delays_stop = delays_stop,
					  .drain = writers_drain,
					  .repeated = writers_repeated,
					  .ending = stop_waiting,
					  .stuck = session_abort,
					  .arg = fs};

	bulk_init(&fs->bulk);
	int r = error_ring_new(&fs->errors);
	if (r == 0)
		r = node_table_new(&fs->nodes);
	if (r == 0)
		r = notifier_new(&fs->notifier);
	if (r == 0)
		r = handle_list_new(text_free, &fs->texts);
	if (r == 0)
		r = handle_list_new(ctl_call_free, &fs->calls);
	if (r == 0)
		r = load_new(&fs->meter.load);
	if (r == 0)
		r = authors_new(&fs->authors);
	workers.load = fs->meter.load;
	if (r == 0)
		r = workers_new(&workers, &fs->workers);
	if (r == 0)
		r = interrupt_watch_new(&watch, &fs->watch);
	if (r == 0)
		r = mount_flags_new(fs->options.fuse_options, &fs->mount_flags);
	if (r == 0 && fs->options.cluster)
		mount_flags_imply_dirsync(fs->mount_flags, fs_is_shared, fs);
	if (r == 0)
		r = readdir_cache_new(session_drop_listing, fs, &fs->readdir_cache);
	if (r == 0)
		r = flock_table_new(&fs->flocks);
	if (r == 0 && fs->options.role != FS_ROLE_STANDALONE)
		r = handle_list_new(open_table_free_file, &fs->opens);
	return r;
}

int fs_new(struct engine *e, const struct fs_options *options, struct reterr *err, struct fs **ret)
{
	struct fs *fs = calloc(1, sizeof(*fs));
	if (!fs)
		return -ENOMEM;
	mutex_init(&fs->atoms_lock, "fs.atoms");
	mutex_init(&fs->names_lock, "fs.names");
	for (size_t i = 0; i < ARRAY_SIZE(fs->drafts.turns); i++)
		mutex_init(&fs->drafts.turns[i], "fs.publishing");
	mutex_init(&fs->change_times.lock, "fs.change_times");
	unlinked_init(&fs->unlinked);
	revoked_init(&fs->revoked, options->role != FS_ROLE_STANDALONE && !options->fence_programs);
	naming_init(&fs->naming);
	mappings_init(&fs->mappings);
	run_host_init(fs, options->mountpoint);
	fs->modules = fs_modules;
	fs->wrap_ops = options->cluster ? read_lease_operations : nullptr;
	fs->started_ns = clock_wall_ns();
	options_fill(fs, options);

	int r = fence_check_options(options, err);
	if (r == 0)
		r = parts_new(fs);
	if (r == 0)
		r = role_begin(fs, e, true, err);
	if (r < 0) {
		fs_free(fs);
		return r;
	}
	*ret = fs;
	return 0;
}

int fs_unmount(struct fs *fs, struct reterr *err)
{
	session_end(fs);
	if (!fs->options.cloud && !fs->options.cluster) /* others get fs_prepare_stop() */
		view_snap_prepare_stop(fs, nullptr);
	return fs_finish(fs, err);
}

void fs_free(struct fs *fs)
{
	if (!fs)
		return;
	session_end(fs);
	role_end(fs, false);
	writers_free(fs);
	notifier_free(fs->notifier);
	node_table_free(fs->nodes);
	handle_list_free(fs->texts);
	handle_list_free(fs->calls);
	workers_free(fs->workers);
	load_free(fs->meter.load);
	authors_free(fs->authors);
	interrupt_watch_free(fs->watch);
	readdir_cache_free(fs->readdir_cache);
	mount_flags_free(fs->mount_flags);
	bulk_done(&fs->bulk);
	error_ring_free(fs->errors);
	flock_table_free(fs->flocks);
	followed_free(fs->followed);
	handle_list_free(fs->opens);
	revoked_done(&fs->revoked);
	mutex_done(&fs->atoms_lock);
	mutex_done(&fs->names_lock);
	for (size_t i = 0; i < ARRAY_SIZE(fs->drafts.turns); i++)
		mutex_done(&fs->drafts.turns[i]);
	free(fs->drafts.rows);
	mutex_done(&fs->change_times.lock);
	unlinked_done(&fs->unlinked);
	naming_done(&fs->naming);
	mappings_done(&fs->mappings);
	programs_done(&fs->programs);
	free(fs);
}

void fs_stop(struct fs *fs)
{
	workers_stop(fs->workers);
}

void fs_replicated(struct fs *fs)
{
	periodic_wake(fs->follower);
}
