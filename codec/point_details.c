/* Collects, prints and parses the details of a recovery point. */
#include "codec/point_details.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/text/decimal.h"
#include "base/text/json_writer.h"
#include "codec/point_file.h"
#include "codec/root_json.h"

int point_details_add(struct point_details *details, const struct segment_times *times)
{
	return ARRAY_APPEND(details, times, *times);
}

struct segment_times point_details_times(const struct point_details *details,
					 const struct uuid *segment)
{
	const struct segment_times *found =
		SEARCH(segment, details->times, details->count, compare_uuids);

	return found ? *found : (struct segment_times){.uuid = *segment};
}

int point_details_of(struct engine *e, const struct engine_point *point, struct point_details *ret)
{
	struct engine_segment_info info = {};
	struct engine_position at;

	engine_fixed_settings(e, &ret->block_size, &ret->compressed);
	int r = engine_point_history(e, point, &ret->history);
	while (r == 0 && engine_point_next(point, info.number, &at)) {
		engine_segment_info(e, at.segment, &info);
		const struct segment_times times = {info.uuid, info.created_ns, info.modified_ns};
		if (!engine_class_is_tree(info.class))
			r = point_details_add(ret, &times);
	}
	SORT(ret->times, ret->count, compare_uuids);
	return r;
}

int point_details_copy(const struct point_details *details, struct point_details *ret)
{
	ret->block_size = details->block_size;
	ret->compressed = details->compressed;
	int r = root_history_copy(&details->history, &ret->history);
	for (size_t i = 0; r == 0 && i < details->count; i++)
		r = point_details_add(ret, &details->times[i]);
	return r;
}

void point_details_done(struct point_details *details)
{
	root_history_done(&details->history);
	free(details->times);
	*details = (struct point_details){};
}

static void write_values(struct json_writer *w, const struct point_details *details)
{
	char uuid[UUID_TEXT_LENGTH + 1], text[UUID_TEXT_LENGTH + 48];

	json_name_uint(w, "block_size", details->block_size);
	if (details->compressed)
		json_name_bool(w, "compressed", true);
	root_history_members(w, &details->history);
	json_key(w, "times");
	json_open(w, JSON_ARRAY);
	for (size_t i = 0; i < details->count; i++) {
		const struct segment_times *times = &details->times[i];
		(void)snprintf(text, sizeof(text), "%s/%" PRIu64 "/%" PRIu64,
			       uuid_format(&times->uuid, uuid), times->created_ns,
			       times->modified_ns);
		json_string(w, slice_of_text(text), false);
	}
	json_close(w, JSON_ARRAY);
}

/* Unlike the other members of a point file, these have nothing else to be checked against. */
static int checksum_of(const struct point_details *details, char ret[static HASH_TEXT_LENGTH + 1])
{
	CLEANUP(buf_done) struct buf text = {.max = POINT_FILE_SIZE_MAX};
	struct json_writer w = {.out = &text, .style = JSON_COMPACT};

	json_open(&w, JSON_MAP);
	write_values(&w, details);
	const int r = json_close(&w, JSON_MAP);
	if (r < 0)
		return r;
	const struct hash hash = hash_of(text.data, text.size);
	(void)hash_format(&hash, ret);
	return 0;
}

void point_details_members(struct json_writer *w, const struct point_details *details)
{
	char checksum[HASH_TEXT_LENGTH + 1] = "";

	if (details->block_size == 0 || w->error < 0)
		return;
	w->error = checksum_of(details, checksum);
	write_values(w, details);
	json_name_string(w, "details_checksum", checksum);
}

static int parse_times(const char *text, struct point_details *details)
{
	struct segment_times times;

	if (uuid_take(&text, &times.uuid) < 0 || *text != '/')
		return -EINVAL;
	text++;
	if (decimal_take_digits(&text, &times.created_ns) < 0 || *text != '/' ||
	    decimal_parse_digits(text + 1, &times.modified_ns) < 0)
		return -EINVAL;
	return point_details_add(details, &times);
}

struct parse {
	struct point_details *details;
	bool verified; /* no value has followed a matching checksum */
};

static int parse_value(void *arg, const char *name, const char *text)
{
	struct parse *parse = arg;
	struct point_details *details = parse->details;
	char checksum[HASH_TEXT_LENGTH + 1] = "";

	parse->verified = false;
	if (strcmp(name, "block_size") == 0)
		return decimal_parse_digits(text, &details->block_size);
	if (strcmp(name, "first_root") == 0)
		return decimal_parse_digits(text, &details->history.first);
	if (strcmp(name, "earlier_roots") == 0)
		return root_history_parse(&details->history, slice_of_text(text));
	if (strcmp(name, "times") == 0)
		return parse_times(text, details);
	if (strcmp(name, "compressed") == 0) {
		details->compressed = true;
		return 0;
	}
	const int r = checksum_of(details, checksum);
	parse->verified = strcmp(text, checksum) == 0;
	return r;
}

int point_details_parse(struct slice text, struct point_details *ret)
{
	struct parse parse = {.details = ret, .verified = true};

	const int r = root_parse_details(text, parse_value, &parse);
	return r == -ENOMEM || (r == 0 && parse.verified) ? r : -EINVAL;
}
