/* Reaches the present files, records and victims through the mount. It follows no symbolic link. */
#ifndef PROTOFS_ADMIN_UNDO_FILES_H
#define PROTOFS_ADMIN_UNDO_FILES_H

#include <sys/stat.h>

#include "admin/export/entry.h"
#include "admin/history/subject.h"
#include "admin/undo/changes.h"

/* Starts zeroed. */
struct undo_files {
	const struct subject *subject;
	int top, kept; /* O_PATH */
	/* The directory that was used last. */
	int directory;
	char path[PATH_MAX];
};

[[nodiscard]] int undo_files_open(struct undo_files *files, const struct subject *subject);
void undo_files_done(struct undo_files *files);
/* Call after a directory has moved or gone. */
void undo_files_forget(struct undo_files *files);

/* Returns an O_PATH descriptor of the directory of PATH, valid until the next call, or -errno. */
[[nodiscard]] int undo_files_at(struct undo_files *files, const char *path, const char **ret_name);
/* As openat(2) with O_NOFOLLOW. Returns a descriptor or -errno. */
[[nodiscard]] int undo_files_open_path(struct undo_files *files, const char *path, int flags);
[[nodiscard]] int undo_files_stat(struct undo_files *files, const char *path, struct stat *ret);
/* Whether the file at PATH, which has ST, is the one that the journal calls INODE. */
bool undo_files_is(struct undo_files *files, const char *path, const struct stat *st,
		   uint64_t inode);

/* Returns RET: PATH as this user would type it, from the working directory if it lies below that. */
const char *undo_show(const struct subject *subject, const char *path,
		      char ret[static SUBJECT_SHOWN_SIZE]);

constexpr int KEPT_NAME_SIZE = 24;
/* Returns RET: the name in FILES->KEPT of the inode or copy of CHANGE. */
const char *undo_kept_name(const struct change *change, char ret[static KEPT_NAME_SIZE]);

/* Adds the extended attributes of the directory that REMOVAL has removed to RET. */
[[nodiscard]] int undo_kept_xattrs(const struct undo_files *files, const struct change *removal,
				   struct export_entry *ret);

/* The contents that a file had at some time: the first SIZE bytes of another one. */
struct version_of {
	const struct change *copy; /* whose victim has them. nullptr: the file itself still does */
	uint64_t size;
	bool is_present; /* nothing has been written since, so SIZE is not set */
	bool is_lost;
};

/* The contents just before FROM, which may be any change of the file, or nullptr for the present. */
struct version_of undo_version_before(const struct change *from);
/* Returns a descriptor from which VERSION can be read, or -errno. OWN is one of the file itself. */
[[nodiscard]] int undo_version_open(const struct undo_files *files,
				    const struct version_of *version, int own);
/* Whether the files A and B begin with the same SIZE bytes. False after an error. */
bool undo_same_bytes(int a, int b, uint64_t size);
/* Writes the first SIZE bytes of FROM to the empty file TO, and shares them where it can. */
[[nodiscard]] int undo_copy(int from, int to, uint64_t size);

#endif
