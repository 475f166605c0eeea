/* Creates keys and X.509 certificates with OpenSSL. */
#include "cluster/transport/ca.h"

#include <errno.h>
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

#include "cluster/transport/certificate.h"

enum { SERIAL_BITS = 127 };

/* The cleanup attribute wants functions of pointers to pointers. */
static void bio_done(BIO **bio)
{
	(void)BIO_free(*bio);
}

static void key_done(EVP_PKEY **key)
{
	EVP_PKEY_free(*key);
}

static void certificate_done(X509 **certificate)
{
	X509_free(*certificate);
}

static void request_done(X509_REQ **request)
{
	X509_REQ_free(*request);
}

/* These calls fail only for lack of memory or entropy. */
static int cannot_make(const char *what, struct reterr *err)
{
	const char *reason = ERR_reason_error_string(ERR_peek_last_error());
	return reterr_set(err, -ENOMEM, "OpenSSL cannot make %s: %s", what,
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
	if (!bio || !PEM_write_bio_PrivateKey(bio, key, NULL, NULL, 0, NULL, NULL))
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

/* Without it OpenSSL would ask the terminal for the password of a key that is encrypted. */
static int no_password(char *buffer, int size, int writing, void *arg)
{
	(void)buffer;
	(void)size;
	(void)writing;
	(void)arg;
	return -1;
}

X509 *certificate_read(struct slice text)
{
	CLEANUP(bio_done) BIO *bio = BIO_new_mem_buf(text.data, (int)text.size);
	return bio ? PEM_read_bio_X509(bio, NULL, no_password, NULL) : NULL;
}

EVP_PKEY *certificate_read_key(struct slice text)
{
	CLEANUP(bio_done) BIO *bio = BIO_new_mem_buf(text.data, (int)text.size);
	return bio ? PEM_read_bio_PrivateKey(bio, NULL, no_password, NULL) : NULL;
}

/* ---- Certificates ----------------------------------------------------------------------------- */

static bool set_name(X509_NAME *name, const char *text)
{
	return X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC, (const unsigned char *)text, -1,
					  -1, 0) == 1;
}

static bool set_serial(X509 *certificate)
{
	BIGNUM *number = BN_new();
	bool done = number &&
		    BN_rand(number, SERIAL_BITS, BN_RAND_TOP_ANY, BN_RAND_BOTTOM_ANY) == 1 &&
		    BN_to_ASN1_INTEGER(number, X509_get_serialNumber(certificate)) != NULL;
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
	return ASN1_TIME_set(X509_getm_notAfter(certificate), (time_t)until_s) != NULL;
}

static bool add_extension(X509 *certificate, int nid, const char *value)
{
	X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, NULL, nid, value);
	bool done = extension && X509_add_ext(certificate, extension, -1) == 1;
	X509_EXTENSION_free(extension);
	return done;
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
	return NULL;
}

int ca_make(const struct uuid *cluster, struct buf *ret_certificate, struct buf *ret_key,
	    struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1], name[64];
	CLEANUP(key_done) EVP_PKEY *key = EVP_EC_gen("P-256");
	CLEANUP(certificate_done)
	X509 *certificate = key ? begin_certificate(key, CA_FOREVER) : NULL;

	(void)snprintf(name, sizeof(name), "protofs cluster %s", uuid_format(cluster, uuid));
	if (!certificate || !set_name(X509_get_subject_name(certificate), name) ||
	    X509_set_issuer_name(certificate, X509_get_subject_name(certificate)) != 1 ||
	    !add_extension(certificate, NID_basic_constraints, "critical,CA:TRUE,pathlen:0") ||
	    !add_extension(certificate, NID_key_usage, "critical,keyCertSign") ||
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

/* The public key of a signing request whose signature proves possession, or NULL. */
static EVP_PKEY *key_of_request(struct slice text)
{
	CLEANUP(bio_done) BIO *bio = BIO_new_mem_buf(text.data, (int)text.size);
	CLEANUP(request_done)
	X509_REQ *request = bio ? PEM_read_bio_X509_REQ(bio, NULL, no_password, NULL) : NULL;
	EVP_PKEY *key = request ? X509_REQ_get_pubkey(request) : NULL;

	if (key && X509_REQ_verify(request, key) == 1)
		return key;
	EVP_PKEY_free(key);
	return NULL;
}

int ca_sign(struct slice certificate, struct slice key, struct slice request, uint32_t node,
	    int64_t until_s, struct buf *ret, struct reterr *err)
{
	char name[64];
	CLEANUP(certificate_done) X509 *ca = certificate_read(certificate);
	CLEANUP(key_done) EVP_PKEY *ca_key = certificate_read_key(key);
	CLEANUP(key_done) EVP_PKEY *member_key = key_of_request(request);

	if (!ca || !ca_key || X509_check_private_key(ca, ca_key) != 1)
		return reterr_set(
			err, -EBADMSG,
			"the certificate and the key of the cluster's CA are corrupt, or do "
			"not belong together");
	if (!member_key)
		return reterr_set(err, -EBADMSG, "the certificate signing request is invalid");
	CLEANUP(certificate_done) X509 *made = begin_certificate(member_key, until_s);
	(void)snprintf(name, sizeof(name), CERTIFICATE_NAME_PREFIX "%" PRIu32, node);
	if (!made || !set_name(X509_get_subject_name(made), name) ||
	    X509_set_issuer_name(made, X509_get_subject_name(ca)) != 1 ||
	    !add_extension(made, NID_basic_constraints, "critical,CA:FALSE") ||
	    !add_extension(made, NID_key_usage, "critical,digitalSignature") ||
	    !add_extension(made, NID_ext_key_usage, "serverAuth,clientAuth") ||
	    X509_sign(made, ca_key, EVP_sha256()) == 0 || write_certificate(made, ret) < 0)
		return cannot_make("a certificate", err);
	return 0;
}

int ca_fingerprint(struct slice certificate, uint8_t ret[static CA_FINGERPRINT_SIZE],
		   struct reterr *err)
{
	CLEANUP(certificate_done) X509 *ca = certificate_read(certificate);
	if (!ca || !certificate_fingerprint(ca, ret))
		return reterr_set(err, -EBADMSG, "the certificate of the cluster's CA is corrupt");
	return 0;
}

bool certificate_fingerprint(const X509 *certificate, uint8_t ret[static CA_FINGERPRINT_SIZE])
{
	uint8_t digest[EVP_MAX_MD_SIZE];
	if (X509_digest(certificate, EVP_sha256(), digest, NULL) != 1)
		return false;
	memcpy(ret, digest, CA_FINGERPRINT_SIZE);
	return true;
}

uint32_t certificate_node(const X509 *certificate)
{
	char name[64];
	uint32_t node;
	int end = 0;

	int length = X509_NAME_get_text_by_NID(X509_get_subject_name(certificate), NID_commonName,
					       name, sizeof(name));
	if (length <= 0 ||
	    sscanf(name, CERTIFICATE_NAME_PREFIX "%" SCNu32 "%n", &node, &end) != 1 ||
	    end != length)
		return 0;
	return node;
}
