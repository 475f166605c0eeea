/*
 * Parses S3's XML replies as they arrive: errors, listings, deletions and STS sessions. The input is
 * untrusted. A DOCTYPE is refused, so no entity is expanded, and depth, text length, entry count
 * and document size are bounded.
 */
#ifndef PROTOFS_CLOUD_S3_XML_H
#define PROTOFS_CLOUD_S3_XML_H

#include <stddef.h>
#include <stdint.h>

#include "cloud/s3/credentials.h"
#include "cloud/s3/headers.h"

constexpr int S3_CODE_SIZE = 64;
constexpr int S3_MESSAGE_SIZE = 256;
constexpr int S3_TOKEN_SIZE = 2048;
constexpr int S3_PAGE_MAX = 1000;           /* entries */
constexpr int S3_PAGE_SIZE_MAX = 8 << 20;   /* bytes of XML */
constexpr int S3_ERROR_SIZE_MAX = 64 << 10; /* the same */

/* Of an error document; texts are cut to fit, "" if missing. */
struct s3_xml_error {
	char code[S3_CODE_SIZE];
	char message[S3_MESSAGE_SIZE];
	char details[S3_MESSAGE_SIZE]; /* of Google and Azure, whose messages are generic */
	char request_id[S3_REQUEST_ID_SIZE];
	char region[S3_REGION_SIZE];
	char endpoint[S3_LOCATION_SIZE];
};

/* -EBADMSG: it is no error document; -ENOMEM. */
[[nodiscard]] int s3_xml_error_parse(const void *data, size_t size, struct s3_xml_error *ret);

/* Of the reply to a request that deletes several objects. */
struct s3_xml_deleted {
	size_t failed;             /* objects that were not deleted */
	struct s3_xml_error first; /* the error of the first one */
	bool versions;             /* old versions of what was deleted stay */
};

/* -EBADMSG: it is no such document; -ENOMEM. */
[[nodiscard]] int s3_xml_deleted_parse(const void *data, size_t size, struct s3_xml_deleted *ret);

/* Of a reply of STS, which has credentials or an error; "" what is missing. */
struct s3_xml_session {
	struct s3_credentials *credentials; /* set by the caller */
	char expiration[64];
	struct s3_xml_error error;
};

/* -EBADMSG malformed, or a credential is too long; -ENOMEM. */
[[nodiscard]] int s3_xml_session_parse(const void *data, size_t size, struct s3_xml_session *ret);

typedef void s3_xml_element_fn(void *arg, const char *parent, const char *name, const char *text);

/* Calls FN at the end of each element below ROOT. -EBADMSG: it is no such document; -ENOMEM. */
[[nodiscard]] int s3_xml_config_parse(const void *data, size_t size, const char *root,
				      s3_xml_element_fn *fn, void *arg);

struct s3_xml_page {
	bool truncated;
	char token[S3_TOKEN_SIZE]; /* of the next page; "" none */
};

/*
 * Called for each entry. S3's KEY is always URL-decoded, since the encoding may be declared after the
 * keys; a plus is kept, and may stand for a space. STORAGE_CLASS may be "". A negative return ends
 * the parse.
 */
typedef int s3_xml_entry_fn(void *arg, const char *key, uint64_t size, const char *storage_class);

struct s3_xml_list;

[[nodiscard]] int s3_xml_list_new(s3_xml_entry_fn *fn, void *arg, struct s3_xml_list **ret);
void s3_xml_list_free(struct s3_xml_list *list); /* accepts nullptr */
/*
 * The next bytes. -EBADMSG: it is no listing, or one beyond the bounds; -ENOMEM; what FN returned.
 * After an error, nothing more is parsed and the same error comes again.
 */
[[nodiscard]] int s3_xml_list_feed(struct s3_xml_list *list, const void *data, size_t size);
/* Call after the last byte. Errors as above. */
[[nodiscard]] int s3_xml_list_end(struct s3_xml_list *list, struct s3_xml_page *ret);

#endif
