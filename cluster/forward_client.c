/*
 * Forwards a follower's writes to the leader. Each request occupies a pooled connection, and
 * returns once its result is replicated locally. The root lock has a dedicated connection, whose
 * loss releases the lock.
 */
#include <errno.h>
#include <string.h>

#include "cluster/request_message.h"
#include "cluster/running.h"

enum {
	LOOK_MS = 100,          /* for an interrupted caller, a failover or an unmount */
	WRITER_WAIT_MS = 10000, /* for an election */
	COPY_WAIT_MS = 30000,
	LINE_IDLE_MAX_MS = LINK_SILENCE_MS / 2, /* less than the leader's idle timeout */
};

struct asking {
	struct cluster *cluster;
	const struct remote_caller *caller;
	struct reterr *err;
	struct member writer; /* the request's destination, in TERM */
	uint64_t term;
};

/* ---- Under LOCK ------------------------------------------------------------------------------ */

/* The live leader that this member is in sync with, or NULL. */
static const struct member *writer_of(const struct cluster *cluster)
{
	const struct core *core = &cluster->core;

	if (core->phase != CORE_FOLLOWS || core->state.list.term != core->state.term ||
	    clock_now_ms() >= core->heard_ms + core->election_ms)
		return NULL;
	return member_list_find(&core->state.list, core->writer);
}

static int check_wanted(const struct asking *a)
{
	if (a->cluster->keeper_stopped || !a->cluster->attached)
		return reterr_set(a->err, -ECANCELED, "the store is being closed");
	return a->caller && a->caller->gone(a->caller->arg) ? -EINTR : 0;
}

static int writer_lost(const struct asking *a)
{
	return reterr_set(a->err, -EIO,
			  "the writer of the cluster, member %u, was lost before it had answered: "
			  "what it was asked may be done or not",
			  a->writer.node);
}

/* A silent leader may still reply, so wait until the term or the leader changes. */
static int check_still(const struct asking *a)
{
	const struct core *core = &a->cluster->core;

	int r = check_wanted(a);
	return r == 0 && (core->state.term != a->term || core->writer != a->writer.node)
		       ? writer_lost(a)
		       : r;
}

static int find_writer(struct asking *a, uint64_t until_ms)
{
	struct cluster *cluster = a->cluster;
	const struct member *writer;

	while (!(writer = writer_of(cluster))) {
		int r = check_wanted(a);
		if (r < 0)
			return r;
		if (clock_now_ms() >= until_ms)
			return reterr_set(
				a->err, -EROFS,
				"this member hears from no writer of its cluster, or still copies "
				"what it lacks: `protofs cluster status` says more");
		wait_until(&cluster->agreed, &cluster->lock, clock_now_ms() + LOOK_MS);
	}
	a->writer = *writer;
	a->term = cluster->core.state.term;
	return check_wanted(a);
}

static bool has_copy(struct cluster *cluster, const struct request *request,
		     const struct answer *answer)
{
	struct segment_source *source = cluster->source;
	struct source_segment segment;
	struct source_root root;

	if (request->kind == REQUEST_APPEND && request->data.size > 0 && answer->result.code == 0)
		return source->ops->find(source, &request->at.segment, &segment) &&
		       segment.length >= request->at.length + request->data.size;
	source->ops->root(source, &root);
	return root.seq >= answer->newest;
}

static int wait_for_copy(const struct asking *a, const struct request *request,
			 const struct answer *answer)
{
	const uint64_t until_ms = clock_now_ms() + COPY_WAIT_MS;
	int r;

	while ((r = check_wanted(a)) == 0 && !has_copy(a->cluster, request, answer)) {
		r = check_still(a);
		if (r == 0 && clock_now_ms() >= until_ms)
			r = reterr_set(
				a->err, -EIO,
				"the writer has done what it was asked, but this member gets no "
				"copy of it: is its disk full?");
		if (r < 0)
			break;
		wait_until(&a->cluster->copied, &a->cluster->lock, clock_now_ms() + LOOK_MS);
	}
	return r;
}

static int take_line(const struct asking *a, struct line **ret)
{
	struct cluster *cluster = a->cluster;
	int r;

	while ((r = check_still(a)) == 0) {
		for (*ret = cluster->lines; *ret < cluster->lines + LINES_MAX; ++*ret)
			if (!(*ret)->taken) {
				(*ret)->taken = true;
				return 0;
			}
		wait_until(&cluster->line_free, &cluster->lock, clock_now_ms() + LOOK_MS);
	}
	return r;
}

/* ---- With a connection, and without LOCK ----------------------------------------------------- */

static void hang_up(struct line *line)
{
	if (line->link)
		line->link->ops->free(line->link);
	line->link = NULL;
}

/* -EREMCHG: the leader is unreachable, and nothing was sent. */
static int connect_line(const struct asking *a, struct line *line)
{
	const struct net *net = &a->cluster->net;
	CLEANUP(buf_done) struct buf bytes = {.max = 0};
	uint8_t type;

	/* An idle connection is readable only if it was closed. */
	if (line->link &&
	    (line->term != a->term || clock_now_ms() > line->used_ms + LINE_IDLE_MAX_MS ||
	     line->link->ops->receive(line->link, 0, &type, &bytes, NULL) != -ETIMEDOUT))
		hang_up(line);
	line->term = a->term;
	if (line->link || net->dial(net->arg, &a->writer, &line->link, NULL) == 0)
		return 0;
	line->link = NULL;
	return -EREMCHG;
}

static int receive_answer(const struct asking *a, struct link *link, struct answer *ret)
{
	CLEANUP(buf_done) struct buf bytes = {.max = 2 * sizeof(*ret)};
	uint8_t type;
	int r;

	while ((r = link->ops->receive(link, LOOK_MS, &type, &bytes, NULL)) == -ETIMEDOUT) {
		(void)pthread_mutex_lock(&a->cluster->lock);
		r = check_still(a);
		(void)pthread_mutex_unlock(&a->cluster->lock);
		if (r < 0)
			return r;
	}
	if (r == 0)
		r = answer_read(type, buf_slice(&bytes), ret);
	return r < 0 ? writer_lost(a) : 0;
}

/* ---- Under LOCK, which is released during I/O ------------------------------------------------ */

/* -EREMCHG: the request had no effect, and can be retried. */
static int exchange(const struct asking *a, struct line *line, const struct request *request,
		    struct answer *ret)
{
	(void)pthread_mutex_unlock(&a->cluster->lock);
	int r = connect_line(a, line);
	if (r == 0)
		r = request_send(line->link, request, NULL) < 0
			    ? writer_lost(a)
			    : receive_answer(a, line->link, ret);
	if (r < 0)
		hang_up(line);
	line->used_ms = clock_now_ms();
	(void)pthread_mutex_lock(&a->cluster->lock);
	if (r == 0 && ret->result.code == -EREMCHG)
		return -EREMCHG;
	return r < 0 ? r : wait_for_copy(a, request, ret);
}

static int ask_once(struct asking *a, const struct request *request, uint64_t until_ms,
		    struct answer *ret)
{
	struct line *line;

	int r = find_writer(a, until_ms);
	if (r == 0)
		r = take_line(a, &line);
	if (r != 0)
		return r;
	r = exchange(a, line, request, ret);
	line->taken = false;
	(void)pthread_cond_signal(&a->cluster->line_free);
	return r;
}

/* ---- Entry points ---------------------------------------------------------------------------- */

int cluster_ask(struct cluster *cluster, const struct request *request,
		const struct remote_caller *caller, uint64_t *ret_seq, struct reterr *err)
{
	struct asking a = {.cluster = cluster, .caller = caller, .err = err};
	const uint64_t until_ms = clock_now_ms() + WRITER_WAIT_MS;
	struct answer answer = {.newest = 0};
	int r;

	(void)pthread_mutex_lock(&cluster->lock);
	/* Retry: the leader may have just died, or may still be opening its store. */
	while ((r = ask_once(&a, request, until_ms, &answer)) == -EREMCHG &&
	       clock_now_ms() < until_ms)
		wait_until(&cluster->agreed, &cluster->lock, clock_now_ms() + LOOK_MS);
	(void)pthread_mutex_unlock(&cluster->lock);
	if (r == -EREMCHG)
		return reterr_set(
			err, -EROFS,
			"this member cannot reach the writer of its cluster, member %u at %s",
			a.writer.node, a.writer.address);
	*ret_seq = answer.published;
	if (r == 0 && answer.result.text[0] != '\0')
		return reterr_set(err, answer.result.code, "%s", answer.result.text);
	return r < 0 ? r : answer.result.code;
}

/* Under LOCK. Succeeds without a leader: readers must not block, and publishing is a CAS. */
static int lock_once(struct asking *a, bool wait)
{
	struct cluster *cluster = a->cluster;
	const struct request request = {.kind = wait ? REQUEST_LOCK : REQUEST_TRY_LOCK};
	struct answer answer = {.newest = 0};

	if (cluster->attached_role == CLUSTER_WRITES) {
		int r = check_wanted(a);
		return r < 0 ? r
			     : root_lock_take(cluster, &cluster->locker, wait ? LOCK_TURN_MS : 0);
	}
	int r = find_writer(a, 0);
	if (r == 0)
		r = exchange(a, &cluster->lock_line, &request, &answer);
	if (r == 0)
		return answer.result.code == -EAGAIN ? -EAGAIN : 0;
	hang_up(&cluster->lock_line);
	return check_wanted(a);
}

int cluster_lock(struct cluster *cluster, bool wait, const struct remote_caller *caller)
{
	struct asking a = {.cluster = cluster, .caller = caller};
	int r;

	(void)pthread_mutex_lock(&cluster->lock);
	do
		r = lock_once(&a, wait);
	while (r == -EAGAIN && wait);
	(void)pthread_mutex_unlock(&cluster->lock);
	return r;
}

void cluster_unlock(struct cluster *cluster)
{
	const struct request request = {.kind = REQUEST_UNLOCK};
	struct line *line = &cluster->lock_line;

	(void)pthread_mutex_lock(&cluster->lock);
	root_lock_give(cluster, &cluster->locker);
	(void)pthread_mutex_unlock(&cluster->lock);
	if (line->link && request_send(line->link, &request, NULL) < 0)
		hang_up(line);
}

void asking_end(struct cluster *cluster)
{
	for (unsigned i = 0; i < LINES_MAX; i++)
		hang_up(&cluster->lines[i]);
	hang_up(&cluster->lock_line);
	root_lock_give(cluster, &cluster->locker);
}
