/* Control and join messages: accepted input re-encodes to the same bytes, except for a newer version's additions. */
#include <errno.h>
#include <stdint.h>
#include <string.h>

#include "base/invariant.h"
#include "cluster/admin/control_message.h"
#include "cluster/format/request_message.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* WRITTEN is the re-encoding of IN, and R the encoder's result. */
static void compare(int r, const struct buf *written, struct slice in)
{
	invariant(r == 0 && written->size <= in.size);
	invariant(memcmp(written->data, in.data, written->size) == 0);
}

/* The first byte chooses the reader. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(buf_done) struct buf same = {.max = SIZE_MAX};
	struct slice in = {.data = data, .size = size};
	struct control_request request;
	struct control_failure failure;
	struct control_joined joined;
	struct cluster_status status;
	struct request asked;
	struct answer answer;
	struct forwarded_call call;
	struct message fetch;

	if (size == 0)
		return 0;
	if (request_read(FRAME_REQUEST, in, &asked) == 0)
		invariant(asked.kind < REQUEST_KINDS &&
			  asked.data.data + asked.data.size == data + size);
	if (answer_read(FRAME_ANSWER, in, &answer) == 0)
		invariant(answer.result.code <= 0 && strlen(answer.result.text) < size);
	if (call_read(in, &call) == 0)
		invariant(strlen(call.name) < sizeof(call.name) &&
			  strlen(call.input) < sizeof(call.input));
	if (call_read_result(in, &call) == 0)
		invariant(call.error.code <= 0 && strlen(call.error.text) < RETERR_TEXT_SIZE);
	if (fetch_read(in, &fetch) == 0)
		invariant(fetch.number > 0 && fetch.number <= PEER_READ_MAX);
	in.data++;
	in.size--;
	switch (data[0] % 4) {
	case 0:
		if (control_read_request(CONTROL_JOIN, in, &request) == 0)
			compare(control_write_request(&request, &same), &same, in);
		return 0;
	case 1:
		if (control_read_failure(in, &failure) == 0)
			compare(control_write_failure(&failure, &same), &same, in);
		return 0;
	case 2:
		if (control_read_joined(in, &joined) == 0)
			compare(control_write_joined(&joined, &same), &same, in);
		return 0;
	default:
		/* A status omits the configuration's term and its highest member id. */
		if (control_read_status(in, &status) == 0)
			invariant(control_write_status(&status, &same) == 0 &&
				  control_read_status((struct slice){same.data, same.size},
						      &status) == 0);
		return 0;
	}
}
