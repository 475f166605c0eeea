/* Reads a store's superblock without opening its disk. */
#ifndef PROTOFS_STORE_CONFIG_SUPERBLOCK_FILE_H
#define PROTOFS_STORE_CONFIG_SUPERBLOCK_FILE_H

#include "engine/meta/superblock.h"

/* As superblock_read(), for the open DIRECTORY of a store. */
[[nodiscard]] int superblock_file_read(int directory, struct superblock *ret);

#endif
