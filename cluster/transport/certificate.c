/* Parses and verifies X.509 certificates. */
#include "cluster/transport/certificate.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

int certificate_no_password(char *, int, int, void *)
{
	return -1;
}

X509 *certificate_read(struct slice text)
{
	CLEANUP(bio_done) BIO *bio = BIO_new_mem_buf(text.data, (int)text.size);
	return bio ? PEM_read_bio_X509(bio, nullptr, certificate_no_password, nullptr) : nullptr;
}

EVP_PKEY *certificate_read_key(struct slice text)
{
	CLEANUP(bio_done) BIO *bio = BIO_new_mem_buf(text.data, (int)text.size);
	return bio ? PEM_read_bio_PrivateKey(bio, nullptr, certificate_no_password, nullptr)
		   : nullptr;
}

bool certificate_fingerprint(const X509 *certificate, uint8_t ret[static CA_FINGERPRINT_SIZE])
{
	uint8_t digest[EVP_MAX_MD_SIZE];
	if (X509_digest(certificate, EVP_sha256(), digest, nullptr) != 1)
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

bool certificate_is_of(const X509 *certificate, const struct uuid *cluster)
{
	char uuid[UUID_TEXT_LENGTH + 1], wanted[64], name[64];

	(void)snprintf(wanted, sizeof(wanted), CERTIFICATE_CLUSTER_PREFIX "%s",
		       uuid_format(cluster, uuid));
	if (X509_NAME_get_text_by_NID(X509_get_subject_name(certificate), NID_organizationName,
				      name, sizeof(name)) <= 0 &&
	    X509_NAME_get_text_by_NID(X509_get_issuer_name(certificate), NID_commonName, name,
				      sizeof(name)) <= 0)
		return false;
	return strcmp(name, wanted) == 0;
}

/* ---- Verification ----------------------------------------------------------------------------- */

static int verify_for(X509 *certificate, X509_STORE *store, int purpose)
{
	X509_STORE_CTX *check = X509_STORE_CTX_new();
	int result = X509_V_ERR_OUT_OF_MEM;

	if (check && X509_STORE_CTX_init(check, store, certificate, nullptr) == 1 &&
	    X509_STORE_CTX_set_purpose(check, purpose) == 1) {
		/* An operator's CA may be an intermediate one. */
		X509_STORE_CTX_set_flags(check, X509_V_FLAG_PARTIAL_CHAIN);
		if (X509_verify_cert(check) == 1)
			result = X509_V_OK;
		else if (X509_STORE_CTX_get_error(check) != X509_V_OK)
			result = X509_STORE_CTX_get_error(check);
	}
	X509_STORE_CTX_free(check);
	return result;
}

int certificate_verify(X509 *certificate, X509_STORE *store)
{
	const int result = verify_for(certificate, store, X509_PURPOSE_SSL_SERVER);

	return result != X509_V_OK ? result
				   : verify_for(certificate, store, X509_PURPOSE_SSL_CLIENT);
}

int certificate_verify_with(X509 *certificate, X509 *ca)
{
	X509_STORE *store = X509_STORE_new();
	const int result = store && X509_STORE_add_cert(store, ca) == 1
				   ? certificate_verify(certificate, store)
				   : X509_V_ERR_OUT_OF_MEM;

	X509_STORE_free(store);
	return result;
}

bool certificate_trust_all(struct slice text, X509_STORE *store)
{
	CLEANUP(bio_done) BIO *bio = BIO_new_mem_buf(text.data, (int)text.size);
	bool added = false;
	X509 *ca;

	while (bio && (ca = PEM_read_bio_X509(bio, nullptr, certificate_no_password, nullptr))) {
		added = X509_STORE_add_cert(store, ca) == 1;
		X509_free(ca);
		if (!added)
			break;
	}
	ERR_clear_error(); /* the end of the text counts as an error */
	return added;
}
