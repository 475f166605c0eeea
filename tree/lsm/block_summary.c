/* Builds, decodes and queries the summaries of a run's blocks. */
#include "tree/lsm/block_summary.h"

#include <errno.h>

#include "base/compare.h"
#include "base/hash.h"
#include "tree/lsm/iterator.h"

constexpr int HEADER_SIZE = 10;
constexpr int PROBES = 4; /* with a byte for each entry, one query in 40 is a false positive */
constexpr int QUERIES_MAX = 128; /* so more inodes than this match nearly every filter */

uint64_t item_target(const struct item *item)
{
	return key_type(item->key) == ITEM_NAME && !item->tombstone ? load_le64(item->value.data)
								    : 0;
}

bool selection_has(const struct selection *selection, const struct version *version)
{
	const uint64_t inode = item_target(&version->item);

	if (version->seq <= selection->after)
		return false;
	return !selection->inodes || (inode != 0 && SEARCH(&inode, selection->inodes,
							   selection->inode_count, compare_u64));
}

/* The bits of INODE in a filter of SIZE bytes. */
static void bits_of(uint64_t inode, size_t size, size_t ret[static PROBES])
{
	uint8_t bytes[sizeof(inode)];

	store_le64(bytes, inode);
	uint64_t hash = hash64_of(bytes, sizeof(bytes));
	for (unsigned i = 0; i < PROBES; i++, hash >>= 16)
		ret[i] = (size_t)(hash & UINT16_MAX) * size * 8 >> 16;
}

static void filter_add(uint8_t *filter, size_t size, uint64_t inode)
{
	size_t bits[PROBES];

	bits_of(inode, size, bits);
	for (unsigned i = 0; i < PROBES; i++)
		filter[bits[i] / 8] |= (uint8_t)(1u << bits[i] % 8);
}

static bool filter_has(struct slice filter, uint64_t inode)
{
	size_t bits[PROBES];

	bits_of(inode, filter.size, bits);
	for (unsigned i = 0; i < PROBES; i++) {
		if (!(filter.data[bits[i] / 8] & 1u << bits[i] % 8))
			return false;
	}
	return true;
}

int block_keys_fill(uint8_t filter[static BLOCK_KEYS_SIZE], struct slice block)
{
	struct version version;

	while (block.size > 0) {
		if (version_take(&block, &version) < 0)
			return -EBADMSG;
		filter_add(filter, BLOCK_KEYS_SIZE, version.item.key.sub);
	}
	return 0;
}

bool block_keys_admit(const uint8_t filter[static BLOCK_KEYS_SIZE], struct key key)
{
	return filter_has((struct slice){filter, BLOCK_KEYS_SIZE}, key.sub);
}

int block_summary_append(struct buf *out, struct slice block)
{
	struct version version;
	uint64_t newest = 0;
	size_t entries = 0;

	for (struct slice rest = block; version_take(&rest, &version) == 0;) {
		newest = version.seq > newest ? version.seq : newest;
		entries += item_target(&version.item) != 0;
	}
	int r = buf_append_zeros(out, HEADER_SIZE + entries);
	if (r < 0)
		return r;
	uint8_t *header = out->data + out->size - entries - HEADER_SIZE;
	store_le64(header, newest);
	store_le16(header + 8, (uint16_t)entries);
	while (entries > 0 && version_take(&block, &version) == 0) {
		if (item_target(&version.item) != 0)
			filter_add(header + HEADER_SIZE, entries, item_target(&version.item));
	}
	return 0;
}

int block_summary_take(struct slice *in, struct block_summary *ret)
{
	struct slice header;

	if (slice_take(in, HEADER_SIZE, &header) < 0 ||
	    slice_take(in, load_le16(header.data + 8), &ret->filter) < 0)
		return -EBADMSG;
	ret->newest = load_le64(header.data);
	return 0;
}

bool block_summary_admits(const struct block_summary *summary, const struct selection *selection)
{
	if (summary->newest <= selection->after || (selection->inodes && summary->filter.size == 0))
		return false;
	if (!selection->inodes || selection->inode_count > QUERIES_MAX)
		return true;
	for (size_t i = 0; i < selection->inode_count; i++) {
		if (filter_has(summary->filter, selection->inodes[i]))
			return true;
	}
	return false;
}
