/* The directory space/, where ProtoBase keeps its database: dispatches by name, and lists. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/thread/periodic.h"
#include "engine/changes.h"
#include "engine/compact.h"
#include "fs/core/change_time.h"
#include "fs/core/cluster/visible_roots.h"
#include "fs/posix/view_access.h"
#include "fs/posix/view_tree.h"
#include "fs/space/space.h"

/* ---- Names ----------------------------------------------------------------------------------- */

static const char root_name[] = "space_root";
static const char lock_name[] = "space_root.lock";
static const char temporary_prefix[] = "space_root.";
static const char temporary_suffix[] = ".tmp";

static bool is_temporary(const char *name)
{
	size_t length = strlen(name), prefix = strlen(temporary_prefix),
	       suffix = strlen(temporary_suffix);
	return length >= prefix + suffix && memcmp(name, temporary_prefix, prefix) == 0 &&
	       strcmp(name + length - suffix, temporary_suffix) == 0;
}

enum space_name space_name_of(struct space *space, const char *name, struct uuid *ret_uuid)
{
	if (strcmp(name, root_name) == 0)
		return SPACE_NAME_ROOT;
	if (strcmp(name, lock_name) == 0)
		return SPACE_NAME_LOCK;
	if (is_temporary(name))
		return SPACE_NAME_TEMPORARY;
	/* ProtoBase also looks segments up without the dashes. */
	if (uuid_parse_typed(name, ret_uuid) == 0)
		return SPACE_NAME_SEGMENT;
	return space_copying_get(space, name, ret_uuid) ? SPACE_NAME_COPYING : SPACE_NAME_FILE;
}

/* Lets the kernel cache only the canonical name of a segment, since only that is invalidated. */
static int segment_named(const char *name, int r, struct entry *entry)
{
	struct uuid uuid;
	if (r == 0 && uuid_parse(name, &uuid) < 0)
		entry->entry_timeout = FS_NEVER;
	return r;
}

static int name_check(const char *name)
{
	return strlen(name) > TREE_NAME_MAX ? -ENAMETOOLONG : 0;
}

/* ---- The directory --------------------------------------------------------------------------- */

constexpr int SPACE_MODE = 0755;

/* Returns the mtime. Names also change by other views, and on a follower by replication. */
static uint64_t update_time(struct fs_request *request)
{
	struct space *space = space_of(request);
	uint64_t first_root, last_root;

	visible_root_range(request, &first_root, &last_root);
	const uint64_t state[] = {
		last_root,
		engine_segments_changed_ns(request->engine),
		fs_follows(request->fs) ? engine_shares(request->engine).other_segments : 0,
		fs_follows(request->fs) ? view_tree_ctime(request, TREE_SPACE) : 0,
	};
	mutex_lock(&space->lock);
	const uint64_t known_ns = space->changed_ns;
	mutex_unlock(&space->lock);
	return change_time_of(request->fs, NODE_SPACE, known_ns, state, ARRAY_SIZE(state));
}

static int space_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	attr_directory(request->fs, &ret->attr, request->id,
		       view_access_mode(request, NODE_SPACE, SPACE_MODE), 0);
	attr_set_time(&ret->attr, update_time(request));
	ret->attr_timeout = FS_BRIEFLY;
	return 0;
}

/* `rsync -a` sets the attributes of its destination directory. Only the mtime takes effect here. */
static int space_setattr(struct fs_request *request, const uint64_t *handle,
			 const struct setting *setting, struct entry *ret)
{
	struct space *space = space_of(request);

	if (setting->valid & SET_MTIME) {
		(void)update_time(request); /* or earlier changes would override this time */
		mutex_lock(&space->lock);
		space->changed_ns = attr_ns_of(&setting->attr.st_mtim);
		mutex_unlock(&space->lock);
	}
	return space_getattr(request, handle, ret);
}

/* Releases the reference of TEXT. */
static void entry_of_text(struct fs_request *request, struct space_text *text, struct entry *ret)
{
	space_text_entry(request, text, ret);
	/*
	 * The name's reference keeps the text alive. If another thread unlinks it before the reply,
	 * the kernel gets ESTALE and repeats the lookup.
	 */
	space_text_put(space_of(request), text);
}

static int root_lookup(struct fs_request *request, struct entry *ret)
{
	struct space_text *text;
	int r = space_root_file(request, &text);
	if (r < 0)
		return r;
	entry_of_text(request, text, ret);
	if (space_root_is_settled(request))
		ret->entry_timeout = FS_FOREVER;
	return 0;
}

static int temporary_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct space_text *text = space_text_get(space_of(request), name);
	if (!text)
		return -ENOENT;
	entry_of_text(request, text, ret);
	return 0;
}

static int space_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	struct uuid uuid;

	switch (space_name_of(space_of(request), name, &uuid)) {
	case SPACE_NAME_SEGMENT:
	case SPACE_NAME_COPYING:
		return segment_named(name, space_segment_lookup(request, &uuid, ret), ret);
	case SPACE_NAME_LOCK:
		return space_lock_is_removed(space_of(request))
			       ? -ENOENT
			       : fs_entry_of(request, NODE_ROOT_LOCK, ret);
	case SPACE_NAME_ROOT:
		return root_lookup(request, ret);
	case SPACE_NAME_TEMPORARY:
		return temporary_lookup(request, name, ret);
	case SPACE_NAME_FILE:
		break;
	}
	return space_file_lookup(request, name, ret);
}

void space_touch(struct space *space)
{
	uint64_t now_ns = clock_wall_ns();
	mutex_lock(&space->lock);
	space->changed_ns = now_ns;
	mutex_unlock(&space->lock);
}

/* Updates the directory's mtime if R is 0. Returns R. */
static int space_changed(struct fs_request *request, int r)
{
	if (r == 0)
		space_touch(space_of(request));
	return r;
}

/* Creates the first space_root, which is published when it is closed. */
static int root_create(struct fs_request *request, int flags, struct entry *ret,
		       struct opened *ret_opened)
{
	if (!ret_opened)
		return reterr_set(&request->err, -EPERM,
				  "space_root cannot be empty: write a root to it");
	int r = fs_entry_of(request, NODE_ROOT_DRAFT, ret);
	ret->entry_timeout = FS_NEVER;
	return r < 0 ? r : space_draft_open(request, nullptr, flags, ret_opened);
}

static int lock_create(struct fs_request *request, int flags, struct entry *ret,
		       struct opened *ret_opened)
{
	struct space *space = space_of(request);

	if ((flags & O_EXCL) && !space_lock_is_removed(space))
		return -EEXIST;
	space_lock_set_removed(space, false);
	if (ret_opened)
		ret_opened->flushless = true;
	return fs_entry_of(request, NODE_ROOT_LOCK, ret);
}

/* A killed process may have created the name since the lookup. ESTALE makes the kernel retry. */
static int created(int r, int flags, const struct opened *opened)
{
	return r == -EEXIST && opened && !(flags & O_EXCL) ? -ESTALE : r;
}

static int space_create_any(struct fs_request *request, const char *name, mode_t mode, int flags,
			    struct entry *ret, struct opened *ret_opened)
{
	struct uuid uuid;
	int r = name_check(name);
	if (r < 0)
		return r;
	switch (space_name_of(space_of(request), name, &uuid)) {
	case SPACE_NAME_SEGMENT:
		r = space_segment_create(request, &uuid, flags, ret, ret_opened);
		return segment_named(name, r, ret);
	case SPACE_NAME_ROOT:
		return root_create(request, flags, ret, ret_opened);
	case SPACE_NAME_LOCK:
		return lock_create(request, flags, ret, ret_opened);
	case SPACE_NAME_COPYING:
		return -EEXIST;
	case SPACE_NAME_TEMPORARY:
		r = space_text_create(request, name, mode, ret, ret_opened);
		return created(r, flags, ret_opened);
	case SPACE_NAME_FILE:
		break;
	}
	if (space_copying_begin(space_of(request), name, &uuid)) {
		/* O_EXCL applies to the temporary name. The segment may exist. */
		r = space_segment_create(request, &uuid, flags & ~O_EXCL, ret, ret_opened);
		return segment_named(name, r, ret);
	}
	r = space_file_create(request, name, mode, flags, ret, ret_opened);
	return created(r, flags, ret_opened);
}

static int space_create(struct fs_request *request, const char *name, mode_t mode, int flags,
			struct entry *ret, struct opened *ret_opened)
{
	int r = space_create_any(request, name, mode, flags, ret, ret_opened);
	return space_changed(request, r);
}

static int space_mknod(struct fs_request *request, const char *name, mode_t mode, dev_t,
		       struct entry *ret)
{
	return space_changed(request, space_create_any(request, name, mode, 0, ret, nullptr));
}

static int space_unlink_any(struct fs_request *request, const char *name)
{
	struct uuid uuid;
	switch (space_name_of(space_of(request), name, &uuid)) {
	case SPACE_NAME_SEGMENT:
		return space_segment_unlink(request, &uuid);
	case SPACE_NAME_ROOT:
		return reterr_set(&request->err, -EPERM,
				  "space_root cannot be removed, only replaced");
	case SPACE_NAME_LOCK:
		space_lock_set_removed(space_of(request), true);
		return 0;
	case SPACE_NAME_COPYING:
		space_copying_end(space_of(request), name);
		return 0;
	case SPACE_NAME_TEMPORARY:
		return space_text_unlink(space_of(request), name);
	case SPACE_NAME_FILE:
		break;
	}
	return space_file_unlink(request, name);
}

static int space_unlink(struct fs_request *request, const char *name)
{
	return space_changed(request, space_unlink_any(request, name));
}

static int space_rename(struct fs_request *request, const char *from, const char *to,
			unsigned flags)
{
	return space_changed(request, space_names_rename(request, from, to, flags));
}

static int space_fsyncdir(struct fs_request *request)
{
	/* A root is durable when its rename returns, a segment with its first byte. */
	if (space_is_committed(request))
		return 0;
	request_block(request);
	return space_commit_files(request);
}

/* ---- The listing ----------------------------------------------------------------------------- */

/*
 * Readdir order: the lock, the root, segments by number, temporary files by age, then auxiliary
 * files (SPACE_FILES_BEGIN).
 */
constexpr int POSITION_LOCK = 1;
constexpr int POSITION_ROOT = 2;
constexpr uint64_t POSITION_SEGMENTS = (uint64_t)1 << 32;
constexpr uint64_t POSITION_TEXTS = (uint64_t)1 << 40;

/* Returns 1 if the reply is full. */
static int list_segments(struct fs_request *request, uint32_t after, struct listing *listing)
{
	struct engine_segment *segment;
	int r;

	while ((r = engine_segment_next_addressed(request->engine, &after, &segment,
						  &request->err)) > 0) {
		char name[UUID_TEXT_LENGTH + 1];
		struct engine_segment_info info;
		struct entry entry;
		engine_segment_info(request->engine, segment, &info);
		if (!space_segment_is_listed(&info))
			continue;
		space_segment_entry(request, &info, &entry);
		uuid_format(&info.uuid, name);
		if (!listing_add(listing, name, &entry, POSITION_SEGMENTS + after))
			break;
	}
	return r;
}

static bool list_texts(struct fs_request *request, uint64_t order, struct listing *listing)
{
	char name[TREE_NAME_MAX + 1];
	struct space_text *text;
	bool added = true;

	while (added && (text = space_text_from(space_of(request), order, name)) != nullptr) {
		struct entry entry;
		order = text->order + 1;
		entry_of_text(request, text, &entry);
		added = listing_add(listing, name, &entry, POSITION_TEXTS + order);
	}
	return added;
}

static int space_readdir(struct fs_request *request, uint64_t, uint64_t offset,
			 struct listing *listing)
{
	if (offset < POSITION_LOCK) {
		struct entry entry;
		int r = fs_entry_of(request, NODE_ROOT_LOCK, &entry);
		if (r < 0 || (!space_lock_is_removed(space_of(request)) &&
			      !listing_add(listing, lock_name, &entry, POSITION_LOCK)))
			return r;
	}
	if (offset < POSITION_ROOT) {
		struct space_text *text;
		struct entry entry;
		int r = space_root_file(request, &text);
		if (r == 0)
			entry_of_text(request, text, &entry);
		else if (r == -EIO)
			entry = listing_unreadable(S_IFREG);
		else if (r != -ENOENT)
			return r;
		if (r != -ENOENT && !listing_add(listing, root_name, &entry, POSITION_ROOT))
			return 0;
	}
	if (offset < POSITION_TEXTS) {
		uint32_t after = offset > POSITION_SEGMENTS ? (uint32_t)(offset - POSITION_SEGMENTS)
							    : 0;
		const int full = list_segments(request, after, listing);
		if (full != 0)
			return full < 0 ? full : 0;
	}
	if (offset < SPACE_FILES_BEGIN &&
	    !list_texts(request, offset > POSITION_TEXTS ? offset - POSITION_TEXTS : 0, listing))
		return 0;
	return space_file_list(request, offset, listing);
}

static const struct view view_space = {
	.name = ".protofs/space/",
	.getattr = space_getattr,
	.setattr = space_setattr,
	.lookup = space_lookup,
	.readdir = space_readdir,
	.fsyncdir = space_fsyncdir,
	.getxattr = space_getxattr,
	.create = space_create,
	.mknod = space_mknod,
	.unlink = space_unlink,
	.rename = space_rename,
	.any_member = true,
};

/* ---- The module ------------------------------------------------------------------------------ */

static int space_start(struct fs *fs, struct reterr *err, void **ret_state)
{
	struct space *space = calloc(1, sizeof(*space));
	if (!space)
		return -ENOMEM;
	space->fs = fs;
	space->engine = fs_engine(fs);
	mutex_init(&space->importing, "fs.space.importing");
	mutex_init(&space->lock, "fs.space");
	/* From here on space_stop() cleans up. */
	*ret_state = space;

	/* Modifications of earlier mounts are durable locally, but may not be replicated yet. */
	if (fs_commits_elsewhere(fs) && fs_options(fs)->role != FS_ROLE_FOLLOWER)
		atomic_store(&space->changes, 1);
	int r = space_import(space, err);
	if (r == 0)
		r = space_held_start(space);
	fs_add_fixed(fs, NODE_SPACE, &view_space);
	fs_add_fixed(fs, NODE_ROOT_LOCK, &view_space_lock);
	fs_add_fixed(fs, NODE_ROOT_DRAFT, &view_space_draft);
	fs_set_subtype(fs, NODE_SUBTYPE_SPACE, &view_space_segment);
	return r;
}

static int space_finish(struct fs *, void *state, struct reterr *)
{
	space_held_stop(state);
	return 0;
}

static void space_stop(struct fs *, void *state)
{
	struct space *space = state;

	space_held_stop(space);
	/* The nodes outlive this module, until the node table is cleared. */
	for (struct space_text *text = space->texts; text; text = text->next)
		text->space = nullptr;
	periodic_stop(&space->held.watcher);
	mutex_done(&space->lock);
	mutex_done(&space->importing);
	free(space);
}

static void on_tree_change(const struct fs_request *request)
{
	if (node_is_auxiliary(request->id))
		space_note_change(request);
}

const struct module module_space = {.start = space_start,
				    .finish = space_finish,
				    .stop = space_stop,
				    .changed = on_tree_change,
				    .sync = space_commit_files};
