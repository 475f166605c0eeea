/* Each row of the table works as a long option, with -o, in cloud.conf and with `config set`. */
#include <check.h>
#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/common/args.h"
#include "cmd/mount/mount.h"
#include "cmd/subcommand.h"
#include "store/config/effective.h"

enum place { LONG_OPTION, OPTION_LIST, CONF_FILE, CONFIG_SET, PLACES };
constexpr int TEXT_SIZE = OPTION_LINE_MAX + 1;

static struct mount mount;
static struct settings *const settings = &mount.options.settings;
static struct reterr err;

/* A valid value in its canonical form. */
static const char *sample(enum place place, const struct option_row *row,
			  char text[static TEXT_SIZE])
{
	if (row->traits & TRAIT_ALWAYS && place != LONG_OPTION)
		return "always";
	if (!row->argument)
		return "yes";
	if (strcmp(row->name, "claim_from") == 0)
		return "0123456789abcdef";
	if (strcmp(row->name, "block_size") == 0)
		return "128K";
	if (row->max)
		return value_print(row->unit, row->min + 1, text);
	if (strchr(row->argument, '|')) {
		(void)snprintf(text, TEXT_SIZE, "%.*s", (int)strcspn(row->argument, "|"),
			       row->argument);
		return text;
	}
	return row->kind == OPTION_CLOUD  ? "file:///x"
	       : row->kind == OPTION_PATH ? "/x"
					  : "http://x";
}

static void parse_mount(char *option)
{
	char program[] = "protofs mount", store[] = "store", mountpoint[] = "mnt";

	args_parse(&command_mount, 4, (char *[]){program, store, mountpoint, option, nullptr},
		   &mount);
}

/* As Notepad saves it. The result must also survive a rewrite of the file. */
static int parse_line(const struct option_row *row, const char *value)
{
	CLEANUP(buf_done) struct buf text = {.max = 4096};
	CLEANUP(settings_done) struct settings first = {};

	ck_assert_int_eq(buf_printf(&text, "\xef\xbb\xbf %c%s = %s\r\n", toupper(*row->name),
				    row->name + 1, value),
			 0);
	int r = settings_parse(buf_slice(&text), &first, &err);
	buf_clear(&text);
	ck_assert_int_eq(settings_print(&first, &text), 0);
	settings_done(settings);
	return r < 0 ? r : settings_parse(buf_slice(&text), settings, &err);
}

static int give(enum place place, const struct option_row *row, const char *value)
{
	static char word[2 * TEXT_SIZE]; /* the mount borrows it */

	(void)snprintf(word, sizeof(word), "-o%s=%s", row->name, value);
	if (place == CONF_FILE)
		return parse_line(row, value);
	if (place == CONFIG_SET)
		return settings_assign(settings, word + 2, &err);
	if (place == LONG_OPTION) {
		word[1] = '-';
		for (char *c = word; (c = strchr(c, '_'));)
			*c = '-';
		if (!row->argument)
			word[strcspn(word, "=")] = '\0';
	}
	parse_mount(word);
	return 0;
}

static const char *shown(enum place place, const struct option_row *row,
			 char text[static TEXT_SIZE])
{
	if (row->scope == SCOPE_FILESYSTEM && (place == CONFIG_SET || option_has_line(row)))
		return effective_value(settings, &settings->saved.values, row->property);
	return option_show(row, row->scope == SCOPE_MACHINE ? (void *)settings : &mount.options,
			   text);
}

static void check_value(enum place place, const struct option_row *row, const char *value)
{
	const void *field = (const char *)&mount.options + row->field;
	char text[TEXT_SIZE];

	if (place == LONG_OPTION && row->section == SECTION_ENCRYPTION && !option_is_stored(row))
		ck_assert(mount.keys.encrypt || mount.keys.compress);
	else if (row->kind == OPTION_FLAG)
		ck_assert_msg(*(const bool *)field == (*value != '\0'), "%s", row->name);
	else if (row->kind == OPTION_USER || row->kind == OPTION_GROUP)
		ck_assert_uint_eq(((const struct option_owner *)field)->id, 1);
	else
		ck_assert_msg(strcmp(shown(place, row, text), value) == 0, "%s is not '%s'",
			      row->name, value);
}

static void check_unsetting(enum place place, const struct option_row *row, const char *value)
{
	const char *unset = row->kind == OPTION_NUMBER && row->min == 0 ? row->fallback : "";

	ck_assert_msg(give(place, row, "None") == 0, "%s", err.text);
	check_value(place, row, unset);
	ck_assert(give(place, row, value) == 0 && give(place, row, "OFF") == 0);
	if (row->kind == OPTION_ANSWER)
		check_value(place, row, "no");
	else
		check_value(place, row,
			    row->argument && strstr(row->argument, "|off") ? "off" : unset);
}

START_TEST(a_setting_works_or_the_error_says_where_it_belongs)
{
	static const char *const homes[] = {[SCOPE_MOUNT] = "mount option",
					    [SCOPE_CREATION] = "protofs init",
					    [SCOPE_FILESYSTEM] = "protofs config set"};
	const enum place place = (enum place)_i;
	char text[TEXT_SIZE];

	for (const struct option_row *row = option_table; row->name; row++) {
		const char *value = sample(place, row, text);

		ck_assert_ptr_eq(option_find(row->name), row);
		if (row->traits & TRAIT_RETIRED)
			continue;
		ck_assert_msg(row->fallback || !option_is_stored(row), "%s has no default",
			      row->name);
		mount = (struct mount){};
		options_init(&mount.options);
		const int r = give(place, row, value);
		if ((place == CONF_FILE && !option_has_line(row)) ||
		    (place == CONFIG_SET && !option_is_stored(row))) {
			ck_assert_msg(r == -EINVAL && strstr(err.text, homes[row->scope]), "%s",
				      row->name);
		} else {
			ck_assert_msg(r == 0, "%s", err.text);
			check_value(place, row, value);
			if (!(row->traits & TRAIT_LITERAL) &&
			    (row->argument || place != LONG_OPTION))
				check_unsetting(place, row, value);
		}
		mount_done(&mount);
	}
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("settings");
	tcase_set_timeout(tcase, 60);
	tcase_add_loop_test(tcase, a_setting_works_or_the_error_says_where_it_belongs, 0, PLACES);
	Suite *suite = suite_create("cmd/settings");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
