/* An array that is sorted by inode, since those numbers only rise; see draft_table.h. */
#include "fs/update/draft_table.h"

#include <string.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/hash.h"

uint64_t draft_name_hash(uint64_t directory, const char *name)
{
	const uint64_t parts[] = {directory, hash64_of(name, strlen(name))};

	return hash64_of(parts, sizeof(parts)) | 1;
}

int draft_table_reserve(struct fs *fs)
{
	struct draft_table *table = &fs->drafts;

	return array_reserve(&table->rows, &table->capacity, table->count + 1,
			     sizeof(*table->rows));
}

static struct draft_row *find(const struct draft_table *table, uint64_t inode)
{
	return SEARCH(&inode, table->rows, table->count, compare_u64);
}

void draft_table_put(struct fs *fs, const struct tree_draft *draft)
{
	struct draft_table *table = &fs->drafts;
	struct draft_row *row = find(table, draft->inode);

	mutex_assert_held(&fs->names_lock);
	if (!row) {
		row = &table->rows[table->count++];
		*row = (struct draft_row){.inode = draft->inode};
	}
	row->name_hash = draft_name_hash(draft->directory, draft->name);
}

void draft_table_remove(struct fs *fs, uint64_t inode)
{
	struct draft_table *table = &fs->drafts;
	struct draft_row *row = find(table, inode);

	mutex_assert_held(&fs->names_lock);
	if (row)
		memmove(row, row + 1, (size_t)(table->rows + --table->count - row) * sizeof(*row));
}

const struct draft_row *draft_table_next(const struct fs *fs, uint64_t after, uint64_t name_hash)
{
	const struct draft_table *table = &fs->drafts;

	mutex_assert_held(&fs->names_lock);
	for (size_t i = 0; i < table->count; i++)
		if (table->rows[i].inode > after &&
		    (name_hash == 0 || table->rows[i].name_hash == name_hash))
			return &table->rows[i];
	return nullptr;
}

static int add_loaded(void *arg, const struct tree_draft *draft)
{
	struct fs *fs = arg;

	const int r = draft_table_reserve(fs);
	if (r < 0)
		return r;
	draft_table_put(fs, draft);
	fs->drafts.rows[fs->drafts.count - 1].is_left = draft->registration == 0 || !fs->client;
	return 0;
}

int draft_table_load(struct fs *fs, struct tree *tree)
{
	struct draft_table *table = &fs->drafts;

	if (table->tree == tree)
		return 0;
	table->count = 0;
	const int r = tree_drafts(tree, add_loaded, fs);
	table->tree = r < 0 ? nullptr : tree;
	return r;
}
