/* The key's value is the comma-separated addresses. It changes by compare-and-swap. */
#include "cluster/admin/peer_registry.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/coordinator/etcd_client.h"

#define KEY "peers"

enum { CALL_MS = 2000 };

_Static_assert(ETCD_VALUE_SIZE >= MEMBERS_MAX * (MEMBER_ADDRESS_MAX + 1), "a full list fits");

struct registry {
	struct uuid name;
	struct etcd_client *client;
	unsigned endpoints;
	struct etcd_request request;
	struct etcd_reply reply;
};

/* Sends the request to one endpoint after another. RET is the key after it. */
static int transact(struct registry *registry, struct etcd_entry *ret, struct reterr *err)
{
	const struct etcd_snapshot *snapshot = &registry->reply.snapshot;
	int r = -EAGAIN;

	for (unsigned i = 0; r < 0 && i < registry->endpoints; i++)
		r = etcd_client_call(registry->client, &registry->request, &registry->reply, err);
	if (r < 0)
		return -EAGAIN;
	*ret = (struct etcd_entry){.key = KEY};
	for (unsigned i = 0; i < snapshot->count; i++)
		if (strcmp(snapshot->entries[i].key, KEY) == 0)
			*ret = snapshot->entries[i];
	return 0;
}

static int unusable(const struct registry *registry, const struct reterr *why, struct reterr *err)
{
	char name[UUID_TEXT_LENGTH + 1];

	return reterr_set(err, -EBADMSG,
			  "the key /protofs/%s/" KEY " in etcd cannot take this member: %.250s. "
			  "Remove the addresses that are out of use from it",
			  uuid_format(&registry->name, name), why->text);
}

static int add(struct registry *registry, const char *address, struct peer_list *ret,
	       struct reterr *err)
{
	struct etcd_request *request = &registry->request;
	struct etcd_entry *before = &request->compares[0], *after = &request->writes[0];
	struct peer_list list = {0};
	struct reterr why = {0};

	request->call = ETCD_TXN;
	int r = transact(registry, before, err);
	if (r < 0)
		return r;
	if (before->exists && peer_list_add(&list, before->value, &why) < 0)
		return unusable(registry, &why, err);
	if (peer_list_find(&list, address) >= 0) {
		*ret = list;
		return 0;
	}
	if (peer_list_add(&list, address, &why) < 0)
		return unusable(registry, &why, err);
	*after = (struct etcd_entry){.key = KEY, .exists = true};
	for (size_t i = 0, used = 0; i < list.count; i++)
		used += (size_t)snprintf(after->value + used, sizeof(after->value) - used, "%s%s",
					 i > 0 ? "," : "", list.addresses[i]);
	request->compare_count = request->write_count = 1;
	struct etcd_entry now;
	r = transact(registry, &now, err);
	if (r == 0 && strcmp(now.value, after->value) != 0)
		r = reterr_set(err, -EAGAIN, "another peer is registering in etcd");
	if (r == 0)
		*ret = list;
	return r;
}

int peer_registry_add(const struct etcd_settings *etcd, const struct secret *secret,
		      const char *address, struct peer_list *ret, struct reterr *err)
{
	struct registry *registry = calloc(1, sizeof(*registry));

	if (!registry)
		return reterr_set(err, -ENOMEM, "out of memory");
	for (const char *url = etcd->urls; url; url = strchr(url + 1, ','))
		registry->endpoints++;
	int r = secret_prove(secret, SECRET_REGISTRY, (struct slice){0}, registry->name.bytes);
	if (r == 0)
		r = etcd_client_open(etcd, &registry->name, CALL_MS, err, &registry->client);
	if (r == 0)
		r = add(registry, address, ret, err);
	etcd_client_close(registry->client);
	free(registry);
	return r;
}
