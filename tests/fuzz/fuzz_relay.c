/* The input as a request, a header and a listing of the relay. A valid request has one spelling. */
#include <string.h>

#include "base/invariant.h"
#include "cloud/backend/relay.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	uint8_t header[RELAY_HEADER_SIZE + 1] = {};
	struct slice body = {.data = data, .size = size};
	const char *name = (const char *)header;
	char again[RELAY_NAME_SIZE];
	struct relay_request request;
	struct relay_reply reply;
	struct block_entry entry;

	if (size > 0)
		memcpy(header, data, size < RELAY_HEADER_SIZE ? size : RELAY_HEADER_SIZE);
	if (relay_parse_request(name, &request) == 0 && !strchr(name, '/'))
		invariant(strcmp(relay_format_request(&request, again), name) == 0);
	relay_load_reply(header, &reply);
	invariant(reply.error.code <= 0 && strlen(reply.error.text) < RETERR_TEXT_SIZE);
	while (relay_take_entry(&body, &entry) == 0)
		invariant(strlen(entry.key) <= BLOCK_KEY_MAX);
	return 0;
}
