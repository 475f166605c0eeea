/* Deprecated and unused. Earlier releases installed this header, so programs may include it. */
#ifndef PROTOFS_BASE_MUTATION_H
#define PROTOFS_BASE_MUTATION_H

#include <stdbool.h>

#define mutated(mutation) false

#endif
