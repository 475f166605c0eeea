/* Reads a tree into a state, and keeps the history of states. */
#include "tests/system/model.h"

#include <errno.h>
#include <string.h>

#include "base/invariant.h"
#include "engine/engine.h"
#include "tests/lib/sim/sim_alloc.h"
#include "tests/system/scheduler.h"

constexpr int HISTORY_MAX = 4096;

static struct {
	struct state state;
	unsigned base;
	uint64_t acknowledged_ms; /* 0: never */
} history[HISTORY_MAX];
static unsigned history_count;

const char *model_name(uint64_t index)
{
	static const char *const names[FILES] = {"a", "b", "c", "d"};
	return names[index];
}

/* ---- Reading a state ---- */

static void read_file(const char *copy, struct tree *tree, const char *name, struct model_file *ret)
{
	struct tree_attr attr;
	size_t size = 0;

	int r = tree_lookup(tree, TREE_TOP, name, &attr);
	if (r == -ENOENT)
		return;
	uint8_t *data = sim_malloc((size_t)FILE_PAGES * PAGE_BYTES);
	if (r == 0)
		r = tree_read(tree, attr.inode, data, (size_t)FILE_PAGES * PAGE_BYTES, 0, &size);
	if (r < 0 || size != attr.size || size % PAGE_BYTES != 0)
		finding("%s: cannot read file %s: %s", copy, name, strerror(-r));
	ret->exists = true;
	ret->pages = (uint32_t)(size / PAGE_BYTES);
	for (size_t i = 0; i < ret->pages; i++) {
		const uint8_t *page = data + i * PAGE_BYTES;
		memcpy(&ret->stamps[i], page, sizeof(uint32_t));
		if (memcmp(page, page + sizeof(uint32_t), PAGE_BYTES - sizeof(uint32_t)) != 0)
			finding("%s: page %zu of file %s was never written", copy, i, name);
	}
	sim_free(data);
}

static void read_directory(const char *copy, struct tree *tree, struct model_directory *ret)
{
	ret->exists = true;
	for (unsigned i = 0; i < FILES; i++)
		read_file(copy, tree, model_name(i), &ret->files[i]);
}

static bool note_snapshot(void *arg, const struct tree_snapshot *snapshot)
{
	struct tree_snapshot *snapshots = arg;

	for (unsigned i = 0; i < SNAPSHOTS; i++)
		if (strcmp(snapshot->name, model_name(i)) == 0)
			snapshots[i] = *snapshot;
	return true;
}

/* The workload publishes each atom with its own contents as the root's payload. */
static void check_root(const char *copy, struct engine *engine)
{
	uint8_t atom[ENGINE_ROOT_PAYLOAD_MAX];
	struct engine_root root;
	size_t size = 0;

	int r = engine_root_current(engine, &root);
	if (r == -ENOENT)
		return;
	require(r, copy, nullptr);
	struct engine_segment *segment = engine_segment_find(engine, &root.pointer.segment);
	if (!segment ||
	    engine_read(engine, segment, atom, root.payload_size,
			root.pointer.offset + ENGINE_FRAME_HEADER_SIZE, 0, &size, nullptr) < 0 ||
	    size != root.payload_size || memcmp(atom, root.payload, size) != 0)
		finding("%s lacks the atom of its root", copy);
}

void state_read_from(const char *copy, struct engine *engine, struct tree *tree, struct state *ret)
{
	struct tree_snapshot snapshots[SNAPSHOTS] = {};

	*ret = (struct state){};
	if (tree_is_damaged(tree))
		finding("%s mounts as damaged", copy);
	check_root(copy, engine);
	read_directory(copy, tree, &ret->top);
	require(tree_snapshots(tree, note_snapshot, snapshots), copy, nullptr);
	for (unsigned i = 0; i < SNAPSHOTS; i++) {
		struct tree *snapshot = nullptr;
		if (!snapshots[i].name[0])
			continue;
		require(tree_snapshot_open(tree, &snapshots[i], &snapshot), copy, nullptr);
		read_directory(copy, snapshot, &ret->snapshots[i]);
		(void)tree_close(snapshot, nullptr);
	}
}

/* ---- The history ---- */

unsigned history_add(const struct state *state, unsigned base)
{
	invariant(history_count < HISTORY_MAX);
	history[history_count].state = *state;
	history[history_count].base = base;
	return history_count++;
}

unsigned history_base(unsigned number)
{
	return history[number].base;
}

void history_acknowledge(unsigned number)
{
	trace("state %u is acknowledged", number);
	history[number].acknowledged_ms = now_ms();
}

unsigned history_acknowledged(uint64_t time_ms)
{
	for (unsigned i = history_count; i-- > 0;)
		if (history[i].acknowledged_ms != 0 && history[i].acknowledged_ms < time_ms)
			return i;
	return 0;
}

void history_rewind(const struct state *state)
{
	for (unsigned i = 0; i < history_count; i++)
		history[i].acknowledged_ms = 0;
	history_acknowledge(history_add(state, 0));
}

static unsigned history_find(const struct state *state, unsigned from)
{
	while (from < history_count && memcmp(&history[from].state, state, sizeof(*state)) != 0)
		from++;
	return from;
}

bool history_has(const struct state *state, unsigned oldest)
{
	return history_find(state, oldest) < history_count;
}

unsigned history_require(const char *copy, const struct state *state, unsigned oldest)
{
	const unsigned number = history_find(state, oldest);

	if (number < history_count)
		return number;
	if (history_has(state, 0))
		finding("%s has state %u, but must have %u or later", copy, history_find(state, 0),
			oldest);
	finding("%s has a state that never existed", copy);
}
