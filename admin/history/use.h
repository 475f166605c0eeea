/*
 * Finds out whether programs have a file open. One that writes would go on writing to a replaced file.
 *
 * A lease finds such programs in any namespace, also those that have only a mapping. Only the owner of a
 * file and root may take one, so other users can merely test for locks. On other members of a cluster, only
 * locks and mapping tokens show a program.
 */
#ifndef PROTOFS_ADMIN_HISTORY_USE_H
#define PROTOFS_ADMIN_HISTORY_USE_H

enum use { USE_NONE, USE_READ, USE_WRITE, USE_ELSEWHERE, USE_UNKNOWN };

/* RET_IS_SHARED may be nullptr. It is set if other members could have the file open without a lock. */
enum use use_of_file(const char *path, bool *ret_is_shared);
enum use use_of_record(const char *path);

#endif
