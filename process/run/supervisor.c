/*
 * The supervisor polls .ctl/run for orders, and reports to .ctl/supervisors (run_order.h). It
 * needs only the mount, so it also works in another container. A frozen daemon
 * blocks the supervisor, so the reaper watches the lease (run_lease.h).
 *
 *              RUN                STOP, or SIGTERM             timeout, KILL
 *    WAITING -------> RUNNING ---------------------> STOPPING ---------------> KILLING
 *       ^              |   |                             |                      ^   |
 *       |              |   +------- KILL, or no daemon --|----------------------+   |
 *       +--------------+---------------------------------+--------------------------+
 *                              all processes of the command have ended
 *
 * In WAITING it has no file open, so the mount can be unmounted. In the other states it has a
 * registration, whose descriptors the command inherits.
 */
#include "process/run/supervisor.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/hash.h"
#include "base/text/decimal.h"
#include "base/thread/backoff.h"
#include "process/exit_code.h"
#include "process/log.h"
#include "process/mountinfo.h"
#include "process/run/reaper.h"
#include "process/run/run_lease.h"
#include "process/run/run_lock.h"
#include "process/run/run_order.h"
#include "process/run/tripwire.h"
#include "process/views.h"

constexpr int POLL_MS = 50;
constexpr int RESTART_MS =
	1000; /* after a failure; doubles until the command runs for RUN_STABLE_MS */
constexpr int RESTART_MAX_MS = 8000;
constexpr int INHERITED_FD_MIN = 100; /* shell scripts redirect the low numbers */

enum state { WAITING, RUNNING, STOPPING, KILLING };

/* In memory that is shared with the reaper. */
struct relay {
	_Atomic(uint64_t) until_ms;
};

struct registration {
	int orders;               /* .ctl/run */
	int lock;                 /* of run_lock.h; negative if it cannot be taken */
	int tripwire;             /* its trigger; negative without kill_before_error */
	bool leased;              /* the daemon holds a lease that is visible here */
	uint64_t clock_offset_ms; /* from this clock to the daemon's, modulo 2^64 */
	struct relay *relay;      /* of a lease that is not visible here, or nullptr */
};

struct supervisor {
	const struct supervisor_options *options;
	enum state state;
	uint64_t since_ms; /* in this state */
	struct registration registration;
	pid_t reaper;
	uint64_t restart_ms;     /* the last pause after a failure */
	uint64_t start_after_ms; /* the end of that pause */
	uint64_t report_due_ms;
	const char *obstacle; /* the reason for waiting that was logged last */
	bool is_duplicate;    /* another supervisor runs a command of this name */
	bool exits;           /* when the state is next WAITING */
	int exit_code;
};

static void enter(struct supervisor *self, enum state state)
{
	self->state = state;
	self->since_ms = clock_now_ms();
	self->obstacle = nullptr;
}

/* ---- The daemon ------------------------------------------------------------------------------ */

static int open_control(const char *mountpoint, const char *name, int flags)
{
	char path[PATH_MAX];
	CLEANUP(fd_close) int views = views_open(mountpoint, path);

	if (views < 0)
		return views;
	const int fd = openat(views, name, flags | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

/* Returns an enum run_order, or -errno. Blocks while the daemon changes its role. */
static int read_order(int fd)
{
	char line[16] = "";

	if (pread(fd, line, sizeof(line) - 1, 0) < 0)
		return -errno;
	for (int order = 0; order < RUN_ORDERS; order++)
		if (strcmp(line, run_order_line((enum run_order)order)) == 0)
			return order;
	return -EPROTO;
}

/* The command does not depend on reports, and the daemon logs a refusal. */
static void send_report(const char *mountpoint, const char *line)
{
	if (mountinfo_at(mountpoint, nullptr) < 0)
		return;
	CLEANUP(fd_close) int fd = open_control(mountpoint, ".ctl/supervisors", O_WRONLY);
	if (fd >= 0)
		(void)fd_write(fd, line, strlen(line));
}

static enum supervisor_phase phase_of(const struct supervisor *self)
{
	if (self->state != WAITING)
		return SUPERVISOR_RUNNING;
	if (self->exits)
		return SUPERVISOR_EXITING;
	return self->restart_ms ? SUPERVISOR_RETRYING : SUPERVISOR_STANDBY;
}

static void report_service(const struct supervisor *self)
{
	const struct supervisor_service *service = self->options->service;

	if (service && !self->is_duplicate)
		send_report(self->options->mountpoint,
			    service->describe(service->arg, phase_of(self)));
}

static void report(struct supervisor *self, enum run_event event)
{
	const char *mountpoint = self->options->mountpoint, *name = self->options->name;

	if (event == RUN_EVENT_PRESENT && clock_now_ms() < self->report_due_ms)
		return;
	self->report_due_ms = clock_now_ms() + RUN_PRESENT_MS;
	char line[2 * RUN_NAME_SIZE];
	if (run_name_is_plain(name))
		(void)snprintf(line, sizeof(line), "%s%s", run_event_prefix(event), name);
	else
		(void)snprintf(line, sizeof(line), "%s#%" PRIx64, run_event_prefix(event),
			       hash64_of(name, strlen(name)));
	send_report(mountpoint, line);
	report_service(self);
}

/* A daemon with a lease shows its clock, which differs from this one in another time namespace. */
static int read_clock(const char *mountpoint, struct registration *ret)
{
	const uint64_t before_ms = clock_now_ms();
	CLEANUP(fd_close) int fd = open_control(mountpoint, ".ctl/supervisors", O_RDONLY);
	const uint64_t after_ms = clock_now_ms();
	char line[32] = "";
	const char *text = line;
	uint64_t daemon_ms = 0;

	if (fd < 0)
		return fd == -ENOENT ? 0 : fd;
	if (read(fd, line, sizeof(line) - 1) < 0)
		return -errno;
	ret->leased = decimal_take_digits(&text, &daemon_ms) == 0;
	ret->clock_offset_ms =
		before_ms <= daemon_ms && daemon_ms <= after_ms ? 0 : daemon_ms - after_ms;
	return 0;
}

/* RET is on this clock. It counts from before the request, so a late reply extends nothing. -ENODATA: no lease. */
static int read_lease_end(int orders, uint64_t *ret)
{
	const uint64_t asked_ms = clock_now_ms();
	char text[DECIMAL_SIZE + 1] = "";
	uint64_t left_ms = 0;

	if (pread(orders, text, DECIMAL_SIZE, RUN_LEASE_OFFSET) < 0)
		return -errno;
	if (decimal_parse(text, &left_ms) < 0)
		return -ENODATA;
	*ret = asked_ms + left_ms;
	return 0;
}

/* A mount outside a cluster has no lease. */
static int begin_relay(struct registration *registration)
{
	uint64_t until_ms = 0;

	const int r = read_lease_end(registration->orders, &until_ms);
	if (r < 0)
		return r == -ENODATA ? 0 : r;
	void *shared = mmap(nullptr, sizeof(*registration->relay), PROT_READ | PROT_WRITE,
			    MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (shared == MAP_FAILED)
		return -errno;
	registration->relay = shared;
	atomic_store(&registration->relay->until_ms, until_ms);
	return 0;
}

/* After a failure the lease expires, which the reaper reports. */
static void relay_lease(const struct registration *registration)
{
	uint64_t until_ms = 0;

	if (registration->relay && read_lease_end(registration->orders, &until_ms) == 0)
		atomic_store(&registration->relay->until_ms, until_ms);
}

static bool has_expired(const struct registration *registration, const char *mountpoint)
{
	if (registration->relay)
		return clock_now_ms() >= atomic_load(&registration->relay->until_ms);
	return registration->leased &&
	       run_lease_has_expired(registration->lock, mountpoint,
				     clock_now_ms() + registration->clock_offset_ms);
}

/* The lock that the daemon sees may be another supervisor's, so this one must also see the daemon's. */
static int find_lease(const char *mountpoint, struct registration *ret)
{
	const bool unseen = pwrite(ret->orders, "1", 1, 0) < 0 && errno == ENOLCK;

	if (!unseen && ret->lock >= 0) {
		const int r = read_clock(mountpoint, ret);
		if (r < 0 || !has_expired(ret, mountpoint))
			return r;
		ret->leased = false;
		if (read_order(ret->orders) != RUN_ORDER_RUN) /* it has really expired */
			return -EAGAIN;
	}
	log_warning("the daemon cannot see a lock on the directory above '%s', so after a crash "
		    "it would not wait for the command to end: make that directory readable, and "
		    "share it between the containers",
		    mountpoint);
	return begin_relay(ret);
}

/* Runs in the reaper. */
static const char *check_lease(const void *arg)
{
	const struct supervisor *self = arg;

	if (!has_expired(&self->registration, self->options->mountpoint))
		return nullptr;
	return "its lease has expired: the daemon is frozen, cut off or gone, or is no longer the leader";
}

/* Runs in the command's process. */
static bool prepare_service(const void *arg)
{
	const struct supervisor *self = arg;

	return self->options->service->prepare(self->options->service->arg);
}

static void registration_done(struct registration *registration)
{
	fd_close(&registration->tripwire);
	fd_close(&registration->lock);
	fd_close(&registration->orders);
	registration->leased = false;
	if (registration->relay)
		(void)munmap(registration->relay, sizeof(*registration->relay));
	registration->relay = nullptr;
}

static int make_inheritable(int *fd)
{
	const int copy = fcntl(*fd, F_DUPFD, INHERITED_FD_MIN);

	if (copy < 0)
		return -errno;
	fd_close(fd);
	*fd = copy;
	return 0;
}

/* The kernel keeps this lock, so it also excludes supervisors in other containers. -EBUSY. */
static int lock_name(int orders, const char *name)
{
	struct flock lock = {.l_type = F_WRLCK,
			     .l_start = (off_t)(hash64_of(name, strlen(name)) >> 2),
			     .l_len = 1};

	if (fcntl(orders, F_OFD_SETLK, &lock) == 0)
		return 0;
	return errno == EAGAIN ? -EBUSY : -errno;
}

/* Returns RUN_ORDER_RUN if the command may start, another order, or -errno. */
static int enroll(const struct supervisor_options *options, struct registration *ret)
{
	/* A copy of a mount has the file too. */
	if (mountinfo_at(options->mountpoint, nullptr) < 0)
		return -ENOENT;
	ret->orders = open_control(options->mountpoint, ".ctl/run", O_RDWR);
	if (ret->orders == -EAGAIN || ret->orders == -EROFS)
		return RUN_ORDER_WAIT;
	int r = ret->orders < 0 ? ret->orders : lock_name(ret->orders, options->name);
	if (r == 0)
		r = make_inheritable(&ret->orders);
	if (r < 0)
		return r;
	ret->lock = run_lock_take(options->mountpoint);
	r = ret->lock < 0 ? 0 : make_inheritable(&ret->lock);
	if (r < 0)
		return r;
	r = find_lease(options->mountpoint, ret);
	if (r == -EAGAIN)
		return RUN_ORDER_WAIT;
	if (r == 0 && options->kill_before_error)
		r = ret->tripwire = tripwire_request(ret->orders, options->mountpoint);
	/* The daemon is still alive, so its successor will find the lock. */
	return r < 0 ? r : read_order(ret->orders);
}

/* ---- Waiting --------------------------------------------------------------------------------- */

static const char *why_no_orders(const struct supervisor_options *options)
{
	const char *path = options->mountpoint;
	struct mountinfo mount;

	if (access(path, F_OK) < 0 && errno == ENOENT)
		return "it is not mounted: there is no such directory";
	if (options->is_store && options->is_store(path))
		return "it is a store, not a mountpoint: name the directory where it is mounted";
	if (mountinfo_holding(path, &mount) < 0)
		return "it is not mounted";
	const bool inside = strcmp(mount.mountpoint, path) != 0;
	mountinfo_done(&mount);
	return inside ? "it is inside a mount: name the mountpoint itself"
		      : "its daemon is just starting";
}

/* RESULT is that of enroll(). nullptr: waiting may help. */
static const char *refusal_of(int result)
{
	switch (result) {
	case -EACCES:
	case -EPERM:
		return "Permission denied. Run this as the owner of the mount, or as root with "
		       "--user on a mount with allow_other";
	case -EHOSTUNREACH:
		return "its daemon is in another network namespace, and could not kill the command "
		       "before an error. Share the directory above the mountpoint with it, and make "
		       "that writable here";
	case -EPROTO:
		return "its daemon is of another version. Mount it again with this one";
	default:
		return nullptr;
	}
}

static const char *obstacle_of(const struct supervisor_options *options, int result)
{
	switch (result) {
	case -ENOENT:
	case -ENODATA:
	case -EOPNOTSUPP:
		return why_no_orders(options);
	case -ENOTCONN:
	case -ECONNABORTED:
		return "its daemon is gone";
	case -EBUSY:
		return "another `protofs run` has the same --name, or the mount has its one NFS export";
	case RUN_ORDER_FENCED:
		return "an earlier command is still running";
	default:
		return result < 0 ? strerror(-result) : "it is not the leader, or is read-only";
	}
}

static void try_to_start(struct supervisor *self)
{
	const struct supervisor_options *options = self->options;
	int reader = open_control(options->mountpoint, ".ctl/run", O_RDONLY);
	int r = reader < 0 ? reader : read_order(reader);

	fd_close(&reader);
	if (r >= 0)
		report(self, RUN_EVENT_PRESENT);
	if (r == -EACCES && mountinfo_at(options->mountpoint, nullptr) < 0)
		r = -ENOENT;    /* the bare directory may be closed */
	if (r != RUN_ORDER_RUN) /* failures in an earlier leadership do not delay the next */
		self->restart_ms = self->start_after_ms = 0;
	else if (clock_now_ms() < self->start_after_ms)
		return;
	else
		r = enroll(options, &self->registration);
	self->is_duplicate = r == -EBUSY;
	if (r == RUN_ORDER_RUN) {
		log_warning("'%s' leads: starting '%s'", options->mountpoint, options->argv[0]);
		const bool leased = self->registration.leased || self->registration.relay;
		const struct reaper_command command = {.argv = options->argv,
						       .user = options->user,
						       .tripwire = self->registration.tripwire,
						       .prepare = options->service ? prepare_service
										   : nullptr,
						       .must_end = leased ? check_lease : nullptr,
						       .arg = self};
		r = reaper_start(&command, &self->reaper);
		report(self, RUN_EVENT_STARTED);
		if (r == 0) {
			enter(self, RUNNING);
			return;
		}
	}
	registration_done(&self->registration);
	const char *obstacle = obstacle_of(options, r);
	const char *refusal = refusal_of(r);
	if (refusal) {
		log_error("cannot use '%s': %s", options->mountpoint, refusal);
		self->exits = true;
		self->exit_code = EXIT_CODE_FAILED;
	} else if (obstacle != self->obstacle) {
		log_warning("waiting for '%s': %s", options->mountpoint, obstacle);
	}
	self->obstacle = obstacle;
}

/* ---- Running --------------------------------------------------------------------------------- */

static void stop(struct supervisor *self, const char *why)
{
	log_warning("stopping '%s': %s", self->options->argv[0], why);
	reaper_signal(self->reaper, self->options->stop_signal);
	enter(self, STOPPING);
}

static void kill_command(struct supervisor *self, const char *why)
{
	log_warning("killing '%s': %s", self->options->argv[0], why);
	reaper_signal(self->reaper, SIGKILL);
	enter(self, KILLING);
}

static void follow_order(struct supervisor *self)
{
	const int order = read_order(self->registration.orders);

	if (order < 0)
		kill_command(self, "the daemon is gone");
	else if (order != RUN_ORDER_RUN && order != RUN_ORDER_STOP)
		kill_command(self, "this member is no longer the leader, or its lease has expired");
	else if (self->state == RUNNING && order == RUN_ORDER_STOP)
		stop(self, "the daemon is handing over or unmounting");
	else if (self->state == RUNNING && self->exits)
		stop(self, "its supervisor was asked to stop");
	else if (self->state == STOPPING &&
		 clock_now_ms() - self->since_ms >= self->options->stop_timeout_ms)
		kill_command(self, "it has not stopped within --stop-timeout");
}

/* The command has exited with STATUS, although it should run. */
static void note_exit(struct supervisor *self, int status)
{
	const bool finished = status == 0 && !self->options->service;
	const uint64_t now_ms = clock_now_ms();

	report(self, finished ? RUN_EVENT_FINISHED : RUN_EVENT_FAILED);
	if (finished || status == REAPER_CANNOT_EXECUTE) {
		self->exits = true;
		self->exit_code = finished ? EXIT_CODE_DONE : EXIT_CODE_FAILED;
		return;
	}
	if (now_ms - self->since_ms >= RUN_STABLE_MS)
		self->restart_ms = 0;
	self->restart_ms = backoff_next(self->restart_ms, RESTART_MS, RESTART_MAX_MS);
	self->start_after_ms = now_ms + self->restart_ms;
	log_error("'%s' has failed with status %d: restarting it in %u s", self->options->argv[0],
		  status, (unsigned)(self->restart_ms / 1000));
}

static void watch(struct supervisor *self)
{
	int status;

	if (!reaper_collect(self->reaper, &status)) {
		if (self->state != KILLING)
			follow_order(self);
		relay_lease(&self->registration);
		report(self, RUN_EVENT_PRESENT);
		return;
	}
	if (self->state != KILLING && tripwire_is_cut(self->registration.tripwire))
		log_warning("'%s' was killed: the daemon is gone, or no longer leads",
			    self->options->argv[0]);
	/* A command may notice a failover first. Its status then says nothing about it. */
	if (self->state == RUNNING && !self->exits &&
	    read_order(self->registration.orders) == RUN_ORDER_RUN)
		note_exit(self, status);
	else
		report(self, RUN_EVENT_STOPPED);
	registration_done(&self->registration);
	enter(self, WAITING);
}

int supervisor_run(const struct supervisor_options *options)
{
	static const int handled[] = {SIGCHLD, SIGTERM, SIGINT, SIGQUIT, SIGHUP, SIGUSR1, SIGUSR2};
	const struct timespec pause = {.tv_nsec = POLL_MS * 1000000L};
	struct supervisor self = {.options = options,
				  .registration = {.orders = -1, .lock = -1, .tripwire = -1}};
	sigset_t signals;

	(void)signal(SIGPIPE, SIG_IGN); /* the reader of the log may exit */
	(void)sigemptyset(&signals);
	for (size_t i = 0; i < ARRAY_SIZE(handled); i++)
		(void)sigaddset(&signals, handled[i]);
	(void)sigprocmask(SIG_BLOCK, &signals, nullptr);

	for (;;) {
		if (self.state != WAITING)
			watch(&self);
		else if (!self.exits)
			try_to_start(&self);
		if (self.state == WAITING && self.exits)
			break;
		const int number = sigtimedwait(&signals, nullptr, &pause);
		if (number == SIGTERM || number == SIGINT || number == SIGQUIT)
			self.exits = true;
		else if (number > 0 && number != SIGCHLD && self.state == RUNNING)
			reaper_signal(self.reaper, number);
	}
	if (self.exit_code == EXIT_CODE_DONE)
		report_service(&self);
	return self.exit_code;
}
