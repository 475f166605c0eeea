/* `put --lines --key`: names a record after a field of its line. */
#ifndef PROTOFS_CMD_ATOMS_RECORD_KEY_H
#define PROTOFS_CMD_ATOMS_RECORD_KEY_H

#include <limits.h>

#include "base/hash_table.h"
#include "base/reterr.h"
#include "base/slice.h"

constexpr int RECORD_KEY_NAME_SIZE = NAME_MAX + 2;

/* One serves all files of a command. Release it with record_key_done(). */
struct record_key {
	const char *field; /* dots separate the names of nested members */
	bool keeps_last;
	struct hash_table seen; /* unless KEEPS_LAST, an entry for each name so far */
};

/*
 * Names the record of TEXT, which is valid JSON, and is line LINE of FILE. KEY borrows FILE.
 * -EINVAL it has no usable key; -EEXIST an earlier line has the same key and other contents; -ENOMEM.
 */
[[nodiscard]] int record_key_name(struct record_key *key, struct slice text, const char *file,
				  uint64_t line, char ret[static RECORD_KEY_NAME_SIZE],
				  struct reterr *err);
void record_key_done(struct record_key *key);

#endif
