/* The copy is a comment line with the XXH3-128 of the text, and then the text: a valid cloud.conf. */
#include "store/config/settings_copy.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/fd.h"
#include "base/hash.h"
#include "base/io.h"

constexpr int HEAD_SIZE = 2 + HASH_TEXT_LENGTH + 1;
constexpr int COPY_SIZE_MAX = HEAD_SIZE + SETTINGS_SIZE_MAX;

static int open_store(const char *store)
{
	const int fd = open(store, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

static const char *format_head(struct slice text, char head[static HEAD_SIZE + 1])
{
	const struct hash hash = hash_of(text.data, text.size);
	char digits[HASH_TEXT_LENGTH + 1];

	(void)snprintf(head, HEAD_SIZE + 1, "# %s\n", hash_format(&hash, digits));
	return head;
}

/* RET borrows from FILE, and is not empty. */
static int read_copy(int directory, struct buf *file, struct slice *ret)
{
	char head[HEAD_SIZE + 1];

	const int r = io_read_file(directory, SETTINGS_COPY_FILE, file);
	if (r < 0)
		return r;
	if (file->size <= HEAD_SIZE)
		return -EBADMSG;
	*ret = (struct slice){.data = file->data + HEAD_SIZE, .size = file->size - HEAD_SIZE};
	return memcmp(file->data, format_head(*ret, head), HEAD_SIZE) == 0 ? 0 : -EBADMSG;
}

static bool is_cut(struct slice text, struct slice copy)
{
	return text.size > 0 && text.size < copy.size &&
	       memcmp(text.data, copy.data, text.size) == 0 && copy.data[text.size - 1] != '\n' &&
	       copy.data[text.size] != '\n';
}

/* Names damage that no edit explains; nullptr if there is none. */
static const char *damage_of(struct slice text, struct slice copy)
{
	bool blank = true;

	for (size_t i = 0; i < text.size; i++) {
		const uint8_t byte = text.data[i];
		if (byte == UINT8_MAX || (byte < ' ' && !isspace(byte)))
			return "corrupt";
		blank &= byte <= ' ';
	}
	if (blank)
		return "empty";
	return is_cut(text, copy) ? "cut short" : nullptr;
}

bool settings_copy_continues(int directory, struct slice text)
{
	CLEANUP(buf_done) struct buf file = {.max = COPY_SIZE_MAX};
	struct slice copy = {};

	return read_copy(directory, &file, &copy) == 0 && is_cut(text, copy);
}

static void update(int directory, struct slice text)
{
	CLEANUP(buf_done) struct buf file = {.max = COPY_SIZE_MAX};
	char head[HEAD_SIZE + 1];
	struct slice copy = {};

	if (read_copy(directory, &file, &copy) < 0)
		copy.size = 0;
	if (damage_of(text, copy) || (copy.size > 0 && copy.size == text.size &&
				      memcmp(copy.data, text.data, text.size) == 0))
		return;
	buf_clear(&file);
	if (buf_append_text(&file, format_head(text, head)) < 0 ||
	    buf_append(&file, text.data, text.size) < 0 ||
	    io_replace_file(directory, SETTINGS_COPY_FILE, file.data, file.size, 0600) < 0)
		(void)unlinkat(directory, SETTINGS_COPY_FILE, 0); /* it is stale */
}

bool settings_copy_follow(const char *store)
{
	CLEANUP(buf_done) struct buf text = {.max = SETTINGS_SIZE_MAX};
	CLEANUP(fd_close) int directory = open_store(store);

	if (directory < 0)
		return false;
	const int r = io_read_file(directory, SETTINGS_FILE, &text);
	if (r == 0)
		update(directory, buf_slice(&text));
	if (r != -ENOENT)
		return false;
	(void)renameat(directory, SETTINGS_COPY_FILE, directory, SETTINGS_REMOVED_FILE);
	return faccessat(directory, SETTINGS_REMOVED_FILE, F_OK, 0) == 0;
}

bool settings_copy_is_orphaned(const char *store)
{
	CLEANUP(fd_close) int directory = open_store(store);

	return directory >= 0 && faccessat(directory, SETTINGS_FILE, F_OK, 0) < 0 &&
	       errno == ENOENT &&
	       (faccessat(directory, SETTINGS_COPY_FILE, F_OK, 0) == 0 ||
		faccessat(directory, SETTINGS_REMOVED_FILE, F_OK, 0) == 0);
}

int settings_copy_check(const char *store)
{
	CLEANUP(buf_done) struct buf file = {.max = COPY_SIZE_MAX};
	CLEANUP(fd_close) int directory = open_store(store);
	struct slice copy;

	const int r = directory < 0 ? directory : read_copy(directory, &file, &copy);
	return r < 0 && r != -ENOENT && settings_copy_is_orphaned(store) ? 0 : r;
}

/* What is wrong with cloud.conf, if the copy can replace it; otherwise nullptr. */
static const char *fault_of(const char *store)
{
	CLEANUP(buf_done) struct buf file = {.max = COPY_SIZE_MAX};
	CLEANUP(buf_done) struct buf text = {.max = SETTINGS_SIZE_MAX};
	CLEANUP(fd_close) int directory = open_store(store);
	struct slice copy = {};

	if (directory < 0 || read_copy(directory, &file, &copy) < 0)
		return nullptr;
	const int r = io_read_file(directory, SETTINGS_FILE, &text);
	if (r == -ENOENT)
		return "missing";
	if (r == -EIO)
		return "unreadable";
	return r < 0 ? nullptr : damage_of(buf_slice(&text), copy);
}

int settings_copy_diagnose(const char *store, struct reterr *why)
{
	const char *fault = fault_of(store);

	if (!fault)
		return 0;
	return reterr_set(why, -EBADMSG,
			  SETTINGS_FILE
			  " is %s: run `protofs fsck --repair`, or copy " SETTINGS_COPY_FILE
			  " over it. To go on without a bucket, write `# none` into it",
			  fault);
}

int settings_copy_restore(const char *store, struct reterr *err)
{
	CLEANUP(buf_done) struct buf file = {.max = COPY_SIZE_MAX};
	CLEANUP(fd_close) int directory = open_store(store);
	struct slice copy = {};

	int r = directory < 0 ? directory : read_copy(directory, &file, &copy);
	/* A link, since a crash after a rename would look like a removal. */
	if (r == 0) {
		(void)unlinkat(directory, SETTINGS_FILE ".damaged", 0);
		(void)!linkat(directory, SETTINGS_FILE, directory, SETTINGS_FILE ".damaged", 0);
		r = io_replace_file(directory, SETTINGS_FILE, copy.data, copy.size, 0600);
	}
	return r < 0 ? reterr_set(err, r, "cannot restore " SETTINGS_FILE ": %s", strerror(-r)) : 0;
}
