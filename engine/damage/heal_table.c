/*
 * Rebuilds the damaged table or index of a local part while the store is in use. Every page must be
 * verified by the checksums that remain (remains.h), or equal a copy. The data is never changed, so
 * a part with a corrupt page as well is left to fsck.
 *
 * The new table replaces the old one by a rename, so a crash leaves the part healed or as it was.
 * Only that step owns SEALING: the others may wait for a copy.
 */
#include <errno.h>
#include <stdlib.h>

#include "engine/core.h"
#include "engine/part/list.h"
#include "engine/part/remains.h"

struct healing {
	struct engine_segment *segment;
	struct part *part;
	struct part_checksums *sums;
	struct seal_request request;
	uint8_t carry[ENGINE_FRAME_HEADER_SIZE];
	struct sealed_header header;
};

static bool copy_matches(const struct healing *h, struct remote_reader *copy, uint64_t page,
			 uint8_t *buffer)
{
	const uint64_t at = page * PART_PAGE_SIZE, left = h->sums->length - at;
	const size_t size = left < PART_PAGE_SIZE ? (size_t)left : PART_PAGE_SIZE;
	const struct hash local = size < PART_PAGE_SIZE ? part_checksums_tail(h->sums)
							: h->sums->pages[page];

	if (!copy || remote_read(copy, h->segment, buffer, size, h->part->start + at, nullptr) < 0)
		return false;
	const struct hash theirs = hash_of(buffer, size);
	return hash_equal(&local, &theirs);
}

static int verify_pages(const struct healing *h, const struct remains_page *pages)
{
	const struct engine_options *options = &segment_engine(h->segment)->options;
	uint8_t *buffer = malloc(PART_PAGE_SIZE);
	int r = buffer ? 0 : -ENOMEM;

	for (uint64_t i = 0; r == 0 && i * PART_PAGE_SIZE < h->sums->length; i++)
		if (pages[i].verdict != PAGE_INTACT &&
		    !copy_matches(h, options->others, i, buffer) &&
		    !copy_matches(h, options->reader, i, buffer))
			r = -EBADMSG;
	free(buffer);
	return r;
}

/* Computes the part's checksums, from the very bytes that it verifies. */
static int verify_data(struct healing *h)
{
	struct disk *disk = segment_engine(h->segment)->disk;
	const uint64_t start = h->part->start, length = h->part->end - start;
	struct remains_page *pages = nullptr;
	struct disk_file *file = nullptr;
	uint8_t *head = nullptr;
	uint64_t size = 0;

	int r = part_file_open(disk, PART_DATA, &h->segment->uuid, start,
			       DISK_READ | DISK_READ_ONCE, &file);
	if (r == 0)
		r = disk_size(file, &size);
	if (r == 0)
		r = size == length ? segment_read_head(h->segment, start, &head, nullptr)
				   : -EBADMSG;
	if (r == 0)
		r = part_checksums_new(start, length, head, &h->sums);
	if (r == 0)
		r = remains_survey(disk, &h->segment->uuid, file, h->sums, &pages);
	if (r == 0)
		r = verify_pages(h, pages);
	free(pages);
	free(head);
	disk_close(file);
	return r;
}

static int write_table(void *arg)
{
	struct healing *h = arg;

	return seal_part(&h->request, &h->header, nullptr);
}

static int rebuild(struct healing *h, struct part *before)
{
	struct engine *e = segment_engine(h->segment);

	h->request = (struct seal_request){.disk = e->disk,
					   .geometry = e->geometry,
					   .segment = h->segment->uuid,
					   .start = h->part->start,
					   .length_min = h->part->end - h->part->start,
					   .downloaded = true,
					   .replaces = true};
	segment_lock(h->segment);
	h->request.epoch = h->segment->epoch;
	segment_unlock(h->segment);
	int r = segment_frames_before(h->segment, before, &h->request, h->carry, nullptr);
	if (r == 0)
		r = verify_data(h);
	h->request.written = h->sums;
	if (r == 0)
		r = segment_with_sealing(h->segment, write_table, h);
	part_checksums_free(h->sums);
	return r;
}

/* Looks at the disk, since files that are open already were verified long ago. */
static bool needs_table(struct engine_segment *segment, const struct part *part, struct reterr *why)
{
	struct sealed *sealed;

	/* A new index would lack the frames after a lost header. */
	if (part->open_part || part->location != ENGINE_LOCAL ||
	    damage_find(segment, ENGINE_DAMAGE_LOST, part->start, part->end, nullptr))
		return false;
	const int r = sealed_open(segment_engine(segment)->disk, &segment->uuid, part->start, false,
				  why, &sealed);
	if (r == 0)
		sealed_close(sealed);
	return r == -EBADMSG || r == -EIO || r == -ENOENT;
}

static void report_healed(struct engine_segment *segment, const struct reterr *why)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr event;

	(void)reterr_set(
		&event, -EBADMSG,
		"segment %s: a table or index was rebuilt from verified data. Check the disk (%s)",
		uuid_format(&segment->uuid, text), why->code ? why->text : "it was missing");
	engine_report(segment_engine(segment), &event);
}

uint64_t damage_heal_table(struct engine_segment *segment, uint64_t start)
{
	struct engine *e = segment_engine(segment);
	struct healing h = {.segment = segment};
	struct reterr why = {};
	bool healed = false;

	if (segment_parts_are_copies(segment) || !e->opened.writable)
		return 0;
	segment_lock(segment);
	h.part = segment_part_at(segment, start);
	struct part *before = start > 0 ? segment_part_at(segment, start - 1) : nullptr;
	segment_unlock(segment);
	if (h.part && h.part->start == start && (start == 0 || (before && !before->open_part)) &&
	    needs_table(segment, h.part, &why)) {
		atomic_store(&segment->table_failed, true);
		healed = rebuild(&h, before) == 0;
	}
	if (healed) {
		part_files_replaced(e, h.part);
		damage_set_intact(segment, start, h.part->end);
		report_healed(segment, &why);
	}
	part_unref(before);
	part_unref(h.part);
	return healed ? SEALED_HEADER_SIZE + h.header.page_count * (uint64_t)HASH_SIZE : 0;
}

bool engine_table_has_failed(const struct engine_segment *segment)
{
	return atomic_load(&segment->table_failed);
}
