/*
 * Errors that errno has no name for. Each borrows a value that files and sockets rarely return, and
 * is used like it: `return -ERR_BUCKET_HELD`. The values reach other processes and versions, so they
 * never change. Names that share a value belong to different interfaces: translate one before it
 * passes into the other's.
 */
#ifndef PROTOFS_BASE_MODEL_ERRORS_H
#define PROTOFS_BASE_MODEL_ERRORS_H

#include <errno.h>

enum {
	/* Buckets */
	ERR_BUCKET_HELD = EUSERS,         /* another store holds it */
	ERR_BUCKET_EMPTY = ENOMEDIUM,     /* it lacks the expected objects, or any valid manifest */
	ERR_DESTROYED = EIDRM,            /* the object is the tombstone of `protofs destroy` */
	ERR_WRONG_ENCODING = EMEDIUMTYPE, /* compressed where plain is expected, or the reverse */
	ERR_UPLOAD_OFF = ESHUTDOWN,       /* the setting upload=no forbids writing to it */

	/* Paths that a command is given */
	ERR_NO_BACKUP = ENOMEDIUM,           /* the directory holds nothing to restore */
	ERR_WRONG_BACKUP_KIND = EMEDIUMTYPE, /* see admin/backup/portable_copy.h */
	ERR_IN_SNAPSHOT = EMEDIUMTYPE,       /* the command acts only on the present */

	/* Clusters */
	ERR_NOT_LEADER = EREMCHG,       /* the request had no effect; repeat it on the leader */
	ERR_BLANK_PEER = ENOMEDIUM,     /* the peer is still waiting to join */
	ERR_TOO_MANY_COMMANDS = EUSERS, /* of `protofs run` on one mount */
	ERR_UNREGISTERED =
		EKEYREVOKED, /* the mount's registration has ended (tree/update/update.h) */

	/* The tree's index */
	ERR_RUN_REPLACED = EREMCHG, /* a newer run set has the same items */
};

#endif
