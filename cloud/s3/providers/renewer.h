/*
 * Keeps temporary credentials fresh. A thread, started by the first request, renews them 15 minutes
 * before they expire, or halfway through a shorter life. After a failure it keeps the old ones, and
 * retries after 1 s, doubling up to a minute.
 *
 * A request waits only if there are no valid credentials, and then for at most one attempt. Calls
 * may run concurrently.
 */
#ifndef PROTOFS_CLOUD_S3_PROVIDERS_RENEWER_H
#define PROTOFS_CLOUD_S3_PROVIDERS_RENEWER_H

#include <protofs/clock.h>

#include "cloud/s3/providers/chain.h"

struct s3_renewer;

/*
 * From now on, a new renewer begins with the credentials that the last one with the same chain has
 * fetched, here or in a forked process. Call it once, before any thread or fork. Best effort.
 */
void s3_renewer_share(void);

/* Borrows CHAIN. CA_BUNDLE is for STS; "" the system's. Sends nothing. -ENOMEM; -EIO. */
[[nodiscard]] int s3_renewer_new(const struct s3_chain *chain, const char *ca_bundle,
				 const struct clock *clock, struct s3_renewer **ret);
/* Ends the attempt in progress and all calls, now and later, with -ECANCELED. */
void s3_renewer_stop(struct s3_renewer *renewer);
void s3_renewer_free(struct s3_renewer *renewer); /* accepts nullptr */

/* Returns a reference to valid credentials. -EAGAIN; -EACCES; -ECANCELED; -ENOMEM. */
[[nodiscard]] int s3_renewer_get(struct s3_renewer *renewer, struct reterr *err,
				 struct s3_credentials **ret);

/*
 * The server has refused USED. Renews them, at most every five seconds, and returns whether there
 * are other credentials now.
 */
bool s3_renewer_replace(struct s3_renewer *renewer, const struct s3_credentials *used);

/* Lets the next request renew at once, as the user may have logged in. Does not block. */
void s3_renewer_end_backoff(struct s3_renewer *renewer);

/* The failure of the latest attempt; code 0 if it succeeded. Does not block. */
void s3_renewer_error(struct s3_renewer *renewer, struct reterr *ret);
/* The current value of the end_s in the chain's lifetime. Does not block. */
uint64_t s3_renewer_end_s(struct s3_renewer *renewer);

#endif
