/* Computes and compares the checksums of names. */
#include "admin/restore/name_check.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/compare.h"

constexpr char SLASH[] = "\\x2f"; /* of a path in the list, whose separator is the slash */

static uint32_t hash32_of(struct slice text)
{
	return (uint32_t)hash64_of(text.data, text.size);
}

uint32_t name_checksum(const char *path, struct slice target)
{
	return hash32_of(slice_of_text(path)) ^ hash32_of(target);
}

int name_check_init(struct name_check *ret, const struct point_names *wanted)
{
	*ret = (struct name_check){.wanted = *wanted, .missing = wanted->count};
	if (!wanted->checksums)
		return 0;
	ret->first.rest = ret->wanted.list;
	ret->found = calloc(wanted->count, sizeof(*ret->found));
	return ret->found ? 0 : -ENOMEM;
}

void name_check_done(struct name_check *check)
{
	free(check->found);
	*check = (struct name_check){};
}

bool name_check_add(struct name_check *check, uint32_t checksum)
{
	const uint32_t *all = check->wanted.checksums;

	if (!all) {
		check->missing -= check->missing > 0;
		return check->wanted.count > 0;
	}
	const uint32_t *match = SEARCH(&checksum, all, check->wanted.count, compare_u32);
	if (!match)
		return false;
	/* Names that share a checksum each need their own match. */
	size_t i = (size_t)(match - all);
	while (i > 0 && all[i - 1] == checksum)
		i--;
	while (check->found[i] && i + 1 < check->wanted.count && all[i + 1] == checksum)
		i++;
	check->missing -= !check->found[i];
	check->found[i] = true;
	return true;
}

/* Advances CURSOR to the next missing name, and returns the end of that, or nullptr. */
static const char *find_missing(const struct name_check *check, struct name_cursor *cursor)
{
	for (; cursor->rest && cursor->index < check->wanted.count; cursor->index++) {
		const char *end = strchr(cursor->rest, '/');
		if (end && !check->found[cursor->index])
			return end;
		cursor->rest = end ? end + 1 : nullptr;
	}
	return nullptr;
}

bool name_check_next_missing(const struct name_check *check, struct name_cursor *cursor,
			     char ret[static NAME_CHECK_TEXT_SIZE])
{
	const char *end = find_missing(check, cursor);
	size_t size = 0;

	if (!end)
		return false;
	for (const char *at = cursor->rest; at < end && size < NAME_CHECK_TEXT_SIZE - 1; size++) {
		const char *after = text_after(at, SLASH);
		ret[size] = *(after ? "/" : at);
		at = after ? after : at + 1;
	}
	ret[size] = '\0';
	*cursor = (struct name_cursor){cursor->index + 1, end + 1};
	return true;
}

int name_check_explain(struct name_check *check, struct reterr *why)
{
	char example[NAME_MAX + 16] = "", name[NAME_CHECK_TEXT_SIZE];

	if (check->missing == 0)
		return 0;
	struct name_cursor cursor = check->first;
	if (name_check_next_missing(check, &cursor, name))
		(void)snprintf(example, sizeof(example), ", such as '%.*s'", NAME_MAX, name);
	return reterr_set(why, -ENODATA,
			  ".protofs/data/atoms/in lacks %" PRIu64 " of its %" PRIu64
			  " names%s: the tool must copy all symlinks, as symlinks and unchanged",
			  check->missing, check->wanted.count, example);
}
