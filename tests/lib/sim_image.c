/* The sparse contents of a simulated file. */
#include "tests/lib/sim_image.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <string.h>

#include "base/invariant.h"
#include "tests/lib/sim_alloc.h"

/* Stands for a page that is allocated and all zero. */
static uint8_t zero_page[SIM_PAGE_SIZE];

/* Images share their pages, and copy one before they write to it. */
struct page {
	uint8_t bytes[SIM_PAGE_SIZE];
	atomic_uint users;
};

static atomic_uint *page_users(void *page)
{
	return &((struct page *)page)->users;
}

static void page_put(uint8_t *page)
{
	if (page != zero_page && atomic_fetch_sub(page_users(page), 1) == 1)
		sim_free(page);
}

static void page_free(struct sim_image *image, size_t index)
{
	page_put(image->pages[index]);
	image->pages[index] = NULL;
	image->allocated -= SIM_PAGE_SIZE;
}

/* The first page from INDEX on that is allocated, or page_count. A part is mostly a hole, which is skipped in strides. */
static size_t page_next(const struct sim_image *image, size_t index)
{
	enum { STRIDE = 64 };
	static uint8_t *const none[STRIDE];

	while (index < image->page_count && !image->pages[index]) {
		const bool is_hole = index % STRIDE == 0 && index + STRIDE <= image->page_count &&
				     memcmp((const void *)(image->pages + index),
					    (const void *)none, sizeof(none)) == 0;
		index += is_hole ? STRIDE : 1;
	}
	return index;
}

static void pages_free(struct sim_image *image, size_t from)
{
	for (size_t i = page_next(image, from); i < image->page_count; i = page_next(image, i + 1))
		page_free(image, i);
}

void sim_image_done(struct sim_image *image)
{
	pages_free(image, 0);
	sim_free((void *)image->pages);
	*image = (struct sim_image){0};
}

static void pages_extend(struct sim_image *image, size_t count)
{
	if (count <= image->page_count)
		return;
	size_t more = count + count / 16;
	image->pages = sim_realloc((void *)image->pages, more * sizeof(uint8_t *));
	memset((void *)(image->pages + image->page_count), 0,
	       (more - image->page_count) * sizeof(uint8_t *));
	image->page_count = more;
}

/* Without FROM, the contents are undefined. */
static uint8_t *page_copy(const uint8_t *from)
{
	uint8_t *page = sim_malloc(sizeof(struct page));
	atomic_init(page_users(page), 1);
	if (from)
		memcpy(page, from, SIM_PAGE_SIZE);
	return page;
}

void sim_image_copy(struct sim_image *to, const struct sim_image *from)
{
	*to = (struct sim_image){.allocated = from->allocated, .size = from->size};
	pages_extend(to, from->page_count);
	for (size_t i = page_next(from, 0); i < from->page_count; i = page_next(from, i + 1)) {
		uint8_t *page = from->pages[i];
		if (page != zero_page)
			(void)atomic_fetch_add(page_users(page), 1);
		to->pages[i] = page;
	}
}

void sim_image_read(const struct sim_image *image, void *data, size_t size, uint64_t offset)
{
	uint8_t *out = data;
	while (size) {
		size_t index = (size_t)(offset / SIM_PAGE_SIZE);
		size_t within = (size_t)(offset % SIM_PAGE_SIZE);
		size_t piece = SIM_PAGE_SIZE - within < size ? SIM_PAGE_SIZE - within : size;
		const uint8_t *page = index < image->page_count ? image->pages[index] : NULL;
		if (page)
			memcpy(out, page + within, piece);
		else
			memset(out, 0, piece);
		out += piece;
		offset += piece;
		size -= piece;
	}
}

uint64_t sim_image_next_data(const struct sim_image *image, uint64_t offset)
{
	size_t index = page_next(image, (size_t)(offset / SIM_PAGE_SIZE));

	while (index < image->page_count && image->pages[index] == zero_page)
		index = page_next(image, index + 1);
	if (index >= image->page_count)
		return UINT64_MAX;
	return (uint64_t)index * SIM_PAGE_SIZE > offset ? (uint64_t)index * SIM_PAGE_SIZE : offset;
}

static void page_write(struct sim_image *image, size_t index, const uint8_t *data, size_t size,
		       size_t within)
{
	uint8_t *page = image->pages[index];
	if (!data && page == zero_page)
		return;
	if (page == zero_page || atomic_load(page_users(page)) > 1) {
		image->pages[index] = page_copy(size < SIM_PAGE_SIZE ? page : NULL);
		page_put(page);
		page = image->pages[index];
	}
	if (data)
		memcpy(page + within, data, size);
	else
		memset(page + within, 0, size);
}

void sim_image_write(struct sim_image *image, const void *data, size_t size, uint64_t offset)
{
	const uint8_t *in = data;
	sim_image_reserve(image, offset, size);
	while (size) {
		size_t within = (size_t)(offset % SIM_PAGE_SIZE);
		size_t piece = SIM_PAGE_SIZE - within < size ? SIM_PAGE_SIZE - within : size;
		page_write(image, (size_t)(offset / SIM_PAGE_SIZE), in, piece, within);
		in = in ? in + piece : NULL;
		offset += piece;
		size -= piece;
	}
}

void sim_image_reserve(struct sim_image *image, uint64_t offset, uint64_t size)
{
	size_t end = (size_t)((offset + size + SIM_PAGE_SIZE - 1) / SIM_PAGE_SIZE);
	pages_extend(image, end);
	for (size_t i = (size_t)(offset / SIM_PAGE_SIZE); i < end; i++) {
		if (image->pages[i])
			continue;
		image->pages[i] = zero_page;
		image->allocated += SIM_PAGE_SIZE;
	}
}

uint64_t sim_image_growth(const struct sim_image *image, uint64_t offset, uint64_t size)
{
	uint64_t growth = 0;
	uint64_t end = (offset + size + SIM_PAGE_SIZE - 1) / SIM_PAGE_SIZE;
	for (uint64_t i = offset / SIM_PAGE_SIZE; i < end; i++) {
		if (i >= image->page_count || !image->pages[i])
			growth += SIM_PAGE_SIZE;
	}
	return growth;
}

void sim_image_resize(struct sim_image *image, uint64_t size)
{
	image->size = size;
	size_t within = (size_t)(size % SIM_PAGE_SIZE);
	size_t index = (size_t)(size / SIM_PAGE_SIZE);
	if (within && index < image->page_count && image->pages[index])
		page_write(image, index, NULL, SIM_PAGE_SIZE - within, within);
	pages_free(image, index + (within ? 1 : 0));
	invariant(image->allocated % SIM_PAGE_SIZE == 0);
}
