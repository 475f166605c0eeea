/* Atoms of a mounted store: written through atoms/in, read from atoms/<uuid>/<offset>. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "admin/target/input.h"
#include "admin/target/mount.h"
#include "base/fd.h"
#include "codec/render.h"
#include "codec/text.h"
#include "fs/atoms/in.h"
#include "process/log.h"
#include "process/progress.h"

/* ---- Put ------------------------------------------------------------------------------------ */

static int copy_source(struct mounted *mounted, struct source *source, int fd, struct reterr *err)
{
	size_t n = 1;
	while (n > 0) {
		int r = source_next(source, mounted->chunk, TARGET_MOUNT_CHUNK_SIZE, &n, err);
		if (r < 0)
			return r;
		r = fd_write(fd, mounted->chunk, n);
		if (r < 0)
			return target_mount_failed(mounted, r, "cannot write to .protofs/atoms/in",
						   err);
		progress_add(n);
	}
	if (source->at == 0 && !source->may_be_empty)
		return reterr_set(err, -EINVAL, "it is empty, and an atom needs at least one byte");
	return 0;
}

/* Reads PATH, a link to ../<uuid>/<offset>. -EINVAL it is another file. */
static int read_link(const struct mounted *mounted, const char *path, struct engine_pointer *ret)
{
	char text[TEXT_POINTER_LENGTH + 16];

	const ssize_t n = readlinkat(mounted->top, path, text, sizeof(text) - 1);
	if (n < 0)
		return -errno;
	text[n] = '\0';
	return text_parse_pointer(text, ret);
}

int target_mount_sync(struct target *target, struct reterr *err)
{
	struct mounted *mounted = target_mount_of(target);
	struct reterr *failure = &mounted->put.failure;

	if (mounted->put.fd >= 0 && fsync(mounted->put.fd) < 0)
		(void)target_mount_failed(mounted, -errno, "the commit has failed", failure);
	fd_close(&mounted->put.fd);
	return failure->code < 0 ? reterr_set(err, failure->code, "%s", failure->text) : 0;
}

int target_mount_spool(struct mounted *mounted, int fd, struct source *source, struct in_put *call,
		       struct reterr *err)
{
	const int r = copy_source(mounted, source, fd, err);
	if (r < 0)
		return r;
	call->format = source->format;
	if (ioctl(fd, IN_PUT, call) == 0)
		return 0;
	if (errno == EILSEQ)
		return reterr_set(err, -EINVAL, "the mount rejected it as %s",
				  render_format_name(source->format));
	return errno == EEXIST
		       ? -EEXIST
		       : target_mount_failed(mounted, -errno,
					     *call->name ? call->name : "cannot append it", err);
}

int target_mount_put(struct target *target, struct source *source, struct engine_pointer *ret,
		     struct reterr *err)
{
	struct mounted *mounted = target_mount_of(target);
	struct in_put call = {};

	int fd = openat(mounted->top, "atoms/in", O_WRONLY | O_TMPFILE | O_CLOEXEC, 0600);
	if (fd < 0)
		return target_mount_failed(mounted, -errno,
					   "cannot create a file in .protofs/atoms/in", err);
	int r = target_mount_spool(mounted, fd, source, &call, err);
	*ret = call.pointer;
	if (r == 0 && !uuid_equal(&ret->segment, &mounted->put.segment))
		r = target_mount_sync(target, err);
	if (r < 0) {
		fd_close(&fd);
		return r;
	}
	fd_close(&mounted->put.fd);
	mounted->put.fd = fd;
	mounted->put.segment = ret->segment;
	return 0;
}

/* ---- Atoms ---------------------------------------------------------------------------------- */

int target_mount_resolve(struct target *target, const char *name, struct engine_pointer *ret,
			 struct reterr *err)
{
	struct mounted *mounted = target_mount_of(target);
	char path[TARGET_MOUNT_ATOMS_PATH_SIZE];

	if (strlen(name) >= NESTED_PATH_SIZE)
		return -ENOENT;
	const int r = read_link(mounted, target_mount_atoms_path(mounted, "in", name, path), ret);
	if (r == -ENOTDIR || r == -ENAMETOOLONG)
		return -ENOENT;
	return r == 0 || r == -ENOENT || r == -EINVAL ? r
						      : target_mount_failed(mounted, r, path, err);
}

int target_mount_cat(struct target *target, const struct engine_pointer *pointer,
		     enum target_form form, int out, struct reterr *err)
{
	static const char *const suffixes[] = {
		[TARGET_PAYLOAD] = "",
		[TARGET_JSON] = ".json",
		[TARGET_FRAME] = ".frame",
	};
	struct mounted *mounted = target_mount_of(target);
	char path[TEXT_POINTER_LENGTH + 16], text[TEXT_POINTER_LENGTH];
	uint64_t offset = 0;

	(void)snprintf(path, sizeof(path), "atoms/%s%s", text_pointer(pointer, text),
		       suffixes[form]);
	CLEANUP(fd_close) int fd = openat(mounted->top, path, O_RDONLY | O_CLOEXEC);
	if (fd < 0 && errno == ENOENT)
		return target_mount_no_atom(mounted, pointer, err);
	if (fd < 0 && errno == EFBIG)
		return reterr_set(err, -EFBIG, "it is too large, or too deep, for --json");
	if (fd < 0)
		return target_mount_failed(mounted, -errno, path, err);
	for (size_t n = TARGET_MOUNT_CHUNK_SIZE; n == TARGET_MOUNT_CHUNK_SIZE; offset += n) {
		int r = fd_read_at(fd, mounted->chunk, TARGET_MOUNT_CHUNK_SIZE, offset, &n);
		if (r < 0)
			return target_mount_failed(mounted, r, path, err);
		r = fd_write(out, mounted->chunk, n);
		if (r < 0)
			return reterr_set(err, r, "cannot write the output: %s", strerror(-r));
	}
	return 0;
}
