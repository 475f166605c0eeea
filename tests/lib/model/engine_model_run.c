/* Generates and executes the engine model's random workload. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"
#include "base/le.h"
#include "tests/lib/model/engine_model_internal.h"
#include "tests/lib/sim/sim_alloc.h"
#include "tests/lib/sim/sim_disk.h"

static uint64_t below(struct engine_model *model, uint64_t bound)
{
	return sim_random_below(&model->random, bound);
}

static bool chance(struct engine_model *model, unsigned percent)
{
	return sim_random_chance(&model->random, percent);
}

/* Counts an error. If the call takes a reterr, the error must come with a reason. */
static int failed(struct engine_model *model, const char *what, int r, const struct reterr *err)
{
	model->errors++;
	if (r != -EIO && r != -ENOSPC && r != -EROFS)
		model_problem(model, "%s: unexpected error %d (%s)", what, r, err ? err->text : "");
	if (err && !*err->text)
		model_problem(model, "%s: error %d without a reason", what, r);
	return r;
}

/* Mostly small, now and then enough to fill a part (4 MiB) in a few steps. */
static size_t random_size(struct engine_model *model)
{
	uint64_t dice = below(model, 100);
	if (dice < 60)
		return 1 + below(model, 600);
	if (dice < 90)
		return 1 + below(model, 20000);
	if (dice < 98)
		return 1 + below(model, 200000);
	return 1 + below(model, 1500000);
}

static void fill(struct engine_model *model, uint8_t *data, size_t size)
{
	for (size_t i = 0; i < size; i += 8) {
		uint64_t word = sim_random_next(&model->random);
		memcpy(data + i, &word, size - i < 8 ? size - i : 8);
	}
}

/* ---- Steps ---- */

static int append_own(struct engine_model *model)
{
	size_t size = random_size(model);
	uint8_t *data = sim_malloc(ENGINE_FRAME_HEADER_SIZE + size);
	uint8_t *payload = data + ENGINE_FRAME_HEADER_SIZE;
	size_t half = (size_t)below(model, size + 1);
	struct iovec iov[] = {{payload, half}, {payload + half, size - half}};
	enum engine_class class = chance(model, 80) ? ENGINE_CLASS_LOG : ENGINE_CLASS_META;
	struct engine_pointer pointer;

	store_le64(data, size);
	data[8] = (uint8_t)below(model, 3);
	fill(model, payload, size);
	int r = engine_append(model->engine, class, data[8], iov, 2, &pointer);
	if (r == 0) {
		unsigned index = model_segment_of(model, &pointer.segment, false);
		model_accepted(model, index, data, ENGINE_FRAME_HEADER_SIZE + size, pointer.offset);
		model_add_frame(model, index, pointer.offset,
				pointer.offset + ENGINE_FRAME_HEADER_SIZE + size);
	}
	sim_free(data);
	model->own_append_failed |= r < 0;
	return r < 0 ? failed(model, "append", r, nullptr) : 0;
}

static void keep_failed(struct model_segment *segment, const void *data, size_t size)
{
	buf_clear(&segment->maybe);
	int r = buf_append(&segment->maybe, data, size);
	invariant(r == 0);
}

/* An append of more than a MiB may have been accepted in part before it failed. */
static void append_failed(struct engine_model *model, unsigned index, const uint8_t *data,
			  size_t size)
{
	struct model_segment *segment = &model->segments[index];
	struct engine_segment_info info;

	engine_segment_info(model->engine, segment->segment, &info);
	size_t more = info.length > segment->bytes.size ? info.length - segment->bytes.size : 0;
	if (more >= size) {
		model_problem(model, "an append of %zu bytes failed, but %zu were accepted", size,
			      more);
		return;
	}
	if (more) {
		model_accepted(model, index, data, more, segment->bytes.size);
		segment->unframed = true;
	}
	keep_failed(segment, data + more, size - more);
}

static int append_bytes(struct engine_model *model, unsigned index, const uint8_t *data,
			size_t size)
{
	struct iovec iov = {(void *)(uintptr_t)data, size};
	uint64_t offset = 0;
	int r = engine_segment_append(model->engine, model->segments[index].segment, &iov, 1,
				      &offset);
	if (r < 0) {
		append_failed(model, index, data, size);
		return failed(model, "append to a foreign segment", r, nullptr);
	}
	model_accepted(model, index, data, size, offset);
	return 0;
}

/* As a client does it: a frame of its own making, sometimes in pieces. */
static int append_foreign(struct engine_model *model)
{
	unsigned index = (unsigned)below(model, MODEL_FOREIGN);
	struct model_segment *segment = &model->segments[index];
	size_t size = ENGINE_FRAME_HEADER_SIZE + random_size(model);
	size_t first = chance(model, 30) ? (size_t)below(model, size) : size;
	uint64_t offset = segment->bytes.size;

	if (!segment->segment || segment->removed)
		return 0;
	uint8_t *data = sim_malloc(size);
	store_le64(data, size - ENGINE_FRAME_HEADER_SIZE);
	data[8] = 0;
	fill(model, data + ENGINE_FRAME_HEADER_SIZE, size - ENGINE_FRAME_HEADER_SIZE);
	int r = first ? append_bytes(model, index, data, first) : 0;
	if (r == 0 && first < size) {
		r = append_bytes(model, index, data + first, size - first);
		segment->unframed |= r < 0;
	}
	if (r == 0)
		model_add_frame(model, index, offset, offset + size);
	sim_free(data);
	return r;
}

static int commit(struct engine_model *model)
{
	struct engine_position positions[4];
	unsigned indexes[4];
	size_t lengths[4];
	size_t count = 0;
	struct reterr err = {};

	for (unsigned i = 0; i < 4 && model->segment_count; i++) {
		unsigned index = (unsigned)below(model, model->segment_count);
		const struct model_segment *segment = &model->segments[index];
		if (!segment->segment || !segment->bytes.size || segment->removed ||
		    segment->partial || (count && chance(model, 50)))
			continue;
		indexes[count] = index;
		lengths[count] = segment->bytes.size;
		positions[count++] = (struct engine_position){
			.segment = segment->segment,
			.length = chance(model, 50) ? UINT64_MAX : segment->bytes.size,
		};
	}
	if (count == 0)
		return 0;
	int r = engine_commit(model->engine, positions, count, &err);
	if (r < 0)
		return failed(model, "commit", r, &err);
	for (size_t i = 0; i < count; i++)
		model->segments[indexes[i]].acknowledged = lengths[i];
	return 0;
}

static int sync_all(struct engine_model *model)
{
	struct reterr err = {};
	int r = engine_sync(model->engine, &err);
	if (r < 0)
		return failed(model, "sync", r, &err);
	model_acknowledge_all(model);
	return 0;
}

static bool frame_is_there(const struct engine_model *model, const struct model_frame *frame)
{
	const struct model_segment *segment = &model->segments[frame->segment];
	return !segment->removed && frame->end <= segment->bytes.size;
}

static int publish(struct engine_model *model)
{
	struct reterr err = {};
	struct engine_root current = {};
	struct engine_root ret;

	if (model->frame_count == 0 || model->root_count == MODEL_ROOTS_MAX)
		return 0;
	const struct model_frame *frame = &model->frames[below(model, model->frame_count)];
	if (!frame_is_there(model, frame))
		return 0;
	int r = engine_root_current(model->engine, &current);
	if (r < 0 && r != -ENOENT)
		return failed(model, "current root", r, nullptr);

	struct model_root *root = &model->roots[model->root_count++];
	*root = (struct model_root){.seq = current.seq + 1};
	root->pointer = (struct engine_pointer){.segment = model->segments[frame->segment].uuid,
						.offset = frame->offset};
	fill(model, root->payload, sizeof(root->payload));
	for (unsigned i = 0; i < model->segment_count; i++)
		root->lengths[i] = model->segments[i].bytes.size;
	r = engine_root_publish(model->engine, chance(model, 50) ? current.seq : UINT64_MAX,
				&root->pointer, root->payload, sizeof(root->payload), &ret, &err);
	if (r < 0)
		return failed(model, "publish", r, &err);
	if (r != 0 || ret.seq != root->seq)
		model_problem(model, "publish returned %d with seq %llu, not %llu", r,
			      (unsigned long long)ret.seq, (unsigned long long)root->seq);
	root->acknowledged = true;
	model_acknowledge_all(model);
	return 0;
}

static int seal(struct engine_model *model)
{
	struct reterr err = {};
	unsigned index = (unsigned)below(model, model->segment_count + 1);
	bool all = index == model->segment_count;

	if (!all && (!model->segments[index].segment || model->segments[index].removed ||
		     model->segments[index].partial))
		return 0;
	int r = engine_seal(model->engine, all ? nullptr : model->segments[index].segment, &err);
	if (r < 0)
		return failed(model, "seal", r, &err);
	if (all)
		model_acknowledge_all(model);
	else
		model->segments[index].acknowledged = model->segments[index].bytes.size;
	return 0;
}

/* What was accepted can be read back at once. */
static int read_back(struct engine_model *model)
{
	struct reterr err = {};
	unsigned index = (unsigned)below(model, model->segment_count);
	const struct model_segment *segment = &model->segments[index];
	size_t got = 0;

	if (!segment->segment || !segment->bytes.size || segment->removed || segment->partial)
		return 0;
	uint64_t offset = below(model, segment->bytes.size);
	size_t size = (size_t)below(model, 100000);
	size_t left = segment->bytes.size - (size_t)offset;
	uint8_t *data = sim_malloc(size);
	int r = engine_read(model->engine, segment->segment, data, size, offset, 0, &got, &err);
	if (r == 0 && got != (size < left ? size : left))
		model_problem(model, "read %zu bytes of %zu at %llu", got, size,
			      (unsigned long long)offset);
	else if (r == 0 && memcmp(data, segment->bytes.data + offset, got) != 0)
		model_problem(model, "wrong bytes at %llu+%zu", (unsigned long long)offset, got);
	sim_free(data);
	return r < 0 ? failed(model, "read", r, &err) : 0;
}

/* Removes a client segment that no root points into. */
static int remove_segment(struct engine_model *model)
{
	unsigned index = (unsigned)below(model, MODEL_FOREIGN);
	struct model_segment *segment = &model->segments[index];

	if (!segment->segment || segment->removed || !segment->bytes.size)
		return 0;
	for (unsigned i = 0; i < model->root_count; i++) {
		if (uuid_equal(&model->roots[i].pointer.segment, &segment->uuid))
			return 0;
	}
	segment->removed = true;
	int r = engine_segment_remove(model->engine, segment->segment);
	return r < 0 ? failed(model, "remove", r, nullptr) : 0;
}

/* A segment that is copied in: whole or not at all. */
static int import(struct engine_model *model)
{
	struct engine_stage *stage;
	struct reterr err = {};
	struct uuid uuid = {{}};
	size_t size = ENGINE_FRAME_HEADER_SIZE + random_size(model);

	if (model->segment_count == MODEL_SEGMENTS_MAX)
		return 0;
	int r = engine_stage_new(model->engine, &stage);
	if (r < 0)
		return failed(model, "stage", r, nullptr);
	uint8_t *data = sim_malloc(size);
	fill(model, data, size);
	store_le64(data, size - ENGINE_FRAME_HEADER_SIZE);
	data[8] = 0;
	fill(model, uuid.bytes, sizeof(uuid.bytes));
	r = engine_stage_write(stage, data, size, 0);
	if (r == 0) {
		unsigned index = model_segment_of(model, &uuid, true);
		r = engine_import(model->engine, &uuid, stage, &err);
		if (r == 0) {
			model_accepted(model, index, data, size, 0);
			model->segments[index].acknowledged = size;
			model->segments[index].segment = engine_segment_find(model->engine, &uuid);
			model_add_frame(model, index, 0, size);
		} else {
			keep_failed(&model->segments[index], data, size);
		}
	}
	engine_stage_free(stage);
	sim_free(data);
	return r < 0 ? failed(model, "import", r, nullptr) : 0;
}

static int prune(struct engine_model *model)
{
	struct reterr err = {};
	uint64_t first = 0;
	uint64_t last = 0;

	engine_root_range(model->engine, &first, &last);
	if (last < 4)
		return 0;
	uint64_t keep_from = last - below(model, 3);
	if (keep_from > model->pruned_to)
		model->pruned_to = keep_from;
	int r = engine_root_prune(model->engine, keep_from, false, nullptr, &err);
	return r < 0 ? failed(model, "prune", r, &err) : 0;
}

static void find_segments(struct engine_model *model)
{
	for (unsigned i = 0; i < model->segment_count; i++) {
		struct model_segment *segment = &model->segments[i];
		segment->segment = engine_segment_find(model->engine, &segment->uuid);
	}
}

static int create_foreign(struct engine_model *model)
{
	for (unsigned i = 0; i < MODEL_FOREIGN; i++) {
		struct model_segment *segment = &model->segments[i];
		if (segment->segment || segment->removed)
			continue;
		int r = engine_segment_create(model->engine, &segment->uuid, &segment->segment);
		if (r < 0)
			return failed(model, "create a segment", r, nullptr);
	}
	return 0;
}

static int open_and_compare(struct engine_model *model)
{
	struct reterr err = {};
	int r = model_open(model, &err);
	if (r < 0)
		return failed(model, "open", r, &err);
	find_segments(model);
	model_compare(model);
	model_acknowledge_found(model);
	return create_foreign(model);
}

static int reopen(struct engine_model *model)
{
	struct reterr err = {};
	if (model->guest)
		model->guest->closing(model->guest);
	int r = engine_close(model->engine, &err);
	model->engine = nullptr;
	if (r < 0)
		(void)failed(model, "close", r, &err);
	else
		model_acknowledge_all(model);
	int opened = open_and_compare(model);
	return r < 0 ? r : opened;
}

/*
 * Many small commits: a commit table of the smallest store has 1,024 entries. Sometimes all of them, since what happens when
 * it is full is rare otherwise.
 */
static int burst(struct engine_model *model)
{
	unsigned count = chance(model, 30) ? 1010 + (unsigned)below(model, 30)
					   : 2 + (unsigned)below(model, 20);
	const struct model_segment *segment = &model->segments[0];
	struct engine_position position = {.segment = segment->segment, .length = UINT64_MAX};
	struct reterr err = {};
	uint8_t frame[ENGINE_FRAME_HEADER_SIZE + 1] = {1};

	for (unsigned i = 0; i < count; i++) {
		if (!segment->segment || segment->removed)
			return 0;
		uint64_t offset = segment->bytes.size;
		frame[ENGINE_FRAME_HEADER_SIZE] = (uint8_t)i;
		int r = append_bytes(model, 0, frame, sizeof(frame));
		if (r < 0)
			return r;
		model_add_frame(model, 0, offset, offset + sizeof(frame));
		r = engine_commit(model->engine, &position, 1, &err);
		if (r < 0)
			return failed(model, "commit", r, &err);
		model->segments[0].acknowledged = segment->bytes.size;
	}
	return 0;
}

static int poison(struct engine_model *model)
{
	enum sim_kind kind = chance(model, 60) ? SIM_FLUSH : SIM_WRITE;
	sim_disk_fail(model->disk, kind, 1 + below(model, 3), -EIO, false);
	return 0;
}

static int ask_guest(struct engine_model *model)
{
	struct reterr err = {};
	if (!model->guest)
		return 0;
	int r = model->guest->step(model->guest, sim_random_next(&model->random), &err);
	return r < 0 ? failed(model, "guest", r, &err) : 0;
}

static int append_and_commit(struct engine_model *model)
{
	int r = chance(model, 50) ? append_own(model) : append_foreign(model);
	return r == 0 ? sync_all(model) : r;
}

/* Its disk fails after a few operations of another step; that it stops working is no error then. */
static void interrupted_step(struct engine_model *model)
{
	static int (*const steps[])(struct engine_model * model) = {
		append_and_commit, append_and_commit, publish, publish, seal, prune, import,
		remove_segment,    ask_guest,
	};
	unsigned errors = model->errors;

	sim_disk_kill_after(model->disk, below(model, 10));
	(void)append_foreign(model);
	(void)steps[below(model, sizeof(steps) / sizeof(steps[0]))](model);
	model->errors = errors;
}

static void check_writable(struct engine_model *model)
{
	struct engine_stats stats;
	engine_stats(model->engine, &stats);
	if (!sim_disk_is_off(model->disk) && (stats.read_only || stats.damaged))
		model_problem(model, "the store is read-only or damaged after a crash: %s",
			      stats.read_only_reason);
}

static int start_again(struct engine_model *model, bool power)
{
	interrupted_step(model);
	model_abandon(model);
	sim_disk_revive(model->disk);
	if (sim_disk_is_off(model->disk))
		return -EIO;
	if (power)
		sim_disk_lose(model->disk, sim_random_next(&model->random));
	uint64_t failures = sim_disk_failures(model->disk);
	int r = open_and_compare(model);
	if (model->engine && sim_disk_failures(model->disk) == failures)
		check_writable(model);
	return r;
}

static int start_after_kill(struct engine_model *model)
{
	return start_again(model, false);
}

static int start_after_power_cut(struct engine_model *model)
{
	return start_again(model, true);
}

static const struct {
	const char *name;
	int (*fn)(struct engine_model *model);
} kinds[MODEL_KINDS] = {
	[MODEL_APPEND] = {"append", append_own},
	[MODEL_APPEND_FOREIGN] = {"append-foreign", append_foreign},
	[MODEL_COMMIT] = {"commit", commit},
	[MODEL_SYNC] = {"sync", sync_all},
	[MODEL_PUBLISH] = {"publish", publish},
	[MODEL_SEAL] = {"seal", seal},
	[MODEL_READ] = {"read", read_back},
	[MODEL_PRUNE] = {"prune", prune},
	[MODEL_REMOVE] = {"remove", remove_segment},
	[MODEL_IMPORT] = {"import", import},
	[MODEL_REOPEN] = {"reopen", reopen},
	[MODEL_BURST] = {"burst", burst},
	[MODEL_POISON] = {"poison", poison},
	[MODEL_GUEST] = {"guest", ask_guest},
	[MODEL_KILL] = {"kill", start_after_kill},
	[MODEL_POWER] = {"power", start_after_power_cut},
};

const char *engine_model_kind_name(enum engine_model_kind kind)
{
	return kinds[kind].name;
}

static int one_step(struct engine_model *model, const struct engine_model_step *step)
{
	model->random.state = step->seed;
	return kinds[step->kind].fn(model);
}

static enum engine_model_kind random_kind(struct sim_random *random,
					  const unsigned weights[MODEL_KINDS])
{
	unsigned sum = 0;
	for (unsigned kind = 0; kind < MODEL_KINDS; kind++)
		sum += weights[kind];
	uint64_t dice = sim_random_below(random, sum);
	unsigned kind = 0;
	for (; dice >= weights[kind]; kind++)
		dice -= weights[kind];
	return (enum engine_model_kind)kind;
}

void engine_model_plan(uint64_t seed, const unsigned weights[MODEL_KINDS],
		       struct engine_model_step *steps, unsigned count)
{
	struct sim_random random = {.state = seed};
	for (unsigned i = 0; i < count; i++) {
		enum engine_model_kind kind = random_kind(&random, weights);
		steps[i] = (struct engine_model_step){kind, sim_random_next(&random)};
	}
}

/* ---- The whole ---- */

int engine_model_format(struct engine_model *model, struct disk *disk)
{
	const struct engine_format_options options = {.block_size = ENGINE_BLOCK_SIZE_MIN};
	struct reterr err = {};

	for (unsigned i = 0; i < MODEL_FOREIGN; i++) {
		struct uuid uuid = {{}};
		fill(model, uuid.bytes, sizeof(uuid.bytes));
		(void)model_segment_of(model, &uuid, true);
	}
	int r = engine_format(disk, &options, &err);
	return r < 0 ? failed(model, "format", r, &err) : 0;
}

static int work(struct engine_model *model, const struct engine_model_step *steps, unsigned count,
		bool go_on)
{
	int first = 0;
	for (model->step = 1; model->step <= count && model->engine; model->step++) {
		int r = one_step(model, &steps[model->step - 1]);
		if (first == 0)
			first = r;
		if (r < 0 && !go_on)
			break;
	}
	return first;
}

static int stop(struct engine_model *model, bool clean)
{
	struct reterr err = {};

	if (!clean) {
		model_abandon(model);
		return 0;
	}
	if (model->guest)
		model->guest->closing(model->guest);
	int r = engine_close(model->engine, &err);
	model->engine = nullptr;
	if (r < 0)
		return failed(model, "close", r, &err);
	model_acknowledge_all(model);
	return 0;
}

int engine_model_do(struct engine_model *model, struct disk *disk,
		    const struct engine_model_step *steps, unsigned count, unsigned flags)
{
	model->disk = disk;
	model->lenient = true;
	int r = open_and_compare(model);
	if (model->engine && (r == 0 || flags & ENGINE_MODEL_GO_ON))
		r = work(model, steps, count, flags & ENGINE_MODEL_GO_ON);
	if (model->engine) {
		int stopped = stop(model, flags & ENGINE_MODEL_CLOSE);
		r = r < 0 ? r : stopped;
	}
	return r;
}

int engine_model_run(struct engine_model *model, struct disk *disk, unsigned steps, unsigned flags)
{
	static const unsigned weights[MODEL_KINDS] = {
		[MODEL_APPEND] = 25, [MODEL_APPEND_FOREIGN] = 25, [MODEL_COMMIT] = 15,
		[MODEL_SYNC] = 3,    [MODEL_PUBLISH] = 15,        [MODEL_SEAL] = 5,
		[MODEL_READ] = 7,    [MODEL_PRUNE] = 1,           [MODEL_REMOVE] = 1,
		[MODEL_IMPORT] = 1,  [MODEL_REOPEN] = 2,
	};
	struct engine_model_step *list = sim_malloc(steps * sizeof(*list));
	engine_model_plan(sim_random_next(&model->random), weights, list, steps);
	int r = engine_model_do(model, disk, list, steps, flags);
	sim_free(list);
	return r;
}
