/* The target for a mounted store, implemented on the public files of its views. */
#include "admin/target/mount.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "admin/target/call.h"
#include "base/fd.h"
#include "base/io.h"
#include "base/os/dir_iter.h"
#include "base/text/decimal.h"
#include "codec/point_file.h"
#include "fs/call/inspect.h"
#include "process/views.h"
#include "store/store.h"

static void free_mounted(struct mounted *mounted)
{
	if (!mounted)
		return;
	fd_close(&mounted->segment_fd);
	fd_close(&mounted->put.fd);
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

/* An open file of a removed segment returns ESTALE. */
static bool is_removed(int r)
{
	return r == -ENOENT || r == -ESTALE;
}

/* A listing of wal/ pins a point, and shows its file before the segments. RET stays 0 without one. */
static int pin_point(const struct mounted *mounted, uint64_t *ret_ns)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	int r = dir_iter_open(mounted->top, "wal", &it);
	if (dir_iter_next(&it, &r))
		(void)point_file_parse_name(it.name, ret_ns);
	return r;
}

void target_pin(struct target *target)
{
	if (target->ops->mounted)
		(void)pin_point(target_mount_of(target), &(uint64_t){});
}

static int mounted_point(struct target *target, struct point_file *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = POINT_FILE_SIZE_MAX};
	struct mounted *mounted = target_mount_of(target);
	char path[64], name[POINT_FILE_NAME_SIZE];
	uint64_t time_ns = 0;

	int r = pin_point(mounted, &time_ns);
	if (r < 0)
		return target_mount_failed(mounted, r, "wal", err);
	if (time_ns == 0)
		return -ENOENT;
	(void)snprintf(path, sizeof(path), "wal/%s", point_file_name(time_ns, name));
	r = io_read_file(mounted->top, path, &text);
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
		return call_no_segment(segment, err);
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
		return call_no_segment(segment, err);
	(void)snprintf(what, sizeof(what), "segment %s, byte %" PRIu64, uuid_format(segment, uuid),
		       offset);
	return target_mount_failed(mounted, r, what, err);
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
		return call_no_segment(segment, err);
	if (r < 0)
		return target_mount_failed(mounted, r, path, err);
	r = checksum_file_parse(buf_slice(&text), ret, &cause);
	return r < 0 ? reterr_set(err, r, "%s: %s", path, store_why(&cause, r)) : 0;
}

/* ---- Control files --------------------------------------------------------------------------- */

int target_settle(struct target *target, struct reterr *err)
{
	static const char path[] = ".ctl/sync";

	if (!target->ops->mounted)
		return 0;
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

static int read_number(const char *path, const char *name, uint64_t *ret)
{
	char text[DECIMAL_SIZE];

	const int r = target_mount_attribute(path, name, text, sizeof(text));
	if (r < 0)
		return r;
	return text[0] ? decimal_parse_digits(text, ret) : -ENODATA;
}

int target_confirm(struct target *target, uint64_t *ret_term)
{
	static const char name[] = "user.protofs.confirmed";
	const struct mounted *mounted = target_mount_of(target);
	char ctl[PATH_MAX + sizeof("/.ctl")];

	if (!target->ops->mounted)
		return -ENODATA;
	const int r = read_number(mounted->mountpoint, name, ret_term);
	/* With the option idmap, the daemon recognizes its owner only there. */
	(void)snprintf(ctl, sizeof(ctl), "%s/.ctl", mounted->views_path);
	return r == -ENODATA ? read_number(ctl, name, ret_term) : r;
}

static const struct target_ops mounted_ops = {
	.mounted = true,
	.close = mounted_close,
	.put = target_mount_put,
	.sync = target_mount_sync,
	.resolve = target_mount_resolve,
	.cat = target_mount_cat,
	.point = mounted_point,
	.read = mounted_read,
	.sums = mounted_sums,
	.publish = target_mount_publish,
	.call = target_mount_call,
	.status = mounted_status,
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
		mounted->segment_fd = mounted->put.fd = -1;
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
