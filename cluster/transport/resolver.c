/*
 * A table from host names to their last known addresses. getaddrinfo(3) has no timeout and cannot
 * be cancelled, so each lookup runs in a detached thread, at most one per entry. A failed lookup
 * keeps the previous answer: TLS, not the name server, decides who is at an address.
 */
#include "cluster/transport/resolver.h"

#include <errno.h>
#include <netdb.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/cond.h"
#include "base/lock.h"
#include "cluster/consensus/config.h"

constexpr int ENTRIES_MAX = 4 * MEMBERS_MAX; /* replaced members leave stale entries behind */
constexpr int FIRST_ANSWER_MS = 12000;       /* two dead name servers take 5 s each */
constexpr int REFRESH_MS = 500;
constexpr int PREFETCH_MS = 10000;

struct entry {
	char host[MEMBER_ADDRESS_MAX + 1]; /* "": free; constant while RESOLVING */
	bool resolving;
	int error; /* of the last lookup, as getaddrinfo(3) returns it */
	uint64_t created_ms, asked_ms;
	struct host_addresses known;
};

static struct mutex lock = MUTEX_INITIALIZER("cluster.resolver");
static pthread_cond_t answered;
static struct entry entries[ENTRIES_MAX]; /* under LOCK */

static void init_answered(void)
{
	cond_init_monotonic(&answered);
}

static void lock_table(void)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	(void)pthread_once(&once, init_answered);
	mutex_lock(&lock);
}

int resolver_error(const char *host, int code, struct reterr *err)
{
	return reterr_set(err, code == EAI_MEMORY ? -ENOMEM : -ENOENT,
			  "cannot resolve '%.255s' (%s): check the name, DNS or /etc/hosts", host,
			  gai_strerror(code));
}

/* ---- Lookups ---------------------------------------------------------------------------------- */

/* Returns as getaddrinfo(3). */
static int look_up(const char *host, int flags, struct host_addresses *ret)
{
	const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = flags};
	struct addrinfo *list;

	*ret = (struct host_addresses){.count = 0};
	int code = getaddrinfo(*host ? host : nullptr, "0", &hints, &list);
	if (code != 0)
		return code;
	for (const struct addrinfo *one = list; one && ret->count < RESOLVER_ADDRESSES_MAX;
	     one = one->ai_next) {
		struct host_address *address = &ret->at[ret->count++];
		address->size = one->ai_addrlen;
		memcpy(&address->name, one->ai_addr, one->ai_addrlen);
	}
	freeaddrinfo(list);
	return 0;
}

static void move_to_front(struct host_addresses *addresses, const struct host_address *address)
{
	for (unsigned i = 1; i < addresses->count; i++) {
		const struct host_address other = addresses->at[i];
		if (other.size == address->size &&
		    memcmp(&other.name, &address->name, other.size) == 0) {
			addresses->at[i] = addresses->at[0];
			addresses->at[0] = other;
		}
	}
}

static void *run_lookup(void *arg)
{
	struct entry *entry = arg;
	struct host_addresses found;

	const int code = look_up(entry->host, 0, &found);
	lock_table();
	if (code == 0) {
		move_to_front(&found, &entry->known.at[0]);
		entry->known = found;
	}
	entry->error = code;
	entry->resolving = false;
	(void)pthread_cond_broadcast(&answered);
	mutex_unlock(&lock);
	return nullptr;
}

/* ---- The table; under LOCK -------------------------------------------------------------------- */

static void start_lookup(struct entry *entry)
{
	sigset_t all, before;
	pthread_t thread;

	entry->asked_ms = clock_now_ms();
	(void)sigfillset(&all);
	(void)pthread_sigmask(SIG_SETMASK, &all, &before);
	entry->resolving = pthread_create(&thread, nullptr, run_lookup, entry) == 0;
	(void)pthread_sigmask(SIG_SETMASK, &before, nullptr);
	if (entry->resolving)
		(void)pthread_detach(thread);
	else
		entry->error = EAI_MEMORY;
}

static struct entry *find(const char *host)
{
	for (unsigned i = 0; i < ENTRIES_MAX; i++)
		if (strcmp(entries[i].host, host) == 0)
			return &entries[i];
	return nullptr;
}

/* Replaces the entry that was asked for least recently. nullptr if all are being resolved. */
static struct entry *add(const char *host)
{
	struct entry *oldest = nullptr;

	for (struct entry *entry = entries; entry < entries + ENTRIES_MAX; entry++)
		if (!entry->resolving && (!oldest || entry->asked_ms < oldest->asked_ms))
			oldest = entry;
	if (!oldest)
		return nullptr;
	*oldest = (struct entry){.created_ms = clock_now_ms()};
	(void)snprintf(oldest->host, sizeof(oldest->host), "%s", host);
	start_lookup(oldest);
	return oldest;
}

/* Starts a lookup if the last one is AGE_MS old. */
static struct entry *ask(const char *host, uint64_t age_ms)
{
	struct entry *entry = find(host);

	if (!entry)
		return add(host);
	if (!entry->resolving && clock_now_ms() >= entry->asked_ms + age_ms)
		start_lookup(entry);
	return entry;
}

/* Returns the entry of HOST, which another name can replace during the wait. */
static const struct entry *await(const char *host, unsigned wait_ms)
{
	const struct entry *entry = find(host);

	entry = ask(host, entry && entry->known.count > 0 ? REFRESH_MS : 0);
	uint64_t until_ms = clock_now_ms() + wait_ms;
	if (entry && until_ms < entry->created_ms + FIRST_ANSWER_MS)
		until_ms = entry->created_ms + FIRST_ANSWER_MS;
	for (uint64_t now_ms = clock_now_ms();
	     entry && entry->known.count == 0 && entry->resolving && now_ms < until_ms;
	     now_ms = clock_now_ms()) {
		const struct timespec until = cond_deadline(until_ms - now_ms);
		(void)cond_timedwait(&answered, &lock, &until);
		entry = find(host);
	}
	return entry;
}

/* ---- Entry points ----------------------------------------------------------------------------- */

int resolver_find(const char *host, unsigned wait_ms, struct host_addresses *ret,
		  struct reterr *err)
{
	int code = look_up(host, AI_NUMERICHOST, ret);

	if (code != 0 && *host) {
		lock_table();
		const struct entry *entry = await(host, wait_ms);
		if (entry && entry->known.count > 0) {
			*ret = entry->known;
			code = 0;
		} else {
			code = entry && !entry->resolving ? entry->error : EAI_AGAIN;
		}
		mutex_unlock(&lock);
	}
	return code == 0 ? 0 : resolver_error(host, code, err);
}

void resolver_prefetch(const char *host)
{
	struct host_addresses numeric;

	if (!*host || look_up(host, AI_NUMERICHOST, &numeric) == 0)
		return;
	lock_table();
	const struct entry *entry = find(host);
	(void)ask(host, entry && entry->known.count > 0 ? PREFETCH_MS : REFRESH_MS);
	mutex_unlock(&lock);
}

void resolver_prefer(const char *host, const struct host_address *address)
{
	lock_table();
	struct entry *entry = *host ? find(host) : nullptr;
	if (entry)
		move_to_front(&entry->known, address);
	mutex_unlock(&lock);
}
