/* Configures OpenSSL contexts: TLS 1.3 only, the cluster's CA, and no session resumption. */
#include <errno.h>

#include "cluster/transport/certificate.h"
#include "cluster/transport/tls.h"

enum { READ_BUFFER_SIZE = 64 << 10 };

/* Prefer AES-128, which is sufficient and faster. */
#define CIPHERS "TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256:TLS_AES_256_GCM_SHA384"

static void context_done(SSL_CTX **context)
{
	SSL_CTX_free(*context);
}

static SSL_CTX *new_context(void)
{
	SSL_CTX *context = SSL_CTX_new(TLS_method());
	if (!context)
		return NULL;
	/* The sender retries with the remainder of its data. */
	SSL_CTX_set_mode(context,
			 SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
	SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
	SSL_CTX_set_read_ahead(context, 1);
	SSL_CTX_set_default_read_buffer_len(context, READ_BUFFER_SIZE);
	if (SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) == 1 &&
	    SSL_CTX_set_ciphersuites(context, CIPHERS) == 1 &&
	    SSL_CTX_set_num_tickets(context, 0) == 1)
		return context;
	SSL_CTX_free(context);
	return NULL;
}

static int no_memory(struct reterr *err)
{
	return reterr_set(err, -ENOMEM, "OpenSSL cannot prepare a connection: out of memory");
}

/* RET borrows from TEXT. */
static int read_file(const struct identity *identity, const char *name, struct buf *text,
		     struct slice *ret, struct reterr *err)
{
	int r = identity_read_file(identity, name, text, err);
	*ret = buf_slice(text);
	if (r != -ENOENT)
		return r;
	return reterr_set(
		err, r,
		"%s in '%.250s' is missing: `protofs cluster renew` gets a new one from another member",
		name, identity->directory);
}

static int damaged(const struct identity *identity, const char *what, struct reterr *err)
{
	return reterr_set(err, -EBADMSG,
			  "%s in '%.250s' is corrupt: `protofs cluster renew` gets a new one "
			  "from another member",
			  what, identity->directory);
}

/* Trusts the CA, and adds it to the chain so that joining machines can pin it. */
static int trust(SSL_CTX *context, const struct identity *identity, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {0};
	struct slice pem;

	int r = read_file(identity, "ca.pem", &text, &pem, err);
	if (r < 0)
		return r;
	X509 *ca = certificate_read(pem);
	if (!ca)
		return damaged(identity, "ca.pem", err);
	bool done = X509_STORE_add_cert(SSL_CTX_get_cert_store(context), ca) == 1 &&
		    SSL_CTX_add1_chain_cert(context, ca) == 1;
	X509_free(ca);
	return done ? 0 : no_memory(err);
}

static int show(SSL_CTX *context, const struct identity *identity, struct reterr *err)
{
	CLEANUP(buf_done) struct buf certificate_text = {0};
	CLEANUP(buf_done) struct buf key_text = {0};
	struct slice certificate_pem, key_pem;

	int r = read_file(identity, "node.pem", &certificate_text, &certificate_pem, err);
	if (r == 0)
		r = read_file(identity, "node.key", &key_text, &key_pem, err);
	if (r < 0)
		return r;
	X509 *certificate = certificate_read(certificate_pem);
	EVP_PKEY *key = certificate_read_key(key_pem);
	bool done = certificate && key && SSL_CTX_use_certificate(context, certificate) == 1 &&
		    SSL_CTX_use_PrivateKey(context, key) == 1;
	X509_free(certificate);
	EVP_PKEY_free(key);
	return done ? 0 : damaged(identity, "node.pem or node.key", err);
}

int tls_context(const struct identity *identity, SSL_CTX **ret, struct reterr *err)
{
	CLEANUP(context_done) SSL_CTX *context = new_context();
	if (!context)
		return no_memory(err);
	SSL_CTX_set_verify(context, SSL_VERIFY_PEER, NULL);
	int r = trust(context, identity, err);
	if (r == 0)
		r = show(context, identity, err);
	if (r < 0)
		return r;
	*ret = context;
	context = NULL;
	return 0;
}

int tls_context_anonymous(SSL_CTX **ret, struct reterr *err)
{
	*ret = new_context();
	if (!*ret)
		return no_memory(err);
	SSL_CTX_set_verify(*ret, SSL_VERIFY_NONE, NULL);
	return 0;
}
