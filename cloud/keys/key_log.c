/* Records are never deleted, so a writer with an outdated view always finds its number taken. */
#include "cloud/keys/key_log.h"

#include <errno.h>
#include <string.h>

#include "cloud/backend/block_key.h"

constexpr int READ_MAX = 16; /* records that are tried, from the last one back */

struct tail {
	uint64_t numbers[READ_MAX]; /* a ring buffer */
	size_t count;
};

static char *name_of(uint64_t number, char text[static BLOCK_KEY_MAX + 1])
{
	const struct block_key key = {.kind = BLOCK_KEY_RECORD, .position = number};
	return block_key_format(&key, text);
}

static int take_number(void *arg, const char *name, uint64_t)
{
	struct tail *tail = arg;
	struct block_key key;

	if (block_key_parse(name, &key) == 0 && key.kind == BLOCK_KEY_RECORD &&
	    key.position < BLOCK_KEY_POSITION_MAX)
		tail->numbers[tail->count++ % READ_MAX] = key.position;
	return 0;
}

/* Notes record NUMBER in LOG. One of another filesystem is ignored. */
static int fetch(struct block_store *remote, uint64_t number, struct key_log *log,
		 struct reterr *err)
{
	char name[BLOCK_KEY_MAX + 1];
	uint8_t bytes[KEY_RECORD_SIZE_MAX];
	struct reterr cause = {};
	struct block_head head;

	int r = block_store_get(remote, name_of(number, name), bytes, sizeof(bytes), &head, &cause);
	if (r == 0)
		r = key_record_parse((struct slice){.data = bytes, .size = head.size},
				     &log->record);
	if (r == -EBADMSG || r == -EFBIG || r == -EPROTONOSUPPORT)
		log->damaged = number;
	else if (r < 0 && r != -ENOENT && r != -EKEYREJECTED)
		return reterr_set(err, r, "%s", cause.code ? cause.text : strerror(-r));
	return 0;
}

int key_log_read(struct block_store *remote, struct key_log *ret, struct reterr *err)
{
	struct key_log log = {};
	struct tail tail = {};

	int r = block_store_list(remote, BLOCK_KEY_RECORDS, "", take_number, &tail, err);
	const size_t count = tail.count < READ_MAX ? tail.count : READ_MAX;
	for (size_t i = 1; r == 0 && i <= count && log.record.state == KEY_RECORD_NONE; i++)
		r = fetch(remote, tail.numbers[(tail.count - i) % READ_MAX], &log, err);
	if (r < 0)
		return r;
	log.number_last = count ? tail.numbers[(tail.count - 1) % READ_MAX] : 0;
	*ret = log;
	return 0;
}

int key_log_append(struct block_store *remote, struct key_log *log, const struct key_record *record,
		   struct reterr *err)
{
	struct key_log next = {.number_last = log->number_last + 1};
	char name[BLOCK_KEY_MAX + 1];
	uint8_t bytes[KEY_RECORD_SIZE_MAX];
	const size_t size = key_record_encode(record, bytes);

	int r = block_store_put(remote, name_of(next.number_last, name), bytes, size,
				BLOCK_NO_FRAME, err);
	if (r == 0 || r == -EEXIST) /* a retry may have met its own first attempt */
		r = fetch(remote, next.number_last, &next, err);
	if (r < 0)
		return r;
	if (key_record_judge(&next.record, &record->object) != KEY_CURRENT)
		return reterr_set(err, -EAGAIN, "another process has just written %s: try again",
				  name);
	*log = next;
	return 0;
}
