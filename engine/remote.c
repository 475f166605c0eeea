/*
 * Bytes that are not on this disk. Whoever brings them has verified them as they were when they
 * left; where a table of sums is here, read.c verifies them once more by it.
 */
#include <errno.h>
#include <inttypes.h>

#include "engine/core.h"

/* Not -ENOENT: the bytes exist, and whoever is told otherwise may go on without them. */
static int refused(const char *segment, uint64_t offset, struct reterr *err)
{
	return reterr_set(err, -EIO,
			  "segment %s: the bytes at %" PRIu64
			  " are only in the store's cloud, and it has no word of where that is: "
			  "put its cloud.conf back, or mount it with --cloud URL",
			  segment, offset);
}

int remote_read(struct remote_reader *reader, const struct uuid *segment, void *data, size_t size,
		uint64_t offset, struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];
	uint8_t *to = data;

	(void)uuid_format(segment, text);
	if (!reader)
		return refused(text, offset, err);
	for (size_t done = 0; done < size;) {
		struct reterr why = {0};
		size_t got = 0;
		int r = reader->ops->read(reader, segment, to + done, size - done, offset + done,
					  &got, &why);
		if (r == 0 && got > size - done)
			r = -EBADMSG;
		if (r == 0 && got == 0)
			r = -ENOENT;
		/* What must exist and does not is damage; -ENOENT would say: no such segment. */
		if (r < 0)
			return reterr_set(err, r == -ENOENT ? -EBADMSG : r,
					  "segment %s: the bytes at %" PRIu64
					  ", which are not on this disk: %.300s",
					  text, offset + done,
					  why.code ? why.text : "nothing came");
		done += got;
	}
	return 0;
}

bool segment_is_remote_at(struct engine_segment *segment, uint64_t offset)
{
	(void)!segment_load_parts(segment, NULL); /* damage is for the one who reads */
	segment_lock(segment);
	struct part *part = offset < segment->length ? segment_part_at(segment, offset) : NULL;
	segment_unlock(segment);
	bool remote = part && atomic_load(&part->remote);
	part_unref(part);
	return remote;
}

bool engine_is_here(struct engine_segment *segment, uint64_t from, uint64_t to)
{
	bool here = segment_load_parts(segment, NULL) == 0;
	segment_lock(segment);
	for (size_t i = 0; i < segment->part_count && here; i++) {
		const struct part *part = segment->parts[i];
		bool last = i + 1 == segment->part_count;
		uint64_t end = last ? segment->length : segment->parts[i + 1]->start;
		here = part->start >= to || end <= from || !atomic_load(&part->remote);
	}
	here = here && to <= segment->length;
	segment_unlock(segment);
	return here;
}
