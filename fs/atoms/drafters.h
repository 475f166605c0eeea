/*
 * The programs of this mount that write records, or are about to. Each NAME is a key (name_key.h).
 *
 * A writer needs another node than the readers, since the kernel keeps one size and one page cache for
 * each. But a lookup does not tell what it is for. So opening a shared node for writing fails with ESTALE,
 * and *marks* the name. The kernel then walks the path again, once. Each lookup of a marked name gets a
 * *private* node, which no other walk shares, and whose open decides whether it becomes a draft.
 *
 * close(2) does not wait for its RELEASE, which may publish a draft. So lookups and syncs wait for it.
 *
 * Thread-safe. The mutex is a leaf.
 */
#ifndef PROTOFS_FS_ATOMS_DRAFTERS_H
#define PROTOFS_FS_ATOMS_DRAFTERS_H

#include <sys/queue.h>

#include "base/lock.h"
#include "fs/core/view.h"

constexpr int DRAFTERS_MARK_MS = 10000;

enum drafter_state {
	DRAFTER_OPEN,
	DRAFTER_CLOSED,   /* a descriptor was closed that may have been the last */
	DRAFTER_RELEASED, /* its draft is ending */
};

/* The part of a draft that others look at. */
struct drafter {
	LIST_ENTRY(drafter) link;
	uint64_t inode; /* immutable, as is APPENDS */
	bool appends;
	uint64_t name_hash; /* this and the next two are protected by the mutex */
	enum drafter_state state;
	uint64_t closed_ms;
	atomic_bool has_appended;  /* since it has last published */
	atomic_bool is_observed;   /* somebody has looked at its record meanwhile */
	atomic_bool is_incomplete; /* a write has failed, or the program was killed */
};

struct drafters {
	atomic_uint_least64_t marks[4093]; /* when each ends, by the hash of the name */
	/* How many drafts have been asked for, and of those, how many have got an answer. */
	atomic_uint_least64_t asked, answered;
	atomic_bool may_have_strays; /* drafts of this member that no program has open */
	atomic_bool may_wait;        /* one could not be published */

	struct mutex lock;
	pthread_cond_t changed;
	LIST_HEAD(drafter_list, drafter) open;
};

void drafters_init(struct drafters *drafters);
void drafters_done(struct drafters *drafters);
uint64_t drafters_hash(const char *name);

void drafters_add(struct drafters *drafters, struct drafter *drafter);
void drafters_remove(struct drafters *drafters, struct drafter *drafter);
void drafters_set_state(struct drafters *drafters, struct drafter *drafter,
			enum drafter_state state);
/* Repeats a rename, or an unlink if TO is nullptr. */
void drafters_follow(struct drafters *drafters, const char *from, const char *to, bool exchange);

void drafters_mark(struct drafters *drafters, uint64_t name_hash);
/* Whether a lookup of that name needs a private node: it is marked, or has a draft. */
bool drafters_expect(struct drafters *drafters, uint64_t name_hash);
/* Waits for the drafts that are ending, of that name or with 0 of all. REQUEST may be nullptr. */
void drafters_await(struct drafters *drafters, struct fs_request *request, uint64_t name_hash);

/* Whether a program has that record, or with 0 any, open for appending. */
bool drafters_append(struct drafters *drafters, uint64_t name_hash);
/* Whether one may have appended bytes to it that are not published. */
bool drafters_have_appended(struct drafters *drafters, uint64_t name_hash);
/* Whether INODE is an open draft; and whether it is one that must not become a record. */
bool drafters_have(struct drafters *drafters, uint64_t inode);
bool drafters_have_incomplete(struct drafters *drafters, uint64_t inode);

#endif
