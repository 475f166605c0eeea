/* How credentials end despite renewal, so that a mount can warn ahead. It has no secrets. */
#ifndef PROTOFS_CLOUD_S3_LIFETIME_H
#define PROTOFS_CLOUD_S3_LIFETIME_H

#include "cloud/s3/credentials.h"

constexpr int S3_NOTICE_S = 3 * 24 * 3600; /* longer than a weekend */

/* Credentials that last have neither LOGIN nor TOKEN. */
struct s3_lifetime {
	char login[S3_PROFILE_SIZE + 32]; /* the command that begins the user's session, or "" */
	const char *token;                /* or the name of a token that is not renewed; static */
	uint64_t end_s;                   /* of TOKEN, in Unix time; 0: unknown */
	bool in_file;                     /* TOKEN can be replaced without a new mount */
	const char *lasting;              /* what an unattended mount should use; static */
};

static inline bool s3_ends_soon(uint64_t end_s, uint64_t now_s)
{
	return end_s != 0 && end_s <= now_s + S3_NOTICE_S;
}

/* Parses an RFC 3339 time after 1970. -EBADMSG. */
[[nodiscard]] int s3_time_parse(const char *text, uint64_t *ret_s);
/* Sets RET to a warning with advice, unless the credentials last. */
void s3_lifetime_explain(const struct s3_lifetime *lifetime, uint64_t now_s, struct reterr *ret);

#endif
