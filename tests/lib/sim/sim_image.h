/* The sparse bytes of a simulated file. Out of memory ends the test. */
#ifndef PROTOFS_TESTS_LIB_SIM_SIM_IMAGE_H
#define PROTOFS_TESTS_LIB_SIM_SIM_IMAGE_H

#include <stddef.h>
#include <stdint.h>

constexpr int SIM_PAGE_SIZE = 4096;

/* Zeroed: empty. */
struct sim_image {
	struct sim_table **tables; /* nullptr where nothing was written */
	size_t table_count;
	uint64_t allocated; /* bytes of pages that were written or reserved */
	uint64_t size;
};

void sim_image_done(struct sim_image *image);
void sim_image_copy(struct sim_image *to, const struct sim_image *from);

/* Zeros where nothing was written, also beyond the size. */
void sim_image_read(const struct sim_image *image, void *data, size_t size, uint64_t offset);
/* Whether a range within one page equals DATA. DATA nullptr: zeros. */
bool sim_image_holds(const struct sim_image *image, const void *data, size_t size, uint64_t offset);
/* As disk_ops.next_data. */
uint64_t sim_image_next_data(const struct sim_image *image, uint64_t offset);
/* DATA nullptr: zeros. Does not change the size. */
void sim_image_write(struct sim_image *image, const void *data, size_t size, uint64_t offset);
/* Counts the pages of a range as allocated. */
void sim_image_reserve(struct sim_image *image, uint64_t offset, uint64_t size);
/* By how much such a reservation would make the image grow. */
uint64_t sim_image_growth(const struct sim_image *image, uint64_t offset, uint64_t size);
/* Sets the size; bytes beyond it are forgotten. */
void sim_image_resize(struct sim_image *image, uint64_t size);

#endif
