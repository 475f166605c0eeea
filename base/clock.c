/* The system's monotonic and wall clocks. */
#include "base/clock.h"

#include <time.h>

#include <protofs/clock.h>

uint64_t clock_now_us(void)
{
	struct timespec ts;
	(void)clock_gettime(CLOCK_MONOTONIC, &ts);
	return (uint64_t)ts.tv_sec * 1000000 + (uint64_t)ts.tv_nsec / 1000;
}

uint64_t clock_now_ms(void)
{
	return clock_now_us() / 1000;
}

uint64_t clock_wall_ns(void)
{
	struct timespec ts;
	(void)clock_gettime(CLOCK_REALTIME, &ts);
	return (uint64_t)ts.tv_sec * SECOND_NS + (uint64_t)ts.tv_nsec;
}

void clock_sleep_ms(uint64_t ms)
{
	const struct timespec pause = {.tv_sec = (time_t)(ms / 1000),
				       .tv_nsec = (long)(ms % 1000) * 1000000};
	(void)nanosleep(&pause, nullptr);
}

static uint64_t system_now_ms(const struct clock *)
{
	return clock_now_ms();
}

static uint64_t system_wall_ns(const struct clock *)
{
	return clock_wall_ns();
}

const struct clock *clock_system(void)
{
	static const struct clock system = {.now_ms = system_now_ms, .wall_ns = system_wall_ns};
	return &system;
}
