/* Bytes as lower-case hex digits, two each. */
#ifndef PROTOFS_BASE_HEX_H
#define PROTOFS_BASE_HEX_H

#include <errno.h>
#include <stddef.h>
#include <stdint.h>

/* The digit's value, or -1. */
static inline int hex_digit(char c)
{
	if (c >= '0' && c <= '9')
		return c - '0';
	return c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

/* The same, accepting upper case. */
static inline int hex_digit_any(char c)
{
	return c >= 'A' && c <= 'F' ? c - 'A' + 10 : hex_digit(c);
}

/* Decodes the first SIZE digits of TEXT. -EINVAL malformed, or more than DATA_SIZE bytes. */
[[nodiscard]] static inline int hex_parse(const char *text, size_t size, uint8_t *data,
					  size_t data_size)
{
	if (size % 2 != 0 || size / 2 > data_size)
		return -EINVAL;
	for (size_t i = 0; i < size / 2; i++) {
		int high = hex_digit(text[2 * i]), low = hex_digit(text[2 * i + 1]);
		if (high < 0 || low < 0)
			return -EINVAL;
		data[i] = (uint8_t)(high << 4 | low);
	}
	return 0;
}

/* Writes 2 * SIZE digits and a NUL; returns TEXT. */
static inline char *hex_format(const uint8_t *data, size_t size, char *text)
{
	static const char digits[] = "0123456789abcdef";

	for (size_t i = 0; i < size; i++) {
		text[2 * i] = digits[data[i] >> 4];
		text[2 * i + 1] = digits[data[i] & 15];
	}
	text[2 * size] = '\0';
	return text;
}

#endif
