/* The system's clocks, for code whose tests need no other one. Code that takes time as an input has a struct clock. */
#ifndef PROTOFS_BASE_CLOCK_H
#define PROTOFS_BASE_CLOCK_H

#include <stdint.h>
#include <time.h>

constexpr int MICROSECOND_NS = 1000;
constexpr int MILLISECOND_NS = 1000 * MICROSECOND_NS;
constexpr int SECOND_NS = 1000 * MILLISECOND_NS;

/* As the methods of clock_system() in <protofs/clock.h>. */
uint64_t clock_now_ms(void);
uint64_t clock_wall_ns(void);
uint64_t clock_now_us(void); /* the clock of clock_now_ms() */

/* A signal that has a handler ends the sleep early. */
void clock_sleep_ms(uint64_t ms);

/* Also for a time before 1970. */
static inline struct timespec clock_timespec_of(int64_t time_ns)
{
	constexpr int64_t SECOND = 1000000000;
	const int64_t rest = time_ns % SECOND;

	return (struct timespec){.tv_sec = time_ns / SECOND - (rest < 0),
				 .tv_nsec = rest < 0 ? rest + SECOND : rest};
}

#endif
