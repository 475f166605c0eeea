/* Parses a cloud setting that is given as a flag, and warns of settings that mislead. */
#include "cmd/common/settings_args.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/model/backend.h"
#include "cloud/cloud.h"
#include "cloud/s3/resolved.h"
#include "cmd/common/flags.h"
#include "process/child.h"
#include "process/log.h"
#include "store/config/cloud_url.h"
#include "store/config/effective.h"

/* VALUE may be nullptr. */
static void warn_of_unit(const struct settings *settings, const struct option_row *option,
			 const char *value)
{
	const enum option_doubt doubt = settings->doubts[option - option_table];

	if (doubt == DOUBT_MINUTES)
		log_warning("%s is taken as minutes, not months; write min, or d for days",
			    option->name);
	if (doubt == DOUBT_MILLISECONDS)
		log_warning(
			"%s has no unit and is taken as milliseconds; add a unit, as in %sms or 30s",
			option->name, value ? value : "500");
}

error_t settings_flag(struct argp_state *state, int key, const char *value,
		      struct settings *settings)
{
	const struct option_row *option = flags_row(key);
	struct reterr err = {};

	if (!option)
		return ARGP_ERR_UNKNOWN;
	if (settings_set(settings, option->name, value, &err) < 0)
		argp_error(state, "%s", err.text);
	warn_of_unit(settings, option, value);
	return 0;
}

void settings_url_argument(struct argp_state *state, const char *name, struct settings *settings)
{
	struct reterr err = {};

	if (locate_is_url(name) && settings_set(settings, "cloud", name, &err) < 0)
		argp_error(state, "%s", err.text);
}

int settings_find_bucket(const char *name, enum locate_key key, struct settings *settings,
			 struct reterr *err)
{
	const int r = locate_bucket(name, key, settings, err);

	if (r != -ENOENT && (r < 0 || settings->cloud))
		return r;
	return reterr_set(err, -EINVAL,
			  "expected a store, a mount, " BUCKET_URL_FORMS " or file:///DIR");
}

/* An option in fstab is easily forgotten when the property is changed. */
static void warn_of_override(const struct settings *settings, enum property_id id)
{
	const struct property *stored = &settings->saved.values.of[id];
	const char *option = settings->options.of[id].value;
	const struct property *line = &settings->lines.of[id],
			      *seen = &settings->saved.lines.of[id];

	if (line->stamp != seen->stamp || strcmp(line->value, seen->value) != 0)
		settings_warn_of_retention(id, line->value, &settings->saved.values);
	if (!settings->options.of[id].stamp)
		return;
	if (property_shortens(id, option, &settings->saved.values))
		settings_warn_of_retention(id, option, &settings->saved.values);
	else if (stored->stamp > PROPERTY_UNDATED && strcmp(option, stored->value) != 0 &&
		 strcmp(stored->value, seen->value) != 0)
		log_warning("option %s=%s overrides the filesystem's setting, which is %s",
			    property_name(id), *option ? option : "none",
			    *stored->value ? stored->value : "the default");
}

/* A filesystem that was copied from S3 keeps these settings, so they are not refused. */
static void warn_of_storage(const struct settings *settings)
{
	static const enum property_id ids[] = {PROPERTY_SSE, PROPERTY_SSE_KMS_KEY,
					       PROPERTY_STORAGE_CLASS};

	if (!backend_uses_s3_client(settings->cloud) || settings_is_s3(settings))
		return;
	for (size_t i = 0; i < ARRAY_SIZE(ids); i++)
		if (*effective_value(settings, &settings->saved.values, ids[i]))
			log_warning(
				"%s has no effect without an S3 bucket: the bucket's default applies",
				property_name(ids[i]));
}

void settings_warn_of_expiry(const struct settings *settings)
{
	struct reterr warning = {};

	if (!backend_uses_s3_client(settings->cloud))
		return;
	const struct s3_options route = settings_route(settings);
	const struct s3_lifetime lifetime = s3_resolve_lifetime(&route);
	s3_lifetime_explain(&lifetime, clock_wall_ns() / SECOND_NS, &warning);
	if (warning.code)
		log_warning("%s", warning.text);
}

static int is_public(void *url, struct reterr *)
{
	return block_store_dir_is_public(backend_url_directory(url));
}

/* The child's timeout keeps an unreachable NAS from blocking the mount. */
static void warn_if_public(const struct settings *settings)
{
	constexpr int TIMEOUT_S = 3;
	const char *directory = settings->cloud ? backend_url_directory(settings->cloud) : nullptr;

	if (directory && !settings->format.encrypted &&
	    child_call(is_public, settings->cloud, TIMEOUT_S, nullptr) > 0)
		log_warning(
			"every local user can read all files from the bucket: run `chmod o= '%s'`. If its disk has no modes, mount that with umask=077",
			directory);
}

void settings_warn_of_idle_retentions(const struct property_set *given, bool has_schedule,
				      bool has_undo)
{
	if (*given->of[PROPERTY_SNAPSHOT_KEEP].value && !has_schedule)
		log_warning("snapshot_keep has no effect without snapshot_interval%s",
			    has_undo ? "; undo_keep sets how long undo snapshots stay" : "");
	if (*given->of[PROPERTY_UNDO_KEEP].value && !has_undo)
		log_warning("undo_keep has no effect without undo=yes");
	if (strcmp(given->of[PROPERTY_COLLECT_ATOMS].value, "yes") == 0 && !has_undo)
		log_warning(
			"collect_atoms has no effect without undo=yes, whose snapshots keep a replaced record for its readers");
}

void settings_warn(const struct settings *settings, bool is_member)
{
	const struct property_set *values = &settings->saved.values;
	const char *wanted = effective_value(settings, values, PROPERTY_DURABILITY);
	const char *sts = getenv("AWS_ENDPOINT_URL_STS");
	const char *level =
		option_durability_name(effective_durability(settings, values, is_member));

	warn_of_storage(settings);
	settings_warn_of_expiry(settings);
	warn_if_public(settings);
	if (sts && *sts && settings->sts_endpoint &&
	    !cloud_url_same_endpoint(sts, settings->sts_endpoint))
		log_warning("AWS_ENDPOINT_URL_STS is ignored, because sts_endpoint is %s",
			    settings->sts_endpoint);
	for (const struct option_row *row = option_table; row->name; row++)
		warn_of_unit(settings, row, nullptr);
	settings_warn_of_idle_retentions(
		&settings->options, *effective_value(settings, values, PROPERTY_SNAPSHOT_INTERVAL),
		strcmp(effective_value(settings, values, PROPERTY_UNDO), "yes") == 0);
	if (*wanted && strcmp(wanted, level) != 0)
		log_warning(
			"the filesystem's durability=%s is not possible in this store, so it is %s; `protofs config set` changes the setting",
			wanted, level);
	for (enum property_id id = 0; id < PROPERTY_COUNT; id++)
		warn_of_override(settings, id);
}
