/*
 * The encoding of a membership configuration, little-endian:
 *
 *   u64 term, u64 number, u32 node_last, u32 count, then for each member, by id:
 *   u32 node, 16 bytes store, u8 votes (0 or 1), u8 size of the address, the address
 *
 * With etcd, the count has bit 31 set. The members are followed
 * by the URLs and the three paths, each with a u16 size, and by a u64 lease for each member. If the
 * size of the URLs has bit 15 set, the user and the path of its password follow the three paths.
 *
 * It is valid if and only if the ids ascend within [1, node_last], no store occurs twice, and each
 * address is printable and not empty.
 */
#include "cluster/consensus/config.h"

#include <errno.h>
#include <string.h>

#include "base/invariant.h"

constexpr uint32_t COUNT_HAS_ETCD = (uint32_t)1 << 31;
constexpr size_t SIZE_HAS_USER = 1 << 15;

const struct member *cluster_config_find(const struct cluster_config *config, uint32_t node)
{
	for (unsigned i = 0; i < config->count; i++)
		if (config->members[i].node == node)
			return &config->members[i];
	return nullptr;
}

unsigned cluster_config_voters(const struct cluster_config *config)
{
	unsigned voters = 0;
	for (unsigned i = 0; i < config->count; i++)
		voters += config->members[i].votes;
	return voters;
}

unsigned cluster_config_majority(const struct cluster_config *config)
{
	return cluster_config_voters(config) / 2 + 1;
}

bool etcd_settings_equal(const struct etcd_settings *a, const struct etcd_settings *b)
{
	return strcmp(a->urls, b->urls) == 0 && strcmp(a->cacert, b->cacert) == 0 &&
	       strcmp(a->cert, b->cert) == 0 && strcmp(a->key, b->key) == 0 &&
	       strcmp(a->user, b->user) == 0 && strcmp(a->password_file, b->password_file) == 0;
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

int etcd_settings_write(const struct etcd_settings *settings, struct buf *out)
{
	const char *const texts[] = {settings->urls, settings->cacert, settings->cert,
				     settings->key,  settings->user,   settings->password_file};
	const size_t count = ARRAY_SIZE(texts) - (settings->user[0] ? 0 : 2);
	int r = 0;

	for (size_t i = 0; r == 0 && i < count; i++) {
		const size_t flags = i == 0 && settings->user[0] ? SIZE_HAS_USER : 0;
		uint8_t size[2];
		store_le16(size, (uint16_t)(strlen(texts[i]) | flags));
		r = buf_append(out, size, sizeof(size));
		if (r == 0)
			r = buf_append_text(out, texts[i]);
	}
	return r;
}

static int write_etcd(const struct cluster_config *config, struct buf *out)
{
	int r = etcd_settings_write(&config->etcd, out);

	for (unsigned i = 0; r == 0 && i < config->count; i++) {
		uint8_t lease[8];
		store_le64(lease, config->members[i].lease);
		r = buf_append(out, lease, sizeof(lease));
	}
	return r;
}

int cluster_config_write(const struct cluster_config *config, struct buf *out)
{
	uint8_t head[24];

	invariant(config->count <= MEMBERS_MAX);
	store_le64(head, config->term);
	store_le64(head + 8, config->number);
	store_le32(head + 16, config->node_last);
	store_le32(head + 20, config->count | (config->etcd.urls[0] ? COUNT_HAS_ETCD : 0));
	int r = buf_append(out, head, sizeof(head));
	for (unsigned i = 0; r == 0 && i < config->count; i++)
		r = write_member(&config->members[i], out);
	return r == 0 && config->etcd.urls[0] ? write_etcd(config, out) : r;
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

/* SIZE is that of RET. FLAGS are bits of the encoded size that do not count. */
static int take_text(struct slice *in, size_t flags, char *ret, size_t size)
{
	struct slice head, text;

	if (slice_take(in, 2, &head) < 0 ||
	    slice_take(in, load_le16(head.data) & ~flags, &text) < 0 || text.size >= size ||
	    memchr(text.data, '\0', text.size))
		return -EBADMSG;
	memcpy(ret, text.data, text.size);
	ret[text.size] = '\0';
	return 0;
}

int etcd_settings_take(struct slice *in, struct etcd_settings *ret)
{
	const size_t has_user = in->size >= 2 ? load_le16(in->data) & SIZE_HAS_USER : 0;

	if (take_text(in, has_user, ret->urls, sizeof(ret->urls)) < 0 ||
	    take_text(in, 0, ret->cacert, sizeof(ret->cacert)) < 0 ||
	    take_text(in, 0, ret->cert, sizeof(ret->cert)) < 0 ||
	    take_text(in, 0, ret->key, sizeof(ret->key)) < 0)
		return -EBADMSG;
	ret->user[0] = ret->password_file[0] = '\0';
	if (!has_user)
		return 0;
	if (take_text(in, 0, ret->user, sizeof(ret->user)) < 0 || !ret->user[0])
		return -EBADMSG;
	return take_text(in, 0, ret->password_file, sizeof(ret->password_file));
}

static int take_etcd(struct slice *in, struct cluster_config *config)
{
	struct slice lease;

	if (etcd_settings_take(in, &config->etcd) < 0 || !config->etcd.urls[0])
		return -EBADMSG;
	for (unsigned i = 0; i < config->count; i++) {
		if (slice_take(in, 8, &lease) < 0)
			return -EBADMSG;
		config->members[i].lease = load_le64(lease.data);
	}
	return 0;
}

int cluster_config_take(struct slice *in, struct cluster_config *ret)
{
	struct cluster_config config = {};
	struct slice rest = *in, head;

	if (slice_take(&rest, 24, &head) < 0)
		return -EBADMSG;
	config.term = load_le64(head.data);
	config.number = load_le64(head.data + 8);
	config.node_last = load_le32(head.data + 16);
	uint32_t count = load_le32(head.data + 20) & ~COUNT_HAS_ETCD;
	if (count > MEMBERS_MAX)
		return -EBADMSG;
	while (config.count < count) {
		struct member *member = &config.members[config.count];
		if (take_member(&rest, member) < 0 || !is_in_order(&config, member))
			return -EBADMSG;
		config.count++;
	}
	if (load_le32(head.data + 20) & COUNT_HAS_ETCD && take_etcd(&rest, &config) < 0)
		return -EBADMSG;
	*in = rest;
	*ret = config;
	return 0;
}
