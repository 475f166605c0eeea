/* Parses counts, sizes, rates and durations, and explains why a value is invalid. */
#include "store/config/value.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/attr.h"
#include "base/text/decimal.h"

struct unit {
	const char *name;
	uint64_t factor;
};

/* Messages use the first TIMES_PRINTED, which ascend. */
static const struct unit times[] = {
	{"ms", 1},
	{"s", 1000},
	{"min", UINT64_C(60) * 1000},
	{"h", UINT64_C(3600) * 1000},
	{"d", UINT64_C(86400) * 1000},
	{"w", UINT64_C(7) * 86400 * 1000},
	{"m", UINT64_C(60) * 1000},
	{"sec", 1000},
	{"second", 1000},
	{"minute", UINT64_C(60) * 1000},
	{"hr", UINT64_C(3600) * 1000},
	{"hour", UINT64_C(3600) * 1000},
	{"day", UINT64_C(86400) * 1000},
	{"wk", UINT64_C(7) * 86400 * 1000},
	{"week", UINT64_C(7) * 86400 * 1000},
};

static const struct unit sizes[] = {
	{"", 1},
	{"K", UINT64_C(1) << 10},
	{"M", UINT64_C(1) << 20},
	{"G", UINT64_C(1) << 30},
	{"T", UINT64_C(1) << 40},
};

constexpr int TIMES_PRINTED = 5;

static bool is_time(enum value_unit unit)
{
	return unit == VALUE_TIME || unit == VALUE_TIMEOUT || unit == VALUE_AGE ||
	       unit == VALUE_PERIOD;
}

/* ---- Unit factors; 0 for an unknown unit ----------------------------------------------------- */

/* K, KB, Ki and KiB are the same. */
static uint64_t size_factor(const char *name)
{
	uint64_t factor = 1;

	for (size_t i = 1; i < ARRAY_SIZE(sizes); i++)
		if (toupper((unsigned char)*name) == *sizes[i].name)
			factor = sizes[i].factor;
	if (factor > 1 && toupper((unsigned char)*++name) == 'I')
		name++;
	if (toupper((unsigned char)*name) == 'B')
		name++;
	return *name ? 0 : factor;
}

static uint64_t rate_factor(const char *name)
{
	char plain[8];
	size_t length = strlen(name);

	if (length >= 2 && strcasecmp(name + length - 2, "/s") == 0)
		length -= 2;
	if (length >= sizeof(plain) || memchr(name, 'b', length))
		return 0;
	(void)snprintf(plain, sizeof(plain), "%.*s", (int)length, name);
	return size_factor(plain);
}

static uint64_t time_factor(const char *name)
{
	if (strcmp(name, "M") == 0) /* ambiguous: often means months */
		return 0;
	size_t length = strlen(name);
	if (length >= strlen("hrs") && tolower((unsigned char)name[length - 1]) == 's')
		length--; /* a plural */
	for (size_t i = 0; i < ARRAY_SIZE(times); i++)
		if (strlen(times[i].name) == length &&
		    strncasecmp(name, times[i].name, length) == 0)
			return times[i].factor;
	return 0;
}

static uint64_t factor_of(enum value_unit unit, const char *name)
{
	switch (unit) {
	case VALUE_COUNT:
		break;
	case VALUE_SIZE:
		return size_factor(name);
	case VALUE_RATE:
		return rate_factor(name);
	case VALUE_TIME:
		return *name ? time_factor(name) : 1;
	case VALUE_TIMEOUT:
		return *name ? time_factor(name) : 1000;
	case VALUE_AGE:
	case VALUE_PERIOD:
		return time_factor(name);
	}
	return *name ? 0 : 1;
}

/* ---- Numbers ---------------------------------------------------------------------------------- */

/* At most two decimals: in "1.500" the point could be a thousands separator. */
static int take_number(const char **text, uint64_t *ret_whole, unsigned *ret_hundredths)
{
	int r = decimal_take_digits(text, ret_whole);
	const char *at = *text;

	*ret_hundredths = 0;
	if (r < 0 || *at != '.')
		return r;
	if (!isdigit((unsigned char)at[1]))
		return -EINVAL;
	*ret_hundredths = (unsigned)(at[1] - '0') * 10;
	at += 2;
	if (isdigit((unsigned char)*at))
		*ret_hundredths += (unsigned)(*at++ - '0');
	*text = at;
	return 0;
}

/* Returns 1 for a time without a unit. -EINVAL; -ERANGE. */
static int parse(enum value_unit unit, const char *text, uint64_t *ret)
{
	uint64_t whole;
	unsigned hundredths;

	int r = take_number(&text, &whole, &hundredths);
	if (r < 0)
		return r;
	while (*text == ' ' && text[1])
		text++;
	const uint64_t factor = factor_of(unit, text);
	if (factor == 0 || (hundredths && factor == 1))
		return -EINVAL;
	const uint64_t fraction = factor / 100 * hundredths + factor % 100 * hundredths / 100;
	uint64_t value;
	if (ckd_mul(&value, whole, factor) || ckd_add(&value, value, fraction))
		return -ERANGE;
	*ret = value;
	return unit == VALUE_TIME && !*text;
}

/* ---- Diagnostics ----------------------------------------------------------------------------- */

const char *value_print(enum value_unit unit, uint64_t value, char text[static VALUE_TEXT_SIZE])
{
	const struct unit *units = is_time(unit) ? times : sizes;
	size_t count = is_time(unit) ? (size_t)TIMES_PRINTED : ARRAY_SIZE(sizes);
	size_t best = 0;

	if (unit == VALUE_PERIOD && value == 0)
		return memcpy(text, "off", sizeof("off"));
	for (size_t i = 1; unit != VALUE_COUNT && value && i < count; i++)
		if (value % units[i].factor == 0)
			best = i;
	(void)snprintf(text, VALUE_TEXT_SIZE, "%" PRIu64 "%s", value / units[best].factor,
		       unit == VALUE_COUNT ? "" : units[best].name);
	return text;
}

static int refuse_form(enum value_unit unit, const char *text, struct reterr *err)
{
	static const char *const forms[] = {
		[VALUE_SIZE] = "size: use a number with K, M, G or T, such as 500M or 1.5G",
		[VALUE_RATE] = "rate: use bytes per second, such as 500K or 10M",
		[VALUE_TIME] =
			"time: use a number with ms, s, min, h, d or w, such as 500ms or 30s",
		[VALUE_TIMEOUT] =
			"time: use a number with ms, s, min, h, d or w, such as 30s or 5min",
		[VALUE_AGE] = "age: use a number with min, h, d or w, such as 12h or 30d",
		[VALUE_PERIOD] = "interval: use off, or a number with min, h, d or w, such as 30d",
	};
	return reterr_set(err, -EINVAL, "'%.100s' is not a valid %s", text, forms[unit]);
}

static int refuse_range(enum value_unit unit, const char *text, uint64_t min, uint64_t max,
			struct reterr *err)
{
	char from[VALUE_TEXT_SIZE], to[VALUE_TEXT_SIZE];

	value_print(unit, min, from);
	if (unit == VALUE_COUNT)
		return max == UINT64_MAX
			       ? reterr_set(err, -EINVAL, "'%.100s' is not a number of at least %s",
					    text, from)
			       : reterr_set(err, -EINVAL, "'%.100s' is not a number from %s to %s",
					    text, from, value_print(unit, max, to));
	if (max == UINT64_MAX)
		return reterr_set(err, -EINVAL, "'%.100s' is out of range: the minimum is %s", text,
				  from);
	return reterr_set(err, -EINVAL, "'%.100s' is out of range: it must be from %s to %s", text,
			  from, value_print(unit, max, to));
}

int value_read(enum value_unit unit, const char *text, uint64_t min, uint64_t max, uint64_t *ret,
	       struct reterr *err)
{
	uint64_t value = 0;

	if (unit == VALUE_PERIOD && strcasecmp(text, "off") == 0) {
		*ret = 0;
		return 0;
	}
	int r = parse(unit, text, &value);
	if (r == -EINVAL && unit != VALUE_COUNT)
		return refuse_form(unit, text, err);
	if (r == -ERANGE && max == UINT64_MAX && unit != VALUE_COUNT)
		return reterr_set(err, -EINVAL, "'%.100s' is out of range: it is too large", text);
	if (r < 0 || value < min || value > max)
		return refuse_range(unit, text, min, max, err);
	*ret = value;
	return r;
}
