/* etcd's keys, transactions and leases in memory. A copy of the struct is a backup. */
#ifndef PROTOFS_TESTS_UNIT_CLUSTER_COORDINATOR_ETCD_MODEL_H
#define PROTOFS_TESTS_UNIT_CLUSTER_COORDINATOR_ETCD_MODEL_H

#include <string.h>

#include "base/invariant.h"
#include "cluster/coordinator/etcd.h"

constexpr int MODEL_LEASES_MAX = 64;

struct model_lease {
	uint64_t id, ttl_s, expires_ms;
};

struct etcd_model {
	struct etcd_snapshot keys;
	bool full;        /* over its quota */
	uint64_t floor_s; /* the shortest lease */
	unsigned lease_count;
	struct model_lease leases[MODEL_LEASES_MAX];
};

static struct model_lease *model_lease(struct etcd_model *etcd, uint64_t id)
{
	for (unsigned i = 0; i < etcd->lease_count; i++)
		if (etcd->leases[i].id == id)
			return &etcd->leases[i];
	return nullptr;
}

static struct etcd_entry *model_key(struct etcd_model *etcd, const char *key)
{
	for (unsigned i = 0; i < etcd->keys.count; i++)
		if (strcmp(etcd->keys.entries[i].key, key) == 0)
			return &etcd->keys.entries[i];
	return nullptr;
}

static void model_delete(struct etcd_model *etcd, struct etcd_entry *entry)
{
	memmove(entry, &etcd->keys.entries[--etcd->keys.count], sizeof(*entry));
}

static void model_revoke(struct etcd_model *etcd, struct model_lease *lease)
{
	for (unsigned i = etcd->keys.count; i-- > 0;)
		if (etcd->keys.entries[i].lease == lease->id)
			model_delete(etcd, &etcd->keys.entries[i]);
	memmove(lease, &etcd->leases[--etcd->lease_count], sizeof(*lease));
}

static void model_expire(struct etcd_model *etcd, uint64_t now_ms)
{
	for (unsigned i = etcd->lease_count; i-- > 0;)
		if (now_ms >= etcd->leases[i].expires_ms)
			model_revoke(etcd, &etcd->leases[i]);
}

/* A server that starts or is elected gives every lease its whole time again. */
static void model_restart(struct etcd_model *etcd, uint64_t now_ms)
{
	for (unsigned i = 0; i < etcd->lease_count; i++)
		etcd->leases[i].expires_ms = now_ms + 1000 * etcd->leases[i].ttl_s;
}

static bool model_holds(struct etcd_model *etcd, const struct etcd_entry *compare)
{
	const struct etcd_entry *entry = model_key(etcd, compare->key);

	return compare->exists ? entry && strcmp(entry->value, compare->value) == 0 : !entry;
}

static void model_write(struct etcd_model *etcd, const struct etcd_entry *write)
{
	struct etcd_entry *entry = model_key(etcd, write->key);

	if (entry)
		model_delete(etcd, entry);
	invariant(etcd->keys.count < ETCD_ENTRIES_MAX);
	if (write->exists)
		etcd->keys.entries[etcd->keys.count++] = *write;
}

static bool model_txn(struct etcd_model *etcd, const struct etcd_request *request,
		      struct etcd_reply *ret)
{
	for (unsigned i = 0; i < request->write_count; i++)
		if (etcd->full && request->writes[i].exists)
			return false;
	ret->succeeded = true;
	for (unsigned i = 0; i < request->compare_count; i++)
		ret->succeeded &= model_holds(etcd, &request->compares[i]);
	const unsigned count = ret->succeeded ? request->write_count : 0;
	for (unsigned i = 0; i < count; i++)
		if (request->writes[i].exists && request->writes[i].lease != 0 &&
		    !model_lease(etcd, request->writes[i].lease))
			return false;
	for (unsigned i = 0; i < count; i++)
		model_write(etcd, &request->writes[i]);
	ret->snapshot.count = etcd->keys.count;
	memcpy(ret->snapshot.entries, etcd->keys.entries,
	       etcd->keys.count * sizeof(*etcd->keys.entries));
	return true;
}

/* False: etcd replies with an error. A granted lease gets the id FRESH. */
static bool model_call(struct etcd_model *etcd, const struct etcd_request *request, uint64_t fresh,
		       uint64_t now_ms, struct etcd_reply *ret)
{
	if (request->call == ETCD_TXN)
		return model_txn(etcd, request, ret);
	if (request->call == ETCD_GRANT && (etcd->full || etcd->lease_count == MODEL_LEASES_MAX))
		return false;
	if (request->call == ETCD_GRANT)
		etcd->leases[etcd->lease_count++] = (struct model_lease){
			fresh, request->ttl_s > etcd->floor_s ? request->ttl_s : etcd->floor_s, 0};
	ret->lease = request->call == ETCD_GRANT ? fresh : request->lease;
	struct model_lease *lease = model_lease(etcd, ret->lease);
	ret->ttl_s = lease ? lease->ttl_s : 0;
	if (lease && request->call == ETCD_REVOKE)
		model_revoke(etcd, lease);
	else if (lease)
		lease->expires_ms = now_ms + 1000 * lease->ttl_s;
	return lease || request->call == ETCD_KEEPALIVE;
}

#endif
