/* Parses, copies and shows each kind of value. */
#include <ctype.h>
#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "base/attr.h"
#include "base/invariant.h"
#include "base/os/home.h"
#include "base/os/secret_file.h"
#include "base/text/decimal.h"
#include "store/config/cloud_url.h"
#include "store/config/option_table.h"

static void *field_of(const struct option_row *option, void *record)
{
	return (char *)record + option->field;
}

/* ---- Texts ------------------------------------------------------------------------------------ */

/* Rejects a value that cloud.conf could not store verbatim. */
static int check_line(const struct option_row *option, const char *value, struct reterr *err)
{
	size_t length = strlen(value), printed = length;

	for (size_t i = 0; i < length; i++) {
		if ((unsigned char)value[i] < ' ' || value[i] == ';' || value[i] == 0x7f)
			return reterr_set(err, -EINVAL,
					  "option %s: control characters and ';' are not allowed",
					  option->name);
		printed += option->kind == OPTION_CLOUD && value[i] == '%' ? strlen("25") : 0;
	}
	if (strchr(value, '#') && strchr(value, '"') && strchr(value, '\''))
		return reterr_set(err, -EINVAL,
				  "option %s: the value cannot contain all of '\"', \"'\" and '#'",
				  option->name);
	if (printed > OPTION_LINE_MAX)
		return reterr_set(err, -EINVAL, "option %s: its value has more than %d bytes",
				  option->name, OPTION_LINE_MAX);
	if (value[0] == ' ' || value[length - 1] == ' ')
		return reterr_set(err, -EINVAL, "option %s: the value begins or ends with a space",
				  option->name);
	return 0;
}

/* Makes the path absolute, since the daemon changes its working directory. */
static int read_path(const char *path, char **ret, struct reterr *err)
{
	char room[PATH_MAX];

	path = home_expand(path, room);
	char *directory = path[0] == '/' ? strdup("") : realpath(".", nullptr);
	int n = directory ? asprintf(ret, "%s%s%s", directory, *directory ? "/" : "", path) : -1;
	free(directory);
	return n < 0 ? reterr_set(err, -ENOMEM, "out of memory") : 0;
}

/* The caller frees *RET. */
static int read_text(const struct option_row *option, const char *value, char **ret,
		     struct reterr *err)
{
	if (option->kind == OPTION_CLOUD)
		return cloud_url_read(value, ret, err);
	if (strcmp(option->name, "credentials") == 0 && secret_file_check_path(value, err) < 0)
		return -EINVAL;
	if (option->kind == OPTION_PATH)
		return read_path(value, ret, err);
	*ret = strdup(value);
	return *ret ? 0 : reterr_set(err, -ENOMEM, "out of memory");
}

static int set_text(const struct option_row *option, char **text, const char *value,
		    struct reterr *err)
{
	char *copy;
	int r = read_text(option, value, &copy, err);

	if (r < 0)
		return r;
	if (option_has_line(option))
		r = check_line(option, copy, err);
	if (r < 0) {
		free(copy);
		return r;
	}
	free(*text);
	*text = copy;
	return 0;
}

/* ---- All others ------------------------------------------------------------------------------- */

static int read_answer(const struct option_row *option, const char *value, bool *ret,
		       struct reterr *err)
{
	static const char *const answers[][2] = {
		{"no", "yes"}, {"false", "true"}, {"off", "on"}, {"0", "1"}};

	for (size_t i = 0; i < 2 * ARRAY_SIZE(answers); i++) {
		*ret = i % 2;
		if (strcasecmp(value, answers[i / 2][i % 2]) == 0)
			return 0;
	}
	return reterr_set(err, -EINVAL, "option %s: expected %syes or no, not '%.100s'",
			  option->name, option->traits & TRAIT_ALWAYS ? "always, " : "", value);
}

static const char *const durabilities[] = {
	[DURABILITY_LOCAL] = "local", [DURABILITY_QUORUM] = "quorum", [DURABILITY_CLOUD] = "cloud"};

enum option_durability option_durability_find(const char *name)
{
	for (size_t i = DURABILITY_LOCAL; i < ARRAY_SIZE(durabilities); i++)
		if (strcasecmp(name, durabilities[i]) == 0)
			return (enum option_durability)i;
	return DURABILITY_UNSET;
}

const char *option_durability_name(enum option_durability level)
{
	return durabilities[level];
}

static int set_choice(const struct option_row *option, char **text, const char *value,
		      struct reterr *err)
{
	char words[OPTION_LINE_MAX];

	(void)snprintf(words, sizeof(words), "%s", option->argument);
	for (char *rest = words, *word; (word = strsep(&rest, "|"));)
		if (strcasecmp(value, word) == 0)
			return set_text(option, text, word, err);
	return reterr_set(err, -EINVAL, "%s must be one of %s, not '%.100s'", option->name,
			  option->argument, value);
}

static int read_number(const struct option_row *option, const char *value, uint64_t *ret,
		       struct reterr *err)
{
	struct reterr cause = {};
	int r = value_read(option->unit, value, option->min, option->max, ret, &cause);

	if (r >= 0)
		return 0;
	return reterr_set(err, r, "option %s: %s%s", option->name, cause.text,
			  strcmp(value, "0") == 0 && !(option->traits & TRAIT_LITERAL)
				  ? "; `none` removes the setting"
				  : "");
}

static const char *const limits[] = {[LIMIT_OFF] = "off", [LIMIT_AUTO] = "auto"};

static int read_limit(const struct option_row *option, const char *value, uint64_t *ret,
		      struct reterr *err)
{
	struct reterr cause = {};

	for (size_t i = LIMIT_OFF; i < ARRAY_SIZE(limits); i++) {
		if (strcasecmp(value, limits[i]) == 0) {
			*ret = i;
			return 0;
		}
	}
	int r = read_number(option, value, ret, &cause);
	return r < 0 ? reterr_set(err, r, "%s; it also takes auto and off", cause.text) : r;
}

/* Accepts a numeric id, or a user or group name. */
static int set_owner(const struct option_row *option, struct option_owner *owner, const char *value,
		     struct reterr *err)
{
	uint64_t id = UINT64_MAX;

	if (decimal_parse_digits(value, &id) < 0 && option->kind == OPTION_USER) {
		const struct passwd *user = getpwnam(value);
		id = user ? user->pw_uid : id;
	} else if (decimal_parse_digits(value, &id) < 0) {
		const struct group *group = getgrnam(value);
		id = group ? group->gr_gid : id;
	}
	if (id > option->max)
		return reterr_set(err, -EINVAL, "option %s: there is no %s '%.100s'", option->name,
				  option->kind == OPTION_USER ? "user" : "group", value);
	*owner = (struct option_owner){.set = true, .id = (uid_t)id};
	return 0;
}

/* A number is stored in its canonical form, so that "07" and "7" name the same thing. */
static int set_id(const struct option_row *option, char **id, const char *value, struct reterr *err)
{
	constexpr int ID_MAX = 64;
	char canonical[DECIMAL_SIZE];
	uint64_t number;

	if (value[strspn(value, "0123456789")] == '\0') {
		int r = read_number(option, value, &number, err);
		return r < 0 ? r : set_text(option, id, decimal_format(number, canonical), err);
	}
	for (size_t i = 0; value[i]; i++)
		if (i == ID_MAX || !(isalnum((unsigned char)value[i]) || strchr("._-", value[i])))
			return reterr_set(
				err, -EINVAL,
				"option %s: expected at most %d letters, digits, '.', '_' and '-', not '%.100s'",
				option->name, ID_MAX, value);
	return set_text(option, id, value, err);
}

static bool means_unset(const struct option_row *option, const char *value)
{
	const bool has_off = option->kind == OPTION_FLAG || option->kind == OPTION_ANSWER ||
			     option->kind == OPTION_LIMIT || option->unit == VALUE_PERIOD;

	if (option->traits & TRAIT_LITERAL)
		return false;
	if (strcasecmp(value, "none") != 0 && (has_off || strcasecmp(value, "off") != 0))
		return false;
	return option->kind != OPTION_PATH || access(value, F_OK) < 0;
}

enum option_doubt option_doubt(const struct option_row *option, const char *value)
{
	if (!value || !*value)
		return DOUBT_NONE;
	if (option->traits & TRAIT_RETENTION && means_unset(option, value))
		return DOUBT_FOREVER;
	const char *unit = value + strspn(value, "0123456789. ");
	if (option->unit == VALUE_TIME && !*unit)
		return DOUBT_MILLISECONDS;
	return option->traits & TRAIT_MONTHS && strcmp(unit, "m") == 0 ? DOUBT_MINUTES : DOUBT_NONE;
}

int option_set(const struct option_row *option, void *record, const char *value, struct reterr *err)
{
	void *field = field_of(option, record);
	bool answer = false;

	if (option->argument && (!value || !*value))
		return reterr_set(err, -EINVAL, "option %s needs a value: %s=%s", option->name,
				  option->name, option->argument);
	if (!value)
		value = "yes";
	if (means_unset(option, value)) {
		option_unset(option, record);
		return 0;
	}
	if (option->traits & TRAIT_ALWAYS && strcasecmp(value, "always") == 0) {
		*(enum option_answer *)field = OPTION_ALWAYS;
		return 0;
	}
	int r = option->check ? option->check(option, value, err) : 0;
	if (r < 0)
		return r;
	switch (option->kind) {
	case OPTION_FLAG:
		r = read_answer(option, value, &answer, err);
		*(bool *)field = r == 0 ? answer : *(bool *)field;
		return r;
	case OPTION_ANSWER:
		r = read_answer(option, value, &answer, err);
		if (r == 0 && !answer && option->traits & TRAIT_RETIRED)
			return reterr_set(err, -EINVAL,
					  "%s cannot be turned off: remove that option",
					  option->name);
		if (r == 0)
			*(enum option_answer *)field = answer ? OPTION_YES : OPTION_NO;
		return r;
	case OPTION_NUMBER:
		return read_number(option, value, field, err);
	case OPTION_LIMIT:
		return read_limit(option, value, field, err);
	case OPTION_USER:
	case OPTION_GROUP:
		return set_owner(option, field, value, err);
	case OPTION_CHOICE:
		return set_choice(option, field, value, err);
	case OPTION_ID:
		return set_id(option, field, value, err);
	case OPTION_TEXT:
	case OPTION_PATH:
	case OPTION_CLOUD:
		break;
	}
	return set_text(option, field, value, err);
}

/* ---- Fields of any kind ---------------------------------------------------------------------- */

union value {
	char *text;
	uint64_t number;
	enum option_answer answer;
};

static bool is_text(const struct option_row *option)
{
	return option->kind == OPTION_TEXT || option->kind == OPTION_ID ||
	       option->kind == OPTION_PATH || option->kind == OPTION_CLOUD ||
	       option->kind == OPTION_CHOICE;
}

static size_t size_of(const struct option_row *option)
{
	if (option->kind == OPTION_USER || option->kind == OPTION_GROUP)
		return sizeof(struct option_owner);
	return option->kind == OPTION_ANSWER ? sizeof(enum option_answer)
	       : option->kind == OPTION_FLAG ? sizeof(bool)
	       : is_text(option)             ? sizeof(char *)
					     : sizeof(uint64_t);
}

static union value value_of(const struct option_row *option, const void *record)
{
	union value value = {.number = 0};
	memcpy(&value, (const char *)record + option->field, size_of(option));
	return value;
}

uint64_t option_number(const struct option_row *option, const void *record)
{
	const union value value = value_of(option, record);

	return option->kind == OPTION_ANSWER ? value.answer : value.number;
}

void option_unset(const struct option_row *option, void *record)
{
	if (is_text(option))
		free(value_of(option, record).text);
	memset(field_of(option, record), 0, size_of(option));
	if (option->kind == OPTION_NUMBER &&
	    option->min == 0) { /* 0 cannot stand for the default */
		const int r =
			read_number(option, option->fallback, field_of(option, record), nullptr);
		invariant(r == 0);
	}
}

int option_copy(const struct option_row *option, void *to, const void *from)
{
	union value value = value_of(option, from);

	if (is_text(option) && value.text) {
		value.text = strdup(value.text);
		if (!value.text)
			return -ENOMEM;
	}
	option_unset(option, to);
	memcpy(field_of(option, to), &value, size_of(option));
	return 0;
}

static void show(const struct option_row *option, union value value,
		 char ret[static OPTION_LINE_MAX + 1])
{
	char number[VALUE_TEXT_SIZE];
	const char *text;

	if (is_text(option))
		text = value.text;
	else if (option->kind == OPTION_ANSWER)
		text = value.answer == OPTION_ALWAYS ? "always"
		       : value.answer == OPTION_YES  ? "yes"
						     : "no";
	else if (option->kind == OPTION_LIMIT && value.number <= LIMIT_AUTO)
		text = limits[value.number];
	else
		text = value_print(option->unit, value.number, number);
	(void)snprintf(ret, OPTION_LINE_MAX + 1, "%s", text ? text : "");
}

const char *option_show(const struct option_row *option, const void *record,
			char ret[static OPTION_LINE_MAX + 1])
{
	const union value value = value_of(option, record);

	*ret = '\0';
	if (value.number)
		show(option, value, ret);
	return ret;
}

const char *option_show_number(const struct option_row *option, uint64_t number,
			       char ret[static OPTION_LINE_MAX + 1])
{
	union value value = {.number = number};

	if (option->kind == OPTION_ANSWER)
		value.answer = (enum option_answer)number;
	*ret = '\0';
	if (number)
		show(option, value, ret);
	return ret;
}

int option_normalize(const struct option_row *option, const char *value,
		     char ret[static OPTION_LINE_MAX + 1], struct reterr *err)
{
	struct option_row alone = *option;
	union value parsed = {.number = 0};

	if (value && means_unset(option, value)) {
		*ret = '\0';
		return 0;
	}
	alone.field = 0;
	int r = option_set(&alone, &parsed, value, err);
	if (r == 0)
		show(option, parsed, ret);
	option_unset(&alone, &parsed);
	return r;
}
