/*
 * The log record of an auxiliary file in version 0.1.0: the MessagePack payload of a frame of
 * format 0x87. This version only reads such records.
 *
 *   {"op": str, "seq": uint, "name": str, "mode": uint, "mtime": int, "content": bin}
 *
 *   "set"     creates or replaces NAME, with MODE (9 bits), MTIME (ns since 1970) and CONTENT
 *   "unlink"  removes NAME
 *   "rename"  renames NAME to CONTENT, replacing a file of that name
 *   "reset"   voids all records before SEQ = CONTENT (8 bytes, little-endian). It ends a
 *             compaction that began at that SEQ, so an unfinished compaction has no effect
 *   "older"   as "set", within a compaction, for a file whose newest record is unreadable.
 *             It takes effect only with the following reset
 *
 * SEQ increases by one with each record, across all segments of a store. A payload is valid if and
 * only if it is exactly one such map, with the six keys in this order, and within the limits below.
 */
#ifndef PROTOFS_STORE_UPGRADE_SMALL_FILE_H
#define PROTOFS_STORE_UPGRADE_SMALL_FILE_H

#include <stddef.h>
#include <stdint.h>

#include "base/reterr.h"
#include "base/slice.h"

constexpr int SMALL_FILE_NAME_MAX = 255;
constexpr int SMALL_FILE_SIZE_MAX = 1 << 20;
constexpr int SMALL_FILE_PREFIX_MAX = 512;
constexpr int SMALL_FILE_PAYLOAD_MAX = SMALL_FILE_PREFIX_MAX + SMALL_FILE_SIZE_MAX;

enum small_file_op {
	SMALL_FILE_SET,
	SMALL_FILE_UNLINK,
	SMALL_FILE_RENAME,
	SMALL_FILE_RESET,
	SMALL_FILE_OLDER,
};

struct small_file_change {
	enum small_file_op op;
	uint64_t seq;
	char name[SMALL_FILE_NAME_MAX + 1];
	uint32_t mode;
	int64_t mtime_ns;
	struct slice content; /* borrowed from the payload */
};

/* -EBADMSG, with ERR saying what is wrong. */
[[nodiscard]] int small_file_decode(struct slice payload, struct small_file_change *ret,
				    struct reterr *err);

/* Whether NAME has 1 to SMALL_FILE_NAME_MAX bytes and no '/', and is neither "." nor "..". */
bool small_file_name_ok(const char *name, size_t length);

#endif
