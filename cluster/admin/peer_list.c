/* Parses the list of peers, and finds this machine in it. */
#include "cluster/admin/peer_list.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/fd.h"
#include "cluster/admin/membership.h"
#include "cluster/transport/address.h"

/* HOST:PORT, with the default port filled in. */
static int normalize(const char *text, char ret[static MEMBER_ADDRESS_MAX + 1], struct reterr *err)
{
	struct address address;

	int r = membership_read_address(text, &address, err);
	if (r < 0)
		return r;
	if (strspn(address.host, "0.:") == strlen(address.host) || strcmp(address.port, "0") == 0)
		return reterr_set(err, -EINVAL, "'%.255s' is not a usable member address", text);
	return address_join(&address, ret, err);
}

static int add_one(struct peer_list *list, const char *text, struct reterr *err)
{
	char address[MEMBER_ADDRESS_MAX + 1];

	int r = normalize(text, address, err);
	if (r < 0)
		return r;
	if (peer_list_find(list, address) >= 0)
		return reterr_set(err, -EINVAL, "%s is listed twice", address);
	if (list->count == MEMBERS_MAX)
		return reterr_set(err, -EINVAL, "a cluster has at most %d members",
				  (int)MEMBERS_MAX);
	unsigned at = list->count++;
	for (; at > 0 && strcmp(list->addresses[at - 1], address) > 0; at--)
		memcpy(list->addresses[at], list->addresses[at - 1], sizeof(address));
	(void)snprintf(list->addresses[at], sizeof(address), "%s", address);
	return 0;
}

int peer_list_add(struct peer_list *list, const char *text, struct reterr *err)
{
	for (;;) {
		char one[MEMBER_ADDRESS_MAX + 1];
		const size_t length = strcspn(text, ",");
		if (length >= sizeof(one))
			return reterr_set(err, -EINVAL, "the address '%.100s...' is too long",
					  text);
		memcpy(one, text, length);
		one[length] = '\0';
		int r = add_one(list, one, err);
		if (r < 0 || text[length] == '\0')
			return r;
		text += length + 1;
	}
}

bool peer_list_equal(const struct peer_list *a, const struct peer_list *b)
{
	for (unsigned i = 0; a->count == b->count && i < a->count; i++)
		if (strcmp(a->addresses[i], b->addresses[i]) != 0)
			return false;
	return a->count == b->count;
}

int peer_list_find(const struct peer_list *list, const char *address)
{
	char wanted[MEMBER_ADDRESS_MAX + 1];

	if (normalize(address, wanted, nullptr) < 0)
		return -ENOENT;
	for (unsigned i = 0; i < list->count; i++)
		if (strcmp(list->addresses[i], wanted) == 0)
			return (int)i;
	return -ENOENT;
}

/* Binds a free port at the host of TEXT. -EADDRNOTAVAIL: it is another machine; -ENOENT. */
static int try_host(const char *text, struct reterr *err)
{
	char any_port[MEMBER_ADDRESS_MAX + 1];
	int sockets[ADDRESS_SOCKETS_MAX];

	(void)snprintf(any_port, sizeof(any_port), "%.*s:0", (int)(strrchr(text, ':') - text),
		       text);
	int count = address_listen(any_port, sockets, err);
	for (int i = 0; i < count; i++)
		fd_close(&sockets[i]);
	return count < 0 ? count : 0;
}

int peer_list_find_local(const struct peer_list *list, struct reterr *err)
{
	struct reterr unresolved = {};
	int found = -1;

	for (unsigned i = 0; i < list->count; i++) {
		struct reterr why = {};
		int r = try_host(list->addresses[i], &why);
		if (r == -ENOENT)
			unresolved = why;
		if (r < 0)
			continue;
		if (found >= 0)
			return reterr_set(err, -EINVAL,
					  "both %.150s and %.150s are on this machine: select this "
					  "member's with --address",
					  list->addresses[found], list->addresses[i]);
		found = (int)i;
	}
	if (found >= 0)
		return found;
	if (unresolved.code)
		return reterr_set(err, -EAGAIN, "%s", unresolved.text);
	return reterr_set(err, -EINVAL,
			  "no peer has an address of this machine: select this member's with "
			  "--address, and its local address with --listen");
}
