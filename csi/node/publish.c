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

constexpr int RELEASE_WAIT_MS = 20000;
constexpr int LAUNCH_WAIT_MS = 60000;
constexpr int MOUNT_POLL_MS = 25;

struct publish {
	struct attachment *a;
	struct grpc_call *call;
	const struct order *order;
	const char *url;
	struct record_use use; /* that the order asks for */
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

static int launch_supervisor(struct publish *p)
{
	const uint64_t deadline_ms = clock_now_ms() + LAUNCH_WAIT_MS;
	int r;

	while ((r = launcher_start(&p->a->launcher, &p->err)) == -EINPROGRESS &&
	       clock_now_ms() < deadline_ms && !grpc_stopping(p->call))
		clock_sleep_ms(MOUNT_POLL_MS);
	return r < 0 ? fail(p, GRPC_UNAVAILABLE) : 0;
}

static int start_daemon(struct publish *p, const char *claim_from)
{
	const struct store_paths *paths = &p->a->paths;
	const struct order *order = p->order;
	char options[2 * ACCESS_OPTIONS_SIZE], metrics[32] = "";
	const char *const dirs[] = {paths->mount, paths->scratch};
	const char *const args[] = {"mount",      p->url, paths->mount, "-f",   "--store",
				    paths->store, "-o",   options,      nullptr};
	const struct csi_command command = {.args = args, .with_key = true, .encrypts = true};
	uint64_t free_min = 0;

	const int r = stores_free_min(p->a->config, &free_min, &p->err);
	if (r < 0)
		return r;
	for (size_t i = 0; i < ARRAY_SIZE(dirs); i++)
		if (mkdir(dirs[i], 0700) < 0 && errno != EEXIST)
			return reterr_set(&p->err, -errno, "cannot create '%s': %s", dirs[i],
					  strerror(errno));
	if (p->a->config->metrics_port)
		(void)snprintf(metrics, sizeof(metrics), ",http=*:%u,http_public",
			       p->a->config->metrics_port);
	/* A stop leaves a long upload to `protofs release`, before it could be taken for a hang. */
	(void)snprintf(options, sizeof(options),
		       "free_min=%" PRIu64
		       ",%s%sallow_other,repair,reconfigure,durability=%s,stop_timeout=%" PRIu64
		       "ms,claim,claim_timeout=0%s%s%s%s",
		       free_min, order->access.options, *order->access.options ? "," : "",
		       order->attributes.durability, p->a->config->hang_timeout_ms / 2, metrics,
		       order->attributes.create ? "" : ",no_create",
		       *claim_from ? ",claim_from=" : "", claim_from);
	return attachment_start(p->a, TASK_SERVING, command, &p->err);
}

/* FAILED_PRECONDITION: another store holds the volume. */
static int mount_volume(struct publish *p, const char *claim_from)
{
	struct attachment *a = p->a;

	const int r = launch_supervisor(p);
	if (r < 0)
		return r;
	p->may_hold = true;
	if (start_daemon(p, claim_from) < 0)
		return fail(p, GRPC_INTERNAL);
	const uint64_t deadline_ms = clock_now_ms() + ATTACHMENT_ATTEMPT_MS + LAUNCH_WAIT_MS;
	while (!remote_has_ended(&a->remote) && !grpc_stopping(p->call) &&
	       clock_now_ms() < deadline_ms) {
		if (bind_exists(a->paths.mount, nullptr) > 0)
			return 0;
		clock_sleep_ms(MOUNT_POLL_MS);
	}
	const int status = attachment_finish(a, &p->err);
	if (status == EXIT_CODE_HELD || status == EXIT_CODE_DAMAGED)
		return fail(p, GRPC_FAILED_PRECONDITION);
	return fail(p, status == EXIT_CODE_USAGE ? GRPC_INVALID_ARGUMENT : GRPC_UNAVAILABLE);
}

/* Other nodes rely on the durability in the holder's name. */
static int prepare_filesystem(struct publish *p)
{
	struct attachment *a = p->a;
	const uint64_t size = p->persistent.capacity, quota = size < QUOTA_MIN ? QUOTA_MIN : size;

	if (release_keep_deposed(a, false, &p->err) < 0 || attachment_probe(a, &p->err) < 0)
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
	struct attachment *a = arg;

	(void)remote_limit(&a->remote, a->config->hang_timeout_ms, nullptr);
}

/* Applies the fsGroup to DIR, and records the pod. */
static int admit_pod(struct publish *p, int dir)
{
	struct attachment *a = p->a;
	const gid_t group = p->use.read_only ? BIND_NO_GROUP : p->order->group;
	const bool first = a->record.state == RECORD_CLAIMING;
	int r = 0;

	if (group != BIND_NO_GROUP)
		r = first ? bind_set_group(dir, group, renew_deadline, a, &p->err)
			  : bind_check_group(dir, group, &p->err);
	if (r < 0)
		return r;
	return first ? attachment_move(a, RECORD_PUBLISHED, &p->err)
		     : attachment_add_use(a, &p->use, &p->err);
}

static int bind_target(struct publish *p)
{
	struct attachment *a = p->a;
	const struct order *order = p->order;
	const struct record_use *use = &p->use;

	if (remote_limit(&a->remote, a->config->hang_timeout_ms, &p->err) < 0)
		return fail(p, GRPC_UNAVAILABLE);
	CLEANUP(fd_close) int dir = bind_open(a->paths.mount, order->attributes.subdir, &p->err);
	int r = dir < 0 ? dir : 0;
	if (r == 0 && (a->record.state == RECORD_CLAIMING || !record_find(&a->record, use->target)))
		r = admit_pod(p, dir);
	if (r == 0)
		r = bind_attach(dir, a->paths.scratch, use->target, use->read_only, &p->err);
	(void)remote_limit(&a->remote, 0, nullptr);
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

static void describe_volume(const struct publish *p)
{
	struct attachment *a = p->a;
	struct record *record = &a->record;
	const char *account = p->order->attributes.service_account;

	/* A running pod cannot change its account. */
	if (record->state != RECORD_RELEASED && account &&
	    strcmp(account, record->service_account) != 0) {
		(void)attachment_finish(a, nullptr);
		launcher_end(&a->launcher);
	}
	(void)snprintf(record->url, VOLUME_URL_SIZE, "%s", p->url);
	(void)snprintf(record->service_account, KUBE_NAME_SIZE, "%s", account ? account : "");
	memcpy(record->volume_name, p->order->volume_name, KUBE_NAME_SIZE);
}

static int begin_claim(struct publish *p)
{
	struct attachment *a = p->a;
	struct record *record = &a->record;
	const char *account = p->order->attributes.service_account;

	if (account && !a->config->volume_pod)
		return grpc_fail(
			p->call, GRPC_FAILED_PRECONDITION,
			"a volume with a serviceAccount needs a pod of its own: upgrade the chart, or give the driver --volume-pod");
	if (a->task != TASK_NONE) /* it undoes an earlier attempt */
		(void)attachment_finish(a, nullptr);
	describe_volume(p);
	holder_format(&p->self, record->holder);
	record_drop_others(record);
	record->first = p->use;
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

/* A call that has to wait for the holder starts no pod, unless only that pod has the credentials. */
static int read_owner(struct publish *p, struct owner *ret)
{
	struct attachment *a = p->a;

	if (!*a->record.service_account)
		return owner_read(p->call, a->config, p->url, a->paths.secret, ret);
	const int r = launch_supervisor(p);
	return r < 0 ? r : owner_read_by(p->call, p->url, attachment_run, a, ret);
}

/* Reads the owner first, so that a wrong Secret, an outage or a refusal leaves nothing to release. */
static int claim(struct publish *p)
{
	const struct attachment *a = p->a;
	struct holder holder;
	struct owner owner;

	int r = read_owner(p, &owner);
	if (r < 0)
		return r;
	if (owner.state == OWNER_DESTROYING)
		return grpc_fail(p->call, GRPC_NOT_FOUND, "%s is being destroyed", p->url);
	if (owner.state == OWNER_RESTORING)
		return grpc_fail(p->call, GRPC_FAILED_PRECONDITION,
				 "the restore into %s has not finished", p->url);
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
	if (!*p->a->record.first.target) /* the record was lost */
		describe_volume(p);
	return release_wait(p->a, p->call, RELEASE_WAIT_MS, &p->err) < 0 ? fail(p, GRPC_UNAVAILABLE)
									 : publish_first(p);
}

/* ---- A published volume ---------------------------------------------------------------------- */

/* Never takes over, and needs the API only if the volume's pod is gone. */
static int restart_daemon(struct publish *p)
{
	struct attachment *a = p->a;

	if (holder_parse(a->record.holder, &p->self) < 0)
		p->self.lossless = p->order->lossless;
	int r = mount_volume(p, "");
	if (r == -GRPC_FAILED_PRECONDITION && a->record.state == RECORD_PUBLISHED)
		return publish_after_release(
			p); /* taken over or damaged while this node was down */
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
	if (a->record.state != RECORD_PUBLISHED && !record_find(&a->record, p->use.target))
		return grpc_fail(
			p->call, GRPC_UNAVAILABLE,
			"the volume's other pods have lost their mount, and must end first: %s",
			a->trouble.text);
	if (a->task == TASK_NONE)
		return restart_daemon(p);
	if (a->task != TASK_SERVING) /* it stops, or an earlier driver has begun a release */
		return grpc_fail(p->call, GRPC_UNAVAILABLE, "the mount is lost: %s",
				 a->trouble.text);
	const int bound = bind_exists(p->use.target, &p->err);
	if (bound < 0)
		return fail(p, GRPC_INTERNAL);
	return bound && record_find(&a->record, p->use.target) ? 0 : bind_target(p);
}

/* The daemon has the master key, so only the next start would notice a wrong passphrase. */
static int renew_secret(struct publish *p)
{
	const Csi__NodePublishVolumeRequest *request = p->order->request;
	const bool changes =
		secret_changes_passphrase(request->secrets, request->n_secrets, p->a->paths.secret);

	const int r = save_secret(p);
	if (r == 0 && changes)
		attachment_tell(
			p->a, &p->use.pod, "VolumePassphraseChanged",
			"the Secret's passphrase has changed. Unless the volume has the new one, its next start fails: undo the change, or run `protofs key passwd %s` in the volume's pod",
			p->url);
	return r;
}

/* Another PersistentVolume with the same URL may have another Secret and other attributes. */
static int check_sharing(struct publish *p)
{
	const struct record *record = &p->a->record;
	const struct kube_pod *other = &record->first.pod;

	if (strcmp(record->volume_name, p->order->volume_name) != 0)
		return grpc_fail(
			p->call, GRPC_FAILED_PRECONDITION,
			"pod %s/%s has this filesystem through the PersistentVolume %s; only the pods of one claim can share it",
			other->space, other->name, record->volume_name);
	if (!p->order->access.shared)
		return grpc_fail(
			p->call, GRPC_FAILED_PRECONDITION,
			"without ReadWriteOnce, the volume serves one pod at a time, and pod %s/%s has it on this node",
			other->space, other->name);
	return check_pod_directory(p);
}

static int publish_again(struct publish *p)
{
	const struct record_use *use = record_find(&p->a->record, p->use.target);

	if (use && use->read_only != p->use.read_only)
		return grpc_fail(p->call, GRPC_ALREADY_EXISTS, "the volume is published there %s",
				 use->read_only ? "read-only" : "read-write");
	const int r = use ? 0 : check_sharing(p);
	if (r < 0)
		return r;
	return renew_secret(p) < 0 || repair(p) < 0 ? -GRPC_UNAVAILABLE : 0;
}

int publish_run(struct attachment *a, struct grpc_call *call, const char *url,
		const struct order *order)
{
	struct publish p = {.a = a,
			    .call = call,
			    .order = order,
			    .url = url,
			    .use = {.pod = order->pod, .read_only = order->access.read_only}};

	(void)snprintf(p.use.target, sizeof(p.use.target), "%s", order->request->target_path);
	if (record_has_pod(&a->record))
		return publish_again(&p);
	return a->record.state == RECORD_RELEASING ? publish_after_release(&p) : publish_first(&p);
}
