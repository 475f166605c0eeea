/* simulate [FIRST [COUNT]]: runs each seed in a process of its own. FIRST alone also prints a trace. */
#include <inttypes.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "process/log.h"
#include "tests/lib/temp_dir.h"
#include "tests/system/world.h"

constexpr int DEFAULT_SEEDS = 1000;
constexpr int SEED_CPU_S = 60;
constexpr int HEAP_SIZE = 256 << 20;

static bool run_seed(uint64_t seed, bool traces)
{
	char directory[TEMP_DIR_SIZE] = "/dev/shm/protofs-XXXXXX";
	int status = 0;

	if (!mkdtemp(directory))
		temp_dir_make(directory);
	const pid_t child = fork();
	if (child == 0) {
		/* Ends a loop that never waits. */
		(void)setrlimit(RLIMIT_CPU, &(struct rlimit){SEED_CPU_S, SEED_CPU_S + 1});
		scheduler_init(seed, traces);
		scenario_run(directory);
		_Exit(EXIT_SUCCESS);
	}
	const bool ran = child > 0 && waitpid(child, &status, 0) == child;
	if (!ran)
		perror("cannot run a seed");
	else if (WIFSIGNALED(status))
		(void)printf("FAIL  seed %" PRIu64 ": %s\n", seed, strsignal(WTERMSIG(status)));
	temp_dir_remove(directory);
	return ran && status == 0;
}

/* Page faults would dominate the run time, so the heap keeps freed memory, and uses huge pages. */
static void prepare_heap(void)
{
	const size_t page = (size_t)sysconf(_SC_PAGESIZE);

	(void)mallopt(M_MMAP_THRESHOLD, 32 << 20);
	(void)mallopt(M_TRIM_THRESHOLD, 1 << 30);
	(void)mallopt(M_TOP_PAD, HEAP_SIZE);
	void *first = aligned_alloc(page, 1 << 20); /* grows the heap by the padding */
	(void)madvise(first, HEAP_SIZE, MADV_HUGEPAGE);
	free(first);
}

int main(int argc, char **argv)
{
	const uint64_t first = argc > 1 ? strtoull(argv[1], nullptr, 10) : 1;
	const uint64_t count = argc > 2   ? strtoull(argv[2], nullptr, 10)
			       : argc > 1 ? 1
					  : DEFAULT_SEEDS;
	uint64_t failed = 0;

	(void)setvbuf(stdout, nullptr, _IOLBF, 0);
	log_adjust(-1);
	prepare_heap();
	for (uint64_t i = 0; i < count; i++)
		failed += !run_seed(first + i, argc == 2);
	(void)printf("%" PRIu64 " of %" PRIu64 " seeds failed\n", failed, count);
	return failed == 0 && count > 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
