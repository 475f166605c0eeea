/* gRPC requests: the strings of an accepted one are UTF-8. */
#include "base/invariant.h"
#include "base/text/utf8.h"
#include "csi.pb-c.h"
#include "csi/grpc/wire.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const ProtobufCMessageDescriptor *type = &csi__create_volume_request__descriptor;
	const struct slice body = {data, size};
	ProtobufCMessage *message;

	if (wire_unpack(body, type, &message) < 0)
		return 0;
	const Csi__CreateVolumeRequest *request = (const Csi__CreateVolumeRequest *)message;
	invariant(utf8_valid(slice_of_text(request->name), nullptr));
	for (size_t i = 0; i < request->n_secrets; i++)
		invariant(utf8_valid(slice_of_text(request->secrets[i]->value), nullptr));
	protobuf_c_message_free_unpacked(message, nullptr);
	return 0;
}
