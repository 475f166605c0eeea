/*
 * The root log's bytes: the codecs and the names of its files. Nothing here does I/O.
 */
#ifndef PROTOFS_ENGINE_ROOTLOG_FORMAT_H
#define PROTOFS_ENGINE_ROOTLOG_FORMAT_H

#include <stdint.h>

#include "base/hash.h"
#include "base/slice.h"
#include "engine/rootlog/root_log.h"

#define ROOT_LOG_NEWEST_PATH ROOT_LOG_DIR "/newest"
#define ROOT_LOG_KEPT_PATH ROOT_LOG_DIR "/kept"
#define ROOT_LOG_SPARE_PATH ROOT_LOG_DIR "/spare"

constexpr int ROOT_LOG_VERSION = 1;
constexpr int ROOT_LOG_RECORD_SIZE = 1024;
constexpr int ROOT_LOG_BLOCK_RECORDS = DISK_BLOCK_SIZE / ROOT_LOG_RECORD_SIZE;
constexpr int ROOT_LOG_FILE_RECORDS = 65536;
constexpr int ROOT_LOG_FILE_SIZE = ROOT_LOG_FILE_RECORDS * ROOT_LOG_RECORD_SIZE; /* 64 MiB */
constexpr int ROOT_LOG_NAME_LENGTH = 20;
constexpr int ROOT_LOG_PATH_SIZE = sizeof(ROOT_LOG_DIR) + 1 + ROOT_LOG_NAME_LENGTH;
constexpr int ROOT_LOG_KEPT_SIZE = 64;

/* Keeps arithmetic on seqs from overflowing. */
constexpr uint64_t ROOT_LOG_SEQ_MAX = (uint64_t)1 << 62;

/* PREVIOUS is the hash in the record before, all zero for seq 1. Returns RECORD's own hash. */
struct hash root_log_encode(const struct root_record *record, const struct hash *previous,
			    uint8_t bytes[static ROOT_LOG_RECORD_SIZE]);

/* A placeholder for a record that is lost; STANDS_FOR is the hash that the next record names. */
void root_log_encode_lost(const struct engine_root *root, const struct hash *previous,
			  const struct hash *stands_for,
			  uint8_t bytes[static ROOT_LOG_RECORD_SIZE]);

/* A record as it was read. */
struct root_log_entry {
	struct root_record record;
	struct hash previous; /* the predecessor's hash */
	struct hash self;     /* the hash that the successor carries */
	bool lost;            /* only a placeholder, made by repair */
};

/* A placeholder has its root only if the repair found that in a copy. */
static inline bool root_log_has_root(const struct root_log_entry *entry)
{
	return !entry->lost || !uuid_is_zero(&entry->record.root.pointer.segment);
}

/* 0; -ENODATA short; -ENOENT all zero: never written, or cut; -EBADMSG. */
[[nodiscard]] int root_log_decode(struct slice in, struct root_log_entry *ret);

/* The file "kept". */
struct root_log_kept {
	uint64_t first;           /* the log has no record below it */
	uint64_t acknowledged;    /* records up to it were durable when the file was written */
	uint64_t acknowledged_ns; /* the time of that root; 0: unknown */
	uint64_t pruned; /* roots below it are not retained, even if a root batch has them */
	bool cut;        /* records above it are void: a truncation is in progress */
};
void root_log_encode_kept(const struct root_log_kept *kept,
			  uint8_t bytes[static ROOT_LOG_KEPT_SIZE]);
/* 0; -ENODATA short; -EBADMSG. */
[[nodiscard]] int root_log_decode_kept(struct slice in, struct root_log_kept *ret);

/* The path of the file that begins with seq FIRST; returns PATH. */
char *root_log_path(uint64_t first, char path[static ROOT_LOG_PATH_SIZE]);
/* Parses a file name into its first seq. -EINVAL unless canonical. */
[[nodiscard]] int root_log_parse_name(const char *name, uint64_t *ret);

#endif
