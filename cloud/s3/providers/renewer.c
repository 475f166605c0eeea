/*
 *	UNSTARTED --first request--> FETCHING <--due, or refused-- RESTING
 *	                                 `------attempt ended-------^
 *
 * Only the thread fetches, and without the lock. Expiry is by the wall clock, which also runs while
 * the machine is suspended. Backoff is by the monotonic clock.
 */
#include "cloud/s3/providers/renewer.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "base/cond.h"
#include "base/hash.h"
#include "base/lock.h"
#include "base/thread/backoff.h"
#include "base/thread/periodic.h"
#include "cloud/s3/providers/provider.h"

constexpr int AHEAD_MS = 15 * 60 * 1000;
/*
 * Credentials that arrive expired are used for this long. This machine's clock may be
 * wrong, and EC2 extends credentials during an outage, so only S3 can judge them.
 */
constexpr int GRACE_MS = 60 * 1000;
constexpr int BACKOFF_MIN_MS = 1000;
constexpr int BACKOFF_MAX_MS = 60 * 1000;
constexpr int REPLACE_MS = 5000; /* between renewals that a refusal causes */
constexpr int TICK_MS = 1000;    /* between looks at the wall clock */
constexpr int PROCESS_TIMEOUT_MS = 60 * 1000;
constexpr int STS_TIMEOUT_MS = 20 * 1000;
constexpr int METADATA_TIMEOUT_MS = 5000;

enum renewer_state { UNSTARTED, FETCHING, RESTING };

struct s3_renewer {
	struct s3_fetch fetch;
	struct mutex lock; /* guards the rest */
	pthread_cond_t changed;
	struct periodic *worker; /* nullptr while UNSTARTED */
	enum renewer_state state;
	uint64_t attempts;                    /* that have ended */
	struct s3_credentials *held;          /* nullptr before the first success */
	uint64_t renew_wall_ms, ends_wall_ms; /* of HELD */
	struct reterr error;                  /* of the latest attempt */
	uint64_t backoff_ms, retry_ms;        /* while ERROR is set */
	uint64_t replace_ms;                  /* when a refusal may cause a renewal again */
};

/* No process waits for IS_BUSY, so one that is killed while it holds it only ends the sharing. */
static struct {
	atomic_bool is_busy; /* guards the rest */
	uint64_t chain, until_wall_ms;
	struct s3_credentials credentials;
} * shared;

void s3_renewer_share(void)
{
	void *memory = mmap(nullptr, sizeof(*shared), PROT_READ | PROT_WRITE,
			    MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (memory == MAP_FAILED)
		return;
	(void)madvise(memory, sizeof(*shared), MADV_DONTDUMP);
	shared = memory;
}

static uint64_t wall_ms(const struct s3_renewer *renewer)
{
	return renewer->fetch.clock->wall_ns(renewer->fetch.clock) / 1000000;
}

static uint64_t now_ms(const struct s3_renewer *renewer)
{
	return renewer->fetch.clock->now_ms(renewer->fetch.clock);
}

static bool is_stopped(const struct s3_renewer *renewer)
{
	return atomic_load(&renewer->fetch.stopped);
}

static bool is_valid(const struct s3_renewer *renewer)
{
	return renewer->held && wall_ms(renewer) < renewer->ends_wall_ms;
}

static bool is_due(const struct s3_renewer *renewer)
{
	return renewer->error.code ? now_ms(renewer) >= renewer->retry_ms
				   : wall_ms(renewer) >= renewer->renew_wall_ms;
}

/* KEYS has another address in each chain. */
static uint64_t hash_chain(const struct s3_chain *chain)
{
	const size_t start = offsetof(struct s3_chain, source);
	const char *key_id = chain->keys ? chain->keys->key_id : "";
	return chain->origin ^ hash64_of(key_id, strlen(key_id)) ^
	       hash64_of((const char *)chain + start, sizeof(*chain) - start);
}

static bool take_shared(const struct s3_renewer *renewer, struct s3_credentials **ret)
{
	if (!shared || atomic_exchange(&shared->is_busy, true))
		return false;
	const bool found = shared->chain == hash_chain(renewer->fetch.chain) &&
			   wall_ms(renewer) < shared->until_wall_ms && s3_credentials_new(ret) == 0;
	if (found)
		memcpy(*ret, &shared->credentials, sizeof(**ret));
	(void)mlock(shared, sizeof(*shared)); /* which a fork does not inherit */
	atomic_store(&shared->is_busy, false);
	return found;
}

/* HELD is new, and has one reference. Without an expiry it may be rotated, so it is shared briefly. */
static void share(const struct s3_renewer *renewer)
{
	if (!shared || atomic_exchange(&shared->is_busy, true))
		return;
	shared->chain = hash_chain(renewer->fetch.chain);
	shared->until_wall_ms = renewer->held->expires_s ? renewer->renew_wall_ms
							 : wall_ms(renewer) + GRACE_MS;
	memcpy(&shared->credentials, renewer->held, sizeof(shared->credentials));
	atomic_store(&shared->is_busy, false);
}

static void note_success(struct s3_renewer *renewer, struct s3_credentials *fresh)
{
	const uint64_t now = wall_ms(renewer), expires_ms = fresh->expires_s * 1000;
	const uint64_t life_ms = expires_ms > now + TICK_MS ? expires_ms - now : GRACE_MS;
	renewer->renew_wall_ms = renewer->ends_wall_ms = UINT64_MAX;
	if (fresh->expires_s != 0) {
		renewer->ends_wall_ms = now + life_ms;
		renewer->renew_wall_ms =
			renewer->ends_wall_ms - (life_ms / 2 < AHEAD_MS ? life_ms / 2 : AHEAD_MS);
	}
	/* While the health warns of a token's end, watch its file for a new one. */
	if (fresh->end_s != 0 && fresh->expires_s == 0 && renewer->fetch.chain->lifetime.in_file)
		renewer->renew_wall_ms = s3_ends_soon(fresh->end_s, now / 1000)
						 ? now + REPLACE_MS
						 : (fresh->end_s - S3_NOTICE_S) * 1000;
	s3_credentials_unref(renewer->held);
	renewer->held = fresh;
	renewer->error = (struct reterr){};
	renewer->backoff_ms = 0;
}

static void note_failure(struct s3_renewer *renewer, int r, const struct reterr *cause)
{
	if (r == -ETIME && renewer->held) /* requests wait only for a CLI that has worked before */
		r = -EAGAIN;
	/* A missing token file must not look like a missing object. */
	if (r != -EAGAIN && r != -ECANCELED && r != -ENOMEM)
		r = -EACCES;
	(void)reterr_set(&renewer->error, r, "%s", cause->text);
	renewer->backoff_ms = backoff_next(renewer->backoff_ms, BACKOFF_MIN_MS, BACKOFF_MAX_MS);
	renewer->retry_ms = now_ms(renewer) + renewer->backoff_ms;
}

static uint64_t renew_if_due(void *arg)
{
	struct s3_renewer *renewer = arg;
	mutex_lock(&renewer->lock);
	if (!is_stopped(renewer) && (renewer->state == FETCHING || is_due(renewer))) {
		struct s3_credentials *fresh = nullptr;
		struct reterr cause = {};
		renewer->state = FETCHING;
		const bool is_shared = !renewer->held && take_shared(renewer, &fresh);
		mutex_unlock(&renewer->lock);
		int r = is_shared ? 0 : s3_fetch_credentials(&renewer->fetch, &cause, &fresh);
		mutex_lock(&renewer->lock);
		if (r < 0)
			note_failure(renewer, r, &cause);
		else
			note_success(renewer, fresh);
		if (r == 0 && !is_shared)
			share(renewer);
		renewer->state = RESTING;
		renewer->attempts++;
		pthread_cond_broadcast(&renewer->changed);
	}
	mutex_unlock(&renewer->lock);
	return TICK_MS;
}

static bool start_thread(struct s3_renewer *renewer)
{
	const int r = periodic_start("credentials", renew_if_due, renewer, PERIODIC_IDLE,
				     &renewer->worker);
	if (r < 0)
		(void)reterr_set(&renewer->error, -EAGAIN, "cannot start a thread: %s",
				 strerror(-r));
	return r == 0;
}

/* Waits for the attempt in progress, or for a new one unless a failure is being backed off. */
static void await_attempt(struct s3_renewer *renewer)
{
	const uint64_t attempts = renewer->attempts;
	if (is_stopped(renewer) || (renewer->state == UNSTARTED && !start_thread(renewer)))
		return;
	if (renewer->state == RESTING && renewer->error.code && !is_due(renewer))
		return;
	renewer->state = FETCHING;
	periodic_wake(renewer->worker);
	while (renewer->attempts == attempts && !is_stopped(renewer))
		cond_wait(&renewer->changed, &renewer->lock);
}

int s3_renewer_get(struct s3_renewer *renewer, struct reterr *err, struct s3_credentials **ret)
{
	int r = 0;
	mutex_lock(&renewer->lock);
	if (!is_valid(renewer))
		await_attempt(renewer);
	if (is_stopped(renewer))
		r = reterr_set(err, -ECANCELED, "%s", strerror(ECANCELED));
	else if (renewer->error.code && !is_valid(renewer))
		r = reterr_set(err, renewer->error.code, "no credentials: %s", renewer->error.text);
	else
		*ret = s3_credentials_ref(renewer->held);
	const uint64_t now = now_ms(renewer);
	if (r == -EAGAIN && err) /* an earlier retry would only get the same error */
		err->retry_after_ms = 1 + (renewer->retry_ms > now ? renewer->retry_ms - now : 0);
	mutex_unlock(&renewer->lock);
	return r;
}

bool s3_renewer_replace(struct s3_renewer *renewer, const struct s3_credentials *used)
{
	mutex_lock(&renewer->lock);
	if (renewer->held == used && now_ms(renewer) >= renewer->replace_ms) {
		await_attempt(renewer);
		renewer->replace_ms = now_ms(renewer) + REPLACE_MS;
	}
	const bool replaced = !s3_credentials_equal(renewer->held, used);
	mutex_unlock(&renewer->lock);
	return replaced;
}

void s3_renewer_end_backoff(struct s3_renewer *renewer)
{
	mutex_lock(&renewer->lock);
	renewer->backoff_ms = renewer->retry_ms = renewer->replace_ms = 0;
	mutex_unlock(&renewer->lock);
}

void s3_renewer_error(struct s3_renewer *renewer, struct reterr *ret)
{
	mutex_lock(&renewer->lock);
	*ret = renewer->error;
	mutex_unlock(&renewer->lock);
}

uint64_t s3_renewer_end_s(struct s3_renewer *renewer)
{
	const struct s3_lifetime *lifetime = &renewer->fetch.chain->lifetime;

	mutex_lock(&renewer->lock);
	const uint64_t end_s = renewer->held && lifetime->in_file ? renewer->held->end_s
								  : lifetime->end_s;
	mutex_unlock(&renewer->lock);
	return end_s;
}

static int open_transport(const char *ca_bundle, const struct http_proxy *proxy,
			  uint64_t timeout_ms, struct http_transport **ret)
{
	const struct http_curl_options options = {
		.ca_bundle = ca_bundle[0] ? ca_bundle : nullptr,
		.proxy = proxy,
		.connect_timeout_ms = timeout_ms,
		.stall_timeout_ms = timeout_ms,
		.timeout_ms = timeout_ms,
		.connections_max = 1,
	};
	return http_curl_new(&options, nullptr, ret);
}

int s3_renewer_new(const struct s3_chain *chain, const char *ca_bundle, const struct clock *clock,
		   struct s3_renewer **ret)
{
	struct s3_renewer *renewer = calloc(1, sizeof(*renewer));
	if (!renewer)
		return -ENOMEM;
	renewer->fetch.chain = chain;
	renewer->fetch.clock = clock;
	renewer->fetch.process_timeout_ms = PROCESS_TIMEOUT_MS;
	mutex_init(&renewer->lock, "cloud.renewer");
	cond_init_monotonic(&renewer->changed);
	int r = open_transport(ca_bundle, &chain->sts_proxy, STS_TIMEOUT_MS, &renewer->fetch.sts);
	/* A proxy would see the credentials, or answer with its own machine's. */
	if (r == 0)
		r = open_transport("", nullptr, METADATA_TIMEOUT_MS, &renewer->fetch.metadata);
	if (r < 0) {
		s3_renewer_free(renewer);
		return r;
	}
	*ret = renewer;
	return 0;
}

void s3_renewer_stop(struct s3_renewer *renewer)
{
	mutex_lock(&renewer->lock);
	atomic_store(&renewer->fetch.stopped, true);
	pthread_cond_broadcast(&renewer->changed);
	mutex_unlock(&renewer->lock);
	renewer->fetch.sts->ops->stop(renewer->fetch.sts);
	renewer->fetch.metadata->ops->stop(renewer->fetch.metadata);
}

void s3_renewer_free(struct s3_renewer *renewer)
{
	if (!renewer)
		return;
	mutex_lock(&renewer->lock);
	const bool started = renewer->state != UNSTARTED;
	mutex_unlock(&renewer->lock);
	if (started) {
		s3_renewer_stop(renewer);
		periodic_stop(&renewer->worker);
	}
	if (renewer->fetch.sts)
		renewer->fetch.sts->ops->free(renewer->fetch.sts);
	if (renewer->fetch.metadata)
		renewer->fetch.metadata->ops->free(renewer->fetch.metadata);
	s3_credentials_unref(renewer->held);
	(void)pthread_cond_destroy(&renewer->changed);
	mutex_done(&renewer->lock);
	free(renewer);
}
