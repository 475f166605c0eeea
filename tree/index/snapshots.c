/* The index's table of snapshots, which mirrors the SNAPSHOT items for lookups by name and number. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "tree/index/index.h"

constexpr int TIME_SIZE = 8;
constexpr int FLAG_SCHEDULED = 1;
constexpr int FLAG_RESCUE = 0x40;
constexpr int FLAG_UNDO = 0x80;

struct snapshot_entry {
	struct hash_link by_name, by_number;
	struct tree_snapshot snapshot;
};

size_t snapshot_store(const struct tree_snapshot *snapshot, uint8_t *out)
{
	const size_t size = strlen(snapshot->name);

	store_le64(out, (uint64_t)snapshot->time_ns);
	memcpy(out + TIME_SIZE, snapshot->name, size + 1);
	if (!snapshot->scheduled)
		return TIME_SIZE + size;
	out[TIME_SIZE + size + 1] = FLAG_SCHEDULED | (snapshot->undo ? FLAG_UNDO : 0);
	const size_t stamp_at = TIME_SIZE + size + SNAPSHOT_FLAGS_SIZE;
	if (stamp_at > TREE_NAME_MAX)
		return stamp_at;
	store_le64(out + stamp_at, (uint64_t)snapshot->stamp_ns);
	return stamp_at + TIME_SIZE;
}

bool snapshot_parse(const struct item *item, struct tree_snapshot *ret)
{
	*ret = (struct tree_snapshot){.number = key_rest(item->key)};
	if (item->value.size <= TIME_SIZE || item->value.size > TIME_SIZE + TREE_NAME_MAX)
		return false;
	const size_t size = item->value.size - TIME_SIZE;
	ret->time_ns = (int64_t)load_le64(item->value.data);
	memcpy(ret->name, item->value.data + TIME_SIZE, size);
	const size_t flags_at = strlen(ret->name) + 1;
	ret->scheduled = flags_at < size && (ret->name[flags_at] & FLAG_SCHEDULED);
	ret->undo = ret->scheduled && ((uint8_t)ret->name[flags_at] & FLAG_UNDO);
	ret->rescue = ret->undo && (ret->name[flags_at] & FLAG_RESCUE);
	ret->stamp_ns = flags_at + 1 + TIME_SIZE <= size
				? (int64_t)load_le64(item->value.data + TIME_SIZE + flags_at + 1)
				: ret->time_ns;
	return true;
}

static struct snapshot_entry *entry_of(const struct tree_index *index, uint64_t number)
{
	return HASH_ENTRY(hash_table_find(&index->snapshot_numbers, &number, sizeof(number)),
			  struct snapshot_entry, by_number);
}

[[nodiscard]] static int add(struct tree_index *index, const struct item *item)
{
	const uint64_t seq = key_rest(item->key);
	const size_t at = read_points_from(index->snapshots, index->snapshot_count, seq);

	uint64_t *numbers = realloc(index->snapshots, (index->snapshot_count + 1) * sizeof(seq));
	if (!numbers)
		return -ENOMEM;
	index->snapshots = numbers;
	struct snapshot_entry *entry = malloc(sizeof(*entry));
	if (!entry)
		return -ENOMEM;
	(void)snapshot_parse(item, &entry->snapshot); /* even without a name it pins its versions */
	hash_table_insert(&index->snapshot_numbers, &entry->by_number, &entry->snapshot.number,
			  sizeof(seq));
	hash_table_insert(&index->snapshot_names, &entry->by_name, entry->snapshot.name,
			  strlen(entry->snapshot.name));
	memmove(&numbers[at + 1], &numbers[at], (index->snapshot_count - at) * sizeof(seq));
	numbers[at] = seq;
	index->snapshot_count++;
	return 0;
}

static void drop(struct tree_index *index, struct snapshot_entry *entry)
{
	uint64_t *numbers = index->snapshots;
	const size_t next =
		read_points_from(numbers, index->snapshot_count, entry->snapshot.number);

	memmove(&numbers[next - 1], &numbers[next],
		(index->snapshot_count - next) * sizeof(*numbers));
	index->snapshot_count--;
	hash_table_remove(&index->snapshot_numbers, &entry->by_number);
	hash_table_remove(&index->snapshot_names, &entry->by_name);
	free(entry);
}

int index_note_snapshot(struct tree_index *index, const struct item *item)
{
	struct snapshot_entry *entry = entry_of(index, key_rest(item->key));

	if (!entry)
		return item->tombstone ? 0 : add(index, item);
	if (item->tombstone)
		drop(index, entry);
	return 0;
}

void snapshots_free(struct tree_index *index)
{
	struct hash_link *next = hash_table_next(&index->snapshot_numbers, nullptr);

	while (next) {
		struct snapshot_entry *entry = HASH_ENTRY(next, struct snapshot_entry, by_number);
		next = hash_table_next(&index->snapshot_numbers, next);
		free(entry);
	}
	hash_table_done(&index->snapshot_numbers);
	hash_table_done(&index->snapshot_names);
	free(index->snapshots);
}

bool snapshot_by_name(struct tree_index *index, const char *name, struct tree_snapshot *ret)
{
	rwlock_rdlock(&index->lock);
	const struct snapshot_entry *entry =
		HASH_ENTRY(hash_table_find(&index->snapshot_names, name, strlen(name)),
			   struct snapshot_entry, by_name);
	const bool found = entry != nullptr;
	if (found)
		*ret = entry->snapshot;
	rwlock_unlock(&index->lock);
	return found;
}

bool snapshot_by_number(struct tree_index *index, uint64_t number, struct tree_snapshot *ret)
{
	rwlock_rdlock(&index->lock);
	const struct snapshot_entry *entry = entry_of(index, number);
	const bool found = entry != nullptr;
	if (found)
		*ret = entry->snapshot;
	rwlock_unlock(&index->lock);
	return found;
}

bool snapshot_next_undo(struct tree_index *index, uint64_t after, struct tree_snapshot *ret)
{
	bool found = false;

	rwlock_rdlock(&index->lock);
	for (size_t i = read_points_from(index->snapshots, index->snapshot_count, after + 1);
	     !found && i-- > 0;) {
		const struct snapshot_entry *entry = entry_of(index, index->snapshots[i]);
		found = entry && entry->snapshot.undo;
		if (found)
			*ret = entry->snapshot;
	}
	rwlock_unlock(&index->lock);
	return found;
}

bool snapshot_newest_scheduled(struct tree_index *index, struct tree_snapshot *ret)
{
	bool found = false;

	rwlock_rdlock(&index->lock);
	for (size_t i = 0; !found && i < index->snapshot_count; i++) {
		const struct snapshot_entry *entry = entry_of(index, index->snapshots[i]);
		found = entry && entry->snapshot.scheduled;
		if (found)
			*ret = entry->snapshot;
	}
	rwlock_unlock(&index->lock);
	return found;
}

size_t snapshots_count(struct tree_index *index, int64_t *ret_newest_ns)
{
	rwlock_rdlock(&index->lock);
	const size_t count = index->snapshot_count;
	const struct snapshot_entry *newest = count ? entry_of(index, index->snapshots[0])
						    : nullptr;
	*ret_newest_ns = newest ? newest->snapshot.time_ns : 0;
	rwlock_unlock(&index->lock);
	return count;
}

size_t snapshots_newest(struct tree_index *index, struct tree_snapshot *ret, size_t max)
{
	size_t count = 0;

	rwlock_rdlock(&index->lock);
	for (size_t i = 0; i < index->snapshot_count && count < max; i++) {
		const struct snapshot_entry *entry = entry_of(index, index->snapshots[i]);
		if (entry)
			ret[count++] = entry->snapshot;
	}
	rwlock_unlock(&index->lock);
	return count;
}
