/*
 * The codec of administrative messages, little-endian. "bytes" is a u32 size and the data; "text"
 * is bytes without a NUL. Trailing fields of newer versions are ignored.
 *
 *   request  u32 node, u32 valid_s, 16 bytes secret, 16 bytes store, text address, bytes CSR;
 *            in SET_COORDINATOR then the settings of etcd (consensus/config.c)
 *   failure  u32 errno, u32 leader, text address, text
 *   joined   16 bytes cluster, u64 block_size, u32 node, bytes ca, bytes ca_key,
 *            bytes certificate, the configuration (consensus/config.c), optional bytes settings
 *   status   u8 role, u8 majority, u32 leader, u64 term, the configuration with term 0;
 *            per member u8 connected, u8 in_sync, u64 behind, u64 heard_ms;
 *            u32 protocol, text program, text fenced; per member u32 delay_ms; u8 writers, u8 format;
 *            optional upload: u8 state, u64 bytes_behind, u64 ms_behind, u64 retry_ms, u32 errno, text.
 *            The previous release ends the status early
 */
#include "cluster/admin/control_message.h"

#include <errno.h>
#include <string.h>

#include "base/invariant.h"
#include "base/model/format.h"

constexpr int REQUEST_FIXED = 40;
constexpr int JOINED_FIXED = 28;
constexpr int STATUS_FIXED = 14;
constexpr int STATUS_MEMBER = 18;
constexpr int UPLOAD_FIXED = 29;
constexpr int ERRNO_MAX = 4095;

/* ---- Parts ------------------------------------------------------------------------------------ */

static int add_bytes(struct buf *out, const void *data, size_t size)
{
	uint8_t head[4];
	store_le32(head, (uint32_t)size);
	int r = buf_append(out, head, sizeof(head));
	return r < 0 ? r : buf_append(out, data, size);
}

static int add_slice(struct buf *out, struct slice slice)
{
	return add_bytes(out, slice.data, slice.size);
}

static int add_text(struct buf *out, const char *text)
{
	return add_bytes(out, text, strlen(text));
}

static int take_bytes(struct slice *in, struct slice *ret)
{
	uint32_t size;
	if (slice_take_le32(in, &size) < 0 || slice_take(in, size, ret) < 0)
		return -EBADMSG;
	return 0;
}

/* SIZE is that of RET. */
static int take_text(struct slice *in, char *ret, size_t size)
{
	struct slice text;
	int r = take_bytes(in, &text);
	if (r < 0)
		return r;
	if (text.size >= size || (text.size && memchr(text.data, '\0', text.size)))
		return -EBADMSG;
	if (text.size)
		memcpy(ret, text.data, text.size);
	ret[text.size] = '\0';
	return 0;
}

/* ---- Requests and failures -------------------------------------------------------------------- */

int control_write_request(const struct control_request *request, struct buf *out)
{
	uint8_t fixed[REQUEST_FIXED];

	store_le32(fixed, request->node);
	store_le32(fixed + 4, request->valid_s);
	memcpy(fixed + 8, request->secret, sizeof(request->secret));
	memcpy(fixed + 24, request->store.bytes, sizeof(request->store.bytes));
	int r = buf_append(out, fixed, sizeof(fixed));
	if (r == 0)
		r = add_text(out, request->address);
	if (r == 0)
		r = add_slice(out, request->payload);
	if (r == 0 && request->type == CONTROL_JOIN && !uuid_is_zero(&request->attempt))
		r = buf_append(out, request->attempt.bytes, sizeof(request->attempt.bytes));
	if (r == 0 && request->type == CONTROL_SET_COORDINATOR)
		r = etcd_settings_write(&request->etcd, out);
	return r;
}

int control_read_request(uint8_t type, struct slice payload, struct control_request *ret)
{
	struct control_request request = {.type = type};
	struct slice fixed;

	if (slice_take(&payload, REQUEST_FIXED, &fixed) < 0 ||
	    take_text(&payload, request.address, sizeof(request.address)) < 0 ||
	    take_bytes(&payload, &request.payload) < 0 ||
	    (type == CONTROL_SET_COORDINATOR && etcd_settings_take(&payload, &request.etcd) < 0))
		return -EBADMSG;
	request.node = load_le32(fixed.data);
	request.valid_s = load_le32(fixed.data + 4);
	memcpy(request.secret, fixed.data + 8, sizeof(request.secret));
	memcpy(request.store.bytes, fixed.data + 24, sizeof(request.store.bytes));
	if (type == CONTROL_JOIN && payload.size >= sizeof(request.attempt.bytes))
		memcpy(request.attempt.bytes, payload.data, sizeof(request.attempt.bytes));
	*ret = request;
	return 0;
}

int control_write_failure(const struct control_failure *failure, struct buf *out)
{
	uint8_t fixed[8];

	invariant(failure->code < 0);
	store_le32(fixed, (uint32_t)-failure->code);
	store_le32(fixed + 4, failure->leader);
	int r = buf_append(out, fixed, sizeof(fixed));
	if (r == 0)
		r = add_text(out, failure->address);
	if (r == 0)
		r = add_text(out, failure->text);
	return r < 0 || !failure->warning[0] ? r : add_text(out, failure->warning);
}

int control_read_failure(struct slice payload, struct control_failure *ret)
{
	struct control_failure failure = {};
	struct slice fixed;

	if (slice_take(&payload, 8, &fixed) < 0 ||
	    take_text(&payload, failure.address, sizeof(failure.address)) < 0 ||
	    take_text(&payload, failure.text, sizeof(failure.text)) < 0)
		return -EBADMSG;
	uint32_t code = load_le32(fixed.data);
	if (code == 0 || code > ERRNO_MAX)
		return -EBADMSG;
	failure.code = -(int)code;
	failure.leader = load_le32(fixed.data + 4);
	if (take_text(&payload, failure.warning, sizeof(failure.warning)) < 0)
		failure.warning[0] = '\0';
	*ret = failure;
	return 0;
}

/* ---- The reply to JOIN and RENEW ------------------------------------------------------------- */

int control_write_joined(const struct control_joined *joined, struct buf *out)
{
	uint8_t fixed[JOINED_FIXED];

	memcpy(fixed, joined->cluster.bytes, sizeof(joined->cluster.bytes));
	store_le64(fixed + 16, joined->block_size);
	store_le32(fixed + 24, joined->node);
	int r = buf_append(out, fixed, sizeof(fixed));
	if (r == 0)
		r = add_slice(out, joined->ca);
	if (r == 0)
		r = add_slice(out, joined->ca_key);
	if (r == 0)
		r = add_slice(out, joined->certificate);
	if (r == 0)
		r = cluster_config_write(&joined->config, out);
	return r < 0 || joined->settings.size == 0 ? r : add_slice(out, joined->settings);
}

int control_read_joined(struct slice payload, struct control_joined *ret)
{
	struct control_joined joined = {.node = 0};
	struct slice fixed;

	if (slice_take(&payload, JOINED_FIXED, &fixed) < 0 ||
	    take_bytes(&payload, &joined.ca) < 0 || take_bytes(&payload, &joined.ca_key) < 0 ||
	    take_bytes(&payload, &joined.certificate) < 0 ||
	    cluster_config_take(&payload, &joined.config) < 0 ||
	    (payload.size > 0 && take_bytes(&payload, &joined.settings) < 0))
		return -EBADMSG;
	memcpy(joined.cluster.bytes, fixed.data, sizeof(joined.cluster.bytes));
	joined.block_size = load_le64(fixed.data + 16);
	joined.node = load_le32(fixed.data + 24);
	if (!cluster_config_find(&joined.config, joined.node))
		return -EBADMSG;
	*ret = joined;
	return 0;
}

/* ---- Status ----------------------------------------------------------------------------------- */

static int add_version(struct buf *out, const struct cluster_version *version)
{
	uint8_t protocol[4];

	store_le32(protocol, version->protocol);
	int r = buf_append(out, protocol, sizeof(protocol));
	return r < 0 ? r : add_text(out, version->program);
}

static int take_version(struct slice *in, struct cluster_version *ret)
{
	if (slice_take_le32(in, &ret->protocol) < 0)
		return -EBADMSG;
	return take_text(in, ret->program, sizeof(ret->program));
}

static int add_upload(struct buf *out, const struct leader_upload *upload)
{
	uint8_t fixed[UPLOAD_FIXED] = {upload->state};

	store_le64(fixed + 1, upload->bytes_behind);
	store_le64(fixed + 9, upload->ms_behind);
	store_le64(fixed + 17, upload->retry_ms);
	store_le32(fixed + 25, (uint32_t)-upload->error.code);
	int r = buf_append(out, fixed, sizeof(fixed));
	return r < 0 ? r : add_text(out, upload->error.text);
}

/* Leaves RET alone unless IN begins with a valid upload. */
static void take_upload(struct slice in, struct leader_upload *ret)
{
	struct reterr error = {};
	struct slice fixed;

	if (slice_take(&in, UPLOAD_FIXED, &fixed) < 0 || load_le32(fixed.data + 25) > ERRNO_MAX ||
	    take_text(&in, error.text, sizeof(error.text)) < 0)
		return;
	error.code = -(int)load_le32(fixed.data + 25);
	*ret = (struct leader_upload){.is_known = true,
				      .state = fixed.data[0],
				      .bytes_behind = load_le64(fixed.data + 1),
				      .ms_behind = load_le64(fixed.data + 9),
				      .retry_ms = load_le64(fixed.data + 17),
				      .error = error};
}

int control_write_status(const struct cluster_status *status, struct buf *out)
{
	struct cluster_config config = {.number = status->config_number, .count = status->count};
	uint8_t fixed[STATUS_FIXED], extra[STATUS_MEMBER];

	fixed[0] = status->role == CLUSTER_LEADER;
	fixed[1] = status->majority;
	store_le32(fixed + 2, status->leader);
	store_le64(fixed + 6, status->term);
	for (unsigned i = 0; i < status->count; i++) {
		config.members[i] = status->members[i].member;
		config.node_last = config.members[i].node;
	}
	int r = buf_append(out, fixed, sizeof(fixed));
	if (r == 0)
		r = cluster_config_write(&config, out);
	for (unsigned i = 0; r == 0 && i < status->count; i++) {
		const struct cluster_member_status *member = &status->members[i];
		extra[0] = member->connected;
		extra[1] = member->in_sync;
		store_le64(extra + 2, member->behind);
		store_le64(extra + 10, member->heard_ms);
		r = buf_append(out, extra, sizeof(extra));
	}
	if (r == 0)
		r = add_version(out, &status->version);
	if (r == 0)
		r = add_text(out, status->fenced);
	for (unsigned i = 0; r == 0 && i < status->count; i++) {
		store_le32(extra, status->members[i].delay_ms);
		r = buf_append(out, extra, sizeof(uint32_t));
	}
	extra[0] = (uint8_t)status->writers;
	extra[1] = (uint8_t)status->format;
	if (r == 0)
		r = buf_append(out, extra, 2);
	return r < 0 || !status->upload.is_known ? r : add_upload(out, &status->upload);
}

int control_read_status(struct slice payload, struct cluster_status *ret)
{
	struct cluster_status status = {};
	struct cluster_config config;
	struct slice fixed, extra;

	if (slice_take(&payload, STATUS_FIXED, &fixed) < 0 || fixed.data[0] > 1 ||
	    fixed.data[1] > 1 || cluster_config_take(&payload, &config) < 0)
		return -EBADMSG;
	status.role = fixed.data[0] ? CLUSTER_LEADER : CLUSTER_FOLLOWER;
	status.majority = fixed.data[1];
	status.leader = load_le32(fixed.data + 2);
	status.term = load_le64(fixed.data + 6);
	status.config_number = config.number;
	for (; status.count < config.count; status.count++) {
		if (slice_take(&payload, STATUS_MEMBER, &extra) < 0 || extra.data[0] > 1 ||
		    extra.data[1] > 1)
			return -EBADMSG;
		status.members[status.count] = (struct cluster_member_status){
			.member = config.members[status.count],
			.connected = extra.data[0],
			.in_sync = extra.data[1],
			.behind = load_le64(extra.data + 2),
			.heard_ms = load_le64(extra.data + 10),
		};
	}
	if (take_version(&payload, &status.version) < 0)
		return -EBADMSG;
	int r = take_text(&payload, status.fenced,
			  sizeof(status.fenced)); /* the rest is optional */
	for (unsigned i = 0; r == 0 && i < status.count; i++)
		r = slice_take_le32(&payload, &status.members[i].delay_ms);
	if (r == 0 && payload.size > 0 && payload.data[0] <= CLUSTER_WRITERS_PENDING)
		status.writers = (enum cluster_writers)payload.data[0];
	status.format = r == 0 && payload.size > 1 ? payload.data[1] : FORMAT_PREVIOUS;
	if (r == 0 && slice_take(&payload, 2, &extra) == 0)
		take_upload(payload, &status.upload);
	*ret = status;
	return 0;
}
