/* Books objects to their segment or to the manifests. ledger.h has the rules. */
#include "cloud/usage/ledger.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct account {
	struct hash_link link; /* must be first */
	struct uuid segment;
	uint64_t bytes;
	bool gone;
};

struct note {
	struct hash_link link; /* must be first */
	struct hash key;
	uint64_t size;
	bool doubtful;   /* it is unknown whether the object exists */
	bool awaits_put; /* whose result will settle that */
};

static void drop(struct hash_table *table, struct hash_link *link)
{
	hash_table_remove(table, link);
	free(link);
}

/* Drops the entries that MATCHES selects; nullptr selects all. */
static void drop_each(struct hash_table *table, bool (*matches)(const struct hash_link *link))
{
	for (struct hash_link *link = hash_table_next(table, nullptr), *next; link; link = next) {
		next = hash_table_next(table, link);
		if (!matches || matches(link))
			drop(table, link);
	}
	if (table->count == 0)
		hash_table_done(table);
}

void ledger_close(struct ledger *ledger)
{
	drop_each(&ledger->accounts, nullptr);
	drop_each(&ledger->notes, nullptr);
	*ledger = (struct ledger){.state = LEDGER_CLOSED};
}

void ledger_open(struct ledger *ledger, uint64_t pruned, uint64_t full)
{
	ledger_close(ledger);
	*ledger = (struct ledger){.state = LEDGER_COUNTING, .pruned = pruned, .full = full};
}

/* ---- Sums ---- */

/* Stops at 0: another writer may have put the object that is deleted. */
static void adjust(uint64_t *sum, uint64_t before, uint64_t after)
{
	*sum = (*sum > before ? *sum - before : 0) + after;
}

/* Finds or adds an account. nullptr: the ledger is closed. */
static struct account *account_of(struct ledger *ledger, const struct uuid *segment)
{
	struct account *account =
		(struct account *)hash_table_find(&ledger->accounts, segment, sizeof(*segment));

	if (account || ledger->state == LEDGER_CLOSED)
		return account;
	account = calloc(1, sizeof(*account));
	if (!account) {
		ledger_close(ledger);
		return nullptr;
	}
	account->segment = *segment;
	hash_table_insert(&ledger->accounts, &account->link, &account->segment, sizeof(*segment));
	return account;
}

static void set_account(struct ledger *ledger, struct account *account, uint64_t bytes, bool gone)
{
	adjust(account->gone ? &ledger->history : &ledger->live, account->bytes, 0);
	adjust(gone ? &ledger->history : &ledger->live, 0, bytes);
	account->bytes = bytes;
	account->gone = gone;
	if (bytes == 0 && ledger->state == LEDGER_COUNTED)
		drop(&ledger->accounts, &account->link);
}

static bool is_old_manifest(const struct ledger *ledger, uint64_t n)
{
	return n >= ledger->pruned && n < ledger->full;
}

static void book_manifest(struct ledger *ledger, uint64_t n, uint64_t before, uint64_t after)
{
	adjust(is_old_manifest(ledger, n) ? &ledger->history : &ledger->live, before, after);
	if (n >= ledger->full)
		adjust(&ledger->needed_bytes, before, after);
	if (n >= ledger->newest) {
		ledger->newest = n;
		ledger->newest_bytes = after;
	}
}

static bool is_archived(const struct ledger *ledger, const struct uuid *segment)
{
	return uuid_is_ordered(segment) &&
	       memcmp(segment, &ledger->archived, sizeof(*segment)) <= 0;
}

/* The object has counted with BEFORE bytes, and now counts with AFTER. */
static void book(struct ledger *ledger, const char *text, uint64_t before, uint64_t after)
{
	struct block_key key;

	if (ledger->state == LEDGER_CLOSED || before == after || block_key_parse(text, &key) < 0)
		return;
	if (key.kind == BLOCK_KEY_ROOT)
		book_manifest(ledger, key.position, before, after);
	if (key.kind != BLOCK_KEY_BLOCK && key.kind != BLOCK_KEY_DELTA &&
	    key.kind != BLOCK_KEY_INDEX)
		return;
	if (is_archived(ledger, &key.segment) &&
	    !hash_table_find(&ledger->accounts, &key.segment, sizeof(key.segment))) {
		adjust(&ledger->history, before, after);
		return;
	}
	struct account *account = account_of(ledger, &key.segment);
	if (!account)
		return;
	uint64_t bytes = account->bytes;
	adjust(&bytes, before, after);
	set_account(ledger, account, bytes, account->gone);
}

/* ---- Notes ---- */

static bool census_passed(const struct ledger *ledger, const char *key)
{
	return ledger->state != LEDGER_COUNTING || strcmp(key, ledger->cursor) <= 0;
}

static struct note *find_note(const struct ledger *ledger, const char *key)
{
	const struct hash hash = hash_of(key, strlen(key));
	return (struct note *)hash_table_find(&ledger->notes, &hash, sizeof(hash));
}

/* A new note says that KEY is not counted. */
static void add_doubt(struct ledger *ledger, const char *key)
{
	struct note *note = find_note(ledger, key);

	if (note)
		note->doubtful = true;
	if (note || ledger->state == LEDGER_CLOSED)
		return;
	note = ledger->notes.count < LEDGER_NOTES_MAX ? malloc(sizeof(*note)) : nullptr;
	if (!note) {
		ledger_close(ledger);
		return;
	}
	*note = (struct note){.key = hash_of(key, strlen(key)), .doubtful = true};
	hash_table_insert(&ledger->notes, &note->link, &note->key, sizeof(note->key));
}

/* Counts KEY with SIZE bytes from now on. False: it has no note. */
static bool update_note(struct ledger *ledger, const char *key, uint64_t size, bool doubtful)
{
	struct note *note = find_note(ledger, key);
	if (!note)
		return false;
	const uint64_t before = note->size;
	note->size = size;
	note->doubtful = doubtful;
	if (!doubtful && census_passed(ledger, key))
		drop(&ledger->notes, &note->link);
	book(ledger, key, before, size);
	return true;
}

/* ---- The census ---- */

void ledger_count(struct ledger *ledger, const char *key, uint64_t size)
{
	if (census_passed(ledger, key))
		return;
	(void)snprintf(ledger->cursor, sizeof(ledger->cursor), "%s", key);
	if (!find_note(ledger, key))
		book(ledger, key, 0, size);
}

static bool is_empty(const struct hash_link *account)
{
	return ((const struct account *)account)->bytes == 0;
}

static bool is_settled(const struct hash_link *note)
{
	return !((const struct note *)note)->doubtful;
}

void ledger_counted(struct ledger *ledger)
{
	if (ledger->state != LEDGER_COUNTING)
		return;
	ledger->state = LEDGER_COUNTED;
	drop_each(&ledger->accounts, is_empty);
	drop_each(&ledger->notes, is_settled);
}

/* ---- Requests ---- */

static void set_awaits_put(struct ledger *ledger, const char *key, bool awaits)
{
	struct note *note = find_note(ledger, key);
	if (note)
		note->awaits_put = awaits;
}

void ledger_before_put(struct ledger *ledger, const char *key)
{
	if (!census_passed(ledger, key))
		add_doubt(ledger, key);
	set_awaits_put(ledger, key, true);
}

void ledger_after_put(struct ledger *ledger, const char *key, uint64_t size, int r)
{
	set_awaits_put(ledger, key, false);
	if (r < 0 && r != -EEXIST)
		add_doubt(ledger, key);
	else if (!update_note(ledger, key, size, false) && r == 0)
		book(ledger, key, 0, size);
}

void ledger_found(struct ledger *ledger, const char *key, uint64_t size)
{
	const struct note *note = find_note(ledger, key);
	if (note && note->doubtful && !note->awaits_put)
		(void)update_note(ledger, key, size, false);
}

/* A deletion of unknown outcome counts as done: its retry reports only the objects that are left. */
void ledger_after_delete(struct ledger *ledger, const char *key, uint64_t size, int r)
{
	if (r == -EACCES)
		return;
	if (census_passed(ledger, key) && !find_note(ledger, key))
		book(ledger, key, size, 0);
	add_doubt(ledger, key);
	(void)update_note(ledger, key, 0, r < 0);
}

/* ---- Live or history ---- */

void ledger_set_gone(struct ledger *ledger, const struct uuid *segment, bool gone)
{
	struct account *account = account_of(ledger, segment);
	if (account)
		set_account(ledger, account, account->bytes, gone);
}

void ledger_set_archived(struct ledger *ledger, const struct uuid *last)
{
	if (memcmp(last, &ledger->archived, sizeof(*last)) <= 0)
		return;
	ledger->archived = *last;
	for (struct hash_link *link = hash_table_next(&ledger->accounts, nullptr), *next; link;
	     link = next) {
		const struct account *account = (const struct account *)link;
		next = hash_table_next(&ledger->accounts, link);
		if (account->gone && is_archived(ledger, &account->segment))
			drop(&ledger->accounts, link);
	}
}

void ledger_set_full(struct ledger *ledger, uint64_t full)
{
	if (full <= ledger->full)
		return;
	const uint64_t needed = ledger->newest == full ? ledger->newest_bytes : 0;
	adjust(&ledger->live, ledger->needed_bytes, needed);
	ledger->history += ledger->needed_bytes;
	adjust(&ledger->history, needed, 0);
	ledger->needed_bytes = needed;
	ledger->full = full;
}

void ledger_keep_claim(struct ledger *ledger, uint64_t n, uint64_t size)
{
	char key[BLOCK_KEY_MAX + 1];

	if (!is_old_manifest(ledger, n))
		return;
	const struct note *note = find_note(ledger, block_key_of_manifest(n, key));
	const uint64_t counted = note ? note->size : census_passed(ledger, key) ? size : 0;
	adjust(&ledger->history, counted, 0);
	ledger->live += counted;
	ledger->pruned = n + 1;
}

/* ---- Between sessions ---- */

static int print_number(struct buf *out, uint64_t value)
{
	uint8_t bytes[sizeof(value)];

	store_le64(bytes, value);
	return buf_append(out, bytes, sizeof(bytes));
}

int ledger_print(const struct ledger *ledger, struct buf *out)
{
	const uint64_t sums[] = {ledger->live,         ledger->history,      ledger->pruned,
				 ledger->full,         ledger->needed_bytes, ledger->newest,
				 ledger->newest_bytes, ledger->notes.count};
	int r = ledger->state == LEDGER_COUNTED ? 0 : -EAGAIN;

	for (size_t i = 0; r == 0 && i < ARRAY_SIZE(sums); i++)
		r = print_number(out, sums[i]);
	for (struct hash_link *link = hash_table_next(&ledger->notes, nullptr); r == 0 && link;
	     link = hash_table_next(&ledger->notes, link)) {
		const struct note *note = (const struct note *)link;
		r = buf_append(out, note->key.bytes, HASH_SIZE);
		if (r == 0)
			r = print_number(out, note->size);
	}
	for (struct hash_link *link = hash_table_next(&ledger->accounts, nullptr); r == 0 && link;
	     link = hash_table_next(&ledger->accounts, link)) {
		const struct account *account = (const struct account *)link;
		r = buf_append(out, account->segment.bytes, sizeof(account->segment.bytes));
		if (r == 0)
			r = print_number(out, account->bytes << 1 | account->gone);
	}
	return r;
}

/* A counted ledger has only doubtful notes. */
static int parse_note(struct ledger *ledger, struct slice *in)
{
	struct slice key;
	uint64_t size;

	if (slice_take(in, HASH_SIZE, &key) < 0 || slice_take_le64(in, &size) < 0)
		return -ENODATA;
	struct note *note = malloc(sizeof(*note));
	if (!note)
		return -ENOMEM;
	*note = (struct note){.size = size, .doubtful = true};
	memcpy(note->key.bytes, key.data, HASH_SIZE);
	hash_table_insert(&ledger->notes, &note->link, &note->key, sizeof(note->key));
	return 0;
}

static int parse_account(struct ledger *ledger, struct slice *in)
{
	struct uuid segment;
	struct slice name;
	uint64_t value;

	if (slice_take(in, sizeof(segment.bytes), &name) < 0 || slice_take_le64(in, &value) < 0)
		return -ENODATA;
	memcpy(segment.bytes, name.data, name.size);
	struct account *account = account_of(ledger, &segment);
	if (!account)
		return -ENOMEM;
	account->bytes = value >> 1;
	account->gone = value & 1;
	return 0;
}

int ledger_parse(struct ledger *ledger, struct slice in)
{
	uint64_t notes = 0;
	uint64_t *const sums[] = {
		&ledger->live,         &ledger->history, &ledger->pruned,       &ledger->full,
		&ledger->needed_bytes, &ledger->newest,  &ledger->newest_bytes, &notes};
	int r = 0;

	ledger_close(ledger);
	ledger->state = LEDGER_COUNTED;
	for (size_t i = 0; r == 0 && i < ARRAY_SIZE(sums); i++)
		r = slice_take_le64(&in, sums[i]);
	for (uint64_t i = 0; r == 0 && i < notes; i++)
		r = parse_note(ledger, &in);
	while (r == 0 && in.size > 0)
		r = parse_account(ledger, &in);
	if (r < 0)
		ledger_close(ledger);
	return r;
}
