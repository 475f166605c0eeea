/* With writers=any, the thread that deletes removed files once no member has them open. */
#ifndef PROTOFS_FS_SHARED_ROLE_ORPHANS_H
#define PROTOFS_FS_SHARED_ROLE_ORPHANS_H

struct fs;
struct orphans;

/* For a cluster member, after the views of a role have started. -ENOMEM; -EAGAIN. */
[[nodiscard]] int orphans_start(struct fs *fs, struct orphans **ret);
/* Waits for the thread, and sets *ORPHANS to nullptr. Accepts nullptr there. */
void orphans_stop(struct orphans **orphans);

#endif
