/*
 * Internal interface of space/, the flat directory in which ProtoBase keeps its segments and its
 * root. Any other name there is an auxiliary file, which is stored in the tree.
 */
#ifndef PROTOFS_FS_SPACE_SPACE_H
#define PROTOFS_FS_SPACE_SPACE_H

#include <stdatomic.h>

#include "base/lock.h"
#include "engine/engine.h"
#include "fs/core/view.h"
#include "tree/tree.h"

constexpr int SPACE_TEXTS_MAX = 1000;          /* temporary names */
constexpr int SPACE_TEXT_SIZE_MAX = 1 << 20;   /* bytes per text */
constexpr int SPACE_TEXTS_SIZE_MAX = 32 << 20; /* bytes of all texts */

/* An in-memory file: a published root, or a temporary file that may become the next root. */
struct space_text {
	struct node node; /* first */
	struct space *space;

	/* Protected by space.lock. */
	struct space_text *next; /* in the order of creation */
	uint64_t order;          /* the position in listings */
	char name[TREE_NAME_MAX + 1];
	bool linked; /* NAME refers to this text, and holds one reference */
	bool moved;  /* renamed to an auxiliary file: an open must repeat the lookup */
	bool frozen; /* published as space_root, and immutable since */
	uint32_t mode;
	int64_t mtime_ns;
	struct buf bytes;
};

enum held_state { HELD_SHOWN, HELD_HIDDEN, HELD_LEFT };

/* A dangling root, whose atom has not been written yet: see held.c. */
struct space_held {
	struct engine_pointer pointer;
	enum held_state state;
	bool closing;  /* a writable descriptor of its segment has been closed since */
	pid_t thread;  /* the publishing thread */
	int publisher; /* pidfd of the publishing process; 0: unknown */

	struct periodic *watcher; /* polls whether the publisher has exited */
};

constexpr int SPACE_COPYING_MAX = 64;
constexpr int SPACE_COPYING_SUFFIX = 7 /* a dot and six characters */;

/* The temporary name under which rsync copies a segment: see copying.c. */
struct space_copying {
	struct uuid segment;
	char suffix[SPACE_COPYING_SUFFIX];
};

/* Whether the log of the auxiliary files could be read. */
enum space_import {
	SPACE_COMPLETE,
	SPACE_DAMAGED,     /* corrupt: no auxiliary file is accessible until the loss is accepted */
	SPACE_UNREACHABLE, /* nor could the cloud be asked for them: reload.c tries again */
};

struct space {
	struct fs *fs;
	struct engine *engine;

	/* Modifications of auxiliary files so far, and how many are durable. */
	atomic_ullong changes;
	atomic_ullong durable;
	_Atomic enum space_import import;
	struct mutex importing; /* serializes imports; taken before LOCK */

	struct mutex lock; /* leaf lock; protects the fields below */
	struct space_text *texts;
	uint64_t next_order;
	uint64_t changed_ns;     /* the directory's mtime */
	struct space_text *root; /* the newest root; holds a reference */
	struct space_held held;
	bool lock_removed; /* space_root.lock is unlinked, until a client creates it again */
	struct space_copying copying[SPACE_COPYING_MAX]; /* a ring */
	uint64_t copied;                                 /* names added to the ring so far */
};

enum space_name {
	SPACE_NAME_SEGMENT,
	SPACE_NAME_COPYING, /* rsync's temporary name for a segment */
	SPACE_NAME_ROOT,
	SPACE_NAME_LOCK,
	SPACE_NAME_TEMPORARY, /* space_root.*.tmp */
	SPACE_NAME_FILE,
};

/* Classifies NAME. Sets RET_UUID if it names a segment. */
enum space_name space_name_of(struct space *space, const char *name, struct uuid *ret_uuid);
/* Updates the directory's mtime. Takes space.lock. */
void space_touch(struct space *space);

static inline struct space *space_of(const struct fs_request *request)
{
	return fs_state(request->fs, FS_MODULE_SPACE);
}

static inline struct tree *space_tree(const struct space *space)
{
	return fs_state(space->fs, FS_MODULE_TREE);
}

/* ---- segment.c ------------------------------------------------------------------------------- */
extern const struct view view_space_segment;
void space_segment_entry(struct fs_request *request, const struct engine_segment_info *info,
			 struct entry *ret);
[[nodiscard]] int space_segment_lookup(struct fs_request *request, const struct uuid *uuid,
				       struct entry *ret);
[[nodiscard]] int space_segment_create(struct fs_request *request, const struct uuid *uuid,
				       int flags, struct entry *ret, struct opened *ret_opened);
[[nodiscard]] int space_segment_unlink(struct fs_request *request, const struct uuid *uuid);
/* Drops a removed segment from the kernel's caches, except for its name in space/. May block. */
void space_segment_invalidate(struct fs *fs, const struct engine_segment_info *info);
/* Whether space/ lists the segment. */
bool space_segment_is_listed(const struct engine_segment_info *info);

/* ---- root.c ---------------------------------------------------------------------------------- */
/* Returns the file of the newest root, with a reference. -ENOENT if there is no root. */
[[nodiscard]] int space_root_file(struct fs_request *request, struct space_text **ret);
/*
 * Publishes the pointer in TEXT. FILE, if not nullptr, holds TEXT and becomes space_root. LIKE_CLIENT: it had a
 * temporary name of ProtoBase.
 */
[[nodiscard]] int space_root_publish(struct fs_request *request, struct slice text,
				     struct space_text *file, bool like_client);
/* Sets user.protofs.swap_root, as fs/core/files/xattr.h describes it. -ENOLCK the root is another. */
[[nodiscard]] int space_root_swap(struct fs_request *request, struct slice value);

/* The getxattr of the directory: user.protofs.root, as fs/core/files/xattr.h describes it. */
[[nodiscard]] int space_getxattr(struct fs_request *request, const char *name, struct buf *ret);

/* Whether the kernel may cache the name space_root, because only its own requests change it. */
bool space_root_is_settled(const struct fs_request *request);
/*
 * Invalidates the kernel's entry for space_root, after a publication other than by rename. Call it
 * after request_block_unrepeatable(), and not while the request modifies the directory space/.
 */
void space_root_changed(const struct fs_request *request);

/*
 * Whether a root is dangling. An append may then publish it, so space_commit_files() comes first.
 */
bool space_holds_root(const struct fs_request *request);

/* FILE has extended attributes only while it is space_root. */
[[nodiscard]] int space_root_getxattr(struct fs_request *request, struct space_text *file,
				      const char *name, struct buf *ret);
[[nodiscard]] int space_root_listxattr(struct space_text *file, struct buf *ret);

/* ---- lock.c ---------------------------------------------------------------------------------- */
extern const struct view view_space_lock;
/* Whether the name is unlinked. The lock itself persists. */
bool space_lock_is_removed(struct space *space);
void space_lock_set_removed(struct space *space, bool removed);

/* ---- draft.c --------------------------------------------------------------------------------- */
/* Opens space_root for writing. BEFORE is the current root, or nullptr. */
[[nodiscard]] int space_draft_open(struct fs_request *request, struct space_text *before, int flags,
				   struct opened *ret);
/* Serves such descriptors. The handle is the draft, and never 0. */
extern const struct view view_space_draft;

/* ---- held.c ---------------------------------------------------------------------------------- */
/* Records that REQUEST has published a dangling root. HIDDEN: its segment does not exist yet. */
void space_held_begin(struct fs_request *request, const struct engine_pointer *pointer,
		      bool hidden);
/* Called when a writable descriptor of SEGMENT is closed, and when the last one is released. */
void space_held_closing(struct fs_request *request, const struct uuid *segment);
void space_held_closed(struct space *space, const struct uuid *segment);
/* The dangling root if the caller may see it, else -ENOENT. May call request_block(). */
[[nodiscard]] int space_held_root(struct fs_request *request, struct engine_root *ret);
[[nodiscard]] int space_held_start(struct space *space);
void space_held_stop(struct space *space); /* also if it was never started */

/* ---- rename.c -------------------------------------------------------------------------------- */
[[nodiscard]] int space_names_rename(struct fs_request *request, const char *from, const char *to,
				     unsigned flags);

/* ---- copying.c ------------------------------------------------------------------------------- */
/* Registers NAME and returns true if it is rsync's temporary name for the segment RET. */
bool space_copying_begin(struct space *space, const char *name, struct uuid *ret);
/* Whether NAME is registered. */
bool space_copying_get(struct space *space, const char *name, struct uuid *ret);
void space_copying_end(struct space *space, const char *name);

/* ---- text.c ---------------------------------------------------------------------------------- */
extern const struct view view_space_text;
/* Creates an unnamed text. The caller holds its only reference. */
[[nodiscard]] int space_text_new(struct space *space, uint32_t mode, struct space_text **ret);
/* Drops a reference. Accepts nullptr. */
void space_text_put(struct space *space, struct space_text *text);
/* The text called NAME, with a reference, or nullptr. */
struct space_text *space_text_get(struct space *space, const char *name);
/* The first named text at or after ORDER, with a reference, or nullptr. */
struct space_text *space_text_from(struct space *space, uint64_t order,
				   char name[static TREE_NAME_MAX + 1]);
void space_text_entry(const struct fs_request *request, struct space_text *text, struct entry *ret);
/* Reads up to SIZE bytes at OFFSET, and returns their number. */
size_t space_text_read(struct space_text *text, void *data, size_t size, uint64_t offset);

[[nodiscard]] int space_text_create(struct fs_request *request, const char *name, mode_t mode,
				    struct entry *ret, struct opened *ret_opened);
/* Copies the auxiliary file NAME into an unnamed text. The caller puts RET, also after an error. */
[[nodiscard]] int space_text_copy_file(struct fs_request *request, const char *name,
				       struct space_text **ret);
/* Rename between a text and an auxiliary file by copying. Open descriptors keep the old file. */
[[nodiscard]] int space_text_to_file(struct fs_request *request, const char *from, const char *to);
[[nodiscard]] int space_text_of_file(struct fs_request *request, const char *from, const char *to);
[[nodiscard]] int space_text_unlink(struct space *space, const char *name);
[[nodiscard]] int space_text_rename(struct space *space, const char *from, const char *to,
				    unsigned flags);

/* ---- files.c: auxiliary files by name; -EIO until they are imported -------------------------- */
[[nodiscard]] int space_file_lookup(struct fs_request *request, const char *name,
				    struct entry *ret);
[[nodiscard]] int space_file_create(struct fs_request *request, const char *name, mode_t mode,
				    int flags, struct entry *ret, struct opened *ret_opened);
[[nodiscard]] int space_file_unlink(struct fs_request *request, const char *name);
[[nodiscard]] int space_file_rename(struct fs_request *request, const char *from, const char *to,
				    unsigned flags);
/* Reads up to the first SIZE bytes of the file. */
[[nodiscard]] int space_file_read(struct fs_request *request, const char *name, void *data,
				  size_t size, size_t *ret);
/* Reads like tree_read(). */
typedef int space_read_fn(void *arg, void *data, size_t size, uint64_t offset, size_t *ret);
/* Atomically creates or replaces NAME, with the mode and time of ATTR and the bytes from READ. */
[[nodiscard]] int space_file_put(struct fs_request *request, const char *name,
				 const struct tree_attr *attr, space_read_fn *read, void *arg);
/* Positions are above SPACE_FILES_BEGIN. */
constexpr uint64_t SPACE_FILES_BEGIN = (uint64_t)1 << 60;
[[nodiscard]] int space_file_list(struct fs_request *request, uint64_t offset,
				  struct listing *listing);

/* Records a modification of an auxiliary file or of its name. */
void space_note_change(const struct fs_request *request);
/* Whether no auxiliary file was modified since the last space_commit_files(). */
bool space_is_committed(const struct fs_request *request);
/*
 * Makes all auxiliary files durable, as is required before a root is published. Unless
 * space_is_committed(), call request_block_unrepeatable() or request_block() first.
 */
[[nodiscard]] int space_commit_files(struct fs_request *request);

/* ---- state.c --------------------------------------------------------------------------------- */
/*
 * Runs at mount time, and under space.importing while the remote is unreachable. Reports read
 * errors.
 */
[[nodiscard]] int space_import(struct space *space, struct reterr *err);
/* Whether the import still waits for the remote. */
bool space_is_unreachable(const struct space *space);
/* -EIO if the import is incomplete, and the loss has not been accepted. */
[[nodiscard]] int space_import_check(struct fs_request *request);
/*
 * Discards the unreadable records. -EINVAL nothing is lost; -ETIMEDOUT the remote is unreachable,
 * and may have them.
 */
[[nodiscard]] int space_accept_loss(struct fs_request *request);

#endif
