/*
 * wal/.point-<ns> describes a recovery point, so that a copy of wal/ records which prefixes of its
 * segments form a whole state. The name has the point's time. The text is a root (root_json.h) with
 * three parallel lists: "segments", "lengths" and "checksums". A follower adds "follower".
 * "lost" repeats the lost ranges of the .sum files, in case one of those is damaged.
 */
#ifndef PROTOFS_CODEC_POINT_FILE_H
#define PROTOFS_CODEC_POINT_FILE_H

#include "base/buf.h"
#include "base/hash.h"
#include "base/model/layout.h"
#include "base/segment_ranges.h"
#include "base/slice.h"
#include "base/text/json_writer.h"
#include "codec/point_details.h"
#include "codec/record_list.h"
#include "engine/engine.h"

#define POINT_FILE_PREFIX ".point-"
constexpr size_t POINT_FILE_SIZE_MAX = (size_t)3 << 30; /* for 2^25 segments */
constexpr int POINT_FILE_NAME_SIZE = sizeof(POINT_FILE_PREFIX) + 20;
constexpr int POINT_PROPERTIES_SIZE = 1024;

struct point_segment {
	struct uuid uuid;
	uint64_t length;
	bool has_checksum;
	struct hash checksum; /* XXH3-128 of the XXH3-128s of each MiB below LENGTH */
};

/* The symlinks that a copy of .protofs/data in the formats 5 to 8 must have. They are never printed. */
struct point_names {
	uint64_t count;      /* "names" */
	uint32_t *checksums; /* "name_checksums", ascending; nullptr if the point has none */
	char *list; /* "name_list": in that order, escaped, each followed by '/'; or nullptr */
};

struct point_file {
	uint64_t time_ns;        /* from the name; not part of the text */
	struct engine_root root; /* seq 0: none */
	bool of_follower;        /* it may hold the beginning of a later state, too */
	uint32_t format;         /* as root_parse_format(). 0 is printed as FORMAT_CURRENT */
	enum layout layout;      /* LAYOUT_STANDARD if not recorded */
	char properties[POINT_PROPERTIES_SIZE]; /* lines "NAME=VALUE"; only in .protofs/data */
	struct point_names names;
	/* Only in .protofs/data, from format 9 on. The text is printed, and a parser fills the others. */
	const char *records_text; /* borrowed */
	bool has_records;
	struct record_list records;
	struct point_details details; /* point_file_of() leaves them out */
	struct point_segment *segments;
	size_t count, capacity;
	struct segment_ranges lost; /* the checksums take them as zeros */
};

char *point_file_name(uint64_t time_ns, char name[static POINT_FILE_NAME_SIZE]);
bool point_file_parse_name(const char *name, uint64_t *ret_time_ns);

/* Whether a point file names the segment. nullptr: always. */
typedef bool point_filter_fn(void *arg, const struct engine_segment_info *info);

/* These fill a zeroed FILE, which needs point_file_done() even after a failure. */
[[nodiscard]] int point_file_add(struct point_file *file, const struct point_segment *segment);
[[nodiscard]] int point_file_of(struct engine *e, const struct engine_point *point,
				point_filter_fn *includes, void *arg, struct point_file *file);
[[nodiscard]] int point_file_parse(struct slice text,
				   struct point_file *file); /* -EINVAL; -ENOTSUP */
int point_file_refuse(struct reterr *err); /* explains that -ENOTSUP, and returns it */
void point_file_done(struct point_file *file);

/* Sorts the segments by UUID, as point_file_find() needs. That returns nullptr if there is none. */
void point_file_sort(struct point_file *file);
const struct point_segment *point_file_find(const struct point_file *file,
					    const struct uuid *segment);

/* Appends the text. Its size does not depend on which checksums are known. */
[[nodiscard]] int point_file_print(const struct point_file *file, struct buf *out);
/* Writes its members into an open map. */
void point_file_members(struct json_writer *w, const struct point_file *file);

/* The same text followed by a line with its XXH3-128, as in .protofs/data. -EINVAL a mismatch. */
[[nodiscard]] int point_file_print_checked(const struct point_file *file, struct buf *out);
[[nodiscard]] int point_file_parse_checked(struct slice text, struct point_file *file);

/* Whether FILE lists a remnant of ORIGIN, or of any segment if that is nullptr. */
bool point_file_has_remnant(const struct point_file *file, const struct uuid *origin);

#endif
