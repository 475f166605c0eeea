/* Collects the changes of a path, and joins those of each save; see past.h. */
#include "admin/undo/past.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#include "admin/history/moment.h"
#include "admin/target/mount.h"
#include "base/array.h"
#include "base/clock.h"
#include "base/fd.h"
#include "fs/update/links.h"

constexpr int64_t PAUSE_NS = SECOND_NS;
constexpr int64_t SAVE_MAX_NS = 300 * (int64_t)SECOND_NS; /* a busy writer never pauses */

struct events {
	const struct change **items; /* newest first */
	size_t count, capacity;
};

void past_done(struct past *past)
{
	free(past->items);
	*past = (struct past){};
}

static bool arrives(const struct change *change)
{
	return change->kind == JOURNAL_ADDED || change->kind == JOURNAL_MOVED_TO;
}

static bool leaves(const struct change *change)
{
	return change->kind == JOURNAL_REMOVED || change->kind == JOURNAL_MOVED_FROM;
}

/* A file can also change through another link, and come with its directory. */
[[nodiscard]] static int collect(const struct changes *changes, const char *path,
				 const struct stat *present, struct events *ret)
{
	uint64_t inode = present ? present->st_ino : 0;
	bool exists = present;

	for (size_t i = changes->count; i-- > 0;) {
		const struct change *change = changes->items[i];
		const bool is_here = strcmp(change->path, path) == 0;
		const bool is_above = !is_here && S_ISDIR(change->mode) &&
				      inventory_is_within(path, change->path);
		if (is_above &&
		    (change->kind == JOURNAL_MOVED_FROM || change->kind == JOURNAL_MOVED_TO))
			break;
		if (!is_here &&
		    !(exists &&
		      (is_above ? change->kind == JOURNAL_ADDED
				: change->inode == inode && !arrives(change) && !leaves(change))))
			continue;
		if (ARRAY_APPEND(ret, items, change) < 0)
			return -ENOMEM;
		exists = !arrives(change);
		inode = change->inode;
	}
	return 0;
}

static bool has_read_nothing(const struct step *before, const struct step *step)
{
	return step->count > 0 && before->chain->reads == step->chain->reads &&
	       !author_leads_terminal(step->chain);
}

/* Whether CHANGE belongs to the save that has begun with FIRST, and whose last change so far is LAST. */
static bool continues(const struct change *first, const struct change *last,
		      const struct change *change)
{
	if (!steps_share_process(last->step, change->step))
		return false;
	if (step_undoes(change->step))
		return true;
	if (leaves(change) || change->flags & JOURNAL_KEPT ||
	    change->time_ns - first->time_ns > SAVE_MAX_NS)
		return false;
	const bool writes = change->kind == JOURNAL_WRITTEN;
	const bool fills = first->kind == JOURNAL_WRITTEN && first->flags & JOURNAL_KEPT &&
			   (first->step->command == change->step->command ||
			    has_read_nothing(first->step, change->step));
	if (writes && (change->size == 0 || fills))
		return true;
	if (!writes && strcmp(step_program(last->step), step_program(change->step)) != 0)
		return false; /* a shell has executed its last command */
	return change->time_ns - MAX(last->time_ns, arrives(change) ? 0 : change->mtime_ns) <
	       PAUSE_NS;
}

static unsigned differences_of(const struct change *change)
{
	if (change->kind == JOURNAL_XATTR)
		return DIFFERS_IN_XATTRS;
	if (change->kind != JOURNAL_ATTRIBUTES)
		return DIFFERS_IN_CONTENTS;
	return (change->flags & JOURNAL_MODE ? DIFFERS_IN_MODE : 0U) |
	       (change->flags & JOURNAL_OWNER ? DIFFERS_IN_OWNER : 0U) |
	       (change->flags & JOURNAL_MTIME ? DIFFERS_IN_MTIME : 0U);
}

int past_list(const struct changes *changes, const char *path, const struct stat *present,
	      struct past *past)
{
	const struct change *last = nullptr;
	struct events events = {};

	past->count = 0;
	int r = collect(changes, path, present, &events);
	for (size_t i = events.count; r == 0 && i-- > 0; last = events.items[i]) {
		const struct change *change = events.items[i];
		if (!last || !continues(past->items[past->count - 1].ended, last, change))
			r = ARRAY_APPEND(
				past, items,
				(struct past_version){last, change, .exists = !arrives(change)});
		if (r == 0)
			past->items[past->count - 1].differences |= differences_of(change);
	}
	free((void *)events.items);
	if (r == 0)
		r = ARRAY_APPEND(past, items, (struct past_version){last, .exists = present});
	for (size_t i = 0; i < past->count / 2; i++) {
		const struct past_version older = past->items[i];
		past->items[i] = past->items[past->count - 1 - i];
		past->items[past->count - 1 - i] = older;
	}
	return r;
}

/* ---- Times ----------------------------------------------------------------------------------- */

/* A whole second means more than an instant to --at. */
int64_t past_time_before(const struct change *ended, int64_t after_ns)
{
	const int64_t last_ns = ended->time_ns - 1, round_ns = last_ns - last_ns % MILLISECOND_NS;

	return round_ns > MAX(after_ns, ended->mtime_ns) && round_ns % SECOND_NS != 0 ? round_ns
										      : last_ns;
}

int64_t past_time(const struct past_version *version)
{
	return past_time_before(version->ended, version->made ? version->made->time_ns : 0);
}

/* ---- Contents -------------------------------------------------------------------------------- */

/* Returns the directory in which RET_NAME leads to the contents. */
static int locate(const struct undo_files *files, const struct change *ended,
		  const struct version_of *contents, char ret_name[static PATH_MAX])
{
	if (change_is_of_record(ended) && ended->kind != JOURNAL_XATTR) {
		(void)snprintf(ret_name, PATH_MAX, "atoms/%s", (const char *)ended->data.data);
		return target_mount_of(files->subject->target)->top;
	}
	(void)undo_kept_name(contents->copy ? contents->copy : ended, ret_name);
	return files->kept;
}

/* Only the entry of a write or of a new time is sure to have the time of the last write. */
static int64_t mtime_before(const struct change *ended, const struct stat *file)
{
	if (!S_ISREG(ended->mode))
		return ended->mtime_ns;
	for (const struct change *change = ended; change; change = change->next_of_inode)
		if (change->kind == JOURNAL_WRITTEN || change->flags & JOURNAL_MTIME)
			return change->mtime_ns;
	return moment_ns_of(file->st_mtim);
}

int past_stat(const struct undo_files *files, const struct change *ended, struct version_attr *ret)
{
	const struct version_of contents = undo_version_before(ended);
	char name[PATH_MAX];
	struct stat st = {};

	const int at = locate(files, ended, &contents, name);
	if (contents.is_lost)
		return -ENOENT;
	if (!S_ISDIR(ended->mode) && fstatat(at, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	*ret = (struct version_attr){
		.size = contents.is_present ? (uint64_t)st.st_size : contents.size,
		.mtime_ns = mtime_before(ended, &st),
		.mode = change_is_of_record(ended) ? links_record_mode(ended->mode) : ended->mode,
		.uid = ended->owner,
		.gid = ended->group};
	return 0;
}

int past_open(const struct undo_files *files, const struct change *ended, uint64_t *ret_size)
{
	const struct version_of contents = undo_version_before(ended);
	struct version_attr attr = {};
	char name[PATH_MAX];

	const int r = past_stat(files, ended, &attr);
	if (r < 0 || !S_ISREG(attr.mode))
		return r < 0 ? r : -EINVAL;
	const int at = locate(files, ended, &contents, name);
	const int fd = openat(at, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
	if (fd < 0)
		return -errno;
	*ret_size = attr.size;
	return fd;
}

bool past_is_present(struct undo_files *files, const struct change *ended, const char *path,
		     const struct stat *present)
{
	struct version_attr attr = {};

	if (past_stat(files, ended, &attr) < 0 || attr.mode != present->st_mode ||
	    attr.size != (uint64_t)present->st_size)
		return false;
	if (change_is_of_record(ended))
		return undo_files_is(files, path, present, ended->inode);
	if (attr.uid != present->st_uid || attr.gid != present->st_gid)
		return false;
	if (!undo_version_before(ended).copy && undo_files_is(files, path, present, ended->inode))
		return true;
	CLEANUP(fd_close) int old = past_open(files, ended, &attr.size);
	CLEANUP(fd_close) int now = old < 0 ? -1 : undo_files_open_path(files, path, O_RDONLY);
	return now >= 0 && undo_same_bytes(old, now, attr.size);
}
