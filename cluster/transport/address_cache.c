/* A fixed-size table from HOST:PORT to the socket address that last worked. */
#include "cluster/transport/address_cache.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "cluster/consensus/config.h"

/* Replaced members leave stale entries behind. */
enum { PLACES_MAX = 2 * MEMBERS_MAX };

static struct place {
	char text[MEMBER_ADDRESS_MAX + 1]; /* "": free */
	struct sockaddr_storage name;
	socklen_t size;
} places[PLACES_MAX];
static unsigned next;                                    /* round-robin victim */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* of both */

/* Under LOCK. */
static struct place *find(const char *text)
{
	for (unsigned i = 0; i < PLACES_MAX; i++)
		if (strcmp(places[i].text, text) == 0)
			return &places[i];
	return NULL;
}

bool reached_find(const char *text, struct sockaddr_storage *ret, socklen_t *ret_size)
{
	(void)pthread_mutex_lock(&lock);
	const struct place *place = *text ? find(text) : NULL;
	if (place) {
		*ret = place->name;
		*ret_size = place->size;
	}
	(void)pthread_mutex_unlock(&lock);
	return place != NULL;
}

void reached_set(const char *text, const struct sockaddr *name, socklen_t size)
{
	if (strlen(text) > MEMBER_ADDRESS_MAX || size > sizeof(struct sockaddr_storage))
		return;
	(void)pthread_mutex_lock(&lock);
	struct place *place = find(text);
	if (!place)
		place = find("");
	if (!place)
		place = &places[next++ % PLACES_MAX];
	(void)snprintf(place->text, sizeof(place->text), "%s", text);
	memcpy(&place->name, name, size);
	place->size = size;
	(void)pthread_mutex_unlock(&lock);
}

void reached_forget(const char *text)
{
	(void)pthread_mutex_lock(&lock);
	struct place *place = find(text);
	if (place)
		place->text[0] = '\0';
	(void)pthread_mutex_unlock(&lock);
}
