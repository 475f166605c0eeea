/* A socket BIO that supports MSG_MORE and, unlike OpenSSL's, raises no SIGPIPE. */
#include "cluster/transport/tls.h"

#include <errno.h>
#include <pthread.h>
#include <sys/socket.h>

static int socket_write(BIO *bio, const char *data, int size)
{
	const struct tls_socket *to = BIO_get_data(bio);
	BIO_clear_retry_flags(bio);
	ssize_t n = send(to->fd, data, (size_t)size, MSG_NOSIGNAL | (to->more ? MSG_MORE : 0));
	if (n < 0 && (errno == EAGAIN || errno == EINTR))
		BIO_set_retry_write(bio);
	return (int)n;
}

static int socket_read(BIO *bio, char *data, int size)
{
	const struct tls_socket *from = BIO_get_data(bio);
	BIO_clear_retry_flags(bio);
	ssize_t n = recv(from->fd, data, (size_t)size, 0);
	if (n < 0 && (errno == EAGAIN || errno == EINTR))
		BIO_set_retry_read(bio);
	return (int)n;
}

static long socket_control(BIO *, int command, long, void *)
{
	return command == BIO_CTRL_FLUSH;
}

static BIO_METHOD *method;

static void make_method(void)
{
	method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "protofs socket");
	if (method && (BIO_meth_set_write(method, socket_write) != 1 ||
		       BIO_meth_set_read(method, socket_read) != 1 ||
		       BIO_meth_set_ctrl(method, socket_control) != 1)) {
		BIO_meth_free(method);
		method = nullptr;
	}
}

BIO *tls_socket_new(struct tls_socket *socket)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	(void)pthread_once(&once, make_method);
	BIO *bio = method ? BIO_new(method) : nullptr;
	if (!bio)
		return nullptr;
	BIO_set_data(bio, socket);
	BIO_set_init(bio, 1);
	return bio;
}
