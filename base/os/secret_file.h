/* Who may have access to a file that holds a secret. */
#ifndef PROTOFS_BASE_OS_SECRET_FILE_H
#define PROTOFS_BASE_OS_SECRET_FILE_H

#include "base/reterr.h"

/*
 * The file FD, named PATH, must belong to this user or to root. Others have no access to it, except:
 *
 * - A group of this process may read it, if it is root's or is not writable. No umask gives a user's
 *   own file such a mode by accident.
 * - Anybody may read it on a read-only mount. Kubernetes and Docker hand a secret to a container that
 *   way, and its mode cannot be changed there.
 *
 * A pipe or a terminal passes. FD may have O_PATH. -EACCES, with the remedy.
 */
[[nodiscard]] int secret_file_check(int fd, const char *path, struct reterr *err);
/* -EINVAL if PATH does not exist and looks like a secret, which no message may quote. */
[[nodiscard]] int secret_file_check_path(const char *path, struct reterr *err);

#endif
