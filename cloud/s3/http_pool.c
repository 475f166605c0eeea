/* The pool of libcurl connections. */
#include "cloud/s3/http_pool.h"

#include <errno.h>
#include <stdlib.h>

#include "base/invariant.h"

static void lane_free(struct http_lane *lane)
{
	if (!lane)
		return;
	if (lane->easy)
		curl_easy_cleanup(lane->easy);
	if (lane->multi)
		(void)curl_multi_cleanup(lane->multi);
	free(lane);
}

static struct http_lane *lane_new(void)
{
	struct http_lane *lane = calloc(1, sizeof(*lane));
	if (!lane)
		return NULL;
	lane->easy = curl_easy_init();
	lane->multi = curl_multi_init();
	if (!lane->easy || !lane->multi) {
		lane_free(lane);
		return NULL;
	}
	return lane;
}

static void unlink_lane(struct http_lane **list, struct http_lane *lane)
{
	while (*list != lane)
		list = &(*list)->next;
	*list = lane->next;
}

static void push_lane(struct http_lane **list, struct http_lane *lane)
{
	lane->next = *list;
	*list = lane;
}

/* Waits for an idle connection, or for a free slot (RET is then NULL). */
static int lane_reserve(struct http_lanes *lanes, struct http_lane **ret)
{
	int r = 0;
	*ret = NULL;
	pthread_mutex_lock(&lanes->lock);
	while (!lanes->idle && lanes->count == lanes->max && !atomic_load(&lanes->stopped))
		(void)pthread_cond_wait(&lanes->given_back, &lanes->lock);
	if (atomic_load(&lanes->stopped)) {
		r = -ECANCELED;
	} else if (lanes->idle) {
		*ret = lanes->idle;
		unlink_lane(&lanes->idle, *ret);
		push_lane(&lanes->busy, *ret);
	} else {
		lanes->count++;
	}
	pthread_mutex_unlock(&lanes->lock);
	return r;
}

int http_lane_take(struct http_lanes *lanes, struct http_lane **ret)
{
	int r = lane_reserve(lanes, ret);
	if (r < 0 || *ret)
		return r;

	struct http_lane *lane = lane_new();
	pthread_mutex_lock(&lanes->lock);
	if (lane) {
		push_lane(&lanes->busy, lane);
	} else {
		lanes->count--;
		(void)pthread_cond_signal(&lanes->given_back);
	}
	pthread_mutex_unlock(&lanes->lock);
	*ret = lane;
	return lane ? 0 : -ENOMEM;
}

void http_lane_give_back(struct http_lanes *lanes, struct http_lane *lane, bool reuse)
{
	pthread_mutex_lock(&lanes->lock);
	unlink_lane(&lanes->busy, lane);
	if (reuse)
		push_lane(&lanes->idle, lane);
	else
		lanes->count--;
	(void)pthread_cond_signal(&lanes->given_back);
	pthread_mutex_unlock(&lanes->lock);
	if (!reuse)
		lane_free(lane);
}

void http_lanes_stop(struct http_lanes *lanes)
{
	atomic_store(&lanes->stopped, true);
	pthread_mutex_lock(&lanes->lock);
	for (struct http_lane *lane = lanes->busy; lane; lane = lane->next)
		(void)curl_multi_wakeup(lane->multi);
	(void)pthread_cond_broadcast(&lanes->given_back);
	pthread_mutex_unlock(&lanes->lock);
}

void http_lanes_init(struct http_lanes *lanes, unsigned max)
{
	lanes->max = max;
	(void)pthread_mutex_init(&lanes->lock, NULL);
	(void)pthread_cond_init(&lanes->given_back, NULL);
}

void http_lanes_done(struct http_lanes *lanes)
{
	invariant(!lanes->busy);
	while (lanes->idle) {
		struct http_lane *lane = lanes->idle;
		unlink_lane(&lanes->idle, lane);
		lane_free(lane);
	}
	(void)pthread_cond_destroy(&lanes->given_back);
	(void)pthread_mutex_destroy(&lanes->lock);
}
