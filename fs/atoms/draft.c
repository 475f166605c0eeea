/*
 * A draft as the open file of its writer. fs/update/drafts.h has its life in the tree.
 *
 * An fsync publishes it, and so does the last close. The kernel does not say which close is the last, and
 * ignores the result of the RELEASE that follows. So a close publishes if it is *evidently* the last: the
 * opener closes, has no other descriptor of it, and no other process that has written lives. Otherwise the
 * RELEASE publishes, as it does an empty draft, which a child may be about to fill.
 *
 * A draft is discarded if a write has failed and was not repeated, or if its opener is killed. So it is
 * if the process that wrote last is killed, unless another write follows.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/thread/waiting.h"
#include "fs/atoms/draft_steps.h"
#include "fs/atoms/record.h"
#include "fs/fuse/process.h"
#include "fs/posix/tree_node.h"
#include "fs/shared/buffers.h"

enum fate { FATE_ALIVE, FATE_WRITER_KILLED, FATE_OPENER_KILLED };

/* The range that holds all failed writes which were not repeated. Zeroed: there are none. */
struct gap {
	uint64_t start, end;
	int error;
};

struct draft {
	struct drafter drafter;
	uint64_t writer; /* of buffers.h, or 0; immutable, as are the next two */
	pid_t opener;    /* a process, or 0 if it is unknown */
	bool is_synchronous;
	/* A killed caller's request may be overtaken once it blocks, so these are set before. */
	_Atomic pid_t last_writer, other_writer; /* the latter is not the opener */
	_Atomic enum fate fate;
	atomic_bool has_changed; /* since it was last published */
	atomic_bool is_pristine; /* its program has neither written nor truncated it */
	atomic_bool is_left;     /* the opener may have closed its last descriptor */

	struct mutex lock; /* protects the rest, and is held across updates */
	unsigned opens;
	bool is_ending;
	struct gap gap;
};

static struct draft *draft_of(const struct fs_request *request)
{
	return record_of(request->node)->draft;
}

static struct drafters *drafters_of(const struct fs_request *request)
{
	return &in_of(request->fs)->drafters;
}

static pid_t process_of(const struct fs_request *request)
{
	pid_t process;

	return request_process(request, &process) == 0 ? process : 0;
}

/* Returns R. */
static int unlock(struct draft *draft, int r)
{
	draft->drafter.is_incomplete = draft->gap.error < 0 || draft->fate != FATE_ALIVE;
	mutex_unlock(&draft->lock);
	return r;
}

/* Takes the lock, also if it fails. A killed caller's request can come after the RELEASE. */
[[nodiscard]] static int lock(struct fs_request *request, struct tree_draft *ret)
{
	struct draft *draft = draft_of(request);

	waiting_lock(&draft->lock);
	return draft->opens == 0 ? -ESTALE : draft_read_item(request, draft->drafter.inode, ret);
}

void draft_free(struct draft *draft)
{
	if (draft)
		mutex_done(&draft->lock);
	free(draft);
}

/* ---- Opening --------------------------------------------------------------------------------- */

/* ACCESS is the ATTR of DRAFT_BEGIN. */
[[nodiscard]] static int begin(struct fs_request *request, struct record *record, int flags,
			       const struct tree_attr *access)
{
	struct fs *fs = request->fs;
	struct drafters *drafters = drafters_of(request);
	struct draft *draft = malloc(sizeof(*draft));

	if (!draft)
		return -ENOMEM;
	*draft = (struct draft){
		.drafter = {.appends = flags & O_APPEND, .name_hash = record->name_hash},
		.opener = process_of(request),
		.is_synchronous = fs_writes_synchronously(fs, flags),
		.has_changed = flags & (O_TRUNC | O_CREAT),
		.is_pristine = !(flags & O_TRUNC),
		.opens = 1};
	drafters->asked++;
	int r = draft_step_begin(request, record->name, flags, record->is_by_name, access,
				 &draft->drafter.inode);
	if (r == 0 && fs->buffers)
		r = buffers_add_writer(fs->buffers, draft->drafter.inode, &draft->writer);
	if (r == 0)
		drafters_add(drafters, &draft->drafter);
	else if (fs->client)
		drafters->may_have_strays = true;
	drafters->answered++;
	if (r < 0) {
		free(draft);
		return r;
	}
	mutex_init(&draft->lock, "fs.draft");
	node_ref(&record->node, 1);
	record->draft = draft;
	record->node.view = &view_draft;
	return 0;
}

int draft_open(struct fs_request *request, int flags, struct opened *ret)
{
	struct record *record = record_of(request->node);
	const struct stat *found = &record->link.attr;
	const struct tree_attr access = {.mode = S_ISLNK(found->st_mode)
							 ? links_record_mode(found->st_mode)
							 : found->st_mode,
					 .uid = found->st_uid,
					 .gid = found->st_gid};

	ret->direct_io = true;
	if (!(flags & O_TRUNC)) /* it may start from another version than the lookup has found */
		fs_invalidate_attr(request->fs, request->id);
	return begin(request, record, flags & ~(O_CREAT | O_EXCL), &access);
}

int draft_create(struct fs_request *request, const char *name, mode_t mode, int flags,
		 struct entry *ret, struct opened *ret_opened)
{
	const struct tree_attr wanted = {
		.mode = S_IFREG | (mode & ACCESSPERMS), .uid = request->uid, .gid = request->gid};
	struct record *record = nullptr;
	uint64_t inode = 0;

	if (!ret_opened) {
		const int r = draft_step_begin(request, name, O_CREAT | O_EXCL,
					       node_top(request->id) == NODE_BY_NAME, &wanted,
					       &inode);
		return r < 0 ? r : draft_step_end(request, inode, true);
	}
	int r = record_new(request, name, &record);
	if (r < 0)
		return r;
	r = begin(request, record, flags | O_CREAT, &wanted);
	/* The kernel asks again for attributes that are missing. */
	*ret = (struct entry){.id = record->node.id, .attr.st_mode = wanted.mode};
	if (r == 0 && record_file_getattr(request, record->draft->drafter.inode, ret) == 0)
		record->link = *ret;
	ret_opened->direct_io = true;
	node_unref(request->fs->nodes, &record->node, 1);
	return r;
}

/* ---- Contents, with the lock ----------------------------------------------------------------- */

[[nodiscard]] static int refuse_size(struct fs_request *request, uint64_t size)
{
	const uint64_t size_max = fs_options(request->fs)->blob_size_max;

	return size <= size_max
		       ? 0
		       : reterr_set(&request->err, -EFBIG,
				    "the file exceeds the limit of %" PRIu64 " bytes", size_max);
}

static void note_change(struct fs_request *request)
{
	struct draft *draft = draft_of(request);
	const pid_t process = request->pid == draft->last_writer ? request->pid
								 : process_of(request);

	draft->is_pristine = false;
	draft->last_writer = process;
	if (process != draft->opener)
		draft->other_writer = process;
	(void)atomic_compare_exchange_strong(&draft->fate, &(enum fate){FATE_WRITER_KILLED},
					     FATE_ALIVE);
	drafters_set_state(drafters_of(request), &draft->drafter, DRAFTER_OPEN);
}

[[nodiscard]] static int resize(struct fs_request *request, const struct tree_draft *item,
				uint64_t size)
{
	struct draft *draft = draft_of(request);
	struct tree_attr attr = {.size = size};

	int r = refuse_size(request, size);
	if (r == 0 && (size == 0 || item->kind == DRAFT_APPENDS))
		r = draft_step_edit(request, item, size == 0, size == 0 && draft->drafter.appends);
	if (r == 0)
		r = tree_node_set(request, record_file_id(request->fs, item->inode), TREE_SET_SIZE,
				  &attr);
	if (r < 0)
		return r;
	draft->has_changed = true;
	if (size <= draft->gap.start)
		draft->gap = (struct gap){};
	return 0;
}

/* A failed write widens GAP, and a successful retry closes it from its start. */
static void update_gap(struct gap *gap, uint64_t start, uint64_t end, int error)
{
	if (error < 0) {
		if (gap->error == 0 || start < gap->start)
			gap->start = start;
		if (end > gap->end)
			gap->end = end;
		gap->error = error;
	} else if (start <= gap->start && gap->start < end) {
		gap->start = end;
		if (gap->start >= gap->end)
			*gap = (struct gap){};
	}
}

/* Shells ignore errors of close(2), so the write needs room for the atom too. */
[[nodiscard]] static int store(struct fs_request *request, int flags, const struct update *write)
{
	const uint64_t id = request->id, end = write->offset + write->data.size;

	int r = refuse_size(request, end);
	if (r == 0)
		r = tree_check_quota(tree_of(request),
				     ENGINE_FRAME_HEADER_SIZE + end + write->data.size);
	if (r < 0)
		return r;
	if (!names_are_sent(request)) {
		if (tree_write_waits(tree_of(request), write->data.size, write->offset))
			request_block_unrepeatable(request);
		return update_submit(request, record_file_id(request->fs, write->inode), write,
				     nullptr);
	}
	request->id = record_file_id(request->fs, write->inode);
	/* The leader publishes what was appended even if this mount dies, so that is not buffered. */
	r = update_submit_write(request, draft_of(request)->writer,
				flags & O_APPEND ? O_APPEND | O_DIRECT : 0, write);
	request->id = id;
	return r;
}

static int draft_write(struct fs_request *request, uint64_t, int flags, const void *data,
		       size_t size, uint64_t offset)
{
	struct draft *draft = draft_of(request);
	struct update write = {.kind = UPDATE_WRITE,
			       .inode = draft->drafter.inode,
			       .offset = offset,
			       .data = {data, size}};
	struct tree_draft item = {};
	struct entry file = {};

	note_change(request);
	int r = lock(request, &item);
	if (r == 0 && flags & O_APPEND) {
		r = record_file_getattr(request, item.inode, &file);
		write.offset = (uint64_t)file.attr.st_size;
	} else if (r == 0 && item.kind == DRAFT_APPENDS) {
		r = draft_step_edit(request, &item, false, false);
	}
	if (r == 0)
		r = store(request, flags, &write);
	if (r == -ECANCELED && request->progress.is_resumable)
		return unlock(draft, r);
	/* A failed append leaves no gap, as in any file. */
	if (!(flags & O_APPEND) || item.kind != DRAFT_APPENDS)
		update_gap(&draft->gap, write.offset, write.offset + size, r);
	else if (r == 0)
		draft->drafter.has_appended = true;
	draft->has_changed = true;
	return unlock(draft, r);
}

static int draft_read(struct fs_request *request, uint64_t, int, void *data, size_t size,
		      uint64_t offset, struct slice *ret)
{
	struct slice head = {}, tail = {};
	struct tree_draft item = {};

	request_block(request);
	int r = lock(request, &item);
	const struct named_atom origin = {.pointer = item.origin, .size = item.origin_size};
	if (r == 0)
		r = record_read_atom(request, &origin, data, size, offset, &head);
	if (r == 0 && head.size < size)
		r = record_file_read(request, item.inode, (uint8_t *)data + head.size,
				     size - head.size, offset + head.size, &tail);
	*ret = (struct slice){.data = data, .size = head.size + tail.size};
	return unlock(draft_of(request), r);
}

/* vim compares the inode number with that of the record. */
static int draft_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	const int r = record_file_getattr(request, draft_of(request)->drafter.inode, ret);

	ret->attr.st_ino = record_of(request->node)->link.attr.st_ino;
	return r;
}

static int draft_setattr(struct fs_request *request, const uint64_t *handle,
			 const struct setting *setting, struct entry *ret)
{
	struct draft *draft = draft_of(request);
	struct tree_draft item = {};

	if (setting->valid & SET_SIZE)
		note_change(request);
	request_block_unrepeatable(request);
	int r = lock(request, &item);
	if (r == 0 && setting->valid & SET_SIZE)
		r = resize(request, &item, (uint64_t)setting->attr.st_size);
	else if (r == 0)
		r = draft_step_set(request, &item, setting, !draft->has_changed);
	return unlock(draft, r < 0 ? r : draft_getattr(request, handle, ret));
}

/* Through /proc/self/fd, as by `> /dev/stdout`. */
static int draft_reopen(struct fs_request *request, int flags, struct opened *ret)
{
	struct draft *draft = draft_of(request);
	struct tree_draft item = {};

	request_block_unrepeatable(request);
	int r = lock(request, &item);
	if (r == 0 && flags & O_TRUNC)
		r = resize(request, &item, 0);
	draft->opens += r == 0;
	ret->direct_io = true;
	return unlock(draft, r);
}

/* ---- Publishing, with the lock --------------------------------------------------------------- */

/* Sends the buffered writes. Returns 0, or why the draft is incomplete. */
[[nodiscard]] static int check_whole(struct fs_request *request, const struct tree_draft *item)
{
	struct draft *draft = draft_of(request);
	const uint64_t id = request->id;

	request->id = record_file_id(request->fs, item->inode);
	int r = draft->writer ? buffers_close(request, draft->writer) : 0;
	request->id = id;
	if (r == -ECANCELED || r == -EINTR || item->kind == DRAFT_APPENDS || !*item->name)
		return r;
	if (r == 0 && draft->gap.error < 0)
		r = reterr_set(&request->err, draft->gap.error,
			       "a write at byte %" PRIu64 " has failed", draft->gap.start);
	if (r == 0 && draft->fate != FATE_ALIVE)
		r = reterr_set(&request->err, -EIO, "its writer was killed");
	return r < 0 ? draft_explain(request, item, r) : 0;
}

[[nodiscard]] static int publish(struct fs_request *request, const struct tree_draft *item)
{
	struct draft *draft = draft_of(request);

	if (!draft->has_changed)
		return 0;
	int r = check_whole(request, item);
	if (r == 0)
		r = draft_step_publish(request, item);
	if (r < 0)
		return r;
	draft->drafter.has_appended = false;
	/* In atoms/in, an empty file waits for its end. */
	draft->has_changed = !(item->flags & DRAFT_BY_NAME) && draft_has_name(request, item);
	drafters_set_state(drafters_of(request), &draft->drafter, DRAFTER_OPEN);
	return 0;
}

/* Releases the lock after a step that may have published, and tells the kernel and its watchers. */
static int announce(struct fs_request *request, const struct tree_draft *item, int r)
{
	struct draft *draft = draft_of(request);
	const bool is_observed = r == 0 && atomic_exchange(&draft->drafter.is_observed, false);

	r = in_await_aliases(request, unlock(draft, r));
	if (is_observed && request->req)
		names_raise_event(request->fs, item->directory, item->name);
	return r;
}

[[nodiscard]] static int publish_now(struct fs_request *request)
{
	struct tree_draft item = {};

	if (!draft_of(request)->has_changed)
		return 0;
	request_block_unrepeatable(request);
	const int r = lock(request, &item);
	return announce(request, &item, r < 0 ? r : publish(request, &item));
}

static int draft_fsync(struct fs_request *request, uint64_t)
{
	request_block(request);
	const int r = publish_now(request);
	return r < 0 || names_are_sent(request) ? r : names_commit(request);
}

int draft_unlocks(struct fs_request *request)
{
	return request->node && request->node->view == &view_draft ? publish_now(request) : 0;
}

/* A lookup publishes what was appended, unknown to the draft. */
static bool is_unchanged(struct fs_request *request, const struct tree_draft *item)
{
	struct entry file = {};

	return !draft_of(request)->has_changed || draft_of(request)->is_pristine ||
	       (item->kind == DRAFT_APPENDS &&
		record_file_getattr(request, item->inode, &file) == 0 &&
		(uint64_t)file.attr.st_size == item->published);
}

int draft_locked(struct fs_request *request)
{
	struct tree_draft item = {};

	if (!request->node || request->node->view != &view_draft)
		return 0;
	int r = lock(request, &item);
	if (r == 0 && is_unchanged(request, &item))
		r = draft_step_refresh(request, &item);
	fs_invalidate_attr(request->fs, request->id);
	return unlock(draft_of(request), r);
}

/* ---- Closing --------------------------------------------------------------------------------- */

static bool is_empty(struct fs_request *request)
{
	const struct draft *draft = draft_of(request);
	struct entry file = {};

	return !draft->drafter.is_incomplete &&
	       record_file_getattr(request, draft->drafter.inode, &file) == 0 &&
	       file.attr.st_size == 0;
}

/* Returns whether the close by PROCESS is evidently the last, and notes if it may be. */
static bool judge_close(struct fs_request *request, pid_t process)
{
	struct draft *draft = draft_of(request);
	const bool is_opener = process == draft->opener || process == 0 || draft->opener == 0;
	bool is_last = false;

	if ((is_opener || process == draft->last_writer) && process_was_killed(request->pid)) {
		if (is_opener || draft->fate == FATE_ALIVE)
			draft->fate = is_opener ? FATE_OPENER_KILLED : FATE_WRITER_KILLED;
		draft->drafter.is_incomplete = true;
		draft->is_left |= is_opener;
	} else if (is_opener && is_empty(request)) {
		draft->is_left = true;
	} else if (is_opener) {
		draft->is_left = !process_has_open(request->pid, request->fs->device, request->id);
		is_last = draft->is_left && !process_lives(draft->other_writer);
	} else if (draft->is_left) {
		draft->is_left = !process_has_open(draft->opener, request->fs->device, request->id);
	}
	if (draft->is_left)
		drafters_set_state(drafters_of(request), &draft->drafter, DRAFTER_CLOSED);
	return is_last;
}

static int draft_flush(struct fs_request *request, uint64_t handle)
{
	struct draft *draft = draft_of(request);

	if (!draft->has_changed) {
		draft->is_left = true;
		return 0;
	}
	if (!judge_close(request, process_of(request)))
		return 0;
	const int r = draft->is_synchronous ? draft_fsync(request, handle) : publish_now(request);
	if (r < 0) /* the RELEASE tries again */
		drafters_set_state(drafters_of(request), &draft->drafter, DRAFTER_CLOSED);
	return r;
}

/* With the lock, which it releases. Returns -ECANCELED, with the draft still open, to be called again. */
static int end(struct fs_request *request, bool is_finished)
{
	struct draft *draft = draft_of(request);
	struct drafters *drafters = drafters_of(request);
	struct tree_draft item = {.inode = draft->drafter.inode};
	struct reterr cause = {};

	drafters_set_state(drafters, &draft->drafter, DRAFTER_RELEASED);
	int r = draft_read_item(request, item.inode, &item);
	if (r == 0 && draft->has_changed && request->req)
		r = check_whole(request, &item);
	const bool publishes = draft->has_changed && is_finished && !draft->drafter.is_incomplete;
	if (r != -ECANCELED) {
		cause = draft->has_changed ? request->err : cause;
		draft->is_ending = true;
		r = draft_step_end(request, item.inode, publishes && r == 0);
	}
	if (r == -ECANCELED && request->progress.is_resumable) {
		drafters_set_state(drafters, &draft->drafter, DRAFTER_CLOSED);
		return unlock(draft, r);
	}
	if (r == 0 && cause.code < 0)
		r = reterr_set(&request->err, cause.code, "%s", cause.text);
	if (r < 0)
		drafters->may_have_strays = drafters->may_wait = true;
	draft->opens = 0;
	draft->drafter.is_observed &= draft->has_changed;
	if (request->fs->buffers)
		buffers_remove_writer(request->fs->buffers, draft->writer);
	/* A lookup that waits for this holds up the invalidation. */
	drafters_remove(drafters, &draft->drafter);
	r = announce(request, &item, r);
	node_unref(request->fs->nodes, request->node, 1); /* the request has another reference */
	return r;
}

/* Without a request, the reply to the open was lost. */
static void draft_release(struct fs_request *request, uint64_t, int)
{
	struct draft *draft = draft_of(request);

	if (draft->has_changed || request->fs->client)
		request_block(request);
	waiting_lock(&draft->lock);
	if (draft->opens > 1) {
		draft->opens--;
		mutex_unlock(&draft->lock);
		return;
	}
	if (end(request, request->req != nullptr) < 0 && !request->progress.is_resumable &&
	    request->err.code < 0)
		fs_report(request->fs, &request->err);
}

/* Whether all that is missing is the RELEASE. An empty draft is in that state after each `>`. */
static bool is_closed(struct fs_request *request)
{
	constexpr int RECENT_MS = 2000;
	const struct draft *draft = draft_of(request);
	struct tree_attr file;

	return draft->drafter.state != DRAFTER_OPEN && !process_lives(draft->other_writer) &&
	       !process_has_open(draft->opener, request->fs->device, request->id) &&
	       tree_attr(tree_of(request), draft->drafter.inode, &file) == 0 &&
	       (file.size > 0 ||
		(draft->opener != 0 && draft->drafter.closed_ms + RECENT_MS > clock_now_ms()));
}

int draft_finish(struct fs_request *request, struct record *record)
{
	struct draft *draft = record->draft;

	if (draft->opens == 0)
		return 0;
	request->node = &record->node;
	request->id = record->node.id;
	mutex_lock(&draft->lock);
	return end(request, is_closed(request));
}

int draft_truncate(struct fs_request *request, const struct setting *setting, struct entry *ret)
{
	int r = draft_of(request) ? 0 : draft_open(request, O_WRONLY, &(struct opened){});
	if (r < 0)
		return r;
	struct draft *draft = draft_of(request);
	request->progress.has_finished = false;
	if (!draft->is_ending)
		r = draft_setattr(request, nullptr, setting, ret);
	if (r == -ECANCELED && request->progress.is_resumable)
		return r;
	waiting_lock(&draft->lock);
	const int ended = end(request, r == 0);
	ret->attr = record_of(request->node)->link.attr;
	ret->attr.st_mode = S_IFREG | (ret->attr.st_mode & ACCESSPERMS);
	ret->attr.st_size = setting->attr.st_size;
	return r < 0 ? r : ended;
}

/* A truncation by path has no open file, and can be served again after a change of role. */
static int draft_change(struct fs_request *request, const uint64_t *handle,
			const struct setting *setting, struct entry *ret)
{
	const bool is_by_path = record_of(request->node)->use == RECORD_TRUNCATED;

	return is_by_path && draft_of(request)->opens > 0
		       ? draft_truncate(request, setting, ret)
		       : draft_setattr(request, handle, setting, ret);
}

const struct view view_draft = {
	.name = "the draft of a record",
	.getattr = draft_getattr,
	.setattr = draft_change,
	.open = draft_reopen,
	.read = draft_read,
	.write = draft_write,
	.flush = draft_flush,
	.fsync = draft_fsync,
	.release = draft_release,
	.resume = view_always_resumes, /* if its node is kept (in.c) */
	.any_member = true,
};
