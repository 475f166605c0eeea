/* Builds, prints and parses the description of a recovery point. */
#include "codec/point_file.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/hex.h"
#include "base/model/format.h"
#include "base/model/remnant.h"
#include "base/text/decimal.h"
#include "codec/root_json.h"
#include "engine/damage.h"
#include "engine/format.h"

constexpr int NAME_DIGITS = 2 * sizeof(uint32_t);

static const char no_checksum[HASH_TEXT_LENGTH + 1] = "--------------------------------";

char *point_file_name(uint64_t time_ns, char name[static POINT_FILE_NAME_SIZE])
{
	(void)snprintf(name, POINT_FILE_NAME_SIZE, POINT_FILE_PREFIX "%" PRIu64, time_ns);
	return name;
}

bool point_file_parse_name(const char *name, uint64_t *ret_time_ns)
{
	const size_t prefix = strlen(POINT_FILE_PREFIX);

	return strncmp(name, POINT_FILE_PREFIX, prefix) == 0 && name[prefix] != '0' &&
	       decimal_parse_digits(name + prefix, ret_time_ns) == 0;
}

int point_file_add(struct point_file *file, const struct point_segment *segment)
{
	return ARRAY_APPEND(file, segments, *segment);
}

int point_file_of(struct engine *e, const struct engine_point *point, point_filter_fn *includes,
		  void *arg, struct point_file *file)
{
	struct engine_segment_info info;
	struct engine_position at;
	int r = 0;

	file->time_ns = point->time_ns;
	file->root = point->root;
	file->format = engine_format_number(e);
	for (uint32_t after = 0; r == 0 && engine_point_next(point, after, &at);) {
		const struct point_segment segment = {
			.uuid = *engine_segment_uuid(at.segment),
			.length = at.length,
		};
		after = engine_segment_number(at.segment);
		engine_segment_info(e, at.segment, &info);
		if (includes && !includes(arg, &info))
			continue;
		r = point_file_add(file, &segment);
		struct segment_range rest = {.segment = segment.uuid, .to = at.length}, lost;
		for (; r == 0 && engine_damage_find(e, ENGINE_DAMAGE_LOST, &rest, &lost);
		     rest.from = lost.to)
			r = segment_ranges_add(&file->lost, &lost);
	}
	return r;
}

void point_file_sort(struct point_file *file)
{
	SORT(file->segments, file->count, compare_uuids);
}

const struct point_segment *point_file_find(const struct point_file *file,
					    const struct uuid *segment)
{
	return SEARCH(segment, file->segments, file->count, compare_uuids);
}

void point_file_done(struct point_file *file)
{
	free(file->names.checksums);
	free(file->names.list);
	record_list_done(&file->records);
	free(file->segments);
	point_details_done(&file->details);
	segment_ranges_done(&file->lost);
	*file = (struct point_file){};
}

static void write_lost(struct json_writer *w, const struct segment_ranges *lost)
{
	char uuid[UUID_TEXT_LENGTH + 1], text[UUID_TEXT_LENGTH + 48];

	json_key(w, "lost");
	json_open(w, JSON_ARRAY);
	for (size_t i = 0; i < lost->count; i++) {
		const struct segment_range *range = &lost->items[i];
		(void)snprintf(text, sizeof(text), "%s/%" PRIu64 "-%" PRIu64,
			       uuid_format(&range->segment, uuid), range->from, range->to);
		json_string(w, slice_of_text(text), false);
	}
	json_close(w, JSON_ARRAY);
}

bool point_file_has_remnant(const struct point_file *file, const struct uuid *origin)
{
	const uint64_t key = origin ? remnant_key_of_origin(origin) : 0;

	for (size_t i = 0; i < file->count; i++) {
		const struct uuid *uuid = &file->segments[i].uuid;
		if ((!origin || remnant_key(uuid) == key) && uuid_is_remnant(uuid))
			return true;
	}
	return false;
}

void point_file_members(struct json_writer *w, const struct point_file *file)
{
	char text[UUID_TEXT_LENGTH + 1];

	root_json_members_with_payload(w, &file->root);
	if (file->of_follower)
		json_name_bool(w, "follower", true);
	if (file->layout != LAYOUT_STANDARD)
		json_name_string(w, "layout", layout_name(file->layout));
	if (*file->properties)
		json_name_string(w, "properties", file->properties);
	if (file->records_text)
		json_name_string(w, "records", file->records_text);
	json_key(w, "segments");
	json_open(w, JSON_ARRAY);
	for (size_t i = 0; i < file->count; i++)
		json_string(w, slice_of_text(uuid_format(&file->segments[i].uuid, text)), false);
	/* An earlier version would restore it without its records. */
	root_json_format(w, file->records_text ? FORMAT_CURRENT : file->format);
	json_close(w, JSON_ARRAY);
	json_key(w, "lengths");
	json_open(w, JSON_ARRAY);
	for (size_t i = 0; i < file->count; i++) {
		(void)snprintf(text, sizeof(text), "%" PRIu64, file->segments[i].length);
		json_text(w, text);
	}
	json_close(w, JSON_ARRAY);
	json_key(w, "checksums");
	json_open(w, JSON_ARRAY);
	for (size_t i = 0; i < file->count; i++) {
		const struct point_segment *segment = &file->segments[i];
		const char *hex = segment->has_checksum ? hash_format(&segment->checksum, text)
							: no_checksum;
		json_string(w, slice_of_text(hex), false);
	}
	json_close(w, JSON_ARRAY);
	if (file->lost.count > 0)
		write_lost(w, &file->lost);
	point_details_members(w, &file->details);
}

int point_file_print(const struct point_file *file, struct buf *out)
{
	struct json_writer w = {.out = out, .style = JSON_LINE};

	json_open(&w, JSON_MAP);
	point_file_members(&w, file);
	json_line_end(&w);
	return w.error;
}

static int add_row(void *arg, const char *uuid, const char *length, const char *checksum)
{
	struct point_segment segment = {.has_checksum = strcmp(checksum, no_checksum) != 0};

	if (uuid_parse(uuid, &segment.uuid) < 0 ||
	    decimal_parse_digits(length, &segment.length) < 0 ||
	    (segment.has_checksum && hash_parse(checksum, &segment.checksum) < 0))
		return -EINVAL;
	return point_file_add(arg, &segment);
}

static int parse_names(struct slice text, struct point_file *file)
{
	struct point_names *names = &file->names;
	char *records = nullptr;
	CLEANUP(buf_done) struct buf hex = {.max = text.size};
	uint8_t bytes[sizeof(uint32_t)] = {};

	int r = root_parse_names(text, &names->count, &hex, &names->list, &records);
	file->has_records = records != nullptr;
	if (r == 0 && records)
		r = record_list_parse(records, &file->records);
	free(records);
	if (r < 0 || hex.size == 0)
		return r;
	if (hex.size % NAME_DIGITS != 0 || hex.size / NAME_DIGITS != names->count)
		return -EINVAL;
	names->checksums = calloc(names->count, sizeof(*names->checksums));
	if (!names->checksums)
		return -ENOMEM;
	for (size_t i = 0; r == 0 && i < names->count; i++) {
		r = hex_parse((const char *)hex.data + i * NAME_DIGITS, NAME_DIGITS, bytes,
			      sizeof(bytes));
		names->checksums[i] = load_le32(bytes);
	}
	return r;
}

int point_file_parse(struct slice text, struct point_file *file)
{
	file->of_follower = root_is_of_follower(text);
	int r = root_parse_format(text, &file->format);
	if (r < 0)
		return r;
	r = root_parse(text, &file->root);
	if (r == 0)
		r = root_parse_payload(text, &file->root);
	if (r == 0 || r == -ENOENT)
		r = root_parse_lost(text, &file->lost);
	if (r == 0)
		r = root_parse_layout(text, &file->layout);
	if (r == 0)
		r = root_parse_properties(text, file->properties, sizeof(file->properties));
	if (r == 0)
		r = parse_names(text, file);
	if (r == 0)
		r = point_details_parse(text, &file->details);
	return r < 0 ? r : root_parse_rows(text, add_row, file);
}

int point_file_print_checked(const struct point_file *file, struct buf *out)
{
	const size_t start = out->size;
	char hex[HASH_TEXT_LENGTH + 1];

	int r = point_file_print(file, out);
	if (r < 0)
		return r;
	const struct hash hash = hash_of(out->data + start, out->size - start);
	return buf_printf(out, "%s\n", hash_format(&hash, hex));
}

int point_file_parse_checked(struct slice text, struct point_file *file)
{
	struct slice line, stated;
	char hex[HASH_TEXT_LENGTH + 1];

	if (!slice_line(&text, &line) || !slice_line(&text, &stated) || text.size > 0)
		return -EINVAL;
	const struct hash hash = hash_of(line.data, line.size + 1);
	return slice_is_text(stated, hash_format(&hash, hex)) ? point_file_parse(line, file)
							      : -EINVAL;
}

int point_file_refuse(struct reterr *err)
{
	return reterr_set(
		err, -ENOTSUP,
		"it has a format above %u, the newest that this version reads: use a newer protofs",
		FORMAT_CURRENT);
}
