/*
 * Lists objects with ListObjectsV2 or List Blobs. Each page is buffered, so no connection is held while the
 * callback runs. Foreign keys are skipped.
 *
 * Callers get byte order. The server may list a block and its deltas in any order: with versioning,
 * SeaweedFS lists KEY after KEY+FROM-TO. Any other disorder is an error, because neither start-after
 * nor a listing that ends early could be trusted on such a server.
 *
 * A versioned bucket may skip delete markers for minutes before it replies. A listing from the start
 * of a prefix waits for that. One from a given key is usually quick, and an upload waits for it, so
 * it gets that time only after a slow page: its connection may be dead.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "cloud/backend/block_key.h"
#include "cloud/s3/block_store.h"
#include "cloud/s3/xml.h"

constexpr int PAGES_MAX = 1 << 20; /* a billion names */
constexpr int HELD_MAX = 1 << 16;  /* deltas that wait for their block on a later page */
constexpr int SLOW_PAGE_MS = 20000;

struct entry {
	char key[BLOCK_KEY_MAX + 1];
	uint64_t size;
	bool archived, tiered;
};

struct listing {
	struct s3_store *store;
	const char *prefix, *after;
	char object_prefix[S3_OBJECT_SIZE], start_after[S3_OBJECT_SIZE];
	char what[S3_BUCKET_SIZE + S3_OBJECT_SIZE]; /* to be shown: bucket/prefix */
	char token[S3_TOKEN_SIZE];                  /* of the page to come */
	/* The page that is being read */
	struct s3_xml_list *xml;
	struct s3_xml_page page;
	bool unordered;
	bool optional;      /* it is not worth a long wait */
	bool foreign;       /* a name was not a key */
	struct buf entries; /* struct entry, sorted: received, and not yet delivered */
	char delivered[BLOCK_KEY_MAX + 1]; /* the last key that the caller has; at first AFTER */
};

static struct entry *entries_of(const struct listing *listing)
{
	return (void *)listing->entries.data;
}

static size_t count_of(const struct listing *listing)
{
	return listing->entries.size / sizeof(struct entry);
}

/* Whether two valid keys are equal apart from the range of a delta. */
static bool same_block(const char *a, const char *b)
{
	const size_t length = strcspn(a, "+");
	return length == strcspn(b, "+") && memcmp(a, b, length) == 0;
}

static int insert(struct listing *listing, const char *key, uint64_t size,
		  const char *storage_class)
{
	const char *archive = s3_store_dialect(listing->store)->list.archive_class;
	size_t at = count_of(listing);
	int r = buf_append_zeros(&listing->entries, sizeof(struct entry));
	if (r < 0)
		return r;
	struct entry *entries = entries_of(listing);
	for (;
	     at > 0 && strcmp(key, entries[at - 1].key) < 0 && same_block(key, entries[at - 1].key);
	     at--)
		entries[at] = entries[at - 1];
	(void)snprintf(entries[at].key, sizeof(entries[at].key), "%s", key);
	entries[at].size = size;
	entries[at].archived = s3_is_archive_class(storage_class) ||
			       (archive && strcmp(storage_class, archive) == 0);
	entries[at].tiered = strcmp(storage_class, "INTELLIGENT_TIERING") == 0;
	listing->unordered |= strcmp(key, at > 0 ? entries[at - 1].key : listing->delivered) <= 0;
	return listing->unordered ? -EIO : 0;
}

/* Counts the entries that can be delivered: all but the final deltas, if their block may follow. */
static size_t count_settled(const struct listing *listing)
{
	const struct entry *entries = entries_of(listing);
	const size_t count = count_of(listing);
	if (count == 0 || count > HELD_MAX || !listing->page.truncated)
		return count;
	size_t first = count - 1;
	while (first > 0 && same_block(entries[first - 1].key, entries[first].key))
		first--;
	const char *key = entries[first].key;
	return strchr(key, '+') && !same_block(key, listing->delivered) ? first : count;
}

static int deliver(struct listing *listing, block_store_entry_fn *fn, void *arg)
{
	struct entry *entries = entries_of(listing);
	const size_t count = count_settled(listing);
	if (count == 0)
		return 0;
	for (size_t i = 0; i < count; i++) {
		int r = fn(arg, &(struct block_entry){entries[i].key, entries[i].size,
						      entries[i].archived, entries[i].tiered});
		if (r < 0)
			return r;
	}
	memcpy(listing->delivered, entries[count - 1].key, sizeof(listing->delivered));
	listing->entries.size -= count * sizeof(*entries);
	memmove(entries, entries + count, listing->entries.size);
	return 0;
}

/* Returns TEXT after PREFIX, or nullptr. Servers may encode a space in the prefix as a plus. */
static const char *behind_prefix(const char *text, const char *prefix)
{
	for (; *prefix; prefix++, text++) {
		if (*text != *prefix && !(*text == '+' && *prefix == ' '))
			return nullptr;
	}
	return text;
}

static int on_entry(void *arg, const char *name, uint64_t size, const char *storage_class)
{
	struct listing *listing = arg;
	const char *key = behind_prefix(name, listing->store->client.settings.prefix);
	if (!key)
		return 0;
	if (block_key_parse(key, nullptr) < 0) {
		/* Consoles create an empty object for each folder. */
		listing->foreign |= size > 0 && strcmp(key, S3_WRITE_PROBE) != 0;
		return 0;
	}
	if (strncmp(key, listing->prefix, strlen(listing->prefix)) != 0 ||
	    strcmp(key, listing->after) <= 0)
		return 0;
	return insert(listing, key, size, storage_class);
}

static int take_page(void *arg, const struct s3_headers *, const void *data, size_t size)
{
	struct listing *listing = arg;
	return s3_xml_list_feed(listing->xml, data, size);
}

static bool may_be_slow(const struct listing *listing)
{
	return !listing->optional &&
	       (!listing->start_after[0] || atomic_load(&listing->store->slow_listing));
}

static int request_page(struct listing *listing, struct reterr *err)
{
	const struct s3_dialect *dialect = s3_store_dialect(listing->store);
	char page_max[16];
	(void)snprintf(page_max, sizeof(page_max), "%u", listing->store->page_max);
	struct sigv4_pair query[5] = {
		dialect->list.fixed[0], dialect->list.fixed[1], {dialect->list.page_max, page_max}};
	size_t count = 3;

	if (listing->object_prefix[0] || !dialect->list.omits_empty_prefix)
		query[count++] = (struct sigv4_pair){"prefix", listing->object_prefix};
	if (listing->token[0])
		query[count++] = (struct sigv4_pair){dialect->list.token, listing->token};
	else if (listing->start_after[0])
		query[count++] = (struct sigv4_pair){dialect->list.start, listing->start_after};
	const struct s3_call call = {
		.kind = BLOCK_REQUEST_LIST,
		.method = "GET",
		.object = "",
		.verb = "LIST",
		.what = listing->what,
		.query = query,
		.query_count = count,
		.may_be_slow = may_be_slow(listing),
		.take = take_page,
		.arg = listing,
	};
	struct s3_headers headers;
	struct s3_error error;
	const struct clock *clock = listing->store->client.clock;
	const uint64_t start_ms = clock->now_ms(clock);
	int r = s3_client_call(&listing->store->client, &call, &headers, &error, err);
	const bool slow = clock->now_ms(clock) - start_ms >= SLOW_PAGE_MS;
	atomic_store(&listing->store->slow_listing, slow);
	if (r == -EAGAIN && slow && err && !err->answered)
		return reterr_set(
			err, r,
			"%s: the bucket does not answer, so check the network. If only its listings are slow, and it has "
			"versioning, add a lifecycle rule that removes expired delete markers",
			err->text);
	/* A listing names no object, so "not found" must not read as a missing one. */
	if (r == -ENOENT)
		return reterr_set(err, -EACCES,
				  "LIST %.160s: no such bucket: create it, or correct its name",
				  listing->what);
	return r;
}

static int refuse(const struct listing *listing, int r, const char *why, struct reterr *err)
{
	return reterr_set(err, r, "LIST %.160s: %s", listing->what, why);
}

/* One page into the entries. */
static int read_page(struct listing *listing, struct reterr *err)
{
	int r = s3_xml_list_new(on_entry, listing, &listing->xml);
	if (r < 0)
		return refuse(listing, r, strerror(-r), err);
	r = request_page(listing, err);
	if (r == 0)
		r = s3_xml_list_end(listing->xml, &listing->page);
	s3_xml_list_free(listing->xml);
	listing->xml = nullptr;
	if (listing->unordered) {
		atomic_store(&listing->store->unsorted, true);
		return refuse(listing, -EIO, "the keys are out of order: " S3_UNSORTED_ADVICE, err);
	}
	if (r == -EBADMSG)
		return refuse(listing, -EIO, "invalid S3 listing: check the endpoint", err);
	return r;
}

static int next_page(struct listing *listing, struct reterr *err)
{
	if (!listing->page.token[0])
		return refuse(listing, -EIO,
			      "the listing is truncated, but has no continuation token", err);
	if (strcmp(listing->page.token, listing->token) == 0)
		return refuse(listing, -EIO, "the server repeats a page of the listing", err);
	memcpy(listing->token, listing->page.token, sizeof(listing->token));
	return 1;
}

/* 1 there is another page, 0 that was the last one. */
static int list_page(struct listing *listing, block_store_entry_fn *fn, void *arg,
		     struct reterr *err)
{
	int r = read_page(listing, err);
	if (r == 0)
		r = deliver(listing, fn, arg);
	if (r < 0)
		return r;
	return listing->page.truncated ? next_page(listing, err) : 0;
}

static struct listing *listing_new(struct s3_store *store, const char *prefix, const char *after)
{
	const char *ours = store->client.settings.prefix;
	struct listing *listing = calloc(1, sizeof(*listing));
	if (!listing)
		return nullptr;
	listing->store = store;
	listing->prefix = prefix;
	listing->after = after;
	listing->entries.max = (HELD_MAX + S3_PAGE_MAX) * sizeof(struct entry);
	(void)snprintf(listing->delivered, sizeof(listing->delivered), "%s", after);
	(void)snprintf(listing->object_prefix, sizeof(listing->object_prefix), "%s%s", ours,
		       prefix);
	(void)snprintf(listing->what, sizeof(listing->what), "%s/%s", store->client.settings.bucket,
		       listing->object_prefix);
	if (*after)
		(void)snprintf(listing->start_after, sizeof(listing->start_after), "%s%s", ours,
			       after);
	return listing;
}

static void listing_free(struct listing *listing)
{
	buf_done(&listing->entries);
	free(listing);
}

int s3_store_list(struct block_store *base, const char *prefix, const char *after,
		  block_store_entry_fn *fn, void *arg, struct reterr *err)
{
	/* No key is longer than that, so none begins with it, or comes after it with such a start. */
	if (strlen(prefix) > BLOCK_KEY_MAX || strlen(after) > BLOCK_KEY_MAX)
		return reterr_set(err, -EINVAL, "LIST %.100s: the prefix or start key is too long",
				  prefix);

	struct listing *listing = listing_new(s3_store_of(base), prefix, after);
	if (!listing)
		return reterr_set(err, -ENOMEM, "LIST %s: %s", prefix, strerror(ENOMEM));
	int r = 1;
	for (unsigned pages = 0; r == 1; pages++)
		r = pages < PAGES_MAX
			    ? list_page(listing, fn, arg, err)
			    : refuse(listing, -E2BIG, "the listing has too many pages", err);
	listing_free(listing);
	return r;
}

/* Reads only the first page. */
int s3_store_has_foreign(struct block_store *base, struct reterr *err)
{
	struct listing *listing = listing_new(s3_store_of(base), "", "");
	if (!listing)
		return reterr_set(err, -ENOMEM, "LIST: %s", strerror(ENOMEM));
	const int r = read_page(listing, err);
	const bool foreign = listing->foreign;
	listing_free(listing);
	return r < 0 ? r : foreign;
}

void s3_store_check_order(struct s3_store *store)
{
	struct listing *listing = listing_new(store, "", "");
	if (!listing)
		return;
	listing->optional = true;
	(void)read_page(listing, nullptr);
	listing_free(listing);
}
