/*
 * The encoding of a commit record, little-endian:
 *
 *   0  u8   1 if tracked
 *   1  u8   1 if diverged
 *   2  u8   number of segments
 *   3  u8   number of elections
 *   4  u64  root
 *  12  u64  term of the configuration
 *  20  u64  its number
 *  28  u64  serial
 *  36       the segments (message.c)
 *           the elections: u64 term, configuration term, configuration number, serial
 */
#include "cluster/consensus/commit_record.h"

#include <errno.h>

#include "base/le.h"
#include "cluster/consensus/message.h"

constexpr int HEAD_SIZE = 36;
constexpr int ELECTION_SIZE = 32;

int commit_record_write(const struct commit_record *record, struct buf *out)
{
	uint8_t head[HEAD_SIZE] = {record->tracked, record->diverged,
				   (uint8_t)record->segment_count, (uint8_t)record->election_count};

	store_le64(head + 4, record->root);
	store_le64(head + 12, record->config_term);
	store_le64(head + 20, record->config_number);
	store_le64(head + 28, record->serial);
	int r = buf_append(out, head, sizeof(head));
	for (unsigned i = 0; r == 0 && i < record->segment_count; i++)
		r = message_add_segment(out, &record->segments[i]);
	for (unsigned i = 0; r == 0 && i < record->election_count; i++) {
		uint8_t bytes[ELECTION_SIZE];
		store_le64(bytes, record->elections[i].term);
		store_le64(bytes + 8, record->elections[i].config_term);
		store_le64(bytes + 16, record->elections[i].config_number);
		store_le64(bytes + 24, record->elections[i].serial);
		r = buf_append(out, bytes, sizeof(bytes));
	}
	return r;
}

int commit_record_read(struct slice in, struct commit_record *ret)
{
	struct slice head, bytes;

	if (slice_take(&in, HEAD_SIZE, &head) < 0 || head.data[0] > 1 || head.data[1] > 1 ||
	    head.data[2] > COMMIT_SEGMENTS_MAX || head.data[3] > COMMIT_ELECTIONS_MAX)
		return -EBADMSG;
	struct commit_record record = {.tracked = head.data[0] == 1,
				       .diverged = head.data[1] == 1,
				       .segment_count = head.data[2],
				       .election_count = head.data[3],
				       .root = load_le64(head.data + 4),
				       .config_term = load_le64(head.data + 12),
				       .config_number = load_le64(head.data + 20),
				       .serial = load_le64(head.data + 28)};
	for (unsigned i = 0; i < record.segment_count; i++)
		if (message_take_segment(&in, &record.segments[i]) < 0)
			return -EBADMSG;
	for (unsigned i = 0; i < record.election_count; i++) {
		if (slice_take(&in, ELECTION_SIZE, &bytes) < 0)
			return -EBADMSG;
		record.elections[i] =
			(struct commit_election){.term = load_le64(bytes.data),
						 .config_term = load_le64(bytes.data + 8),
						 .config_number = load_le64(bytes.data + 16),
						 .serial = load_le64(bytes.data + 24)};
	}
	if (in.size > 0)
		return -EBADMSG;
	*ret = record;
	return 0;
}
