/* The target for a mounted store, implemented on the public files of its views. */
#include "admin/target/mount.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "admin/target/call.h"
#include "base/clock.h"
#include "base/fd.h"
#include "base/io.h"
#include "base/model/lineage.h"
#include "base/os/dir_iter.h"
#include "base/text/decimal.h"
#include "codec/point_file.h"
#include "process/views.h"
#include "store/store.h"

static void free_mounted(struct mounted *mounted)
{
	if (!mounted)
		return;
	fd_close(&mounted->segment_fd);
	fd_close(&mounted->put.fd);
	fd_close(&mounted->roots.fd);
	buf_done(&mounted->roots.lines);
	fd_close(&mounted->top);
	free(mounted->mountpoint);
	free(mounted->chunk);
	free(mounted);
}

static int mounted_close(struct target *target, struct reterr *)
{
	free_mounted(target_mount_of(target));
	return 0;
}

/* ---- Segments ------------------------------------------------------------------------------- */

/* user.protofs.durable: "local=4096 quorum=0 cloud=0". */
static uint64_t durable_bytes(const char *text, uint64_t otherwise)
{
	const char *digits = strpbrk(text, "0123456789");
	uint64_t value;

	return digits && decimal_take_digits(&digits, &value) == 0 ? value : otherwise;
}

/* An open file of a removed segment returns ESTALE. */
static bool is_removed(int r)
{
	return r == -ENOENT || r == -ESTALE;
}

/* Fills FOUND, whose UUID is given. */
static int look_at_segment(struct mounted *mounted, struct target_segment *found,
			   struct reterr *err)
{
	char path[PATH_MAX], durable[64], uuid[UUID_TEXT_LENGTH + 1];
	struct stat st;

	int length = snprintf(path, sizeof(path), "%s/wal/%s", mounted->views_path,
			      uuid_format(&found->uuid, uuid));
	if (length < 0 || (size_t)length >= sizeof(path))
		return reterr_set(err, -ENAMETOOLONG, "the mountpoint's path is too long");
	int r = lstat(path, &st) < 0 ? -errno : 0;
	if (r == 0)
		r = target_mount_attribute(path, "user.protofs.state", found->state,
					   sizeof(found->state));
	if (r == 0)
		r = target_mount_attribute(path, "user.protofs.durable", durable, sizeof(durable));
	if (is_removed(r)) {
		(void)snprintf(found->state, sizeof(found->state), TARGET_REMOVED);
		return 0;
	}
	if (r < 0)
		return target_mount_failed(mounted, r, path, err);
	found->length = (uint64_t)st.st_size;
	found->durable = durable_bytes(durable, found->length);
	found->modified_ns = (uint64_t)st.st_mtim.tv_sec * SECOND_NS + (uint64_t)st.st_mtim.tv_nsec;
	return 0;
}

static int mounted_segments(struct target *target, target_segment_fn *fn, void *arg,
			    struct reterr *err)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	struct mounted *mounted = target_mount_of(target);

	mounted->point_ns = 0;
	int r = dir_iter_open(mounted->top, "wal", &it);
	while (dir_iter_next(&it, &r)) {
		struct target_segment found = {};
		if (point_file_parse_name(it.name, &mounted->point_ns) ||
		    uuid_parse(it.name, &found.uuid) < 0)
			continue;
		int visited = look_at_segment(mounted, &found, err);
		if (visited == 0)
			visited = fn(arg, &found);
		if (visited < 0)
			return visited;
	}
	return r < 0 ? target_mount_failed(mounted, r, "wal", err) : 0;
}

static int mounted_point(struct target *target, struct point_file *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = POINT_FILE_SIZE_MAX};
	struct mounted *mounted = target_mount_of(target);
	char path[64], name[POINT_FILE_NAME_SIZE];

	if (mounted->point_ns == 0)
		return -ENOENT;
	(void)snprintf(path, sizeof(path), "wal/%s", point_file_name(mounted->point_ns, name));
	int r = io_read_file(mounted->top, path, &text);
	if (is_removed(r))
		return -ENOENT;
	if (r == 0)
		r = point_file_parse(buf_slice(&text), ret);
	return r < 0 ? target_mount_failed(mounted, r, path, err) : 0;
}

static int open_segment(struct mounted *mounted, const struct uuid *segment, bool direct,
			struct reterr *err)
{
	char path[64], uuid[UUID_TEXT_LENGTH + 1];

	if (mounted->segment_fd >= 0 && uuid_equal(&mounted->segment, segment) &&
	    mounted->segment_direct == direct)
		return 0;
	fd_close(&mounted->segment_fd);
	(void)snprintf(path, sizeof(path), "wal/%s", uuid_format(segment, uuid));
	int fd = openat(mounted->top, path, O_RDONLY | O_CLOEXEC | (direct ? O_DIRECT : 0));
	if (fd < 0 && errno == ENOENT)
		return target_mount_no_segment(segment, err);
	if (fd < 0)
		return target_mount_failed(mounted, -errno, path, err);
	mounted->segment_fd = fd;
	mounted->segment = *segment;
	mounted->segment_direct = direct;
	return 0;
}

static int mounted_read(struct target *target, const struct uuid *segment, void *data, size_t size,
			uint64_t offset, bool from_disk, size_t *ret, struct reterr *err)
{
	struct mounted *mounted = target_mount_of(target);
	char what[96], uuid[UUID_TEXT_LENGTH + 1];

	int r = open_segment(mounted, segment, from_disk, err);
	if (r < 0)
		return r;
	r = fd_read_at(mounted->segment_fd, data, size, offset, ret);
	/* A backup reads all data once, and must not displace what programs have cached. */
	if (r == 0 && *ret > 0)
		(void)posix_fadvise(mounted->segment_fd, (off_t)offset, (off_t)*ret,
				    POSIX_FADV_DONTNEED);
	if (r == 0)
		return 0;
	if (is_removed(r))
		return target_mount_no_segment(segment, err);
	(void)snprintf(what, sizeof(what), "segment %s, byte %" PRIu64, uuid_format(segment, uuid),
		       offset);
	return target_mount_failed(mounted, r, what, err);
}

static int mounted_lost(struct target *target, struct buf *ret)
{
	return io_read_file(target_mount_of(target)->top, ".ctl/lost", ret);
}

/* For a remote segment, the daemon takes this hash from the manifest. */
static bool mounted_sum_known(struct target *target, const struct uuid *segment, uint64_t,
			      struct hash *ret)
{
	struct mounted *mounted = target_mount_of(target);
	char path[PATH_MAX], uuid[UUID_TEXT_LENGTH + 1], text[HASH_TEXT_LENGTH + 1];

	int n = snprintf(path, sizeof(path), "%s/wal/%s", mounted->views_path,
			 uuid_format(segment, uuid));
	if (n < 0 || (size_t)n >= sizeof(path))
		return false;
	return target_mount_attribute(path, "user.protofs.xxh3", text, sizeof(text)) == 0 &&
	       hash_parse(text, ret) == 0;
}

static int mounted_sums(struct target *target, const struct uuid *segment,
			struct checksum_file *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = CHECKSUM_FILE_SIZE_MAX};
	struct mounted *mounted = target_mount_of(target);
	char path[64], uuid[UUID_TEXT_LENGTH + 1];
	struct reterr cause = {};

	(void)snprintf(path, sizeof(path), "wal/%s.sum", uuid_format(segment, uuid));
	int r = io_read_file(mounted->top, path, &text);
	if (is_removed(r))
		return target_mount_no_segment(segment, err);
	if (r < 0)
		return target_mount_failed(mounted, r, path, err);
	r = checksum_file_parse(buf_slice(&text), ret, &cause);
	return r < 0 ? reterr_set(err, r, "%s: %s", path, store_why(&cause, r)) : 0;
}

/* ---- Control files --------------------------------------------------------------------------- */

static int mounted_settle(struct target *target, struct reterr *err)
{
	static const char path[] = ".ctl/sync";
	struct mounted *mounted = target_mount_of(target);
	CLEANUP(fd_close) int fd = openat(mounted->top, path, O_WRONLY | O_CLOEXEC);

	if (fd < 0)
		return errno == EACCES || errno == EPERM || errno == EROFS
			       ? 0
			       : target_mount_failed(mounted, -errno, path, err);
	const int r = fd_write(fd, "disk", strlen("disk"));
	return r < 0 ? target_mount_failed(mounted, r, path, err) : 0;
}

static int mounted_status(struct target *target, bool json, struct buf *ret, struct reterr *err)
{
	struct mounted *mounted = target_mount_of(target);
	const char *path = json ? ".ctl/stats.json" : ".ctl/status";
	int r = io_read_file(mounted->top, path, ret);
	return r < 0 ? target_mount_failed(mounted, r, path, err) : 0;
}

static int mounted_uuid(struct target *target, struct uuid *ret, struct reterr *err)
{
	static const char name[] = "user.protofs.store";
	struct mounted *mounted = target_mount_of(target);
	char text[UUID_TEXT_LENGTH + 1] = "";

	if (lgetxattr(mounted->mountpoint, name, text, UUID_TEXT_LENGTH) < 0)
		return target_mount_failed(mounted, -errno, name, err);
	int r = uuid_parse(text, ret);
	return r < 0 ? reterr_set(err, r, "%s: invalid UUID", name) : 0;
}

static int mounted_lineage(struct target *target, struct lineage *ret, struct reterr *err)
{
	static const char name[] = "user.protofs.lineage";
	struct mounted *mounted = target_mount_of(target);
	char text[LINEAGE_TEXT_SIZE];

	int r = target_mount_attribute(mounted->mountpoint, name, text, sizeof(text));
	if (r == 0 && text[0])
		r = lineage_parse(slice_of_text(text), ret);
	return r < 0 ? target_mount_failed(mounted, r, name, err) : 0;
}

static int read_number(const char *path, const char *name, uint64_t *ret)
{
	char text[DECIMAL_SIZE];

	const int r = target_mount_attribute(path, name, text, sizeof(text));
	if (r < 0)
		return r;
	return text[0] ? decimal_parse_digits(text, ret) : -ENODATA;
}

static int mounted_confirm(struct target *target, uint64_t *ret_term)
{
	static const char name[] = "user.protofs.confirmed";
	const struct mounted *mounted = target_mount_of(target);
	char ctl[PATH_MAX + sizeof("/.ctl")];

	const int r = read_number(mounted->mountpoint, name, ret_term);
	/* With the option idmap, the daemon recognizes its owner only there. */
	(void)snprintf(ctl, sizeof(ctl), "%s/.ctl", mounted->views_path);
	return r == -ENODATA ? read_number(ctl, name, ret_term) : r;
}

static int mounted_encrypts(struct target *target, bool *ret, struct reterr *err)
{
	static const char name[] = "user.protofs.encrypted";
	struct mounted *mounted = target_mount_of(target);
	char text[8];

	const int r = target_mount_attribute(mounted->mountpoint, name, text, sizeof(text));
	if (r < 0)
		return target_mount_failed(mounted, r, name, err);
	*ret = text[0] == '1';
	return 0;
}

static const struct target_ops mounted_ops = {
	.mounted = true,
	.close = mounted_close,
	.put = target_mount_put,
	.sync = target_mount_sync,
	.settle = mounted_settle,
	.resolve = target_mount_resolve,
	.cat = target_mount_cat,
	.segments = mounted_segments,
	.atoms = target_mount_atoms,
	.point = mounted_point,
	.read = mounted_read,
	.lost = mounted_lost,
	.sum_known = mounted_sum_known,
	.sums = mounted_sums,
	.roots = target_mount_roots,
	.root = target_mount_root,
	.root_whole = target_mount_root_whole,
	.publish = target_mount_publish,
	.call = target_mount_call,
	.status = mounted_status,
	.uuid = mounted_uuid,
	.lineage = mounted_lineage,
	.confirm = mounted_confirm,
	.encrypts = mounted_encrypts,
};

int target_mount_open(const char *mountpoint, enum target_access access, struct reterr *err,
		      struct target **ret)
{
	int r = access == TARGET_UPLOAD ? 0 : views_check_daemon(mountpoint, err);
	if (r < 0)
		return r;
	struct mounted *mounted = calloc(1, sizeof(*mounted));
	r = mounted ? 0 : -ENOMEM;
	if (r == 0) {
		mounted->target.ops = &mounted_ops;
		mounted->segment_fd = mounted->roots.fd = mounted->put.fd = -1;
		mounted->mountpoint = strdup(mountpoint);
		mounted->chunk = io_alloc(TARGET_MOUNT_CHUNK_SIZE);
		mounted->top = views_open(mountpoint, mounted->views_path);
		r = mounted->top < 0 ? mounted->top : 0;
		if (r == 0 && (!mounted->mountpoint || !mounted->chunk))
			r = -ENOMEM;
	}
	if (r < 0) {
		free_mounted(mounted);
		return reterr_set(err, r, "%s", strerror(-r));
	}
	*ret = (struct target *)mounted;
	return 0;
}
