/* Reads and writes a volume's record. */
#include "csi/node/record.h"

#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/invariant.h"
#include "base/io.h"
#include "base/text/json_writer.h"

constexpr int TEXT_MAX = 64 << 10;

#define RECORD_FILE "record"
constexpr char RESERVE_FILE[] = "reserve";

#define FROM(state) (1U << RECORD_##state)
#define WITH_POD (FROM(PUBLISHED) | FROM(BROKEN) | FROM(EVICTED))

static const struct {
	const char *name;
	unsigned follows;
} states[RECORD_STATES] = {
	[RECORD_RELEASED] = {"released", FROM(CLAIMING) | FROM(RELEASING)},
	[RECORD_CLAIMING] = {"claiming", FROM(RELEASED) | FROM(CLAIMING)},
	[RECORD_PUBLISHED] = {"published", FROM(CLAIMING)},
	[RECORD_BROKEN] = {"broken", FROM(PUBLISHED)},
	[RECORD_EVICTED] = {"evicted", FROM(BROKEN)},
	[RECORD_RELEASING] = {"releasing", WITH_POD},
};

struct text_field {
	const char *name;
	size_t offset, size;
};

static const struct text_field record_texts[] = {
	{"url", offsetof(struct record, url), VOLUME_URL_SIZE},
	{"holder", offsetof(struct record, holder), HOLDER_TEXT_SIZE},
	{"volume", offsetof(struct record, volume_name), KUBE_NAME_SIZE},
	{"service_account", offsetof(struct record, service_account), KUBE_NAME_SIZE},
	{},
};

/* The first use is at the top level. The array "others" has the rest. */
static const struct text_field use_texts[] = {
	{"target", offsetof(struct record_use, target), PATH_MAX},
	{"namespace", offsetof(struct record_use, pod.space), KUBE_NAME_SIZE},
	{"pod", offsetof(struct record_use, pod.name), KUBE_NAME_SIZE},
	{"uid", offsetof(struct record_use, pod.uid), KUBE_NAME_SIZE},
	{},
};

bool record_has_pod(const struct record *record)
{
	return WITH_POD & 1U << record->state;
}

void record_drop_others(struct record *record)
{
	for (struct record_use *use; (use = record->first.next); free(use))
		record->first.next = use->next;
}

const struct record_use *record_find(const struct record *record, const char *target)
{
	const struct record_use *use = &record->first;

	while (use && strcmp(use->target, target) != 0)
		use = use->next;
	return use;
}

static int decode_texts(yajl_val object, const struct text_field *field, void *to)
{
	for (; field->name; field++) {
		const char *text = json_get_text(object, field->name);
		if (!json_get(object, field->name) || strlen(text) >= field->size)
			return -EBADMSG;
		memcpy((char *)to + field->offset, text, strlen(text) + 1);
	}
	return 0;
}

static int decode_use(yajl_val object, struct record_use *use)
{
	use->read_only = json_is_true(object, "read_only");
	return decode_texts(object, use_texts, use);
}

static int decode(yajl_val object, struct record *ret)
{
	yajl_val others = json_get(object, "others");
	struct record record = {};
	struct record_use *last = &record.first;

	while (!json_has_text(object, "state", states[record.state].name))
		if (++record.state == RECORD_STATES)
			return -EBADMSG;
	int r = json_at(others, RECORD_USES_MAX - 1) ? -EBADMSG
						     : decode_texts(object, record_texts, &record);
	if (r == 0)
		r = decode_use(object, last);
	for (size_t i = 0; r == 0 && json_at(others, i); i++) {
		last->next = calloc(1, sizeof(*last));
		last = last->next;
		r = last ? decode_use(json_at(others, i), last) : -ENOMEM;
	}
	if (r < 0)
		record_drop_others(&record);
	else
		*ret = record;
	return r;
}

int record_load(const char *dir, struct record *ret, struct reterr *err)
{
	CLEANUP(fd_close) int at = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
	CLEANUP(buf_done) struct buf text = {.max = TEXT_MAX};
	CLEANUP(json_free) yajl_val object = nullptr;

	int r = at < 0 ? -errno : io_read_file(at, RECORD_FILE, &text);
	if (r == 0)
		r = json_parse(&text, &object);
	if (r == 0)
		r = decode(object, ret);
	if (r == 0)
		return 0;
	return reterr_set(err, r,
			  "cannot read '%.300s/" RECORD_FILE
			  "': %s. If it is damaged, delete only that file",
			  dir, strerror(-r));
}

/* Only a release lets the driver free a full disk, so the record must be able to change there. */
static void reserve_space(int at)
{
	CLEANUP(fd_close) int fd = openat(at, RESERVE_FILE, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

	if (fd >= 0)
		(void)posix_fallocate(fd, 0, TEXT_MAX);
}

static int save(const char *dir, const struct buf *text)
{
	if (mkdir(dir, 0700) < 0 && errno != EEXIST)
		return -errno;
	CLEANUP(fd_close) int at = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (at < 0)
		return -errno;
	int r = io_sync_parent(dir);
	if (r == 0)
		r = io_replace_file(at, RECORD_FILE, text->data, text->size, 0600);
	if (r == -ENOSPC && unlinkat(at, RESERVE_FILE, 0) == 0)
		r = io_replace_file(at, RECORD_FILE, text->data, text->size, 0600);
	if (r == 0)
		reserve_space(at);
	return r;
}

static void encode_texts(struct json_writer *w, const struct text_field *field, const void *from)
{
	for (; field->name; field++)
		json_name_string(w, field->name, (const char *)from + field->offset);
}

static void encode_use(struct json_writer *w, const struct record_use *use)
{
	encode_texts(w, use_texts, use);
	json_name_bool(w, "read_only", use->read_only);
}

/* Saves RECORD with STATE, and without the use OMITTED, which may be nullptr. */
static int write_record(const char *dir, const struct record *record, enum record_state state,
			const struct record_use *omitted, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = TEXT_MAX};
	struct json_writer w = {.out = &text, .style = JSON_INDENT_2};
	const struct record_use *first = omitted == &record->first ? record->first.next
								   : &record->first;

	json_open(&w, JSON_MAP);
	json_name_string(&w, "state", states[state].name);
	encode_texts(&w, record_texts, record);
	encode_use(&w, first);
	json_key(&w, "others");
	json_open(&w, JSON_ARRAY);
	for (const struct record_use *use = first->next; use; use = use->next) {
		if (use == omitted)
			continue;
		json_open(&w, JSON_MAP);
		encode_use(&w, use);
		json_close(&w, JSON_MAP);
	}
	json_close(&w, JSON_ARRAY);
	int r = json_close(&w, JSON_MAP);
	if (r == 0)
		r = save(dir, &text);
	if (r < 0)
		return reterr_set(err, r, "cannot write '%.300s/" RECORD_FILE "': %s", dir,
				  strerror(-r));
	return 0;
}

int record_move(const char *dir, struct record *record, enum record_state state, struct reterr *err)
{
	invariant(states[state].follows & 1U << record->state);
	const int r = write_record(dir, record, state, nullptr, err);
	if (r == 0)
		record->state = state;
	return r;
}

int record_add(const char *dir, struct record *record, const struct record_use *use,
	       struct reterr *err)
{
	struct record_use *last = &record->first;
	size_t count = 1;

	invariant(record->state == RECORD_PUBLISHED && !use->next);
	for (; last->next; last = last->next)
		count++;
	if (count == RECORD_USES_MAX)
		return reterr_set(err, -EMLINK, "at most %d pods can share a volume",
				  RECORD_USES_MAX);
	last->next = malloc(sizeof(*use));
	if (!last->next)
		return reterr_set(err, -ENOMEM, "out of memory");
	*last->next = *use;
	const int r = write_record(dir, record, record->state, nullptr, err);
	if (r < 0) {
		free(last->next);
		last->next = nullptr;
	}
	return r;
}

int record_remove(const char *dir, struct record *record, const struct record_use *use,
		  struct reterr *err)
{
	struct record_use **link = &record->first.next;

	invariant(*link);
	const int r = write_record(dir, record, record->state, use, err);
	if (r < 0)
		return r;
	while (use != &record->first && *link != use)
		link = &(*link)->next;
	struct record_use *unlinked = *link;
	if (use == &record->first)
		record->first = *unlinked;
	else
		*link = unlinked->next;
	free(unlinked);
	return 0;
}
