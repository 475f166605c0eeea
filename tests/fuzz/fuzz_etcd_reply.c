/* Replies of etcd's JSON gateway, and the records in their keys. */
#include <stdint.h>
#include <string.h>

#include "base/invariant.h"
#include "cluster/coordinator/etcd_json.h"
#include "cluster/coordinator/records.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static struct etcd_reply reply;
	char token[ETCD_TOKEN_SIZE];
	CLEANUP(buf_done) struct buf text = {.max = ETCD_BODY_MAX};

	if (buf_append(&text, data, size) < 0 || buf_append_zeros(&text, 1) < 0)
		return 0;
	if (etcd_json_read_login((const char *)text.data, token, nullptr) == 0)
		invariant(!strpbrk(token, "\r\n"));
	for (enum etcd_call call = ETCD_GRANT; call <= ETCD_TXN; call++) {
		if (etcd_json_read(call, "/p/", (const char *)text.data, &reply, nullptr) < 0)
			continue;
		for (unsigned i = 0; i < reply.snapshot.count; i++)
			invariant(memchr(reply.snapshot.entries[i].key, '\0', ETCD_KEY_SIZE) &&
				  memchr(reply.snapshot.entries[i].value, '\0', ETCD_VALUE_SIZE));
		invariant(record_read_term(&reply.snapshot) < UINT64_MAX / 2);
		(void)record_read_leader(&reply.snapshot);
		(void)record_read_alive(&reply.snapshot, 1);
		(void)record_omits_member(&reply.snapshot, 2);
	}
	return 0;
}
