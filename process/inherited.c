/* Resets inherited signal dispositions, resource limits, umask and file descriptors. */
#include "process/inherited.h"

#include <signal.h>
#include <stddef.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/attr.h"

/*
 * An open part takes one descriptor and a sealed one three, so a large store exceeds the usual
 * 1,024. If the limit cannot be raised, the failing open reports it later.
 */
constexpr int DESCRIPTORS = 16384;

void inherited_signals(void)
{
	(void)signal(SIGXFSZ, SIG_IGN); /* EFBIG instead */
	(void)signal(SIGCHLD, SIG_DFL);
}

/* Raises the limit to WANTED or, without privileges, to the hard limit. */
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
	/* Limits meant to stop runaway programs do not suit a long-running daemon. */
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
