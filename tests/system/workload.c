/* The leader's clients: one changes files and the model alike, while another collects garbage. */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "tests/system/world.h"

constexpr int THINK_MS = 120;
constexpr int COLLECT_MS = 1000;
constexpr int RETRY_MS = 200;

struct client {
	struct machine *machine;
	struct tree *tree;
	struct state state, next; /* before and after the running operation */
	unsigned number;          /* of NEXT */
};

static uint32_t last_stamp;

/* Only a full disk and a lost election excuse an error. */
static bool succeeded(const struct machine *m, int r, const char *what)
{
	if (r < 0)
		trace("%s: %s", what, strerror(-r));
	if (!(r == -ENOSPC && m->crowded) && !(r == -EROFS && m->daemon.cluster))
		require(r, what, nullptr);
	return r >= 0;
}

/* Copies may show the next state before the operation returns. */
static void announce(struct client *c, const char *operation, uint64_t index)
{
	c->number = history_add(&c->next, c->machine->daemon.acknowledged);
	trace("state %u: %s %s", c->number, operation, model_name(index));
}

static uint64_t inode_of(struct client *c, uint64_t index)
{
	struct tree_attr attr;

	require(tree_lookup(c->tree, TREE_TOP, model_name(index), &attr), "lookup", nullptr);
	return attr.inode;
}

static int create_or_delete(struct client *c, uint64_t index)
{
	const struct tree_new wanted = {
		.parent = TREE_TOP, .name = model_name(index), .mode = S_IFREG | 0600};
	struct model_file *file = &c->next.top.files[index];
	struct tree_attr attr;

	*file = (struct model_file){.exists = !file->exists};
	announce(c, file->exists ? "create" : "delete", index);
	return file->exists ? tree_make(c->tree, &wanted, &attr)
			    : tree_unlink(c->tree, TREE_TOP, wanted.name);
}

/* Short writes are embedded in the log, and long ones go to data segments. */
static int write_pages(struct client *c, uint64_t index)
{
	uint32_t data[FILE_PAGES][PAGE_BYTES / sizeof(uint32_t)];
	struct model_file *file = &c->next.top.files[index];
	const size_t count = 1 + random_below(random_below(2) ? FILE_PAGES : 3);
	const size_t first = random_below(FILE_PAGES - count + 1);

	for (size_t i = 0; i < count; i++) {
		data[i][0] = file->stamps[first + i] = ++last_stamp;
		for (size_t n = 1; n < ARRAY_SIZE(data[i]); n *= 2)
			memcpy(&data[i][n], data[i], n * sizeof(uint32_t));
	}
	if (file->pages < first + count)
		file->pages = (uint32_t)(first + count);
	announce(c, "write", index);
	return tree_write(c->tree, inode_of(c, index), data, count * PAGE_BYTES, first * PAGE_BYTES,
			  0);
}

static int rename_file(struct client *c, uint64_t from)
{
	const uint64_t to = (from + 1) % FILES;

	c->next.top.files[to] = c->next.top.files[from];
	c->next.top.files[from] = (struct model_file){};
	announce(c, "rename", from);
	return tree_rename(c->tree, TREE_TOP, model_name(from), TREE_TOP, model_name(to), 0);
}

static int toggle_snapshot(struct client *c, uint64_t index)
{
	struct model_directory *snapshot = &c->next.snapshots[index];
	struct tree_snapshot made;

	*snapshot = snapshot->exists ? (struct model_directory){} : c->next.top;
	announce(c, snapshot->exists ? "take snapshot" : "delete snapshot", index);
	return snapshot->exists ? tree_snapshot_make(c->tree, model_name(index), &made)
				: tree_snapshot_remove(c->tree, model_name(index));
}

static int change_something(struct client *c)
{
	const uint64_t index = random_below(FILES);
	const uint64_t choice = random_below(12);

	if (choice == 0 || !c->state.top.files[index].exists)
		return create_or_delete(c, index);
	if (choice == 1)
		return rename_file(c, index);
	return choice == 2 ? toggle_snapshot(c, index % SNAPSHOTS) : write_pages(c, index);
}

/* Completes an operation that returned R. Logging it at once gives all operations one order. */
static bool finish(struct client *c, int r, bool sync)
{
	if (!succeeded(c->machine, r, "changing a file")) {
		c->next = c->state;
		return false;
	}
	c->state = c->next;
	while (!succeeded(c->machine, tree_flush(c->tree), "writeback"))
		thread_sleep(RETRY_MS);
	if (!sync ||
	    !succeeded(c->machine, tree_sync(c->tree, TREE_TOP, nullptr, nullptr), "fsync"))
		return false;
	history_acknowledge(c->number);
	c->machine->daemon.acknowledged = c->number;
	return true;
}

static void publish_root(struct machine *m)
{
	uint32_t stamp = ++last_stamp;
	const struct iovec atom = {.iov_base = &stamp, .iov_len = sizeof(stamp)};
	struct engine_pointer pointer;

	int r = engine_append(m->daemon.engine, ENGINE_CLASS_LOG, ENGINE_FORMAT_RAW, &atom, 1,
			      &pointer);
	if (r == 0)
		r = engine_root_publish(m->daemon.engine, ENGINE_ROOT_EXPECT_ANY, &pointer, &stamp,
					sizeof(stamp), nullptr, nullptr);
	(void)succeeded(m, r, "publishing a root");
}

static bool delete_all(struct client *c)
{
	bool done = true;

	for (unsigned i = 0; i < FILES; i++)
		if (c->state.top.files[i].exists)
			done &= finish(c, create_or_delete(c, i), true);
	for (unsigned i = 0; i < SNAPSHOTS; i++)
		if (c->state.snapshots[i].exists)
			done &= finish(c, toggle_snapshot(c, i), true);
	/* The first collection keeps the log segment in which replay begins. */
	for (unsigned i = 0; i < 2; i++)
		done &= succeeded(c->machine, tree_collect(c->tree, true), "collecting");
	return done;
}

static void random_step(struct client *c)
{
	struct daemon *d = &c->machine->daemon;
	const bool pinned = pin_holds_space(d);

	int r = change_something(c);
	if (r == -ENOSPC && pinned && pin_holds_space(d))
		finding("the disk is full, but a pin was not broken");
	(void)finish(c, r, random_below(2));
	if (random_below(16) == 0)
		publish_root(c->machine);
	if (random_below(16) == 0)
		pin_renew(d);
}

/* Returns whether PHASE is complete. */
static bool final_step(struct client *c, enum phase phase)
{
	pin_release(&c->machine->daemon);
	return phase == PHASE_LAST_WRITE ? finish(c, change_something(c), true) : delete_all(c);
}

/* The lag is checked for the changes that this leader has made since state MOUNTED. */
static void sample_lag(const struct daemon *d, unsigned mounted)
{
	const uint64_t asked_ms = now_ms();
	struct uploader_status status;

	uploader_status(d->uploader, &status);
	const unsigned implied = history_acknowledged(asked_ms - status.ms_behind);
	if (implied > world.uploaded && implied > mounted && implied <= d->acknowledged) {
		trace("a lag of %u ms implies state %u", (unsigned)status.ms_behind, implied);
		world.uploaded = implied;
	}
}

void *workload_write(void *arg)
{
	struct machine *m = arg;
	struct daemon *d = &m->daemon;
	struct client c = {.machine = m, .tree = d->tree};

	state_read_from("the new leader", d->engine, d->tree, &c.state);
	(void)history_require("the new leader", &c.state, d->acknowledged);
	c.next = c.state;
	const unsigned mounted = history_add(&c.state, d->acknowledged);
	trace("state %u: mounted", mounted);
	while (!d->closing) {
		const enum phase phase = world.phase;
		if (phase == PHASE_RANDOM)
			random_step(&c);
		else if (d->done != phase && final_step(&c, phase))
			d->done = phase;
		thread_sleep(random_below(THINK_MS));
		sample_lag(d, mounted);
	}
	pin_release(d);
	return nullptr;
}

void *workload_collect(void *arg)
{
	struct machine *m = arg;
	struct daemon *d = &m->daemon;

	for (;;) {
		(void)thread_wait(&d->closing, now_ms() + random_below(COLLECT_MS));
		if (d->closing || world.phase != PHASE_RANDOM)
			return nullptr;
		const bool collects = random_below(4) != 0;
		trace("%s", collects ? "collection" : "checkpoint");
		(void)succeeded(
			m, collects ? tree_collect(d->tree, true) : tree_checkpoint(d->tree, true),
			"collecting");
	}
}
