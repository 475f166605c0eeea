/*
 * The state shared by the threads of a running member. Private to this module.
 *
 *   clock         election timers, end of catch-up, callbacks to the daemon   clock.c
 *   watchdog      detects a hung disk on the leader                           services/disk_watchdog.c
 *   coordination  talks to etcd, if the cluster uses it                       services/coordination.c
 *   recorder      saves the commit record, measures the free space            services/recorder.c
 *   peer clients  a sender and a receiver per peer                            peers/peer_client.c
 *   peer servers  a receiver, a flusher and a keepalive per connection        peers/peer_server.c
 *
 * cluster/README.md has the lock order. Only `sink_lock` may be held while a reply is sent.
 */
#ifndef PROTOFS_CLUSTER_RUNTIME_RUNNING_H
#define PROTOFS_CLUSTER_RUNTIME_RUNNING_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include "base/lock.h"
#include "cluster/cluster.h"
#include "cluster/consensus/core.h"
#include "cluster/consensus/handlers.h"
#include "cluster/coordinator/coordinator.h"
#include "cluster/format/machine_table.h"
#include "cluster/offers.h"
#include "cluster/runtime/net.h"
#include "cluster/runtime/pooled_link.h"

constexpr int POOL_SIZE = 8;       /* concurrent forwarded requests per member */
constexpr int READ_POOL_SIZE = 4;  /* concurrent reads from one member */
constexpr int FORWARDERS_MAX = 96; /* forwarding connections on the leader */
constexpr int PEER_SERVERS_MAX = 64 + FORWARDERS_MAX;
constexpr int LOCK_TURN_MS = 200;       /* a waiter for the root lock retries after this */
constexpr int HOLDER_SILENCE_MS = 2000; /* a silent holder loses the root lock after this */
constexpr int DIAL_MS = 2000;
constexpr int DIAL_PAUSE_MS = 100;
constexpr int DIAL_PAUSE_MAX_MS = 2000;
constexpr int REDIAL_MAX_MS =
	500; /* a restarted member hears the leader before its timer expires */
constexpr int DISK_HANGS_MS =
	20000; /* a failover invalidates open files, so a busy disk must cause none */
constexpr int EVENTS_MAX = 8;
constexpr int EVENT_AGAIN_MS = 60000; /* duplicate events are suppressed this long */

struct event {
	struct reterr what;
	uint64_t time_ms;
	bool due; /* not yet reported */
};

struct peer_client {
	struct cluster *cluster;
	unsigned slot; /* in core.peers */
	pthread_t thread;
	bool runs;
	/* Under LOCK of the cluster: */
	pthread_cond_t wake;  /* there may be work to send, or a peer to dial */
	pthread_cond_t pause; /* backoff between connection attempts */
	struct link *link;    /* nullptr: there is none */
	bool lost;            /* the receiver thread has ended */
};

struct peer_server {
	struct cluster *cluster;
	struct link *link;
	uint64_t number;
	pthread_t thread, flusher;
	struct periodic *keepalive; /* owned by THREAD */
	uint64_t root;              /* likewise: the committed root after the last COMMIT */
	_Atomic(uint64_t) began_ms; /* of the request that uses the store; 0: none does */
	struct mutex sending;       /* one thread sends at a time */
	uint64_t sent_ms;           /* under SENDING */
	/* Under LOCK of the cluster: */
	pthread_cond_t wake;     /* of the flusher */
	uint64_t barrier, acked; /* last flush barrier received, and acknowledged */
	bool flushes, ends, ended;
	struct peer_server *next;
};

/* A member that has the root lock, or waits for it. */
struct locker {
	uint32_t node;
	struct locker *next;
};

/* Reads from the copies on other members. */
struct peer_reader {
	struct remote_reader reader;
	struct cluster *cluster;
	bool repairs;      /* it reads corrupt ranges, not evicted ones */
	atomic_uint first; /* index of the member that had the last bytes */
};

/* The connections for reads from the member at one index of the configuration. */
struct read_pool {
	uint32_t node;
	uint64_t retry_ms; /* it has failed, and is not asked before this time */
	struct pooled_link links[READ_POOL_SIZE];
};

struct vouched {
	uint32_t node;
	uint64_t term;
};

struct offer {
	uint32_t node;
	uint64_t term, until_ms;
	char text[CLUSTER_OFFER_SIZE];
};

struct roster {
	struct cluster_status view; /* the leader's, as of VIEW_MS */
	uint64_t view_ms;
	struct vouched vouched; /* the leader that another member has named last */
	struct offer offers[MEMBERS_MAX];
};

/* The reports of the leader's newest round; see sharing.h. */
struct holds {
	uint64_t round;    /* the term in its high half; 0: there was none */
	uint64_t first_ms; /* when the first round of that term began */
	uint32_t reporters[MEMBERS_MAX];
	unsigned reporter_count;
	struct buf inodes; /* little-endian u64 */
};

/* A thread that runs until CLOSING. */
struct service_thread {
	pthread_t id;
	bool runs;
	pthread_cond_t wake; /* under LOCK of the cluster */
};

struct watchdog {
	struct service_thread thread;
	/* Under LOCK of the cluster: */
	uint64_t began_ms; /* of the flush that is under way; 0: none is */
};

struct coordination {
	struct service_thread thread;
	struct etcd_request request; /* owned by THREAD, as REPLY */
	struct etcd_reply reply;
	/* Under LOCK of the cluster: */
	struct coordinator machine;
	struct reterr error; /* of the last failed request, until etcd takes a write */
	uint64_t report_ms;  /* when to report the outage; 0: there is none */
};

struct recorder {
	struct service_thread thread;
	uint64_t timeout_due_ms; /* when THREAD saves the election timeout; UINT64_MAX: it is saved */
	struct mutex lock;
	/* Under this LOCK: */
	struct commit_record saved;
	bool dirty; /* SAVED is not flushed */
};

/* See cluster_serve_updates(). */
struct updates {
	_Atomic(update_serve_fn *) serve; /* also read without LOCK */
	void *arg;
	unsigned running;
	bool are_sent; /* by this member's mount */
};

/* See cluster_prepare_acks(). */
struct acks {
	void (*prepare)(void *arg);
	void *arg;
	unsigned running;
};

/* See cluster_serve_calls(). */
struct calls {
	struct call_server server; /* zeroed if there is none */
	unsigned running;
};

struct cluster {
	struct remote_keeper keeper;
	struct peer_reader repair_reader, cache_reader;
	struct cluster_options options; /* those of cluster_set_bucket() under LOCK */
	_Atomic uint32_t format;        /* see cluster_format() */
	struct identity identity;
	struct net net;

	struct mutex lock;
	/* Under LOCK, as all that follows: */
	struct core core;
	enum core_phase phase; /* PHASE and TERM as last announced to the threads */
	uint64_t term;
	struct segment_source *source;
	struct segment_sink *sink;
	bool attached, notified; /* NOTIFIED: role_changed was called */
	enum cluster_role attached_role;
	uint32_t promoted;       /* requested transfer target, or 0 */
	unsigned users;          /* of the store */
	pthread_cond_t idle;     /* USERS, or RUNNING of updates or calls, has dropped to 0 */
	pthread_cond_t progress; /* a peer has replied, or the leader or a lease has changed */
	struct waiter *waiters;
	struct spent_point *spent;
	struct peer_server *servers;
	unsigned server_count;
	uint64_t connections;
	struct roster roster;
	struct holds holds;
	struct updates updates;
	struct acks acks;
	struct calls calls;
	struct machine_table machines;
	struct request_server *server; /* of the leader */
	atomic_bool serves;            /* SERVER is set; also read without LOCK */
	atomic_uint forwarders;
	atomic_bool forcing;            /* cluster_force() runs */
	struct locker *lockers, locker; /* FIFO whose head holds the root lock; own entry */
	pthread_cond_t unlocked;
	struct pooled_link pool[POOL_SIZE], lock_connection;
	struct read_pool read_pools[MEMBERS_MAX];
	pthread_cond_t pool_free, read_pool_free;
	pthread_cond_t replicated;        /* replicated data has arrived */
	_Atomic(uint64_t) read_until_ms;  /* a copy of core.reads.until_ms, or 0; needs no lock */
	_Atomic(uint64_t) admit_until_ms; /* see cluster_admit_change(); needs no lock */
	_Atomic(uint64_t) arrivals;       /* see cluster_arrivals(); needs no lock */
	bool barrier_stopped;
	bool removed; /* as a peer has reported, since this member last heard a leader */
	bool closing;
	char fenced[RETERR_TEXT_SIZE]; /* as in struct cluster_status */

	struct mutex sink_lock;          /* serializes writes to SINK */
	struct mutex machines_file_lock; /* serializes saves of MACHINES */
	struct peer_client clients[MEMBERS_MAX];
	pthread_t accepter, clock;
	bool accepts, ticks;
	struct watchdog watchdog;
	struct coordination coordination;
	struct recorder recorder;

	struct mutex clock_lock;
	pthread_cond_t clock_wake;
	bool clock_due; /* under CLOCK_LOCK, as EVENTS */
	struct event events[EVENTS_MAX];
	atomic_bool changed; /* the store changed since the core was last notified */
	uint64_t scanned_ms; /* time of that notification; under LOCK */
};

#endif
