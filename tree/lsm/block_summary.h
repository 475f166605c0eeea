/*
 * A summary lets a search skip a block of a run. It is {u64 greatest sequence number, u16 size,
 * Bloom filter of that size}. The filter holds the inodes to which the block's directory entries lead.
 */
#ifndef PROTOFS_TREE_LSM_BLOCK_SUMMARY_H
#define PROTOFS_TREE_LSM_BLOCK_SUMMARY_H

#include "tree/lsm/item.h"

/* What a search looks for. */
struct selection {
	struct key from, to;    /* inclusive */
	uint64_t after;         /* versions with a greater sequence number */
	const uint64_t *inodes; /* unless nullptr: only directory entries of these; sorted */
	size_t inode_count;
};

/* The inode to which ITEM leads; 0 unless it is a directory entry. */
uint64_t item_target(const struct item *item);
bool selection_has(const struct selection *selection, const struct version *version);

struct block_summary {
	uint64_t newest;
	struct slice filter;
};

/* Appends the summary of BLOCK, which holds encoded versions. */
[[nodiscard]] int block_summary_append(struct buf *out, struct slice block);
/* Consumes one summary, whose filter points into IN. -EBADMSG. */
[[nodiscard]] int block_summary_take(struct slice *in, struct block_summary *ret);
/* False only if the block has no version of SELECTION. */
bool block_summary_admits(const struct block_summary *summary, const struct selection *selection);

/* A Bloom filter of the keys in a BLOCK that has only one object, and so of their second halves. */
constexpr int BLOCK_KEYS_SIZE = 512;
/* FILTER is zeroed. -EBADMSG. */
[[nodiscard]] int block_keys_fill(uint8_t filter[static BLOCK_KEYS_SIZE], struct slice block);
bool block_keys_admit(const uint8_t filter[static BLOCK_KEYS_SIZE], struct key key);

#endif
