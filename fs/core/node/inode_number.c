/* Maps node ids to inode numbers of 53 bits; inode_number.h shows the ranges. */
#include "fs/core/node/inode_number.h"

#include <string.h>

#include "base/hash.h"
#include "base/model/layout.h"
#include "fs/core/node/node.h"

constexpr int PIECE_BITS = 48;
constexpr int ROOT_BITS = 49;
constexpr int TREE_BITS = 50;
constexpr int SEGMENT_BITS = 51;
constexpr int SNAPSHOT_BITS = LAYOUT_SNAPSHOT_INODE_BITS;

static uint64_t bit(unsigned number)
{
	return (uint64_t)1 << number;
}

/* The position of item INDEX of GROUP in a range of 2^BITS numbers. */
static uint64_t spread(uint64_t group, uint64_t index, unsigned bits)
{
	const uint64_t golden = UINT64_C(0x9e3779b97f4a7c15); /* 2^64 / the golden ratio */
	return ((group * golden >> (64 - bits)) + index) % bit(bits);
}

uint64_t inode_number_of(uint64_t id)
{
	switch (node_kind(id)) {
	case NODE_ALLOCATED:
		return id < NODE_FIXED_MAX ? id : bit(TREE_BITS) + id;
	case NODE_TREE:
	case NODE_NESTED:
		return NODE_FIXED_MAX +
		       spread((id & NODE_INCARNATION_MASK & ~NODE_ALIAS) / NODE_INCARNATION_ONE,
			      node_tree_inode(id), TREE_BITS);
	case NODE_COPIED_RECORD:
	case NODE_CAPTURED: /* so that incremental backups recognize the file */
		return NODE_FIXED_MAX + node_tree_inode(id);
	case NODE_ROOT:
		/* High bits distinguish the links to one root. */
		return bit(TREE_BITS) + bit(ROOT_BITS) +
		       spread(id % bit(NODE_KIND_SHIFT) >> ROOT_BITS, id, ROOT_BITS);
	case NODE_PIECE:
		return bit(TREE_BITS) + bit(PIECE_BITS) +
		       spread(node_number(id), node_offset(id), PIECE_BITS);
	case NODE_SEGMENT:
	case NODE_ATOM:
	case NODE_ATOM_JSON:
	case NODE_ATOM_FRAME:
		return bit(SEGMENT_BITS) +
		       spread(node_number(id), 4 * node_offset(id) + node_kind(id), SEGMENT_BITS);
	case NODE_SNAP:
	case NODE_SNAP_ATOMS:
	case NODE_KINDS:
		break;
	}
	return 0;
}

uint64_t inode_number_in_snapshot(const char *name, uint64_t inode)
{
	return bit(SNAPSHOT_BITS) + spread(hash64_of(name, strlen(name)), inode, SNAPSHOT_BITS);
}

bool inode_number_is_view(uint64_t number)
{
	return number < NODE_FIXED_MAX && number != inode_number_of(NODE_TOP);
}
