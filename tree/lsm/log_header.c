#include "tree/lsm/log_header.h"

#include <errno.h>
#include <string.h>

static const char magic[8] = "PFTREE1";

size_t head_store(const struct head *head, uint8_t out[static HEAD_SIZE_MAX])
{
	uint8_t *at = out + HEAD_SIZE;

	memset(out, 0, HEAD_SIZE_MAX);
	memcpy(out, magic, sizeof(magic));
	memcpy(out + 8, head->tree.bytes, sizeof(head->tree.bytes));
	store_le64(out + 24, head->seq);
	memcpy(out + 32, head->before.bytes, sizeof(head->before.bytes));
	store_le64(out + 48, head->before_end);
	store_le32(out + 56, head->number);
	store_le16(out + 60, head->run_count);
	memcpy(out + 64, head->replay.segment.bytes, sizeof(head->replay.segment.bytes));
	store_le64(out + 80, head->replay.offset);
	store_le64(out + 88, head->replay.seq);
	store_le64(out + 96, head->inode_next);
	store_le64(out + 104, head->seed);
	store_le64(out + 112, head->changed);
	for (unsigned i = 0; i < head->run_count; i++, at += HEAD_RUN_SIZE) {
		memcpy(at, head->runs[i].uuid.bytes, sizeof(head->runs[i].uuid.bytes));
		store_le64(at + 16, head->runs[i].length);
		store_le64(at + 24, head->runs[i].tail);
	}
	return (size_t)(at - out);
}

int head_parse(struct slice in, struct head *ret)
{
	struct slice header, run;

	if (slice_take(&in, HEAD_SIZE, &header) < 0 ||
	    memcmp(header.data, magic, sizeof(magic)) != 0)
		return -EBADMSG;
	const uint8_t *at = header.data;
	*ret = (struct head){
		.replay = {.offset = load_le64(at + 80), .seq = load_le64(at + 88)},
		.seq = load_le64(at + 24),
		.before_end = load_le64(at + 48),
		.number = load_le32(at + 56),
		.run_count = load_le16(at + 60),
		.inode_next = load_le64(at + 96),
		.seed = load_le64(at + 104),
		.changed = load_le64(at + 112),
	};
	memcpy(ret->tree.bytes, at + 8, sizeof(ret->tree.bytes));
	memcpy(ret->before.bytes, at + 32, sizeof(ret->before.bytes));
	memcpy(ret->replay.segment.bytes, at + 64, sizeof(ret->replay.segment.bytes));
	if (ret->run_count > HEAD_RUNS_MAX)
		return -EBADMSG;
	for (unsigned i = 0; i < ret->run_count; i++) {
		if (slice_take(&in, HEAD_RUN_SIZE, &run) < 0)
			return -EBADMSG;
		memcpy(ret->runs[i].uuid.bytes, run.data, sizeof(ret->runs[i].uuid.bytes));
		ret->runs[i].length = load_le64(run.data + 16);
		ret->runs[i].tail = load_le64(run.data + 24);
	}
	return 0;
}
