/* Prints, parses and searches the records of a copy. */
#include "codec/record_list.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/hex.h"
#include "base/text/decimal.h"
#include "base/text/utf8.h"
#include "codec/atom_pointers.h"

enum field { OFFSET, MODE, UID, GID, MTIME, FILE_TIME, FIELDS };

void record_list_done(struct record_list *list)
{
	free(list->items);
	free(list->by_path);
	buf_done(&list->paths);
	*list = (struct record_list){};
}

int record_list_add(struct record_list *list, struct listed_record record, const char *path)
{
	list->paths.max = SIZE_MAX;
	record.path = list->paths.size;
	const int r = buf_append(&list->paths, path, strlen(path) + 1);
	return r < 0 ? r : ARRAY_APPEND(list, items, record);
}

/* ---- Searching ------------------------------------------------------------------------------ */

/* Both begin with a pointer. */
static int by_atom(const void *first, const void *second)
{
	const struct engine_pointer *a = first, *b = second;
	const int order = compare_uuids(&a->segment, &b->segment);

	return order ? order : compare_u64(&a->offset, &b->offset);
}

void record_list_sort(struct record_list *list)
{
	SORT(list->items, list->count, by_atom);
}

const struct listed_record *record_list_of_atom(const struct record_list *list,
						const struct engine_pointer *atom,
						const struct listed_record *after)
{
	const size_t i = after ? (size_t)(after - list->items) + 1
			       : array_lower_bound(list->items, list->count, sizeof(*list->items),
						   atom, by_atom);

	return i < list->count && pointer_equal(&list->items[i].atom, atom) ? &list->items[i]
									    : nullptr;
}

static const char *path_at(const struct record_list *list, size_t index)
{
	return record_list_path(list, &list->items[index]);
}

static int by_path(const void *first, const void *second, void *list)
{
	return strcmp(path_at(list, *(const size_t *)first),
		      path_at(list, *(const size_t *)second));
}

const struct listed_record *record_list_find(const struct record_list *list, const char *path)
{
	for (size_t low = 0, high = list->count; low < high;) {
		const size_t middle = low + (high - low) / 2;
		const int order = strcmp(path_at(list, list->by_path[middle]), path);
		if (order == 0)
			return &list->items[list->by_path[middle]];
		if (order < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return nullptr;
}

/* ---- The text ------------------------------------------------------------------------------- */

static int print_record(const struct listed_record *record, const char *path, struct buf *out)
{
	const uint64_t fields[FIELDS] = {record->atom.offset, record->mode,     record->uid,
					 record->gid,         record->mtime_ns, record->file_s};
	char text[FIELDS * DECIMAL_SIZE], *end = text;

	for (size_t i = 0; i < FIELDS; i++) {
		end += strlen(decimal_format(fields[i], end));
		*end++ = ' ';
	}
	int r = buf_append(out, text, (size_t)(end - text));
	if (r == 0)
		r = utf8_append_escaped(out, path);
	return r < 0 ? r : buf_append_text(out, "\n");
}

int record_list_print(const struct record_list *list, struct buf *out)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	int r = 0;

	for (size_t i = 0; r == 0 && i < list->count; i++) {
		const struct listed_record *record = &list->items[i];
		if (i == 0 || !uuid_equal(&record->atom.segment, &record[-1].atom.segment))
			r = buf_printf(out, "%s\n", uuid_format(&record->atom.segment, uuid));
		if (r == 0)
			r = print_record(record, path_at(list, i), out);
	}
	return r < 0 ? r : buf_append(out, "", 1);
}

/* An export creates these paths, so they must stay below its directory. */
static bool is_below(const char *path)
{
	for (;; path++) {
		const size_t length = strcspn(path, "/");
		if (length > NAME_MAX || (length <= 2 && strspn(path, ".") == length))
			return false;
		path += length;
		if (*path == '\0')
			return true;
	}
}

/* Also takes the end of the line. */
static bool take_path(const char **text, char ret[static RECORD_LIST_PATH_SIZE])
{
	size_t size = 0;

	while (!text_skip(text, "\n")) {
		uint8_t byte = (uint8_t) * *text;
		const bool is_escaped = text_skip(text, "\\x");
		if (is_escaped && (strnlen(*text, 2) < 2 || hex_parse(*text, 2, &byte, 1) < 0))
			return false;
		if (byte == 0 || size == RECORD_LIST_PATH_SIZE - 1)
			return false;
		ret[size++] = (char)byte;
		*text += is_escaped ? 2 : 1;
	}
	ret[size] = '\0';
	return is_below(ret);
}

static int take_record(const char **text, const struct uuid *segment, struct record_list *list)
{
	char path[RECORD_LIST_PATH_SIZE];
	uint64_t fields[FIELDS];

	for (size_t i = 0; i < FIELDS; i++)
		if (decimal_take(text, &fields[i]) < 0 || !text_skip(text, " "))
			return -EINVAL;
	if (fields[MODE] > ACCESSPERMS || fields[UID] > UINT32_MAX || fields[GID] > UINT32_MAX ||
	    !take_path(text, path))
		return -EINVAL;
	const struct listed_record record = {.atom = {*segment, fields[OFFSET]},
					     .mode = (uint32_t)fields[MODE],
					     .uid = (uint32_t)fields[UID],
					     .gid = (uint32_t)fields[GID],
					     .mtime_ns = fields[MTIME],
					     .file_s = fields[FILE_TIME]};
	return record_list_add(list, record, path);
}

int record_list_parse(const char *text, struct record_list *ret)
{
	struct uuid segment = {};
	int r = 0;

	while (r == 0 && *text) {
		struct uuid next;
		if (uuid_take(&text, &next) < 0) {
			r = take_record(&text, &segment, ret);
			continue;
		}
		segment = next;
		r = text_skip(&text, "\n") ? 0 : -EINVAL;
	}
	if (r < 0 || ret->count == 0)
		return r;
	record_list_sort(ret);
	ret->by_path = calloc(ret->count, sizeof(*ret->by_path));
	if (!ret->by_path)
		return -ENOMEM;
	for (size_t i = 0; i < ret->count; i++)
		ret->by_path[i] = i;
	qsort_r(ret->by_path, ret->count, sizeof(*ret->by_path), by_path, ret);
	return 0;
}
