/* The actions of `protofs cluster` that have files of their own; private to cluster*.c. */
#ifndef PROTOFS_CMD_CLUSTER_H
#define PROTOFS_CMD_CLUSTER_H

#include "cmd/verb.h"

verb_fn cluster_create;
verb_fn cluster_join;
verb_fn cluster_renew;
verb_fn cluster_show_status;

#endif
