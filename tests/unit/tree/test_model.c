/*
 * Random operations on a tree and on a model of it in memory. After a power cut the tree must be what the log said at some
 * moment, and not before the last sync. From seed JOURNAL_SEED on, time passes, and three processes make the changes.
 * The journal must then give the tree's names, and its victims must have the lost contents.
 *
 *	test_model              some seeds
 *	test_model SEED         one of them, tracing each operation
 */
#include <errno.h>
#include <linux/falloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "base/invariant.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "tests/lib/fake_clock.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"
#include "tree/check/check.h"
#include "tree/core.h"
#include "tree/journal/journal.h"

constexpr int NODES = 24;
constexpr int DIRECTORIES = 4; /* the first nodes; 0 is the top */
constexpr int NAMES = 5;
constexpr int PAGE = 4096;
constexpr int SIZE_MAX_ = 400 << 10;
constexpr int STEPS = 120;
constexpr int STATES = 1 << 12;
constexpr int SNAPSHOTS_MAX = STEPS;
constexpr int PATH_SIZE = 96;
constexpr int JOURNAL_SEED = 1000;
constexpr int OPERATIONS = 150; /* disk operations in a collection and a checkpoint */

struct content {
	uint8_t *bytes; /* SIZE_MAX_ of them */
	size_t size;
};

struct node {
	bool used;
	uint64_t inode;
	int parent; /* of a directory */
	unsigned links;
	struct content now, logged;
	uint64_t born_ms, maker;
};

struct victim {
	uint64_t entry, inode;
	uint64_t hash; /* of its contents */
};

struct model {
	uint64_t random;
	bool told;
	struct disk *disk;
	struct engine *engine;
	struct tree *tree;
	struct node nodes[NODES];
	int names[DIRECTORIES][NAMES]; /* the node, or -1 */
	/*
	 * Hash of the logged state after each operation. A crash may return to any from SYNCED on.
	 */
	uint64_t states[STATES];
	size_t state_count, synced;
	uint64_t snapshots[SNAPSHOTS_MAX]; /* their states */
	char snapshot_names[SNAPSHOTS_MAX][SNAPSHOT_DATED_SIZE];
	bool kept[SNAPSHOTS_MAX];
	int snapshot_count;
	bool journals;
	struct fake_clock clock;
	uint64_t process; /* that makes the changes */
	uint8_t author[AUTHOR_SIZE_MAX];
	uint64_t noted; /* the last entry that note_victims() has seen */
	struct victim victims[2 * STEPS];
	uint64_t implied[STEPS]; /* see is_implied() */
	size_t victim_count, implied_count;
	const char *problem;
};

static uint64_t draw(struct model *model, uint64_t below)
{
	model->random ^= model->random << 13;
	model->random ^= model->random >> 7;
	model->random ^= model->random << 17;
	return model->random % below;
}

static const char *name_of(int name)
{
	static const char *const names[NAMES] = {"a", "b", "c", "a longer name", "e"};
	return names[name];
}

#define CHECK(model, condition)                                                                    \
	do {                                                                                       \
		if (!(condition) && !(model)->problem)                                             \
			(model)->problem = #condition;                                             \
	} while (0)

static void tell(const struct model *model, const char *what, int a, int b, uint64_t c)
{
	if (model->told)
		(void)printf("  %s %d %d %llu\n", what, a, b, (unsigned long long)c);
}

/* ---- States --------------------------------------------------------------------------------- */

static uint64_t mix(uint64_t state, const void *data, size_t size)
{
	uint64_t pair[2] = {state, size ? hash64_of(data, size) : size};
	return hash64_of(pair, sizeof(pair));
}

static uint64_t mix_number(uint64_t state, uint64_t number)
{
	return mix(state, &number, sizeof(number));
}

static bool is_directory(const struct model *model, int node)
{
	return node < DIRECTORIES && model->nodes[node].used;
}

static uint64_t model_state(const struct model *model, int directory, bool logged, uint64_t state)
{
	for (int name = 0; name < NAMES; name++) {
		int node = model->names[directory][name];
		if (node < 0)
			continue;
		state = mix_number(state, (uint64_t)name);
		if (is_directory(model, node)) {
			state = model_state(model, node, logged, mix_number(state, 1));
			continue;
		}
		const struct node *file = &model->nodes[node];
		const struct content *content = logged ? &file->logged : &file->now;
		state = mix(mix_number(state, file->links), content->bytes, content->size);
	}
	return state;
}

static bool count_name(void *arg, const char *, uint64_t, uint32_t, uint64_t)
{
	++*(unsigned *)arg;
	return true;
}

/* The same hash of the real tree, or 0 after a read error. */
static uint64_t tree_state(struct tree *tree, uint64_t directory, uint64_t state)
{
	static uint8_t bytes[SIZE_MAX_ + 1];
	unsigned listed = 0, found = 0;

	for (int name = 0; name < NAMES && state; name++) {
		struct tree_attr attr;
		size_t size;
		int r = tree_lookup(tree, directory, name_of(name), &attr);
		if (r == -ENOENT)
			continue;
		if (r < 0)
			return 0;
		found++;
		state = mix_number(state, (uint64_t)name);
		if (S_ISDIR(attr.mode)) {
			state = tree_state(tree, attr.inode, mix_number(state, 1));
			continue;
		}
		if (tree_read(tree, attr.inode, bytes, sizeof(bytes), 0, &size) < 0 ||
		    size != attr.size)
			return 0;
		state = mix(mix_number(state, attr.links), bytes, size);
	}
	if (tree_list(tree, directory, 0, count_name, &listed) < 0 || listed != found)
		return 0;
	return state;
}

static void note_state(struct model *model)
{
	invariant(model->state_count < STATES);
	model->states[model->state_count++] = model_state(model, 0, true, 1);
}

/* ---- The model ------------------------------------------------------------------------------ */

static void log_node(struct node *node)
{
	memcpy(node->logged.bytes, node->now.bytes, node->now.size);
	node->logged.size = node->now.size;
}

static void drop_node(struct model *model, int node)
{
	if (--model->nodes[node].links == 0)
		model->nodes[node].used = false;
}

static int free_node(const struct model *model, int from, int to)
{
	for (int i = from; i < to; i++) {
		if (!model->nodes[i].used)
			return i;
	}
	return -1;
}

static void tell_event(void *, const struct reterr *event)
{
	(void)printf("  the tree: %s\n", event->text);
}

static bool is_consistent(struct tree *tree)
{
	uint64_t problems;
	return tree_check(tree, nullptr, nullptr, &problems) == 0 && problems == 0;
}

static void start_tree(struct model *model)
{
	const struct tree_options options = {.no_flusher = true,
					     .data_size = 300000,
					     .clock = model->journals ? &model->clock.clock
								      : nullptr,
					     .report = tell_event};
	struct reterr err = {};
	int r = engine_open(model->disk, nullptr, &err, &model->engine);
	if (r == 0)
		r = tree_open(model->engine, &options, &err, &model->tree);
	if (r < 0)
		(void)printf("%s\n", err.text);
	CHECK(model, r == 0);
	if (r < 0)
		return;
	CHECK(model, is_consistent(model->tree));
	tree_journal_enable(model->tree, model->journals);
}

/* ---- The journal ---------------------------------------------------------------------------- */

static void act_as(struct model *model, uint64_t process)
{
	const struct author author = {.id = {.key = process, .process = process}};

	model->process = process;
	tree_journal_begin(model->tree,
			   (struct slice){model->author, author_store(&author, model->author)});
}

static uint64_t newest_entry(struct tree *tree)
{
	struct journal_state state = {};

	return tree_journal_state(tree, &state) == 0 ? state.newest.number : 0;
}

static uint64_t content_hash(const struct content *content)
{
	return mix(0, content->bytes, content->size);
}

/* Remembers the victim of CHANGE, if it has one. The model still has the old contents. */
static int note_victim(void *arg, const struct tree_change *change)
{
	struct model *model = arg;
	struct journal_entry entry = {};

	CHECK(model, journal_entry_parse(change, &entry) == 0);
	for (int i = DIRECTORIES; i < NODES && entry.flags & JOURNAL_KEPT; i++) {
		struct node *node = &model->nodes[i];
		if (!node->used || node->inode != entry.inode)
			continue;
		if (entry.copy) {
			log_node(node);
			note_state(model);
		}
		tell(model, "victim", i, (int)entry.copy, entry.cursor.number);
		invariant(model->victim_count < ARRAY_SIZE(model->victims));
		model->victims[model->victim_count++] =
			(struct victim){entry.cursor.number, entry.copy ? entry.copy : entry.inode,
					content_hash(&node->now)};
	}
	return 0;
}

/* Call it after the tree has lost contents, and before the model does. */
static void note_victims(struct model *model)
{
	const uint64_t after = model->noted;

	model->noted = newest_entry(model->tree);
	CHECK(model, tree_feed_scan(model->tree, FEED_JOURNAL, after, model->noted, note_victim,
				    model) == 0);
}

/* Call it after an operation that may have taken a name of NODE, and so has first written it back. */
static void note_writeback(struct model *model, int node)
{
	struct tree_attr attr;

	if (!model->journals || node < DIRECTORIES || node >= NODES ||
	    tree_attr(model->tree, model->nodes[node].inode, &attr) < 0 || !attr.settled)
		return;
	log_node(&model->nodes[node]);
	note_state(model);
}

/* Whether TREE has the victim of each of its entries. */
static bool has_victims(const struct model *model, struct tree *tree)
{
	static uint8_t bytes[SIZE_MAX_ + 1];
	const uint64_t newest = newest_entry(tree);
	struct content content = {.bytes = bytes};

	for (const struct victim *victim = model->victims;
	     victim < model->victims + model->victim_count && victim->entry <= newest; victim++)
		if (tree_read(tree, victim->inode, bytes, sizeof(bytes), 0, &content.size) < 0 ||
		    content_hash(&content) != victim->hash)
			return false;
	return true;
}

/* The names that the entries so far give. One that is moving has the path "#INODE". */
struct replay {
	const struct model *model;
	struct tree *tree;
	bool wrong;
	size_t count;
	struct replayed {
		uint64_t inode;
		char path[PATH_SIZE];
	} names[DIRECTORIES * NAMES + 2];
};

static struct replayed *replayed(struct replay *replay, const char *path)
{
	for (size_t i = 0; i < replay->count; i++)
		if (strcmp(replay->names[i].path, path) == 0)
			return &replay->names[i];
	return nullptr;
}

/* Whether the step that has made the directory of INODE may also have made INODE, and so logged no entry. */
static bool is_implied(const struct model *model, uint64_t inode)
{
	for (size_t i = 0; i < model->implied_count; i++)
		if (model->implied[i] == inode)
			return true;
	return false;
}

static void replay_add(struct replay *replay, const char *path, uint64_t inode)
{
	replay->wrong |= replayed(replay, path) || replay->count == ARRAY_SIZE(replay->names);
	if (replay->wrong)
		return;
	replay->names[replay->count].inode = inode;
	(void)stpcpy(replay->names[replay->count++].path, path);
}

static void replay_require(struct replay *replay, const char *path, uint64_t inode)
{
	if (!replayed(replay, path) && is_implied(replay->model, inode))
		replay_add(replay, path, inode);
	const struct replayed *name = replayed(replay, path);
	replay->wrong |= !name || name->inode != inode;
}

static void replay_move(struct replay *replay, const char *from, const char *to)
{
	const size_t size = strlen(from);
	char moved[2 * PATH_SIZE];

	replay->wrong |= !replayed(replay, from) || replayed(replay, to);
	for (struct replayed *name = replay->names; name < replay->names + replay->count; name++) {
		if (strncmp(name->path, from, size) != 0 || !strchr("/", name->path[size]))
			continue;
		(void)stpcpy(stpcpy(moved, to), name->path + size);
		(void)stpcpy(name->path, moved);
	}
}

static int replay_entry(void *arg, const struct tree_change *change)
{
	struct replay *replay = arg;
	char path[PATH_SIZE], moving[PATH_SIZE];
	struct journal_entry entry;

	const int r = journal_entry_parse(change, &entry);
	if (r < 0 || entry.kind == JOURNAL_STEP)
		return r;
	(void)snprintf(path, sizeof(path), "/%.*s", (int)entry.path.size,
		       (const char *)entry.path.data);
	(void)snprintf(moving, sizeof(moving), "#%llu", (unsigned long long)entry.inode);
	if (entry.kind == JOURNAL_ADDED)
		replay_add(replay, path, entry.inode);
	else if (entry.kind == JOURNAL_MOVED_TO)
		replay_move(replay, moving, path);
	replay_require(replay, path, entry.inode);
	if (entry.kind == JOURNAL_MOVED_FROM)
		replay_move(replay, path, moving);
	struct replayed *name = replayed(replay, path);
	if (entry.kind == JOURNAL_REMOVED && name)
		*name = replay->names[--replay->count];
	return replay->wrong;
}

/* Requires each name below DIRECTORY, and returns their number. */
static size_t require_names(struct replay *replay, uint64_t directory, const char *prefix)
{
	char path[PATH_SIZE];
	struct tree_attr attr;
	size_t count = 0;

	for (int name = 0; name < NAMES; name++) {
		if (tree_lookup(replay->tree, directory, name_of(name), &attr) < 0)
			continue;
		(void)stpcpy(stpcpy(stpcpy(path, prefix), "/"), name_of(name));
		replay_require(replay, path, attr.inode);
		count += 1 + (S_ISDIR(attr.mode) ? require_names(replay, attr.inode, path) : 0);
	}
	return count;
}

/* Whether the entries of TREE give its names, and lead to the old contents. */
static bool is_journaled(const struct model *model, struct tree *tree)
{
	struct replay replay = {.model = model, .tree = tree};

	if (!model->journals)
		return true;
	if (tree_feed_scan(tree, FEED_JOURNAL, 0, newest_entry(tree), replay_entry, &replay) < 0)
		return false;
	const size_t count = require_names(&replay, TREE_TOP, "");
	return !replay.wrong && count == replay.count && has_victims(model, tree);
}

/* ---- Operations ----------------------------------------------------------------------------- */

static int draw_directory(struct model *model)
{
	int directory = (int)draw(model, DIRECTORIES);
	return is_directory(model, directory) ? directory : 0;
}

static void op_make(struct model *model)
{
	int directory = draw_directory(model), name = (int)draw(model, NAMES);
	bool sub = draw(model, 4) == 0;
	int node = sub ? free_node(model, 1, DIRECTORIES) : free_node(model, DIRECTORIES, NODES);
	struct tree_new wanted = {
		.parent = model->nodes[directory].inode,
		.name = name_of(name),
		.mode = sub ? S_IFDIR | 0755 : S_IFREG | 0644,
	};
	struct tree_attr attr;

	if (node < 0)
		return;
	tell(model, sub ? "mkdir" : "create", directory, name, (uint64_t)node);
	int r = tree_make(model->tree, &wanted, &attr);
	if (model->names[directory][name] >= 0) {
		CHECK(model, r == -EEXIST);
		return;
	}
	CHECK(model, r == 0);
	struct node *made = &model->nodes[node];
	made->used = true;
	made->inode = attr.inode;
	made->links = 1;
	made->parent = directory;
	made->born_ms = model->clock.now_ms;
	made->maker = model->process;
	if (made->maker == model->nodes[directory].maker &&
	    made->born_ms < model->nodes[directory].born_ms + AUTHOR_STEP_MS)
		model->implied[model->implied_count++] = attr.inode;
	made->now.size = made->logged.size = 0;
	model->names[directory][name] = node;
	for (int i = 0; sub && i < NAMES; i++)
		model->names[node][i] = -1;
}

/* A file that has a name; -1: there is none. */
static int draw_file(struct model *model)
{
	int first = (int)draw(model, NODES - DIRECTORIES);
	for (int i = 0; i < NODES - DIRECTORIES; i++) {
		int node = DIRECTORIES + (first + i) % (NODES - DIRECTORIES);
		if (model->nodes[node].used)
			return node;
	}
	return -1;
}

static void write_node(struct model *model, int node, const uint8_t *data, size_t size,
		       uint64_t offset)
{
	struct content *now = &model->nodes[node].now;

	tell(model, "write", node, (int)size, offset);
	CHECK(model, tree_write(model->tree, model->nodes[node].inode, data, size, offset, 0) == 0);
	note_victims(model);
	if (size > 0) {
		if (offset > now->size)
			memset(now->bytes + now->size, 0, offset - now->size);
		memcpy(now->bytes + offset, data, size);
		now->size = offset + size > now->size ? offset + size : now->size;
	}
}

static void op_write(struct model *model)
{
	int node = draw_file(model);
	if (node < 0)
		return;
	struct content *now = &model->nodes[node].now;
	size_t size = (size_t)draw(model, draw(model, 3) ? 5000 : 250000);
	uint64_t offset = draw(model, 2) ? now->size : draw(model, SIZE_MAX_ / 2);
	if (offset + size > SIZE_MAX_)
		return;
	uint8_t *data = malloc(size + 1);
	invariant(data != nullptr);
	const uint64_t first = draw(model, 255);
	for (size_t i = 0; i < size; i++)
		data[i] = (uint8_t)((first + i / 509) % 255 + 1);
	write_node(model, node, data, size, offset);
	free(data);
}

static void flush(struct model *model, int node)
{
	uint64_t found;
	(void)tree_seek(model->tree, model->nodes[node].inode, 0, SEEK_DATA, &found);
	if (model->nodes[node].now.size)
		log_node(&model->nodes[node]);
}

/* Syncs operations of several transactions, so that no crash exposes a partial one. */
static void sync_node(struct model *model, int node)
{
	CHECK(model, tree_sync(model->tree, model->nodes[node].inode, nullptr, nullptr) == 0);
	log_node(&model->nodes[node]);
	note_state(model);
	model->synced = model->state_count - 1;
}

/* Appends pages of zeros, as a database does to reserve space. */
static void op_extend(struct model *model)
{
	static const uint8_t zeros[8 * PAGE];
	int node = draw_file(model);
	if (node < 0)
		return;
	const struct content *now = &model->nodes[node].now;
	const size_t size = (1 + draw(model, 8)) * PAGE;
	while (now->size + size <= SIZE_MAX_ - 8 * PAGE)
		write_node(model, node, zeros, size - now->size % PAGE, now->size);
}

static void op_truncate(struct model *model)
{
	int node = draw_file(model);
	if (node < 0)
		return;
	struct content *now = &model->nodes[node].now;
	size_t size = (size_t)draw(model, draw(model, 2) ? SIZE_MAX_ : now->size + 1);
	if (model->journals && draw(model, 2))
		size = 0;
	struct tree_attr attr = {.size = size};
	bool clean = draw(model, 2);
	if (clean)
		flush(model, node);
	note_state(model);
	tell(model, "truncate", node, 0, size);
	CHECK(model,
	      tree_set(model->tree, model->nodes[node].inode, TREE_SET_SIZE, &attr, &attr) == 0);
	note_victims(model);
	if (size > now->size)
		memset(now->bytes + now->size, 0, size - now->size);
	now->size = size;
	log_node(&model->nodes[node]);
	if (!clean)
		sync_node(model, node);
}

static void op_punch(struct model *model)
{
	int node = draw_file(model);
	if (node < 0)
		return;
	struct content *now = &model->nodes[node].now;
	uint64_t offset = draw(model, SIZE_MAX_ / 2), size = 1 + draw(model, 100000);
	tell(model, "punch", node, (int)size, offset);
	CHECK(model, tree_allocate(model->tree, model->nodes[node].inode,
				   FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, offset, size) == 0);
	note_victims(model);
	if (offset < now->size)
		memset(now->bytes + offset, 0,
		       offset + size < now->size ? size : now->size - offset);
	sync_node(model, node);
}

/* Often at page boundaries and up to the end, as cp does it. */
static uint64_t draw_offset(struct model *model, uint64_t below)
{
	uint64_t offset = draw(model, below + 1);
	return draw(model, 4) ? offset - offset % 4096 : offset;
}

static void op_copy(struct model *model)
{
	int from = draw_file(model), to = draw_file(model);
	if (from < 0 || from == to)
		return;
	struct content *source = &model->nodes[from].now, *now = &model->nodes[to].now;
	uint64_t from_offset = draw_offset(model, source->size),
		 to_offset = draw_offset(model, SIZE_MAX_ / 3);
	uint64_t size = draw(model, 2) ? SIZE_MAX_ : draw_offset(model, SIZE_MAX_ / 3), copied;

	if (size > SIZE_MAX_ - to_offset)
		size = SIZE_MAX_ - to_offset;
	tell(model, "copy", from, to, size);
	for (; size > 0; size -= copied) {
		CHECK(model, tree_copy(model->tree, model->nodes[from].inode, from_offset,
				       model->nodes[to].inode, to_offset, size, 0, &copied) == 0);
		note_victims(model);
		CHECK(model, copied > 0 || from_offset == source->size);
		if (copied == 0 || model->problem)
			break;
		if (to_offset > now->size)
			memset(now->bytes + now->size, 0, to_offset - now->size);
		memcpy(now->bytes + to_offset, source->bytes + from_offset, copied);
		from_offset += copied;
		to_offset += copied;
		now->size = to_offset > now->size ? to_offset : now->size;
	}
	log_node(&model->nodes[from]);
	sync_node(model, to);
	sync_node(model, from);
}

static void op_remove(struct model *model)
{
	int directory = draw_directory(model), name = (int)draw(model, NAMES);
	int node = model->names[directory][name];
	uint64_t parent = model->nodes[directory].inode;

	tell(model, "remove", directory, name, (uint64_t)node);
	if (node < 0) {
		CHECK(model, tree_unlink(model->tree, parent, name_of(name)) == -ENOENT);
		return;
	}
	if (!is_directory(model, node)) {
		CHECK(model, tree_rmdir(model->tree, parent, name_of(name)) == -ENOTDIR);
		CHECK(model, tree_unlink(model->tree, parent, name_of(name)) == 0);
		note_writeback(model, node);
		note_victims(model);
		drop_node(model, node);
		model->names[directory][name] = -1;
		return;
	}
	bool empty = true;
	for (int i = 0; i < NAMES; i++)
		empty = empty && model->names[node][i] < 0;
	CHECK(model, tree_unlink(model->tree, parent, name_of(name)) == -EISDIR);
	int r = tree_rmdir(model->tree, parent, name_of(name));
	CHECK(model, r == (empty ? 0 : -ENOTEMPTY));
	if (empty) {
		drop_node(model, node);
		model->names[directory][name] = -1;
	}
}

static void op_link(struct model *model)
{
	int node = draw_file(model), directory = draw_directory(model),
	    name = (int)draw(model, NAMES);
	struct tree_attr attr;
	if (node < 0)
		return;
	tell(model, "link", directory, name, (uint64_t)node);
	int r = tree_link(model->tree, model->nodes[node].inode, model->nodes[directory].inode,
			  name_of(name), &attr);
	CHECK(model, r == (model->names[directory][name] < 0 ? 0 : -EEXIST));
	log_node(&model->nodes[node]);
	if (r == 0) {
		model->names[directory][name] = node;
		model->nodes[node].links++;
	}
}

static bool is_below(const struct model *model, int directory, int node)
{
	while (directory != 0 && directory != node)
		directory = model->nodes[directory].parent;
	return directory == node;
}

static bool is_empty(const struct model *model, int directory)
{
	for (int i = 0; i < NAMES; i++) {
		if (model->names[directory][i] >= 0)
			return false;
	}
	return true;
}

/* Returns the expected result of a rename, or 1 if it is a no-op. */
static int rename_outcome(const struct model *model, int from, int to, int from_directory,
			  int to_directory, bool exchange)
{
	if (from < 0 || (exchange && to < 0))
		return -ENOENT;
	if (from == to)
		return 1;
	if (is_directory(model, from) && is_below(model, to_directory, from))
		return -EINVAL;
	if (exchange)
		return is_directory(model, to) && is_below(model, from_directory, to) ? -EINVAL : 0;
	if (to < 0)
		return 0;
	if (is_directory(model, from) != is_directory(model, to))
		return is_directory(model, to) ? -EISDIR : -ENOTDIR;
	return is_directory(model, to) && !is_empty(model, to) ? -ENOTEMPTY : 0;
}

/* The rename of a directory writes back all files, each in a transaction of its own. */
static void sync_all_nodes(struct model *model)
{
	for (int i = DIRECTORIES; i < NODES; i++)
		log_node(&model->nodes[i]);
	sync_node(model, 0);
}

static void op_rename(struct model *model)
{
	int from_directory = draw_directory(model), to_directory = draw_directory(model);
	int from_name = (int)draw(model, NAMES), to_name = (int)draw(model, NAMES);
	bool exchange = draw(model, 5) == 0;
	int from = model->names[from_directory][from_name],
	    to = model->names[to_directory][to_name];
	int outcome = rename_outcome(model, from, to, from_directory, to_directory, exchange);

	tell(model, exchange ? "exchange" : "rename", from, to, (uint64_t)to_directory);
	const bool flushes = from >= 0 && from < DIRECTORIES && files_dirty(model->tree->files) > 0;
	int r = tree_rename(model->tree, model->nodes[from_directory].inode, name_of(from_name),
			    model->nodes[to_directory].inode, name_of(to_name),
			    exchange ? RENAME_EXCHANGE : 0);
	CHECK(model, r == (outcome == 1 ? 0 : outcome));
	if (!exchange)
		note_writeback(model, to);
	note_victims(model);
	if (from >= DIRECTORIES)
		log_node(&model->nodes[from]);
	if (outcome == 0) {
		if (!exchange && to >= 0)
			drop_node(model, to);
		model->names[from_directory][from_name] = exchange ? to : -1;
		model->names[to_directory][to_name] = from;
		if (is_directory(model, from))
			model->nodes[from].parent = to_directory;
		if (exchange && is_directory(model, to))
			model->nodes[to].parent = from_directory;
	}
	if (flushes)
		sync_all_nodes(model);
}

static void op_sync(struct model *model)
{
	int node = draw_file(model);
	if (node < 0)
		return;
	tell(model, "sync", node, 0, 0);
	sync_node(model, node);
}

/* Commits one segment regardless of the others, as the engine's flusher may. */
static void op_commit_one(struct model *model)
{
	uint32_t number = (uint32_t)draw(model, 8);
	struct engine_segment *segment = engine_segment_next(model->engine, number);
	const struct engine_position all = {.segment = segment, .length = UINT64_MAX};
	tell(model, "commit", (int)number, 0, 0);
	CHECK(model, !segment || engine_commit(model->engine, &all, 1, nullptr) == 0);
}

static void op_sweep(struct model *model)
{
	const bool all = draw(model, 2) == 0;

	tell(model, "sweep", all, 0, 0);
	for (int i = DIRECTORIES; all && i < NODES; i++) /* it would write them back in any order */
		if (model->nodes[i].used)
			sync_node(model, i);
	CHECK(model, (all ? tree_collect_all(model->tree) : tree_collect(model->tree, true)) == 0);
}

static void op_checkpoint(struct model *model)
{
	tell(model, "checkpoint", 0, 0, 0);
	CHECK(model, tree_checkpoint(model->tree, true) == 0);
}

static void op_snapshot(struct model *model)
{
	struct tree_snapshot snapshot;

	if (model->snapshot_count == SNAPSHOTS_MAX)
		return;
	int number = model->snapshot_count++;
	char *name = model->snapshot_names[number];
	(void)snprintf(name, SNAPSHOT_DATED_SIZE, "%d", number);
	tell(model, "snapshot", number, 0, 0);
	CHECK(model, tree_snapshot_make(model->tree, name, &snapshot) == 0);
	CHECK(model, tree_snapshot_make(model->tree, name, &snapshot) == -EEXIST);
	model->snapshots[number] = model_state(model, 0, false, 1);
	model->kept[number] = true;
	for (int i = DIRECTORIES; i < NODES; i++)
		log_node(&model->nodes[i]);
	/* Each file was one transaction. */
	CHECK(model, tree_sync(model->tree, TREE_TOP, nullptr, nullptr) == 0);
	note_state(model);
	model->synced = model->state_count - 1;
}

static void op_forget_snapshot(struct model *model)
{
	int number = model->snapshot_count ? (int)draw(model, (uint64_t)model->snapshot_count) : 0;
	const char *name = model->snapshot_names[number];

	tell(model, "forget", number, 0, 0);
	CHECK(model,
	      tree_snapshot_remove(model->tree, name) == (model->kept[number] ? 0 : -ENOENT));
	model->kept[number] = false;
}

struct checking {
	struct tree *tree;
	const struct model *model; /* whose snapshots they are */
	int count;
	bool wrong;
};

static bool check_snapshot(void *arg, const struct tree_snapshot *snapshot)
{
	struct checking *checking = arg;
	struct tree *past = nullptr;
	int number = 0;

	while (number + 1 < checking->model->snapshot_count &&
	       strcmp(checking->model->snapshot_names[number], snapshot->name) != 0)
		number++;
	checking->count++;
	checking->wrong = tree_snapshot_open(checking->tree, snapshot, &past) < 0 ||
			  tree_state(past, TREE_TOP, 1) != checking->model->snapshots[number];
	(void)tree_close(past, nullptr);
	return !checking->wrong;
}

/* All snapshots that TREE has are as they were when they were made. Their number, or -1. */
static int check_snapshots(const struct model *model, struct tree *tree)
{
	struct checking checking = {.tree = tree, .model = model};
	int r = tree_snapshots(tree, check_snapshot, &checking);
	return r < 0 || checking.wrong ? -1 : checking.count;
}

static bool add_allocated(void *arg, const struct item *item)
{
	struct totals *totals = arg;

	totals->files += item_is_file(item);
	totals->allocated += item_allocated(item);
	return true;
}

/* After an open, the first call turns the quota on. Its counters must then follow every change. */
static void compare_quota(struct model *model)
{
	struct tree *tree = model->tree;
	struct tree_quota quota;
	struct tree_dirty dirty;
	struct totals totals = {};

	tree_set_quota(tree, UINT64_MAX);
	CHECK(model, tree_quota(tree, &quota) == 0);
	atomic_store(&tree->gc->quota.counted,
		     true); /* a recount would log what the model has not */
	CHECK(model, index_all(tree->index, add_allocated, &totals) == 0);
	CHECK(model, atomic_load(&tree->log->allocated) == totals.allocated);
	CHECK(model, atomic_load(&tree->log->files) == totals.files);
	tree_dirty(tree, &dirty);
	CHECK(model, dirty.files > 0 || atomic_load(&tree->files->growth) == 0);
}

static void compare(struct model *model)
{
	int kept = 0;

	for (int i = 0; i < SNAPSHOTS_MAX; i++)
		kept += model->kept[i];
	CHECK(model, tree_state(model->tree, TREE_TOP, 1) == model_state(model, 0, false, 1));
	CHECK(model, check_snapshots(model, model->tree) == kept);
	CHECK(model, is_journaled(model, model->tree));
	compare_quota(model);
}

/* Commits the same pages again and again, with one byte changed or none. */
static void op_rewrite(struct model *model)
{
	uint8_t data[3 * PAGE];
	int node = draw_file(model);
	if (node < 0)
		return;
	const struct content *now = &model->nodes[node].now;
	const uint64_t offset = draw_offset(model, draw(model, 2) ? now->size : now->size % PAGE);
	for (int i = 0; i < 4 && offset + sizeof(data) <= SIZE_MAX_; i++) {
		const size_t size = 1 + draw(model, sizeof(data));
		memcpy(data, now->bytes + offset, size);
		if (draw(model, 2))
			data[draw(model, size)]++;
		write_node(model, node, data, size, offset);
		sync_node(model, node);
	}
}

static void op_remount(struct model *model)
{
	tell(model, "remount", 0, 0, 0);
	CHECK(model, tree_close(model->tree, nullptr) == 0);
	CHECK(model, engine_close(model->engine, nullptr) == 0);
	for (int i = DIRECTORIES; i < NODES; i++)
		log_node(&model->nodes[i]);
	start_tree(model);
	note_state(model);
	model->synced = model->state_count - 1;
}

static void step(struct model *model)
{
	static void (*const operations[])(struct model *) = {
		op_make,       op_make,       op_make,     op_write,
		op_write,      op_write,      op_write,    op_truncate,
		op_punch,      op_remove,     op_link,     op_rename,
		op_rename,     op_sync,       op_sync,     op_sweep,
		op_commit_one, op_commit_one, op_copy,     op_copy,
		op_checkpoint, op_checkpoint, op_snapshot, op_forget_snapshot,
		op_extend,     op_rewrite,    op_rewrite,
	};
	static void (*const destructions[])(struct model *) = {op_truncate, op_remove, op_rename};

	if (model->journals) {
		fake_clock_advance_ms(&model->clock, draw(model, 4) * AUTHOR_STEP_MS / 8);
		act_as(model,
		       model->process && draw(model, 3) ? model->process : 1 + draw(model, 3));
	}
	if (draw(model, 40) == 0)
		op_remount(model);
	else if (model->journals && draw(model, 3) == 0)
		destructions[draw(model, ARRAY_SIZE(destructions))](model);
	else
		operations[draw(model, ARRAY_SIZE(operations))](model);
	tree_journal_end();
	if (!model->problem && !sim_disk_is_off(model->disk))
		compare(model);
	note_state(model);
}

/* ---- Power cuts ----------------------------------------------------------------------------- */

/* Creates and deletes a file, and syncs that. */
static void change_and_sync(struct model *after)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "new", .mode = S_IFREG | 0600};
	struct tree_attr attr = {};

	CHECK(after, tree_make(after->tree, &wanted, &attr) == 0);
	CHECK(after, tree_write(after->tree, attr.inode, "x", 1, 0, 0) == 0);
	CHECK(after, tree_sync(after->tree, attr.inode, nullptr, nullptr) == 0);
	CHECK(after, tree_unlink(after->tree, TREE_TOP, "new") == 0);
	CHECK(after, tree_sync(after->tree, TREE_TOP, nullptr, nullptr) == 0);
}

/* Cuts the power during a checkpoint or collection, neither of which changes visible state. */
static void cut_within(const struct model *model, struct model *after, uint64_t seed)
{
	uint64_t state = tree_state(after->tree, TREE_TOP, 1);
	int snapshots = check_snapshots(model, after->tree);

	CHECK(after, snapshots >= 0);

	sim_disk_cut_after(after->disk, seed * 31 % OPERATIONS);
	if (seed % 3 == 0)
		(void)tree_checkpoint(after->tree, true);
	(void)(seed / 3 % 2 ? tree_collect_all(after->tree) : tree_collect(after->tree, true));
	(void)tree_close(after->tree, nullptr);
	(void)engine_close(after->engine, nullptr);
	struct disk *crashed = sim_disk_crash(after->disk, seed);
	struct model last = {.disk = crashed};
	start_tree(&last);
	if (!last.problem) {
		CHECK(&last, tree_state(last.tree, TREE_TOP, 1) == state);
		CHECK(&last, check_snapshots(model, last.tree) == snapshots);
		change_and_sync(&last);
		CHECK(&last, tree_collect(last.tree, true) == 0);
		CHECK(&last, tree_state(last.tree, TREE_TOP, 1) == state);
		CHECK(&last, check_snapshots(model, last.tree) == snapshots);
		CHECK(&last, is_journaled(model, last.tree));
		CHECK(&last, tree_close(last.tree, nullptr) == 0);
		CHECK(&last, engine_close(last.engine, nullptr) == 0);
	}
	after->problem = last.problem;
	disk_free(crashed);
}

/* A crash now must leave a writable tree in one of the states since the last sync. */
static void check_cut(struct model *model, uint64_t seed)
{
	struct disk *crashed = sim_disk_crash(model->disk, seed);
	struct model after = {.disk = crashed};
	bool known = false;

	start_tree(&after);
	if (!after.problem) {
		uint64_t state = tree_state(after.tree, TREE_TOP, 1);
		for (size_t i = model->synced; i < model->state_count; i++)
			known = known || model->states[i] == state;
		CHECK(&after, known);
		CHECK(&after, is_journaled(model, after.tree));
		change_and_sync(&after);
	}
	if (!after.problem)
		cut_within(model, &after, seed);
	model->problem = after.problem;
	disk_free(crashed);
}

static struct model *model_new(uint64_t seed, bool told)
{
	struct model *model = calloc(1, sizeof(*model));
	invariant(model != nullptr);
	model->random = seed * 7919 + 88172645463325252u;
	model->told = told;
	model->journals = seed >= JOURNAL_SEED;
	fake_clock_init(&model->clock);
	model->disk = sim_disk_new(seed);
	for (int i = 0; i < NODES; i++) {
		model->nodes[i].now.bytes = calloc(1, SIZE_MAX_);
		model->nodes[i].logged.bytes = calloc(1, SIZE_MAX_);
		invariant(model->nodes[i].now.bytes && model->nodes[i].logged.bytes);
	}
	for (int i = 0; i < DIRECTORIES; i++) {
		for (int name = 0; name < NAMES; name++)
			model->names[i][name] = -1;
	}
	model->nodes[0] = (struct node){.used = true,
					.inode = TREE_TOP,
					.now = model->nodes[0].now,
					.logged = model->nodes[0].logged,
					.links = 1};
	return model;
}

static void model_free(struct model *model)
{
	for (int i = 0; i < NODES; i++) {
		free(model->nodes[i].now.bytes);
		free(model->nodes[i].logged.bytes);
	}
	disk_free(model->disk);
	free(model);
}

constexpr int CUT_EVERY = THOROUGH ? 7 : 23;

static bool run(uint64_t seed, bool told)
{
	struct model *model = model_new(seed, told);
	struct reterr err = {};
	int at = 0;

	CHECK(model, engine_format(model->disk, nullptr, &err) == 0);
	start_tree(model);
	note_state(model);
	for (; at < STEPS && !model->problem; at++) {
		step(model);
		if (!model->problem && at % CUT_EVERY == 0)
			check_cut(model, seed * 1000 + (uint64_t)at);
	}
	bool good = !model->problem;
	if (!good)
		(void)printf("FAILED: seed %llu, step %d: %s\n", (unsigned long long)seed, at,
			     model->problem);
	if (model->tree)
		(void)tree_close(model->tree, nullptr);
	(void)engine_close(model->engine, nullptr);
	model_free(model);
	return good;
}

int main(int argc, char **argv)
{
	uint64_t seeds = THOROUGH ? 20 : 3;
	bool good = true;

	if (argc > 1)
		return !run(strtoull(argv[1], nullptr, 10), true);
	for (uint64_t seed = 1; seed <= seeds && good; seed++)
		good = run(seed, false) && run(JOURNAL_SEED + seed, false);
	(void)printf("%llu histories of %d operations, each with %d power cuts\n",
		     2 * (unsigned long long)seeds, STEPS, STEPS / CUT_EVERY + 1);
	return !good;
}
