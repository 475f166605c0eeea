/* Estimates the capacity of a disk, and admits bulk work at half of it. */
#include "engine/disk/pacer.h"

#include <sys/param.h>

constexpr int SECOND_US = 1000000;

/* Pacing takes five contended commits a second, and ends soon after the last. */
constexpr int COMMIT_WORTH_US = 200000;
constexpr int AHEAD_PACED_US = 700000;
constexpr int AHEAD_MAX_US = 1000000;
constexpr int COMMITS_PER_BULK_COMMIT = 2; /* such as the fsync of the file's directory */

/* A sample is exact only if it ends while no transfer is in flight. */
constexpr int SAMPLE_US = 50000;
constexpr int SAMPLE_MAX_US = 100000;
constexpr int SAMPLE_SIZE = 16 << 20; /* ends a sample early on a fast disk */

/* A moving average takes one part in so many from a new value. */
constexpr int LATENCY_WEIGHT = 32;
constexpr int SATURATED_WEIGHT = 4;
constexpr int BURST_WEIGHT = 512;

constexpr int BURST_FACTOR_MAX = 8; /* the most by which the estimate may be below a sample */
constexpr int CATCH_UP_US = 10000;  /* work that has overslept keeps this much of its share */

static uint64_t average(uint64_t mean, uint64_t value, unsigned weight)
{
	return (mean * (weight - 1) + value + weight / 2) / weight;
}

/*
 * Saturation takes two samples with slow commits, and the slower one counts. The first may include the
 * end of a burst, and the second may include bytes of transfers that began in the first.
 */
static void estimate_capacity(struct pacer *pacer)
{
	const uint64_t sampled = pacer->sample.bytes * SECOND_US / MAX(pacer->sample.busy_us, 1);
	const bool queued = 3 * pacer->sample.queued_commits > pacer->sample.commits;
	const bool slowed = queued || 2 * pacer->sample.slow_commits > pacer->sample.commits;
	const bool saturated = slowed && pacer->slowed_at > 0;
	const uint64_t speed = saturated ? MIN(sampled, pacer->slowed_at) : sampled;
	const uint64_t known = pacer->capacity;

	if (known > 0 && speed > known) {
		const bool is_burst = !saturated || !queued;
		const uint64_t raised =
			average(known, speed, is_burst ? BURST_WEIGHT : SATURATED_WEIGHT);
		pacer->capacity = MAX(raised, speed / BURST_FACTOR_MAX);
	} else if (saturated) {
		pacer->capacity =
			MAX(speed, known - known / 4); /* the disk may only have stalled */
	}
	pacer->slowed_at = slowed ? sampled : 0;
	pacer->sample = (struct pacer_sample){};
}

static void count_busy_time(struct pacer *pacer, uint64_t now_us)
{
	if (pacer->transfers > 0)
		pacer->sample.busy_us += now_us - pacer->changed_us;
	pacer->changed_us = now_us;
}

void pacer_begin_transfer(struct pacer *pacer, uint64_t now_us)
{
	count_busy_time(pacer, now_us);
	pacer->transfers++;
}

void pacer_note_progress(struct pacer *pacer, uint64_t now_us, uint64_t size)
{
	struct pacer_sample *sample = &pacer->sample;

	count_busy_time(pacer, now_us);
	sample->bytes += size;
	if (pacer->transfers > 0 ? sample->busy_us >= SAMPLE_MAX_US
				 : sample->busy_us >= SAMPLE_US || sample->bytes >= SAMPLE_SIZE)
		estimate_capacity(pacer);
}

void pacer_end_transfer(struct pacer *pacer, uint64_t now_us, uint64_t size)
{
	count_busy_time(pacer, now_us);
	pacer->transfers--;
	pacer_note_progress(pacer, now_us, size);
}

void pacer_note_commit(struct pacer *pacer, uint64_t now_us, uint64_t began_us)
{
	const uint64_t took_us = now_us - began_us, usual_us = pacer->latency_us;

	if (pacer->transfers > 0 || pacer->changed_us > began_us) {
		const uint64_t until_us = MAX(pacer->contended_us, now_us) + COMMIT_WORTH_US;
		pacer->contended_us = MIN(until_us, now_us + AHEAD_MAX_US);
		pacer->sample.commits++;
		pacer->sample.slow_commits += took_us > usual_us + usual_us / 4;
		pacer->sample.queued_commits += took_us > 2 * usual_us;
	} else if (usual_us == 0) {
		pacer->latency_us = took_us;
	} else {
		/* The limit keeps a stall from raising the average for long. */
		const uint64_t limited_us = MIN(took_us, 2 * usual_us + LATENCY_WEIGHT);
		pacer->latency_us = average(usual_us, limited_us, LATENCY_WEIGHT);
	}
}

void pacer_note_bulk_commit(struct pacer *pacer)
{
	const uint64_t worth_us = (uint64_t)COMMITS_PER_BULK_COMMIT * COMMIT_WORTH_US;

	pacer->contended_us -= MIN(pacer->contended_us, worth_us);
}

uint64_t pacer_admit_us(struct pacer *pacer, uint64_t now_us, uint64_t size)
{
	if (pacer->capacity == 0 || pacer->contended_us <= now_us + AHEAD_PACED_US)
		return 0;
	const uint64_t rate = MAX(pacer->capacity / 2, PACER_RATE_MIN);
	const uint64_t earliest_us = now_us - MIN(now_us, CATCH_UP_US);
	const uint64_t turn_us = MAX(pacer->admitted_us, earliest_us);

	pacer->admitted_us = MIN(turn_us + size * SECOND_US / rate, now_us + PACER_DELAY_MAX_US);
	return turn_us > now_us ? turn_us - now_us : 0;
}
