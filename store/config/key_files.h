/* A store's copies of its bucket's key object and key record. Neither is secret. */
#ifndef PROTOFS_STORE_CONFIG_KEY_FILES_H
#define PROTOFS_STORE_CONFIG_KEY_FILES_H

#include "base/reterr.h"
#include "cloud/keys/key_record.h"

/* A file that is unreadable, damaged or not of key ID counts as absent. */
void key_files_load(const char *store, const struct key_id *id, struct key_record *ret);
/* Each parses one of the two files. -ENOENT; -EBADMSG. */
[[nodiscard]] int key_files_check_object(const char *store);
[[nodiscard]] int key_files_check_record(const char *store);
/* Writes nothing if STORE has RECORD, or a later one. Other processes may save at the same time. */
[[nodiscard]] int key_files_save(const char *store, const struct key_record *record,
				 struct reterr *err);

#endif
