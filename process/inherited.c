#include "process/inherited.h"

#include <signal.h>
#include <stddef.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/attr.h"

/*
 * Each open part takes a descriptor, each sealed one in use three: with many segments, more than
 * the 1,024 that a shell gives. What cannot be had is found when it is missed.
 */
enum { DESCRIPTORS = 16384 };

void inherited_signals(void)
{
	(void)signal(SIGXFSZ, SIG_IGN); /* EFBIG instead */
	(void)signal(SIGCHLD, SIG_DFL);
}

/* To WANTED, if we may raise the hard limit, too; else as far as that goes. */
static void raise_limit(__rlimit_resource_t resource, rlim_t wanted)
{
	struct rlimit limit;

	if (getrlimit(resource, &limit) < 0 || limit.rlim_cur >= wanted)
		return;
	const struct rlimit all = {.rlim_cur = wanted,
				   .rlim_max = limit.rlim_max > wanted ? limit.rlim_max : wanted};
	if (setrlimit(resource, &all) == 0)
		return;
	limit.rlim_cur = limit.rlim_max;
	(void)setrlimit(resource, &limit);
}

void inherited_limits(void)
{
	/* What a daemon needs in months, or its store, is no measure for a runaway program. */
	static const __rlimit_resource_t unlimited[] = {RLIMIT_FSIZE, RLIMIT_CPU, RLIMIT_AS,
							RLIMIT_DATA};

	for (size_t i = 0; i < ARRAY_SIZE(unlimited); i++)
		raise_limit(unlimited[i], RLIM_INFINITY);
	raise_limit(RLIMIT_NOFILE, DESCRIPTORS);
	(void)umask(umask(0) & ~(mode_t)S_IRWXU);
}

uint64_t inherited_file_size_max(void)
{
	struct rlimit limit;
	if (getrlimit(RLIMIT_FSIZE, &limit) < 0 || limit.rlim_cur == RLIM_INFINITY)
		return UINT64_MAX;
	return limit.rlim_cur;
}

void inherited_files(void)
{
	(void)close_range(STDERR_FILENO + 1, ~0U, 0);
}
