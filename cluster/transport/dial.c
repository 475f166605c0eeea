/* Opens outgoing TLS connections, and verifies the server's identity. */
#include <errno.h>

#include "base/clock.h"
#include "cluster/transport/address.h"
#include "cluster/transport/address_cache.h"
#include "cluster/transport/dial.h"
#include "cluster/transport/tls.h"

/* Connects and completes the handshake. */
static int dial(SSL_CTX *context, const char *address, unsigned timeout_ms, struct tls_link **ret,
		struct reterr *err)
{
	uint64_t until_ms = clock_now_ms() + timeout_ms;
	struct reterr why = {0};
	struct tls_link *link;
	int fd;

	int r = address_connect(address, timeout_ms, &fd, err);
	if (r == 0)
		r = tls_link_new(context, fd, &link, err);
	if (r < 0)
		return r;
	r = tls_link_handshake_until(link, TLS_CLIENT, until_ms, &why);
	if (r < 0) {
		address_cache_forget(address);
		tls_link_public(link)->ops->free(tls_link_public(link));
		return reterr_set(err, r, "the TLS handshake failed with '%.200s': %.250s", address,
				  why.text);
	}
	*ret = link;
	return 0;
}

int link_dial(const struct identity *identity, const char *address, uint32_t node,
	      unsigned timeout_ms, struct link **ret, struct reterr *err)
{
	struct tls_link *link;
	SSL_CTX *context;

	int r = tls_context(identity, &context, err);
	if (r < 0)
		return r;
	r = dial(context, address, timeout_ms, &link, err);
	SSL_CTX_free(context);
	if (r < 0)
		return r;
	struct link *public = tls_link_public(link);
	if (public->peer != node) {
		uint32_t peer = public->peer;
		public->ops->free(public);
		address_cache_forget(address);
		return reterr_set(err, -EACCES,
				  "member %u answers at '%.255s', where member %u should be", peer,
				  address, node);
	}
	*ret = public;
	return 0;
}

int link_dial_anonymous(const char *address, const uint8_t *fingerprint, unsigned timeout_ms,
			struct link **ret, struct reterr *err)
{
	struct tls_link *link;
	SSL_CTX *context;

	int r = tls_context_anonymous(&context, err);
	if (r < 0)
		return r;
	r = dial(context, address, timeout_ms, &link, err);
	SSL_CTX_free(context);
	if (r < 0)
		return r;
	struct link *public = tls_link_public(link);
	struct reterr why = {0};
	r = fingerprint ? tls_link_check(link, fingerprint, &why) : 0;
	if (r < 0) {
		public->ops->free(public);
		return reterr_set(err, r,
				  "'%.200s' is not the cluster that issued the join token: %.200s",
				  address, why.text);
	}
	*ret = public;
	return 0;
}
