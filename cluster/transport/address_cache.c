/* A fixed-size table from HOST:PORT to the socket address that last worked. */
#include "cluster/transport/address_cache.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "cluster/consensus/config.h"

/* Replaced members leave stale entries behind. */
enum { ENTRIES_MAX = 2 * MEMBERS_MAX };

static struct entry {
	char text[MEMBER_ADDRESS_MAX + 1]; /* "": free */
	struct sockaddr_storage name;
	socklen_t size;
} entries[ENTRIES_MAX];
static unsigned next;                                    /* round-robin victim */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* of both */

/* Under LOCK. */
static struct entry *find(const char *text)
{
	for (unsigned i = 0; i < ENTRIES_MAX; i++)
		if (strcmp(entries[i].text, text) == 0)
			return &entries[i];
	return NULL;
}

bool address_cache_find(const char *text, struct sockaddr_storage *ret, socklen_t *ret_size)
{
	(void)pthread_mutex_lock(&lock);
	const struct entry *entry = *text ? find(text) : NULL;
	if (entry) {
		*ret = entry->name;
		*ret_size = entry->size;
	}
	(void)pthread_mutex_unlock(&lock);
	return entry != NULL;
}

void address_cache_set(const char *text, const struct sockaddr *name, socklen_t size)
{
	if (strlen(text) > MEMBER_ADDRESS_MAX || size > sizeof(struct sockaddr_storage))
		return;
	(void)pthread_mutex_lock(&lock);
	struct entry *entry = find(text);
	if (!entry)
		entry = find("");
	if (!entry)
		entry = &entries[next++ % ENTRIES_MAX];
	(void)snprintf(entry->text, sizeof(entry->text), "%s", text);
	memcpy(&entry->name, name, size);
	entry->size = size;
	(void)pthread_mutex_unlock(&lock);
}

void address_cache_forget(const char *text)
{
	(void)pthread_mutex_lock(&lock);
	struct entry *entry = find(text);
	if (entry)
		entry->text[0] = '\0';
	(void)pthread_mutex_unlock(&lock);
}
