/* Runs fsck, asserts that it completes, and captures its findings for searching. Not reentrant. */
#ifndef PROTOFS_TESTS_LIB_FSCK_TOLD_H
#define PROTOFS_TESTS_LIB_FSCK_TOLD_H

#include "engine/disk.h"
#include "engine/engine.h"

/* The findings of the last one, a line each; "fixed: " before those that are. */
extern char fsck_told[64 << 10];

/* Checks the store on DISK and, with REPAIR, repairs it. No engine may have it open. */
struct engine_fsck_result fsck_telling(struct disk *disk, bool deep, bool repair);
/* The same for a repair with ALLOW_DATA_LOSS. */
struct engine_fsck_result fsck_allowing_loss(struct disk *disk);

#endif
