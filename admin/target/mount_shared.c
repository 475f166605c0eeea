/*
 * Helpers of the target for a mounted store: temporary names, extended attributes, error messages.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "admin/target/mount.h"
#include "base/io.h"
#include "base/model/layout.h"
#include "base/text/decimal.h"
#include "fs/call/inspect.h"

constexpr int ERRORS_SIZE_MAX = 1 << 20;

char *target_mount_name(struct mounted *mounted, char name[static TARGET_MOUNT_NAME_SIZE])
{
	(void)snprintf(name, TARGET_MOUNT_NAME_SIZE, "protofs-%d-%" PRIu64 "-%" PRIx64,
		       (int)getpid(), ++mounted->names, (uint64_t)(uintptr_t)mounted);
	return name;
}

int target_mount_attribute(const char *path, const char *name, char *text, size_t size)
{
	ssize_t n = lgetxattr(path, name, text, size - 1);
	text[n > 0 ? n : 0] = '\0';
	return n >= 0 || errno == ENODATA || errno == EACCES ? 0 : -errno;
}

/* ---- Errors --------------------------------------------------------------------------------- */

void target_mount_cause(struct mounted *mounted, int r, char *text, size_t size)
{
	CLEANUP(buf_done) struct buf last = {.max = ERRORS_SIZE_MAX};
	uint64_t code;

	text[0] = '\0';
	if (io_read_file(mounted->top, ".ctl/last-error", &last) < 0 || last.size == 0)
		return;
	last.data[last.size - 1] = '\0';
	const char *rest = (const char *)last.data;
	if (decimal_take_digits(&rest, &code) == 0 && code == (uint64_t)-r && *rest == ' ')
		(void)snprintf(text, size, "%s", rest + 1);
}

int target_mount_failed(struct mounted *mounted, int r, const char *what, struct reterr *err)
{
	char why[RETERR_TEXT_SIZE];

	if (r == -ECANCELED || r == -ESTALE)
		return reterr_set(err, -ECANCELED,
				  "%s: interrupted by an unmount or a role change. The outcome is "
				  "unknown: check it before you retry",
				  what);
	target_mount_cause(mounted, r, why, sizeof(why));
	if (!why[0])
		(void)reterr_set(err, r, "%s", strerror(-r));
	else if (strlen(strerror(-r)) + strlen(why) + sizeof(" ()") <= RETERR_TEXT_SIZE)
		(void)reterr_set(err, r, "%s (%s)", strerror(-r), why);
	else
		(void)reterr_set(err, r, "%s", why);
	reterr_wrap(err, "%s: ", what);
	return r;
}

int target_mount_no_atom(struct mounted *mounted, const struct engine_pointer *pointer,
			 struct reterr *err)
{
	char path[64], uuid[UUID_TEXT_LENGTH + 1];
	struct stat st;

	(void)snprintf(path, sizeof(path), "space/%s", uuid_format(&pointer->segment, uuid));
	if (fstatat(mounted->top, path, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT ? call_no_segment(&pointer->segment, err)
				       : target_mount_failed(mounted, -errno, path, err);
	return target_no_atom(pointer->offset, (uint64_t)st.st_size, err);
}

const char *target_mount_atoms_path(const struct mounted *mounted, const char *directory,
				    const char *name, char ret[static TARGET_MOUNT_ATOMS_PATH_SIZE])
{
	if (*mounted->snapshot)
		(void)snprintf(ret, TARGET_MOUNT_ATOMS_PATH_SIZE,
			       "snap/%s/" LAYOUT_DIRECTORY "/atoms/%s/%s", mounted->snapshot,
			       directory, name);
	else
		(void)snprintf(ret, TARGET_MOUNT_ATOMS_PATH_SIZE, "atoms/%s/%s", directory, name);
	return ret;
}
