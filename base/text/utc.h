/* Timestamps in RFC 3339, UTC, with nanoseconds. */
#ifndef PROTOFS_BASE_TEXT_UTC_H
#define PROTOFS_BASE_TEXT_UTC_H

#include <stdint.h>

constexpr int UTC_TEXT_SIZE = 40;

/* "2024-05-01T12:00:00.123456789Z" and a NUL; returns TEXT. */
char *utc_format(uint64_t time_ns, char text[static UTC_TEXT_SIZE]);

#endif
