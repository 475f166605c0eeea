/* The block cache's index and its 2Q replacement policy. */
#include "cloud/read/block_cache_table.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/fd.h"

enum {
	AGAIN_MS = 5000,     /* longer than one reader takes from a block's beginning to its end */
	SCAN_MS = 60 * 1000, /* entries replaced faster than this indicate a scan */
	GONE_MIN = 32,
	GONE_MAX = 4096,
};

/* ---- The two lists ---- */

static struct cache_list *list_of(struct cache_table *table, const struct cache_entry *entry)
{
	return entry->main ? &table->main : &table->probation;
}

static void list_push(struct cache_list *list, struct cache_entry *entry)
{
	entry->newer = NULL;
	entry->older = list->newest;
	if (list->newest)
		list->newest->newer = entry;
	else
		list->oldest = entry;
	list->newest = entry;
	list->bytes += entry->disk;
}

static void list_take(struct cache_list *list, struct cache_entry *entry)
{
	if (entry->older)
		entry->older->newer = entry->newer;
	else
		list->oldest = entry->newer;
	if (entry->newer)
		entry->newer->older = entry->older;
	else
		list->newest = entry->older;
	list->bytes -= entry->disk;
}

/* ---- The ghost list of evicted ids ---- */

static bool was_here(const struct cache_table *table, const struct hash *id)
{
	for (size_t i = 0; i < table->gone_count; i++) {
		if (hash_equal(&table->gone[i], id))
			return true;
	}
	return false;
}

static void remember_name(struct cache_table *table, const struct hash *id)
{
	table->gone[table->gone_next] = *id;
	table->gone_next = (table->gone_next + 1) % table->gone_max;
	if (table->gone_count < table->gone_max)
		table->gone_count++;
}

/* ---- Interface ---- */

int cache_table_init(struct cache_table *table, uint64_t size_max, uint64_t block_size)
{
	uint64_t gone = block_size ? size_max / block_size / 2 : GONE_MIN;
	gone = gone < GONE_MIN ? GONE_MIN : gone > GONE_MAX ? GONE_MAX : gone;
	*table = (struct cache_table){
		.size_max = size_max,
		.gone = calloc(gone, sizeof(struct hash)),
		.gone_max = (size_t)gone,
	};
	return table->gone ? 0 : -ENOMEM;
}

void cache_entry_free(struct cache_entry *entry)
{
	if (!entry)
		return;
	if (entry->unnamed)
		fd_close(&entry->fd);
	free(entry->sums);
	free(entry);
}

static void free_list(struct cache_list *list)
{
	while (list->oldest) {
		struct cache_entry *entry = list->oldest;
		list->oldest = entry->newer;
		cache_entry_free(entry);
	}
}

void cache_table_done(struct cache_table *table)
{
	free_list(&table->probation);
	free_list(&table->main);
	hash_table_done(&table->by_id);
	free(table->gone);
	*table = (struct cache_table){0};
}

struct cache_entry *cache_table_find(const struct cache_table *table, const struct hash *id)
{
	return HASH_ENTRY(hash_table_find(&table->by_id, id, sizeof(*id)), struct cache_entry,
			  link);
}

void cache_table_insert(struct cache_table *table, struct cache_entry *entry, uint64_t now_ms)
{
	entry->main = was_here(table, &entry->id);
	entry->admitted_ms = now_ms;
	entry->served = 0;
	list_push(list_of(table, entry), entry);
	hash_table_insert(&table->by_id, &entry->link, &entry->id, sizeof(entry->id));
}

void cache_table_touch(struct cache_table *table, struct cache_entry *entry, uint64_t size,
		       uint64_t now_ms)
{
	entry->served += size;
	bool again = now_ms - entry->admitted_ms >= AGAIN_MS ||
		     entry->served > entry->file.head.size + entry->file.head.size / 2;
	if (entry->main || again)
		cache_table_promote(table, entry);
}

void cache_table_promote(struct cache_table *table, struct cache_entry *entry)
{
	list_take(list_of(table, entry), entry);
	entry->main = true;
	list_push(&table->main, entry);
}

static struct cache_entry *oldest_free(const struct cache_list *list)
{
	struct cache_entry *entry = list->oldest;
	while (entry && (entry->pins || entry->busy || entry->lent))
		entry = entry->newer;
	return entry;
}

struct cache_entry *cache_table_victim(const struct cache_table *table)
{
	bool probation_first = table->probation.bytes >= table->size_max / 4;
	const struct cache_list *first = probation_first ? &table->probation : &table->main;
	const struct cache_list *second = probation_first ? &table->main : &table->probation;
	struct cache_entry *entry = oldest_free(first);
	return entry ? entry : oldest_free(second);
}

struct cache_entry *cache_table_coldest(const struct cache_table *table)
{
	struct cache_entry *entry = oldest_free(&table->probation);
	return entry ? entry : oldest_free(&table->main);
}

bool cache_table_is_worth(const struct cache_table *table, const struct hash *id, uint64_t now_ms)
{
	const struct cache_entry *victim = cache_table_victim(table);
	return !victim || victim->main || now_ms - victim->admitted_ms >= SCAN_MS ||
	       was_here(table, id);
}

void cache_table_pass(struct cache_table *table, const struct hash *id)
{
	if (!was_here(table, id))
		remember_name(table, id);
}

void cache_table_remove(struct cache_table *table, struct cache_entry *entry, bool remember)
{
	hash_table_remove(&table->by_id, &entry->link);
	list_take(list_of(table, entry), entry);
	if (remember && !entry->main)
		remember_name(table, &entry->id);
}

struct cache_entry *cache_table_next(const struct cache_table *table,
				     const struct cache_entry *entry)
{
	if (!entry)
		return table->probation.oldest ? table->probation.oldest : table->main.oldest;
	if (entry->newer || entry->main)
		return entry->newer;
	return table->main.oldest;
}
