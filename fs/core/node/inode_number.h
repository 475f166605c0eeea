/*
 * The inode numbers that stat(2) and readdir(3) report.
 *
 * A node id (node.h) has 64 bits, but JavaScript keeps an inode number in a double, which is exact up to 2^53. So ids
 * are mapped into these ranges. The mapping has no state, and therefore gives the same result in every mount.
 *
 *   from          nodes                          position in the range
 *   1             fixed nodes                    the node id
 *   64            files of the tree              inode + spread(incarnation)
 *   2^50 + 64     allocated nodes                by node id
 *   2^50 + 2^48   files in .protofs/data         offset + spread(segment number)
 *   2^50 + 2^49   roots                          by sequence number
 *   2^51          segments, atoms and values     4 * offset + kind + spread(segment number)
 *   2^52          files in snapshots             inode + hash(name of the snapshot)
 *
 * spread() is Fibonacci hashing, which keeps the first N keys more than 1/(3N) of the range apart. So the numbers of
 * atoms are unique while the highest segment number times the largest segment size stays below 2^47.
 */
#ifndef PROTOFS_FS_CORE_NODE_INODE_NUMBER_H
#define PROTOFS_FS_CORE_NODE_INODE_NUMBER_H

#include <stdint.h>

/* Returns 0 for a node in a snapshot, whose id does not determine its number. */
uint64_t inode_number_of(uint64_t id);
/* Whether NUMBER is that of a fixed node other than the top directory. */
bool inode_number_is_view(uint64_t number);

/*
 * Depending on the name serves two kinds of program. An incremental backup recognizes unchanged files in a snapshot
 * that is recreated under the same name, while diff and cp do not take two versions of a file for one file.
 */
uint64_t inode_number_in_snapshot(const char *name, uint64_t inode);

#endif
