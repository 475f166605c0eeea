/*
 * Keeps rename(2) atomic among the members with writers=any.
 *
 * The kernel looks up the source and then the target. If another member makes the same move in
 * between, both lookups find one file. The kernel takes the names for hard links, and returns 0
 * without a request. Both callers would then believe that they had moved the file.
 *
 * So the mount remembers each thread's last lookup. If the next one finds that file under a new name:
 *
 * - A regular file gets an alias, which is another node id with the same inode number. A rename
 *   then reaches the leader. An open of the alias gives ESTALE, and the kernel walks the path again.
 * - Any other file gives ESTALE at once, with the same effect.
 *
 * Callers without a pid share one memory for each file. The functions do nothing unless the mount
 * began with writers=any. Thread-safe. The mutex is a leaf.
 */
#ifndef PROTOFS_FS_SHARED_MOVES_H
#define PROTOFS_FS_SHARED_MOVES_H

#include "fs/core/view.h"

/* A thread's lookup is forgotten once this many other threads have come after it. */
constexpr int MOVES_CALLERS_MAX = 1024;

struct moves;

/* -ENOMEM. moves_free() accepts nullptr. */
[[nodiscard]] int moves_new(struct moves **ret);
void moves_free(struct moves *moves);

/* The lookup of NAME has found ENTRY, whose id this may replace. -ESTALE. */
[[nodiscard]] int moves_look_up(const struct fs_request *request, const char *name,
				struct entry *entry);
/* -ESTALE: the request's node is an alias. The caller's next lookup returns the usual id. */
[[nodiscard]] int moves_open(const struct fs_request *request);
/* This mount's kernel is renaming or removing NAME in the request's directory, so it needs no alias. */
void moves_forget(const struct fs_request *request, const char *name);

#endif
