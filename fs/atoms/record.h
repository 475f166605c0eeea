/* The node that shows a name as a regular file (record.c), and the draft that it can become (draft.c). */
#ifndef PROTOFS_FS_ATOMS_RECORD_H
#define PROTOFS_FS_ATOMS_RECORD_H

#include "fs/atoms/in_internal.h"

enum record_content {
	RECORD_ATOM,
	RECORD_LOST,
	RECORD_FILE, /* no link, such as the first draft of a new record */
};

/* What a private node (drafters.h) has been opened for. */
enum record_use { RECORD_UNUSED, RECORD_READ, RECORD_WRITTEN, RECORD_TRUNCATED };

struct record {
	struct node node;
	/* Of the last lookup, or 0, and of the one before. The fields up to FOUND_MS are immutable. */
	atomic_uint_least64_t name_hash, former_hash, directory;
	atomic_bool is_wanted; /* by a writer, which has to wait for the name */
	struct entry link;     /* as it was found, for the time after its removal */
	enum record_content content;
	struct named_atom atom;
	bool read_only;
	bool is_by_name;
	char *name; /* of a private node, else nullptr; a key */
	uint64_t found_ms;
	_Atomic enum record_use use;
	struct draft *draft; /* set before the view becomes view_draft */
};

static inline struct record *record_of(struct node *node)
{
	return (struct record *)node;
}

extern const struct view view_record, view_draft;

/* ---- record.c ------------------------------------------------------------------------------- */

/* As record_show(), but always with a private node. */
[[nodiscard]] int record_show_private(struct fs_request *request, const char *name,
				      struct entry *entry);
/* A private node for the record NAME that is being created, with a reference. */
[[nodiscard]] int record_new(struct fs_request *request, const char *name, struct record **ret);
/* Sets the size and mode of ATOM from its pointer. Returns 1, 0 if it is lost, or -errno. */
[[nodiscard]] int record_measure(struct fs_request *request, struct named_atom *atom);
/* As view.read, for the payload of ATOM. */
[[nodiscard]] int record_read_atom(struct fs_request *request, const struct named_atom *atom,
				   void *data, size_t size, uint64_t offset, struct slice *ret);
/* These serve INODE, a regular file that is, or is to become, a record. */
[[nodiscard]] int record_file_getattr(struct fs_request *request, uint64_t inode,
				      struct entry *ret);
[[nodiscard]] int record_file_read(struct fs_request *request, uint64_t inode, void *data,
				   size_t size, uint64_t offset, struct slice *ret);
/* The node id under which its updates are submitted. */
uint64_t record_file_id(const struct fs *fs, uint64_t inode);
/* The listing_convert_fn of atoms/by-name. ARG is the request. */
bool record_list(void *arg, const char *leaf, struct entry *entry);
/*
 * Gives the record of the stored NAME a node that knows NAME. Call before that link is replaced, since
 * an open may be on its way, and after it has moved.
 */
void record_recall(struct fs_request *request, const char *name);

/* ---- record_lock.c -------------------------------------------------------------------------- */

/* Whether the request's node is a record outside of snapshots, or a draft. The other two need that. */
bool record_is_named(const struct fs_request *request);
/* As flock_apply(), on its name. */
[[nodiscard]] int record_flock(struct fs_request *request, uint64_t owner, int op);
/* Waits for the drafts of that name which are ending. */
void record_await_writers(struct fs_request *request);

/* ---- draft.c -------------------------------------------------------------------------------- */

/* As view.create. RET_OPENED is nullptr for mknod(2). */
[[nodiscard]] int draft_create(struct fs_request *request, const char *name, mode_t mode, int flags,
			       struct entry *ret, struct opened *ret_opened);
/* Turns the request's private node into a draft, which is then open with FLAGS. */
[[nodiscard]] int draft_open(struct fs_request *request, int flags, struct opened *ret);
/* truncate(2) of that node. */
[[nodiscard]] int draft_truncate(struct fs_request *request, const struct setting *setting,
				 struct entry *ret);
/* Call when the request's file has got a lock on its name, and before it releases one. Accept any node. */
[[nodiscard]] int draft_locked(struct fs_request *request);
[[nodiscard]] int draft_unlocks(struct fs_request *request);
/* Ends the draft of RECORD, if it is open, as the role ends without its RELEASE. */
[[nodiscard]] int draft_finish(struct fs_request *request, struct record *record);
void draft_free(struct draft *draft); /* accepts nullptr */

#endif
