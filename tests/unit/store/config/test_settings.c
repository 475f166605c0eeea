/* What a store remembers of its cloud: the file, what a mount says instead, what is refused. */
#include <check.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/attr.h"
#include "base/io.h"
#include "store/config/effective.h"
#include "store/store.h"
#include "tests/lib/fault_alloc.h"
#include "tests/unit/store/empty_store.h"

static char store[64];
static struct settings settings, given;
static struct reterr err;

static void setup(void)
{
	(void)snprintf(store, sizeof(store), "/tmp/protofs-settings-XXXXXX");
	ck_assert_ptr_nonnull(mkdtemp(store));
	settings = given = (struct settings){};
	err = (struct reterr){};
}

static void teardown(void)
{
	char path[128];
	settings_done(&settings);
	settings_done(&given);
	(void)snprintf(path, sizeof(path), "%s/cloud.conf", store);
	char copy[sizeof(path) + sizeof(".copy")];

	(void)snprintf(copy, sizeof(copy), "%s.copy", path);
	(void)unlink(copy);
	(void)unlink(path);
	ck_assert_int_eq(rmdir(store), 0); /* nothing else was left there */
}

static void set(struct settings *s, const char *name, const char *value)
{
	ck_assert_msg(settings_set(s, name, value, &err) == 0, "%s: %s", name, err.text);
}

static void write_file(const char *text)
{
	char path[128];
	(void)snprintf(path, sizeof(path), "%s/cloud.conf", store);
	FILE *file = fopen(path, "w");
	ck_assert_ptr_nonnull(file);
	ck_assert_int_ge(fputs(text, file), 0);
	ck_assert_int_eq(fclose(file), 0);
}

START_TEST(settings_round_trip)
{
	struct stat st;
	char path[128];

	set(&given, "cloud", "s3://bucket/some/prefix with spaces");
	set(&given, "durability", "cloud");
	set(&given, "upload_interval", "1500ms");
	set(&given, "transfers", "3");
	set(&given, "bandwidth", "10M");
	set(&given, "bucket_keep", "2d");
	set(&given, "disk_max", "50G");
	set(&given, "cache_max", "1G");
	set(&given, "endpoint", "https://s3.example.org:9000");
	set(&given, "region", "eu-west-1");
	set(&given, "profile", "work");
	set(&given, "credentials", "/etc/protofs/key");
	set(&given, "ca_bundle", "/etc/ca.pem");
	set(&given, "virtual_host", nullptr);
	set(&given, "server_id", "server-1");
	ck_assert_int_eq(settings_save(store, &given, &err), 0);
	ck_assert_int_eq(settings_load(store, &settings, &err), 0);

	ck_assert_str_eq(settings.cloud, given.cloud);
	ck_assert_str_eq(settings.lines.of[PROPERTY_DURABILITY].value, "cloud");
	ck_assert_str_eq(settings.lines.of[PROPERTY_UPLOAD_INTERVAL].value, "1500ms");
	ck_assert_uint_eq(settings.transfers, 3);
	ck_assert_uint_eq(settings.bandwidth, 10 << 20);
	ck_assert_str_eq(settings.lines.of[PROPERTY_BUCKET_KEEP].value, "2d");
	ck_assert_uint_eq(settings.disk_max, UINT64_C(50) << 30);
	ck_assert_uint_eq(settings.cache_max, UINT64_C(1) << 30);
	ck_assert_str_eq(settings.endpoint, given.endpoint);
	ck_assert_str_eq(settings.region, "eu-west-1");
	ck_assert_str_eq(settings.profile, "work");
	ck_assert_str_eq(settings.credentials, "/etc/protofs/key");
	ck_assert_str_eq(settings.ca_bundle, "/etc/ca.pem");
	ck_assert_int_eq(settings.virtual_host, OPTION_YES);
	ck_assert_str_eq(settings.server_id, "server-1");

	(void)snprintf(path, sizeof(path), "%s/cloud.conf", store);
	ck_assert_int_eq(stat(path, &st), 0);
	ck_assert_uint_eq(st.st_mode & 07777, 0600);
}
END_TEST

START_TEST(a_value_of_maximum_length)
{
	char value[OPTION_LINE_MAX + 2] = "file:///";
	memset(value + 8, 'x', sizeof(value) - 9);
	value[sizeof(value) - 1] = '\0';
	ck_assert_int_eq(settings_set(&given, "cloud", value, &err), -EINVAL);
	value[OPTION_LINE_MAX] = '\0';
	set(&given, "cloud", value);
	ck_assert_int_eq(settings_save(store, &given, &err), 0);
	ck_assert_int_eq(settings_load(store, &settings, &err), 0);
	ck_assert_str_eq(settings.cloud, value);
}
END_TEST

START_TEST(a_relative_path_is_made_absolute)
{
	char here[PATH_MAX], want[PATH_MAX + 8];
	ck_assert_int_eq(chdir("/tmp"), 0);
	ck_assert_ptr_nonnull(getcwd(here, sizeof(here)));
	(void)snprintf(want, sizeof(want), "%s/key", here);
	set(&settings, "credentials", "key");
	ck_assert_str_eq(settings.credentials, want);
}
END_TEST

START_TEST(a_store_without_the_file_has_nothing_set)
{
	ck_assert_int_eq(settings_load(store, &settings, &err), 0);
	ck_assert(!settings_any(&settings));
	ck_assert_int_eq(settings_load("/nonexistent", &settings, &err), -ENOENT);
}
END_TEST

static const struct {
	const char *text;
	const char *says;
} damaged[] = {
	{"colour = red\n", "line 1: unknown setting 'colour'"},
	{"# fine\ncloud = file:///x\ntransfers = many\n", "line 3"},
	{"transfers = many\ncolour = red\n", "many"}, /* the first counts */
	{"cloud\n", "line 1"},
	{"cloud =\n", "needs a value"},
	{"cloud = s3://a:b@c/d\n", "user name or password"},
	{"[s3]\ncloud = file:///x\n", "sections"},
	{"virtual_host = maybe\n", "yes or no"},
	{"\x01\x02\x03\n", "line 1"},
	{"disk_max = 1,5G\n", "such as 500M or 1.5G"},
	{"cloud = # none yet\n", "needs a value"},
};

START_TEST(an_invalid_setting_is_reported_with_its_line)
{
	write_file(damaged[_i].text);
	ck_assert_int_eq(settings_load(store, &settings, &err), -EINVAL);
	ck_assert_msg(strstr(err.text, damaged[_i].says), "%s: %s", damaged[_i].text, err.text);
	ck_assert_ptr_null(settings.cloud);
}
END_TEST

/* As editors on several systems save them, and as people type. */
static const char *const typed[] = {
	"cloud = file:///c\nprofile = work\nregion = eu-west-1\nvirtual_host = yes\ndisk_max = 50G\n",
	"\xef\xbb\xbf"
	"cloud=file:///c\r\nprofile=work\r\nregion=eu-west-1\r\nvirtual_host=1\r\ndisk_max=50G",
	"# ours\rcloud=file:///c\rprofile=work\r\rregion=eu-west-1\rvirtual_host=1\rdisk_max=50G\r",
	"  Cloud = \"file:///c\"\n\tPROFILE = 'work' # ours\n  region = eu-west-1\n"
	"virtual-host = True\n  disk-max = 50 GB # half of it\n",
	"cloud = FILE://localhost//c/ # the NAS\nprofile = work ; ours\n; a note\n  # another\n"
	"region = eu-west-1\t# Ireland\nvirtual_host = on\ndisk_max = 51200M\n",
};

START_TEST(common_spellings_are_accepted)
{
	write_file(typed[_i]);
	ck_assert_msg(settings_load(store, &settings, &err) == 0, "%s", err.text);
	ck_assert_str_eq(settings.cloud, "file:///c");
	ck_assert_str_eq(settings.profile, "work");
	ck_assert_str_eq(settings.region, "eu-west-1");
	ck_assert_int_eq(settings.virtual_host, OPTION_YES);
	ck_assert_uint_eq(settings.disk_max, UINT64_C(50) << 30);
}
END_TEST

START_TEST(an_older_file_keeps_its_meaning)
{
	char text[256], dir[128];

	/* An interval in milliseconds, and directories whose names look like something else. */
	static const char *const names[] = {"a%20b", "c # d"};
	for (size_t i = 0; i < ARRAY_SIZE(names); i++) {
		(void)snprintf(dir, sizeof(dir), "file://%s/%s", store, names[i]);
		(void)snprintf(text, sizeof(text), "cloud = %s\nupload_interval = 60\n", dir);
		ck_assert_int_eq(mkdir(dir + strlen("file://"), 0700), 0);
		write_file(text);
		ck_assert_int_eq(settings_load(store, &settings, &err), 0);
		ck_assert_int_eq(rmdir(dir + strlen("file://")), 0);
		ck_assert_str_eq(settings.cloud, dir);
		ck_assert_str_eq(settings.lines.of[PROPERTY_UPLOAD_INTERVAL].value, "60ms");
		ck_assert_int_eq(settings.doubts[option_find("upload_interval") - option_table],
				 DOUBT_MILLISECONDS);

		/* The saved form can be parsed without accessing the filesystem. */
		ck_assert_int_eq(settings_save(store, &settings, &err), 0);
		settings_done(&settings);
		ck_assert_int_eq(settings_load(store, &settings, &err), 0);
		ck_assert_str_eq(settings.cloud, dir);
		ck_assert_int_eq(settings.doubts[option_find("upload_interval") - option_table],
				 DOUBT_NONE);
		settings_done(&settings);
	}
}
END_TEST

static const struct {
	const char *typed, *url; /* nullptr: refused */
} urls[] = {
	{"file:///c/", "file:///c"},
	{"file:///a//b///", "file:///a/b"},
	{"file:/c", "file:///c"},
	{"file:///my%20disk", "file:///my disk"},
	{"file:///my disk", "file:///my disk"},
	{"file:///100%", "file:///100%"},
	{"file:///", "file:///"},
	{"file://host/c", nullptr},
	{"file:///a%0ab", nullptr},
	{"file:///a%00b", "file:///a%00b"},
	{"S3://bucket/prefix/", "s3://bucket/prefix"},
	{"s3://bucket//", "s3://bucket"},
	{"s3://bucket/my%20x", "s3://bucket/my%20x"},
};

START_TEST(the_same_remote_has_one_url)
{
	int r = settings_set(&settings, "cloud", urls[_i].typed, &err);
	ck_assert_int_eq(r, urls[_i].url ? 0 : -EINVAL);
	if (urls[_i].url)
		ck_assert_str_eq(settings.cloud, urls[_i].url);
}
END_TEST

START_TEST(every_character_survives_the_file)
{
	static const char *const values[] = {"a # b", "'a' # b", "\"a\" # b", "it's", "\"",
					     "a=b",   "#",       "a\" 'b",    "[a]",  ": a"};
	for (size_t i = 0; i < ARRAY_SIZE(values); i++) {
		set(&given, "profile", values[i]);
		ck_assert_int_eq(settings_save(store, &given, &err), 0);
		ck_assert_msg(settings_load(store, &settings, &err) == 0, "%s", err.text);
		ck_assert_str_eq(settings.profile, values[i]);
		settings_done(&settings);
	}
	ck_assert_int_eq(settings_set(&given, "profile", "'\"#", &err), -EINVAL);
}
END_TEST

START_TEST(an_explicit_no_overrides_a_saved_yes)
{
	set(&settings, "virtual_host", nullptr);
	ck_assert_int_eq(settings_save(store, &settings, &err), 0);
	set(&given, "virtual_host", "no");
	ck_assert_int_eq(store_resolve_settings(store, &given, &err), 0);
	ck_assert_int_eq(given.virtual_host, OPTION_NO);
}
END_TEST

START_TEST(a_line_that_would_be_cut_is_refused)
{
	char text[300] = "cloud = file:///";
	memset(text + 16, 'x', 240);
	text[256] = '\n';
	text[257] = '\0';
	write_file(text);
	ck_assert_int_eq(settings_load(store, &settings, &err), -EINVAL);
	ck_assert_ptr_nonnull(strstr(err.text, "bytes"));
}
END_TEST

START_TEST(mount_options_override_saved_settings)
{
	set(&settings, "cloud", "file:///a");
	set(&settings, "transfers", "3");
	set(&settings, "durability", "cloud");
	ck_assert_int_eq(settings_save(store, &settings, &err), 0);

	set(&given, "transfers", "5");
	set(&given, "durability", "local");
	set(&given, "cloud", "file:///a");
	ck_assert_int_eq(store_resolve_settings(store, &given, &err), 0);
	ck_assert_str_eq(given.cloud, "file:///a");
	ck_assert_uint_eq(given.transfers, 5);
	ck_assert_int_eq(effective_durability(&given, &given.saved.values, false),
			 DURABILITY_LOCAL);
}
END_TEST

/* A store with a journal has put something to its cloud, or was about to. */
static void make_journal(void)
{
	char journal[128];
	(void)snprintf(journal, sizeof(journal), "%s/journal", store);
	int fd = open(journal, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	ck_assert_int_ge(fd, 0);
	ck_assert_int_eq(close(fd), 0);
}

START_TEST(an_emptied_file_is_no_decision)
{
	static const char *const emptied[] = {"", "\n \r\n"};
	empty_store_make(store);
	for (size_t i = 0; i < ARRAY_SIZE(emptied); i++) {
		write_file(emptied[i]);
		ck_assert(!settings_exist(store));
		if (i == 0) {
			ck_assert_int_eq(store_resolve_settings(store, &given, &err), 0);
			make_journal();
		}
		ck_assert_int_eq(store_resolve_settings(store, &given, &err), -EINVAL);
		ck_assert_ptr_nonnull(strstr(err.text, "cloud = URL"));
	}
	write_file("# none\n");
	ck_assert(settings_exist(store));
	ck_assert_int_eq(store_resolve_settings(store, &given, &err), 0);
	io_remove_tree(store);
	ck_assert_int_eq(mkdir(store, 0700), 0);
}
END_TEST

START_TEST(another_cloud_is_refused_after_an_upload)
{
	empty_store_make(store);
	set(&settings, "cloud", "file:///a");
	ck_assert_int_eq(settings_save(store, &settings, &err), 0);
	set(&given, "cloud", "file:///b");
	ck_assert_int_eq(store_resolve_settings(store, &given, &err), 0);
	ck_assert_str_eq(given.cloud, "file:///b");

	make_journal();
	ck_assert_int_eq(store_resolve_settings(store, &given, &err), -EINVAL);
	ck_assert_ptr_nonnull(strstr(err.text, "file:///a"));
	ck_assert_ptr_nonnull(strstr(err.text, "file:///b"));
	io_remove_tree(store);
	ck_assert_int_eq(mkdir(store, 0700), 0);
}
END_TEST

static const struct {
	const char *name, *value, *variable;
} yielding[] = {
	{"endpoint", "http://127.0.0.1:1", "AWS_ENDPOINT_URL_S3"},
	{"sts_endpoint", "http://127.0.0.1:1", "AWS_ENDPOINT_URL"},
	{"proxy", "http://127.0.0.1:1", "https_proxy"},
	{"proxy_bypass", "localhost", "NO_PROXY"},
	{"region", "eu-west-1", "AWS_DEFAULT_REGION"},
	{"profile", "a #b", "AWS_ACCESS_KEY_ID"},
	{"ca_bundle", "/ca.pem", "AWS_CA_BUNDLE"},
};

static void check_saved(const struct option_row *row, const char *wanted)
{
	char value[OPTION_LINE_MAX + 1];

	ck_assert_int_eq(settings_save(store, &given, &err), 0);
	ck_assert_int_eq(settings_load(store, &settings, &err), 0);
	ck_assert_str_eq(option_show(row, &settings, value), wanted);
	settings_done(&settings);
}

START_TEST(only_a_marked_line_yields_to_its_variables)
{
	const struct option_row *row = option_find(yielding[_i].name);

	for (const char *const *name = row->variables; name && *name; name++)
		ck_assert_int_eq(unsetenv(*name), 0);
	ck_assert_int_eq(unsetenv("AWS_ENDPOINT_URL"), 0);
	ck_assert_int_eq(setenv(yielding[_i].variable, "other", 1), 0);
	set(&given, "cloud", "s3://bucket/data");
	set(&given, row->name, yielding[_i].value);
	check_saved(row, yielding[_i].value);
	given.yields[row - option_table] = true;
	check_saved(row, "");
	ck_assert_int_eq(unsetenv(yielding[_i].variable), 0);
	check_saved(row, yielding[_i].value);
}
END_TEST

START_TEST(some_settings_need_a_cloud)
{
	set(&given, "durability", "cloud");
	ck_assert_int_eq(store_resolve_settings(store, &given, &err), -EINVAL);
	ck_assert_ptr_nonnull(strstr(err.text, "needs a bucket"));
	set(&settings, "disk_max", "1G");
	ck_assert_int_eq(store_resolve_settings("mem:", &settings, &err), -EINVAL);
	ck_assert_ptr_nonnull(strstr(err.text, "needs a bucket"));
}
END_TEST

START_TEST(a_memory_cloud_is_refused_for_durable_data)
{
	set(&given, "cloud", "mem:");
	ck_assert_int_eq(store_resolve_settings("mem:", &given, &err), 0);
	ck_assert_int_eq(store_resolve_settings(store, &given, &err), -EINVAL);
}
END_TEST

START_TEST(the_cloud_is_remembered_and_nothing_else)
{
	set(&given, "cloud", "file:///a");
	set(&given, "transfers", "3");
	ck_assert_int_eq(settings_remember(store, &given, &err), 0);
	ck_assert_int_eq(settings_load(store, &settings, &err), 0);
	ck_assert_str_eq(settings.cloud, "file:///a");
	ck_assert_uint_eq(settings.transfers, 0);

	settings_done(&given);
	set(&given, "cloud", "file:///b");
	ck_assert_int_eq(settings_remember(store, &given, &err), 0);
	settings_done(&settings);
	ck_assert_int_eq(settings_load(store, &settings, &err), 0);
	ck_assert_str_eq(settings.cloud, "file:///b");
}
END_TEST

START_TEST(enomem_leaves_no_partial_change)
{
	static const char text[] =
		"cloud = file:///a\ncredentials = key\nprofile = p\ntransfers = 3\n";
	const struct slice file = {.data = (const uint8_t *)text, .size = sizeof(text) - 1};
	bool failed;
	uint64_t n = 0;

	do {
		struct settings over = {};
		fault_alloc_fail(++n);
		int r = settings_parse(file, &settings, &err);
		if (r == 0)
			r = settings_override(&over, &settings);
		failed = fault_alloc_stop();
		ck_assert_int_eq(r < 0, failed);
		ck_assert(r == 0 || r == -ENOMEM);
		settings_done(&over);
		settings_done(&settings);
	} while (failed);
	ck_assert_uint_gt(n, 5);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("settings");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, settings_round_trip);
	tcase_add_test(tcase, a_value_of_maximum_length);
	tcase_add_test(tcase, a_relative_path_is_made_absolute);
	tcase_add_test(tcase, a_store_without_the_file_has_nothing_set);
	tcase_add_loop_test(tcase, an_invalid_setting_is_reported_with_its_line, 0,
			    (int)ARRAY_SIZE(damaged));
	tcase_add_loop_test(tcase, common_spellings_are_accepted, 0, (int)ARRAY_SIZE(typed));
	tcase_add_test(tcase, an_older_file_keeps_its_meaning);
	tcase_add_loop_test(tcase, the_same_remote_has_one_url, 0, (int)ARRAY_SIZE(urls));
	tcase_add_test(tcase, every_character_survives_the_file);
	tcase_add_test(tcase, an_explicit_no_overrides_a_saved_yes);
	tcase_add_test(tcase, a_line_that_would_be_cut_is_refused);
	tcase_add_test(tcase, mount_options_override_saved_settings);
	tcase_add_test(tcase, an_emptied_file_is_no_decision);
	tcase_add_test(tcase, another_cloud_is_refused_after_an_upload);
	tcase_add_test(tcase, some_settings_need_a_cloud);
	tcase_add_loop_test(tcase, only_a_marked_line_yields_to_its_variables, 0,
			    ARRAY_SIZE(yielding));
	tcase_add_test(tcase, a_memory_cloud_is_refused_for_durable_data);
	tcase_add_test(tcase, the_cloud_is_remembered_and_nothing_else);
	tcase_add_test(tcase, enomem_leaves_no_partial_change);
	Suite *suite = suite_create("cmd/settings");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
