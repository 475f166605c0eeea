/* The socket of a supervisor, and its packets. */
#include "csi/supervisor/protocol.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/fd.h"

constexpr int TIMEOUT_S = 20;
constexpr int BACKLOG = 16;

#define SOCKET_FILE "socket"

static int last_error(void)
{
	const bool gone = errno == ENOENT || errno == ECONNREFUSED || errno == ECONNRESET ||
			  errno == EPIPE;

	return gone ? -ESRCH : -errno;
}

/* The path of DIR may be too long for an address. ADDRESS is valid while the result is open. */
static int open_address(const char *dir, struct sockaddr_un *address)
{
	const int at = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);

	*address = (struct sockaddr_un){.sun_family = AF_UNIX};
	if (at >= 0)
		(void)snprintf(address->sun_path, sizeof(address->sun_path),
			       "/proc/self/fd/%d/" SOCKET_FILE, at);
	return at;
}

int protocol_connect(const char *dir)
{
	const struct timeval timeout = {.tv_sec = TIMEOUT_S};
	struct sockaddr_un address;
	CLEANUP(fd_close) int at = open_address(dir, &address);
	CLEANUP(fd_close) int fd = at < 0 ? -1 : socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);

	if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout)) < 0 ||
	    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof(timeout)) < 0 ||
	    connect(fd, (const struct sockaddr *)&address, sizeof(address)) < 0)
		return last_error();
	return fd_take(&fd);
}

int protocol_listen(const char *dir)
{
	CLEANUP(fd_close) int other = protocol_connect(dir);
	struct sockaddr_un address;

	if (other != -ESRCH)
		return other < 0 ? other : -EADDRINUSE;
	if (mkdir(dir, 0700) < 0 && errno != EEXIST)
		return -errno;
	CLEANUP(fd_close) int at = open_address(dir, &address);
	CLEANUP(fd_close) int fd = at < 0 ? -1 : socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
	if (fd < 0 || (unlink(address.sun_path) < 0 && errno != ENOENT) || fchmod(fd, 0600) < 0 ||
	    bind(fd, (const struct sockaddr *)&address, sizeof(address)) < 0 ||
	    listen(fd, BACKLOG) < 0)
		return -errno;
	return fd_take(&fd);
}

void protocol_remove(const char *dir)
{
	struct sockaddr_un address;
	CLEANUP(fd_close) int at = open_address(dir, &address);

	if (at >= 0 && unlink(address.sun_path) == 0)
		(void)rmdir(dir);
}

int protocol_send(int fd, struct json_writer *w)
{
	const int r = json_close(w, JSON_MAP);

	if (r < 0)
		return r;
	return send(fd, w->out->data, w->out->size, MSG_NOSIGNAL) < 0 ? last_error() : 0;
}

int protocol_receive(int fd, yajl_val *ret)
{
	CLEANUP(buf_done) struct buf packet = {.max = PROTOCOL_PACKET_MAX + 1};
	ssize_t size;

	const int r = buf_reserve(&packet, PROTOCOL_PACKET_MAX);
	if (r < 0)
		return r;
	do
		size = recv(fd, packet.data, PROTOCOL_PACKET_MAX, 0);
	while (size < 0 && errno == EINTR);
	if (size <= 0)
		return size < 0 ? last_error() : -ESRCH;
	packet.size = (size_t)size;
	return json_parse(&packet, ret);
}
