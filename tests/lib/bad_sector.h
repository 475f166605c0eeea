/*
 * Makes one block of one file unreadable. As on a real disk, overwriting the whole block repairs it, while a partial
 * write or any read that includes it fails.
 */
#ifndef PROTOFS_TESTS_LIB_BAD_SECTOR_H
#define PROTOFS_TESTS_LIB_BAD_SECTOR_H

#include <stdint.h>

#include "engine/disk.h"

constexpr uint32_t BAD_SECTOR_FOREVER = UINT32_MAX;

/*
 * From now on the next TIMES reads of the block at OFFSET (a multiple of DISK_BLOCK_SIZE) of PATH fail with -EIO. One at a time, of one
 * disk in the process; no file of DISK may be open.
 */
void bad_sector_make(struct disk *disk, const char *path, uint64_t offset, uint32_t times);
/* Makes BLOCKS blocks from the bad one on fail, for reads only. */
void bad_sector_widen(uint32_t blocks);
/* It can be read again. */
void bad_sector_pass(void);
/* How many reads have failed since. DISK is as before; no file of it may be open. */
uint32_t bad_sector_end(struct disk *disk);

#endif
