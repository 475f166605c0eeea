/* Measures latency and throughput, and thereby checks that the server takes full blocks. */
#include <stdlib.h>

#include "base/clock.h"
#include "base/compare.h"
#include "cloud/backend/block_wave.h"
#include "cloud/probe/checks.h"

constexpr int SMALL_SIZE = 4096;
constexpr int SAMPLES = 5;
constexpr int WIDTH_MAX = 8;
constexpr int WAVE_US = 2000000;      /* a slower link gets no wider waves */
constexpr int TRANSFER_US = 10000000; /* no wave starts later */

/* Objects that are uploaded at once, and then downloaded at once. */
struct wave {
	const struct probe *probe;
	struct probe_object objects[WIDTH_MAX];
	size_t count;
	uint64_t put_us, get_us; /* never 0 after a run */
};

static int put_one(void *arg, size_t index, struct reterr *err)
{
	const struct wave *wave = arg;

	return probe_put(wave->probe, &wave->objects[index], err);
}

static int get_one(void *arg, size_t index, struct reterr *err)
{
	const struct wave *wave = arg;
	void *buffer = malloc(wave->objects[index].size);

	const int r = buffer ? probe_get(wave->probe, &wave->objects[index], buffer, err)
			     : reterr_set(err, -ENOMEM, "out of memory");
	free(buffer);
	return r;
}

static int run_wave(struct wave *wave, struct reterr *err)
{
	const uint64_t start_us = clock_now_us();
	int r = block_wave(wave->count, put_one, wave, err);
	const uint64_t stored_us = clock_now_us();

	if (r == 0)
		r = probe_may_continue(wave->probe, err);
	if (r == 0)
		r = block_wave(wave->count, get_one, wave, err);
	wave->put_us = stored_us - start_us + 1;
	wave->get_us = clock_now_us() - stored_us + 1;
	return r;
}

static uint64_t median(uint64_t times[static SAMPLES])
{
	qsort(times, SAMPLES, sizeof(times[0]), compare_u64);
	return times[SAMPLES / 2];
}

static int measure_latency(struct probe *probe, struct reterr *err)
{
	uint64_t put_us[SAMPLES], get_us[SAMPLES];

	for (size_t i = 0; i < SAMPLES; i++) {
		struct wave wave = {.probe = probe, .count = 1};

		int r = probe_plan(probe, probe_block(PROBE_SEGMENT_LATENCY, i), SMALL_SIZE,
				   &wave.objects[0], err);
		if (r == 0)
			r = run_wave(&wave, err);
		if (r < 0)
			return r;
		put_us[i] = wave.put_us;
		get_us[i] = wave.get_us;
	}
	probe->report->put_us = median(put_us);
	probe->report->get_us = median(get_us);
	return 0;
}

static void raise_rate(uint64_t *rate, uint64_t bytes, uint64_t us)
{
	if (bytes * 1000000 / us > *rate)
		*rate = bytes * 1000000 / us;
}

/* The waves double in width. The fastest one counts. */
static int measure_throughput(struct probe *probe, struct reterr *err)
{
	const uint64_t total = probe->options->transfer_max, end_us = clock_now_us() + TRANSFER_US;
	const size_t block_size = probe->options->block_size;
	uint64_t done = 0;
	size_t width = 1;

	do {
		struct wave wave = {.probe = probe};
		const uint64_t before = done;
		int r = 0;

		while (wave.count < width && done < total && r == 0) {
			const size_t size = total - done < block_size ? (size_t)(total - done)
								      : block_size;

			r = probe_plan(probe, probe_block(PROBE_SEGMENT_TRANSFER, done), size,
				       &wave.objects[wave.count++], err);
			done += size;
		}
		if (r == 0)
			r = run_wave(&wave, err);
		if (r < 0)
			return r;
		raise_rate(&probe->report->upload_rate, done - before, wave.put_us);
		raise_rate(&probe->report->download_rate, done - before, wave.get_us);
		if (width < WIDTH_MAX && wave.put_us < WAVE_US)
			width *= 2;
	} while (done < total && clock_now_us() < end_us);
	return 0;
}

int probe_check_transfer(struct probe *probe, struct reterr *err)
{
	const struct probe_options *options = probe->options;

	int r = measure_latency(probe, err);
	if (r == 0 && options->transfer_max > 0)
		r = measure_throughput(probe, err);
	if (r < 0)
		return r;
	return options->transfer_max < options->block_size ? PROBE_SKIPPED : PROBE_OK;
}
