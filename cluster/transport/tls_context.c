/* Configures OpenSSL contexts: TLS 1.3 only, the cluster's CA, and no session resumption. */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/lock.h"
#include "cluster/transport/certificate.h"
#include "cluster/transport/tls.h"
#include "net/crypto_error.h"

constexpr int READ_BUFFER_SIZE = 64 << 10;

/* Prefer AES-128, which is sufficient and faster. */
constexpr char CIPHERS[] =
	"TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256:TLS_AES_256_GCM_SHA384";

static void context_done(SSL_CTX **context)
{
	SSL_CTX_free(*context);
}

static SSL_CTX *new_context(void)
{
	SSL_CTX *context = SSL_CTX_new(TLS_method());
	if (!context)
		return nullptr;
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
	return nullptr;
}

static int cannot_prepare(struct reterr *err)
{
	const int r = crypto_error();
	return reterr_set(err, r, "cannot prepare TLS 1.3: %s", crypto_strerror(r));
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

static int trust_file(SSL_CTX *context, const struct identity *identity, const char *name,
		      struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {};
	struct slice pem;

	int r = read_file(identity, name, &text, &pem, err);
	if (r < 0)
		return r;
	return certificate_trust_all(pem, SSL_CTX_get_cert_store(context))
		       ? 0
		       : damaged(identity, name, err);
}

static int trust(SSL_CTX *context, const struct identity *identity, struct reterr *err)
{
	struct reterr why = {};

	/* An operator's CA may be an intermediate one. */
	(void)X509_STORE_set_flags(SSL_CTX_get_cert_store(context), X509_V_FLAG_PARTIAL_CHAIN);
	int r = trust_file(context, identity, TRUSTED_FILE, &why);
	if (r < 0 && r != -ENOENT)
		return reterr_set(err, r, "%s", why.text);
	return trust_file(context, identity, "ca.pem", err);
}

/*
 * OpenSSL completes the chain from the trusted CAs, so joining machines see the one that they pin.
 * While a rotation replaces both files, node.pem has the key as well.
 */
static int show(SSL_CTX *context, const struct identity *identity, struct reterr *err)
{
	CLEANUP(ca_secret_done) struct buf certificate_text = {};
	CLEANUP(ca_secret_done) struct buf key_text = {};
	struct slice certificate_pem, key_pem;

	int r = read_file(identity, "node.pem", &certificate_text, &certificate_pem, err);
	if (r == 0)
		r = read_file(identity, "node.key", &key_text, &key_pem, err);
	if (r < 0)
		return r;
	CLEANUP(certificate_done) X509 *certificate = certificate_read(certificate_pem);
	CLEANUP(key_done) EVP_PKEY *key = certificate_read_key(certificate_pem);
	if (!key)
		key = certificate_read_key(key_pem);
	bool done = certificate && key && SSL_CTX_use_certificate(context, certificate) == 1 &&
		    SSL_CTX_use_PrivateKey(context, key) == 1;
	return done ? 0 : damaged(identity, "node.pem or node.key", err);
}

static int load(const struct identity *identity, SSL_CTX **ret, struct reterr *err)
{
	CLEANUP(context_done) SSL_CTX *context = new_context();
	if (!context)
		return cannot_prepare(err);
	SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nullptr);
	int r = trust(context, identity, err);
	if (r == 0)
		r = show(context, identity, err);
	if (r < 0)
		return r;
	*ret = context;
	context = nullptr;
	return 0;
}

/* ---- The shared context ----------------------------------------------------------------------- */

static const char *const files[] = {TRUSTED_FILE, "ca.pem", "node.pem", "node.key"};

/* Changes whenever one of `files` does. Zero for a missing file. */
struct stamp {
	struct {
		uint64_t device, inode, size, changed_s, changed_ns;
	} of[ARRAY_SIZE(files)];
};

/* One entry is enough, since a process runs one member. */
static struct mutex lock = MUTEX_INITIALIZER("cluster.tls_context");
static SSL_CTX *shared;           /* under LOCK */
static struct stamp shared_stamp; /* under LOCK */

static void take_stamp(const struct identity *identity, struct stamp *ret)
{
	char path[sizeof(identity->directory) + NAME_MAX + 1];
	struct stat st;

	memset(ret, 0, sizeof(*ret));
	for (size_t i = 0; i < ARRAY_SIZE(files); i++) {
		(void)snprintf(path, sizeof(path), "%s/%s", identity->directory, files[i]);
		if (stat(path, &st) < 0)
			continue;
		ret->of[i].device = st.st_dev;
		ret->of[i].inode = st.st_ino;
		ret->of[i].size = (uint64_t)st.st_size;
		ret->of[i].changed_s = (uint64_t)st.st_ctim.tv_sec;
		ret->of[i].changed_ns = (uint64_t)st.st_ctim.tv_nsec;
	}
}

static SSL_CTX *find_shared(const struct stamp *stamp)
{
	mutex_lock(&lock);
	SSL_CTX *context = shared;
	if (context &&
	    (memcmp(stamp, &shared_stamp, sizeof(*stamp)) != 0 || SSL_CTX_up_ref(context) != 1))
		context = nullptr;
	mutex_unlock(&lock);
	return context;
}

static void share(SSL_CTX *context, const struct stamp *stamp)
{
	if (SSL_CTX_up_ref(context) != 1)
		return;
	mutex_lock(&lock);
	SSL_CTX_free(shared);
	shared = context;
	shared_stamp = *stamp;
	mutex_unlock(&lock);
}

int tls_context(const struct identity *identity, SSL_CTX **ret, struct reterr *err)
{
	constexpr int TRIES_MAX = 8;
	struct stamp before, after;

	take_stamp(identity, &before);
	SSL_CTX *context = find_shared(&before);
	/* Files that change while they are read may not belong together. */
	for (unsigned tries = 1; !context; tries++) {
		int r = load(identity, &context, err);
		take_stamp(identity, &after);
		if (memcmp(&before, &after, sizeof(after)) != 0 && tries < TRIES_MAX) {
			SSL_CTX_free(context);
			context = nullptr;
			before = after;
		} else if (r < 0) {
			return r;
		} else {
			share(context, &before);
		}
	}
	*ret = context;
	return 0;
}

int tls_check_files(const struct identity *identity, struct reterr *err)
{
	SSL_CTX *context = nullptr;

	const int r = load(identity, &context, err);
	SSL_CTX_free(context);
	return r;
}

int tls_context_anonymous(SSL_CTX **ret, struct reterr *err)
{
	*ret = new_context();
	if (!*ret)
		return cannot_prepare(err);
	SSL_CTX_set_verify(*ret, SSL_VERIFY_NONE, nullptr);
	return 0;
}
