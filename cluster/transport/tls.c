/*
 * Framing over TLS. The sender and the receiver share one SSL object, which is not thread-safe and
 * has a lock. The socket is non-blocking, so threads wait in poll(2) without the lock; shut() wakes
 * them with shutdown(2).
 */
#include "cluster/transport/tls.h"

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <openssl/err.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/invariant.h"
#include "base/le.h"
#include "base/lock.h"
#include "base/model/errors.h"
#include "cluster/transport/certificate.h"

constexpr int HEADER_SIZE = 5;
constexpr int RECORD_SIZE = 16384; /* the largest TLS record */
/* AES-GCM wants a new key after 2^24 records; a new one is cheap. */
constexpr int KEY_BYTES_MAX = 64 << 20;

struct tls_link {
	struct link link;
	struct tls_socket socket; /* MORE under LOCK */
	atomic_bool shut;
	uint64_t end_ms;     /* deadline of an anonymous link, or UINT64_MAX */
	size_t frame_max;    /* of a payload that is received */
	atomic_uint *counts; /* decremented on free; may be nullptr */

	struct mutex lock;
	SSL *ssl; /* under LOCK */

	/* Owned by the sender. */
	uint8_t *first; /* RECORD_SIZE bytes: the header of a frame, and what fits behind it */
	uint64_t key_bytes;

	/* Owned by the receiver: a partial frame. */
	uint8_t header[HEADER_SIZE];
	size_t header_size;
	struct buf payload;
};

static struct tls_link *tls_of(struct link *link)
{
	return (struct tls_link *)link;
}

/* ---- Errors and waits ------------------------------------------------------------------------- */

static int gone(struct reterr *err)
{
	return reterr_set(err, -EPIPE, "the connection was closed");
}

/* Under LOCK. Translates a failed SSL call's RESULT into poll events or an error. */
static int translate_error(struct tls_link *link, int result, struct reterr *err)
{
	int error = errno;
	switch (SSL_get_error(link->ssl, result)) {
	case SSL_ERROR_WANT_READ:
		return POLLIN;
	case SSL_ERROR_WANT_WRITE:
		return POLLOUT;
	case SSL_ERROR_SSL:
		break;
	case SSL_ERROR_SYSCALL:
		if (error)
			return reterr_set(err, -EPIPE, "the connection is lost: %s",
					  strerror(error));
		return gone(err);
	default:
		return gone(err);
	}
	unsigned long code = ERR_peek_error();
	const char *reason = ERR_reason_error_string(code);
	/* Above this number are alerts that the other end has sent. */
	if (ERR_GET_LIB(code) == ERR_LIB_SSL && ERR_GET_REASON(code) > SSL_AD_REASON_OFFSET)
		return reterr_set(err, -EPIPE, "the peer refused the connection: %s",
				  reason ? reason : "no reason given");
	return reterr_set(err, -EPROTO, "the peer does not speak TLS 1.3: %s",
			  reason ? reason : "garbage");
}

/* Waits for EVENTS until UNTIL_MS. -ETIMEDOUT */
static int wait_for(const struct tls_link *link, int events, uint64_t until_ms)
{
	struct pollfd wait = {.fd = link->socket.fd, .events = (short)events};

	for (;;) {
		uint64_t now_ms = clock_now_ms();
		if (until_ms > link->end_ms)
			until_ms = link->end_ms;
		uint64_t left_ms = until_ms > now_ms ? until_ms - now_ms : 0;
		int n = poll(&wait, 1, left_ms < INT_MAX ? (int)left_ms : INT_MAX);
		if (n > 0)
			return 0;
		if (n == 0 && left_ms <= INT_MAX)
			return -ETIMEDOUT;
		if (n < 0 && errno != EINTR)
			return -errno;
	}
}

static void link_shut(struct link *public)
{
	struct tls_link *link = tls_of(public);
	atomic_store(&link->shut, true);
	(void)shutdown(link->socket.fd, SHUT_RDWR);
}

/* Shuts a link that has lost its frame boundaries. */
static int broken(struct tls_link *link, int r)
{
	link_shut(&link->link);
	return r;
}

/* ---- Sending ---------------------------------------------------------------------------------- */

/* Writes at most one record. 0: RET bytes were written; positive: poll events to wait for. */
static int write_some(struct tls_link *link, const uint8_t *data, size_t size, bool more,
		      size_t *ret, struct reterr *err)
{
	mutex_lock(&link->lock);
	ERR_clear_error();
	errno = 0;
	link->socket.more = more || size > RECORD_SIZE;
	int result = SSL_write_ex(link->ssl, data, size, ret);
	int r = result == 1 ? 0 : translate_error(link, result, err);
	mutex_unlock(&link->lock);
	return r;
}

/* MORE follows in the same frame. */
static int write_all(struct tls_link *link, const uint8_t *data, size_t size, bool more,
		     struct reterr *err)
{
	locks_assert_may_request();
	link->key_bytes += size;
	while (size > 0) {
		size_t written = 0;
		if (atomic_load(&link->shut))
			return gone(err);
		int r = write_some(link, data, size, more, &written, err);
		if (r > 0) {
			r = wait_for(link, r, clock_now_ms() + LINK_SILENCE_MS);
			if (r == 0)
				atomic_store(&link->link.progress_ms, clock_now_ms());
			if (r == -ETIMEDOUT)
				(void)reterr_set(err, r, "the peer has stopped reading");
		}
		if (r < 0)
			return r;
		data += written;
		size -= written;
	}
	return 0;
}

static void renew_key(struct tls_link *link)
{
	if (link->key_bytes < KEY_BYTES_MAX)
		return;
	mutex_lock(&link->lock);
	/* A failure surfaces in the next write. */
	(void)SSL_key_update(link->ssl, SSL_KEY_UPDATE_NOT_REQUESTED);
	mutex_unlock(&link->lock);
	link->key_bytes = 0;
}

/* Copies the first SIZE bytes of IOV, or all if there are fewer. Returns how many. */
static size_t copy_front(uint8_t *to, size_t size, const struct iovec *iov, int count)
{
	size_t done = 0;
	for (int i = 0; i < count && done < size; i++) {
		size_t part = iov[i].iov_len < size - done ? iov[i].iov_len : size - done;
		if (part)
			memcpy(to + done, iov[i].iov_base, part);
		done += part;
	}
	return done;
}

/* Only the first record, which joins the header and the start of the payload, is copied. */
static int link_send(struct link *public, uint8_t type, const struct iovec *iov, int count,
		     struct reterr *err)
{
	struct tls_link *link = tls_of(public);
	size_t left = 0;

	for (int i = 0; i < count; i++)
		left += iov[i].iov_len;
	invariant(left <= LINK_FRAME_MAX);
	store_le32(link->first, (uint32_t)left);
	link->first[4] = type;
	renew_key(link);

	size_t sent = copy_front(link->first + HEADER_SIZE, RECORD_SIZE - HEADER_SIZE, iov, count);
	left -= sent;
	int r = write_all(link, link->first, HEADER_SIZE + sent, left > 0, err);
	for (int i = 0; r == 0 && left > 0; i++) {
		const uint8_t *data = iov[i].iov_base;
		size_t size = iov[i].iov_len;
		if (sent >= size) {
			sent -= size;
			continue;
		}
		left -= size - sent;
		r = write_all(link, data + sent, size - sent, left > 0, err);
		sent = 0;
	}
	return r < 0 ? broken(link, r) : 0;
}

/* ---- Receiving -------------------------------------------------------------------------------- */

/* Reads at least one byte, waiting up to TIMEOUT_MS. */
static int read_some(struct tls_link *link, uint8_t *data, size_t size, unsigned timeout_ms,
		     size_t *ret, struct reterr *err)
{
	uint64_t until_ms = clock_now_ms() + timeout_ms;

	locks_assert_may_request();
	for (;;) {
		if (atomic_load(&link->shut))
			return gone(err);
		mutex_lock(&link->lock);
		ERR_clear_error();
		errno = 0;
		int result = SSL_read_ex(link->ssl, data, size, ret);
		int r = result == 1 ? 0 : translate_error(link, result, err);
		mutex_unlock(&link->lock);
		if (r == 0)
			return 0;
		if (r < 0)
			return broken(link, r == -EPROTO ? -EBADMSG : r);
		r = wait_for(link, r, until_ms);
		if (r < 0)
			return reterr_set(err, r, "nothing was received for %u ms", timeout_ms);
	}
}

/* Validates the complete header, and reserves memory for the payload. */
static int begin_payload(struct tls_link *link, const struct buf *ret, struct reterr *err)
{
	size_t size = load_le32(link->header), max = link->frame_max;

	if (max > ret->max)
		max = ret->max;
	if (size > max)
		return broken(link, reterr_set(err, -EBADMSG,
					       "a message of %zu bytes exceeds the limit of %zu",
					       size, max));
	link->payload.max = LINK_FRAME_MAX;
	if (buf_reserve(&link->payload, size) < 0)
		return broken(link, reterr_set(err, -ENOMEM, "out of memory for a message"));
	return 0;
}

/* Swaps buffers with the caller, to avoid a copy. */
static void deliver(struct tls_link *link, uint8_t *ret_type, struct buf *ret)
{
	struct buf old = *ret;

	*ret = link->payload;
	ret->max = old.max;
	*ret_type = link->header[4];
	link->payload = old;
	buf_clear(&link->payload);
	link->header_size = 0;
}

static int link_receive(struct link *public, unsigned timeout_ms, uint8_t *ret_type,
			struct buf *ret, struct reterr *err)
{
	struct tls_link *link = tls_of(public);
	struct buf *payload = &link->payload;
	size_t n;

	while (link->header_size < HEADER_SIZE) {
		int r = read_some(link, link->header + link->header_size,
				  HEADER_SIZE - link->header_size, timeout_ms, &n, err);
		if (r < 0)
			return r;
		link->header_size += n;
		if (link->header_size == HEADER_SIZE) {
			r = begin_payload(link, ret, err);
			if (r < 0) {
				link->header_size = 0;
				return r;
			}
		}
	}
	size_t size = load_le32(link->header);
	while (payload->size < size) {
		int r = read_some(link, payload->data + payload->size, size - payload->size,
				  timeout_ms, &n, err);
		if (r < 0)
			return r;
		payload->size += n;
		if (payload->size < size)
			atomic_store(&public->progress_ms, clock_now_ms());
	}
	deliver(link, ret_type, ret);
	return 0;
}

/* ---- Beginning and end ------------------------------------------------------------------------ */

static void end_session(struct tls_link *link)
{
	if (link->ssl && !atomic_load(&link->shut) && SSL_is_init_finished(link->ssl)) {
		ERR_clear_error();
		(void)SSL_shutdown(link->ssl); /* sends close_notify without waiting */
	}
	SSL_free(link->ssl);
}

static void link_free(struct link *public)
{
	struct tls_link *link = tls_of(public);

	end_session(link);
	fd_close(&link->socket.fd);
	if (link->counts)
		(void)atomic_fetch_sub(link->counts, 1);
	mutex_done(&link->lock);
	buf_done(&link->payload);
	free(link->first);
	free(link);
}

static const struct link_ops ops = {
	.send = link_send,
	.receive = link_receive,
	.shut = link_shut,
	.free = link_free,
};

int tls_link_new(SSL_CTX *context, int fd, struct tls_link **ret, struct reterr *err)
{
	struct tls_link *link = calloc(1, sizeof(*link));
	if (!link) {
		(void)close(fd);
		return reterr_set(err, -ENOMEM, "out of memory for a connection");
	}
	link->link.ops = &ops;
	link->socket.fd = fd;
	link->end_ms = UINT64_MAX;
	link->frame_max = LINK_FRAME_MAX;
	mutex_init(&link->lock, "cluster.tls");
	link->first = malloc(RECORD_SIZE);
	link->ssl = SSL_new(context);
	BIO *bio = link->ssl ? tls_socket_new(&link->socket) : nullptr;
	if (!link->first || !bio) {
		link_free(&link->link);
		return reterr_set(err, -ENOMEM, "out of memory for a connection");
	}
	SSL_set_bio(link->ssl, bio, bio);
	*ret = link;
	return 0;
}

void tls_link_limit(struct tls_link *link, atomic_uint *count)
{
	link->end_ms = clock_now_ms() + TLS_ANONYMOUS_MS;
	link->frame_max = TLS_FRAME_ANONYMOUS_MAX;
	link->counts = count;
}

int tls_link_socket(const struct tls_link *link)
{
	return link->socket.fd;
}

struct link *tls_link_public(struct tls_link *link)
{
	return &link->link;
}

/* ---- The handshake ---------------------------------------------------------------------------- */

/* This is not authenticated, and only selects the error. */
static bool says_it_is_blank(const struct tls_link *link)
{
	STACK_OF(X509) *chain = SSL_get_peer_cert_chain(link->ssl);

	return !SSL_is_server(link->ssl) && sk_X509_num(chain) > 0 &&
	       certificate_node(sk_X509_value(chain, 0)) == IDENTITY_BLANK_NODE;
}

/* Turns the handshake error R into -EACCES or -ERR_BLANK_PEER if certificate verification caused it. */
static int why_not_trusted(const struct tls_link *link, int r, struct reterr *err)
{
	long verified = SSL_get_verify_result(link->ssl);
	if (r != -EPROTO || verified == X509_V_OK)
		return r;
	if (says_it_is_blank(link))
		return reterr_set(err, -ERR_BLANK_PEER,
				  "it is a blank peer that is waiting to join");
	return reterr_set(err, -EACCES,
			  "the peer has no certificate of this cluster: %s. If only one of the two "
			  "has new certificates, the other needs `protofs cluster renew`",
			  X509_verify_cert_error_string(verified));
}

int tls_link_handshake(struct tls_link *link, enum tls_side side, struct reterr *err)
{
	ERR_clear_error();
	errno = 0;
	int result = side == TLS_CLIENT ? SSL_connect(link->ssl) : SSL_accept(link->ssl);
	if (result != 1) {
		int r = translate_error(link, result, err);
		return r < 0 ? why_not_trusted(link, r, err) : r;
	}
	const X509 *certificate = SSL_get0_peer_certificate(link->ssl);
	if (!certificate)
		return 0;
	link->link.peer = certificate_node(certificate);
	if (link->link.peer == 0)
		return reterr_set(err, -EACCES, "the peer's certificate names no member");
	return 0;
}

int tls_link_handshake_until(struct tls_link *link, enum tls_side side, uint64_t until_ms,
			     struct reterr *err)
{
	int r;
	while ((r = tls_link_handshake(link, side, err)) > 0) {
		r = wait_for(link, r, until_ms);
		if (r < 0)
			return reterr_set(err, r, "the peer does not answer: %s", strerror(-r));
	}
	return r;
}

/* The CA certificate with FINGERPRINT in the peer's CHAIN, or nullptr. */
static X509 *find_ca(STACK_OF(X509) * chain, const uint8_t fingerprint[static CA_FINGERPRINT_SIZE])
{
	uint8_t found[CA_FINGERPRINT_SIZE];

	for (int i = 0; i < sk_X509_num(chain); i++) {
		X509 *one = sk_X509_value(chain, i);
		if (certificate_fingerprint(one, found) &&
		    memcmp(found, fingerprint, sizeof(found)) == 0)
			return one;
	}
	return nullptr;
}

bool tls_link_is_of(const struct tls_link *link, const struct uuid *cluster)
{
	const X509 *certificate = SSL_get0_peer_certificate(link->ssl);

	return certificate && certificate_is_of(certificate, cluster);
}

bool tls_link_is_trusted(const struct tls_link *link, const SSL_CTX *context)
{
	return SSL_get_SSL_CTX(link->ssl) == context ||
	       certificate_verify(SSL_get0_peer_certificate(link->ssl),
				  SSL_CTX_get_cert_store(context)) == X509_V_OK;
}

int tls_link_check(struct tls_link *link, const uint8_t fingerprint[static CA_FINGERPRINT_SIZE],
		   struct reterr *err)
{
	X509 *certificate = SSL_get0_peer_certificate(link->ssl);
	X509 *ca = find_ca(SSL_get_peer_cert_chain(link->ssl), fingerprint);

	if (!certificate || !ca || certificate_verify_with(certificate, ca) != X509_V_OK)
		return reterr_set(err, -EACCES, "the peer belongs to another cluster");
	return 0;
}
