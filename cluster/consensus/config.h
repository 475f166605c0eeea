/*
 * The membership configuration. Each member keeps the newest one it knows, ordered by (term,
 * number). Consecutive configurations differ in one member, so their majorities intersect.
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_CONFIG_H
#define PROTOFS_CLUSTER_CONSENSUS_CONFIG_H

#include <stdint.h>

#include "base/buf.h"
#include "base/slice.h"
#include "base/uuid.h"

constexpr int MEMBERS_MAX = 7;
constexpr int MEMBER_ADDRESS_MAX = 255;

constexpr int ETCD_URLS_SIZE = 1024;
constexpr int ETCD_PATH_SIZE = 256;
constexpr int ETCD_USER_SIZE = 128;

/* How the members reach etcd. Each one has files of its own at these paths. */
struct etcd_settings {
	char urls[ETCD_URLS_SIZE]; /* separated by commas; empty: the embedded election */
	char cacert[ETCD_PATH_SIZE], cert[ETCD_PATH_SIZE], key[ETCD_PATH_SIZE]; /* or empty */
	char user[ETCD_USER_SIZE], password_file[ETCD_PATH_SIZE];               /* or both empty */
};

struct member {
	uint32_t node; /* member id, from 1; never reused */
	struct uuid store;
	bool votes;                           /* false for a learner */
	char address[MEMBER_ADDRESS_MAX + 1]; /* HOST:PORT at which the others reach it */
	uint64_t lease; /* in etcd, if it is one of two paired voters; else 0 */
};

struct cluster_config {
	uint64_t term; /* of the leader that created it */
	uint64_t number;
	uint32_t node_last; /* highest member id ever assigned */
	unsigned count;
	struct member members[MEMBERS_MAX]; /* sorted by id */
	struct etcd_settings etcd;
};

/*
 * The low half of a configuration's number counts elections and membership changes, and the high
 * half the recovery points of its term.
 */
constexpr uint64_t CONFIG_POINT_UNIT = (uint64_t)1 << 32;

static inline uint32_t config_number_point(uint64_t number)
{
	return (uint32_t)(number / CONFIG_POINT_UNIT);
}

static inline uint64_t config_number_membership(uint64_t number)
{
	return number % CONFIG_POINT_UNIT;
}

/* Whether a configuration can hold ADDRESS. */
bool member_address_is_valid(const char *address);
/* nullptr if NODE is not a member. */
const struct member *cluster_config_find(const struct cluster_config *config, uint32_t node);
unsigned cluster_config_voters(const struct cluster_config *config);
/* The quorum size: more than half of the voters. */
unsigned cluster_config_majority(const struct cluster_config *config);
/* Below 0, 0 or above 0, as A is older than B, the same, or newer. */
int cluster_config_compare(const struct cluster_config *a, const struct cluster_config *b);

[[nodiscard]] int cluster_config_write(const struct cluster_config *config, struct buf *out);
/* Decodes a configuration from the front of IN. -EBADMSG. */
[[nodiscard]] int cluster_config_take(struct slice *in, struct cluster_config *ret);

bool etcd_settings_equal(const struct etcd_settings *a, const struct etcd_settings *b);
[[nodiscard]] int etcd_settings_write(const struct etcd_settings *settings, struct buf *out);
/* Decodes the settings from the front of IN. -EBADMSG. */
[[nodiscard]] int etcd_settings_take(struct slice *in, struct etcd_settings *ret);

#endif
