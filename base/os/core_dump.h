/* Keeps secrets out of core dumps. */
#ifndef PROTOFS_BASE_OS_CORE_DUMP_H
#define PROTOFS_BASE_OS_CORE_DUMP_H

#include <sys/prctl.h>

/*
 * Call it before a master key or a passphrase enters memory. Copies end up on stacks, in registers
 * and inside OpenSSL, so excluding single pages is not enough. RLIMIT_CORE is not either: the kernel
 * ignores it when it pipes dumps to a program.
 *
 * It lasts until exec. Meanwhile only root can attach a debugger or read /proc/PID/fd. The files
 * cmdline, stat, status and mountinfo, which other protofs commands read, stay public.
 */
static inline void core_dump_disable(void)
{
	(void)prctl(PR_SET_DUMPABLE, 0UL, 0UL, 0UL, 0UL);
}

#endif
