/*
 * space/space_root. Each root is a separate immutable file, so an open descriptor and the page
 * cache stay valid. Each lookup resolves the name to the newest root.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "codec/atom_pointers.h"
#include "codec/root_json.h"
#include "codec/text.h"
#include "fs/core/cluster/change.h"
#include "fs/core/cluster/flock.h"
#include "fs/core/cluster/visible_roots.h"
#include "fs/core/core.h"
#include "fs/core/files/xattr.h"
#include "fs/space/space.h"

/* The root that space_root shows. A dangling root is newer than all published ones. */
static int root_newest(struct fs_request *request, struct engine_root *ret)
{
	int r = space_held_root(request, ret);
	return r == -ENOENT ? visible_root_current(request, ret) : r;
}

int space_getxattr(struct fs_request *request, const char *name, struct buf *ret)
{
	char text[TEXT_POINTER_LENGTH];
	struct engine_root root;
	uint64_t oldest, newest;

	if (strcmp(name, "user.protofs.root") != 0)
		return -ENODATA;
	int r = change_await_root(request);
	if (r == 0)
		r = xattr_top(request, "user.protofs.store", ret);
	if (r < 0)
		return r;
	r = root_newest(request, &root);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	visible_root_range(request, &oldest, &newest);
	return buf_printf(ret, " %s %" PRIu64, text_pointer(&root.pointer, text), oldest);
}

bool space_holds_root(const struct fs_request *request)
{
	struct engine_root root;
	return engine_root_dangling(request->engine, &root) == 0;
}

bool space_root_is_settled(const struct fs_request *request)
{
	/*
	 * With replication, a rename can fail after the root was published, unnoticed by the
	 * kernel.
	 */
	return !space_holds_root(request) && !fs_commits_elsewhere(request->fs);
}

void space_root_changed(const struct fs_request *request)
{
	fs_invalidate_entry(request->fs, NODE_SPACE, "space_root");
}

/* The text of the newest root: the publisher's payload, or a generated one. */
static int root_text(struct fs_request *request, struct buf *ret, uint64_t *ret_time_ns)
{
	struct engine_root root;
	int r = root_newest(request, &root);
	if (r < 0)
		return r;
	*ret_time_ns = root.time_ns;
	return root.payload_size > 0 ? buf_append(ret, root.payload, root.payload_size)
				     : root_json_print(&root.pointer, ret);
}

static void root_freeze(struct space_text *file)
{
	mutex_lock(&file->space->lock);
	file->frozen = true;
	mutex_unlock(&file->space->lock);
}

/* Makes FILE the current space_root. */
static void root_show(struct space *space, struct space_text *file)
{
	root_freeze(file);
	mutex_lock(&space->lock);
	struct space_text *old = space->root;
	node_ref(&file->node, 1);
	space->root = file;
	mutex_unlock(&space->lock);
	space_text_put(space, old);
}

/* The shown root with a new reference, if it holds exactly TEXT. */
static struct space_text *root_get(struct space *space, const struct buf *text)
{
	mutex_lock(&space->lock);
	struct space_text *file = space->root;
	if (file && (file->bytes.size != text->size ||
		     memcmp(file->bytes.data, text->data, text->size) != 0))
		file = nullptr;
	if (file)
		node_ref(&file->node, 1);
	mutex_unlock(&space->lock);
	return file;
}

static int root_file_new(struct space *space, const struct buf *text, uint64_t time_ns,
			 struct space_text **ret)
{
	struct space_text *file;
	int r = space_text_new(space, 0644, &file);
	if (r < 0)
		return r;
	mutex_lock(&space->lock);
	r = buf_append(&file->bytes, text->data, text->size);
	file->mtime_ns = (int64_t)time_ns;
	mutex_unlock(&space->lock);
	if (r < 0) {
		space_text_put(space, file);
		return r;
	}
	root_show(space, file);
	*ret = file;
	return 0;
}

int space_root_file(struct fs_request *request, struct space_text **ret)
{
	struct space *space = space_of(request);
	CLEANUP(buf_done) struct buf text = {.max = ROOT_JSON_SIZE_MAX};
	uint64_t time_ns = 0;

	int r = root_text(request, &text, &time_ns);
	if (r < 0)
		return r;
	*ret = root_get(space, &text);
	return *ret ? 0 : root_file_new(space, &text, time_ns, ret);
}

/* Whether the calling process holds space_root.lock, as ProtoBase does while it publishes. */
static bool holds_lock(const struct fs_request *request)
{
	pid_t process;

	return request_process(request, &process) == 0 && flock_has_root(request->fs, process);
}

static int root_fence(struct fs_request *request)
{
	if (!fs_options(request->fs)->fence_root || holds_lock(request))
		return 0;
	if (request->pid == 0)
		return reterr_set(
			&request->err, -EPERM,
			"fence_root cannot tell whether a process outside the daemon's PID namespace "
			"holds space_root.lock: share that namespace, or mount without the option");
	return reterr_set(&request->err, -EPERM,
			  "process %d publishes a root without holding space_root.lock, which "
			  "fence_root requires",
			  (int)request->pid);
}

/*
 * Returns 0 if the segment of POINTER exists, and 1 if it may still be copied in. A client that
 * holds the lock is not copying: it opened the segment before a remount, and its writes are lost.
 * The locks of a caller outside the daemon's PID namespace are invisible, so it counts as a client if
 * it publishes like one.
 */
static int check_segment(struct fs_request *request, const struct engine_pointer *pointer,
			 bool like_client)
{
	char uuid[UUID_TEXT_LENGTH + 1];

	if (engine_segment_find(request->engine, &pointer->segment))
		return 0;
	if (request->pid == 0 ? !like_client : !holds_lock(request))
		return 1;
	return reterr_set(&request->err, -ENODATA,
			  "process %d publishes a root in the segment %s, which does not exist:"
			  " after a remount, it must reopen the database",
			  (int)request->pid, uuid_format(&pointer->segment, uuid));
}

/* Avoids EINVAL, which `mv` reports as moving a directory into itself. */
static int parse_pointer(struct slice text, struct engine_pointer *ret, struct reterr *err)
{
	int r = root_json_parse(text, ret, err);
	if (r == -EINVAL)
		err->code = r = -ENOTSUP;
	return r;
}

static int publish(struct fs_request *request, uint64_t expected, struct slice text,
		   struct space_text *file, bool like_client)
{
	struct engine_pointer pointer;

	int r = root_fence(request);
	if (r == 0)
		r = parse_pointer(text, &pointer, &request->err);
	int comes = r == 0 ? check_segment(request, &pointer, like_client) : r;
	if (comes < 0)
		return comes;
	/* Earlier writes, synced or not, must be durable before the root is. */
	r = space_commit_files(request);
	if (r == 0)
		r = change_publish(request, expected, &pointer, text);
	if (r < 0)
		return r;
	const bool hidden = r == 1 && comes == 1;
	if (r == 1)
		space_held_begin(request, &pointer, hidden);
	/* Even if the root is hidden, the kernel now knows FILE as space_root. */
	if (file && hidden)
		root_freeze(file);
	else if (file)
		root_show(space_of(request), file);
	return 0;
}

int space_root_publish(struct fs_request *request, struct slice text, struct space_text *file,
		       bool like_client)
{
	/* rename(2) carries no expected value. The root lock serializes the clients. */
	return publish(request, ENGINE_ROOT_EXPECT_ANY, text, file, like_client);
}

/* Parses "NEW OLD", or "NEW" alone, which leaves *RET_OLD as it is. */
static int parse_swap(struct slice value, struct engine_pointer *ret_new,
		      struct engine_pointer *ret_old)
{
	char text[2 * TEXT_POINTER_LENGTH] = {};

	if (value.size == 0 || value.size >= sizeof(text) || memchr(value.data, 0, value.size))
		return -EINVAL;
	memcpy(text, value.data, value.size);
	char *old = text;
	const int r = text_parse_pointer(strsep(&old, " "), ret_new);
	return r == 0 && old ? text_parse_pointer(old, ret_old) : r;
}

int space_root_swap(struct fs_request *request, struct slice value)
{
	CLEANUP(buf_done) struct buf text = {.max = ROOT_JSON_SIZE_MAX};
	struct engine_pointer pointer, old = {};
	struct engine_root root;

	if (parse_swap(value, &pointer, &old) < 0)
		return reterr_set(&request->err, -EINVAL,
				  "user.protofs.swap_root takes the new pointer and the old one");
	request_block_unrepeatable(request);
	int r = visible_root_current(request, &root);
	if (r == -ENOENT) {
		root = (struct engine_root){};
		r = 0;
	}
	if (r == 0)
		r = pointer_equal(&root.pointer, &old) ? root_json_print(&pointer, &text) : -ESTALE;
	if (r == 0) {
		r = publish(request, root.seq, buf_slice(&text), nullptr, true);
		space_root_changed(request);
	}
	if (r != -ESTALE)
		return r;
	request->err.code = 0;
	return reterr_set(&request->err, -ENOLCK, "another root has been published meanwhile");
}

static bool root_is_shown(struct space_text *file)
{
	mutex_lock(&file->space->lock);
	bool shown = file->space->root == file;
	mutex_unlock(&file->space->lock);
	return shown;
}

int space_root_getxattr(struct fs_request *request, struct space_text *file, const char *name,
			struct buf *ret)
{
	uint8_t text[ROOT_JSON_SIZE_MAX];
	struct engine_root root;

	if (!root_is_shown(file))
		return -ENODATA;
	int r = root_newest(request, &root);
	if (r < 0)
		return r;
	size_t size = space_text_read(file, text, sizeof(text), 0);
	return xattr_root(request, &root, (struct slice){.data = text, .size = size}, name, ret);
}

int space_root_listxattr(struct space_text *file, struct buf *ret)
{
	return root_is_shown(file) ? xattr_root_list(ret) : 0;
}
