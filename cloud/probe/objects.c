/* Checks that a server stores, returns, lists and deletes objects. */
#include <inttypes.h>
#include <string.h>

#include "cloud/backend/chunk_sums.h"
#include "cloud/backend/probe.h"
#include "cloud/probe/checks.h"

constexpr int FIRST_FRAME = 9;
constexpr int SMALL_SIZE = 100;
constexpr int LISTED = 2 * PROBE_PAGE_MAX + 1;
constexpr int BATCH = 3;

static int ok_unless(int r)
{
	return r < 0 ? r : PROBE_OK;
}

/* Its key has a plus, which a server may take for a space. */
static struct block_key delta(enum probe_segment segment, uint64_t position)
{
	struct block_key key = probe_block(segment, position);

	key.kind = BLOCK_KEY_DELTA;
	key.to = SMALL_SIZE;
	return key;
}

/* ---- Missing and deleted objects ---- */

/* R is the result of reading KEY. */
static int expect_missing(int r, const char *key, struct reterr *err)
{
	if (r == 0)
		return reterr_set(err, -EPROTO, "%s should not exist, but the server returns it",
				  key);
	return r == -ENOENT ? 0 : r;
}

static int expect_deleted(const struct probe *probe, const char *key, struct reterr *err)
{
	struct block_head head;

	return expect_missing(block_store_head(probe->store, key, &head, err), key, err);
}

int probe_check_delete(struct probe *probe, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];

	(void)block_key_format(&(struct block_key){.kind = BLOCK_KEY_PROBE}, key);
	const int r = probe_delete(probe->store, err);
	return r < 0 ? r : ok_unless(expect_deleted(probe, key, err));
}

/* Replicas poll for the next manifest, so the server must not cache its absence. */
int probe_check_missing(struct probe *probe, struct reterr *err)
{
	struct probe_object object;
	struct block_head head;
	size_t size;

	int r = probe_plan(probe, probe_block(PROBE_SEGMENT_SAMPLE, 3), SMALL_SIZE, &object, err);
	const char *key = object.key;
	if (r == 0)
		r = expect_deleted(probe, key, err);
	if (r == 0)
		r = expect_missing(block_store_get(probe->store, key, probe->buffer,
						   PROBE_SAMPLE_SIZE, &head, err),
				   key, err);
	if (r == 0)
		r = expect_missing(
			block_store_get_range(probe->store, key, probe->buffer, 1, 0, &size, err),
			key, err);
	if (r == 0)
		r = probe_put(probe, &object, err);
	return r < 0 ? r : ok_unless(probe_get(probe, &object, probe->buffer, err));
}

int probe_check_batch_delete(struct probe *probe, struct reterr *err)
{
	struct probe_object objects[BATCH];
	const char *keys[BATCH];
	int r = 0;

	for (size_t i = 0; i < BATCH && r == 0; i++) {
		r = probe_plan(probe, delta(PROBE_SEGMENT_BATCH, i), SMALL_SIZE, &objects[i], err);
		keys[i] = objects[i].key;
		if (r == 0 && i > 0) /* a repeated batch has missing keys */
			r = probe_put(probe, &objects[i], err);
	}
	if (r == 0)
		r = block_store_delete_all(probe->store, keys, BATCH, err);
	for (size_t i = 1; i < BATCH && r == 0; i++)
		r = expect_deleted(probe, keys[i], err);
	return ok_unless(r);
}

/* ---- Bytes and metadata ---- */

static int read_back(const struct probe *probe, const struct probe_object *object,
		     struct reterr *err)
{
	const struct hash hash = hash_of(object->data, object->size);
	struct block_head head;

	int r = probe_get(probe, object, probe->buffer, err);
	if (r == 0)
		r = block_store_head(probe->store, object->key, &head, err);
	if (r == 0 && (head.size != object->size || !hash_equal(&head.hash, &hash)))
		return reterr_set(err, -EBADMSG, "HEAD %s: the size or the checksum is wrong",
				  object->key);
	return r;
}

static int round_trip(struct probe *probe, struct block_key key, size_t size, struct reterr *err)
{
	struct probe_object object;

	int r = probe_plan(probe, key, size, &object, err);
	if (r == 0)
		r = key.kind == BLOCK_KEY_OWNER
			    ? block_store_replace(probe->store, object.key, object.data, size, err)
			    : probe_put(probe, &object, err);
	return r < 0 ? r : read_back(probe, &object, err);
}

int probe_check_objects(struct probe *probe, struct reterr *err)
{
	struct probe_object *sample = &probe->sample;

	int r = probe_plan(probe, probe_block(PROBE_SEGMENT_SAMPLE, 0), PROBE_SAMPLE_SIZE, sample,
			   err);
	if (r == 0)
		r = block_store_put(probe->store, sample->key, sample->data, sample->size,
				    FIRST_FRAME, err);
	if (r == 0)
		r = read_back(probe, sample, err);
	if (r == 0)
		r = round_trip(probe, delta(PROBE_SEGMENT_SAMPLE, 1), SMALL_SIZE, err);
	if (r == 0)
		r = round_trip(probe, probe_block(PROBE_SEGMENT_SAMPLE, 2), 0, err);
	return ok_unless(r);
}

/* Only a server without conditional writes needs "owner". Elsewhere, a policy may forbid its put. */
int probe_check_replace(struct probe *probe, struct reterr *err)
{
	struct block_store_status status;
	int r = 0;

	block_store_status(probe->store, &status);
	if (status.conditional)
		return PROBE_SKIPPED;
	for (unsigned i = 0; i < 2 && r == 0; i++)
		r = round_trip(probe, (struct block_key){.kind = BLOCK_KEY_OWNER}, SMALL_SIZE, err);
	return ok_unless(r);
}

int probe_check_metadata(struct probe *probe, struct reterr *err)
{
	const struct probe_object *sample = &probe->sample;
	struct chunk_sums sums = {};
	struct block_head head;
	size_t size;

	int r = block_store_head(probe->store, sample->key, &head, err);
	if (r == 0)
		r = block_store_get_chunks(probe->store, sample->key, probe->buffer, 1, 0, &size,
					   &sums, err);
	if (r < 0)
		return r;
	if ((head.first_frame != FIRST_FRAME && head.first_frame != BLOCK_NO_FRAME) ||
	    (sums.text[0] && !chunk_sums_match(&sums, sample->data, sample->size, 0)))
		return probe_explain(err, PROBE_FAILED,
				     "the server has changed an object's metadata");
	if (!head.recorded || head.first_frame == BLOCK_NO_FRAME || !sums.text[0])
		return probe_explain(
			err, PROBE_WARNING,
			"metadata is lost, so protofs must download more to verify what it reads");
	return PROBE_OK;
}

int probe_check_ranges(struct probe *probe, struct reterr *err)
{
	static const struct {
		size_t offset, size, expected;
	} ranges[] = {
		{0, 1, 1},
		{70001, 5000, 5000},
		{PROBE_SAMPLE_SIZE - 3, 100, 3},
		{PROBE_SAMPLE_SIZE + 5, 100, 0},
	};
	const struct probe_object *sample = &probe->sample;

	for (size_t i = 0; i < ARRAY_SIZE(ranges); i++) {
		const size_t offset = ranges[i].offset;
		size_t size;

		const int r = block_store_get_range(probe->store, sample->key, probe->buffer,
						    ranges[i].size, offset, &size, err);
		if (r < 0)
			return r;
		if (size != ranges[i].expected ||
		    (size > 0 && memcmp(probe->buffer, sample->data + offset, size) != 0))
			return reterr_set(err, -EBADMSG,
					  "GET %s: the range at offset %zu has wrong bytes",
					  sample->key, offset);
	}
	return PROBE_OK;
}

/* ---- Listings ---- */

struct expected {
	const struct probe_object *next, *end;
	struct reterr *err;
};

static int refuse_omission(const struct expected *expected)
{
	return reterr_set(expected->err, -EPROTO, "a listing omits the new object %s",
			  expected->next->key);
}

static int compare_entry(void *arg, const char *key, uint64_t size)
{
	struct expected *expected = arg;
	const int order = expected->next == expected->end ? -1 : strcmp(key, expected->next->key);

	if (order < 0)
		return reterr_set(expected->err, -EPROTO, "a listing has %s, which does not exist",
				  key);
	if (order > 0)
		return refuse_omission(expected);
	if (size != expected->next->size)
		return reterr_set(expected->err, -EPROTO,
				  "a listing has the wrong size %" PRIu64 " for %s", size, key);
	expected->next++;
	return 0;
}

/* Lists the segment of OBJECTS, and expects those from FIRST on. */
static int expect_listing(const struct probe *probe,
			  const struct probe_object objects[static LISTED], const char *after,
			  size_t first, struct reterr *err)
{
	struct expected expected = {objects + first, objects + LISTED, err};
	char prefix[BLOCK_KEY_MAX + 1];

	memcpy(prefix, objects[0].key, sizeof(prefix));
	prefix[strlen(prefix) - BLOCK_KEY_POSITION_DIGITS] = '\0';
	const int r = block_store_list(probe->store, prefix, after, compare_entry, &expected, err);
	return r == 0 && expected.next < expected.end ? refuse_omission(&expected) : r;
}

int probe_check_listing(struct probe *probe, struct reterr *err)
{
	struct probe_object objects[LISTED];
	int r = 0;

	/* Blocks alternate with their deltas. The order of creation differs from that of the keys. */
	for (size_t i = LISTED; i-- > 0 && r == 0;)
		r = probe_create(probe,
				 i % 2 ? delta(PROBE_SEGMENT_LISTING, i / 2)
				       : probe_block(PROBE_SEGMENT_LISTING, i / 2),
				 SMALL_SIZE + i, &objects[i], err);
	if (r == 0)
		r = expect_listing(probe, objects, "", 0, err);
	if (r == 0)
		r = expect_listing(probe, objects, objects[1].key, 2, err);
	if (r == 0)
		r = block_store_delete(probe->store, objects[0].key, err);
	if (r == 0)
		r = expect_listing(probe, objects, "", 1, err);
	if (r == 0)
		r = expect_listing(probe, objects, objects[0].key, 1, err);
	return ok_unless(r);
}
