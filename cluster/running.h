/*
 * A running member: what its threads share. Private to the files of this module.
 *
 * Threads, and the file that has them:
 *   the clock     elections that are due, the end of a gathering, and the callbacks to cmd/      cluster.c
 *   the pulse     asks the writer's disk whether it still answers                                pulse.c
 *   callers       one for each other member, and one that hears its answers                      caller.c
 *   answerers     one for each connection from others, and one that flushes for it               answerer.c
 *
 * Lock order: `taking`, `lock`, `clock_lock`. `lock` is held during I/O only while the member's own state is written. No other lock
 * is held while something is sent, but `taking` while a member tells what it has.
 */
#ifndef PROTOFS_CLUSTER_RUNNING_H
#define PROTOFS_CLUSTER_RUNNING_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/clock.h"
#include "base/sleeper.h"
#include "cluster/cluster.h"
#include "cluster/consensus/core.h"
#include "cluster/consensus/handlers.h"
#include "cluster/link.h"

/* Connections. The real ones go over TLS; tests have some in memory. */
struct net {
	int (*dial)(void *arg, const struct member *to, struct link **ret, struct reterr *err);
	/* The next one from others. -ECANCELED after SHUT. */
	int (*accept)(void *arg, struct link **ret, struct reterr *err);
	void (*shut)(void *arg);
	/*
	 * Answers a first frame that is no message of this protocol, and returns when that is done. False: it is none of those
	 * either. NULL: there are none.
	 */
	bool (*serve)(void *arg, struct cluster *cluster, struct link *link, uint8_t type,
		      struct slice payload);
	void (*free)(void *arg); /* after the last call */
	void *arg;
};

enum {
	LINES_MAX = 8,          /* requests of one member that are under way at once */
	ASKERS_SERVED_MAX = 96, /* links with requests, of all members */
	ANSWERERS_MAX = 64 + ASKERS_SERVED_MAX,
	LOCK_TURN_MS = 200,       /* who has not got the root lock by then asks again */
	HOLDER_SILENCE_MS = 2000, /* then a member loses the root lock */
	DIAL_MS = 2000,
	DIAL_PAUSE_MS = 100,
	DIAL_PAUSE_MAX_MS = 2000,
	EVENTS_MAX = 8,
	EVENT_AGAIN_MS = 60000, /* before the same event is reported once more */
};

struct event {
	struct reterr what;
	uint64_t time_ms;
	bool due; /* nobody was told yet */
};

struct caller {
	struct cluster *cluster;
	unsigned slot; /* in core.peers */
	pthread_t thread;
	bool runs;
	/* Under LOCK of the cluster: */
	pthread_cond_t wake;  /* there may be something to send, or somebody to call */
	pthread_cond_t pause; /* between two attempts */
	struct link *link;    /* NULL: there is none */
	bool lost;            /* nothing comes from there any more */
};

struct answerer {
	struct cluster *cluster;
	struct link *link;
	uint64_t number;
	pthread_t thread, flusher;
	pthread_mutex_t sending; /* one thread sends at a time */
	/* Under LOCK of the cluster: */
	pthread_cond_t wake;
	uint64_t mark, marked; /* that were asked for, and that were answered */
	bool flushes, ends, ended;
	struct answerer *next;
};

/* Somebody who waits for a majority. */
struct waiter {
	const struct remote_length *lengths;
	size_t count, done; /* lengths, and how many of them are safe */
	uint64_t root;
	uint64_t term;
	const struct remote_caller *caller;
	struct sleeper sleeper;
	bool woken; /* somebody has taken it upon himself to wake it */
	struct waiter *next;
};

/* A link to the writer, for requests. Whoever has taken it is alone with the rest. */
struct line {
	bool taken; /* under LOCK of the cluster */
	struct link *link;
	uint64_t term, used_ms;
};

/* A member that has the root lock, or waits for it. */
struct locker {
	uint32_t node;
	struct locker *next;
};

/* The copies of the other members. */
struct others {
	struct remote_reader reader;
	struct cluster *cluster;
	atomic_uint answered; /* the place in the list of the member that has answered last */
};

struct pulse {
	pthread_t thread;
	bool runs;
	/* Under LOCK of the cluster: */
	pthread_cond_t wake;
	uint64_t began_ms; /* of the flush that is under way; 0: none is */
};

struct cluster {
	struct remote_keeper keeper;
	struct others others;
	struct cluster_options options;
	struct identity identity;
	struct net net;

	pthread_mutex_t lock;
	/* Under LOCK, as all that follows: */
	struct core core;
	enum core_phase phase; /* and TERM: as the threads know them */
	uint64_t term;
	struct segment_source *source;
	struct segment_sink *sink;
	bool attached, told; /* TOLD: cmd/ knows that the role is another one */
	enum cluster_role attached_role;
	uint32_t promoted;     /* to whom somebody wants this writer to hand over; 0: nobody */
	unsigned users;        /* of the store */
	pthread_cond_t idle;   /* there are none any more */
	pthread_cond_t agreed; /* somebody has got the newest list, or the writer has changed */
	struct waiter *waiters;
	struct answerer *answerers;
	unsigned answerer_count;
	uint64_t connections;
	struct request_server *server; /* of the writer */
	atomic_bool serves;            /* there is one; also read without LOCK */
	atomic_uint askers_served;
	struct locker *lockers,
		locker; /* in their order, the first of which has the lock; and this member's own */
	pthread_cond_t unlocked;
	struct line lines[LINES_MAX], lock_line;
	pthread_cond_t line_free;
	pthread_cond_t copied; /* bytes or roots of the writer have come */
	bool keeper_stopped;
	bool closing;

	pthread_mutex_t taking; /* whoever appends to SINK */
	struct caller callers[MEMBERS_MAX];
	pthread_t accepter, clock;
	bool accepts, ticks;
	struct pulse pulse;

	pthread_mutex_t clock_lock;
	pthread_cond_t clock_wake;
	bool clock_due; /* under CLOCK_LOCK, as EVENTS */
	struct event events[EVENTS_MAX];
	atomic_bool changed; /* the store has, since the core was told */
	uint64_t looked_ms;  /* when that was; under LOCK */
};

/* COND is of cond_init_monotonic(). */
void wait_until(pthread_cond_t *cond, pthread_mutex_t *lock, uint64_t until_ms);

/* cluster.c */
MUST_CHECK int cluster_run(const struct cluster_options *options, const struct identity *identity,
			   const struct net *net, struct reterr *err, struct cluster **ret);
/* The clock tells cmd/ soon. Any lock may be held but CLOCK_LOCK. */
void cluster_report(struct cluster *cluster, const struct reterr *what);
void cluster_wake_clock(struct cluster *cluster);
/* Reports why the connection LINK has ended, unless members lose each other like that every day. */
void cluster_lost(struct cluster *cluster, const struct link *link, int r, struct reterr *err);
/* Under LOCK, after each event of the core: wakes whoever has something to do now. */
void cluster_moved(struct cluster *cluster);

/* The store stays open until cluster_leave_store(). Each is NULL if it is not open, or not for that. */
struct store_use {
	struct segment_source *source;
	struct segment_sink *sink;
};
void cluster_use_store(struct cluster *cluster, struct store_use *ret);
void cluster_leave_store(struct cluster *cluster, struct store_use *use);

/* members.c */
/* Under LOCK. 0 on the writer; -EREMCHG, and ERR names the writer; -EAGAIN there is none. */
MUST_CHECK int cluster_check_writer(const struct cluster *cluster, struct reterr *err);

/* caller.c */
MUST_CHECK int callers_start(struct cluster *cluster);
void callers_stop(struct cluster *cluster);
/* Under LOCK: wakes those that have something to send. */
void callers_wake(struct cluster *cluster);

/* serving.c */
/* Answers the request in BYTES, which was the first frame on LINK, and those that follow it. */
void serve_requests(struct cluster *cluster, struct link *link, struct buf *bytes);
/* Under LOCK, which is let go meanwhile. -EAGAIN others had the lock for all of WAIT_MS. */
MUST_CHECK int root_lock_take(struct cluster *cluster, struct locker *locker, uint64_t wait_ms);
/* Under LOCK. No effect if LOCKER does not have it. */
void root_lock_give(struct cluster *cluster, const struct locker *locker);

/* asking.c */
/* Under LOCK, when nobody asks any more: hangs up, and gives up the root lock. */
void asking_end(struct cluster *cluster);

/* fetch.c */
void fetch_init(struct cluster *cluster);
/* Answers the FRAME_FETCH with PAYLOAD, which was the first frame on LINK. */
void serve_fetch(struct cluster *cluster, struct link *link, struct slice payload);

/* answerer.c */
MUST_CHECK int answerers_start(struct cluster *cluster);
void answerers_stop(struct cluster *cluster);

/* pulse.c */
MUST_CHECK int pulse_start(struct cluster *cluster);
void pulse_stop(struct cluster *cluster); /* when it is CLOSING */
/* Under LOCK: a writer whose disk hangs steps down. */
void pulse_check(struct cluster *cluster);

/* keeper.c */
void keeper_init(struct cluster *cluster);
/* Under LOCK: wakes those whose wait is over. */
void keeper_check(struct cluster *cluster);
/* The same, but the caller wakes them, when he has let LOCK go. */
MUST_CHECK struct sleeper *keeper_take_finished(struct cluster *cluster);

/* frames.c: messages over links */
MUST_CHECK int frame_send(struct link *link, const struct message *message, struct slice tail,
			  struct reterr *err);
/* BYTES keeps the payload. As link_ops.receive. */
MUST_CHECK int frame_receive(struct link *link, unsigned timeout_ms, struct buf *bytes,
			     struct message *ret, struct reterr *err);
/* The first message of each end: versions, and the cluster. FIRST is that of the other end, or NULL if this one begins. -EPROTO */
MUST_CHECK int frame_greet(struct cluster *cluster, struct link *link, const struct message *first,
			   struct reterr *err);

#endif
