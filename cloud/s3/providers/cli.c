/* Asks a provider's CLI for the credentials of the user who is logged in to it. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/io.h"
#include "base/text/decimal.h"
#include "cloud/s3/providers/provider.h"
#include "net/secret.h"

/* Before version 2.54, az gives only the local time. */
static int parse_local_time(const char *text, uint64_t *ret_s)
{
	struct tm tm = {.tm_isdst = -1};
	const time_t time_s = strptime(text, "%Y-%m-%d %H:%M:%S", &tm) ? mktime(&tm) : -1;

	if (time_s <= 0)
		return -EBADMSG;
	*ret_s = (uint64_t)time_s;
	return 0;
}

int s3_token_parse(struct slice text, struct s3_credentials *ret)
{
	char seconds[16] = "", local[64] = "", utc[64] = "";
	const struct s3_member members[] = {
		{"accessToken", ret->token, sizeof(ret->token), 1}, /* az and IAM */
		{"expires_on", seconds, sizeof(seconds), 1},
		{"expiresOn", local, sizeof(local), 1},
		{"expireTime", utc, sizeof(utc), 1},
		{"access_token", ret->token, sizeof(ret->token), 2}, /* gcloud */
		{"token_expiry", utc, sizeof(utc), 2},
	};

	ret->kind = S3_CREDENTIALS_BEARER;
	ret->token[0] = '\0';
	const int r = s3_members_parse(text, members, ARRAY_SIZE(members));
	if (r < 0)
		return r;
	if (!ret->token[0] || !s3_is_printable(ret->token))
		return -EBADMSG;
	if (seconds[0])
		return decimal_parse_digits(seconds, &ret->expires_s) < 0 ? -EBADMSG : 0;
	if (local[0])
		return parse_local_time(local, &ret->expires_s);
	return utc[0] ? s3_time_parse(utc, &ret->expires_s) : 0;
}

static int parse_keys(struct slice text, struct s3_credentials *ret)
{
	const char *why = nullptr;

	return s3_document_parse(text, true, ret, &why);
}

static const struct {
	const char *command;
	const char *no_contact; /* keeps the CLI from contacting what the user has not asked for */
	const char *no_log;     /* keeps the token out of its log files */
	int (*parse)(struct slice text, struct s3_credentials *ret);
	const char *otherwise; /* the CLI leaves the trace of a login even if there was none */
} clis[] = {
	[S3_CLI_AWS] = {"aws configure export-credentials --format process",
			"AWS_EC2_METADATA_DISABLED=true", nullptr, parse_keys, ""},
	[S3_CLI_AZURE] =
		{"az account get-access-token --resource https://storage.azure.com/ --output json",
		 "AZURE_CORE_COLLECT_TELEMETRY=false", "AZURE_LOGGING_ENABLE_LOG_FILE=false",
		 s3_token_parse, "; for a managed identity, use -o instance_role"},
	/* Unlike `auth print-access-token`, this tells the expiry of a cached token. */
	[S3_CLI_GOOGLE] = {"gcloud config config-helper --min-expiry=20m --format=json",
			   "CLOUDSDK_CORE_CHECK_GCE_METADATA=false",
			   "CLOUDSDK_CORE_DISABLE_FILE_LOGGING=true", s3_token_parse,
			   "; on GCE and GKE, use -o instance_role"},
};

/*
 * With cli_history, aws records the replies that hold the keys, and no variable turns that off. So its
 * history goes to a private directory that lasts for one run, or else to a file that cannot be created.
 */
static int run_aws(const struct s3_fetch *fetch, struct s3_program *program, struct reterr *err,
		   struct buf *ret)
{
	const char *temporary = s3_variable("TMPDIR");
	char directory[S3_PATH_SIZE], history[S3_PATH_SIZE + 64];
	struct s3_program diverted = *program;

	(void)snprintf(directory, sizeof(directory), "%s/protofs-aws-XXXXXX",
		       temporary && temporary[0] == '/' ? temporary : "/tmp");
	const bool made = mkdtemp(directory) != nullptr;
	(void)snprintf(history, sizeof(history), "AWS_CLI_HISTORY_FILE=%s/history.db",
		       made ? directory : "/proc");
	diverted.variables[1] = history;
	diverted.variables[2] = "AWS_CLI_AUTO_PROMPT=off"; /* a prompt would need a terminal */
	const int r = s3_program_run(fetch, &diverted, err, ret);
	program->exit_status = diverted.exit_status;
	if (made)
		io_remove_tree(directory);
	return r;
}

/* The exit statuses of versions 1 and 2 of aws for a command that they do not know. */
static bool aws_lacks_command(const struct s3_program *program)
{
	return program->exit_status == 2 || program->exit_status == 252;
}

int s3_cli_fetch(const struct s3_fetch *fetch, enum s3_cli cli, const char *login,
		 struct reterr *err, struct s3_credentials *ret)
{
	CLEANUP(s3_secret_buf_done) struct buf output = {};
	char profile[S3_PROFILE_SIZE + 16];
	struct s3_program program = {.kind = "the CLI",
				     .is_cli = true,
				     .command = clis[cli].command,
				     .last_word = cli == S3_CLI_AWS ? profile : nullptr,
				     .variables = {clis[cli].no_contact, clis[cli].no_log}};
	struct reterr why = {};

	(void)snprintf(profile, sizeof(profile), "--profile=%s", fetch->chain->source.profile);
	int r = cli == S3_CLI_AWS ? run_aws(fetch, &program, &why, &output)
				  : s3_program_run(fetch, &program, &why, &output);
	if (r == -ENOENT)
		return reterr_set(err, r, "%s: add its directory to PATH, or use other credentials",
				  why.text);
	if (cli == S3_CLI_AWS && aws_lacks_command(&program))
		return reterr_set(
			err, r,
			"%s: a login needs version 2.9 or later of the AWS CLI. Check `aws --version`, or use other credentials",
			why.text);
	if (r == 0 && (r = clis[cli].parse(buf_slice(&output), ret)) < 0)
		(void)reterr_set(&why, r, "the CLI printed no usable credentials");
	if (r == 0)
		return 0;
	return reterr_set(err, r, "%s: run `%s`%s. If that does not help, try `%s%s%s` by hand",
			  why.text, login, clis[cli].otherwise, program.command,
			  program.last_word ? " " : "", program.last_word ? profile : "");
}
