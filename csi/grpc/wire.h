/* gRPC's encodings on top of HTTP/2. */
#ifndef PROTOFS_CSI_GRPC_WIRE_H
#define PROTOFS_CSI_GRPC_WIRE_H

#include "base/buf.h"
#include "csi/grpc/grpc.h"

/* The largest Secret, and room for the other fields */
constexpr int WIRE_BODY_SIZE_MAX = (1024 + 64) * 1024;

/*
 * Decodes a body of exactly one message, for protobuf_c_message_free_unpacked(). -ENOTSUP it is
 * compressed; -EILSEQ a string has a NUL or is not UTF-8; -EBADMSG.
 */
[[nodiscard]] int wire_unpack(struct slice body, const ProtobufCMessageDescriptor *type,
			      ProtobufCMessage **ret);
/* Replaces BODY by MESSAGE, or by an empty message if that is nullptr. Errors of buf_append(). */
[[nodiscard]] int wire_pack(const ProtobufCMessage *message, struct buf *body);

/* Parses the header grpc-timeout, rounding up. -EINVAL. */
[[nodiscard]] int wire_parse_timeout(const char *text, uint64_t *ret_ms);
/* Percent-encodes ERROR, of at most GRPC_ERROR_SIZE, for the header grpc-message. */
void wire_encode_error(const char *error, char ret[static 3 * GRPC_ERROR_SIZE]);

#endif
