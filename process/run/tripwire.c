/* Both ends of a tripwire, and the passing of its trigger; see tripwire.h. */
#include "process/run/tripwire.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/os/spawn.h"
#include "base/uuid.h"
#include "process/run/run_lock.h"

#define KEYWORD "tripwire "

constexpr int ABSTRACT = '@';
constexpr int BESIDE_MOUNT = '/';
constexpr int REQUEST_SIZE = 96;
constexpr int DATAGRAMS_MAX = 1024;

/* Where the supervisor awaits the trigger. */
struct rendezvous {
	char place;
	struct uuid name, secret;
};

static struct sockaddr_un address_of(const struct rendezvous *rendezvous, int directory)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	char name[UUID_TEXT_LENGTH + 1];

	uuid_format(&rendezvous->name, name);
	if (rendezvous->place == ABSTRACT)
		(void)snprintf(address.sun_path + 1, sizeof(address.sun_path) - 1, "protofs-run-%s",
			       name);
	else
		(void)snprintf(address.sun_path, sizeof(address.sun_path),
			       "/proc/self/fd/%d/.protofs-run-%s", directory, name);
	return address;
}

/* A message of one secret and one descriptor. The kernel drops any further descriptors. */
struct envelope {
	struct msghdr message;
	struct iovec data;
	struct uuid secret;
	alignas(struct cmsghdr) char control[CMSG_LEN(sizeof(int))];
};

static void envelope_init(struct envelope *self)
{
	*self = (struct envelope){.message = {.msg_iov = &self->data,
					      .msg_iovlen = 1,
					      .msg_control = self->control,
					      .msg_controllen = sizeof(self->control)},
				  .data = {&self->secret, sizeof(self->secret)}};
}

bool tripwire_is_cut(int end)
{
	struct pollfd hangup = {.fd = end};

	return poll(&hangup, 1, 0) > 0;
}

/* ---- The supervisor -------------------------------------------------------------------------- */

/* Any local process may have sent a datagram too. */
static int receive_trigger(int listener, const struct uuid *secret)
{
	for (int i = 0; i < DATAGRAMS_MAX; i++) {
		CLEANUP(fd_close) int fd = -1;
		struct envelope envelope;

		envelope_init(&envelope);
		if (recvmsg(listener, &envelope.message, MSG_DONTWAIT | MSG_CMSG_CLOEXEC) < 0)
			break;
		if (envelope.message.msg_controllen > 0)
			memcpy(&fd, envelope.control + CMSG_LEN(0), sizeof(fd));
		if (fd >= 0 && uuid_equal(&envelope.secret, secret))
			return fd_take(&fd);
	}
	return -EPROTO;
}

static int request_at(int orders, const struct rendezvous *rendezvous, int directory)
{
	const struct sockaddr_un address = address_of(rendezvous, directory);
	char request[REQUEST_SIZE], name[UUID_TEXT_LENGTH + 1], secret[UUID_TEXT_LENGTH + 1];
	CLEANUP(fd_close) int listener = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);

	if (listener < 0)
		return -errno;
	const mode_t mask = umask(0); /* the daemon may be another user's */
	int r = bind(listener, (const struct sockaddr *)&address, sizeof(address));
	(void)umask(mask);
	if (r < 0)
		return -EHOSTUNREACH;
	(void)snprintf(request, sizeof(request), KEYWORD "%c%s%s", rendezvous->place,
		       uuid_format(&rendezvous->name, name),
		       uuid_format(&rendezvous->secret, secret));
	r = fd_write(orders, request, strlen(request));
	if (rendezvous->place == BESIDE_MOUNT)
		(void)unlink(address.sun_path);
	return r < 0 ? r : receive_trigger(listener, &rendezvous->secret);
}

int tripwire_request(int orders, const char *mountpoint)
{
	struct rendezvous rendezvous = {.place = ABSTRACT};

	int r = uuid_random(&rendezvous.name);
	if (r == 0)
		r = uuid_random(&rendezvous.secret);
	if (r == 0)
		r = request_at(orders, &rendezvous, -1);
	if (r != -EHOSTUNREACH)
		return r;
	CLEANUP(fd_close) int directory = run_lock_open_directory(mountpoint);
	rendezvous.place = BESIDE_MOUNT;
	return directory < 0 ? r : request_at(orders, &rendezvous, directory);
}

int tripwire_arm(int trigger)
{
	const int r = spawn_kill_on_hangup(trigger, getpid());
	return r == 0 && tripwire_is_cut(trigger) ? -EPIPE : r;
}

/* ---- The daemon ------------------------------------------------------------------------------ */

bool tripwire_is_request(struct slice written)
{
	return written.size > strlen(KEYWORD) && written.size < REQUEST_SIZE &&
	       memcmp(written.data, KEYWORD, strlen(KEYWORD)) == 0;
}

static int parse_request(struct slice request, struct rendezvous *ret)
{
	char copy[REQUEST_SIZE] = "";
	const char *text = copy + strlen(KEYWORD);

	if (!tripwire_is_request(request))
		return -EINVAL;
	memcpy(copy, request.data, request.size);
	ret->place = *text++;
	const int r = uuid_take(&text, &ret->name);
	return r < 0 ? r : uuid_parse(text, &ret->secret);
}

static int send_descriptor(int sender, const struct uuid *secret, int fd)
{
	const struct cmsghdr header = {.cmsg_len = CMSG_LEN(sizeof(fd)),
				       .cmsg_level = SOL_SOCKET,
				       .cmsg_type = SCM_RIGHTS};
	struct envelope envelope;

	envelope_init(&envelope);
	envelope.secret = *secret;
	memcpy(envelope.control, &header, sizeof(header));
	memcpy(envelope.control + CMSG_LEN(0), &fd, sizeof(fd));
	return sendmsg(sender, &envelope.message, MSG_DONTWAIT | MSG_NOSIGNAL) < 0 ? -errno : 0;
}

/* Follows no symlink, which could lead a privileged daemon to any socket. */
static int connect_to(int sender, const struct rendezvous *rendezvous, const char *mountpoint)
{
	CLEANUP(fd_close) int directory = run_lock_open_directory(mountpoint);
	CLEANUP(fd_close) int file = -1;
	struct sockaddr_un address = address_of(rendezvous, directory);

	if (rendezvous->place != ABSTRACT) {
		file = open(address.sun_path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
		(void)snprintf(address.sun_path, sizeof(address.sun_path), "/proc/self/fd/%d",
			       file);
	}
	return connect(sender, (struct sockaddr *)&address, sizeof(address)) < 0 ? -EHOSTUNREACH
										 : 0;
}

int tripwire_send(struct slice request, const char *mountpoint, int fuse)
{
	CLEANUP(fd_close) int sender = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	struct rendezvous rendezvous = {};
	int ends[2];

	if (sender < 0 || socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) < 0)
		return -errno;
	CLEANUP(fd_close) int anchor = ends[0];
	CLEANUP(fd_close) int trigger = ends[1];
	int r = parse_request(request, &rendezvous);
	if (r == 0)
		r = connect_to(sender, &rendezvous, mountpoint);
	if (r == 0)
		r = send_descriptor(trigger, &rendezvous.secret, fuse);
	if (r == 0)
		r = send_descriptor(sender, &rendezvous.secret, trigger);
	return r < 0 ? r : fd_take(&anchor);
}
