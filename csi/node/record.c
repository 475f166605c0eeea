/* Reads and writes a volume's record. */
#include "csi/node/record.h"

#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/invariant.h"
#include "base/io.h"
#include "base/json_writer.h"

enum { TEXT_MAX = 64 << 10 };

#define RECORD_FILE "record"
#define RESERVE_FILE "reserve"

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

static const struct {
	const char *name;
	size_t offset, size;
	bool optional; /* version 0.5 lacks it */
} texts[] = {
	{"url", offsetof(struct record, url), VOLUME_URL_SIZE, false},
	{"target", offsetof(struct record, target), PATH_MAX, false},
	{"holder", offsetof(struct record, holder), HOLDER_TEXT_SIZE, false},
	{"namespace", offsetof(struct record, pod.space), KUBE_NAME_SIZE, false},
	{"pod", offsetof(struct record, pod.name), KUBE_NAME_SIZE, false},
	{"uid", offsetof(struct record, pod.uid), KUBE_NAME_SIZE, false},
	{"volume", offsetof(struct record, volume_name), KUBE_NAME_SIZE, true},
	{"service_account", offsetof(struct record, service_account), KUBE_NAME_SIZE, true},
};

bool record_has_pod(const struct record *record)
{
	return WITH_POD & 1U << record->state;
}

static int decode(yajl_val object, struct record *ret)
{
	struct record record = {.read_only = json_is_true(object, "read_only")};

	while (!json_has_text(object, "state", states[record.state].name))
		if (++record.state == RECORD_STATES)
			return -EBADMSG;
	for (size_t i = 0; i < ARRAY_SIZE(texts); i++) {
		const char *text = json_get_text(object, texts[i].name);
		if ((!texts[i].optional && !json_get(object, texts[i].name)) ||
		    strlen(text) >= texts[i].size)
			return -EBADMSG;
		memcpy((char *)&record + texts[i].offset, text, strlen(text) + 1);
	}
	*ret = record;
	return 0;
}

int record_load(const char *dir, struct record *ret, struct reterr *err)
{
	CLEANUP(fd_close) int at = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
	CLEANUP(buf_done) struct buf text = {.max = TEXT_MAX};
	CLEANUP(json_free) yajl_val object = NULL;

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

int record_move(const char *dir, struct record *record, enum record_state state, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = TEXT_MAX};
	struct json_writer w = {.out = &text, .style = JSON_INDENT_2};

	invariant(states[state].follows & 1U << record->state);
	json_open(&w, JSON_MAP);
	json_name_string(&w, "state", states[state].name);
	for (size_t i = 0; i < ARRAY_SIZE(texts); i++)
		json_name_string(&w, texts[i].name, (const char *)record + texts[i].offset);
	json_name_bool(&w, "read_only", record->read_only);
	int r = json_close(&w, JSON_MAP);
	if (r == 0)
		r = save(dir, &text);
	if (r < 0)
		return reterr_set(err, r, "cannot write '%.300s/" RECORD_FILE "': %s", dir,
				  strerror(-r));
	record->state = state;
	return 0;
}
