/*
 * Reads a segment back from its pieces, and is the only code that verifies them. The pieces may
 * overlap, since cp keeps those of earlier backups. Not thread-safe.
 */
#ifndef PROTOFS_FS_PACK_UNPACK_H
#define PROTOFS_FS_PACK_UNPACK_H

#include "codec/pack_file.h"
#include "codec/point_file.h"
#include "fs/pack/copy_files.h"

/* The bytes [FROM, TO) of the segment: an atom, a pack, or a gap between those. */
struct span {
	uint64_t from, to;
	/* Where missing or corrupt bytes begin; they reach to TO. A bad atom keeps its header. */
	uint64_t bad;
	struct pack_name piece;     /* the pack or index that has it, if any */
	struct engine_pointer atom; /* if an index has it: what names it in the origin; else zero */
	uint64_t size;              /* of an atom's payload */
	uint8_t format;             /* of an atom */
	struct reterr why;          /* names the file, unless the span is intact */
};

static inline bool span_is_intact(const struct span *span)
{
	return span->bad == span->to;
}

struct unpack {
	struct uuid segment;
	uint64_t length;            /* where its last piece ends */
	struct span span;           /* set by unpack_seek() */
	struct segment_ranges lost; /* what the original had lost, if the span is an intact pack */

	struct copy_files files;
	struct unpack_records records;
	struct pack_name *pieces; /* by offset */
	size_t count, capacity;
	struct copy_file index;      /* the one that was used last, */
	struct pack_name index_name; /* its name, */
	uint64_t entry, entry_end;   /* and the number and end of its last atom that was used */
	struct buf data;             /* the pack, or the payload of a small atom */
	struct copy_file atom;       /* open for a large atom */
};

/* Lists the pieces of SEGMENT. RET needs unpack_done() even after an error. */
[[nodiscard]] int unpack_init(struct unpack *ret, const struct copy_files *files,
			      const struct uuid *segment, struct unpack_records records);
void unpack_done(struct unpack *u); /* accepts a zeroed one */

/* Finds and verifies the span that has the byte OFFSET. Damage is no error. */
[[nodiscard]] int unpack_seek(struct unpack *u, uint64_t offset);
/* Reads within the span. Bad bytes read as zeros. -EBADMSG the file has changed since the seek. */
[[nodiscard]] int unpack_read(struct unpack *u, void *data, size_t size, uint64_t offset);
/*
 * The bad bytes of the span within [FROM, TO). The number of lost ranges is limited: if KNOWN has
 * many, the result includes the header of an atom, so that adjacent ranges merge.
 */
struct segment_range unpack_loss(const struct unpack *u, uint64_t from, uint64_t to,
				 const struct segment_ranges *known);
/* If the span is an intact atom, calls FN for each atom in its index, whose own file is DIR/OFFSET. */
typedef int unpack_file_fn(void *arg, const struct incoming_dir *dir, uint64_t offset);
[[nodiscard]] int unpack_list_atoms(struct unpack *u, unpack_file_fn *fn, void *arg);

/* Fills the zeroed RET from a point file. -EINVAL it is missing, incomplete or corrupt. */
[[nodiscard]] int unpack_point(const struct copy_files *files, uint64_t time_ns,
			       struct point_file *ret);

#endif
