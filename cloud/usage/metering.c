/* Reports the requests that pass through to the ledger and the rate. */
#include "cloud/usage/metering.h"

#include <errno.h>

#include "base/clock.h"

static int put(struct metering *metering, struct block_call *call, struct reterr *err)
{
	mutex_lock(&metering->lock);
	ledger_before_put(&metering->ledger, call->key);
	mutex_unlock(&metering->lock);

	const int r = block_wrapper_pass(&metering->wrapper, call, err);

	mutex_lock(&metering->lock);
	ledger_after_put(&metering->ledger, call->key, call->size, r);
	if (r == 0)
		rate_add(&metering->rate, clock_now_ms(), call->size);
	mutex_unlock(&metering->lock);
	return r;
}

static int metering_around(struct block_wrapper *wrapper, struct block_call *call,
			   struct reterr *err)
{
	struct metering *metering = (struct metering *)wrapper;

	if (call->method == BLOCK_PUT)
		return put(metering, call, err);
	const int r = block_wrapper_pass(wrapper, call, err);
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
	metering->rate.began_ms = clock_now_ms();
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
	struct metering_status status = {0};

	if (!metering)
		return status;
	mutex_lock(&metering->lock);
	status.counted = metering->ledger.state == LEDGER_COUNTED;
	status.live = metering->ledger.live;
	status.history = metering->ledger.history;
	status.timed = rate_per_day(&metering->rate, clock_now_ms(), &status.per_day);
	mutex_unlock(&metering->lock);
	return status;
}
