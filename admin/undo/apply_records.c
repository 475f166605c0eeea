/* See apply_records.h. */
#include "admin/undo/apply_records.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "admin/branch/stage.h"
#include "admin/target/mount.h"
#include "base/clock.h"
#include "codec/text.h"
#include "fs/update/links.h"
#include "tree/snapshot/snapshot_atoms.h"

static void clear(struct undo_records *self)
{
	while (self->count > 0)
		free(self->paths[--self->count]);
}

void undo_records_done(struct undo_records *self)
{
	clear(self);
	records_close(&self->records);
}

/* For a user who may not make the call. The link has another name until it has its mode. */
[[nodiscard]] static int put_one(struct undo_records *self, const struct records_link *link)
{
	const struct timespec times[] = {{.tv_nsec = UTIME_OMIT},
					 clock_timespec_of(link->attr.mtime_ns)};
	const int views = target_mount_of(self->plan->subject->target)->top;
	const size_t length = inventory_parent_length(link->name);
	char in[PATH_MAX], staged[PATH_MAX], path[PATH_MAX], target[NAMES_TARGET_SIZE];

	(void)names_target(&link->pointer, nested_depth(slice_of_text(link->name)), target);
	(void)snprintf(in, sizeof(in), "atoms/in/%.*s/" STAGE_PREFIX "%.200s", (int)length,
		       link->name, link->name + length + (length > 0));
	(void)snprintf(staged, sizeof(staged), "atoms/by-name/%.4000s", in + strlen("atoms/in/"));
	(void)snprintf(path, sizeof(path), "atoms/by-name/%s", link->name);
	(void)unlinkat(views, staged, 0); /* from a killed attempt */
	if (symlinkat(target, views, in) == 0 &&
	    fchmodat(views, staged, link->attr.mode & ACCESSPERMS, 0) == 0 &&
	    utimensat(views, staged, times, 0) == 0 && renameat(views, staged, views, path) == 0)
		return 1;
	const int r = -errno;
	(void)unlinkat(views, staged, 0);
	return r;
}

int undo_records_flush(struct undo_records *self)
{
	int r = self->records || self->count == 0
			? 0
			: records_open(self->plan->subject->target, &self->unused, &self->records);

	for (size_t done = 0; r >= 0 && done < self->count; done += (size_t)r) {
		r = records_put_links(self->records, self->links + done, self->count - done);
		if (r == -EACCES || r == -EPERM)
			r = put_one(self, &self->links[done]);
	}
	clear(self);
	return r < 0 ? r : 0;
}

int undo_records_add(struct undo_records *self, const struct action *action, const char *path)
{
	const bool is_touched = action->replaces || self->plan->options.touches;
	struct records_link *link = &self->links[self->count];

	*link = (struct records_link){
		.attr = {.mtime_ns = is_touched ? (int64_t)clock_wall_ns() : action->mtime_ns,
			 .mode = action->mode,
			 .uid = action->owner,
			 .gid = action->group}};
	const int r =
		text_parse_pointer((const char *)action->node->removal->data.data, &link->pointer);
	if (r < 0)
		return r;
	link->name = self->paths[self->count] = strdup(path + sizeof(TREE_RECORDS_PATH));
	if (!link->name)
		return -ENOMEM;
	return ++self->count == BATCH_ITEMS_MAX ? undo_records_flush(self) : 0;
}
