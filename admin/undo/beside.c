/* Puts the old versions of conflicting files beside the present ones, for `undo --keep-newer`. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "admin/history/companion.h"
#include "admin/undo/apply_records.h"
#include "admin/undo/plan_internal.h"
#include "base/array.h"
#include "base/fd.h"
#include "base/hash.h"
#include "base/os/dir_iter.h"

#define SUFFIX ".before-"

constexpr size_t TAIL_MAX = 16; /* of what a companion adds to a name, such as "-journal" */

/*
 * The suffix follows the first LENGTH bytes of NAME, so that a journal still finds its database. If those are
 * too many, they are cut alike for all companions, and a hash keeps them apart from similar names.
 */
static const char *name_beside(const struct undo_plan *plan, const char *name, size_t length,
			       char ret[static PATH_MAX])
{
	char suffix[32], hash[16] = "";

	(void)snprintf(suffix, sizeof(suffix), SUFFIX "%" PRIu64, plan->first->step->number);
	const size_t room = NAME_MAX - strlen(suffix);
	if (strlen(name) > room && strlen(name + length) > TAIL_MAX)
		length = strlen(name);
	size_t kept = length;
	if (length > room - TAIL_MAX) {
		(void)snprintf(hash, sizeof(hash), "~%08" PRIx32,
			       (uint32_t)hash64_of(name, length));
		kept = room - TAIL_MAX - strlen(hash);
		while (kept > 0 && ((uint8_t)name[kept] & 0xc0) == 0x80) /* within a character */
			kept--;
	}
	(void)snprintf(ret, PATH_MAX, "%.*s%s%s%s", (int)kept, name, hash, suffix, name + length);
	return ret;
}

/* If the directory of SLOT is gone, the first missing name on its path gets the suffix. */
static const char *path_beside(const struct undo_plan *plan, const struct slot *slot, size_t length,
			       char ret[static PATH_MAX])
{
	char path[PATH_MAX], head[PATH_MAX], name[PATH_MAX];
	const struct slot *first = slot;

	if (!trace_path(slot, TRACE_NOW, path))
		return nullptr;
	while (first->directory->is_gone)
		first = first->directory->slot;
	if (!trace_path(first, TRACE_NOW, head))
		return nullptr;
	const size_t end = strlen(head), whole = strlen(first->name);
	(void)name_beside(plan, first->name, first == slot ? length : whole, name);
	return snprintf(ret, PATH_MAX, "%.*s%s%s", (int)(end - whole), head, name, path + end) <
			       PATH_MAX
		       ? ret
		       : nullptr;
}

/* Makes the directories of BESIDE that stand for missing ones of SLOT. Only their old owners may enter. */
[[nodiscard]] static int make_directories(struct undo_plan *plan, const struct slot *slot,
					  const char *beside)
{
	char path[PATH_MAX];
	const char *name;
	size_t missing = 0;

	for (const struct slot *above = slot; above->directory->is_gone;
	     above = above->directory->slot)
		missing++;
	for (; missing > 0; missing--) {
		const struct change *removal = nullptr;
		const struct slot *above = slot;
		(void)snprintf(path, sizeof(path), "%s", beside);
		for (size_t i = 0; i < missing; i++, above = above->directory->slot) {
			removal = above->directory->removal;
			path[inventory_parent_length(path)] = '\0';
		}
		const int at = undo_files_at(&plan->files, path, &name);
		if (at < 0)
			return at;
		const int r = mkdirat(at, name, S_IRWXU) < 0 ? -errno : 0;
		if (r < 0 && r != -EEXIST)
			return r;
		if (r == 0 && removal && geteuid() == 0 &&
		    fchownat(at, name, removal->owner, removal->group, AT_SYMLINK_NOFOLLOW) < 0)
			return -errno;
	}
	return 0;
}

[[nodiscard]] static int note_copy(struct undo_plan *plan, const char *path)
{
	char *copy = strdup(path);

	if (copy && ARRAY_APPEND(&plan->copies, items, copy) == 0)
		return 0;
	free(copy);
	return -ENOMEM;
}

/* OWN is the file whose inode is INODE. The copy gets its name once it is complete. */
[[nodiscard]] static int copy_version(struct undo_plan *plan, int own, uint64_t inode,
				      const char *path)
{
	const struct version_of old = undo_version_before(plan_first_of_inode(plan, inode));
	char self[32];
	const char *name;
	struct stat st;

	CLEANUP(fd_close) int from = undo_version_open(&plan->files, &old, own);
	if (from < 0 || fstat(from, &st) < 0)
		return from < 0 ? from : -errno;
	const int at = undo_files_at(&plan->files, path, &name);
	CLEANUP(fd_close)
	int to = at < 0 ? -1 : openat(at, ".", O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600);
	if (to < 0)
		return at < 0 ? at : -errno;
	const int r = undo_copy(from, to, old.is_present ? (uint64_t)st.st_size : old.size);
	if (r < 0)
		return r;
	const bool has_owner = fchown(to, st.st_uid, st.st_gid) == 0;
	(void)snprintf(self, sizeof(self), "/proc/self/fd/%d", to);
	if (fchmod(to, st.st_mode & (has_owner ? ACCESSPERMS : S_IRWXU)) < 0 ||
	    (linkat(AT_FDCWD, self, at, name, AT_SYMLINK_FOLLOW) < 0 && errno != EEXIST))
		return -errno;
	return note_copy(plan, path);
}

/* Copies what was in SLOT before the selection. -ENOENT: that is not kept. */
[[nodiscard]] static int copy_slot(struct undo_plan *plan, struct slot *slot, size_t length)
{
	const struct trace_node *node = slot->claimant ? slot->claimant : slot->node;
	char path[PATH_MAX], beside[PATH_MAX];
	struct stat st;

	if (slot->is_copied || (node && (node->old != slot || (node->made && !slot->claimant) ||
					 !S_ISREG(node->mode))))
		return 0;
	slot->is_copied = true;
	if (!path_beside(plan, slot, length, beside) ||
	    !trace_path(node ? node->slot : slot, TRACE_NOW, path))
		return -ENOENT;
	CLEANUP(fd_close)
	int own = node && node->is_gone
			  ? openat(plan->files.kept, undo_kept_name(node->removal, path),
				   O_RDONLY | O_CLOEXEC)
			  : undo_files_open_path(&plan->files, path, O_RDONLY);
	if (own < 0 || fstat(own, &st) < 0 || !S_ISREG(st.st_mode))
		return -ENOENT;
	const int r = make_directories(plan, slot, beside);
	return r < 0 ? r : copy_version(plan, own, node ? node->inode : st.st_ino, beside);
}

[[nodiscard]] static int copy_companions(struct undo_plan *plan, const struct slot *main)
{
	CLEANUP(dir_iter_close) struct dir_iter iter = {};
	char path[PATH_MAX];
	const char *name;

	if (main->directory->is_gone) /* then each has a conflict of its own */
		return 0;
	const int at = trace_path(main, TRACE_NOW, path) ? undo_files_at(&plan->files, path, &name)
							 : -ENOENT;
	int r = at < 0 ? at : dir_iter_open(at, ".", &iter);
	while (dir_iter_next(&iter, &r)) {
		name = iter.name;
		if (!companion_extends(main->name, name) || strstr(name, SUFFIX))
			continue;
		struct slot *slot = trace_slot(&plan->trace, main->directory, slice_of_text(name));
		r = slot ? copy_slot(plan, slot, strlen(main->name)) : -ENOMEM;
		r = r == -ENOENT ? 0 : r; /* such as an index in shared memory */
	}
	return r;
}

[[nodiscard]] static int keep_record(struct undo_plan *plan, const struct action *action,
				     const struct slot *slot)
{
	CLEANUP(undo_records_done) struct undo_records records = {.plan = plan};
	char path[PATH_MAX];

	int r = path_beside(plan, slot, strlen(slot->name), path)
			? make_directories(plan, slot, path)
			: -ENOENT;
	if (r == 0)
		r = undo_records_add(&records, action, path);
	if (r == 0)
		r = undo_records_flush(&records);
	return r < 0 ? r : note_copy(plan, path);
}

[[nodiscard]] static int keep_one(struct undo_plan *plan, const struct action *action)
{
	const struct trace_node *node = action->node;
	struct slot *slot = node->old ? node->old : node->slot;

	if (action->name == NAME_RETURNS && change_is_of_record(node->removal))
		return keep_record(plan, action, slot);
	if (!S_ISREG(node->mode) || (action->name != NAME_RETURNS && !action->restores_contents &&
				     action->conflict != CONFLICT_COMPANION))
		return 0;
	struct slot *main = plan_main_file(plan, slot);
	if (!main)
		return copy_slot(plan, slot, strlen(slot->name));
	if (main->is_copied)
		return copy_slot(plan, slot, strlen(main->name));
	int r = copy_slot(plan, main, strlen(main->name));
	if (r == 0)
		r = copy_slot(plan, slot, strlen(main->name));
	return r < 0 ? r : copy_companions(plan, main);
}

int undo_keep_beside(struct undo_plan *plan, struct reterr *err)
{
	char shown[SUBJECT_SHOWN_SIZE];

	for (size_t i = 0; i < plan->count; i++) {
		struct action *action = plan->actions[i];
		const int r = action->conflict ? keep_one(plan, action) : 0;
		if (r == -ENOENT)
			action->conflict = CONFLICT_NOT_KEPT;
		else if (r < 0)
			return reterr_set(
				err, r, "the old version of '%.300s' cannot be copied: %s",
				undo_show(plan->subject, action->old_path, shown), strerror(-r));
	}
	return plan->copies.count > 0 ? undo_sync(plan, err) : 0;
}
