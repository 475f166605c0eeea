/* Reads and writes the registry. The list of peers changes by compare-and-swap. */
#include "cluster/admin/peer_registry.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/thread/periodic.h"
#include "cluster/coordinator/etcd_client.h"
#include "net/crypto_error.h"

#define KEY "peers"
#define CLUSTER_KEY "cluster"

constexpr int CALL_MS = 2000;
constexpr int RENEW_MS = 1000;
constexpr int RETRY_MS = 300;

static_assert(ETCD_VALUE_SIZE >= MEMBERS_MAX * (MEMBER_ADDRESS_MAX + 1), "a full list fits");

struct peer_registry {
	struct uuid name;
	struct etcd_client *client;
	unsigned attempts; /* of each request */
	struct etcd_request request;
	struct etcd_reply reply;

	/* Of a running member. Its thread owns the fields above. */
	const struct identity *member;
	struct periodic *worker;
};

/* Sends the request to one endpoint after another. The reply has all keys as they are after it. */
static int transact(struct peer_registry *registry, struct reterr *err)
{
	int r = -EAGAIN;

	for (unsigned i = 0; r < 0 && i < registry->attempts; i++)
		r = etcd_client_call(registry->client, &registry->request, &registry->reply, err);
	return r < 0 ? -EAGAIN : 0;
}

static int read_keys(struct peer_registry *registry, struct reterr *err)
{
	registry->request.call = ETCD_TXN;
	registry->request.compare_count = registry->request.write_count = 0;
	return transact(registry, err);
}

/* KEY in the last reply, or nullptr. */
static const struct etcd_entry *find(const struct peer_registry *registry, const char *key)
{
	const struct etcd_snapshot *snapshot = &registry->reply.snapshot;

	for (unsigned i = 0; i < snapshot->count; i++)
		if (strcmp(snapshot->entries[i].key, key) == 0)
			return &snapshot->entries[i];
	return nullptr;
}

static int unusable(const struct peer_registry *registry, const struct reterr *why,
		    struct reterr *err)
{
	char name[UUID_TEXT_LENGTH + 1];

	return reterr_set(err, -EBADMSG,
			  "cannot add this member to the etcd key /protofs/%s/" KEY
			  ": %s. Remove unused addresses from that key",
			  uuid_format(&registry->name, name), why->text);
}

/* Builds on the last reply. */
static int add(struct peer_registry *registry, const char *address, struct peer_list *ret,
	       struct reterr *err)
{
	struct etcd_request *request = &registry->request;
	struct etcd_entry *before = &request->compares[0], *after = &request->writes[0];
	struct peer_list list = {};
	struct reterr why = {};

	const struct etcd_entry *stored = find(registry, KEY);
	*before = stored ? *stored : (struct etcd_entry){.key = KEY};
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
	int r = transact(registry, err);
	stored = r == 0 ? find(registry, KEY) : nullptr;
	if (r == 0 && (!stored || strcmp(stored->value, after->value) != 0))
		r = reterr_set(err, -EAGAIN, "another peer is registering in etcd");
	if (r == 0)
		*ret = list;
	return r;
}

static int registry_open(struct peer_registry *registry, const struct etcd_settings *etcd,
			 const struct secret *secret, struct reterr *err)
{
	int r = secret_prove(secret, SECRET_REGISTRY, (struct slice){}, registry->name.bytes);
	if (r < 0)
		return reterr_set(err, r, "%s", crypto_strerror(r));
	return etcd_client_open(etcd, &registry->name, CALL_MS, err, &registry->client);
}

static void check_vacant(const struct peer_registry *registry, struct reterr *ret)
{
	const struct etcd_entry *cluster = find(registry, CLUSTER_KEY);
	char name[UUID_TEXT_LENGTH + 1];

	*ret = (struct reterr){};
	if (cluster)
		(void)reterr_set(ret, -EEXIST,
				 "all registered peers are blank, but etcd knows the cluster %.36s "
				 "with this secret. Start one of its members. If all have lost "
				 "their stores, `etcdctl del /protofs/%s/" CLUSTER_KEY
				 "` allows an empty cluster",
				 cluster->value, uuid_format(&registry->name, name));
}

int peer_registry_add(const struct etcd_settings *etcd, const struct secret *secret,
		      const char *address, struct peer_registration *ret, struct reterr *err)
{
	struct peer_registry *registry = calloc(1, sizeof(*registry));

	if (!registry)
		return reterr_set(err, -ENOMEM, "out of memory");
	for (const char *url = etcd->urls; url; url = strchr(url + 1, ','))
		registry->attempts++;
	int r = registry_open(registry, etcd, secret, err);
	if (r == 0)
		r = read_keys(registry, err);
	if (r == 0)
		r = add(registry, address, &ret->peers, err);
	if (r == 0)
		check_vacant(registry, &ret->occupied);
	peer_registry_close(registry);
	return r;
}

/* ---- A running member ------------------------------------------------------------------------ */

/* The key `cluster` comes first, because the list may be full. */
static int renew(struct peer_registry *registry)
{
	struct etcd_request *request = &registry->request;
	char id[UUID_TEXT_LENGTH + 1];
	struct peer_list peers;

	(void)uuid_format(&registry->member->cluster, id);
	int r = read_keys(registry, nullptr);
	const struct etcd_entry *known = r == 0 ? find(registry, CLUSTER_KEY) : nullptr;
	if (r == 0 && (!known || strcmp(known->value, id) != 0)) {
		request->writes[0] = (struct etcd_entry){.key = CLUSTER_KEY, .exists = true};
		memcpy(request->writes[0].value, id, sizeof(id));
		request->write_count = 1;
		r = transact(registry, nullptr);
	}
	return r < 0 ? r : add(registry, registry->member->address, &peers, nullptr);
}

/* The coordinator reports an outage of etcd, and `cluster start` an unusable list. */
static uint64_t keep(void *registry)
{
	return renew(registry) == -EAGAIN ? RETRY_MS : RENEW_MS;
}

int peer_registry_keep(const struct etcd_settings *etcd, const struct secret *secret,
		       const struct identity *member, struct peer_registry **ret,
		       struct reterr *err)
{
	struct peer_registry *registry = calloc(1, sizeof(*registry));

	if (!registry)
		return reterr_set(err, -ENOMEM, "out of memory");
	registry->attempts = 1; /* so that the close waits for one timeout at most */
	registry->member = member;
	int r = registry_open(registry, etcd, secret, err);
	if (r == 0) {
		r = periodic_start("peer-registry", keep, registry, 0, &registry->worker);
		if (r < 0)
			(void)reterr_set(err, r, "cannot start a thread: %s", strerror(-r));
	}
	if (r < 0)
		peer_registry_close(registry);
	else
		*ret = registry;
	return r;
}

void peer_registry_close(struct peer_registry *registry)
{
	if (!registry)
		return;
	periodic_stop(&registry->worker);
	etcd_client_close(registry->client);
	free(registry);
}
