/*
 * What the files of the tree share. Nothing outside tree/ includes this.
 *
 * Locks, outermost first: tree.sweep_lock, tree.flush_lock, file.lock, tree.data_lock, tree.change_lock, then one of the leaves: tree.items_lock,
 * tree.segments_lock, files.lock.
 */
#ifndef PROTOFS_TREE_CORE_H
#define PROTOFS_TREE_CORE_H

#include <pthread.h>
#include <stdatomic.h>

#include "base/uuid.h"
#include "engine/engine.h"
#include "tree/lsm/inode.h"
#include "tree/lsm/item.h"
#include "tree/lsm/log_header.h"
#include "tree/lsm/memtable.h"
#include "tree/tree.h"

/* ---- Segments ------------------------------------------------------------------------------- */

/* A segment of the engine to which pointers of this tree lead; they name it by its number here. */
struct tree_segment {
	struct uuid uuid;
	uint32_t number;
	enum engine_class class;
	_Atomic(struct engine_segment *) engine; /* NULL: it is not there any more */
	bool named;             /* an item or a Head in the log says its number; change_lock */
	uint64_t pointed;       /* the last change that points into it; change_lock */
	atomic_size_t placed;   /* pages of files that are here, and in no map yet */
	atomic_ullong runs_end; /* of the bytes to which runs point */
	/* sweep_lock: */
	uint64_t needed; /* bytes, as the runs say */
	bool victim;     /* what is needed of it is moved */
	struct tree_segment *next_retired;
};

struct view;
struct block_cache;

/* How much of its log a tree could read when it was opened. */
enum tree_state {
	TREE_WHOLE,
	TREE_OLDER,    /* the log is damaged, and the tree shows what came before the damage */
	TREE_NAMELESS, /* the same, but no name of the top directory is left */
	TREE_AWAY,     /* see tree_log_is_away() */
};

struct tree {
	/*
	 * The tree itself. That of a snapshot has the one from which it was made: items and segments are read there, as they were
	 * after the change AT.
	 */
	struct tree *present;
	uint64_t at; /* UINT64_MAX: now */
	struct engine *engine;
	struct tree_options options;
	struct uuid uuid;
	atomic_uint_least64_t seed; /* of the hashes of names; a follower may learn it later */
	int64_t opened_ns; /* the times of a directory that is always there, until something is changed in it */
	bool restored;         /* of tree_open_restored() */
	enum tree_state state; /* immutable after open */
	struct reterr damage;  /* the same: why it is not TREE_WHOLE, as that was reported */
	bool read_only; /* the same: it is damaged or another member's, or nothing is to be written */

	/* Without a log of its own, the tree changes nothing by itself: more of a restored one may still come. */
	atomic_bool own_log;

	/* Of a follower: a read of a file has it, and whoever changes what is shown writes it. */
	pthread_rwlock_t shown;

	pthread_mutex_t change_lock; /* one change at a time; of all below */
	uint64_t seq;                /* of the last change */
	uint64_t inode_last;
	struct tree_segment *log; /* where changes go; NULL: the next one begins a segment */
	struct uuid
		log_before; /* the segment of the log before that one, and where it counts up to */
	uint64_t log_before_end;
	/*
	 * Segments that have ended, in this mount or an earlier one, are durable on this disk. A majority or the cloud may still lack
	 * those from this number on; 0: none.
	 */
	uint32_t unkept_first;
	uint64_t ended_count;          /* how often log_note_ended() was called */
	struct replay_point replay;    /* zero: the next segment, which is the first one */
	struct replay_point frozen_at; /* behind the last change in FROZEN */
	uint64_t *frozen_views; /* the present, and the snapshots that there were then: see struct filter */
	size_t frozen_view_count;
	uint64_t log_end; /* of the last change in LOG */
	/* The items of the newest changes, which tree_adopt() has made and the log lacks; each behind its u32 size. */
	struct buf adopted;
	uint64_t adopted_count;
	uint64_t data_needed; /* changes point into DATA up to this byte */

	pthread_rwlock_t items_lock;
	struct memtable *items;  /* since the last checkpoint began */
	struct memtable *frozen; /* what a checkpoint is writing; NULL: nothing */
	struct view *view;       /* everything before that */
	uint64_t *snapshots;     /* the changes after which they were made, the newest first */
	size_t snapshot_count;
	atomic_size_t items_size; /* of ITEMS, in memory */
	atomic_ullong logged;     /* bytes of changes that a mount would replay */
	struct block_cache *blocks;

	pthread_mutex_t segments_lock;
	struct tree_segment **segments; /* by number; [0] is NULL */
	size_t segment_count, segment_capacity;
	struct uuid uuid_last;        /* the newest of them */
	struct tree_segment *retired; /* by tree_replace(): a reader may still have one */

	pthread_mutex_t data_lock; /* of DATA; comes before segments_lock */
	struct tree_segment *data; /* where pages go */
	uint64_t data_max;         /* bytes that go there */

	pthread_mutex_t sweep_lock; /* one checkpoint or sweep at a time; comes before all others */
	atomic_ullong needed;       /* bytes, as the runs say, and their own */
	atomic_ullong runs_size;
	atomic_ullong changed; /* bytes that may have become garbage since the last sweep */

	/* Held from when a file leaves the list of those with pages until the log has it. So nobody misses it in both. */
	pthread_mutex_t flush_lock;

	atomic_llong room; /* bytes that room_take() may give without looking at the disk */
	atomic_llong swept_for_room_ns; /* when a full disk last had one swept */

	struct atimes *atimes;
	_Atomic(uint8_t *) span_buffers[8]; /* that no long read uses now: read.c */
	struct files *files;
	struct flusher *flusher;
};

/* tree.c. One of E in which nothing is. */
MUST_CHECK int tree_blank(struct engine *e, const struct tree_options *options, struct tree **ret);
void tree_free(struct tree *tree); /* accepts NULL */

/* segments.c. A new one of CLASS, whose UUID is above that of all others; without a byte. */
MUST_CHECK int segment_begin(struct tree *tree, enum engine_class class, struct tree_segment **ret);
/* One for a run, to which no pointer leads: it has no number here. */
MUST_CHECK int segment_begin_run(struct tree *tree, struct uuid *ret_uuid,
				 struct engine_segment **ret);
/* What the log says of one. -EBADMSG the number has another UUID already. */
MUST_CHECK int segment_learn(struct tree *tree, uint32_t number, const struct uuid *uuid,
			     enum engine_class class);
/* NULL: there is none. */
struct tree_segment *segment_by_number(struct tree *tree, uint32_t number);
struct tree_segment *segment_by_uuid(struct tree *tree, const struct uuid *uuid, uint32_t *at);
/* Numbers are below it. */
uint32_t segments_count(struct tree *tree);
void segments_free(struct tree *tree);
/* SIZE bytes of SEGMENT from OFFSET on. -ENOENT it was removed, maybe while they were read. */
MUST_CHECK int segment_read(struct engine *e, struct engine_segment *segment, void *data,
			    size_t size, uint64_t offset);

/* ---- Items ---------------------------------------------------------------------------------- */

struct item_copy {
	struct slice value; /* in BYTES */
	uint8_t bytes[ITEM_VALUE_MAX];
};

/* items.c. The item of KEY. -ENOENT. */
MUST_CHECK int items_get(struct tree *tree, struct key key, struct item_copy *ret);
/* Calls FN for each item from the key FROM on whose object and type are those of FROM, until FN returns false. No lock held. */
typedef bool items_fn(void *arg, const struct item *item);
MUST_CHECK int items_each(struct tree *tree, struct key from, items_fn *fn, void *arg);
/* The same for all items, but for those of inodes that are gone. */
MUST_CHECK int items_all(struct tree *tree, items_fn *fn, void *arg);
/* -ESTALE there is none. */
MUST_CHECK int items_inode(struct tree *tree, uint64_t number, struct inode *ret);
/* The inode NUMBER, of whose item R and ITEM are what items_get() said. */
MUST_CHECK int inode_of(const struct tree *tree, uint64_t number, int r,
			const struct item_copy *item, struct inode *ret);

/* ---- Changes -------------------------------------------------------------------------------- */

enum {
	CHANGE_ITEMS_MAX = 2048,
	CHANGE_SIZE_MAX = (1 << 20) - 4096, /* of a change's frame; the engine accepts it at once */
	CHANGE_HEADER_SIZE = 16,
};

struct change {
	struct tree *tree;
	struct buf items;
	size_t count, names; /* items, and how many of them name segments */
	struct buf data;     /* pages of files that go into the change itself */
	uint64_t needed;     /* bytes of DATA to which its items point */
	uint64_t brought;    /* bytes in other segments that it gives to a file */
	uint64_t let_go;     /* bytes that files had, and do not have any more */
	uint64_t seq;
	bool adopts; /* it waits in tree.adopted, and goes to the log before the next other one */
};

/*
 * Takes the change lock. Then items are put, and change_end() makes all of them true at once, or none. R is an error that
 * was met in between, and is returned: nothing is changed then. -EROFS.
 */
MUST_CHECK int change_begin(struct tree *tree, struct change *ret);
MUST_CHECK int change_end(struct change *change, int r);

/* change_lock: the same for who has the lock, and keeps it. */
void change_start(struct tree *tree, struct change *ret);
MUST_CHECK int change_finish(struct change *change, int r);

/* The value is copied. -ENOMEM, -EFBIG the change is full. */
MUST_CHECK int change_put(struct change *change, struct key key, const void *value, size_t size);
MUST_CHECK int change_drop(struct change *change, struct key key);
/* As items_get(), with what the change itself has put. */
MUST_CHECK int change_get(struct change *change, struct key key, struct item_copy *ret);
MUST_CHECK int change_inode(struct change *change, uint64_t number, struct inode *ret);
MUST_CHECK int change_put_inode(struct change *change, uint64_t number, const struct inode *inode);
/* Replaces the extent map of a chunk, and adjusts INODE, which the caller puts. */
MUST_CHECK int change_put_map(struct change *change, uint64_t number, struct inode *inode,
			      uint64_t chunk, uint64_t stored_before, const struct map *map);
/* The pointer to bytes that are appended to the change itself. */
MUST_CHECK int change_embed(struct change *change, const void *data, size_t size, uint64_t *ret);

/* Puts ITEMS, which change SEQ in LOG at OFFSET has, into the table. ITEMS is changed: its pointers become absolute. */
MUST_CHECK int change_apply(struct tree *tree, struct buf *items, uint64_t seq, uint32_t log,
			    uint64_t offset);

/* ---- The log -------------------------------------------------------------------------------- */

/* At open: finds the tree's log and applies all changes that count. */
MUST_CHECK int log_replay(struct tree *tree, struct reterr *err);
/* -EIO: what is known of the names in DIRECTORY is too little to be shown. */
MUST_CHECK int tree_check_names(const struct tree *tree, uint64_t directory);
/* Whether bytes of the log or of runs may be in the cloud alone. */
bool log_may_be_remote(struct tree *tree);
/* change_lock: appends a change; RET is where its frame begins in tree->log. */
MUST_CHECK int log_append(struct tree *tree, const struct change *change, uint64_t *ret);

/* change_lock: appends the changes that wait in tree.adopted. */
MUST_CHECK int log_adopted(struct tree *tree);

/* change.c. items_lock: ITEM says that there is a snapshot, or not any more. */
MUST_CHECK int snapshot_note(struct tree *tree, const struct item *item);
uint64_t last_change(struct tree *tree);
/* A change of SIZE bytes with HEADER is in the log. */
void log_count(struct tree *tree, uint64_t size, const uint8_t *header);
/* change_lock: whether the segment UUID, which has CLASS, is a piece of the log that a mount would read. */
bool log_is_replayed(const struct tree *tree, enum engine_class class, const struct uuid *uuid);
/* change_lock: the segment NUMBER takes no more bytes, and is durable on this disk. The next log_commit() waits for the keeper. */
void log_note_ended(struct tree *tree, uint32_t number);
/* change_lock: everything that was logged is on this disk, with all data. */
MUST_CHECK int log_commit_here(struct tree *tree);
/*
 * Everything that was logged is wherever an fsync wants it, with the data to which it points; with ALL_DATA, with the other data,
 * too. That can take for ever, so it holds no lock meanwhile.
 */
MUST_CHECK int log_commit(struct tree *tree, bool all_data, const struct remote_caller *caller,
			  struct reterr *err);
/*
 * change_lock, after log_commit() and log_commit_here(): the log goes on in a new segment, whose Head has tree->replay and the runs of
 * tree->view.
 */
MUST_CHECK int log_turn(struct tree *tree);

/* ---- Checkpoints (checkpoint.c) ------------------------------------------------------------- */

/* Which runs a checkpoint writes anew: the newest ones while they are small, the newest ones of any size, or all. */
enum merging { MERGE_SMALL, MERGE_NEWEST, MERGE_ALL };

/*
 * sweep_lock: writes the items in memory to a run, together with the runs that MERGING says. The log before them is not
 * replayed any more, and segments that nothing needs go. With MOVES, what is needed of victims is moved, too.
 */
struct moves;
MUST_CHECK int checkpoint(struct tree *tree, enum merging merging, struct moves *moves);
/* Whether so much is in memory or in the log that one is worth it. */
bool checkpoint_is_due(const struct tree *tree);
/* sweep_lock: tree_segment.needed and runs_end of all. Their sum. */
uint64_t count_needed(struct tree *tree);

/* move.c. What a sweep has copied out of its victims. */
MUST_CHECK int moves_new(struct tree *tree, struct moves **ret);
void moves_free(struct moves *moves); /* accepts NULL */
/* Moves the bytes of ITEM that lie in victims. If there are any, ITEM gets a new value in VALUE, which has room for any map. */
MUST_CHECK int move_item(struct moves *moves, struct item *item, uint8_t *value);
/* sweep_lock: the same for the items in memory, each by a change. */
MUST_CHECK int move_changed(struct moves *moves);

/* owners.c. Reports each line of tree_lost(). */
void owners_tell_missing(struct tree *tree);

/* sweep.c. Whether so much was overwritten or deleted that a sweep is worth a look. */
bool sweep_is_due(struct tree *tree);

/* ---- Names ---------------------------------------------------------------------------------- */

struct name_entry {
	uint64_t hash; /* the rest of its key */
	uint64_t inode;
	uint32_t mode; /* the type alone */
};

/* CHANGE may be NULL. -ENOENT; -ENAMETOOLONG. */
MUST_CHECK int name_find(struct tree *tree, struct change *change, uint64_t directory,
			 const char *name, struct name_entry *ret);
/* NAME is not there. */
MUST_CHECK int name_add(struct change *change, uint64_t directory, const char *name, uint64_t inode,
			uint32_t mode);
/* FOUND is what name_find() said. */
MUST_CHECK int name_remove(struct change *change, uint64_t directory,
			   const struct name_entry *found);
/* 1, 0. */
MUST_CHECK int directory_is_empty(struct tree *tree, uint64_t directory);

/*
 * room.c. Before SIZE more bytes are accepted, which reach the disk later: -ENOSPC they might not fit. Removing, and all
 * that gives room, never asks. No lock held.
 */
MUST_CHECK int room_take(struct tree *tree, uint64_t size);
/* The same, but it always asks the disk, and starts no sweep. */
MUST_CHECK int room_look(struct tree *tree, uint64_t size);

/* ---- Files in memory (file.h) --------------------------------------------------------------- */

struct file;
struct files;
MUST_CHECK int files_new(struct files **ret);
void files_free(struct files *files);
/* FILE is there until file_put(). -ENOMEM. */
MUST_CHECK int file_get(struct tree *tree, uint64_t inode, struct file **ret);
/* The same if it is in memory; else NULL. */
struct file *file_find(struct tree *tree, uint64_t inode);
void file_put(struct tree *tree, struct file *file);
/* change_lock: whether somebody holds it (tree_hold). */
bool file_is_held(struct tree *tree, uint64_t inode);
/* The file whose pages are longest in memory, or NULL; then file_put(). */
struct file *files_oldest(struct tree *tree);
/* How many have something that the log does not know. */
size_t files_dirty(struct tree *tree);
/* Bytes that all pages take in memory. */
size_t files_size(const struct files *files);

/* data.c. L: the log says everything about FILE: its pages, size and times. */
MUST_CHECK int data_flush(struct tree *tree, struct file *file);
/*
 * The same for the file whose pages are longest in memory; 1: there is none. If it fails, that file is tried again later. UNHURRIED:
 * its placed pages are flushed first, so that the next fsync of another file need not wait for them.
 */
MUST_CHECK int data_flush_oldest(struct tree *tree, bool unhurried);
/* The same for all files that were written to before the call. */
MUST_CHECK int data_flush_all(struct tree *tree, bool unhurried);
/* The same if INODE is in memory. */
MUST_CHECK int data_flush_inode(struct tree *tree, uint64_t inode);
/*
 * The inode NUMBER as the log and its file in memory have it. Both are read under the file's lock: between the two, the
 * file could go to the log, and its old size would be returned. -ESTALE.
 */
MUST_CHECK int data_attr(struct tree *tree, uint64_t number, struct inode *ret, bool *ret_settled);
/* Pages go to a new segment from now on. The one before is durable first: an fsync flushes only the last. */
MUST_CHECK int data_end(struct tree *tree);
/* Bytes that one of them gets on a disk of DISK_TOTAL. */
uint64_t data_segment_max(uint64_t disk_total);
/* L: SIZE bytes from OFFSET on, whose end is not behind the file's. */
MUST_CHECK int data_read(struct tree *tree, const struct file *file, uint8_t *data, size_t size,
			 uint64_t offset);
/* L: INODE as the log and the file in memory have it. -ESTALE; -EISDIR, -EINVAL it has no bytes. */
MUST_CHECK int data_inode(struct tree *tree, const struct file *file, struct inode *ret);
/* SIZE bytes at POINTER. -ENOENT a sweep has removed that segment: the map says where they are now. */
MUST_CHECK int data_read_pointer(struct tree *tree, uint64_t pointer, void *data, size_t size);
/* The map of the chunk NUMBER. An inode has that of its first one. */
MUST_CHECK int data_map(struct tree *tree, uint64_t inode, uint64_t number, struct map *ret);

/* What the kernel takes for an offset. */
#define FILE_SIZE_MAX ((uint64_t)1 << 62)

/* Pages that one atom takes. */
enum { PLACE_PAGES_MAX = 2 * CHUNK_PAGES };
/* Appends one atom of PAGES pages. Their segment stays until data_unplace() was called for all of them. */
MUST_CHECK int data_place(struct tree *tree, const struct iovec *iov, int count, size_t pages,
			  uint64_t *ret_pointer);
void data_unplace(struct tree *tree, uint64_t pointer, size_t pages);

/* write.c. Programs that run as somebody else lose that when they are written to. INODE was NUMBER's before that. */
MUST_CHECK int data_drop_setid(struct tree *tree, uint64_t number, const struct inode *inode);
/* L: the file ends at SIZE. */
MUST_CHECK int data_truncate(struct tree *tree, struct file *file, uint64_t size);

/* flusher.c: gives pages to the log about a second after they were written, and makes checkpoints and sweeps when they are due. */
MUST_CHECK int flusher_start(struct tree *tree, struct flusher **ret);
void flusher_stop(struct flusher *flusher); /* accepts NULL */

/* atime.c */
MUST_CHECK int atimes_new(struct atimes **ret);
void atimes_free(struct atimes *atimes); /* accepts NULL */
/*
 * Gives the log all that wait, if anything was changed since they last went there. So what was flushed stays flushed when somebody
 * only reads, and a store without a tree gets none. What fails is tried again.
 */
void atimes_settle(struct tree *tree);
/* False: the log has the access time of INODE. Ask here first, as it may go there meanwhile. */
bool atimes_get(struct tree *tree, uint64_t inode, int64_t *ret);
/* CHANGE gives INODE an access time. */
void atimes_forget(struct change *change, uint64_t inode);

/* xattr.c */
#define XATTR_CAPABILITY "security.capability" /* gone with the set-id bits */
/* Returns 0 if the attribute exists, and -ENODATA if not. */
MUST_CHECK int xattr_probe(struct tree *tree, uint64_t inode, const char *name);
/* 0 if there is none. INODE, that of NUMBER, is the caller's to put. */
MUST_CHECK int xattr_drop(struct change *change, uint64_t number, struct inode *inode,
			  const char *name);
/* The same. VALUE has at most TREE_XATTR_MAX bytes. */
MUST_CHECK int xattr_put(struct change *change, uint64_t number, struct inode *inode,
			 const char *name, struct slice value);

int64_t tree_now_ns(void);
void tree_report(struct tree *tree, const struct reterr *event);
/* If R is an error, reports that WHAT has failed for this reason, and THEN what follows from it. */
void tree_tell(struct tree *tree, int r, const char *what, const char *then);
void attr_of(uint64_t number, const struct inode *inode, struct tree_attr *ret);

#endif
