/* The advertised addresses of all members, as `protofs cluster start` is given them. */
#ifndef PROTOFS_CLUSTER_ADMIN_PEER_LIST_H
#define PROTOFS_CLUSTER_ADMIN_PEER_LIST_H

#include "base/reterr.h"
#include "cluster/consensus/config.h"

/* Sorted, and without duplicates. */
struct peer_list {
	unsigned count;
	char addresses[MEMBERS_MAX][MEMBER_ADDRESS_MAX + 1];
};

/* Adds the comma-separated HOST[:PORT] of TEXT. -EINVAL: malformed, repeated or too many. */
[[nodiscard]] int peer_list_add(struct peer_list *list, const char *text, struct reterr *err);
bool peer_list_equal(const struct peer_list *a, const struct peer_list *b);
/* The index of HOST[:PORT], or -ENOENT. */
int peer_list_find(const struct peer_list *list, const char *address);
/*
 * The index of the only peer whose host is an address of this machine. -EAGAIN: none is, but not
 * all names resolve yet; -EINVAL: none is, or several are.
 */
[[nodiscard]] int peer_list_find_local(const struct peer_list *list, struct reterr *err);

#endif
