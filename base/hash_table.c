/* The intrusive hash table. The bucket array doubles at a load factor of one, and never shrinks. */
#include "base/hash_table.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <xxhash.h>

constexpr int BUCKETS_MIN = 16;

static uint64_t seed;

static void seed_init(void)
{
	if (getrandom(&seed, sizeof(seed), GRND_NONBLOCK) < 0)
		seed = (uintptr_t)&seed; /* early boot: rely on address randomization */
}

static uint32_t hash_key(const void *key, size_t size)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	(void)pthread_once(&once, seed_init);
	return (uint32_t)XXH3_64bits_withSeed(key, size, seed);
}

static struct hash_link *head_of(const struct hash_table *table, size_t hash)
{
	return table->buckets ? table->buckets[hash & table->mask] : table->single;
}

static struct hash_link **bucket_of(struct hash_table *table, size_t hash)
{
	return table->buckets ? &table->buckets[hash & table->mask] : &table->single;
}

static void push(struct hash_table *table, struct hash_link *link)
{
	link->next = head_of(table, link->hash);
	*bucket_of(table, link->hash) = link;
	table->count++;
}

static void try_grow(struct hash_table *table)
{
	size_t size = 2 * (table->buckets ? table->mask + 1 : BUCKETS_MIN);
	struct hash_table grown = {.buckets = calloc(size, sizeof(struct hash_link *)),
				   .mask = size - 1};
	if (!grown.buckets)
		return;
	for (struct hash_link *link = hash_table_next(table, nullptr), *next; link; link = next) {
		next = hash_table_next(table, link);
		push(&grown, link);
	}
	hash_table_done(table);
	*table = grown;
}

void hash_table_done(struct hash_table *table)
{
	free((void *)table->buckets);
	*table = (struct hash_table){};
}

void hash_table_insert(struct hash_table *table, struct hash_link *link, const void *key,
		       size_t size)
{
	if (table->count >= BUCKETS_MIN && table->count > table->mask)
		try_grow(table);
	*link = (struct hash_link){
		.key = key, .key_size = (uint32_t)size, .hash = hash_key(key, size)};
	push(table, link);
}

void hash_table_remove(struct hash_table *table, struct hash_link *link)
{
	struct hash_link **at = bucket_of(table, link->hash);
	while (*at != link)
		at = &(*at)->next;
	*at = link->next;
	table->count--;
}

static struct hash_link *match(struct hash_link *link, uint32_t hash, const void *key, size_t size)
{
	while (link &&
	       (link->hash != hash || link->key_size != size || memcmp(link->key, key, size) != 0))
		link = link->next;
	return link;
}

struct hash_link *hash_table_find(const struct hash_table *table, const void *key, size_t size)
{
	uint32_t hash = hash_key(key, size);
	return match(head_of(table, hash), hash, key, size);
}

struct hash_link *hash_table_find_next(const struct hash_link *link)
{
	return match(link->next, link->hash, link->key, link->key_size);
}

struct hash_link *hash_table_next(const struct hash_table *table, const struct hash_link *link)
{
	struct hash_link *next = link ? link->next : nullptr;
	for (size_t i = link ? (link->hash & table->mask) + 1 : 0; !next && i <= table->mask; i++)
		next = head_of(table, i);
	return next;
}

void hash_table_free_all(struct hash_table *table, size_t offset)
{
	const size_t chains = table->buckets ? table->mask + 1 : 1;

	for (size_t i = 0; i < chains; i++) {
		for (struct hash_link *link = head_of(table, i), *next; link; link = next) {
			next = link->next;
			free(hash_link_entry(link, offset));
		}
	}
	hash_table_done(table);
}
