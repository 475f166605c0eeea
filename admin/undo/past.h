/*
 * The versions that one path has had, as far as the journal knows them. A version ends with the first change
 * of a save. The further changes of that save, such as an editor's new file or a download's appends, leave
 * no versions of their own. The list begins after the last rename of a directory above the path.
 */
#ifndef PROTOFS_ADMIN_UNDO_PAST_H
#define PROTOFS_ADMIN_UNDO_PAST_H

#include "admin/undo/files.h"

struct past_version {
	const struct change *made;  /* the last change that led to it. nullptr: it is older */
	const struct change *ended; /* has its attributes. nullptr: it is the present one */
	bool exists;
	unsigned differences; /* from the next version; a set of enum difference */
};

/* Starts zeroed. It points into the changes. */
struct past {
	struct past_version *items; /* newest first, from the present one on */
	size_t count, capacity;
};

void past_done(struct past *past);
/* Replaces PAST, after commands_group(). PRESENT is nullptr if PATH is missing. -ENOMEM. */
[[nodiscard]] int past_list(const struct changes *changes, const char *path,
			    const struct stat *present, struct past *past);

/* A time after AFTER_NS and just before the change ENDED. It is a whole millisecond if possible. */
int64_t past_time_before(const struct change *ended, int64_t after_ns);
/* A time at which `revert --at` finds VERSION, which has ended. */
int64_t past_time(const struct past_version *version);

/* These are about the file or record just before the change ENDED. They fail with -ENOENT if it is not kept. */

[[nodiscard]] int past_stat(const struct undo_files *files, const struct change *ended,
			    struct version_attr *ret);
/* Returns a descriptor of a file that begins with its RET_SIZE bytes. -EINVAL: it has no contents. */
[[nodiscard]] int past_open(const struct undo_files *files, const struct change *ended,
			    uint64_t *ret_size);
/* Whether PATH, which has PRESENT, has its contents, mode and owner. */
bool past_is_present(struct undo_files *files, const struct change *ended, const char *path,
		     const struct stat *present);

#endif
