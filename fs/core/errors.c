/* The bounded, deduplicating list of recent errors behind .ctl/errors. */
#include "fs/core/errors.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/lock.h"
#include "base/text/utc.h"

struct error_event {
	struct reterr what;
	uint64_t kind;    /* event_kind() */
	uint64_t time_ns; /* of the latest occurrence */
	uint64_t count;
};

constexpr int CALLERS_MAX = 64;

struct caller_error {
	pid_t thread;
	uid_t uid;
	struct reterr what; /* its code is 0 if the slot is free */
};

struct error_ring {
	struct mutex lock;
	struct error_event events[FS_ERRORS_MAX]; /* the newest last. lock */
	size_t count;                             /* of them. lock */
	uint64_t total;                           /* of events that were added. lock */
	struct caller_error callers[CALLERS_MAX]; /* lock */
	size_t next_caller;                       /* the slot to reuse. lock */
};

int error_ring_new(struct error_ring **ret)
{
	struct error_ring *ring = calloc(1, sizeof(*ring));
	if (!ring)
		return -ENOMEM;
	mutex_init(&ring->lock, "fs.errors");
	*ret = ring;
	return 0;
}

void error_ring_free(struct error_ring *ring)
{
	if (!ring)
		return;
	mutex_done(&ring->lock);
	free(ring);
}

/* Whether a token names a particular file or number: it contains a digit, a slash or a quote. */
static bool is_particular(const char *token, size_t length)
{
	for (size_t i = 0; i < length; i++)
		if (strchr("0123456789/'\"", token[i]))
			return true;
	return false;
}

/* A hash that is equal for events that differ only in such tokens. */
static uint64_t event_kind(const struct reterr *event)
{
	char plain[sizeof(event->text)];
	size_t size = 0;

	for (const char *token = event->text; *token;) {
		size_t length = strcspn(token, " ");
		if (!is_particular(token, length)) {
			memcpy(plain + size, token, length);
			size += length;
		}
		token += length;
		token += strspn(token, " ");
	}
	return hash64_of(plain, size) ^ (uint64_t)(unsigned)event->code;
}

/* The index of EVENT, or ring->count if it is absent. */
static size_t find_event(const struct error_ring *ring, const struct reterr *event)
{
	for (size_t i = ring->count; i > 0; i--) {
		const struct reterr *what = &ring->events[i - 1].what;
		if (what->code == event->code && strcmp(what->text, event->text) == 0)
			return i - 1;
	}
	return ring->count;
}

static void forget_event(struct error_ring *ring, size_t number)
{
	ring->count--;
	memmove(&ring->events[number], &ring->events[number + 1],
		(ring->count - number) * sizeof(ring->events[0]));
}

/* Chooses the event to evict: the oldest of the most frequent kind. */
static size_t find_victim(const struct error_ring *ring)
{
	size_t found = 0, most = 0;

	for (size_t i = 0; i < ring->count; i++) {
		size_t same = 0;
		for (size_t j = i; j < ring->count; j++)
			same += ring->events[j].kind == ring->events[i].kind ? 1 : 0;
		if (same > most) {
			found = i;
			most = same;
		}
	}
	return found;
}

bool error_ring_add(struct error_ring *ring, const struct reterr *event, uint64_t time_ns)
{
	struct error_event added = {
		.what = *event, .kind = event_kind(event), .time_ns = time_ns, .count = 1};
	bool should_log = true;

	mutex_lock(&ring->lock);
	ring->total++;
	size_t known = find_event(ring, event);
	if (known < ring->count) {
		const struct error_event *before = &ring->events[known];
		added.count += before->count;
		/* A clock that was set back must not suppress logging. */
		should_log = time_ns < before->time_ns ||
			     time_ns - before->time_ns >= FS_ERRORS_QUIET_NS;
		forget_event(ring, known);
	} else if (ring->count == FS_ERRORS_MAX) {
		forget_event(ring, find_victim(ring));
	}
	ring->events[ring->count++] = added;
	mutex_unlock(&ring->lock);
	return should_log;
}

static struct caller_error *find_caller(struct error_ring *ring, pid_t thread, uid_t uid)
{
	mutex_assert_held(&ring->lock);
	for (size_t i = 0; i < CALLERS_MAX; i++)
		if (ring->callers[i].thread == thread && ring->callers[i].uid == uid &&
		    ring->callers[i].what.code != 0)
			return &ring->callers[i];
	return nullptr;
}

void error_ring_note_caller(struct error_ring *ring, pid_t thread, uid_t uid,
			    const struct reterr *event)
{
	mutex_lock(&ring->lock);
	struct caller_error *slot = find_caller(ring, thread, uid);
	if (!slot)
		slot = &ring->callers[ring->next_caller++ % CALLERS_MAX];
	*slot = (struct caller_error){thread, uid, *event};
	mutex_unlock(&ring->lock);
}

int error_ring_take_caller(struct error_ring *ring, pid_t thread, uid_t uid, struct buf *out)
{
	struct reterr what = {};

	mutex_lock(&ring->lock);
	struct caller_error *slot = find_caller(ring, thread, uid);
	if (slot) {
		what = slot->what;
		slot->what.code = 0;
	}
	mutex_unlock(&ring->lock);
	return what.code ? buf_printf(out, "%d %s\n", -what.code, what.text) : 0;
}

uint64_t error_ring_total(struct error_ring *ring)
{
	mutex_lock(&ring->lock);
	uint64_t total = ring->total;
	mutex_unlock(&ring->lock);
	return total;
}

static int event_print(const struct error_event *event, struct buf *out)
{
	char when[UTC_TEXT_SIZE];

	const char *name = event->what.code ? strerrorname_np(-event->what.code) : nullptr;
	int r = buf_printf(out, "%.*sZ %s: %s", (int)strlen("1970-01-01T00:00:00.000"),
			   utc_format(event->time_ns, when), name ? name : "OK", event->what.text);
	if (r < 0)
		return r;
	if (event->count > 1) {
		r = buf_printf(out, " (%llu times)", (unsigned long long)event->count);
		if (r < 0)
			return r;
	}
	return buf_append_text(out, "\n");
}

int error_ring_text(struct error_ring *ring, struct buf *out)
{
	/* Copied, so that no lock is held while text is made. */
	struct error_event *events = malloc(sizeof(ring->events));
	if (!events)
		return -ENOMEM;
	mutex_lock(&ring->lock);
	memcpy(events, ring->events, sizeof(ring->events));
	size_t count = ring->count;
	mutex_unlock(&ring->lock);

	int r = 0;
	for (size_t i = 0; i < count && r == 0; i++)
		r = event_print(&events[i], out);
	free(events);
	return r;
}
