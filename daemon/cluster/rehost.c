/*
 * A resized machine looks like a clone, whose original may still run. Either proof excludes that:
 *
 *   by the bucket   The store was closed, so no original was mounted when the disk was copied. None
 *                   was mounted since, because each mount claims the bucket.
 *   by the peers    This machine has the member's address, and the others have no connection to that
 *                   member. The other voters hold all data, so nothing relies on what an original may
 *                   have acknowledged or voted for. They record the new hardware, and refuse the
 *                   original from then on.
 */
#include "daemon/cluster/rehost.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/clock.h"
#include "base/fd.h"
#include "base/hash.h"
#include "base/io.h"
#include "cluster/admin/control_client.h"
#include "cluster/admin/peer_list.h"
#include "cluster/cluster.h"
#include "cluster/consensus/state.h"
#include "cluster/format/machine_table.h"
#include "cluster/transport/identity.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/identity.h"
#include "process/child.h"
#include "process/log.h"
#include "store/attach/attach.h"
#include "store/config/options.h"
#include "store/lock_owner.h"
#include "store/store.h"

/* How the store left its old hardware. The lock file tells that only until the next attempt. */
constexpr char NOTE_FILE[] = "rehost";
static const char closed_note[] = "closed\n", open_note[] = "open\n";

constexpr int TIMEOUT_S = 60;
constexpr int PEERS_WAIT_MS = 10000;
constexpr int PEERS_POLL_MS = 250;
constexpr int ANSWER_MS = 5000;

struct rehost {
	const char *path;
	int directory;
	const struct options *options;
	struct store_description description;
	struct store store; /* locked */
	bool closed;        /* on the old hardware */
};

static int prove_by_bucket(struct rehost *self, const struct store_attach_candidate *candidate,
			   struct reterr *err)
{
	const struct settings *settings = &self->options->settings;

	if (!settings->cloud && self->description.in_cloud)
		return reterr_set(err, -ESTALE, "this mount does not use the store's bucket");
	if (!settings->cloud) /* a copy could disturb no other store */
		return 0;
	if (!self->closed)
		return reterr_set(err, -ESTALE, "it was not unmounted before the change");
	int r = store_open_with_cloud(&self->store, STORE_CLOUD_LOOK,
				      &(struct engine_options){.read_only = true}, err);
	if (r == 0)
		r = store_attach_check(&self->store, candidate, err);
	(void)store_shut(&self->store, 0, nullptr);
	return r;
}

/* Two voters without etcd commit and elect only together, so each has all data, with or without a leader. */
static bool can_testify(const struct member_state *state, const struct cluster_status *peer)
{
	if (peer->term < state->term)
		return false;
	return peer->role == CLUSTER_LEADER ||
	       (peer->leader == 0 && peer->count == 2 && peer->members[0].member.votes &&
		peer->members[1].member.votes && state->config.etcd.urls[0] == '\0');
}

static bool find_witness(const struct identity *identity, const struct member_state *state,
			 struct cluster_status *ret)
{
	static const struct control_request request = {.type = CONTROL_STATUS};
	CLEANUP(buf_done) struct buf answer = {};

	for (unsigned i = 0; i < state->config.count; i++) {
		const struct member *peer = &state->config.members[i];
		if (peer->node != identity->node &&
		    control_call(identity, peer->address, peer->node, &request, &answer, nullptr) ==
			    0 &&
		    control_read_status(buf_slice(&answer), ret) == 0 && can_testify(state, ret))
			return true;
	}
	return false;
}

/* Whether the voters that are CHOSEN, by their index in STATUS, are a majority or all but SELF. */
static bool are_enough(const struct cluster_status *status, uint32_t self, const bool *chosen)
{
	unsigned voters = 0, others = 0, count = 0;

	for (unsigned i = 0; i < status->count; i++) {
		const struct member *member = &status->members[i].member;
		const bool is_other = member->votes && member->node != self;
		voters += member->votes;
		others += is_other;
		count += is_other && chosen[i];
	}
	return count == others || count > voters / 2;
}

static int check_peers(const struct identity *identity, const struct member_state *state,
		       struct cluster_status *status, struct reterr *err)
{
	bool current[MEMBERS_MAX] = {};

	if (!find_witness(identity, state, status))
		return reterr_set(err, -EAGAIN, "the other members have no leader");
	for (unsigned i = 0; i < status->count; i++) {
		const struct cluster_member_status *one = &status->members[i];
		if (one->member.node == identity->node && one->connected)
			return reterr_set(err, -EAGAIN, "this member is running elsewhere");
		current[i] = status->count == 2 || one->member.node == status->leader ||
			     (one->connected && one->in_sync && one->behind == 0);
	}
	if (!are_enough(status, identity->node, current))
		return reterr_set(err, -EAGAIN, "too few of the other members have all data");
	return 0;
}

static int await_peers(const struct identity *identity, const struct member_state *state,
		       struct cluster_status *status, struct reterr *err)
{
	const uint64_t until_ms = clock_now_ms() + PEERS_WAIT_MS;

	while (clock_now_ms() < until_ms) {
		if (check_peers(identity, state, status, nullptr) == 0)
			return 0;
		clock_sleep_ms(PEERS_POLL_MS);
	}
	return check_peers(identity, state, status, err);
}

static int send_table(const struct identity *identity, const struct member *peer,
		      const struct machine_table *table, struct reterr *err)
{
	CLEANUP(buf_done) struct buf encoded = {.max = MACHINE_TABLE_SIZE_MAX};
	CLEANUP(buf_done) struct buf answer = {};

	if (machine_table_write(table, &encoded) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	const struct control_request request = {.type = CONTROL_REHOST,
						.payload = buf_slice(&encoded)};
	return control_ask(identity, peer, &request, ANSWER_MS, &answer, err);
}

/* Afterwards every majority has a member that refuses the original. */
static int fence_original(const struct identity *identity, const struct cluster_status *status,
			  const struct machine_table *table, struct reterr *err)
{
	bool recorded[MEMBERS_MAX] = {};
	struct reterr why = {};

	for (unsigned i = 0; i < status->count; i++) {
		const struct member *peer = &status->members[i].member;
		if (peer->node == identity->node)
			continue;
		const int r = send_table(identity, peer, table, &why);
		if (r == -EPROTO) /* asking the others could fence the clone that came first */
			return reterr_set(err, r, "%s", why.text);
		recorded[i] = r == 0;
	}
	if (are_enough(status, identity->node, recorded))
		return 0;
	return reterr_set(
		err, -EAGAIN,
		"too few of the other members have recorded the new hardware, which older "
		"versions cannot: %s",
		why.text);
}

static int prove_by_peers(const struct identity *identity, const struct member_state *state,
			  const struct machine_table *table, struct reterr *err)
{
	struct cluster_status status = {};
	struct peer_list own = {};

	if (peer_list_add(&own, identity->address, nullptr) < 0 ||
	    peer_list_find_local(&own, nullptr) < 0)
		return reterr_set(err, -EADDRNOTAVAIL, "%s is not an address of this machine",
				  identity->address);
	int r = await_peers(identity, state, &status, err);
	if (r == 0)
		r = fence_original(identity, &status, table, err);
	/* The original may have acknowledged data between those two steps. */
	return r < 0 ? r : await_peers(identity, state, &status, err);
}

/* The table is saved last, so an attempt that is repeated makes the same claim. */
static int move_member(const struct rehost *self, const struct identity *identity,
		       const struct member_state *state, struct reterr *err)
{
	struct disk *disk = self->store.disk;
	struct disk_identity here = {};
	struct machine_table table;

	int r = machine_table_load(identity, &table, err);
	if (r == 0)
		r = disk->ops->identity(disk, &here);
	if (r == 0)
		r = machine_table_advance(&table, identity->node, hash64_of(&here, sizeof(here)));
	if (r == 0 && !self->options->same_machine)
		r = prove_by_peers(identity, state, &table, err);
	return r < 0 ? r : machine_table_save(identity, &table, err);
}

static int prove(struct rehost *self, struct reterr *err)
{
	struct store_attach_candidate candidate = {.intent = ATTACH_WRITE, .needs_history = true};
	const struct options *options = self->options;
	struct member_state state;
	struct identity identity;

	if (self->description.role != STORE_MEMBER)
		return options->same_machine ? 0 : prove_by_bucket(self, &candidate, err);
	int r = identity_read(self->path, &identity, err);
	if (r == 0)
		r = state_read(identity.directory, &state, err);
	if (r < 0)
		return r;
	if (state.config.count > 1)
		return move_member(self, &identity, &state, err);
	candidate.cluster = identity.cluster;
	candidate.term = state.term;
	return options->same_machine ? 0 : prove_by_bucket(self, &candidate, err);
}

/* Sets self->closed by the note, which the first attempt takes from the LAST owner of the lock. */
static int recall(struct rehost *self, const struct lock_owner *last)
{
	CLEANUP(buf_done) struct buf note = {.max = 2 * sizeof(closed_note)};
	const char *text = last->closed ? closed_note : open_note;
	const int r = io_read_file(self->directory, NOTE_FILE, &note);

	if (r == -ENOENT) {
		self->closed = last->closed;
		return io_replace_file(self->directory, NOTE_FILE, text, strlen(text), 0600);
	}
	self->closed = note.size == strlen(closed_note) &&
		       memcmp(note.data, closed_note, note.size) == 0;
	return r;
}

static void forget(const struct rehost *self)
{
	if (!self->options->read_only && unlinkat(self->directory, NOTE_FILE, 0) == 0)
		(void)io_sync_dir(self->directory);
}

/* Such a store needs no proof. Like any copy, it claims the bucket before it serves. */
static bool takes_over(const struct rehost *self)
{
	const struct options *options = self->options;

	return (options->take_over || options->take_back) && !options->same_machine &&
	       self->description.role != STORE_MEMBER;
}

static int decide(struct rehost *self, struct reterr *err)
{
	struct lock_owner last = {};

	(void)lock_owner_find(self->path, &last);
	if (store_lock(&self->store, true, nullptr) < 0)
		return 0; /* the mount reports it */
	int r = recall(self, &last);
	if (self->options->read_only || takes_over(self))
		return 0;
	if (r == 0)
		r = prove(self, err);
	if (r == 0)
		r = identity_rehost(self->store.disk, err);
	if (r < 0)
		return r;
	forget(self);
	log_warning("'%s' is on new hardware, and continues as the only current store", self->path);
	return 0;
}

/* Runs in a child: the daemon must inherit no thread or TLS state. */
static int open_and_decide(void *arg, struct reterr *err)
{
	struct rehost *self = arg;

	int r = store_begin(self->path, &self->options->settings, STORE_FOR_DISK, err,
			    &self->store);
	if (r == 0)
		r = decide(self, err);
	store_abandon(&self->store);
	return r;
}

/* Only a member and the owner of a bucket are bound to their hardware. */
static bool needs_proof(struct rehost *self)
{
	const enum store_role role = self->description.role;
	struct store store;

	if (!self->description.moved || (role != STORE_MEMBER && role != STORE_OWNER) ||
	    store_begin(self->path, nullptr, STORE_FOR_DISK, nullptr, &store) < 0)
		return false;
	const bool needs = identity_is_rehosted(store.disk);
	store_abandon(&store);
	return needs;
}

void rehost_store(const char *path, const struct options *options)
{
	if (store_is_memory(path))
		return;
	CLEANUP(fd_close) int directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	struct rehost self = {.path = path, .directory = directory, .options = options};
	struct reterr err = {};

	if (directory < 0 || store_describe_at(path, &self.description, nullptr) < 0)
		return; /* the mount reports it */
	if (!needs_proof(&self)) {
		forget(&self);
		return;
	}
	const int r = child_call(open_and_decide, &self, TIMEOUT_S, &err);
	if (r < 0)
		log_warning("'%s' is on new hardware. If this machine is not a clone, mount it "
			    "once with -o same_machine. The automatic check failed: %s",
			    path, store_why(&err, r));
}
