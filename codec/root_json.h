/*
 * A root as JSON. Four documents share one parser, and each extends the one before:
 *
 *	space/space_root	{"transaction_id": "<segment UUID>", "offset": N}, as ProtoBase writes it
 *	roots/<seq>		adds "seq", "time" (RFC 3339, UTC) and "node"
 *	a backup's root		adds "payload" (hex), "segments" (a list of UUIDs) and "point_time"
 *	a point file		adds "lengths" and "checksums" (point_file.h)
 *
 * Unknown members and a byte-order mark are ignored. Every parser returns -EINVAL for malformed
 * text, and can return -ENOMEM.
 */
#ifndef PROTOFS_CODEC_ROOT_JSON_H
#define PROTOFS_CODEC_ROOT_JSON_H

#include "base/buf.h"
#include "base/model/layout.h"
#include "base/reterr.h"
#include "base/segment_ranges.h"
#include "base/slice.h"
#include "base/text/json_writer.h"
#include "engine/engine.h"

constexpr int ROOT_JSON_SIZE_MAX = ENGINE_ROOT_PAYLOAD_MAX; /* of space_root */
constexpr int ROOT_TEXT_MAX = 256;                          /* of roots/<seq>, as written */
constexpr int ROOT_PARSE_SIZE_MAX = 16 << 10;               /* of roots/<seq>, as read */
constexpr uint64_t ROOT_JSON_OFFSET_MAX =
	((uint64_t)1 << 36) - 1; /* a segment holds at most 64 GiB */

/* Parses space_root. ERR says what is wrong with it. */
[[nodiscard]] int root_json_parse(struct slice text, struct engine_pointer *ret,
				  struct reterr *err);
/* Parses any of the documents, without the payload. -ENOENT a backup of a store without a root. */
[[nodiscard]] int root_parse(struct slice text, struct engine_root *ret);
/* Fills in ROOT's payload. -ENOENT there is none. */
[[nodiscard]] int root_parse_payload(struct slice text, struct engine_root *root);
/* Appends a struct uuid to RET for each listed segment. -ENOENT there is no list. */
[[nodiscard]] int root_parse_segments(struct slice text, struct buf *ret);
/* A backup's "point_time". -ENOENT it was not recorded. */
[[nodiscard]] int root_parse_point_time(struct slice text, uint64_t *ret_ns);
/* Calls FN for each row of a point file's parallel lists, until FN returns an error. */
typedef int root_row_fn(void *arg, const char *uuid, const char *length, const char *checksum);
[[nodiscard]] int root_parse_rows(struct slice text, root_row_fn *fn, void *arg);
/* Likewise for each value or list element of a point's details. Their checksum comes last. */
typedef int root_value_fn(void *arg, const char *name, const char *text);
[[nodiscard]] int root_parse_details(struct slice text, root_value_fn *fn, void *arg);
/* Adds the ranges of the optional list "lost" to RET. Each is "<uuid>/<from>-<to>". */
[[nodiscard]] int root_parse_lost(struct slice text, struct segment_ranges *ret);
struct lineage;
/* A backup's "store", optional "lineage", "bookmark" and "encrypted". -ENOENT they were not recorded. */
[[nodiscard]] int root_parse_origin(struct slice text, struct uuid *ret_store,
				    struct lineage *ret_lineage, uint64_t *ret_bookmark,
				    bool *ret_encrypted);

/* Append space_root, and roots/<seq> with its newline. -ENOMEM, -EFBIG. */
[[nodiscard]] int root_json_print(const struct engine_pointer *pointer, struct buf *out);
[[nodiscard]] int root_text_print(const struct engine_root *root, struct buf *out);
/* Writes the members of roots/<seq> into an open map. */
void root_json_members(struct json_writer *w, const struct engine_root *root);
/* Also writes "payload". Writes nothing if ROOT's seq is 0. */
void root_json_members_with_payload(struct json_writer *w, const struct engine_root *root);

/* Whether the text of a point file, or of a backup's root, has the member "follower". */
bool root_is_of_follower(struct slice text);
/* The format number is the last element of "segments", because every release refuses an unknown one there. */
void root_json_format(struct json_writer *w, uint32_t format);
/* RET is 0 if the filesystem did not store the names of its records. -ENOTSUP, with RET set: a newer format. */
[[nodiscard]] int root_parse_format(struct slice text, uint32_t *ret);
/* The member "layout", or LAYOUT_STANDARD. */
[[nodiscard]] int root_parse_layout(struct slice text, enum layout *ret);
/* The member "properties", or "". -EINVAL if it needs more than SIZE bytes. */
[[nodiscard]] int root_parse_properties(struct slice text, char *ret, size_t size);
/*
 * The member "names", or 0. Appends the text of "name_checksums", if there is any. RET_LIST is
 * "name_list" and RET_RECORDS is "records", or nullptr; the caller frees them, even after an error.
 */
[[nodiscard]] int root_parse_names(struct slice text, uint64_t *ret_count,
				   struct buf *ret_checksums, char **ret_list, char **ret_records);

#endif
