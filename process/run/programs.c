/* Counts supervised programs by the role in which they started; see programs.h. */
#include "process/run/programs.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/model/errors.h"
#include "process/run/run_lease.h"
#include "process/run/run_lock.h"
#include "process/run/tripwire.h"

/* If this daemon can never test the lock, the supervisors were told so (fs/ctl/run.c). */
static bool may_be_locked(const char *mountpoint)
{
	const int r = run_lock_is_held(mountpoint);

	return r > 0 || r == -EMFILE || r == -ENFILE || r == -ENOMEM;
}

void programs_init(struct programs *programs, const struct programs_host *host)
{
	*programs = (struct programs){
		.host = *host, .role = 1, .may_inherit = may_be_locked(host->mountpoint)};
	mutex_init(&programs->lock, "process.programs");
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
	programs->have_run = false;
	programs->stop_until_ms = 0;
	run_table_next_role(&programs->supervisors, leads, clock_now_ms());
	mutex_unlock(&programs->lock);
}

bool programs_have_run(const struct programs *programs)
{
	return atomic_load(&programs->have_run);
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

/* ---- The fence ------------------------------------------------------------------------------- */

static bool has_inherited(struct programs *programs)
{
	if (!atomic_load(&programs->may_inherit))
		return false;
	if (may_be_locked(programs->host.mountpoint))
		return atomic_load(&programs->may_inherit); /* or a new program holds it by now */
	atomic_store(&programs->may_inherit, false);
	return false;
}

bool programs_is_fenced(struct programs *programs)
{
	return atomic_load(&programs->earlier) > 0 || has_inherited(programs);
}

int programs_check_fence(struct programs *programs, struct reterr *err)
{
	if (!programs_is_fenced(programs))
		return 0;
	return reterr_set(
		err, -EROFS,
		"a program that `protofs run` started before the last failover or mount is still "
		"running, so nothing can be changed: resume or kill that process");
}

/* ---- Orders ---------------------------------------------------------------------------------- */

static enum programs_standing standing_of(const struct programs *programs)
{
	return programs->host.standing(programs->host.arg);
}

static bool is_stopping(const struct programs *programs)
{
	return programs->host.is_stopping(programs->host.arg);
}

/* A clean stop needs fsync. On a full disk it would wait for garbage collection, and then fail. */
static bool can_stop_cleanly(struct programs *programs)
{
	return standing_of(programs) == PROGRAMS_LEADER &&
	       !programs->host.is_full(programs->host.arg);
}

bool programs_host_leads(struct programs *programs)
{
	return standing_of(programs) == PROGRAMS_LEADER && !programs_is_fenced(programs) &&
	       !is_stopping(programs);
}

bool programs_may_start(struct programs *programs)
{
	return programs_host_leads(programs) &&
	       (!programs->lease || run_lease_allows_start(programs->lease));
}

int programs_add(struct programs *programs, uint64_t *ret)
{
	if (!programs_may_start(programs))
		return -EAGAIN;
	mutex_lock(&programs->lock);
	programs->current++;
	programs->have_run = true;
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

static enum run_order order_of_role(struct programs *programs)
{
	if (standing_of(programs) == PROGRAMS_FOLLOWER ||
	    (programs->lease && !run_lease_is_valid(programs->lease)))
		return RUN_ORDER_KILL;
	if (!is_stopping(programs))
		return RUN_ORDER_RUN;
	return can_stop_cleanly(programs) ? RUN_ORDER_STOP : RUN_ORDER_KILL;
}

enum run_order programs_order(struct programs *programs, uint64_t ticket)
{
	mutex_lock(&programs->lock);
	const bool is_current = ticket == programs->role;
	mutex_unlock(&programs->lock);
	return is_current ? order_of_role(programs) : RUN_ORDER_KILL;
}

bool programs_delay_stop(struct programs *programs)
{
	const uint64_t now_ms = clock_now_ms();

	mutex_lock(&programs->lock);
	if (programs->stop_until_ms == 0)
		programs->stop_until_ms = now_ms + RUN_STOP_WAIT_MS;
	const bool waits = programs->current > 0 && now_ms < programs->stop_until_ms;
	mutex_unlock(&programs->lock);
	return waits && can_stop_cleanly(programs);
}

/* ---- Tripwires ------------------------------------------------------------------------------- */

int programs_add_tripwire(struct programs *programs, struct slice request, int device)
{
	const int anchor = tripwire_send(request, programs->host.mountpoint, device);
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
	return fits ? 0 : -ERR_TOO_MANY_COMMANDS;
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

void programs_before_error(struct programs *programs, int error)
{
	/* These two are frequent, and are answers rather than failures. */
	if (programs->tripwire_count == 0 || error == ENOENT || error == ENODATA)
		return;
	if (order_of_role(programs) == RUN_ORDER_KILL ||
	    programs->host.has_failed(programs->host.arg))
		programs_trip(programs);
}
