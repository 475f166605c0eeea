/*
 * Opens, reads, writes, checks, repairs and reopens a corrupted store. Nothing may crash, hang or leak.
 *
 * Input: a byte of flags, then corruption steps (tests/lib/store_damage.c). Without FORGE, all bytes, checksums, frames
 * and roots served must be the original ones. FORGE recomputes the checksums, to reach the code behind them.
 */
#include <errno.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"
#include "engine/damage.h"
#include "engine/engine.h"
#include "tests/lib/fixed_random.h"
#include "tests/lib/model/remote_model.h"
#include "tests/lib/store_image.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

constexpr int CLEAN = 1;     /* the store was closed; else its machine crashed */
constexpr int FORGE = 2;     /* checksums are recomputed */
constexpr int READ_ONLY = 4; /* it is opened so */
constexpr int ALONE = 8;     /* there is no cloud: what was evicted is not to be had */
constexpr int LIES = 16;     /* the cloud brings a wrong byte */
constexpr int TAKE_OVER = 32;
constexpr int WITNESS = 64;  /* the segments' earlier lengths are known */
constexpr int SHALLOW = 128; /* fsck is not deep */

constexpr int DISK_SIZE = 256 << 20;
constexpr int PIECE = 64 << 10;
constexpr int PIECES_MAX = 64;
constexpr int ROOTS_MAX = 64;
constexpr int FRAMES = 64;

/* What was stored. */
static struct store_image crashed, closed, old;
static struct remote_model cloud;
static struct engine_root roots[ROOTS_MAX];
static uint64_t root_count;
static struct uuid inherited_uuid = {{0x1e, 1}};

/* ---- The store ------------------------------------------------------------------------------- */

static struct engine *open_store(struct disk *disk, struct engine_options options)
{
	struct engine *e;
	/* Nothing happens by itself. */
	options.flush_interval_ms = options.idle_seal_ms = 3600000;
	options.segment_size_max = 1 << 20;
	return engine_open(disk, &options, nullptr, &e) == 0 ? e : nullptr;
}

static struct engine_pointer put_atom(struct engine *e, enum engine_class class, size_t size,
				      uint8_t fill)
{
	struct engine_pointer pointer;
	uint8_t bytes[8192];
	memset(bytes, fill, sizeof(bytes));
	struct iovec iov = {.iov_base = bytes, .iov_len = size % sizeof(bytes)};
	uint8_t format = class == ENGINE_CLASS_META ? ENGINE_FORMAT_SMALL_FILE : fill % 3;
	invariant(engine_append(e, class, format, &iov, 1, &pointer) == 0);
	return pointer;
}

/* FRAME: as frames of that size; 0: bytes that are none. */
static void put_foreign(struct engine *e, struct engine_segment *segment, size_t size,
			uint64_t frame)
{
	static uint8_t bytes[PIECE];
	for (size_t done = 0; done < size; done += sizeof(bytes)) {
		memset(bytes, (int)(0x80 + done / sizeof(bytes)), sizeof(bytes));
		if (frame)
			for (size_t at = 0; at + frame <= sizeof(bytes); at += (size_t)frame) {
				memset(bytes + at, 0, ENGINE_FRAME_HEADER_SIZE);
				store_le64(bytes + at, frame - ENGINE_FRAME_HEADER_SIZE);
			}
		struct iovec iov = {.iov_base = bytes, .iov_len = sizeof(bytes)};
		invariant(engine_segment_append(e, segment, &iov, 1, nullptr) == 0);
		invariant(engine_sync(e, nullptr) == 0);
	}
}

static void publish(struct engine *e, struct engine_pointer pointer)
{
	struct engine_root *root = &roots[root_count++];
	invariant(engine_root_publish(e, ENGINE_ROOT_EXPECT_ANY, &pointer, "payload", 7, root,
				      nullptr) == 0);
	invariant(root->seq == root_count);
}

static int zeros(void *, void *data, size_t size, uint64_t)
{
	memset(data, 0, size);
	return 0;
}

static void copy_all(struct engine *e)
{
	struct engine_segment *segment = engine_segment_next(e, 0);
	for (; segment; segment = engine_segment_next(e, engine_segment_number(segment)))
		remote_model_copy(&cloud, e, segment);
}

/* Another store's segment, of which nothing is here. */
static void inherit(struct engine *e)
{
	const struct engine_inherited inherited = {.uuid = inherited_uuid,
						   .class = ENGINE_CLASS_LOG,
						   .length = 90000,
						   .node = 2,
						   .epoch = 3};
	struct remote_copy *copy = &cloud.copies[cloud.copy_count++];
	*copy = (struct remote_copy){.uuid = inherited_uuid, .length = inherited.length};
	copy->data = calloc(1, inherited.length);
	invariant(copy->data);
	for (uint64_t at = 0; at + 1000 <= inherited.length; at += 1000)
		store_le64(copy->data + at, 1000 - ENGINE_FRAME_HEADER_SIZE);
	invariant(engine_inherit(e, &inherited, nullptr) == 0);
}

static void first_day(struct engine *e, struct engine_segment *foreign)
{
	for (unsigned i = 0; i < 40; i++)
		(void)put_atom(e, ENGINE_CLASS_LOG, i * 397, (uint8_t)i);
	(void)put_atom(e, ENGINE_CLASS_META, 300, 1);
	put_foreign(e, foreign, 18 * PIECE, 4096);
	publish(e, put_atom(e, ENGINE_CLASS_LOG, 10, 1));
	publish(e, put_atom(e, ENGINE_CLASS_LOG, 20, 2));
	invariant(engine_seal(e, nullptr, nullptr) == 0);
}

static void second_day(struct engine *e, struct engine_segment *foreign)
{
	const struct uuid restored = {{0x2e, 2}}, noise = {{0x3e, 3}};
	const char *record = "what the uploader noted";
	struct engine_segment *segment;
	copy_all(e);
	invariant(engine_import_from(e, &restored, 70000, zeros, nullptr, nullptr) == 0);
	invariant(engine_evict(e, foreign, 0, UINT64_MAX, nullptr) == 0);
	copy_all(e);
	invariant(engine_evict(e, engine_segment_find(e, &restored), 0, UINT64_MAX, nullptr) == 0);
	put_foreign(e, foreign, 2 * PIECE, 1 << 14);
	invariant(engine_segment_create(e, &noise, &segment) == 0);
	put_foreign(e, segment, PIECE, 0);
	for (unsigned i = 0; i < 3; i++)
		invariant(engine_journal_append(e, record, strlen(record) - i, nullptr) == 0);
	for (unsigned i = 0; i < 20; i++)
		publish(e, put_atom(e, ENGINE_CLASS_LOG, i * 797, (uint8_t)i));
	(void)put_atom(e, ENGINE_CLASS_META, 500, 2);
	inherit(e);
	invariant(engine_sync(e, nullptr) == 0);
}

static void make_store(void)
{
	const struct engine_format_options format = {.block_size = ENGINE_BLOCK_SIZE_MIN};
	const struct uuid uuid = {{0x0e, 4}};
	struct engine_segment *foreign;
	struct disk *disk;

	remote_model_init(&cloud);
	invariant(disk_memory_new(DISK_SIZE, &disk) == 0);
	invariant(engine_format(disk, &format, nullptr) == 0);
	struct engine *e = open_store(disk, (struct engine_options){.reader = &cloud.reader});
	invariant(e && engine_segment_create(e, &uuid, &foreign) == 0);
	first_day(e, foreign);
	store_image_take(&old, disk);
	second_day(e, foreign);
	copy_all(e);
	store_image_take(&crashed, disk);
	invariant(engine_close(e, nullptr) == 0);
	store_image_take(&closed, disk);
	disk_free(disk);
}

/* ---- Looking at it ---------------------------------------------------------------------------- */

struct view {
	struct engine *e;
	bool genuine; /* what is served must be what was stored */
	bool lies;    /* but for what is verified by nothing here */
};

static void look_at_bytes(const struct view *v, struct engine_segment *segment,
			  const struct engine_segment_info *info, const struct remote_copy *copy)
{
	static uint8_t bytes[PIECE];
	uint64_t at = 0;
	for (unsigned i = 0; i < PIECES_MAX && at < info->length; i++) {
		size_t got = 0, size = i % 3 ? sizeof(bytes) : 5000;
		int r = engine_read(v->e, segment, bytes, size, at, i % 2 ? ENGINE_READ_DISK : 0,
				    &got, nullptr);
		invariant(r < 0 || got > 0);
		if (r == 0 && copy)
			invariant(at + got <= copy->length &&
				  memcmp(copy->data + at, bytes, got) == 0);
		at += r == 0 ? got : size;
	}
}

static void look_at_frames(const struct view *v, struct engine_segment *segment,
			   const struct remote_copy *copy)
{
	struct engine_frame frames[FRAMES], frame;
	uint64_t from = 0;
	size_t count = 1;
	for (unsigned i = 0; i < PIECES_MAX && count > 0; i++) {
		if (engine_frames(v->e, segment, from, frames, FRAMES, &count) < 0)
			return;
		for (size_t n = 0; n < count; n++) {
			invariant(frames[n].offset >= from);
			from = frames[n].offset + 1;
			if (copy)
				invariant(frames[n].offset + ENGINE_FRAME_HEADER_SIZE <=
						  copy->length &&
					  load_le64(copy->data + frames[n].offset) ==
						  frames[n].size);
		}
		if (count > 0)
			(void)engine_frame_at(v->e, segment, frames[0].offset, &frame);
	}
}

static void look_at_sums(const struct view *v, struct engine_segment *segment,
			 const struct remote_copy *copy)
{
	struct engine_sum sums[8];
	size_t count = 0;
	if (engine_sums(v->e, segment, 0, UINT64_MAX, sums, ARRAY_SIZE(sums), &count) < 0)
		return;
	for (size_t i = 0; i < count && copy; i++) {
		invariant(sums[i].offset + sums[i].length <= copy->length);
		struct hash hash = hash_of(copy->data + sums[i].offset, (size_t)sums[i].length);
		invariant(hash_equal(&hash, &sums[i].hash));
	}
}

static void look_at_roots(const struct view *v)
{
	struct engine_root root;
	uint64_t first, last;
	engine_root_range(v->e, &first, &last);
	for (uint64_t seq = first, n = 0; seq && seq <= last && n < ROOTS_MAX; seq++, n++) {
		if (engine_root_get(v->e, seq, &root) < 0)
			continue;
		invariant(root.seq == seq && root.payload_size <= ENGINE_ROOT_PAYLOAD_MAX);
		if (v->genuine)
			invariant(seq <= root_count &&
				  memcmp(&root, &roots[seq - 1], sizeof(root)) == 0);
	}
	(void)engine_root_current(v->e, &root);
	(void)engine_root_since(v->e, root.time_ns, &root);
}

static int no_record(void *, const void *, size_t size)
{
	invariant(size <= ENGINE_JOURNAL_RECORD_MAX);
	return 0;
}

/* Whether only the cloud verifies some of SEGMENT: it is inherited, or a table proves unusable. */
static bool relies_on_cloud(const struct view *v, struct engine_segment *segment,
			    const struct engine_segment_info *info)
{
	static uint8_t bytes[PIECE];
	size_t got;
	for (uint64_t at = 0; at < info->length && at < PIECES_MAX * PIECE; at += PIECE)
		(void)engine_read(v->e, segment, bytes, PIECE, at, 0, &got, nullptr);
	return info->inherited || engine_table_has_failed(segment);
}

static void look(const struct view *v)
{
	struct engine_segment *segment = engine_segment_next(v->e, 0);
	struct engine_part parts[16];
	struct engine_stats stats;
	for (; segment; segment = engine_segment_next(v->e, engine_segment_number(segment))) {
		struct engine_segment_info info;
		engine_segment_info(v->e, segment, &info);
		const struct remote_copy *copy = nullptr;
		if (v->genuine && !(v->lies && relies_on_cloud(v, segment, &info))) {
			copy = remote_model_find(&cloud, &info.uuid);
			invariant(copy && info.length <= copy->length);
		}
		look_at_bytes(v, segment, &info, copy);
		look_at_frames(v, segment, copy);
		look_at_sums(v, segment, copy);
	}
	look_at_roots(v);
	(void)engine_journal_load(v->e, no_record, nullptr, nullptr);
	(void)engine_parts(v->e, parts, ARRAY_SIZE(parts));
	(void)engine_disk_used(v->e);
	engine_stats(v->e, &stats);
	invariant(!stats.read_only || stats.read_only_reason[0]);
}

/* ---- Using it --------------------------------------------------------------------------------- */

/* An atom that was acknowledged after the damage. */
struct promise {
	bool given;
	struct engine_pointer pointer;
	struct engine_root root;
};

static const uint8_t promised[700] = "promised";

static void use(struct engine *e, bool forged, struct promise *promise)
{
	const struct uuid uuid = {{0x0e, 4}};
	struct iovec iov = {.iov_base = (void *)(uintptr_t)promised, .iov_len = sizeof(promised)};
	struct engine_segment *foreign = engine_segment_find(e, &uuid);
	if (engine_check_writable(e, nullptr) < 0)
		return;
	if (foreign)
		(void)engine_segment_append(e, foreign, &iov, 1, nullptr);
	int r = engine_append(e, ENGINE_CLASS_LOG, 0, &iov, 1, &promise->pointer);
	if (r == 0)
		r = engine_sync(e, nullptr);
	if (r == 0)
		r = engine_root_publish(e, ENGINE_ROOT_EXPECT_ANY, &promise->pointer, "p", 1,
					&promise->root, nullptr);
	/* Nothing is wrong with the disk: a store that says that it is writable is. */
	invariant(r == 0 || forged || engine_check_writable(e, nullptr) < 0);
	promise->given = r == 0;
	(void)engine_root_prune(e, 3, false, nullptr, nullptr);
	(void)engine_journal_append(e, "more", 4, nullptr);
	(void)engine_seal(e, foreign, nullptr);
}

static void check_promise(struct engine *e, const struct promise *promise)
{
	uint8_t bytes[sizeof(promised)];
	struct engine_segment *segment = engine_segment_find(e, &promise->pointer.segment);
	struct engine_root root;
	size_t got = 0;
	if (!promise->given)
		return;
	invariant(segment);
	invariant(engine_read(e, segment, bytes, sizeof(bytes),
			      promise->pointer.offset + ENGINE_FRAME_HEADER_SIZE, 0, &got,
			      nullptr) == 0);
	invariant(got == sizeof(bytes) && memcmp(bytes, promised, sizeof(bytes)) == 0);
	invariant(engine_root_current(e, &root) == 0 && root.seq == promise->root.seq);
}

/*
 * Restores each segment to the length that the remote has. After a success, those bytes must be
 * local.
 */
static void bring_back(struct engine *e, bool genuine)
{
	bool all = true;
	for (unsigned i = 0; i < cloud.copy_count; i++) {
		const struct remote_copy *copy = &cloud.copies[i];
		struct engine_segment_info info;
		int r = engine_restore_tail(e, &copy->uuid, copy->length, nullptr);
		struct engine_segment *segment = engine_segment_find(e, &copy->uuid);
		all = all && r == 0;
		if (r < 0 || !segment || !genuine)
			continue;
		engine_segment_info(e, segment, &info);
		invariant(info.durable == copy->length);
	}
	if (all)
		(void)engine_restore_root(e, &roots[root_count - 1], nullptr);
	if (all)
		(void)engine_tails_restored(e, nullptr);
}

static void found(void *arg, const struct reterr *finding, bool fixed)
{
	invariant((fixed || finding->code < 0) && finding->text[0]);
	*(uint64_t *)arg += !fixed;
}

/* A problem that fsck reports as repaired must not be found again. */
static void check_and_repair(struct disk *disk, unsigned flags, bool genuine)
{
	uint64_t told = 0;
	struct engine_fsck_result result = {}, again = {};
	struct engine_fsck_options options = {
		.deep = !(flags & SHALLOW),
		.found = found,
		.reader = flags & ALONE ? nullptr : &cloud.reader,
		.arg = &told,
	};
	int r = engine_fsck(disk, &options, &result, nullptr);
	invariant(r == 0 || result.problems <= told);
	options.repair = true;
	if (engine_fsck(disk, &options, &result, nullptr) < 0)
		return;
	bool all = result.fixed == result.problems;
	r = engine_fsck(disk, &options, &again, nullptr);
	if (all && genuine && !(flags & LIES))
		invariant(r == 0 && again.problems == 0);
}

static void live(struct disk *disk, unsigned flags, bool genuine)
{
	const struct engine_options options = {
		.read_only = flags & READ_ONLY,
		.reader = flags & ALONE ? nullptr : &cloud.reader,
		.take_over = flags & TAKE_OVER,
		.witnesses = flags & WITNESS,
	};
	struct promise promise = {};
	struct view v = {.genuine = genuine, .lies = flags & LIES};
	v.e = open_store(disk, options);
	if (!v.e)
		return;
	look(&v);
	if (flags & WITNESS)
		bring_back(v.e, genuine && !(flags & LIES));
	use(v.e, !genuine, &promise);
	if (flags & CLEAN)
		(void)engine_close(v.e, nullptr);
	else
		engine_abandon(v.e);

	v.e = open_store(disk, options);
	v.genuine = false;
	if (v.e && genuine)
		check_promise(v.e, &promise);
	if (v.e)
		look(&v);
	(void)engine_close(v.e, nullptr);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct disk *disk;
	struct promise promise = {};
	fixed_random_seed(1);
	if (crashed.count == 0)
		make_store();
	if (size == 0)
		return 0;
	fixed_random_seed(2);
	unsigned flags = data[0];
	struct slice in = {.data = data + 1, .size = size - 1};
	invariant(disk_memory_new(DISK_SIZE, &disk) == 0);
	store_image_put(flags & CLEAN ? &closed : &crashed, disk);
	(void)store_damage(flags & CLEAN ? &closed : &crashed, &old, disk, &in);
	if (flags & FORGE)
		store_forge(disk);
	cloud.flip_at = flags & LIES ? 1234 : UINT64_MAX;

	live(disk, flags, !(flags & FORGE));
	check_and_repair(disk, flags, !(flags & FORGE));
	struct engine *e = open_store(disk, (struct engine_options){.reader = &cloud.reader});
	if (e) {
		look(&(struct view){.e = e});
		use(e, true, &promise);
	}
	(void)engine_close(e, nullptr);
	disk_free(disk);
	return 0;
}
