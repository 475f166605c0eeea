/* Members with all their threads, in one process: connections and stores are in memory. */
#include <check.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/model/errors.h"
#include "cluster/consensus/state.h"
#include "cluster/peers/peers.h"
#include "cluster/run.h"
#include "cluster/runtime/wake.h"
#include "cluster/services/services.h"
#include "cluster/sharing.h"
#include "tests/lib/model/sink_model.h"
#include "tests/lib/temp_dir.h"
#include "tests/lib/wait.h"
#include "tests/unit/cluster/memory_net.h"

/* The timeout of every wait: enough for a machine that is a hundred times slower. */
constexpr int PATIENCE_MS = 120000;
constexpr int NODES = 4;
constexpr int ANYBODY = 0;

/*
 * Only this member can call the others, so only it can be elected. A thread that is stalled for CORE_ELECTION_MS causes an
 * election, which a test must rule out if it gives each member a part to play.
 */
static atomic_uint candidate;

/* A member and a stand-in for its daemon, which reopens the store on each role change. */
struct node {
	struct world *world;
	struct cluster *cluster;
	struct sink_model store;
	struct identity identity;
	pthread_t thread;
	enum cluster_role role; /* of the store; under LOCK of the world, as the next two */
	bool due, ends;
	uint64_t segments;
	atomic_bool removed; /* it was told so */
};

struct world {
	char directory[TEMP_DIR_SIZE];
	struct memory_hub hub;
	struct mutex lock;
	pthread_cond_t moved;
	struct node nodes[NODES + 1]; /* by number */
};

/* ---- Members --------------------------------------------------------------------------------- */

static void role_changed(void *arg)
{
	struct node *node = arg;

	mutex_lock(&node->world->lock);
	node->due = true;
	(void)pthread_cond_broadcast(&node->world->moved);
	mutex_unlock(&node->world->lock);
}

static void report(void *arg, const struct reterr *event)
{
	struct node *node = arg;

	if (event->code == -ENOENT)
		atomic_store(&node->removed, true);
	(void)fprintf(stderr, "member %u: %s\n", node->identity.node, event->text);
}

static void attach(struct node *node)
{
	enum cluster_role role = cluster_role(node->cluster);

	cluster_attach(node->cluster, role, &node->store.source,
		       role == CLUSTER_LEADER ? nullptr : &node->store.sink);
	mutex_lock(&node->world->lock);
	node->role = role;
	(void)pthread_cond_broadcast(&node->world->moved);
	mutex_unlock(&node->world->lock);
}

static void *serve(void *arg)
{
	struct node *node = arg;
	struct world *world = node->world;

	mutex_lock(&world->lock);
	while (!node->ends) {
		if (!node->due) {
			wait_until(&world->moved, &world->lock, UINT64_MAX);
			continue;
		}
		node->due = false;
		node->role = CLUSTER_FOLLOWER;
		mutex_unlock(&world->lock);
		cluster_detach(node->cluster);
		attach(node);
		mutex_lock(&world->lock);
	}
	mutex_unlock(&world->lock);
	return nullptr;
}

static int dial_if_candidate(void *arg, const struct member *to, struct link **ret,
			     struct reterr *err)
{
	const struct memory_port *from = arg;
	const unsigned only = atomic_load(&candidate);

	if (only != ANYBODY && only != from->node)
		return reterr_set(err, -ECONNREFUSED, "another member is to be the leader");
	return memory_dial(arg, to, ret, err);
}

static void start(struct node *node)
{
	const struct cluster_options options = {
		.role_changed = role_changed, .report = report, .arg = node};
	struct net net = memory_net(&node->world->hub, node->identity.node);
	struct reterr err = {};

	net.dial = dial_if_candidate;
	node->ends = node->due = false;
	int r = cluster_run(&options, &node->identity, &net, &err, &node->cluster);
	ck_assert_msg(r == 0, "%s", err.text);
	attach(node);
	ck_assert_int_eq(pthread_create(&node->thread, nullptr, serve, node), 0);
}

static void stop(struct node *node)
{
	if (!node->cluster)
		return;
	mutex_lock(&node->world->lock);
	node->ends = true;
	(void)pthread_cond_broadcast(&node->world->moved);
	mutex_unlock(&node->world->lock);
	(void)pthread_join(node->thread, nullptr);
	node->role = CLUSTER_FOLLOWER; /* Until it has ended, its thread may set another role. */
	cluster_detach(node->cluster);
	cluster_close(node->cluster);
	node->cluster = nullptr;
}

static void place(struct node *node, const struct cluster_config *config)
{
	struct member_state state = {.config = *config};
	struct reterr err;

	(void)snprintf(node->identity.directory, sizeof(node->identity.directory), "%s/%u",
		       node->world->directory, node->identity.node);
	ck_assert_int_eq(mkdir(node->identity.directory, 0700), 0);
	ck_assert_int_eq(state_write(node->identity.directory, &state, &err), 0);
}

static struct member member_of(const struct node *node)
{
	struct member member = {.node = node->identity.node, .votes = true};

	member.store.bytes[0] = (uint8_t)node->identity.node;
	(void)snprintf(member.address, sizeof(member.address), "node%u:1", node->identity.node);
	return member;
}

/* The first COUNT are members. Only LEADER can be elected, unless it is ANYBODY. */
static struct world *begin(unsigned count, unsigned leader)
{
	struct world *world = calloc(1, sizeof(*world));
	struct cluster_config config = {.number = 1, .node_last = count, .count = count};

	ck_assert_ptr_nonnull(world);
	atomic_store(&candidate, leader);
	temp_dir_make(world->directory);
	memory_hub_init(&world->hub);
	mutex_init(&world->lock, "test");
	cond_init_monotonic(&world->moved);
	for (uint32_t i = 1; i <= NODES; i++) {
		struct node *node = &world->nodes[i];
		node->world = world;
		node->identity.node = i;
		sink_model_init(&node->store);
		if (i <= count)
			config.members[i - 1] = member_of(node);
	}
	for (unsigned i = 1; i <= count; i++)
		place(&world->nodes[i], &config);
	for (unsigned i = 1; i <= count; i++)
		start(&world->nodes[i]);
	return world;
}

static void end(struct world *world)
{
	for (unsigned i = 1; i <= NODES; i++) {
		stop(&world->nodes[i]);
		sink_model_done(&world->nodes[i].store);
	}
	temp_dir_remove(world->directory);
	free(world);
}

/* ---- What a program does --------------------------------------------------------------------- */

/* Waits for a leader other than OTHER. */
static struct node *leader_besides(struct world *world, const struct node *other)
{
	uint64_t until_ms = clock_now_ms() + PATIENCE_MS;
	struct node *leader = nullptr;

	mutex_lock(&world->lock);
	while (!leader && clock_now_ms() < until_ms) {
		for (unsigned i = 1; i <= NODES && !leader; i++)
			if (&world->nodes[i] != other && world->nodes[i].role == CLUSTER_LEADER)
				leader = &world->nodes[i];
		if (!leader)
			wait_until(&world->moved, &world->lock, until_ms);
	}
	mutex_unlock(&world->lock);
	ck_assert_msg(leader, "there is no leader");
	return leader;
}

/* Appends a new segment, and says in RET what to wait for. */
static void write_bytes(struct node *node, size_t size, struct remote_length *ret)
{
	struct source_segment segment = {.node = node->identity.node,
					 .created_ns = ++node->segments};
	struct segment_sink *sink = &node->store.sink;
	uint8_t *data = malloc(size);

	ck_assert_ptr_nonnull(data);
	memset(data, (int)node->segments, size);
	store_le32(segment.uuid.bytes, segment.node);
	store_le64(segment.uuid.bytes + 8, segment.created_ns);
	ck_assert_int_eq(sink->ops->append(sink, &segment, data, size, 0, nullptr), 0);
	ck_assert_int_eq(sink->ops->commit(sink, nullptr), 0);
	*ret = (struct remote_length){.segment = segment.uuid, .length = size};
	free(data);
}

static int keep(struct node *node, const struct remote_length *length, struct reterr *err)
{
	struct remote_keeper *keeper = cluster_barrier(node->cluster);

	return keeper->ops->wait_bytes(keeper, length, 1, nullptr, err);
}

/* A slow machine can cause an election at any time. LEADER is then set to the winner. */
static bool was_deposed(struct node **leader, int r, const struct reterr *err)
{
	if (r != -EROFS && r != -ECANCELED) {
		ck_assert_msg(r == 0, "%s", err->text);
		return false;
	}
	*leader = leader_besides((*leader)->world, nullptr);
	return true;
}

static void write_and_keep(struct node **leader, size_t size)
{
	struct remote_length length;
	struct reterr err = {};

	do
		write_bytes(*leader, size, &length);
	while (was_deposed(leader, keep(*leader, &length, &err), &err));
}

static int publish_once(struct node *node, struct reterr *err)
{
	struct remote_keeper *keeper = cluster_barrier(node->cluster);
	struct source_root root;

	node->store.source.ops->root(&node->store.source, &root);
	root.seq++;
	root.time_ns = root.seq;
	ck_assert_int_eq(node->store.sink.ops->root_put(&node->store.sink, &root, nullptr), 0);
	return keeper->ops->wait_root(keeper, root.seq, nullptr, err);
}

static void publish(struct node **leader)
{
	struct reterr err = {};

	while (was_deposed(leader, publish_once(*leader, &err), &err))
		;
}

/* Whether TO has all that FROM has, while both go on. */
static bool has_all(struct node *to, struct node *from, struct reterr *err)
{
	struct node *first = to < from ? to : from, *second = to < from ? from : to;

	pthread_mutex_lock(&first->store.lock);
	if (first != second)
		pthread_mutex_lock(&second->store.lock);
	bool has = sink_model_has_all(&to->store, &from->store, err);
	if (first != second)
		pthread_mutex_unlock(&second->store.lock);
	pthread_mutex_unlock(&first->store.lock);
	return has;
}

static void wait_for_copy(struct node *from, struct node *to)
{
	uint64_t until_ms = clock_now_ms() + PATIENCE_MS;
	struct reterr err = {};

	for (;;) {
		uint64_t began_ms = clock_now_ms();
		if (has_all(to, from, &err))
			return;
		ck_assert_msg(clock_now_ms() < until_ms, "%s", err.text);
		let_time_pass_us((1 + 4 * (clock_now_ms() - began_ms)) * 1000,
				 "nothing arrives while the stores are compared");
	}
}

/* ---- Tests ----------------------------------------------------------------------------------- */

START_TEST(one_member_writes_at_once)
{
	struct world *world = begin(1, ANYBODY);

	ck_assert_int_eq(world->nodes[1].role, CLUSTER_LEADER);
	struct node *leader = &world->nodes[1];
	write_and_keep(&leader, 1000);
	publish(&leader);
	end(world);
}
END_TEST

/* A deleted segment is never replicated. Its wait must end, and so must the next segment's. */
START_TEST(a_removed_segment_is_not_waited_for)
{
	struct world *world = begin(1, ANYBODY);
	struct remote_keeper *keeper = cluster_barrier(world->nodes[1].cluster);
	const struct remote_length lengths[] = {
		{.segment = {.bytes = {1}}, .length = 5},
		{.segment = {.bytes = {2}}, .length = 7},
	};

	ck_assert_int_eq(world->nodes[1].role, CLUSTER_LEADER);
	ck_assert_int_eq(keeper->ops->wait_bytes(keeper, lengths, 2, nullptr, nullptr), 0);
	end(world);
}
END_TEST

START_TEST(three_members_converge)
{
	struct world *world = begin(3, ANYBODY);
	struct node *leader = leader_besides(world, nullptr);

	for (unsigned i = 0; i < 20; i++)
		write_and_keep(&leader, 1000 * i + 1);
	publish(&leader);
	write_and_keep(&leader, 9 << 20);
	for (unsigned i = 1; i <= 3; i++)
		wait_for_copy(leader, &world->nodes[i]);
	end(world);
}
END_TEST

START_TEST(another_member_takes_over)
{
	struct world *world = begin(3, ANYBODY);
	struct node *first = leader_besides(world, nullptr);

	write_and_keep(&first, 5000);
	publish(&first);
	stop(first);
	struct node *second = leader_besides(world, first);
	ck_assert(has_all(second, first, nullptr));
	write_and_keep(&second, 3000);
	publish(&second);
	start(first);
	wait_for_copy(second, first);
	end(world);
}
END_TEST

/* Whether TO answers a LEAD for TERM on a connection from FROM. */
static bool is_accepted_as_leader(struct node *from, const struct node *to, uint64_t term)
{
	CLEANUP(buf_done) struct buf bytes = {.max = LINK_FRAME_MAX};
	const struct member member = {.node = to->identity.node};
	struct message message = {.type = MESSAGE_LEAD, .term = term};
	struct link *link;

	while (memory_dial(&from->world->hub.ports[from->identity.node], &member, &link, nullptr) <
	       0)
		poll_pause();
	ck_assert_int_eq(machines_handshake(from->cluster, link, nullptr, nullptr), 0);
	ck_assert_int_eq(frame_send(link, &message, (struct slice){}, nullptr), 0);
	int r = frame_receive(link, PATIENCE_MS, &bytes, &message, nullptr);
	link->ops->free(link);
	return r == 0 && message.type != MESSAGE_REFUSED;
}

/* Only a removal that is not known to be committed can have been undone. */
static void forget_commit(struct node *node)
{
	mutex_lock(&node->cluster->lock);
	node->cluster->core.commit.config_term = 0;
	mutex_unlock(&node->cluster->lock);
}

static struct cluster_config join(struct world *world, struct node *leader, uint32_t number)
{
	struct node *node = &world->nodes[number];
	struct member member = member_of(node);
	struct cluster_config config;
	struct reterr err = {};

	int r = cluster_add(leader->cluster, &member, &config, &err);
	ck_assert_msg(r == 0, "%s", err.text);
	ck_assert_uint_eq(config.node_last, number);
	ck_assert_int_eq(cluster_add(leader->cluster, &member, &config, &err), -EEXIST);
	place(node, &config);
	start(node);
	return config;
}

static void wait_for_vote(struct node *leader, uint32_t node)
{
	uint64_t until_ms = clock_now_ms() + PATIENCE_MS;
	bool votes = false;

	while (!votes) {
		struct cluster_status status;
		cluster_status(leader->cluster, &status);
		for (unsigned i = 0; i < status.count; i++)
			votes |= status.members[i].member.node == node &&
				 status.members[i].member.votes;
		ck_assert_msg(clock_now_ms() < until_ms, "member %u gets no vote", node);
		poll_pause();
	}
}

static bool is_in_sync_with(struct node *node, const struct cluster_config *config)
{
	mutex_lock(&node->cluster->lock);
	bool in_sync = cluster_config_compare(&node->cluster->core.state.config, config) == 0;
	mutex_unlock(&node->cluster->lock);
	return in_sync;
}

/* Waits until all members have LEADER's configuration, and so are connected and electable. */
static void wait_in_sync(struct node *leader)
{
	uint64_t until_ms = clock_now_ms() + PATIENCE_MS;

	mutex_lock(&leader->cluster->lock);
	const struct cluster_config config = leader->cluster->core.state.config;
	mutex_unlock(&leader->cluster->lock);
	for (unsigned i = 0; i < config.count; i++) {
		struct node *node = &leader->world->nodes[config.members[i].node];
		while (!is_in_sync_with(node, &config)) {
			ck_assert_msg(clock_now_ms() < until_ms, "member %u stays behind",
				      node->identity.node);
			poll_pause();
		}
	}
}

START_TEST(a_cluster_grows_and_shrinks)
{
	struct world *world = begin(1, 1);
	struct node *first = &world->nodes[1];
	struct reterr err = {};

	write_and_keep(&first, 3 << 20);
	publish(&first);
	for (uint32_t i = 2; i <= 3; i++) {
		(void)join(world, first, i);
		wait_for_vote(first, i);
		wait_for_copy(first, &world->nodes[i]);
	}
	ck_assert_int_eq(cluster_remove(first->cluster, 1, &err), -EBUSY);
	ck_assert_int_eq(cluster_remove(first->cluster, 9, &err), -ENOENT);
	ck_assert_int_eq(cluster_remove(world->nodes[2].cluster, 3, &err), -ERR_NOT_LEADER);
	wait_in_sync(first);
	stop(first);
	atomic_store(&candidate, 2);
	struct node *second = leader_besides(world, first);
	int r;
	while ((r = cluster_remove(second->cluster, 1, &err)) == -EAGAIN)
		poll_pause();
	ck_assert_msg(r == 0, "%s", err.text);
	write_and_keep(&second, 100);

	atomic_store(&candidate, ANYBODY);
	start(first);
	uint64_t until_ms = clock_now_ms() + PATIENCE_MS;
	while (!atomic_load(&first->removed)) {
		ck_assert_msg(clock_now_ms() < until_ms, "the removed member is not told");
		poll_pause();
	}

	/* It can lead only if its removal was undone, which another member has to confirm. */
	const struct cluster_status undone = {.leader = 1, .term = 1000};
	ck_assert(!is_accepted_as_leader(first, second, undone.term));
	cluster_heard_status(second->cluster, &undone);
	ck_assert(!is_accepted_as_leader(first, second, undone.term + 1));
	stop(&world->nodes[3]);
	until_ms = clock_now_ms() + PATIENCE_MS;
	do { /* it learns of the commit again until it misses member 3 */
		ck_assert_msg(clock_now_ms() < until_ms, "the confirmed leader is not followed");
		poll_pause();
		forget_commit(second);
	} while (!is_accepted_as_leader(first, second, undone.term));
	end(world);
}
END_TEST

/* A stalled follower and one with a full disk delay no other member, and catch up later. */
START_TEST(a_hung_member_blocks_no_other)
{
	struct world *world = begin(3, 1);
	struct node *leader = leader_besides(world, nullptr);
	struct node *slow = &world->nodes[leader->identity.node % 3 + 1];

	write_and_keep(&leader, 10);
	mutex_lock(&slow->cluster->sink_lock);
	for (unsigned i = 0; i < 3; i++)
		write_and_keep(&leader, 4 << 20); /* more than may be on the way */
	mutex_unlock(&slow->cluster->sink_lock);
	wait_for_copy(leader, slow);

	pthread_mutex_lock(&slow->store.lock);
	slow->store.error = -ENOSPC;
	slow->store.calls_left = 0;
	pthread_mutex_unlock(&slow->store.lock);
	for (unsigned i = 0; i < 10; i++)
		write_and_keep(&leader, 1000);
	pthread_mutex_lock(&slow->store.lock);
	slow->store.calls_left = UINT64_MAX;
	pthread_mutex_unlock(&slow->store.lock);
	wait_for_copy(leader, slow);
	end(world);
}
END_TEST

/* ---- Waits that end without a majority ------------------------------------------------------- */

struct wait {
	pthread_t thread;
	struct node *node;
	struct remote_length length;
	atomic_bool gone;
	int result;
	struct reterr err;
};

static bool is_gone(void *arg)
{
	return atomic_load((atomic_bool *)arg);
}

static void *wait_for_majority(void *arg)
{
	struct wait *wait = arg;
	struct remote_keeper *keeper = cluster_barrier(wait->node->cluster);
	const struct remote_caller caller = {.gone = is_gone, .arg = &wait->gone};

	wait->result = keeper->ops->wait_bytes(keeper, &wait->length, 1, &caller, &wait->err);
	return nullptr;
}

/* LEADER will not step down for lack of a quorum. */
static void make_patient(struct node *leader)
{
	mutex_lock(&leader->cluster->lock);
	leader->cluster->core.election_ms = PATIENCE_MS;
	mutex_unlock(&leader->cluster->lock);
}

/* Partitions LEADER, and starts a quorum wait on it. */
static void begin_wait(struct node *leader, struct wait *wait)
{
	*wait = (struct wait){.node = leader};
	write_bytes(leader, 10, &wait->length);
	ck_assert_int_eq(pthread_create(&wait->thread, nullptr, wait_for_majority, wait), 0);
}

static void cut(struct node *node, bool is_cut)
{
	struct world *world = node->world;

	mutex_lock(&world->hub.lock);
	world->hub.ports[node->identity.node].cut = is_cut;
	mutex_unlock(&world->hub.lock);
	if (!is_cut)
		return;
	for (unsigned i = 1; i <= NODES; i++) {
		struct cluster *cluster = world->nodes[i].cluster;
		if (!cluster)
			continue;
		mutex_lock(&cluster->lock);
		for (unsigned j = 0; j < MEMBERS_MAX; j++) {
			struct link *link = cluster->clients[j].link;
			if (link && (&world->nodes[i] == node || link->peer == node->identity.node))
				link->ops->shut(link);
		}
		mutex_unlock(&cluster->lock);
	}
}

START_TEST(waits_end_when_they_cannot_succeed)
{
	struct world *world = begin(3, 1);
	struct node *leader = leader_besides(world, nullptr);
	struct remote_keeper *keeper = cluster_barrier(leader->cluster);
	struct wait left, deposed;

	write_and_keep(&leader, 10);
	wait_in_sync(leader); /* A link that is just being made would escape the cut. */
	make_patient(leader);
	cut(leader, true);
	atomic_store(&candidate, 2);
	begin_wait(leader, &left);
	begin_wait(leader, &deposed);
	atomic_store(&left.gone, true);
	keeper->ops->caller_left(keeper);
	(void)pthread_join(left.thread, nullptr);
	ck_assert_int_eq(left.result, -EINTR);

	struct node *second = leader_besides(world, leader);
	write_and_keep(&second, 20);
	atomic_store(&candidate, ANYBODY);
	cut(leader, false);
	(void)pthread_join(deposed.thread, nullptr);
	/* Its store may be closed before the wait sees why. */
	ck_assert_msg(deposed.result == -EROFS || deposed.result == -ECANCELED, "%d: %s",
		      deposed.result, deposed.err.text);
	wait_for_copy(second, leader);
	end(world);
}
END_TEST

START_TEST(a_wait_ends_when_the_store_is_closed)
{
	struct world *world = begin(3, 1);
	struct node *leader = leader_besides(world, nullptr);
	struct wait wait;

	make_patient(leader);
	for (unsigned i = 1; i <= 3; i++)
		if (&world->nodes[i] != leader)
			stop(&world->nodes[i]);
	begin_wait(leader, &wait);
	cluster_detach(leader->cluster);
	(void)pthread_join(wait.thread, nullptr);
	ck_assert_int_eq(wait.result, -ECANCELED);
	end(world);
}
END_TEST

/* ---- Updates --------------------------------------------------------------------------------- */

/* A leader's mount, whose result is the first byte of the update. It holds back the reply to "slow". */
struct mount {
	struct request_server other; /* never called */
	atomic_bool has_slow, may_reply;
};

static int serve_update(void *arg, const struct update_request *request,
			const struct remote_caller *, struct update_reply *ret)
{
	struct mount *mount = arg;

	if (slice_is_text(request->bytes, "slow")) {
		atomic_store(&mount->has_slow, true);
		while (!atomic_load(&mount->may_reply))
			poll_pause();
	}
	ret->result = request->bytes.data[0];
	return 0;
}

static struct node *serve_updates(struct world *world, struct mount *mount)
{
	struct node *leader = leader_besides(world, nullptr);

	make_patient(leader);
	cluster_serve(leader->cluster, &mount->other);
	cluster_serve_updates(leader->cluster, serve_update, mount);
	return leader;
}

START_TEST(a_leader_refuses_the_updates_of_another_term)
{
	struct world *world = begin(1, 1);
	struct mount mount = {};
	struct cluster *cluster = serve_updates(world, &mount)->cluster;
	struct update_reply reply;

	mutex_lock(&cluster->lock);
	const uint64_t term = cluster->core.state.term;
	const int earlier = updates_serve(cluster, 2, term - 1, slice_of_text("late"), &reply);
	const int present = updates_serve(cluster, 2, term, slice_of_text("now"), &reply);
	mutex_unlock(&cluster->lock);
	ck_assert_int_eq(earlier, -ERR_NOT_LEADER);
	ck_assert_int_eq(present, 0);
	end(world);
}
END_TEST

/* The sender polls it while it waits. The held reply follows once the next update has been sent. */
static bool lets_reply(void *arg)
{
	struct mount *mount = arg;
	static thread_local unsigned calls;

	if (++calls > 4)
		atomic_store(&mount->may_reply, true);
	return false;
}

START_TEST(the_reply_to_an_earlier_attempt_is_never_delivered)
{
	struct world *world = begin(2, 1);
	struct mount mount = {};
	struct node *leader = serve_updates(world, &mount);
	struct cluster *follower = world->nodes[2].cluster;
	const struct remote_caller impatient = {.gone = is_gone, .arg = &mount.has_slow};
	const struct remote_caller patient = {.gone = lets_reply, .arg = &mount};
	struct update_reply reply;

	make_patient(&world->nodes[2]);
	atomic_store(&candidate, ANYBODY); /* so that the follower can call */
	while (cluster_send_update(follower, slice_of_text("slow"), &impatient, &reply) != -EINTR)
		poll_pause();
	while (cluster_send_update(follower, slice_of_text("next"), &patient, &reply) != 0)
		poll_pause();
	ck_assert_uint_eq(reply.result, 'n');
	atomic_store(&mount.may_reply, true);
	cluster_serve_updates(leader->cluster, nullptr, nullptr);
	end(world);
}
END_TEST

/* A peer that has just failed may hold the only intact copy. */
START_TEST(a_repair_read_skips_no_peer)
{
	struct world *world = begin(2, 1);
	struct node *leader = leader_besides(world, nullptr), *follower = &world->nodes[2];
	struct remote_reader *reader = cluster_peer_reader(leader->cluster);
	struct remote_length at;
	uint8_t byte = 0;
	size_t size = 0;

	write_bytes(leader, 100, &at);
	wait_for_copy(leader, follower);
	ck_assert_int_eq(reader->ops->read(reader, &at.segment, &byte, 1, 100, &size, nullptr),
			 -ENOENT);
	atomic_store(&candidate, NODES); /* no member can dial */
	ck_assert_int_eq(reader->ops->read(reader, &at.segment, &byte, 1, 99, &size, nullptr),
			 -ENOENT);
	atomic_store(&candidate, 1);
	ck_assert_int_eq(reader->ops->read(reader, &at.segment, &byte, 1, 99, &size, nullptr), 0);
	ck_assert_uint_eq(size, 1);
	ck_assert_uint_eq(byte, 1);
	end(world);
}
END_TEST

static int record_new_hardware(struct cluster *cluster)
{
	CLEANUP(buf_done) struct buf bytes = {.max = MACHINE_TABLE_SIZE_MAX};
	const struct machine_table table = {.count = 1, .machines = {{.node = 2, .generation = 1}}};
	const struct link link = {.peer = 2};

	const int r = machine_table_write(&table, &bytes);
	return r < 0 ? r : machines_record(cluster, &link, buf_slice(&bytes), nullptr);
}

static void *fail_to_record(void *cluster)
{
	invariant(record_new_hardware(cluster) < 0);
	return nullptr;
}

/* The temporary file is a FIFO: open() hangs until there is a reader, and then fsync() fails. */
START_TEST(saving_the_machine_table_blocks_no_other_thread)
{
	struct world *world = begin(1, ANYBODY);
	struct cluster *cluster = world->nodes[1].cluster;
	struct machine_table table = {};
	char path[TEMP_DIR_SIZE + 32];
	pthread_t thread;

	(void)snprintf(path, sizeof(path), "%s/1/machines.tmp", world->directory);
	ck_assert_int_eq(mkfifo(path, 0600), 0);
	ck_assert_int_eq(pthread_create(&thread, nullptr, fail_to_record, cluster), 0);
	while (table.count == 0) {
		poll_pause();
		mutex_lock(&cluster->lock);
		table = cluster->machines;
		mutex_unlock(&cluster->lock);
	}
	const int fd = open(path, O_RDONLY | O_CLOEXEC);
	ck_assert_int_ge(fd, 0);
	(void)pthread_join(thread, nullptr);
	(void)close(fd);

	ck_assert_int_eq(record_new_hardware(cluster), 0);
	ck_assert_int_eq(machine_table_load(&cluster->identity, &table, nullptr), 0);
	ck_assert_uint_eq(table.count, 1);
	end(world);
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("cluster");
	tcase_add_test(tcase, one_member_writes_at_once);
	tcase_add_test(tcase, a_removed_segment_is_not_waited_for);
	tcase_add_test(tcase, three_members_converge);
	tcase_add_test(tcase, another_member_takes_over);
	tcase_add_test(tcase, a_cluster_grows_and_shrinks);
	tcase_add_test(tcase, waits_end_when_they_cannot_succeed);
	tcase_add_test(tcase, a_wait_ends_when_the_store_is_closed);
	tcase_add_test(tcase, a_leader_refuses_the_updates_of_another_term);
	tcase_add_test(tcase, the_reply_to_an_earlier_attempt_is_never_delivered);
	tcase_add_test(tcase, a_repair_read_skips_no_peer);
	tcase_add_test(tcase, saving_the_machine_table_blocks_no_other_thread);
	Suite *suite = suite_create("cluster/cluster");
	suite_add_tcase(suite, tcase);
	TCase *hang = tcase_create("hang");
	tcase_add_test(hang, a_hung_member_blocks_no_other);
	suite_add_tcase(suite, hang);
	memory_lingers = true; /* a removed member is told so just before it is disconnected */
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
