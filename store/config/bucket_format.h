/*
 * Whether a store compresses and encrypts what it uploads, and its key. The superblock decides this
 * when the store is made. Neither the bucket nor an option changes it, so that a lost file or a
 * forged object never leads to an upload of plaintext.
 */
#ifndef PROTOFS_STORE_CONFIG_BUCKET_FORMAT_H
#define PROTOFS_STORE_CONFIG_BUCKET_FORMAT_H

#include "base/buf.h"
#include "base/reterr.h"
#include "cloud/keys/key_record.h"

#define KEY_FILE "cloud.key" /* the master key, written as a recovery key */

/* All zeros: plain. */
struct bucket_format {
	bool compressed;
	bool encrypted;
	struct key_id id;
	struct master_key key;
	struct key_record record;
	/* Why the bucket must not be opened, such as a missing key; code 0: it may be. */
	struct reterr unusable;
};

/* Wipes the key. */
void bucket_format_done(struct bucket_format *format);

/*
 * Reads STORE's superblock, and its key from KEY_PATH or, if that is nullptr, from KEY_FILE. A failure
 * sets UNUSABLE, since commands that do not open the bucket need no key.
 */
void bucket_format_load(const char *store, const char *key_path, struct bucket_format *ret);

/*
 * Writes the key files, if FORMAT is encrypted. Call it before the superblock is written, or before
 * the store gets its name. -EEXIST KEY_PATH holds something else.
 */
[[nodiscard]] int bucket_format_save_key(const char *store, const char *key_path,
					 const struct bucket_format *format, struct reterr *err);
/* Deletes the file PATH if it holds the key whose formatted ID is KEY_ID. */
[[nodiscard]] int bucket_format_remove_key(const char *path, const char *key_id);

/*
 * Appends FORMAT, with its key, to the TEXT of the settings that a joining member gets. It begins
 * with a NUL, so versions that would upload plaintext refuse the settings. Plain adds nothing.
 */
[[nodiscard]] int bucket_format_share(const struct bucket_format *format, struct buf *text,
				      struct reterr *err);
/* Cuts off of TEXT what bucket_format_share() has appended. -EBADMSG. */
[[nodiscard]] int bucket_format_take(struct slice *text, struct bucket_format *ret,
				     struct reterr *err);

#endif
