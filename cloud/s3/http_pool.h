/*
 * A pool of persistent connections. Each is an easy handle in its own multi handle, so that
 * curl_multi_wakeup() can interrupt its poll when the pool is stopped.
 *
 * The lock guards the lists; only the wakeup is called under it. A taken connection belongs to its
 * caller.
 */
#ifndef PROTOFS_CLOUD_S3_HTTP_POOL_H
#define PROTOFS_CLOUD_S3_HTTP_POOL_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

#include <curl/curl.h>

#include "base/attr.h"

struct http_lane {
	struct http_lane *next;
	CURL *easy;
	CURLM *multi;
	char error[CURL_ERROR_SIZE];
};

struct http_lanes {
	unsigned max;
	atomic_bool stopped;
	pthread_mutex_t lock; /* guards the rest */
	pthread_cond_t given_back;
	struct http_lane *idle; /* most recently used first */
	struct http_lane *busy;
	unsigned count;
};

void http_lanes_init(struct http_lanes *lanes, unsigned max);
/* No connection may be in use. */
void http_lanes_done(struct http_lanes *lanes);

/* Waits while MAX of them are taken. -ECANCELED stopped; -ENOMEM. */
MUST_CHECK int http_lane_take(struct http_lanes *lanes, struct http_lane **ret);
/* Without REUSE, the connection is closed and its handles are freed. */
void http_lane_give_back(struct http_lanes *lanes, struct http_lane *lane, bool reuse);

/* Wakes every thread that waits or polls. */
void http_lanes_stop(struct http_lanes *lanes);

#endif
