/* Judges the pages of a part without a valid table; remains.h has the rules. */
#include "engine/part/remains.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "engine/part/block_sums.h"
#include "engine/part/list.h"

struct survey {
	struct disk_file *table, *blocks; /* nullptr if they do not open */
	struct part_checksums *sums;      /* of the data as it is; borrowed */
	struct remains_page *pages;
	size_t page_count;
	uint8_t *buffer;
};

static void survey_done(struct survey *s)
{
	disk_close(s->table);
	disk_close(s->blocks);
	free(s->buffer);
	free(s->pages);
}

static uint64_t entry_offset(size_t index)
{
	return SEALED_HEADER_SIZE + (uint64_t)index * HASH_SIZE;
}

/* The checksum at INDEX of the table, where those of the MiBs follow those of the pages. */
static struct hash entry_at(const struct survey *s, size_t index)
{
	struct hash entry;

	if (!s->table || disk_read_full(s->table, entry.bytes, HASH_SIZE, entry_offset(index)) < 0)
		return (struct hash){};
	return entry;
}

static bool either_half_equal(const struct hash *a, const struct hash *b)
{
	constexpr int HALF = HASH_SIZE / 2;

	return memcmp(a->bytes, b->bytes, HALF) == 0 ||
	       memcmp(a->bytes + HALF, b->bytes + HALF, HALF) == 0;
}

/* Judges page INDEX, whose SIZE bytes are in the buffer. */
static void judge_page(struct survey *s, size_t index, size_t size, bool unreadable)
{
	struct remains_page *page = &s->pages[index];
	const bool whole = size == PART_PAGE_SIZE;
	const struct hash actual = whole ? s->sums->pages[index] : part_checksums_tail(s->sums);
	struct block_votes votes;

	page->checksum = entry_at(s, index);
	page->matches = either_half_equal(&page->checksum, &actual);
	if (unreadable || page->matches)
		page->verdict = unreadable ? PAGE_CORRUPT : PAGE_INTACT;
	else if (!whole || !block_votes_load(s->blocks, index, s->buffer, &votes))
		page->verdict = PAGE_UNKNOWN;
	else if (block_votes_for(&votes, &actual))
		page->verdict = PAGE_INTACT;
	else if (block_votes_for(&votes, &page->checksum) || block_votes_agreed(&votes))
		page->verdict = PAGE_CORRUPT;
}

static bool mib_matches(const struct survey *s, uint64_t offset)
{
	const uint64_t mib = (s->sums->start + offset) / ENGINE_SUM_SIZE - s->sums->mib_first;

	if (mib >= part_checksums_mib_count(s->sums, s->sums->length))
		return false;
	const struct hash entry = entry_at(s, s->page_count + (size_t)mib);
	return either_half_equal(&entry, &s->sums->mibs[mib]);
}

/* Whether the checksums around that of page INDEX show that it has survived. */
static bool entry_is_enclosed(const struct survey *s, size_t index)
{
	const uint64_t sector = entry_offset(index) / DISK_SECTOR_SIZE;
	bool before = false, after = false;

	for (size_t i = index; i-- > 0 && entry_offset(i) / DISK_SECTOR_SIZE == sector;)
		before |= s->pages[i].matches;
	for (size_t i = index + 1;
	     i < s->page_count && entry_offset(i) / DISK_SECTOR_SIZE == sector; i++)
		after |= s->pages[i].matches;
	return before && after;
}

/* Applies the rules that need other pages to the UNKNOWN page INDEX. */
static enum page_verdict judge_in_context(const struct survey *s, size_t index)
{
	const uint64_t first = (uint64_t)index * PART_PAGE_SIZE;
	const uint64_t end = index + 1 < s->page_count ? first + PART_PAGE_SIZE : s->sums->length;

	if (mib_matches(s, first) && mib_matches(s, end - 1))
		return PAGE_INTACT;
	return entry_is_enclosed(s, index) ? PAGE_CORRUPT : PAGE_UNKNOWN;
}

static int read_pages(struct survey *s, struct disk_file *data, uint64_t length)
{
	for (size_t i = 0; i < s->page_count; i++) {
		const uint64_t at = s->sums->length;
		const size_t size = length - at < PART_PAGE_SIZE ? (size_t)(length - at)
								 : PART_PAGE_SIZE;
		bool unreadable = false;
		size_t got;

		const int r = disk_read_around(data, s->buffer, size, at, &got, &unreadable);
		if (r < 0 || got < size)
			return r < 0 ? r : -ENODATA;
		part_checksums_feed(s->sums, s->buffer, size);
		judge_page(s, i, size, unreadable);
	}
	return 0;
}

int remains_survey(struct disk *disk, const struct uuid *segment, struct disk_file *data,
		   struct part_checksums *sums, struct remains_page **ret)
{
	const uint64_t length = sums->length_max;
	struct survey s = {.sums = sums,
			   .page_count = (size_t)((length + PART_PAGE_SIZE - 1) / PART_PAGE_SIZE)};

	(void)part_file_open(disk, PART_TABLE, segment, sums->start, DISK_READ, &s.table);
	(void)part_file_open(disk, PART_BLOCK_SUMS, segment, sums->start, DISK_READ, &s.blocks);
	s.pages = calloc(s.page_count + 1, sizeof(*s.pages));
	s.buffer = malloc(PART_PAGE_SIZE);
	int r = s.pages && s.buffer ? read_pages(&s, data, length) : -ENOMEM;
	for (size_t i = 0; r == 0 && i < s.page_count; i++)
		if (s.pages[i].verdict == PAGE_UNKNOWN)
			s.pages[i].verdict = judge_in_context(&s, i);
	if (r == 0) {
		*ret = s.pages;
		s.pages = nullptr;
	}
	survey_done(&s);
	return r;
}
