/* The pool of libcurl connections. */
#include "net/http_pool.h"

#include <errno.h>
#include <stdlib.h>

#include "base/invariant.h"

static void connection_free(struct http_connection *connection)
{
	if (!connection)
		return;
	if (connection->easy)
		curl_easy_cleanup(connection->easy);
	if (connection->multi)
		(void)curl_multi_cleanup(connection->multi);
	free(connection);
}

static struct http_connection *connection_new(void)
{
	struct http_connection *connection = calloc(1, sizeof(*connection));
	if (!connection)
		return nullptr;
	connection->easy = curl_easy_init();
	connection->multi = curl_multi_init();
	if (!connection->easy || !connection->multi) {
		connection_free(connection);
		return nullptr;
	}
	return connection;
}

static void unlink_connection(struct http_connection **list, struct http_connection *connection)
{
	while (*list != connection)
		list = &(*list)->next;
	*list = connection->next;
}

static void push_connection(struct http_connection **list, struct http_connection *connection)
{
	connection->next = *list;
	*list = connection;
}

/* Waits for an idle connection, or for a free slot (RET is then nullptr). */
static int connection_reserve(struct http_pool *pool, struct http_connection **ret)
{
	int r = 0;
	*ret = nullptr;
	mutex_lock(&pool->lock);
	while (!pool->idle && pool->count == pool->max && !atomic_load(&pool->stopped))
		cond_wait(&pool->given_back, &pool->lock);
	if (atomic_load(&pool->stopped)) {
		r = -ECANCELED;
	} else if (pool->idle) {
		*ret = pool->idle;
		unlink_connection(&pool->idle, *ret);
		push_connection(&pool->busy, *ret);
	} else {
		pool->count++;
	}
	mutex_unlock(&pool->lock);
	return r;
}

int http_pool_take(struct http_pool *pool, struct http_connection **ret)
{
	int r = connection_reserve(pool, ret);
	if (r < 0 || *ret)
		return r;

	errno = 0;
	struct http_connection *connection = connection_new();
	/* A handle needs descriptors as well as memory. */
	r = errno == EMFILE || errno == ENFILE ? -errno : -ENOMEM;
	mutex_lock(&pool->lock);
	if (connection) {
		push_connection(&pool->busy, connection);
	} else {
		pool->count--;
		(void)pthread_cond_signal(&pool->given_back);
	}
	mutex_unlock(&pool->lock);
	*ret = connection;
	return connection ? 0 : r;
}

void http_pool_release(struct http_pool *pool, struct http_connection *connection, bool reuse)
{
	mutex_lock(&pool->lock);
	unlink_connection(&pool->busy, connection);
	if (reuse)
		push_connection(&pool->idle, connection);
	else
		pool->count--;
	(void)pthread_cond_signal(&pool->given_back);
	mutex_unlock(&pool->lock);
	if (!reuse)
		connection_free(connection);
}

void http_pool_stop(struct http_pool *pool)
{
	atomic_store(&pool->stopped, true);
	mutex_lock(&pool->lock);
	for (struct http_connection *connection = pool->busy; connection;
	     connection = connection->next)
		(void)curl_multi_wakeup(connection->multi);
	(void)pthread_cond_broadcast(&pool->given_back);
	mutex_unlock(&pool->lock);
}

void http_pool_init(struct http_pool *pool, unsigned max)
{
	pool->max = max;
	mutex_init(&pool->lock, "cloud.http_pool");
	(void)pthread_cond_init(&pool->given_back, nullptr);
}

void http_pool_done(struct http_pool *pool)
{
	invariant(!pool->busy);
	while (pool->idle) {
		struct http_connection *connection = pool->idle;
		unlink_connection(&pool->idle, connection);
		connection_free(connection);
	}
	(void)pthread_cond_destroy(&pool->given_back);
	mutex_done(&pool->lock);
}
