/*
 * Describes what a gap in the log costs. The transactions after the gap are summarized in a scratch
 * index, which is then compared with the surviving state. It holds:
 *
 *   NAME, SNAPSHOT   as they were logged
 *   TARGET           for a directory: u64 parent, name
 *   ORPHAN           for a surviving inode that is affected: u8 enum effect
 */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "tree/core.h"
#include "tree/layout.h"
#include "tree/loss.h"

#include "base/clock.h"

constexpr int ENTRY_PREFIX_SIZE = 9;
constexpr int DEPTH_MAX = 1024;
constexpr int LINE_SIZE_MAX = 1 << 20;
/* Writeback logs a write within about a second. This allows for a slow disk. */
constexpr int WRITEBACK_S = 10;

enum effect { EFFECT_UNWRITTEN, EFFECT_OLDER };

struct report {
	struct tree *tree;
	struct tree_index *later;
	uint64_t seq;    /* of the last insert into LATER */
	int64_t last_ns; /* of the last surviving change */
	tree_line_fn *fn;
	void *arg;
	uint64_t directory; /* whose path, with a final slash, is in PREFIX */
	struct buf prefix;
	int (*visit)(struct report *report, const struct item *item);
	int result; /* of VISIT */
};

static bool visit_item(void *arg, const struct item *item)
{
	struct report *report = arg;

	report->result = report->visit(report, item);
	return report->result == 0;
}

[[nodiscard]] static int scan(struct report *report, struct tree_index *index,
			      int (*visit)(struct report *report, const struct item *item))
{
	report->visit = visit;
	int r = index == report->later ? index_from(index, 0, visit_item, report)
				       : index_all(index, visit_item, report);
	return r < 0 ? r : report->result;
}

/* ---- Collecting ------------------------------------------------------------------------------ */

[[nodiscard]] static int put(struct report *report, const struct item *item)
{
	CLEANUP(buf_done) struct buf bytes = {.max = TXN_SIZE_MAX};

	int r = item_append(&bytes, item);
	return r < 0 ? r : index_insert(report->later, buf_slice(&bytes), 1, ++report->seq);
}

[[nodiscard]] static int mark(struct report *report, uint64_t inode, uint8_t effect)
{
	return put(report, &(struct item){.key = key_of(ITEM_ORPHAN, 0, inode & ITEM_REST_MAX),
					  .value = {.data = &effect, .size = 1}});
}

static int note_time(struct report *report, const struct item *item)
{
	struct inode inode;

	if (key_type(item->key) == ITEM_INODE && inode_parse(item->value, &inode) == 0 &&
	    inode.ctime_ns > report->last_ns)
		report->last_ns = inode.ctime_ns;
	return 0;
}

/* A recent file that is empty or ends with a whole page may have had its writeback in the gap. */
static int note_unwritten(struct report *report, const struct item *item)
{
	struct inode inode;

	if (!key_is_file(item->key) || inode_parse(item->value, &inode) < 0 ||
	    !S_ISREG(inode.mode) || inode.size % PAGE_SIZE_ != 0 ||
	    inode.ctime_ns < report->last_ns - (int64_t)WRITEBACK_S * SECOND_NS)
		return 0;
	return mark(report, item->key.object, EFFECT_UNWRITTEN);
}

/* Returns the inode of a directory entry; 0 for a deleted one, and for any other item. */
static uint64_t inode_of(const struct item *item)
{
	return key_type(item->key) == ITEM_NAME && !item->tombstone ? load_le64(item->value.data)
								    : 0;
}

/* Returns the inode of the surviving entry with this key, or 0. */
[[nodiscard]] static int surviving_entry(struct report *report, struct key key, uint64_t *ret)
{
	struct item_copy old;

	int r = index_get(report->tree->index, key, &old);
	*ret = r == 0 ? load_le64(old.value.data) : 0;
	return r == -ENOENT ? 0 : r;
}

[[nodiscard]] static int note_entry(struct report *report, const struct item *item)
{
	uint8_t value[8 + TREE_NAME_MAX];
	uint64_t old;

	int r = surviving_entry(report, item->key, &old);
	if (r == 0 && old != 0 && old != inode_of(item))
		r = mark(report, old, EFFECT_OLDER);
	if (r == 0)
		r = put(report, item);
	if (r < 0 || inode_of(item) == 0 || item->value.data[8] != S_IFDIR >> 12)
		return r;
	const size_t size = item->value.size - ENTRY_PREFIX_SIZE;
	store_le64(value, item->key.object);
	memcpy(value + 8, item->value.data + ENTRY_PREFIX_SIZE, size);
	return put(report, &(struct item){.key = key_of(ITEM_TARGET, inode_of(item), 0),
					  .value = {.data = value, .size = 8 + size}});
}

/* Ignores access times, and what the entries of a directory change in its inode. */
static bool differs(struct inode *old, const struct item *item)
{
	uint8_t bytes[INODE_SIZE_MAX];
	struct inode later;

	if (item->tombstone || inode_parse(item->value, &later) < 0)
		return true;
	if (S_ISDIR(old->mode))
		return old->mode != later.mode || old->uid != later.uid || old->gid != later.gid;
	old->atime_ns = later.atime_ns;
	return inode_store(old, bytes) != item->value.size ||
	       memcmp(bytes, item->value.data, item->value.size) != 0;
}

static int note_dropped(void *arg, const struct item *item)
{
	struct report *report = arg;
	struct tree_snapshot snapshot;
	struct inode old;

	if (key_type(item->key) == ITEM_NAME)
		return note_entry(report, item);
	if (key_type(item->key) == ITEM_SNAPSHOT)
		return item->tombstone || snapshot_parse(item, &snapshot) ? put(report, item) : 0;
	if (item->key.object == 0 || key_type(item->key) == ITEM_CHANGE)
		return 0;
	int r = index_inode(report->tree->index, item->key.object, &old);
	if (r == 0 && (key_type(item->key) != ITEM_INODE || differs(&old, item)))
		r = mark(report, item->key.object, EFFECT_OLDER);
	return r == -ESTALE ? 0 : r;
}

/* ---- Naming ---------------------------------------------------------------------------------- */

[[nodiscard]] static int prepend(struct buf *path, const void *name, size_t size)
{
	int r = buf_reserve(path, size + 1);
	if (r < 0)
		return r;
	memmove(path->data + size + 1, path->data, path->size);
	memcpy(path->data, name, size);
	path->data[size] = '/';
	path->size += size + 1;
	return 0;
}

/* Sets report.prefix. A directory that was created in the gap is called "?". */
[[nodiscard]] static int find_prefix(struct report *report, uint64_t directory)
{
	CLEANUP(buf_done) struct buf path = {.max = LINE_SIZE_MAX};
	struct item_copy entry;

	report->directory = directory;
	buf_clear(&report->prefix);
	for (unsigned depth = 0; depth < DEPTH_MAX; depth++) {
		if (directory == TREE_TOP)
			return 0;
		int r = tree_path(report->tree, directory, &path);
		if (r != -ENOENT && r != -ESTALE)
			return r < 0 ? r : prepend(&report->prefix, path.data, path.size);
		r = index_get(report->later, key_of(ITEM_TARGET, directory, 0), &entry);
		if (r == -ENOENT)
			break;
		if (r == 0)
			r = prepend(&report->prefix, entry.value.data + 8, entry.value.size - 8);
		if (r < 0)
			return r;
		directory = load_le64(entry.value.data);
	}
	return prepend(&report->prefix, "?", 1);
}

/* Passes LINE on, unless building it has failed with R. */
[[nodiscard]] static int emit(const struct report *report, struct buf *line, int r)
{
	if (r == 0)
		r = buf_append(line, "", 1);
	if (r == 0)
		report->fn(report->arg, (const char *)line->data);
	return r;
}

[[nodiscard]] static int name_entry(struct report *report, const struct item *entry,
				    const char *what)
{
	CLEANUP(buf_done) struct buf line = {.max = LINE_SIZE_MAX};

	int r = entry->key.object == report->directory ? 0 : find_prefix(report, entry->key.object);
	if (r == 0)
		r = buf_printf(&line, "'%.*s%.*s' %s", (int)report->prefix.size,
			       report->prefix.size ? (const char *)report->prefix.data : "",
			       (int)(entry->value.size - ENTRY_PREFIX_SIZE),
			       (const char *)entry->value.data + ENTRY_PREFIX_SIZE, what);
	return emit(report, &line, r);
}

static int name_surviving(struct report *report, const struct item *item)
{
	struct item_copy effect;

	if (inode_of(item) == 0)
		return 0;
	int r = index_get(report->later, key_of(ITEM_ORPHAN, 0, inode_of(item)), &effect);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	return name_entry(report, item,
			  effect.value.data[0] == EFFECT_OLDER ? "lacks later changes"
							       : "may lack its last writes");
}

static int name_missing(struct report *report, const struct item *item)
{
	CLEANUP(buf_done) struct buf line = {.max = LINE_SIZE_MAX};
	struct tree_snapshot snapshot;
	uint64_t old;

	if (key_type(item->key) == ITEM_SNAPSHOT && snapshot_parse(item, &snapshot))
		return emit(report, &line,
			    buf_printf(&line, "'%ssnap/%s' is missing",
				       tree_layout(report->tree) == LAYOUT_STANDARD
					       ? ""
					       : LAYOUT_DIRECTORY "/",
				       snapshot.name));
	if (inode_of(item) == 0)
		return 0;
	int r = surviving_entry(report, item->key, &old);
	return r < 0 || old != 0 ? r : name_entry(report, item, "is missing");
}

[[nodiscard]] static int state_bound(const struct report *report)
{
	CLEANUP(buf_done) struct buf line = {.max = LINE_SIZE_MAX};
	const time_t seconds = (time_t)(report->last_ns / SECOND_NS);
	char when[64] = "the creation of the filesystem";
	struct tm tm;

	if (report->last_ns > 0 && gmtime_r(&seconds, &tm))
		(void)strftime(when, sizeof(when), "%Y-%m-%dT%H:%M:%SZ", &tm);
	return emit(
		report, &line,
		buf_printf(
			&line,
			"every change to files after %s is lost, even if it was synced, and so are writes "
			"that awaited writeback then. Changes in the unreadable part of the metadata cannot be listed",
			when));
}

int tree_describe_loss(struct tree *tree, tree_line_fn *fn, void *arg)
{
	struct report report = {
		.tree = tree, .fn = fn, .arg = arg, .prefix = {.max = LINE_SIZE_MAX}};

	if (!tree_is_damaged(tree))
		return 0;
	if (tree_log_is_unreachable(tree))
		return -EREMOTE;
	int r = index_new(tree->engine, &tree->options, &report.later);
	if (r == 0)
		r = scan(&report, tree->index, note_time);
	if (r == 0)
		r = state_bound(&report);
	if (r == 0)
		r = scan(&report, tree->index, note_unwritten);
	if (r == 0)
		r = log_each_dropped(tree->log, note_dropped, &report);
	if (r == 0)
		r = scan(&report, tree->index, name_surviving);
	if (r == 0)
		r = scan(&report, report.later, name_missing);
	index_free(report.later);
	buf_done(&report.prefix);
	return r < 0 ? r : 1;
}
