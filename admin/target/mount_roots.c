/* Publishes a root on a mounted store, by a rename in roots/. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/target/inspect.h"
#include "admin/target/mount.h"
#include "codec/atom_pointers.h"
#include "codec/text.h"

constexpr int PUBLISH_TRIES_MAX = 100;

/* The symlink target that publishes WANTED: the seq of an old root, or the path of an atom. */
static void link_target(const struct engine_root *wanted, char *link_text, size_t size)
{
	char text[TEXT_POINTER_LENGTH];
	if (wanted->seq)
		(void)snprintf(link_text, size, "%" PRIu64, wanted->seq);
	else
		(void)snprintf(link_text, size, "../atoms/%s",
			       text_pointer(&wanted->pointer, text));
}

/* A role change of a cluster member drops the pending links. */
static int rename_failed(struct mounted *mounted, int r, const char *link, struct reterr *err)
{
	if (r == -ENOENT && faccessat(mounted->top, link, F_OK, AT_SYMLINK_NOFOLLOW) < 0)
		r = -ECANCELED;
	return target_mount_failed(mounted, r, "cannot publish", err);
}

/* -EBUSY the root moved since the link was made; -ESTALE it was not EXPECTED then. */
static int try_publish(struct mounted *mounted, uint64_t expected, const struct engine_root *wanted,
		       struct reterr *err)
{
	char name[TARGET_MOUNT_NAME_SIZE], path[96], link_text[TEXT_POINTER_LENGTH + 16];
	struct engine_root newest = {};
	int r = 0;

	(void)snprintf(path, sizeof(path), "roots/%s", target_mount_name(mounted, name));
	link_target(wanted, link_text, sizeof(link_text));
	if (symlinkat(link_text, mounted->top, path) < 0)
		return target_mount_failed(mounted, -errno,
					   "cannot create a link in .protofs/roots/", err);

	/*
	 * The rename fails if the root has changed since the link was created, so this check is
	 * atomic.
	 */
	if (expected != ENGINE_ROOT_EXPECT_ANY) {
		r = target_root_newest(&mounted->target, &newest, err);
		if (r == 0 && newest.seq != expected)
			r = reterr_set(err, -ESTALE, "the newest root is %" PRIu64 ", not %" PRIu64,
				       newest.seq, expected);
	}
	if (r == 0 && renameat(mounted->top, path, mounted->top, "roots/current") < 0)
		r = rename_failed(mounted, -errno, path, err);
	if (r < 0)
		(void)unlinkat(mounted->top, path, 0);
	return r;
}

/* The newest root that leads to POINTER: others may have published since. */
static int find_published(struct target *target, const struct engine_pointer *pointer,
			  struct engine_root *ret, struct reterr *err)
{
	struct reterr cause = {};

	int r = target_root_newest(target, ret, &cause);
	while (r == 0 && !pointer_equal(&ret->pointer, pointer))
		r = target_root_within(target, ret->seq - 1, ret->seq - 1, ret, &cause);
	return r < 0 ? reterr_set(err, r, "it is published, but cannot be shown: %s", cause.text)
		     : 0;
}

int target_mount_publish(struct target *target, uint64_t expected, const struct engine_root *wanted,
			 struct engine_root *ret, struct reterr *err)
{
	struct mounted *mounted = target_mount_of(target);
	char path[TEXT_POINTER_LENGTH + 16], text[TEXT_POINTER_LENGTH];
	struct stat st;
	int r = -EBUSY;

	(void)snprintf(path, sizeof(path), "atoms/%s", text_pointer(&wanted->pointer, text));
	if (fstatat(mounted->top, path, &st, AT_SYMLINK_NOFOLLOW) < 0) {
		if (errno != ENOENT)
			return target_mount_failed(mounted, -errno, path, err);
		(void)target_mount_no_atom(mounted, &wanted->pointer, err);
		return -ENODATA;
	}
	for (int i = 0; r == -EBUSY && i < PUBLISH_TRIES_MAX; i++)
		r = try_publish(mounted, expected, wanted, err);
	return r < 0 ? r : find_published(target, &wanted->pointer, ret, err);
}
