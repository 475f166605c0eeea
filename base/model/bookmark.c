/*
 * A bookmark is the time of its creation in ns, since a resumed snapshot may repeat random numbers.
 * Its lowest bits name its series.
 * The file is an array of little-endian u64. It needs no checksum: a corrupt entry matches no backup.
 */
#include "base/model/bookmark.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/io.h"

constexpr char BOOKMARK_FILE[] = "bookmarks";

constexpr int ENTRY_SIZE = 8;
constexpr int LOCK_PAUSE_MS = 10;
constexpr int LOCK_PAUSES_MAX = 500;

struct table {
	uint8_t entries[BOOKMARKS_MAX][ENTRY_SIZE];
	size_t count;
};

static int read_table(int fd, struct table *ret)
{
	size_t size = 0;

	const int r = fd_read_at(fd, ret->entries, sizeof(ret->entries), 0, &size);
	ret->count = size / ENTRY_SIZE;
	return r;
}

static size_t next_slot(const struct table *table)
{
	size_t oldest = 0;

	if (table->count < BOOKMARKS_MAX)
		return table->count;
	for (size_t i = 1; i < table->count; i++)
		if (load_le64(table->entries[i]) < load_le64(table->entries[oldest]))
			oldest = i;
	return oldest;
}

static int insert(int fd, uint64_t bookmark)
{
	struct table table;
	uint8_t entry[ENTRY_SIZE];

	for (unsigned pauses = 0; flock(fd, LOCK_EX | LOCK_NB) < 0; pauses++) {
		if (errno != EWOULDBLOCK || pauses == LOCK_PAUSES_MAX)
			return -errno;
		clock_sleep_ms(LOCK_PAUSE_MS);
	}
	int r = read_table(fd, &table);
	if (r == -EIO) { /* a bad sector must not prevent all later bookmarks */
		table.count = 0;
		r = ftruncate(fd, 0) < 0 ? -errno : 0;
	}
	if (r == 0 && lseek(fd, (off_t)(next_slot(&table) * ENTRY_SIZE), SEEK_SET) < 0)
		r = -errno;
	store_le64(entry, bookmark);
	if (r == 0)
		r = fd_write(fd, entry, sizeof(entry));
	(void)flock(fd, LOCK_UN);
	return r;
}

int bookmark_add(const char *store, uint64_t previous, uint64_t *ret)
{
	const uint64_t now_ns = clock_wall_ns();
	const uint64_t bookmark =
		now_ns - now_ns % LINEAGE_SERIES + (previous ? previous : now_ns) % LINEAGE_SERIES;

	CLEANUP(fd_close) int dir = open(store, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (dir < 0)
		return -errno;
	CLEANUP(fd_close)
	int fd = openat(dir, BOOKMARK_FILE, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
	int r = fd < 0 ? -errno : fd_give_to_owner(fd, dir);
	if (r == 0)
		r = insert(fd, bookmark);
	if (r == 0)
		r = fdatasync(fd) < 0 ? -errno : io_sync_dir(dir);
	if (r == 0)
		*ret = bookmark;
	return r;
}

static int load(const char *store, struct table *ret)
{
	ret->count = 0;
	CLEANUP(fd_close) int dir = open(store, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (dir < 0)
		return -errno;
	CLEANUP(fd_close) int fd = openat(dir, BOOKMARK_FILE, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return errno == ENOENT ? 0 : -errno;
	return read_table(fd, ret);
}

void bookmark_hand_on(const char *store, uint64_t time_ns, struct lineage *lineage)
{
	struct table table;

	const int r = load(store, &table);
	for (size_t i = 0; r == 0 && i < table.count; i++)
		if (load_le64(table.entries[i]) <= time_ns)
			lineage_add_bookmark(lineage, load_le64(table.entries[i]));
}

int bookmark_find(const char *store, uint64_t bookmark)
{
	struct table table;

	int r = load(store, &table);
	for (size_t i = 0; r == 0 && i < table.count; i++)
		r = load_le64(table.entries[i]) == bookmark;
	return r;
}
