/*
 * The leases of wal/. A lease ends when it has been idle for the timeout of its state:
 *
 *	LISTED --stat of the point file--> QUEUED --open of any file--> COPYING
 *	any state --its process exits, or lists again--> ORPHANED
 *
 * rsync may copy other directories for hours while it is QUEUED. A process without a lease renews
 * the newest one, as in `find | cpio`. Leases of an unchanged store share one point.
 *
 * pins.lock is taken before the engine's locks and the node table's. No I/O happens under it.
 */
#include "fs/wal/pins.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/cond.h"
#include "fs/wal/state.h"

enum { LEASES_MAX = 64, TICK_MS = 500 };

enum lease_state { LEASE_LISTED, LEASE_QUEUED, LEASE_COPYING, LEASE_ORPHANED };

static const unsigned timeouts_s[] = {
	[LEASE_LISTED] = 60,
	[LEASE_QUEUED] = 24 * 3600,
	[LEASE_COPYING] = 3600,
	[LEASE_ORPHANED] = 5,
};

struct pin {
	struct wal_point file;      /* first; the leases share one reference */
	struct engine_point *point; /* valid while LEASES > 0 */
	unsigned leases;            /* lock */
};

struct lease {
	uint64_t number;
	struct pin *pin;
	pid_t process; /* 0: in an invisible PID namespace */
	enum lease_state state;
	uint64_t used_ms;
};

struct wal_pins {
	struct fs *fs;
	const struct view *view;
	pthread_mutex_t lock; /* protects all below */
	pthread_cond_t changed;
	struct lease leases[LEASES_MAX]; /* oldest first */
	size_t count;
	struct hash last_text; /* of the newest point file, whose name an equal one reuses */
	uint64_t last_time_ns;
	pthread_t reaper; /* started by the first lease */
	bool has_reaper, finished;
};

static struct wal_pins *lock_pins(const struct fs_request *request)
{
	struct wal_pins *pins = wal_state_of(request)->pins;

	pthread_mutex_lock(&pins->lock);
	return pins;
}

static pid_t process_of(const struct fs_request *request)
{
	pid_t process;
	return request_process(request, &process) == 0 ? process : 0;
}

/* ---- Ending leases. The caller holds the lock ----------------------------------------------- */

static uint64_t deadline_ms(const struct lease *lease)
{
	return lease->used_ms + (uint64_t)timeouts_s[lease->state] * 1000;
}

/* Drops the lock while it releases the point, which may delete segments. */
static void end_lease(struct wal_pins *pins, size_t index)
{
	struct lease *lease = &pins->leases[index];
	struct pin *pin = lease->pin;

	memmove(lease, lease + 1, (--pins->count - index) * sizeof(*lease));
	if (--pin->leases > 0)
		return;
	pthread_mutex_unlock(&pins->lock);
	engine_point_release(pin->point);
	node_unref(fs_nodes(pins->fs), &pin->file.node, 1);
	pthread_mutex_lock(&pins->lock);
}

/* Also marks the leases of processes that have exited. */
static size_t first_to_expire(struct wal_pins *pins)
{
	size_t first = 0;

	for (size_t i = 0; i < pins->count; i++) {
		struct lease *lease = &pins->leases[i];
		if (lease->process && kill(lease->process, 0) < 0 && errno == ESRCH)
			lease->state = LEASE_ORPHANED;
		if (deadline_ms(lease) < deadline_ms(&pins->leases[first]))
			first = i;
	}
	return first;
}

static void *reap(void *arg)
{
	struct wal_pins *pins = arg;

	pthread_mutex_lock(&pins->lock);
	while (pins->count > 0 || !pins->finished) {
		const struct timespec tick = cond_deadline(TICK_MS);
		const size_t first = first_to_expire(pins);
		if (pins->count == 0)
			pthread_cond_wait(&pins->changed, &pins->lock);
		else if (pins->finished || deadline_ms(&pins->leases[first]) <= clock_now_ms())
			end_lease(pins, first);
		else
			(void)pthread_cond_timedwait(&pins->changed, &pins->lock, &tick);
	}
	pthread_mutex_unlock(&pins->lock);
	return NULL;
}

/* ---- Taking leases -------------------------------------------------------------------------- */

/* The caller holds the lock. */
static struct pin *pin_named(const struct wal_pins *pins, uint64_t time_ns)
{
	for (size_t i = 0; i < pins->count; i++) {
		struct pin *pin = pins->leases[i].pin;
		if (pin->file.time_ns == time_ns && !engine_point_is_broken(pin->point))
			return pin;
	}
	return NULL;
}

static int describe(const struct wal_pins *pins, const struct engine_point *point,
		    struct point_file *ret)
{
	ret->of_follower = fs_follows(pins->fs);
	return point_file_of(fs_engine(pins->fs), point, ret);
}

static void free_pin(struct node *node)
{
	free(node);
}

/* Under the lock: finds a pin of the same state as POINT, or moves POINT into a new pin. */
static int pin_for(struct wal_pins *pins, struct engine_point **point, struct pin **ret)
{
	CLEANUP(point_file_done) struct point_file file = {0};
	CLEANUP(buf_done) struct buf text = {.max = POINT_FILE_SIZE_MAX};

	int r = describe(pins, *point, &file);
	if (r == 0)
		r = point_file_print(&file, &text);
	if (r < 0 || file.count == 0 || (*point)->root_unreadable)
		return r;
	const struct hash hash = hash_of(text.data, text.size);
	/* A restore chooses by name, so names grow even if the clock is set back. */
	if (!hash_equal(&hash, &pins->last_text))
		pins->last_time_ns = file.time_ns > pins->last_time_ns ? file.time_ns
								       : pins->last_time_ns + 1;
	pins->last_text = hash;
	*ret = pin_named(pins, pins->last_time_ns);
	if (*ret)
		return 0;

	struct pin *pin = calloc(1, sizeof(*pin));
	if (!pin)
		return -ENOMEM;
	pin->file.time_ns = pins->last_time_ns;
	pin->file.size = text.size;
	r = node_add(fs_nodes(pins->fs), &pin->file.node, pins->view, free_pin);
	if (r < 0) {
		free(pin);
		return r;
	}
	pin->point = *point;
	*point = NULL;
	*ret = pin;
	return 0;
}

/* The caller holds the lock. */
static void add_lease(struct wal_pins *pins, uint64_t number, pid_t process, struct pin *pin)
{
	for (size_t i = 0; process && i < pins->count; i++)
		if (pins->leases[i].process == process)
			pins->leases[i].state = LEASE_ORPHANED;
	pins->leases[pins->count++] = (struct lease){
		.number = number,
		.pin = pin,
		.process = process,
		.state = process ? LEASE_LISTED : LEASE_COPYING,
		.used_ms = clock_now_ms(),
	};
	pin->leases++;
	pthread_cond_signal(&pins->changed);
}

int wal_pins_take(struct fs_request *request, uint64_t lease, struct wal_point **ret)
{
	const pid_t process = process_of(request);
	struct wal_pins *pins = lock_pins(request);
	struct engine_point *point = NULL;
	struct pin *pin = NULL;

	int r = pins->has_reaper ? 0 : -pthread_create(&pins->reaper, NULL, reap, pins);
	pins->has_reaper = r == 0;
	while (pins->count == LEASES_MAX)
		end_lease(pins, first_to_expire(pins));
	if (r == 0)
		r = engine_point_take(request->engine, ENGINE_PIN_BREAKABLE, &point);
	if (r == 0)
		r = pin_for(pins, &point, &pin);
	if (pin) {
		add_lease(pins, lease, process, pin);
		node_ref(&pin->file.node, 1);
	}
	pthread_mutex_unlock(&pins->lock);
	engine_point_release(point);
	*ret = pin ? &pin->file : NULL;
	return r;
}

/* ---- Using leases --------------------------------------------------------------------------- */

/* Under the lock. A rewound directory reuses its number, so the newest lease counts. */
static struct lease *lease_numbered(struct wal_pins *pins, uint64_t number)
{
	for (size_t i = pins->count; i-- > 0;)
		if (pins->leases[i].number == number)
			return &pins->leases[i];
	return NULL;
}

/* Under the lock: renews the lease of PROCESS and advances it to STATE. Returns its number, or 0. */
static uint64_t advance(struct wal_pins *pins, pid_t process, enum lease_state state)
{
	size_t after = pins->count;

	if (pins->count == 0)
		return 0;
	while (after > 0 && pins->leases[after - 1].process != process)
		after--;
	struct lease *lease = &pins->leases[(after > 0 ? after : pins->count) - 1];
	if (lease->process == process && lease->state < state)
		lease->state = state;
	lease->used_ms = clock_now_ms();
	return lease->number;
}

uint64_t wal_pins_lookup(struct fs_request *request, uint64_t time_ns)
{
	const pid_t process = process_of(request);
	struct wal_pins *pins = lock_pins(request);
	const struct pin *pin = pin_named(pins, time_ns);
	const uint64_t id = pin ? pin->file.node.id : 0;

	if (pin)
		(void)advance(pins, process, LEASE_QUEUED);
	pthread_mutex_unlock(&pins->lock);
	return id;
}

uint64_t wal_pins_opened(struct fs_request *request)
{
	const pid_t process = process_of(request);
	struct wal_pins *pins = lock_pins(request);
	const uint64_t lease = advance(pins, process, LEASE_COPYING);

	pthread_mutex_unlock(&pins->lock);
	return lease;
}

void wal_pins_renew(struct fs_request *request, uint64_t lease)
{
	struct wal_pins *pins = lock_pins(request);
	struct lease *found = lease_numbered(pins, lease);

	if (found)
		found->used_ms = clock_now_ms();
	pthread_mutex_unlock(&pins->lock);
}

int wal_pins_describe(struct fs_request *request, struct point_file *ret)
{
	const struct pin *pin = (const struct pin *)request->node;
	struct wal_pins *pins = lock_pins(request);

	int r = pin->leases > 0 ? describe(pins, pin->point, ret) : -ESTALE;
	if (r == 0 && engine_point_is_broken(pin->point))
		r = -ESTALE;
	pthread_mutex_unlock(&pins->lock);
	return r;
}

bool wal_pins_next(struct fs_request *request, uint64_t lease, uint32_t after,
		   struct engine_segment **ret)
{
	struct wal_pins *pins = lock_pins(request);
	const struct lease *found = lease_numbered(pins, lease);
	struct engine_position at;

	*ret = found && engine_point_next(found->pin->point, after, &at) ? at.segment : NULL;
	pthread_mutex_unlock(&pins->lock);
	return found != NULL;
}

struct engine_segment *wal_segment(struct fs_request *request, uint32_t number,
				   struct engine_segment_info *ret)
{
	struct engine_segment *segment = engine_segment_at(request->engine, number);

	if (!segment) {
		struct wal_pins *pins = lock_pins(request);
		struct engine_position at;
		for (size_t i = 0; !segment && i < pins->count; i++)
			if (engine_point_at(pins->leases[i].pin->point, number, &at))
				segment = at.segment;
		pthread_mutex_unlock(&pins->lock);
	}
	if (!segment)
		return NULL;
	engine_segment_info(request->engine, segment, ret);
	return ret->state == ENGINE_SEGMENT_REMOVED ? NULL : segment;
}

/* ---- Life cycle ----------------------------------------------------------------------------- */

int wal_pins_new(struct fs *fs, const struct view *view, struct wal_pins **ret)
{
	struct wal_pins *pins = calloc(1, sizeof(*pins));
	if (!pins)
		return -ENOMEM;
	pins->fs = fs;
	pins->view = view;
	pthread_mutex_init(&pins->lock, NULL);
	cond_init_monotonic(&pins->changed);
	*ret = pins;
	return 0;
}

void wal_pins_finish(struct wal_pins *pins)
{
	pthread_mutex_lock(&pins->lock);
	const bool running = pins->has_reaper;
	pins->has_reaper = false;
	pins->finished = true;
	pthread_cond_signal(&pins->changed);
	pthread_mutex_unlock(&pins->lock);
	if (running)
		pthread_join(pins->reaper, NULL);
}

void wal_pins_free(struct wal_pins *pins)
{
	if (!pins)
		return;
	wal_pins_finish(pins);
	pthread_cond_destroy(&pins->changed);
	pthread_mutex_destroy(&pins->lock);
	free(pins);
}
