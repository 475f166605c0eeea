/*
 * The directories of records (tree/records/nested.h) appear below three *tops*: atoms/in, atoms/by-name and
 * .protofs/data/records. A directory has a node id of kind NODE_NESTED for each of them.
 *
 * One string, its *key*, identifies a name in any of those directories. In a top, it is the name.
 * Below, it is "INODE/name", with the directory's inode number. The dispatcher passes keys to the
 * views, so staged files, drafts and invalidations need not know of directories.
 */
#ifndef PROTOFS_FS_CORE_NODE_NAME_KEY_H
#define PROTOFS_FS_CORE_NODE_NAME_KEY_H

#include "fs/core/node/node.h"

/* A name that is too long is cut, but stays too long. */
constexpr int NAME_KEY_SIZE = sizeof("26388279066624/") + 256;

/* The key of NAME in DIRECTORY, an inode. Returns RET, or NAME in the top. */
const char *name_key(uint64_t directory, const char *name, char ret[static NAME_KEY_SIZE]);
/* Its two parts. */
uint64_t name_key_directory(const char *key);
const char *name_key_leaf(const char *key);

/* The node id of DIRECTORY below TOP. For TREE_NAMES, that is TOP. */
uint64_t node_of_names(uint64_t top, uint64_t directory);
/* The two parts of such an id. Any other node is its own top. */
uint64_t node_top(uint64_t id);
uint64_t node_names_directory(uint64_t id);
/* As node_get() of the top of ID, or nullptr if that is a computed id. */
struct node *node_get_top(struct node_table *table, uint64_t id);

#endif
