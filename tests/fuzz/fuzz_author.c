/* Authors: a decoded one has terminated texts, and survives a round trip. */
#include <stdint.h>
#include <string.h>

#include "base/invariant.h"
#include "base/model/author.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	uint8_t bytes[AUTHOR_SIZE_MAX], bytes_again[AUTHOR_SIZE_MAX];
	struct author author, again;

	if (author_parse((struct slice){.data = data, .size = size}, &author) < 0)
		return 0;
	invariant(author.count <= AUTHOR_CHAIN_MAX &&
		  strnlen(author.host, AUTHOR_HOST_SIZE) < AUTHOR_HOST_SIZE);
	for (size_t i = 0; i < author.count; i++)
		invariant(strnlen(author.chain[i].name, AUTHOR_NAME_SIZE) < AUTHOR_NAME_SIZE);
	const size_t stored = author_store(&author, bytes);
	invariant(stored <= size && author_parse((struct slice){bytes, stored}, &again) == 0);
	invariant(author_store(&again, bytes_again) == stored &&
		  memcmp(bytes, bytes_again, stored) == 0);
	return 0;
}
