/* Lists and formats the file locks of a cluster. */
#include "status/locks.h"

#include <inttypes.h>
#include <string.h>

#include "base/text/json_writer.h"
#include "base/text/utf8.h"
#include "tree/hidden.h"
#include "tree/records/nested.h"
#include "tree/update/locks.h"

const char *const lock_kind_names[LOCK_KINDS] = {"fcntl", "flock", "mapping", "name"};

/* ---- Listing --------------------------------------------------------------------------------- */

struct listing {
	struct locks_status *status;
	bool wants_tokens;
};

static bool add_lock(void *arg, uint64_t inode, const struct file_lock *lock)
{
	const struct listing *listing = arg;
	struct locks_status *status = listing->status;

	if (lock_is_token(lock->kind) != listing->wants_tokens)
		return true;
	status->total++;
	if (status->count < LOCKS_SHOWN_MAX)
		status->shown[status->count++] = (struct shown_lock){
			.node = registration_node(lock->owner), .inode = inode, .lock = *lock};
	return true;
}

[[nodiscard]] static int append_path(struct tree *tree, uint64_t inode, struct buf *out)
{
	char nested[NESTED_PATH_SIZE];

	if (!tree_holds_names(inode))
		return tree_path(tree, inode, out);
	const int r = nested_path(tree, inode, "", nested);
	return r < 0 ? r : buf_printf(out, ".protofs/atoms/by-name/%s", nested);
}

/* A name may contain a newline, a terminal's escape, or bytes that JSON does not allow. */
static void find_path(struct tree *tree, struct shown_lock *shown)
{
	CLEANUP(buf_done)
	struct buf path = {.max = LOCK_PATH_SIZE}, text = {.max = LOCK_PATH_SIZE - 1};

	if (!tree_may_wait_for_cloud(tree) && append_path(tree, shown->inode, &path) == 0 &&
	    buf_append(&path, "", 1) == 0 &&
	    utf8_append_escaped(&text, (const char *)path.data) == 0 && text.size > 0)
		memcpy(shown->path, text.data, text.size);
}

void locks_status_load(struct tree *tree, struct locks_status *ret)
{
	*ret = (struct locks_status){.is_known = false};
	if (tree_locks_each(tree, add_lock, &(struct listing){ret, false}) < 0 ||
	    tree_locks_each(tree, add_lock, &(struct listing){ret, true}) < 0)
		return;
	ret->is_known = true;
	for (unsigned i = 0; i < ret->count; i++)
		find_path(tree, &ret->shown[i]);
}

/* ---- Formats --------------------------------------------------------------------------------- */

[[nodiscard]] static int text_extent(const struct file_lock *lock, struct buf *out)
{
	const char *mode = lock->mode == LOCK_MODE_EXCLUSIVE ? "exclusive" : "shared";

	if (lock->kind == LOCK_KIND_MAPPING)
		return buf_append_text(out, "mapping token of");
	if (lock->pid == LOCK_PID_KEPT)
		return buf_append_text(out, "frequent locks on");
	if (lock->kind == LOCK_KIND_NAME)
		return buf_printf(out, "%s flock on a record in", mode);
	if (lock->kind == LOCK_KIND_FLOCK)
		return buf_printf(out, "%s flock on", mode);
	if (lock->last != LOCK_END)
		return buf_printf(out, "%s lock on bytes %" PRIu64 "-%" PRIu64 " of", mode,
				  lock->first, lock->last);
	return lock->first == 0
		       ? buf_printf(out, "%s lock on", mode)
		       : buf_printf(out, "%s lock from byte %" PRIu64 " of", mode, lock->first);
}

static uint32_t process_of(const struct file_lock *lock)
{
	return lock->pid == LOCK_PID_KEPT ? 0 : lock->pid;
}

[[nodiscard]] static int text_lock(const struct shown_lock *shown, const char *label,
				   struct buf *out)
{
	int r = buf_printf(out, "%-10s member %" PRIu32, label, shown->node);

	if (r == 0 && process_of(&shown->lock) != 0)
		r = buf_printf(out, ", process %" PRIu32, shown->lock.pid);
	if (r == 0)
		r = buf_append_text(out, ": ");
	if (r == 0)
		r = text_extent(&shown->lock, out);
	if (r < 0)
		return r;
	return shown->path[0] ? buf_printf(out, " '%s'\n", shown->path)
			      : buf_printf(out, " inode %" PRIu64 "\n", shown->inode);
}

int locks_as_text(const struct locks_status *status, struct buf *out)
{
	int r = 0;

	if (!status->is_known)
		return 0;
	for (unsigned i = 0; r == 0 && i < status->count; i++)
		r = text_lock(&status->shown[i], i == 0 ? "locks" : "", out);
	if (r == 0 && status->total > status->count)
		r = buf_printf(out, "%-10s and %" PRIu64 " more\n", "",
			       status->total - status->count);
	return r;
}

static void json_lock(const struct shown_lock *shown, struct json_writer *w)
{
	json_open(w, JSON_MAP);
	json_name_uint(w, "node", shown->node);
	json_name_uint(w, "pid", process_of(&shown->lock));
	json_name_string(w, "kind", lock_kind_names[shown->lock.kind]);
	json_name_bool(w, "exclusive", shown->lock.mode == LOCK_MODE_EXCLUSIVE);
	json_name_uint(w, "start", shown->lock.first);
	json_name_uint(w, "length",
		       shown->lock.last == LOCK_END ? 0 : shown->lock.last - shown->lock.first + 1);
	json_name_uint(w, "inode", shown->inode);
	json_name_string(w, "path", shown->path[0] ? shown->path : nullptr);
	json_close(w, JSON_MAP);
}

void locks_as_json(const struct locks_status *status, struct json_writer *w)
{
	if (!status->is_known)
		return;
	json_key(w, "locks");
	json_open(w, JSON_MAP);
	json_name_uint(w, "total", status->total);
	json_key(w, "held");
	json_open(w, JSON_ARRAY);
	for (unsigned i = 0; i < status->count; i++)
		json_lock(&status->shown[i], w);
	json_close(w, JSON_ARRAY);
	json_close(w, JSON_MAP);
}
