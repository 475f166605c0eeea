/*
 * space/: what its files share. A directory, flat, that ProtoDB's FileBlockProvider works in:
 *
 *   view_space.c     the directory: which name is what
 *   space_segment.c  <uuid>: foreign segments, and ours for reading
 *   space_root.c     space_root: the newest root, published by rename
 *   space_text.c     roots as files: those that were shown, and space_root.*.tmp, which may be the next
 *   space_draft.c    space_root, opened to be written
 *   space_held.c     a root whose bytes are not written yet
 *   space_lock.c     space_root.lock
 *   space_rename.c   what a rename there means
 *   space_copying.c  what rsync calls a segment while it copies it
 *   space_files.c    all other names: small files, which are files of the tree
 *   space_import.c   the small files of earlier versions
 *   space_restore.c  the small files of segments that are copied into wal/in/
 */
#ifndef PROTOFS_FS_SPACE_SPACE_H
#define PROTOFS_FS_SPACE_SPACE_H

#include <pthread.h>
#include <stdatomic.h>

#include "engine/engine.h"
#include "fs/core/view.h"
#include "tree/tree.h"

enum {
	SPACE_TEXTS_MAX = 1000,          /* temporary names */
	SPACE_TEXT_SIZE_MAX = 1 << 20,   /* bytes of one */
	SPACE_TEXTS_SIZE_MAX = 32 << 20, /* of all together */
};

/* A root as it was published, or a temporary file that may become the next one. In memory only. */
struct space_text {
	struct node node; /* first */
	struct space *space;

	/* space.lock */
	struct space_text *next; /* in the order of creation */
	uint64_t order;          /* the position in listings */
	char name[TREE_NAME_MAX + 1];
	bool linked; /* NAME leads here; holds one reference to the node */
	bool moved; /* a rename has made a small file of it: whoever opens it must look the name up again */
	bool frozen; /* was shown as space_root: its bytes never change again */
	uint32_t mode;
	int64_t mtime_ns;
	struct buf bytes;
};

enum held_state { HELD_SHOWN, HELD_HIDDEN, HELD_LEFT };

/* What is known of the root that waits for its bytes: see space_held.c. */
struct space_held {
	struct engine_pointer pointer;
	enum held_state state;
	bool closing;  /* somebody who could write has closed its segment since */
	pid_t thread;  /* that published it */
	int publisher; /* its process, by a pidfd; 0: it is not known */

	pthread_t watcher; /* looks whether that process is still there */
	bool watcher_runs;
	bool watcher_needed;
	bool watcher_ends;
	pthread_cond_t watcher_wake;
};

enum { SPACE_COPYING_MAX = 64, SPACE_COPYING_SUFFIX = 7 /* a dot and six characters */ };

/* A name under which rsync copies a segment: see space_copying.c. */
struct space_copying {
	struct uuid segment;
	char suffix[SPACE_COPYING_SUFFIX];
};

/* Whether all changes of small files could be read. */
enum space_import {
	SPACE_COMPLETE,
	SPACE_DAMAGED, /* some could not: until that is accepted, no small file can be used */
	SPACE_AWAY,    /* nor could the cloud be asked for them: reload.c tries again */
};

struct space {
	struct fs *fs;
	struct engine *engine;

	/* Changes of small files so far, and how many of them are durable. */
	atomic_ullong changes;
	atomic_ullong durable;
	_Atomic enum space_import import;
	pthread_mutex_t importing; /* one import or restore at a time; comes before LOCK */

	pthread_mutex_t lock; /* a leaf; of all below */
	struct space_text *texts;
	uint64_t next_order;
	uint64_t changed_ns;     /* when a name came or went */
	struct space_text *root; /* shows the newest root; with a reference */
	struct space_held held;
	bool lock_removed; /* the name space_root.lock, until somebody makes it again */
	struct space_copying copying[SPACE_COPYING_MAX]; /* a ring */
	uint64_t copied;                                 /* names so far */
};

enum space_name {
	SPACE_NAME_SEGMENT,
	SPACE_NAME_COPYING, /* a segment, as rsync calls it while it copies it */
	SPACE_NAME_ROOT,
	SPACE_NAME_LOCK,
	SPACE_NAME_TEMPORARY, /* space_root.*.tmp */
	SPACE_NAME_FILE,
};

/* RET_UUID: of segments. */
enum space_name space_name_of(struct space *space, const char *name, struct uuid *ret_uuid);
/* A name has come or gone. Without the lock. */
void space_touch(struct space *space);

static inline struct space *space_of(const struct fs_request *request)
{
	return fs_state(request->fs, FS_MODULE_SPACE);
}

static inline struct tree *space_tree(const struct space *space)
{
	return fs_state(space->fs, FS_MODULE_TREE);
}

/* ---- space_segment.c ---- */
extern const struct view view_space_segment;
void space_segment_entry(struct fs_request *request, const struct engine_segment_info *info,
			 struct entry *ret);
MUST_CHECK int space_segment_lookup(struct fs_request *request, const struct uuid *uuid,
				    struct entry *ret);
MUST_CHECK int space_segment_create(struct fs_request *request, const struct uuid *uuid, int flags,
				    struct entry *ret, struct opened *ret_opened);
MUST_CHECK int space_segment_unlink(struct fs_request *request, const struct uuid *uuid);
/* Whether listings show it. */
bool space_segment_is_listed(const struct engine_segment_info *info);

/* ---- space_root.c ---- */
/*
 * The file that shows the newest root, with a reference for the caller; -ENOENT if there is none.
 */
MUST_CHECK int space_root_file(struct fs_request *request, struct space_text **ret);
/* Publishes what TEXT says. FILE, which holds it, is then what space_root shows; NULL: a new file is. */
MUST_CHECK int space_root_publish(struct fs_request *request, struct slice text,
				  struct space_text *file);

/* Nothing but a request changes the name space_root: the kernel may keep it. */
bool space_root_is_settled(const struct fs_request *request);
/*
 * There is another root, by another way than a rename over space_root, of which the kernel knows. After request_block_unrepeatable(),
 * and not in a change of the directory space/.
 */
void space_root_changed(const struct fs_request *request);

/* A root is held for bytes that come: the append that brings them publishes it, so it takes with it what a root does. */
bool space_holds_root(const struct fs_request *request);

/* Extended attributes of FILE while it is what space_root shows: none otherwise. */
MUST_CHECK int space_root_getxattr(struct fs_request *request, struct space_text *file,
				   const char *name, struct buf *ret);
MUST_CHECK int space_root_listxattr(struct space_text *file, struct buf *ret);

/* ---- space_lock.c ---- */
extern const struct view view_space_lock;
/* Whether space/ shows no such name. The lock itself stays. */
bool space_lock_is_removed(struct space *space);
void space_lock_set_removed(struct space *space, bool removed);

/* ---- space_draft.c ---- */
/* Opens space_root to be written; BEFORE is the root that it shows, or NULL. */
MUST_CHECK int space_draft_open(struct fs_request *request, struct space_text *before, int flags,
				struct opened *ret);
/* Of files that were opened so: the handle, which is never 0, says what is written. */
extern const struct view view_space_draft;

/* ---- space_held.c ---- */
/* The engine holds the root at POINTER, which REQUEST has published. HIDDEN: its segment is not there either. */
void space_held_begin(struct fs_request *request, const struct engine_pointer *pointer,
		      bool hidden);
/* Somebody closes SEGMENT, to which he could write; and: he was the last. */
void space_held_closing(struct fs_request *request, const struct uuid *segment);
void space_held_closed(struct space *space, const struct uuid *segment);
/* The root that is held, if space_root is to show it; -ENOENT. May request_block(). */
MUST_CHECK int space_held_root(struct fs_request *request, struct engine_root *ret);
MUST_CHECK int space_held_start(struct space *space);
void space_held_stop(struct space *space); /* also if it was never started */

/* ---- space_rename.c ---- */
MUST_CHECK int space_names_rename(struct fs_request *request, const char *from, const char *to,
				  unsigned flags);

/* ---- space_copying.c ---- */
/* NAME is made: whether it is one under which a tool copies the segment RET. */
bool space_copying_begin(struct space *space, const char *name, struct uuid *ret);
/* Whether it was made. */
bool space_copying_get(struct space *space, const char *name, struct uuid *ret);
void space_copying_end(struct space *space, const char *name);
/*
 * Copies bring their modes. What always has the mode SHOWN accepts others, but does not pretend to keep people out:
 * -EPERM.
 */
MUST_CHECK int space_check_mode(struct fs_request *request, const struct setting *setting,
				mode_t shown);

/* ---- space_text.c ---- */
extern const struct view view_space_text;
/* One without a name, with one reference, the caller's. */
MUST_CHECK int space_text_new(struct space *space, uint32_t mode, struct space_text **ret);
/* Drops a reference. Accepts NULL. */
void space_text_put(struct space *space, struct space_text *text);
/* What NAME leads to, with a reference; or NULL. */
struct space_text *space_text_get(struct space *space, const char *name);
/* The first one with a name from ORDER on, with a reference; or NULL. */
struct space_text *space_text_from(struct space *space, uint64_t order,
				   char name[static TREE_NAME_MAX + 1]);
void space_text_entry(const struct fs_request *request, struct space_text *text, struct entry *ret);
/* At most SIZE bytes from OFFSET on; their number. */
size_t space_text_read(struct space_text *text, void *data, size_t size, uint64_t offset);

MUST_CHECK int space_text_create(struct fs_request *request, const char *name, mode_t mode,
				 struct entry *ret, struct opened *ret_opened);
/* A text without a name that has the bytes, the mode and the time of the small file NAME. The caller puts RET, also after an error. */
MUST_CHECK int space_text_copy_file(struct fs_request *request, const char *name,
				    struct space_text **ret);
/* Renames between a temporary file and a small file. They copy the bytes, so whoever has FROM open goes on with the old file. */
MUST_CHECK int space_text_to_file(struct fs_request *request, const char *from, const char *to);
MUST_CHECK int space_text_of_file(struct fs_request *request, const char *from, const char *to);
MUST_CHECK int space_text_unlink(struct space *space, const char *name);
MUST_CHECK int space_text_rename(struct space *space, const char *from, const char *to,
				 unsigned flags);

/* ---- space_files.c: small files by their names; -EIO while they are not imported. ---- */
MUST_CHECK int space_file_lookup(struct fs_request *request, const char *name, struct entry *ret);
MUST_CHECK int space_file_create(struct fs_request *request, const char *name, mode_t mode,
				 int flags, struct entry *ret, struct opened *ret_opened);
MUST_CHECK int space_file_unlink(struct fs_request *request, const char *name);
MUST_CHECK int space_file_rename(struct fs_request *request, const char *from, const char *to,
				 unsigned flags);
/* At most SIZE bytes of the file, from its begin on. */
MUST_CHECK int space_file_read(struct fs_request *request, const char *name, void *data,
			       size_t size, size_t *ret);
/* Reads like tree_read(). */
typedef int space_read_fn(void *arg, void *data, size_t size, uint64_t offset, size_t *ret);
/* Makes the file NAME with the mode and time of ATTR, and the bytes that READ gives. It replaces another one at once and whole. */
MUST_CHECK int space_file_put(struct fs_request *request, const char *name,
			      const struct tree_attr *attr, space_read_fn *read, void *arg);
/* Positions are above SPACE_FILES_BEGIN. */
#define SPACE_FILES_BEGIN ((uint64_t)1 << 60)
MUST_CHECK int space_file_list(struct fs_request *request, uint64_t offset,
			       struct listing *listing);

/* A small file was changed, or its name. */
void space_note_change(const struct fs_request *request);
/* No small file was changed since the last space_commit_files(). */
bool space_is_committed(const struct fs_request *request);
/*
 * Before a root is published: all small files are durable, as they are now. Only after request_block_unrepeatable() or request_block(), but
 * if space_is_committed().
 */
MUST_CHECK int space_commit_files(struct fs_request *request);

/* ---- space_import.c ---- */
/* Before the mount, and again with space.importing while space_is_away(). What cannot be read is reported. */
MUST_CHECK int space_import(struct space *space, struct reterr *err);
/* The same for a tree of tree_open_restored(). */
MUST_CHECK int space_import_restored(struct space *space, struct tree *restored,
				     struct reterr *err);
/* Whether the cloud has not given the changes of small files yet. */
bool space_is_away(const struct space *space);
/* -EIO some changes could not be read, and nobody has accepted that. */
MUST_CHECK int space_import_check(struct fs_request *request);
/*
 * For .ctl/accept: what could not be read is given up. -EINVAL nothing was lost; -ETIMEDOUT the cloud was away, and may
 * have it.
 */
MUST_CHECK int space_accept_loss(struct fs_request *request);

/* ---- space_restore.c ---- */
/* As engine_import(). The files that the segment brings are there on return; if they cannot be, that is reported. */
MUST_CHECK int space_restore(struct fs_request *request, const struct uuid *uuid,
			     struct engine_stage *stage, uint8_t first_format);

#endif
