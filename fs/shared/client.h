/*
 * With writers=any, sends a mount's updates (tree/update/update.h) to the leader, which may be this
 * member. The client lasts as long as the mount. It exists only if the mount began with the setting.
 *
 * Thread-safe. The mutex is a leaf.
 */
#ifndef PROTOFS_FS_SHARED_CLIENT_H
#define PROTOFS_FS_SHARED_CLIENT_H

#include "fs/core/view.h"
#include "tree/update/update.h"

struct client;

[[nodiscard]] int client_new(struct client **ret);
void client_free(struct client *client); /* accepts nullptr */

/*
 * Runs UPDATE exactly once, and returns when it is durable and this member's tree shows it. That
 * holds for the state behind an error, too. It registers if necessary, and resends after a failover.
 * It blocks REQUEST. RET may be nullptr. Fails as tree_update(), or:
 *
 * -ECANCELED: the role is ending. Return that from the operation, with its other effects undone. The
 * request is then served again in the next role, where the same call resumes the same update. Of
 * the updates that the operation has completed, only the last is remembered.
 * -EINTR: the caller was killed. The update takes effect before the next one of this mount, or never.
 * -EROFS: the leader's mount lacks the setting.
 */
[[nodiscard]] int client_update(struct fs_request *request, struct update *update, uint64_t *ret);
/* The same outside of a request. After -ECANCELED, the update is as after -EINTR. */
[[nodiscard]] int client_update_alone(struct fs *fs, struct update *update, uint64_t *ret,
				      struct reterr *err);
/*
 * As the last, but after -ECANCELED the update may keep a slot. The caller must pass it again in the
 * next role, or else to client_abandon().
 */
[[nodiscard]] int client_send(struct fs *fs, struct update *update, struct reterr *err);
void client_abandon(struct client *client, struct update *update);
/* For an operation whose other wait was cancelled, on any mount. Returns -ECANCELED as client_update(). */
[[nodiscard]] int client_postpone(struct fs_request *request);
/* For one that has failed with R. Returns R, unless the cause is the end of this member's leadership. */
[[nodiscard]] int client_postpone_if_deposed(struct fs_request *request, int r);
/* Whether an earlier role has sent an update of KIND for REQUEST, so the tree may already show it. */
bool client_resumes(const struct fs_request *request, enum update_kind kind);
/* Whether any request is still to be served again. */
bool client_has_parked(struct client *client);

/* The registration under which the mount has last sent an update, or 0. It may have ended. */
uint64_t client_registration(struct client *client);
/* Since the mount began. One that is resent in the same role counts once. Takes no lock. */
uint64_t client_count_updates(const struct client *client);
/* Whether an update awaits its reply; and whether one may take effect that nobody waits for. No lock. */
bool client_is_busy(const struct client *client);
bool client_has_abandoned(const struct client *client);

/* ---- Roles ----------------------------------------------------------------------------------- */

/* The role is ending: all waits end with -ECANCELED. RESUMES: updates continue in the next role. */
void client_stop(struct client *client, bool resumes);
/* From then until client_resume(): that RESUMES. CLIENT may be nullptr. */
bool client_will_resume(struct client *client);
/* Between two roles. Returns that RESUMES. Without it, the registration is given up. */
bool client_resume(struct client *client);
/* Ends a registration that was given up, unless that is done. May wait for a leader. */
void client_end_given_up(struct fs *fs);
/* The kernel's request UNIQUE will not be served again. */
void client_forget(struct client *client, uint64_t unique);
/* It has been served again, and may have been postponed once more. */
void client_repeated(struct client *client, uint64_t unique);

#endif
