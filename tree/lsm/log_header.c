/* Encodes and decodes log headers. docs/internals/formats.md lists the fields. */
#include "tree/lsm/log_header.h"

#include <errno.h>
#include <string.h>

static const char magic[8] = "PFTREE1";

size_t log_header_store(const struct log_header *header, uint8_t out[static LOG_HEADER_SIZE_MAX])
{
	uint8_t *at = out + LOG_HEADER_SIZE;

	memset(out, 0, LOG_HEADER_SIZE_MAX);
	memcpy(out, magic, sizeof(magic));
	memcpy(out + 8, header->tree.bytes, sizeof(header->tree.bytes));
	store_le64(out + 24, header->seq);
	memcpy(out + 32, header->previous.bytes, sizeof(header->previous.bytes));
	store_le64(out + 48, header->previous_end);
	store_le32(out + 56, header->number);
	store_le16(out + 60, header->run_count);
	memcpy(out + 64, header->replay.segment.bytes, sizeof(header->replay.segment.bytes));
	store_le64(out + 80, header->replay.offset);
	store_le64(out + 88, header->replay.seq);
	store_le64(out + 96, header->inode_next);
	store_le64(out + 104, header->seed);
	store_le64(out + 112, header->garbage);
	for (unsigned i = 0; i < header->run_count; i++, at += RUN_HANDLE_SIZE) {
		memcpy(at, header->runs[i].uuid.bytes, sizeof(header->runs[i].uuid.bytes));
		store_le64(at + 16, header->runs[i].length);
		store_le64(at + 24, header->runs[i].tail);
	}
	return (size_t)(at - out);
}

int log_header_parse(struct slice in, struct log_header *ret)
{
	struct slice prefix, run;

	if (slice_take(&in, LOG_HEADER_SIZE, &prefix) < 0 ||
	    memcmp(prefix.data, magic, sizeof(magic)) != 0)
		return -EBADMSG;
	const uint8_t *at = prefix.data;
	*ret = (struct log_header){
		.replay = {.offset = load_le64(at + 80), .seq = load_le64(at + 88)},
		.seq = load_le64(at + 24),
		.previous_end = load_le64(at + 48),
		.number = load_le32(at + 56),
		.run_count = load_le16(at + 60),
		.inode_next = load_le64(at + 96),
		.seed = load_le64(at + 104),
		.garbage = load_le64(at + 112),
	};
	memcpy(ret->tree.bytes, at + 8, sizeof(ret->tree.bytes));
	memcpy(ret->previous.bytes, at + 32, sizeof(ret->previous.bytes));
	memcpy(ret->replay.segment.bytes, at + 64, sizeof(ret->replay.segment.bytes));
	if (ret->run_count > RUNS_MAX)
		return -EBADMSG;
	for (unsigned i = 0; i < ret->run_count; i++) {
		if (slice_take(&in, RUN_HANDLE_SIZE, &run) < 0)
			return -EBADMSG;
		memcpy(ret->runs[i].uuid.bytes, run.data, sizeof(ret->runs[i].uuid.bytes));
		ret->runs[i].length = load_le64(run.data + 16);
		ret->runs[i].tail = load_le64(run.data + 24);
	}
	return 0;
}
