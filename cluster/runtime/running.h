/*
 * The state shared by the threads of a running member. Private to this module.
 *
 *   clock         election timers, end of catch-up, callbacks to the daemon   cluster.c
 *   watchdog      detects a hung disk on the leader                           disk_watchdog.c
 *   coordination  talks to etcd, if the cluster uses it                       coordination.c
 *   recorder      saves the commit record, measures the free space            recorder.c
 *   peer clients  a sender and a receiver per peer                            peer_client.c
 *   peer servers  a receiver, a flusher and a keepalive per connection        peer_server.c
 *
 * Lock order: `sink_lock` or the recorder's, `lock`, `clock_lock`. `lock` is held across no I/O but
 * saving the election state. Only `sink_lock` may be held while a reply is sent.
 */
#ifndef PROTOFS_CLUSTER_RUNTIME_RUNNING_H
#define PROTOFS_CLUSTER_RUNTIME_RUNNING_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/clock.h"
#include "base/sleeper.h"
#include "cluster/cluster.h"
#include "cluster/consensus/core.h"
#include "cluster/consensus/handlers.h"
#include "cluster/coordinator/coordinator.h"
#include "cluster/format/machine_table.h"
#include "cluster/link.h"
#include "cluster/offers.h"
#include "cluster/peers/peer_cache.h"

/* The transport: TLS in production, memory in tests. */
struct net {
	int (*dial)(void *arg, const struct member *to, struct link **ret, struct reterr *err);
	/* Waits for an incoming connection. -ECANCELED after SHUT. */
	int (*accept)(void *arg, struct link **ret, struct reterr *err);
	void (*shut)(void *arg);
	/*
	 * Serves a first frame that is not a consensus message. False: unknown type. May be NULL.
	 */
	bool (*serve)(void *arg, struct cluster *cluster, struct link *link, uint8_t type,
		      struct slice payload);
	void (*free)(void *arg); /* after the last call */
	void *arg;
};

enum {
	POOL_SIZE = 8,       /* concurrent forwarded requests per member */
	FORWARDERS_MAX = 96, /* forwarding connections on the leader */
	PEER_SERVERS_MAX = 64 + FORWARDERS_MAX,
	LOCK_TURN_MS = 200,       /* a waiter for the root lock retries after this */
	HOLDER_SILENCE_MS = 2000, /* a silent holder loses the root lock after this */
	DIAL_MS = 2000,
	DIAL_PAUSE_MS = 100,
	DIAL_PAUSE_MAX_MS = 2000,
	REDIAL_MAX_MS = 500, /* a restarted member hears the leader before its timer expires */
	DISK_HANGS_MS =
		20000, /* a failover invalidates open files, so a busy disk must cause none */
	EVENTS_MAX = 8,
	EVENT_AGAIN_MS = 60000, /* duplicate events are suppressed this long */
};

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
	struct link *link;    /* NULL: there is none */
	bool lost;            /* the receiver thread has ended */
};

struct peer_server {
	struct cluster *cluster;
	struct link *link;
	uint64_t number;
	pthread_t thread, flusher, keepalive;
	bool keeps_alive;           /* owned by THREAD */
	uint64_t root;              /* likewise: the committed root after the last COMMIT */
	_Atomic(uint64_t) began_ms; /* of the request that uses the store; 0: none does */
	pthread_mutex_t sending;    /* one thread sends at a time */
	uint64_t sent_ms;           /* under SENDING */
	/* Under LOCK of the cluster: */
	pthread_cond_t wake, pause; /* of the flusher, and of the keepalive */
	uint64_t barrier, acked;    /* last flush barrier received, and acknowledged */
	bool flushes, ends, ended;
	struct peer_server *next;
};

/* A thread that waits for a quorum. */
struct waiter {
	const struct remote_length *lengths;
	size_t count, done; /* lengths in total, and committed so far */
	uint64_t root;
	uint32_t point; /* a recovery point to wait for instead, or 0 */
	uint64_t term;
	const struct remote_caller *caller;
	struct sleeper sleeper;
	bool woken; /* another thread has committed to waking it */
	struct waiter *next;
};

/* A pooled connection to the leader. The thread that set TAKEN owns the other fields. */
struct forward_connection {
	bool taken; /* under LOCK of the cluster */
	struct link *link;
	uint64_t term, used_ms;
};

/* A member that has the root lock, or waits for it. */
struct locker {
	uint32_t node;
	struct locker *next;
};

/* Reads from the replicas on other members. */
struct peer_reader {
	struct remote_reader reader;
	struct cluster *cluster;
	atomic_uint answered; /* index of the member that replied last */
};

/* A recovery point that the clock thread releases outside LOCK. It counts as a user of the store. */
struct spent_point {
	struct segment_source *source;
	struct source_point point;
	struct spent_point *next;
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

struct watchdog {
	pthread_t thread;
	bool runs;
	/* Under LOCK of the cluster: */
	pthread_cond_t wake;
	uint64_t began_ms; /* of the flush that is under way; 0: none is */
};

struct coordination {
	pthread_t thread;
	bool runs;
	struct etcd_request request; /* owned by THREAD, as REPLY */
	struct etcd_reply reply;
	/* Under LOCK of the cluster: */
	pthread_cond_t wake;
	struct coordinator machine;
	struct reterr error; /* of the last failed request, until etcd takes a write */
	uint64_t report_ms;  /* when to report the outage; 0: there is none */
};

struct recorder {
	pthread_t thread;
	bool runs;
	pthread_cond_t wake; /* under LOCK of the cluster */
	pthread_mutex_t lock;
	/* Under this LOCK: */
	struct commit_record saved;
	bool dirty; /* SAVED is not flushed */
};

struct cluster {
	struct remote_keeper keeper;
	struct peer_reader others;
	struct peer_cache peer_cache;
	struct cluster_options options;
	struct identity identity;
	struct net net;

	pthread_mutex_t lock;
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
	pthread_cond_t idle;     /* USERS has dropped to 0 */
	pthread_cond_t progress; /* the configuration or the leader may have changed */
	struct waiter *waiters;
	struct spent_point *spent;
	struct peer_server *servers;
	unsigned server_count;
	uint64_t connections;
	struct roster roster;
	struct machine_table machines;
	struct request_server *server; /* of the leader */
	atomic_bool serves;            /* SERVER is set; also read without LOCK */
	atomic_uint forwarders;
	atomic_bool forcing;            /* cluster_force() runs */
	struct locker *lockers, locker; /* FIFO whose head holds the root lock; own entry */
	pthread_cond_t unlocked;
	struct forward_connection pool[POOL_SIZE], lock_connection;
	pthread_cond_t pool_free;
	pthread_cond_t replicated; /* replicated data has arrived */
	bool barrier_stopped;
	bool removed; /* as a peer has reported, since this member last heard a leader */
	bool closing;
	char fenced[RETERR_TEXT_SIZE]; /* as in struct cluster_status */

	pthread_mutex_t sink_lock; /* serializes writes to SINK */
	struct peer_client clients[MEMBERS_MAX];
	pthread_t accepter, clock;
	bool accepts, ticks;
	struct watchdog watchdog;
	struct coordination coordination;
	struct recorder recorder;

	pthread_mutex_t clock_lock;
	pthread_cond_t clock_wake;
	bool clock_due; /* under CLOCK_LOCK, as EVENTS */
	struct event events[EVENTS_MAX];
	atomic_bool changed; /* the store changed since the core was last notified */
	uint64_t scanned_ms; /* time of that notification; under LOCK */
};

/* COND must come from cond_init_monotonic(). */
void wait_until(pthread_cond_t *cond, pthread_mutex_t *lock, uint64_t until_ms);

/* cluster.c */
MUST_CHECK int cluster_run(const struct cluster_options *options, const struct identity *identity,
			   const struct net *net, struct reterr *err, struct cluster **ret);
/* Queues WHAT for the report callback. Any lock but CLOCK_LOCK may be held. */
void cluster_report(struct cluster *cluster, const struct reterr *what);
void cluster_wake_clock(struct cluster *cluster);
/* Reports why LINK ended, unless it was a routine disconnect. */
void cluster_lost(struct cluster *cluster, const struct link *link, int r, struct reterr *err);
/* Under LOCK, after each event of the core: wakes the threads that it affects. */
void cluster_wake_threads(struct cluster *cluster);

/* Pins the store until cluster_unpin_store(). Both are NULL if it is closed; SINK on a leader. */
struct store_pin {
	struct segment_source *source;
	struct segment_sink *sink;
};
void cluster_pin_store(struct cluster *cluster, struct store_pin *ret);
void cluster_unpin_store(struct cluster *cluster, struct store_pin *use);

/* members.c */
/* Under LOCK. 0 on the leader; -EREMCHG, and ERR names the leader; -EAGAIN: there is none. */
MUST_CHECK int cluster_check_leader(struct cluster *cluster, struct reterr *err);

/* roster.c */
/* Whether MESSAGE comes from a removed member. The caller then closes LINK. */
bool roster_refuses(struct cluster *cluster, struct link *link, const struct message *message);

/* peer_client.c */
MUST_CHECK int peer_clients_start(struct cluster *cluster);
void peer_clients_stop(struct cluster *cluster);
/* Under LOCK: wakes the clients that have work. */
void peer_clients_wake(struct cluster *cluster);
/* Under LOCK: tells the core of long frames that are under way. */
void peer_clients_poll(struct cluster *cluster);

/* forward_server.c */
/* Answers the request in BYTES, which was the first frame on LINK, and those that follow it. */
void serve_requests(struct cluster *cluster, struct link *link, struct buf *bytes);
/* Under LOCK, which is released while waiting. -EAGAIN after WAIT_MS. */
MUST_CHECK int root_lock_take(struct cluster *cluster, struct locker *locker, uint64_t wait_ms);
/* Under LOCK. No effect if LOCKER does not have it. */
void root_lock_release(struct cluster *cluster, const struct locker *locker);

/* forward_client.c */
/* Under LOCK, with no request in progress: closes the pool and releases the root lock. */
void forward_close(struct cluster *cluster);

/* fetch.c */
void fetch_init(struct cluster *cluster);
/* Answers the FRAME_FETCH with PAYLOAD, which was the first frame on LINK. */
void serve_fetch(struct cluster *cluster, struct link *link, struct slice payload);

/* peer_server.c */
MUST_CHECK int peer_servers_start(struct cluster *cluster);
void peer_servers_stop(struct cluster *cluster);

/* disk_watchdog.c */
MUST_CHECK int watchdog_start(struct cluster *cluster);
void watchdog_stop(struct cluster *cluster); /* requires CLOSING */
/* Under LOCK: makes a leader with a hung disk step down. */
void watchdog_check(struct cluster *cluster);

/* coordination.c */
MUST_CHECK int coordination_start(struct cluster *cluster);
void coordination_stop(struct cluster *cluster); /* requires CLOSING */
/* Under LOCK: fills the fields of RET that concern the coordinator. */
void coordination_describe(const struct cluster *cluster, struct cluster_status *ret);
/* Under LOCK, released while it waits: with neither a leader nor etcd, runs one election. */
void coordination_bypass(struct cluster *cluster);

/* recorder.c */
/* Before the threads start. -ESTALE: the store was restored from a copy. */
MUST_CHECK int recorder_load(struct cluster *cluster, struct reterr *err);
MUST_CHECK int recorder_start(struct cluster *cluster);
void recorder_stop(struct cluster *cluster); /* requires CLOSING */
/* Without LOCK. Writes the commit record if it has changed, and reports a failure. */
void recorder_save(struct cluster *cluster, bool flush);
/* As cluster_await_root(), but under LOCK, which it releases. Returns the newest visible root. */
uint64_t recorder_await_root(struct cluster *cluster);

/* fence.c */
MUST_CHECK int fence_load(struct cluster *cluster,
			  struct reterr *err); /* before the threads start */
/* As cluster_set_fenced(), but under LOCK. */
void fence_set(struct cluster *cluster, const char *reason);

/* machines.c; both fail with -EPROTO if a clone has replaced either end of LINK */
MUST_CHECK int machines_exchange(struct cluster *cluster, struct link *link, struct reterr *err);
/* Merges the peer's encoded TABLE, durably. */
MUST_CHECK int machines_record(struct cluster *cluster, const struct link *link, struct slice table,
			       struct reterr *err);

/* notices.c */
/* Under LOCK: reports what the core has noticed. */
void notices_report(struct cluster *cluster);

/* transfer.c */
/* Under LOCK: begins a leadership transfer if the leader's disk is full. */
void transfer_if_full(struct cluster *cluster);

/* barrier.c */
void barrier_init(struct cluster *cluster);
/* Under LOCK: wakes the waiters that are finished. */
void barrier_check(struct cluster *cluster);
/* The same, but returns them, for the caller to wake after releasing LOCK. */
MUST_CHECK struct sleeper *barrier_take_finished(struct cluster *cluster);

/* frames.c: messages over links */
MUST_CHECK int frame_send(struct link *link, const struct message *message, struct slice tail,
			  struct reterr *err);
/* BYTES keeps the payload. As link_ops.receive. */
MUST_CHECK int frame_receive(struct link *link, unsigned timeout_ms, struct buf *bytes,
			     struct message *ret, struct reterr *err);
/* Exchanges HELLO. FIRST is the peer's, or NULL on the side that sends first. -EPROTO. */
MUST_CHECK int frame_hello(struct cluster *cluster, struct link *link, const struct message *first,
			   struct reterr *err);
/* Opens a connection: frame_hello(), then machines_exchange(). */
MUST_CHECK int frame_handshake(struct cluster *cluster, struct link *link,
			       const struct message *first, struct reterr *err);

#endif
