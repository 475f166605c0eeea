/* Peer messages: accepted input re-encodes to the same bytes, and trailing data stays in bounds. */
#include <errno.h>
#include <stdint.h>
#include <string.h>

#include "base/invariant.h"
#include "cluster/consensus/commit_record.h"
#include "cluster/consensus/message.h"
#include "cluster/format/machine_table.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void take_have(const struct message *message)
{
	struct slice tail = message->tail;
	struct message_root_digest digest;
	struct source_segment segment;

	for (uint64_t i = 0; i < message->to; i++)
		if (message_take_root_digest(&tail, &digest) < 0)
			return;
	while (tail.size > 0)
		if (message_take_segment(&tail, &segment) < 0)
			return;
}

static void take_roots(const struct message *message)
{
	CLEANUP(buf_done) struct buf same = {.max = message->tail.size};
	struct slice tail = message->tail;
	struct source_root root;

	while (tail.size > 0) {
		if (message_take_root(&tail, &root) < 0)
			return;
		invariant(message_add_root(&same, &root) == 0);
	}
	invariant(memcmp(same.data ? same.data : (const uint8_t *)"", message->tail.data,
			 same.size) == 0);
}

static void take_commit(const struct message *message)
{
	CLEANUP(buf_done) struct buf same = {.max = COMMIT_RECORD_SIZE_MAX};
	struct commit_record record;

	if (commit_record_read(message->tail, &record) < 0)
		return;
	invariant(commit_record_write(&record, &same) == 0);
	invariant(same.size == message->tail.size);
	invariant(memcmp(same.data, message->tail.data, same.size) == 0);
}

static void take_machines(const struct message *message)
{
	struct machine_table table;

	if (machine_table_read(message->tail, &table) == 0)
		invariant(machine_table_merge(&table, &table) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	uint8_t head[MESSAGE_HEAD_MAX];
	struct message message;

	if (size == 0)
		return 0;
	const struct slice payload = {.data = data + 1, .size = size - 1};
	int r = message_read(data[0], payload, &message);
	if (r < 0) {
		invariant(r == -EBADMSG);
		return 0;
	}
	size_t written = message_write(&message, head);
	invariant(written + message.tail.size == payload.size);
	invariant(memcmp(head, payload.data, written) == 0);
	if (message.type == MESSAGE_INVENTORY)
		take_have(&message);
	if (message.type == MESSAGE_ROOTS)
		take_roots(&message);
	if (message.type == MESSAGE_COMMIT)
		take_commit(&message);
	if (message.type == MESSAGE_MACHINES)
		take_machines(&message);
	return 0;
}
