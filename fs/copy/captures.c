/* The table of captures. Its lock precedes the tree's index.lock, and no I/O happens under it. */
#include "fs/copy/captures.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/queue.h>

#include "base/lock.h"
#include "fs/core/node/name_key.h"
#include "fs/core/node/node.h"
#include "tree/capture.h"
#include "tree/hidden.h"

constexpr int CAPTURES_MAX = 256;
constexpr int CAPTURES_SIZE_MAX = 128 << 20;

struct row {
	struct capture capture; /* first */
	atomic_uint users;      /* the table, and requests */
	TAILQ_ENTRY(row) link;
};

TAILQ_HEAD(rows, row);

struct captures {
	struct mutex lock;
	struct rows rows; /* most recently used first */
};

int captures_new(struct captures **ret)
{
	struct captures *captures = malloc(sizeof(*captures));

	if (!captures)
		return -ENOMEM;
	mutex_init(&captures->lock, "fs.captures");
	TAILQ_INIT(&captures->rows);
	*ret = captures;
	return 0;
}

static void capture_done(struct capture *capture)
{
	(void)tree_close(capture->tree, nullptr); /* nothing was written to it */
	record_list_done(&capture->records);
}

/* Without the lock, since closing a capture may delete segments. */
static void row_put(struct row *row)
{
	if (!row || atomic_fetch_sub(&row->users, 1) > 1)
		return;
	capture_done(&row->capture);
	free(row);
}

void capture_put(struct capture **capture)
{
	row_put((struct row *)*capture);
}

static void rows_put(const struct rows *rows)
{
	for (struct row *row = TAILQ_FIRST(rows), *next; row; row = next) {
		next = TAILQ_NEXT(row, link);
		row_put(row);
	}
}

void captures_free(struct captures *captures)
{
	if (!captures)
		return;
	rows_put(&captures->rows);
	mutex_done(&captures->lock);
	free(captures);
}

/* ---- With the lock held ---------------------------------------------------------------------- */

static struct row *row_of_lease(const struct captures *captures, uint64_t lease, uint64_t directory)
{
	struct row *row = TAILQ_FIRST(&captures->rows);

	while (row && (row->capture.lease != lease || row->capture.directory != directory))
		row = TAILQ_NEXT(row, link);
	return row;
}

static struct row *row_of_node(const struct captures *captures, uint64_t id)
{
	struct row *row = TAILQ_FIRST(&captures->rows);

	while (row &&
	       node_capture_slot(node_of_captured(row->capture.serial, 0)) != node_capture_slot(id))
		row = TAILQ_NEXT(row, link);
	return row;
}

static void move_to(struct captures *captures, struct row *row, struct rows *rows)
{
	TAILQ_REMOVE(&captures->rows, row, link);
	TAILQ_INSERT_HEAD(rows, row, link);
}

/* ROW may be nullptr. */
static struct capture *use(struct captures *captures, struct row *row)
{
	if (!row)
		return nullptr;
	move_to(captures, row, &captures->rows);
	atomic_fetch_add(&row->users, 1);
	return &row->capture;
}

/* Makes room for one more. */
static void evict(struct captures *captures, struct rows *ended)
{
	size_t count = 0, size = 0;

	for (struct row *row = TAILQ_FIRST(&captures->rows), *next; row; row = next) {
		next = TAILQ_NEXT(row, link);
		size += tree_capture_size(row->capture.tree);
		if (++count >= CAPTURES_MAX || size > CAPTURES_SIZE_MAX)
			move_to(captures, row, ended);
	}
}

/* ---- Entry points ---------------------------------------------------------------------------- */

int captures_add(struct captures *captures, struct capture *capture)
{
	static atomic_uint taken; /* node ids outlive a role, and so this table */
	struct rows ended = TAILQ_HEAD_INITIALIZER(ended);
	struct row *row = malloc(sizeof(*row));
	uint64_t id;

	if (!row) {
		capture_done(capture);
		return -ENOMEM;
	}
	*row = (struct row){.capture = *capture, .users = 1};
	mutex_lock(&captures->lock);
	evict(captures, &ended);
	do {
		row->capture.serial = atomic_fetch_add(&taken, 1);
		id = node_of_captured(row->capture.serial, 0);
	} while (node_capture_slot(id) == CAPTURE_PRESENT || row_of_node(captures, id));
	struct rows *rows = row_of_lease(captures, capture->lease, capture->directory)
				    ? &ended
				    : &captures->rows;
	TAILQ_INSERT_HEAD(rows, row, link);
	mutex_unlock(&captures->lock);
	rows_put(&ended);
	return 0;
}

void captures_end(struct captures *captures, uint64_t lease)
{
	struct rows ended = TAILQ_HEAD_INITIALIZER(ended);

	mutex_lock(&captures->lock);
	for (struct row *row = TAILQ_FIRST(&captures->rows), *next; row; row = next) {
		next = TAILQ_NEXT(row, link);
		if (row->capture.lease == lease)
			move_to(captures, row, &ended);
	}
	mutex_unlock(&captures->lock);
	rows_put(&ended);
}

struct capture *captures_find(struct captures *captures, uint64_t lease, uint64_t directory)
{
	mutex_lock(&captures->lock);
	struct capture *capture = use(captures, row_of_lease(captures, lease, directory));
	mutex_unlock(&captures->lock);
	return capture;
}

struct capture *captures_of_node(struct captures *captures, uint64_t id)
{
	mutex_lock(&captures->lock);
	struct capture *capture = use(captures, row_of_node(captures, id));
	mutex_unlock(&captures->lock);
	return capture;
}

bool captures_agree(struct captures *captures, const struct capture *known, const char *key,
		    uint64_t inode)
{
	struct row *rows[CAPTURES_MAX];
	size_t count = 0;
	bool agree = true;

	mutex_lock(&captures->lock);
	for (struct row *row = TAILQ_FIRST(&captures->rows); row; row = TAILQ_NEXT(row, link)) {
		if (row->capture.directory != TREE_NAMES || &row->capture == known)
			continue;
		atomic_fetch_add(&row->users, 1);
		rows[count++] = row;
	}
	mutex_unlock(&captures->lock);
	for (size_t i = 0; i < count; i++) {
		struct tree_attr attr;
		const int r = tree_lookup(rows[i]->capture.tree, name_key_directory(key),
					  name_key_leaf(key), &attr);
		agree &= r == -ENOENT || (r == 0 && attr.inode == inode);
		row_put(rows[i]);
	}
	return agree;
}

bool captures_are_current(struct captures *captures, int64_t changed_ns)
{
	bool current = true;

	mutex_lock(&captures->lock);
	for (struct row *row = TAILQ_FIRST(&captures->rows); row; row = TAILQ_NEXT(row, link)) {
		const struct capture *capture = &row->capture;
		/* A recent time may stand for several changes. */
		current &= capture->directory != TREE_NAMES ||
			   (capture->changed_ns == changed_ns &&
			    !file_time_is_recent(&capture->times, changed_ns));
	}
	mutex_unlock(&captures->lock);
	return current;
}
