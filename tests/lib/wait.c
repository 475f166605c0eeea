#include "tests/lib/wait.h"

#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/invariant.h"

void let_time_pass_us(uint64_t us, const char *)
{
	const struct timespec time = {.tv_sec = (time_t)(us / 1000000),
				      .tv_nsec = (long)(us % 1000000) * 1000};

	(void)nanosleep(&time, nullptr); /* sleeps: for all tests */
}

void poll_pause(void)
{
	let_time_pass_us(1000, "between two polls");
}

/* Whether the thread with this status file sleeps. Adds its context switches to SWITCHES. */
static bool is_asleep(const char *path, uint64_t *switches)
{
	char line[256];
	bool asleep = false;
	FILE *file = fopen(path, "re");

	if (!file)
		return false; /* it has just ended, and may have woken another */
	while (fgets(line, sizeof(line), file)) {
		const char *count = strstr(line, "switches:");
		if (count)
			*switches += strtoull(count + strlen("switches:"), nullptr, 10);
		asleep |= strstr(line, "State:\tS") != nullptr;
	}
	(void)fclose(file);
	return asleep;
}

static bool are_others_asleep(uint64_t *switches)
{
	char own[64];
	glob_t threads;
	bool asleep = true;

	(void)snprintf(own, sizeof(own), "/proc/self/task/%d/status", gettid());
	const int r = glob("/proc/self/task/*/status", 0, nullptr, &threads);
	invariant(r == 0);
	for (size_t i = 0; asleep && i < threads.gl_pathc; i++)
		asleep = strcmp(threads.gl_pathv[i], own) == 0 ||
			 is_asleep(threads.gl_pathv[i], switches);
	globfree(&threads);
	return asleep;
}

void wait_until_others_block(void)
{
	/* A scan is not atomic. Two scans with equal counts show that no thread ran between them. */
	for (;;) {
		uint64_t first = 0, second = 0;
		poll_pause();
		if (are_others_asleep(&first) && are_others_asleep(&second) && first == second)
			return;
	}
}
