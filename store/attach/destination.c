/* The marker's note is "" until the site is ours. Then it is BEGUN, a secret, or "KEYID PATH". */
#include "store/attach/destination.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/io.h"
#include "base/os/dir_iter.h"
#include "base/uuid.h"
#include "engine/meta/superblock.h"
#include "engine/meta/unfinished.h"
#include "process/mountinfo.h"
#include "store/config/bucket_format.h"
#include "store/files.h"
#include "store/store.h"
#include "store/unfinished.h"

constexpr char BEGUN[] = "begun";

static int failed(int r, struct reterr *err)
{
	return r < 0 ? reterr_set(err, r, "%s", strerror(-r)) : 0;
}

/* ---- The name ---- */

/* Rejects a NAME (no trailing slash) that rename(2) cannot replace. -ENOENT it does not exist. */
static int check_name(const char *name, struct reterr *err)
{
	const char *slash = strrchr(name, '/'), *last = slash ? slash + 1 : name, *what = nullptr;
	struct statx attr;

	if (statx(AT_FDCWD, name, AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT, STATX_TYPE, &attr) < 0)
		return reterr_set(err, -errno, "%s", strerror(errno));
	if (S_ISLNK(attr.stx_mode))
		what = "a symlink";
	else if (attr.stx_attributes & STATX_ATTR_MOUNT_ROOT)
		what = "a mountpoint";
	else if (strcmp(last, ".") == 0 || strcmp(last, "..") == 0)
		what = "a dot entry";
	return what ? reterr_set(
			      err, -EBUSY,
			      "it is %s, which a store cannot replace: name a new directory in it",
			      what)
		    : 0;
}

static int bare_length(const char *name)
{
	size_t length = strnlen(name, PATH_MAX);

	while (length > 1 && name[length - 1] == '/')
		length--;
	return (int)length;
}

int destination_check(const char *name, struct reterr *err)
{
	char bare[PATH_MAX + 1];

	if (store_is_memory(name))
		return reterr_set(err, -EINVAL, "a mem: store is not persistent: name a directory");
	(void)snprintf(bare, sizeof(bare), "%.*s", bare_length(name), name);
	int r = check_name(bare, err);
	if (r < 0 && r != -ENOENT)
		return r;
	r = io_dir_is_empty(name); /* rename(2) replaces an empty directory */
	if (r == -ENOENT || r > 0)
		return 0;
	return reterr_set(err, r ? r : -ENOTEMPTY, "cannot use the destination: %s",
			  strerror(r ? -r : ENOTEMPTY));
}

/* ---- What a site holds ---- */

/* As for engine_format(), a directory with these is empty. */
static bool is_neutral(const char *name)
{
	return strcmp(name, STORE_UNFINISHED_PATH) == 0 || strcmp(name, "lock") == 0 ||
	       strcmp(name, "lost+found") == 0;
}

/* Whether a creation makes NAME in the site, perhaps as a temporary file. */
static bool is_built(const struct destination *destination, const char *name)
{
	const char *dot = strrchr(name, '.');
	const bool is_temporary = dot && (strcmp(dot, ".tmp") == 0 || strcmp(dot, ".new") == 0);
	const size_t length = is_temporary ? (size_t)(dot - name) : strlen(name);

	if (destination->state == DESTINATION_BESIDE) /* `cluster start` has a certificate there */
		return strcmp(name, "store") == 0 || strcmp(name, "cluster") == 0;
	const struct store_file *file = store_file_find(name, length);
	return file && file->initial;
}

static bool has_entry(const struct destination *destination, const char *name)
{
	return faccessat(destination->directory, name, F_OK, 0) == 0;
}

static int refuse_site(const struct destination *destination, struct reterr *err)
{
	if (destination->state == DESTINATION_BESIDE)
		return reterr_set(err, -EEXIST, "'%.300s' is in the way: move or remove it",
				  destination->site);
	if (!destination->interrupted && has_entry(destination, SUPERBLOCK_PATH))
		return reterr_set(err, -EEXIST, "it already holds a store");
	return reterr_set(
		err, -ENOTEMPTY,
		"the directory is not empty; a store needs an empty directory, or a new one");
}

/* The site must be empty, but for what an interrupted creation has built. */
static int check_site(const struct destination *destination, struct reterr *err)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	int r = dir_iter_open(destination->directory, ".", &it);
	while (dir_iter_next(&it, &r))
		if (!is_neutral(it.name) &&
		    !(destination->interrupted && is_built(destination, it.name)))
			return refuse_site(destination, err);
	return failed(r, err);
}

static int remove_built(const struct destination *destination)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	char path[PATH_MAX + NAME_MAX];

	int r = dir_iter_load(destination->directory, ".", &it);
	while (dir_iter_next(&it, &r)) {
		if (!is_built(destination, it.name))
			continue;
		(void)snprintf(path, sizeof(path), "%s/%s", destination->site, it.name);
		io_remove_tree(path);
		if (remove(path) < 0 && errno != ENOENT)
			r = -errno;
	}
	return r;
}

int destination_clear(const struct destination *destination, struct reterr *err)
{
	char note[UNFINISHED_NOTE_SIZE], *key_path = note;

	int r = unfinished_read(destination->marker, note);
	/* An earlier version ignores the marker, and may have stored data here. Then this fails. */
	if (r == 0 && unlinkat(destination->directory, "segments", AT_REMOVEDIR) < 0 &&
	    errno != ENOENT)
		r = -errno;
	if (r == 0)
		r = remove_built(destination);
	const char *key_id = strsep(&key_path, " ");
	if (r == 0 && key_path)
		r = bucket_format_remove_key(key_path, key_id);
	return r < 0 ? reterr_set(err, r, "cannot remove the unfinished store in '%.300s': %s",
				  destination->site, strerror(-r))
		     : 0;
}

/* ---- Opening ---- */

static int write_note(const struct destination *destination, const char *note, struct reterr *err)
{
	return failed(unfinished_write(destination->directory, destination->marker, note), err);
}

static int enter_site(struct destination *destination, struct reterr *err)
{
	const bool beside = destination->state == DESTINATION_BESIDE;
	struct stat st;

	destination->made_site = mkdir(destination->site, 0700) == 0;
	if (!destination->made_site && errno != EEXIST)
		return reterr_set(err, -errno, "cannot create the directory '%.300s': %s",
				  destination->site, strerror(errno));
	destination->directory = open(destination->site, O_RDONLY | O_DIRECTORY | O_CLOEXEC |
								 (beside ? O_NOFOLLOW : 0));
	if (destination->directory < 0 || fstat(destination->directory, &st) < 0)
		return reterr_set(err, -errno, "cannot open the directory '%.300s': %s",
				  destination->site, strerror(errno));
	if (destination->made_site)
		return failed(io_sync_parent(destination->site), err);
	/* Another user could exchange the store. Kubernetes opens all of a volume to its group. */
	if (beside && (st.st_uid != geteuid() || (st.st_mode & S_IWOTH)))
		return refuse_site(destination, err);
	/* Nothing is written to a foreign directory. */
	return has_entry(destination, STORE_UNFINISHED_PATH) ? 0 : check_site(destination, err);
}

static int mark_site(struct destination *destination, struct reterr *err)
{
	char note[UNFINISHED_NOTE_SIZE];

	int r = unfinished_lock(destination->directory, STORE_UNFINISHED_PATH, err);
	if (r < 0)
		return r;
	destination->marker = r;
	r = unfinished_read(destination->marker, note);
	if (r < 0)
		return failed(r, err);
	destination->interrupted = note[0] != '\0';
	r = check_site(destination, err);
	if (destination->interrupted)
		return r;
	if (r == 0)
		r = write_note(destination, BEGUN, err);
	if (r < 0)
		(void)unlinkat(destination->directory, STORE_UNFINISHED_PATH, 0);
	return r;
}

static int lock_site(const char *name, enum destination_state state, struct destination *ret,
		     struct reterr *err)
{
	const bool beside = state == DESTINATION_BESIDE;

	*ret = (struct destination){.name = name, .directory = -1, .marker = -1};
	if (snprintf(ret->site, sizeof(ret->site), "%.*s%s", bare_length(name), name,
		     beside ? ".partial" : "") >= (int)sizeof(ret->site))
		return reterr_set(err, -ENAMETOOLONG, "the name is too long");
	(void)snprintf(ret->partial, sizeof(ret->partial), "%.*s%s", bare_length(name), name,
		       beside ? ".partial/store" : "");
	ret->state = state;
	int r = enter_site(ret, err);
	if (r == 0)
		r = mark_site(ret, err);
	if (r < 0)
		destination_keep(ret);
	if (r < 0 && ret->made_site)
		(void)rmdir(ret->site);
	return r;
}

int destination_lock(const char *name, struct destination *ret, struct reterr *err)
{
	return lock_site(name, DESTINATION_BESIDE, ret, err);
}

int destination_open(const char *name, struct destination *ret, struct reterr *err)
{
	int r = destination_check(name, err);
	if (r == 0)
		r = destination_lock(name, ret, err);
	return r == 0 && ret->interrupted ? destination_clear(ret, err) : r;
}

int destination_open_in_place(const char *name, struct destination *ret, struct reterr *err)
{
	const int r = lock_site(name, DESTINATION_IN_PLACE, ret, err);
	return r == 0 && ret->interrupted ? destination_clear(ret, err) : r;
}

int destination_note_key(const struct destination *destination, const char *path,
			 const struct key_id *id, struct reterr *err)
{
	char note[UNFINISHED_NOTE_SIZE], text[KEY_ID_TEXT_SIZE];

	(void)snprintf(note, sizeof(note), "%s %s", key_id_format(id, text), path);
	return write_note(destination, note, err);
}

int destination_secret(const struct destination *destination, struct uuid *ret, struct reterr *err)
{
	char note[UNFINISHED_NOTE_SIZE];

	int r = unfinished_read(destination->marker, note);
	if (r == 0 && uuid_parse(note, ret) < 0)
		r = uuid_random(ret);
	return r < 0 ? failed(r, err) : write_note(destination, uuid_format(ret, note), err);
}

/* ---- Closing ---- */

static int take_in_place(struct destination *destination, struct reterr *err)
{
	if (unlinkat(destination->directory, STORE_UNFINISHED_PATH, 0) < 0)
		return failed(-errno, err);
	const int r = io_sync_dir(destination->directory);
	destination_keep(destination);
	return failed(r, err);
}

int destination_take(struct destination *destination, struct reterr *err)
{
	char note[UNFINISHED_NOTE_SIZE];

	if (destination->state == DESTINATION_IN_PLACE)
		return take_in_place(destination, err);
	/* The marker outlives the rename, so it must no longer name the key. */
	int r = failed(unfinished_read(destination->marker, note), err);
	if (r == 0 && strchr(note, ' '))
		r = write_note(destination, BEGUN, err);
	if (r < 0)
		return r;
	r = file_owner_give_tree(destination->directory, "store",
				 file_owner_for(destination->name, destination->user));
	if (r < 0)
		return reterr_set(err, r,
				  "'%.200s' is complete, but cannot be given to its owner: %s",
				  destination->partial, strerror(-r));
	if (rename(destination->partial, destination->name) < 0)
		return reterr_set(err, -errno, "'%.200s' is complete, but cannot be renamed: %s",
				  destination->partial, strerror(errno));
	r = io_sync_parent(destination->name);
	destination_close(destination);
	return failed(r, err);
}

void destination_keep(struct destination *destination)
{
	if (destination->state == DESTINATION_CLOSED)
		return;
	fd_close(&destination->marker);
	fd_close(&destination->directory);
	destination->state = DESTINATION_CLOSED;
}

void destination_close(struct destination *destination)
{
	const bool owns_site = destination->made_site || destination->state == DESTINATION_BESIDE;

	if (destination->state == DESTINATION_CLOSED)
		return;
	if (destination_clear(destination, nullptr) == 0) {
		if (destination->made_site)
			(void)unlinkat(destination->directory, "lock", 0);
		(void)unlinkat(destination->directory, STORE_UNFINISHED_PATH, 0);
	}
	destination_keep(destination);
	if (owns_site)
		(void)rmdir(destination->site);
}

bool destination_is_inside(const char *path, const char *directory)
{
	char copy[PATH_MAX], real[PATH_MAX], top[PATH_MAX];

	(void)snprintf(copy, sizeof(copy), "%s", path);
	return realpath(directory, top) &&
	       (realpath(path, real) || realpath(dirname(copy), real)) &&
	       mountinfo_is_below(real, top);
}
