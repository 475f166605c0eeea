/*
 * `.sum` files: what wal/<uuid>.sum holds, and what a restore checks a copied segment against.
 *
 * A text of one line for each MiB of the segment, in order and without gaps, the last one for what
 * remains:
 *
 *     <offset> <length> <hex>\n      11 digits, 7 digits, 32 hex digits of XXH3-128
 *
 * A line for each lost range (engine/damage.h) comes first, so that truncation cannot drop only
 * those. Versions that do not know lost ranges refuse it:
 *
 *     lost <from> <to> <hex>\n       11 digits each, 16 hex digits of the XXH3-64 of what precedes
 *
 * The checksums take lost bytes as zeros, whatever a copy has in their place.
 *
 * The lines that we write have fixed sizes. When reading, the zeros in front of a checksum's
 * numbers may be missing, and what editors and other systems do to a text changes nothing: a
 * byte-order mark, CRLF, other blanks, empty lines, capitals, no newline at the end.
 */
#ifndef PROTOFS_CODEC_CHECKSUM_FILE_H
#define PROTOFS_CODEC_CHECKSUM_FILE_H

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/hash.h"
#include "base/reterr.h"
#include "base/segment_ranges.h"
#include "base/slice.h"
#include "engine/engine.h"

constexpr int CHECKSUM_FILE_LINE_SIZE = 11 + 1 + 7 + 1 + HASH_TEXT_LENGTH + 1;
constexpr int CHECKSUM_FILE_LOST_SIZE = 5 + 11 + 1 + 11 + 1 + 16 + 1;
/* 64 GiB and a frame header, a line per MiB. */
constexpr int CHECKSUM_FILE_LINES_MAX = 65537;
constexpr int CHECKSUM_FILE_SIZE_MAX =
	(CHECKSUM_FILE_LINES_MAX + SEGMENT_RANGES_MAX) * (CHECKSUM_FILE_LINE_SIZE + 1) +
	16; /* with CRLF */

/* The size of the file of a segment of LENGTH bytes, without lost ranges. */
uint64_t checksum_file_size(uint64_t length);

/* Writes the line of SUM to exactly CHECKSUM_FILE_LINE_SIZE bytes at LINE, no NUL. */
void checksum_file_line(const struct engine_sum *sum, char *line);

struct checksum_file {
	struct engine_sum *sums;
	size_t count;
	uint64_t length;            /* of the bytes that the checksums cover, from 0 */
	struct segment_ranges lost; /* under the nil UUID; they may lie beyond LENGTH */
};

/*
 * Computes the file of the first LENGTH bytes of SEGMENT. After an error of engine_sums(), RET has
 * the lines before it, and must be released too.
 */
[[nodiscard]] int checksum_file_of(struct engine *e, struct engine_segment *segment,
				   uint64_t length, struct checksum_file *ret);
/* The size of that file's text. Does no I/O. */
uint64_t checksum_file_size_of(struct engine *e, const struct uuid *segment, uint64_t length);
[[nodiscard]] int checksum_file_print(const struct checksum_file *file, struct buf *out);

/* The bytes that LINE covers, under the nil UUID. */
struct segment_range checksum_file_range(const struct checksum_file *file, size_t line);
/* DATA holds those bytes. Zeroes the lost ones, and compares the checksum. */
bool checksum_file_verify(const struct checksum_file *file, size_t line, void *data);
/* The hash over all checksums, as in a point file. -ENOMEM. */
[[nodiscard]] int checksum_file_total(const struct checksum_file *file, struct hash *ret);
/* Adds the lost bytes below LENGTH to SET, as ranges of SEGMENT. */
[[nodiscard]] int checksum_file_list_lost(const struct checksum_file *file,
					  const struct uuid *segment, uint64_t length,
					  struct segment_ranges *set);

/*
 * Parses a whole file. 0, and RET is released by checksum_file_done.
 * -EBADMSG a line is not of the form, out of order, or cut short: ERR names it
 * -EFBIG   more than CHECKSUM_FILE_LINES_MAX lines; -ENOMEM
 */
[[nodiscard]] int checksum_file_parse(struct slice text, struct checksum_file *ret,
				      struct reterr *err);

/* Accepts an empty one. */
void checksum_file_done(struct checksum_file *file);

#endif
