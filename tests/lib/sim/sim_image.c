/* The sparse contents of a simulated file. A part is mostly a hole, so the page table has two levels. */
#include "tests/lib/sim/sim_image.h"

#include <stdatomic.h>
#include <string.h>

#include "base/slice.h"
#include "tests/lib/sim/sim_alloc.h"

constexpr int TABLE_PAGES = 256;

/* Images share their pages and tables, and copy one before they change it. */
struct page {
	uint8_t bytes[SIM_PAGE_SIZE];
	atomic_uint users;
};

struct sim_table {
	struct page *pages[TABLE_PAGES];
	atomic_uint users;
};

/* Stands for a page that is allocated and all zero. */
static struct page zero_page;

static bool has_data(const struct page *page)
{
	return page && page != &zero_page;
}

static void page_unref(struct page *page)
{
	if (has_data(page) && atomic_fetch_sub(&page->users, 1) == 1)
		sim_free(page);
}

static void table_unref(struct sim_table *table)
{
	if (!table || atomic_fetch_sub(&table->users, 1) > 1)
		return;
	for (size_t i = 0; i < TABLE_PAGES; i++)
		page_unref(table->pages[i]);
	sim_free(table);
}

/* FROM may be nullptr. */
static struct sim_table *table_copy(const struct sim_table *from)
{
	struct sim_table *table = sim_calloc(sizeof(*table));
	atomic_init(&table->users, 1);
	for (size_t i = 0; from && i < TABLE_PAGES; i++) {
		table->pages[i] = from->pages[i];
		if (has_data(from->pages[i]))
			(void)atomic_fetch_add(&from->pages[i]->users, 1);
	}
	return table;
}

static void tables_extend(struct sim_image *image, size_t count)
{
	if (count <= image->table_count)
		return;
	image->tables = sim_realloc((void *)image->tables, count * sizeof(struct sim_table *));
	memset((void *)(image->tables + image->table_count), 0,
	       (count - image->table_count) * sizeof(struct sim_table *));
	image->table_count = count;
}

/* nullptr in a hole. */
static const struct page *page_find(const struct sim_image *image, size_t index)
{
	const size_t table = index / TABLE_PAGES;
	if (table >= image->table_count || !image->tables[table])
		return nullptr;
	return image->tables[table]->pages[index % TABLE_PAGES];
}

/* The entry of a page, in a table that no other image uses. */
static struct page **page_entry(struct sim_image *image, size_t index)
{
	tables_extend(image, index / TABLE_PAGES + 1);
	struct sim_table **table = &image->tables[index / TABLE_PAGES], *old = *table;
	if (!old || atomic_load(&old->users) > 1) {
		*table = table_copy(old);
		table_unref(old);
	}
	return &(*table)->pages[index % TABLE_PAGES];
}

/* The first allocated page from INDEX on, or SIZE_MAX. */
static size_t page_next(const struct sim_image *image, size_t index)
{
	size_t first = index % TABLE_PAGES;
	for (size_t at = index / TABLE_PAGES; at < image->table_count; at++, first = 0) {
		const struct sim_table *table = image->tables[at];
		for (size_t i = first; table && i < TABLE_PAGES; i++) {
			if (table->pages[i])
				return at * TABLE_PAGES + i;
		}
	}
	return SIZE_MAX;
}

/* How many of SIZE bytes at OFFSET lie in the first page. */
static size_t page_piece(uint64_t offset, size_t size)
{
	const size_t room = SIM_PAGE_SIZE - offset % SIM_PAGE_SIZE;
	return room < size ? room : size;
}

/* The range lies within one allocated page. */
static void page_write(struct sim_image *image, const uint8_t *data, size_t size, uint64_t offset)
{
	if (!data && !has_data(page_find(image, offset / SIM_PAGE_SIZE)))
		return;
	struct page **page = page_entry(image, offset / SIM_PAGE_SIZE), *old = *page;
	if (old == &zero_page || atomic_load(&old->users) > 1) {
		*page = sim_malloc(sizeof(**page));
		atomic_init(&(*page)->users, 1);
		if (size < SIM_PAGE_SIZE)
			memcpy((*page)->bytes, old->bytes, SIM_PAGE_SIZE);
		page_unref(old);
	}
	memcpy((*page)->bytes + offset % SIM_PAGE_SIZE, data ? data : zero_page.bytes, size);
}

void sim_image_done(struct sim_image *image)
{
	for (size_t i = 0; i < image->table_count; i++)
		table_unref(image->tables[i]);
	sim_free((void *)image->tables);
	*image = (struct sim_image){};
}

void sim_image_copy(struct sim_image *to, const struct sim_image *from)
{
	*to = (struct sim_image){.allocated = from->allocated, .size = from->size};
	tables_extend(to, from->table_count);
	for (size_t i = 0; i < from->table_count; i++) {
		if (!from->tables[i])
			continue;
		to->tables[i] = from->tables[i];
		(void)atomic_fetch_add(&from->tables[i]->users, 1);
	}
}

void sim_image_read(const struct sim_image *image, void *data, size_t size, uint64_t offset)
{
	uint8_t *out = data;
	while (size) {
		const size_t piece = page_piece(offset, size);
		const struct page *page = page_find(image, offset / SIM_PAGE_SIZE);
		if (has_data(page))
			memcpy(out, page->bytes + offset % SIM_PAGE_SIZE, piece);
		else
			memset(out, 0, piece);
		out += piece;
		offset += piece;
		size -= piece;
	}
}

bool sim_image_holds(const struct sim_image *image, const void *data, size_t size, uint64_t offset)
{
	const struct page *page = page_find(image, offset / SIM_PAGE_SIZE);
	if (!has_data(page))
		return !data || slice_is_zero((struct slice){.data = data, .size = size});
	return memcmp(page->bytes + offset % SIM_PAGE_SIZE, data ? data : zero_page.bytes, size) ==
	       0;
}

uint64_t sim_image_next_data(const struct sim_image *image, uint64_t offset)
{
	size_t index = page_next(image, offset / SIM_PAGE_SIZE);

	while (page_find(image, index) == &zero_page)
		index = page_next(image, index + 1);
	if (index == SIZE_MAX)
		return UINT64_MAX;
	return (uint64_t)index * SIM_PAGE_SIZE > offset ? (uint64_t)index * SIM_PAGE_SIZE : offset;
}

void sim_image_write(struct sim_image *image, const void *data, size_t size, uint64_t offset)
{
	const uint8_t *in = data;
	sim_image_reserve(image, offset, size);
	while (size) {
		const size_t piece = page_piece(offset, size);
		page_write(image, in, piece, offset);
		in = in ? in + piece : nullptr;
		offset += piece;
		size -= piece;
	}
}

void sim_image_reserve(struct sim_image *image, uint64_t offset, uint64_t size)
{
	const size_t end = (offset + size + SIM_PAGE_SIZE - 1) / SIM_PAGE_SIZE;
	for (size_t i = offset / SIM_PAGE_SIZE; i < end; i++) {
		if (page_find(image, i))
			continue;
		*page_entry(image, i) = &zero_page;
		image->allocated += SIM_PAGE_SIZE;
	}
}

uint64_t sim_image_growth(const struct sim_image *image, uint64_t offset, uint64_t size)
{
	const size_t end = (offset + size + SIM_PAGE_SIZE - 1) / SIM_PAGE_SIZE;
	uint64_t growth = 0;
	for (size_t i = offset / SIM_PAGE_SIZE; i < end; i++) {
		if (!page_find(image, i))
			growth += SIM_PAGE_SIZE;
	}
	return growth;
}

void sim_image_resize(struct sim_image *image, uint64_t size)
{
	const size_t kept = (size + SIM_PAGE_SIZE - 1) / SIM_PAGE_SIZE;

	image->size = size;
	if (size % SIM_PAGE_SIZE)
		page_write(image, nullptr, page_piece(size, SIM_PAGE_SIZE), size);
	for (size_t i = page_next(image, kept); i != SIZE_MAX; i = page_next(image, i + 1)) {
		struct page **page = page_entry(image, i);
		page_unref(*page);
		*page = nullptr;
		image->allocated -= SIM_PAGE_SIZE;
	}
}
