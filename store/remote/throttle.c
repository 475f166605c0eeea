/* The write throttle's curve and token bucket. */
#include "store/remote/throttle.h"

constexpr int BAND_SHARE = 4;
/* The free part of the band lasts this long. It must outlast a manifest and an eviction. */
constexpr int SMOOTHING_S = 10;
constexpr int RATE_MIN = 16 << 10;
constexpr int BACKLOG_MIN = 32 << 20; /* a smaller maximum is filled before the uploader sees it */
constexpr int BURST_MS = 100;
constexpr int FULL_WINDOW_SHARE = 8; /* of the upload rate */
constexpr int DELAY_MAX_MS = 10000;

uint64_t throttle_rate(uint64_t backlog, uint64_t backlog_max)
{
	const uint64_t band = backlog_max / BAND_SHARE;
	const uint64_t left = backlog < backlog_max ? backlog_max - backlog : 0;

	if (backlog_max < BACKLOG_MIN || left >= band)
		return THROTTLE_OPEN;
	const double rate =
		(double)left / (double)SMOOTHING_S * (double)band / (double)(band - left);
	return rate > UINT32_MAX ? THROTTLE_OPEN : RATE_MIN + (uint64_t)rate;
}

uint64_t throttle_ask(struct throttle *throttle, uint64_t size)
{
	throttle->asked += size;
	return throttle->asked;
}

bool throttle_admits(struct throttle *throttle, uint64_t ticket, uint64_t rate, uint64_t now_ms)
{
	const uint64_t passed_ms = now_ms - throttle->granted_ms;

	throttle->granted_ms = now_ms;
	if (rate == THROTTLE_OPEN)
		throttle->granted = throttle->asked;
	else if (throttle->granted < throttle->asked + rate * BURST_MS / 1000)
		throttle->granted += rate * (passed_ms < BURST_MS ? passed_ms : BURST_MS) / 1000;
	return throttle->granted >= ticket;
}

void throttle_cancel(struct throttle *throttle, uint64_t size)
{
	throttle->granted += size;
}

uint64_t throttle_delay_ms(uint64_t size, unsigned writers, uint64_t upload_rate)
{
	const uint64_t delay_ms = 1 + size * writers * FULL_WINDOW_SHARE * 1000 / upload_rate;

	return delay_ms < DELAY_MAX_MS ? delay_ms : DELAY_MAX_MS;
}
