/*
 * What makes an interrupted command repeatable. Before it creates anything else in a directory, the
 * command locks a *marker* file there, and it removes the marker last. The next command finds:
 *
 *    no marker      nothing there is unfinished, and nothing may be deleted
 *    a locked one   the command still runs
 *    a free one     the command has died; the *note* in the marker says how far it got
 */
#ifndef PROTOFS_STORE_UNFINISHED_H
#define PROTOFS_STORE_UNFINISHED_H

#include <limits.h>

#include "base/reterr.h"

constexpr int UNFINISHED_NOTE_SIZE = PATH_MAX + 128;

/*
 * Creates or adopts the marker NAME in DIRECTORY, and returns the descriptor that holds its lock.
 * -EBUSY its command still runs; -EEXIST it is not this user's.
 */
[[nodiscard]] int unfinished_lock(int directory, const char *name, struct reterr *err);

/* A new marker has the note "". */
[[nodiscard]] int unfinished_read(int marker, char ret[static UNFINISHED_NOTE_SIZE]);
/* Makes the marker and its new NOTE durable. */
[[nodiscard]] int unfinished_write(int directory, int marker, const char *note);

#endif
