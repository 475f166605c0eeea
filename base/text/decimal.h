/* Unsigned decimal numbers, without sign or spaces. */
#ifndef PROTOFS_BASE_TEXT_DECIMAL_H
#define PROTOFS_BASE_TEXT_DECIMAL_H

#include <stdint.h>

/* Parses the digits at *TEXT, and advances it on success. -EINVAL none; -ERANGE overflow. */
[[nodiscard]] int decimal_take_digits(const char **text, uint64_t *ret);
/* The same for all of TEXT. */
[[nodiscard]] int decimal_parse_digits(const char *text, uint64_t *ret);

/* As above, for the canonical form that file names use. -EINVAL also a leading zero or overflow. */
[[nodiscard]] int decimal_take(const char **text, uint64_t *ret);
[[nodiscard]] int decimal_parse(const char *text, uint64_t *ret);

constexpr int DECIMAL_SIZE = 21;

/* Writes VALUE and a NUL; returns TEXT. snprintf(3) would cost a fifth of a large listing. */
char *decimal_format(uint64_t value, char text[static DECIMAL_SIZE]);

#endif
