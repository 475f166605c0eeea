#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "fs/core/change.h"
#include "fs/staging/internal.h"

/* With the lock held. */
static struct staging_name *find(struct staging *box, const char *text)
{
	return HASH_ENTRY(hash_table_find(&box->by_text, text, strlen(text)), struct staging_name,
			  link);
}

/* Whether NAME shows what its file became. With the lock held. */
static bool is_done(const struct staging_name *name)
{
	return !name->file || name->node != &name->file->node;
}

static void box_changed(struct staging *box)
{
	atomic_store(&box->mtime_ns, clock_wall_ns());
}

/* Takes NAME off the table and the list. With the lock held. */
static void unlist(struct staging *box, struct staging_name *name)
{
	box_changed(box);
	hash_table_remove(&box->by_text, &name->link);
	*(name->before ? &name->before->behind : &box->first) = name->behind;
	*(name->behind ? &name->behind->before : &box->last) = name->before;
	if (box->listed == name)
		box->listed = name->before;
	box->count--;
}

/* Puts NAME on the table, and on the list behind all others. With the lock held. */
static void enlist(struct staging *box, struct staging_name *name)
{
	box_changed(box);
	hash_table_insert(&box->by_text, &name->link, name->text, strlen(name->text));
	name->position = ++box->next_position;
	name->before = box->last;
	name->behind = NULL;
	*(box->last ? &box->last->behind : &box->first) = name;
	box->last = name;
	box->count++;
}

/*
 * Takes NAME out; its node is returned, with the reference that the name held. With the lock
 * held.
 */
static struct node *take_out(struct staging *box, struct staging_name *name)
{
	struct node *node = name->node;
	box->done -= is_done(name) ? 1 : 0;
	staging_name_set_file(name, NULL);
	unlist(box, name);
	free(name);
	return node;
}

int staging_new(struct fs *fs, const struct staging_options *options, struct staging **ret)
{
	struct staging *box = calloc(1, sizeof(*box));
	if (!box)
		return -ENOMEM;
	box->fs = fs;
	atomic_init(&box->refs, 1);
	box->options = *options;
	box->mode = options->mode;
	box->mtime_ns = fs_started_ns(fs);
	pthread_mutex_init(&box->lock, NULL);
	node_add_fixed(fs_nodes(fs), options->id, &box->node, options->directory);
	*ret = box;
	return 0;
}

void staging_free(struct staging *box)
{
	struct staging_name *name;
	if (!box)
		return;
	pthread_mutex_lock(&box->lock);
	while ((name = box->first)) {
		struct node *node = take_out(box, name);
		pthread_mutex_unlock(&box->lock);
		node_unref(fs_nodes(box->fs), node, 1);
		pthread_mutex_lock(&box->lock);
	}
	hash_table_done(&box->by_text);
	pthread_mutex_unlock(&box->lock);
	staging_unref(box);
}

/* ---- Names ---------------------------------------------------------------------------------- */

struct node *staging_find(struct staging *box, const char *text)
{
	pthread_mutex_lock(&box->lock);
	struct staging_name *name = find(box, text);
	struct node *node = name ? name->node : NULL;
	if (node)
		node_ref(node, 1);
	pthread_mutex_unlock(&box->lock);
	return node;
}

bool staging_replace(struct staging_file *file, struct node *node)
{
	struct staging *box = file->box;
	struct node *old = NULL;

	pthread_mutex_lock(&box->lock);
	if (file->name) {
		box->done += is_done(file->name) ? 0 : 1;
		old = file->name->node;
		file->name->node = node;
	}
	pthread_mutex_unlock(&box->lock);
	if (old)
		node_unref(fs_nodes(box->fs), old, 1);
	return old != NULL;
}

void staging_drop(struct staging *box, const char *text, const struct node *node)
{
	struct node *dropped = NULL;

	pthread_mutex_lock(&box->lock);
	struct staging_name *name = find(box, text);
	if (name && name->node == node) {
		dropped = take_out(box, name);
	}
	pthread_mutex_unlock(&box->lock);
	if (dropped)
		node_unref(fs_nodes(box->fs), dropped, 1);
}

bool staging_drop_oldest(struct staging *box, char ret[static STAGING_NAME_SIZE])
{
	struct node *dropped = NULL;

	pthread_mutex_lock(&box->lock);
	struct staging_name *name = box->done > box->options.done_max ? box->first : NULL;
	while (name && !(is_done(name) && !(name->file && name->file->opens > 0)))
		name = name->behind;
	if (name) {
		memcpy(ret, name->text, STAGING_NAME_SIZE);
		dropped = take_out(box, name);
	}
	pthread_mutex_unlock(&box->lock);
	if (dropped)
		node_unref(fs_nodes(box->fs), dropped, 1);
	return dropped != NULL;
}

size_t staging_count(struct staging *box, char ret[static STAGING_NAME_SIZE])
{
	pthread_mutex_lock(&box->lock);
	size_t count = box->count;
	if (box->first)
		memcpy(ret, box->first->text, STAGING_NAME_SIZE);
	pthread_mutex_unlock(&box->lock);
	return count;
}

bool staging_any(struct staging *box, bool (*match)(const struct node *node, const void *arg),
		 const void *arg)
{
	bool any = false;

	pthread_mutex_lock(&box->lock);
	for (struct staging_name *name = box->first; name && !any; name = name->behind)
		any = match(name->node, arg);
	pthread_mutex_unlock(&box->lock);
	return any;
}

struct staging_file *staging_any_file(struct staging *box,
				      bool (*match)(const struct staging_file *file))
{
	pthread_mutex_lock(&box->lock);
	struct staging_name *name = box->first;
	while (name && !(name->file && match(name->file)))
		name = name->behind;
	struct staging_file *file = name ? name->file : NULL;
	pthread_mutex_unlock(&box->lock);
	return file;
}

/* ---- The directory -------------------------------------------------------------------------- */

/* The inbox whose directory REQUEST is about. */
static struct staging *box_of(const struct fs_request *request)
{
	return (struct staging *)request->node;
}

int staging_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	struct staging *box = box_of(request);
	uint64_t mtime_ns = atomic_load(&box->mtime_ns);
	(void)handle;
	ret->attr_timeout = FS_BRIEFLY;
	attr_directory(request->fs, &ret->attr, request->id, atomic_load(&box->mode), 0);
	attr_set_time(&ret->attr, mtime_ns);
	return 0;
}

int staging_setattr(struct fs_request *request, const uint64_t *handle,
		    const struct setting *setting, struct entry *ret)
{
	struct staging *box = box_of(request);
	if (setting->valid & SET_SIZE)
		return -EPERM;
	if (setting->valid & SET_MODE)
		atomic_store(&box->mode, setting->attr.st_mode & 01777);
	if (setting->valid & SET_MTIME)
		atomic_store(&box->mtime_ns, attr_ns_of(&setting->attr.st_mtim));
	return staging_getattr(request, handle, ret);
}

/* What a name shows may change at any close, so the kernel asks each time. */
MUST_CHECK static int entry_of(struct fs_request *request, struct node *node, struct entry *ret)
{
	int r = fs_entry_of(request, node->id, ret);
	ret->entry_timeout = FS_NEVER;
	return r;
}

int staging_lookup(struct fs_request *request, const char *text, struct entry *ret)
{
	struct staging *box = box_of(request);
	struct node *node = staging_find(box, text);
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

/* Up to COUNT names behind position AFTER. */
static size_t names_after(struct staging *box, uint64_t after, struct listed *listed, size_t count)
{
	size_t n = 0;

	pthread_mutex_lock(&box->lock);
	struct staging_name *name = box->listed ? box->listed : box->first;
	while (name && name->before && name->position > after)
		name = name->before;
	for (; name && n < count; name = name->behind) {
		box->listed = name;
		if (name->position <= after)
			continue;
		memcpy(listed[n].text, name->text, STAGING_NAME_SIZE);
		listed[n].position = name->position;
		listed[n].node = name->node;
		node_ref(name->node, 1);
		n++;
	}
	pthread_mutex_unlock(&box->lock);
	return n;
}

int staging_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
		    struct listing *listing)
{
	struct staging *box = box_of(request);
	enum { BATCH = 64 }; /* so that a long list is not walked once for each name */
	struct listed listed[BATCH];
	bool fits = true;
	size_t n = BATCH;

	(void)handle;
	while (fits && n == BATCH) {
		n = names_after(box, offset, listed, BATCH);
		for (size_t i = 0; i < n; i++) {
			struct entry entry = {0};
			if (fits && entry_of(request, listed[i].node, &entry) == 0)
				fits = listing_add(listing, listed[i].text, &entry,
						   listed[i].position);
			offset = listed[i].position;
			node_unref(fs_nodes(request->fs), listed[i].node, 1);
		}
	}
	return 0;
}

/* Puts FILE in under TEXT, unless there is one: then RET is that one's node, with a reference. */
MUST_CHECK static int enter(struct staging *box, const char *text, struct staging_file *file,
			    struct node **ret)
{
	struct staging_name *name = calloc(1, sizeof(*name));
	if (!name)
		return -ENOMEM;
	(void)snprintf(name->text, sizeof(name->text), "%s", text);
	name->node = &file->node;

	pthread_mutex_lock(&box->lock);
	struct staging_name *there = find(box, text);
	int r = there ? -EEXIST : 0;
	if (there) {
		*ret = there->node;
		node_ref(*ret, 1);
	} else if (box->count >= box->options.names_max) {
		r = -ENOSPC;
	} else {
		staging_name_set_file(name, file);
		enlist(box, name);
		node_ref(&file->node, 1); /* the name's */
		name = NULL;
	}
	pthread_mutex_unlock(&box->lock);
	free(name);
	return r;
}

/* open(2) of a name that another process made since the kernel looked. mknod(2) opens nothing: RET_OPENED is NULL. */
MUST_CHECK static int open_existing(struct fs_request *request, struct node *node, int flags,
				    struct entry *ret, struct opened *ret_opened)
{
	if (!ret_opened || flags & O_EXCL || node->view->open != staging_file_open)
		return -EEXIST;
	struct staging_file *file = staging_file_of(node);
	int r = flags & O_TRUNC ? staging_file_truncate(request, file, 0) : 0;
	if (r < 0)
		return r;
	staging_file_opened(request, file, flags, ret_opened);
	return entry_of(request, node, ret);
}

int staging_create(struct fs_request *request, const char *text, mode_t mode, int flags,
		   struct entry *ret, struct opened *ret_opened)
{
	struct staging *box = box_of(request);
	struct staging_file *file;
	struct node *there = NULL;

	if (strlen(text) >= STAGING_NAME_SIZE)
		return -ENAMETOOLONG;
	/* Now, and not only when it is closed: shells look at no error of close(2). */
	int r = change_check(request);
	if (r == 0 && box->options.allow)
		r = box->options.allow(request, text);
	if (r < 0)
		return r;
	r = staging_file_new(request, box, mode & ~request->umask, &file);
	if (r < 0)
		return r;
	r = enter(box, text, file, &there);
	if (r == 0) {
		if (ret_opened)
			staging_file_opened(request, file, flags, ret_opened);
		r = entry_of(request, &file->node, ret);
	} else if (r == -EEXIST) {
		r = open_existing(request, there, flags, ret, ret_opened);
		node_unref(fs_nodes(request->fs), there, 1);
	} else if (r == -ENOSPC) {
		reterr_set(&request->err, r, "there are %zu names already: remove some",
			   box->options.names_max);
	}
	node_unref(fs_nodes(request->fs), &file->node, 1);
	return r;
}

int staging_mknod(struct fs_request *request, const char *text, mode_t mode, dev_t device,
		  struct entry *ret)
{
	(void)device;
	return staging_create(request, text, mode, 0, ret, NULL);
}

int staging_unlink(struct fs_request *request, const char *text)
{
	struct staging *box = box_of(request);
	struct node *node = NULL;

	pthread_mutex_lock(&box->lock);
	struct staging_name *name = find(box, text);
	if (name)
		node = take_out(box, name);
	pthread_mutex_unlock(&box->lock);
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
	staging_name_set_file(a, NULL);
	staging_name_set_file(b, NULL);
	staging_name_set_file(a, other);
	staging_name_set_file(b, file);
}

/* NAME is from now on called TEXT. With the lock held. */
static void rename_to(struct staging *box, struct staging_name *name, const char *text)
{
	unlist(box, name);
	(void)snprintf(name->text, sizeof(name->text), "%s", text);
	enlist(box, name); /* at the end: a listing under way may show it twice, never not at all */
}

int staging_rename(struct fs_request *request, const char *from, const char *to, unsigned flags)
{
	struct staging *box = box_of(request);
	struct node *dropped = NULL;

	if (flags & ~(unsigned)(RENAME_NOREPLACE | RENAME_EXCHANGE))
		return -EINVAL;
	if (strlen(to) >= STAGING_NAME_SIZE)
		return -ENAMETOOLONG;
	int r = box->options.allow ? box->options.allow(request, to) : 0;
	if (r < 0)
		return r;

	pthread_mutex_lock(&box->lock);
	struct staging_name *source = find(box, from), *target = find(box, to);
	if (!source || (!target && flags & RENAME_EXCHANGE)) {
		r = -ENOENT;
	} else if (target && flags & RENAME_NOREPLACE) {
		r = -EEXIST;
	} else if (flags & RENAME_EXCHANGE) {
		if (source != target)
			swap(source, target);
	} else if (source != target) {
		if (target)
			dropped = take_out(box, target);
		rename_to(box, source, to);
	}
	pthread_mutex_unlock(&box->lock);
	if (dropped)
		node_unref(fs_nodes(request->fs), dropped, 1);
	return r;
}
