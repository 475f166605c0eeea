/* See replace.h. fs/atoms/in.h has the steps that a mount requires. */
#include "admin/records/replace.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/records/internal.h"
#include "admin/target/input.h"
#include "admin/target/mount.h"
#include "base/clock.h"
#include "base/fd.h"
#include "codec/atom_pointers.h"
#include "codec/render.h"
#include "fs/atoms/in.h"

constexpr int TRIES_MAX = 5;
constexpr int WRITER_WAIT_MS = 5000;

/* ---- In a mount ----------------------------------------------------------------------------- */

struct draft {
	struct mounted *mounted;
	int fd;
	char path[TARGET_MOUNT_ATOMS_PATH_SIZE];
};

/* PATH ends with NAME. */
[[nodiscard]] static int make_parents(const struct mounted *mounted, char *path, const char *name)
{
	int r = 0;

	for (char *slash = path + strlen(path) - strlen(name);
	     r == 0 && (slash = strchr(slash, '/')); *slash++ = '/') {
		*slash = '\0';
		r = mkdirat(mounted->top, path, 0777) < 0 && errno != EEXIST ? -errno : 0;
	}
	return r;
}

[[nodiscard]] static int rename_draft(const struct draft *draft, const struct replacement *wanted)
{
	const unsigned flags = wanted->condition == REPLACE_IF_ABSENT ? RENAME_NOREPLACE : 0;
	const int top = draft->mounted->top;
	char path[TARGET_MOUNT_ATOMS_PATH_SIZE];

	(void)target_mount_atoms_path(draft->mounted, "by-name", wanted->name, path);
	if (renameat2(top, draft->path, top, path, flags) == 0)
		return 0;
	if (errno != ENOENT)
		return -errno;
	if (wanted->condition == REPLACE_IF_MATCH)
		return faccessat(top, path, F_OK, 0) < 0 && errno == ENOENT ? -EEXIST : -ENOENT;
	const int r = make_parents(draft->mounted, path, wanted->name);
	if (r < 0)
		return r;
	return renameat2(top, draft->path, top, path, flags) < 0 ? -errno : 0;
}

[[nodiscard]] static int publish(const struct draft *draft, const struct replacement *wanted,
				 uint8_t format, struct engine_pointer *ret, struct reterr *err)
{
	struct in_prepare call = {.expected = wanted->expected,
				  .has_expected = wanted->condition == REPLACE_IF_MATCH};
	int r = -ENOENT;

	for (int tries = 0; r == -ENOENT && tries < TRIES_MAX; tries++) {
		if (ioctl(draft->fd, IN_PREPARE, &call) < 0)
			return target_mount_failed(draft->mounted, -errno, "cannot append it", err);
		if (call.format != format)
			return reterr_set(err, -EINVAL, "the mount rejected it as %s",
					  render_format_name(format));
		const uint64_t deadline_ms = clock_now_ms() + WRITER_WAIT_MS;
		while ((r = rename_draft(draft, wanted)) == -EBUSY && clock_now_ms() < deadline_ms)
			clock_sleep_ms(2);
	}
	if (r == -EBUSY)
		return reterr_set(
			err, r,
			"another program has the record open for writing: try again when it has closed it");
	*ret = call.pointer;
	return r == 0 || r == -EEXIST ? r
				      : target_mount_failed(draft->mounted, r, wanted->name, err);
}

[[nodiscard]] static int replace_in_mount(struct mounted *mounted, const struct replacement *wanted,
					  struct source *source, struct engine_pointer *ret,
					  struct reterr *err)
{
	struct draft draft = {.mounted = mounted};
	char name[TARGET_MOUNT_TRANSIENT_SIZE];

	(void)target_mount_atoms_path(mounted, "by-name",
				      target_mount_transient(mounted, source->format, name),
				      draft.path);
	draft.fd = openat(mounted->top, draft.path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0666);
	if (draft.fd < 0)
		return target_mount_failed(mounted, -errno,
					   "cannot create a file in .protofs/atoms/by-name", err);
	int r = target_mount_copy(mounted, source, draft.fd, err);
	if (r == 0)
		r = publish(&draft, wanted, source->format, ret, err);
	if (r < 0)
		(void)unlinkat(mounted->top, draft.path, 0);
	else if (fsync(draft.fd) < 0)
		r = target_mount_failed(mounted, -errno, "the new version may not be durable", err);
	fd_close(&draft.fd);
	return r;
}

/* ---- In an unmounted store ------------------------------------------------------------------ */

[[nodiscard]] static int check_condition(struct target *target, const struct replacement *wanted,
					 struct reterr *err)
{
	struct engine_pointer present;

	if (wanted->condition == REPLACE_ALWAYS)
		return 0;
	const int r = target->ops->resolve(target, wanted->name, &present, err);
	if (r < 0 && r != -ENOENT && r != -EINVAL)
		return r;
	if (wanted->condition == REPLACE_IF_ABSENT)
		return r == -ENOENT ? 0 : -EEXIST;
	return r == 0 && pointer_equal(&present, &wanted->expected) ? 0 : -EEXIST;
}

[[nodiscard]] static int replace_in_store(struct target *target, const struct replacement *wanted,
					  struct source *source, struct engine_pointer *ret,
					  struct reterr *err)
{
	CLEANUP(records_close) struct records *records = nullptr;

	int r = records_open(target, err, &records);
	if (r == 0)
		r = check_condition(target, wanted, err);
	if (r == 0)
		r = target->ops->put(target, source, ret, err);
	if (r == 0)
		r = records_make_parents(records, wanted->name);
	if (r == 0)
		r = records_link_in_tree(records, wanted->name, ret,
					 source->sized ? source->size : source->at);
	return r < 0 ? r : records_sync(records);
}

int records_replace(struct target *target, const struct replacement *wanted, struct source *source,
		    struct engine_pointer *ret, struct reterr *err)
{
	source->may_be_empty = true;
	return target->ops->mounted
		       ? replace_in_mount(target_mount_of(target), wanted, source, ret, err)
		       : replace_in_store(target, wanted, source, ret, err);
}
