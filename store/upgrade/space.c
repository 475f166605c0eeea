/*
 * Imports the auxiliary files of version 0.1.0, which logged them in META segments (and in restored
 * copies of those). If the tree has no auxiliary files, that log is replayed into the tree.
 * The file data stays in the old segments until garbage collection relocates it.
 *
 * The files enter the tree in memory, and are logged with its next transaction. The directory's inode
 * comes last, so that the next open resumes an interrupted import.
 *
 * Sequence numbers ascend within a segment and segments do not overlap, so it suffices to sort the
 * segments. An unreadable record may concern any file, so it blocks all until the loss is accepted.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/compare.h"
#include "engine/locate.h"
#include "fs/fs.h"
#include "store/upgrade/small_table.h"
#include "store/upgrade/upgrade.h"
#include "tree/tree.h"

constexpr int FRAME_BATCH = 128;

struct source {
	struct engine_segment *segment;
	uint64_t first_seq;
};

struct import {
	const struct fs_upgrade *upgrade;
	struct source *sources;
	size_t count, capacity;
	struct small_table table;
	uint8_t *payload; /* SMALL_FILE_PAYLOAD_MAX bytes */
	int result;       /* 0, -EBADMSG or -EREMOTE */
};

/* Reports an unreadable record. The replay continues after it. */
static void report_unreadable(struct import *import, struct engine_segment *segment,
			      uint64_t offset, int code, const char *why)
{
	const struct fs_upgrade *upgrade = import->upgrade;
	char uuid[UUID_TEXT_LENGTH + 1];
	struct reterr event;

	reterr_set(&event, code, "the record of an auxiliary file at %s/%llu cannot be read: %s",
		   uuid_format(engine_segment_uuid(segment), uuid), (unsigned long long)offset,
		   why);
	upgrade->report(upgrade->arg, &event);
	/* A failed fetch from the remote is not corruption. */
	if (upgrade->has_bucket && code != -EBADMSG && !engine_is_here(segment, offset, offset + 1))
		import->result = -EREMOTE;
	else if (import->result == 0)
		import->result = -EBADMSG;
}

/*
 * Decodes the frame at OFFSET. Returns 1 for a record, with the offset of its content in
 * RET_CONTENT; 0 for another format; -ENOENT if no frame begins there; or a read error.
 */
[[nodiscard]] static int read_change(struct import *import, struct engine_segment *segment,
				     uint64_t offset, struct small_file_change *ret,
				     uint64_t *ret_content, struct reterr *err)
{
	struct engine *e = import->upgrade->engine;
	struct engine_frame frame;
	size_t count = 0;

	int r = engine_frame_at(e, segment, offset, &frame);
	if (r < 0)
		return reterr_set(err, r, "%s",
				  r == -ENOENT ? "no frame begins there" : strerror(-r));
	if (frame.format != ENGINE_FORMAT_SMALL_FILE)
		return 0;
	if (frame.size > SMALL_FILE_PAYLOAD_MAX)
		return reterr_set(err, -EBADMSG, "it has %llu bytes",
				  (unsigned long long)frame.size);
	uint64_t begin = offset + ENGINE_FRAME_HEADER_SIZE;
	r = engine_read(e, segment, import->payload, (size_t)frame.size, begin, 0, &count, err);
	if (r == 0 && count != frame.size)
		r = reterr_set(err, -EBADMSG, "its frame is truncated");
	if (r == 0)
		r = small_file_decode((struct slice){.data = import->payload, .size = count}, ret,
				      err);
	if (r < 0)
		return r;
	*ret_content = begin + count - ret->content.size;
	return 1;
}

/* Replays SEGMENT or, if FIRST is not nullptr, only finds the seq of its first readable record. */
[[nodiscard]] static int read_segment(struct import *import, struct engine_segment *segment,
				      uint64_t *first)
{
	struct engine_frame frames[FRAME_BATCH];
	struct small_file_change change;
	uint64_t from = 0, content = 0;
	size_t count = 0;
	int r;

	do {
		r = engine_frames(import->upgrade->engine, segment, from, frames, FRAME_BATCH,
				  &count);
		for (size_t i = 0; r == 0 && i < count; i++) {
			struct reterr why = {};
			from = frames[i].offset + 1;
			int found = read_change(import, segment, frames[i].offset, &change,
						&content, &why);
			if (found == 1 && first) {
				*first = change.seq;
				return 0;
			}
			if (found == 1)
				r = small_table_apply(&import->table, &change, segment, content);
			else if (found < 0 && !first)
				report_unreadable(import, segment, frames[i].offset, found,
						  why.text);
			if (found == -ETIMEDOUT) /* the remaining frames would time out too */
				return 0;
		}
	} while (r == 0 && count > 0);
	if (r < 0 && r != -ENOMEM && !first)
		report_unreadable(import, segment, from, r, strerror(-r));
	return r == -ENOMEM ? r : 0;
}

/* ---- Segments -------------------------------------------------------------------------------- */

/* Adds SEGMENT to the sources if it may hold records of auxiliary files. */
[[nodiscard]] static int consider(struct import *import, struct engine_segment *segment)
{
	struct engine_segment_info info;
	struct small_file_change change;
	uint64_t content;

	engine_segment_info(import->upgrade->engine, segment, &info);
	if (!info.small_files || (info.frames_end == 0 && info.state != ENGINE_SEGMENT_DAMAGED))
		return 0;
	int r = read_change(import, segment, 0, &change, &content, nullptr);
	/* Only a clone's inherited segment can lack a frame at offset 0. */
	if (info.class == ENGINE_CLASS_RESTORED &&
	    (r == 0 || (r == -ENOENT && !engine_is_own(segment)))) {
		/* Spares later mounts this read. It fails harmlessly on a read-only store. */
		(void)engine_segment_fileless(import->upgrade->engine, segment, nullptr);
		return 0;
	}
	struct source source = {.segment = segment, .first_seq = UINT64_MAX};
	if (r == 1)
		source.first_seq = change.seq;
	else if (r != -ETIMEDOUT && r != -ENOMEM)
		r = read_segment(import, segment, &source.first_seq);
	if (r == -ENOMEM || ARRAY_APPEND(import, sources, source) < 0)
		return -ENOMEM;
	return 0;
}

static int source_compare(const void *a, const void *b)
{
	const struct source *left = a, *right = b;
	return left->first_seq < right->first_seq ? -1 : left->first_seq > right->first_seq;
}

[[nodiscard]] static int read_all(struct import *import)
{
	struct engine *e = import->upgrade->engine;
	struct engine_segment *segment = nullptr;
	struct engine_segment_info info;
	struct engine_stats stats;
	int r = 0;

	while (r == 0 && (segment = engine_segment_next(e, segment ? engine_segment_number(segment)
								   : 0)) != nullptr)
		r = consider(import, segment);
	SORT(import->sources, import->count, source_compare);
	for (size_t i = 0; r == 0 && i < import->count; i++) {
		segment = import->sources[i].segment;
		engine_segment_info(e, segment, &info);
		import->table.restored = info.class == ENGINE_CLASS_RESTORED;
		r = read_segment(import, segment, nullptr);
		if (info.state == ENGINE_SEGMENT_DAMAGED)
			report_unreadable(import, segment, info.frames_end, -EIO,
					  "the segment is damaged");
	}
	/* The newest changes may be in a segment that the catalogue has lost. The engine has reported that. */
	engine_stats(e, &stats);
	if (stats.catalogue_damaged && import->result == 0)
		import->result = -EBADMSG;
	return r;
}

/* ---- The import ------------------------------------------------------------------------------ */

/* Creates the files of the table in the tree. */
[[nodiscard]] static int adopt(const struct import *import)
{
	const struct small_list *list = &import->table.files;
	struct tree_adopted *files = calloc(list->count + 1, sizeof(*files));

	if (!files)
		return -ENOMEM;
	for (size_t i = 0; i < list->count; i++) {
		const struct small_entry *entry = &list->entries[i];
		files[i] = (struct tree_adopted){
			.name = entry->name,
			.mode = entry->mode,
			.uid = import->upgrade->uid,
			.gid = import->upgrade->gid,
			.mtime_ns = entry->mtime_ns,
			.segment = entry->segment,
			.offset = entry->offset,
			.size = entry->size,
		};
	}
	int r = tree_adopt(import->upgrade->tree, files, list->count);
	free(files);
	return r;
}

int upgrade_space(const struct fs_upgrade *upgrade)
{
	struct import import = {.upgrade = upgrade, .payload = malloc(SMALL_FILE_PAYLOAD_MAX)};

	int r = import.payload ? read_all(&import) : -ENOMEM;
	if (r == 0 && !(upgrade->accepts_loss && import.result == -EBADMSG))
		r = import.result;
	if (r == 0 && import.count > 0)
		r = adopt(&import);
	small_table_done(&import.table);
	free(import.sources);
	free(import.payload);
	return r;
}
