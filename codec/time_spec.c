/*
 * A recursive-descent parser of times, and its inverse. Each take_*() advances its cursor only if it
 * returns true.
 */
#include "codec/time_spec.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "base/attr.h"
#include "base/clock.h"
#include "base/text/decimal.h"

constexpr int MINUTE = 60;
constexpr int HOUR = 3600;
constexpr int DAY = 86400;
constexpr int WEEK = 7 * DAY;
constexpr int HALF_YEAR = 184 * DAY;
constexpr int LEAP_YEAR_GAP_MAX = 8;

constexpr int64_t SECONDS_MAX = INT64_MAX / SECOND_NS;

static int invalid(struct reterr *err)
{
	return reterr_set(err, -EINVAL,
			  "not a valid time; write \"10 minutes ago\", \"yesterday 14:00\", "
			  "\"2026-01-31 14:00\", 2026-01-31T14:00:00+01:00 or @SECONDS");
}

static int ambiguous(struct reterr *err, const char *advice)
{
	return reterr_set(err, -EINVAL, "ambiguous: %s", advice);
}

/* ---- Tokens --------------------------------------------------------------------------------- */

static const char *skip(const char *at)
{
	return at + strspn(at, " \t\r\n");
}

static bool take_char(const char **at, char c)
{
	if (**at != c)
		return false;
	++*at;
	return true;
}

/* Takes one of the space-separated WORDS. */
static bool take_word(const char **at, const char *words)
{
	const char *start = skip(*at);

	for (size_t n = 0; *words; words = skip(words + n)) {
		n = strcspn(words, " ");
		if (strncasecmp(start, words, n) == 0 && !isalpha((unsigned char)start[n])) {
			*at = start + n;
			return true;
		}
	}
	return false;
}

static bool take_digits(const char **at, int least, int most, int *ret)
{
	int count = 0, value = 0;

	for (; count < most && isdigit((unsigned char)(*at)[count]); count++)
		value = value * 10 + ((*at)[count] - '0');
	if (count < least)
		return false;
	*at += count;
	*ret = value;
	return true;
}

/* Consumes an optional decimal fraction after one of MARKS, and returns it in billionths. */
static uint64_t fraction(const char **at, const char *marks)
{
	uint64_t value = 0;

	if (strspn(*at, marks) != 1 || !isdigit((unsigned char)(*at)[1]))
		return 0;
	++*at;
	for (uint64_t unit = SECOND_NS / 10; isdigit((unsigned char)**at); unit /= 10, ++*at)
		value += (uint64_t)(**at - '0') * unit;
	return value;
}

/* ---- Relative times ------------------------------------------------------------------------- */

/* Takes a number and its unit. RET_NS saturates. */
static bool take_span(const char **at, uint64_t *ret_ns, bool *ambiguous_unit)
{
	static const struct {
		const char *names;
		uint64_t seconds;
	} units[] = {
		{"s sec secs second seconds", 1}, {"min mins minute minutes", MINUTE},
		{"h hr hrs hour hours", HOUR},    {"d day days", DAY},
		{"w wk week weeks", WEEK},        {"m mo month months y year years", 0},
	};
	const char *next = skip(*at);
	uint64_t whole = 1;

	if (!take_word(&next, "a an one") && decimal_take_digits(&next, &whole) < 0)
		return false;
	const uint64_t part = fraction(&next, ".");
	for (size_t i = 0; i < ARRAY_SIZE(units); i++) {
		const uint64_t seconds = units[i].seconds;
		if (!take_word(&next, units[i].names))
			continue;
		*ambiguous_unit = *ambiguous_unit || seconds == 0;
		*ret_ns = seconds && whole < SECONDS_MAX / seconds
				  ? (whole * SECOND_NS + part) * seconds
				  : UINT64_MAX;
		*at = next;
		return true;
	}
	return false;
}

/* Returns 1 if AT does not begin like a relative time. */
static int parse_relative(const char *at, uint64_t now_ns, uint64_t *ret_ns, struct reterr *err)
{
	bool any = take_word(&at, "now"), ambiguous_unit = false;
	uint64_t span_ns;

	at = skip(at);
	(void)take_char(&at, '-');
	while (take_span(&at, &span_ns, &ambiguous_unit)) {
		if (ambiguous_unit)
			return ambiguous(err,
					 "\"m\" may be minutes or months, and months and years "
					 "vary in length; write \"min\" or \"days\"");
		if (span_ns > now_ns)
			return invalid(err);
		now_ns -= span_ns;
		any = true;
		(void)take_word(&at, "and ,");
	}
	if (!any)
		return 1;
	(void)take_word(&at, "ago");
	if (*skip(at))
		return invalid(err);
	*ret_ns = now_ns;
	return 0;
}

/* ---- Absolute times ------------------------------------------------------------------------- */

struct civil {
	struct tm date;
	bool has_date, has_year, has_clock, has_zone;
	bool yesterday;
	int clock_s, zone_s; /* since midnight; east of UTC */
	uint64_t ns;
	char zone_name[8]; /* an abbreviation such as CET, or "" */
};

static bool take_date(const char **at, struct civil *civil)
{
	static const char *const formats[] = {"%Y-%m-%d", "%Y/%m/%d", "%d %b %Y", "%b %d, %Y",
					      "%b %d %Y", "%b %d",    "%d %b",    "%m-%d"};

	for (size_t i = 0; i < ARRAY_SIZE(formats); i++) {
		const bool has_year = strchr(formats[i], 'Y') != nullptr;
		struct tm date = {};
		const char *end = strptime(*at, formats[i], &date);
		if (!end || isdigit((unsigned char)*end) || (has_year && date.tm_year < 70))
			continue;
		civil->date = date;
		civil->has_year = has_year;
		*at = end;
		return true;
	}
	return false;
}

/* date(1) and git print the year after the clock. */
static bool take_year(const char **at, struct civil *civil)
{
	const char *next = skip(*at);
	int year;

	if (!civil->has_date || civil->has_year || !take_digits(&next, 4, 4, &year))
		return false;
	civil->date.tm_year = year - 1900;
	civil->has_year = true;
	*at = next;
	return true;
}

static bool take_clock(const char **at, struct civil *civil)
{
	const char *next = skip(*at);
	int hour, minute = 0, second = 0;

	const bool noon = take_word(at, "noon");
	if (noon || take_word(at, "midnight")) {
		civil->clock_s = noon ? 12 * HOUR : 0;
		return true;
	}
	/* The names of snapshots have HH-MM-SS. */
	const char separator = strspn(next, "0123456789-") == strlen("HH-MM-SS") ? '-' : ':';
	if (!take_digits(&next, 1, 2, &hour))
		return false;
	const bool has_minute = take_char(&next, separator);
	if (has_minute && !take_digits(&next, 2, 2, &minute))
		return false;
	if (take_char(&next, separator)) {
		if (!take_digits(&next, 2, 2, &second))
			return false;
		civil->ns = fraction(&next, ".,");
	}
	const bool pm = take_word(&next, "pm p.m."), twelve = pm || take_word(&next, "am a.m.");
	/* `date -Ihours` prints T14+01:00. */
	const bool is_iso_hour = civil->has_year && next == *at + 2 && strspn(next, "+-") == 1;
	if (twelve ? hour < 1 || hour > 12 : !(has_minute || is_iso_hour) || hour > 23)
		return false;
	if (minute > 59 || second > 60)
		return false;
	if (twelve)
		hour = hour % 12 + (pm ? 12 : 0);
	civil->clock_s = hour * HOUR + minute * MINUTE + second;
	*at = next;
	return true;
}

static bool take_offset(const char **at, int *ret_s)
{
	const char *next = skip(*at);
	const bool west = take_char(&next, '-');
	int hours, minutes = 0;

	if ((!west && !take_char(&next, '+')) || !take_digits(&next, 2, 2, &hours))
		return false;
	const bool colon = take_char(&next, ':');
	if ((!take_digits(&next, 2, 2, &minutes) && colon) || hours > 23 || minutes > 59)
		return false;
	*ret_s = (west ? -1 : 1) * (hours * HOUR + minutes * MINUTE);
	*at = next;
	return true;
}

static bool take_zone(const char **at, struct civil *civil)
{
	if (civil->has_zone || *civil->zone_name)
		return false;
	civil->has_zone = take_word(at, "z utc gmt") ||
			  (civil->has_clock && take_offset(at, &civil->zone_s));
	if (civil->has_zone)
		return true;

	const char *name = skip(*at);
	size_t length = 0;
	while (isalpha((unsigned char)name[length]))
		length++;
	/* This leaves "yesterday", but would take "today". */
	if (!civil->has_clock || length == 0 || length >= sizeof(civil->zone_name) ||
	    strncasecmp(name, "today", strlen("today")) == 0)
		return false;
	memcpy(civil->zone_name, name, length);
	*at = name + length;
	return true;
}

static long local_offset(time_t time)
{
	struct tm local;
	return localtime_r(&time, &local) ? local.tm_gmtoff : 0;
}

/* Whether local clocks showed TIME at OFFSET_S from UTC, under the abbreviation NAME unless it is "". */
static bool was_shown(time_t time, long offset_s, const char *name)
{
	struct tm local;

	time -= offset_s;
	return localtime_r(&time, &local) && local.tm_gmtoff == offset_s &&
	       (!*name || strcasecmp(name, local.tm_zone) == 0);
}

/* Converts a local TIME to UTC, by trying the offsets of the day before and the day after. */
static int local_to_utc(time_t *time, const char *zone_name, struct reterr *err)
{
	const long before = local_offset(*time - DAY), after = local_offset(*time + DAY);
	const bool fits_before = was_shown(*time, before, zone_name);
	const bool fits_after = was_shown(*time, after, zone_name);

	if (fits_before && fits_after && before != after)
		return ambiguous(err,
				 "the clocks were set back, so this local time occurred twice; "
				 "add its UTC offset, such as +01:00");
	if (!fits_before && !fits_after && *zone_name)
		return reterr_set(
			err, -EINVAL,
			"ambiguous: %s was not this machine's time zone at that time; write "
			"UTC, or an offset such as +01:00",
			zone_name);
	if (!fits_before && !fits_after)
		return reterr_set(err, -EINVAL,
				  "the clocks were set forward, so this local time does not exist");
	*time -= fits_before ? before : after;
	return 0;
}

/* Negative for a date such as 30 February. */
static time_t midnight_of(struct tm date)
{
	const int day = date.tm_mday;
	const time_t time = timegm(&date);

	return date.tm_mday == day ? time : -1;
}

/* A date without a year is the last one up to tomorrow, which another time zone may have reached. */
static time_t last_midnight_of(struct tm date, time_t today)
{
	const time_t tomorrow = today + DAY;
	struct tm latest;

	if (!gmtime_r(&tomorrow, &latest))
		return -1;
	for (int years = 0; years <= LEAP_YEAR_GAP_MAX; years++) {
		date.tm_year = latest.tm_year - years;
		const time_t time = midnight_of(date);
		if (time >= 0 && time <= tomorrow)
			return time;
	}
	return -1;
}

static int resolve(const struct civil *civil, time_t now, uint64_t *ret_ns, struct reterr *err)
{
	tzset();
	const time_t today = now + (civil->has_zone ? civil->zone_s : local_offset(now));
	time_t time = today - today % DAY;

	if (civil->has_date)
		time = civil->has_year ? midnight_of(civil->date)
				       : last_midnight_of(civil->date, today);
	if (time < 0)
		return invalid(err);
	time += civil->clock_s - civil->zone_s - (civil->yesterday ? DAY : 0);
	int r = civil->has_zone ? 0 : local_to_utc(&time, civil->zone_name, err);
	if (r < 0)
		return r;
	if (time < 0 || time >= SECONDS_MAX)
		return invalid(err);
	*ret_ns = (uint64_t)time * SECOND_NS + civil->ns;
	return 0;
}

/* Takes "today" or "yesterday". */
static bool take_day(const char **at, struct civil *civil)
{
	civil->yesterday = take_word(at, "yesterday");
	return civil->yesterday || take_word(at, "today");
}

static int parse_absolute(const char *at, uint64_t now_ns, uint64_t *ret_ns, struct reterr *err)
{
	struct civil civil = {};

	const bool has_weekday = take_word(&at, "mon tue wed thu fri sat sun monday tuesday "
						"wednesday thursday friday saturday sunday");
	if (has_weekday)
		(void)take_char(&at, ',');
	at = skip(at);
	const bool has_day = take_day(&at, &civil);
	civil.has_date = !has_day && take_date(&at, &civil);
	const bool needs_clock = take_word(&at, "t at ,") || !civil.has_date;
	civil.has_clock = take_clock(&at, &civil);
	if (take_zone(&at, &civil) && at[-1] == 'Z' && civil.has_clock && civil.ns == 0)
		civil.ns = fraction(&at, "."); /* the suffix of a snapshot's name */
	if (take_year(&at, &civil))
		(void)take_zone(&at, &civil);
	if (!has_day && !civil.has_date)
		(void)take_day(&at, &civil);
	if (*skip(at))
		return invalid(err);
	if (has_weekday && !civil.has_date)
		return ambiguous(err, "write the date as well as the day of the week");
	if (has_day && !civil.has_clock)
		return ambiguous(err, "add a time of day, or write \"24 hours ago\"");
	if (needs_clock && !civil.has_clock)
		return invalid(err);
	return resolve(&civil, (time_t)(now_ns / SECOND_NS), ret_ns, err);
}

/* ---- Other forms ---------------------------------------------------------------------------- */

/* Whether AT has the shape of PATTERN, in which 0 stands for any digit. */
static bool begins_like(const char *at, const char *pattern)
{
	for (; *pattern; at++, pattern++)
		if (*pattern == '0' ? !isdigit((unsigned char)*at) : *at != *pattern)
			return false;
	return true;
}

/* Skips the prefix of a snapshot's name, such as "undo-". */
static const char *skip_label(const char *at)
{
	const char *time = at + strspn(at, "abcdefghijklmnopqrstuvwxyz-");

	return isalpha((unsigned char)*at) && time > at && time[-1] == '-' &&
			       begins_like(time, "0000-00-00T00-00-00")
		       ? time
		       : at;
}

bool time_spec_is_name(const char *text)
{
	return skip_label(text) != text;
}

/* `ls --time-style=iso` prints MM-DD HH:MM, and only for the last six months. */
static bool parse_recent(const char *at, uint64_t now_ns, uint64_t *ret_ns)
{
	uint64_t ns = 0;

	if (!begins_like(at, "00-00 00:00") || parse_absolute(at, now_ns, &ns, nullptr) < 0 ||
	    ns / SECOND_NS + HALF_YEAR < now_ns / SECOND_NS)
		return false;
	*ret_ns = ns;
	return true;
}

/* `git log --date=raw` appends the author's offset, which does not change the time. */
static int parse_unix(const char *at, uint64_t *ret_ns, struct reterr *err)
{
	uint64_t seconds;

	if (decimal_take_digits(&at, &seconds) < 0 || seconds >= SECONDS_MAX)
		return invalid(err);
	const uint64_t ns = fraction(&at, ".");
	if (begins_like(at, " +0000") || begins_like(at, " -0000"))
		at += strlen(" +0000");
	if (*skip(at))
		return invalid(err);
	*ret_ns = seconds * SECOND_NS + ns;
	return 0;
}

/* Ten digits are Unix time if that has passed. Read so, a date such as 2026013114 lies in the future. */
static bool parse_bare_unix(const char *at, uint64_t now_ns, uint64_t *ret_ns)
{
	uint64_t ns = 0;

	if (*at == '0' || !begins_like(at, "0000000000") || parse_unix(at, &ns, nullptr) < 0 ||
	    ns / SECOND_NS > now_ns / SECOND_NS + DAY)
		return false;
	*ret_ns = ns;
	return true;
}

int time_spec_parse(const char *text, uint64_t now_ns, uint64_t *ret_ns, struct reterr *err)
{
	const char *at = skip_label(skip(text));
	const size_t digits = strspn(at, "0123456789");

	if (take_char(&at, '@'))
		return parse_unix(at, ret_ns, err);
	int r = parse_relative(at, now_ns, ret_ns, err);
	if (r <= 0)
		return r;
	if (parse_bare_unix(at, now_ns, ret_ns) || parse_recent(at, now_ns, ret_ns))
		return 0;
	if (digits > 0 && !*skip(at + digits))
		return ambiguous(err, "add a unit, or write Unix time as @SECONDS");
	if (digits > 0 && digits < 4 && strspn(at + digits, "/.-") > 0)
		return ambiguous(err, "the order of day and month varies; write YYYY-MM-DD");
	return parse_absolute(at, now_ns, ret_ns, err);
}

/* ---- Printing ------------------------------------------------------------------------------- */

char *time_spec_format(uint64_t time_ns, unsigned digits, char text[static TIME_SPEC_SIZE])
{
	const time_t time = (time_t)(time_ns / SECOND_NS);
	struct tm local = {};
	char decimals[sizeof(".123456789")];

	tzset();
	(void)localtime_r(&time, &local);
	size_t length = strftime(text, TIME_SPEC_SIZE, "%Y-%m-%d %H:%M:%S", &local);
	(void)snprintf(decimals, sizeof(decimals), ".%09u", (unsigned)(time_ns % SECOND_NS));
	length += (size_t)snprintf(text + length, TIME_SPEC_SIZE - length, "%.*s",
				   digits ? (int)digits + 1 : 0, decimals);

	time_t shown = time + local.tm_gmtoff;
	if (local_to_utc(&shown, "", nullptr) < 0)
		(void)strftime(text + length, TIME_SPEC_SIZE - length, " %z", &local);
	return text;
}
