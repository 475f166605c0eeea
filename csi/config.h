/* The driver's command line. It is constant once the driver serves, and its paths are absolute. */
#ifndef PROTOFS_CSI_CONFIG_H
#define PROTOFS_CSI_CONFIG_H

#include <stdint.h>

constexpr int CSI_NAME_MAX = 63;

struct csi_config {
	const char *name;    /* of the driver */
	const char *program; /* protofs: a path, or a name to find in PATH */
	const char *host;    /* the node's name, or the controller's; manifests record it */
	const char *socket;
	const char *state_dir; /* exists; nullptr with SHARED */
	const char *
		shared; /* the mountpoint of a cluster's member, whose directories are the volumes */
	const char *file_root; /* nullptr: file:// is refused */
	bool pod_identity;     /* volumes without credentials may use the identity of this pod */
	const char *service_account;

	/* only on a node */
	const char *run_dir; /* exists */
	uint64_t check_interval_ms, hang_timeout_ms, keep_released_ms;
	const char *
		volume_pod; /* the file of the template; nullptr: supervisors are plain processes */
	const char *self;   /* protofs-csi: a path, or a name to find in PATH */
	unsigned metrics_port; /* 0: none */
	bool is_init;          /* started as process 1, so no process outlives the driver */
};

#endif
