/*
 * Adds a bucket to a running cluster. A command leads all members through three steps, and begins
 * each once every member has finished the one before:
 *
 *    CHECK   The member reaches the bucket with its own credentials, and finds it unused. Nothing changes.
 *    SAVE    It writes its cloud.conf.
 *    USE     It reopens its store. The leader comes last, and starts the upload.
 *
 * A step that a member has taken succeeds again, so a repetition completes an interrupted command.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_BUCKET_H
#define PROTOFS_CLUSTER_ADMIN_BUCKET_H

#include "cluster/cluster.h"
#include "cluster/link.h"

/* SETTINGS are for cluster_options.add_bucket. -EAGAIN there is no leader, or a member is away or too old. */
[[nodiscard]] int bucket_add(const struct identity *identity, struct slice settings,
			     struct reterr *err);

/* Answers the CONTROL_BUCKET in PAYLOAD. */
void bucket_serve(struct cluster *cluster, struct link *link, struct slice payload);

#endif
