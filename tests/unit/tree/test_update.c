/* Updates take effect exactly once. A tree that is opened again stands for the next leader. */
#include <check.h>
#include <errno.h>
#include <linux/falloc.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include "base/model/errors.h"
#include "base/thread/waiting.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/core.h"
#include "tree/log/receipt.h"
#include "tree/update/apply.h"
#include "tree/update/update.h"

constexpr int NODE = 3;
constexpr int OTHER_NODE = 4;

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static uint64_t registrations[OTHER_NODE + 1], sequences[OTHER_NODE + 1];
static uint64_t file, directory;
static uint8_t large[UPDATE_DATA_MAX];

static void open_leader(void)
{
	engine = open_engine(disk, nullptr);
	tree = open_tree(
		engine,
		&(struct tree_options){.no_flusher = true, .member = true, .keeps_orphans = true});
}

static void lead_with(struct disk *next)
{
	close_tree_and_engine(tree, engine);
	disk_free(disk);
	disk = next;
	open_leader();
}

/* The successor has what was committed, and nothing of its predecessor's memory. */
static void fail_over(void)
{
	OK(tree_sync(tree, TREE_TOP, nullptr, nullptr));
	lead_with(sim_disk_crash(disk, 1));
}

/* Passes through the encoding, as between members. */
static int deliver(uint32_t node, const struct update *update, uint64_t *ret)
{
	CLEANUP(buf_done) struct buf bytes = {.max = UPDATE_SIZE_MAX};
	struct update decoded;
	uint64_t unused;

	OK(update_encode(update, &bytes));
	OK(update_decode(buf_slice(&bytes), &decoded));
	return tree_update(tree, &(struct update_sender){.node = node}, &decoded,
			   ret ? ret : &unused, nullptr);
}

static void register_node(uint32_t node)
{
	OK(deliver(node, &(struct update){.kind = UPDATE_REGISTER}, &registrations[node]));
}

static struct update numbered(uint32_t node, struct update update)
{
	update.registration = registrations[node];
	update.sequence = ++sequences[node];
	return update;
}

static int send_new(uint32_t node, struct update update)
{
	update = numbered(node, update);
	return deliver(node, &update, nullptr);
}

static struct update making(uint64_t parent, const char *name, uint32_t mode, uint32_t uid)
{
	return (struct update){.kind = UPDATE_MAKE,
			       .inode = parent,
			       .name = name,
			       .attr = {.mode = mode, .uid = uid}};
}

static struct update appending(const char *text)
{
	return (struct update){.kind = UPDATE_APPEND, .inode = file, .data = slice_of_text(text)};
}

static struct tree_attr attr_of_file(void)
{
	struct tree_attr attr;

	OK(tree_attr(tree, file, &attr));
	return attr;
}

static uint64_t inode_of(const char *name)
{
	struct tree_attr attr;

	OK(tree_lookup(tree, TREE_TOP, name, &attr));
	return attr.inode;
}

static void set_up(void)
{
	disk = sim_disk_new(1);
	OK(engine_format(disk, nullptr, nullptr));
	open_leader();
	register_node(NODE);
	register_node(OTHER_NODE);
	OK(send_new(NODE, making(TREE_TOP, "file", S_IFREG | 0644, 0)));
	OK(send_new(NODE, making(TREE_TOP, "directory", S_IFDIR | 01777, 0)));
	file = inode_of("file");
	directory = inode_of("directory");
	OK(send_new(NODE, appending("contents")));
	OK(tree_setxattr(tree, file, "user.old", "", 0, 0));
}

static void tear_down(void)
{
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

/* ---- Exactly once ---------------------------------------------------------------------------- */

enum { FILE_INODE = 2, DIRECTORY_INODE }; /* stand for the real numbers */

#define TEXT                                                                                       \
	{                                                                                          \
		(const uint8_t *)"text", 5                                                         \
	}

static const struct {
	struct update update;
	bool is_atomic; /* one transaction has the change and the receipt */
	uint64_t size;  /* of the file afterwards */
} kinds[] = {
	{{UPDATE_MAKE, .inode = TREE_TOP, .name = "new", .attr.mode = S_IFDIR}, true, 8},
	{{UPDATE_MAKE, .inode = TREE_TOP, .attr.mode = S_IFREG}, true, 8},
	{{UPDATE_MAKE, .inode = TREE_TOP, .name = "new", .attr.mode = S_IFLNK, .data = TEXT},
	 true,
	 8},
	{{UPDATE_LINK, .inode = TREE_TOP, .name = "new", .other = FILE_INODE}, true, 8},
	{{UPDATE_UNLINK, .inode = TREE_TOP, .name = "file"}, true, 8},
	{{UPDATE_RMDIR, .inode = TREE_TOP, .name = "directory"}, true, 8},
	{{UPDATE_RENAME, .inode = TREE_TOP, .name = "file", .other = DIRECTORY_INODE,
	  .other_name = "new"},
	 true,
	 8},
	{{UPDATE_SET, .inode = FILE_INODE, .flags = TREE_SET_MODE, .attr.mode = 0600}, true, 8},
	{{UPDATE_SET, .inode = FILE_INODE, .flags = TREE_SET_SIZE, .attr.size = 3}, false, 3},
	{{UPDATE_WRITE, .inode = FILE_INODE, .offset = 6, .data = TEXT}, true, 11},
	{{UPDATE_APPEND, .inode = FILE_INODE, .data = TEXT}, true, 13},
	{{UPDATE_APPEND, .inode = FILE_INODE, .data = {large, 80000}}, true, 80008},
	{{UPDATE_APPEND, .inode = FILE_INODE, .data = {large, sizeof(large)}},
	 true,
	 sizeof(large) + 8},
	{{UPDATE_ALLOCATE, .inode = FILE_INODE, .size = 9000}, false, 9000},
	{{UPDATE_COPY, .inode = FILE_INODE, .offset = 8, .other = FILE_INODE, .size = 5}, true, 13},
	{{UPDATE_SETXATTR, .inode = FILE_INODE, .name = "user.new", .flags = XATTR_CREATE}, true, 8},
	{{UPDATE_REMOVEXATTR, .inode = FILE_INODE, .name = "user.old"}, true, 8},
};

static uint64_t resolve(uint64_t inode)
{
	return inode == FILE_INODE ? file : inode == DIRECTORY_INODE ? directory : inode;
}

START_TEST(each_kind_runs_once_under_two_leaders)
{
	struct update update = numbered(NODE, kinds[_i].update);
	const uint64_t before = tree_position(tree);
	uint64_t first, again;

	update.inode = resolve(update.inode);
	update.other = resolve(update.other);
	OK(deliver(NODE, &update, &first));
	if (kinds[_i].is_atomic)
		ck_assert_uint_eq(tree_position(tree), before + 1);
	ck_assert_int_eq(first != 0, update.kind == UPDATE_MAKE || update.kind == UPDATE_COPY);
	for (int leader = 0; leader < 2; leader++) {
		const uint64_t position = tree_position(tree);
		OK(deliver(NODE, &update, &again));
		ck_assert_uint_eq(again, first);
		ck_assert_uint_eq(tree_position(tree), position);
		ck_assert_uint_eq(attr_of_file().size, kinds[_i].size);
		fail_over();
	}
}
END_TEST

START_TEST(each_kind_applies_directly_without_a_receipt)
{
	struct update update = numbered(NODE, kinds[_i].update);
	struct receipt before = {}, after = {};

	update.inode = resolve(update.inode);
	update.other = resolve(update.other);
	if (update.kind == UPDATE_APPEND) {
		update.kind = UPDATE_WRITE;
		update.offset = attr_of_file().size;
	}
	(void)receipt_get(tree->index, NODE, update.slot, &before);
	OK(tree_apply(&(struct update_run){.tree = tree, .update = &update}));
	ck_assert_uint_eq(attr_of_file().size, kinds[_i].size);
	OK(tree_sync(tree, file, nullptr, nullptr));
	(void)receipt_get(tree->index, NODE, update.slot, &after);
	ck_assert_uint_eq(after.sequence, before.sequence);
}
END_TEST

START_TEST(a_failed_update_never_takes_effect)
{
	const struct update update = numbered(NODE, making(TREE_TOP, "file", S_IFDIR, 0));
	struct tree_attr attr;

	ck_assert_int_eq(deliver(NODE, &update, nullptr), -EEXIST);
	OK(send_new(OTHER_NODE, (struct update){UPDATE_UNLINK, .inode = TREE_TOP, .name = "file"}));
	ck_assert_int_eq(deliver(NODE, &update, nullptr), -EEXIST);
	OK(send_new(NODE, (struct update){.kind = UPDATE_NOTHING}));
	ck_assert_int_eq(deliver(NODE, &update, nullptr), -EALREADY);
	ck_assert_int_eq(tree_lookup(tree, TREE_TOP, "file", &attr), -ENOENT);
}
END_TEST

START_TEST(a_late_update_does_not_pass_a_later_one)
{
	const struct update late = numbered(NODE, appending("late"));

	OK(send_new(NODE, appending("next")));
	fail_over();
	ck_assert_int_eq(deliver(NODE, &late, nullptr), -EALREADY);
	ck_assert_uint_eq(attr_of_file().size, 12);
}
END_TEST

START_TEST(a_write_travels_with_a_change_of_attributes)
{
	const struct update write = numbered(
		NODE, (struct update){UPDATE_WRITE, .inode = file, .offset = 8, .data = TEXT});
	struct update both = numbered(NODE, write);

	both.kind = UPDATE_SET;
	both.flags = TREE_SET_MTIME;
	both.attr.mtime_ns = 42;
	if (_i) { /* only the write has survived, and another member has undone it */
		OK(deliver(NODE, &write, nullptr));
		fail_over();
		OK(send_new(OTHER_NODE,
			    (struct update){UPDATE_SET, .inode = file, .flags = TREE_SET_SIZE}));
	}
	for (int leader = 0; leader < 2; leader++) {
		OK(deliver(NODE, &both, nullptr));
		OK(deliver(NODE, &both, nullptr));
		ck_assert_uint_eq(attr_of_file().size, _i ? 0 : 13);
		ck_assert_int_eq(attr_of_file().mtime_ns, 42);
		fail_over();
	}
}
END_TEST

START_TEST(a_copy_can_come_from_a_snapshot)
{
	struct tree_snapshot snapshot;

	OK(tree_snapshot_make(tree, "before", &snapshot));
	OK(send_new(NODE, (struct update){UPDATE_SET, .inode = file, .flags = TREE_SET_SIZE}));
	const struct update copy = {UPDATE_COPY, .inode = file, .other = file, .size = 100,
				    .snapshot = snapshot.number};
	OK(send_new(NODE, copy));
	ck_assert_uint_eq(attr_of_file().size, 8);
	OK(tree_snapshot_remove(tree, "before"));
	ck_assert_int_eq(send_new(NODE, copy), -ESTALE);
}
END_TEST

/* A follower waits until it has replayed the position of a reply. */
START_TEST(the_position_omits_what_is_not_logged_yet)
{
	const uint64_t before = tree_position(tree);

	OK(tree_defer_space_xattr(tree, "user.deferred", slice_of_text("value")));
	ck_assert_uint_eq(tree_position(tree), before);
	OK(send_new(NODE, appending("next")));
	ck_assert_uint_eq(tree_position(tree), before + 2);
}
END_TEST

START_TEST(slots_are_independent)
{
	struct update updates[UPDATE_SLOTS];

	for (uint32_t slot = 0; slot < UPDATE_SLOTS; slot++) {
		updates[slot] = numbered(NODE, appending("x"));
		updates[slot].slot = slot;
	}
	for (int leader = 0; leader < 2; leader++) {
		for (size_t slot = UPDATE_SLOTS; slot-- > 0;)
			OK(deliver(NODE, &updates[slot], nullptr));
		fail_over();
	}
	ck_assert_uint_eq(attr_of_file().size, 8 + UPDATE_SLOTS);
}
END_TEST

START_TEST(a_write_that_cannot_be_logged_leaves_nothing)
{
	struct update update = appending("");
	struct tree_dirty dirty;

	update.data = (struct slice){large, 60000};
	sim_disk_set_space(disk, 0);
	uint64_t size = attr_of_file().size;
	int r;
	while ((r = send_new(NODE, update)) == 0)
		size += update.data.size;
	ck_assert_int_eq(r, -ENOSPC);
	tree_dirty(tree, &dirty);
	ck_assert_uint_eq(dirty.files, 0);
	ck_assert_uint_eq(attr_of_file().size, size);
	sim_disk_set_space(disk, UINT64_MAX);
}
END_TEST

static void ignore_wait(void *)
{
}

static bool has_left(void *)
{
	return true;
}

START_TEST(a_shielded_thread_writes_although_its_caller_has_left)
{
	static const struct waiting_observer killed = {.begin = ignore_wait,
						       .is_abandoned = has_left};

	waiting_observe(&killed, nullptr);
	waiting_shield(true);
	OK(send_new(NODE, appending("theirs")));
	waiting_shield(false);
	ck_assert_int_eq(send_new(NODE, appending("own")), -EINTR);
	waiting_observe(nullptr, nullptr);
}
END_TEST

/* ---- A failover between the transactions of one update --------------------------------------- */

#define CHUNKS(count) ((uint64_t)CHUNK_SIZE * (count))

constexpr int PUNCH = FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE;
constexpr int ZERO = FALLOC_FL_ZERO_RANGE;
constexpr int FEW = 5;
constexpr int MANY = 1100; /* more chunks than one transaction changes */
constexpr int PROBE = 100; /* the only byte of a chunk that is written */
constexpr int PREFIXES_MAX = 8;

/* Each spares the first chunk, and changes the probe of every other one to RESULT. */
static const struct {
	struct update update;
	unsigned chunks;
	char result;
} long_kinds[] = {
	{{UPDATE_SET, .flags = TREE_SET_SIZE | TREE_DROP_SETID, .attr.size = CHUNKS(1)}, FEW, 0},
	{{UPDATE_SET, .flags = TREE_SET_SIZE, .attr.size = CHUNKS(1)}, MANY, 0},
	{{UPDATE_ALLOCATE, .flags = PUNCH, .offset = CHUNKS(1) + 1, .size = CHUNKS(3) + PROBE},
	 FEW,
	 0},
	{{UPDATE_ALLOCATE, .flags = ZERO, .offset = CHUNKS(1), .size = CHUNKS(FEW)}, FEW, 0},
	{{UPDATE_ALLOCATE, .flags = PUNCH, .offset = CHUNKS(1) + 1, .size = CHUNKS(MANY)}, MANY, 0},
	{{UPDATE_COPY, .offset = CHUNKS(1), .size = CHUNKS(FEW - 1)}, FEW, 's'},
	{{UPDATE_COPY, .offset = CHUNKS(1), .size = CHUNKS(MANY - 1)}, MANY, 's'},
	{{UPDATE_COPY, .offset = CHUNKS(1) + 1, .other_offset = 1, .size = 999}, 2, 's'},
};

/* What a successor may have: the disk after each transaction. */
static struct {
	bool are_taken;
	struct disk *disks[PREFIXES_MAX];
	size_t count;
} prefixes;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
int __real_log_append(struct tree_log *log, const struct transaction *txn, uint64_t *ret);
int __wrap_log_append(struct tree_log *log, const struct transaction *txn, uint64_t *ret);

int __wrap_log_append(struct tree_log *log, const struct transaction *txn, uint64_t *ret)
{
	const int r = __real_log_append(log, txn, ret);

	if (prefixes.are_taken) {
		ck_assert_uint_lt(prefixes.count, PREFIXES_MAX);
		OK(log_commit_locked(log));
		prefixes.disks[prefixes.count++] = sim_disk_crash(disk, 1);
	}
	return r;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static char probe(unsigned chunk)
{
	char byte = 0;
	size_t size;

	OK(tree_read(tree, file, &byte, 1, CHUNKS(chunk) + PROBE, &size));
	return byte;
}

/* All chunks share one page, which keeps the disk small. */
static void write_probes(uint64_t inode, unsigned chunks, char byte)
{
	uint64_t copied;

	OK(tree_set(tree, inode, TREE_SET_SIZE, &(struct tree_attr){.size = CHUNKS(chunks)},
		    &(struct tree_attr){}));
	OK(tree_write(tree, inode, &byte, 1, PROBE, 0));
	for (unsigned chunk = 1; chunk < chunks; chunk++)
		OK(tree_copy(tree, inode, 0, inode, CHUNKS(chunk), PAGE_SIZE_, 0, &copied));
}

/* Another member overwrites what UPDATE has changed so far, and then the sender repeats it. */
static void check_continuation(const struct update *update, unsigned chunks, char result)
{
	const bool is_copy = update->kind == UPDATE_COPY;
	/* A long truncation takes effect only when it reaches its size. */
	const bool has_effect = update->kind != UPDATE_SET || attr_of_file().size == CHUNKS(1);
	unsigned changed = 0;
	uint64_t copied;

	for (unsigned chunk = 1; chunk < chunks; chunk++)
		changed += probe(chunk) == result;
	ck_assert(changed == 0 || changed == chunks - 1 || chunks == MANY);
	const unsigned overwritten = has_effect ? changed : 0;
	if (overwritten > 0)
		OK(send_new(OTHER_NODE, (struct update){UPDATE_WRITE, .inode = file,
							.offset = CHUNKS(overwritten) + PROBE,
							.data = slice_of_text("w")}));
	OK(deliver(NODE, update, &copied));
	ck_assert_int_eq(copied > 0, is_copy);
	for (unsigned chunk = 0; chunk < chunks; chunk++) {
		const bool is_spared = chunk == 0 || (is_copy && CHUNKS(chunk - 1) >= copied);
		ck_assert_int_eq(probe(chunk), is_spared              ? 'o'
					       : chunk == overwritten ? 'w'
								      : result);
	}
}

START_TEST(the_next_leader_repeats_no_part_of_an_update)
{
	OK(send_new(NODE, making(TREE_TOP, "source", S_IFREG, 0)));
	struct update update = numbered(NODE, long_kinds[_i].update);

	update.inode = file;
	update.other = inode_of("source");
	write_probes(file, long_kinds[_i].chunks, 'o');
	write_probes(update.other, long_kinds[_i].chunks, 's');
	prefixes.count = 0;
	prefixes.are_taken = true;
	OK(deliver(NODE, &update, nullptr));
	prefixes.are_taken = false;
	ck_assert_uint_gt(prefixes.count, 0);
	for (size_t i = 0; i < prefixes.count; i++) {
		lead_with(prefixes.disks[i]);
		check_continuation(&update, long_kinds[_i].chunks, long_kinds[_i].result);
	}
}
END_TEST

/* Its mount would otherwise send it again under a new registration. */
START_TEST(an_update_that_an_ended_registration_has_begun_fails)
{
	const struct update update =
		numbered(NODE, (struct update){UPDATE_SET, .inode = file, .flags = TREE_SET_SIZE});

	prefixes.count = 0;
	prefixes.are_taken = true;
	OK(deliver(NODE, &update, nullptr));
	prefixes.are_taken = false;
	ck_assert_uint_eq(prefixes.count, 2);
	for (size_t i = 0; i < prefixes.count; i++) {
		lead_with(prefixes.disks[i]);
		register_node(NODE);
		ck_assert_int_eq(deliver(NODE, &update, nullptr), i == 0 ? -EIO : 0);
	}
}
END_TEST

/* ---- Registrations --------------------------------------------------------------------------- */

START_TEST(an_ended_registration_keeps_only_its_receipts)
{
	const struct update done = numbered(NODE, appending("done"));
	struct update late = numbered(NODE, appending("late"));
	const uint64_t old = registrations[NODE];

	late.slot = 1;
	OK(deliver(NODE, &done, nullptr));
	register_node(NODE);
	ck_assert_uint_gt(registrations[NODE], old);
	for (int leader = 0; leader < 2; leader++) {
		ck_assert_int_eq(tree_check_registration(tree, old), -ERR_UNREGISTERED);
		OK(tree_check_registration(tree, registrations[OTHER_NODE]));
		OK(deliver(NODE, &done, nullptr));
		ck_assert_int_eq(deliver(NODE, &late, nullptr), -ERR_UNREGISTERED);
		fail_over();
	}
	sequences[NODE] = 0; /* as in a new mount */
	OK(send_new(NODE, appending("next")));
	ck_assert_uint_eq(attr_of_file().size, 16);
	ck_assert_int_eq(deliver(OTHER_NODE, &late, nullptr), -EINVAL);
}
END_TEST

static int try_to_register(void *arg, const struct update *, struct reterr *)
{
	*(int *)arg = deliver(NODE, &(struct update){.kind = UPDATE_REGISTER}, nullptr);
	return 0;
}

START_TEST(a_registration_does_not_end_during_its_update)
{
	const struct update update = numbered(NODE, appending("more"));
	int registered = 0;
	uint64_t result;

	OK(tree_update(tree, &(struct update_sender){NODE, try_to_register, .arg = &registered},
		       &update, &result, nullptr));
	ck_assert_int_eq(registered, -EBUSY);
}
END_TEST

START_TEST(registrations_and_receipts_are_no_change_of_the_files)
{
	struct tree_snapshot snapshot;

	OK(tree_snapshot_make(tree, "before", &snapshot));
	register_node(NODE);
	OK(send_new(NODE, (struct update){UPDATE_RENAME, .inode = TREE_TOP, .name = "file",
					  .other = TREE_TOP, .other_name = "file"}));
	ck_assert_int_eq(tree_changed_since(tree, snapshot.number), 0);
	OK(tree_rollback(tree, &snapshot));
	OK(tree_check_registration(tree, registrations[NODE]));
}
END_TEST

/* ---- What several kernels cannot ensure ------------------------------------------------------ */

constexpr int APPENDS = 200;
constexpr int LINE_SIZE = 100;

/* Two threads send each update, as after a broken connection. */
static void *append_lines(void *arg)
{
	const uint32_t node = *(const uint32_t *)arg;
	uint8_t line[LINE_SIZE];

	for (uint64_t n = 0; n < APPENDS; n++) {
		memset(line, (int)node, sizeof(line));
		line[0] = (uint8_t)n;
		const struct update update = {
			UPDATE_APPEND,     .slot = 1,     .registration = registrations[node],
			.sequence = n + 1, .inode = file, .data = {line, sizeof(line)}};
		const int r = deliver(node, &update, nullptr);
		ck_assert(r == 0 || r == -EALREADY);
	}
	return nullptr;
}

START_TEST(concurrent_appends_are_whole_and_in_order)
{
	uint32_t nodes[] = {NODE, OTHER_NODE, NODE, OTHER_NODE};
	pthread_t threads[ARRAY_SIZE(nodes)];
	unsigned next[OTHER_NODE + 1] = {};
	uint8_t line[LINE_SIZE];
	size_t size;

	for (size_t i = 0; i < ARRAY_SIZE(nodes); i++)
		OK(pthread_create(&threads[i], nullptr, append_lines, &nodes[i]));
	for (size_t i = 0; i < ARRAY_SIZE(nodes); i++)
		OK(pthread_join(threads[i], nullptr));
	ck_assert_uint_eq(attr_of_file().size, 8 + 2 * APPENDS * LINE_SIZE);
	for (uint64_t n = 0; n < 2 * (uint64_t)APPENDS; n++) {
		OK(tree_read(tree, file, line, sizeof(line), 8 + n * LINE_SIZE, &size));
		ck_assert(line[1] == line[LINE_SIZE - 1] && line[1] <= OTHER_NODE);
		ck_assert_uint_eq(line[0], next[line[1]]++);
	}
}
END_TEST

START_TEST(each_write_advances_the_mtime_and_drops_setuid)
{
	OK(send_new(NODE, (struct update){UPDATE_SET, .inode = file, .flags = TREE_SET_MODE,
					  .attr.mode = 04755}));
	for (int i = 0; i < 100; i++) {
		const int64_t before_ns = attr_of_file().mtime_ns;
		OK(send_new(NODE, (struct update){UPDATE_WRITE, .inode = file, .data = TEXT}));
		ck_assert_int_gt(attr_of_file().mtime_ns, before_ns);
	}
	ck_assert_uint_eq(attr_of_file().mode, S_IFREG | 0755);
}
END_TEST

START_TEST(the_leader_checks_the_sticky_bit)
{
	struct update unlink = {UPDATE_UNLINK, .inode = directory, .name = "theirs", .uid = 7};
	struct update rename = {UPDATE_RENAME,      .inode = directory,     .name = "mine",
				.other = directory, .other_name = "theirs", .uid = 7};

	OK(send_new(NODE, making(directory, "mine", S_IFREG, 7)));
	OK(send_new(OTHER_NODE, making(directory, "theirs", S_IFREG, 8)));
	ck_assert_int_eq(send_new(NODE, unlink), -EPERM);
	ck_assert_int_eq(send_new(NODE, rename), -EPERM);
	unlink.uid = 8;
	OK(send_new(OTHER_NODE, unlink));
	OK(send_new(NODE, rename));
	unlink.uid = 0;
	OK(send_new(NODE, unlink));
}
END_TEST

START_TEST(a_malformed_update_is_refused)
{
	CLEANUP(buf_done) struct buf bytes = {.max = UPDATE_SIZE_MAX};
	struct update update = {UPDATE_MAKE, .name = "name", .author = slice_of_text("author")};
	char name[TREE_NAME_MAX + 2] = "";

	OK(update_encode(&update, &bytes));
	for (size_t size = 0; size < bytes.size; size++)
		ck_assert_int_eq(update_decode((struct slice){bytes.data, size}, &update),
				 -EBADMSG);
	for (size_t field = 0; field < 2; field++) { /* the kind and the slot */
		bytes.data[field * 8 + 1] = 1;
		ck_assert_int_eq(update_decode(buf_slice(&bytes), &update), -EBADMSG);
		bytes.data[field * 8 + 1] = 0;
	}
	OK(buf_append(&bytes, "no NUL", 6));
	ck_assert_int_eq(update_decode(buf_slice(&bytes), &update), -EBADMSG);
	memset(name, 'n', sizeof(name) - 1);
	ck_assert_int_eq(update_encode(&(struct update){.name = name}, &bytes), -ENAMETOOLONG);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("update");
	tcase_add_checked_fixture(tcase, set_up, tear_down);
	tcase_add_loop_test(tcase, each_kind_runs_once_under_two_leaders, 0, ARRAY_SIZE(kinds));
	tcase_add_loop_test(tcase, each_kind_applies_directly_without_a_receipt, 0,
			    ARRAY_SIZE(kinds));
	tcase_add_test(tcase, a_failed_update_never_takes_effect);
	tcase_add_test(tcase, a_late_update_does_not_pass_a_later_one);
	tcase_add_loop_test(tcase, a_write_travels_with_a_change_of_attributes, 0, 2);
	tcase_add_test(tcase, a_copy_can_come_from_a_snapshot);
	tcase_add_test(tcase, the_position_omits_what_is_not_logged_yet);
	tcase_add_test(tcase, slots_are_independent);
	tcase_add_test(tcase, a_write_that_cannot_be_logged_leaves_nothing);
	tcase_add_test(tcase, a_shielded_thread_writes_although_its_caller_has_left);
	tcase_add_loop_test(tcase, the_next_leader_repeats_no_part_of_an_update, 0,
			    ARRAY_SIZE(long_kinds));
	tcase_add_test(tcase, an_update_that_an_ended_registration_has_begun_fails);
	tcase_add_test(tcase, an_ended_registration_keeps_only_its_receipts);
	tcase_add_test(tcase, a_registration_does_not_end_during_its_update);
	tcase_add_test(tcase, registrations_and_receipts_are_no_change_of_the_files);
	tcase_add_test(tcase, concurrent_appends_are_whole_and_in_order);
	tcase_add_test(tcase, each_write_advances_the_mtime_and_drops_setuid);
	tcase_add_test(tcase, the_leader_checks_the_sticky_bit);
	tcase_add_test(tcase, a_malformed_update_is_refused);
	Suite *suite = suite_create("tree/update");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
