/* Slow incremental backups of the running leader, and restores of the latest one. */
#include "admin/backup/backup.h"

#include <limits.h>
#include <stdio.h>

#include "admin/backup/backup_dir.h"
#include "admin/restore/restore.h"
#include "admin/target/call.h"
#include "base/buf.h"
#include "codec/point_file.h"
#include "tests/system/world.h"

constexpr int BACKUP_PERIOD_MS = 2500;
constexpr int FOLLOWER_PERIOD_MS = 5000;
constexpr int SEGMENT_MS = 100;

static char latest[PATH_MAX]; /* the directory of the last complete backup; "": none */
static unsigned latest_oldest;
static bool changed;

static int segment_copied(void *)
{
	changed = true;
	io_delay(SEGMENT_MS);
	return 0;
}

static const struct target_ops *engine_ops;

/* Answers in place of a follower's tree. */
static int describe_loss(struct target *target, struct call *call)
{
	if (call->id != CALL_LOST)
		return engine_ops->call(target, call);
	return network_may_drop(machine_current())
		       ? buf_append_text(call->output, "its disk is full\n")
		       : 0;
}

static int describe_point(struct target *target, struct point_file *ret, struct reterr *err)
{
	const int r = engine_ops->point(target, ret, err);

	ret->of_follower = machine_current()->daemon.tree == nullptr;
	return r;
}

static void backup_once(struct machine *m)
{
	const struct backup_options options = {.copied = segment_copied};
	const bool leads = m->daemon.tree != nullptr;
	const unsigned oldest = leads ? m->daemon.acknowledged : m->oldest;
	char uuid[UUID_TEXT_LENGTH + 1], path[PATH_MAX];
	struct backup_result result;
	struct engine_stats stats;
	struct target *target = nullptr;
	struct reterr err = {};

	engine_stats(m->daemon.engine, &stats);
	(void)snprintf(path, sizeof(path), "%s/%s", world.directory,
		       uuid_format(&stats.store, uuid));
	require(target_of_engine(m->daemon.engine, &target), "backing up", nullptr);
	engine_ops = target->ops;
	struct target_ops ops = *engine_ops;
	ops.point = describe_point;
	ops.call = describe_loss;
	target->ops = &ops;
	const bool was_whole = !network_may_drop(m);
	trace("a backup begins");
	int r = backup_run(target, path, &options, &result, &err);
	trace("the backup ends with %d %s", r, err.text);
	if (r == 0 && (leads || (was_whole && world.phase == PHASE_RANDOM))) {
		(void)snprintf(latest, sizeof(latest), "%s", path);
		latest_oldest = oldest;
	} else if (!m->crowded && was_whole) { /* a full disk breaks its pin */
		require(r, "backing up", &err);
	}
	changed = true;
	target_close(target);
}

void *backup_repeat(void *arg)
{
	struct machine *m = arg;
	struct daemon *d = &m->daemon;

	while (!d->closing && d->done != PHASE_DELETE_ALL) {
		const bool random = world.phase == PHASE_RANDOM;
		(void)thread_wait(&d->closing,
				  now_ms() + random_below(random ? BACKUP_PERIOD_MS : SEGMENT_MS));
		if (!d->closing && world.phase == PHASE_RANDOM)
			backup_once(m);
	}
	if (!d->closing)
		backup_once(m);
	return nullptr;
}

void backup_follower(struct machine *m)
{
	struct daemon *d = &m->daemon;

	while (!d->closing) {
		(void)thread_wait(&d->closing, now_ms() + random_below(FOLLOWER_PERIOD_MS));
		if (!d->closing && world.phase == PHASE_RANDOM)
			backup_once(m);
	}
}

bool backup_take_changed(void)
{
	const bool result = changed;

	changed = false;
	return result;
}

struct disk *backup_restore(unsigned *ret_oldest)
{
	struct restore_from *from = nullptr;
	struct restore_result result;
	struct reterr err = {};

	if (!latest[0])
		return nullptr;
	require(restore_from_backup(latest, &(struct restore_options){}, &err, &from),
		"opening the backup", &err);
	struct disk *disk = machine_format(1);
	struct engine *engine = machine_open_offline("restoring", disk, false);
	require(restore_run(from, engine, nullptr, &result, &err), "restoring", &err);
	require(engine_close(engine, &err), "restoring", &err);
	from->ops->close(from);
	*ret_oldest = latest_oldest;
	return disk;
}

static int add_size(void *arg, const struct uuid *, uint64_t size)
{
	*(uint64_t *)arg += size;
	return 0;
}

uint64_t backup_size(void)
{
	struct backup_dir dir;
	uint64_t size = 0;

	if (!latest[0])
		return UINT64_MAX;
	require(backup_dir_open(latest, &dir, nullptr), "opening the backup", nullptr);
	require(backup_dir_list(&dir, add_size, &size, nullptr), "listing the backup", nullptr);
	require(backup_dir_list_others(&dir, add_size, &size, nullptr), "listing the backup",
		nullptr);
	backup_dir_close(&dir);
	return size;
}
