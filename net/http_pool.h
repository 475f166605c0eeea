/*
 * A pool of persistent connections. Each is an easy handle in its own multi handle, so that
 * curl_multi_wakeup() can interrupt its poll when the pool is stopped.
 *
 * The lock guards the lists; only the wakeup is called under it. A taken connection belongs to its
 * caller.
 */
#ifndef PROTOFS_NET_HTTP_POOL_H
#define PROTOFS_NET_HTTP_POOL_H

#include <pthread.h>
#include <stdatomic.h>

#include <curl/curl.h>

#include "base/lock.h"

struct http_connection {
	struct http_connection *next;
	CURL *easy;
	CURLM *multi;
	char error[CURL_ERROR_SIZE];
};

struct http_pool {
	unsigned max;
	atomic_bool stopped;
	struct mutex lock; /* guards the rest */
	pthread_cond_t given_back;
	struct http_connection *idle; /* most recently used first */
	struct http_connection *busy;
	unsigned count;
};

void http_pool_init(struct http_pool *pool, unsigned max);
/* No connection may be in use. */
void http_pool_done(struct http_pool *pool);

/* Waits while MAX of them are taken. -ECANCELED stopped; -ENOMEM; -EMFILE; -ENFILE. */
[[nodiscard]] int http_pool_take(struct http_pool *pool, struct http_connection **ret);
/* Without REUSE, the connection is closed and its handles are freed. */
void http_pool_release(struct http_pool *pool, struct http_connection *connection, bool reuse);

/* Wakes every thread that waits or polls. */
void http_pool_stop(struct http_pool *pool);

#endif
