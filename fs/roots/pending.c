/* The bounded in-memory list of symlinks in roots/ that await their rename over `current`. */
#include "fs/roots/pending.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/text/decimal.h"

constexpr int TARGET_SIZE = 64 /* "../atoms/", a UUID, "/", 11 digits */;

struct pending {
	struct node node;             /* first; one reference is the list's */
	char name[PENDING_NAME_SIZE]; /* lock */
	char target[TARGET_SIZE];
	struct root_spec root_spec;
	uint64_t base;
	uint64_t position;
	uint64_t made_ns;
};

struct pending_table {
	struct fs *fs;
	struct mutex lock;                 /* only the node table's lock nests inside */
	struct pending *list[PENDING_MAX]; /* sorted by position; lock */
	size_t count;                      /* lock */
	uint64_t made;                     /* links created so far; lock */
	atomic_uint_least64_t changed_ns;
};

int root_spec_parse(const char *target, struct root_spec *ret)
{
	static const char atoms[] = "../atoms/";
	struct root_spec root_spec = {};

	if (decimal_parse(target, &root_spec.seq) == 0) {
		*ret = root_spec;
		return root_spec.seq > 0 && root_spec.seq <= NODE_ROOT_SEQ_MAX ? 0 : -EINVAL;
	}
	if (strncmp(target, atoms, sizeof(atoms) - 1) != 0)
		return -EINVAL;
	target += sizeof(atoms) - 1;

	if (uuid_take(&target, &root_spec.pointer.segment) < 0 || *target != '/' ||
	    decimal_parse(target + 1, &root_spec.pointer.offset) < 0 ||
	    root_spec.pointer.offset > NODE_OFFSET_MAX)
		return -EINVAL;
	*ret = root_spec;
	return 0;
}

int pending_table_new(struct fs *fs, struct pending_table **ret)
{
	struct pending_table *pending_table = calloc(1, sizeof(*pending_table));
	if (!pending_table)
		return -ENOMEM;
	pending_table->fs = fs;
	mutex_init(&pending_table->lock, "fs.pending");
	*ret = pending_table;
	return 0;
}

/* ---- One link ------------------------------------------------------------------------------- */

static struct pending *pending_of(struct node *node)
{
	return (struct pending *)node;
}

static void pending_free(struct node *node)
{
	free(pending_of(node));
}

static int pending_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	const struct pending *pending = pending_of(request->node);
	ret->attr_timeout = FS_NEVER;
	attr_symlink(request->fs, &ret->attr, request->id, strlen(pending->target),
		     pending->made_ns);
	return 0;
}

static int pending_readlink(struct fs_request *request, struct buf *ret)
{
	return buf_append_text(ret, pending_of(request->node)->target);
}

static const struct view view_pending = {
	.name = "a root to be published",
	.getattr = pending_getattr,
	.readlink = pending_readlink,
};

const struct root_spec *pending_spec(const struct pending *pending)
{
	return &pending->root_spec;
}

uint64_t pending_base(const struct pending *pending)
{
	return pending->base;
}

int pending_entry(struct fs_request *request, const struct pending *pending, struct entry *ret)
{
	int r = fs_entry_of(request, pending->node.id, ret);
	ret->entry_timeout = FS_NEVER; /* a rename may turn it into `current` */
	return r;
}

/* ---- The list ------------------------------------------------------------------------------- */

static struct pending *find(struct pending_table *pending_table, const char *name)
{
	mutex_assert_held(&pending_table->lock);
	for (size_t i = 0; i < pending_table->count; i++) {
		if (strcmp(pending_table->list[i]->name, name) == 0)
			return pending_table->list[i];
	}
	return nullptr;
}

uint64_t pending_table_changed_ns(struct pending_table *pending_table)
{
	return atomic_load(&pending_table->changed_ns);
}

void pending_table_changed(struct pending_table *pending_table)
{
	atomic_store(&pending_table->changed_ns, clock_wall_ns());
}

static void take_out(struct pending_table *pending_table, struct pending *pending)
{
	mutex_assert_held(&pending_table->lock);
	size_t i = 0;
	while (pending_table->list[i] != pending)
		i++;
	for (pending_table->count--; i < pending_table->count; i++)
		pending_table->list[i] = pending_table->list[i + 1];
	pending_table_changed(pending_table);
}

struct pending *pending_get(struct pending_table *pending_table, const char *name)
{
	mutex_lock(&pending_table->lock);
	struct pending *pending = find(pending_table, name);
	if (pending)
		node_ref(&pending->node, 1);
	mutex_unlock(&pending_table->lock);
	return pending;
}

void pending_put(struct pending_table *pending_table, struct pending *pending)
{
	node_unref(fs_nodes(pending_table->fs), &pending->node, 1);
}

void pending_drop(struct pending_table *pending_table, struct pending *pending)
{
	mutex_lock(&pending_table->lock);
	bool listed = find(pending_table, pending->name) == pending;
	if (listed)
		take_out(pending_table, pending);
	mutex_unlock(&pending_table->lock);
	if (listed)
		pending_put(pending_table, pending);
}

int pending_make(struct fs_request *request, struct pending_table *pending_table, const char *name,
		 const struct root_spec *root_spec, const char *target, uint64_t base,
		 struct entry *ret)
{
	struct pending *pending = calloc(1, sizeof(*pending));
	if (!pending)
		return -ENOMEM;
	(void)snprintf(pending->name, sizeof(pending->name), "%s", name);
	(void)snprintf(pending->target, sizeof(pending->target), "%s", target);
	pending->root_spec = *root_spec;
	pending->base = base;
	pending->made_ns = clock_wall_ns();
	int r = node_add(fs_nodes(request->fs), &pending->node, &view_pending, pending_free);
	if (r < 0) {
		free(pending);
		return r;
	}

	mutex_lock(&pending_table->lock);
	if (find(pending_table, name)) {
		r = -EEXIST;
	} else if (pending_table->count == PENDING_MAX) {
		r = reterr_set(&request->err, -ENOSPC,
			       "%d links in .protofs/roots/ are waiting to be renamed: remove some",
			       PENDING_MAX);
	} else {
		pending->position = PENDING_POSITION + ++pending_table->made;
		pending_table->list[pending_table->count++] = pending;
		node_ref(&pending->node, 1); /* the list's */
		pending_table_changed(pending_table);
	}
	mutex_unlock(&pending_table->lock);
	if (r == 0)
		r = pending_entry(request, pending, ret);
	pending_put(pending_table, pending);
	return r;
}

int pending_rename(struct pending_table *pending_table, struct pending *pending, const char *to,
		   bool stay)
{
	mutex_lock(&pending_table->lock);
	struct pending *there = find(pending_table, to);
	if (there == pending)
		there = nullptr;
	int r = there && stay ? -EEXIST : 0;
	if (r == 0) {
		if (there)
			take_out(pending_table, there);
		(void)snprintf(pending->name, sizeof(pending->name), "%s", to);
		pending_table_changed(pending_table);
	}
	mutex_unlock(&pending_table->lock);
	if (r == 0 && there)
		pending_put(pending_table, there);
	return r;
}

void pending_list(struct fs_request *request, struct pending_table *pending_table, uint64_t offset,
		  struct listing *listing)
{
	struct pending *all[PENDING_MAX];
	char names[PENDING_MAX][PENDING_NAME_SIZE];
	size_t count = 0;
	bool fits = true;

	mutex_lock(&pending_table->lock);
	for (size_t i = 0; i < pending_table->count; i++) {
		struct pending *pending = pending_table->list[i];
		if (pending->position <= offset)
			continue;
		memcpy(names[count], pending->name, PENDING_NAME_SIZE);
		all[count++] = pending;
		node_ref(&pending->node, 1);
	}
	mutex_unlock(&pending_table->lock);

	for (size_t i = 0; i < count; i++) {
		struct entry entry = {};
		if (fits && pending_entry(request, all[i], &entry) == 0)
			fits = listing_add(listing, names[i], &entry, all[i]->position);
		pending_put(pending_table, all[i]);
	}
}

void pending_table_free(struct pending_table *pending_table)
{
	if (!pending_table)
		return;
	for (size_t i = 0; i < pending_table->count; i++)
		pending_put(pending_table, pending_table->list[i]);
	mutex_done(&pending_table->lock);
	free(pending_table);
}
