/* Runs protofs: without a shell, in a process group of its own, and with a clean environment. */
#ifndef PROTOFS_CSI_VOLUME_COMMAND_H
#define PROTOFS_CSI_VOLUME_COMMAND_H

#include <sys/types.h>

#include "base/buf.h"
#include "csi/config.h"
#include "csi/grpc/grpc.h"

struct csi_command {
	const struct csi_config *config;
	const char *const *args; /* from the subcommand on; ends with nullptr */
	const char *secret_dir;  /* of secret_save(), or nullptr */
	bool with_key;           /* if the Secret has a passphrase, adds --key-file */
	bool encrypts;           /* ... and also --encrypt */

	/* only for command_run() */
	uint64_t timeout_ms;
	const struct grpc_call *call; /* if set, the command ends when the server stops */
	struct buf *output;           /* if set, receives standard output and a NUL */
};

/*
 * Returns the exit status, and sets ERR's text to the last lines of standard error. -ETIMEDOUT and
 * -ECANCELED: the command was terminated. -ECHILD it died by a signal. Other -errno: it did not
 * start, or OUTPUT is full. Does not wait for a daemon that the command leaves behind.
 */
[[nodiscard]] int command_run(const struct csi_command *command, struct reterr *err);

/* Only starts it, with these descriptors as standard output and error. The caller reaps it. */
[[nodiscard]] int command_start(const struct csi_command *command, int output_fd, int error_fd,
				pid_t *ret, struct reterr *err);

#endif
