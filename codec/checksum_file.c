/* Writes and parses .sum files, the per-MiB checksums of a segment. */
#include "codec/checksum_file.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/invariant.h"
#include "base/text/utf8.h"
#include "engine/damage.h"

constexpr int OFFSET_DIGITS = 11;
constexpr int LENGTH_DIGITS = 7;

constexpr char LOST_PREFIX[] = "lost ";

uint64_t checksum_file_size(uint64_t length)
{
	uint64_t lines = length / ENGINE_SUM_SIZE + (length % ENGINE_SUM_SIZE != 0);
	return lines * CHECKSUM_FILE_LINE_SIZE;
}

static char *put_digits(char *at, uint64_t value, int digits)
{
	for (int i = digits - 1; i >= 0; i--) {
		at[i] = (char)('0' + value % 10);
		value /= 10;
	}
	invariant(value == 0);
	return at + digits;
}

void checksum_file_line(const struct engine_sum *sum, char *line)
{
	char hex[HASH_TEXT_LENGTH + 1];
	char *at = put_digits(line, sum->offset, OFFSET_DIGITS);
	*at++ = ' ';
	at = put_digits(at, sum->length, LENGTH_DIGITS);
	*at++ = ' ';
	memcpy(at, hash_format(&sum->hash, hex), HASH_TEXT_LENGTH);
	at[HASH_TEXT_LENGTH] = '\n';
}

static char *lost_line(const struct segment_range *range,
		       char line[static CHECKSUM_FILE_LOST_SIZE + 1])
{
	char *at = put_digits(stpcpy(line, LOST_PREFIX), range->from, OFFSET_DIGITS);
	*at++ = ' ';
	at = put_digits(at, range->to, OFFSET_DIGITS);
	*at++ = ' ';
	const size_t size = (size_t)(at - line);
	(void)snprintf(at, CHECKSUM_FILE_LOST_SIZE + 1 - size, "%016" PRIx64 "\n",
		       hash64_of(line, size));
	return line;
}

int checksum_file_print(const struct checksum_file *file, struct buf *out)
{
	char line[CHECKSUM_FILE_LINE_SIZE];
	int r = 0;

	for (size_t i = 0; r == 0 && i < file->lost.count; i++)
		r = buf_append_text(out, lost_line(&file->lost.items[i], line));
	for (size_t i = 0; r == 0 && i < file->count; i++) {
		checksum_file_line(&file->sums[i], line);
		r = buf_append(out, line, sizeof(line));
	}
	return r;
}

/* ---- Of a segment --------------------------------------------------------------------------- */

/* Finds the first lost range in REST, and advances REST beyond it. */
static bool take_lost(struct engine *e, struct segment_range *rest, struct segment_range *ret)
{
	if (rest->from >= rest->to || !engine_damage_find(e, ENGINE_DAMAGE_LOST, rest, ret))
		return false;
	rest->from = ret->to;
	return true;
}

uint64_t checksum_file_size_of(struct engine *e, const struct uuid *segment, uint64_t length)
{
	struct segment_range rest = {.segment = *segment, .to = length}, lost;
	uint64_t size = checksum_file_size(length);

	while (take_lost(e, &rest, &lost))
		size += CHECKSUM_FILE_LOST_SIZE;
	return size;
}

int checksum_file_of(struct engine *e, struct engine_segment *segment, uint64_t length,
		     struct checksum_file *ret)
{
	const size_t lines = (size_t)(checksum_file_size(length) / CHECKSUM_FILE_LINE_SIZE);
	struct segment_range rest = {.segment = *engine_segment_uuid(segment), .to = length}, lost;

	*ret = (struct checksum_file){.sums = calloc(lines + 1, sizeof(*ret->sums))};
	int r = ret->sums ? 0 : -ENOMEM;
	if (r == 0 && lines > 0)
		r = engine_sums(e, segment, 0, length, ret->sums, lines, &ret->count);
	if (ret->count > 0)
		ret->length = checksum_file_range(ret, ret->count - 1).to;
	if (r == 0 && ret->length < length)
		r = -EBADMSG;
	while (r == 0 && take_lost(e, &rest, &lost))
		r = segment_ranges_add(&ret->lost,
				       &(struct segment_range){.from = lost.from, .to = lost.to});
	return r;
}

/* ---- Verifying ------------------------------------------------------------------------------ */

struct segment_range checksum_file_range(const struct checksum_file *file, size_t line)
{
	const struct engine_sum *sum = &file->sums[line];
	return (struct segment_range){.from = sum->offset, .to = sum->offset + sum->length};
}

bool checksum_file_verify(const struct checksum_file *file, size_t line, void *data)
{
	const struct segment_range range = checksum_file_range(file, line);

	segment_ranges_zero(&file->lost, &range, data);
	const struct hash hash = hash_of(data, (size_t)file->sums[line].length);
	return hash_equal(&hash, &file->sums[line].hash);
}

int checksum_file_total(const struct checksum_file *file, struct hash *ret)
{
	struct hash_stream *stream;

	const int r = hash_stream_new(&stream);
	if (r < 0)
		return r;
	for (size_t i = 0; i < file->count; i++)
		hash_stream_update(stream, file->sums[i].hash.bytes, HASH_SIZE);
	*ret = hash_stream_sum(stream);
	hash_stream_free(stream);
	return 0;
}

int checksum_file_list_lost(const struct checksum_file *file, const struct uuid *segment,
			    uint64_t length, struct segment_ranges *set)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < file->lost.count && file->lost.items[i].from < length;
	     i++) {
		struct segment_range range = file->lost.items[i];
		range.segment = *segment;
		if (range.to > length)
			range.to = length;
		r = segment_ranges_add(set, &range);
	}
	return r;
}

/* ---- Reading -------------------------------------------------------------------------------- */

static bool is_blank(uint8_t c)
{
	return c == ' ' || c == '\t' || c == '\r';
}

/* Takes the next line, without its line end and surrounding blanks. */
static struct slice take_line(struct slice *in)
{
	const uint8_t *end = memchr(in->data, '\n', in->size);
	size_t size = end ? (size_t)(end - in->data) : in->size;
	struct slice line = {.data = in->data, .size = size};

	in->data += size + (end != nullptr);
	in->size -= size + (end != nullptr);
	for (; line.size > 0 && is_blank(line.data[0]); line.size--)
		line.data++;
	while (line.size > 0 && is_blank(line.data[line.size - 1]))
		line.size--;
	return line;
}

/* 1 to DIGITS_MAX decimal digits and the blanks after them. */
[[nodiscard]] static int take_number(struct slice *line, size_t digits_max, uint64_t *ret)
{
	uint64_t value = 0;
	size_t n = 0, blanks = 0;

	for (; n < line->size && line->data[n] >= '0' && line->data[n] <= '9'; n++) {
		if (n == digits_max)
			return -EBADMSG;
		value = value * 10 + (uint64_t)(line->data[n] - '0');
	}
	while (n + blanks < line->size && is_blank(line->data[n + blanks]))
		blanks++;
	if (n == 0 || blanks == 0)
		return -EBADMSG;
	line->data += n + blanks;
	line->size -= n + blanks;
	*ret = value;
	return 0;
}

[[nodiscard]] static int parse_line(struct slice line, struct engine_sum *ret)
{
	char text[HASH_TEXT_LENGTH + 1] = {};

	if (take_number(&line, OFFSET_DIGITS, &ret->offset) < 0 ||
	    take_number(&line, LENGTH_DIGITS, &ret->length) < 0 || line.size != HASH_TEXT_LENGTH)
		return -EBADMSG;
	for (size_t i = 0; i < HASH_TEXT_LENGTH; i++)
		text[i] = (char)tolower(line.data[i]);
	return hash_parse(text, &ret->hash) < 0 ? -EBADMSG : 0;
}

/* Whether LINE is an intact record of a lost range. */
static bool parse_lost(struct slice line, struct segment_range *ret)
{
	const size_t prefix = strlen(LOST_PREFIX);
	char expected[CHECKSUM_FILE_LOST_SIZE + 1];

	if (line.size != CHECKSUM_FILE_LOST_SIZE - 1)
		return false;
	struct slice rest = {.data = line.data + prefix, .size = line.size - prefix};
	return take_number(&rest, OFFSET_DIGITS, &ret->from) == 0 &&
	       take_number(&rest, OFFSET_DIGITS, &ret->to) == 0 && ret->from < ret->to &&
	       strncasecmp((const char *)line.data, lost_line(ret, expected), line.size) == 0;
}

/* Lines must be contiguous, and each but the last must cover a whole MiB. */
[[nodiscard]] static int add_line(struct checksum_file *file, const struct engine_sum *sum,
				  size_t line, struct reterr *err)
{
	if (sum->offset != file->length)
		return reterr_set(err, -EBADMSG,
				  "line %zu begins at byte %" PRIu64
				  ", but the previous line ends at %" PRIu64,
				  line, sum->offset, file->length);
	if (sum->length == 0 || sum->length > ENGINE_SUM_SIZE)
		return reterr_set(err, -EBADMSG,
				  "line %zu covers %" PRIu64 " bytes, not 1 to 1048576", line,
				  sum->length);
	if (sum->offset % ENGINE_SUM_SIZE != 0)
		return reterr_set(err, -EBADMSG,
				  "line %zu follows a line that covers less than 1 MiB", line);

	file->sums[file->count++] = *sum;
	file->length = sum->offset + sum->length;
	return 0;
}

/* FILE has capacity for LINES_MAX. */
[[nodiscard]] static int parse_lines(struct slice text, size_t lines_max,
				     struct checksum_file *file, struct reterr *err)
{
	int r = 0;

	for (size_t number = 1; r == 0 && text.size > 0; number++) {
		const struct slice line = take_line(&text);
		struct engine_sum sum;
		struct segment_range lost = {};
		if (line.size == 0)
			continue;
		if (parse_lost(line, &lost)) {
			r = segment_ranges_add(&file->lost, &lost);
			if (r < 0)
				return reterr_set(err, r, "line %zu: too many lost ranges", number);
			continue;
		}
		if (parse_line(line, &sum) < 0)
			return reterr_set(err, -EBADMSG,
					  "line %zu is not \"<offset> <length> <32 hex digits>\"",
					  number);
		if (file->count == lines_max)
			return reterr_set(err, -EFBIG, "more than %d lines",
					  CHECKSUM_FILE_LINES_MAX);
		r = add_line(file, &sum, number, err);
	}
	return r;
}

int checksum_file_parse(struct slice text, struct checksum_file *ret, struct reterr *err)
{
	/* The shortest line is "0 1 ", 32 digits and a newline, which bounds the allocation. */
	size_t lines_max = (text.size + 1) / (4 + HASH_TEXT_LENGTH + 1);
	if (lines_max > CHECKSUM_FILE_LINES_MAX)
		lines_max = CHECKSUM_FILE_LINES_MAX;

	int r = utf8_read(&text, "it", -EBADMSG, err);
	if (r < 0)
		return r;
	struct checksum_file file = {.sums = calloc(lines_max + 1, sizeof(*file.sums))};
	if (!file.sums)
		return reterr_set(err, -ENOMEM, "out of memory for %zu lines", lines_max);
	r = parse_lines(text, lines_max, &file, err);
	if (r < 0) {
		checksum_file_done(&file);
		return r;
	}
	*ret = file;
	return 0;
}

void checksum_file_done(struct checksum_file *file)
{
	free(file->sums);
	segment_ranges_done(&file->lost);
	*file = (struct checksum_file){};
}
