/* Membership configurations: accepted input re-encodes to the same bytes. */
#include <errno.h>
#include <stdint.h>
#include <string.h>

#include "base/invariant.h"
#include "cluster/consensus/config.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(buf_done) struct buf same = {.max = 4096};
	struct slice in = {.data = data, .size = size};
	struct cluster_config config;
	int r = cluster_config_take(&in, &config);
	if (r < 0) {
		invariant(r == -EBADMSG && in.size == size);
		return 0;
	}
	invariant(cluster_config_write(&config, &same) == 0);
	invariant(same.size == size - in.size && memcmp(same.data, data, same.size) == 0);
	return 0;
}
