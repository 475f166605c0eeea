/*
 * The hidden directory has the subdirectories "points", "<uuid>.log", "<uuid>.atoms", "records" and
 * "replaced". In the last two, the name of a file is the hash of its path. An extended attribute of each file has
 * its area (1 byte), segment and name, since FLUSH names only the inode.
 *
 * The first three have a twin with the prefix "tmp.", for the files whose names are not those of a
 * copy. rsync renames such a file into place, but sed and editors make them too, so they show no restore.
 */
#include "fs/pack/incoming.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "base/text/decimal.h"
#include "codec/pack_file.h"
#include "codec/point_file.h"
#include "tree/hidden.h"

static const char location_attribute[] = "protofs.location", temporary_prefix[] = "tmp.";

constexpr int LOCATION_HEAD = 1 + sizeof(struct uuid);
constexpr int DIR_NAME_SIZE = UUID_TEXT_LENGTH + 12;

static bool has_paths(const struct incoming_dir *dir)
{
	return dir->area == INCOMING_RECORDS || dir->area == INCOMING_REPLACED;
}

static bool is_temporary(const struct incoming_dir *dir, const char *name)
{
	if (dir->area == INCOMING_POINTS)
		return !point_file_parse_name(name, &(uint64_t){});
	if (has_paths(dir))
		return false;
	return dir->area == INCOMING_LOG ? !pack_name_parse(name, &(struct pack_name){})
					 : decimal_parse(name, &(uint64_t){}) < 0;
}

/* The name of the file NAME in its hidden directory. */
static const char *stored_name(const struct incoming_dir *dir, const char *name,
			       char ret[static HASH_TEXT_LENGTH + 1])
{
	if (!has_paths(dir))
		return name;
	const struct hash hash = hash_of(name, strlen(name));
	return hash_format(&hash, ret);
}

/* Finds the directory for FILE, or that of the pieces and points if FILE is nullptr. */
static int find_dir(struct tree *tree, const struct incoming_dir *dir, const char *file,
		    bool create, uint64_t *ret)
{
	const char *prefix = file && is_temporary(dir, file) ? temporary_prefix : "";
	char name[DIR_NAME_SIZE], uuid[UUID_TEXT_LENGTH + 1];
	const struct tree_new wanted = {
		.parent = TREE_INCOMING, .name = name, .mode = S_IFDIR | 0700};
	struct tree_attr attr;

	if (dir->area == INCOMING_POINTS)
		(void)snprintf(name, sizeof(name), "%spoints", prefix);
	else if (has_paths(dir))
		(void)snprintf(name, sizeof(name), "%s",
			       dir->area == INCOMING_RECORDS ? "records" : "replaced");
	else
		(void)snprintf(name, sizeof(name), "%s%s.%s", prefix,
			       uuid_format(&dir->segment, uuid),
			       dir->area == INCOMING_LOG ? "log" : "atoms");
	int r = tree_lookup(tree, wanted.parent, name, &attr);
	if (r == -ENOENT && create)
		r = tree_make(tree, &wanted, &attr);
	if (r == -EEXIST)
		r = tree_lookup(tree, wanted.parent, name, &attr);
	if (r == 0)
		*ret = attr.inode;
	return r;
}

static int set_location(struct tree *tree, uint64_t inode, const struct incoming_dir *dir,
			const char *name)
{
	uint8_t value[LOCATION_HEAD + NESTED_PATH_SIZE] = {(uint8_t)dir->area};
	const size_t length = strlen(name);

	if (length >= NESTED_PATH_SIZE)
		return -ENAMETOOLONG;
	memcpy(value + 1, dir->segment.bytes, sizeof(dir->segment.bytes));
	memcpy(value + LOCATION_HEAD, name, length + 1);
	return tree_setxattr(tree, inode, location_attribute, value, LOCATION_HEAD + length, 0);
}

int incoming_locate(struct tree *tree, uint64_t inode, struct incoming_dir *ret,
		    char ret_name[static NESTED_PATH_SIZE])
{
	CLEANUP(buf_done) struct buf value = {.max = LOCATION_HEAD + NESTED_PATH_SIZE - 1};

	int r = tree_getxattr(tree, inode, location_attribute, &value);
	if (r < 0)
		return r;
	if (value.size <= LOCATION_HEAD || value.data[0] > INCOMING_RECORDS)
		return -EBADMSG;
	ret->area = (enum incoming_area)value.data[0];
	memcpy(ret->segment.bytes, value.data + 1, sizeof(ret->segment.bytes));
	ret_name[buf_read(&value, ret_name, NESTED_PATH_SIZE - 1, LOCATION_HEAD)] = '\0';
	return 0;
}

int incoming_lookup(struct tree *tree, const struct incoming_dir *dir, const char *name,
		    struct tree_attr *ret)
{
	char hashed[HASH_TEXT_LENGTH + 1];
	uint64_t parent = 0;

	int r = find_dir(tree, dir, name, false, &parent);
	return r < 0 ? r : tree_lookup(tree, parent, stored_name(dir, name, hashed), ret);
}

int incoming_unlink(struct tree *tree, const struct incoming_dir *dir, const char *name)
{
	char hashed[HASH_TEXT_LENGTH + 1];
	uint64_t parent = 0;

	int r = find_dir(tree, dir, name, false, &parent);
	return r < 0 ? r : tree_unlink(tree, parent, stored_name(dir, name, hashed));
}

int incoming_rename(struct tree *tree, const struct incoming_dir *dir, const char *from,
		    const char *to, unsigned flags)
{
	struct tree_attr attr;
	char hashed[2][HASH_TEXT_LENGTH + 1];
	const char *old = stored_name(dir, from, hashed[0]), *new = stored_name(dir, to, hashed[1]);
	uint64_t parent = 0, new_parent = 0;

	int r = find_dir(tree, dir, from, false, &parent);
	if (r == 0)
		r = tree_lookup(tree, parent, old, &attr);
	if (r == 0)
		r = find_dir(tree, dir, to, true, &new_parent);
	if (r == 0)
		r = set_location(tree, attr.inode, dir, to);
	return r < 0 ? r : tree_rename(tree, parent, old, new_parent, new, flags);
}

int incoming_create(struct tree *tree, const struct incoming_dir *dir, const char *name,
		    struct tree_attr *ret)
{
	struct tree_new wanted = {.mode = S_IFREG | 0600};
	char hashed[HASH_TEXT_LENGTH + 1];
	struct tree_attr attr = {};

	int r = find_dir(tree, dir, name, true, &wanted.parent);
	if (r == 0)
		r = tree_make(tree, &wanted, &attr);
	if (r == 0)
		r = tree_hold(tree, attr.inode);
	if (r < 0)
		return r;
	r = set_location(tree, attr.inode, dir, name);
	if (r == 0)
		r = tree_link_over(tree, attr.inode, wanted.parent, stored_name(dir, name, hashed));
	if (r == 0)
		r = tree_attr(tree, attr.inode, ret);
	tree_release(tree, attr.inode);
	return r;
}

int incoming_note(struct tree *tree, const struct incoming_dir *dir, const char *name)
{
	struct tree_attr attr;
	return incoming_create(tree, dir, name, &attr);
}

int incoming_exists(struct tree *tree, const struct incoming_dir *dir)
{
	uint64_t inode;
	int r = find_dir(tree, dir, nullptr, false, &inode);
	return r == 0 || r == -ENOENT ? r == 0 : r;
}

/* ---- Reading -------------------------------------------------------------------------------- */

static int list_stored(void *tree, const struct incoming_dir *dir, copy_name_fn *fn, void *arg)
{
	return incoming_list(tree, dir, fn, arg);
}

static int open_stored(void *tree, const struct incoming_dir *dir, const char *name,
		       struct copy_file *ret)
{
	struct tree_attr attr = {};

	const int r = incoming_lookup(tree, dir, name, &attr);
	if (r == 0)
		*ret = (struct copy_file){true, attr.inode, attr.size, attr.mtime_ns};
	return r;
}

static int read_stored(void *tree, const struct copy_file *file, void *data, size_t size,
		       uint64_t offset)
{
	struct tree_attr now = {};
	size_t got = 0;

	int r = tree_read(tree, file->handle, data, size, offset, &got);
	if (r == 0)
		r = tree_attr(tree, file->handle, &now);
	if (r == -ESTALE || (r == 0 && (got < size || now.mtime_ns != file->stamp)))
		return -EBADMSG;
	return r;
}

struct copy_files incoming_files(struct tree *tree)
{
	return (struct copy_files){
		.list = list_stored, .open = open_stored, .read = read_stored, .self = tree};
}

/* ---- Listing -------------------------------------------------------------------------------- */

struct visit {
	int (*fn)(void *arg, const char *name);
	void *arg;
	int result;
};

static bool visit_entry(void *arg, const char *name, uint64_t, uint32_t, uint64_t)
{
	struct visit *visit = arg;

	visit->result = visit->fn(visit->arg, name);
	return visit->result == 0;
}

int incoming_list(struct tree *tree, const struct incoming_dir *dir,
		  int (*fn)(void *arg, const char *name), void *arg)
{
	struct visit visit = {.fn = fn, .arg = arg};
	uint64_t inode = 0;

	int r = find_dir(tree, dir, nullptr, false, &inode);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	r = tree_list(tree, inode, 0, visit_entry, &visit);
	return r < 0 ? r : visit.result;
}

struct cursor {
	char name[TREE_NAME_MAX + 1];
	uint64_t inode, position;
};

static bool stop_at_entry(void *arg, const char *name, uint64_t inode, uint32_t, uint64_t position)
{
	struct cursor *cursor = arg;

	(void)snprintf(cursor->name, sizeof(cursor->name), "%s", name);
	cursor->inode = inode;
	cursor->position = position;
	return false;
}

/* Returns 1, or 0 at the end of DIRECTORY. */
static int advance(struct tree *tree, uint64_t directory, struct cursor *cursor)
{
	cursor->inode = 0;
	int r = tree_list(tree, directory, cursor->position, stop_at_entry, cursor);
	return r < 0 ? r : cursor->inode != 0;
}

int incoming_has_begun(struct tree *tree)
{
	struct cursor dir = {};

	int r = tree_has_entries(tree, TREE_INCOMING);
	while (r > 0 && (r = advance(tree, TREE_INCOMING, &dir)) > 0)
		if (strncmp(dir.name, temporary_prefix, strlen(temporary_prefix)) != 0)
			return 1;
	return r;
}

static int remove_dir(struct tree *tree, const struct cursor *dir)
{
	struct cursor file = {};
	int r;

	while ((r = advance(tree, dir->inode, &file)) > 0) {
		r = tree_unlink(tree, dir->inode, file.name);
		if (r < 0)
			return r;
	}
	return r < 0 ? r : tree_rmdir(tree, TREE_INCOMING, dir->name);
}

int incoming_clear(struct tree *tree)
{
	struct cursor dir = {};
	int r;

	while ((r = advance(tree, TREE_INCOMING, &dir)) > 0) {
		r = remove_dir(tree, &dir);
		if (r < 0)
			break;
	}
	return r;
}
