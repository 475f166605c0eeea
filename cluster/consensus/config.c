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

const struct member *cluster_config_find(const struct cluster_config *config, uint32_t node)
{
	for (unsigned i = 0; i < config->count; i++)
		if (config->members[i].node == node)
			return &config->members[i];
	return NULL;
}

unsigned cluster_config_majority(const struct cluster_config *config)
{
	unsigned voters = 0;
	for (unsigned i = 0; i < config->count; i++)
		voters += config->members[i].votes;
	return voters / 2 + 1;
}

int cluster_config_compare(const struct cluster_config *a, const struct cluster_config *b)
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

int cluster_config_write(const struct cluster_config *config, struct buf *out)
{
	uint8_t head[24];

	invariant(config->count <= MEMBERS_MAX);
	store_le64(head, config->term);
	store_le64(head + 8, config->number);
	store_le32(head + 16, config->node_last);
	store_le32(head + 20, config->count);
	int r = buf_append(out, head, sizeof(head));
	for (unsigned i = 0; r == 0 && i < config->count; i++)
		r = write_member(&config->members[i], out);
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

bool member_address_is_valid(const char *address)
{
	const struct slice text = {.data = (const uint8_t *)address, .size = strlen(address)};

	return text.size <= MEMBER_ADDRESS_MAX && is_address(text);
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
static bool is_in_order(const struct cluster_config *config, const struct member *member)
{
	uint32_t before = config->count ? config->members[config->count - 1].node : 0;
	if (member->node <= before || member->node > config->node_last)
		return false;
	for (unsigned i = 0; i < config->count; i++)
		if (uuid_equal(&config->members[i].store, &member->store))
			return false;
	return true;
}

int cluster_config_take(struct slice *in, struct cluster_config *ret)
{
	struct cluster_config config = {0};
	struct slice rest = *in, head;

	if (slice_take(&rest, 24, &head) < 0)
		return -EBADMSG;
	config.term = load_le64(head.data);
	config.number = load_le64(head.data + 8);
	config.node_last = load_le32(head.data + 16);
	uint32_t count = load_le32(head.data + 20);
	if (count > MEMBERS_MAX)
		return -EBADMSG;
	while (config.count < count) {
		struct member *member = &config.members[config.count];
		if (take_member(&rest, member) < 0 || !is_in_order(&config, member))
			return -EBADMSG;
		config.count++;
	}
	*in = rest;
	*ret = config;
	return 0;
}
