/* Ganesha as a service of the supervisor. */
#include "admin/nfs/ganesha.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>

#include "admin/nfs/hang.h"
#include "base/clock.h"
#include "base/fd.h"
#include "process/exit_code.h"
#include "process/log.h"
#include "process/run/run_table.h"
#include "process/run/supervisor.h"
#include "process/views.h"

static_assert(RUN_SHORT_MS > HANG_BUSY_LOOKS * RUN_PRESENT_MS, "repeated hangs cause a handover");

struct server {
	struct ganesha *ganesha;
	struct nfs_export *export;
	struct nfs_probe probe;
	uint64_t silent_since_ms;
	struct hang hang;
	struct export_status status;
	char report[EXPORT_REPORT_SIZE];
};

int nfs_server_check(const struct nfs_export *export, struct reterr *err)
{
	const int r = nfs_directory_check(&export->directory, err);

	return r < 0 ? r : nfs_address_check(&export->address, err);
}

static int tell_daemon(const struct server *self, const char *report)
{
	CLEANUP(fd_close) int views = views_open(self->export->directory.mountpoint, nullptr);
	if (views < 0)
		return views;
	CLEANUP(fd_close) int fd = openat(views, ".ctl/supervisors", O_WRONLY | O_CLOEXEC);
	return fd < 0 ? -errno : fd_write(fd, report, strlen(report));
}

/* The daemon refuses new ACLs before the search begins. It may have accepted some until now. */
static int exclude_acls(const struct server *self, struct reterr *err)
{
	const bool ignores = self->ganesha->major < GANESHA_ACL_MAJOR;
	struct export_status status = self->status;

	status.state = EXPORT_STARTING;
	int r = tell_daemon(self, export_as_report(&status, (char[EXPORT_REPORT_SIZE]){}));
	if (r == 0)
		r = tell_daemon(self, ignores ? EXPORT_IGNORES_ACLS : EXPORT_ENFORCES_ACLS);
	if (!ignores)
		return 0;
	if (r < 0)
		return reterr_set(err, r, "cannot make its mount refuse new ACLs: %s",
				  strerror(-r));
	return nfs_directory_check_no_acl(&self->export->directory, err);
}

static bool prepare(void *arg)
{
	const struct server *self = arg;
	struct reterr err;

	int r = nfs_server_check(self->export, &err);
	if (r == 0)
		r = exclude_acls(self, &err);
	if (r == 0)
		r = nfs_directory_prepare(&self->export->directory, &err);
	if (r == 0)
		r = ganesha_prepare(self->ganesha, self->export, &err);
	if (r < 0)
		log_error("cannot export '%s': %s", self->export->directory.path, err.text);
	return r == 0;
}

/* The export is a path, which the next server will resolve again. A running one keeps its directory. */
static void follow_path(struct server *self, enum supervisor_phase phase)
{
	struct nfs_directory *directory = &self->export->directory;
	uint64_t identity = directory->identity;
	const int r = nfs_directory_identify(directory, &identity);

	if (phase != SUPERVISOR_RUNNING)
		directory->identity = identity;
	else if ((r == -ENOENT || identity != directory->identity) && ganesha_kill(self->ganesha))
		log_warning("'%s' was %s", directory->path,
			    r < 0 ? "removed or unmounted"
				  : "replaced: mount it again on the clients");
}

static void end_silence(struct server *self, uint64_t now_ms)
{
	self->silent_since_ms = now_ms;
	self->hang = (struct hang){};
}

/* If the server listens but the probe cannot connect, a firewall may be the cause. */
static bool is_to_blame(const struct server *self)
{
	return (self->probe.fd >= 0 && self->probe.awaits_reply) ||
	       nfs_address_check(&self->export->address, nullptr) == 0;
}

/* The supervisor then restarts it, and counts a failure. */
static void kill_if_hung(struct server *self, uint64_t now_ms)
{
	const enum hang_activity activity = hang_look(ganesha_pid(self->ganesha));

	if (!hang_note(&self->hang, activity) || (activity != HANG_STOPPED && !is_to_blame(self)) ||
	    !ganesha_kill(self->ganesha))
		return;
	log_error(
		"the server hangs: it has not answered for %u s, and does not wait for the filesystem. Killing it",
		(unsigned)((now_ms - self->silent_since_ms) / 1000));
	end_silence(self, now_ms);
}

/* A server in its grace period answers the probe. */
static enum export_state next_state(struct server *self, enum supervisor_phase phase)
{
	const uint64_t now_ms = clock_now_ms();

	if (phase != SUPERVISOR_RUNNING) {
		fd_close(&self->probe.fd);
		end_silence(self, now_ms);
		if (phase == SUPERVISOR_EXITING)
			return EXPORT_NONE;
		return phase == SUPERVISOR_RETRYING ? EXPORT_DOWN : EXPORT_STANDBY;
	}
	if (nfs_probe_poll(&self->probe, &self->export->address)) {
		end_silence(self, now_ms);
		if (self->status.state == EXPORT_SERVING ||
		    !ganesha_lacks_export(self->ganesha, self->export))
			return EXPORT_SERVING;
		log_error("the server has started without its export: see its messages above");
		(void)ganesha_kill(self->ganesha);
		return EXPORT_DOWN;
	}
	kill_if_hung(self, now_ms);
	if (now_ms - self->silent_since_ms >= EXPORT_SILENCE_MS &&
	    self->status.state != EXPORT_DOWN) {
		log_warning("the server has not answered for %d s: check `protofs status`",
			    EXPORT_SILENCE_MS / 1000);
		return EXPORT_DOWN;
	}
	return self->status.state == EXPORT_STANDBY ? EXPORT_STARTING : self->status.state;
}

static const char *describe(void *arg, enum supervisor_phase phase)
{
	struct server *self = arg;
	const enum export_state before = self->status.state;

	follow_path(self, phase);
	self->status.state = next_state(self, phase);
	if (before != EXPORT_SERVING && self->status.state == EXPORT_SERVING)
		log_warning("serving '%s' at %s", self->status.path, self->status.address);
	return export_as_report(&self->status, self->report);
}

int nfs_server_run(struct ganesha *ganesha, struct nfs_export *export)
{
	struct server self = {.ganesha = ganesha, .export = export, .probe.fd = -1};
	const struct supervisor_service service = {
		.prepare = prepare, .describe = describe, .arg = &self};
	const struct supervisor_options options = {
		.mountpoint = export->directory.mountpoint,
		.name = "nfs",
		.argv = (char *const *)(uintptr_t)ganesha->argv, /* execvp(3) changes none */
		.stop_signal =
			SIGKILL, /* clients ride out a crash; a shutdown withdraws the export */
		.stop_timeout_ms = RUN_STOP_TIMEOUT_MAX_MS,
		.kill_before_error = true,
		.service = &service,
	};

	const int r = ganesha_create_files(ganesha);
	if (r < 0) {
		log_error("cannot create the server's files: %s", strerror(-r));
		return EXIT_CODE_FAILED;
	}
	(void)snprintf(self.status.path, sizeof(self.status.path), "%s", export->directory.name);
	(void)snprintf(self.status.address, sizeof(self.status.address), "%s:%u",
		       export->address.shown, export->address.port);
	const int code = supervisor_run(&options);
	fd_close(&self.probe.fd);
	return code;
}
