/*
 * Connections that are kept. A lane is an easy handle alone in a multi handle of its own, which keeps the
 * connection: a call takes one, or makes one, and gives it back. The multi handle is there for its
 * wakeup: stopping ends a call that sleeps in poll at once.
 *
 * The lock guards the lists of lanes; nothing of curl is called under it but wakeup. A lane that a call has is that
 * call's alone.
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
	struct http_lane *idle; /* the one used last comes first: its connection is the warmest */
	struct http_lane *busy;
	unsigned count;
};

void http_lanes_init(struct http_lanes *lanes, unsigned max);
/* No lane may be taken. */
void http_lanes_done(struct http_lanes *lanes);

/* Waits while MAX of them are taken. -ECANCELED stopped; -ENOMEM. */
MUST_CHECK int http_lane_take(struct http_lanes *lanes, struct http_lane **ret);
/* Without REUSE, the connection is closed and its handles are freed. */
void http_lane_give_back(struct http_lanes *lanes, struct http_lane *lane, bool reuse);

/* Whoever waits or polls is woken, and finds STOPPED. */
void http_lanes_stop(struct http_lanes *lanes);

#endif
