/* Recognizes database files by magic number, open flags, size and suffix. */
#include "fs/core/reply/database_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/slice.h"
#include "tree/tree.h"

constexpr int DATABASE_SIZE_MIN = 4096; /* lock files are smaller */

static const char magic[] = "SQLite format 3";

bool database_is_in_wal_mode(struct tree *tree, uint64_t inode)
{
	constexpr int READ_VERSION_AT = 19;
	constexpr int VERSION_WAL = 2;
	char head[READ_VERSION_AT + 1] = {};
	size_t size;

	return tree_read(tree, inode, head, sizeof(head), 0, &size) == 0 &&
	       memcmp(head, magic, sizeof(magic)) == 0 && head[READ_VERSION_AT] == VERSION_WAL;
}

enum database_kind database_kind_of(struct tree *tree, uint64_t inode, int flags)
{
	char head[sizeof(magic)] = {};
	struct tree_attr attr;
	size_t size = 0;

	int r = tree_attr(tree, inode, &attr);
	if (r == -ESTALE || (r == 0 && !S_ISREG(attr.mode)))
		return DATABASE_NONE;
	if (r == 0)
		r = tree_read(tree, inode, head, sizeof(head), 0, &size);
	if (r < 0 || (size == sizeof(head) && memcmp(head, magic, size) == 0))
		return DATABASE_SQLITE;
	const bool in_place = (flags & O_ACCMODE) == O_RDWR && !(flags & O_APPEND);
	return in_place && attr.size >= DATABASE_SIZE_MIN ? DATABASE_OTHER : DATABASE_NONE;
}

/* A journal starts with a magic number and a page count, which is -1 if SQLite does not sync. */
constexpr int MAGIC_SIZE = 8;
static const uint8_t unsynced[] = {0xd9, 0xd5, 0x05, 0xf9, 0x20, 0xa1,
				   0x63, 0xd7, 0xff, 0xff, 0xff, 0xff};

/* Whether the big-endian number at BYTES is a power of two from 512 to 65,536. */
static bool is_block_size(const uint8_t *bytes)
{
	const unsigned size = (unsigned)bytes[1] << 16 | (unsigned)bytes[2] << 8 | bytes[3];

	return bytes[0] == 0 && size >= 512 && size <= 65536 && (size & (size - 1)) == 0;
}

bool database_is_journal(struct tree *tree, uint64_t inode)
{
	constexpr int SECTOR_SIZE_AT = 20;
	constexpr int PAGE_SIZE_AT = 24;
	constexpr int HEADER_SIZE = 28;
	uint8_t head[HEADER_SIZE] = {};

	if (tree_peek(tree, inode, head, sizeof(head), 0) < 0)
		return false;
	/* With synchronous=FULL, the first two fields are zero until the first sync. */
	return (memcmp(head, unsynced, MAGIC_SIZE) == 0 ||
		slice_is_zero((struct slice){head, sizeof(unsynced)})) &&
	       is_block_size(head + SECTOR_SIZE_AT) && is_block_size(head + PAGE_SIZE_AT);
}

/* Returns 1 if NAME starts with a journal's magic number, and otherwise 0 or an error. */
static int read_journal(struct tree *tree, uint64_t directory, const char *name,
			uint8_t head[static sizeof(unsynced)])
{
	struct tree_attr attr;
	size_t size = 0;

	int r = tree_lookup(tree, directory, name, &attr);
	if (r == -ENOENT || (r == 0 && !S_ISREG(attr.mode)))
		return 0;
	if (r == 0)
		r = tree_read(tree, attr.inode, head, sizeof(unsynced), 0, &size);
	return r < 0 ? r : size == sizeof(unsynced) && memcmp(head, unsynced, MAGIC_SIZE) == 0;
}

static bool is_synced_journal(struct tree *tree, uint64_t directory, const char *name)
{
	uint8_t head[sizeof(unsynced)] = {};

	const int r = read_journal(tree, directory, name, head);
	return r < 0 || (r == 1 && memcmp(head, unsynced, sizeof(head)) != 0);
}

bool database_has_hot_journal(struct tree *tree, uint64_t directory, const char *name)
{
	char journal[TREE_NAME_MAX + 1];
	uint8_t head[sizeof(unsynced)] = {};

	return snprintf(journal, sizeof(journal), "%s-journal", name) < (int)sizeof(journal) &&
	       read_journal(tree, directory, journal, head) == 1;
}

/* A super-journal has no magic number. Its name ends in "-mj" and nine hexadecimal digits. */
static bool is_super_journal(const char *suffix)
{
	return strncmp(suffix, "-mj", 3) == 0 && strlen(suffix + 3) == 9 &&
	       strspn(suffix + 3, "0123456789ABCDEF") == 9;
}

bool database_commits_by_unlink(struct tree *tree, uint64_t directory, const char *name)
{
	const char *suffix = strrchr(name, '-');

	if (!suffix)
		return false;
	return strcmp(suffix, "-journal") == 0 ? is_synced_journal(tree, directory, name)
					       : is_super_journal(suffix);
}

struct search {
	struct tree *tree;
	database_side_file_fn *fn;
	void *arg;
	int result;
};

static bool is_directory(struct tree *tree, uint64_t inode)
{
	struct tree_attr attr;

	return tree_attr(tree, inode, &attr) == 0 && S_ISDIR(attr.mode);
}

static bool visit_name(void *arg, const char *name, uint64_t inode)
{
	struct search *search = arg;
	const char *end = strrchr(name, '-');

	if (!end)
		return true;
	const bool is_index = strcmp(end, "-shm") == 0;
	if ((is_index || strcmp(end, "-wal") == 0 || strcmp(end, "-journal") == 0) &&
	    !is_directory(search->tree, inode))
		search->result = search->fn(search->arg, inode, is_index);
	return search->result == 0;
}

int database_side_files(struct tree *tree, database_side_file_fn *fn, void *arg)
{
	struct search search = {.tree = tree, .fn = fn, .arg = arg};

	int r = tree_all_names(tree, visit_name, &search);
	return r < 0 ? r : search.result;
}
