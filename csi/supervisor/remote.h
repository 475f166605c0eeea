/*
 * The driver's end of protocol.h. Each function connects if necessary. -ESRCH: no supervisor runs.
 * After any other error, the supervisor and its process may be alive.
 */
#ifndef PROTOFS_CSI_SUPERVISOR_REMOTE_H
#define PROTOFS_CSI_SUPERVISOR_REMOTE_H

#include "csi/volume/command.h"

struct remote {
	const char *dir; /* of the socket; borrowed */
	int fd;          /* -1 without a connection */
	bool repaired;   /* a process has repaired its store; the caller clears this */
};

/* The task of the supervisor's process, even if that has ended; 0 if there is none. */
[[nodiscard]] int remote_task(struct remote *remote, struct reterr *err);
/* True also if the supervisor has ended. False in doubt. */
bool remote_has_ended(struct remote *remote);

/* LABEL precedes its lines in the log. If it cannot start, remote_finish() says why. */
void remote_start(struct remote *remote, unsigned task, const char *label,
		  const struct csi_command *command);
/* Has the process killed WAIT_MS from now; 0 removes that deadline. */
int remote_limit(struct remote *remote, uint64_t wait_ms, struct reterr *err);
/* Terminates the process, which becomes TASK and has WAIT_MS to exit. */
[[nodiscard]] int remote_stop(struct remote *remote, unsigned task, uint64_t wait_ms);
/*
 * Kills the process unless it has ended. Returns its exit status or -errno, and the cause in WHY.
 * OUTPUT, unless nullptr, gets the standard output of a command that had one.
 */
int remote_finish(struct remote *remote, struct buf *output, struct reterr *why);

/* Ends the supervisor, if one runs. */
void remote_exit(struct remote *remote);

#endif
