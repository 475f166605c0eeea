/* This process in /proc. That may belong to an outer PID namespace, as after `unshare --pid` without --mount-proc. */
#ifndef PROTOFS_PROCESS_PROC_SELF_H
#define PROTOFS_PROCESS_PROC_SELF_H

#include <sys/types.h>

/* The id of this process in /proc, or 0 if it has none. */
pid_t proc_self_pid(void);
/* Whether /proc numbers processes as this one does. Otherwise /proc/PID shows an unrelated process. */
bool proc_is_own(void);

#endif
