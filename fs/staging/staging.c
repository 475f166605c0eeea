/* The names of a staging directory: a hash table for lookup, and a list in readdir order. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "fs/core/cluster/change.h"
#include "fs/staging/internal.h"

static struct staging_name *find(struct staging *dir, const char *text)
{
	mutex_assert_held(&dir->lock);
	return HASH_ENTRY(hash_table_find(&dir->by_text, text, strlen(text)), struct staging_name,
			  link);
}

/* Whether the file of NAME has been converted. The caller holds the lock. */
static bool is_done(const struct staging_name *name)
{
	return !name->file || name->node != &name->file->node;
}

static void box_changed(struct staging *dir)
{
	atomic_store(&dir->mtime_ns, clock_wall_ns());
}

/* Takes NAME off the table and the list. With the lock held. */
static void unlist(struct staging *dir, struct staging_name *name)
{
	mutex_assert_held(&dir->lock);
	if (!name->hidden)
		box_changed(dir);
	hash_table_remove(&dir->by_text, &name->link);
	*(name->prev ? &name->prev->next : &dir->first) = name->next;
	*(name->next ? &name->next->prev : &dir->last) = name->prev;
	if (dir->listed == name)
		dir->listed = name->prev;
	dir->count--;
}

/* Adds NAME to the table and to the end of the list. The caller holds the lock. */
static void enlist(struct staging *dir, struct staging_name *name)
{
	mutex_assert_held(&dir->lock);
	box_changed(dir);
	hash_table_insert(&dir->by_text, &name->link, name->text, strlen(name->text));
	name->position = ++dir->next_position;
	name->prev = dir->last;
	name->next = nullptr;
	*(dir->last ? &dir->last->next : &dir->first) = name;
	dir->last = name;
	dir->count++;
}

struct node *staging_take_out(struct staging *dir, struct staging_name *name)
{
	mutex_assert_held(&dir->lock);
	struct node *node = name->node;
	dir->done -= is_done(name) ? 1 : 0;
	staging_name_set_file(name, nullptr);
	unlist(dir, name);
	free(name);
	return node;
}

int staging_new(struct fs *fs, const struct staging_options *options, struct staging **ret)
{
	struct staging *dir = calloc(1, sizeof(*dir));
	if (!dir)
		return -ENOMEM;
	dir->fs = fs;
	atomic_init(&dir->refs, 1);
	dir->options = *options;
	dir->mode = options->mode;
	dir->mtime_ns = fs_started_ns(fs);
	mutex_init(&dir->lock, "fs.staging");
	staging_resume(dir);
	*ret = dir;
	return 0;
}

void staging_resume(struct staging *dir)
{
	node_add_fixed(fs_nodes(dir->fs), dir->options.id, &dir->node, dir->options.directory);
}

void staging_free(struct staging *dir)
{
	struct staging_name *name;
	if (!dir)
		return;
	mutex_lock(&dir->lock);
	while ((name = dir->first)) {
		struct node *node = staging_take_out(dir, name);
		mutex_unlock(&dir->lock);
		node_unref(fs_nodes(dir->fs), node, 1);
		mutex_lock(&dir->lock);
	}
	hash_table_done(&dir->by_text);
	mutex_unlock(&dir->lock);
	staging_unref(dir);
}

/* ---- Names ---------------------------------------------------------------------------------- */

struct node *staging_find(struct staging *dir, const char *text)
{
	mutex_lock(&dir->lock);
	struct staging_name *name = find(dir, text);
	struct node *node = name && !name->hidden ? name->node : nullptr;
	if (node)
		node_ref(node, 1);
	mutex_unlock(&dir->lock);
	return node;
}

static struct staging_file *find_file(struct staging *dir, const char *text, unsigned opens)
{
	mutex_lock(&dir->lock);
	const struct staging_name *name = find(dir, text);
	struct staging_file *file = name ? name->file : nullptr;
	if (file && is_done(name) && file->opens == 0)
		file = nullptr; /* its last reference may be gone */
	if (file) {
		node_ref(&file->node, 1);
		file->opens += opens;
	}
	mutex_unlock(&dir->lock);
	return file;
}

struct staging_file *staging_find_file(struct staging *dir, const char *text)
{
	return find_file(dir, text, 0);
}

struct staging_file *staging_hold(struct staging *dir, const char *text)
{
	return find_file(dir, text, 1);
}

bool staging_replace(struct staging_file *file, struct node *node)
{
	struct staging *dir = file->dir;
	struct node *old = nullptr;

	mutex_lock(&dir->lock);
	if (file->name) {
		dir->done += is_done(file->name) ? 0 : 1;
		old = file->name->node;
		file->name->node = node;
		file->name->hidden = false;
	}
	mutex_unlock(&dir->lock);
	if (old)
		node_unref(fs_nodes(dir->fs), old, 1);
	return old != nullptr;
}

bool staging_replace_result(struct staging *dir, const char *text, struct node *node)
{
	struct node *old = nullptr;

	mutex_lock(&dir->lock);
	struct staging_name *name = find(dir, text);
	if (name && is_done(name)) {
		old = name->node;
		name->node = node;
	}
	mutex_unlock(&dir->lock);
	if (old)
		node_unref(fs_nodes(dir->fs), old, 1);
	return old != nullptr;
}

void staging_drop(struct staging *dir, const char *text, const struct node *node)
{
	struct node *dropped = nullptr;

	mutex_lock(&dir->lock);
	struct staging_name *name = find(dir, text);
	if (name && name->node == node) {
		dropped = staging_take_out(dir, name);
	}
	mutex_unlock(&dir->lock);
	if (dropped)
		node_unref(fs_nodes(dir->fs), dropped, 1);
}

bool staging_drop_oldest(struct staging *dir, char ret[static STAGING_NAME_SIZE])
{
	struct node *dropped = nullptr;

	mutex_lock(&dir->lock);
	struct staging_name *name = dir->done > dir->options.done_max ? dir->first : nullptr;
	while (name && !(is_done(name) && !(name->file && name->file->opens > 0)))
		name = name->next;
	if (name) {
		memcpy(ret, name->text, STAGING_NAME_SIZE);
		dropped = staging_take_out(dir, name);
	}
	mutex_unlock(&dir->lock);
	if (dropped)
		node_unref(fs_nodes(dir->fs), dropped, 1);
	return dropped != nullptr;
}

size_t staging_count(struct staging *dir, char ret[static STAGING_NAME_SIZE])
{
	mutex_lock(&dir->lock);
	size_t count = dir->count;
	if (dir->first)
		memcpy(ret, dir->first->text, STAGING_NAME_SIZE);
	mutex_unlock(&dir->lock);
	return count;
}

size_t staging_count_done(struct staging *dir)
{
	mutex_lock(&dir->lock);
	const size_t done = dir->done;
	mutex_unlock(&dir->lock);
	return done;
}

enum staging_presence staging_presence(struct staging *dir, const char *text)
{
	mutex_lock(&dir->lock);
	const struct staging_name *name = find(dir, text);
	const enum staging_presence presence = !name          ? STAGING_ABSENT
					       : name->hidden ? STAGING_HIDDEN
							      : STAGING_SHOWN;
	mutex_unlock(&dir->lock);
	return presence;
}

void staging_hide(struct staging *dir, const char *text)
{
	struct node *dropped = nullptr;

	mutex_lock(&dir->lock);
	struct staging_name *name = find(dir, text);
	if (name && name->file && name->file->opens > 0)
		name->hidden = true;
	else if (name)
		dropped = staging_take_out(dir, name);
	mutex_unlock(&dir->lock);
	if (dropped)
		node_unref(fs_nodes(dir->fs), dropped, 1);
}

struct staging_file *staging_any_file(struct staging *dir,
				      bool (*match)(const struct staging_file *file))
{
	mutex_lock(&dir->lock);
	struct staging_name *name = dir->first;
	while (name && !(name->file && match(name->file)))
		name = name->next;
	struct staging_file *file = name ? name->file : nullptr;
	mutex_unlock(&dir->lock);
	return file;
}

bool staging_has_log(struct staging *dir, uint64_t (*hash_name)(const char *name), uint64_t hash)
{
	mutex_lock(&dir->lock);
	const struct staging_name *name = dir->first;
	while (name && !(name->file && name->file->is_log && hash_name(name->text) == hash))
		name = name->next;
	mutex_unlock(&dir->lock);
	return name != nullptr;
}

bool staging_has_names_in(struct staging *dir, uint64_t directory)
{
	mutex_lock(&dir->lock);
	const struct staging_name *name = dir->first;
	while (name && (name->hidden || name_key_directory(name->text) != directory))
		name = name->next;
	mutex_unlock(&dir->lock);
	return name != nullptr;
}

/* ---- The directory -------------------------------------------------------------------------- */

/* The staging directory that REQUEST refers to. */
static struct staging *dir_of(const struct fs_request *request)
{
	return (struct staging *)request->node;
}

int staging_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	struct staging *dir = dir_of(request);
	uint64_t mtime_ns = atomic_load(&dir->mtime_ns);
	ret->attr_timeout = FS_BRIEFLY;
	attr_directory(request->fs, &ret->attr, request->id, atomic_load(&dir->mode), 0);
	attr_set_time(&ret->attr, mtime_ns);
	return 0;
}

int staging_setattr(struct fs_request *request, const uint64_t *handle,
		    const struct setting *setting, struct entry *ret)
{
	struct staging *dir = dir_of(request);
	if (setting->valid & SET_SIZE)
		return -EPERM;
	if (setting->valid & SET_MODE)
		atomic_store(&dir->mode, setting->attr.st_mode & 01777);
	if (setting->valid & SET_MTIME)
		atomic_store(&dir->mtime_ns, attr_ns_of(&setting->attr.st_mtim));
	return staging_getattr(request, handle, ret);
}

/* Any close may replace the node of a name, so entries are not cached. */
[[nodiscard]] static int entry_of(struct fs_request *request, struct node *node, struct entry *ret)
{
	int r = fs_entry_of(request, node->id, ret);
	ret->entry_timeout = FS_NEVER;
	return r;
}

int staging_lookup(struct fs_request *request, const char *text, struct entry *ret)
{
	struct staging *dir = dir_of(request);
	struct node *node = staging_find(dir, text);
	if (!node)
		return -ENOENT;
	int r = entry_of(request, node, ret);
	node_unref(fs_nodes(request->fs), node, 1);
	return r;
}

struct listed {
	char text[STAGING_NAME_SIZE];
	uint64_t position;
	struct node *node; /* referenced */
};

/* Collects up to COUNT names after the readdir offset AFTER. */
static size_t names_after(struct staging *dir, uint64_t after, struct listed *listed, size_t count)
{
	size_t n = 0;

	mutex_lock(&dir->lock);
	struct staging_name *name = dir->listed ? dir->listed : dir->first;
	while (name && name->prev && name->position > after)
		name = name->prev;
	for (; name && n < count; name = name->next) {
		dir->listed = name;
		if (name->position <= after || name->hidden)
			continue;
		memcpy(listed[n].text, name->text, STAGING_NAME_SIZE);
		listed[n].position = name->position;
		listed[n].node = name->node;
		node_ref(name->node, 1);
		n++;
	}
	mutex_unlock(&dir->lock);
	return n;
}

int staging_each(struct staging *dir, staging_name_fn *fn, void *arg)
{
	struct listed listed = {.position = 0};
	int r = 0;

	while (r == 0 && names_after(dir, listed.position, &listed, 1) == 1) {
		r = fn(arg, listed.text, listed.node);
		node_unref(fs_nodes(dir->fs), listed.node, 1);
	}
	return r;
}

bool staging_list(struct fs_request *request, uint64_t offset, struct listing *listing)
{
	struct staging *dir = dir_of(request);
	constexpr int BATCH = 64; /* so that a long list is not walked once for each name */
	const uint64_t directory = node_names_directory(request->id);
	struct listed listed[BATCH];
	bool fits = true;
	size_t n = BATCH;

	while (fits && n == BATCH) {
		n = names_after(dir, offset, listed, BATCH);
		for (size_t i = 0; i < n; i++) {
			struct entry entry = {};
			if (fits && name_key_directory(listed[i].text) == directory &&
			    entry_of(request, listed[i].node, &entry) == 0)
				fits = listing_add(listing, name_key_leaf(listed[i].text), &entry,
						   listed[i].position);
			offset = listed[i].position;
			node_unref(fs_nodes(request->fs), listed[i].node, 1);
		}
	}
	return fits;
}

int staging_readdir(struct fs_request *request, uint64_t, uint64_t offset, struct listing *listing)
{
	(void)staging_list(request, offset, listing);
	return 0;
}

/* Links FILE as TEXT. If that name exists, RET is its node, with a reference. */
[[nodiscard]] static int enter(struct staging *dir, const char *text, struct staging_file *file,
			       struct node **ret)
{
	struct staging_name *name = calloc(1, sizeof(*name));
	if (!name)
		return -ENOMEM;
	(void)snprintf(name->text, sizeof(name->text), "%s", text);
	name->node = &file->node;

	mutex_lock(&dir->lock);
	struct staging_name *there = find(dir, text);
	struct node *dropped = nullptr;
	if (there && there->hidden) { /* the lookup has found its result gone */
		dropped = staging_take_out(dir, there);
		there = nullptr;
	}
	int r = there ? -EEXIST : 0;
	if (there) {
		*ret = there->node;
		node_ref(*ret, 1);
	} else if (dir->count >= dir->options.names_max) {
		r = -ENOSPC;
	} else {
		staging_name_set_file(name, file);
		enlist(dir, name);
		node_ref(&file->node, 1); /* the name's */
		name = nullptr;
	}
	mutex_unlock(&dir->lock);
	if (dropped)
		node_unref(fs_nodes(dir->fs), dropped, 1);
	free(name);
	return r;
}

/* open(2) of a name that another process made since the kernel looked. mknod(2) opens nothing: RET_OPENED is nullptr. */
[[nodiscard]] static int open_existing(struct fs_request *request, struct node *node, int flags,
				       struct entry *ret, struct opened *ret_opened)
{
	if (!ret_opened || flags & O_EXCL || node->view != dir_of(request)->options.file)
		return -EEXIST;
	struct staging_file *file = staging_file_of(node);
	int r = staging_file_reopen(request, file, flags);
	if (r < 0)
		return r;
	staging_file_opened(request, file, flags, ret_opened);
	return entry_of(request, node, ret);
}

int staging_create(struct fs_request *request, const char *text, mode_t mode, int flags,
		   struct entry *ret, struct opened *ret_opened)
{
	struct staging *dir = dir_of(request);
	struct staging_file *file;
	struct node *there = nullptr;

	if (strlen(name_key_leaf(text)) > NAME_MAX)
		return -ENAMETOOLONG;
	/* Fail early, since shells ignore errors of close(2). */
	int r = change_check(request);
	if (r == 0 && dir->options.allow)
		r = dir->options.allow(request, text);
	if (r < 0)
		return r;
	r = staging_file_new(request, dir, mode & ~request->umask, &file);
	if (r < 0)
		return r;
	r = enter(dir, text, file, &there);
	if (r == 0) {
		if (ret_opened)
			staging_file_opened(request, file, flags, ret_opened);
		r = entry_of(request, &file->node, ret);
	} else if (r == -EEXIST) {
		r = open_existing(request, there, flags, ret, ret_opened);
		node_unref(fs_nodes(request->fs), there, 1);
	} else if (r == -ENOSPC) {
		reterr_set(&request->err, r, "the limit of %zu names is reached: remove some",
			   dir->options.names_max);
	}
	node_unref(fs_nodes(request->fs), &file->node, 1);
	return r;
}

int staging_mknod(struct fs_request *request, const char *text, mode_t mode, dev_t,
		  struct entry *ret)
{
	return staging_create(request, text, mode, 0, ret, nullptr);
}

int staging_unlink(struct fs_request *request, const char *text)
{
	struct staging *dir = dir_of(request);
	struct node *node = nullptr;

	mutex_lock(&dir->lock);
	struct staging_name *name = find(dir, text);
	if (name)
		node = staging_take_out(dir, name);
	mutex_unlock(&dir->lock);
	if (!node)
		return -ENOENT;
	node_unref(fs_nodes(request->fs), node, 1);
	return 0;
}

/* With the lock held. */
static void swap(struct staging_name *a, struct staging_name *b)
{
	struct node *node = a->node;
	struct staging_file *file = a->file, *other = b->file;
	a->node = b->node;
	b->node = node;
	staging_name_set_file(a, nullptr);
	staging_name_set_file(b, nullptr);
	staging_name_set_file(a, other);
	staging_name_set_file(b, file);
}

/* NAME is from now on called TEXT. With the lock held. */
static void rename_to(struct staging *dir, struct staging_name *name, const char *text)
{
	mutex_assert_held(&dir->lock);
	unlist(dir, name);
	(void)snprintf(name->text, sizeof(name->text), "%s", text);
	enlist(dir, name); /* at the end: a concurrent listing may repeat it, but not miss it */
}

/* Either name may be absent. Returns the node that TO had, if it was replaced. With the lock held. */
static struct node *move(struct staging *dir, const char *from, const char *to, bool exchange)
{
	struct staging_name *source = find(dir, from), *target = find(dir, to);
	struct node *dropped = nullptr;

	mutex_assert_held(&dir->lock);
	if (source == target)
		return nullptr;
	if (exchange && source && target) {
		swap(source, target);
		return nullptr;
	}
	if (target && exchange)
		rename_to(dir, target, from);
	else if (target)
		dropped = staging_take_out(dir, target);
	if (source)
		rename_to(dir, source, to);
	return dropped;
}

void staging_follow_rename(struct staging *dir, const char *from, const char *to, bool exchange)
{
	mutex_lock(&dir->lock);
	struct node *dropped = move(dir, from, to, exchange);
	mutex_unlock(&dir->lock);
	if (dropped)
		node_unref(fs_nodes(dir->fs), dropped, 1);
}

int staging_rename(struct fs_request *request, const char *from, const char *to, unsigned flags)
{
	struct staging *dir = dir_of(request);
	struct node *dropped = nullptr;

	if (flags & ~(unsigned)(RENAME_NOREPLACE | RENAME_EXCHANGE))
		return -EINVAL;
	if (strlen(name_key_leaf(to)) > NAME_MAX)
		return -ENAMETOOLONG;
	int r = dir->options.allow ? dir->options.allow(request, to) : 0;
	if (r < 0)
		return r;

	mutex_lock(&dir->lock);
	struct staging_name *source = find(dir, from), *target = find(dir, to);
	if (!source || (!target && flags & RENAME_EXCHANGE)) {
		r = -ENOENT;
	} else if (target && flags & RENAME_NOREPLACE) {
		r = -EEXIST;
	} else {
		dropped = move(dir, from, to, flags & RENAME_EXCHANGE);
	}
	mutex_unlock(&dir->lock);
	if (dropped)
		node_unref(fs_nodes(request->fs), dropped, 1);
	return r;
}
