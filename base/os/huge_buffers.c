/* Buffers for direct I/O in transparent huge pages. */
#include "base/os/huge_buffers.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/attr.h"

constexpr int HUGE_PAGE_SIZE = 2 << 20;
constexpr int BUFFER_ALIGNMENT = 4096;

struct huge_buffers {
	uint8_t *mapping, *first;
	size_t mapping_size, size;
	unsigned count;
	atomic_bool taken[] COUNTED_BY(count);
};

static size_t huge_ceil(size_t size)
{
	return (size + HUGE_PAGE_SIZE - 1) / HUGE_PAGE_SIZE * HUGE_PAGE_SIZE;
}

int huge_buffers_new(size_t size, unsigned count, unsigned plain, struct huge_buffers **ret)
{
	const size_t total = huge_ceil(size * count), small = huge_ceil(size * plain);
	struct huge_buffers *buffers = calloc(1, sizeof(*buffers) + count * sizeof(atomic_bool));

	if (!buffers)
		return -ENOMEM;
	buffers->size = size;
	buffers->count = count;
	buffers->mapping_size = total + HUGE_PAGE_SIZE;
	buffers->mapping = mmap(nullptr, buffers->mapping_size, PROT_READ | PROT_WRITE,
				MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	if (buffers->mapping == MAP_FAILED) {
		free(buffers);
		return -ENOMEM;
	}
	const size_t address = (uintptr_t)buffers->mapping;
	buffers->first = buffers->mapping + (huge_ceil(address) - address);
	/* Advice, which a kernel without huge pages rejects. */
	(void)madvise(buffers->first, small, MADV_NOHUGEPAGE);
	(void)madvise(buffers->first + small, total - small, MADV_HUGEPAGE);
	*ret = buffers;
	return 0;
}

void huge_buffers_free(struct huge_buffers *buffers)
{
	if (buffers)
		(void)munmap(buffers->mapping, buffers->mapping_size);
	free(buffers);
}

static bool take_buffer(struct huge_buffers *buffers, unsigned i)
{
	return !atomic_load(&buffers->taken[i]) && !atomic_exchange(&buffers->taken[i], true);
}

uint8_t *huge_buffers_take(struct huge_buffers *buffers)
{
	for (unsigned i = 0; i < buffers->count; i++)
		if (take_buffer(buffers, i))
			return buffers->first + i * buffers->size;
	return aligned_alloc(BUFFER_ALIGNMENT, buffers->size);
}

void huge_buffers_give(struct huge_buffers *buffers, uint8_t *buffer)
{
	const size_t i = ((uintptr_t)buffer - (uintptr_t)buffers->first) / buffers->size;

	if (i < buffers->count)
		atomic_store(&buffers->taken[i], false);
	else
		free(buffer);
}

void huge_buffers_trim(struct huge_buffers *buffers)
{
	/* The kernel would round up to its page size, into the next buffer. */
	if (buffers->size % (size_t)sysconf(_SC_PAGESIZE) != 0)
		return;
	for (unsigned from = 0, to = 0; from < buffers->count; from = ++to) {
		while (to < buffers->count && take_buffer(buffers, to))
			to++;
		(void)madvise(buffers->first + from * buffers->size, (to - from) * buffers->size,
			      MADV_DONTNEED);
		for (unsigned i = from; i < to; i++)
			atomic_store(&buffers->taken[i], false);
	}
}
