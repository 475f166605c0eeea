/* Lost ranges precede their filler, and an older member gets neither. */
#include "cluster/consensus/lost.h"

#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

constexpr int CHUNK = 100;

static const struct segment_range hole = {{{7}}, 250, 350};
static struct segment_ranges recorded;
static uint64_t local_length;
static unsigned chunks;

static int list_lost(struct segment_source *, struct segment_ranges *ret)
{
	return segment_ranges_add(ret, &hole);
}

static bool find(struct segment_source *, const struct uuid *uuid, struct source_segment *ret)
{
	*ret = (struct source_segment){.uuid = *uuid, .length = local_length};
	return true;
}

static int read_zeros(struct segment_source *, const struct uuid *, void *data, size_t size,
		      uint64_t, size_t *ret, struct reterr *)
{
	memset(data, 0, size);
	*ret = size;
	return 0;
}

static int lose(struct segment_sink *, const struct segment_ranges *ranges, struct reterr *)
{
	ck_assert_uint_eq(chunks, 0);
	return segment_ranges_add_all(&recorded, ranges);
}

static const struct segment_source_ops source_ops = {
	.find = find, .read = read_zeros, .lost = list_lost};
static const struct segment_sink_ops sink_ops = {.lose = lose};
static struct segment_source source = {&source_ops};
static struct segment_sink sink = {&sink_ops};

static int deliver(void *, const struct message *head, struct slice tail, struct reterr *err)
{
	struct message message = *head;

	message.tail = tail;
	chunks += message.type == MESSAGE_BYTES;
	return message.type == MESSAGE_LOST ? replica_apply(&source, &sink, &message, err) : 0;
}

static const struct {
	uint64_t offset, local_length, recorded;
	uint8_t segment;
} sends[] = {
	{0, 0, 100, 7},    {200, 200, 100, 7},
	{200, 290, 60, 7}, /* the receiver keeps its intact bytes */
	{350, 350, 0, 7},  {200, 200, 0, 8},
};

START_TEST(ranges_precede_their_filler)
{
	CLEANUP(buf_done) struct buf tail = {.max = CHUNK};
	struct handler handler = {.send = deliver};
	struct core_step step = {
		.action = CORE_BYTES, .message.type = MESSAGE_BYTES, .size = CHUNK};

	step.message.segment.uuid.bytes[0] = sends[_i].segment;
	step.message.segment.length = sends[_i].offset;
	local_length = sends[_i].local_length;
	chunks = 0;
	ck_assert_int_eq(handler_step(&handler, &source, &step, &tail, nullptr), 0);
	ck_assert_uint_eq(chunks, 1);
	ck_assert_uint_eq(segment_ranges_bytes(&recorded), sends[_i].recorded);
	segment_ranges_done(&recorded);
}
END_TEST

static size_t clipped(uint64_t offset)
{
	return lost_clip(&source, &(struct source_segment){.uuid = hole.segment, .length = offset},
			 CHUNK);
}

START_TEST(a_read_for_a_peer_stops_before_filler)
{
	ck_assert_uint_eq(clipped(0), CHUNK);
	ck_assert_uint_eq(clipped(200), 50);
	ck_assert_uint_eq(clipped(349), 0);
	ck_assert_uint_eq(clipped(350), CHUNK);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("lost");
	TCase *tcase = tcase_create("lost");
	tcase_set_timeout(tcase, 120);
	tcase_add_loop_test(tcase, ranges_precede_their_filler, 0, ARRAY_SIZE(sends));
	tcase_add_test(tcase, a_read_for_a_peer_stops_before_filler);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
