/*
 * `check` records the position of every passing assertion in a file, which dominates the run time of tests that compare
 * millions of bytes. This wrapper records one per millisecond. A debugger or a sanitizer gives a crash's exact
 * position.
 *
 * Linked with --wrap=_mark_point.
 */
#include <check.h>
#include <stdatomic.h>
#include <stdint.h>
#include <time.h>

constexpr int MARK_NS = 1000000;

void __real__mark_point(const char *file, int line);
void __wrap__mark_point(const char *file, int line);

void __wrap__mark_point(const char *file, int line)
{
	static _Atomic uint64_t marked_ns;
	struct timespec now = {};
	(void)clock_gettime(CLOCK_MONOTONIC, &now);
	const uint64_t now_ns = (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
	if (now_ns - atomic_load_explicit(&marked_ns, memory_order_relaxed) < MARK_NS)
		return;
	atomic_store_explicit(&marked_ns, now_ns, memory_order_relaxed);
	__real__mark_point(file, line);
}
