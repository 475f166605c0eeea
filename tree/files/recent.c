/* A direct-mapped cache of recently logged pages. */
#include "tree/files/recent.h"

#include <stdlib.h>
#include <string.h>

/* Near RECENT_SLOTS divided by the golden ratio, which spreads the starts of files evenly. */
constexpr int FILE_STRIDE = 1265;

struct recent_page {
	struct recent_key key;
	uint8_t bytes[PAGE_SIZE_];
};

void recent_init(struct recent_pages *recent)
{
	memset(recent, 0, sizeof(*recent));
	mutex_init(&recent->lock, "tree.recent");
}

void recent_done(struct recent_pages *recent)
{
	for (size_t i = 0; i < RECENT_SLOTS; i++)
		free(recent->slots[i]);
	mutex_done(&recent->lock);
}

static size_t slot_of(const struct recent_key *key)
{
	return (size_t)((key->serial * FILE_STRIDE + key->number) % RECENT_SLOTS);
}

static const uint8_t *find(const struct recent_pages *recent, const struct recent_key *key)
{
	const struct recent_page *page = recent->slots[slot_of(key)];

	if (!page || page->key.serial != key->serial ||
	    page->key.stored.pointer != key->stored.pointer ||
	    page->key.stored.missing != key->stored.missing)
		return nullptr;
	return page->bytes;
}

void recent_put(struct recent_pages *recent, const struct recent_key *key, const uint8_t *bytes)
{
	struct recent_page **slot = &recent->slots[slot_of(key)];

	mutex_lock(&recent->lock);
	if (!*slot)
		*slot = malloc(sizeof(**slot));
	if (*slot) {
		(*slot)->key = *key;
		memcpy((*slot)->bytes, bytes, PAGE_SIZE_);
	}
	mutex_unlock(&recent->lock);
}

bool recent_get(struct recent_pages *recent, const struct recent_key *key, size_t offset,
		size_t size, uint8_t *ret_bytes)
{
	mutex_lock(&recent->lock);
	const uint8_t *copy = find(recent, key);
	const bool found = copy != nullptr;
	if (found)
		memcpy(ret_bytes, copy + offset, size);
	mutex_unlock(&recent->lock);
	return found;
}

bool recent_equals(struct recent_pages *recent, const struct recent_key *key, const uint8_t *bytes)
{
	mutex_lock(&recent->lock);
	const uint8_t *copy = find(recent, key);
	const bool equal = copy && memcmp(copy, bytes, PAGE_SIZE_) == 0;
	mutex_unlock(&recent->lock);
	return equal;
}
