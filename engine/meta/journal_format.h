/*
 * The journal's bytes: codec and reader. Nothing here writes to a disk. Described in
 * journal_format.c.
 */
#ifndef PROTOFS_ENGINE_META_JOURNAL_FORMAT_H
#define PROTOFS_ENGINE_META_JOURNAL_FORMAT_H

#include <stdint.h>

#include "base/hash.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "base/uuid.h"
#include "engine/disk.h"
#include "engine/engine.h"

constexpr char JOURNAL_PATH[] = "journal";

constexpr int JOURNAL_VERSION = 1;
constexpr int JOURNAL_HEADER_SIZE = 64;
constexpr int JOURNAL_RECORD_HEADER_SIZE = 40;
constexpr int JOURNAL_ALIGN = 8;

/* The size limit; the uploader must compact the journal before it. */
constexpr uint64_t JOURNAL_SIZE_MAX = 1 << 30;

enum journal_kind : uint32_t {
	JOURNAL_RECORD = 1,
	JOURNAL_MARK = 2, /* clean shutdown: no payload, not passed to callers */
};

struct journal_header {
	struct uuid store;
	uint64_t seed;      /* random, unique to the file */
	uint64_t base_size; /* initial size of the file, header included */
};

struct journal_record {
	enum journal_kind kind;
	uint32_t size; /* of the payload */
	uint64_t sequence;
	struct hash hash; /* of the payload */
};

/* Bytes of the file that a record with a payload of SIZE takes. */
static inline uint64_t journal_record_span(uint64_t size)
{
	uint64_t bytes = JOURNAL_RECORD_HEADER_SIZE + size;
	return (bytes + JOURNAL_ALIGN - 1) / JOURNAL_ALIGN * JOURNAL_ALIGN;
}

void journal_encode_header(const struct journal_header *header,
			   uint8_t bytes[static JOURNAL_HEADER_SIZE]);
/* 0; -ENODATA short; -EBADMSG; -ENOTSUP a newer version. */
[[nodiscard]] int journal_decode_header(struct slice in, struct journal_header *ret);

void journal_encode_record(const struct journal_record *record, uint64_t seed,
			   uint8_t bytes[static JOURNAL_RECORD_HEADER_SIZE]);
/* The header alone, not its payload. 0; -ENODATA short; -EBADMSG. */
[[nodiscard]] int journal_decode_record(struct slice in, uint64_t seed, struct journal_record *ret);

/* What a file holds. */
struct journal_scan {
	struct journal_header header;
	uint64_t size;     /* of the file */
	uint64_t end;      /* of the last valid record */
	uint64_t sequence; /* of the next one */
	uint64_t records;  /* valid ones, marks left out */
	uint64_t last_at;  /* where the last valid record begins; 0 there is none */
	bool last_is_mark;
	bool torn;    /* nonzero bytes follow END */
	bool damaged; /* acknowledged records are lost; ERR says which byte */
};

/*
 * Calls FN (may be nullptr) for each valid record in order. Returns 0 even if the file is torn or
 * corrupt; or FN's error, -ENOTSUP, -ENOMEM, or the disk's error.
 */
[[nodiscard]] int journal_scan(struct disk_file *file, const struct uuid *store,
			       engine_journal_fn *fn, void *arg, struct reterr *err,
			       struct journal_scan *ret);

#endif
