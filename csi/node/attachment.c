/* The operations that publish.c, release.c and watch.c share. */
#include "csi/node/attachment.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "base/invariant.h"
#include "base/io.h"
#include "base/thread/periodic.h"
#include "csi/node/bind.h"
#include "process/exit_code.h"
#include "process/log.h"

constexpr int QUOTA_TIMEOUT_MS = 60000;

static void update_report(struct attachment *a)
{
	const bool serves = a->record.state == RECORD_PUBLISHED && a->task == TASK_SERVING;

	mutex_lock(&a->lock);
	a->report = (struct attachment_report){.usage = a->probe.usage,
					       .time_ms = clock_now_ms(),
					       .released = a->record.state == RECORD_RELEASED};
	if (serves)
		a->report.conditions = a->probe.conditions;
	else if (a->trouble.code)
		conditions_add(&a->report.conditions,
			       record_has_pod(&a->record) ? "mount_lost" : "release_failed",
			       a->trouble.text);
	if (record_has_pod(&a->record))
		for (const struct record_use *use = &a->record.first; use; use = use->next)
			a->report.targets[a->report.target_count++] =
				hash64_of(use->target, strlen(use->target));
	mutex_unlock(&a->lock);
}

void attachment_report(struct attachment *a, struct attachment_report *ret)
{
	mutex_lock(&a->lock);
	*ret = a->report;
	mutex_unlock(&a->lock);
}

bool attachment_report_has(const struct attachment_report *report, const char *target)
{
	const uint64_t hash = hash64_of(target, strlen(target));

	for (size_t i = 0; i < report->target_count; i++)
		if (report->targets[i] == hash)
			return true;
	return false;
}

static void clear_run_dir(const struct store_paths *paths)
{
	struct reterr err = {};

	if (bind_detach(paths->scratch, &err) < 0 || bind_detach(paths->mount, &err) < 0)
		log_event(nullptr, &err);
	(void)rmdir(paths->scratch);
	(void)rmdir(paths->mount);
}

/* Continues with the process of an earlier driver, unless only an interrupted call could use it. */
static int adopt(struct attachment *a, struct reterr *err)
{
	const int task = remote_task(&a->remote, err);
	if (task < 0 && task != -ESRCH)
		return task;
	const int mounted = bind_exists(a->paths.mount, err);
	if (mounted < 0)
		return mounted;

	a->task = task < 0 ? TASK_NONE : (enum attachment_task)task;
	if (a->task == TASK_NONE || a->task == TASK_ASKING || (a->task == TASK_SERVING && !mounted))
		(void)attachment_finish(a, nullptr);
	if (a->record.state == RECORD_RELEASED && task >= 0)
		launcher_end(&a->launcher);
	const bool serves = a->record.state == RECORD_PUBLISHED && a->task == TASK_SERVING;
	if (record_has_pod(&a->record) && !serves)
		(void)reterr_set(&a->trouble, -ENOTCONN,
				 "the driver has restarted, and found that the daemon had ended");
	return 0;
}

/* A release is safe in any state, unless a daemon still serves pods. */
static int load_record(struct attachment *a, struct reterr *err)
{
	const int r = stores_load(&a->paths, &a->record, err);

	if ((r != -EBADMSG && r != -EFBIG) || bind_exists(a->paths.mount, nullptr) != 0)
		return r;
	log_warning("the record in '%s' is damaged, so the driver releases that volume",
		    a->paths.dir);
	a->record.state = RECORD_RELEASING;
	return 0;
}

int attachment_open(const struct csi_config *config, const struct kube *kube, yajl_val pod_template,
		    const struct volume *volume, struct attachment **ret, struct reterr *err)
{
	struct attachment *a = malloc(sizeof(*a));

	if (!a)
		return reterr_set(err, -ENOMEM, "out of memory");
	*a = (struct attachment){.config = config, .kube = kube, .idle_since_ms = clock_now_ms()};
	/* Not the whole struct: other threads change the link of a locked volume. */
	memcpy(a->volume.key, volume->key, sizeof(volume->key));
	stores_paths(config, volume->key, &a->paths);
	a->remote = (struct remote){.dir = a->paths.run, .fd = -1};
	a->launcher = (struct launcher){.config = config,
					.remote = &a->remote,
					.pod = {.kube = kube,
						.template = pod_template,
						.node = config->host,
						.key = a->volume.key,
						.url = a->record.url,
						.volume_name = a->record.volume_name,
						.service_account = a->record.service_account}};
	mutex_init(&a->lock, "csi.report");
	int r = load_record(a, err);
	if (r == 0)
		r = adopt(a, err);
	if (r < 0) {
		attachment_close(a);
		return r;
	}
	if (!*a->record.url)
		(void)snprintf(a->record.url, VOLUME_URL_SIZE, "%s", volume->key);
	if (a->record.state == RECORD_RELEASED)
		io_remove_tree(a->paths.secret);
	update_report(a);
	*ret = a;
	return 0;
}

void attachment_close(struct attachment *a)
{
	periodic_stop(&a->watcher);
	fd_close(&a->remote.fd);
	record_drop_others(&a->record);
	mutex_done(&a->lock);
	free(a);
}

int attachment_move(struct attachment *a, enum record_state state, struct reterr *err)
{
	const int r = record_move(a->paths.dir, &a->record, state, err);

	if (r < 0)
		return r;
	if (state == RECORD_RELEASED) {
		io_remove_tree(a->paths.secret);
		launcher_end(&a->launcher);
	}
	if (state != RECORD_BROKEN && state != RECORD_EVICTED)
		a->trouble = (struct reterr){};
	a->failures = 0;
	a->launch_failed = false;
	a->retry_ms = 0;
	update_report(a);
	return 0;
}

int attachment_add_use(struct attachment *a, const struct record_use *use, struct reterr *err)
{
	const int r = record_add(a->paths.dir, &a->record, use, err);

	update_report(a);
	return r;
}

int attachment_remove_use(struct attachment *a, const struct record_use *use, struct reterr *err)
{
	const int r = record_remove(a->paths.dir, &a->record, use, err);

	update_report(a);
	return r;
}

void attachment_tell(const struct attachment *a, const struct kube_pod *pod, const char *reason,
		     const char *format, ...)
{
	char message[GRPC_ERROR_SIZE];
	struct reterr err = {};
	va_list args;

	va_start(args, format);
	(void)vsnprintf(message, sizeof(message), format, args);
	va_end(args);
	log_warning("%s: %s", a->record.url, message);
	if (a->kube && kube_event(a->kube, a->config->host, pod && *pod->uid ? pod : nullptr,
				  KUBE_WARNING, reason, message, &err) < 0)
		log_event(nullptr, &err);
}

/* ---- The process ----------------------------------------------------------------------------- */

int attachment_start(struct attachment *a, enum attachment_task task, struct csi_command command,
		     struct reterr *err)
{
	struct csi_config config = *a->config;

	invariant(a->task == TASK_NONE);
	const int r = launcher_start(&a->launcher, err);
	if (r < 0)
		return r;
	if (*a->record.service_account && config.volume_pod)
		config.pod_identity = true;
	if (*a->record.holder)
		config.host = a->record.holder;
	command.config = &config;
	command.secret_dir = a->paths.secret;
	if (command.timeout_ms == 0)
		command.timeout_ms = ATTACHMENT_ATTEMPT_MS;
	remote_start(&a->remote, task, a->record.url, &command);
	a->task = task;
	return 0;
}

int attachment_run(void *arg, struct csi_command command, struct reterr *err)
{
	struct attachment *a = arg;

	const int r = attachment_start(a, TASK_ASKING, command, err);
	if (r < 0)
		return r;
	while (!remote_has_ended(&a->remote) && !(command.call && grpc_cancelled(command.call)))
		clock_sleep_ms(ATTACHMENT_POLL_MS);
	a->task = TASK_NONE;
	return remote_finish(&a->remote, command.output, err);
}

void attachment_stop(struct attachment *a)
{
	if (a->task != TASK_SERVING)
		return;
	const int r = remote_stop(&a->remote, TASK_STOPPING, a->config->hang_timeout_ms);
	if (r == 0 || r == -ESRCH) /* otherwise the next call tries again */
		a->task = TASK_STOPPING;
}

static void tell_repair(struct attachment *a)
{
	if (a->remote.repaired)
		attachment_tell(a, nullptr, "VolumeRepaired", "the store of %s " REPAIRED_MESSAGE,
				a->record.url);
	a->remote.repaired = false;
}

int attachment_finish(struct attachment *a, struct reterr *why)
{
	const int status = remote_finish(&a->remote, nullptr, why);

	a->task = TASK_NONE;
	a->idle_since_ms = clock_now_ms();
	clear_run_dir(&a->paths);
	tell_repair(a);
	update_report(a);
	return status;
}

int attachment_check(struct attachment *a, struct reterr *err)
{
	const bool published = a->record.state == RECORD_PUBLISHED;

	if (a->task != TASK_NONE && remote_has_ended(&a->remote))
		(void)attachment_finish(a, a->task == TASK_SERVING ? &a->trouble : nullptr);
	if (!published || a->task == TASK_SERVING)
		return 0;
	/* After a reboot there is no mount, and no container that could have a dead one. */
	int r = 0;
	for (const struct record_use *use = &a->record.first; use && r == 0; use = use->next)
		r = bind_exists(use->target, err);
	return r <= 0 ? r : attachment_move(a, RECORD_BROKEN, err);
}

int attachment_probe(struct attachment *a, struct reterr *err)
{
	int r = remote_limit(&a->remote, a->config->hang_timeout_ms, err);
	if (r == 0) {
		r = probe_read(a->paths.mount, &a->probe, err);
		(void)remote_limit(&a->remote, 0, nullptr);
	}
	if (r < 0) {
		a->probe.conditions.count = 0;
		conditions_add(&a->probe.conditions, "no_response", err->text);
	}
	tell_repair(a);
	update_report(a);
	return r;
}

int attachment_set_quota(struct attachment *a, const struct grpc_call *call, uint64_t quota,
			 struct reterr *err)
{
	char setting[32];
	const char *const args[] = {"config", "set",        a->paths.mount,
				    setting,  "--wait=50s", nullptr};
	const struct csi_command command = {
		.config = a->config, .args = args, .timeout_ms = QUOTA_TIMEOUT_MS, .call = call};

	(void)snprintf(setting, sizeof(setting), "quota=%" PRIu64, quota);
	const int r = remote_limit(&a->remote, QUOTA_TIMEOUT_MS + a->config->hang_timeout_ms, err);
	if (r < 0)
		return r;
	const int status = command_run(&command, err);
	(void)remote_limit(&a->remote, 0, nullptr);
	return status == 0 ? attachment_probe(a, err) : -EIO;
}
