/*
 * The encoding of a membership configuration, little-endian:
 *
 *   u64 term, u64 number, u32 node_last, u32 count, then for each member, by id:
 *   u32 node, 16 bytes store, u8 votes (0 or 1), u8 size of the address, the address
 *
 * It is valid if and only if the ids ascend within [1, node_last], no store occurs twice, and each
 * address is printable and not empty.
 */
#include "cluster/consensus/config.h"

#include <errno.h>
#include <string.h>

#include "base/invariant.h"

const struct member *member_list_find(const struct member_list *list, uint32_t node)
{
	for (unsigned i = 0; i < list->count; i++)
		if (list->members[i].node == node)
			return &list->members[i];
	return NULL;
}

unsigned member_list_majority(const struct member_list *list)
{
	unsigned voters = 0;
	for (unsigned i = 0; i < list->count; i++)
		voters += list->members[i].votes;
	return voters / 2 + 1;
}

int member_list_compare(const struct member_list *a, const struct member_list *b)
{
	if (a->term != b->term)
		return a->term < b->term ? -1 : 1;
	if (a->number != b->number)
		return a->number < b->number ? -1 : 1;
	return 0;
}

/* ---- Writing --------------------------------------------------------------------------------- */

static int write_member(const struct member *member, struct buf *out)
{
	uint8_t fixed[22];
	size_t length = strlen(member->address);

	invariant(length <= MEMBER_ADDRESS_MAX);
	store_le32(fixed, member->node);
	memcpy(fixed + 4, member->store.bytes, sizeof(member->store.bytes));
	fixed[20] = member->votes;
	fixed[21] = (uint8_t)length;
	int r = buf_append(out, fixed, sizeof(fixed));
	return r < 0 ? r : buf_append(out, member->address, length);
}

int member_list_write(const struct member_list *list, struct buf *out)
{
	uint8_t head[24];

	invariant(list->count <= MEMBERS_MAX);
	store_le64(head, list->term);
	store_le64(head + 8, list->number);
	store_le32(head + 16, list->node_last);
	store_le32(head + 20, list->count);
	int r = buf_append(out, head, sizeof(head));
	for (unsigned i = 0; r == 0 && i < list->count; i++)
		r = write_member(&list->members[i], out);
	return r;
}

/* ---- Reading --------------------------------------------------------------------------------- */

static bool is_address(struct slice text)
{
	for (size_t i = 0; i < text.size; i++)
		if (text.data[i] <= ' ' || text.data[i] >= 0x7f)
			return false;
	return text.size > 0;
}

static int take_member(struct slice *in, struct member *ret)
{
	struct slice fixed, address;

	if (slice_take(in, 22, &fixed) < 0 || slice_take(in, fixed.data[21], &address) < 0)
		return -EBADMSG;
	if (fixed.data[20] > 1 || !is_address(address))
		return -EBADMSG;
	ret->node = load_le32(fixed.data);
	memcpy(ret->store.bytes, fixed.data + 4, sizeof(ret->store.bytes));
	ret->votes = fixed.data[20] == 1;
	memcpy(ret->address, address.data, address.size);
	ret->address[address.size] = '\0';
	return 0;
}

/* Whether MEMBER may follow the members decoded so far. */
static bool is_in_order(const struct member_list *list, const struct member *member)
{
	uint32_t before = list->count ? list->members[list->count - 1].node : 0;
	if (member->node <= before || member->node > list->node_last)
		return false;
	for (unsigned i = 0; i < list->count; i++)
		if (uuid_equal(&list->members[i].store, &member->store))
			return false;
	return true;
}

int member_list_take(struct slice *in, struct member_list *ret)
{
	struct member_list list = {0};
	struct slice rest = *in, head;

	if (slice_take(&rest, 24, &head) < 0)
		return -EBADMSG;
	list.term = load_le64(head.data);
	list.number = load_le64(head.data + 8);
	list.node_last = load_le32(head.data + 16);
	uint32_t count = load_le32(head.data + 20);
	if (count > MEMBERS_MAX)
		return -EBADMSG;
	while (list.count < count) {
		struct member *member = &list.members[list.count];
		if (take_member(&rest, member) < 0 || !is_in_order(&list, member))
			return -EBADMSG;
		list.count++;
	}
	*in = rest;
	*ret = list;
	return 0;
}
