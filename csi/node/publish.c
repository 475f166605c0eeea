/*
 * The kubelet repeats NodePublishVolume for as long as the pod runs. After a status other than
 * UNAVAILABLE or ABORTED, it assumes that nothing is left to unpublish.
 */
#include "csi/node/publish.h"

#include <errno.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fd.h"
#include "csi/node/bind.h"
#include "csi/node/inquiry.h"
#include "csi/node/release.h"
#include "csi/volume/secret.h"
#include "process/exit_code.h"

enum { RELEASE_WAIT_MS = 20000, MOUNT_POLL_MS = 25 };

struct publish {
	struct attachment *a;
	struct grpc_call *call;
	const struct order *order;
	const char *url;
	struct holder self;
	struct kube_volume persistent; /* zeroed if unknown */
	bool may_hold;                 /* a mount was tried since the last release */
	struct reterr err;
};

static int fail(struct publish *p, enum grpc_status status)
{
	return grpc_fail(p->call, status, "%s", p->err.text);
}

static int save_secret(struct publish *p)
{
	const Csi__NodePublishVolumeRequest *request = p->order->request;

	return secret_save(p->call, request->secrets, request->n_secrets, p->a->paths.secret);
}

/* ---- The daemon ------------------------------------------------------------------------------ */

static int start_daemon(struct publish *p, const char *claim_from)
{
	const struct store_paths *paths = &p->a->paths;
	const struct order *order = p->order;
	char options[2 * ACCESS_OPTIONS_SIZE];
	const char *const dirs[] = {paths->run, paths->mount, paths->scratch};
	const char *const args[] = {"mount",      p->url, paths->mount, "-f", "--store",
				    paths->store, "-o",   options,      NULL};
	const struct csi_command command = {.args = args, .with_key = true, .encrypts = true};

	for (size_t i = 0; i < ARRAY_SIZE(dirs); i++)
		if (mkdir(dirs[i], 0700) < 0 && errno != EEXIST)
			return reterr_set(&p->err, -errno, "cannot create '%s': %s", dirs[i],
					  strerror(errno));
	/* A stop leaves a long upload to `protofs release`, before it could be taken for a hang. */
	(void)snprintf(options, sizeof(options),
		       "%s%sallow_other,private_views,durability=%s,stop_timeout=%" PRIu64
		       "ms,claim,claim_timeout=0%s%s%s",
		       order->access.options, *order->access.options ? "," : "",
		       order->attributes.durability, p->a->config->hang_timeout_ms / 2,
		       order->attributes.create ? "" : ",no_create",
		       *claim_from ? ",claim_from=" : "", claim_from);
	return attachment_start(p->a, TASK_SERVING, command, &p->err);
}

/* FAILED_PRECONDITION: another store holds the volume. */
static int mount_volume(struct publish *p, const char *claim_from)
{
	struct attachment *a = p->a;

	p->may_hold = true;
	if (start_daemon(p, claim_from) < 0)
		return fail(p, GRPC_INTERNAL);
	while (!runner_has_ended(a->runner) && !grpc_stopping(p->call)) {
		if (bind_exists(a->paths.mount, NULL) > 0)
			return 0;
		clock_sleep_ms(MOUNT_POLL_MS);
	}
	const int status = attachment_finish(a, &p->err);
	if (status == EXIT_CODE_HELD)
		return fail(p, GRPC_FAILED_PRECONDITION);
	return fail(p, status == EXIT_CODE_USAGE ? GRPC_INVALID_ARGUMENT : GRPC_UNAVAILABLE);
}

/* Other nodes rely on the durability in the holder's name. */
static int prepare_filesystem(struct publish *p)
{
	struct attachment *a = p->a;
	const uint64_t size = p->persistent.capacity, quota = size < QUOTA_MIN ? QUOTA_MIN : size;

	if (attachment_probe(a, &p->err) < 0 || release_keep_deposed(a, false, &p->err) < 0)
		return fail(p, GRPC_INTERNAL);
	if (a->probe.lossless != p->self.lossless)
		return grpc_fail(p->call, GRPC_INTERNAL, "the mount does not have durability=%s",
				 p->self.lossless ? "cloud" : "local");
	if (size > 0 && quota != a->probe.quota &&
	    attachment_set_quota(a, p->call, quota, &p->err) < 0)
		return fail(p, GRPC_UNAVAILABLE);
	return 0;
}

static void renew_deadline(void *arg)
{
	const struct attachment *a = arg;

	runner_limit(a->runner, a->config->hang_timeout_ms);
}

static int bind_target(struct publish *p)
{
	struct attachment *a = p->a;
	const struct order *order = p->order;
	const bool first = a->record.state == RECORD_CLAIMING;

	renew_deadline(a);
	CLEANUP(fd_close) int dir = bind_open(a->paths.mount, order->attributes.subdir, &p->err);
	int r = dir < 0 ? dir : 0;
	if (r == 0 && first && order->group != BIND_NO_GROUP && !a->record.read_only)
		r = bind_set_group(dir, order->group, renew_deadline, a, &p->err);
	if (r == 0 && first)
		r = attachment_move(a, RECORD_PUBLISHED, &p->err);
	if (r == 0)
		r = bind_attach(dir, a->paths.scratch, a->record.target, a->record.read_only,
				&p->err);
	runner_limit(a->runner, 0);
	return r < 0 ? fail(p, dir == -ENOTDIR ? GRPC_INVALID_ARGUMENT : GRPC_INTERNAL) : 0;
}

/* ---- A new pod ------------------------------------------------------------------------------- */

/* A wrong kubeletDir that is a symbolic link to the right one still lets the driver register. */
static int check_pod_directory(struct publish *p)
{
	char target[PATH_MAX];

	(void)snprintf(target, sizeof(target), "%s", p->order->request->target_path);
	const char *parent = dirname(target);
	if (access(parent, F_OK) == 0)
		return 0;
	return grpc_fail(
		p->call, GRPC_FAILED_PRECONDITION,
		"the driver cannot see '%.500s': set the chart's node.kubeletDir to the part before /pods",
		parent);
}

static int ask_cluster(struct publish *p)
{
	const struct kube *kube = p->a->kube;
	const struct order *order = p->order;
	char cluster[KUBE_NAME_SIZE] = "";

	if (kube && kube_cluster_uid(kube, cluster, &p->err) < 0)
		return fail(p, GRPC_UNAVAILABLE);
	p->self = holder_of(p->a->config->host, cluster, order->pod.uid, order->lossless);
	if (kube && *order->volume_name &&
	    kube_volume_get(kube, order->volume_name, order->request->volume_id, &p->persistent,
			    &p->err) < 0)
		return fail(p, GRPC_UNAVAILABLE);
	return 0;
}

static int begin_claim(struct publish *p)
{
	struct attachment *a = p->a;
	struct record *record = &a->record;

	if (a->task != TASK_NONE) /* it undoes an earlier attempt */
		(void)attachment_finish(a, NULL);
	(void)snprintf(record->url, sizeof(record->url), "%s", p->url);
	(void)snprintf(record->target, sizeof(record->target), "%s",
		       p->order->request->target_path);
	holder_format(&p->self, record->holder);
	record->pod = p->order->pod;
	record->read_only = p->order->access.read_only;
	return attachment_move(a, RECORD_CLAIMING, &p->err) < 0 ? fail(p, GRPC_INTERNAL)
								: save_secret(p);
}

static int take_over(struct publish *p, const struct owner *owner)
{
	struct inquiry inquiry = {.owner = *owner,
				  .self = p->self,
				  .pod = &p->order->pod,
				  .volume_name = p->order->volume_name,
				  .claim_from = p->persistent.claim_from};
	char message[GRPC_ERROR_SIZE];

	if (!inquiry_run(&inquiry, p->a->kube, message))
		return grpc_fail(p->call, GRPC_FAILED_PRECONDITION, "%s", message);
	const int r = mount_volume(p, owner->claim);
	if (r == 0)
		attachment_tell(p->a, &p->order->pod, "VolumeTakenOver", "%s", message);
	return r;
}

static int create(struct publish *p)
{
	if (!p->may_hold && stores_has_store(&p->a->paths))
		return grpc_fail(
			p->call, GRPC_NOT_FOUND,
			"%s has no filesystem any more. If it was destroyed on purpose, delete its copy '%s' on node %s",
			p->url, p->a->paths.store, p->a->config->host);
	if (!p->order->attributes.create)
		return grpc_fail(
			p->call, GRPC_NOT_FOUND,
			"%s has no filesystem: check the URL and the Secret's endpoint. To create one, set the volumeAttribute create: \"true\"",
			p->url);
	return mount_volume(p, "");
}

/* Reads the owner first, so that a wrong Secret, an outage or a refusal leaves nothing to release. */
static int claim(struct publish *p)
{
	const struct attachment *a = p->a;
	struct holder holder;
	struct owner owner;

	int r = owner_read(p->call, a->config, p->url, a->paths.secret, &owner);
	if (r < 0)
		return r;
	if (owner.state == OWNER_DESTROYING)
		return grpc_fail(p->call, GRPC_NOT_FOUND, "%s is being destroyed", p->url);
	if (owner.state == OWNER_EMPTY)
		return create(p);
	if (owner.state == OWNER_RELEASED)
		return mount_volume(p, "");
	if (holder_parse(owner.host, &holder) < 0 || !holder_is_on(&holder, a->config->host))
		return take_over(p, &owner);
	r = mount_volume(p, ""); /* resumes an interrupted claim */
	return r == -GRPC_FAILED_PRECONDITION ? take_over(p, &owner) : r;
}

static int undo_claim(struct publish *p)
{
	if (!p->may_hold && p->a->record.state == RECORD_CLAIMING)
		return attachment_move(p->a, RECORD_RELEASED, &p->err);
	return release_wait(p->a, p->call, RELEASE_WAIT_MS, &p->err);
}

static int publish_first(struct publish *p)
{
	p->may_hold = p->a->record.state == RECORD_CLAIMING;
	int r = check_pod_directory(p);
	if (r == 0)
		r = ask_cluster(p);
	if (r == 0)
		r = begin_claim(p);
	if (r == 0)
		r = claim(p);
	if (r == 0)
		r = prepare_filesystem(p);
	if (r == 0)
		r = bind_target(p);
	return r < 0 && undo_claim(p) < 0 ? -GRPC_UNAVAILABLE : r;
}

/* The new Secret may be what the release is waiting for. */
static int publish_after_release(struct publish *p)
{
	const int r = save_secret(p);

	if (r < 0)
		return r;
	return release_wait(p->a, p->call, RELEASE_WAIT_MS, &p->err) < 0 ? fail(p, GRPC_UNAVAILABLE)
									 : publish_first(p);
}

/* ---- The same pod again ---------------------------------------------------------------------- */

/* Needs no API, and never takes over. */
static int restart_daemon(struct publish *p)
{
	struct attachment *a = p->a;

	if (holder_parse(a->record.holder, &p->self) < 0)
		p->self.lossless = p->order->lossless;
	int r = mount_volume(p, "");
	if (r == -GRPC_FAILED_PRECONDITION && a->record.state == RECORD_PUBLISHED)
		return publish_after_release(p); /* taken over while this node was down */
	if (r == 0)
		r = prepare_filesystem(p);
	if (r == 0)
		r = bind_target(p);
	if (r < 0)
		attachment_stop(a);
	return r;
}

static int repair(struct publish *p)
{
	struct attachment *a = p->a;

	if (attachment_check(a, &p->err) < 0)
		return fail(p, GRPC_INTERNAL);
	if (a->task == TASK_NONE)
		return restart_daemon(p);
	if (a->task == TASK_STOPPING)
		return grpc_fail(p->call, GRPC_UNAVAILABLE, "the mount is lost: %s",
				 a->trouble.text);
	const int bound = bind_exists(a->record.target, &p->err);
	if (bound < 0)
		return fail(p, GRPC_INTERNAL);
	return bound ? 0 : bind_target(p);
}

static int publish_again(struct publish *p)
{
	const struct record *record = &p->a->record;

	if (strcmp(record->target, p->order->request->target_path) != 0)
		return grpc_fail(
			p->call, GRPC_FAILED_PRECONDITION,
			"the volume serves one pod at a time, and pod %s/%s has it on this node",
			record->pod.space, record->pod.name);
	if (record->read_only != p->order->access.read_only)
		return grpc_fail(p->call, GRPC_ALREADY_EXISTS, "the volume is published there %s",
				 record->read_only ? "read-only" : "read-write");
	return save_secret(p) < 0 || repair(p) < 0 ? -GRPC_UNAVAILABLE : 0;
}

int publish_run(struct attachment *a, struct grpc_call *call, const char *url,
		const struct order *order)
{
	struct publish p = {.a = a, .call = call, .order = order, .url = url};

	if (record_has_pod(&a->record))
		return publish_again(&p);
	return a->record.state == RECORD_RELEASING ? publish_after_release(&p) : publish_first(&p);
}
