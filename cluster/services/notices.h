/* Turns the core's findings into background errors. */
#ifndef PROTOFS_CLUSTER_SERVICES_NOTICES_H
#define PROTOFS_CLUSTER_SERVICES_NOTICES_H

#include "cluster/runtime/running.h"

/* Under LOCK: reports what the core has noticed. */
void notices_report(struct cluster *cluster);

#endif
