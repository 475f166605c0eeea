/* Sets, merges, inherits and validates cloud settings in memory. */
#include "store/config/settings.h"

#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "base/clock.h"
#include "base/model/backend.h"
#include "cloud/cloud.h"
#include "cloud/s3/resolved.h"
#include "cloud/upload/pressure.h"
#include "process/log.h"
#include "store/config/cloud_url.h"

void settings_done(struct settings *settings)
{
	for (const struct option_row *row = option_table; row->name; row++)
		if (row->scope == SCOPE_MACHINE)
			option_unset(row, settings);
	if (settings->live)
		(void)munmap(settings->live, LIVE_VALUES_SIZE);
	bucket_format_done(&settings->format);
	free(settings->relay);
	*settings = (struct settings){};
}

int settings_set(struct settings *settings, const char *name, const char *value, struct reterr *err)
{
	const struct option_row *option = option_find(name);

	if (!option || !option_has_line(option))
		return option_refuse(name, err);
	struct property *property = option->scope == SCOPE_FILESYSTEM
					    ? &settings->options.of[option->property]
					    : nullptr;
	int r = property ? option_normalize(option, value, property->value, err)
			 : option_set(option, settings, value, err);
	if (r < 0)
		return r;
	if (property)
		property->stamp = clock_wall_ns() / 1000000;
	settings->given[option - option_table] = true;
	settings->doubts[option - option_table] = option_doubt(option, value);
	return 0;
}

int settings_assign(struct settings *settings, const char *assignment, struct reterr *err)
{
	const char *equals = strchr(assignment, '=');
	char name[100];

	if (!equals)
		return reterr_set(err, -EINVAL, "'%.100s' is not NAME=VALUE", assignment);
	(void)snprintf(name, sizeof(name), "%.*s", (int)(equals - assignment), assignment);
	const struct option_row *option = option_find(name);
	const char *value = equals + 1;
	if (!option || !option_is_stored(option))
		return option_refuse(name, err);
	if (option_doubt(option, value) == DOUBT_MILLISECONDS)
		return reterr_set(err, -EINVAL, "%s needs a unit, as in 500ms or 30s", name);
	if (option_doubt(option, value) == DOUBT_MINUTES)
		return reterr_set(err, -EINVAL,
				  "%.100s could be minutes or months: write min, or d for days",
				  assignment);
	settings->given[option - option_table] = true;
	settings->doubts[option - option_table] = option_doubt(option, value);
	if (option->scope == SCOPE_MACHINE) {
		option_unset(option, settings);
		return *value ? option_set(option, settings, value, err) : 0;
	}
	const int r = property_set_put(&settings->options, option->property, value, err);
	if (r == 0 && option->traits & TRAIT_ALWAYS &&
	    strcmp(settings->options.of[option->property].value, "yes") == 0)
		return reterr_set(
			err, -EINVAL,
			"%s=yes belongs to one mount: for the filesystem, write %s=always",
			option->name, option->name);
	return r;
}

const struct option_row *settings_first_given(const struct settings *settings,
					      enum option_scope scope)
{
	for (const struct option_row *row = option_table; row->name; row++)
		if (row->scope == scope && settings->given[row - option_table])
			return row;
	return nullptr;
}

int settings_check_changes(const struct settings *changes, bool mounted, struct reterr *err)
{
	const struct option_row *property = settings_first_given(changes, SCOPE_FILESYSTEM);

	for (const struct option_row *row = option_table; row->name; row++) {
		if (row->scope != SCOPE_MACHINE || !changes->given[row - option_table])
			continue;
		if (property) /* no single write could store both */
			return reterr_set(
				err, -EINVAL,
				"%s belongs to this machine's " SETTINGS_FILE
				", and %s to the filesystem: set them in separate commands",
				row->name, property->name);
		if (mounted && !(row->traits & TRAIT_LIVE))
			return option_refuse(row->name, err);
	}
	return 0;
}

void settings_change_live(const struct settings *settings, const struct settings *changes)
{
	for (size_t i = 0; option_table[i].name; i++) {
		if (!changes->given[i])
			continue;
		settings->live[i].number = option_number(&option_table[i], changes);
		settings->live[i].changed = true;
	}
}

const struct live_value *settings_live(const struct settings *settings,
				       const struct option_row *option)
{
	const struct live_value *live = settings->live ? &settings->live[option - option_table]
						       : nullptr;

	return live && live->changed ? live : nullptr;
}

static uint64_t number_now(const struct settings *settings, const char *name)
{
	const struct option_row *option = option_find(name);
	const struct live_value *live = settings_live(settings, option);

	return live ? live->number : option_number(option, settings);
}

uint64_t settings_bandwidth(const struct settings *settings)
{
	return number_now(settings, "bandwidth");
}

uint64_t settings_download_bandwidth(const struct settings *settings)
{
	return number_now(settings, "download_bandwidth");
}

bool settings_uploads(const struct settings *settings)
{
	return !settings->cloud || number_now(settings, "upload") != OPTION_NO;
}

int settings_check_uploads(const struct settings *settings, const char *store, struct reterr *err)
{
	return settings_uploads(settings) ? 0 : uploader_explain_suspended(store, err);
}

int settings_check_pause(const struct settings *settings, enum option_durability level,
			 bool is_member, struct reterr *err)
{
	if (settings_uploads(settings))
		return 0;
	if (is_member)
		return reterr_set(
			err, -EINVAL,
			"upload=no does not apply to a cluster, whose next leader would upload: use bandwidth instead");
	if (level == DURABILITY_CLOUD)
		return reterr_set(
			err, -EINVAL,
			"upload=no cannot be combined with durability=cloud, since no fsync could succeed: set upload=yes or durability=local first");
	return 0;
}

static const char *property_line(const struct settings *settings, enum property_id id)
{
	const struct property *line = &settings->lines.of[id];

	if (settings->options.of[id].stamp && option_of_property(id)->traits & TRAIT_MIRRORED)
		line = &settings->options.of[id];
	if (line->stamp && property_shortens(id, line->value, &settings->saved.values))
		line = &settings->saved.values.of[id];
	return line->value;
}

const char *settings_line(const struct settings *settings, const struct option_row *option,
			  char ret[static OPTION_LINE_MAX + 1])
{
	if (option->scope == SCOPE_MACHINE)
		return option_show(option, settings, ret);
	(void)snprintf(ret, OPTION_LINE_MAX + 1, "%s",
		       option_has_line(option) ? property_line(settings, option->property) : "");
	return ret;
}

int settings_override(struct settings *settings, const struct settings *over)
{
	char value[OPTION_LINE_MAX + 1];

	for (size_t i = 0; option_table[i].name; i++) {
		const struct option_row *row = &option_table[i];

		if (row->scope == SCOPE_MACHINE &&
		    (over->given[i] || *option_show(row, over, value)) &&
		    option_copy(row, settings, over) < 0)
			return -ENOMEM;
		if (over->given[i] || over->doubts[i])
			settings->doubts[i] = over->doubts[i];
		settings->given[i] |= over->given[i];
		settings->yields[i] &= !over->given[i];
	}
	property_set_merge(&settings->options, &over->options);
	return 0;
}

void settings_warn_of_retention(enum property_id id, const char *value,
				const struct property_set *stored)
{
	const char *kept = stored->of[id].value;

	log_warning(
		"%s=%s is ignored, because the filesystem keeps %s: only `protofs config set` shortens a retention",
		property_name(id), *value ? value : property_default(id),
		*kept ? kept : property_default(id));
}

int settings_inherit(struct settings *settings, const struct cloud_policy *policy,
		     struct reterr *err)
{
	struct property_set inherited;

	int r = property_set_of_policy(policy, &inherited, err);
	for (enum property_id id = 0; r == 0 && id < PROPERTY_COUNT; id++) {
		struct property *option = &settings->options.of[id],
				*line = &settings->lines.of[id];
		const unsigned traits = option_of_property(id)->traits;

		if (option->stamp && property_shortens(id, option->value, &inherited)) {
			settings_warn_of_retention(id, option->value, &inherited);
			*option = (struct property){};
		}
		/* How objects are stored is inherited at the take-over. */
		if (traits & TRAIT_MIRRORED && !(traits & TRAIT_STICKY) &&
		    (!line->stamp || property_shortens(id, line->value, &inherited)))
			*line = inherited.of[id];
	}
	return r;
}

static const char *variable(const char *name, const char *fallback)
{
	const char *value = getenv(name);

	if ((!value || !*value) && fallback)
		value = getenv(fallback);
	return value && *value ? value : nullptr;
}

bool settings_is_s3(const struct settings *settings)
{
	const struct backend *backend = backend_of_url(settings->cloud);

	return backend && backend->has_amazon_options;
}

const char *settings_endpoint(const struct settings *settings, struct s3_url *room)
{
	const struct s3_options s3 = settings_route(settings);

	if (!backend_uses_s3_client(settings->cloud))
		return nullptr;
	return settings->endpoint ? settings->endpoint : s3_environment_endpoint(&s3, room);
}

struct s3_options settings_route(const struct settings *settings)
{
	const struct backend *backend = backend_of_url(settings->cloud);

	return (struct s3_options){.service = backend ? backend->service : CLOUD_S3,
				   .endpoint = settings->endpoint,
				   .sts_endpoint = settings->sts_endpoint,
				   .region = settings->region,
				   .ca_bundle = settings->ca_bundle,
				   .proxy = settings->proxy,
				   .profile = settings->profile,
				   .credentials_file = settings->credentials,
				   .instance_role = settings->instance_role == OPTION_YES};
}

/* A proxy is saved only with its exceptions, so that later mounts take the same route. */
static void take_proxy(struct settings *settings)
{
	const struct s3_options s3 = settings_route(settings);
	const char *bypass = settings->proxy_bypass ? nullptr : variable("no_proxy", "NO_PROXY");
	char url[S3_PROXY_URL_SIZE];
	struct reterr why;

	if (!backend_uses_s3_client(settings->cloud) || !s3_find_proxy_to_save(&s3, url))
		return;
	if ((bypass && settings_set(settings, "proxy_bypass", bypass, &why) < 0) ||
	    (!settings->proxy && settings_set(settings, "proxy", url, &why) < 0))
		log_warning(
			"the environment's proxy settings are not saved (%s): for a mount at boot, set proxy and proxy_bypass",
			why.text);
}

/* Saved only if a role is assumed. */
static int take_sts(struct settings *settings, struct reterr *err)
{
	const struct s3_options s3 = settings_route(settings);
	char url[S3_STS_URL_SIZE];

	if (!settings_is_s3(settings) || settings->sts_endpoint || !s3_find_sts_to_save(&s3, url))
		return 0;
	return settings_set(settings, "sts_endpoint", url, err);
}

static int take_environment(struct settings *settings, struct reterr *err)
{
	/* As an option, the profile would take precedence over credentials in the environment. */
	const bool has_credentials = variable("AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE");
	const struct {
		const char *name, *given, *value;
	} rows[] = {
		{"region", settings->region, variable("AWS_REGION", "AWS_DEFAULT_REGION")},
		{"profile", settings->profile,
		 has_credentials ? nullptr : variable("AWS_PROFILE", "AWS_DEFAULT_PROFILE")},
		{"ca_bundle", settings->ca_bundle, variable("AWS_CA_BUNDLE", nullptr)},
	};
	struct s3_url room;
	const char *endpoint = settings->endpoint ? nullptr : settings_endpoint(settings, &room);
	int r = endpoint ? settings_set(settings, "endpoint", endpoint, err) : 0;

	for (size_t i = 0; r == 0 && settings_is_s3(settings) && i < ARRAY_SIZE(rows); i++)
		if (!rows[i].given && rows[i].value)
			r = settings_set(settings, rows[i].name, rows[i].value, err);
	if (r < 0)
		return r;
	take_proxy(settings);
	return take_sts(settings, err);
}

int settings_pin(struct settings *settings, const char *store, struct reterr *err)
{
	settings_default_disk_max(settings, store);
	return take_environment(settings, err);
}

void settings_note_environment(struct settings *settings)
{
	bool given[OPTION_ROWS_MAX];
	struct reterr why = {};

	memcpy(given, settings->given, sizeof(given));
	if (take_environment(settings, &why) < 0)
		log_warning("the environment's settings are not all saved: %s", why.text);
	for (size_t i = 0; i < OPTION_ROWS_MAX; i++)
		settings->yields[i] |= settings->given[i] && !given[i];
}

static bool is_in_environment(const struct option_row *option)
{
	for (const char *const *name = option->variables; name && *name; name++)
		if (variable(*name, nullptr))
			return true;
	return false;
}

void settings_yield(struct settings *settings)
{
	const struct s3_options route = settings_route(settings);
	struct s3_url room;

	for (const struct option_row *row = option_table; row->name; row++)
		if (settings->yields[row - option_table] &&
		    (strcmp(row->name, "endpoint") == 0
			     ? s3_environment_endpoint(&route, &room) != nullptr
			     : is_in_environment(row)))
			option_unset(row, settings);
}

static bool agrees(const char *given, const char *saved)
{
	return !given || (saved && strcmp(given, saved) == 0);
}

bool settings_mean_same_bucket(const struct settings *given, const struct settings *saved)
{
	struct s3_url rooms[2];
	const char *endpoint = settings_endpoint(given, &rooms[0]),
		   *used = settings_endpoint(saved, &rooms[1]);
	const char *profile = variable("AWS_PROFILE", "AWS_DEFAULT_PROFILE");

	return agrees(given->cloud, saved->cloud) &&
	       agrees(given->credentials, saved->credentials) &&
	       agrees(given->profile ? given->profile : profile, saved->profile) &&
	       (!endpoint || (used && cloud_url_same_endpoint(endpoint, used)));
}

int settings_fill_connection(struct settings *settings, const struct settings *saved)
{
	for (size_t i = 0; option_table[i].name; i++) {
		if (!(option_table[i].traits & TRAIT_CONNECTS) || settings->given[i])
			continue;
		if (option_copy(&option_table[i], settings, saved) < 0)
			return -ENOMEM;
		settings->yields[i] = saved->yields[i];
	}
	return 0;
}

/* The device of PATH, or of its nearest ancestor that exists. */
static dev_t device_of(const char *path)
{
	char copy[PATH_MAX], *at = copy;
	struct stat st = {};

	(void)snprintf(copy, sizeof(copy), "%s", path);
	while (stat(at, &st) < 0 && strcmp(at, ".") != 0 && at[strspn(at, "/")])
		at = dirname(at);
	return st.st_dev;
}

void settings_default_disk_max(struct settings *settings, const char *store)
{
	const char *bucket = backend_url_directory(settings->cloud);
	/* Such a bucket fills up with the store, so eviction gains nothing. */
	const bool shares_disk = bucket && device_of(bucket) == device_of(store);

	if (settings->disk_max == 0 && !shares_disk)
		settings->disk_max = LIMIT_AUTO;
}

uint64_t settings_disk_size(const struct settings *settings)
{
	return settings->disk_max > LIMIT_AUTO ? number_now(settings, "disk_max") : 0;
}

bool settings_evict(const struct settings *settings)
{
	return settings->cloud && settings->disk_max >= LIMIT_AUTO;
}

bool settings_any(const struct settings *settings)
{
	const struct option_row *row = option_table;
	char value[OPTION_LINE_MAX + 1];

	while (row->name && !*settings_line(settings, row, value))
		row++;
	return row->name != nullptr;
}

static enum option_durability durability_of(const struct settings *settings)
{
	return option_durability_find(property_line(settings, PROPERTY_DURABILITY));
}

int settings_check(const struct settings *settings, struct reterr *err)
{
	const struct s3_options s3 = {.sse = property_line(settings, PROPERTY_SSE),
				      .sse_kms_key = property_line(settings, PROPERTY_SSE_KMS_KEY)};

	if (settings_is_s3(settings) &&
	    s3_check_bucket_kind(backend_url_rest(settings->cloud), err) < 0)
		return -EINVAL;
	if (settings->cloud)
		return settings_is_s3(settings) ? s3_options_check_storage(&s3, err) : 0;
	if (durability_of(settings) == DURABILITY_CLOUD)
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
	if (!is && durability_of(settings) == DURABILITY_QUORUM)
		return reterr_set(err, -EINVAL,
				  "durability=quorum needs peers, and this store is not in a "
				  "cluster: see `protofs cluster create`");
	/* The cloud would learn that a segment is gone before a majority has what replaces it. */
	if (is && settings->cloud && durability_of(settings) == DURABILITY_LOCAL)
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
