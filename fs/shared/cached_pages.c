/* The versions of the files whose pages the kernel has; see cached_pages.h. */
#include "fs/shared/cached_pages.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/hash.h"

constexpr int SLOTS = 1 << 17;

struct slot {
	atomic_uint_least64_t confirmed; /* a ticket */
	atomic_uint writers, past_writers;
};

struct cached_pages {
	uint64_t role; /* changes only while no request is served */
	struct slot slots[SLOTS];
};

int cached_pages_new(struct cached_pages **ret)
{
	struct cached_pages *pages = calloc(1, sizeof(*pages));

	if (!pages)
		return -ENOMEM;
	*ret = pages;
	return 0;
}

void cached_pages_free(struct cached_pages *pages)
{
	free(pages);
}

uint64_t cached_pages_ticket(const struct cached_pages *pages, uint64_t id, uint64_t version)
{
	const struct slot *slot = &pages->slots[id % SLOTS];

	if (slot->writers > 0)
		return 0;
	const uint64_t state[] = {id, version, pages->role, slot->past_writers};
	return hash64_of(state, sizeof(state));
}

bool cached_pages_are_current(const struct cached_pages *pages, uint64_t id, uint64_t ticket)
{
	return ticket != 0 && pages->slots[id % SLOTS].confirmed == ticket;
}

void cached_pages_confirm(struct cached_pages *pages, uint64_t id, uint64_t ticket)
{
	pages->slots[id % SLOTS].confirmed = ticket;
}

void cached_pages_add_writer(struct cached_pages *pages, uint64_t id)
{
	pages->slots[id % SLOTS].writers++;
}

void cached_pages_remove_writer(struct cached_pages *pages, uint64_t id)
{
	pages->slots[id % SLOTS].past_writers++;
	pages->slots[id % SLOTS].writers--;
}

void cached_pages_next_role(struct cached_pages *pages)
{
	pages->role++;
}
