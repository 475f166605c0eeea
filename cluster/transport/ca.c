/* Creates keys and X.509 certificates with OpenSSL. */
#include "cluster/transport/ca.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include <openssl/bio.h>
#include <openssl/bn.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>

#include "base/io.h"
#include "cluster/transport/certificate.h"
#include "net/crypto_error.h"

constexpr int SERIAL_BITS = 127;
constexpr int CA_FILE_MAX = 16 << 10;

static void request_done(X509_REQ **request)
{
	X509_REQ_free(*request);
}

static int cannot_make(const char *what, struct reterr *err)
{
	const char *reason = ERR_reason_error_string(ERR_peek_last_error());
	return reterr_set(err, crypto_error(), "OpenSSL cannot create %s: %s", what,
			  reason ? reason : "no reason given");
}

/* Moves the text in BIO to RET. */
static int take_text(BIO *bio, struct buf *ret)
{
	char *text;
	long size = BIO_get_mem_data(bio, &text);

	ret->max = CA_PEM_MAX;
	buf_clear(ret);
	return size > 0 ? buf_append(ret, text, (size_t)size) : -ENOMEM;
}

static int write_key(EVP_PKEY *key, struct buf *ret)
{
	CLEANUP(bio_done) BIO *bio = BIO_new(BIO_s_secmem());
	if (!bio || !PEM_write_bio_PrivateKey(bio, key, nullptr, nullptr, 0, nullptr, nullptr))
		return -ENOMEM;
	return take_text(bio, ret);
}

static int write_certificate(X509 *certificate, struct buf *ret)
{
	CLEANUP(bio_done) BIO *bio = BIO_new(BIO_s_mem());
	if (!bio || !PEM_write_bio_X509(bio, certificate))
		return -ENOMEM;
	return take_text(bio, ret);
}

/* ---- Certificates ----------------------------------------------------------------------------- */

static bool set_name(X509_NAME *name, const char *field, const char *text)
{
	return X509_NAME_add_entry_by_txt(name, field, MBSTRING_ASC, (const unsigned char *)text,
					  -1, -1, 0) == 1;
}

static bool set_cluster_name(X509_NAME *name, const char *field, const struct uuid *cluster)
{
	char uuid[UUID_TEXT_LENGTH + 1], text[64];

	(void)snprintf(text, sizeof(text), CERTIFICATE_CLUSTER_PREFIX "%s",
		       uuid_format(cluster, uuid));
	return set_name(name, field, text);
}

/* Successive CAs need different names: a certificate may identify its issuer by name only. */
static bool set_generation(X509_NAME *name)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct uuid generation;

	return uuid_random(&generation) == 0 &&
	       set_name(name, "OU", uuid_format(&generation, text));
}

static bool set_serial(X509 *certificate)
{
	BIGNUM *number = BN_new();
	bool done = number &&
		    BN_rand(number, SERIAL_BITS, BN_RAND_TOP_ANY, BN_RAND_BOTTOM_ANY) == 1 &&
		    BN_to_ASN1_INTEGER(number, X509_get_serialNumber(certificate)) != nullptr;
	BN_free(number);
	return done;
}

/* Valid from 1970, so that a clock that was set back locks no member out. */
static bool set_time(X509 *certificate, int64_t until_s)
{
	if (!ASN1_TIME_set(X509_getm_notBefore(certificate), 0))
		return false;
	if (until_s == CA_FOREVER) /* RFC 5280, 4.1.2.5 */
		return ASN1_TIME_set_string(X509_getm_notAfter(certificate), "99991231235959Z") ==
		       1;
	return ASN1_TIME_set(X509_getm_notAfter(certificate), (time_t)until_s) != nullptr;
}

static bool add_extension_in(X509V3_CTX *context, X509 *certificate, int nid, const char *value)
{
	X509_EXTENSION *extension = X509V3_EXT_conf_nid(nullptr, context, nid, value);
	bool done = extension && X509_add_ext(certificate, extension, -1) == 1;
	X509_EXTENSION_free(extension);
	return done;
}

static bool add_extension(X509 *certificate, int nid, const char *value)
{
	return add_extension_in(nullptr, certificate, nid, value);
}

/* RFC 5280, 4.2.1.1 and 4.2.1.2. ISSUER may be CERTIFICATE, which then needs only its own. */
static bool add_key_identifiers(X509 *certificate, X509 *issuer)
{
	X509V3_CTX context;

	X509V3_set_ctx(&context, issuer, certificate, nullptr, nullptr, 0);
	return add_extension_in(&context, certificate, NID_subject_key_identifier, "hash") &&
	       (issuer == certificate || !X509_get0_subject_key_id(issuer) ||
		add_extension_in(&context, certificate, NID_authority_key_identifier, "keyid"));
}

/* The caller adds subject, issuer and extensions. */
static X509 *begin_certificate(EVP_PKEY *key, int64_t until_s)
{
	X509 *certificate = X509_new();
	if (certificate && X509_set_version(certificate, X509_VERSION_3) == 1 &&
	    set_serial(certificate) && set_time(certificate, until_s) &&
	    X509_set_pubkey(certificate, key) == 1)
		return certificate;
	X509_free(certificate);
	return nullptr;
}

int ca_make(const struct uuid *cluster, struct buf *ret_certificate, struct buf *ret_key,
	    struct reterr *err)
{
	CLEANUP(key_done) EVP_PKEY *key = EVP_EC_gen("P-256");
	CLEANUP(certificate_done)
	X509 *certificate = key ? begin_certificate(key, CA_FOREVER) : nullptr;

	if (!certificate || !set_generation(X509_get_subject_name(certificate)) ||
	    !set_cluster_name(X509_get_subject_name(certificate), "CN", cluster) ||
	    X509_set_issuer_name(certificate, X509_get_subject_name(certificate)) != 1 ||
	    !add_extension(certificate, NID_basic_constraints, "critical,CA:TRUE,pathlen:0") ||
	    !add_extension(certificate, NID_key_usage, "critical,keyCertSign") ||
	    !add_key_identifiers(certificate, certificate) ||
	    X509_sign(certificate, key, EVP_sha256()) == 0 ||
	    write_certificate(certificate, ret_certificate) < 0 || write_key(key, ret_key) < 0)
		return cannot_make("a CA", err);
	return 0;
}

int ca_request(struct buf *ret_key, struct buf *ret_request, struct reterr *err)
{
	CLEANUP(key_done) EVP_PKEY *key = EVP_EC_gen("P-256");
	CLEANUP(request_done) X509_REQ *request = X509_REQ_new();
	CLEANUP(bio_done) BIO *bio = BIO_new(BIO_s_mem());

	if (!key || !request || !bio || X509_REQ_set_pubkey(request, key) != 1 ||
	    X509_REQ_sign(request, key, EVP_sha256()) == 0 ||
	    !PEM_write_bio_X509_REQ(bio, request) || take_text(bio, ret_request) < 0 ||
	    write_key(key, ret_key) < 0)
		return cannot_make("a key", err);
	return 0;
}

/* The public key of a signing request whose signature proves possession, or nullptr. */
static EVP_PKEY *key_of_request(struct slice text)
{
	CLEANUP(bio_done) BIO *bio = BIO_new_mem_buf(text.data, (int)text.size);
	CLEANUP(request_done)
	X509_REQ *request =
		bio ? PEM_read_bio_X509_REQ(bio, nullptr, certificate_no_password, nullptr)
		    : nullptr;
	EVP_PKEY *key = request ? X509_REQ_get_pubkey(request) : nullptr;

	if (key && X509_REQ_verify(request, key) == 1)
		return key;
	EVP_PKEY_free(key);
	return nullptr;
}

/* CLUSTER may be nullptr. */
static int sign(struct slice certificate, struct slice key, struct slice request,
		const struct uuid *cluster, uint32_t node, int64_t until_s, struct buf *ret,
		struct reterr *err)
{
	char name[64];
	CLEANUP(certificate_done) X509 *ca = certificate_read(certificate);
	CLEANUP(key_done) EVP_PKEY *ca_key = certificate_read_key(key);
	CLEANUP(key_done) EVP_PKEY *member_key = key_of_request(request);

	if (!ca || !ca_key || X509_check_private_key(ca, ca_key) != 1)
		return reterr_set(
			err, -EBADMSG,
			"the certificate and the key of the CA are corrupt, encrypted or not in "
			"PEM format, or do not belong together");
	if (!member_key)
		return reterr_set(err, -EBADMSG, "the certificate signing request is invalid");
	CLEANUP(certificate_done) X509 *made = begin_certificate(member_key, until_s);
	(void)snprintf(name, sizeof(name), CERTIFICATE_NAME_PREFIX "%" PRIu32, node);
	if (!made || (cluster && !set_cluster_name(X509_get_subject_name(made), "O", cluster)) ||
	    !set_name(X509_get_subject_name(made), "CN", name) ||
	    X509_set_issuer_name(made, X509_get_subject_name(ca)) != 1 ||
	    !add_extension(made, NID_basic_constraints, "critical,CA:FALSE") ||
	    !add_extension(made, NID_key_usage, "critical,digitalSignature") ||
	    !add_extension(made, NID_ext_key_usage, "serverAuth,clientAuth") ||
	    !add_key_identifiers(made, ca) ||
	    X509_sign(made, ca_key, nullptr) == 0 || /* with the digest that suits the key */
	    write_certificate(made, ret) < 0)
		return cannot_make("a certificate", err);
	return 0;
}

int ca_sign(struct slice certificate, struct slice key, struct slice request, uint32_t node,
	    int64_t until_s, struct buf *ret, struct reterr *err)
{
	return sign(certificate, key, request, nullptr, node, until_s, ret, err);
}

int ca_certify(const struct ca *ca, struct slice request, const struct uuid *cluster, uint32_t node,
	       struct buf *ret, struct reterr *err)
{
	return sign(buf_slice(&ca->certificate), buf_slice(&ca->key), request, cluster, node,
		    CA_FOREVER, ret, err);
}

int ca_check_member(struct slice ca, struct slice certificate, struct slice key,
		    const struct uuid *cluster, uint32_t node, struct reterr *err)
{
	CLEANUP(certificate_done) X509 *issuer = certificate_read(ca);
	CLEANUP(certificate_done) X509 *member = certificate_read(certificate);
	CLEANUP(key_done) EVP_PKEY *member_key = certificate_read_key(key);

	if (!issuer || !member || !member_key || X509_check_private_key(member, member_key) != 1 ||
	    certificate_node(member) != node || !certificate_is_of(member, cluster))
		return reterr_set(err, -EBADMSG,
				  "the certificate does not match the key of member %" PRIu32,
				  node);
	const int result = certificate_verify_with(member, issuer);
	return result == X509_V_OK
		       ? 0
		       : reterr_set(err, -EBADMSG, "the CA cannot sign member certificates: %s",
				    X509_verify_cert_error_string(result));
}

/* A trial finds a CA that has expired, is none, or is restricted to other purposes. */
static int try_out(const struct ca *ca, struct reterr *err)
{
	CLEANUP(ca_secret_done) struct buf key = {};
	CLEANUP(buf_done) struct buf request = {};
	CLEANUP(buf_done) struct buf certificate = {};
	const struct uuid cluster = {{}};

	int r = ca_request(&key, &request, err);
	if (r == 0)
		r = ca_certify(ca, buf_slice(&request), &cluster, 1, &certificate, err);
	return r < 0 ? r
		     : ca_check_member(buf_slice(&ca->certificate), buf_slice(&certificate),
				       buf_slice(&key), &cluster, 1, err);
}

static int load_file(const char *path, struct buf *ret, struct reterr *err)
{
	ret->max = CA_FILE_MAX;
	int r = io_read_file(AT_FDCWD, path, ret);
	return r < 0 ? reterr_set(err, r, "cannot read '%.300s': %s", path, strerror(-r)) : 0;
}

int ca_load(const char *certificate_path, const char *key_path, struct ca *ret, struct reterr *err)
{
	CLEANUP(ca_secret_done) struct buf text = {};

	int r = load_file(certificate_path, &text, err);
	if (r == 0)
		r = load_file(key_path, &ret->key, err);
	if (r < 0)
		return r;
	/* Only the first certificate is passed on: the file may hold a chain, or the key. */
	CLEANUP(certificate_done) X509 *certificate = certificate_read(buf_slice(&text));
	if (!certificate || write_certificate(certificate, &ret->certificate) < 0)
		return reterr_set(err, -EBADMSG,
				  "'%.300s' has no certificate of at most 8 KiB in PEM format",
				  certificate_path);
	return try_out(ret, err);
}

void ca_secret_done(struct buf *secret)
{
	if (secret->data)
		OPENSSL_cleanse(secret->data, secret->size);
	buf_done(secret);
}

void ca_done(struct ca *ca)
{
	buf_done(&ca->certificate);
	ca_secret_done(&ca->key);
}

int ca_fingerprint(struct slice certificate, uint8_t ret[static CA_FINGERPRINT_SIZE],
		   struct reterr *err)
{
	CLEANUP(certificate_done) X509 *ca = certificate_read(certificate);
	if (!ca || !certificate_fingerprint(ca, ret))
		return reterr_set(err, -EBADMSG, "the certificate of the cluster's CA is corrupt");
	return 0;
}
