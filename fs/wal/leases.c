/*
 * A lease ends when it has been idle for the timeout of its state:
 *
 *	LISTED --stat of the point file--> QUEUED --open of any file--> COPYING
 *	any state --its process exits, or lists again--> ORPHANED
 *
 * rsync may copy other directories for hours while it is QUEUED. A process without a lease renews
 * the newest one, as in `find | cpio`. Leases of an unchanged store share one point.
 *
 * leases.lock is taken before the engine's locks and the node table's. No I/O happens under it.
 */
#include "fs/wal/leases.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/thread/periodic.h"
#include "fs/core/change_time.h"
#include "fs/posix/view_top.h"

constexpr int LEASES_MAX = 64;
constexpr int TICK_MS = 500;
constexpr int WALK_IDLE_MS = 60000;

enum lease_state { LEASE_LISTED, LEASE_QUEUED, LEASE_COPYING, LEASE_ORPHANED };

static const unsigned timeouts_s[] = {
	[LEASE_LISTED] = 60,
	[LEASE_QUEUED] = 24 * 3600,
	[LEASE_COPYING] = 3600,
	[LEASE_ORPHANED] = 5,
};

struct pin {
	struct leased_point file;               /* first; the leases share one reference */
	struct engine_point *point;             /* valid while LEASES > 0 */
	uint32_t format;                        /* as its file says, whose size must not change */
	char *records;                          /* likewise; may be nullptr */
	struct point_details details;           /* likewise; valid while LEASES > 0 */
	char properties[POINT_PROPERTIES_SIZE]; /* likewise */
	unsigned leases;                        /* lock */
};

struct lease {
	uint64_t number;
	struct pin *pin;
	pid_t process; /* 0: in an invisible PID namespace */
	pid_t reader;  /* another process that shares it, or 0 */
	enum lease_state state;
	enum lease_walk walk;
	uint64_t used_ms;
	uint64_t changed_ns; /* the time of the directories that it shows */
};

/* An open handle of the directory. */
struct opener {
	uint64_t number; /* 0: the slot is free */
	pid_t process;
	uint64_t changed_ns;
};

struct leases {
	struct fs *fs;
	struct leases_options options;
	uint64_t started_ns;
	struct mutex lock;            /* protects all below */
	struct lease all[LEASES_MAX]; /* oldest first */
	atomic_size_t count;          /* also read without the lock */
	struct hash last_text;        /* of the newest point file, whose name an equal one reuses */
	uint64_t last_time_ns;
	uint64_t last_changed_ns; /* of the newest lease */
	atomic_uint unsummarized; /* points that were new although the summary was not */
	struct opener openers[LEASES_MAX];
	struct periodic *reaper; /* started by the first lease */
};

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
static void end_lease(struct leases *leases, size_t index)
{
	struct lease *lease = &leases->all[index];
	struct pin *pin = lease->pin;
	const uint64_t number = lease->number;

	memmove(lease, lease + 1, (--leases->count - index) * sizeof(*lease));
	const bool is_last = --pin->leases == 0;
	mutex_unlock(&leases->lock);
	if (leases->options.ended)
		leases->options.ended(leases->fs, number);
	if (is_last) {
		engine_point_release(pin->point);
		point_details_done(&pin->details);
		node_unref(fs_nodes(leases->fs), &pin->file.node, 1);
	}
	mutex_lock(&leases->lock);
}

static bool has_exited(pid_t process)
{
	return process && kill(process, 0) < 0 && errno == ESRCH;
}

/* Also marks the leases of processes that have exited. */
static size_t first_to_expire(struct leases *leases)
{
	size_t first = 0;

	for (size_t i = 0; i < leases->count; i++) {
		struct lease *lease = &leases->all[i];
		if (has_exited(lease->reader))
			lease->reader = 0;
		if (!lease->reader && has_exited(lease->process))
			lease->state = LEASE_ORPHANED;
		if (deadline_ms(lease) < deadline_ms(&leases->all[first]))
			first = i;
	}
	return first;
}

static uint64_t reap(void *arg)
{
	struct leases *leases = arg;

	mutex_lock(&leases->lock);
	while (leases->count > 0) {
		const size_t first = first_to_expire(leases);
		if (deadline_ms(&leases->all[first]) > clock_now_ms())
			break;
		end_lease(leases, first);
	}
	mutex_unlock(&leases->lock);
	return leases->count > 0 ? TICK_MS : PERIODIC_IDLE;
}

/* ---- The times of the directories ----------------------------------------------------------- */

static uint64_t present_time(struct leases *leases, struct fs_request *request)
{
	const uint64_t state[] = {leases->options.summarize(request), leases->unsummarized};
	/* Each role names its points anew. */
	const uint64_t known_ns =
		MAX(leases->started_ns,
		    leases->options.includes ? 0 : engine_segments_changed_ns(request->engine));

	return change_time_of(leases->fs, leases->options.directory, known_ns, state,
			      ARRAY_SIZE(state));
}

/* Under the lock. nullptr if there were too many. */
static struct opener *opener_numbered(struct leases *leases, uint64_t number)
{
	for (size_t i = 0; i < LEASES_MAX; i++)
		if (leases->openers[i].number == number)
			return &leases->openers[i];
	return nullptr;
}

uint64_t leases_opendir(struct leases *leases, struct fs_request *request)
{
	static atomic_uint_least64_t opened; /* handles outlive a role, and so the module's state */
	const struct opener opener = {atomic_fetch_add(&opened, 1) + 1, process_of(request),
				      present_time(leases, request)};

	mutex_lock(&leases->lock);
	struct opener *slot = opener_numbered(leases, 0);
	if (slot)
		*slot = opener;
	mutex_unlock(&leases->lock);
	fs_invalidate_attr(leases->fs, leases->options.directory);
	return opener.number;
}

void leases_releasedir(struct leases *leases, uint64_t lease)
{
	mutex_lock(&leases->lock);
	struct opener *opener = opener_numbered(leases, lease);
	if (opener)
		opener->number = 0;
	mutex_unlock(&leases->lock);
}

/* Under the lock: the newest lease of PROCESS, or nullptr. */
static struct lease *lease_of(struct leases *leases, pid_t process)
{
	for (size_t i = leases->count; i-- > 0;)
		if (leases->all[i].process == process ||
		    (process && leases->all[i].reader == process))
			return &leases->all[i];
	return nullptr;
}

/* The time that PROCESS sees for the directory, or BELOW it. */
static uint64_t time_for(struct leases *leases, pid_t process, bool below, uint64_t present_ns)
{
	uint64_t time_ns = present_ns, newest = 0;

	mutex_lock(&leases->lock);
	const struct lease *lease = lease_of(leases, process);
	if (below && lease && lease->walk != LEASE_WALK_WRITING)
		time_ns = lease->changed_ns;
	for (size_t i = 0; !below && i < LEASES_MAX; i++) {
		const struct opener *opener = &leases->openers[i];
		if (opener->process == process && opener->number > newest) {
			newest = opener->number;
			time_ns = opener->changed_ns;
		}
	}
	mutex_unlock(&leases->lock);
	return time_ns;
}

/* Whether all running copies see TIME_NS. */
static bool is_common(struct leases *leases, bool below, uint64_t time_ns)
{
	bool common = true;

	mutex_lock(&leases->lock);
	for (size_t i = 0; below && i < leases->count; i++)
		common &= leases->all[i].changed_ns == time_ns ||
			  leases->all[i].state == LEASE_ORPHANED;
	for (size_t i = 0; !below && i < LEASES_MAX; i++)
		common &= leases->openers[i].changed_ns == time_ns ||
			  leases->openers[i].number == 0;
	mutex_unlock(&leases->lock);
	return common;
}

void leases_set_time(struct leases *leases, struct fs_request *request, struct entry *entry)
{
	const bool below = entry->id != leases->options.directory;
	const uint64_t present_ns = present_time(leases, request);
	const uint64_t time_ns = is_common(leases, below, present_ns)
					 ? present_ns
					 : time_for(leases, process_of(request), below, present_ns);

	attr_set_time(&entry->attr, time_ns);
	/* All processes share the kernel's cache. An old time at the top would keep one from listing. */
	entry->attr_timeout = is_common(leases, below, below ? time_ns : present_ns) ? FS_BRIEFLY
										     : FS_NEVER;
}

/* ---- Taking leases -------------------------------------------------------------------------- */

/* The caller holds the lock. */
static struct pin *pin_named(const struct leases *leases, uint64_t time_ns)
{
	for (size_t i = 0; i < leases->count; i++) {
		struct pin *pin = leases->all[i].pin;
		if (pin->file.time_ns == time_ns && !engine_point_is_broken(pin->point))
			return pin;
	}
	return nullptr;
}

static int describe(const struct leases *leases, const struct engine_point *point,
		    struct point_file *ret)
{
	ret->layout = top_layout(leases->fs);
	ret->of_follower = fs_follows(leases->fs);
	return point_file_of(fs_engine(leases->fs), point, leases->options.includes, leases->fs,
			     ret);
}

static void free_pin(struct node *node)
{
	free(((struct pin *)node)->records);
	free(node);
}

/* Under the lock: finds a pin of the same state as POINT, or moves POINT into a new pin. */
static int pin_for(struct leases *leases, struct engine_point **point, const char *records,
		   struct pin **ret)
{
	CLEANUP(point_file_done) struct point_file file = {};
	CLEANUP(buf_done) struct buf text = {.max = POINT_FILE_SIZE_MAX};

	int r = describe(leases, *point, &file);
	file.records_text = records;
	if (r == 0 && !leases->options.includes) /* it describes the whole store */
		r = point_details_of(fs_engine(leases->fs), *point, &file.details);
	if (r == 0 && leases->options.properties)
		r = leases->options.properties(leases->fs, file.properties);
	if (r == 0)
		r = leases->options.print(&file, &text);
	if (r < 0 || file.count == 0 || (*point)->root_unreadable)
		return r;
	const struct hash hash = hash_of(text.data, text.size);
	/* A restore chooses by name, so names grow even if the clock is set back. */
	if (!hash_equal(&hash, &leases->last_text))
		leases->last_time_ns = file.time_ns > leases->last_time_ns
					       ? file.time_ns
					       : leases->last_time_ns + 1;
	leases->last_text = hash;
	*ret = pin_named(leases, leases->last_time_ns);
	if (*ret)
		return 0;

	struct pin *pin = calloc(1, sizeof(*pin));
	if (!pin)
		return -ENOMEM;
	pin->file.time_ns = leases->last_time_ns;
	pin->file.size = text.size;
	pin->format = file.format;
	memcpy(pin->properties, file.properties, sizeof(pin->properties));
	pin->records = records ? strdup(records) : nullptr;
	r = records && !pin->records ? -ENOMEM
				     : node_add(fs_nodes(leases->fs), &pin->file.node,
						leases->options.view, free_pin);
	if (r < 0) {
		free_pin(&pin->file.node);
		return r;
	}
	pin->details = file.details;
	file.details = (struct point_details){};
	pin->point = *point;
	*point = nullptr;
	*ret = pin;
	return 0;
}

/* The caller holds the lock. */
static void add_lease(struct leases *leases, uint64_t number, pid_t process, struct pin *pin)
{
	bool keep = leases->options.keeps_previous;

	for (size_t i = leases->count; process && i-- > 0;) {
		struct lease *old = &leases->all[i];
		if (old->process != process)
			continue;
		if (!keep || old->walk != LEASE_WALK_NONE)
			old->state = LEASE_ORPHANED;
		else if (old->state == LEASE_LISTED)
			old->state = LEASE_COPYING;
		keep = false;
	}
	leases->all[leases->count++] = (struct lease){
		.number = number,
		.pin = pin,
		.process = process,
		.state = process ? LEASE_LISTED : LEASE_COPYING,
		.used_ms = clock_now_ms(),
		.changed_ns = leases->last_changed_ns,
	};
	pin->leases++;
	periodic_wake(leases->reaper);
}

/* Returns the point of the caller's running walk with a reference, or nullptr. */
static struct leased_point *join_walk(struct leases *leases, pid_t process)
{
	struct leased_point *point = nullptr;

	mutex_lock(&leases->lock);
	struct lease *lease = lease_of(leases, process);
	if (lease && lease->walk == LEASE_WALK_RUNNING &&
	    lease->used_ms + WALK_IDLE_MS > clock_now_ms() &&
	    !engine_point_is_broken(lease->pin->point)) {
		lease->walk = LEASE_WALK_DONE;
		point = &lease->pin->file;
		node_ref(&point->node, 1);
	}
	mutex_unlock(&leases->lock);
	return point;
}

/* Under the lock: chooses the time for the new lease NUMBER. IS_NEW: its point differs from the last. */
static void choose_time(struct leases *leases, uint64_t number, bool is_new)
{
	const struct opener *opener = opener_numbered(leases, number);

	if (opener && !(is_new && opener->changed_ns == leases->last_changed_ns)) {
		leases->last_changed_ns = opener->changed_ns;
		return;
	}
	leases->unsummarized++;
	leases->last_changed_ns = clock_wall_ns();
}

/* Returns the point file with a reference, or nullptr. */
static int take(struct leases *leases, pid_t process, uint64_t lease, const char *records,
		struct leased_point **ret)
{
	struct engine_point *point = nullptr;
	struct pin *pin = nullptr;

	mutex_lock(&leases->lock);
	int r = leases->reaper ? 0
			       : periodic_start("lease-reaper", reap, leases, PERIODIC_IDLE,
						&leases->reaper);
	while (leases->count == LEASES_MAX)
		end_lease(leases, first_to_expire(leases));
	const uint64_t last_time_ns = leases->last_time_ns;
	if (r == 0)
		r = engine_point_take(fs_engine(leases->fs), ENGINE_PIN_BREAKABLE, &point);
	if (r == 0)
		r = pin_for(leases, &point, records, &pin);
	if (pin) {
		choose_time(leases, lease, leases->last_time_ns != last_time_ns);
		add_lease(leases, lease, process, pin);
		node_ref(&pin->file.node, 1);
	}
	mutex_unlock(&leases->lock);
	engine_point_release(point);
	*ret = pin ? &pin->file : nullptr;
	return r;
}

int leases_list_point(struct leases *leases, struct fs_request *request, uint64_t lease,
		      const char *records, struct listing *listing)
{
	const pid_t process = process_of(request);
	struct leased_point *point = join_walk(leases, process);
	char name[POINT_FILE_NAME_SIZE];
	struct entry entry;

	int r = point ? 0 : take(leases, process, lease, records, &point);
	if (r < 0 || !point)
		return r;
	r = fs_entry_of(request, point->node.id, &entry);
	if (r == 0 && listing)
		r = !listing_add(listing, point_file_name(point->time_ns, name), &entry, 1);
	node_unref(fs_nodes(request->fs), &point->node, 1);
	return r;
}

/* ---- Using leases --------------------------------------------------------------------------- */

/* Under the lock. A rewound directory reuses its number, so the newest lease counts. */
static struct lease *lease_numbered(struct leases *leases, uint64_t number)
{
	for (size_t i = leases->count; i-- > 0;)
		if (leases->all[i].number == number)
			return &leases->all[i];
	return nullptr;
}

/* Under the lock: renews the lease of PROCESS and advances it to STATE. Returns its number, or 0. */
static uint64_t advance(struct leases *leases, pid_t process, enum lease_state state)
{
	struct lease *lease = lease_of(leases, process);

	if (leases->count == 0)
		return 0;
	if (!lease)
		lease = &leases->all[leases->count - 1];
	if (lease->process == process && lease->state < state)
		lease->state = state;
	lease->used_ms = clock_now_ms();
	for (struct lease *kept = leases->all; process && kept < lease; kept++)
		if (kept->process == process && kept->state != LEASE_ORPHANED)
			kept->used_ms = lease->used_ms;
	return lease->number;
}

/* After a failure, the point stays absent, and the next listing reports the cause. */
static void lease_again(struct leases *leases, struct fs_request *request, uint64_t time_ns)
{
	mutex_lock(&leases->lock);
	const bool has_expired = time_ns == leases->last_time_ns && !pin_named(leases, time_ns);
	const uint64_t changed_ns = leases->last_changed_ns;
	mutex_unlock(&leases->lock);
	if (!has_expired || present_time(leases, request) != changed_ns)
		return;
	const uint64_t lease = leases_opendir(leases, request);
	if (leases->options.begin(request, lease, nullptr) < 0)
		leases->unsummarized++;
	leases_releasedir(leases, lease);
}

uint64_t leases_lookup(struct leases *leases, struct fs_request *request, uint64_t time_ns)
{
	const pid_t process = process_of(request);

	lease_again(leases, request, time_ns);
	mutex_lock(&leases->lock);
	const struct pin *pin = pin_named(leases, time_ns);
	const uint64_t id = pin ? pin->file.node.id : 0;

	if (pin)
		(void)advance(leases, process, LEASE_QUEUED);
	mutex_unlock(&leases->lock);
	return id;
}

void leases_choose(struct leases *leases, struct fs_request *request, const struct node *node)
{
	const pid_t process = process_of(request);

	mutex_lock(&leases->lock);
	struct lease *own = lease_of(leases, process);
	for (size_t i = leases->count; i-- > 0 && !(own && &own->pin->file.node == node);) {
		struct lease *lease = &leases->all[i];
		if (&lease->pin->file.node != node)
			continue;
		if (own && lease->process == process) {
			const struct lease newer = *own;
			*own = *lease;
			*lease = newer;
			own->state = LEASE_COPYING;
		} else if (!own && process && (!lease->reader || has_exited(lease->reader))) {
			own = lease;
			own->reader = process;
			own->state = LEASE_COPYING;
		}
	}
	mutex_unlock(&leases->lock);
}

uint64_t leases_opened(struct leases *leases, struct fs_request *request)
{
	const pid_t process = process_of(request);
	mutex_lock(&leases->lock);
	const uint64_t lease = advance(leases, process, LEASE_COPYING);

	mutex_unlock(&leases->lock);
	return lease;
}

void leases_renew(struct leases *leases, uint64_t lease)
{
	mutex_lock(&leases->lock);
	struct lease *found = lease_numbered(leases, lease);

	if (found)
		found->used_ms = clock_now_ms();
	mutex_unlock(&leases->lock);
}

uint64_t leases_own(struct leases *leases, struct fs_request *request, enum lease_walk walk)
{
	uint64_t number = 0;

	if (leases->count == 0)
		return 0;
	const pid_t process = process_of(request);
	mutex_lock(&leases->lock);
	struct lease *lease = lease_of(leases, process);
	if (lease) {
		lease->used_ms = clock_now_ms();
		lease->walk = walk > lease->walk ? walk : lease->walk;
		number = lease->walk == LEASE_WALK_WRITING ? 0 : lease->number;
	}
	mutex_unlock(&leases->lock);
	return number;
}

uint64_t leases_length(struct leases *leases, uint64_t lease, const struct engine_segment *segment)
{
	struct engine_position at;

	mutex_lock(&leases->lock);
	const struct lease *found = lease_numbered(leases, lease);
	if (!found || !segment ||
	    !engine_point_at(found->pin->point, engine_segment_number(segment), &at))
		at.length = found ? 0 : UINT64_MAX;
	mutex_unlock(&leases->lock);
	return at.length;
}

int leases_describe(struct leases *leases, const struct node *node, struct point_file *ret)
{
	const struct pin *pin = (const struct pin *)node;
	mutex_lock(&leases->lock);

	int r = pin->leases > 0 ? describe(leases, pin->point, ret) : -ESTALE;
	ret->format = pin->format;
	memcpy(ret->properties, pin->properties, sizeof(ret->properties));
	ret->records_text = pin->records;
	if (r == 0)
		r = point_details_copy(&pin->details, &ret->details);
	if (r == 0 && engine_point_is_broken(pin->point))
		r = -ESTALE;
	mutex_unlock(&leases->lock);
	return r;
}

bool leases_next(struct leases *leases, uint64_t lease, uint32_t after, struct engine_segment **ret)
{
	mutex_lock(&leases->lock);
	const struct lease *found = lease_numbered(leases, lease);
	struct engine_position at;

	*ret = found && engine_point_next(found->pin->point, after, &at) ? at.segment : nullptr;
	mutex_unlock(&leases->lock);
	return found != nullptr;
}

struct engine_segment *leases_segment(struct leases *leases, uint32_t number,
				      struct engine_segment_info *ret)
{
	struct engine_segment *segment = engine_segment_at(fs_engine(leases->fs), number);

	if (!segment) {
		mutex_lock(&leases->lock);
		struct engine_position at;
		for (size_t i = 0; !segment && i < leases->count; i++)
			if (engine_point_at(leases->all[i].pin->point, number, &at))
				segment = at.segment;
		mutex_unlock(&leases->lock);
	}
	if (!segment)
		return nullptr;
	engine_segment_info(fs_engine(leases->fs), segment, ret);
	return ret->state == ENGINE_SEGMENT_REMOVED ? nullptr : segment;
}

/* ---- Life cycle ----------------------------------------------------------------------------- */

int leases_new(struct fs *fs, const struct leases_options *options, struct leases **ret)
{
	struct leases *leases = calloc(1, sizeof(*leases));
	if (!leases)
		return -ENOMEM;
	leases->fs = fs;
	leases->options = *options;
	leases->started_ns = clock_wall_ns();
	mutex_init(&leases->lock, "fs.leases");
	*ret = leases;
	return 0;
}

void leases_finish(struct leases *leases)
{
	mutex_lock(&leases->lock);
	struct periodic *reaper = leases->reaper;
	leases->reaper = nullptr;
	while (leases->count > 0)
		end_lease(leases, 0);
	mutex_unlock(&leases->lock);
	periodic_stop(&reaper);
}

void leases_free(struct leases *leases)
{
	if (!leases)
		return;
	leases_finish(leases);
	mutex_done(&leases->lock);
	free(leases);
}
