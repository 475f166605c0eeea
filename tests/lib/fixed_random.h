/* A seeded getrandom(2). Generated names, and thus the meaning of a fuzzer's input, are then the same in every process. */
#ifndef PROTOFS_TESTS_LIB_FIXED_RANDOM_H
#define PROTOFS_TESTS_LIB_FIXED_RANDOM_H

#include <stdint.h>

void fixed_random_seed(uint64_t seed);

#endif
