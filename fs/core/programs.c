/* Counts supervised programs by the role in which they started; see programs.h. */
#include "fs/core/programs.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "engine/engine.h"
#include "fs/core/core.h"
#include "fs/fuse/worker_pool.h"
#include "process/run_lease.h"
#include "process/run_lock.h"
#include "process/tripwire.h"
#include "status/members.h"
#include "tree/tree.h"

/* If this daemon can never test the lock, the supervisors were told so (ctl/run.c). */
static bool may_be_locked(const char *mountpoint)
{
	const int r = run_lock_is_held(mountpoint);

	return r > 0 || r == -EMFILE || r == -ENFILE || r == -ENOMEM;
}

void programs_init(struct programs *programs, const char *mountpoint)
{
	*programs = (struct programs){.role = 1, .may_inherit = may_be_locked(mountpoint)};
	mutex_init(&programs->lock, "fs.programs");
	run_table_init(&programs->supervisors);
}

void programs_done(struct programs *programs)
{
	run_table_done(&programs->supervisors);
	mutex_done(&programs->lock);
}

void programs_next_role(struct programs *programs, bool leads)
{
	programs_trip(programs);
	mutex_lock(&programs->lock);
	programs->role++;
	programs->earlier += programs->current;
	programs->current = 0;
	programs->stop_until_ms = 0;
	run_table_next_role(&programs->supervisors, leads, clock_now_ms());
	mutex_unlock(&programs->lock);
}

struct run_table *fs_supervisors(struct fs *fs)
{
	return &fs->programs.supervisors;
}

int programs_hear(struct programs *programs, const char *report)
{
	if (!export_is_report(report))
		return run_table_hear(&programs->supervisors, report, clock_now_ms());
	mutex_lock(&programs->lock);
	const int r = export_hear(&programs->export, report, clock_now_ms());
	mutex_unlock(&programs->lock);
	return r;
}

void programs_export(struct programs *programs, struct export_status *ret)
{
	mutex_lock(&programs->lock);
	*ret = export_at(&programs->export, clock_now_ms());
	mutex_unlock(&programs->lock);
}

void fs_set_lease(struct fs *fs, const struct run_lease *lease)
{
	fs->programs.lease = lease;
}

/* ---- The fence ------------------------------------------------------------------------------- */

static bool has_inherited(struct fs *fs)
{
	if (!atomic_load(&fs->programs.may_inherit))
		return false;
	if (may_be_locked(fs->options.mountpoint))
		return atomic_load(
			&fs->programs.may_inherit); /* or a new program holds it by now */
	atomic_store(&fs->programs.may_inherit, false);
	return false;
}

bool fs_is_fenced(struct fs *fs)
{
	return atomic_load(&fs->programs.earlier) > 0 || has_inherited(fs);
}

int programs_check_fence(struct fs *fs, struct reterr *err)
{
	if (!fs_is_fenced(fs))
		return 0;
	return reterr_set(
		err, -EROFS,
		"a program that `protofs run` started before the last failover or mount is still "
		"running, so nothing can be changed: resume or kill that process");
}

/* ---- Orders ---------------------------------------------------------------------------------- */

enum standing { FOLLOWS, LEADS_WITHOUT_QUORUM, LEADS };

/* The cluster knows of a deposition before the role ends. */
static enum standing standing_of(const struct fs *fs)
{
	const struct fs_cluster *cluster = fs->options.cluster;
	struct members_status status;

	if (fs->options.read_only || fs_only_reads(fs))
		return FOLLOWS;
	if (!cluster)
		return LEADS;
	cluster->status(cluster->arg, &status);
	if (!status.is_leader || status.fenced[0])
		return FOLLOWS;
	return status.majority ? LEADS : LEADS_WITHOUT_QUORUM;
}

/* A clean stop needs fsync. On a full disk it would wait for garbage collection, and then fail. */
static bool can_stop_cleanly(struct fs *fs)
{
	if (standing_of(fs) != LEADS)
		return false;
	return !fs->options.cluster ||
	       !(engine_disk_is_full(fs->engine) || tree_is_full(fs_state(fs, FS_MODULE_TREE)));
}

bool fs_is_stopping(const struct fs *fs)
{
	return workers_are_stopping(fs->workers);
}

bool fs_leads(struct fs *fs)
{
	return standing_of(fs) == LEADS && !fs_is_fenced(fs) && !fs_is_stopping(fs);
}

bool programs_may_start(struct fs *fs)
{
	return fs_leads(fs) && (!fs->programs.lease || run_lease_allows_start(fs->programs.lease));
}

int programs_add(struct fs *fs, uint64_t *ret)
{
	struct programs *programs = &fs->programs;

	if (!programs_may_start(fs))
		return -EAGAIN;
	mutex_lock(&programs->lock);
	programs->current++;
	run_table_set_programs(&programs->supervisors, programs->current);
	*ret = programs->role;
	mutex_unlock(&programs->lock);
	return 0;
}

void programs_remove(struct programs *programs, uint64_t ticket)
{
	mutex_lock(&programs->lock);
	if (ticket == programs->role)
		programs->current--;
	else
		programs->earlier--;
	run_table_set_programs(&programs->supervisors, programs->current);
	mutex_unlock(&programs->lock);
}

static enum run_order order_of_role(struct fs *fs)
{
	if (standing_of(fs) == FOLLOWS)
		return RUN_ORDER_KILL;
	if (!fs_is_stopping(fs))
		return RUN_ORDER_RUN;
	return can_stop_cleanly(fs) ? RUN_ORDER_STOP : RUN_ORDER_KILL;
}

enum run_order programs_order(struct fs *fs, uint64_t ticket)
{
	mutex_lock(&fs->programs.lock);
	const bool is_current = ticket == fs->programs.role;
	mutex_unlock(&fs->programs.lock);
	return is_current ? order_of_role(fs) : RUN_ORDER_KILL;
}

bool programs_delay_stop(struct fs *fs)
{
	struct programs *programs = &fs->programs;
	const uint64_t now_ms = clock_now_ms();

	mutex_lock(&programs->lock);
	if (programs->stop_until_ms == 0)
		programs->stop_until_ms = now_ms + RUN_STOP_WAIT_MS;
	const bool waits = programs->current > 0 && now_ms < programs->stop_until_ms;
	mutex_unlock(&programs->lock);
	return waits && can_stop_cleanly(fs);
}

/* ---- Tripwires ------------------------------------------------------------------------------- */

int programs_add_tripwire(struct fs *fs, struct slice request)
{
	struct programs *programs = &fs->programs;
	const int anchor =
		tripwire_send(request, fs->options.mountpoint, fuse_session_fd(fs->session));
	unsigned count = 0;

	if (anchor < 0)
		return anchor;
	mutex_lock(&programs->lock);
	for (unsigned i = 0; i < programs->tripwire_count; i++) {
		if (tripwire_is_cut(programs->tripwires[i])) /* its program has ended */
			close(programs->tripwires[i]);
		else
			programs->tripwires[count++] = programs->tripwires[i];
	}
	const bool fits = count < RUN_COMMANDS_MAX;
	if (fits)
		programs->tripwires[count++] = anchor;
	else
		close(anchor);
	programs->tripwire_count = count;
	mutex_unlock(&programs->lock);
	return fits ? 0 : -EUSERS;
}

/* The count falls last, so that no other worker replies before the signals are sent. */
void programs_trip(struct programs *programs)
{
	mutex_lock(&programs->lock);
	for (unsigned i = 0; i < programs->tripwire_count; i++) {
		/* A child that is being spawned has a copy, so closing is not enough. */
		(void)shutdown(programs->tripwires[i], SHUT_RDWR);
		close(programs->tripwires[i]);
	}
	programs->tripwire_count = 0;
	mutex_unlock(&programs->lock);
}

/* Such a leader is about to step down. */
static bool has_failed_store(const struct fs *fs)
{
	struct engine_stats stats;

	if (!fs->options.cluster)
		return false;
	engine_stats(fs->engine, &stats);
	return stats.read_only;
}

void programs_before_error(struct fs *fs, int error)
{
	/* These two are frequent, and are answers rather than failures. */
	if (fs->programs.tripwire_count == 0 || error == ENOENT || error == ENODATA)
		return;
	if (order_of_role(fs) == RUN_ORDER_KILL || has_failed_store(fs))
		programs_trip(&fs->programs);
}
