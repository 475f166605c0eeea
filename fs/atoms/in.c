/*
 * atoms/in/: a file that is written here becomes an atom, and its name a symlink to that atom.
 *
 * Writes are staged. If the content has changed, it is appended as one atom when the opening
 * process closes any of its descriptors (FLUSH), and at each fsync, which also commits it. These
 * calls return any error. The name then refers to a new node, a symlink to ../<uuid>/<offset>.
 *
 * A close by another process appends nothing, so `for ...; do cat ...; done > name` makes one atom.
 * What remains is appended at the last RELEASE of a writable descriptor, or at the unmount. If
 * /proc does not identify the closing process, every close counts as the opener's.
 *
 * A descriptor that stays open can modify the staged content, which makes another atom and moves
 * the symlink. Empty or unlinked files make no atom, nor do those that a failed write left incomplete.
 *
 * rsync writes `.<name>.XXXXXX`, closes it, sets its mode and times, and renames it. Such a name
 * stays a regular file until the rename, although its atom exists.
 *
 * The final name selects the format: *.json or *.msgpack. Invalid content never fails a write: it
 * becomes a raw atom, and .ctl/errors reports that.
 */
#include "fs/atoms/in.h"

#include <assert.h>
#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "codec/format_check.h"
#include "fs/atoms/in_state.h"
#include "fs/core/cluster/change.h"
#include "fs/core/view.h"
#include "fs/space/space.h"
#include "fs/staging/staging.h"
#include "tree/tree.h"

/*
 * Beyond LINKS_MAX symlinks, the oldest are evicted. The rest of NAMES_MAX is for staged files. A
 * name takes up to two nodes, and the node table is shared with the other views.
 */
enum { LINKS_MAX = 100000, NAMES_MAX = 1 << 17 };
static_assert(4 * NAMES_MAX <= NODE_TABLE_MAX,
	      "a full atoms/in must not keep others from making nodes");

static struct staging *staging_of(const struct fs *fs)
{
	return atoms_in_of(fs)->staging;
}

/* ---- Links ---------------------------------------------------------------------------------- */

/*
 * The symlink that replaces a staged file. It keeps the file's mode, which the kernel ignores, so
 * that tools which compare modes do not call chmod(2).
 */
struct link {
	struct node node;
	struct engine_pointer pointer; /* immutable once the link is visible, as is MODE */
	mode_t mode;
	atomic_uint uid, gid;
	atomic_uint_least64_t mtime_ns;
};

static struct link *link_of(struct node *node)
{
	return (struct link *)node;
}

static void link_free(struct node *node)
{
	free(link_of(node));
}

enum { TARGET_SIZE = 3 + UUID_TEXT_LENGTH + 1 + 20 + 1 };

static int link_target(const struct link *link, char target[static TARGET_SIZE])
{
	char uuid[UUID_TEXT_LENGTH + 1];
	return snprintf(target, TARGET_SIZE, "../%s/%" PRIu64,
			uuid_format(&link->pointer.segment, uuid), link->pointer.offset);
}

static int link_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	struct link *link = link_of(request->node);
	char target[TARGET_SIZE];
	(void)handle;
	attr_symlink(request->fs, &ret->attr, request->id, (size_t)link_target(link, target),
		     atomic_load(&link->mtime_ns));
	ret->attr.st_mode = S_IFLNK | link->mode;
	ret->attr.st_uid = atomic_load(&link->uid);
	ret->attr.st_gid = atomic_load(&link->gid);
	ret->attr_timeout = FS_NEVER;
	return 0;
}

/* rsync and cp -P set owner and times of links. */
static int link_setattr(struct fs_request *request, const uint64_t *handle,
			const struct setting *setting, struct entry *ret)
{
	struct link *link = link_of(request->node);
	if (setting->valid & SET_SIZE)
		return -EINVAL;
	if (setting->valid & SET_UID)
		atomic_store(&link->uid, setting->attr.st_uid);
	if (setting->valid & SET_GID)
		atomic_store(&link->gid, setting->attr.st_gid);
	if (setting->valid & SET_MTIME)
		atomic_store(&link->mtime_ns, attr_ns_of(&setting->attr.st_mtim));
	return link_getattr(request, handle, ret);
}

static int link_readlink(struct fs_request *request, struct buf *ret)
{
	char target[TARGET_SIZE];
	(void)link_target(link_of(request->node), target);
	return buf_append_text(ret, target);
}

static const struct view view_link = {
	.name = "link to a new atom",
	.getattr = link_getattr,
	.setattr = link_setattr,
	.readlink = link_readlink,
	.any_member = true,
};

/* ---- From content to atom ------------------------------------------------------------------- */

/* Whether NAME is a temporary name of rsync. RET is the final name in either case. */
static bool is_temporary(const char *name, char ret[static STAGING_NAME_SIZE])
{
	enum { SUFFIX = 7 }; /* a dot and six characters */
	size_t length = strlen(name);

	(void)snprintf(ret, STAGING_NAME_SIZE, "%s", name);
	if (name[0] != '.' || length < 2 + SUFFIX || name[length - SUFFIX] != '.')
		return false;
	for (size_t i = length - SUFFIX + 1; i < length; i++) {
		if (!isalnum((unsigned char)name[i]))
			return false;
	}
	(void)snprintf(ret, STAGING_NAME_SIZE, "%.*s", (int)(length - SUFFIX - 1), name + 1);
	return true;
}

/* Case-insensitive, for names that come from Windows. */
static bool ends_with(const char *text, const char *end)
{
	size_t length = strlen(text), end_length = strlen(end);
	return length >= end_length && strcasecmp(text + length - end_length, end) == 0;
}

/*
 * The format that NAME implies if CONTENT is valid in it. Otherwise raw, with the reason in WHY.
 * The caller holds content_lock.
 */
static uint8_t format_for(const char *name, struct blob *content, struct reterr *why)
{
	struct reterr cause = {0};
	uint8_t format = ends_with(name, ".json")      ? ENGINE_FORMAT_JSON
			 : ends_with(name, ".msgpack") ? ENGINE_FORMAT_MSGPACK
						       : ENGINE_FORMAT_RAW;

	if (format == ENGINE_FORMAT_RAW)
		return format;
	int r = format_check(format, content->size, blob_source, content, &cause);
	if (r == 0)
		return format;
	(void)reterr_set(why, r, "atoms/in/%s is a raw atom: %s", name,
			 cause.text[0] ? cause.text : strerror(-r));
	return ENGINE_FORMAT_RAW;
}

/* Allocates the symlink in advance, so that nothing can fail after the append. */
MUST_CHECK static int link_new(struct fs *fs, struct staging_file *file, struct link **ret)
{
	struct stat attr;
	struct link *link = calloc(1, sizeof(*link));
	if (!link)
		return -ENOMEM;
	staging_file_attr(file, &attr);
	link->mode = attr.st_mode & 0777;
	link->uid = attr.st_uid;
	link->gid = attr.st_gid;
	link->mtime_ns = attr_ns_of(&attr.st_mtim);
	int r = node_add(fs_nodes(fs), &link->node, &view_link, link_free);
	if (r < 0) {
		free(link);
		return r;
	}
	*ret = link;
	return 0;
}

/* Replaces FILE by LINK, and consumes LINK's reference. The caller holds content_lock. */
static void show_link(struct fs_request *request, struct staging_file *file, struct link *link)
{
	link->pointer = file->pointer;
	if (!staging_replace(file, &link->node))
		node_unref(fs_nodes(request->fs), &link->node, 1); /* unlinked meanwhile */
}

/* Appends the content as an atom, and links the name to it. The caller holds content_lock. */
MUST_CHECK static int make_atom(struct fs_request *request, struct staging_file *file,
				const char *name)
{
	char final[STAGING_NAME_SIZE];
	struct reterr why = {0};
	struct link *link = NULL;
	bool temporary = is_temporary(name, final);
	uint64_t size = file->content.size;

	if (file->gap.error < 0)
		return reterr_set(&request->err, file->gap.error,
				  "atoms/in/%s is incomplete, since a write at byte %" PRIu64
				  " has failed: overwrite or remove it",
				  name, file->gap.start);
	int r = space_holds_root(request) ? space_commit_files(request) : 0;
	if (r == 0 && !temporary)
		r = link_new(request->fs, file, &link);
	if (r < 0)
		return r;
	uint8_t format = format_for(final, &file->content, &why);
	r = change_append_atom(request, format, size, blob_source, &file->content, &file->pointer);
	if (r < 0) {
		why = request->err;
		if (link)
			node_unref(fs_nodes(request->fs), &link->node, 1);
		return reterr_set(&request->err, r,
				  "atoms/in/%s: its %" PRIu64 " bytes cannot be appended: %s", name,
				  size, why.code == r ? why.text : strerror(-r));
	}
	if (why.code)
		fs_report(request->fs, &why);
	file->frame_size = ENGINE_FRAME_HEADER_SIZE + size;
	file->has_pointer = true;
	file->settled = file->changes;
	if (link)
		show_link(request, file, link);
	return 0;
}

/* Appends modified content. RELEASE does not retry a failure. The caller holds content_lock. */
MUST_CHECK static int settle(struct fs_request *request, struct staging_file *file)
{
	char name[STAGING_NAME_SIZE];
	if (file->settled == file->changes)
		return 0;
	/* The atom of an unlinked file would be unreachable. */
	if (file->content.size == 0 || staging_file_name(file, name) < 0) {
		file->has_pointer = false;
		file->settled = file->changes;
		return 0;
	}
	int r = make_atom(request, file, name);
	if (r < 0)
		file->rejected = file->changes;
	return r;
}

/*
 * Shells ignore errors of close(2), so the write reports the quota too. Its bytes stay staged:
 * otherwise the close would append the part that fits as an atom.
 */
static int file_write(struct fs_request *request, uint64_t handle, int flags, const void *data,
		      size_t size, uint64_t offset)
{
	int r = staging_file_write(request, handle, flags, data, size, offset);
	if (r < 0)
		return r;
	return tree_check_quota(fs_state(request->fs, FS_MODULE_TREE),
				ENGINE_FRAME_HEADER_SIZE + offset + size);
}

static int file_fsync(struct fs_request *request, uint64_t handle)
{
	struct staging_file *file = staging_file_of(request->node);
	(void)handle;
	request_block(request);
	pthread_mutex_lock(&file->content_lock);
	int r = settle(request, file);
	bool has_pointer = file->has_pointer;
	struct engine_pointer pointer = file->pointer;
	uint64_t end = pointer.offset + file->frame_size;
	pthread_mutex_unlock(&file->content_lock);
	if (r < 0 || !has_pointer)
		return r;

	struct engine_segment *segment = engine_segment_find(request->engine, &pointer.segment);
	if (!segment)
		return -EIO;
	return change_commit(request, segment, end);
}

/* The atom is appended here, so O_SYNC takes effect here too. */
static int file_flush(struct fs_request *request, uint64_t handle)
{
	struct staging_file *file = staging_file_of(request->node);
	bool inherited = staging_file_is_inherited(request, handle);
	int r = 0;

	if (!inherited && staging_file_is_synchronous(file))
		return file_fsync(request, handle);
	request_block(request);
	pthread_mutex_lock(&file->content_lock);
	if (inherited)
		file->inherited = file->changes;
	else
		r = settle(request, file);
	pthread_mutex_unlock(&file->content_lock);
	return r;
}

/* Runs at RELEASE, since invalidating a name during a create or rename would deadlock. */
static void drop_oldest(struct fs *fs)
{
	char name[STAGING_NAME_SIZE];
	while (staging_drop_oldest(staging_of(fs), name))
		fs_invalidate_entry(fs, NODE_ATOMS_IN, name);
}

/*
 * Appends what was written since the opener's close, unless it was already refused. Frees the
 * staged bytes once they are unreachable, since the kernel may keep the node much longer.
 */
static void file_release(struct fs_request *request, uint64_t handle, int flags)
{
	struct staging_file *file = staging_file_of(request->node);
	int r = 0;

	request_block(request);
	pthread_mutex_lock(&file->content_lock);
	/* Append before the release, after which the name can be evicted. */
	if (handle != STAGING_READER && staging_file_writers(file) == 1 &&
	    file->rejected != file->changes)
		r = settle(request, file);
	if (staging_file_release(file, flags) == 0 && !staging_file_shown(file))
		blob_done(&file->content);
	pthread_mutex_unlock(&file->content_lock);
	/* RELEASE cannot return an error. */
	if (r < 0 && request->err.code < 0)
		fs_report(request->fs, &request->err);
	drop_oldest(request->fs);
}

static const struct view view_file = {
	.name = "new atom",
	.getattr = staging_file_getattr,
	.setattr = staging_file_setattr,
	.open = staging_file_open,
	.read = staging_file_read,
	.write = file_write,
	.flush = file_flush,
	.fsync = file_fsync,
	.release = file_release,
	.any_member = true,
};

/* ---- The directory -------------------------------------------------------------------------- */

static bool has_pointer(const struct node *node, const void *arg)
{
	const struct engine_pointer *pointer = arg;
	if (node->view != &view_link)
		return false;
	const struct link *link = (const struct link *)node;
	return link->pointer.offset == pointer->offset &&
	       uuid_equal(&link->pointer.segment, &pointer->segment);
}

bool atoms_in_has(struct fs *fs, const struct engine_pointer *pointer)
{
	return staging_any(staging_of(fs), has_pointer, pointer);
}

/* Creates the symlink that was deferred while FILE had a temporary name. */
MUST_CHECK static int renamed(struct fs_request *request, struct staging_file *file)
{
	char name[STAGING_NAME_SIZE], final[STAGING_NAME_SIZE];
	struct link *link;
	int r = 0;

	request_block_unrepeatable(request);
	pthread_mutex_lock(&file->content_lock);
	if (file->has_pointer && file->settled == file->changes && staging_file_shown(file) &&
	    staging_file_name(file, name) == 0 && !is_temporary(name, final)) {
		r = link_new(request->fs, file, &link);
		if (r == 0)
			show_link(request, file, link);
		if (r == 0 && staging_file_opens(file) == 0)
			blob_done(&file->content);
	}
	pthread_mutex_unlock(&file->content_lock);
	return r;
}

static int in_rename(struct fs_request *request, const char *from, const char *to, unsigned flags)
{
	struct staging *dir = staging_of(request->fs);
	int r = staging_rename(request, from, to, flags);
	struct node *node = r == 0 ? staging_find(dir, to) : NULL;
	if (!node)
		return r;
	if (node->view == &view_file)
		r = renamed(request, staging_file_of(node));
	node_unref(fs_nodes(request->fs), node, 1);
	return r;
}

static const struct view view_in = {
	.name = "atoms/in",
	.getattr = staging_getattr,
	.setattr = staging_setattr,
	.lookup = staging_lookup,
	.readdir = staging_readdir,
	.create = staging_create,
	.mknod = staging_mknod,
	.unlink = staging_unlink,
	.rename = in_rename,
	.any_member = true,
};

static int module_atoms_in_start(struct fs *fs, struct reterr *err, void **ret_state)
{
	const struct staging_options options = {
		.id = NODE_ATOMS_IN,
		.directory = &view_in,
		.file = &view_file,
		.names_max = NAMES_MAX,
		.done_max = LINKS_MAX,
		.size_max = fs_options(fs)->blob_size_max,
		.mode = 01733,
	};
	struct atoms_in *in = calloc(1, sizeof(*in));
	int r = in ? staging_new(fs, &options, &in->staging) : -ENOMEM;
	if (r < 0) {
		free(in);
		return reterr_set(err, r, "cannot create atoms/in");
	}
	pthread_mutex_init(&in->lock, NULL);
	*ret_state = in;
	return 0;
}

static bool is_left(const struct staging_file *file)
{
	return file->inherited == file->changes && file->settled != file->changes &&
	       file->rejected != file->changes;
}

/*
 * Appends files whose inherited descriptor was closed successfully, but whose RELEASE never came.
 */
static int module_atoms_in_finish(struct fs *fs, void *state, struct reterr *err)
{
	const struct atoms_in *in = state;
	struct fs_request request = {.fs = fs, .engine = fs_engine(fs)};
	struct staging_file *file;
	int result = 0;

	while ((file = staging_any_file(in->staging, is_left)) != NULL) {
		pthread_mutex_lock(&file->content_lock);
		int r = settle(&request, file);
		pthread_mutex_unlock(&file->content_lock);
		if (r < 0 && result == 0)
			result = reterr_set(err, r, "%s",
					    request.err.code ? request.err.text : strerror(-r));
	}
	return result;
}

static void module_atoms_in_stop(struct fs *fs, void *state)
{
	struct atoms_in *in = state;

	(void)fs;
	staging_free(in->staging);
	pthread_mutex_destroy(&in->lock);
	free(in);
}

const struct module module_atoms_in = {.start = module_atoms_in_start,
				       .finish = module_atoms_in_finish,
				       .stop = module_atoms_in_stop};
