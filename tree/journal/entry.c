/* Encodes and decodes the entries of the journal; see entry.h. */
#include "tree/journal/entry.h"

#include <string.h>
#include <sys/stat.h>

#include "base/leb128.h"

enum number { FLAGS, STEP, DISTANCE, UID, AUDIENCE, MODE, OWNER, GROUP, NUMBERS };

constexpr int PAST_SIZE = 3 * sizeof(uint64_t);

bool journal_is_owner(const struct journal_reader *reader, uint32_t owner)
{
	return reader->has_stored_ids && reader->uid != UINT32_MAX && reader->uid == owner;
}

bool journal_is_member(const struct journal_reader *reader, uint32_t group)
{
	for (size_t i = 0; reader->has_stored_ids && i < reader->group_count; i++)
		if (reader->groups[i] == group)
			return true;
	return false;
}

static bool is_author(const struct journal_reader *reader, const struct journal_entry *entry)
{
	return reader->uid != UINT32_MAX && reader->uid == entry->uid;
}

bool journal_concerns(const struct journal_reader *reader, const struct journal_entry *entry)
{
	return reader->sees_all || is_author(reader, entry) ||
	       journal_is_owner(reader, entry->owner);
}

/* Only an administrator reads trusted.*. A user who may write to a file can replace a value unread. */
static bool may_read_xattr(const struct journal_reader *reader, const struct journal_entry *entry)
{
	static const char trusted[] = "trusted.";
	const uint32_t write_only = (entry->mode & (S_IWGRP | S_IWOTH)) << 1 & ~entry->mode;

	if (entry->data.size >= strlen(trusted) &&
	    memcmp(entry->data.data, trusted, strlen(trusted)) == 0)
		return is_author(reader, entry);
	return journal_is_owner(reader, entry->owner) ||
	       (is_author(reader, entry) && (write_only == 0 || !(entry->flags & JOURNAL_EXISTED)));
}

bool journal_may_see(const struct journal_reader *reader, const struct journal_entry *entry)
{
	if (entry->kind == JOURNAL_XATTR)
		return reader->sees_all || may_read_xattr(reader, entry);
	return entry->audience == JOURNAL_EVERYBODY || journal_concerns(reader, entry) ||
	       (entry->audience >= JOURNAL_GROUPS &&
		journal_is_member(reader, (uint32_t)(entry->audience - JOURNAL_GROUPS)));
}

static bool has_past(enum journal_kind kind)
{
	return kind != JOURNAL_STEP && kind != JOURNAL_ADDED;
}

int journal_entry_append(const struct journal_entry *entry, struct buf *out)
{
	const uint64_t numbers[NUMBERS] = {[FLAGS] = entry->flags,
					   [STEP] = entry->step,
					   [DISTANCE] = entry->cursor.number - entry->step_entry,
					   [UID] = entry->uid,
					   [AUDIENCE] = entry->audience,
					   [MODE] = entry->mode,
					   [OWNER] = entry->owner,
					   [GROUP] = entry->group};
	uint8_t bytes[NUMBERS * LEB128_MAX + PAST_SIZE];

	uint8_t *at = leb128_store_all(bytes, numbers, NUMBERS);
	if (has_past(entry->kind)) {
		store_le64(at, entry->size);
		store_le64(at + 8, (uint64_t)entry->mtime_ns);
		store_le64(at + 16, entry->copy);
		at += PAST_SIZE;
	}
	const int r = buf_append(out, bytes, (size_t)(at - bytes));
	return r < 0 ? r : buf_append(out, entry->data.data, entry->data.size);
}

int journal_entry_parse(const struct tree_change *change, struct journal_entry *ret)
{
	static const uint8_t zeros[PAST_SIZE];
	struct slice rest = change->target, past = {zeros, sizeof(zeros)};
	uint64_t numbers[NUMBERS];

	for (size_t i = 0; i < NUMBERS; i++)
		if (leb128_take(&rest, &numbers[i]) < 0)
			return -EBADMSG;
	if (change->flags >= JOURNAL_KINDS || numbers[DISTANCE] > change->cursor.number ||
	    (has_past((enum journal_kind)change->flags) && slice_take(&rest, PAST_SIZE, &past) < 0))
		return -EBADMSG;
	*ret = (struct journal_entry){.cursor = change->cursor,
				      .time_ns = change->time_ns,
				      .kind = (enum journal_kind)change->flags,
				      .flags = (uint32_t)numbers[FLAGS],
				      .step = numbers[STEP],
				      .step_entry = change->cursor.number - numbers[DISTANCE],
				      .uid = (uint32_t)numbers[UID],
				      .audience = numbers[AUDIENCE],
				      .path = change->path,
				      .inode = change->inode,
				      .mode = (uint32_t)numbers[MODE],
				      .owner = (uint32_t)numbers[OWNER],
				      .group = (uint32_t)numbers[GROUP],
				      .size = load_le64(past.data),
				      .mtime_ns = (int64_t)load_le64(past.data + 8),
				      .copy = load_le64(past.data + 16),
				      .data = rest};
	return 0;
}
