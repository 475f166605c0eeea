/*
 * Inspects a target through the operations of fs/call/inspect.h. On a mount, a user may ask what the
 * corresponding view shows to that user. Listings take constant memory.
 */
#ifndef PROTOFS_ADMIN_TARGET_INSPECT_H
#define PROTOFS_ADMIN_TARGET_INSPECT_H

#include "admin/target/target.h"
#include "base/model/lineage.h"

struct target_identity {
	struct uuid store;
	bool encrypted;
	struct lineage lineage; /* as store_lineage(); zeroed for a store in memory */
};

[[nodiscard]] int target_identify(struct target *target, struct target_identity *ret,
				  struct reterr *err);
/* As tree_damage_list(). -EACCES the mount is another user's. */
[[nodiscard]] int target_lost(struct target *target, struct buf *ret);

struct target_segment {
	struct uuid uuid; /* first, for compare_uuids() */
	uint64_t length;
	uint64_t durable; /* bytes from 0 that have reached this disk */
	uint64_t modified_ns;
	char state[16]; /* open, sealed, TARGET_DAMAGED */
};

/* Recovery found that acknowledged bytes from LENGTH on are lost. */
constexpr char TARGET_DAMAGED[] = "damaged";

/* Called for each; a negative return ends the listing with that value. */
typedef int target_segment_fn(void *arg, const struct target_segment *segment);
/* OFFSET of the frame, SIZE of its payload. */
typedef int target_atom_fn(void *arg, uint64_t offset, uint64_t size);

/* Segments are listed in no particular order, atoms by offset. */
[[nodiscard]] int target_each_segment(struct target *target, target_segment_fn *fn, void *arg,
				      struct reterr *err);
[[nodiscard]] int target_each_atom(struct target *target, const struct uuid *segment,
				   target_atom_fn *fn, void *arg, struct reterr *err);
/* The hash over the per-MiB checksums of SEGMENT. Returns false if it is not available. */
bool target_segment_hash(struct target *target, const struct uuid *segment, struct hash *ret);

/* The range of retained roots; both 0 if there is none. Fails if the newest one is unreadable. */
[[nodiscard]] int target_root_range(struct target *target, uint64_t *ret_first, uint64_t *ret_last,
				    struct reterr *err);
/* ROOT has no payload. A return other than 0 ends the listing with that value. */
typedef int target_root_fn(void *arg, const struct engine_root *root);
/* Lists the retained roots from FROM to TO, up or down. A repair can leave gaps. */
[[nodiscard]] int target_each_root(struct target *target, uint64_t from, uint64_t to,
				   target_root_fn *fn, void *arg, struct reterr *err);
/* The first root of that listing. -ENOENT it is empty. */
[[nodiscard]] int target_root_within(struct target *target, uint64_t from, uint64_t to,
				     struct engine_root *ret, struct reterr *err);
/* The newest root, without and with its payload. RET->seq is 0 if there is none. */
[[nodiscard]] int target_root_newest(struct target *target, struct engine_root *ret,
				     struct reterr *err);
[[nodiscard]] int target_root_whole(struct target *target, struct engine_root *ret,
				    struct reterr *err);
/* As engine_root_prune(). Any user who can list the roots may ask for a dry run. */
[[nodiscard]] int target_prune(struct target *target, uint64_t keep_from, bool dry_run,
			       uint64_t *ret_dropped, struct reterr *err);

#endif
