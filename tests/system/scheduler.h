/*
 * Runs all threads as coroutines in virtual time, in an order that only the seed decides. Time
 * advances when no thread can run. Each thread belongs to a process, which its children inherit.
 */
#ifndef PROTOFS_TESTS_SYSTEM_SCHEDULER_H
#define PROTOFS_TESTS_SYSTEM_SCHEDULER_H

#include <stdint.h>

#include "base/reterr.h"

/* The process of main(). It runs before all others and its I/O is instant, so it sees one moment. */
constexpr int OBSERVER = 0;
constexpr uint64_t FOREVER = UINT64_MAX;

void scheduler_init(uint64_t seed, bool traces);
uint64_t random_below(uint64_t bound);
uint64_t now_ms(void);

unsigned process_new(void);
unsigned process_current(void);
/* Stops its threads where they are. Their memory is never freed. */
void process_kill(unsigned process);
unsigned thread_start(unsigned process, void *(*run)(void *), void *arg);
void thread_join(unsigned thread);

/* Blocks until CHANNEL, any address, is woken. Returns false at UNTIL_MS. */
bool thread_wait(const void *channel, uint64_t until_ms);
void thread_wake_all(const void *channel);
void thread_wake_one(const void *channel);
void thread_sleep(uint64_t ms);

/* Counts one I/O request, and lets other threads run for up to MAX_MS. */
void io_delay(uint64_t max_ms);
/* Lets the system run for COUNT such requests, or for MAX_MS. */
void io_await(uint64_t count, uint64_t max_ms);

[[gnu::format(printf, 1, 2)]] void trace(const char *format, ...);
/* Reports a finding with its seed, and exits. */
[[noreturn]] [[gnu::format(printf, 1, 2)]] void finding(const char *format, ...);
/* A negative R is a finding. ERR may be nullptr. */
void require(int r, const char *what, const struct reterr *err);

#endif
