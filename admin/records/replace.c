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
#include "base/fd.h"
#include "codec/atom_pointers.h"
#include "fs/atoms/in.h"

/* ---- In a mount ----------------------------------------------------------------------------- */

/* PATH ends with NAME. RET_MADE counts the new directories. */
[[nodiscard]] static int make_parents(const struct mounted *mounted, char *path, const char *name,
				      unsigned *ret_made)
{
	int r = 0;

	for (char *slash = path + strlen(path) - strlen(name);
	     r == 0 && (slash = strchr(slash, '/')); *slash++ = '/') {
		*slash = '\0';
		if (mkdirat(mounted->top, path, 0777) == 0)
			++*ret_made;
		else if (errno != EEXIST)
			r = -errno;
	}
	return r;
}

/* One that another program has filled meanwhile stays. */
static void remove_parents(struct mounted *mounted, const char *name, unsigned count)
{
	char path[TARGET_MOUNT_ATOMS_PATH_SIZE];

	(void)target_mount_atoms_path(mounted, "by-name", name, path);
	for (unsigned i = 0; i < count; i++) {
		*strrchr(path, '/') = '\0';
		(void)unlinkat(mounted->top, path, AT_REMOVEDIR);
	}
}

/* Opens a spool file in the directory of the record. -EEXIST: the condition needs one that is missing. */
[[nodiscard]] static int open_spool(struct mounted *mounted, const struct replacement *wanted,
				    unsigned *ret_made)
{
	constexpr int FLAGS = O_WRONLY | O_TMPFILE | O_CLOEXEC;
	char path[TARGET_MOUNT_ATOMS_PATH_SIZE];

	(void)target_mount_atoms_path(mounted, "by-name", wanted->name, path);
	const int r = wanted->condition == REPLACE_IF_MATCH
			      ? 0
			      : make_parents(mounted, path, wanted->name, ret_made);
	*strrchr(path, '/') = '\0';
	const int fd = r < 0 ? r : openat(mounted->top, path, FLAGS, 0666);
	if (r < 0 || fd >= 0)
		return fd;
	return errno == ENOENT && wanted->condition == REPLACE_IF_MATCH ? -EEXIST : -errno;
}

[[nodiscard]] static int replace_in_mount(struct mounted *mounted, const struct replacement *wanted,
					  struct source *source, struct engine_pointer *ret,
					  struct reterr *err)
{
	const char *slash = strrchr(wanted->name, '/');
	struct in_put call = {.expected = wanted->expected,
			      .condition = wanted->condition == REPLACE_IF_MATCH    ? IN_IF_MATCH
					   : wanted->condition == REPLACE_IF_ABSENT ? IN_IF_ABSENT
										    : IN_ALWAYS};
	unsigned made = 0;

	CLEANUP(fd_close) int fd = open_spool(mounted, wanted, &made);
	if (fd < 0)
		return fd == -EEXIST ? fd : target_mount_failed(mounted, fd, wanted->name, err);
	(void)snprintf(call.name, sizeof(call.name), "%s", slash ? slash + 1 : wanted->name);
	const int r = target_mount_spool(mounted, fd, source, &call, err);
	if (r < 0)
		remove_parents(mounted, wanted->name, made);
	*ret = call.pointer;
	return r == 0 && fsync(fd) < 0
		       ? target_mount_failed(mounted, -errno, "the new version may not be durable",
					     err)
		       : r;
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
