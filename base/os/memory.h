/* How much more memory this process can take. */
#ifndef PROTOFS_BASE_OS_MEMORY_H
#define PROTOFS_BASE_OS_MEMORY_H

#include <stdint.h>

/*
 * In bytes: the least that the machine, the process's cgroup (v1 or v2) and its ancestors have left.
 * The page cache counts as free. Returns 0 without /proc/meminfo. Reads several files.
 */
uint64_t memory_available(void);
/* The same, with /proc and /sys below the directory ROOT. */
uint64_t memory_available_below(const char *root);

#endif
