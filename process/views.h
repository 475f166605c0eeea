/* Locates the views of a mounted store in any layout, and asks what its daemon supports. */
#ifndef PROTOFS_PROCESS_VIEWS_H
#define PROTOFS_PROCESS_VIEWS_H

#include <limits.h>

#include "base/reterr.h"
#include "process/json_reader.h"

/*
 * Opens the directory that holds .ctl/, wal/ and the other views of the mount at MOUNTPOINT.
 * Returns an O_PATH descriptor or -errno. RET_PATH, if not nullptr, receives the directory's path.
 * Sends requests to the daemon.
 */
[[nodiscard]] int views_open(const char *mountpoint, char ret_path[PATH_MAX]);

/*
 * Returns views_fail_older() if the daemon that serves PATH is of an older release than this program.
 * A command checks that before its first request, and then relies on everything that today's daemon has.
 *
 * An upgrade itself needs some commands while the daemon of the previous release still runs. They do not
 * check, and may use only what that release has: `umount`, `flush`, `cluster`, `run`, and `config set`,
 * by which the CSI driver resizes a volume.
 */
[[nodiscard]] int views_check_daemon(const char *path, struct reterr *err);
/* Advises a remount, and returns -ENOSYS. Also for a request that the daemon does not know. */
int views_fail_older(struct reterr *err);

/* Whether the mount at MOUNTPOINT has the option force_owner. */
bool views_forces_owner(const char *mountpoint);
/* Whether its locks on regular files exclude the other members of a cluster. */
bool views_shares_locks(const char *mountpoint);

/* Parses .ctl/stats.json in that directory. The caller frees RET with json_free(). */
[[nodiscard]] int views_read_stats(int views, yajl_val *ret);
/* The explanation of the health reason NAME in such STATS, or nullptr if it does not apply. */
const char *views_health_reason(yajl_val stats, const char *name);

#endif
