/*
 * `protofs-csi volume`: the parent of one volume's protofs processes. It runs one at a time for the
 * driver, keeps its result, and outlives the driver. It decides nothing about the volume.
 */
#ifndef PROTOFS_CSI_SUPERVISOR_SUPERVISOR_H
#define PROTOFS_CSI_SUPERVISOR_SUPERVISOR_H

#include "base/reterr.h"

struct supervisor_options {
	const char *program; /* protofs */
	const char *dir;     /* of the socket */
	bool detach;         /* go on in the background, once the socket listens */
	int stop_fd;         /* once it is readable, stop the process and return; -1: never */
	/* Ends a supervisor that no driver knows, such as one whose pod has started too late. */
	bool (*is_released)(const void *arg);
	const void *arg;
};

/* Returns 0 when the volume is released, or after a stop. The process must be single-threaded. */
[[nodiscard]] int supervisor_run(const struct supervisor_options *options, struct reterr *err);

#endif
