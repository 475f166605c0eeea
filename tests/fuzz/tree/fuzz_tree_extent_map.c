/* Extent maps: what decodes encodes to the same bytes, and stays valid when it is edited. */
#include <string.h>

#include "base/invariant.h"
#include "tree/lsm/extent_map.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	uint8_t again[MAP_SIZE_MAX];
	struct extent_map map;

	if (size == 0 || map_parse((struct slice){data, size}, &map) < 0)
		return 0;
	size_t length = map_store(&map, again);
	invariant(length == size && memcmp(again, data, size) == 0);

	const uint64_t end = load_le32(data + 4) % CHUNK_SIZE;
	map_set(&map, &(struct extent){.first = data[size - 1] % CHUNK_PAGES, .pages = 1});
	map_cut(&map, end);
	length = map_store(&map, again);
	int r = map_parse((struct slice){again, length}, &map);
	invariant(r == 0 && map_stored(&map) <= end);
	return 0;
}
