/* Reads and writes a store's key files, and passes the key to new members. */
#include "store/config/bucket_format.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/hex.h"
#include "base/io.h"
#include "base/os/core_dump.h"
#include "base/text/utf8.h"
#include "net/crypto_error.h"
#include "store/config/key_files.h"
#include "store/config/superblock_file.h"

/* The shared form: a NUL, the flags, the master key, and optionally a key object. */
constexpr int SHARED_COMPRESSED = 1;
constexpr int SHARED_ENCRYPTED = 2;
constexpr int SHARED_FIXED = 2 + MASTER_KEY_SIZE;
constexpr int KEY_FILE_SIZE_MAX = 4096;

void bucket_format_done(struct bucket_format *format)
{
	explicit_bzero(format, sizeof(*format));
}

static int open_directory(const char *path)
{
	int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

/* ---- Reading ---------------------------------------------------------------------------------- */

/* -EKEYREJECTED the file does not hold the key with this ID. */
static int read_key(int directory, const char *name, const struct key_id *id,
		    struct master_key *ret)
{
	CLEANUP(buf_done) struct buf text = {.max = KEY_FILE_SIZE_MAX};
	struct key_id found;

	core_dump_disable();
	int r = io_read_file(directory, name, &text);
	if (r == -EFBIG || (r == 0 && recovery_key_parse(utf8_trim(buf_slice(&text)), ret) < 0))
		r = -EKEYREJECTED;
	if (text.data)
		explicit_bzero(text.data, text.size);
	if (r == 0)
		r = master_key_id(ret, &found);
	return r == 0 && !key_id_equal(&found, id) ? -EKEYREJECTED : r;
}

static void load_key(const char *store, int directory, const char *name,
		     struct bucket_format *format)
{
	key_files_load(store, &format->id, &format->record);
	int r = read_key(directory, name, &format->id, &format->key);
	if (r < 0)
		(void)reterr_set(
			&format->unusable, r == -EKEYREJECTED ? r : -ENOKEY,
			"the store's bucket is encrypted, and its key is not in %.180s (%s). "
			"`protofs key import STORE` restores it from the passphrase or the "
			"recovery key",
			name,
			r == -EKEYREJECTED ? "the file does not contain this key" : strerror(-r));
}

void bucket_format_load(const char *store, const char *key_path, struct bucket_format *ret)
{
	CLEANUP(fd_close) int directory = open_directory(store);
	struct superblock sb = {};

	*ret = (struct bucket_format){};
	int r = directory < 0 ? directory : superblock_file_read(directory, &sb);
	if (r < 0) {
		if (r != -ENOENT)
			(void)reterr_set(&ret->unusable, r,
					 "cannot read the superblock (%s): see `protofs fsck`",
					 strerror(-r));
		return;
	}
	ret->compressed = sb.flags & SUPERBLOCK_COMPRESSED;
	ret->encrypted = sb.flags & SUPERBLOCK_ENCRYPTED;
	memcpy(ret->id.bytes, sb.key_id, sizeof(ret->id.bytes));
	if (ret->encrypted)
		load_key(store, directory, key_path ? key_path : KEY_FILE, ret);
	else if (key_path || faccessat(directory, KEY_FILE, F_OK, 0) == 0)
		(void)reterr_set(
			&ret->unusable, -EKEYREJECTED,
			"the store has %s, but was not created with --encrypt, or that was "
			"interrupted. Create it again, or remove that to upload plaintext",
			key_path ? "the option key_path" : "a file " KEY_FILE);
}

/* ---- Writing ---------------------------------------------------------------------------------- */

/* PATH is absolute. It may hold another store's only key, so it is never overwritten. */
static int save_elsewhere(const char *path, const struct key_id *id, const char *line, size_t size,
			  struct reterr *err)
{
	const char *name = strrchr(path, '/') + 1;
	char parent[PATH_MAX];
	struct master_key key;

	int r = read_key(AT_FDCWD, path, id, &key);
	explicit_bzero(&key, sizeof(key));
	if (r == 0)
		return 0;
	if (r != -ENOENT)
		return reterr_set(
			err, -EEXIST,
			"'%.200s' exists, and is not this key: name a new file as key_path", path);
	(void)snprintf(parent, sizeof(parent), "%.*s.", (int)(name - path), path);
	return io_save(parent, name, line, size, err);
}

int bucket_format_save_key(const char *store, const char *key_path,
			   const struct bucket_format *format, struct reterr *err)
{
	char line[RECOVERY_KEY_TEXT_SIZE];

	if (!format->encrypted)
		return 0;
	recovery_key_format(&format->key, line)[sizeof(line) - 1] = '\n';
	int r = key_path ? save_elsewhere(key_path, &format->id, line, sizeof(line), err)
			 : io_save(store, KEY_FILE, line, sizeof(line), err);
	explicit_bzero(line, sizeof(line));
	return r < 0 ? r : key_files_save(store, &format->record, err);
}

int bucket_format_remove_key(const char *path, const char *key_id)
{
	struct master_key key;
	struct key_id id;

	int r = hex_parse(key_id, strlen(key_id), id.bytes, sizeof(id.bytes));
	if (r == 0)
		r = read_key(AT_FDCWD, path, &id, &key);
	explicit_bzero(&key, sizeof(key));
	return r == 0 && unlink(path) < 0 ? -errno : 0;
}

/* ---- Members ---------------------------------------------------------------------------------- */

int bucket_format_share(const struct bucket_format *format, struct buf *text, struct reterr *err)
{
	const uint8_t head[] = {0, (uint8_t)((format->compressed ? SHARED_COMPRESSED : 0) |
					     (format->encrypted ? SHARED_ENCRYPTED : 0))};

	if (format->unusable.code)
		return reterr_set(err, format->unusable.code, "%s", format->unusable.text);
	if (!format->compressed && !format->encrypted)
		return 0;
	int r = buf_append(text, head, sizeof(head));
	if (r == 0)
		r = buf_append(text, format->key.bytes, sizeof(format->key.bytes));
	if (r == 0 && format->record.state == KEY_RECORD_CURRENT)
		r = buf_append(text, format->record.object.bytes, KEY_OBJECT_SIZE);
	return r < 0 ? reterr_set(err, r, "out of memory") : 0;
}

int bucket_format_take(struct slice *text, struct bucket_format *ret, struct reterr *err)
{
	const uint8_t *begin = text->size ? memchr(text->data, '\0', text->size) : nullptr;
	struct slice fixed;

	*ret = (struct bucket_format){};
	if (!begin)
		return 0;
	struct slice rest = {.data = begin, .size = text->size - (size_t)(begin - text->data)};
	int r = slice_take(&rest, SHARED_FIXED, &fixed);
	if (r == 0 && rest.size > 0)
		r = key_object_parse(rest, &ret->record.object);
	if (r == -EIO || r == -ENOMEM)
		return reterr_set(err, r, "the cluster's key cannot be checked: %s",
				  crypto_strerror(r));
	if (r < 0 || fixed.data[1] > (SHARED_COMPRESSED | SHARED_ENCRYPTED))
		return reterr_set(
			err, -EBADMSG,
			"the cluster's bucket has an unknown format: use a newer protofs");
	ret->compressed = fixed.data[1] & SHARED_COMPRESSED;
	ret->encrypted = fixed.data[1] & SHARED_ENCRYPTED;
	if (ret->encrypted)
		core_dump_disable();
	ret->record.state = rest.size > 0 ? KEY_RECORD_CURRENT : KEY_RECORD_NONE;
	memcpy(ret->key.bytes, fixed.data + 2, sizeof(ret->key.bytes));
	text->size = (size_t)(begin - text->data);
	return ret->encrypted ? master_key_id(&ret->key, &ret->id) : 0;
}
