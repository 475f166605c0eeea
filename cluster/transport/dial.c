/* Opens outgoing TLS connections, and verifies the server's identity. */
#include <errno.h>
#include <unistd.h>

#include "base/clock.h"
#include "cluster/transport/address.h"
#include "cluster/transport/identity.h"
#include "cluster/transport/tls.h"

/* Takes ownership of FD, which is connected to ADDRESS. */
static int shake_hands(SSL_CTX *context, int fd, const char *address, unsigned timeout_ms,
		       struct tls_link **ret, struct reterr *err)
{
	struct reterr why = {};
	struct tls_link *link;

	int r = tls_link_new(context, fd, &link, err);
	if (r < 0)
		return r;
	r = tls_link_handshake_until(link, TLS_CLIENT, clock_now_ms() + timeout_ms, &why);
	if (r < 0) {
		tls_link_public(link)->ops->free(tls_link_public(link));
		return reterr_set(err, r, "the TLS handshake failed with '%.200s': %s", address,
				  why.text);
	}
	*ret = link;
	return 0;
}

/* Takes ownership of FD, and checks that member NODE of this cluster is at its other end. */
static int authenticate(const struct identity *identity, int fd, const char *address, uint32_t node,
			unsigned timeout_ms, struct link **ret, struct reterr *err)
{
	struct tls_link *link;
	SSL_CTX *context;

	int r = tls_context(identity, &context, err);
	if (r < 0) {
		(void)close(fd);
		return r;
	}
	r = shake_hands(context, fd, address, timeout_ms, &link, err);
	SSL_CTX_free(context);
	if (r < 0)
		return r;
	struct link *public = tls_link_public(link);
	if (!tls_link_is_of(link, &identity->cluster))
		r = reterr_set(err, -EACCES, "a member of another cluster answers at '%.255s'",
			       address);
	else if (public->peer != node)
		r = reterr_set(err, -EACCES,
			       "member %u answers at '%.255s', but member %u was expected",
			       public->peer, address, node);
	if (r < 0)
	public->ops->free(public);
	else *ret = public;
	return r;
}

int link_dial(const struct identity *identity, const char *address, uint32_t node,
	      unsigned timeout_ms, struct link **ret, struct reterr *err)
{
	int fd;

	int r = address_connect(address, timeout_ms, &fd, err);
	return r < 0 ? r : authenticate(identity, fd, address, node, timeout_ms, ret, err);
}

int link_dial_self(const struct identity *identity, unsigned timeout_ms, struct link **ret,
		   struct reterr *err)
{
	int fd;

	/* The local socket is not visible in other network namespaces. */
	if (address_connect_local(&identity->cluster, identity->node, &fd) == 0) {
		int r = authenticate(identity, fd, identity->listen, identity->node, timeout_ms,
				     ret, err);
		if (r == 0 || r == -ETIMEDOUT)
			return r;
	}
	return link_dial(identity, identity->listen, identity->node, timeout_ms, ret, err);
}

int link_dial_anonymous(const char *address, const uint8_t *fingerprint, unsigned timeout_ms,
			struct link **ret, struct reterr *err)
{
	struct tls_link *link;
	SSL_CTX *context;
	int fd;

	int r = tls_context_anonymous(&context, err);
	if (r < 0)
		return r;
	r = address_connect(address, timeout_ms, &fd, err);
	if (r == 0)
		r = shake_hands(context, fd, address, timeout_ms, &link, err);
	SSL_CTX_free(context);
	if (r < 0)
		return r;
	struct link *public = tls_link_public(link);
	struct reterr why = {};
	r = fingerprint ? tls_link_check(link, fingerprint, &why) : 0;
	if (r < 0) {
		public->ops->free(public);
		return reterr_set(err, r,
				  "'%.200s' is not the cluster that issued the join token: %s",
				  address, why.text);
	}
	*ret = public;
	return 0;
}
