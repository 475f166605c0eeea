/* Chooses between MOUNTPOINT and MOUNTPOINT/.protofs by the layout that the mount reports. */
#include "process/views.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/xattr.h>

#include "base/buf.h"
#include "base/io.h"
#include "base/model/layout.h"

static int open_path(const char *mountpoint, const char *suffix, char path[static PATH_MAX])
{
	if (snprintf(path, PATH_MAX, "%s%s", mountpoint, suffix) >= PATH_MAX)
		return -ENAMETOOLONG;
	int fd = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

int views_open(const char *mountpoint, char ret_path[PATH_MAX])
{
	char name[16] = "", own_path[PATH_MAX];
	enum layout layout;

	/* A caller that may only search the top directory tries .protofs/, which all layouts have. */
	if (getxattr(mountpoint, "user.protofs.layout", name, sizeof(name) - 1) < 0 &&
	    errno != EACCES)
		return -errno;
	const bool at_top = layout_parse(name, &layout) == 0 && layout == LAYOUT_STANDARD;
	return open_path(mountpoint, at_top ? "" : "/" LAYOUT_DIRECTORY,
			 ret_path ? ret_path : own_path);
}

/* Cuts off the patch level, which changes no interface. */
static const char *release_of(char *version)
{
	char *dot = strrchr(version, '.');

	if (dot)
		*dot = '\0';
	return version;
}

int views_check_daemon(const char *path, struct reterr *err)
{
	char theirs[32] = "", ours[] = PROTOFS_VERSION;

	/* Version 0.8.0 lacks the attribute. After any other error, the command's own request fails. */
	if (getxattr(path, "user.protofs.version", theirs, sizeof(theirs) - 1) < 0 &&
	    errno != ENODATA)
		return 0;
	return strverscmp(release_of(theirs), release_of(ours)) < 0 ? views_fail_older(err) : 0;
}

int views_fail_older(struct reterr *err)
{
	return reterr_set(
		err, -ENOSYS,
		"its daemon is an older version than this command: run `protofs umount`, and mount the store again");
}

int views_read_stats(int views, yajl_val *ret)
{
	CLEANUP(buf_done) struct buf text = {.max = 4 << 20};

	int r = io_read_file(views, ".ctl/stats.json", &text);
	return r < 0 ? r : json_parse(&text, ret);
}

static bool has_flag(const char *mountpoint, const char *attribute)
{
	char value;

	return getxattr(mountpoint, attribute, &value, 1) == 1 && value == '1';
}

bool views_forces_owner(const char *mountpoint)
{
	return has_flag(mountpoint, "user.protofs.force_owner");
}

bool views_shares_locks(const char *mountpoint)
{
	return has_flag(mountpoint, "user.protofs.shared_locks");
}

const char *views_health_reason(yajl_val stats, const char *name)
{
	yajl_val reasons = json_get(json_get(stats, "health"), "reasons"), reason;

	for (size_t i = 0; (reason = json_at(reasons, i)); i++)
		if (json_has_text(reason, "reason", name))
			return json_get_text(reason, "text");
	return nullptr;
}
