/*
 * A protofs process that outlives a call. A thread copies its messages to the driver's log, and
 * kills it at its deadline. That also fails every system call that waits for a hung daemon.
 */
#ifndef PROTOFS_CSI_NODE_RUNNER_H
#define PROTOFS_CSI_NODE_RUNNER_H

#include "csi/volume/command.h"

struct runner;

/* LABEL precedes its lines in the log, and is borrowed. */
MUST_CHECK int runner_start(const struct csi_command *command, const char *label,
			    struct runner **ret, struct reterr *err);

/* Moves the deadline to WAIT_MS from now; 0 removes it. */
void runner_limit(struct runner *runner, uint64_t wait_ms);
void runner_terminate(struct runner *runner);
bool runner_has_ended(const struct runner *runner);

/*
 * Kills the process unless it has ended, frees *RUNNER and sets it to NULL. Returns the exit status,
 * or -ECHILD after a signal. WHY gets the cause: usually the last message.
 */
int runner_finish(struct runner **runner, struct reterr *why);

#endif
