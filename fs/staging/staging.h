/*
 * A staging directory holds files until they are converted: to atoms in atoms/in, to pieces
 * of a copy in .protofs/data. This module manages names and contents. The files' view converts them, in its flush,
 * fsync and release operations.
 *
 * A name refers first to a struct staging_file, and later to the node of the result. The file keeps
 * its name until an unlink or rename, so a later write through a descriptor can replace the result.
 * If the result is kept elsewhere, the name is hidden instead, and disappears at the last close.
 *
 * Lock order: a file's content_lock, then the directory's lock. content_lock is held across engine
 * calls, so call request_block() first, or use waiting_lock(). 
 */
#ifndef PROTOFS_FS_STAGING_STAGING_H
#define PROTOFS_FS_STAGING_STAGING_H

#include <stdatomic.h>

#include "base/lock.h"
#include "engine/engine.h"
#include "fs/core/node/name_key.h"
#include "fs/core/view.h"
#include "fs/staging/blob.h"

struct staging;
struct staging_name;

/*
 * The copy that fills a file. The content is converted only if the copy is INTACT and has no gap.
 *
 *   INTACT --a writer is killed--> ABORTED --open for writing, or emptying--> REOPENED
 *      ^                                                                          |
 *      +---------------- a write: the copy is resumed or repeated ----------------+
 *
 * A kill aborts nothing while another process has the file open for writing, since its writes would be lost too.
 *
 * Once the request of a killed process blocks, it may be answered early and overtaken by the next
 * one. So a request changes the state before it blocks.
 */
enum staging_copy { STAGING_COPY_INTACT, STAGING_COPY_ABORTED, STAGING_COPY_REOPENED };

/* The range that holds all failed writes which were not repeated. Zeroed: there are none. */
struct staging_gap {
	uint64_t start, end;
	int error;
};

/* The record from which a draft of atoms/by-name has started. */
struct staging_origin {
	struct engine_pointer pointer;
	uint64_t size, inode_number, name_hash;
	bool is_lost;
};

/* With writers=any: the stored record that a file extends or modifies (fs/atoms/in_shared.c). */
struct staging_base {
	bool exists;
	struct engine_pointer pointer;
	uint64_t size;
};

/* Likewise: the lock on the name of a new record. Zeroed: there is none. */
struct staging_claim {
	uint64_t directory, ticket;
};

struct staging_file {
	struct node node; /* first */
	struct staging *dir;
	atomic_uint_least64_t size; /* of the content; readable without content_lock */
	_Atomic enum staging_copy copy;
	_Atomic pid_t last_writer; /* atoms/in: a process, or 0 if unknown */
	/* These two last until no descriptor is open for writing. */
	atomic_bool is_mixed; /* atoms/in: several processes have written */
	atomic_bool is_log;   /* it was opened for appending, and not to resume a copy */

	/* For atoms/by-name. */
	atomic_bool regular;    /* it was opened there for writing */
	atomic_bool superseded; /* its name has other contents, which a new writer must start from */
	atomic_bool is_taken;   /* a writer has opened this draft */
	atomic_uint_least64_t closed_ms; /* when a writer last closed a descriptor */
	bool is_draft;                   /* immutable, as is ORIGIN */
	struct staging_origin origin;

	/* Protects the fields up to WAS_EMPTIED. */
	struct mutex content_lock;
	struct blob content;
	bool unloaded;    /* a draft has not yet copied its origin into CONTENT */
	uint64_t changes; /* how often the content was changed */
	uint64_t settled; /* the value of CHANGES when the view last processed the content */
	struct staging_gap gap;
	uint64_t inherited; /* atoms/in: the value of CHANGES when a process that had not opened the file closed it */
	/* atoms/in: the atom that the content became, if HAS_POINTER */
	bool has_pointer;
	struct engine_pointer pointer;
	uint8_t format;    /* that its content has last been valid in */
	uint64_t rejected; /* the value of CHANGES when the content was refused */
	struct staging_base base;
	struct staging_claim claim;
	uint64_t expected;  /* atoms/in: the link that the content is about to replace */
	bool is_prepared;   /* by IN_PREPARE, so a rename keeps its atom */
	bool has_condition; /* that rename must replace the atom CONDITION */
	struct engine_pointer condition;
	bool is_overwritten; /* since BASE was set, it has had a change other than an append */
	bool was_emptied;

	/* The directory's lock protects the remaining fields. */
	struct staging_name *name;
	unsigned opens;   /* open descriptors */
	unsigned writers; /* of these, the ones open for writing */
	bool synchronous; /* one of them was opened with O_SYNC */
	bool is_shared;   /* they belong to several processes */
	uint64_t opener;  /* the handle of the last one */
	mode_t mode;
	uid_t uid;
	gid_t gid;
	uint64_t mtime_ns;
};

static inline struct staging_file *staging_file_of(struct node *node)
{
	return (struct staging_file *)node;
}

struct staging_options {
	enum node_fixed id;                  /* of the directory */
	const struct view *directory, *file; /* borrowed */
	size_t names_max;
	size_t done_max;   /* limit of converted names: see staging_drop_oldest() */
	uint64_t size_max; /* of a file */
	mode_t mode;       /* initial mode of the directory */
	bool ephemeral;    /* only its name and its descriptors keep a file: see struct node */
	/* Returns 0 if a file may get NAME, else -errno. nullptr allows any name. */
	int (*allow)(struct fs_request *request, const char *name);
	/* Returns 0 if a write may end at offset END, else -errno. Called with content_lock. */
	int (*admit)(struct fs_request *request, uint64_t end);
};

/* Creates the directory and adds it to the mount. -ENOMEM. */
[[nodiscard]] int staging_new(struct fs *fs, const struct staging_options *options,
			      struct staging **ret);
/* Adds it to the mount again, in a later role. */
void staging_resume(struct staging *dir);
/* Forgets all names. Files that the kernel still refers to stay, without a name. Accepts nullptr. */
void staging_free(struct staging *dir);

/* ---- Operations for the view of the directory ----------------------------------------------- */

int staging_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret);
/* Sets mode and time of the directory, until the unmount. `rsync -a` does that. The owner does not change. */
int staging_setattr(struct fs_request *request, const uint64_t *handle,
		    const struct setting *setting, struct entry *ret);
int staging_lookup(struct fs_request *request, const char *name, struct entry *ret);
int staging_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
		    struct listing *listing);
/* Lists the names of the request's directory after OFFSET, and returns whether all of them fit. */
bool staging_list(struct fs_request *request, uint64_t offset, struct listing *listing);
int staging_create(struct fs_request *request, const char *name, mode_t mode, int flags,
		   struct entry *ret, struct opened *ret_opened);
/* tar uses mknod(2) for files with extended attributes. */
int staging_mknod(struct fs_request *request, const char *name, mode_t mode, dev_t device,
		  struct entry *ret);
int staging_unlink(struct fs_request *request, const char *name);
int staging_rename(struct fs_request *request, const char *from, const char *to, unsigned flags);

/* ---- What views of files need; all but getattr may block ------------------------------------ */

int staging_file_getattr(struct fs_request *request, const uint64_t *handle, struct entry *ret);
int staging_file_setattr(struct fs_request *request, const uint64_t *handle,
			 const struct setting *setting, struct entry *ret);
int staging_file_open(struct fs_request *request, int flags, struct opened *ret);
int staging_file_read(struct fs_request *request, uint64_t handle, int flags, void *data,
		      size_t size, uint64_t offset, struct slice *ret);
int staging_file_write(struct fs_request *request, uint64_t handle, int flags, const void *data,
		       size_t size, uint64_t offset);
/*
 * The handle of an open file is the id of the process that opened it for writing, 0 if that is unknown, or STAGING_READER.
 * The file is complete when that process closes it. A child that inherited the descriptor closes it when the child ends,
 * which says nothing about the file.
 */
constexpr uint64_t STAGING_READER = UINT64_MAX;
/* Whether REQUEST comes from another process than the one that opened HANDLE. False if that is unknown. */
bool staging_file_is_inherited(const struct fs_request *request, uint64_t handle);
/* Call in FLUSH, before it blocks. Returns whether the caller was killed, and then aborts a copy that is not shared. */
bool staging_file_abort_if_killed(const struct fs_request *request);
/* Call in WRITE, before it blocks, if a process that has survived the killed writer may complete the file. */
void staging_file_resume(struct staging_file *file);
/* Returns 0, or why the content is incomplete. WHY can be nullptr. The caller holds content_lock. */
[[nodiscard]] int staging_file_check_whole(const struct staging_file *file, struct reterr *why);
/* What stat(2) shows of it. */
void staging_file_attr(struct staging_file *file, struct stat *ret);
/* Whether the file's name still leads to the file: it was not unlinked, and did not become something else. */
bool staging_file_shown(struct staging_file *file);
/* Descriptors open for writing. */
unsigned staging_file_writers(struct staging_file *file);
bool staging_file_is_synchronous(struct staging_file *file);
/* A file without a name, with one reference. -ENOMEM, -ENOSPC too many nodes. */
[[nodiscard]] int staging_file_new(struct fs_request *request, struct staging *dir, mode_t mode,
				   struct staging_file **ret);
/* Counts a descriptor with O_RDONLY, and returns FILE. */
struct staging_file *staging_file_hold(struct staging_file *file);
bool staging_file_is_open(struct staging_file *file);
/* Call this for each descriptor that is closed. */
void staging_file_release(struct staging_file *file, int flags);

/* ---- Names ---------------------------------------------------------------------------------- */

constexpr int STAGING_NAME_SIZE = NAME_KEY_SIZE; /* in atoms/in, a name is a key */

/* The file's name; -ENOENT it has none. */
[[nodiscard]] int staging_file_name(struct staging_file *file, char name[static STAGING_NAME_SIZE]);

/*
 * Points the name of FILE at NODE, and takes over the reference to NODE. Returns false, leaving the
 * reference with the caller, if FILE has no name.
 */
[[nodiscard]] bool staging_replace(struct staging_file *file, struct node *node);
/* The same for NAME. Returns false if NAME is absent, or its file has not been converted. */
[[nodiscard]] bool staging_replace_result(struct staging *dir, const char *name, struct node *node);

/* Returns the node of NAME with a new reference, or nullptr if it is absent or hidden. */
struct node *staging_find(struct staging *dir, const char *name);
/* Returns the file of NAME with a new reference, if NAME shows it or it is open. Otherwise nullptr. */
struct staging_file *staging_find_file(struct staging *dir, const char *name);
/* The same with staging_file_hold(), which keeps a hidden name. */
struct staging_file *staging_hold(struct staging *dir, const char *name);

/* Returns how many names there are, and the first one in RET. */
size_t staging_count(struct staging *dir, char ret[static STAGING_NAME_SIZE]);

/* Returns how many names refer to a result instead of a file. */
size_t staging_count_done(struct staging *dir);

/*
 * If more than DONE_MAX names are converted, removes the oldest that is not open, and copies it to
 * RET. Returns whether a name was removed.
 */
[[nodiscard]] bool staging_drop_oldest(struct staging *dir, char ret[static STAGING_NAME_SIZE]);

/* Returns the first named file for which MATCH returns true, or nullptr. Only at the unmount, since it takes no reference. */
struct staging_file *staging_any_file(struct staging *dir,
				      bool (*match)(const struct staging_file *file));

/* Whether a file whose name has that HASH is open for appending. Visits all names. */
bool staging_has_log(struct staging *dir, uint64_t (*hash_name)(const char *name), uint64_t hash);

/* Whether a name is shown in DIRECTORY, the inode of a directory of records. Visits all names. */
bool staging_has_names_in(struct staging *dir, uint64_t directory);

/* Removes NAME if it still leads to NODE. */
void staging_drop(struct staging *dir, const char *name, const struct node *node);

enum staging_presence { STAGING_ABSENT, STAGING_SHOWN, STAGING_HIDDEN };
enum staging_presence staging_presence(struct staging *dir, const char *name);
/* Hides NAME while its file is open, and then removes it. */
void staging_hide(struct staging *dir, const char *name);
/* Repeats a rename or EXCHANGE of results that are kept elsewhere. Either name may be absent. */
void staging_follow_rename(struct staging *dir, const char *from, const char *to, bool exchange);

/* Calls FN without locks for each name that is shown, oldest first, and returns its first error. */
typedef int staging_name_fn(void *arg, const char *name, struct node *node);
[[nodiscard]] int staging_each(struct staging *dir, staging_name_fn *fn, void *arg);

#endif
