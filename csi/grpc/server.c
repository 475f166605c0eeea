/* The listening socket, and the loop that serves all connections. */
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "csi/grpc/connection.h"
#include "process/log.h"

constexpr int CONNECTIONS_MAX = 256; /* further clients wait in the socket's backlog */
constexpr int POLL_MAX_MS = 3600000;
constexpr int ERROR_PAUSE_MS = 100;

struct server {
	const char *path;
	int listen_fd, stop_fd; /* both -1 once the server is stopping */
	struct call_pool pool;
	struct connection *connections[CONNECTIONS_MAX];
	size_t count;
};

static int new_socket(void)
{
	return socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
}

/* Removes the socket of a killed server, and nothing else. */
static void remove_stale(const struct sockaddr_un *address)
{
	CLEANUP(fd_close) int fd = new_socket();
	struct stat st;

	if (fd >= 0 && lstat(address->sun_path, &st) == 0 && S_ISSOCK(st.st_mode) &&
	    connect(fd, (const struct sockaddr *)address, sizeof(*address)) < 0 &&
	    errno == ECONNREFUSED)
		(void)unlink(address->sun_path);
}

static int listen_at(const char *path)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};

	if (strlen(path) >= sizeof(address.sun_path))
		return -ENAMETOOLONG;
	strcpy(address.sun_path, path);
	remove_stale(&address);

	/* bind() gives the file the socket's mode, so it is never open to others. */
	CLEANUP(fd_close) int fd = new_socket();
	if (fd < 0 || fchmod(fd, 0600) < 0 ||
	    bind(fd, (const struct sockaddr *)&address, sizeof(address)) < 0 ||
	    listen(fd, SOMAXCONN) < 0)
		return -errno;
	return fd_take(&fd);
}

/* A lack of memory or descriptors passes, whereas an exit would interrupt every call. */
static void pause_after(const char *action, int error)
{
	if (error == -EINTR || error == -EAGAIN)
		return;
	log_warning("cannot %s: %s", action, strerror(-error));
	clock_sleep_ms(ERROR_PAUSE_MS);
}

static void accept_client(struct server *server)
{
	int fd = accept4(server->listen_fd, nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK);
	int r = fd < 0 ? -errno
		       : connection_open(fd, &server->pool, &server->connections[server->count]);
	if (r < 0)
		pause_after("accept a connection", r);
	else
		server->count++;
}

static void begin_stop(struct server *server)
{
	server->pool.stopping = true;
	server->stop_fd = -1;
	(void)unlink(server->path); /* first: a successor may replace a closed socket */
	fd_close(&server->listen_fd);
}

static void serve_connections(struct server *server, const struct pollfd *fds)
{
	size_t kept = 0;

	for (size_t i = 0; i < server->count; i++) {
		if (connection_serve(server->connections[i], fds[i].revents))
			server->connections[kept++] = server->connections[i];
		else
			connection_close(server->connections[i]);
	}
	server->count = kept;
}

static void serve_once(struct server *server)
{
	enum { STOP, RETURNED, LISTEN, CLIENTS };
	struct pollfd fds[CLIENTS + CONNECTIONS_MAX] = {
		[STOP] = {.fd = server->stop_fd, .events = POLLIN},
		[RETURNED] = {.fd = server->pool.returned_fd, .events = POLLIN},
		[LISTEN] = {.fd = server->count < CONNECTIONS_MAX ? server->listen_fd : -1,
			    .events = POLLIN},
	};
	const uint64_t now_ms = clock_now_ms();
	uint64_t wake_ms = now_ms + POLL_MAX_MS;
	eventfd_t returned;

	for (size_t i = 0; i < server->count; i++)
		fds[CLIENTS + i] = connection_poll(server->connections[i], &wake_ms);
	if (poll(fds, CLIENTS + server->count, wake_ms > now_ms ? (int)(wake_ms - now_ms) : 0) <
	    0) {
		pause_after("wait for requests", -errno);
		return;
	}
	if (fds[RETURNED].revents)
		(void)eventfd_read(server->pool.returned_fd, &returned);
	call_pool_collect(&server->pool);
	serve_connections(server, fds + CLIENTS);
	if (fds[STOP].revents)
		begin_stop(server);
	else if (fds[LISTEN].revents)
		accept_client(server);
}

int grpc_serve(const char *path, const struct grpc_service *services, int stop_fd,
	       struct reterr *err)
{
	CLEANUP(fd_close) int returned_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);

	const int fd = returned_fd < 0 ? -errno : listen_at(path);
	if (fd < 0)
		return reterr_set(err, fd, "cannot listen on '%s': %s", path, strerror(-fd));
	struct server server = {
		.path = path,
		.listen_fd = fd,
		.stop_fd = stop_fd,
		.pool = {.services = services, .returned_fd = returned_fd},
	};
	log_info("listening on '%s'", path);

	while (!server.pool.stopping || server.pool.threads > 0)
		serve_once(&server);
	for (size_t i = 0; i < server.count; i++)
		connection_close(server.connections[i]);
	call_pool_collect(&server.pool);
	return 0;
}
