/*
 * Which machine acts as each member that has changed its hardware. A clone has its original's
 * certificate, so only this table tells the two apart. A member without an entry is at generation 0.
 */
#ifndef PROTOFS_CLUSTER_FORMAT_MACHINE_TABLE_H
#define PROTOFS_CLUSTER_FORMAT_MACHINE_TABLE_H

#include "cluster/transport/identity.h"

constexpr int MACHINE_TABLE_MAX = 256;
constexpr int MACHINE_TABLE_SIZE_MAX = 8192;

struct machine_entry {
	uint32_t node;
	uint32_t generation; /* how often the member has changed its hardware */
	uint64_t hardware;   /* a hash, which tells two clones of one original apart */
};

struct machine_table {
	unsigned count;
	struct machine_entry machines[MACHINE_TABLE_MAX];
};

/* Moves NODE to HARDWARE, in its next generation. -E2BIG. */
[[nodiscard]] int machine_table_advance(struct machine_table *table, uint32_t node,
					uint64_t hardware);
/* Whether KNOWN shows that another machine has replaced the one that REPORTED names for NODE. */
bool machine_table_refutes(const struct machine_table *known, const struct machine_table *reported,
			   uint32_t node);
/* Takes the later generations of FROM. Returns 1 if there were any. -E2BIG. */
[[nodiscard]] int machine_table_merge(struct machine_table *table,
				      const struct machine_table *from);

[[nodiscard]] int machine_table_write(const struct machine_table *table, struct buf *out);
[[nodiscard]] int machine_table_read(struct slice in, struct machine_table *ret); /* -EBADMSG */

/* A missing file is an empty table. -EBADMSG. */
[[nodiscard]] int machine_table_load(const struct identity *identity, struct machine_table *ret,
				     struct reterr *err);
/* Durable on return. */
[[nodiscard]] int machine_table_save(const struct identity *identity,
				     const struct machine_table *table, struct reterr *err);

#endif
