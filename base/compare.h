/* Orders, prefixes and suffixes. */
#ifndef PROTOFS_BASE_COMPARE_H
#define PROTOFS_BASE_COMPARE_H

#include <stdlib.h>

#include "base/slice.h"
#include "base/uuid.h"

/* Unlike MIN and MAX, these evaluate each argument once. */
static inline uint64_t min_u64(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

static inline uint64_t max_u64(uint64_t a, uint64_t b)
{
	return a > b ? a : b;
}

/* A - B, or 0 if B is larger. */
static inline uint64_t size_minus(uint64_t a, uint64_t b)
{
	return a > b ? a - b : 0;
}

/* As qsort(3) and bsearch(3), but an empty array may be nullptr. COUNT is evaluated twice. */
#define SORT(items, count, compare)                                                                \
	((count) > 1 ? qsort((void *)(items), count, sizeof(*(items)), compare) : (void)0)
#define SEARCH(key, items, count, compare)                                                         \
	((count) > 0 ? bsearch(key, items, count, sizeof(*(items)), compare) : nullptr)

/* Comparators of items that begin with a value of that type. */
static inline int compare_u64(const void *a, const void *b)
{
	const uint64_t *x = a, *y = b;
	return (*x > *y) - (*x < *y);
}

static inline int compare_u32(const void *a, const void *b)
{
	const uint32_t *x = a, *y = b;
	return (*x > *y) - (*x < *y);
}

static inline int compare_uuids(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(struct uuid));
}

/* The rest of TEXT after PREFIX, or nullptr. */
static inline const char *text_after(const char *text, const char *prefix)
{
	return strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : nullptr;
}

/* If *TEXT starts with PREFIX, advances past it. */
static inline bool text_skip(const char **text, const char *prefix)
{
	const char *rest = text_after(*text, prefix);

	if (rest)
		*text = rest;
	return rest != nullptr;
}

static inline bool text_is_one_of(const char *text, const char *const *list, size_t count)
{
	for (size_t i = 0; i < count; i++)
		if (strcmp(text, list[i]) == 0)
			return true;
	return false;
}

static inline bool text_ends_with_nocase(const char *text, const char *end)
{
	const size_t length = strlen(text), end_length = strlen(end);
	return length >= end_length && strcasecmp(text + length - end_length, end) == 0;
}

static inline bool slice_starts_with(struct slice in, const char *prefix)
{
	return in.size >= strlen(prefix) && memcmp(in.data, prefix, strlen(prefix)) == 0;
}

#endif
