/*
 * Turns the files that are copied into .protofs/data back into segments, records and a root.
 *
 *	IDLE --a file arrives--> INCOMPLETE --the newest point has all it names--> COMPLETE
 *	COMPLETE --a newer point arrives--> INCOMPLETE
 *	COMPLETE --the next mount--> CLEARING
 *	INCOMPLETE --import_accept_loss, import_discard--> CLEARING
 *	CLEARING --the incoming files are deleted--> IDLE
 *
 * A copy also stays INCOMPLETE while the root of a program keeps its own root from being published.
 * In CLEARING the incoming files count for nothing, so no new one may arrive. After a crash or an
 * error, import_resume() or import_prepare() ends that state.
 *
 * The tree holds this state; a struct import only caches what is missing. The functions are
 * thread-safe. Those with a target may wait for commits, and return 1 if they published a root.
 */
#ifndef PROTOFS_FS_PACK_IMPORT_H
#define PROTOFS_FS_PACK_IMPORT_H

#include "fs/pack/assemble.h"
#include "fs/pack/incoming.h"

/* -EINPROGRESS if the state is INCOMPLETE. Sets ERR on any error. */
[[nodiscard]] int import_check_complete(struct tree *tree, struct reterr *err);

/* Explains that a copy in the formats 5 to 8 has no files for its records, and returns CODE. */
int import_refuse_links(int code, struct reterr *err);

struct import;
/* REPORT receives the reason why the root of a copy was not published. */
[[nodiscard]] int import_new(void (*report)(void *arg, const struct reterr *event), void *arg,
			     struct import **ret);
void import_free(struct import *import); /* accepts nullptr */

/* Loads the state, before the first request. If WRITABLE, deletes what a complete copy has left. */
[[nodiscard]] int import_resume(struct import *import, struct tree *tree, bool writable);
/* Call before a file is copied in, and refuse that on an error. */
[[nodiscard]] int import_prepare(struct import *import, struct tree *tree);
/* Call after the file NAME was written, renamed or removed. */
[[nodiscard]] int import_changed(struct import *import, const struct import_target *target,
				 const struct incoming_dir *dir, const char *name,
				 struct reterr *err);
/* What an INCOMPLETE copy lacks; otherwise the code is 0. Never waits. */
void import_problem(struct import *import, struct reterr *ret);

/*
 * Completes the newest readable point with lost ranges. -EINVAL no copy is incomplete; -EEXIST only
 * its root is still missing, since the filesystem has its own.
 */
[[nodiscard]] int import_accept_loss(struct import *import, const struct import_target *target,
				     struct reterr *err);
/* Deletes the incoming files, and keeps what was imported. -EINVAL likewise. */
[[nodiscard]] int import_discard(struct import *import, const struct import_target *target,
				 struct reterr *err);

#endif
