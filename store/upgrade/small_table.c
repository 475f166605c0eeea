/* Replays version 0.1.0's log of auxiliary files into an in-memory table. */
#include "store/upgrade/small_table.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/invariant.h"

static uint32_t name_hash(const char *name)
{
	return (uint32_t)hash64_of(name, strlen(name));
}

static struct small_entry *list_find(const struct small_list *list, const char *name)
{
	uint32_t hash = name_hash(name);
	for (size_t i = 0; i < list->count; i++) {
		struct small_entry *entry = &list->entries[i];
		if (entry->hash == hash && strcmp(entry->name, name) == 0)
			return entry;
	}
	return nullptr;
}

static void list_remove(struct small_list *list, struct small_entry *entry)
{
	invariant(list->count > 0 && list->entries);
	size_t next = list->count - (size_t)(entry - list->entries) - 1;
	memmove(entry, entry + 1, next * sizeof(*entry));
	list->count--;
}

static int list_add(struct small_list *list, const struct small_entry *entry)
{
	return ARRAY_APPEND(list, entries, *entry);
}

static void entry_name(struct small_entry *entry, const char *name)
{
	strcpy(entry->name, name);
	entry->hash = name_hash(name);
}

static int table_set(struct small_table *table, const struct small_entry *entry)
{
	struct small_entry *old = list_find(&table->files, entry->name);
	if (!old)
		return list_add(&table->files, entry);
	*old = *entry;
	return 0;
}

static int table_set_older(struct small_table *table, const struct small_entry *entry)
{
	struct small_list *older = &table->older;
	struct small_entry *old = list_find(older, entry->name);
	if (old)
		list_remove(older, old);
	return list_add(older, entry);
}

static void table_unlink(struct small_table *table, const char *name)
{
	struct small_entry *entry = list_find(&table->files, name);
	if (entry)
		list_remove(&table->files, entry);
}

static void table_rename(struct small_table *table, const struct small_file_change *change)
{
	char to[SMALL_FILE_NAME_MAX + 1] = {};
	struct small_entry *entry = list_find(&table->files, change->name);
	memcpy(to, change->content.data, change->content.size);
	if (!entry || strcmp(change->name, to) == 0)
		return;
	table_unlink(table, to);
	/* The entry may have moved. */
	entry = list_find(&table->files, change->name);
	invariant(entry);
	entry_name(entry, to);
	entry->seq = change->seq;
}

/* Applies the "older" records from seq SINCE on: their compaction has completed. */
static int table_take_older(struct small_table *table, uint64_t since)
{
	struct small_list *older = &table->older;
	int r = 0;

	for (size_t i = 0; i < older->count;) {
		struct small_entry *entry = &older->entries[i];
		if (entry->restored != table->restored) {
			i++;
			continue;
		}
		int set = entry->seq < since ? 0 : table_set(table, entry);
		r = set < 0 ? set : r;
		list_remove(older, entry);
	}
	return r;
}

static int table_reset(struct small_table *table, const struct small_file_change *change)
{
	uint64_t since = load_le64(change->content.data);
	for (size_t i = 0; i < table->files.count;) {
		struct small_entry *entry = &table->files.entries[i];
		if (entry->seq < since && (entry->restored || !table->restored))
			list_remove(&table->files, entry);
		else
			i++;
	}
	return table_take_older(table, since);
}

int small_table_apply(struct small_table *table, const struct small_file_change *change,
		      struct engine_segment *segment, uint64_t content)
{
	struct small_entry entry = {
		.mode = change->mode,
		.mtime_ns = change->mtime_ns,
		.size = change->content.size,
		.segment = segment,
		.offset = content,
		.seq = change->seq,
		.restored = table->restored,
	};
	int r = 0;

	entry_name(&entry, change->name);
	switch (change->op) {
	case SMALL_FILE_SET:
		r = table_set(table, &entry);
		break;
	case SMALL_FILE_UNLINK:
		table_unlink(table, change->name);
		break;
	case SMALL_FILE_RENAME:
		table_rename(table, change);
		break;
	case SMALL_FILE_RESET:
		r = table_reset(table, change);
		break;
	case SMALL_FILE_OLDER:
		r = table_set_older(table, &entry);
		break;
	}
	return r;
}

void small_table_done(struct small_table *table)
{
	free(table->files.entries);
	free(table->older.entries);
	*table = (struct small_table){};
}
