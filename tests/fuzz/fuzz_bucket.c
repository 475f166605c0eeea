/*
 * Fuzzes a whole bucket: objects are removed, changed, extended, added or misdescribed, and manifest chains are forged.
 * The bucket is then cloned and read, checked against the store, and uploaded to.
 *
 * Input: a byte of flags, then steps. Nothing may crash, hang or leak, and requests are bounded. Unless a checksum was
 * forged, a clone returns the original data or an error.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/invariant.h"
#include "cloud/backend/block_key.h"
#include "cloud/cloud.h"
#include "cloud/manifest/manifest.h"
#include "cloud/upload/exec/exec.h"
#include "cloud/upload/plan/plan.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "store/adapters/segments.h"
#include "tests/lib/fixed_random.h"
#include "tests/lib/hostile_store.h"
#include "tests/lib/model/remote_model.h"
#include "tests/lib/store_image.h"
#include "tests/lib/temp_dir.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

constexpr int CHAIN = 1; /* manifests name each other's hashes again */
constexpr int TAILS = 2; /* objects beyond the manifests get HEAD requests */
constexpr int DEEP = 4;
constexpr int REPAIR = 8;
constexpr int FORGETFUL = 16; /* the uploader has no journal */
constexpr int STRANGER = 32;  /* the uploader is another store's */
constexpr int TAKE_OVER = 64;
constexpr int UPLOAD = 128; /* ... else a clone is made and read */

constexpr int BLOCK = 64 << 10;
constexpr int DISK_SIZE = 64 << 20;
constexpr int STEPS_MAX = 48;
constexpr int UPLOAD_STEPS_MAX = 600;
constexpr int REQUESTS_MAX = 20000;
constexpr int INTERVAL_MS = 5000;
constexpr int READS_MAX = 40;
constexpr int FRAMES = 64;

/* What was uploaded, and from where. */
static struct hostile_store honest;
static struct store_image store;
static struct remote_model genuine;
static struct uuid store_uuid;

/* ---- The uploader, step by step ----------------------------------------------------------------- */

static void upload(struct segment_source *source, struct block_store *remote,
		   const struct uuid *owner, bool take_over, unsigned steps)
{
	const struct upload_plan_options options = {
		.store = *owner,
		.host = "here",
		.block_size = BLOCK,
		.interval_ms = INTERVAL_MS,
		.session = 7,
		.take_over = take_over,
		.conditional = true,
	};
	struct upload_io io = {.source = source, .store = remote, .block_size = BLOCK};
	struct upload_plan *plan = calloc(1, sizeof(*plan));
	uint64_t now_ms = 1;
	unsigned idle = 0;

	invariant(plan && upload_plan_init(plan, &options) == 0);
	int r = upload_load_journal(source, plan, nullptr);
	for (unsigned i = 0; r == 0 && i < steps && idle < 4; i++) {
		struct upload_step step;
		struct upload_result result;
		if (!upload_plan_serial(plan, now_ms, &step) &&
		    !upload_plan_transfer(plan, now_ms, &step)) {
			now_ms += INTERVAL_MS;
			idle++;
			continue;
		}
		idle = 0;
		upload_exec(&io, plan, &step, &result);
		invariant(result.r == 0 || result.err.text[0]);
		upload_plan_done_step(plan, now_ms, &step, &result);
	}
	upload_plan_done(plan);
	free(plan);
	upload_io_done(&io);
}

/* ---- What is there at first ---------------------------------------------------------------------- */

static struct engine *open_store(struct disk *disk, struct engine_options options)
{
	struct engine *e;
	options.flush_interval_ms = options.idle_seal_ms = 3600000;
	return engine_open(disk, &options, nullptr, &e) == 0 ? e : nullptr;
}

static struct engine_pointer put_atoms(struct engine *e, unsigned count, size_t size)
{
	struct engine_pointer pointer = {};
	uint8_t bytes[8192];
	for (unsigned i = 0; i < count; i++) {
		memset(bytes, (int)i, sizeof(bytes));
		struct iovec iov = {.iov_base = bytes,
				    .iov_len = (i * 1999 + size) % sizeof(bytes)};
		enum engine_class class = i % 8 ? ENGINE_CLASS_LOG : ENGINE_CLASS_META;
		uint8_t format = ENGINE_FORMAT_SMALL_FILE;
		if (class == ENGINE_CLASS_LOG)
			format = (uint8_t)(i % 3);
		invariant(engine_append(e, class, format, &iov, 1, &pointer) == 0);
	}
	return pointer;
}

static void a_day(struct engine *e, struct engine_segment *foreign, unsigned n)
{
	uint8_t frame[1000] = {};
	struct iovec iov = {.iov_base = frame, .iov_len = sizeof(frame)};
	store_le64(frame, sizeof(frame) - ENGINE_FRAME_HEADER_SIZE);
	for (unsigned i = 0; i < 50 * n; i++)
		invariant(engine_segment_append(e, foreign, &iov, 1, nullptr) == 0);
	struct engine_pointer pointer = put_atoms(e, 30 * n + 1, n);
	invariant(engine_root_publish(e, ENGINE_ROOT_EXPECT_ANY, &pointer, "p", 1, nullptr,
				      nullptr) == 0);
}

static void make_bucket(void)
{
	const struct engine_format_options format = {.block_size = BLOCK};
	const struct uuid uuid = {{0x0e, 4}};
	struct engine_segment *foreign, *segment;
	struct store_segments source;
	struct engine_stats stats;
	struct disk *disk;

	remote_model_init(&genuine);
	hostile_store_init(&honest);
	invariant(disk_memory_new(DISK_SIZE, &disk) == 0);
	invariant(engine_format(disk, &format, nullptr) == 0);
	struct engine *e = open_store(disk, (struct engine_options){});
	invariant(e && engine_segment_create(e, &uuid, &foreign) == 0);
	store_segments_init(&source, e);
	engine_stats(e, &stats);
	store_uuid = stats.store;
	for (unsigned day = 1; day <= 4; day++) {
		a_day(e, foreign, day);
		if (day == 2)
			engine_roll(e, ENGINE_CLASS_LOG);
		upload(&source.source, &honest.base, &store_uuid, false, 4000);
	}
	segment = engine_segment_next(e, 0);
	for (; segment; segment = engine_segment_next(e, engine_segment_number(segment)))
		remote_model_copy(&genuine, e, segment);
	a_day(e, foreign, 1); /* not yet there */
	invariant(engine_close(e, nullptr) == 0);
	store_image_take(&store, disk);
	disk_free(disk);
	invariant(honest.count > 20);
}

/* ---- The enemy ----------------------------------------------------------------------------------- */

struct enemy {
	struct hostile_store *remote;
	struct slice in;
	bool forged; /* a checksum was forged for other bytes, or none is known */
};

static uint64_t take(struct enemy *enemy, unsigned bytes)
{
	uint64_t value = 0;
	for (unsigned i = 0; i < bytes && enemy->in.size > 0; i++) {
		value |= (uint64_t)enemy->in.data[0] << 8 * i;
		enemy->in.data++;
		enemy->in.size--;
	}
	return value;
}

static uint64_t take_number(struct enemy *enemy)
{
	static const uint64_t known[] = {0,
					 1,
					 BLOCK - 1,
					 BLOCK,
					 BLOCK + 1,
					 2 * BLOCK,
					 (uint64_t)1 << 20,
					 BLOCK_STORE_SIZE_MAX,
					 (uint64_t)1 << 31,
					 (uint64_t)1 << 32,
					 (uint64_t)64 << 30,
					 (uint64_t)1 << 46,
					 BLOCK_KEY_POSITION_MAX,
					 INT64_MAX,
					 (uint64_t)1 << 63,
					 UINT64_MAX - 1,
					 UINT64_MAX};
	unsigned how = (unsigned)take(enemy, 1);
	return how < ARRAY_SIZE(known) ? known[how] : take(enemy, how % 8 + 1);
}

static struct hostile_block *take_block(struct enemy *enemy)
{
	uint64_t n = take(enemy, 1);
	return enemy->remote->count ? &enemy->remote->blocks[n % enemy->remote->count] : nullptr;
}

/* Any key that is one, of a segment that is known or not. */
static void take_key(struct enemy *enemy, char text[static BLOCK_KEY_MAX + 1])
{
	struct block_key key = {.kind = (enum block_key_kind)(take(enemy, 1) % 4)}, checked;
	unsigned segment = (unsigned)take(enemy, 1);
	if (segment % 4)
		key.segment = genuine.copies[segment % genuine.copy_count].uuid;
	else
		key.segment.bytes[0] = (uint8_t)segment;
	key.position = take_number(enemy) & (BLOCK_KEY_POSITION_MAX - 1);
	if (key.kind == BLOCK_KEY_BLOCK && segment & 0x80)
		key.position *= BLOCK;
	if (key.kind == BLOCK_KEY_DELTA) {
		key.from = take_number(enemy) % BLOCK_STORE_SIZE_MAX;
		key.to = key.from + 1 + take_number(enemy) % (BLOCK_STORE_SIZE_MAX - key.from);
	}
	(void)block_key_format(&key, text);
	if (block_key_parse(text, &checked) < 0)
		(void)snprintf(text, BLOCK_KEY_MAX + 1, "owner");
}

static void change_bytes(struct enemy *enemy, struct hostile_block *block)
{
	size_t size = (size_t)(take_number(enemy) % (2 * BLOCK + 1));
	size_t at = size ? (size_t)take(enemy, 3) % size : 0;
	size_t count = (size_t)take(enemy, 1);
	uint8_t *bytes = calloc(1, size + 1);
	invariant(bytes);
	memcpy(bytes, block->data, size < block->size ? size : block->size);
	for (size_t i = at; i < size && i < at + count && enemy->in.size > 0; i++)
		bytes[i] = (uint8_t)take(enemy, 1);
	hostile_block_give(block, bytes, size);
	free(bytes);
}

static void lie(struct enemy *enemy, struct hostile_block *block)
{
	switch (take(enemy, 1) % 6) {
	case 0:
		block->listed = take_number(enemy);
		break;
	case 1:
		block->head.size = take_number(enemy);
		break;
	case 2:
		block->head.first_frame = take_number(enemy);
		break;
	case 3:
		block->head.recorded = false;
		enemy->forged = true;
		break;
	case 4: /* all that is said is true of what is given */
		block->listed = block->head.size = block->size;
		block->head.hash = hash_of(block->data, block->size);
		enemy->forged = true;
		break;
	default:
		block->error = take(enemy, 1) % 2 ? -EACCES : -EBADMSG;
		break;
	}
}

/* One member of a manifest is another; its segments stay in order. */
static void change_member(struct enemy *enemy, struct manifest *m)
{
	unsigned which = (unsigned)take(enemy, 1);
	uint64_t value = take_number(enemy);
	struct manifest_segment *segment = m->segment_count ? &m->segments[value % m->segment_count]
							    : nullptr;
	switch (which % 14) {
	case 0:
		m->n = value;
		break;
	case 1:
		m->since = value;
		break;
	case 2:
		m->epoch = value;
		break;
	case 3:
		m->session = value;
		break;
	case 4:
		m->block_size = value;
		break;
	case 5:
		m->root.seq = value;
		break;
	case 6:
		m->root.offset = value;
		break;
	case 7:
		m->root.time_ns = value;
		break;
	case 8:
		m->root.segment.bytes[value % 16] ^= (uint8_t)(value >> 4);
		break;
	case 9:
		m->owner.bytes[value % 16] ^= (uint8_t)(value >> 4);
		break;
	case 10:
		m->segment_count = value % (m->segment_count + 1);
		break;
	case 11:
		if (segment)
			segment->length = take_number(enemy);
		break;
	case 12:
		if (segment)
			segment->class = (uint8_t)take(enemy, 1);
		break;
	default:
		if (segment)
			segment->ended = !segment->ended;
		break;
	}
}

static void put_manifest(struct hostile_store *remote, const char *key, const struct manifest *m)
{
	struct buf text = {.max = MANIFEST_SIZE_MAX};
	if (manifest_print(m, &text) == 0)
		(void)hostile_store_set(remote, key, text.data, text.size);
	buf_done(&text);
}

static int parse_block(const struct hostile_block *block, struct manifest *m)
{
	return manifest_parse((struct slice){.data = block->data, .size = block->size}, m, nullptr);
}

static void change_manifest(struct enemy *enemy)
{
	struct manifest m;
	char key[BLOCK_KEY_MAX + 1];
	(void)snprintf(key, sizeof(key), "roots/%020" PRIu64, take(enemy, 1) % 32 + 1);
	struct hostile_block *block = hostile_store_find(enemy->remote, key);
	enemy->forged = true;
	if (!block || parse_block(block, &m) < 0)
		return;
	change_member(enemy, &m);
	put_manifest(enemy->remote, key, &m);
	manifest_done(&m);
}

static void step(struct enemy *enemy)
{
	unsigned kind = (unsigned)take(enemy, 1) % 8;
	struct hostile_block *block = take_block(enemy), *other;
	char key[BLOCK_KEY_MAX + 1];
	if (!block)
		return;
	switch (kind) {
	case 0:
		hostile_store_remove(enemy->remote, block);
		break;
	case 1:
		change_bytes(enemy, block);
		break;
	case 2:
		lie(enemy, block);
		break;
	case 3:
		other = take_block(enemy);
		hostile_block_give(block, other->data, other->size);
		break;
	case 4: /* the same bytes under another key, and all that is said of them is true */
		take_key(enemy, key);
		if (strcmp(key, block->key) != 0) {
			uint8_t *bytes = malloc(block->size + 1);
			size_t size = block->size;
			invariant(bytes);
			memcpy(bytes, block->data, size);
			(void)hostile_store_set(enemy->remote, key, bytes, size);
			free(bytes);
		}
		enemy->forged = true;
		break;
	default:
		change_manifest(enemy);
		break;
	}
}

/* Each manifest names the hashes of those that are there now. */
static void chain_again(struct hostile_store *remote)
{
	struct manifest m;
	for (size_t i = 0; i < remote->count; i++) {
		char key[BLOCK_KEY_MAX + 1];
		if (strncmp(remote->blocks[i].key, "roots/", 6) != 0 ||
		    parse_block(&remote->blocks[i], &m) < 0)
			continue;
		(void)snprintf(key, sizeof(key), "roots/%020" PRIu64, m.n - 1);
		const struct hostile_block *before = hostile_store_find(remote, key);
		if (before)
			m.previous = hash_of(before->data, before->size);
		(void)snprintf(key, sizeof(key), "roots/%020" PRIu64, m.since);
		before = hostile_store_find(remote, key);
		if (before)
			m.since_hash = hash_of(before->data, before->size);
		put_manifest(remote, remote->blocks[i].key, &m);
		manifest_done(&m);
	}
}

/* ---- Those who use it ----------------------------------------------------------------------------- */

static void read_segment(struct engine *e, struct engine_segment *segment, bool forged)
{
	static uint8_t bytes[BLOCK];
	struct engine_frame frames[FRAMES];
	struct engine_segment_info info;
	uint64_t at = 0, from = 0;
	size_t count = 1;

	engine_segment_info(e, segment, &info);
	const struct remote_copy *copy = remote_model_find(&genuine, &info.uuid);
	invariant(forged || (copy && info.length <= copy->length));
	for (unsigned i = 0; i < READS_MAX && at < info.length; i++) {
		size_t got = 0;
		int r = engine_read(e, segment, bytes, i % 2 ? 7000 : sizeof(bytes), at, 0, &got,
				    nullptr);
		invariant(r < 0 || (got > 0 && got <= info.length - at));
		if (r == 0 && !forged)
			invariant(memcmp(copy->data + at, bytes, got) == 0);
		at += r == 0 ? got : sizeof(bytes);
	}
	for (unsigned i = 0; i < READS_MAX && count > 0; i++) {
		if (engine_frames(e, segment, from, frames, FRAMES, &count) < 0)
			break;
		for (size_t n = 0; n < count; n++) {
			invariant(frames[n].offset >= from);
			from = frames[n].offset + 1;
		}
	}
	if (info.length > 0)
		(void)engine_frame_at(e, segment, info.length / 2, frames);
}

static int fill_clone(struct engine *e, const struct restore_point *point)
{
	struct engine_root root = {
		.seq = point->root.seq,
		.pointer = {.segment = point->root.segment, .offset = point->root.offset},
		.time_ns = point->root.time_ns,
		.node = point->root.node,
		.payload_size = point->root.payload_size,
	};
	int r = 0;
	memcpy(root.payload, point->root.payload, sizeof(root.payload));
	for (size_t i = 0; r == 0 && i < point->segment_count; i++) {
		const struct restore_segment *segment = &point->segments[i];
		const struct engine_inherited inherited = {.uuid = segment->uuid,
							   .class = segment->class,
							   .length = segment->length,
							   .node = 1,
							   .epoch = 1};
		invariant(segment->length >= segment->length_manifest);
		invariant(i == 0 || memcmp(&segment[-1].uuid, &segment->uuid, 16) < 0);
		if (segment->class > ENGINE_CLASS_RESTORED)
			return -EBADMSG; /* as the program does */
		if (segment->length > 0)
			r = engine_inherit(e, &inherited, nullptr);
	}
	return r == 0 ? engine_make_clone(e, root.seq ? &root : nullptr, nullptr) : r;
}

static void read_clone(struct disk *disk, struct block_store *remote, const char *dir,
		       uint64_t block_size, bool forged)
{
	const struct block_cache_options cache_options = {
		.dir = dir, .server = "1", .size_max = 1 << 20, .block_size = block_size};
	const struct cloud_reader_options reader_options = {.block_size = block_size};
	struct remote_reader *reader = nullptr;
	struct block_cache *cache = nullptr;
	struct engine_root root;

	invariant(block_cache_open(&cache_options, remote, nullptr, &cache) == 0);
	invariant(cloud_reader_new(cache, remote, &reader_options, &reader) == 0);
	struct engine *e = open_store(disk, (struct engine_options){.reader = reader});
	struct engine_segment *segment = e ? engine_segment_next(e, 0) : nullptr;
	for (; segment; segment = engine_segment_next(e, engine_segment_number(segment)))
		read_segment(e, segment, forged);
	if (e)
		(void)engine_root_current(e, &root);
	reader->ops->stop(reader);
	block_cache_stop(cache);
	(void)engine_close(e, nullptr);
	cloud_reader_free(reader);
	block_cache_close(cache);
}

static void make_clone(struct hostile_store *remote, unsigned flags, bool forged)
{
	struct restore_point point = {};
	struct block_store *verifying;
	struct disk *disk;
	char dir[TEMP_DIR_SIZE];

	if (restore_point_find(&remote->base, flags & TAILS, nullptr, &point) < 0)
		return;
	const struct engine_format_options format = {.block_size = point.block_size};
	invariant(disk_memory_new(DISK_SIZE, &disk) == 0);
	int r = engine_format(disk, &format, nullptr);
	struct engine *e = r == 0 ? open_store(disk, (struct engine_options){}) : nullptr;
	if (e) {
		r = fill_clone(e, &point);
		invariant(engine_close(e, nullptr) == 0);
	}
	if (e && r == 0) {
		invariant(block_store_verifying_new(&remote->base, &verifying) == 0);
		temp_dir_make(dir);
		read_clone(disk, verifying, dir, point.block_size, forged);
		temp_dir_remove(dir);
		block_store_free(verifying);
	}
	disk_free(disk);
	restore_point_done(&point);
}

static void found(void *, const struct reterr *finding, bool fixed)
{
	invariant((fixed || finding->code < 0) && finding->text[0]);
}

static void check_and_upload(struct hostile_store *remote, unsigned flags)
{
	const struct cloud_check_options options = {
		.deep = flags & DEEP, .repair = flags & REPAIR, .found = found};
	const struct uuid stranger = {{0x55}};
	struct cloud_check_result result = {};
	struct store_segments source;
	struct disk *disk;

	invariant(disk_memory_new(DISK_SIZE, &disk) == 0);
	store_image_put(&store, disk);
	if (flags & FORGETFUL)
		invariant(disk_unlink(disk, "journal") == 0);
	struct engine *e = open_store(disk, (struct engine_options){});
	invariant(e);
	store_segments_init(&source, e);
	(void)cloud_check(&source.source, &remote->base, BLOCK, &options, &result, nullptr);
	upload(&source.source, &remote->base, flags & STRANGER ? &stranger : &store_uuid,
	       flags & TAKE_OVER, UPLOAD_STEPS_MAX);
	(void)engine_close(e, nullptr);
	disk_free(disk);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static struct hostile_store remote;
	fixed_random_seed(1);
	if (honest.count == 0)
		make_bucket();
	if (size == 0)
		return 0;
	unsigned flags = data[0];
	struct enemy enemy = {.remote = &remote, .in = {.data = data + 1, .size = size - 1}};
	fixed_random_seed(2);
	hostile_store_copy(&honest, &remote);
	for (unsigned i = 0; i < STEPS_MAX && enemy.in.size > 0; i++)
		step(&enemy);
	if (flags & CHAIN)
		chain_again(&remote);
	remote.requests_max = REQUESTS_MAX;
	if (flags & UPLOAD)
		check_and_upload(&remote, flags);
	else
		make_clone(&remote, flags, enemy.forged);
	hostile_store_done(&remote);
	return 0;
}
