/* The block cache's table and its replacement policy. */
#include "cloud/read/block_cache_table.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>

#include "base/fd.h"
#include "base/le.h"

constexpr uint64_t SCAN_NS = UINT64_C(60) * 1000 * 1000 * 1000; /* a scan replaces entries faster */
constexpr uint64_t AHEAD_SIZE = 64 << 20; /* for read-ahead in a cache that is full of hot data */

/* A scan is fast once it is BURST_SIZE ahead of a reader at 40 MB/s. The disk could slow it down. */
constexpr int BURST_SIZE = 256 << 20;
constexpr int BURST_MAX = 2 * BURST_SIZE;
constexpr int BURST_NS_PER_BYTE = 25;
constexpr int USE_SLOTS = 64;
constexpr int GHOST_SETS = 1 << 14;
constexpr int GHOST_WAYS = 8;

struct cache_ghost {
	uint64_t tag;
	uint64_t traffic; /* the table's at the last use; 0: a free slot */
	struct cache_use use;
};

/* ---- Entries ---- */

struct cache_entry *cache_entry_new(const struct hash *id, const struct block_key *key)
{
	struct cache_entry *entry = malloc(sizeof(*entry));

	if (entry)
		*entry = (struct cache_entry){.id = *id,
					      .block = {key->segment, key->position},
					      .from = (uint32_t)key->from,
					      .to = (uint32_t)key->to,
					      .kind = key->kind,
					      .fd = -1};
	return entry;
}

void cache_entry_free(struct cache_entry *entry)
{
	if (!entry)
		return;
	fd_close(&entry->fd);
	free(entry->sums);
	free(entry);
}

char *cache_entry_key(const struct cache_entry *entry, char text[static BLOCK_KEY_MAX + 1])
{
	const struct block_key key = {.kind = entry->kind,
				      .segment = entry->block.segment,
				      .position = entry->block.position,
				      .from = entry->from,
				      .to = entry->to};
	return block_key_format(&key, text);
}

static void list_push(struct cache_list *list, struct cache_entry *entry)
{
	entry->newer = nullptr;
	entry->older = list->newest;
	if (list->newest)
		list->newest->newer = entry;
	else
		list->oldest = entry;
	list->newest = entry;
	list->bytes += entry->disk;
	list->count++;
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
	list->count--;
}

/* ---- Reads, and the ghosts that remember them ---- */

static uint64_t slot_size(uint64_t object_size)
{
	return (object_size + USE_SLOTS - 1) / USE_SLOTS;
}

static void use_add(struct cache_use *use, uint64_t object_size, uint64_t offset, uint64_t size)
{
	const uint64_t first = offset / slot_size(object_size);
	const uint64_t last = (offset + size - 1) / slot_size(object_size);

	use->seen |= UINT64_MAX << first & UINT64_MAX >> (USE_SLOTS - 1 - last);
	use->served += size;
}

/* The margin allows for neighbouring reads, which share a page. */
static bool use_repeats(const struct cache_use *use, uint64_t object_size)
{
	const uint64_t seen = (uint64_t)__builtin_popcountll(use->seen) * slot_size(object_size);

	return use->served > seen + seen * 5 / 8;
}

/* The ghost of ID, or else the one that it would replace. */
static struct cache_ghost *ghost_slot(const struct cache_table *table, const struct hash *id)
{
	struct cache_ghost *set =
		table->ghosts + load_le64(id->bytes + 8) % GHOST_SETS * GHOST_WAYS;
	struct cache_ghost *oldest = set;

	for (size_t i = 0; i < GHOST_WAYS; i++) {
		if (set[i].tag == load_le64(id->bytes))
			return &set[i];
		if (set[i].traffic < oldest->traffic)
			oldest = &set[i];
	}
	return oldest;
}

static struct cache_use ghost_get(const struct cache_table *table, const struct hash *id)
{
	const struct cache_ghost *ghost = ghost_slot(table, id);
	const bool found = ghost->tag == load_le64(id->bytes) &&
			   table->traffic - ghost->traffic <= table->reach;

	return found ? ghost->use : (struct cache_use){};
}

static void ghost_put(struct cache_table *table, const struct hash *id, struct cache_use use)
{
	*ghost_slot(table, id) = (struct cache_ghost){load_le64(id->bytes), table->traffic, use};
}

static uint64_t burst_at(const struct cache_table *table, uint64_t now_ns)
{
	return table->burst - MIN((now_ns - table->burst_ns) / BURST_NS_PER_BYTE, table->burst);
}

static void add_traffic(struct cache_table *table, uint64_t size, uint64_t now_ns)
{
	table->traffic += size;
	table->burst = MIN(burst_at(table, now_ns) + size, BURST_MAX);
	table->burst_ns = now_ns;
}

void cache_table_read(struct cache_table *table, const struct hash *id, uint64_t object_size,
		      uint64_t offset, uint64_t size, uint64_t now_ns)
{
	if (offset >= object_size || size == 0)
		return;
	if (size > object_size - offset)
		size = object_size - offset;
	struct cache_entry *entry = cache_table_find(table, id);
	struct cache_use use = entry ? entry->use : ghost_get(table, id);

	use_add(&use, object_size, offset, size);
	if (!entry || entry->list == CACHE_PROBATION)
		add_traffic(table, size, now_ns);
	if (!entry) {
		ghost_put(table, id, use);
		return;
	}
	entry->use = use;
	entry->used_ns = now_ns;
	if (entry->list == CACHE_MAIN || use_repeats(&use, object_size))
		cache_table_promote(table, entry);
}

bool cache_table_is_reread(const struct cache_table *table, const struct hash *id,
			   uint64_t object_size)
{
	const struct cache_entry *entry = cache_table_find(table, id);
	const struct cache_use use = ghost_get(table, id);

	return entry ? entry->list == CACHE_MAIN : use_repeats(&use, object_size);
}

/* ---- The table ---- */

int cache_table_init(struct cache_table *table, uint64_t size_max)
{
	*table = (struct cache_table){
		.size_max = size_max,
		.size_first = size_max,
		.reach = size_max / 2,
		.ghosts = calloc((size_t)GHOST_SETS * GHOST_WAYS, sizeof(struct cache_ghost)),
	};
	return table->ghosts ? 0 : -ENOMEM;
}

void cache_table_done(struct cache_table *table)
{
	for (size_t i = 0; i < CACHE_LISTS; i++) {
		while (table->lists[i].oldest) {
			struct cache_entry *entry = table->lists[i].oldest;
			table->lists[i].oldest = entry->newer;
			cache_entry_free(entry);
		}
	}
	hash_table_done(&table->by_id);
	hash_table_done(&table->by_block);
	free(table->ghosts);
	*table = (struct cache_table){};
}

uint64_t cache_table_size(const struct cache_table *table)
{
	return table->lists[CACHE_PROBATION].bytes + table->lists[CACHE_MAIN].bytes +
	       table->surplus;
}

uint64_t cache_table_probation_max(const struct cache_table *table)
{
	const uint64_t cold =
		table->size_max - MIN(table->lists[CACHE_MAIN].bytes, table->size_max);
	const uint64_t most = MIN(table->size_max / 4, table->size_first);
	const uint64_t wanted = MAX(cold / 2, AHEAD_SIZE);

	return MIN(wanted, most);
}

struct cache_entry *cache_table_find(const struct cache_table *table, const struct hash *id)
{
	struct hash_link *link = hash_table_find(&table->by_id, id, sizeof(*id));
	struct cache_entry *entry = HASH_ENTRY(link, struct cache_entry, by_id);
	struct hash_link *own = entry && entry->list == CACHE_LENT ? hash_table_find_next(link)
								   : nullptr;

	return own ? HASH_ENTRY(own, struct cache_entry, by_id) : entry;
}

struct cache_entry *cache_table_next(const struct cache_table *table,
				     const struct cache_entry *entry)
{
	struct cache_entry *next = entry ? entry->newer : nullptr;

	for (size_t i = entry ? (size_t)entry->list + 1 : 0; !next && i < CACHE_LISTS; i++)
		next = table->lists[i].oldest;
	return next;
}

struct cache_entry *cache_table_next_of(const struct cache_table *table,
					const struct cache_block *block,
					const struct cache_entry *entry)
{
	struct hash_link *link = entry ? hash_table_find_next(&entry->by_block)
				       : hash_table_find(&table->by_block, block, sizeof(*block));
	return HASH_ENTRY(link, struct cache_entry, by_block);
}

void cache_table_insert(struct cache_table *table, struct cache_entry *entry)
{
	entry->use = ghost_get(table, &entry->id);
	if (entry->list == CACHE_PROBATION && use_repeats(&entry->use, entry->size))
		entry->list = CACHE_MAIN;
	list_push(&table->lists[entry->list], entry);
	hash_table_insert(&table->by_id, &entry->by_id, &entry->id, sizeof(entry->id));
	hash_table_insert(&table->by_block, &entry->by_block, &entry->block, sizeof(entry->block));
}

void cache_table_remove(struct cache_table *table, struct cache_entry *entry, bool remember)
{
	hash_table_remove(&table->by_id, &entry->by_id);
	hash_table_remove(&table->by_block, &entry->by_block);
	list_take(&table->lists[entry->list], entry);
	table->surplus -= entry->surplus;
	if (!remember)
		return;
	if (entry->disk > entry->use.served)
		table->traffic += entry->disk - entry->use.served;
	ghost_put(table, &entry->id, entry->use);
}

void cache_table_charge(struct cache_table *table, struct cache_entry *entry, uint64_t disk,
			uint64_t surplus)
{
	table->surplus += surplus - entry->surplus;
	entry->surplus = (uint32_t)surplus;
	table->lists[entry->list].bytes -= entry->disk;
	entry->disk = (uint32_t)disk;
	table->lists[entry->list].bytes += entry->disk;
}

void cache_table_move(struct cache_table *table, struct cache_entry *entry, enum cache_list_id list)
{
	list_take(&table->lists[entry->list], entry);
	entry->list = list;
	list_push(&table->lists[list], entry);
}

void cache_table_promote(struct cache_table *table, struct cache_entry *entry)
{
	if (entry->list == CACHE_PROBATION || entry->list == CACHE_MAIN)
		cache_table_move(table, entry, CACHE_MAIN);
}

/* ---- Victims ---- */

static struct cache_entry *oldest_free(const struct cache_list *list)
{
	struct cache_entry *entry = list->oldest;
	while (entry && (entry->readers || entry->busy))
		entry = entry->newer;
	return entry;
}

struct cache_entry *cache_table_coldest(const struct cache_table *table)
{
	struct cache_entry *entry = oldest_free(&table->lists[CACHE_PROBATION]);
	return entry ? entry : oldest_free(&table->lists[CACHE_MAIN]);
}

struct cache_entry *cache_table_victim(const struct cache_table *table)
{
	const bool spared = table->lists[CACHE_PROBATION].bytes < cache_table_probation_max(table);
	struct cache_entry *entry = spared ? oldest_free(&table->lists[CACHE_MAIN]) : nullptr;

	return entry ? entry : cache_table_coldest(table);
}

bool cache_table_admits(const struct cache_table *table, bool fits, uint64_t now_ns)
{
	const struct cache_entry *victim = cache_table_victim(table);

	if (table->lists[CACHE_PROBATION].bytes >= table->size_first &&
	    burst_at(table, now_ns) > BURST_SIZE)
		return false;
	return fits ||
	       (victim && victim->list == CACHE_PROBATION && now_ns - victim->used_ns >= SCAN_NS);
}
