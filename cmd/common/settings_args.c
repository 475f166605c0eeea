/* Parses a cloud setting that is given as a flag, and warns of settings that mislead. */
#include "cmd/common/settings_args.h"

#include <stdlib.h>
#include <string.h>

#include "cmd/common/flags.h"
#include "process/log.h"
#include "store/config/cloud_url.h"
#include "store/config/effective.h"

static void warn_of_minutes(const struct settings *settings, enum property_id id)
{
	if (settings->unit_ambiguous & (1U << id))
		log_warning("%s is taken as minutes, not months; write min, or d for days",
			    property_name(id));
}

error_t settings_flag(struct argp_state *state, int key, const char *value,
		      struct settings *settings)
{
	const struct option_row *option = flags_row(key);
	struct reterr err = {0};

	if (!option)
		return ARGP_ERR_UNKNOWN;
	if (settings_set(settings, option->name, value, &err) < 0)
		argp_error(state, "%s", err.text);
	if (settings->unit_missing == option->name)
		log_warning("%s has no unit and is taken as milliseconds: %sms", option->name,
			    value);
	warn_of_minutes(settings, property_find(option->name));
	return 0;
}

/* An option in fstab is easily forgotten when the property is changed. */
static void warn_of_override(const struct settings *settings, enum property_id id)
{
	const struct property *stored = &settings->saved.values.of[id];
	const char *option = settings->options.of[id].value;

	if (*option && stored->stamp > PROPERTY_UNDATED && strcmp(option, stored->value) != 0 &&
	    strcmp(stored->value, settings->saved.lines.of[id].value) != 0)
		log_warning("option %s=%s overrides the filesystem's setting, which is %s",
			    property_name(id), option,
			    *stored->value ? stored->value : "the default");
}

void settings_warn(const struct settings *settings, bool is_member)
{
	const struct property_set *values = &settings->saved.values;
	const char *wanted = effective_value(settings, values, PROPERTY_DURABILITY);
	const char *sts = getenv("AWS_ENDPOINT_URL_STS");
	const char *level =
		option_durability_name(effective_durability(settings, values, is_member));

	if (sts && *sts && settings->sts_endpoint &&
	    !cloud_url_same_endpoint(sts, settings->sts_endpoint))
		log_warning("AWS_ENDPOINT_URL_STS is ignored, because sts_endpoint is %s",
			    settings->sts_endpoint);
	for (enum property_id id = 0; id < PROPERTY_COUNT; id++)
		warn_of_minutes(settings, id);
	if (settings->options.of[PROPERTY_SNAPSHOT_KEEP].stamp &&
	    !*effective_value(settings, values, PROPERTY_SNAPSHOT_INTERVAL))
		log_warning("snapshot_keep has no effect without snapshot_interval");
	if (*wanted && strcmp(wanted, level) != 0)
		log_warning(
			"the filesystem's durability=%s is not possible in this store, so it is %s; `protofs config set` changes the setting",
			wanted, level);
	for (enum property_id id = 0; id < PROPERTY_COUNT; id++)
		warn_of_override(settings, id);
}
