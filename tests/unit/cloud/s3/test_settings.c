/* Where credentials and settings come from, and which of them counts; endpoints. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cloud/s3/credentials.h"
#include "cloud/s3/endpoint.h"
#include "cloud/s3/settings.h"
#include "tests/lib/fault_alloc.h"

static char dir[64];
static struct s3_settings settings;
static struct reterr err;

/* A home of our own, and nothing else in the environment. */
static void setup(void)
{
	char aws[128];
	ck_assert_int_eq(clearenv(), 0);
	(void)snprintf(dir, sizeof(dir), "/tmp/test-s3-XXXXXX");
	ck_assert_ptr_nonnull(mkdtemp(dir));
	(void)snprintf(aws, sizeof(aws), "%s/.aws", dir);
	ck_assert_int_eq(mkdir(aws, 0700), 0);
	ck_assert_int_eq(setenv("HOME", dir, 1), 0);
}

static void teardown(void)
{
	char command[128];
	s3_settings_done(&settings);
	(void)snprintf(command, sizeof(command), "/bin/rm -rf %s", dir);
	ck_assert_int_eq(system(command), 0);
}

static const char *path_of(const char *name)
{
	static char path[256];
	(void)snprintf(path, sizeof(path), "%s/%s", dir, name);
	return path;
}

static void write_file(const char *name, const char *text, mode_t mode)
{
	FILE *file = fopen(path_of(name), "w");
	ck_assert_ptr_nonnull(file);
	ck_assert_int_ge(fputs(text, file), 0);
	ck_assert_int_eq(fclose(file), 0);
	ck_assert_int_eq(chmod(path_of(name), mode), 0);
}

static void set(const char *name, const char *value)
{
	ck_assert_int_eq(setenv(name, value, 1), 0);
}

static int load(struct s3_options options)
{
	s3_settings_done(&settings);
	err = (struct reterr){};
	if (!options.bucket)
		options.bucket = "bucket";
	int r = s3_settings_load(&options, &err, &settings);
	ck_assert_msg((r < 0) == (err.code < 0), "%d %s", r, err.text);
	ck_assert_ptr_null(strstr(err.text, "HUSH"));
	return r;
}

static void ck_text(const char *part)
{
	ck_assert_msg(strstr(err.text, part) != nullptr, "\"%s\" is not in \"%s\"", part, err.text);
}

static void ck_key(const char *key)
{
	ck_assert_msg(err.code == 0, "%s", err.text);
	ck_assert_str_eq(settings.chain.keys->key_id, key);
}

#define KEYS(id) "aws_access_key_id = " id "\naws_secret_access_key=HUSH-" id "\n"

START_TEST(nothing_at_all)
{
	ck_assert_int_eq(load((struct s3_options){}), -EACCES);
	ck_text("AWS_ACCESS_KEY_ID");
	ck_text("credentials=FILE");
	set("AWS_ACCESS_KEY_ID", "K");
	ck_assert_int_eq(load((struct s3_options){}), -EACCES);
	ck_text("the environment has an access key but no secret");
	set("AWS_SECRET_ACCESS_KEY", "");
	ck_assert_int_eq(load((struct s3_options){}), -EACCES);
}
END_TEST

START_TEST(the_environment)
{
	set("AWS_ACCESS_KEY_ID", "K");
	set("AWS_SECRET_ACCESS_KEY", "HUSH");
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_key("K");
	ck_assert_str_eq(settings.chain.keys->token, "");
	ck_assert_str_eq(settings.region, "us-east-1");
	ck_assert(settings.endpoint.aws && settings.endpoint.tls && settings.endpoint.virtual_host);
	ck_assert(!settings.chain.source.again);
	ck_assert_str_eq(settings.ca_bundle, "");

	set("AWS_SESSION_TOKEN", "T");
	set("AWS_DEFAULT_REGION", "eu-west-1");
	set("AWS_ENDPOINT_URL", "https://one.example:8443");
	set("AWS_CA_BUNDLE", "/dev/null");
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_assert_str_eq(settings.chain.keys->token, "T");
	ck_assert_str_eq(settings.region, "eu-west-1");
	ck_assert_str_eq(settings.endpoint.host, "one.example:8443");
	ck_assert_str_eq(settings.ca_bundle, "/dev/null");

	set("AWS_REGION", "eu-west-2");
	set("AWS_ENDPOINT_URL_S3", "https://two.example");
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_assert_str_eq(settings.region, "eu-west-2");
	ck_assert_str_eq(settings.endpoint.host, "two.example");

	ck_assert_int_eq(load((struct s3_options){.region = "eu-west-3",
						  .endpoint = "https://three.example/",
						  .ca_bundle = "/dev/zero"}),
			 0);
	ck_assert_str_eq(settings.region, "eu-west-3");
	ck_assert_str_eq(settings.endpoint.host, "three.example");
	ck_assert_str_eq(settings.ca_bundle, "/dev/zero");

	set("AWS_REGION", "a/../b");
	ck_assert_int_eq(load((struct s3_options){}), -EINVAL);
	set("AWS_REGION", "");
	set("AWS_CA_BUNDLE", "/nonexistent/bundle");
	ck_assert_int_eq(load((struct s3_options){}), -EINVAL);
	ck_text("/nonexistent/bundle");
}
END_TEST

START_TEST(aws_config_files)
{
	write_file(".aws/credentials",
		   "# comment\n[default]\n" KEYS("D") "[other]\n" KEYS(
			   "O") "aws_session_token=T\n"
				"nonsense\n[half]\naws_access_key_id = H\n",
		   0644);
	write_file(".aws/config",
		   "[default]\nregion = eu-west-1\nendpoint_url = https://d.example\n"
		   "[profile other]\nregion=eu-west-2\ns3 =\n  addressing_style = virtual\n"
		   "  max_concurrent_requests = 20\nendpoint_url = https://o.example\n"
		   "[profile config]\n" KEYS("C") "[unprefixed]\n" KEYS(
			   "U") "[profile sso]\nsso_session = x\n",
		   0600);
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_key("D");
	ck_assert_str_eq(settings.chain.keys->secret, "HUSH-D");
	ck_assert_str_eq(settings.region, "eu-west-1");
	ck_assert_str_eq(settings.endpoint.host, "d.example");
	ck_assert(!settings.endpoint.virtual_host && settings.chain.source.again);

	set("AWS_PROFILE", "other");
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_key("O");
	ck_assert_str_eq(settings.chain.keys->token, "T");
	ck_assert_str_eq(settings.region, "eu-west-2");
	ck_assert(settings.endpoint.virtual_host);

	/* The environment's keys count more, the option more still. */
	set("AWS_ACCESS_KEY_ID", "K");
	set("AWS_SECRET_ACCESS_KEY", "HUSH");
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_key("K");
	ck_assert_str_eq(settings.region, "eu-west-2");
	ck_assert_int_eq(load((struct s3_options){.profile = "config"}), 0);
	ck_key("C");

	ck_assert_int_eq(load((struct s3_options){.profile = "half"}), -EACCES);
	ck_assert_int_eq(load((struct s3_options){.profile = "unprefixed"}), -EACCES);
	ck_text("\"unprefixed\"");
	ck_assert_int_eq(load((struct s3_options){.profile = "sso"}), 0);
	ck_assert_str_eq(settings.chain.lifetime.login, "aws sso login --profile sso");
	char name[S3_PROFILE_SIZE + 1] = "";
	memset(name, 'n', S3_PROFILE_SIZE);
	ck_assert_int_eq(load((struct s3_options){.profile = name}), -EINVAL);
}
END_TEST

/* Each is what people write into ~/.aws/config; all mean the same endpoint, and the region r-1. */
static const char *const endpoint_forms[] = {
	"[default]\nendpoint_url = https://e.example\nregion = r-1\n",
	"\xef\xbb\xbf[default]\r\nENDPOINT_URL=https://e.example\r\nRegion = R-1\r\n",
	"[default]\n  region = r-1\n  endpoint_url = https://e.example\n",
	"[default]\nregion = r-1\n  endpoint_url = https://e.example\n",
	"  [ default ] # mine\n\tendpoint_url : \"https://e.example\" # there\n\n\tregion = 'r-1' ; here\n",
	"[profile \"default\"]\nregion=r-1\nendpoint_url=https://e.example",
	"[default\nregion=r-1\nendpoint_url=https://e.example\n",
	"[default]\nregion = r-1\nservices = my own\n[services my own]\ns3 =\n  endpoint_url = https://e.example\n",
	("[services own]\ndynamodb = \n  endpoint_url = https://d.example\ns3 = # ours\n  # why\n\n"
	 "  endpoint_url = https://e.example\n[default]\nservices = own\nregion = r-1\n"
	 "endpoint_url = https://less.example\n"),
	"[services own]\ns3 =\nendpoint_url = https://e.example\n[default]\nservices = own\nregion = r-1\n",
	"[default]\nregion = r-1\ns3 =\n    max_queue_size = 10\n    endpoint_url = https://e.example\n",
	"[default]\ns3 =\n  signature_version = s3v4\nregion = r-1\nendpoint_url = https://e.example\n",
};

START_TEST(an_endpoint_is_never_ignored)
{
	write_file(".aws/credentials",
		   "\xef\xbb\xbf[default]\r\n  AWS_ACCESS_KEY_ID = \"D\" # mine\r\n"
		   "  Aws_Secret_Access_Key = HUSH#;-D\r\n",
		   0600);
	write_file(".aws/config", endpoint_forms[_i], 0600);
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_key("D");
	ck_assert_str_eq(settings.chain.keys->secret, "HUSH#;-D");
	ck_assert_str_eq(settings.endpoint.host, "e.example");
	ck_assert_str_eq(settings.region, "r-1");
}
END_TEST

START_TEST(the_credentials_file_overrides_and_refers_to_the_config)
{
	write_file(".aws/config",
		   "[default]\ns3 =\n addressing_style = virtual\n"
		   "[services own]\ns3 =\n endpoint_url = https://e.example\n",
		   0600);
	write_file(".aws/credentials", "[default]\ns3 =\n addressing_style = path\n" KEYS("D"),
		   0600);
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_assert(settings.endpoint.aws && !settings.endpoint.virtual_host);
	write_file(".aws/credentials", "[default]\nservices = own\n" KEYS("D"), 0600);
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_assert_str_eq(settings.endpoint.host, "e.example");
}
END_TEST

START_TEST(input_that_may_hide_an_endpoint_is_refused)
{
	set("AWS_ACCESS_KEY_ID", "K");
	set("AWS_SECRET_ACCESS_KEY", "HUSH");
	write_file(".aws/config", "[default]\nservices = gone\n[profile two words]\nregion = r-2\n",
		   0600);
	ck_assert_int_eq(load((struct s3_options){}), -EINVAL);
	ck_text("[services gone]");
	set("AWS_PROFILE", "two words");
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_assert_str_eq(settings.region, "r-2");
	set("AWS_PROFILE", "tow words");
	ck_assert_int_eq(load((struct s3_options){}), -EACCES);
	ck_text("no profile \"tow words\"");
	set("AWS_PROFILE", "");

	FILE *file = fopen(path_of(".aws/config"), "w"); /* UTF-16 */
	ck_assert_ptr_nonnull(file);
	ck_assert_uint_eq(fwrite("\xff\xfe[\0d\0", 1, 6, file), 6);
	ck_assert_int_eq(fclose(file), 0);
	ck_assert_int_eq(load((struct s3_options){}), -EINVAL);
	ck_text("UTF-8");
}
END_TEST

START_TEST(configured_endpoints_can_be_ignored)
{
	set("AWS_ACCESS_KEY_ID", "K");
	set("AWS_SECRET_ACCESS_KEY", "HUSH");
	set("AWS_ENDPOINT_URL_S3", "https://e.example");
	set("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true");
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_assert(settings.endpoint.aws);
	ck_assert_int_eq(load((struct s3_options){.endpoint = "https://o.example"}), 0);
	ck_assert_str_eq(settings.endpoint.host, "o.example");
	set("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "False");
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_assert_str_eq(settings.endpoint.host, "e.example");
	set("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "1");
	ck_assert_int_eq(load((struct s3_options){}), -EINVAL);
	ck_text("true or false");
}
END_TEST

START_TEST(other_hosts_of_aws)
{
	set("AWS_ACCESS_KEY_ID", "K");
	set("AWS_SECRET_ACCESS_KEY", "HUSH");
	set("AWS_USE_FIPS_ENDPOINT", "true");
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_assert(settings.endpoint.fips && !settings.endpoint.dual_stack);
	ck_assert_int_eq(load((struct s3_options){.endpoint = "https://o.example"}), -EINVAL);
	ck_text("AWS_USE_FIPS_ENDPOINT");
	ck_assert_int_eq(load((struct s3_options){.region = "cn-north-1"}), -EINVAL);
	write_file(".aws/config",
		   "[default]\nuse_fips_endpoint = true\ns3 =\n use_dualstack_endpoint = true\n",
		   0600);
	set("AWS_USE_FIPS_ENDPOINT", "false");
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_assert(!settings.endpoint.fips && settings.endpoint.dual_stack);
	struct buf host = {.max = 512};
	settings.endpoint.fips = true;
	ck_assert_int_eq(s3_endpoint_host(&settings.endpoint, "bucket", "us-gov-east-1", &host), 0);
	ck_assert_int_eq(buf_append_zeros(&host, 1), 0);
	ck_assert_str_eq((char *)host.data, "bucket.s3-fips.dualstack.us-gov-east-1.amazonaws.com");
	buf_done(&host);
}
END_TEST

/*
 * With other credentials than the AWS tools would use, the objects would belong to another account.
 */
START_TEST(a_role_comes_before_keys)
{
	static const char *const roles[] = {
		"role_arn = arn:aws:iam::1:role/r\n",
		"sso_account_id = 1\nsso_role_name = r\n",
		"login_session = arn\n",
	};
	char config[256];
	write_file(".aws/credentials", "[default]\n" KEYS("D"), 0600);
	for (size_t i = 0; i < ARRAY_SIZE(roles); i++) {
		(void)snprintf(config, sizeof(config), "[default]\n%s", roles[i]);
		write_file(".aws/config", config, 0600);
		ck_assert_int_eq(load((struct s3_options){}), i == 0 ? -EACCES : 0);
		if (i == 0)
			ck_text("role_arn");
		else
			ck_assert_int_eq(settings.chain.origin, S3_ORIGIN_CLI);
	}
	/*
	 * A credential_process ranks below the credentials file, and above the keys in the config
	 * file.
	 */
	write_file(".aws/config", "[default]\ncredential_process = /x\n" KEYS("C"), 0600);
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_key("D");
	write_file(".aws/credentials", "", 0600);
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_assert_int_eq(settings.chain.origin, S3_ORIGIN_PROCESS);
	/* The environment's keys come before all of them. */
	set("AWS_ACCESS_KEY_ID", "K");
	set("AWS_SECRET_ACCESS_KEY", "HUSH");
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_key("K");
	set("AWS_ACCESS_KEY_ID", "");
	set("AWS_SECRET_ACCESS_KEY", "");
	write_file(".aws/config", "[default]\n" KEYS("C"), 0600);
	set("AWS_WEB_IDENTITY_TOKEN_FILE", "/x");
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_key("C");
	set("AWS_ROLE_ARN", "arn:aws:iam::1:role/r");
	ck_assert_int_eq(load((struct s3_options){}), 0);
	ck_assert_int_eq(settings.chain.origin, S3_ORIGIN_WEB_IDENTITY);
}
END_TEST

START_TEST(files_elsewhere)
{
	write_file("one", "[p]\n" KEYS("P"), 0600);
	write_file("two", "[profile p]\nregion = eu-west-9\n", 0600);
	set("AWS_SHARED_CREDENTIALS_FILE", path_of("one"));
	set("AWS_CONFIG_FILE", path_of("two"));
	ck_assert_int_eq(load((struct s3_options){.profile = "p"}), 0);
	ck_key("P");
	ck_assert_str_eq(settings.region, "eu-west-9");

	set("AWS_SHARED_CREDENTIALS_FILE", "~/one");
	ck_assert_int_eq(load((struct s3_options){.profile = "p"}), 0);
	ck_key("P");

	/* Read again it says something else. */
	struct s3_credentials *again = nullptr;
	write_file("one", "[p]\n" KEYS("Q"), 0600);
	ck_assert_int_eq(s3_source_read(&settings.chain.source, &err, &again), 0);
	ck_assert_str_eq(again->key_id, "Q");
	ck_assert(!s3_credentials_equal(again, settings.chain.keys));
	s3_credentials_unref(again);
	write_file("one", "", 0600);
	ck_assert_int_eq(s3_source_read(&settings.chain.source, &err, &again), -EACCES);
}
END_TEST

START_TEST(a_private_file)
{
	char file[256];
	set("AWS_ACCESS_KEY_ID", "K");
	set("AWS_SECRET_ACCESS_KEY", "HUSH");
	write_file(".aws/config", "[default]\nregion = eu-west-1\n", 0600);
	write_file("private", KEYS("F") "region = eu-west-7\nendpoint_url = https://f.example\n",
		   0600);
	(void)snprintf(file, sizeof(file), "%s", path_of("private"));
	const struct s3_options options = {.credentials_file = file};
	ck_assert_int_eq(load(options), 0);
	ck_key("F");
	ck_assert_str_eq(settings.region, "eu-west-7");
	ck_assert_str_eq(settings.endpoint.host, "f.example");

	static const mode_t open_to_others[] = {0620, 0604, 0660, 0644, 0601};
	for (size_t i = 0; i < ARRAY_SIZE(open_to_others); i++) {
		ck_assert_int_eq(chmod(file, open_to_others[i]), 0);
		ck_assert_int_eq(load(options), -EACCES);
		ck_text("chmod 600");
	}
	ck_assert_int_eq(chmod(file, 0400), 0);
	ck_assert_int_eq(load(options), 0);
	if (geteuid() == 0) {
		ck_assert_int_eq(chown(file, 65534, 65534), 0);
		ck_assert_int_eq(load(options), -EACCES);
		ck_text("chown");
		ck_assert_int_eq(chown(file, 0, 0), 0);
	}

	ck_assert_int_eq(chmod(file, 0600), 0);
	write_file("private", "[default]\n" KEYS("F") "nonsense HUSH\n", 0600);
	ck_assert_int_eq(load(options), -EINVAL);
	ck_text("line 4");
	write_file("private", "[other]\n" KEYS("F"), 0600);
	ck_assert_int_eq(load(options), -EACCES);
	ck_text("\"default\"");
	write_file("private", "[other]\n" KEYS("F") "[profile default]\n" KEYS("G"), 0600);
	ck_assert_int_eq(load(options), 0);
	ck_key("G");

	ck_assert_int_eq(unlink(file), 0);
	ck_assert_int_eq(load(options), -EACCES);
	ck_text(file);
	ck_assert_int_eq(mkdir(file, 0700), 0);
	ck_assert_int_eq(load(options), -EACCES);
}
END_TEST

START_TEST(a_relative_path_keeps_its_target)
{
	struct s3_credentials *again = nullptr;
	write_file("private", KEYS("F"), 0600);
	ck_assert_int_eq(chdir(dir), 0);
	ck_assert_int_eq(load((struct s3_options){.credentials_file = "private"}), 0);
	ck_assert_int_eq(chdir("/"), 0);
	ck_assert_int_eq(s3_source_read(&settings.chain.source, &err, &again), 0);
	s3_credentials_unref(again);
}
END_TEST

START_TEST(long_lines)
{
	char text[2 * S3_SESSION_TOKEN_SIZE] = KEYS("F") "aws_session_token = ";
	size_t length = strlen(text);
	memset(text + length, 't', S3_SESSION_TOKEN_SIZE - 1);
	write_file("private", text, 0600);
	const struct s3_options options = {.credentials_file = path_of("private")};
	char file[256];
	(void)snprintf(file, sizeof(file), "%s", options.credentials_file);
	ck_assert_int_eq(load((struct s3_options){.credentials_file = file}), 0);
	ck_assert_uint_eq(strlen(settings.chain.keys->token), S3_SESSION_TOKEN_SIZE - 1);

	/* One more is too long, and half a token is none. */
	strcat(text, "t");
	write_file("private", text, 0600);
	ck_assert_int_eq(load((struct s3_options){.credentials_file = file}), -EINVAL);
	ck_text("line 3");
}
END_TEST

START_TEST(large_files)
{
	char file[256];
	char *text = malloc(S3_INI_SIZE_MAX + 2);
	ck_assert_ptr_nonnull(text);
	memset(text, '\n', S3_INI_SIZE_MAX + 1);
	text[S3_INI_SIZE_MAX + 1] = '\0';
	write_file("private", text, 0600);
	free(text);
	(void)snprintf(file, sizeof(file), "%s", path_of("private"));
	ck_assert_int_eq(load((struct s3_options){.credentials_file = file}), -EINVAL);
	ck_text("more than");
}
END_TEST

START_TEST(buckets_and_prefixes)
{
	static const char *const bad_buckets[] = {"",    "ab",   "a/b", "a b", ".abc",
						  "-ab", "a..b", "a%b", "a?b", "a\nb"};
	static const char *const bad_prefixes[] = {"/",   "/a",   "a/",   "a//b", ".",    "..",
						   "a/.", "../a", "a/..", "a%b",  "a\nb", "a\x7f"};
	static const char *const prefixes[] = {"a", "a/b", "...", "a b+c", "\xc3\xa9", ".a/b."};
	set("AWS_ACCESS_KEY_ID", "K");
	set("AWS_SECRET_ACCESS_KEY", "HUSH");
	for (size_t i = 0; i < ARRAY_SIZE(bad_buckets); i++)
		ck_assert_msg(load((struct s3_options){.bucket = bad_buckets[i]}) == -EINVAL, "%s",
			      bad_buckets[i]);
	for (size_t i = 0; i < ARRAY_SIZE(bad_prefixes); i++)
		ck_assert_msg(load((struct s3_options){.prefix = bad_prefixes[i]}) == -EINVAL, "%s",
			      bad_prefixes[i]);
	for (size_t i = 0; i < ARRAY_SIZE(prefixes); i++) {
		ck_assert_int_eq(load((struct s3_options){.prefix = prefixes[i]}), 0);
		ck_assert_uint_eq(strlen(settings.prefix), strlen(prefixes[i]) + 1);
	}
	ck_assert_int_eq(load((struct s3_options){.prefix = ""}), 0);
	ck_assert_str_eq(settings.prefix, "");

	char prefix[S3_PREFIX_SIZE] = "";
	memset(prefix, 'p', S3_PREFIX_SIZE - 2);
	ck_assert_int_eq(load((struct s3_options){.prefix = prefix}), 0);
	prefix[S3_PREFIX_SIZE - 2] = 'p';
	prefix[S3_PREFIX_SIZE - 1] = '\0';
	ck_assert_int_eq(load((struct s3_options){.prefix = prefix}), -EINVAL);
}
END_TEST

static const struct {
	const char *url, *host; /* nullptr: refused */
	bool loopback;
} endpoints[] = {
	{"https://a.example", "a.example", false},
	{"https://a.example/", "a.example", false},
	{"https://a.example:443", "a.example", false},
	{"https://a.example:80", "a.example:80", false},
	{"HTTPS://1.2.3.4:9000", "1.2.3.4:9000", false},
	{"https://[::2]:9000", "[::2]:9000", false},
	{"http://localhost:9000", "localhost:9000", true},
	{"http://x.localhost", "x.localhost", true},
	{"http://127.0.0.1:80", "127.0.0.1", true},
	{"http://127.1.2.3:9000", "127.1.2.3:9000", true},
	{"http://[::1]:9000", "[::1]:9000", true},
	{"http://a.example", nullptr, false},
	{"http://127.0.0.1.evil.example", nullptr, false},
	{"http://localhost.evil.example", nullptr, false},
	{"http://10.0.0.1", nullptr, false},
	{"a.example", nullptr, false},
	{"ftp://a.example", nullptr, false},
	{"https://", nullptr, false},
	{"https:///", nullptr, false},
	{"https://a.example/path", nullptr, false},
	{"https://a.example?x", nullptr, false},
	{"https://a.example#x", nullptr, false},
	{"https://user:pw@a.example", nullptr, false},
	{"https://a.example:", nullptr, false},
	{"https://a.example:0", nullptr, false},
	{"https://a.example:65536", nullptr, false},
	{"https://a.example:8x", nullptr, false},
	{"https://a b", nullptr, false},
	{"https://a\r\nx", nullptr, false},
	{"https://[::g]", nullptr, false},
	{"https://[::1", nullptr, false},
	{"https://[]", nullptr, false},
	{"https://::1", nullptr, false},
	{"https:///a.example", nullptr, false},
	{"https://a.example:/", nullptr, false},
	{"https://a.example:00", nullptr, false},
	{"https://-a.example", nullptr, false},
	{"https://[fe80::1%25eth0]", nullptr, false},
	{"https://My_Host.example:0443//", "My_Host.example", false},
	{"https://[fd00::]", "[fd00::]", false},
};

START_TEST(endpoint_urls)
{
	struct s3_endpoint endpoint;
	int r = s3_endpoint_parse(endpoints[_i].url, "bucket", false, false, &err, &endpoint);
	if (!endpoints[_i].host) {
		ck_assert_msg(r == -EINVAL, "%s", endpoints[_i].url);
		return;
	}
	ck_assert_msg(r == 0, "%s: %s", endpoints[_i].url, err.text);
	ck_assert_str_eq(endpoint.host, endpoints[_i].host);
	ck_assert(endpoint.loopback == endpoints[_i].loopback);
}
END_TEST

START_TEST(userinfo_stays_out_of_messages)
{
	static const char *const urls[] = {
		"https://user:HUSH@a.example",
		"http://user:HUSH@a.example",
		"user:HUSH@a.example",
		"https://user:HUSH@a.example/path",
		"https://user:HUSH@more@a.example:1",
	};
	struct s3_endpoint endpoint;

	for (size_t i = 0; i < ARRAY_SIZE(urls); i++) {
		ck_assert_int_eq(
			s3_endpoint_parse(urls[i], "bucket", false, false, &err, &endpoint),
			-EINVAL);
		ck_assert_msg(!strstr(err.text, "HUSH"), "%s", err.text);
		ck_assert_msg(strstr(err.text, "a.example"), "%s", err.text);
	}
}
END_TEST

START_TEST(http_only_where_it_is_allowed)
{
	set("AWS_ACCESS_KEY_ID", "K");
	set("AWS_SECRET_ACCESS_KEY", "HUSH");
	const char *url = "http://minio:9000";
	ck_assert_int_eq(load((struct s3_options){.endpoint = url}), -EINVAL);
	ck_text("PROTOFS_S3_ALLOW_HTTP=1");
	ck_assert_int_eq(load((struct s3_options){.endpoint = url, .allow_http = true}), 0);
	ck_assert(!settings.endpoint.tls);
	set("PROTOFS_S3_ALLOW_HTTP", "1");
	ck_assert_int_eq(load((struct s3_options){.endpoint = url}), 0);
}
END_TEST

static void ck_host(const char *url, const char *bucket, bool virtual_host, const char *region,
		    const char *host)
{
	struct s3_endpoint endpoint;
	struct buf buf = {.max = 512};
	int r = s3_endpoint_parse(url, bucket, virtual_host, false, &err, &endpoint);
	if (!host) {
		ck_assert_int_eq(r, -EINVAL);
		return;
	}
	ck_assert_int_eq(r, 0);
	ck_assert_int_eq(s3_endpoint_host(&endpoint, bucket, region, &buf), 0);
	ck_assert_int_eq(buf_append_zeros(&buf, 1), 0);
	ck_assert_str_eq((char *)buf.data, host);
	buf_done(&buf);
}

START_TEST(hosts)
{
	ck_host(nullptr, "bucket", false, "eu-west-3", "bucket.s3.eu-west-3.amazonaws.com");
	ck_host(nullptr, "Bucket", false, "us-east-1", "s3.us-east-1.amazonaws.com");
	ck_host(nullptr, "a.b", true, "cn-north-1", "s3.cn-north-1.amazonaws.com.cn");
	ck_host(nullptr, "a.b", true, "us-gov-west-1", "s3.us-gov-west-1.amazonaws.com");
	ck_host(nullptr, "a.b", true, "eusc-de-east-1", "s3.eusc-de-east-1.amazonaws.eu");
	ck_host(nullptr, "a.b", true, "us-iso-east-1", "s3.us-iso-east-1.c2s.ic.gov");
	ck_host(nullptr, "a.b", true, "us-isob-east-1", "s3.us-isob-east-1.sc2s.sgov.gov");
	ck_host(nullptr, "a.b", true, "eu-isoe-west-1", "s3.eu-isoe-west-1.cloud.adc-e.uk");
	ck_host(nullptr, "a.b", true, "us-isof-south-1", "s3.us-isof-south-1.csp.hci.ic.gov");
	ck_host("https://h:1", "bucket", true, "r", "bucket.h:1");
	ck_host("https://h:1", "bucket", false, "r", "h:1");
	ck_host("https://h", "a.b", true, "r", nullptr);
	ck_host("https://1.2.3.4:5", "bucket", true, "r", nullptr);
	ck_host("https://[::1]:5", "bucket", true, "r", nullptr);
}
END_TEST

START_TEST(without_memory)
{
	bool failed;
	uint64_t n = 0;
	write_file(".aws/credentials", "[default]\n" KEYS("D"), 0644);
	ck_assert(fault_alloc_available());
	do {
		struct s3_options options = {.bucket = "bucket"};
		s3_settings_done(&settings);
		fault_alloc_fail(++n);
		int r = s3_settings_load(&options, &err, &settings);
		failed = fault_alloc_stop();
		ck_assert_int_eq(r, failed ? -ENOMEM : 0);
	} while (failed);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("s3_settings");
	TCase *tcase = tcase_create("s3_settings");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, nothing_at_all);
	tcase_add_test(tcase, the_environment);
	tcase_add_test(tcase, aws_config_files);
	tcase_add_loop_test(tcase, an_endpoint_is_never_ignored, 0,
			    (int)ARRAY_SIZE(endpoint_forms));
	tcase_add_test(tcase, the_credentials_file_overrides_and_refers_to_the_config);
	tcase_add_test(tcase, input_that_may_hide_an_endpoint_is_refused);
	tcase_add_test(tcase, configured_endpoints_can_be_ignored);
	tcase_add_test(tcase, other_hosts_of_aws);
	tcase_add_test(tcase, a_role_comes_before_keys);
	tcase_add_test(tcase, files_elsewhere);
	tcase_add_test(tcase, a_private_file);
	tcase_add_test(tcase, a_relative_path_keeps_its_target);
	tcase_add_test(tcase, long_lines);
	tcase_add_test(tcase, large_files);
	tcase_add_test(tcase, buckets_and_prefixes);
	tcase_add_loop_test(tcase, endpoint_urls, 0, (int)ARRAY_SIZE(endpoints));
	tcase_add_test(tcase, userinfo_stays_out_of_messages);
	tcase_add_test(tcase, http_only_where_it_is_allowed);
	tcase_add_test(tcase, hosts);
	tcase_add_test(tcase, without_memory);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
