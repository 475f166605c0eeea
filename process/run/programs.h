/*
 * The programs that `protofs run` supervises, and the fence against those of an earlier role.
 *
 * A supervisor registers a program by opening .ctl/run for writing. The program's processes inherit
 * that file, so the kernel releases it only when the last of them has exited.
 *
 *               fs_stop() while this member leads           the role ends
 *    RUN ----------------------------------------> STOP ------------------> KILL
 *     |                                                                      ^
 *     +-- it is deposed, loses its lease, or stops without a quorum or space +
 *
 * 1. In STOP the role goes on until all programs have ended, for at most RUN_STOP_WAIT_MS.
 * 2. A program may have cached what another leader has changed since. So while a program of an
 *    earlier role exists, the mount is fenced: it accepts no change, and registers no program.
 * 3. The same holds while a program of an earlier daemon exists (run_lock.h).
 * 4. A leader that stays fenced hands over (daemon/serve.c).
 * 5. A program with a tripwire (tripwire.h) gets no error that a failover causes. The daemon
 *    kills it before such a reply, and before it cancels the waits of a role.
 *
 * No rule depends on a clock for safety, or on seeing the processes. Thread-safe; the mutex is
 * taken before that of the supervisors' table.
 */
#ifndef PROTOFS_PROCESS_RUN_PROGRAMS_H
#define PROTOFS_PROCESS_RUN_PROGRAMS_H

#include <stdatomic.h>

#include "base/lock.h"
#include "base/slice.h"
#include "process/run/run_order.h"
#include "process/run/run_table.h"
#include "status/export.h"

enum programs_standing { PROGRAMS_FOLLOWER, PROGRAMS_LEADER_WITHOUT_QUORUM, PROGRAMS_LEADER };

/* What the rules need to know of the mount. The functions are called without a lock. */
struct programs_host {
	const char *mountpoint; /* canonical; borrowed */
	enum programs_standing (*standing)(void *arg);
	bool (*is_stopping)(void *arg);
	bool (*is_full)(void *arg);    /* a cluster member whose disk is full */
	bool (*has_failed)(void *arg); /* a cluster member whose store has failed */
	void *arg;
};

struct programs {
	struct programs_host host;
	struct mutex lock;
	uint64_t role;           /* counts the roles from 1; under LOCK */
	unsigned current;        /* programs of this role; under LOCK */
	atomic_bool have_run;    /* in this role */
	uint64_t stop_until_ms;  /* 0 before STOP; under LOCK */
	atomic_uint earlier;     /* programs of earlier roles; written under LOCK */
	atomic_bool may_inherit; /* an earlier daemon's programs are not known to have ended */
	int tripwires[RUN_COMMANDS_MAX]; /* their anchors; under LOCK */
	atomic_uint tripwire_count;      /* written under LOCK */
	struct export_record export;     /* under LOCK */
	struct run_table supervisors;
	struct run_lease *lease; /* of a leader, or nullptr; constant while requests are served */
};

void programs_init(struct programs *programs, const struct programs_host *host);
void programs_done(struct programs *programs);

/* Call between two roles. */
void programs_next_role(struct programs *programs, bool leads);
/* Call repeatedly after fs_stop(). Whether the role should go on, for programs that are stopping. */
bool programs_delay_stop(struct programs *programs);

/* Whether a program has started in this role. */
bool programs_have_run(const struct programs *programs);
/* Whether a program of an earlier role or daemon still exists. */
bool programs_is_fenced(struct programs *programs);
/* -EROFS if programs_is_fenced(), and ERR says why. */
[[nodiscard]] int programs_check_fence(struct programs *programs, struct reterr *err);

/* Whether the mount leads with a quorum, and is neither fenced nor stopping. */
bool programs_host_leads(struct programs *programs);
/* Whether programs_host_leads(), and the lease allows a start. */
bool programs_may_start(struct programs *programs);
/* Registers a program, and sets RET to its nonzero ticket. -EAGAIN unless one may start. */
[[nodiscard]] int programs_add(struct programs *programs, uint64_t *ret);
void programs_remove(struct programs *programs, uint64_t ticket);
/* What the supervisor of TICKET has to do: RUN_ORDER_RUN, RUN_ORDER_STOP or RUN_ORDER_KILL. */
enum run_order programs_order(struct programs *programs, uint64_t ticket);

/* Answers a supervisor's REQUEST for the FUSE DEVICE. -ERR_TOO_MANY_COMMANDS: there are RUN_COMMANDS_MAX; or as tripwire_send(). */
[[nodiscard]] int programs_add_tripwire(struct programs *programs, struct slice request,
					int device);
/* Kills the programs that have a tripwire. */
void programs_trip(struct programs *programs);
/* Call before replying with the errno ERROR. */
void programs_before_error(struct programs *programs, int error);

/* Takes a supervisor's REPORT on its command or its export. Errors as run_table_hear(). */
[[nodiscard]] int programs_hear(struct programs *programs, const char *report);
void programs_export(struct programs *programs, struct export_status *ret);

#endif
