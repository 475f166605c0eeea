/* An in-memory bucket behind a slow and unreliable connection, and clones of it. */
#include <errno.h>
#include <stdio.h>

#include "cloud/backend/block_key.h"
#include "store/adapters/segments.h"
#include "tests/lib/faulty_store.h"
#include "tests/system/world.h"

static struct block_store *bucket, *wire, *connection;
static uint64_t request_ms = 1;
static bool changed;

static void on_request(void *, enum block_request kind, const char *key, bool before)
{
	if (!before && (kind == BLOCK_REQUEST_PUT || kind == BLOCK_REQUEST_DELETE)) {
		trace("%s %s", kind == BLOCK_REQUEST_PUT ? "put" : "delete", key);
		changed = true;
	}
	io_delay(request_ms);
}

void bucket_create(void)
{
	const struct faulty_options options = {.seed = random_below(UINT64_MAX),
					       .step = on_request};

	require(block_store_memory_new(1 << 30, &bucket), "the bucket", nullptr);
	require(faulty_store_new(bucket, &options, &wire), "the bucket", nullptr);
	/* One bucket in four is compressed, and half of those are encrypted. */
	const struct codec_options codec = {.compress = options.seed % 4 == 0,
					    .encrypt = options.seed % 8 == 0};
	require(block_store_codec_new(wire, &codec, &connection), "the bucket", nullptr);
	require(block_store_codec_new(bucket, &codec, &bucket), "the bucket", nullptr);
	changed = true;
}

struct block_store *bucket_connect(void)
{
	return connection;
}

void bucket_set_weather(uint64_t delay_ms, unsigned faults_per_mille)
{
	const struct faulty_options options = {
		.before = faults_per_mille, .after = faults_per_mille, .step = on_request};

	trace("the bucket takes %u ms, and fails %u in 1000", (unsigned)delay_ms, faults_per_mille);
	request_ms = delay_ms;
	faulty_store_set(wire, &options);
}

bool bucket_take_changed(void)
{
	const bool result = changed;

	changed = false;
	return result;
}

static int add_size(void *arg, const char *, uint64_t size)
{
	*(uint64_t *)arg += size;
	return 0;
}

uint64_t bucket_size(void)
{
	uint64_t size = 0;

	require(block_store_list(bucket, "wal/", "", add_size, &size, nullptr), "the bucket",
		nullptr);
	return size;
}

/* ---- A reader without a cache, which would hide deleted objects ---- */

struct range {
	uint8_t *data;
	uint64_t offset;
	size_t left;
};

static int read_object(void *arg, const char *name, uint64_t size)
{
	struct range *range = arg;
	struct block_key key;
	size_t got = 0;

	require(block_key_parse(name, &key), name, nullptr);
	const uint64_t start = key.position + (key.kind == BLOCK_KEY_DELTA ? key.from : 0);
	if (range->left == 0 || range->offset < start || range->offset >= start + size)
		return 0;
	int r = block_store_get_range(bucket, name, range->data, range->left, range->offset - start,
				      &got, nullptr);
	*range = (struct range){range->data + got, range->offset + got, range->left - got};
	return r;
}

static int read_segment(struct remote_reader *, const struct uuid *segment, void *data, size_t size,
			uint64_t offset, size_t *ret, struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1], prefix[BLOCK_KEY_MAX];
	struct range range = {data, offset, size};

	(void)snprintf(prefix, sizeof(prefix), "wal/%s/", uuid_format(segment, uuid));
	int r = block_store_list(bucket, prefix, "", read_object, &range, err);
	*ret = size - range.left;
	return r == 0 && *ret == 0 ? reterr_set(err, -ENOENT, "the bucket lacks %s", prefix) : r;
}

static int frame_before(struct remote_reader *, const struct uuid *, uint64_t, uint64_t *ret,
			struct reterr *)
{
	*ret = 0;
	return 0;
}

static void stop_reading(struct remote_reader *)
{
}

struct remote_reader *bucket_reader(void)
{
	static const struct remote_reader_ops ops = {
		.read = read_segment, .frame_before = frame_before, .stop = stop_reading};
	static struct remote_reader reader = {.ops = &ops};

	return &reader;
}

/* ---- Cloning, as cmd/backup/clone.c does it ---- */

static void inherit(struct engine *engine, const struct restore_segment *segment, uint64_t epoch)
{
	const bool fileless = segment->class == CLOUD_CLASS_FILELESS;
	const struct engine_inherited inherited = {
		.uuid = segment->uuid,
		.class = fileless ? ENGINE_CLASS_RESTORED : (enum engine_class)segment->class,
		.fileless = fileless,
		.length = segment->length,
		.node = 1,
		.epoch = (uint32_t)epoch};

	if (segment->length > 0)
		require(engine_inherit(engine, &inherited, nullptr), "cloning", nullptr);
}

struct disk *bucket_clone(uint64_t *ret_time_ms)
{
	struct restore_point point;
	struct engine_root root;
	struct reterr err = {};

	int r = restore_point_find(bucket, true, &err, &point);
	if (r == -ENOENT)
		return nullptr;
	require(r, "cloning", &err);
	if (point.time_ns == 0) {
		restore_point_done(&point);
		return nullptr;
	}
	struct disk *disk = machine_format(1);
	struct engine *engine = machine_open_offline("the clone", disk, false);
	for (size_t i = 0; i < point.segment_count; i++)
		inherit(engine, &point.segments[i], point.position.epoch);
	require(store_segments_root(&point.root, &root, &err), "cloning", &err);
	require(engine_make_clone(engine, point.root.seq ? &root : nullptr, &err), "cloning", &err);
	require(engine_close(engine, &err), "cloning", &err);
	*ret_time_ms = point.time_ns / 1000000;
	restore_point_done(&point);
	return disk;
}
