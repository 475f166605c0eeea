/*
 * The key object and its record have a file each. The object is written first and read last, so an
 * object that the record does not know is newer than the record.
 */
#include "store/config/key_files.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/file.h>

#include "base/buf.h"
#include "base/clock.h"
#include "base/fd.h"
#include "base/io.h"
#include "engine/meta/superblock.h"

constexpr char OBJECT_FILE[] = "cloud.wrapped";
constexpr char RECORD_FILE[] = "cloud.keylog";

constexpr int LOCK_WAIT_MS = 30000;
constexpr int LOCK_POLL_MS = 10;

static int read_record(int directory, struct key_record *ret)
{
	CLEANUP(buf_done) struct buf file = {.max = KEY_RECORD_SIZE_MAX};

	const int r = io_read_file(directory, RECORD_FILE, &file);
	return r == 0 && key_record_parse(buf_slice(&file), ret) < 0 ? -EBADMSG : r;
}

static int read_object(int directory, struct key_object *ret)
{
	CLEANUP(buf_done) struct buf file = {.max = KEY_OBJECT_SIZE};

	const int r = io_read_file(directory, OBJECT_FILE, &file);
	return r == 0 && key_object_parse(buf_slice(&file), ret) < 0 ? -EBADMSG : r;
}

int key_files_check_record(const char *store)
{
	CLEANUP(fd_close) int directory = open(store, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	struct key_record record;

	return directory < 0 ? -errno : read_record(directory, &record);
}

int key_files_check_object(const char *store)
{
	CLEANUP(fd_close) int directory = open(store, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	struct key_object object;

	return directory < 0 ? -errno : read_object(directory, &object);
}

static void load(int directory, const struct key_id *id, struct key_record *ret)
{
	struct key_object object;

	if (read_record(directory, ret) < 0 || !key_id_equal(&ret->object.id, id))
		*ret = (struct key_record){};
	if (read_object(directory, &object) < 0 || !key_id_equal(&object.id, id))
		return;
	if (ret->state == KEY_RECORD_NONE)
		*ret = key_record_of(&object);
	else if (key_record_judge(ret, &object) == KEY_UNKNOWN)
		key_record_advance(ret, &object);
}

void key_files_load(const char *store, const struct key_id *id, struct key_record *ret)
{
	CLEANUP(fd_close) int directory = open(store, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	*ret = (struct key_record){};
	if (directory >= 0)
		load(directory, id, ret);
}

static int replace_if_changed(int directory, const char *name, const uint8_t *data, size_t size)
{
	CLEANUP(buf_done) struct buf stored = {.max = KEY_RECORD_SIZE_MAX};

	if (io_read_file(directory, name, &stored) == 0 && stored.size == size &&
	    memcmp(stored.data, data, size) == 0)
		return 0;
	return io_replace_file(directory, name, data, size, 0600);
}

static int lock(int fd)
{
	for (unsigned waited_ms = 0; waited_ms < LOCK_WAIT_MS; waited_ms += LOCK_POLL_MS) {
		if (flock(fd, LOCK_EX | LOCK_NB) == 0)
			return 0;
		if (errno != EWOULDBLOCK)
			return -errno;
		clock_sleep_ms(LOCK_POLL_MS);
	}
	return -EBUSY;
}

/* A daemon holds the store's lock, so the superblock serves as one. A new store has no other user. */
static int save(int directory, const struct key_record *record)
{
	CLEANUP(fd_close) int superblock = openat(directory, SUPERBLOCK_PATH, O_RDWR | O_CLOEXEC);
	uint8_t bytes[KEY_RECORD_SIZE_MAX];
	struct key_record stored;

	int r = superblock < 0 ? -errno : lock(superblock);
	if (r < 0 && r != -ENOENT)
		return r;
	load(directory, &record->object.id, &stored);
	if (key_record_supersedes(&stored, record))
		return 0;
	r = replace_if_changed(directory, OBJECT_FILE, record->object.bytes, KEY_OBJECT_SIZE);
	return r < 0 ? r
		     : replace_if_changed(directory, RECORD_FILE, bytes,
					  key_record_encode(record, bytes));
}

int key_files_save(const char *store, const struct key_record *record, struct reterr *err)
{
	if (record->state == KEY_RECORD_NONE)
		return 0;
	CLEANUP(fd_close) int directory = open(store, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	const int r = directory < 0 ? -errno : save(directory, record);
	return r < 0 ? reterr_set(err, r, "cannot save the key object in '%.200s': %s", store,
				  strerror(-r))
		     : 0;
}
