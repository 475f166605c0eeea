/* Measures the upload of blocks, and sizes the window; see window.h. */
#include "cloud/upload/window.h"

constexpr int RATE_INITIAL = 2 << 20;
constexpr int CONTENDED_MS = 10000;
/* The least delay, in percent of block_ms. What exceeds 100 lets the window grow. */
constexpr int GAIN_ALONE = 200;
constexpr int GAIN_CONTENDED = 125;

static void add_load(struct upload_window *window, uint64_t now_ms)
{
	window->load += (window->sent - window->delivered) * (now_ms - window->load_ms);
	window->load_ms = now_ms;
}

struct window_flight upload_window_send(struct upload_window *window, uint64_t size,
					uint64_t now_ms)
{
	add_load(window, now_ms);
	window->sent += size;
	if (size > 0)
		window->sent_ms = now_ms;
	return (struct window_flight){.size = size,
				      .began_ms = now_ms,
				      .delivered = window->delivered,
				      .load = window->load};
}

void upload_window_deliver(struct upload_window *window, const struct window_flight *flight,
			   uint64_t now_ms)
{
	const uint64_t took_ms = now_ms > flight->began_ms ? now_ms - flight->began_ms : 1;
	const bool alone = window->sent == flight->delivered + flight->size;

	add_load(window, now_ms);
	window->delivered += flight->size;
	if (alone || window->block_ms == 0 || took_ms < window->block_ms)
		window->block_ms = took_ms;
	/* Little's law. Counting completions would jump, since blocks end in batches. */
	const uint64_t mean = (window->load - flight->load) / took_ms;
	const uint64_t rate = (mean > flight->size ? mean : flight->size) * 1000 / took_ms;
	/* If the block was prompt, a low rate shows only that there was little to send. */
	if (rate > window->rate || took_ms > WINDOW_DELAY_MS)
		window->rate = rate;
}

void upload_window_cancel(struct upload_window *window, const struct window_flight *flight,
			  uint64_t now_ms)
{
	add_load(window, now_ms);
	window->sent -= flight->size;
}

void upload_window_contend(struct upload_window *window, uint64_t now_ms)
{
	window->contended_until_ms = now_ms + CONTENDED_MS;
}

uint64_t upload_window_rate(const struct upload_window *window, uint64_t bandwidth)
{
	const uint64_t rate = window->rate > 0 ? window->rate : RATE_INITIAL;

	return bandwidth > 0 && bandwidth < rate ? bandwidth : rate;
}

uint64_t upload_window_blocks(const struct upload_window *window, uint64_t bandwidth,
			      uint64_t block_size, uint64_t now_ms)
{
	const bool contended = now_ms < window->contended_until_ms;
	const uint64_t gain = contended ? GAIN_CONTENDED : GAIN_ALONE;
	const uint64_t least_ms = window->block_ms * gain / 100;
	const uint64_t delay_ms = least_ms > WINDOW_DELAY_MS ? least_ms : WINDOW_DELAY_MS;
	const uint64_t size = upload_window_rate(window, bandwidth) * delay_ms / 1000;
	const uint64_t blocks = size > block_size ? (size + block_size / 2) / block_size : 1;

	/* Blocks that begin together end together. The uplink idles unless more are ready by then. */
	const bool partly_sent = window->sent > window->delivered &&
				 now_ms > window->sent_ms + window->block_ms / 2;
	return partly_sent && !contended ? blocks + blocks / 2 : blocks;
}
