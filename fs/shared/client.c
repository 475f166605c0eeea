/*
 * The slots and the registration of a mount; see client.h.
 *
 *             an update begins          it is given up before its reply
 *     FREE ----------------------> BUSY -------------------------------> ABANDONED
 *      ^  <----------------------                                          |   ^
 *      |         its reply                                                 v   | no reply
 *      +------------------------ the reply to UPDATE_NOTHING ----------- FENCING
 *
 * A slot stays BUSY across a role change, so that no other update replaces the receipt. An abandoned
 * update may still be on its way, so no update begins until its slot is FREE again.
 */
#include "fs/shared/client.h"

#include <errno.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/cond.h"
#include "base/model/errors.h"
#include "base/thread/waiting.h"
#include "fs/core/core.h"
#include "fs/fuse/worker_pool.h"
#include "fs/shared/lock_table.h"
#include "fs/shared/refresh.h"
#include "fs/shared/spare_buf.h"
#include "fs/sharing.h"

constexpr int POLL_MS = 100; /* for a killed caller */
constexpr int RESEND_MS = 20;
constexpr int REPORT_AFTER_MS = 5000; /* longer than a failover */

enum slot_state { SLOT_FREE, SLOT_BUSY, SLOT_ABANDONED, SLOT_FENCING };

struct slot {
	enum slot_state state;
	uint64_t registration;
	const struct fs_request *request; /* while one waits for the reply */
};

enum standing {
	UNREGISTERED, /* not yet, or no longer */
	GIVEN_UP,     /* likewise, but the leader does not know */
	REGISTERED,
};

/* What a postponed request had done. The number of blocked callers bounds the list. */
struct parked {
	struct parked *next;
	uint64_t unique, role;
	struct request_progress progress;
	struct update pending; /* only its kind and its numbers; sequence 0: none */
};

struct client {
	struct mutex lock; /* protects all fields */
	pthread_cond_t changed;
	enum standing standing;
	bool is_registering;
	uint64_t registration, sequence;
	struct slot slots[UPDATE_SLOTS];
	struct parked *parked;
	uint64_t role; /* counts them */
	atomic_bool is_stopped;
	bool resumes;
	_Atomic(uint64_t) updates;
	atomic_uint exchanges;     /* under way */
	atomic_bool has_abandoned; /* a slot is ABANDONED or FENCING */
	struct buf spare;          /* for an encoded update */
};

/* One call of the client. */
struct sending {
	struct fs *fs;
	struct client *client;
	const struct fs_request *request; /* may be nullptr */
	struct reterr *err;
};

int client_new(struct client **ret)
{
	struct client *client = calloc(1, sizeof(*client));

	if (!client)
		return -ENOMEM;
	mutex_init(&client->lock, "fs.client");
	cond_init_monotonic(&client->changed);
	*ret = client;
	return 0;
}

void client_free(struct client *client)
{
	if (!client)
		return;
	for (struct parked *parked = client->parked, *next; parked; parked = next) {
		next = parked->next;
		free(parked);
	}
	buf_done(&client->spare);
	pthread_cond_destroy(&client->changed);
	mutex_done(&client->lock);
	free(client);
}

static int check_wanted(const struct sending *self)
{
	if (self->request && request_interrupted(self->request))
		return -EINTR;
	return atomic_load(&self->client->is_stopped) ? -ECANCELED : 0;
}

static bool is_unwanted(void *arg)
{
	return check_wanted(arg) < 0;
}

/* Whether R leaves open what has become of the update. */
static bool is_unanswered(int r)
{
	return r == -EINTR || r == -ECANCELED;
}

/* Lock held. */
static int await_change(const struct sending *self, uint64_t wait_ms)
{
	const struct timespec until = cond_deadline(wait_ms);

	if (check_wanted(self) == 0)
		(void)cond_timedwait(&self->client->changed, &self->client->lock, &until);
	return check_wanted(self);
}

/* ---- One update, until it is answered -------------------------------------------------------- */

/* Returns 0 to send again. */
static int pause_after_loss(const struct sending *self, uint64_t *report_ms)
{
	struct reterr event;

	if (clock_now_ms() >= *report_ms) {
		(void)reterr_set(&event, -EAGAIN,
				 "changes wait, since this member reaches no leader: see `protofs "
				 "cluster status`");
		fs_report(self->fs, &event);
		*report_ms = clock_now_ms() + REPORT_AFTER_MS;
	}
	clock_sleep_ms(RESEND_MS);
	return check_wanted(self);
}

/* No lock held. BYTES is empty. */
static int send_until_answered(struct sending *self, const struct update *update, struct buf *bytes,
			       uint64_t *ret)
{
	const struct fs_cluster *cluster = self->fs->options.cluster;
	const struct remote_caller caller = {.gone = is_unwanted, .arg = self};
	uint64_t report_ms = clock_now_ms() + REPORT_AFTER_MS;
	struct update_reply reply = {};

	self->client->updates++;
	int r = update_encode(update, bytes);
	/* On the leader this thread runs the update, which may hold the writes of other callers. */
	waiting_shield(true);
	while (r == 0 && fs_sharing_of(cluster)->send_update(cluster->arg, buf_slice(bytes),
							     &caller, &reply) < 0)
		r = pause_after_loss(self, &report_ms);
	if (r == 0 && reply.position != 0)
		r = refresh_until(self->fs, reply.position, &caller, self->err);
	waiting_shield(false);
	if (r < 0)
		return is_unanswered(r) && check_wanted(self) < 0 ? check_wanted(self) : r;
	*ret = reply.result;
	if (reply.error.code < 0 && reply.error.text[0] != '\0')
		return reterr_set(self->err, reply.error.code, "%s", reply.error.text);
	return reply.error.code;
}

/* ---- Under the lock, which is released during an exchange ------------------------------------ */

static int exchange(struct sending *self, const struct update *update, uint64_t *ret)
{
	struct client *client = self->client;
	struct buf bytes = spare_buf_take(&client->spare, UPDATE_SIZE_MAX);

	mutex_unlock(&client->lock);
	client->exchanges++;
	const int r = send_until_answered(self, update, &bytes, ret);
	client->exchanges--;
	mutex_lock(&client->lock);
	spare_buf_put(&client->spare, &bytes);
	return r;
}

static int request_registration(struct sending *self, uint64_t *ret)
{
	struct client *client = self->client;
	int r;

	client->is_registering = true;
	do
		r = exchange(self, &(struct update){.kind = UPDATE_REGISTER}, ret);
	while (r == -EBUSY && (r = await_change(self, RESEND_MS)) == 0);
	client->is_registering = false;
	(void)pthread_cond_broadcast(&client->changed);
	return r;
}

static int ensure_registration(struct sending *self)
{
	struct client *client = self->client;
	uint64_t registration = 0;
	int r = 0;

	while (r == 0 && client->is_registering)
		r = await_change(self, POLL_MS);
	if (r < 0 || client->standing == REGISTERED)
		return r;
	r = lock_table_retire(self->fs->locks, client->registration, self->err);
	if (r == 0)
		r = request_registration(self, &registration);
	if (r == 0) {
		client->registration = registration;
		client->standing = REGISTERED;
	}
	return r;
}

/* Returns UPDATE_SLOTS if there is none. */
static uint32_t find_slot(const struct client *client, enum slot_state state)
{
	uint32_t slot = 0;

	while (slot < UPDATE_SLOTS && client->slots[slot].state != state)
		slot++;
	return slot;
}

static void set_state(struct client *client, uint32_t slot, enum slot_state state)
{
	mutex_assert_held(&client->lock);
	client->slots[slot].state = state;
	client->slots[slot].request = nullptr;
	client->has_abandoned = find_slot(client, SLOT_ABANDONED) < UPDATE_SLOTS ||
				find_slot(client, SLOT_FENCING) < UPDATE_SLOTS;
	(void)pthread_cond_broadcast(&client->changed);
}

static int fence(struct sending *self, uint32_t slot)
{
	struct client *client = self->client;
	const struct update nothing = {.kind = UPDATE_NOTHING,
				       .slot = slot,
				       .registration = client->slots[slot].registration,
				       .sequence = ++client->sequence};
	struct sending quietly = *self;
	uint64_t unused;

	quietly.err = nullptr; /* any reply will do */
	set_state(client, slot, SLOT_FENCING);
	const int r = exchange(&quietly, &nothing, &unused);
	const bool failed = is_unanswered(r) || r == -ENOMEM;
	set_state(client, slot, failed ? SLOT_ABANDONED : SLOT_FREE);
	return failed ? r : 0;
}

/* The kernel goes on as soon as a caller is killed, before its worker abandons the update. */
static bool is_unsettled(const struct client *client)
{
	for (const struct slot *slot = client->slots; slot < client->slots + UPDATE_SLOTS; slot++)
		if (slot->state == SLOT_FENCING ||
		    (slot->request && request_interrupted(slot->request)))
			return true;
	return false;
}

/* A request leaves one free. Once postponed, it keeps its own, and may then have to send a buffer. */
static bool has_slot_for(const struct sending *self)
{
	unsigned count = 0;

	for (uint32_t slot = 0; slot < UPDATE_SLOTS; slot++)
		count += self->client->slots[slot].state == SLOT_FREE;
	return count > (self->request ? 1U : 0U);
}

/* Gives UPDATE its slot and numbers. It takes two, in case it carries a write. */
static int begin(struct sending *self, struct update *update)
{
	struct client *client = self->client;
	int r = check_wanted(self);

	while (r == 0) {
		const uint32_t abandoned = find_slot(client, SLOT_ABANDONED);
		update->slot = find_slot(client, SLOT_FREE);
		if (abandoned < UPDATE_SLOTS)
			r = fence(self, abandoned);
		else if (client->standing != REGISTERED)
			r = ensure_registration(self);
		else if (!has_slot_for(self) || is_unsettled(client))
			r = await_change(self, POLL_MS);
		else
			break;
	}
	if (r < 0)
		return r;
	client->sequence += 2;
	update->sequence = client->sequence;
	update->registration = client->registration;
	client->slots[update->slot] = (struct slot){SLOT_BUSY, client->registration, nullptr};
	return 0;
}

/* Resumes UPDATE if it has a sequence number, which it keeps for as long as it has its slot. */
static int run(struct sending *self, struct update *update, uint64_t *ret)
{
	struct client *client = self->client;
	int r;

	do {
		r = update->sequence ? 0 : begin(self, update);
		if (r < 0)
			return r;
		client->slots[update->slot].request = self->request;
		r = exchange(self, update, ret);
		if (is_unanswered(r))
			return r;
		if (r == -ERR_UNREGISTERED && update->registration == client->registration)
			client->standing = UNREGISTERED;
		set_state(client, update->slot, SLOT_FREE);
		update->sequence = 0;
	} while (r == -ERR_UNREGISTERED);
	return r;
}

static void abandon(struct client *client, struct update *update)
{
	if (update->sequence != 0)
		set_state(client, update->slot, SLOT_ABANDONED);
	update->sequence = 0;
}

/* ---- Requests that a role change postpones, also under the lock ------------------------------ */

static struct parked **find_parked(struct client *client, uint64_t unique)
{
	struct parked **link = &client->parked;

	while (*link && (*link)->unique != unique)
		link = &(*link)->next;
	return link;
}

static void drop_parked(struct client *client, struct parked **link)
{
	struct parked *parked = *link;

	if (!parked)
		return;
	abandon(client, &parked->pending);
	*link = parked->next;
	free(parked);
}

/* Lets REQUEST be served again, and takes over the slot of PENDING, which may be nullptr. */
static void park(struct client *client, struct fs_request *request, struct update *pending)
{
	const uint64_t unique = protocol_unique(workers_request());
	struct parked **link = find_parked(client, unique);

	if (!client->resumes || (!*link && !(*link = calloc(1, sizeof(**link)))))
		return;
	struct parked *parked = *link;
	parked->unique = unique;
	parked->role = client->role;
	if (request->progress.has_finished)
		parked->progress = request->progress;
	if (pending && pending->sequence != 0 && !update_is_idempotent(pending->kind)) {
		abandon(client, &parked->pending);
		parked->pending = *pending;
		set_state(client, pending->slot, SLOT_BUSY);
		pending->sequence = 0;
	}
	request->progress.is_resumable = true;
}

/* Returns true if an earlier role has finished UPDATE. Otherwise the update may get its slot back. */
static bool unpark(struct client *client, struct update *update, uint64_t *ret)
{
	struct parked *parked =
		client->parked ? *find_parked(client, protocol_unique(workers_request())) : nullptr;

	if (parked && parked->progress.has_finished && parked->progress.kind == update->kind) {
		*ret = parked->progress.result;
		parked->progress.has_finished = false;
		return true;
	}
	if (parked && parked->pending.sequence != 0 && parked->pending.kind == update->kind) {
		update->slot = parked->pending.slot;
		update->registration = parked->pending.registration;
		update->sequence = parked->pending.sequence;
		parked->pending.sequence = 0;
	}
	return false;
}

/* ---- Entry points ---------------------------------------------------------------------------- */

int client_update(struct fs_request *request, struct update *update, uint64_t *ret)
{
	struct client *client = request->fs->client;
	struct sending self = {request->fs, client, request, &request->err};
	uint64_t result = 0;

	request_block_unrepeatable(request);
	mutex_lock(&client->lock);
	const int r = unpark(client, update, &result) ? 0 : run(&self, update, &result);
	if (r == 0 && !update_is_idempotent(update->kind))
		request->progress = (struct request_progress){
			.has_finished = true, .kind = update->kind, .result = result};
	if (r == -ECANCELED)
		park(client, request, update);
	abandon(client, update);
	mutex_unlock(&client->lock);
	if (r == 0 && ret)
		*ret = result;
	return r;
}

int client_update_alone(struct fs *fs, struct update *update, uint64_t *ret, struct reterr *err)
{
	struct sending self = {.fs = fs, .client = fs->client, .err = err};
	uint64_t result = 0;

	mutex_lock(&fs->client->lock);
	const int r = run(&self, update, &result);
	abandon(fs->client, update);
	mutex_unlock(&fs->client->lock);
	if (r == 0 && ret)
		*ret = result;
	return r;
}

int client_send(struct fs *fs, struct update *update, struct reterr *err)
{
	struct sending self = {.fs = fs, .client = fs->client, .err = err};
	uint64_t unused;

	mutex_lock(&fs->client->lock);
	const int r = run(&self, update, &unused);
	mutex_unlock(&fs->client->lock);
	return r;
}

void client_abandon(struct client *client, struct update *update)
{
	mutex_lock(&client->lock);
	abandon(client, update);
	mutex_unlock(&client->lock);
}

int client_postpone(struct fs_request *request)
{
	struct client *client = request->fs->client;

	if (!client)
		return -ECANCELED;
	mutex_lock(&client->lock);
	park(client, request, nullptr);
	mutex_unlock(&client->lock);
	return -ECANCELED;
}

/* An update waits until either a leader answers or the role ends. */
int client_postpone_if_deposed(struct fs_request *request, int r)
{
	const struct reterr cause = request->err;

	if (!request->fs->client || (r != -EROFS && r != -ECANCELED))
		return r;
	const int probed =
		client_update(request, &(struct update){.kind = UPDATE_NOTHING}, nullptr);
	request->err = cause;
	return probed == -ECANCELED ? probed : r;
}

bool client_resumes(const struct fs_request *request, enum update_kind kind)
{
	struct client *client = request->fs->client;

	if (!client || !request->req)
		return false;
	mutex_lock(&client->lock);
	const struct parked *parked =
		client->parked ? *find_parked(client, protocol_unique(workers_request())) : nullptr;
	const bool resumes = parked &&
			     ((parked->progress.has_finished && parked->progress.kind == kind) ||
			      (parked->pending.sequence != 0 && parked->pending.kind == kind));
	mutex_unlock(&client->lock);
	return resumes;
}

bool client_has_parked(struct client *client)
{
	mutex_lock(&client->lock);
	const bool has_parked = client->parked != nullptr;
	mutex_unlock(&client->lock);
	return has_parked;
}

uint64_t client_registration(struct client *client)
{
	mutex_lock(&client->lock);
	const uint64_t registration = client->registration;
	mutex_unlock(&client->lock);
	return registration;
}

bool client_is_busy(const struct client *client)
{
	return client->exchanges > 0;
}

bool client_has_abandoned(const struct client *client)
{
	return client->has_abandoned;
}

uint64_t client_count_updates(const struct client *client)
{
	return atomic_load(&client->updates);
}

void client_stop(struct client *client, bool resumes)
{
	mutex_lock(&client->lock);
	client->resumes = resumes;
	atomic_store(&client->is_stopped, true);
	(void)pthread_cond_broadcast(&client->changed);
	mutex_unlock(&client->lock);
}

bool client_will_resume(struct client *client)
{
	if (!client)
		return false;
	mutex_lock(&client->lock);
	const bool resumes = client->resumes;
	mutex_unlock(&client->lock);
	return resumes;
}

bool client_resume(struct client *client)
{
	mutex_lock(&client->lock);
	const bool resumes = client->resumes;
	if (!resumes && client->standing == REGISTERED)
		client->standing = GIVEN_UP;
	client->role++;
	atomic_store(&client->is_stopped, false);
	mutex_unlock(&client->lock);
	return resumes;
}

/* A further registration ends it, and is never used. */
void client_end_given_up(struct fs *fs)
{
	struct client *client = fs->client;
	struct sending self = {.fs = fs, .client = client};
	uint64_t unused;

	mutex_lock(&client->lock);
	if (client->standing == GIVEN_UP && !client->is_registering &&
	    request_registration(&self, &unused) == 0)
		client->standing = UNREGISTERED;
	mutex_unlock(&client->lock);
}

void client_forget(struct client *client, uint64_t unique)
{
	mutex_lock(&client->lock);
	drop_parked(client, find_parked(client, unique));
	mutex_unlock(&client->lock);
}

void client_repeated(struct client *client, uint64_t unique)
{
	mutex_lock(&client->lock);
	struct parked **link = find_parked(client, unique);
	if (*link && (*link)->role != client->role)
		drop_parked(client, link);
	mutex_unlock(&client->lock);
}
