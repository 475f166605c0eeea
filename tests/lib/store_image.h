/* Copies a store's files between disks, and corrupts them as a fuzzer's input directs. Aborts if memory runs out. */
#ifndef PROTOFS_TESTS_LIB_STORE_IMAGE_H
#define PROTOFS_TESTS_LIB_STORE_IMAGE_H

#include <stddef.h>
#include <stdint.h>

#include "base/slice.h"
#include "engine/disk.h"

/* Only blocks that are not zero are kept. */
struct store_image_block {
	uint64_t offset;
	uint8_t bytes[DISK_BLOCK_SIZE];
};

struct store_image_file {
	char path[DISK_PATH_MAX];
	bool is_dir;
	uint64_t size;
	struct store_image_block *blocks;
	size_t block_count;
};

/* Sorted by path: a directory comes before what is in it. */
struct store_image {
	struct store_image_file *files;
	size_t count;
};

void store_image_take(struct store_image *image, struct disk *disk);
/* Without what is in the files. */
void store_image_names(struct store_image *image, struct disk *disk);
/* DISK is empty. */
void store_image_put(const struct store_image *image, struct disk *disk);
/* nullptr: there is none. */
const struct store_image_file *store_image_find(const struct store_image *image, const char *path);
void store_image_done(struct store_image *image);

/*
 * Damages the files of IMAGE on DISK as IN says, to its end: bytes, sizes, names, whole files, and files as they
 * were in OLD. Any input is good. At most DAMAGE_MAX steps. Returns how many had an effect.
 */
constexpr int STORE_DAMAGE_MAX = 64;
unsigned store_damage(const struct store_image *image, const struct store_image *old,
		      struct disk *disk, struct slice *in);

/*
 * Recomputes all checksums on DISK, so that altered content passes them: superblock, catalogue,
 * roots, open and sealed parts, journal. Other files are left alone.
 */
void store_forge(struct disk *disk);

#endif
