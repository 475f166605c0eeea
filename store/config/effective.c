/* Decides between options, properties and defaults. */
#include "store/config/effective.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "cloud/cloud.h"

bool effective_is_option(const struct settings *settings, const struct property_set *values,
			 enum property_id id)
{
	const uint64_t given = settings->options.of[id].stamp, changed = values->of[id].stamp;

	return given && (changed < given || changed <= settings->saved.values.of[id].stamp) &&
	       !property_shortens(id, settings->options.of[id].value, values);
}

const char *effective_value(const struct settings *settings, const struct property_set *values,
			    enum property_id id)
{
	return (effective_is_option(settings, values, id) ? &settings->options : values)
		->of[id]
		.value;
}

const char *effective_kms_key(const struct settings *settings, const struct property_set *values)
{
	return strcmp(effective_value(settings, values, PROPERTY_SSE), "AES256") == 0
		       ? ""
		       : effective_value(settings, values, PROPERTY_SSE_KMS_KEY);
}

static int check_durability(const struct settings *settings, const char *level, bool is_member,
			    struct reterr *err)
{
	struct settings wanted = {.cloud = settings->cloud};

	property_change(&wanted.lines.of[PROPERTY_DURABILITY], level, 0);
	int r = settings_check(&wanted, err);
	return r < 0 ? r : settings_check_member(&wanted, is_member, err);
}

enum option_durability effective_durability(const struct settings *settings,
					    const struct property_set *values, bool is_member)
{
	const char *level = effective_value(settings, values, PROPERTY_DURABILITY);

	/* Only a setting that another member has changed can meet `local` here. */
	if (is_member && property_set_is_shared(values) && strcmp(level, "local") == 0)
		return DURABILITY_QUORUM;
	if (*level && check_durability(settings, level, is_member, nullptr) == 0)
		return option_durability_find(level);
	return is_member ? DURABILITY_QUORUM : DURABILITY_LOCAL;
}

struct cloud_policy effective_policy(const struct settings *settings,
				     const struct property_set *values)
{
	const char *interval = effective_value(settings, values, PROPERTY_UPLOAD_INTERVAL);
	const char *keep = effective_value(settings, values, PROPERTY_BUCKET_KEEP);
	struct cloud_policy policy = {
		.synchronous = effective_durability(settings, values, false) == DURABILITY_CLOUD,
		.claims = property_set_claims(values),
		.interval_ms = *interval ? property_ms(PROPERTY_UPLOAD_INTERVAL, interval) : 0,
		.keep_ms = *keep ? property_ms(PROPERTY_BUCKET_KEEP, keep) : 0,
	};
	struct cloud_storage *to = &policy.storage;

	(void)snprintf(to->sse, sizeof(to->sse), "%.*s", (int)sizeof(to->sse) - 1,
		       effective_value(settings, values, PROPERTY_SSE));
	(void)snprintf(to->kms_key, sizeof(to->kms_key), "%s", effective_kms_key(settings, values));
	(void)snprintf(to->class, sizeof(to->class), "%.*s", (int)sizeof(to->class) - 1,
		       effective_value(settings, values, PROPERTY_STORAGE_CLASS));
	return policy;
}

int effective_check_writers(const struct settings *settings, const struct property_set *values,
			    bool fence_programs, struct reterr *err)
{
	const bool is_shared = values->of[PROPERTY_WRITERS].stamp
				       ? property_set_is_shared(values)
				       : property_set_is_shared(&settings->options);

	if (!is_shared)
		return 0;
	if (strcmp(effective_value(settings, values, PROPERTY_DURABILITY), "local") == 0)
		return reterr_set(
			err, -EINVAL,
			"writers=any and durability=local are mutually exclusive, since "
			"each change must reach the other members: use durability=quorum");
	if (fence_programs)
		return reterr_set(err, -EINVAL,
				  "writers=any and fence_programs are mutually exclusive: mount "
				  "without that option, or keep writers=leader");
	return 0;
}

int effective_check(const struct settings *settings, const struct property_set *values,
		    const struct property_set *changes, bool is_member, struct reterr *err)
{
	if ((changes->of[PROPERTY_SSE].stamp || changes->of[PROPERTY_SSE_KMS_KEY].stamp) &&
	    *effective_value(settings, values, PROPERTY_SSE_KMS_KEY) &&
	    !*effective_kms_key(settings, values))
		return reterr_set(err, -EINVAL,
				  "sse=AES256 and sse_kms_key are mutually exclusive: set both at "
				  "once, one of them to the empty value");
	if (property_set_claims(changes) && (!settings->cloud || is_member))
		return reterr_set(err, -EINVAL,
				  "claim=always needs a bucket, and does not apply to a cluster");
	const char *level = changes->of[PROPERTY_DURABILITY].value;
	const int r = settings_check_pause(settings, option_durability_find(level), false, err);
	return r < 0 ? r : check_durability(settings, level, is_member, err);
}

/* ---- `protofs config get` -------------------------------------------------------------------- */

static int describe_property(const struct settings *settings, const struct property_set *values,
			     bool is_member, enum property_id id, struct buf *out)
{
	/* The members must agree on writers, so its option counts only once the leader has stored it. */
	const char *wanted = id == PROPERTY_WRITERS ? values->of[id].value
						    : effective_value(settings, values, id);
	const char *value = *wanted ? wanted : property_default(id), *source = "filesystem";

	if (id == PROPERTY_DURABILITY)
		value = option_durability_name(effective_durability(settings, values, is_member));
	else if (id == PROPERTY_SSE_KMS_KEY)
		value = effective_kms_key(settings, values);
	else if (id == PROPERTY_SSE && !*wanted && *effective_kms_key(settings, values))
		value = "aws:kms";
	if (!*wanted || strcmp(wanted, value) != 0)
		source = "default";
	else if (strcmp(value, values->of[id].value) != 0)
		source = "option";
	return buf_printf(out, "%s\t%s\t%s\n", property_name(id), value, source);
}

static int describe_local(const struct settings *settings, const struct option_row *option,
			  const char *fallback, struct buf *out)
{
	const struct live_value *live = settings_live(settings, option);
	char text[OPTION_LINE_MAX + 1];
	const char *value = live ? option_show_number(option, live->number, text)
				 : option_show(option, settings, text);

	if (!*value)
		return buf_printf(out, "%s\t%s\tdefault\n", option->name, fallback);
	return buf_printf(out, "%s\t%s\t%s\n", option->name, value,
			  settings->given[option - option_table] && !live ? "option"
									  : SETTINGS_FILE);
}

int effective_describe(const struct settings *settings, const struct property_set *values,
		       bool is_member, const struct resolved_defaults *defaults, struct buf *out)
{
	int r = 0;

	for (enum property_id id = 0; r == 0 && id < PROPERTY_COUNT; id++)
		if (!(option_of_property(id)->traits & TRAIT_RETIRED))
			r = describe_property(settings, values, is_member, id, out);
	if (r == 0)
		r = buf_printf(out, "encryption\t%s\tfixed\ncompression\t%s\tfixed\n",
			       settings->format.encrypted ? "on" : "off",
			       settings->format.compressed ? "zstd" : "none");
	for (const struct option_row *row = option_table; r == 0 && row->name; row++)
		if (row->scope == SCOPE_MACHINE)
			r = describe_local(settings, row, defaults->of[row - option_table], out);
	return r;
}
