/* Reads the link /proc/self; see proc_self.h. */
#include "process/proc_self.h"

#include <stdlib.h>
#include <unistd.h>

pid_t proc_self_pid(void)
{
	char self[32] = "";

	return readlink("/proc/self", self, sizeof(self) - 1) > 0 ? (pid_t)strtol(self, nullptr, 10)
								  : 0;
}

bool proc_is_own(void)
{
	return proc_self_pid() == getpid();
}
