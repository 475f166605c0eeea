/*
 * The staged files of atoms/in, and how they become atoms.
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
 * the symlink. Empty or unlinked files make no atom, nor do those that a failed write or a killed
 * writer left incomplete. A kill costs no other process its writes: if another one has the file open,
 * has written to it, or writes later, all finished writes stay, as in an ordinary file.
 *
 * rsync writes `.<name>.XXXXXX`, closes it, sets its mode and times, and renames it. Such a name
 * stays a regular file until the rename, although its atom exists. It is stored all the same, since
 * it may be a name like `.env.backup`.
 *
 * The final name selects the format: *.json or *.msgpack; see in_convert.c for renames. Invalid
 * content never fails a write: it becomes a raw atom, and .ctl/errors reports that.
 *
 * A file of atoms/by-name is *regular*: unchanged contents keep their atom, and an empty file makes
 * one too. That waits for an fsync or the last RELEASE, because a shell closes a duplicate of the
 * descriptor before the command writes.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/clock.h"
#include "fs/atoms/in.h"
#include "fs/atoms/in_internal.h"
#include "fs/collect/naming.h"
#include "fs/core/cluster/change.h"
#include "fs/core/core.h"
#include "fs/space/space.h"

static struct named_atom atom_of(struct staging_file *file)
{
	struct stat attr;

	staging_file_attr(file, &attr);
	return (struct named_atom){.pointer = file->pointer,
				   .size = file->content.size,
				   .mode = attr.st_mode,
				   .uid = attr.st_uid,
				   .gid = attr.st_gid,
				   .mtime_ns = attr_ns_of(&attr.st_mtim)};
}

bool in_file_describe(struct staging_file *file, struct named_atom *ret)
{
	mutex_assert_held(&file->content_lock);
	if (!file->has_pointer || file->settled != file->changes)
		return false;
	*ret = atom_of(file);
	return true;
}

void in_file_make_regular(struct staging_file *file)
{
	waiting_lock(&file->content_lock);
	file->regular = true;
	if (!file->has_pointer && file->settled == file->changes)
		file->changes++;
	mutex_unlock(&file->content_lock);
}

int in_append(struct fs_request *request, const struct in_content *content,
	      struct engine_pointer *ret)
{
	const int r = space_holds_root(request) ? space_commit_files(request) : 0;

	return r < 0 ? r
		     : change_append_atom(request, content->format, content->size, content->read,
					  content->arg, ret);
}

bool in_may_append_again(struct fs_request *request, int r, unsigned tries)
{
	constexpr int TRIES_MAX = 5;

	if (r != -ENOENT || !names_are_sent(request) || tries == TRIES_MAX)
		return false;
	request->err.code = 0;
	return true;
}

/* The caller holds content_lock. */
[[nodiscard]] static int append_content(struct fs_request *request, struct staging_file *file,
					const char *name, bool reuses)
{
	const uint64_t size = file->content.size;
	char path[NESTED_PATH_SIZE];
	struct reterr why = {};
	uint8_t format = size > 0 ? in_name_format(name) : ENGINE_FORMAT_RAW;

	if (format != ENGINE_FORMAT_RAW &&
	    in_name_check(request->fs, name, size, blob_source, &file->content, ENGINE_FORMAT_RAW,
			  &why) < 0)
		format = ENGINE_FORMAT_RAW;
	const struct in_content content = {format, size, blob_source, &file->content};
	file->format = format;
	if (reuses && in_reuse(request, name, &content, &file->pointer))
		return 0;
	int r = in_append(request, &content, &file->pointer);
	if (r < 0) {
		why = request->err;
		return reterr_set(&request->err, r,
				  ".protofs/atoms/in/%s: its %" PRIu64
				  " bytes cannot be appended: %s",
				  in_name_path(request->fs, name, path), size,
				  why.code == r ? why.text : strerror(-r));
	}
	if (why.code)
		fs_report(request->fs, &why);
	return 0;
}

/* Links the present name of FILE to its new atom. The caller holds both locks. */
[[nodiscard]] static int link_name(struct fs_request *request, struct staging_file *file)
{
	char name[STAGING_NAME_SIZE], final[STAGING_NAME_SIZE], path[NESTED_PATH_SIZE];
	const struct named_atom atom = atom_of(file);

	/* The RELEASE of an empty file can arrive after the next writer's close. */
	if (in_draft_name(request->fs, file, name) < 0 || (atom.size == 0 && file->superseded))
		return 0;
	const bool stays_file = !file->regular && in_name_is_temporary(name, final) &&
				staging_file_shown(file);
	const bool is_durable = in_name_is_durable(name);
	int r = 0;
	if (file->is_draft)
		r = is_durable ? names_replace(request, name, &atom, file->expected)
			       : in_link_replace(request->fs, name, &atom);
	else if (is_durable)
		r = names_put_if(request, name, &atom, file->expected);
	else if (!stays_file)
		r = in_link_show(request->fs, file, &atom);
	if (r < 0) {
		const struct reterr why = request->err;
		return reterr_set(&request->err, r,
				  ".protofs/atoms/in/%s: the name cannot be stored: %s",
				  in_name_path(request->fs, name, path),
				  why.code == r ? why.text : strerror(-r));
	}
	in_draft_supersede(request->fs, name, file);
	if (is_durable && !stays_file)
		staging_hide(file->dir, name);
	names_changed(request->fs, name);
	return 0;
}

[[nodiscard]] static int append_and_link(struct fs_request *request, struct staging_file *file,
					 const char *name, bool reuses)
{
	int r = in_reconcile(request, file);
	if (r < 0)
		return r;
	naming_begin(&request->fs->naming);
	r = append_content(request, file, name, reuses);
	if (r == 0) {
		in_lock(request->fs);
		r = link_name(request, file);
		in_unlock(request->fs);
	}
	naming_end(&request->fs->naming, nullptr);
	return r;
}

/* Whether another member has changed the name between in_reconcile() and the update. */
static bool has_lost_race(struct fs_request *request, int r, unsigned *races)
{
	constexpr int RACES_MAX = 1000;

	if (r != -EEXIST || !names_are_sent(request) || ++*races == RACES_MAX)
		return false;
	request->err.code = 0;
	return true;
}

/* Appends the content as an atom, and links the name to it. The caller holds content_lock. */
[[nodiscard]] static int make_atom(struct fs_request *request, struct staging_file *file,
				   const char *name)
{
	char path[NESTED_PATH_SIZE];
	struct reterr why = {};

	int r = staging_file_check_whole(file, &why);
	if (r < 0 && !staging_file_shown(file))
		return reterr_set(
			&request->err, r,
			".protofs/atoms/in/%s is intact, but lacks its last change, since %s: repeat that change",
			in_name_path(request->fs, name, path), why.text);
	if (r < 0)
		return reterr_set(
			&request->err, r,
			".protofs/atoms/in/%s is incomplete, since %s: overwrite or remove it",
			in_name_path(request->fs, name, path), why.text);
	unsigned tries = 1, races = 0;
	do
		r = append_and_link(request, file, name,
				    file->regular && !file->is_prepared && tries == 1);
	while (has_lost_race(request, r, &races) || in_may_append_again(request, r, tries++));
	if (r < 0)
		return r;
	file->base = (struct staging_base){true, file->pointer, file->content.size};
	file->is_overwritten = false;
	file->has_pointer = true;
	file->settled = file->changes;
	return 0;
}

/* Appends modified content. RELEASE does not retry a failure. The caller holds content_lock. */
[[nodiscard]] static int settle(struct fs_request *request, struct staging_file *file)
{
	char name[STAGING_NAME_SIZE];
	if (file->settled == file->changes)
		return 0;
	/* The atom of an unlinked file would be unreachable. */
	if ((file->content.size == 0 && !file->regular) ||
	    in_draft_name(request->fs, file, name) < 0) {
		file->has_pointer = false;
		file->settled = file->changes;
		return 0;
	}
	int r = make_atom(request, file, name);
	if (r == -ECANCELED && request->progress.is_resumable)
		return r;
	if (r < 0)
		file->rejected = file->changes;
	if (r < 0 && file->is_draft)
		file->superseded = true;
	return r;
}

/* Releases content_lock, and the claim of a name that is stored or no longer open. */
static void unlock_settled(struct fs *fs, struct staging_file *file)
{
	struct staging_claim claim = {};

	if (file->claim.ticket != 0 && (file->base.exists || !staging_file_is_open(file))) {
		claim = file->claim;
		file->claim.ticket = 0;
	}
	mutex_unlock(&file->content_lock);
	in_unclaim(fs, claim);
}

/* Releases content_lock after settle(), and returns R. */
static int end_settle(struct fs_request *request, struct staging_file *file, int r)
{
	unlock_settled(request->fs, file);
	return file->is_draft ? in_await_aliases(request, r) : r;
}

/* For a truncation that no writer's close follows. */
[[nodiscard]] static int settle_now(struct fs_request *request, struct staging_file *file)
{
	mutex_lock(&file->content_lock);
	return end_settle(request, file,
			  staging_file_writers(file) == 0 ? settle(request, file) : 0);
}

static int read_origin(struct fs_request *request, const struct staging_origin *origin, void *data,
		       size_t size, uint64_t offset, struct slice *ret)
{
	const struct named_atom atom = {.pointer = origin->pointer, .size = origin->size};

	return origin->is_lost ? record_report_lost(request, &origin->pointer)
			       : record_read_atom(request, &atom, data, size, offset, ret);
}

/* A draft copies its record only when that is needed, which `touch` and `>` spare it. */
[[nodiscard]] static int load(struct fs_request *request, struct staging_file *file)
{
	uint8_t chunk[32 << 10];
	struct slice bytes = {};
	int r = 0;

	if (!file->is_draft)
		return 0;
	waiting_lock(&file->content_lock);
	for (uint64_t at = 0; file->unloaded && r == 0 && at < file->origin.size;
	     at += bytes.size) {
		request_block_unrepeatable(request);
		r = read_origin(request, &file->origin, chunk, sizeof(chunk), at, &bytes);
		if (r == 0)
			r = blob_write(&file->content, bytes.data, bytes.size, at);
	}
	file->unloaded = r < 0;
	mutex_unlock(&file->content_lock);
	return r;
}

static int file_open(struct fs_request *request, int flags, struct opened *ret)
{
	struct staging_file *file = staging_file_of(request->node);
	char name[STAGING_NAME_SIZE] = "";

	(void)in_draft_name(request->fs, file, name);
	const bool changes_draft = file->is_draft && open_changes(flags);
	int r = changes_draft ? in_allow(request, name) : 0;
	if (r == 0 && changes_draft) {
		r = in_draft_take(request, file, flags);
		if (r < 0)
			return r; /* the new redirect must stay */
	}
	if (r == 0)
		r = staging_file_open(request, flags, ret);
	if (r == 0 && file->regular && flags & O_TRUNC && ret->handle == STAGING_READER) {
		r = settle_now(request, file);
		if (r < 0)
			staging_file_release(file, flags);
	}
	in_draft_arrived(request, file, open_changes(flags));
	return r;
}

/*
 * Without new contents, no later close would pass the owner and the times on to the link. A file that
 * was released meanwhile no longer knows its name. After ESTALE, the kernel looks that up again.
 */
static int update_link(struct fs_request *request, struct staging_file *file,
		       const struct setting *setting)
{
	char name[STAGING_NAME_SIZE];
	struct entry link = {};
	int r = 0;

	waiting_lock(&file->content_lock);
	if (in_draft_name(request->fs, file, name) < 0)
		r = staging_file_is_open(file) ? 0 : -ESTALE;
	else if (file->settled == file->changes)
		r = in_find(request, name, &link);
	mutex_unlock(&file->content_lock);
	return r == 0 && S_ISLNK(link.attr.st_mode) ? record_set_link(request, link.id, setting)
						    : r;
}

static int file_setattr(struct fs_request *request, const uint64_t *handle,
			const struct setting *setting, struct entry *ret)
{
	struct staging_file *file = staging_file_of(request->node);
	const bool resizes = setting->valid & SET_SIZE;

	int r = resizes && setting->attr.st_size > 0 ? load(request, file) : 0;
	if (r == 0)
		r = staging_file_setattr(request, handle, setting, ret);
	if (r == 0 && file->regular)
		r = resizes ? settle_now(request, file) : update_link(request, file, setting);
	if (resizes && !handle)
		in_draft_arrived(request, file, true);
	return r;
}

static int file_read(struct fs_request *request, uint64_t handle, int flags, void *data,
		     size_t size, uint64_t offset, struct slice *ret)
{
	struct staging_file *file = staging_file_of(request->node);

	/* A reader gets a draft if the daemon cannot tell it from the writer. */
	if (file->is_draft && handle == STAGING_READER && request->pid == 0)
		return read_origin(request, &file->origin, data, size, offset, ret);
	const int r = load(request, file);
	return r < 0 ? r : staging_file_read(request, handle, flags, data, size, offset, ret);
}

static int file_write(struct fs_request *request, uint64_t handle, int flags, const void *data,
		      size_t size, uint64_t offset)
{
	struct staging_file *file = staging_file_of(request->node);
	pid_t process = request->pid;

	if (process != atomic_load(&file->last_writer) && request_process(request, &process) < 0)
		process = 0;
	const pid_t previous = atomic_exchange(&file->last_writer, process);
	if (previous != 0 && previous != process)
		file->is_mixed = true;
	staging_file_resume(file);
	const int r = load(request, file);
	return r < 0 ? r : staging_file_write(request, handle, flags, data, size, offset);
}

static int file_fsync(struct fs_request *request, uint64_t)
{
	struct staging_file *file = staging_file_of(request->node);
	request_block(request);
	mutex_lock(&file->content_lock);
	int r = settle(request, file);
	bool has_pointer = file->has_pointer;
	struct engine_pointer pointer = file->pointer;
	uint64_t end = pointer.offset + ENGINE_FRAME_HEADER_SIZE + atomic_load(&file->size);
	char name[STAGING_NAME_SIZE];
	const bool is_durable = names_are_sent(request) &&
				in_draft_name(request->fs, file, name) == 0 &&
				in_name_is_durable(name);
	r = end_settle(request, file, r);
	if (r < 0 || !has_pointer || is_durable)
		return r;

	struct engine_segment *segment = engine_segment_find(request->engine, &pointer.segment);
	if (!segment)
		return -EIO;
	/* With a stored name, this commits the atom too, in the same flush. */
	r = names_commit(request);
	if (r < 0)
		return r;
	r = change_commit(request, segment, end);
	struct engine_segment_info info;
	engine_segment_info(request->engine, segment, &info);
	if (r == 0 && info.length < end)
		return reterr_set(&request->err, -EIO,
				  ".protofs/atoms/in: a failover has lost the atom");
	return r;
}

int in_prepare(struct fs_request *request, uint64_t handle, struct in_prepare *call)
{
	struct staging_file *file = staging_file_of(request->node);
	char name[STAGING_NAME_SIZE];

	if (!request->node || request->node->view != &view_in_file)
		return -ENOTTY;
	if (handle == STAGING_READER)
		return -EBADF;
	if (!file->regular || staging_file_name(file, name) < 0 || in_name_is_durable(name))
		return -EINVAL;
	request_block(request);
	mutex_lock(&file->content_lock);
	file->is_prepared = true;
	file->has_condition = call->has_expected != 0;
	file->condition = call->expected;
	file->changes++; /* the atom of an earlier call may be lost */
	const int r = settle(request, file);
	call->pointer = file->pointer;
	call->format = file->format;
	return end_settle(request, file, r);
}

static bool has_failed(struct staging_file *file)
{
	waiting_lock(&file->content_lock);
	const bool failed = staging_file_check_whole(file, nullptr) < 0;
	mutex_unlock(&file->content_lock);
	return failed;
}

/* Whether the file is the caller's own work, so that the caller's death would leave it incomplete. */
static bool may_abort(const struct fs_request *request, const struct staging_file *file,
		      bool inherited)
{
	const pid_t writer = atomic_load(&file->last_writer);

	/* The output of a script is that of its children too, whereas the lines of a log are independent. */
	if (!inherited && (!file->is_log || writer == 0))
		return true;
	/* A child that merely holds the descriptor may be killed, as by SIGPIPE in a pipeline. */
	return writer != 0 && !file->is_mixed &&
	       !staging_file_is_inherited(request, (uint64_t)writer);
}

/* The atom is appended here, so O_SYNC takes effect here too. */
static int close_descriptor(struct fs_request *request, uint64_t handle)
{
	struct staging_file *file = staging_file_of(request->node);
	bool inherited = staging_file_is_inherited(request, handle);
	int r = 0;

	if (handle != STAGING_READER && may_abort(request, file, inherited) &&
	    staging_file_abort_if_killed(request) && file->copy != STAGING_COPY_INTACT)
		return 0;
	if (file->regular && file->size == 0 && !has_failed(file))
		return 0;
	if (!inherited && staging_file_is_synchronous(file))
		return file_fsync(request, handle);
	request_block(request);
	mutex_lock(&file->content_lock);
	if (inherited)
		file->inherited = file->changes;
	else
		r = settle(request, file);
	return end_settle(request, file, r);
}

static int file_flush(struct fs_request *request, uint64_t handle)
{
	const int r = close_descriptor(request, handle);

	if (handle != STAGING_READER)
		staging_file_of(request->node)->closed_ms = clock_now_ms();
	return r;
}

/* Runs at RELEASE, since invalidating a name during a create or rename would deadlock. */
static void drop_oldest(struct fs_request *request)
{
	char name[STAGING_NAME_SIZE];
	while (staging_drop_oldest(in_of(request->fs)->staging, name)) {
		request_block(request);
		names_changed(request->fs, name);
		fs_invalidate_entry(request->fs, NODE_ATOMS_IN, name);
	}
}

/* Appends what was written since the opener's close, unless it was already refused. */
static void file_release(struct fs_request *request, uint64_t handle, int flags)
{
	struct staging_file *file = staging_file_of(request->node);
	int r = 0;

	waiting_lock(&file->content_lock);
	if (file->settled != file->changes || file->is_draft)
		request_block(request);
	/* A log that was emptied does not wait for its appenders, which may keep it open for days. */
	const bool has_emptied = file->regular && file->is_log && file->size == 0 &&
				 !(flags & O_APPEND);
	/* Append before the release, after which the name can be evicted. */
	if (handle != STAGING_READER &&
	    (staging_file_writers(file) == 1 || file->inherited > file->settled || has_emptied) &&
	    file->rejected != file->changes)
		r = settle(request, file);
	if (r == -ECANCELED && request->progress.is_resumable) {
		mutex_unlock(&file->content_lock);
		return;
	}
	staging_file_release(file, flags);
	unlock_settled(request->fs, file);
	/* A lookup that waits for the end of the draft holds up the invalidation. */
	in_draft_closed(request->fs, file);
	if (file->is_draft)
		r = in_await_aliases(request, r);
	/* RELEASE cannot return an error. */
	if (r < 0 && request->err.code < 0)
		fs_report(request->fs, &request->err);
	drop_oldest(request);
}

const struct view view_in_file = {
	.name = "new atom",
	.getattr = staging_file_getattr,
	.setattr = file_setattr,
	.open = file_open,
	.read = file_read,
	.write = file_write,
	.flush = file_flush,
	.fsync = file_fsync,
	.release = file_release,
	.resume = view_always_resumes, /* if its node is kept (in.c) */
	.any_member = true,
};

static bool is_left(const struct staging_file *file)
{
	return file->inherited == file->changes && file->settled != file->changes &&
	       file->rejected != file->changes && atomic_load(&file->copy) == STAGING_COPY_INTACT;
}

int in_file_finish_all(struct fs *fs, struct reterr *err)
{
	struct fs_request request = {.fs = fs, .engine = fs_engine(fs)};
	struct staging_file *file;
	int result = 0;

	while ((file = staging_any_file(in_of(fs)->staging, is_left)) != nullptr ||
	       (file = in_draft_any(fs, is_left)) != nullptr) {
		node_ref(&file->node, 1);
		mutex_lock(&file->content_lock);
		int r = settle(&request, file);
		mutex_unlock(&file->content_lock);
		node_unref(fs_nodes(fs), &file->node, 1);
		if (r < 0 && result == 0)
			result = reterr_set(err, r, "%s",
					    request.err.code ? request.err.text : strerror(-r));
	}
	return result;
}
