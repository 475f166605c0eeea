/* Sets, merges, inherits and validates cloud settings in memory. */
#include "store/config/settings.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/clock.h"
#include "cloud/cloud.h"

void settings_done(struct settings *settings)
{
	for (const struct option_row *option = option_table_cloud(); option->name; option++)
		option_clear(option, settings);
	bucket_format_done(&settings->format);
	*settings = (struct settings){0};
}

static uint64_t bit_of(const struct option_row *option)
{
	return UINT64_C(1) << (option - option_table_cloud());
}

bool settings_is_given(const struct settings *settings, const struct option_row *option)
{
	return settings->given & bit_of(option);
}

int settings_note_option(struct settings *settings, const char *name, const char *value,
			 struct reterr *err)
{
	const enum property_id id = property_find(name);

	if (id == PROPERTY_COUNT || id == PROPERTY_PORTABLE)
		return 0;
	int r = property_set_put(&settings->options, id, value, err);
	if (r < 0)
		return r;
	settings->options.of[id].stamp = clock_wall_ns() / 1000000;
	if (property_may_mean_months(id, value))
		settings->unit_ambiguous |= 1U << id;
	return 0;
}

int settings_set(struct settings *settings, const char *name, const char *value, struct reterr *err)
{
	const struct option_row *option = option_find(option_table_cloud(), name);

	if (!option)
		return reterr_set(err, -EINVAL, "unknown setting '%.100s'", name);
	int r = option_set(option, settings, value, err);
	if (option->unit == VALUE_TIME)
		settings->unit_missing = r > 0 ? option->name : NULL;
	if (r < 0)
		return r;
	settings->given |= bit_of(option);
	return settings_note_option(settings, name, value, err);
}

int settings_override(struct settings *settings, const struct settings *over)
{
	for (const struct option_row *option = option_table_cloud(); option->name; option++)
		if (option_is_set(option, over) && option_copy(option, settings, over) < 0)
			return -ENOMEM;
	if (over->upload_interval_ms)
		settings->unit_missing = over->unit_missing;
	settings->unit_ambiguous |= over->unit_ambiguous;
	settings->given |= over->given;
	property_set_merge(&settings->options, &over->options);
	return 0;
}

int settings_inherit(struct settings *settings, const struct cloud_policy *policy,
		     struct reterr *err)
{
	struct property_set inherited;

	int r = property_set_of_policy(policy, &inherited, err);
	for (enum property_id id = 0; r == 0 && id < PROPERTY_SSE; id++) {
		const struct option_row *option =
			option_find(option_table_cloud(), property_name(id));
		if (option && inherited.of[id].stamp && !option_is_set(option, settings))
			r = option_set(option, settings, inherited.of[id].value, err);
	}
	return r;
}

static const char *variable(const char *name, const char *fallback)
{
	const char *value = getenv(name);

	if ((!value || !*value) && fallback)
		value = getenv(fallback);
	return value && *value ? value : NULL;
}

static bool is_s3(const struct settings *settings)
{
	return settings->cloud && strncmp(settings->cloud, "s3://", strlen("s3://")) == 0;
}

const char *settings_endpoint(const struct settings *settings)
{
	const char *ignored = variable("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", NULL);

	if (!is_s3(settings))
		return NULL;
	if (settings->endpoint || (ignored && strcasecmp(ignored, "true") == 0))
		return settings->endpoint;
	return variable("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL");
}

/* Saved only if a role is assumed, since earlier versions refuse a cloud.conf with this line. */
static int take_sts(struct settings *settings, struct reterr *err)
{
	const struct s3_options s3 = {.profile = settings->profile,
				      .credentials_file = settings->credentials,
				      .instance_role = settings->instance_role == OPTION_YES};
	char url[S3_STS_URL_SIZE];

	if (!is_s3(settings) || settings->sts_endpoint || !s3_find_sts_to_save(&s3, url))
		return 0;
	return settings_set(settings, "sts_endpoint", url, err);
}

int settings_take_environment(struct settings *settings, struct reterr *err)
{
	/* As an option, the profile would take precedence over credentials in the environment. */
	const bool has_credentials = variable("AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE");
	const struct {
		const char *name, *given, *value;
	} rows[] = {
		{"endpoint", settings->endpoint, settings_endpoint(settings)},
		{"region", settings->region, variable("AWS_REGION", "AWS_DEFAULT_REGION")},
		{"profile", settings->profile,
		 has_credentials ? NULL : variable("AWS_PROFILE", "AWS_DEFAULT_PROFILE")},
		{"ca_bundle", settings->ca_bundle, variable("AWS_CA_BUNDLE", NULL)},
	};
	int r = 0;

	for (size_t i = 0; r == 0 && is_s3(settings) && i < ARRAY_SIZE(rows); i++)
		if (!rows[i].given && rows[i].value)
			r = settings_set(settings, rows[i].name, rows[i].value, err);
	return r < 0 ? r : take_sts(settings, err);
}

uint64_t settings_disk_size(const struct settings *settings)
{
	return settings->disk_max > LIMIT_AUTO ? settings->disk_max : 0;
}

bool settings_evict(const struct settings *settings)
{
	return settings->cloud && settings->disk_max >= LIMIT_AUTO;
}

bool settings_any(const struct settings *settings)
{
	const struct option_row *option = option_table_cloud();
	while (option->name && !option_is_set(option, settings))
		option++;
	return option->name != NULL;
}

int settings_check(const struct settings *settings, struct reterr *err)
{
	const struct s3_options s3 = {.sse = settings->sse, .sse_kms_key = settings->sse_kms_key};

	if (is_s3(settings) && s3_check_bucket_kind(settings->cloud + strlen("s3://"), err) < 0)
		return -EINVAL;
	if (settings->cloud)
		return is_s3(settings) ? s3_options_check_storage(&s3, err) : 0;
	if (settings->durability == DURABILITY_CLOUD)
		return reterr_set(
			err, -EINVAL,
			"durability=cloud needs a bucket, and this store has none: give it "
			"one with cloud=URL, or let fsync wait for the disk with "
			"durability=local");
	if (settings_disk_size(settings))
		return reterr_set(
			err, -EINVAL,
			"disk_max needs a bucket: only uploaded data can be evicted, and this store"
			" has no cloud=URL");
	return 0;
}

int settings_check_member(const struct settings *settings, bool is, struct reterr *err)
{
	if (!is && settings->durability == DURABILITY_QUORUM)
		return reterr_set(err, -EINVAL,
				  "durability=quorum needs peers, and this store is not in a "
				  "cluster: see `protofs cluster create`");
	/* The cloud would learn that a segment is gone before a majority has what replaces it. */
	if (is && settings->cloud && settings->durability == DURABILITY_LOCAL)
		return reterr_set(err, -EINVAL,
				  "a cluster member with a bucket needs durability=quorum (the "
				  "default) or durability=cloud: remove `local` from the options "
				  "and from " SETTINGS_FILE);
	return 0;
}

const char *settings_server_id(const struct settings *settings, uint32_t node,
			       char number[static DECIMAL_SIZE])
{
	return settings->server_id ? settings->server_id : decimal_format(node, number);
}
