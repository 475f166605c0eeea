/* Parsing and formatting of unsigned decimal numbers. */
#include "base/text/decimal.h"

#include <ctype.h>
#include <errno.h>
#include <stdckdint.h>
#include <string.h>

int decimal_take_digits(const char **text, uint64_t *ret)
{
	const char *at = *text;
	uint64_t value = 0;

	if (*at < '0' || *at > '9')
		return -EINVAL;
	for (; *at >= '0' && *at <= '9'; at++) {
		if (ckd_mul(&value, value, 10) || ckd_add(&value, value, *at - '0'))
			return -ERANGE;
	}
	*text = at;
	*ret = value;
	return 0;
}

int decimal_parse_digits(const char *text, uint64_t *ret)
{
	uint64_t value;
	int r = decimal_take_digits(&text, &value);
	if (r < 0)
		return r;
	if (*text)
		return -EINVAL;
	*ret = value;
	return 0;
}

int decimal_take(const char **text, uint64_t *ret)
{
	if ((*text)[0] == '0' && isdigit((unsigned char)(*text)[1]))
		return -EINVAL;
	return decimal_take_digits(text, ret) < 0 ? -EINVAL : 0;
}

int decimal_parse(const char *text, uint64_t *ret)
{
	uint64_t value;
	int r = decimal_take(&text, &value);
	if (r < 0 || *text != '\0')
		return -EINVAL;
	*ret = value;
	return 0;
}

char *decimal_format(uint64_t value, char text[static DECIMAL_SIZE])
{
	char digits[DECIMAL_SIZE];
	size_t at = DECIMAL_SIZE;

	do {
		digits[--at] = (char)('0' + value % 10);
		value /= 10;
	} while (value > 0);
	memcpy(text, digits + at, DECIMAL_SIZE - at);
	text[DECIMAL_SIZE - at] = '\0';
	return text;
}
