/*
 * A wrapper that counts requests, bytes and failures for the status. It sits directly above the
 * backend, because every attempt is billed. A backend that makes several requests per call (pages
 * of a listing) counts them too, and the greater count is reported.
 *
 * The counters are atomic; the lock guards the record of the last failure.
 */
#include <errno.h>
#include <stdatomic.h>

#include "base/clock.h"
#include "base/compare.h"
#include "base/lock.h"
#include "cloud/backend/block_wrapper.h"
#include "cloud/cloud.h"

struct counting {
	struct block_wrapper wrapper;
	_Atomic uint64_t requests[BLOCK_REQUESTS];
	_Atomic uint64_t bytes_sent, bytes_received;
	_Atomic uint64_t failures;
	_Atomic uint64_t running;  /* calls in progress */
	_Atomic uint64_t moved_ms; /* when a call last ended, or the first began */
	struct mutex lock;
	struct reterr last_error;  /* guarded by LOCK */
	uint64_t failing_since_ms; /* guarded by LOCK */
	atomic_bool failed;        /* LAST_ERROR is set */
};

static struct counting *counting_of(struct block_wrapper *wrapper)
{
	return (struct counting *)wrapper;
}

/* Expected replies such as "not found", and local errors, are not failures of the remote. */
static bool is_failure(int r)
{
	return r < 0 && r != -ENOENT && r != -EEXIST && r != -ECANCELED && r != -EINVAL &&
	       r != -ENOMEM;
}

static void count_request(struct counting *counting, const struct block_call *call, int r)
{
	static const enum block_request requests[] = {
		[BLOCK_PUT] = BLOCK_REQUEST_PUT,       [BLOCK_REPLACE] = BLOCK_REQUEST_PUT,
		[BLOCK_GET] = BLOCK_REQUEST_GET,       [BLOCK_GET_RANGE] = BLOCK_REQUEST_GET,
		[BLOCK_HEAD] = BLOCK_REQUEST_HEAD,     [BLOCK_LIST] = BLOCK_REQUEST_LIST,
		[BLOCK_DELETE] = BLOCK_REQUEST_DELETE, [BLOCK_DELETE_ALL] = BLOCK_REQUEST_DELETE,
	};
	const enum block_request request = requests[call->method];

	if (r != -EINVAL && r != -ECANCELED)
		(void)atomic_fetch_add(&counting->requests[request], 1);
	if (r == 0 && request == BLOCK_REQUEST_PUT)
		(void)atomic_fetch_add(&counting->bytes_sent, call->size);
	if (r == 0 && request == BLOCK_REQUEST_GET)
		(void)atomic_fetch_add(&counting->bytes_received, call->method == BLOCK_GET
									  ? call->ret_head->size
									  : *call->ret_size);
}

/* Records result R. A failure is dated SINCE_MS, when the remote last showed progress. */
static void note_outcome(struct counting *counting, int r, const struct reterr *details,
			 uint64_t since_ms)
{
	if (is_failure(r)) {
		(void)atomic_fetch_add(&counting->failures, 1);
		mutex_lock(&counting->lock);
		counting->last_error = *details;
		counting->last_error.code = r;
		if (counting->failing_since_ms == 0)
			counting->failing_since_ms = since_ms;
		atomic_store(&counting->failed, true);
		mutex_unlock(&counting->lock);
	} else if ((r == 0 || r == -ENOENT || r == -EEXIST) && atomic_load(&counting->failed)) {
		mutex_lock(&counting->lock);
		counting->last_error = (struct reterr){};
		counting->failing_since_ms = 0;
		atomic_store(&counting->failed, false);
		mutex_unlock(&counting->lock);
	}
}

static int counting_around(struct block_wrapper *wrapper, struct block_call *call,
			   struct reterr *err)
{
	struct counting *counting = counting_of(wrapper);
	struct reterr details = {};

	if (atomic_fetch_add(&counting->running, 1) == 0)
		atomic_store(&counting->moved_ms, clock_now_ms());
	const int r = block_wrapper_pass(wrapper, call, &details);
	const uint64_t since_ms = atomic_exchange(&counting->moved_ms, clock_now_ms());
	(void)atomic_fetch_sub(&counting->running, 1);

	if (r == -EOPNOTSUPP && call->method == BLOCK_DELETE_ALL)
		return r; /* single deletions follow, and are counted */
	const int outcome = call->ended ? 0 : r;
	count_request(counting, call, outcome);
	note_outcome(counting, outcome, &details, since_ms);
	if (outcome < 0 && err)
		*err = details;
	return r;
}

static void counting_status(struct block_wrapper *wrapper, struct block_store_status *status)
{
	struct counting *counting = counting_of(wrapper);
	for (size_t i = 0; i < BLOCK_REQUESTS; i++)
		status->requests[i] =
			max_u64(status->requests[i], atomic_load(&counting->requests[i]));
	status->bytes_sent = atomic_load(&counting->bytes_sent);
	status->bytes_received = atomic_load(&counting->bytes_received);
	status->failures = atomic_load(&counting->failures);
	status->moved_ms = atomic_load(&counting->running) == 0
				   ? 0
				   : max_u64(status->moved_ms, atomic_load(&counting->moved_ms));
	mutex_lock(&counting->lock);
	if (counting->last_error.code)
		status->last_error = counting->last_error;
	status->failing_since_ms = counting->failing_since_ms;
	mutex_unlock(&counting->lock);
}

static void counting_done(struct block_wrapper *wrapper)
{
	mutex_done(&counting_of(wrapper)->lock);
}

int block_store_counting_new(struct block_store *below, struct block_store **ret)
{
	static const struct block_wrapper_ops ops = {
		.around = counting_around, .status = counting_status, .done = counting_done};
	struct counting *counting = block_wrapper_new(sizeof(*counting), &ops, below);
	if (!counting)
		return -ENOMEM;
	mutex_init(&counting->lock, "cloud.counting");
	*ret = &counting->wrapper.base;
	return 0;
}
