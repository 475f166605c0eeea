/* The test library's own allocations. They are exempt from fault_alloc.h, and abort if memory runs out. */
#ifndef PROTOFS_TESTS_LIB_SIM_SIM_ALLOC_H
#define PROTOFS_TESTS_LIB_SIM_SIM_ALLOC_H

#include <stddef.h>

void *sim_malloc(size_t size);
void *sim_calloc(size_t size);
void *sim_realloc(void *data, size_t size);
char *sim_strdup(const char *text);
void sim_free(void *data);

#endif
