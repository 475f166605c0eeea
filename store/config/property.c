/* Validates, merges and serializes properties. */
#include "store/config/property.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/text/decimal.h"
#include "cloud/cloud.h"

const char *property_name(enum property_id id)
{
	return option_of_property(id)->name;
}

/* PROPERTY_COUNT if NAME is no property. */
static enum property_id property_find(const char *name)
{
	const struct option_row *option = option_find(name);

	return option && option->scope == SCOPE_FILESYSTEM ? option->property : PROPERTY_COUNT;
}

const char *property_default(enum property_id id)
{
	const char *fallback = option_of_property(id)->fallback;

	return strcmp(fallback, "none") == 0 ? "" : fallback;
}

uint64_t property_ms(enum property_id id, const char *value)
{
	uint64_t ms;

	int r = value_read(VALUE_PERIOD, *value ? value : property_default(id), 0, UINT64_MAX, &ms,
			   nullptr);
	return r < 0 ? 0 : ms;
}

bool property_shortens(enum property_id id, const char *value, const struct property_set *stored)
{
	return option_of_property(id)->traits & TRAIT_RETENTION && stored->of[id].stamp &&
	       property_ms(id, value) < property_ms(id, stored->of[id].value);
}

/* ---- Input ----------------------------------------------------------------------------------- */

int property_set_put(struct property_set *set, enum property_id id, const char *text,
		     struct reterr *err)
{
	const struct option_row *option = option_of_property(id);
	struct property property = {.stamp = PROPERTY_UNDATED};

	int r = *text ? option_normalize(option, text, property.value, err) : 0;
	if (r == 0)
		set->of[id] = property;
	return r;
}

/* ---- Merging --------------------------------------------------------------------------------- */

void property_change(struct property *property, const char *value, uint64_t time_ms)
{
	const uint64_t floor = property->stamp ? property->stamp : PROPERTY_UNDATED;

	property->stamp = time_ms > floor ? time_ms : floor + 1;
	(void)snprintf(property->value, sizeof(property->value), "%s", value);
}

void property_set_merge(struct property_set *set, const struct property_set *from)
{
	for (size_t i = 0; i < PROPERTY_COUNT; i++)
		if (from->of[i].stamp >= set->of[i].stamp)
			set->of[i] = from->of[i];
}

void property_set_fill(struct property_set *set, const struct property_set *from)
{
	for (size_t i = 0; i < PROPERTY_COUNT; i++)
		if (set->of[i].stamp == PROPERTY_ABSENT)
			set->of[i] = from->of[i];
}

bool property_set_is_portable(const struct property_set *set)
{
	return strcmp(set->of[PROPERTY_PORTABLE].value, "yes") == 0;
}

bool property_set_claims(const struct property_set *set)
{
	return strcmp(set->of[PROPERTY_CLAIM].value, "always") == 0;
}

bool property_set_is_shared(const struct property_set *set)
{
	return strcmp(set->of[PROPERTY_WRITERS].value, "any") == 0;
}

enum layout property_set_layout(const struct property_set *set, enum layout initial)
{
	enum layout layout;

	return layout_parse(set->of[PROPERTY_LAYOUT].value, &layout) == 0 ? layout : initial;
}

bool property_set_equal(const struct property_set *a, const struct property_set *b)
{
	for (size_t i = 0; i < PROPERTY_COUNT; i++)
		if (a->of[i].stamp != b->of[i].stamp || strcmp(a->of[i].value, b->of[i].value) != 0)
			return false;
	return true;
}

static int put_ms(struct property_set *set, enum property_id id, uint64_t ms, struct reterr *err)
{
	char text[VALUE_TEXT_SIZE];

	return ms ? property_set_put(set, id, value_print(VALUE_AGE, ms, text), err) : 0;
}

int property_set_of_policy(const struct cloud_policy *policy, struct property_set *ret,
			   struct reterr *err)
{
	const char *const texts[PROPERTY_COUNT] = {
		[PROPERTY_DURABILITY] = policy->synchronous ? "cloud" : "",
		[PROPERTY_CLAIM] = policy->claims ? "always" : "",
		[PROPERTY_SSE] = policy->storage.sse,
		[PROPERTY_SSE_KMS_KEY] = policy->storage.kms_key,
		[PROPERTY_STORAGE_CLASS] = policy->storage.class,
	};

	*ret = (struct property_set){};
	int r = put_ms(ret, PROPERTY_UPLOAD_INTERVAL, policy->interval_ms, err);
	if (r == 0)
		r = put_ms(ret, PROPERTY_BUCKET_KEEP, policy->keep_ms, err);
	for (enum property_id id = 0; r == 0 && id < PROPERTY_COUNT; id++)
		if (texts[id] && *texts[id])
			r = property_set_put(ret, id, texts[id], err);
	return r;
}

/* ---- The stored form ------------------------------------------------------------------------- */

int property_set_print(const struct property_set *set, struct buf *out)
{
	int r = 0;

	for (enum property_id i = 0; r == 0 && i < PROPERTY_COUNT; i++)
		if (set->of[i].stamp)
			r = buf_printf(out, "%" PRIu64 " %s=%s\n", set->of[i].stamp,
				       property_name(i), set->of[i].value);
	return r < 0 ? r : buf_append_text(out, "\n");
}

static int parse_line(char *line, struct property_set *set)
{
	char *equals = strchr(line, '=');
	const char *at = line;
	uint64_t stamp;

	if (!equals || decimal_take_digits(&at, &stamp) < 0 || *at != ' ' || !stamp ||
	    stamp > INT64_MAX)
		return -EBADMSG;
	*equals = '\0';
	const enum property_id id = property_find(at + 1);
	int r = id < PROPERTY_COUNT ? property_set_put(set, id, equals + 1, nullptr) : -EINVAL;
	if (r == 0)
		set->of[id].stamp = stamp;
	return r == -EINVAL ? 0 : r;
}

int property_set_take(struct slice *in, struct property_set *ret)
{
	struct property_set set = {};
	char line[PROPERTY_TEXT_MAX];
	struct slice taken;

	for (;;) {
		if (!slice_line(in, &taken))
			return -EBADMSG;
		if (taken.size == 0)
			break;
		(void)snprintf(line, sizeof(line), "%.*s", (int)taken.size,
			       (const char *)taken.data);
		int r = parse_line(line, &set);
		if (r < 0)
			return r;
	}
	*ret = set;
	return 0;
}

/* The point file has a member of its own for the layout. */
static constexpr enum property_id copied[] = {
	PROPERTY_UPLOAD_INTERVAL, PROPERTY_BUCKET_KEEP,   PROPERTY_SNAPSHOT_INTERVAL,
	PROPERTY_SNAPSHOT_KEEP,   PROPERTY_QUOTA,         PROPERTY_SCRUB_INTERVAL,
	PROPERTY_SCRUB_BUCKET,    PROPERTY_UNDO,          PROPERTY_UNDO_KEEP,
	PROPERTY_CHANGES_KEEP,    PROPERTY_COLLECT_ATOMS,
};

int property_set_print_copied(const struct property_set *set, struct buf *out)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < ARRAY_SIZE(copied); i++) {
		const char *value = set->of[copied[i]].value;
		if (!*value && copied[i] == PROPERTY_UNDO) /* a new store would turn it on */
			value = property_default(PROPERTY_UNDO);
		if (*value)
			r = buf_printf(out, "%s=%s\n", property_name(copied[i]), value);
	}
	return r;
}

void property_set_fill_copied(struct property_set *set, const char *text, uint64_t time_ms)
{
	struct slice rest = slice_of_text(text), line;
	char name[OPTION_LINE_MAX + 1];

	while (slice_line(&rest, &line)) {
		(void)snprintf(name, sizeof(name), "%.*s", (int)line.size, (const char *)line.data);
		char *value = name;
		(void)strsep(&value, "=");
		for (size_t i = 0; value && i < ARRAY_SIZE(copied); i++) {
			struct property *property = &set->of[copied[i]];
			if (!property->stamp && strcmp(name, property_name(copied[i])) == 0 &&
			    property_set_put(set, copied[i], value, nullptr) == 0)
				property->stamp = time_ms;
		}
	}
}
