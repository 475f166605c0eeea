/*
 * A library to preload into user-mode-linux 6.1. That restores only the first 2696 bytes of a
 * process's extended registers. On a processor with more, such as AMX, the host refuses that, and
 * the guest panics. This completes them with their current values.
 */
#include <dlfcn.h>
#include <elf.h>
#include <stdarg.h>
#include <stdint.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/types.h>
#include <sys/uio.h>

static typeof(&ptrace) next_ptrace;

[[gnu::constructor]] static void find_ptrace(void)
{
	next_ptrace = (typeof(&ptrace))(uintptr_t)dlsym(RTLD_NEXT, "ptrace");
}

long ptrace(enum __ptrace_request request, ...)
{
	static char registers[1 << 16]; /* the guest has one processor, and small stacks */
	struct iovec whole = {registers, sizeof(registers)};
	va_list args;

	va_start(args);
	const pid_t pid = va_arg(args, pid_t);
	void *address = va_arg(args, void *), *data = va_arg(args, void *);
	va_end(args);
	if (request != PTRACE_SETREGSET || (uintptr_t)address != NT_X86_XSTATE)
		return next_ptrace(request, pid, address, data);
	if (next_ptrace(PTRACE_GETREGSET, pid, address, &whole) < 0)
		return -1;
	const struct iovec *part = data;
	memcpy(registers, part->iov_base, part->iov_len);
	return next_ptrace(request, pid, address, &whole);
}
