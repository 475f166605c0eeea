/*
 * A protofs process of the supervisor. A thread copies its messages to the log, and
 * kills it at its deadline. That also fails every system call that waits for a hung daemon.
 */
#ifndef PROTOFS_CSI_SUPERVISOR_RUNNER_H
#define PROTOFS_CSI_SUPERVISOR_RUNNER_H

#include "csi/volume/command.h"

struct runner;

/* LABEL precedes its lines in the log, and is borrowed. OUTPUT_FD, unless -1, is its standard output. */
[[nodiscard]] int runner_start(const struct csi_command *command, const char *label, int output_fd,
			       struct runner **ret, struct reterr *err);

/* Moves the deadline to WAIT_MS from now; 0 removes it. */
void runner_limit(struct runner *runner, uint64_t wait_ms);
void runner_terminate(struct runner *runner);
bool runner_has_ended(const struct runner *runner);
/* Whether the process has reported a repair of its store since the last call. */
bool runner_take_repaired(struct runner *runner);

/*
 * Kills the process unless it has ended, frees *RUNNER and sets it to nullptr. Returns the exit status,
 * or -ECHILD after a signal. WHY gets the cause: usually the last message.
 */
int runner_finish(struct runner **runner, struct reterr *why);

#endif
