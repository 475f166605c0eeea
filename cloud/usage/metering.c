/* Reports the requests that pass through to the ledger and the traffic. */
#include "cloud/usage/metering.h"

#include <errno.h>

#include "base/clock.h"
#include "base/compare.h"

static int put(struct metering *metering, struct block_call *call, struct reterr *err)
{
	mutex_lock(&metering->lock);
	ledger_before_put(&metering->ledger, call->key);
	mutex_unlock(&metering->lock);

	const int r = block_wrapper_pass(&metering->wrapper, call, err);

	mutex_lock(&metering->lock);
	ledger_after_put(&metering->ledger, call->key, call->size, r);
	metering->uploaded |= r == 0;
	mutex_unlock(&metering->lock);
	return r;
}

/* Only the backend sees each retry, and each page of a listing. */
static void book_traffic(struct metering *metering)
{
	struct block_store_status status;

	block_store_status(&metering->wrapper.base, &status);
	struct traffic_sum more = {{[TRAFFIC_SENT] = status.bytes_sent,
				    [TRAFFIC_RECEIVED] = status.bytes_received,
				    [TRAFFIC_PUTS] = status.requests[BLOCK_REQUEST_PUT]}};
	for (size_t i = 0; i < BLOCK_REQUESTS; i++)
		more.of[TRAFFIC_REQUESTS] += status.requests[i];
	mutex_lock(&metering->lock);
	for (size_t i = 0; i < TRAFFIC_FIGURES; i++) {
		more.of[i] -= min_u64(more.of[i], metering->booked.of[i]);
		metering->booked.of[i] += more.of[i];
	}
	traffic_add(&metering->traffic, clock_wall_ns() / SECOND_NS, &more);
	mutex_unlock(&metering->lock);
}

static int metering_around(struct block_wrapper *wrapper, struct block_call *call,
			   struct reterr *err)
{
	struct metering *metering = (struct metering *)wrapper;

	const int r = call->method == BLOCK_PUT ? put(metering, call, err)
						: block_wrapper_pass(wrapper, call, err);
	book_traffic(metering);
	if (r == 0 && call->method == BLOCK_HEAD) {
		mutex_lock(&metering->lock);
		ledger_found(&metering->ledger, call->key, call->ret_head->size);
		mutex_unlock(&metering->lock);
	}
	return r;
}

static void metering_done(struct block_wrapper *wrapper)
{
	struct metering *metering = (struct metering *)wrapper;

	ledger_close(&metering->ledger);
	mutex_done(&metering->lock);
}

static const struct block_wrapper_ops metering_ops = {.around = metering_around,
						      .done = metering_done};

int metering_new(struct block_store *below, struct block_store **ret)
{
	struct metering *metering = block_wrapper_new(sizeof(*metering), &metering_ops, below);
	if (!metering)
		return -ENOMEM;
	mutex_init(&metering->lock, "cloud.metering");
	*ret = &metering->wrapper.base;
	return 0;
}

struct metering *metering_find(struct block_store *store)
{
	return (struct metering *)block_wrapper_find(store, &metering_ops);
}

struct metering_status metering_status(struct block_store *store)
{
	struct metering *metering = metering_find(store);
	struct metering_status status = {};

	if (!metering)
		return status;
	mutex_lock(&metering->lock);
	status.counted = metering->ledger.state == LEDGER_COUNTED;
	status.live = metering->ledger.live;
	status.history = metering->ledger.history;
	status.day = traffic_of_day(&metering->traffic, clock_wall_ns() / SECOND_NS);
	mutex_unlock(&metering->lock);
	return status;
}

void metering_load(struct block_store *store, const char *directory)
{
	struct metering *metering = metering_find(store);

	if (metering)
		traffic_load(&metering->traffic, directory);
}

void metering_save(struct block_store *store, const char *directory)
{
	struct metering *metering = metering_find(store);

	if (!metering)
		return;
	mutex_lock(&metering->lock);
	const struct traffic traffic = metering->traffic;
	const bool uploaded = metering->uploaded;
	mutex_unlock(&metering->lock);
	if (uploaded)
		traffic_save(&traffic, directory);
}
