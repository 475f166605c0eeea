/*
 * Sends signed S3 requests. A call is one attempt, except that four errors are corrected at once
 * and remembered: clock skew (twice, as the clock may be stepped), a wrong region, credentials
 * that can be renewed or reloaded, and the refusal of a body without SHA-256.
 *
 * Calls may run concurrently.
 */
#ifndef PROTOFS_CLOUD_S3_CLIENT_H
#define PROTOFS_CLOUD_S3_CLIENT_H

#include <stdatomic.h>
#include <stdint.h>

#include <protofs/block_store.h>
#include <protofs/clock.h>

#include "base/lock.h"
#include "base/reterr.h"
#include "cloud/s3/error.h"
#include "cloud/s3/headers.h"
#include "cloud/s3/providers/renewer.h"
#include "cloud/s3/settings.h"
#include "cloud/s3/sigv4.h"
#include "net/http_transport.h"

constexpr int S3_OBJECT_SIZE = S3_PREFIX_SIZE + BLOCK_KEY_MAX + 1;

struct s3_client {
	struct s3_settings settings;      /* constant except for region and chain.keys */
	struct http_transport *transport; /* owned */
	struct s3_renewer *renewer;       /* owned; nullptr: requests are signed with chain.keys */
	const struct clock *clock;
	_Atomic int64_t skew_s;          /* the server's clock minus ours */
	_Atomic uint64_t bucket_seen_ms; /* when the bucket last existed; 0: never seen */
	_Atomic uint64_t requests[BLOCK_REQUESTS];
	_Atomic uint64_t bytes_sent, bytes_received;
	atomic_bool needs_sha256; /* the server has refused UNSIGNED-PAYLOAD */
	struct mutex lock;        /* guards settings.region, settings.chain.keys and the next */
	uint64_t reload_ms;       /* when the credentials may be read again */
};

struct s3_call {
	enum block_request kind;
	const char *method;
	const char *object; /* its name, prefix included; "" the bucket itself */
	const char *what;   /* names the object in messages */
	const char *verb;   /* names the action in messages; nullptr: METHOD */
	const struct sigv4_pair *query;
	size_t query_count;
	const struct sigv4_pair *headers; /* beside those that every request has; signed */
	size_t header_count;
	const void *body;
	size_t body_size;
	bool has_checksum; /* HEADERS include the MD5 or CRC of BODY */
	bool may_be_slow;  /* as in struct http_request */
	/*
	 * Takes the body of a reply with status 200 or 206; HEADERS are whole by then. As the body
	 * of struct http_sink. nullptr: the body is of no interest. BEGIN comes before each attempt.
	 */
	int (*take)(void *arg, const struct s3_headers *headers, const void *data, size_t size);
	void (*begin)(void *arg);
	void *arg;
};

/* Takes over SETTINGS and TRANSPORT on success. CLIENT must not move afterwards. -ENOMEM; -EIO. */
[[nodiscard]] int s3_client_init(struct s3_client *client, struct s3_settings *settings,
				 struct http_transport *transport, const struct clock *clock);
void s3_client_done(struct s3_client *client);
/* As the block store's method. */
void s3_client_end_backoff(struct s3_client *client);

/*
 * Returns 0 for a 2xx reply that is no error document, and whose body was consumed; otherwise the
 * error of s3_error_render(), the transport or TAKE. HEADERS and ERROR describe the last reply;
 * status 0 means none.
 */
[[nodiscard]] int s3_client_call(struct s3_client *client, const struct s3_call *call,
				 struct s3_headers *ret_headers, struct s3_error *ret_error,
				 struct reterr *err);

#endif
