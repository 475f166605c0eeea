/* Encodes and decodes log headers. docs/internals/formats.md lists the fields. */
#include "tree/lsm/log_header.h"

#include <errno.h>
#include <string.h>

static const char magic[8] = "PFTREE1";

void totals_store(struct totals totals, uint8_t out[static TOTALS_SIZE])
{
	store_le64(out, totals.files);
	store_le64(out + 8, totals.allocated);
}

struct totals totals_load(const uint8_t in[static TOTALS_SIZE])
{
	return (struct totals){.files = load_le64(in), .allocated = load_le64(in + 8)};
}

static size_t store_usage(const struct log_header *header, uint8_t *out)
{
	if (!header->has_usage || header->run_count > RUNS_MAX_WITH_USAGE)
		return 0;
	totals_store(header->totals, out);
	store_le64(out + 16, header->census.time_s);
	totals_store(header->census.totals, out + 24);
	store_le64(out + 40, header->census.live);
	store_le64(out + 48, header->census.metadata);
	store_le64(out + 56, header->census.only_snapshots);
	store_le64(out + 64, header->census.newest_snapshot);
	store_le64(out + 72, header->census.freed);
	store_le64(out + 80, header->census.declined);
	return LOG_USAGE_SIZE;
}

static void parse_usage(struct slice in, struct log_header *ret)
{
	ret->totals = TOTALS_UNKNOWN;
	ret->has_usage = in.size >= LOG_USAGE_SIZE;
	if (!ret->has_usage)
		return;
	ret->totals = totals_load(in.data);
	ret->census = (struct census_record){
		.time_s = load_le64(in.data + 16),
		.totals = totals_load(in.data + 24),
		.live = load_le64(in.data + 40),
		.metadata = load_le64(in.data + 48),
		.only_snapshots = load_le64(in.data + 56),
		.newest_snapshot = load_le64(in.data + 64),
		.freed = load_le64(in.data + 72),
		.declined = load_le64(in.data + 80),
	};
}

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
	return (size_t)(at - out) + store_usage(header, at);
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
	parse_usage(in, ret);
	return 0;
}
