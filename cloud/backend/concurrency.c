/* Measures transfers, and moves their limit; see concurrency.h. */
#include "cloud/backend/concurrency.h"

#include <errno.h>

constexpr int SAMPLE_MIN_MS = 50;
constexpr int IDLE_MS = 10000;
constexpr int SLOW_MS = 10000; /* if blocks take this long, more of them risk timeouts */
constexpr int GAIN_PART = 6;   /* twice the transfers must be faster by this fraction */
constexpr int MEMORY_PART = 4;
constexpr int FAILURES_MAX = 6; /* the rest doubles with each */

void concurrency_init(struct concurrency *c, const struct concurrency_options *options)
{
	*c = (struct concurrency){.options = *options};
	atomic_init(&c->limit, options->min);
	mutex_init(&c->lock, "cloud.concurrency");
}

void concurrency_done(struct concurrency *c)
{
	mutex_done(&c->lock);
}

unsigned concurrency_limit(const struct concurrency *c)
{
	return c->limit;
}

/* ---- The search ---- */

static void begin_sample(struct concurrency *c, enum concurrency_state state, unsigned limit)
{
	c->search.state = state;
	c->limit = limit;
	c->sample =
		(struct concurrency_sample){.number = c->sample.number + 1, .began_ms = c->load_ms};
}

static void restart(struct concurrency *c)
{
	c->search = (struct concurrency_search){};
	begin_sample(c, CONCURRENCY_STEADY, c->options.min);
}

/* The highest limit that fits. AVAILABLE excludes what the running transfers hold. */
static unsigned ceiling_of(const struct concurrency *c, uint64_t available)
{
	const struct concurrency_options *o = &c->options;
	const unsigned held = c->in_flight > o->min ? c->in_flight - o->min : 0;
	const uint64_t fits = o->min + (available / o->transfer_size + held) / MEMORY_PART;

	return fits < o->max ? (unsigned)fits : o->max;
}

static bool pays_off(unsigned fewer, double fewer_rate, unsigned more, double more_rate)
{
	return more_rate > fewer_rate * (1 + (double)(more - fewer) / fewer / (double)GAIN_PART);
}

/* Returns whether the tried limit stays. */
static bool end_trial(struct concurrency *c, double rate)
{
	struct concurrency_search *s = &c->search;
	const bool more = s->state == CONCURRENCY_TRYING_MORE;
	const bool stays = more ? pays_off(s->limit, s->rate, c->limit, rate)
				: !pays_off(c->limit, rate, s->limit, s->rate);

	s->fewer_next = more ? !stays : stays;
	if (stays) {
		s->failures = 0;
	} else if (c->sample.saturated || !more) { /* otherwise there was too little to transfer */
		s->failures += s->failures < FAILURES_MAX;
		s->rest = 1U << s->failures;
	}
	return stays;
}

static void end_sample(struct concurrency *c, unsigned ceiling)
{
	struct concurrency_search *s = &c->search;
	const unsigned limit = c->limit, min = c->options.min;
	/* Little's law. Counting completions would jump, since blocks end in batches. */
	const double took_ms = (double)c->sample.took_ms;
	const double rate = ((double)c->sample.load / took_ms) / (took_ms / c->sample.count);

	if (s->state != CONCURRENCY_STEADY && !end_trial(c, rate)) {
		begin_sample(c, CONCURRENCY_STEADY, s->limit < ceiling ? s->limit : ceiling);
		return;
	}
	s->limit = limit;
	s->rate = rate;
	s->rest -= s->rest > 0;
	const bool tries = s->rest == 0 && limit <= ceiling;
	if (tries && c->sample.saturated && limit < ceiling && (!s->fewer_next || limit == min))
		begin_sample(c, CONCURRENCY_TRYING_MORE, 2 * limit < ceiling ? 2 * limit : ceiling);
	else if (tries && limit > min && s->state != CONCURRENCY_TRYING_MORE)
		begin_sample(c, CONCURRENCY_TRYING_FEWER, limit / 2 > min ? limit / 2 : min);
	else
		begin_sample(c, CONCURRENCY_STEADY, limit < ceiling ? limit : ceiling);
}

/* ---- Measuring ---- */

enum concurrency_outcome concurrency_outcome_of(int r, bool full_block)
{
	if (r == -EAGAIN || r == -ETIMEDOUT)
		return CONCURRENCY_FAILED;
	return r == 0 && full_block ? CONCURRENCY_BLOCK : CONCURRENCY_OTHER;
}

/* Threads read the clock before they take the lock, so NOW_MS may lag. */
static void advance(struct concurrency *c, uint64_t now_ms)
{
	if (now_ms <= c->load_ms)
		return;
	c->load += c->in_flight * (now_ms - c->load_ms);
	c->load_ms = now_ms;
}

struct concurrency_flight concurrency_begin(struct concurrency *c, uint64_t now_ms)
{
	mutex_lock(&c->lock);
	const bool was_idle = c->in_flight == 0 && now_ms > c->load_ms + IDLE_MS;
	advance(c, now_ms);
	if (was_idle)
		restart(c);
	c->in_flight++;
	c->sample.saturated |= c->in_flight >= c->limit;
	const struct concurrency_flight flight = {
		.sample = c->sample.number, .began_ms = c->load_ms, .load = c->load};
	mutex_unlock(&c->lock);
	return flight;
}

static bool is_sample_complete(const struct concurrency *c)
{
	return c->options.min < c->options.max && c->sample.count >= c->limit &&
	       c->sample.took_ms > 0 && c->load_ms >= c->sample.began_ms + SAMPLE_MIN_MS;
}

void concurrency_end(struct concurrency *c, const struct concurrency_flight *flight,
		     enum concurrency_outcome outcome, uint64_t now_ms)
{
	mutex_lock(&c->lock);
	advance(c, now_ms);
	c->in_flight--;
	const uint64_t took_ms = c->load_ms - flight->began_ms;
	if (outcome == CONCURRENCY_FAILED || took_ms > SLOW_MS) {
		restart(c);
	} else if (outcome == CONCURRENCY_BLOCK && flight->sample == c->sample.number) {
		c->sample.count++;
		c->sample.took_ms += took_ms;
		c->sample.load += c->load - flight->load;
	}
	if (is_sample_complete(c)) {
		mutex_unlock(&c->lock);
		const uint64_t available = c->options.memory_available();
		mutex_lock(&c->lock);
		if (is_sample_complete(c))
			end_sample(c, ceiling_of(c, available));
	}
	mutex_unlock(&c->lock);
}
