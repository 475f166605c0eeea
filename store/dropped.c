/* Copies what a failover drops out of the former leader's tree; see dropped.h. */
#include "store/dropped.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/compare.h"
#include "base/fd.h"
#include "base/io.h"
#include "base/le.h"
#include "engine/engine.h"
#include "fs/collect/name_scan.h"
#include "store/set_aside.h"
#include "tree/failover.h"
#include "tree/snapshot/snapshot_atoms.h"
#include "tree/update/update.h"

#define PENDING SET_ASIDE_DROPPED ".pending"
#define UNFINISHED SET_ASIDE_DROPPED ".new"

constexpr uint64_t SAVED_SIZE_MAX = 1 << 30; /* for one failover */
constexpr uint64_t FREE_SPACE_SHARE = 4;
constexpr uint64_t FILE_COST = 4096;
constexpr size_t PIECE_SIZE = 128 << 10;

struct saver {
	const struct dropped *dropped;
	int at; /* the directory that is being filled */
	FILE *list;
	uint8_t *piece;
	uint64_t budget; /* bytes */
	uint64_t changes, unsaved;
};

/* ---- One file -------------------------------------------------------------------------------- */

static int charge(struct saver *saver, uint64_t size)
{
	if (size > saver->budget || saver->budget - size < FILE_COST)
		return -EFBIG;
	saver->budget -= size + FILE_COST;
	return 0;
}

/* Creates the directories in PATH. Only the last one of a directory's own path gets MODE. */
static int make_directories(int at, const char *path, mode_t mode)
{
	char part[PATH_MAX];

	for (const char *end = strchr(path, '/'); end; end = strchr(end + 1, '/')) {
		(void)snprintf(part, sizeof(part), "%.*s", (int)(end - path), path);
		if (mkdirat(at, part, S_IRWXU | (end[1] ? 0 : mode)) < 0 && errno != EEXIST)
			return -errno;
	}
	return 0;
}

static int copy_file(struct saver *saver, const struct tree_attr *attr, int fd)
{
	struct tree *tree = saver->dropped->former;
	size_t got = 1;

	int r = charge(saver, attr->stored);
	for (uint64_t at = 0, end = 0; r == 0 && got > 0; at += got) {
		if (at >= end) {
			r = tree_seek(tree, attr->inode, at, SEEK_DATA, &at);
			if (r == 0)
				r = tree_seek(tree, attr->inode, at, SEEK_HOLE, &end);
		}
		if (r == 0)
			r = tree_read(tree, attr->inode, saver->piece,
				      (size_t)min_u64(PIECE_SIZE, end - at), at, &got);
		if (r == 0)
			r = lseek(fd, (off_t)at, SEEK_SET) < 0 ? -errno
							       : fd_write(fd, saver->piece, got);
	}
	if (r < 0 && r != -ENXIO)
		return r;
	return ftruncate(fd, (off_t)attr->size) < 0 ? -errno : 0;
}

static int read_atom(struct saver *saver, const struct engine_pointer *atom, size_t size,
		     uint64_t offset)
{
	struct engine *engine = saver->dropped->engine;
	struct engine_segment *segment = engine_segment_find_readable(engine, &atom->segment);
	size_t got = 0;

	const int r = segment ? engine_read(engine, segment, saver->piece, size,
					    atom->offset + offset, 0, &got, nullptr)
			      : 0;
	return r == 0 && got < size ? -ENODATA : r;
}

static int copy_record(struct saver *saver, const struct engine_pointer *atom, int fd)
{
	int r = read_atom(saver, atom, ENGINE_FRAME_HEADER_SIZE, 0);
	if (r < 0)
		return r;
	const uint64_t size = load_le64(saver->piece);
	r = charge(saver, size);
	for (uint64_t at = 0; r == 0 && at < size; at += PIECE_SIZE) {
		const size_t count = (size_t)min_u64(PIECE_SIZE, size - at);
		r = read_atom(saver, atom, count, ENGINE_FRAME_HEADER_SIZE + at);
		if (r == 0)
			r = fd_write(fd, saver->piece, count);
	}
	return r;
}

/* ATOM is nullptr unless PATH is a record. */
static int save_contents(struct saver *saver, const char *path, const struct tree_attr *attr,
			 const struct engine_pointer *atom)
{
	CLEANUP(fd_close)
	int fd = openat(saver->at, path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
			S_IRUSR | S_IWUSR | (atom ? 0 : attr->mode & ACCESSPERMS));
	if (fd < 0)
		return -errno;
	const int r = atom ? copy_record(saver, atom, fd) : copy_file(saver, attr, fd);
	if (r < 0)
		(void)unlinkat(saver->at, path, 0);
	return r;
}

static int save_link(struct saver *saver, const char *path, uint64_t inode)
{
	CLEANUP(buf_done) struct buf target = {.max = PATH_MAX + 1};

	int r = charge(saver, 0);
	if (r == 0)
		r = tree_readlink(saver->dropped->former, inode, &target);
	if (r == 0)
		r = buf_append(&target, "", 1);
	return r == 0 && symlinkat((const char *)target.data, saver->at, path) < 0 ? -errno : r;
}

static int save(struct saver *saver, const char *name, uint64_t inode)
{
	const bool is_record = text_skip(&name, TREE_RECORDS_PATH "/");
	struct tree *tree = saver->dropped->former;
	struct engine_pointer atom;
	struct tree_attr attr;
	char path[PATH_MAX];

	if (snprintf(path, sizeof(path), "%s/%s", is_record ? "records" : "files", name) >=
	    PATH_MAX)
		return -ENAMETOOLONG;
	int r = saver->budget < FILE_COST ? -EFBIG : tree_attr(tree, inode, &attr);
	if (r == 0)
		r = make_directories(saver->at, path, attr.mode & ACCESSPERMS);
	if (r < 0)
		return r;
	if (S_ISREG(attr.mode))
		return save_contents(saver, path, &attr, nullptr);
	if (!S_ISLNK(attr.mode))
		return S_ISDIR(attr.mode) ? charge(saver, 0) : 0;
	if (!is_record)
		return save_link(saver, path, inode);
	r = name_scan_target(tree, inode, &atom);
	return r < 0 ? r : save_contents(saver, path, &attr, &atom);
}

/* A file that cannot be saved is listed with the cause, and does not stop the others. */
static int save_change(void *arg, const struct path_change *change)
{
	struct saver *saver = arg;
	const bool has_contents = change->kind != '-' && !change->is_known;
	const int r = has_contents ? save(saver, change->path, change->inode) : 0;

	saver->changes++;
	saver->unsaved += r < 0;
	(void)fprintf(saver->list, "%c %s", change->is_known ? 'R' : change->kind, change->path);
	if (r < 0)
		(void)fprintf(saver->list, "\tNOT SAVED: %s",
			      r == -EFBIG ? "too large for the space that is left" : strerror(-r));
	(void)fputc('\n', saver->list);
	return 0;
}

/* ---- One failover ---------------------------------------------------------------------------- */

static int make_and_open(int at, const char *name)
{
	if (mkdirat(at, name, S_IRWXU) < 0 && errno != EEXIST)
		return -errno;
	const int fd = openat(at, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

/* Fills the directory PATH with the changes after transaction SEQ. */
static int fill(struct saver *saver, const char *path, uint64_t seq)
{
	CLEANUP(fd_close) int at = make_and_open(AT_FDCWD, path);
	char list[PATH_MAX + sizeof("/changes")];
	struct statvfs disk;

	if (at < 0)
		return at;
	(void)snprintf(list, sizeof(list), "%s/changes", path);
	if (fstatvfs(at, &disk) < 0 || !(saver->list = fopen(list, "we")))
		return -errno;
	saver->at = at;
	saver->budget = min_u64(SAVED_SIZE_MAX, disk.f_bavail * disk.f_frsize / FREE_SPACE_SHARE);
	saver->piece = malloc(PIECE_SIZE);
	const int r = saver->piece
			      ? tree_changes_after(saver->dropped->former, seq, save_change, saver)
			      : -ENOMEM;
	free(saver->piece);
	if (r < 0) {
		(void)fprintf(saver->list, "? further paths\tNOT SAVED: %s\n", strerror(-r));
		saver->changes++;
		saver->unsaved++;
	}
	if (fclose(saver->list) != 0)
		return -errno;
	return saver->changes > 0 && syncfs(at) < 0 ? -errno : 0;
}

/* Moves the directory PATH to its place, whose name it writes to RET. */
static int publish(const char *store, const char *path, char ret[static SNAPSHOT_DATED_SIZE])
{
	char parent[PATH_MAX];

	(void)snprintf(parent, sizeof(parent), "%s/" SET_ASIDE_DROPPED, store);
	CLEANUP(fd_close) int at = make_and_open(AT_FDCWD, parent);
	if (at < 0)
		return at;
	int64_t seconds = (int64_t)(clock_wall_ns() / SECOND_NS);
	int r = -EEXIST;
	while (r == -EEXIST || r == -ENOTEMPTY) {
		r = tree_snapshot_date("", seconds++, ret);
		if (r == 0 && renameat(AT_FDCWD, path, at, ret) < 0)
			r = -errno;
	}
	return r < 0 ? r : io_sync_dir(at);
}

static int set_aside(const struct dropped *dropped, uint64_t seq, struct reterr *event)
{
	char path[PATH_MAX], name[SNAPSHOT_DATED_SIZE];
	struct saver saver = {.dropped = dropped};

	(void)snprintf(path, sizeof(path), "%s/" UNFINISHED, dropped->store);
	io_remove_tree(path);
	int r = fill(&saver, path, seq);
	if (r == 0 && saver.changes > 0)
		r = publish(dropped->store, path, name);
	io_remove_tree(path);
	if (r < 0 || saver.changes == 0)
		return r;
	(void)reterr_set(event, -EEXIST,
			 "a failover has dropped this member's unsynced changes of %" PRIu64
			 " paths, of which %" PRIu64
			 " could not be saved. They are set aside in '%s/" SET_ASIDE_DROPPED
			 "/%s': copy out what you need, then delete that directory",
			 saver.changes, saver.unsaved, dropped->store, name);
	return 1;
}

/* ---- The comparison -------------------------------------------------------------------------- */

static bool has_led_last(struct engine *engine, uint32_t node)
{
	struct engine_segment_info info = {}, newest = {};
	struct engine_segment *segment;

	while ((segment = engine_segment_next(engine, info.number))) {
		engine_segment_info(engine, segment, &info);
		if (info.class == ENGINE_CLASS_TREE_LOG && info.length > 0 &&
		    compare_uuids(&info.uuid, &newest.uuid) > 0)
			newest = info;
	}
	return newest.node == node;
}

static bool is_pending(const char *store)
{
	char path[PATH_MAX];

	(void)snprintf(path, sizeof(path), "%s/" PENDING, store);
	return access(path, F_OK) == 0;
}

int dropped_begin(struct dropped *dropped, uint32_t node, struct reterr *err)
{
	const struct tree_options options = {
		.follows = true, .member = true, .no_flusher = true, .former_leader = node};

	if (!is_pending(dropped->store)) {
		if (!has_led_last(dropped->engine, node))
			return 0;
		(void)io_save(dropped->store, PENDING, "", 0, nullptr); /* the disk may be full */
	}
	return tree_open(dropped->engine, &options, err, &dropped->former);
}

int dropped_check(struct dropped *dropped, struct tree *present, struct reterr *event)
{
	uint64_t kept;

	int r = dropped->former ? failover_last_kept(dropped->former, present, &kept) : -EAGAIN;
	if (r == -EAGAIN)
		return 0;
	if (r == 0 && kept < tree_position(dropped->former))
		r = set_aside(dropped, kept, event);
	dropped_cancel(dropped);
	if (r >= 0 || r == -ENODATA)
		return r > 0;
	return reterr_set(event, r,
			  "a failover may have dropped unsynced changes of this member, and they "
			  "cannot be set aside: %s",
			  strerror(-r));
}

void dropped_cancel(struct dropped *dropped)
{
	dropped_end(dropped);
	if (is_pending(dropped->store))
		(void)io_remove(dropped->store, PENDING, nullptr);
}

void dropped_end(struct dropped *dropped)
{
	(void)tree_close(dropped->former, nullptr);
	dropped->former = nullptr;
}
