/*
 * Simulates mounts with writers=any in one thread. They append to a file, make and remove a directory,
 * and increment a counter under a lock. The network delays and loses their updates, any mount may be
 * taken for dead, and a failover keeps some prefix of the log that includes every commit.
 *
 * An update takes the real path from cluster_send_update() to the leader's tree. Consensus and the
 * granting of read leases are assumed: tests/unit/cluster/consensus simulates those.
 */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/compare.h"
#include "base/model/errors.h"
#include "cluster/format/request_message.h"
#include "cluster/services/services.h"
#include "cluster/sharing.h"
#include "fs/core/core.h"
#include "fs/shared/client.h"
#include "fs/shared/refresh.h"
#include "fs/shared/role/update_server.h"
#include "fs/sharing.h"
#include "tests/lib/seeds.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"
#include "tests/lib/tree_fixture.h"
#include "tree/update/locks.h"

constexpr int MOUNTS = 3;
constexpr int LEADER = MOUNTS + 1;
constexpr int SLOTS = 3;
constexpr int LOCK_SLOT = 0;
constexpr int CALLS_MAX = 300;
constexpr int MESSAGES_MAX = 8;
constexpr int FRAME_MAX = 512;
constexpr int SEEDS = THOROUGH ? 20 : 8;

struct call {
	struct update update;
	uint8_t data[LOCK_ENCODED_SIZE];
	enum { WAITING, SUCCEEDED, FAILED } state;
};

struct frame {
	uint8_t bytes[FRAME_MAX];
	size_t size; /* 0: there is none */
};

struct connection {
	struct link link;
	struct frame answer;
};

struct message_in_flight {
	struct frame frame;
	struct call *call;
	uint32_t node;
	struct connection *connection; /* nullptr once the mount has closed it */
};

/* The parts of a member that updates and reads use. None has a thread. */
struct sim_member {
	struct cluster cluster;
	struct fs_sharing sharing;
	struct fs fs;
	bool has_lease;
	uint64_t position, counter; /* of its replica */
	uint64_t registration;      /* 0: it needs a new one */
	enum { UNLOCKED, LOCKED, WRITTEN } step;
	struct call *slots[SLOTS];
};

static struct world {
	uint64_t random;
	struct disk *disk;
	struct engine *engine;
	struct tree *tree;
	uint64_t log, counter; /* inodes */
	struct sim_member members[1 + LEADER];
	uint32_t silent_node;
	struct call calls[CALLS_MAX];
	uint32_t call_count;
	struct message_in_flight messages[MESSAGES_MAX], sending;
	uint64_t answered; /* the highest position of any reply */
} world;

static struct {
	unsigned increments, fenced_writes, expulsions;
} seen;

static struct sim_member *const leader = &world.members[LEADER];

static uint32_t draw(uint32_t limit)
{
	world.random = world.random * 6364136223846793005U + 1442695040888963407U;
	return (uint32_t)(world.random >> 33) % limit;
}

static uint64_t read_counter(void)
{
	uint8_t bytes[sizeof(uint64_t)] = {};
	size_t size;

	OK(tree_read(world.tree, world.counter, bytes, sizeof(bytes), 0, &size));
	return load_le64(bytes);
}

static void catch_up(struct sim_member *m)
{
	m->position = tree_position(world.tree);
	m->counter = read_counter();
}

/* ---- The leader ------------------------------------------------------------------------------ */

static void open_leader(void)
{
	leader->fs.engine = world.engine = open_engine(world.disk, nullptr);
	leader->fs.states[FS_MODULE_TREE] = world.tree =
		open_tree(world.engine, &(struct tree_options){.no_flusher = true, .member = true});
	leader->cluster.core.state.term++;
}

/* The last commit may have reached a majority without any reply. */
static void fail_over(void)
{
	if (draw(4) == 0)
		OK(tree_sync(world.tree, TREE_TOP, nullptr, nullptr));
	struct disk *next = sim_disk_crash(world.disk, world.random);
	close_tree_and_engine(world.tree, world.engine);
	disk_free(world.disk);
	world.disk = next;
	open_leader();
	ck_assert_msg(tree_position(world.tree) >= world.answered,
		      "a reply rests on a lost change");
	for (uint32_t node = 1; node <= MOUNTS; node++)
		world.members[node].has_lease = false;
}

static bool is_silent(void *, uint32_t node)
{
	return node == world.silent_node;
}

static bool is_live(uint64_t registration)
{
	return tree_check_registration(world.tree, registration) == 0;
}

/* Runs the update, but its thread gets no further. Delivering REQUEST later completes it. */
static void run_without_commit(const struct request *request, uint32_t node)
{
	const struct update_sender sender = {.node = node, .is_silent = is_silent};
	struct update update;
	uint64_t result;

	OK(update_decode(request->data, &update));
	if (request->base_seq == leader->cluster.core.state.term)
		(void)tree_update(world.tree, &sender, &update, &result, nullptr);
}

static void serve(const struct request *request, struct message_in_flight *message)
{
	struct update_reply reply;

	mutex_lock(&leader->cluster.lock);
	const int r = updates_serve(&leader->cluster, message->node, request->base_seq,
				    request->data, &reply);
	mutex_unlock(&leader->cluster.lock);
	if (r < 0)
		reply.error.code = r;
	for (uint32_t node = 1; node <= MOUNTS; node++)
		if (world.members[node].has_lease)
			catch_up(&world.members[node]);
	if (message->connection)
		OK(answer_send(&message->connection->link,
			       &(struct answer){reply.error, reply.position, reply.result},
			       nullptr));
	message->frame.size = 0;
}

static void check_locks(void)
{
	CLEANUP(lock_set_done) struct lock_set held = {};

	OK(tree_locks_of(world.tree, world.counter, &held));
	ck_assert_msg(held.count <= 1, "two mounts hold the lock");
	for (const struct sim_member *m = world.members + 1; m < leader; m++)
		if (m->step == LOCKED && is_live(m->registration))
			ck_assert_msg(held.count == 1 && held.locks[0].owner == m->registration,
				      "a mount has lost its lock, but not its registration");
}

static void deliver(struct message_in_flight *message)
{
	const struct call *call = message->call;
	const enum update_kind kind = call->update.kind;
	const uint64_t position = tree_position(world.tree), counter = read_counter();
	const bool may_change = kind == UPDATE_REGISTER || is_live(call->update.registration);
	bool was_live[1 + MOUNTS];
	struct request request;

	for (uint32_t node = 1; node <= MOUNTS; node++)
		was_live[node] = is_live(world.members[node].registration);
	OK(request_read(FRAME_REQUEST, (struct slice){message->frame.bytes, message->frame.size},
			&request));
	if (draw(3) == 0)
		run_without_commit(&request, message->node);
	else
		serve(&request, message);

	uint64_t logged = tree_position(world.tree) - position;
	for (uint32_t node = 1; node <= MOUNTS; node++) {
		if (node == message->node || !was_live[node] ||
		    is_live(world.members[node].registration))
			continue;
		ck_assert_msg(node == world.silent_node, "a mount was expelled without silence");
		seen.expulsions++;
	}
	ck_assert_msg(read_counter() - counter == (kind == UPDATE_WRITE && logged),
		      "an update under the lock is lost");
	ck_assert_msg(logged <= 1 || kind == UPDATE_LOCKS,
		      "a failover could separate a change from its receipt");
	ck_assert_msg(!logged || may_change, "an ended registration has made a change");
	ck_assert_msg(!logged || call->state == WAITING || kind == UPDATE_REGISTER,
		      "a call has run after it returned");
}

/* ---- The network ----------------------------------------------------------------------------- */

static void learn_term(struct sim_member *m)
{
	m->cluster.core.state.term = m->cluster.core.state.config.term =
		leader->cluster.core.state.term;
}

static void step(void)
{
	struct message_in_flight *message = &world.messages[draw(MESSAGES_MAX)];
	struct sim_member *m = &world.members[1 + draw(MOUNTS)];
	const uint32_t event = draw(400);

	if (event < 300 && message->frame.size > 0)
		deliver(message);
	else if (event >= 300 && event < 360)
		learn_term(m);
	else if (event >= 360 && event < 395 && (m->has_lease = draw(2)))
		catch_up(m);
	else if (event >= 395 && event < 398)
		world.silent_node = draw(2 * MOUNTS);
	else if (event >= 398)
		fail_over();
	check_locks();
}

/* A request may take the place of another, which is then lost. */
static int link_send(struct link *link, uint8_t type, const struct iovec *iov, int count,
		     struct reterr *)
{
	struct frame *frame = &((struct connection *)link)->answer;

	if (type == FRAME_REQUEST) {
		struct message_in_flight *message = &world.messages[draw(MESSAGES_MAX)];
		*message = world.sending;
		message->connection = (struct connection *)link;
		frame = &message->frame;
	}
	frame->size = 0;
	for (int i = 0; i < count; frame->size += iov[i++].iov_len) {
		ck_assert_uint_le(frame->size + iov[i].iov_len, FRAME_MAX);
		memcpy(frame->bytes + frame->size, iov[i].iov_base, iov[i].iov_len);
	}
	return 0;
}

/* The rest of the world runs while a mount waits here. */
static int link_receive(struct link *link, unsigned timeout_ms, uint8_t *ret_type, struct buf *ret,
			struct reterr *)
{
	struct frame *answer = &((struct connection *)link)->answer;
	const size_t size = answer->size;

	if (size == 0) {
		if (timeout_ms > 0)
			step();
		return -ETIMEDOUT;
	}
	answer->size = 0;
	*ret_type = FRAME_ANSWER;
	return ret->max < size ? -EBADMSG : buf_append(ret, answer->bytes, size);
}

static void link_free(struct link *link)
{
	for (size_t i = 0; i < MESSAGES_MAX; i++)
		if (world.messages[i].connection == (struct connection *)link)
			world.messages[i].connection = nullptr;
	free(link);
}

static int dial(void *, const struct member *, struct link **ret, struct reterr *)
{
	static const struct link_ops ops = {
		.send = link_send, .receive = link_receive, .free = link_free};
	struct connection *connection = calloc(1, sizeof(*connection));

	ck_assert_ptr_nonnull(connection);
	connection->link.ops = &ops;
	*ret = &connection->link;
	return 0;
}

/* ---- The mounts ------------------------------------------------------------------------------ */

/* False: the read would have to wait. */
static bool read_replica(struct sim_member *m)
{
	struct fs_request request = {.fs = &m->fs, .wait.state = INTERRUPT_WAITING};

	if (refresh_tree(&request) < 0)
		return false;
	ck_assert_msg(m->position >= world.answered, "a read misses a completed change");
	return true;
}

static void set_number(struct call *call, enum update_kind kind, uint64_t inode, uint64_t number)
{
	store_le64(call->data, number);
	call->update.kind = kind;
	call->update.inode = inode;
	call->update.data = (struct slice){call->data, sizeof(number)};
}

static void set_locks(struct call *call, size_t count)
{
	CLEANUP(buf_done) struct buf bytes = {.max = sizeof(call->data)};
	struct file_lock lock = {.last = LOCK_END, .mode = LOCK_MODE_EXCLUSIVE};

	OK(lock_set_encode(&(struct lock_set){.locks = &lock, .count = count}, &bytes));
	if (count > 0)
		memcpy(call->data, bytes.data, bytes.size);
	call->update.kind = UPDATE_LOCKS;
	call->update.inode = world.counter;
	call->update.data = (struct slice){call->data, bytes.size};
}

/* An append writes the number of its call. */
static struct call *begin_call(struct sim_member *m, uint32_t slot)
{
	const uint32_t number = world.call_count++;
	struct call *call = &world.calls[number];

	call->update = (struct update){.kind = draw(2) ? UPDATE_MAKE : UPDATE_RMDIR,
				       .slot = slot,
				       .registration = m->registration,
				       .sequence = world.call_count,
				       .inode = TREE_TOP,
				       .name = "directory",
				       .attr.mode = S_IFDIR};
	if (slot != LOCK_SLOT && draw(3) == 0)
		set_number(call, UPDATE_APPEND, world.log, number);
	else if (slot == LOCK_SLOT && m->registration == 0)
		call->update.kind = UPDATE_REGISTER;
	else if (slot == LOCK_SLOT && m->step == LOCKED)
		set_number(call, UPDATE_WRITE, world.counter, m->counter + 1);
	else if (slot == LOCK_SLOT)
		set_locks(call, m->step == UNLOCKED);
	return call;
}

static void end_call(struct sim_member *m, struct call *call, const struct update_reply *reply)
{
	const enum update_kind kind = call->update.kind;
	const int r = reply->error.code;

	ck_assert_msg(r == 0 || r == -ERR_UNREGISTERED || (r == -EEXIST && kind == UPDATE_MAKE) ||
			      (r == -ENOENT && kind == UPDATE_RMDIR) ||
			      (r == -EAGAIN && kind == UPDATE_LOCKS),
		      "an update of kind %d has the reply %d", (int)kind, r);
	call->state = r == 0 ? SUCCEEDED : FAILED;
	world.answered = max_u64(world.answered, reply->position);
	catch_up(m);
	seen.increments += kind == UPDATE_WRITE && r == 0;
	seen.fenced_writes += kind == UPDATE_WRITE && r < 0;
	if (r == -ERR_UNREGISTERED && call->update.registration == m->registration)
		m->registration = 0;
	if (r == 0 && kind == UPDATE_REGISTER)
		m->registration = reply->result;
	if (r == 0 && call->update.slot == LOCK_SLOT)
		m->step = kind == UPDATE_WRITE         ? WRITTEN
			  : call->update.data.size > 0 ? LOCKED
						       : UNLOCKED;
}

static bool gives_up(void *)
{
	return draw(2 * MESSAGES_MAX) == 0;
}

/* One attempt of a random slot's call. Only LOCK_SLOT registers, and thereby gives up its lock. */
static void attempt(void)
{
	const uint32_t node = 1 + draw(MOUNTS), slot = draw(2) ? LOCK_SLOT : draw(SLOTS);
	struct sim_member *m = &world.members[node];
	struct call **call = &m->slots[slot];
	CLEANUP(buf_done) struct buf bytes = {.max = UPDATE_SIZE_MAX};
	struct update_reply reply;

	const bool has_read = read_replica(m);
	if (!*call && world.call_count < CALLS_MAX &&
	    (slot == LOCK_SLOT ? has_read || m->step != LOCKED : m->registration != 0))
		*call = begin_call(m, slot);
	if (!*call)
		return;
	world.sending = (struct message_in_flight){.call = *call, .node = node};
	OK(update_encode(&(*call)->update, &bytes));
	if (cluster_send_update(&m->cluster, buf_slice(&bytes),
				&(struct remote_caller){.gone = gives_up}, &reply) == 0) {
		end_call(m, *call, &reply);
		*call = nullptr;
	}
}

/* ---- A seed ---------------------------------------------------------------------------------- */

static bool is_shared(void *)
{
	return true;
}

static bool has_lease(void *arg)
{
	return ((const struct sim_member *)arg)->has_lease;
}

static int await_lease(void *arg, const struct remote_caller *, uint64_t)
{
	return has_lease(arg) ? 0 : -EINTR;
}

/* Always 0, so that no mount replays a tree. */
static uint64_t arrivals(void *)
{
	return 0;
}

static void serve_updates(void *arg, update_serve_fn *serve_update, void *server)
{
	cluster_serve_updates(&((struct sim_member *)arg)->cluster, serve_update, server);
}

static void init_member(uint32_t node)
{
	struct sim_member *m = &world.members[node];
	struct cluster *cluster = &m->cluster;

	mutex_init(&cluster->lock, "cluster.core");
	cluster->identity.node = node;
	cluster->net.dial = dial;
	cluster->attached = true;
	cluster->attached_role = m == leader ? CLUSTER_LEADER : CLUSTER_FOLLOWER;
	cluster->core.phase = m == leader ? CORE_LEADER : CORE_FOLLOWER;
	cluster->core.leader = cluster->core.state.config.members[0].node = LEADER;
	cluster->core.state.config.count = 1;
	cluster->core.heard_ms = UINT64_MAX / 2;
	m->has_lease = m == leader;
	m->sharing = (struct fs_sharing){.cluster.arg = m,
					 .is_shared = is_shared,
					 .has_lease = has_lease,
					 .await_lease = await_lease,
					 .arrivals = arrivals,
					 .is_silent = is_silent,
					 .serve_updates = serve_updates};
	m->fs.options.cluster = &m->sharing.cluster;
	m->fs.options.role = m == leader ? FS_ROLE_LEADER : FS_ROLE_FOLLOWER;
}

static uint64_t make_file(const char *name)
{
	struct tree_attr attr;

	OK(tree_make(world.tree,
		     &(struct tree_new){.parent = TREE_TOP, .name = name, .mode = S_IFREG}, &attr));
	OK(tree_sync(world.tree, TREE_TOP, nullptr, nullptr));
	return attr.inode;
}

static void begin(uint64_t seed)
{
	memset(&world, 0, sizeof(world));
	world.random = seed;
	world.disk = sim_disk_new(1);
	OK(engine_format(world.disk, nullptr, nullptr));
	for (uint32_t node = 1; node <= LEADER; node++)
		init_member(node);
	open_leader();
	world.log = make_file("log");
	world.counter = make_file("counter");
	OK(client_new(&leader->fs.client));
	OK(update_server_start(&leader->fs));
}

static void end(void)
{
	update_server_stop(&leader->fs);
	for (uint32_t node = 1; node <= LEADER; node++) {
		pooled_link_close(&world.members[node].cluster.pool[0]);
		mutex_done(&world.members[node].cluster.lock);
	}
	client_free(leader->fs.client);
	close_tree_and_engine(world.tree, world.engine);
	disk_free(world.disk);
}

static bool is_finished(void)
{
	for (const struct call *call = world.calls; call < world.calls + CALLS_MAX; call++)
		if (call->state == WAITING)
			return false;
	return true;
}

static void check_results(void)
{
	uint8_t numbers[2 * CALLS_MAX][sizeof(uint64_t)];
	unsigned lines[CALLS_MAX] = {}, done[UPDATE_KINDS] = {};
	struct tree_attr attr;
	size_t size;

	OK(tree_read(world.tree, world.log, numbers, sizeof(numbers), 0, &size));
	for (size_t i = 0; i < size / sizeof(*numbers); i++)
		lines[load_le64(numbers[i])]++;
	for (size_t i = 0; i < CALLS_MAX; i++) {
		const enum update_kind kind = world.calls[i].update.kind;
		const bool is_done = world.calls[i].state == SUCCEEDED;
		ck_assert_uint_eq(lines[i], is_done && kind == UPDATE_APPEND);
		done[kind] += is_done;
	}
	ck_assert_uint_eq(done[UPDATE_MAKE] - done[UPDATE_RMDIR],
			  tree_lookup(world.tree, TREE_TOP, "directory", &attr) == 0);
	ck_assert_uint_eq(read_counter(), done[UPDATE_WRITE]);
}

START_TEST(each_call_takes_effect_if_and_only_if_it_succeeds)
{
	const struct seeds seeds = seeds_to_run(0, SEEDS);

	for (uint64_t seed = seeds.first; seed < seeds.first + seeds.count; seed++) {
		begin(seed);
		while (!is_finished()) {
			attempt();
			step();
		}
		fail_over();
		check_results();
		end();
	}
	if (!seeds.selected) {
		ck_assert_uint_gt(seen.increments, 5 * seeds.count);
		ck_assert_uint_gt(seen.expulsions, seeds.count);
		ck_assert_uint_gt(seen.fenced_writes, seeds.count / 4);
	}
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("writers_sim");
	tcase_add_test(tcase, each_call_takes_effect_if_and_only_if_it_succeeds);
	Suite *suite = suite_create("store/writers_sim");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
