/*
 * Writing to space_root in place, as `cp` and a shell's `>` do. The bytes go to a draft that only
 * this descriptor sees, while the name still refers to the previous root. The draft is published
 * when the opening process closes or syncs it, and that call returns any error. Writes through an
 * inherited descriptor are published by the opener's close, or by the last release.
 *
 * The file handle is the draft. The node is the previous root, or NODE_ROOT_DRAFT if there is none.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/lock.h"
#include "codec/root_json.h"
#include "fs/space/space.h"

struct space_draft {
	struct mutex lock; /* leaf lock; protects TEXT and WRITTEN */
	struct buf text;
	bool written;  /* since the last attempt to publish */
	pid_t process; /* that opened it; 0: unknown */
};

static struct space_draft *draft_of(uint64_t handle)
{
	return (struct space_draft *)(uintptr_t)handle;
}

static void draft_free(struct space_draft *draft)
{
	mutex_done(&draft->lock);
	buf_done(&draft->text);
	free(draft);
}

int space_draft_open(struct fs_request *request, struct space_text *before, int flags,
		     struct opened *ret)
{
	struct space_draft *draft = calloc(1, sizeof(*draft));
	uint8_t text[ROOT_JSON_SIZE_MAX];
	size_t size = 0;

	if (!draft)
		return -ENOMEM;
	mutex_init(&draft->lock, "fs.draft");
	draft->text.max = sizeof(text);
	if (before && !(flags & O_TRUNC))
		size = space_text_read(before, text, sizeof(text), 0);
	int r = buf_append(&draft->text, text, size);
	if (r < 0) {
		draft_free(draft);
		return r;
	}
	if (request_process(request, &draft->process) < 0)
		draft->process = 0;
	ret->handle = (uintptr_t)draft;
	/* The page cache is shared with readers of the previous root. */
	ret->direct_io = true;
	return 0;
}

/* ---- An open draft --------------------------------------------------------------------------- */

static int draft_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret)
{
	size_t size = 0;

	if (handle && *handle) {
		struct space_draft *draft = draft_of(*handle);
		mutex_lock(&draft->lock);
		size = draft->text.size;
		mutex_unlock(&draft->lock);
	}
	attr_file(request->fs, &ret->attr, request->id, 0644, size, clock_wall_ns());
	return 0;
}

/* Truncates or zero-extends the draft. The caller holds its lock. */
static int draft_resize(struct space_draft *draft, uint64_t size)
{
	mutex_assert_held(&draft->lock);
	if (size > draft->text.max)
		return -EFBIG;
	if (size > draft->text.size)
		return buf_append_zeros(&draft->text, (size_t)size - draft->text.size);
	draft->text.size = (size_t)size;
	return 0;
}

static int explain_size(struct fs_request *request, int r)
{
	return r == -EFBIG ? reterr_set(&request->err, r, "a root cannot exceed %d bytes",
					ROOT_JSON_SIZE_MAX)
			   : r;
}

/* Only the size can be set. Other attributes are ignored. */
static int draft_setattr(struct fs_request *request, const uint64_t *handle,
			 const struct setting *setting, struct entry *ret)
{
	int r = 0;

	if ((setting->valid & SET_SIZE) && !(handle && *handle))
		r = -EPERM;
	if (r == 0 && (setting->valid & SET_SIZE)) {
		struct space_draft *draft = draft_of(*handle);
		mutex_lock(&draft->lock);
		r = draft_resize(draft, (uint64_t)setting->attr.st_size);
		draft->written = true;
		mutex_unlock(&draft->lock);
	}
	return r < 0 ? explain_size(request, r) : draft_getattr(request, handle, ret);
}

static int draft_read(struct fs_request *, uint64_t handle, int, void *data, size_t size,
		      uint64_t offset, struct slice *ret)
{
	struct space_draft *draft = draft_of(handle);

	mutex_lock(&draft->lock);
	size = buf_read(&draft->text, data, size, offset);
	mutex_unlock(&draft->lock);
	*ret = (struct slice){.data = data, .size = size};
	return 0;
}

static int draft_write(struct fs_request *request, uint64_t handle, int flags, const void *data,
		       size_t size, uint64_t offset)
{
	struct space_draft *draft = draft_of(handle);
	int r = 0;

	mutex_lock(&draft->lock);
	if (flags & O_APPEND)
		offset = draft->text.size;
	if (offset > draft->text.max || size > draft->text.max - offset)
		r = -EFBIG;
	else if (offset + size > draft->text.size)
		r = draft_resize(draft, offset + size);
	if (r == 0) {
		memcpy(draft->text.data + offset, data, size);
		draft->written = true;
	}
	mutex_unlock(&draft->lock);
	return explain_size(request, r);
}

/* Copies the draft to RET. Returns 1 if it is unchanged, so that an error is reported only once. */
static int draft_take(struct space_draft *draft, struct buf *ret)
{
	mutex_lock(&draft->lock);
	int r = draft->written ? buf_append(ret, draft->text.data, draft->text.size) : 1;
	draft->written = false;
	mutex_unlock(&draft->lock);
	return r;
}

static int draft_publish(struct fs_request *request, struct space_draft *draft)
{
	CLEANUP(buf_done) struct buf text = {.max = ROOT_JSON_SIZE_MAX};

	int r = draft_take(draft, &text);
	if (r != 0)
		return r == 1 ? 0 : r;
	request_block_unrepeatable(request);
	r = space_root_publish(request, buf_slice(&text), nullptr, false);
	space_root_changed(request);
	return r;
}

static int draft_flush(struct fs_request *request, uint64_t handle)
{
	struct space_draft *draft = draft_of(handle);
	pid_t process;

	if (draft->process && request_process(request, &process) == 0 && process != draft->process)
		return 0;
	return draft_publish(request, draft);
}

static int draft_fsync(struct fs_request *request, uint64_t handle)
{
	return draft_publish(request, draft_of(handle));
}

static void draft_release(struct fs_request *request, uint64_t handle, int)
{
	if (draft_publish(request, draft_of(handle)) < 0)
		fs_report(request->fs, &request->err);
	draft_free(draft_of(handle));
}

const struct view view_space_draft = {
	.name = "a draft of .protofs/space/space_root",
	.getattr = draft_getattr,
	.setattr = draft_setattr,
	.read = draft_read,
	.write = draft_write,
	.flush = draft_flush,
	.fsync = draft_fsync,
	.release = draft_release,
	.any_member = true,
};
