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
#include "base/fd.h"
#include "base/io.h"
#include "base/model/layout.h"
#include "base/text/decimal.h"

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

static void read_last_event(struct mounted *mounted, char *text, size_t size)
{
	CLEANUP(buf_done) struct buf errors = {.max = ERRORS_SIZE_MAX};

	text[0] = '\0';
	if (io_read_file(mounted->top, ".ctl/errors", &errors) < 0)
		return;
	while (errors.size > 0 && errors.data[errors.size - 1] == '\n')
		errors.size--;
	size_t start = errors.size;
	while (start > 0 && !(start > 1 && errors.data[start - 1] == '\n' &&
			      errors.data[start] != ' ' && errors.data[start] != '\t'))
		start--;
	size_t length = errors.size - start < size - 1 ? errors.size - start : size - 1;
	memcpy(text, errors.data + start, length);
	text[length] = '\0';
	for (char *c = text; *c; c++)
		if (*c == '\n' || *c == '\t')
			*c = ' ';
}

/* Up to version 0.6.0, a daemon has only the prose of .ctl/errors. */
static void guess_cause(struct mounted *mounted, int r, char *text, size_t size)
{
	char name[32];
	int start = 0, end = 0;

	read_last_event(mounted, text, size);
	if (sscanf(text, "%*s %31[A-Z]: %n", name, &start) != 1 ||
	    strcmp(name, strerrorname_np(-r)) != 0) {
		/* Another error may be unrelated. If it can explain R, it keeps its time and name. */
		if (r != -EIO && r != -ENOSPC && r != -EROFS)
			text[0] = '\0';
		return;
	}
	memmove(text, text + start, strlen(text + start) + 1);
	char *count = strrchr(text, '(');
	if (count && count > text && sscanf(count, "(%*[0-9] times)%n", &end) == 0 && !count[end])
		count[-1] = '\0';
}

void target_mount_cause(struct mounted *mounted, int r, char *text, size_t size)
{
	CLEANUP(buf_done) struct buf last = {.max = ERRORS_SIZE_MAX};
	uint64_t code;

	text[0] = '\0';
	const int got = io_read_file(mounted->top, ".ctl/last-error", &last);
	if (got == -ENOENT)
		guess_cause(mounted, r, text, size);
	if (got < 0 || last.size == 0)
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

int target_mount_no_segment(const struct uuid *uuid, struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];
	return reterr_set(err, -ENOENT, "there is no segment %s", uuid_format(uuid, text));
}

int target_mount_no_atom(struct mounted *mounted, const struct engine_pointer *pointer,
			 struct reterr *err)
{
	char path[64], uuid[UUID_TEXT_LENGTH + 1];
	struct stat st;

	(void)snprintf(path, sizeof(path), "space/%s", uuid_format(&pointer->segment, uuid));
	if (fstatat(mounted->top, path, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT ? target_mount_no_segment(&pointer->segment, err)
				       : target_mount_failed(mounted, -errno, path, err);
	return target_no_atom(pointer->offset, (uint64_t)st.st_size, err);
}

int target_mount_command(struct target *target, const char *path, const char *command)
{
	CLEANUP(fd_close) int fd = openat(target_mount_of(target)->top, path, O_WRONLY | O_CLOEXEC);

	return fd < 0 ? -errno : fd_write(fd, command, strlen(command));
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
