/* Records the guest clients' acknowledgements for the judge; power.h has the format. */
#include "power.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/dm-ioctl.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

constexpr int TEXT_MAX = 400; /* a mark has one sector, header included */

int ack_open(struct ack *ack, const char *where)
{
	*ack = (struct ack){.fd = -1};
	if (strncmp(where, "file:", 5) == 0) {
		ack->fd = open(where + 5, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
	} else if (strncmp(where, "dm:", 3) == 0 && strlen(where + 3) < sizeof(ack->device)) {
		(void)snprintf(ack->device, sizeof(ack->device), "%s", where + 3);
		ack->fd = open("/dev/mapper/control", O_RDWR | O_CLOEXEC);
	} else {
		return -EINVAL;
	}
	return ack->fd < 0 ? -errno : 0;
}

static int ack_mark(const struct ack *ack, const char *text)
{
	union {
		struct dm_ioctl head;
		char bytes[sizeof(struct dm_ioctl) + sizeof(struct dm_target_msg) + TEXT_MAX + 8];
	} request;

	memset(&request, 0, sizeof(request));
	request.head.version[0] = DM_VERSION_MAJOR;
	request.head.data_size = sizeof(request);
	request.head.data_start = sizeof(struct dm_ioctl);
	(void)snprintf(request.head.name, sizeof(request.head.name), "%s", ack->device);
	/* A struct dm_target_msg: u64 sector, which is 0, then the text. */
	char *message = request.bytes + sizeof(struct dm_ioctl) + sizeof(uint64_t);
	(void)snprintf(message, TEXT_MAX + 8, "mark %s", text);
	return ioctl(ack->fd, DM_TARGET_MSG, &request) < 0 ? -errno : 0;
}

int ack_write(const struct ack *ack, const char *text)
{
	char line[TEXT_MAX + 2];

	if (strlen(text) > TEXT_MAX)
		return -E2BIG;
	if (ack->device[0])
		return ack_mark(ack, text);
	int length = snprintf(line, sizeof(line), "%s\n", text);
	/* One write(2) with O_APPEND: lines of several threads do not mix. */
	return write(ack->fd, line, (size_t)length) == length ? 0 : -EIO;
}
