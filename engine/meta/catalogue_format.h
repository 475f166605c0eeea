/*
 * The catalogue's bytes: codec and reader. Nothing here writes to a disk.
 */
#ifndef PROTOFS_ENGINE_META_CATALOGUE_FORMAT_H
#define PROTOFS_ENGINE_META_CATALOGUE_FORMAT_H

#include <stdint.h>

#include "base/buf.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "base/uuid.h"
#include "engine/disk.h"
#include "engine/meta/catalogue.h"

constexpr int CATALOGUE_VERSION = 1;
constexpr int CATALOGUE_HEADER_SIZE = 4096;
constexpr int CATALOGUE_RECORD_SIZE = 128;
/* The state of a clean-shutdown mark, which describes no segment. */
constexpr int CATALOGUE_MARK = 5;

/* A slot is a record's index in the file, from 0. */
#define CATALOGUE_SLOT_MAX ((uint64_t)UINT32_MAX)

struct catalogue_header {
	struct uuid store;
	uint32_t base_count; /* records written when the file was created */
	uint64_t generation; /* shared with its mirror; 0: it has none */
};

/* A record with its intended slot. */
struct catalogue_entry {
	struct catalogue_record record;
	uint32_t slot;
	uint32_t group; /* first slot of its write; all earlier slots were durable */
};

static inline uint64_t catalogue_slot_offset(uint64_t slot)
{
	return CATALOGUE_HEADER_SIZE + slot * CATALOGUE_RECORD_SIZE;
}

void catalogue_encode_header(const struct catalogue_header *header,
			     uint8_t bytes[static CATALOGUE_HEADER_SIZE]);
/* 0; -ENODATA short; -EBADMSG; -ENOTSUP a version that this program does not know. */
[[nodiscard]] int catalogue_decode_header(struct slice in, struct catalogue_header *ret);

void catalogue_encode(const struct catalogue_entry *entry, const struct uuid *store,
		      uint8_t bytes[static CATALOGUE_RECORD_SIZE]);
/* 0; -ENODATA short; -ENOENT all zero: never written; -EBADMSG. */
[[nodiscard]] int catalogue_decode(struct slice in, const struct uuid *store,
				   struct catalogue_entry *ret);

/* -EINVAL if no segment may have such a record; ERR says why. */
[[nodiscard]] int catalogue_check(const struct catalogue_record *record, struct reterr *err);

/* What a file holds. */
struct catalogue_scan {
	uint64_t base_count;
	uint64_t end;      /* the first slot that does not verify, or the number of slots */
	uint64_t slots;    /* capacity at the file's current size */
	uint64_t settled;  /* slots below it are known to be on the medium */
	bool torn;         /* unacknowledged nonzero bytes follow END */
	bool damaged;      /* acknowledged records are lost; ERR says which byte */
	bool last_is_mark; /* the record before END */
	bool restored;     /* the mirror stood in for a part of the file */
	uint64_t generation;
};

/* A file whose slots below END are valid, and were acknowledged in the catalogue of GENERATION. */
struct catalogue_mirror {
	struct disk_file *file;
	uint64_t generation, end;
};

/*
 * Calls VISIT in slot order for the records below END and, in a corrupt file, for later ones that
 * verify. Returns 0, VISIT's error, -ENOMEM, -ENOTSUP or the disk's error.
 *
 * MIRROR (may be nullptr) stands in for what FILE has lost, and FILE may then be nullptr. -ESTALE it
 * belongs to another file, and the visits are void.
 */
typedef int catalogue_visit_fn(void *arg, const struct catalogue_record *record);
[[nodiscard]] int catalogue_scan(struct disk_file *file, const struct catalogue_mirror *mirror,
				 const struct uuid *store, catalogue_visit_fn *visit, void *arg,
				 struct reterr *err, struct catalogue_scan *ret);

#endif
