/*
 * The body of a unary request or response:
 *
 *     offset  size
 *     0       1     1 if compressed, else 0
 *     1       4     N, big-endian
 *     5       N     a protocol buffer
 */
#include "csi/grpc/wire.h"

#include <endian.h>
#include <stdio.h>

#include "base/attr.h"
#include "base/text/decimal.h"
#include "base/text/utf8.h"

constexpr int PREFIX_SIZE = 5;

static int take_varint(struct slice *in, uint64_t *ret)
{
	struct slice byte;
	uint64_t value = 0;

	for (unsigned shift = 0; shift < 64 && slice_take(in, 1, &byte) == 0; shift += 7) {
		value |= (uint64_t)(byte.data[0] & 0x7f) << shift;
		if (byte.data[0] < 0x80) {
			*ret = value;
			return 0;
		}
	}
	return -EBADMSG;
}

/* Takes the value after TAG. Skips a varint without setting RET. */
static int take_value(struct slice *in, uint64_t tag, struct slice *ret)
{
	uint64_t number;

	switch (tag & 7) {
	case PROTOBUF_C_WIRE_TYPE_VARINT:
		return take_varint(in, &number);
	case PROTOBUF_C_WIRE_TYPE_32BIT:
		return slice_take(in, 4, ret);
	case PROTOBUF_C_WIRE_TYPE_64BIT:
		return slice_take(in, 8, ret);
	case PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED:
		if (take_varint(in, &number) < 0 || number > in->size)
			return -EBADMSG;
		return slice_take(in, (size_t)number, ret);
	default:
		return -EBADMSG;
	}
}

/*
 * protobuf-c drops the length of a string, so a NUL would silently shorten an ID or a passphrase.
 * No type contains itself, which bounds the recursion.
 */
static int check_strings(struct slice in, const ProtobufCMessageDescriptor *type)
{
	int r = 0;

	while (r == 0 && in.size > 0) {
		struct slice value = {};
		uint64_t tag;

		if (take_varint(&in, &tag) < 0 || tag > UINT32_MAX ||
		    take_value(&in, tag, &value) < 0)
			return -EBADMSG;
		const ProtobufCFieldDescriptor *field =
			protobuf_c_message_descriptor_get_field(type, (unsigned)(tag >> 3));
		if (!field || value.size == 0)
			continue;
		if (field->type == PROTOBUF_C_TYPE_MESSAGE)
			r = check_strings(value, field->descriptor);
		else if (field->type == PROTOBUF_C_TYPE_STRING &&
			 (memchr(value.data, '\0', value.size) || !utf8_valid(value, nullptr)))
			r = -EILSEQ;
	}
	return r;
}

int wire_unpack(struct slice body, const ProtobufCMessageDescriptor *type, ProtobufCMessage **ret)
{
	struct slice prefix;
	uint32_t size;

	if (slice_take(&body, PREFIX_SIZE, &prefix) < 0)
		return -EBADMSG;
	memcpy(&size, prefix.data + 1, sizeof(size));
	if (be32toh(size) != body.size)
		return -EBADMSG;
	if (prefix.data[0] != 0)
		return -ENOTSUP;
	int r = check_strings(body, type);
	if (r < 0)
		return r;
	ProtobufCMessage *message = protobuf_c_message_unpack(type, nullptr, body.size, body.data);
	if (!message)
		return -EBADMSG;
	*ret = message;
	return 0;
}

int wire_pack(const ProtobufCMessage *message, struct buf *body)
{
	const size_t size = message ? protobuf_c_message_get_packed_size(message) : 0;
	const uint32_t encoded_size = htobe32((uint32_t)size);

	buf_clear(body);
	int r = buf_append_zeros(body, PREFIX_SIZE + size);
	if (r < 0 || !message)
		return r;
	memcpy(body->data + 1, &encoded_size, sizeof(encoded_size));
	(void)protobuf_c_message_pack(message, body->data + PREFIX_SIZE);
	return 0;
}

int wire_parse_timeout(const char *text, uint64_t *ret_ms)
{
	constexpr int COUNT_MAX = 99999999;
	static const struct {
		const char *name;
		uint64_t ms, per;
	} units[] = {
		{"H", 3600000, 1}, {"M", 60000, 1}, {"S", 1000, 1},
		{"m", 1, 1},       {"u", 1, 1000},  {"n", 1, 1000000},
	};
	uint64_t count;

	if (decimal_take_digits(&text, &count) < 0 || count > COUNT_MAX)
		return -EINVAL;
	for (size_t i = 0; i < ARRAY_SIZE(units); i++) {
		if (strcmp(text, units[i].name) == 0) {
			*ret_ms = (count * units[i].ms + units[i].per - 1) / units[i].per;
			return 0;
		}
	}
	return -EINVAL;
}

void wire_encode_error(const char *error, char ret[static 3 * GRPC_ERROR_SIZE])
{
	for (const char *at = error; *at; at++) {
		const unsigned char c = (unsigned char)*at;
		/* HTTP/2 forbids a space at either end of a value. */
		const bool inner_space = c == ' ' && at != error && at[1];

		if (inner_space || (c > ' ' && c <= '~' && c != '%'))
			*ret++ = *at;
		else
			ret += sprintf(ret, "%%%02X", c);
	}
	*ret = '\0';
}
