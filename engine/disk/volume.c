/*
 * A volume id that differs in snapshots and clones, unlike inode numbers and the filesystem UUID.
 *
 *   btrfs, ZFS     the fsid, which includes the subvolume or dataset
 *   block device   the LVM UUID, the name of another mapping, a loop device's backing file,
 *                  or else the disk's serial id and the partition number
 *   others         none
 *
 * All of these survive a reboot and a change of device number.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/compare.h"
#include "base/fd.h"
#include "base/hash.h"
#include "base/os/dir_iter.h"
#include "engine/disk/posix.h"

#define ZFS_SUPER_MAGIC 0x2fc12fc1

constexpr int DEPTH_MAX = 8; /* of stacked devices */

/* Appends the first line of the sysfs attribute NAME to TEXT. False if absent or empty. */
static bool add_line(int device, const char *name, char text[static PATH_MAX])
{
	size_t used = strlen(text), got = 0;
	CLEANUP(fd_close) int fd = openat(device, name, O_RDONLY | O_CLOEXEC);

	if (fd < 0 || fd_read_at(fd, text + used, PATH_MAX - 1 - used, 0, &got) < 0)
		got = 0;
	text[used + got] = '\0';
	text[used + strcspn(text + used, "\n")] = '\0';
	return text[used] != '\0';
}

/* Opens the sole device underlying DEVICE. */
static int open_slave(int device)
{
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	int r = dir_iter_open(device, "slaves", &it);
	if (!dir_iter_next(&it, &r))
		return r < 0 ? r : -ENOENT;
	CLEANUP(fd_close) int slave = openat(it.fd, it.name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (slave < 0)
		return -errno;
	if (dir_iter_next(&it, &r))
		return -ENOENT;
	return r < 0 ? r : fd_take(&slave);
}

/* Appends the identity of DEVICE, a sysfs directory, to TEXT. */
static bool describe(int device, unsigned depth, char text[static PATH_MAX])
{
	static const char *const ids[] = {"loop/backing_file", "wwid",          "device/wwid",
					  "device/cid",        "device/serial", "serial"};
	const size_t used = strlen(text);

	if (add_line(device, "partition", text)) {
		CLEANUP(fd_close)
		int disk = openat(device, "..", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
		return disk >= 0 && depth < DEPTH_MAX && describe(disk, depth + 1, text);
	}
	if (faccessat(device, "dm", F_OK, 0) == 0) {
		/* An encrypted device takes the identity of the underlying one. */
		if (add_line(device, "dm/uuid", text) && text_after(text + used, "CRYPT-")) {
			CLEANUP(fd_close) int slave = open_slave(device);
			text[used] = '\0';
			return slave >= 0 && depth < DEPTH_MAX && describe(slave, depth + 1, text);
		}
		return text[used] != '\0' || add_line(device, "dm/name", text);
	}
	for (size_t i = 0; i < ARRAY_SIZE(ids); i++)
		if (add_line(device, ids[i], text))
			return true;
	return false;
}

/* The sysfs directory of the block device that holds DIR_FD; negative if there is none. */
static int open_device(int dir_fd)
{
	struct stat st;
	char path[64];

	if (fstat(dir_fd, &st) < 0)
		return -errno;
	(void)snprintf(path, sizeof(path), "/sys/dev/block/%u:%u", major(st.st_dev),
		       minor(st.st_dev));
	return open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

/* "" where nothing is known. */
static void describe_volume(int dir_fd, char text[static PATH_MAX])
{
	struct statfs fs;

	text[0] = '\0';
	if (fstatfs(dir_fd, &fs) < 0)
		return;
	if (fs.f_type == BTRFS_SUPER_MAGIC || fs.f_type == ZFS_SUPER_MAGIC) {
		unsigned id[2];
		memcpy(id, &fs.f_fsid, sizeof(id));
		(void)snprintf(text, PATH_MAX, "%08x%08x", id[0], id[1]);
		return;
	}
	CLEANUP(fd_close) int device = open_device(dir_fd);
	if (device < 0 || !describe(device, 0, text))
		text[0] = '\0';
}

/* Unlike the names of mappings and loop devices, the serial id of a disk depends on its driver. */
static bool is_on_disk(int device, unsigned depth)
{
	char uuid[PATH_MAX] = "";

	if (faccessat(device, "dm", F_OK, 0) < 0)
		return faccessat(device, "loop", F_OK, 0) < 0 &&
		       faccessat(device, "../loop", F_OK, 0) < 0;
	CLEANUP(fd_close) int slave = open_slave(device);
	return add_line(device, "dm/uuid", uuid) && text_after(uuid, "CRYPT-") && slave >= 0 &&
	       depth < DEPTH_MAX && is_on_disk(slave, depth + 1);
}

bool posix_volume_replaces(int dir_fd, const uint8_t former[static HASH_SIZE])
{
	CLEANUP(fd_close) int own = open_device(dir_fd);
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	if (own < 0 || !is_on_disk(own, 0))
		return false;
	int r = dir_iter_open(AT_FDCWD, "/sys/class/block", &it);
	while (dir_iter_next(&it, &r)) {
		CLEANUP(fd_close)
		int device = openat(it.fd, it.name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
		char text[PATH_MAX] = "";
		if (device < 0 || !describe(device, 0, text))
			continue;
		const struct hash id = hash_of(text, strlen(text));
		if (memcmp(id.bytes, former, HASH_SIZE) == 0)
			return false;
	}
	return r == 0; /* only a complete listing proves that the former volume is gone */
}

void posix_volume(int dir_fd, uint8_t ret[static HASH_SIZE])
{
	char text[PATH_MAX];

	describe_volume(dir_fd, text);
	if (!*text)
		return;
	struct hash hash = hash_of(text, strlen(text));
	memcpy(ret, hash.bytes, HASH_SIZE);
}
