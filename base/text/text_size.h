/* Human-readable sizes: "1.5 MiB". */
#ifndef PROTOFS_BASE_TEXT_TEXT_SIZE_H
#define PROTOFS_BASE_TEXT_TEXT_SIZE_H

#include <stdint.h>

constexpr int TEXT_SIZE_LENGTH = 16;

/* Returns TEXT. */
char *text_size(uint64_t bytes, char text[static TEXT_SIZE_LENGTH]);

#endif
