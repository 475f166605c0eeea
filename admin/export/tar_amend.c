/* A pax record is "LENGTH KEY=VALUE\n". LENGTH is decimal, and counts the whole record. */
#include "admin/export/tar_header.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/attr.h"
#include "base/clock.h"
#include "base/text/decimal.h"

constexpr int BLOCK_SIZE = 512;

/* An octal number in a ustar block, which a space or a NUL ends. */
struct field {
	size_t offset, size;
};

static const struct field mode_field = {100, 8}, size_field = {124, 12}, sum_field = {148, 8};

static uint64_t field_get(const uint8_t *block, struct field field)
{
	char text[16] = "";

	memcpy(text, block + field.offset, field.size);
	return strtoull(text, nullptr, 8);
}

static void field_put(uint8_t *block, struct field field, uint64_t value)
{
	block[field.offset + field.size - 1] = '\0';
	for (size_t i = field.size - 1; i-- > 0; value /= 8)
		block[field.offset + i] = (uint8_t)('0' + value % 8);
}

/* Appends the block IN with VALUE in FIELD, and with a new checksum. */
static int append_block(struct buf *out, struct slice in, struct field field, uint64_t value)
{
	uint8_t block[BLOCK_SIZE];
	uint64_t sum = 0;

	memcpy(block, in.data, sizeof(block));
	field_put(block, field, value);
	memset(block + sum_field.offset, ' ', sum_field.size);
	for (size_t i = 0; i < sizeof(block); i++)
		sum += block[i];
	field_put(block, (struct field){sum_field.offset, sum_field.size - 1}, sum);
	return buf_append(out, block, sizeof(block));
}

/* ---- Records --------------------------------------------------------------------------------- */

static int take_record(struct slice *in, struct slice *ret_key, struct slice *ret_value)
{
	char start[DECIMAL_SIZE + 1] = "";
	const char *end = start;
	struct slice record;
	uint64_t size;

	memcpy(start, in->data, in->size < sizeof(start) ? in->size : sizeof(start) - 1);
	if (decimal_take_digits(&end, &size) < 0 || *end != ' ' ||
	    slice_take(in, (size_t)size, &record) < 0 ||
	    slice_take(&record, (size_t)(end - start) + 1, &(struct slice){}) < 0)
		return -EBADMSG;
	const uint8_t *equals = memchr(record.data, '=', record.size);
	if (!equals || record.data[record.size - 1] != '\n')
		return -EBADMSG;
	*ret_key = (struct slice){record.data, (size_t)(equals - record.data)};
	*ret_value = (struct slice){equals + 1, record.size - ret_key->size - 2};
	return 0;
}

static int append_record(struct buf *out, struct slice key, struct slice value)
{
	const size_t rest = key.size + value.size + strlen(" =\n");
	char text[DECIMAL_SIZE];
	size_t size = rest;

	while (size != rest + strlen(decimal_format(size, text)))
		size++;
	int r = buf_printf(out, "%zu %.*s=", size, (int)key.size, (const char *)key.data);
	if (r == 0)
		r = buf_append(out, value.data, value.size);
	return r < 0 ? r : buf_append_text(out, "\n");
}

/* Decodes the escapes in KEY that GNU tar would keep. */
static int decode_key(struct slice key, struct buf *out)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < key.size; i++) {
		uint8_t byte = key.data[i];
		if (byte == '%' && key.size - i > 2) {
			const char hex[] = {(char)key.data[i + 1], (char)key.data[i + 2], '\0'};
			const uint8_t decoded = (uint8_t)strtoul(hex, nullptr, 16);
			if (decoded != '%' && decoded != '=') {
				byte = decoded;
				i += 2;
			}
		}
		r = buf_append(out, &byte, 1);
	}
	return r;
}

static int amend_record(struct slice key, struct slice value, const struct export_entry *entry,
			struct buf *out)
{
	static const char xattr[] = "SCHILY.xattr.";
	CLEANUP(buf_done) struct buf decoded = {.max = SIZE_MAX};
	char time[2 * DECIMAL_SIZE];
	const int64_t time_ns = slice_is_text(key, "atime")   ? entry->attr.atime_ns
				: slice_is_text(key, "mtime") ? entry->attr.mtime_ns
							      : 0;

	if (time_ns < 0) {
		(void)snprintf(time, sizeof(time), "-%" PRId64 ".%09" PRId64,
			       -(time_ns / SECOND_NS), -(time_ns % SECOND_NS));
		return append_record(out, key, slice_of_text(time));
	}
	if (slice_is_text(key, "GNU.sparse.name"))
		return append_record(out, key, slice_of_text(entry->path));
	if (key.size < strlen(xattr) || memcmp(key.data, xattr, strlen(xattr)) != 0)
		return append_record(out, key, value);
	const int r = decode_key(key, &decoded);
	return r < 0 ? r : append_record(out, buf_slice(&decoded), value);
}

/* IN is a pax header with its records. */
static int amend_records(struct slice in, const struct export_entry *entry, struct buf *out)
{
	CLEANUP(buf_done) struct buf amended = {.max = SIZE_MAX};
	struct slice block, records, key, value;
	int r = 0;

	if (slice_take(&in, BLOCK_SIZE, &block) < 0 ||
	    slice_take(&in, (size_t)field_get(block.data, size_field), &records) < 0 ||
	    in.size >= BLOCK_SIZE)
		return -EBADMSG;
	while (r == 0 && records.size > 0) {
		r = take_record(&records, &key, &value);
		if (r == 0)
			r = amend_record(key, value, entry, &amended);
	}
	if (r == 0)
		r = append_block(out, block, size_field, amended.size);
	if (r == 0)
		r = buf_append(out, amended.data, amended.size);
	return r < 0 ? r : buf_append_zeros(out, -amended.size % BLOCK_SIZE);
}

int tar_amend(struct slice in, const struct export_entry *entry, struct buf *out)
{
	struct slice pax;

	if (in.size < BLOCK_SIZE || slice_take(&in, in.size - BLOCK_SIZE, &pax) < 0)
		return -EBADMSG;
	const int r = pax.size > 0 ? amend_records(pax, entry, out) : 0;
	/* Without the ACL, the group gets only what both its entry and the mask allow. */
	return r < 0 ? r
		     : append_block(out, in, mode_field,
				    field_get(in.data, mode_field) & entry->attr.mode);
}
