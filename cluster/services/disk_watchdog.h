/* Detects a hung disk on the leader. */
#ifndef PROTOFS_CLUSTER_SERVICES_DISK_WATCHDOG_H
#define PROTOFS_CLUSTER_SERVICES_DISK_WATCHDOG_H

#include "cluster/runtime/running.h"

/* The body of the thread. ARG is the cluster. */
void *watchdog_run(void *arg);
/* Under LOCK: makes a leader with a hung disk step down. */
void watchdog_check(struct cluster *cluster);

#endif
