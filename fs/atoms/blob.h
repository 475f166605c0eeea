/*
 * The contents of a spool file (in.h). Small ones stay in memory, and larger ones spill to a scratch file
 * of the store (engine_stage).
 *
 * Not thread-safe. A zeroed blob with ENGINE and SIZE_MAX set is empty. Errors are those of the
 * engine's stages, and -EFBIG beyond SIZE_MAX. A failed write may be partly applied.
 */
#ifndef PROTOFS_FS_ATOMS_BLOB_H
#define PROTOFS_FS_ATOMS_BLOB_H

#include <stddef.h>
#include <stdint.h>

struct engine;
struct engine_stage;

constexpr int BLOB_MEMORY_MAX = 64 << 10;      /* of one blob */
constexpr int BLOB_MEMORY_TOTAL_MAX = 8 << 20; /* of all blobs; beyond it, small ones spill too */

struct blob {
	struct engine *engine;
	uint64_t size_max;
	uint64_t size;
	uint8_t *memory; /* BLOB_MEMORY_MAX bytes; nullptr if empty or spilled */
	struct engine_stage *stage;
	uint8_t *parked; /* SIZE bytes in place of STAGE, from blob_park() until the next change */
};

/* Whether bytes up to END fit in memory, which is allocated if necessary. Otherwise they spill. */
bool blob_reserve_memory(struct blob *blob, uint64_t end);
/* A gap before OFFSET reads as zeros. */
[[nodiscard]] int blob_write(struct blob *blob, const void *data, size_t size, uint64_t offset);
/* Fewer than SIZE bytes only at the end. */
[[nodiscard]] int blob_read(struct blob *blob, void *data, size_t size, uint64_t offset,
			    size_t *ret);
/* Exactly SIZE bytes of the struct blob ARG, or -EIO. An engine_source_fn. */
[[nodiscard]] int blob_source(void *arg, void *data, size_t size, uint64_t offset);
[[nodiscard]] int blob_truncate(struct blob *blob, uint64_t size);

/* Spills the content to a stage, which the blob still owns. */
[[nodiscard]] int blob_to_stage(struct blob *blob, struct engine_stage **ret);

/* Moves a stage into memory, so that ENGINE can be replaced. -EFBIG: it exceeds *BUDGET, which it lowers. */
[[nodiscard]] int blob_park(struct blob *blob, uint64_t *budget);

/* Empties the blob, and frees its memory and stage. */
void blob_done(struct blob *blob);

#endif
