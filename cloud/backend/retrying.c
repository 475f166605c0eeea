/*
 * A wrapper that retries -EAGAIN with exponential backoff.
 *
 * Before attempt n + 1, a call waits rand(0, 1) x min(2^(n-1) s, DELAY_MAX) (full jitter), plus the
 * server's Retry-After. It fails instead if the wait would pass its deadline. A short deadline lowers
 * DELAY_MAX, so that the first wait cannot use it up. Short deadlines are meant for an unreachable
 * server, so one that answers "try again soon" gets a second attempt under any deadline.
 *
 * All calls share a token bucket. A retry takes tokens, and a success returns some. An empty bucket
 * means that the remote is down rather than busy: calls then wait the maximum delay, which limits
 * the load on it to a few requests per second.
 *
 * A put that got no reply may have taken effect. If a later attempt finds the key present with the
 * same size and checksum, the put has succeeded.
 */
#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdckdint.h>
#include <sys/random.h>

#include "base/cond.h"
#include "base/hash.h"
#include "base/lock.h"
#include "base/thread/backoff.h"
#include "cloud/backend/block_wrapper.h"
#include "cloud/cloud.h"

constexpr int DEADLINE_MS = 60000;
constexpr int SLOW_PUT_MS = 45000; /* a put without progress would have timed out earlier */
constexpr int DELAY_MAX_MS = 20000;
constexpr int DELAY_FIRST_MS = 1000;
constexpr int DELAYS_MIN = 3; /* that fit into any deadline */
constexpr int SOON_MS = 5000;
constexpr int TOKENS_MAX = 500;
constexpr int TOKENS_RETRY = 5;

/* A call in backoff. It lives on the caller's stack, and is listed while the caller sleeps. */
struct sleeper {
	struct sleeper *next;
	uint64_t until_ms;
};

struct retrying {
	struct block_wrapper wrapper;
	struct retry_options options;
	atomic_bool stopped;
	_Atomic uint64_t retries;
	pthread_cond_t wake; /* signalled on stop; CLOCK_MONOTONIC */
	struct mutex lock;   /* guards the rest */
	uint64_t random;
	unsigned tokens;
	struct sleeper *sleepers;
};

static struct retrying *retrying_of(struct block_wrapper *wrapper)
{
	return (struct retrying *)wrapper;
}

/* ---- Waiting ---- */

/* splitmix64. The lock is held. */
static uint64_t next_random(struct retrying *retrying)
{
	uint64_t z = retrying->random += UINT64_C(0x9e3779b97f4a7c15);
	z = (z ^ (z >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
	z = (z ^ (z >> 27)) * UINT64_C(0x94d049bb133111eb);
	return z ^ (z >> 31);
}

/* Returns the backoff after ATTEMPTS failed attempts, and takes the retry's tokens. */
static uint64_t delay_ms(struct retrying *retrying, unsigned attempts, uint64_t retry_after_ms,
			 unsigned *ret_taken)
{
	uint64_t most = retrying->options.delay_max_ms;
	uint64_t range = backoff_after(attempts, DELAY_FIRST_MS, most);

	mutex_lock(&retrying->lock);
	uint64_t least = 0;
	*ret_taken = retrying->tokens < TOKENS_RETRY ? 0 : TOKENS_RETRY;
	retrying->tokens -= *ret_taken;
	if (!*ret_taken) {
		least = most / 2;
		range = most - least;
	}
	uint64_t jitter = least + next_random(retrying) % (range + 1);
	mutex_unlock(&retrying->lock);
	uint64_t wait_ms;
	return ckd_add(&wait_ms, retry_after_ms, jitter) ? UINT64_MAX : wait_ms;
}

static void give_back(struct retrying *retrying, unsigned taken)
{
	mutex_lock(&retrying->lock);
	retrying->tokens += taken ? taken : 1;
	if (retrying->tokens > TOKENS_MAX)
		retrying->tokens = TOKENS_MAX;
	mutex_unlock(&retrying->lock);
}

/* Sleeps for MS, or until stopped. The lock is held, and released while sleeping. */
static void wait_ms(struct retrying *retrying, uint64_t ms)
{
	const struct timespec until = cond_deadline(ms);
	int r = 0;
	while (!atomic_load(&retrying->stopped) && r != ETIMEDOUT)
		r = cond_timedwait(&retrying->wake, &retrying->lock, &until);
}

static void sleep_ms(struct retrying *retrying, uint64_t now_ms, uint64_t ms)
{
	struct sleeper self = {.until_ms = now_ms + ms};
	mutex_lock(&retrying->lock);
	self.next = retrying->sleepers;
	retrying->sleepers = &self;
	if (retrying->options.sleep) {
		mutex_unlock(&retrying->lock);
		retrying->options.sleep(ms);
		mutex_lock(&retrying->lock);
	} else {
		wait_ms(retrying, ms);
	}
	struct sleeper **at = &retrying->sleepers;
	while (*at != &self)
		at = &(*at)->next;
	*at = self.next;
	mutex_unlock(&retrying->lock);
}

/* ---- The loop ---- */

static int stopped(struct reterr *err)
{
	return reterr_set(err, -ECANCELED, "bucket access was stopped");
}

static int give_up(struct reterr *err, const struct reterr *cause, unsigned attempts, uint64_t ms)
{
	int r = reterr_set(err, -ETIMEDOUT, "%s (attempts: %u, in %" PRIu64 ".%" PRIu64 " s)",
			   cause->text[0] ? cause->text : "the bucket does not answer", attempts,
			   ms / 1000, ms % 1000 / 100);
	if (err)
		err->answered = cause->answered;
	return r;
}

/* A put got -EEXIST, perhaps from its own earlier attempt. Succeeds if the bytes are equal. */
static int compare(struct block_store *below, const struct block_call *put, struct reterr *err)
{
	struct block_head head;
	struct reterr why = {};
	int r = block_store_head(below, put->key, &head, &why);
	if (r == -ENOENT)
		r = reterr_set(&why, -EAGAIN, "%s disappeared during its upload", put->key);
	if (r < 0) {
		*err = why;
		return r;
	}
	struct hash hash = hash_of(put->source, put->size);
	return head.size == put->size && hash_equal(&head.hash, &hash) ? 0 : -EEXIST;
}

static int retrying_around(struct block_wrapper *wrapper, struct block_call *call,
			   struct reterr *err)
{
	struct retrying *retrying = retrying_of(wrapper);
	const struct clock *clock = retrying->options.clock;
	uint64_t start_ms = clock->now_ms(clock);
	unsigned taken = 0;
	struct reterr details;

	for (unsigned attempts = 1;; attempts++) {
		if (atomic_load(&retrying->stopped))
			return stopped(err);
		details = (struct reterr){};
		int r = block_wrapper_pass(wrapper, call, &details);
		if (r == -EEXIST && call->method == BLOCK_PUT && attempts > 1)
			r = compare(wrapper->below, call, &details);
		if (r != -EAGAIN || call->ended) {
			if (r == 0)
				give_back(retrying, taken);
			/* If FN ended the listing, ERR holds FN's own explanation. */
			if (r < 0 && err && !call->ended)
				*err = details;
			return r;
		}
		uint64_t wait = delay_ms(retrying, attempts, details.retry_after_ms, &taken);
		const uint64_t now_ms = clock->now_ms(clock);
		/* On a slow uplink, sending one block can use up the time for its retries. */
		if (attempts == 1 && call->method == BLOCK_PUT && now_ms - start_ms > SLOW_PUT_MS)
			start_ms = now_ms;
		const uint64_t gone_ms = now_ms - start_ms;
		const uint64_t deadline_ms = retrying->options.deadline_ms;
		const bool invited = attempts == 1 && details.retry_after_ms <= SOON_MS &&
				     (details.answered || details.retry_after_ms > 0);
		if (!invited && (gone_ms >= deadline_ms || wait > deadline_ms - gone_ms))
			return give_up(err, &details, attempts, gone_ms);
		(void)atomic_fetch_add(&retrying->retries, 1);
		sleep_ms(retrying, now_ms, wait);
	}
}

/* ---- Status and lifecycle ---- */

static void retrying_status(struct block_wrapper *wrapper, struct block_store_status *status)
{
	struct retrying *retrying = retrying_of(wrapper);
	status->retries += atomic_load(&retrying->retries);
	mutex_lock(&retrying->lock);
	for (const struct sleeper *s = retrying->sleepers; s; s = s->next) {
		status->retrying++;
		if (!status->next_retry_ms || s->until_ms < status->next_retry_ms)
			status->next_retry_ms = s->until_ms;
	}
	mutex_unlock(&retrying->lock);
}

static void retrying_stop(struct block_wrapper *wrapper)
{
	struct retrying *retrying = retrying_of(wrapper);
	mutex_lock(&retrying->lock);
	atomic_store(&retrying->stopped, true);
	(void)pthread_cond_broadcast(&retrying->wake);
	mutex_unlock(&retrying->lock);
}

static void retrying_done(struct block_wrapper *wrapper)
{
	struct retrying *retrying = retrying_of(wrapper);
	(void)pthread_cond_destroy(&retrying->wake);
	mutex_done(&retrying->lock);
}

static uint64_t seed_of(const struct retry_options *options)
{
	uint64_t seed = options->seed;
	if (!seed && getrandom(&seed, sizeof(seed), GRND_NONBLOCK) != sizeof(seed))
		seed = options->clock->wall_ns(options->clock);
	return seed;
}

int block_store_retrying_new(struct block_store *below, const struct retry_options *options,
			     struct block_store **ret)
{
	static const struct block_wrapper_ops ops = {.around = retrying_around,
						     .takes_questions = true,
						     .status = retrying_status,
						     .stop = retrying_stop,
						     .done = retrying_done};
	struct retrying *retrying = block_wrapper_new(sizeof(*retrying), &ops, below);
	if (!retrying)
		return -ENOMEM;
	retrying->options = *options;
	if (!options->deadline_ms)
		retrying->options.deadline_ms = DEADLINE_MS;
	if (!options->delay_max_ms)
		retrying->options.delay_max_ms = DELAY_MAX_MS;
	if (retrying->options.delay_max_ms > retrying->options.deadline_ms / DELAYS_MIN)
		retrying->options.delay_max_ms = retrying->options.deadline_ms / DELAYS_MIN;
	if (!options->clock)
		retrying->options.clock = clock_system();
	retrying->random = seed_of(&retrying->options);
	retrying->tokens = TOKENS_MAX;
	mutex_init(&retrying->lock, "cloud.retrying");
	cond_init_monotonic(&retrying->wake);
	*ret = &retrying->wrapper.base;
	return 0;
}
