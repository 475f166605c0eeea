/* Parses the time at which credentials end, and warns of it. */
#include "cloud/s3/lifetime.h"

#include <errno.h>
#include <string.h>
#include <time.h>

/* Takes COUNT digits from MIN to MAX and then, unless AFTER is empty, one of its characters. */
static bool take_number(const char **text, unsigned count, int min, int max, const char *after,
			int *ret)
{
	*ret = 0;
	for (; count > 0; count--, ++*text) {
		if (**text < '0' || **text > '9')
			return false;
		*ret = 10 * *ret + (**text - '0');
	}
	if (after[0] && (!**text || !strchr(after, *(*text)++)))
		return false;
	return *ret >= min && *ret <= max;
}

static bool take_zone(const char *text, int *ret_s)
{
	int hours = 0, minutes = 0;
	*ret_s = 0;
	if (!text[0] || strcmp(text, "Z") == 0 || strcmp(text, "z") == 0 ||
	    strcmp(text, "UTC") == 0)
		return true;
	const char sign = *text++;
	if ((sign != '+' && sign != '-') || !take_number(&text, 2, 0, 23, "", &hours))
		return false;
	text += *text == ':';
	if (!take_number(&text, 2, 0, 59, "", &minutes) || *text)
		return false;
	*ret_s = (sign == '+' ? 60 : -60) * (60 * hours + minutes);
	return true;
}

int s3_time_parse(const char *text, uint64_t *ret_s)
{
	struct tm tm = {};
	int zone_s = 0;
	if (!take_number(&text, 4, 1970, 9999, "-", &tm.tm_year) ||
	    !take_number(&text, 2, 1, 12, "-", &tm.tm_mon) ||
	    !take_number(&text, 2, 1, 31, "Tt ", &tm.tm_mday) ||
	    !take_number(&text, 2, 0, 23, ":", &tm.tm_hour) ||
	    !take_number(&text, 2, 0, 59, ":", &tm.tm_min) ||
	    !take_number(&text, 2, 0, 60, "", &tm.tm_sec))
		return -EBADMSG;
	if (*text == '.')
		text += 1 + strspn(text + 1, "0123456789");
	tm.tm_year -= 1900;
	tm.tm_mon--;
	if (!take_zone(text, &zone_s))
		return -EBADMSG;
	const int64_t time_s = (int64_t)timegm(&tm) - zone_s;
	if (time_s <= 0)
		return -EBADMSG;
	*ret_s = (uint64_t)time_s;
	return 0;
}

void s3_lifetime_explain(const struct s3_lifetime *lifetime, uint64_t now_s, struct reterr *ret)
{
	const time_t end_s = (time_t)lifetime->end_s;
	char when[32] = "an unknown time";
	struct tm tm;

	if (end_s != 0 && gmtime_r(&end_s, &tm))
		(void)strftime(when, sizeof(when), "%F %T UTC", &tm);
	if (lifetime->login[0])
		(void)reterr_set(
			ret, -EKEYEXPIRED,
			"protofs uses your login. When that expires, uploads and downloads stop until you run `%s`. For an unattended mount, use %s",
			lifetime->login, lifetime->lasting);
	else if (lifetime->token || end_s != 0)
		(void)reterr_set(
			ret, -EKEYEXPIRED,
			"%s %s at %s, which stops uploads and downloads: %s. For an unattended mount, use %s",
			lifetime->token ? lifetime->token : "the token",
			end_s != 0 && lifetime->end_s <= now_s ? "expired" : "expires", when,
			lifetime->in_file ? "write a new one into the credentials file"
					  : "mount again with a new one",
			lifetime->lasting);
}
