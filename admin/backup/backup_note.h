/*
 * A backup is plaintext and holds no key. It notes that its store encrypts its bucket, so that a
 * restored store does not upload plaintext unless the operator says so.
 */
#ifndef PROTOFS_ADMIN_BACKUP_BACKUP_NOTE_H
#define PROTOFS_ADMIN_BACKUP_BACKUP_NOTE_H

#include <stdbool.h>

#include "base/attr.h"
#include "base/reterr.h"

/* Writes the note into the backup DIR, and warns, if the store or mount WHERE encrypts. */
MUST_CHECK int backup_note_encryption(const char *where, const char *dir, struct reterr *err);
MUST_CHECK int backup_note_is_encrypted(const char *dir, bool *ret, struct reterr *err);

#endif
