/*
 * Buffers of one size for direct I/O, in a mapping with transparent huge pages. A buffer that is
 * physically contiguous is one segment of a disk request instead of one per 4 KiB. Without huge
 * pages they are ordinary buffers. They take memory from their first use on. Any thread.
 */
#ifndef PROTOFS_BASE_OS_HUGE_BUFFERS_H
#define PROTOFS_BASE_OS_HUGE_BUFFERS_H

#include <stddef.h>
#include <stdint.h>

struct huge_buffers;

/* SIZE is a multiple of 4 KiB. The first PLAIN buffers have no huge pages, so light use stays small. */
[[nodiscard]] int huge_buffers_new(size_t size, unsigned count, unsigned plain,
				   struct huge_buffers **ret);
void huge_buffers_free(struct huge_buffers *buffers); /* accepts nullptr */
/* The first idle buffer; if there is none, one from the heap. nullptr: out of memory. */
uint8_t *huge_buffers_take(struct huge_buffers *buffers);
void huge_buffers_give(struct huge_buffers *buffers, uint8_t *buffer); /* accepts nullptr */
/* Returns the memory of idle buffers to the system. */
void huge_buffers_trim(struct huge_buffers *buffers);

#endif
