/*
 * An entry is u32 member id, u32 generation, u64 hardware. The file has the cluster's UUID, the
 * entries, and the XXH3-128 of both.
 */
#include "cluster/format/machine_table.h"

#include <errno.h>
#include <string.h>

#include "base/hash.h"
#include "base/le.h"

#define FILE_NAME "machines"

constexpr int ENTRY_SIZE = 16;

static unsigned index_of(const struct machine_table *table, uint32_t node)
{
	unsigned i = 0;

	while (i < table->count && table->machines[i].node != node)
		i++;
	return i;
}

static struct machine_entry get(const struct machine_table *table, uint32_t node)
{
	const unsigned i = index_of(table, node);

	return i < table->count ? table->machines[i] : (struct machine_entry){.node = node};
}

static int put(struct machine_table *table, struct machine_entry machine)
{
	const unsigned i = index_of(table, machine.node);

	if (i >= MACHINE_TABLE_MAX)
		return -E2BIG;
	table->machines[i] = machine;
	table->count += i == table->count;
	return 0;
}

int machine_table_advance(struct machine_table *table, uint32_t node, uint64_t hardware)
{
	return put(table, (struct machine_entry){node, get(table, node).generation + 1, hardware});
}

bool machine_table_refutes(const struct machine_table *known, const struct machine_table *reported,
			   uint32_t node)
{
	const struct machine_entry fact = get(known, node), report = get(reported, node);

	return fact.generation > report.generation ||
	       (fact.generation == report.generation && fact.hardware != report.hardware);
}

int machine_table_merge(struct machine_table *table, const struct machine_table *from)
{
	int changed = 0;

	for (unsigned i = 0; i < from->count; i++) {
		const struct machine_entry machine = from->machines[i];
		if (machine.generation <= get(table, machine.node).generation)
			continue;
		if (put(table, machine) < 0)
			return -E2BIG;
		changed = 1;
	}
	return changed;
}

int machine_table_write(const struct machine_table *table, struct buf *out)
{
	int r = 0;

	for (unsigned i = 0; r == 0 && i < table->count; i++) {
		uint8_t entry[ENTRY_SIZE];
		store_le32(entry, table->machines[i].node);
		store_le32(entry + 4, table->machines[i].generation);
		store_le64(entry + 8, table->machines[i].hardware);
		r = buf_append(out, entry, sizeof(entry));
	}
	return r;
}

int machine_table_read(struct slice in, struct machine_table *ret)
{
	struct machine_table table = {};
	struct slice entry;

	while (in.size > 0)
		if (slice_take(&in, ENTRY_SIZE, &entry) < 0 ||
		    put(&table,
			(struct machine_entry){load_le32(entry.data), load_le32(entry.data + 4),
					       load_le64(entry.data + 8)}) < 0)
			return -EBADMSG;
	*ret = table;
	return 0;
}

/* The file of another cluster is left from an earlier membership, and is ignored. */
static int decode(struct slice in, const struct uuid *cluster, struct machine_table *ret)
{
	struct slice uuid;

	if (in.size < HASH_SIZE)
		return -EBADMSG;
	in.size -= HASH_SIZE;
	const struct hash digest = hash_of(in.data, in.size);
	if (memcmp(in.data + in.size, digest.bytes, HASH_SIZE) != 0 ||
	    slice_take(&in, sizeof(cluster->bytes), &uuid) < 0)
		return -EBADMSG;
	return memcmp(uuid.data, cluster->bytes, uuid.size) == 0 ? machine_table_read(in, ret) : 0;
}

int machine_table_load(const struct identity *identity, struct machine_table *ret,
		       struct reterr *err)
{
	CLEANUP(buf_done) struct buf bytes = {};

	*ret = (struct machine_table){};
	if (!identity_has_file(identity, FILE_NAME))
		return 0;
	const int r = identity_read_file(identity, FILE_NAME, &bytes, err);
	if (r < 0 || decode(buf_slice(&bytes), &identity->cluster, ret) == 0)
		return r;
	return reterr_set(err, -EBADMSG,
			  "%.300s/" FILE_NAME " is corrupt. Remove this member from the cluster, "
			  "and let an empty store join",
			  identity->directory);
}

int machine_table_save(const struct identity *identity, const struct machine_table *table,
		       struct reterr *err)
{
	CLEANUP(buf_done) struct buf bytes = {.max = MACHINE_TABLE_SIZE_MAX};

	int r = buf_append(&bytes, identity->cluster.bytes, sizeof(identity->cluster.bytes));
	if (r == 0)
		r = machine_table_write(table, &bytes);
	if (r == 0) {
		const struct hash digest = hash_of(bytes.data, bytes.size);
		r = buf_append(&bytes, digest.bytes, HASH_SIZE);
	}
	return r < 0 ? reterr_set(err, r, "out of memory")
		     : identity_write_file(identity, FILE_NAME, buf_slice(&bytes), err);
}
