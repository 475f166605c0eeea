/* Gives each TLS handshake the few CA certificates that it needs. */
#include "net/ca_index.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/lock.h"

constexpr int BUNDLE_SIZE_MIN = 16 << 10;
constexpr int ENTRIES_MAX = 1 << 16;

struct entry {
	X509_NAME *subject;
	uint8_t *der;
	long size;
};

struct ca_index {
	const char *path, *directory;
	struct mutex lock;  /* guards the rest */
	struct buf entries; /* struct entry */
	struct stat loaded; /* the file that ENTRIES came from */
};

/* ---- Reading the bundle ---- */

/* Skips to the subject (RFC 5280, 4.1). d2i_X509() would also decode the key, which is the slow part. */
static X509_NAME *subject_of(const uint8_t *der, long size)
{
	constexpr int ENCLOSING = 2;
	constexpr int PRECEDING = 4;
	constexpr int MALFORMED = 0x80;
	const uint8_t *end = der + size;

	for (int passed = 0; passed < ENCLOSING + PRECEDING;) {
		long length = 0;
		int tag = 0, class = 0;
		if (ASN1_get_object(&der, &length, &tag, &class, end - der) & MALFORMED)
			return nullptr;
		if (passed >= ENCLOSING)
			der += length;
		passed += class == V_ASN1_UNIVERSAL; /* the optional version has another class */
	}
	return d2i_X509_NAME(nullptr, &der, end - der);
}

static void entry_done(struct entry *entry)
{
	X509_NAME_free(entry->subject);
	OPENSSL_free(entry->der);
}

static void entries_done(struct buf *entries)
{
	for (size_t at = 0; at < entries->size; at += sizeof(struct entry))
		entry_done((void *)(entries->data + at));
	buf_done(entries);
}

/* Returns whether all of the file was read. */
static bool read_entries(const char *path, struct buf *entries)
{
	BIO *file = BIO_new_file(path, "re");
	char passphrase[] = ""; /* or OpenSSL would prompt for one */
	struct entry entry;
	bool ok = file != nullptr;

	/* This label also matches plain certificates. */
	while (ok && PEM_bytes_read_bio(&entry.der, &entry.size, nullptr, PEM_STRING_X509_TRUSTED,
					file, nullptr, passphrase) == 1) {
		entry.subject = subject_of(entry.der, entry.size);
		ok = entry.subject && buf_append(entries, &entry, sizeof(entry)) == 0;
		if (!ok)
			entry_done(&entry);
	}
	ok = ok && BIO_eof(file);
	BIO_free(file);
	return ok;
}

/* After an error, only what was read is trusted, and the next handshake tries again. */
static void refresh(struct ca_index *index)
{
	CLEANUP(entries_done) struct buf entries = {.max = ENTRIES_MAX * sizeof(struct entry)};
	struct stat now = {};

	const bool exists = stat(index->path, &now) == 0;
	mutex_lock(&index->lock);
	const struct stat loaded = index->loaded;
	mutex_unlock(&index->lock);
	if (exists && now.st_ino == loaded.st_ino && now.st_size == loaded.st_size &&
	    now.st_ctim.tv_sec == loaded.st_ctim.tv_sec &&
	    now.st_ctim.tv_nsec == loaded.st_ctim.tv_nsec)
		return;
	const bool complete = read_entries(index->path, &entries);
	mutex_lock(&index->lock);
	const struct buf old = index->entries;
	index->entries = entries;
	index->loaded = complete ? now : (struct stat){};
	mutex_unlock(&index->lock);
	entries = old;
}

/* ---- A handshake ---- */

/* Adds the entries that may be SENT or its issuer. libcurl lets a chain end at any of them. */
static void add_anchors(struct ca_index *index, const X509 *sent, X509_STORE *store)
{
	mutex_lock(&index->lock);
	for (size_t at = 0; at < index->entries.size; at += sizeof(struct entry)) {
		const struct entry *entry = (void *)(index->entries.data + at);
		const uint8_t *der = entry->der;

		if (X509_NAME_cmp(entry->subject, X509_get_issuer_name(sent)) != 0 &&
		    X509_NAME_cmp(entry->subject, X509_get_subject_name(sent)) != 0)
			continue;
		X509 *anchor = d2i_X509_AUX(nullptr, &der, entry->size);
		if (anchor) /* without it, the verification fails */
			(void)X509_STORE_add_cert(store, anchor);
		X509_free(anchor);
	}
	mutex_unlock(&index->lock);
}

static int verify(X509_STORE_CTX *context, void *index)
{
	const STACK_OF(X509) *chain = X509_STORE_CTX_get0_untrusted(context);

	(void)ERR_set_mark();
	refresh(index);
	for (int i = 0; i < sk_X509_num(chain); i++)
		add_anchors(index, sk_X509_value(chain, i), X509_STORE_CTX_get0_store(context));
	(void)ERR_pop_to_mark();
	return X509_verify_cert(context) > 0;
}

static CURLcode on_context(CURL *, void *context, void *index)
{
	SSL_CTX_set_cert_verify_callback(context, verify, index);
	return CURLE_OK;
}

CURLcode ca_index_attach(struct ca_index *index, CURL *easy)
{
	CURLcode code = curl_easy_setopt(easy, CURLOPT_SSL_CTX_FUNCTION, on_context);
	if (code == CURLE_OK)
		code = curl_easy_setopt(easy, CURLOPT_SSL_CTX_DATA, index);
	if (code == CURLE_OK)
		code = curl_easy_setopt(easy, CURLOPT_CAINFO, nullptr);
	return code == CURLE_OK ? curl_easy_setopt(easy, CURLOPT_CAPATH, index->directory) : code;
}

/* ---- Lifecycle ---- */

int ca_index_new(const char *bundle, struct ca_index **ret)
{
	const curl_version_info_data *curl = curl_version_info(CURLVERSION_SEVENTH);
	char ours[64];
	struct stat st;

	*ret = nullptr;
	(void)snprintf(ours, sizeof(ours), "OpenSSL/%s", OpenSSL_version(OPENSSL_VERSION_STRING));
	if (curl->age < CURLVERSION_SEVENTH || !curl->ssl_version ||
	    strcmp(curl->ssl_version, ours) != 0)
		return 0;
	const char *path = bundle ? bundle : curl->cainfo;
	if (!path || stat(path, &st) < 0 || st.st_size < BUNDLE_SIZE_MIN || access(path, R_OK) < 0)
		return 0;
	struct ca_index *index = calloc(1, sizeof(*index));
	if (!index)
		return -ENOMEM;
	index->path = path;
	/* With neither a file nor a directory, some builds of libcurl trust OpenSSL's defaults. */
	index->directory = !bundle && curl->capath ? curl->capath : "/dev/null";
	mutex_init(&index->lock, "cloud.ca_index");
	*ret = index;
	return 0;
}

void ca_index_free(struct ca_index *index)
{
	if (!index)
		return;
	entries_done(&index->entries);
	mutex_done(&index->lock);
	free(index);
}
