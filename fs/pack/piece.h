/*
 * Cuts a segment of atoms into *pieces*: the immutable files of .protofs/data.
 *
 * As in git, atoms are either loose or packed. A segment that atoms/in has written is loose: each
 * payload is a file, so that names resolve in a copy, and indexes hold the rest of the frames.
 * Other segments are cut into packs, and so is a tail that is no whole frame.
 *
 * A remnant (engine/compact.h) is loose if its origin was. Its atoms keep the names of their files,
 * and its two tables are files beside its indexes.
 */
#ifndef PROTOFS_FS_PACK_PIECE_H
#define PROTOFS_FS_PACK_PIECE_H

#include "codec/pack_file.h"
#include "engine/compact.h"

/* A prefix of a segment. */
struct piece_source {
	struct engine *engine;
	struct engine_segment *segment;
	struct engine_segment_info info;
	uint64_t length;
	bool loose;
	struct reterr *err; /* receives the cause of a failed read */
};

enum piece_type { PIECE_ATOM, PIECE_INDEX, PIECE_PACK };

struct piece {
	enum piece_type type;
	uint64_t from, to; /* in the segment */
	uint64_t last;     /* the offset of its last frame, or of a pack's last byte */
	uint64_t size;     /* of its file */
};

/* Describes all of SEGMENT. The caller may lower the length. */
void piece_source_init(struct piece_source *ret, struct engine *e, struct engine_segment *segment,
		       struct reterr *err);

struct piece piece_of_frame(const struct engine_frame *frame);
/* The index or pack that follows one that ends at FROM. -ENOENT at the end. */
[[nodiscard]] int piece_next(const struct piece_source *source, uint64_t from, struct piece *ret);
/* Finds the file atoms/ORIGIN/NAME in the first of the HOLDERS of ORIGIN that has it. -ENOENT. */
[[nodiscard]] int piece_find_atom(struct engine *e, const struct engine_holders *holders,
				  const char *name, struct piece_source *ret_source,
				  struct piece *ret);
/* The first or SECOND table of a loose remnant. -ENOENT. */
[[nodiscard]] int piece_of_table(const struct piece_source *source, bool second, struct piece *ret);
/* Finds a table, index or pack, of this or any shorter prefix. -ENOENT. */
[[nodiscard]] int piece_find(const struct piece_source *source, const char *name,
			     struct piece *ret);
char *piece_name(const struct piece *piece, char text[static PACK_NAME_SIZE]);

/* A number below 2^36 that identifies a piece within its segment. -ENOENT. */
uint64_t piece_key(const struct piece_source *source, const struct piece *piece);
[[nodiscard]] int piece_of_key(const struct piece_source *source, uint64_t key, struct piece *ret);

/* Fills the empty RET with the file of an index or pack. */
[[nodiscard]] int piece_render(const struct piece_source *source, const struct piece *piece,
			       struct buf *ret);
/* Reads exactly SIZE bytes of the segment. Lost ones read as zeros. */
[[nodiscard]] int piece_read(const struct piece_source *source, void *data, size_t size,
			     uint64_t offset);

#endif
