/*
 * Errors that errno has no name for. Each borrows a value that files and sockets rarely return, and
 * is used like it: `return -ERR_BUCKET_HELD`. The values reach other processes and versions, so they
 * never change. Names that share a value belong to different interfaces: translate one before it
 * passes into the other's.
 */
#ifndef PROTOFS_BASE_MODEL_ERRORS_H
#define PROTOFS_BASE_MODEL_ERRORS_H

#include <errno.h>

/* Buckets */
constexpr int ERR_BUCKET_HELD = EUSERS; /* another store holds it */
constexpr int ERR_BUCKET_EMPTY =
	ENOMEDIUM;                   /* it lacks the expected objects, or any valid manifest */
constexpr int ERR_DESTROYED = EIDRM; /* the object is the tombstone of `protofs destroy` */
constexpr int ERR_WRONG_ENCODING =
	EMEDIUMTYPE;                      /* compressed where plain is expected, or the reverse */
constexpr int ERR_UPLOAD_OFF = ESHUTDOWN; /* the setting upload=no forbids writing to it */

/* Paths that a command is given */
constexpr int ERR_NO_BACKUP = ENOMEDIUM;           /* the directory holds nothing to restore */
constexpr int ERR_WRONG_BACKUP_KIND = EMEDIUMTYPE; /* see admin/backup/portable_copy.h */
constexpr int ERR_IN_SNAPSHOT = EMEDIUMTYPE;       /* the command acts only on the present */

/* Clusters */
constexpr int ERR_NOT_LEADER = EREMCHG;   /* the request had no effect; repeat it on the leader */
constexpr int ERR_BLANK_PEER = ENOMEDIUM; /* the peer is still waiting to join */
constexpr int ERR_TOO_MANY_COMMANDS = EUSERS; /* of `protofs run` on one mount */
constexpr int ERR_UNREGISTERED =
	EKEYREVOKED; /* the mount's registration has ended (tree/update/update.h) */

/* The tree's index */
constexpr int ERR_RUN_REPLACED = EREMCHG; /* a newer run set has the same items */

#endif
