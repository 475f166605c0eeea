/*
 * Node ids: the 64-bit names by which the kernel refers to files. inode_number.h derives st_ino
 * from them.
 *
 * Most ids are computed from the object that they name, and cost no memory. The others are
 * allocated from a bounded table.
 *
 *    63      61 60                36 35                        0
 *    |  kind   | segment number     | offset                    |
 *
 *    0  allocated, with segment number 0. Id 1 is the top directory.
 *       With another number, NODE_PIECE: a file in .protofs/data, whose offset is a piece_key()
 *    1  files of a segment, and values in its atoms: offset is an enum node_subtype
 *    2  atom, 3 atom as JSON, 4 atom as frame: the frame's address
 *    5  root: (seq << 1 | by-time) in the lower 61 bits
 *    6  file in a snapshot: slot << 45 | inode
 *       With the inodes from NODE_SNAP_PLACES on, NODE_SNAP_ATOMS: a node in its .protofs/
 *       That kind also has the directories of its by-name, as their inode - NODE_NESTED_COUNT
 *    7  file of the tree: NODE_AUXILIARY | NODE_INCOMING | incarnation << 45 | inode
 *       With only the second flag, NODE_CAPTURED: a file in a capture, as slot << 45 | inode
 *       If NODE_ALIAS is set too, NODE_COPIED_RECORD: a link in a capture, shown as a regular file
 *       With no flag and the inode of a directory of records, NODE_NESTED: top << 45 | inode (name_key.h)
 *
 * The engine reuses no segment number within a mount, even across roles, so an id keeps its
 * meaning.
 */
#ifndef PROTOFS_FS_CORE_NODE_NODE_H
#define PROTOFS_FS_CORE_NODE_NODE_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "base/hash_table.h"

struct view;

enum node_kind {
	NODE_ALLOCATED = 0,
	NODE_SEGMENT = 1,
	NODE_ATOM = 2,
	NODE_ATOM_JSON = 3,
	NODE_ATOM_FRAME = 4,
	NODE_ROOT = 5,
	NODE_SNAP = 6,
	NODE_TREE = 7,
	NODE_PIECE = 8,          /* shares its three bits with NODE_ALLOCATED */
	NODE_CAPTURED = 9,       /* shares them with NODE_TREE */
	NODE_SNAP_ATOMS = 10,    /* shares them with NODE_SNAP */
	NODE_NESTED = 11,        /* shares them with NODE_TREE */
	NODE_COPIED_RECORD = 12, /* likewise */
	NODE_KINDS = 13,
};

/* The files that one segment appears as. */
enum node_subtype {
	NODE_SUBTYPE_SPACE = 0,      /* space/<uuid> */
	NODE_SUBTYPE_WAL = 1,        /* wal/<uuid> */
	NODE_SUBTYPE_SUM = 2,        /* wal/<uuid>.sum */
	NODE_SUBTYPE_ATOMS = 3,      /* the directory atoms/<uuid>/ */
	NODE_SUBTYPE_COPY_LOG = 6,   /* .protofs/data/.log/<uuid>/ */
	NODE_SUBTYPE_COPY_ATOMS = 7, /* .protofs/data/atoms/<uuid>/ */
	/*
	 * From here up: the values in atoms/<uuid>/<offset>.d/. An atom has fewer values than its
	 * frame has bytes, so the frame's offset plus the value's index (atom_tree.h) is unique in
	 * the segment.
	 */
	NODE_SUBTYPE_VALUES = 8,
	NODE_SUBTYPES = 9,
};

constexpr int NODE_OFFSET_BITS = 36;
constexpr int NODE_NUMBER_BITS = 25;
constexpr int NODE_KIND_SHIFT = 61;
constexpr int NODE_TABLE_MAX = 1 << 19; /* allocated nodes at once: -ENOSPC beyond */

constexpr uint64_t NODE_OFFSET_MAX = ((uint64_t)1 << NODE_OFFSET_BITS) - 1;
constexpr uint32_t NODE_NUMBER_MAX = ((uint32_t)1 << NODE_NUMBER_BITS) - 1;
constexpr uint64_t NODE_ROOT_SEQ_MAX = ((uint64_t)1 << (NODE_KIND_SHIFT - 1)) - 1;

/* Nodes that always exist. The id is also the index into the table. */
enum node_fixed {
	NODE_TOP = 1,
	NODE_SPACE,
	NODE_WAL,
	NODE_KEPT,      /* .protofs/kept/ */
	NODE_ATOMS = 6, /* file handles hold these numbers */
	NODE_ATOMS_IN,
	NODE_ROOTS,
	NODE_ROOTS_BY_TIME,
	NODE_CTL,
	NODE_SNAPS,
	NODE_ROOT_LOCK,  /* space/space_root.lock */
	NODE_ROOT_DRAFT, /* space/space_root, while the first one is written */
	NODE_FIXED_FREE, /* and up: for the files of .ctl/ */
	NODE_VIEWS = 48, /* .protofs/ */
	NODE_VIEW_LINKS, /* and up: the symlinks in it */
	/* cp and borg copy by inode number, so these are in the order of their listing. */
	NODE_COPY = 56,  /* .protofs/data/ */
	NODE_COPY_POINT, /* only the inode number of its point file */
	NODE_COPY_LOG,
	NODE_COPY_ATOMS,
	NODE_COPY_RECORDS, /* its records/ */
	NODE_COPY_SPACE,
	NODE_BY_NAME,        /* atoms/by-name/ */
	NODE_GITIGNORE,      /* in each directory that the top reserves */
	NODE_FIXED_MAX = 64, /* ids below are fixed */
};

/* The caller must have checked the bounds of NUMBER and OFFSET. */
uint64_t node_make(enum node_kind kind, uint32_t number, uint64_t offset);

static inline uint32_t node_number(uint64_t id)
{
	return (uint32_t)(id >> NODE_OFFSET_BITS) & NODE_NUMBER_MAX;
}

static inline uint64_t node_offset(uint64_t id)
{
	return id & NODE_OFFSET_MAX;
}

/*
 * Marks an auxiliary file: a file of the tree whose directory belongs to another module. It never
 * leaves that directory.
 */
constexpr uint64_t NODE_AUXILIARY = (uint64_t)1 << (NODE_KIND_SHIFT - 1);

/* Marks an auxiliary file that is being copied into .protofs/data. It has a view of its own. */
constexpr uint64_t NODE_INCOMING = NODE_AUXILIARY >> 1;

/* The incarnation distinguishes the ids of one file (revoked.h). */
constexpr uint64_t NODE_INCARNATION_ONE = (uint64_t)1 << 45;
constexpr uint64_t NODE_INCARNATION_MASK = NODE_INCOMING - NODE_INCARNATION_ONE;
/* Its highest bit does not change the inode number (fs/shared/moves.h). */
constexpr uint64_t NODE_ALIAS = NODE_INCOMING >> 1;

/* Begins 2^32 inode numbers that lie below the hidden directories, and far above all files. */
constexpr uint64_t NODE_SNAP_PLACES = NODE_INCARNATION_ONE - ((uint64_t)2 << 32);

/* The inode numbers of the directories of records. As many before them are unused. */
constexpr uint64_t NODE_NESTED_MIN = NODE_INCARNATION_ONE / 4 * 3;
constexpr uint64_t NODE_NESTED_COUNT = NODE_INCARNATION_ONE / 8;

static inline enum node_kind node_kind(uint64_t id)
{
	const enum node_kind kind = (enum node_kind)(id >> NODE_KIND_SHIFT);
	const uint64_t nested = id % NODE_INCARNATION_ONE - NODE_NESTED_MIN;

	if (kind == NODE_TREE && !(id & (NODE_AUXILIARY | NODE_INCOMING)) &&
	    nested < NODE_NESTED_COUNT)
		return NODE_NESTED;
	if (kind == NODE_SNAP && nested + NODE_NESTED_COUNT < NODE_NESTED_COUNT)
		return NODE_SNAP_ATOMS;
	if (kind == NODE_TREE && (id & (NODE_AUXILIARY | NODE_INCOMING)) == NODE_INCOMING)
		return id & NODE_ALIAS ? NODE_COPIED_RECORD : NODE_CAPTURED;
	if (kind == NODE_SNAP && id % NODE_INCARNATION_ONE >> 32 == NODE_SNAP_PLACES >> 32)
		return NODE_SNAP_ATOMS;
	return kind == NODE_ALLOCATED && id > NODE_OFFSET_MAX ? NODE_PIECE : kind;
}

/* The first node id of INODE, which has 45 bits. */
static inline uint64_t node_of_tree(uint64_t inode)
{
	return (uint64_t)NODE_TREE << NODE_KIND_SHIFT | inode;
}

/* INODE in the capture with this SERIAL number (fs/copy/captures.h). */
static inline uint64_t node_of_captured(uint32_t serial, uint64_t inode)
{
	return node_of_tree(inode) | NODE_INCOMING |
	       (serial * NODE_INCARNATION_ONE & NODE_INCARNATION_MASK & ~NODE_ALIAS);
}

static inline uint64_t node_of_copied_record(uint32_t serial, uint64_t inode)
{
	return node_of_captured(serial, inode) | NODE_ALIAS;
}

/* The low bits of that serial number. */
static inline uint32_t node_capture_slot(uint64_t id)
{
	return (uint32_t)((id & NODE_INCARNATION_MASK & ~NODE_ALIAS) / NODE_INCARNATION_ONE);
}

static inline uint64_t node_tree_inode(uint64_t id)
{
	return id & (NODE_INCARNATION_ONE - 1);
}

static inline bool node_is_auxiliary(uint64_t id)
{
	return node_kind(id) == NODE_TREE && (id & NODE_AUXILIARY);
}

/* Ids of files in snapshots. */
constexpr int NODE_SNAP_SHIFT = 45;
constexpr int NODE_SNAP_SLOT_MAX = (1 << (NODE_KIND_SHIFT - NODE_SNAP_SHIFT)) - 1;

static inline uint64_t node_of_snap(uint32_t slot, uint64_t inode)
{
	return (uint64_t)NODE_SNAP << NODE_KIND_SHIFT | (uint64_t)slot << NODE_SNAP_SHIFT | inode;
}

static inline uint32_t node_snap_slot(uint64_t id)
{
	return (uint32_t)(id >> NODE_SNAP_SHIFT) & NODE_SNAP_SLOT_MAX;
}

static inline uint64_t node_snap_inode(uint64_t id)
{
	return id & (((uint64_t)1 << NODE_SNAP_SHIFT) - 1);
}

uint64_t node_of_root(uint64_t seq, bool by_time);
uint64_t node_root_seq(uint64_t id);
bool node_root_by_time(uint64_t id);

/* ---- The table ------------------------------------------------------------------------------ */

/*
 * An allocated node, embedded first in a view's own struct. References are held by its directory
 * entry, by the kernel (one per lookup) and by requests in progress.
 */
struct node {
	uint64_t id;
	_Atomic(const struct view *) view; /* a record's changes when it becomes a draft */
	atomic_uint_least64_t refs;
	bool ephemeral; /* the kernel holds no reference, so its id may become stale; immutable */
	bool is_kept;   /* by node_table_clear(); changes only between roles */
	void (*free)(struct node *node); /* after the last reference; no lock held */
	struct hash_link link;           /* the table's lock */
};

struct node_table;
[[nodiscard]] int node_table_new(struct node_table **ret);
/* Accepts nullptr. Every node that is left is freed, whatever its references. */
void node_table_free(struct node_table *table);
/* Frees the nodes that are not kept, while no request is being served. Their ids are not reused. */
void node_table_clear(struct node_table *table);
/* At such a time, returns the allocated node after AFTER, which may be nullptr, or nullptr after the last. */
struct node *node_table_next(struct node_table *table, struct node *after);

/*
 * Adds NODE with one reference, the caller's, and an id that is new in this mount. -ENOSPC the
 * table is full.
 */
[[nodiscard]] int node_add(struct node_table *table, struct node *node, const struct view *view,
			   void (*free_node)(struct node *node));
/* The same with the given ID, unless that is 0 or taken. The table allocates only lower ones. */
constexpr uint64_t NODE_CHOSEN_MIN = (uint64_t)1 << (NODE_OFFSET_BITS - 2);
[[nodiscard]] int node_add_as(struct node_table *table, uint64_t id, struct node *node,
			      const struct view *view, void (*free_node)(struct node *node));

/* The chosen id of the record that shows the stored link INODE, or 0 if it has none. */
static inline uint64_t node_of_record(uint64_t inode)
{
	return inode < NODE_CHOSEN_MIN ? 2 * NODE_CHOSEN_MIN + inode : 0;
}

/* Adds a node with a fixed id, before requests are served. Such nodes are found without a lock. */
void node_add_fixed(struct node_table *table, enum node_fixed id, struct node *node,
		    const struct view *view);

/* The node with a new reference, or nullptr. */
struct node *node_get(struct node_table *table, uint64_t id);
/* Likewise for the kernel's references: nullptr for an ephemeral node. */
struct node *node_get_for_kernel(struct node_table *table, uint64_t id);
void node_ref(struct node *node, uint64_t count);
void node_unref(struct node_table *table, struct node *node, uint64_t count);

#endif
