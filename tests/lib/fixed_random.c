/* A seeded replacement for getrandom(2). */
#include "tests/lib/fixed_random.h"

#include <stdatomic.h>
#include <stddef.h>
#include <sys/random.h>

static _Atomic uint64_t state;

void fixed_random_seed(uint64_t seed)
{
	atomic_store(&state, seed);
}

ssize_t getrandom(void *buffer, size_t size, unsigned)
{
	uint8_t *bytes = buffer;
	for (size_t i = 0; i < size; i++) {
		uint64_t x = atomic_fetch_add(&state, 0x9e3779b97f4a7c15);
		x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9;
		x = (x ^ x >> 27) * 0x94d049bb133111eb;
		bytes[i] = (uint8_t)(x >> 56);
	}
	return (ssize_t)size;
}
