/* The order of providers, their parsers, and renewal on a fake clock. Nothing here connects. */
#include <check.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "cloud/s3/providers/provider.h"
#include "cloud/s3/providers/renewer.h"
#include "cloud/s3/settings.h"
#include "tests/lib/wait.h"

static char dir[64];
static struct s3_settings settings;
static struct reterr err;

static void set(const char *name, const char *value)
{
	ck_assert_int_eq(setenv(name, value, 1), 0);
}

static void setup(void)
{
	ck_assert_int_eq(clearenv(), 0);
	(void)snprintf(dir, sizeof(dir), "/tmp/test-providers-XXXXXX");
	ck_assert_ptr_nonnull(mkdtemp(dir));
	ck_assert_int_eq(chdir(dir), 0);
	set("HOME", dir);
	set("PATH", "/usr/bin:/bin");
	set("AWS_CONFIG_FILE", "config");
	set("AWS_ENDPOINT_URL_STS", "http://127.0.0.1:1");
	set("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://127.0.0.1:1");
	set("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1:1/c");
}

static void teardown(void)
{
	char command[128];
	s3_settings_done(&settings);
	(void)snprintf(command, sizeof(command), "/bin/rm -rf %s", dir);
	ck_assert_int_eq(system(command), 0);
}

static void write_file(const char *name, const char *text)
{
	FILE *file = fopen("new", "w");
	ck_assert_ptr_nonnull(file);
	ck_assert_int_ge(fputs(text, file), 0);
	ck_assert_int_eq(fclose(file), 0);
	ck_assert_int_eq(rename("new", name), 0);
}

static int load(const char *config, struct s3_options options)
{
	write_file("config", config);
	s3_settings_done(&settings);
	err = (struct reterr){};
	options.bucket = "bucket";
	return s3_settings_load(&options, &err, &settings);
}

static void ck_text(const char *part)
{
	ck_assert_msg(strstr(err.text, part) != nullptr, "\"%s\" is not in \"%s\"", part, err.text);
	ck_assert_ptr_null(strstr(err.text, "HUSH"));
}

#define KEYS "aws_access_key_id = K\naws_secret_access_key = HUSH\n"
#define FROM(source) "role_arn = r\nsource_profile = " source "\n"
#define LINK(name, source) "[profile " name "]\n" FROM(source)

static const struct {
	const char *config, *refusal;
	enum s3_origin origin;
	unsigned roles;
} profiles[] = {
	{"", nullptr, S3_ORIGIN_CONTAINER, 0},
	{"[default]\n" KEYS, nullptr, S3_ORIGIN_KEYS, 0},
	{"[default]\ncredential_process = x\n" KEYS, nullptr, S3_ORIGIN_PROCESS, 0},
	{"[default]\n" FROM("default") KEYS, nullptr, S3_ORIGIN_KEYS, 1},
	{LINK("default", "default") "aws_secret_access_key = HUSH\ncredential_process = x\n",
	 nullptr, S3_ORIGIN_PROCESS, 1},
	{LINK("default", "a") LINK("a", "gone") KEYS, nullptr, S3_ORIGIN_KEYS, 1},
	{LINK("default", "a") "[profile a]\ncredential_process = x\n", nullptr, S3_ORIGIN_PROCESS,
	 1},
	{LINK("default", "a") "[profile a]\nrole_arn = w\nweb_identity_token_file = t\n", nullptr,
	 S3_ORIGIN_WEB_IDENTITY, 2},
	{.config = LINK("default", "default"), .refusal = "loop"},
	{.config = LINK("default", "a") KEYS LINK("a", "default"), .refusal = "loop"},
	{.config = LINK("default", "1") LINK("1", "2") LINK("2", "3") LINK("3", "4") LINK("4", "5")
		 LINK("5", "6") LINK("6", "7") LINK("7", "8") LINK("8", "9"),
	 .refusal = "more than 8 roles"},
	{.config = LINK("default", "gone"), .refusal = "no profile \"gone\""},
	{.config = LINK("default", "a") "[profile a]\nregion = r\n",
	 .refusal = "has no credentials"},
	{.config = LINK("default", "a") "credential_source = Environment\n", .refusal = "either"},
	{.config = LINK("default", "a") "mfa_serial = m\n", .refusal = "mfa_serial"},
	{.config = LINK("default", "a") "duration_seconds = 1h\n", .refusal = "900"},
	{LINK("default", "a") "[profile a]\nsso_session = s\n", nullptr, S3_ORIGIN_CLI, 1},
	{.config = "[default]\nweb_identity_token_file = t\n", .refusal = "AWS_ROLE_ARN"},
	{.config = "[default]\nrole_arn = r\ncredential_source = Environment\n",
	 .refusal = "not set"},
	{.config = "[default]\nrole_arn = r\ncredential_source = Ec2InstanceMetadata\n",
	 .refusal = "instance_role"},
};

START_TEST(a_profile_leads_to_its_origin)
{
	int r = load(profiles[_i].config, (struct s3_options){});
	if (profiles[_i].refusal) {
		ck_assert_int_eq(r, -EACCES);
		ck_text(profiles[_i].refusal);
		return;
	}
	ck_assert_msg(r == 0, "%s", err.text);
	ck_assert_int_eq(settings.chain.origin, profiles[_i].origin);
	ck_assert_uint_eq(settings.chain.role_count, profiles[_i].roles);
}
END_TEST

/* Loading settings only builds the addresses, which are compared as strings. */
START_TEST(addresses)
{
	static const char *const good[] = {"https://a.example/HUSH",
					   "http://localhost:9/c?x",
					   "http://[::1]/c",
					   "http://169.254.170.2/c",
					   "http://169.254.170.23:80/v1",
					   "http://[fd00:ec2::23]/v1"};
	static const char *const bad[] = {"http://a.example/HUSH",
					  "http://169.254.170.22/",
					  "http://169.254.170.2.a.example/",
					  "http://127.0.0.1@a.example/",
					  "http://localhost/a b",
					  "file:///HUSH",
					  "localhost"};
	const struct s3_options none = {}, instance = {.instance_role = true};
	for (size_t i = 0; i < ARRAY_SIZE(good); i++) {
		set("AWS_CONTAINER_CREDENTIALS_FULL_URI", good[i]);
		ck_assert_int_eq(load("", instance), 0);
		ck_assert_str_eq(settings.chain.url, good[i]);
	}
	for (size_t i = 0; i < ARRAY_SIZE(bad); i++) {
		set("AWS_CONTAINER_CREDENTIALS_FULL_URI", bad[i]);
		ck_assert_int_eq(load("", none), -EINVAL);
		ck_text("FULL_URI");
	}
	set("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/v2/c");
	ck_assert_int_eq(load("", none), 0);
	ck_assert_str_eq(settings.chain.url, "http://169.254.170.2/v2/c");
	set("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "3/c");
	ck_assert_int_eq(load("", none), -EINVAL);

	set("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "");
	set("AWS_CONTAINER_CREDENTIALS_FULL_URI", "");
	ck_assert_int_eq(load("", none), -EACCES);
	set("AWS_EC2_METADATA_SERVICE_ENDPOINT", "");
	ck_assert_int_eq(load("", instance), 0);
	ck_assert_str_eq(settings.chain.url, "http://169.254.169.254");
	ck_assert_int_eq(load("[default]\nec2_metadata_service_endpoint_mode = IPv6\n", instance),
			 0);
	ck_assert_str_eq(settings.chain.url, "http://[fd00:ec2::254]");
	set("AWS_EC2_METADATA_DISABLED", "True");
	ck_assert_int_eq(load("", instance), -EACCES);

	set("AWS_ENDPOINT_URL_STS", "");
	ck_assert_int_eq(load(LINK("default", "default") KEYS "region = cn-north-1\n", none), 0);
	ck_assert_str_eq(settings.chain.sts.host, "sts.cn-north-1.amazonaws.com.cn");
	ck_assert_int_eq(load(LINK("default", "default") KEYS
			      "s3 =\n use_dualstack_endpoint = true\n",
			      none),
			 0);
	ck_assert_str_eq(settings.chain.sts.host, "sts.us-east-1.amazonaws.com");
	ck_assert_int_eq(
		load(LINK("default", "default") KEYS "use_dualstack_endpoint = true\n", none), 0);
	ck_assert_str_eq(settings.chain.sts.host, "sts.us-east-1.api.aws");
	set("AWS_USE_DUALSTACK_ENDPOINT", "true");
	ck_assert_int_eq(load(LINK("default", "default") KEYS "region = cn-north-1\n", none), 0);
	ck_assert_str_eq(settings.chain.sts.host, "sts.cn-north-1.api.amazonwebservices.com.cn");
	ck_assert_int_eq(load(LINK("default", "default") KEYS
			      "region = us-gov-west-1\nuse_fips_endpoint = true\n",
			      none),
			 0);
	ck_assert_str_eq(settings.chain.sts.host, "sts-fips.us-gov-west-1.api.aws");
	set("AWS_USE_DUALSTACK_ENDPOINT", "");
	ck_assert_int_eq(
		load(LINK("default", "default") KEYS
		     "services = s\n[services s]\nsts =\n endpoint_url = https://s.example\n",
		     none),
		0);
	ck_assert_str_eq(settings.chain.sts.host, "s.example");
	set("AWS_ENDPOINT_URL_STS", "http://s.example");
	ck_assert_int_eq(load(LINK("default", "default") KEYS, none), -EINVAL);
}
END_TEST

START_TEST(times_and_commands)
{
	static const char *const same[] = {"2001-09-09T01:46:40Z", "2001-09-09T01:46:40.123456789Z",
					   "2001-09-09T03:16:40+01:30", "2001-09-08 20:46:40-0500"};
	static const char *const bad[] = {"", "2001-09-09", "2001-13-09T01:46:40Z",
					  "2001-09-09T01:46:40+1", "1970-01-01T00:00:00Z"};
	uint64_t time_s = 0;
	for (size_t i = 0; i < ARRAY_SIZE(same); i++) {
		ck_assert_int_eq(s3_time_parse(same[i], &time_s), 0);
		ck_assert_uint_eq(time_s, 1000000000);
	}
	for (size_t i = 0; i < ARRAY_SIZE(bad); i++)
		ck_assert_int_eq(s3_time_parse(bad[i], &time_s), -EBADMSG);

	char command[] = " a\\ b\t'c\\\"' \"d\\\"\\e\"f ''", open[] = "a 'b",
	     *words[S3_WORDS_MAX + 1];
	ck_assert_int_eq(s3_command_split(command, words), 0);
	ck_assert_str_eq(words[0], "a b");
	ck_assert_str_eq(words[1], "c\\\"");
	ck_assert_str_eq(words[2], "d\"\\ef");
	ck_assert_str_eq(words[3], "");
	ck_assert_ptr_null(words[4]);
	ck_assert_int_eq(s3_command_split(open, words), -EINVAL);
}
END_TEST

static const struct {
	const char *command, *says;
	uint64_t timeout_ms;
} programs[] = {
	{"sleep 1000", "killed", 1},
	{"yes HUSH", "64 KiB", 600000},
	{"/nonexistent HUSH", "No such file", 600000},
	{"echo '{\"AccessKeyId\": \"K\", \"SecretAccessKey\": \"HUSH\"}'", "Version", 600000},
	{"echo '{\"Version\": 1, \"AccessKeyId\": \"K\\u000aL\", \"SecretAccessKey\": \"HUSH\"}'",
	 "usable", 600000},
};

START_TEST(a_bad_program_is_bounded)
{
	struct s3_credentials *keys = nullptr;
	const struct s3_fetch fetch = {.chain = &settings.chain,
				       .process_timeout_ms = programs[_i].timeout_ms};
	settings.chain.origin = S3_ORIGIN_PROCESS;
	(void)snprintf(settings.chain.command, S3_COMMAND_SIZE, "%s", programs[_i].command);
	ck_assert_int_lt(s3_fetch_credentials(&fetch, &err, &keys), 0);
	ck_text(programs[_i].says);
}
END_TEST

/* ---- Renewal. The fake clock starts at midnight; the program counts its runs in a file ---- */

static _Atomic uint64_t fake_s;

static uint64_t fake_now_ms(const struct clock *)
{
	return 1000 * atomic_load(&fake_s);
}

static uint64_t fake_wall_ns(const struct clock *clock)
{
	return (946684800000 + fake_now_ms(clock)) * 1000000;
}

static const struct clock fake = {.now_ms = fake_now_ms, .wall_ns = fake_wall_ns};

#define SESSION(key, hour)                                                                         \
	"echo '{\"Version\": 1, \"AccessKeyId\": \"" key "\", \"SecretAccessKey\": \"HUSH\", "     \
	"\"Expiration\": \"2000-01-01T" hour ":00:00Z\"}'"

static off_t runs(void)
{
	int fd = open("runs", O_RDONLY | O_CLOEXEC);
	ck_assert_int_ge(fd, 0);
	const off_t size = lseek(fd, 0, SEEK_END);
	close(fd);
	return size;
}

static void ck_holds(struct s3_renewer *renewer, const char *key)
{
	struct s3_credentials *keys = nullptr;
	ck_assert_msg(s3_renewer_get(renewer, &err, &keys) == 0, "%s", err.text);
	ck_assert_str_eq(keys->key_id, key);
	s3_credentials_unref(keys);
}

START_TEST(renewal_holds_up_no_request)
{
	struct s3_renewer *renewer = nullptr;
	struct s3_credentials *keys = nullptr;
	ck_assert_int_eq(load("[default]\ncredential_process = sh -c 'echo >>runs; . ./script'\n",
			      (struct s3_options){}),
			 0);
	ck_assert_int_eq(s3_renewer_new(&settings.chain, "", &fake, &renewer), 0);
	write_file("script", SESSION("first", "01"));
	ck_holds(renewer, "first");

	/* A renewal starts by itself, hangs, and then fails. */
	write_file("script", "until [ -e go ]; do sleep 0.05; done; exit 7");
	atomic_store(&fake_s, 45 * 60);
	while (runs() < 2)
		poll_pause();
	ck_holds(renewer, "first");
	write_file("go", "");
	for (err.code = 0; err.code == 0; poll_pause())
		s3_renewer_error(renewer, &err);
	ck_text("status 7");
	ck_holds(renewer, "first");

	/* After the expiry requests fail, and do not shorten the backoff of two seconds. */
	atomic_store(&fake_s, 3600);
	ck_assert_int_eq(s3_renewer_get(renewer, &err, &keys), -EACCES);
	atomic_store(&fake_s, 3601);
	ck_assert_int_eq(s3_renewer_get(renewer, &err, &keys), -EACCES);
	ck_text("status 7");
	ck_assert_int_eq(runs(), 3);
	write_file("script", SESSION("second", "02"));
	atomic_store(&fake_s, 3602);
	ck_holds(renewer, "second");
	s3_renewer_error(renewer, &err);
	ck_assert_int_eq(err.code, 0);

	/* Closing ends a program that hangs. */
	write_file("script", "sleep 1000");
	atomic_store(&fake_s, 7000);
	while (runs() < 5)
		poll_pause();
	s3_renewer_free(renewer);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("s3_providers");
	TCase *tcase = tcase_create("s3_providers");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_set_timeout(tcase, 50);
	tcase_add_loop_test(tcase, a_profile_leads_to_its_origin, 0, (int)ARRAY_SIZE(profiles));
	tcase_add_test(tcase, addresses);
	tcase_add_test(tcase, times_and_commands);
	tcase_add_loop_test(tcase, a_bad_program_is_bounded, 0, (int)ARRAY_SIZE(programs));
	tcase_add_test(tcase, renewal_holds_up_no_request);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
