/*
 * Lets a command read a bucket through the daemon that has mounted it, and so without credentials.
 *
 * Each call opens one file in the mount's .ctl/, and the daemon makes one attempt. The request is the
 * file's name, because a read-only mount accepts no writes:
 *
 *	bucket-1,METHOD,FLAGS,SIZE,OFFSET,KEY,AFTER	with ':' for each '/'
 *
 * The contents are a header, and then the object's bytes or the entries of a listing. Key objects are
 * never served. A daemon that does not know the version in the name answers ENOENT.
 */
#ifndef PROTOFS_CLOUD_BACKEND_RELAY_H
#define PROTOFS_CLOUD_BACKEND_RELAY_H

#include <protofs/block_store.h>

#include "base/buf.h"

#define RELAY_PREFIX "bucket-1,"

enum relay_method {
	RELAY_OPEN, /* sends nothing to the bucket */
	RELAY_GET,
	RELAY_RANGE,
	RELAY_HEAD,
	RELAY_LIST, /* at most SIZE entries; KEY is the prefix */
	RELAY_METHODS,
};

constexpr int RELAY_BRIEF = 1;   /* wait only seconds for a server that does not answer */
constexpr int RELAY_DECODED = 2; /* the daemon decrypts and decompresses */
constexpr int RELAY_SUMS = 4;    /* a range comes with the checksums of its chunks */

constexpr int RELAY_BRIEF_MS = 4000;
constexpr int RELAY_PAGE_MAX = 64000;

struct relay_request {
	enum relay_method method;
	unsigned flags;
	uint64_t size, offset;
	char key[BLOCK_KEY_MAX + 1], after[BLOCK_KEY_MAX + 1];
};

/* The header of a reply. After an error, only a listing has a body: the entries before it. */
struct relay_reply {
	struct reterr error;
	struct block_head head;
	struct chunk_sums sums;
	bool anonymous, encoded, lacks_checksums; /* as in struct block_store_status */
};

/* ---- relay_wire.c: the encoding ---- */

constexpr int RELAY_NAME_SIZE = 384;
constexpr int RELAY_HEADER_SIZE = 1024;
#define RELAY_REPLY_MAX (RELAY_HEADER_SIZE + BLOCK_STORE_OBJECT_MAX)

char *relay_format_request(const struct relay_request *request, char name[static RELAY_NAME_SIZE]);
/* -ENOENT NAME is no request. */
[[nodiscard]] int relay_parse_request(const char *name, struct relay_request *ret);
void relay_store_reply(const struct relay_reply *reply, uint8_t header[static RELAY_HEADER_SIZE]);
void relay_load_reply(const uint8_t header[static RELAY_HEADER_SIZE], struct relay_reply *ret);
[[nodiscard]] int relay_append_entry(struct buf *body, const struct block_entry *entry);
/* RET borrows from BODY. -EBADMSG. */
[[nodiscard]] int relay_take_entry(struct slice *body, struct block_entry *ret);

/* ---- relay_server.c: the daemon's side ---- */

/* Fills the empty OUT with the reply, which may be an error of STORE. -ENOMEM. */
[[nodiscard]] int relay_serve(struct block_store *store, const struct relay_request *request,
			      struct buf *out);
/* The same for a reply that is only ERROR. */
[[nodiscard]] int relay_refuse(const struct reterr *error, struct buf *out);

/* ---- relay_client.c: the command's side. CTL is the path of the mount's .ctl/ ---- */

/* Returns 0 if the daemon can serve this user. RET_ENCODED: the bucket is compressed or encrypted. */
[[nodiscard]] int relay_probe(const char *ctl, bool *ret_encoded);

/*
 * A read-only backend, which borrows CTL. FLAGS are those of all its requests. OWN, which may be nullptr,
 * is the same bucket with this process's credentials. It is used if those of the daemon are denied,
 * and is owned even after an error.
 */
[[nodiscard]] int relay_open(const char *ctl, unsigned flags, struct block_store *own,
			     struct reterr *err, struct block_store **ret);

#endif
