/* The text of the keys in etcd. */
#include "cluster/coordinator/records.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/invariant.h"
#include "base/text/decimal.h"

/* No cluster gets this far. A greater term in etcd would exhaust the members' own counters. */
constexpr uint64_t TERM_MAX = (uint64_t)1 << 48;

static_assert(sizeof("4294967295 learner \n") + MEMBER_ADDRESS_MAX <= ETCD_VALUE_SIZE / MEMBERS_MAX,
	      "every configuration fits into a value");

/* ---- Writing --------------------------------------------------------------------------------- */

static void begin(const char *key, uint64_t lease, struct etcd_entry *ret)
{
	(void)snprintf(ret->key, sizeof(ret->key), "%s", key);
	ret->exists = true;
	ret->lease = lease;
	ret->value[0] = '\0';
}

static void add_number(struct etcd_entry *entry, const char *name, uint64_t value)
{
	const size_t at = strlen(entry->value);

	(void)snprintf(entry->value + at, sizeof(entry->value) - at, "%s%s%" PRIu64,
		       at > 0 ? " " : "", name, value);
}

static const char *alive_key(uint32_t node, char ret[static ETCD_KEY_SIZE])
{
	(void)snprintf(ret, ETCD_KEY_SIZE, "alive/%" PRIu32, node);
	return ret;
}

void record_write_leader(const struct leader_record *leader, uint64_t lease, struct etcd_entry *ret)
{
	begin("leader", lease, ret);
	add_number(ret, "member=", leader->member);
	add_number(ret, "term=", leader->term);
	if (leader->evicts != 0)
		add_number(ret, "evicts=", leader->evicts);
}

void record_write_term(uint64_t term, struct etcd_entry *ret)
{
	begin("term", 0, ret);
	add_number(ret, "term=", term);
}

void record_write_config(const struct cluster_config *config, struct etcd_entry *ret)
{
	begin("config", 0, ret);
	for (unsigned i = 0; i < config->count; i++) {
		const struct member *member = &config->members[i];
		const size_t at = strlen(ret->value);
		(void)snprintf(ret->value + at, sizeof(ret->value) - at, "%" PRIu32 " %s %s\n",
			       member->node, member->votes ? "voter" : "learner", member->address);
	}
}

void record_write_alive(uint32_t node, const struct alive_record *alive, struct etcd_entry *ret)
{
	char key[ETCD_KEY_SIZE];

	begin(alive_key(node, key), alive->lease, ret);
	add_number(ret, "lease=", alive->lease);
	add_number(ret, "config=", alive->config_term);
	add_number(ret, "list=", alive->config_number);
}

/* ---- Reading --------------------------------------------------------------------------------- */

static const struct etcd_entry *find(const struct etcd_snapshot *snapshot, const char *key)
{
	for (unsigned i = 0; i < snapshot->count; i++)
		if (strcmp(snapshot->entries[i].key, key) == 0)
			return &snapshot->entries[i];
	return nullptr;
}

static uint64_t number_of(const struct etcd_entry *entry, const char *name, uint64_t max)
{
	const char *text = entry ? strstr(entry->value, name) : nullptr;
	uint64_t value;

	if (!text)
		return 0;
	text += strlen(name);
	return decimal_take(&text, &value) == 0 && value <= max ? value : 0;
}

struct leader_record record_read_leader(const struct etcd_snapshot *snapshot)
{
	const struct etcd_entry *entry = find(snapshot, "leader");

	/* A key without a lease is not a member's, and would never expire. */
	if (!entry || entry->lease == 0)
		return (struct leader_record){};
	return (struct leader_record){.member = (uint32_t)number_of(entry, "member=", UINT32_MAX),
				      .term = number_of(entry, "term=", TERM_MAX),
				      .evicts = number_of(entry, "evicts=", UINT64_MAX)};
}

uint64_t record_read_term(const struct etcd_snapshot *snapshot)
{
	return number_of(find(snapshot, "term"), "term=", TERM_MAX);
}

struct alive_record record_read_alive(const struct etcd_snapshot *snapshot, uint32_t node)
{
	char key[ETCD_KEY_SIZE];
	const struct etcd_entry *entry = find(snapshot, alive_key(node, key));

	if (!entry || entry->lease == 0)
		return (struct alive_record){};
	return (struct alive_record){.lease = entry->lease,
				     .config_term = number_of(entry, "config=", TERM_MAX),
				     .config_number = number_of(entry, "list=", UINT64_MAX)};
}

bool record_omits_member(const struct etcd_snapshot *snapshot, uint32_t node)
{
	const struct etcd_entry *entry = find(snapshot, "config");
	uint64_t id;

	for (const char *line = entry ? entry->value : nullptr; line; line = strchr(line, '\n')) {
		line += line[0] == '\n';
		if (decimal_take(&line, &id) == 0 && id == node)
			return false;
	}
	return entry != nullptr;
}

bool record_is_stored(const struct etcd_snapshot *snapshot, const struct etcd_entry *entry)
{
	const struct etcd_entry *stored = find(snapshot, entry->key);

	return stored && stored->lease == entry->lease && strcmp(stored->value, entry->value) == 0;
}

void record_expect(const struct etcd_snapshot *snapshot, const char *key,
		   struct etcd_request *request)
{
	const struct etcd_entry *stored = find(snapshot, key);

	invariant(request->compare_count < ETCD_COMPARES_MAX);
	struct etcd_entry *compare = &request->compares[request->compare_count++];
	if (stored) {
		*compare = *stored;
		return;
	}
	begin(key, 0, compare);
	compare->exists = false;
}
