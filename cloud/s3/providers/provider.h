/*
 * The providers of temporary credentials. Each call makes one attempt, bounded in time and size.
 *
 * Errors are -EAGAIN if the attempt may succeed unchanged, -ECANCELED, -ENOMEM, or another code for
 * a refusal. Messages never quote what a provider returned, except for the error text of a token
 * service.
 */
#ifndef PROTOFS_CLOUD_S3_PROVIDERS_PROVIDER_H
#define PROTOFS_CLOUD_S3_PROVIDERS_PROVIDER_H

#include <protofs/clock.h>

#include "base/buf.h"
#include "cloud/s3/providers/chain.h"
#include "cloud/s3/sigv4.h"
#include "net/http_transport.h"

constexpr int S3_DOCUMENT_SIZE_MAX = 64 << 10; /* of a reply, a program's output and a token file */
constexpr int S3_WORDS_MAX = 64;               /* of a command */

/* What a provider works with. */
struct s3_fetch {
	const struct s3_chain *chain;
	struct http_transport *sts, *metadata;
	const struct clock *clock;
	uint64_t process_timeout_ms;
	atomic_bool stopped;
};

/* ---- fetch.c ---- */

/* Fetches from the origin, and assumes each role. */
[[nodiscard]] int s3_fetch_credentials(const struct s3_fetch *fetch, struct reterr *err,
				       struct s3_credentials **ret);

struct s3_reply {
	struct s3_headers headers;
	struct buf body; /* followed by a NUL that its size omits */
};

void s3_reply_done(struct s3_reply *reply);
/* Returns 0 for any complete reply. RET is zeroed or was used before. WHO starts the message. */
[[nodiscard]] int s3_fetch_http(struct http_transport *transport,
				const struct http_request *request, const char *who,
				struct reterr *err, struct s3_reply *ret);
/* The same for a metadata service. Briefly repeats a 404, which a new identity can cause. */
[[nodiscard]] int s3_fetch_metadata(const struct s3_fetch *fetch,
				    const struct http_request *request, const char *who,
				    struct reterr *err, struct s3_reply *ret);
/* Encodes the FIELDS that have a value. RET is zeroed, and then secret. -ENOMEM; -EFBIG. */
[[nodiscard]] int s3_fetch_form(const struct sigv4_pair *fields, size_t count, struct buf *ret);
/* -EAGAIN for a status that is worth another attempt, otherwise -EACCES. */
int s3_fetch_status_error(unsigned status);
/* Reads a token as a C string, without white space at its end. RET is zeroed, and then secret. */
[[nodiscard]] int s3_fetch_token_file(const char *path, struct reterr *err, struct buf *ret);

/* ---- document.c ---- */

/* Where to copy a string or number of a JSON document. */
struct s3_member {
	const char *name; /* nullptr, in the last member: all others, each as "\nNAME: VALUE" */
	char *to;
	size_t size;
	unsigned depth; /* 1: in the outermost object */
};

/* -EBADMSG it is not JSON, or a value does not fit; -ENOMEM. */
[[nodiscard]] int s3_members_parse(struct slice text, const struct s3_member *members,
				   size_t count);
/* Whether there are a key and a secret, and all can be sent in a header. */
bool s3_credentials_usable(const struct s3_credentials *credentials);
/*
 * Parses the JSON of a program (VERSIONED) or of a metadata endpoint into RET, which is empty.
 * -EBADMSG, with the reason in RET_WHY; -ENOMEM.
 */
[[nodiscard]] int s3_document_parse(struct slice text, bool versioned, struct s3_credentials *ret,
				    const char **ret_why);

/* ---- process.c ---- */

/* Splits COMMAND in place, with a shell's quoting and no expansion. -EINVAL. */
[[nodiscard]] int s3_command_split(char *command, char *ret[static S3_WORDS_MAX + 1]);
[[nodiscard]] int s3_process_fetch(const struct s3_fetch *fetch, struct reterr *err,
				   struct s3_credentials *ret);

constexpr int S3_PROGRAM_VARIABLES_MAX = 3;

struct s3_program {
	const char *kind; /* precedes its name in messages */
	const char *command;
	char *last_word; /* follows COMMAND's words, or nullptr */
	const char *
		variables[S3_PROGRAM_VARIABLES_MAX]; /* NAME=VALUE for its environment, or nullptr */
	bool is_cli;     /* it cannot be waiting for the user, so it fails sooner, with -ETIME */
	char name[256];  /* set by the run: KIND and the first word */
	int exit_status; /* set by the run, if the program has exited */
};

/* Collects the output in RET, which is zeroed, and then secret. -ECHILD it has failed; -ENOENT. */
[[nodiscard]] int s3_program_run(const struct s3_fetch *fetch, struct s3_program *program,
				 struct reterr *err, struct buf *ret);

/* ---- cli.c ---- */

enum s3_cli { S3_CLI_AWS, S3_CLI_AZURE, S3_CLI_GOOGLE };

/* LOGIN is the command that an error advises. */
[[nodiscard]] int s3_cli_fetch(const struct s3_fetch *fetch, enum s3_cli cli, const char *login,
			       struct reterr *err, struct s3_credentials *ret);
/* Parses an access token in the JSON of az, gcloud or Google's IAM. -EBADMSG; -ENOMEM. */
[[nodiscard]] int s3_token_parse(struct slice text, struct s3_credentials *ret);

/* ---- metadata.c. Locating sets the chain's origin and URL, and sends nothing ---- */

/* Returns 1 if the environment names an endpoint, and 0 if not. -EINVAL. */
[[nodiscard]] int s3_container_locate(struct s3_chain *chain, struct reterr *err);
[[nodiscard]] int s3_container_fetch(const struct s3_fetch *fetch, struct reterr *err,
				     struct s3_credentials *ret);
/* -EINVAL; -EACCES the environment disables the service. */
[[nodiscard]] int s3_instance_locate(struct s3_chain *chain, const struct s3_profile *profile,
				     struct reterr *err);
[[nodiscard]] int s3_instance_fetch(const struct s3_fetch *fetch, struct reterr *err,
				    struct s3_credentials *ret);

/* ---- sts.c ---- */

/* Assumes ROLE as CALLER or, if that is nullptr, with the chain's web identity. */
[[nodiscard]] int s3_sts_assume(const struct s3_fetch *fetch, const struct s3_role *role,
				const struct s3_credentials *caller, struct reterr *err,
				struct s3_credentials *ret);

#endif
