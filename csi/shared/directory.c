/* Creates and removes shared volumes. Their contents are untrusted, so no path leads through them. */
#include "csi/shared/directory.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/os/dir_iter.h"
#include "base/uuid.h"
#include "csi/kube/objects.h"
#include "csi/node/bind.h"
#include "csi/node/probe.h"

constexpr int OPEN_FLAGS = O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;

static int fail(struct grpc_call *call, int r, const char *verb, const char *name)
{
	return grpc_fail(call, GRPC_UNAVAILABLE, "cannot %s '%s': %s", verb, name, strerror(-r));
}

int directory_check_id(struct grpc_call *call, const char *id)
{
	if (kube_is_name(id))
		return 0;
	return grpc_fail(
		call, *id ? GRPC_NOT_FOUND : GRPC_INVALID_ARGUMENT,
		"a shared volume's name has only lower-case letters, digits, dashes and dots");
}

/* Returns a descriptor. The empty directory beneath the mount must never pass for the filesystem. */
static int open_member(struct grpc_call *call, const char *mountpoint)
{
	CLEANUP(mountinfo_done) struct mountinfo mount = {};
	struct reterr err = {};
	struct probe probe;
	struct stat st;

	const int mounted = bind_find(mountpoint, &mount, &err);
	if (mounted == 0)
		return grpc_fail(
			call, GRPC_UNAVAILABLE,
			"this node's member is not mounted at '%s': see the log of its pod protofs-shared",
			mountpoint);
	if (mounted < 0 || probe_read(mountpoint, &probe, &err) < 0)
		return grpc_fail(call, GRPC_UNAVAILABLE, "%s", err.text);
	const struct condition *obstacle = conditions_inaccessible(&probe.conditions);
	if (obstacle) /* the call would wait */
		return grpc_fail(call, GRPC_UNAVAILABLE, "this node's member is not ready: %s",
				 obstacle->message);
	CLEANUP(fd_close) int top = open(mountpoint, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (top < 0 || fstat(top, &st) < 0)
		return fail(call, -errno, "open", mountpoint);
	return st.st_dev == mount.device ? fd_take(&top) : fail(call, -ESTALE, "open", mountpoint);
}

/* Returns a descriptor. The mode keeps the nodes' own users out of all volumes. */
static int open_volumes(struct grpc_call *call, const struct csi_config *config, const char *id)
{
	static const char name[] = "volumes";

	const int r = directory_check_id(call, id);
	if (r < 0)
		return r;
	CLEANUP(fd_close) int top = open_member(call, config->shared);
	if (top < 0)
		return top;
	if (mkdirat(top, name, 0700) < 0 && errno != EEXIST)
		return fail(call, -errno, "create", name);
	const int volumes = openat(top, name, OPEN_FLAGS);
	return volumes < 0 ? fail(call, -errno, "open", name) : volumes;
}

int directory_open(struct grpc_call *call, const struct csi_config *config, const char *id,
		   bool create)
{
	CLEANUP(fd_close) int volumes = open_volumes(call, config, id);

	if (volumes < 0)
		return volumes;
	const int r = create ? bind_make_directory(volumes, id) : 0;
	if (r < 0)
		return fail(call, r, "create", id);
	const int dir = openat(volumes, id, OPEN_FLAGS);
	if (dir < 0 && errno == ENOENT)
		return grpc_fail(call, GRPC_NOT_FOUND, "the shared filesystem has no volume %s",
				 id);
	return dir < 0 ? fail(call, -errno, "open", id) : dir;
}

int directory_set_group(struct grpc_call *call, int dir, gid_t group)
{
	struct stat st;

	if (fstat(dir, &st) < 0)
		return fail(call, -errno, "examine", "the volume");
	if (st.st_gid != group && st.st_gid != 0)
		return grpc_fail(
			call, GRPC_FAILED_PRECONDITION,
			"the volume has the group %u: give this pod that fsGroup instead of %u, or run chgrp -R on the volume",
			st.st_gid, group);
	if (st.st_gid == group && (st.st_mode & BIND_GROUP_BITS) == BIND_GROUP_BITS)
		return 0;
	if (fchown(dir, (uid_t)-1, group) < 0 ||
	    fchmod(dir, (st.st_mode & ALLPERMS) | BIND_GROUP_BITS) < 0)
		return fail(call, -errno, "apply the fsGroup to", "the volume");
	return 0;
}

/* ---- Removal --------------------------------------------------------------------------------- */

/* -ENOTEMPTY for a directory that has entries. */
static int remove_name(int dir, const char *name)
{
	if (unlinkat(dir, name, 0) == 0 ||
	    (errno == EISDIR && unlinkat(dir, name, AT_REMOVEDIR) == 0))
		return 0;
	return errno == ENOENT ? 0 : -errno;
}

static int move_to_top(int dir, const char *name, int top)
{
	char unique[UUID_TEXT_LENGTH + 1];
	struct uuid uuid;

	const int r = uuid_random(&uuid);
	if (r < 0)
		return r;
	return renameat(dir, name, top, uuid_format(&uuid, unique)) < 0 ? -errno : 0;
}

/* Empties the directory NAME in TOP. Its subdirectories move to TOP, so that any depth takes three descriptors. */
static int flatten(const struct grpc_call *call, int top, const char *name)
{
	CLEANUP(fd_close) int dir = openat(top, name, OPEN_FLAGS);
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	if (dir < 0)
		return -errno;
	int r = dir_iter_open(dir, ".", &it);
	while (dir_iter_next(&it, &r)) {
		r = grpc_cancelled(call) ? -ECANCELED : remove_name(dir, it.name);
		if (r == -ENOTEMPTY)
			r = move_to_top(dir, it.name, top);
	}
	return r;
}

/* One pass over the volume ID, which leaves the directories that it has emptied or moved. */
static int thin_out(const struct grpc_call *call, int volumes, const char *id)
{
	CLEANUP(fd_close) int top = openat(volumes, id, OPEN_FLAGS);
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	if (top < 0)
		return -errno;
	int r = dir_iter_open(top, ".", &it);
	while (dir_iter_next(&it, &r)) {
		r = grpc_cancelled(call) ? -ECANCELED : remove_name(top, it.name);
		if (r == -ENOTEMPTY)
			r = flatten(call, top, it.name);
	}
	return r;
}

int directory_remove(struct grpc_call *call, const struct csi_config *config, const char *id)
{
	CLEANUP(fd_close) int volumes = open_volumes(call, config, id);
	int r;

	if (volumes < 0)
		return volumes == -GRPC_NOT_FOUND ? 0 : volumes;
	while ((r = remove_name(volumes, id)) == -ENOTEMPTY) {
		r = grpc_cancelled(call) ? -ECANCELED : thin_out(call, volumes, id);
		if (r < 0)
			break;
	}
	return r < 0 ? fail(call, r, "delete", id) : 0;
}
