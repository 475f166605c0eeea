/*
 * The thread only reads the bucket. Repairs precede the PUT of a manifest, so only a store that
 * uploads makes them: before its first manifest, before manifest 1, and after the thread has found
 * something to repair.
 */
#include "store/remote/key_monitor.h"

#include <errno.h>
#include <stdatomic.h>
#include <string.h>

#include "base/lock.h"
#include "base/model/backend.h"
#include "base/thread/periodic.h"
#include "cloud/backend/block_list.h"
#include "cloud/backend/block_wrapper.h"
#include "cloud/keys/key_audit.h"
#include "store/config/key_files.h"

constexpr int PAUSE_MS = 5000;
constexpr int PAUSE_S3_MS = 300000; /* requests cost money there */
constexpr int PAUSE_S3_PROBLEM_MS = 30000;
constexpr int SAMPLE_MAX = 4; /* manifests; one alone may be corrupt */

struct monitor {
	struct block_wrapper wrapper;
	const char *store;
	bool read_only;
	struct key_id id;
	struct periodic *checker;
	atomic_bool repair_due;

	struct mutex lock; /* of all below; a leaf */
	struct key_record record;
	struct reterr problem;
	uint64_t repairs; /* a check that overlaps a repair is discarded */
};

constexpr int AFTER_REPAIR = 0;

/* Gets the latest record, which `protofs key` may have saved. Returns a ticket for publish(). */
static uint64_t recall(struct monitor *monitor, struct key_record *ret)
{
	key_files_load(monitor->store, &monitor->id, ret);
	mutex_lock(&monitor->lock);
	if (!key_record_supersedes(ret, &monitor->record))
		*ret = monitor->record;
	const uint64_t ticket = monitor->repairs + 1;
	mutex_unlock(&monitor->lock);
	return ticket;
}

/* TICKET is that of a check, or AFTER_REPAIR. */
static void publish(struct monitor *monitor, uint64_t ticket, const struct key_audit *audit)
{
	struct reterr problem = audit->problem, unsaved = {};

	if (!monitor->read_only && key_files_save(monitor->store, &audit->record, &unsaved) < 0 &&
	    problem.code == 0)
		problem = unsaved;
	mutex_lock(&monitor->lock);
	if (ticket == AFTER_REPAIR || ticket > monitor->repairs) {
		monitor->record = audit->record;
		monitor->problem = problem;
		monitor->repairs += ticket == AFTER_REPAIR;
		if (ticket != AFTER_REPAIR && key_audit_can_repair(audit))
			atomic_store(&monitor->repair_due, true);
	}
	mutex_unlock(&monitor->lock);
}

/* ---- Whose key the bucket has ---- */

/* What the manifests show of the bucket's key. In rising order of precedence. */
enum bucket { BUCKET_EMPTY, BUCKET_UNKNOWN, BUCKET_FOREIGN, BUCKET_OURS };

struct sample {
	struct block_store *remote;
	unsigned tried;
	enum bucket bucket;
};

/* Fails only if the request does. A corrupt or missing manifest shows nothing. */
static int sample_manifest(struct sample *sample, const char *key, struct reterr *err)
{
	uint8_t byte;
	size_t got;

	const int r = block_store_get_range(sample->remote, key, &byte, 1, 0, &got, err);
	const enum bucket found = r == 0               ? BUCKET_OURS
				  : r == -EKEYREJECTED ? BUCKET_FOREIGN
						       : BUCKET_UNKNOWN;
	if (found > sample->bucket)
		sample->bucket = found;
	return r == -EKEYREJECTED || r == -EBADMSG || r == -ENOENT ? 0 : r;
}

static int sample_oldest(void *arg, const struct block_object *manifest)
{
	struct sample *sample = arg;

	(void)sample_manifest(sample, manifest->text, nullptr);
	return sample->bucket == BUCKET_OURS || ++sample->tried == SAMPLE_MAX ? -ERANGE : 0;
}

/*
 * Returns an enum bucket, before manifest NEXT is uploaded. The oldest manifests may be unreadable
 * for good. Then the predecessor of NEXT decides, which the uploader must be able to read anyway.
 */
static int identify(struct block_store *remote, uint64_t next, struct reterr *err)
{
	struct sample sample = {.remote = remote, .bucket = BUCKET_EMPTY};
	char key[BLOCK_KEY_MAX + 1];

	int r = block_list_manifests(remote, "", sample_oldest, &sample, err);
	if (r == -ERANGE)
		r = 0;
	if (r == 0 && sample.bucket == BUCKET_UNKNOWN && next > 1)
		r = sample_manifest(&sample, block_key_of_manifest(next - 1, key), err);
	return r < 0 ? r : (int)sample.bucket;
}

/* ---- The thread ------------------------------------------------------------------------------- */

/* Returns the pause until the next check. The store below reports a failed request in its status. */
static uint64_t check(void *arg)
{
	struct monitor *monitor = arg;
	struct block_store_status status;
	struct key_record known;
	struct key_audit audit;

	const uint64_t ticket = recall(monitor, &known);
	if (key_audit_check(monitor->wrapper.below, &monitor->id, &known, &audit, nullptr) < 0)
		return PAUSE_MS;
	/* Another filesystem's bucket never had this key. The uploader reports that bucket. */
	if (audit.problem.code && identify(monitor->wrapper.below, 0, nullptr) == BUCKET_FOREIGN)
		audit.problem = (struct reterr){};
	publish(monitor, ticket, &audit);
	block_store_status(monitor->wrapper.below, &status);
	const struct backend *backend = backend_of_place(status.place);
	if (!backend || !backend->uses_network)
		return PAUSE_MS;
	return audit.problem.code ? PAUSE_S3_PROBLEM_MS : PAUSE_S3_MS;
}

/* ---- The wrapper ------------------------------------------------------------------------------ */

/*
 * If the passphrase opens the bucket, a failed repair does not stop the upload. An unknown bucket
 * is not repaired: its problem stays in the status, and the next manifest tries again.
 */
static int repair(struct monitor *monitor, uint64_t next, struct reterr *err)
{
	struct block_store *remote = monitor->wrapper.below;
	struct reterr cause = {};
	struct key_record known;
	struct key_audit audit;

	(void)recall(monitor, &known);
	int r = key_audit_read(remote, &monitor->id, &known, &audit, err);
	if (r < 0)
		return r;
	r = key_audit_can_repair(&audit) ? identify(remote, next, &cause) : BUCKET_OURS;
	if (r == BUCKET_FOREIGN) /* the uploader reports it */
		return 0;
	const bool may_write = r == BUCKET_OURS || r == BUCKET_EMPTY;
	if (may_write)
		r = key_audit_repair(remote, &audit, &cause);
	if (r < 0 && !key_ring_has(&audit.ring, &audit.record.object))
		return reterr_set(err, r, "%s", cause.code ? cause.text : strerror(-r));
	publish(monitor, AFTER_REPAIR, &audit);
	atomic_store(&monitor->repair_due, !may_write);
	return 0;
}

static int monitor_around(struct block_wrapper *wrapper, struct block_call *call,
			  struct reterr *err)
{
	struct monitor *monitor = (struct monitor *)wrapper;
	struct block_key key;

	if (call->method == BLOCK_PUT && block_key_parse(call->key, &key) == 0 &&
	    key.kind == BLOCK_KEY_ROOT &&
	    (key.position == 1 || atomic_load(&monitor->repair_due))) {
		const int r = repair(monitor, key.position, err);
		if (r < 0) /* the caller would take any other error for one of its manifest */
			return r == -EACCES || r == -ECANCELED || r == -EKEYREJECTED ? r : -EIO;
	}
	return block_wrapper_pass(wrapper, call, err);
}

static void monitor_status(struct block_wrapper *wrapper, struct block_store_status *status)
{
	struct monitor *monitor = (struct monitor *)wrapper;

	mutex_lock(&monitor->lock);
	status->key_error = monitor->problem;
	mutex_unlock(&monitor->lock);
}

static void monitor_done(struct block_wrapper *wrapper)
{
	struct monitor *monitor = (struct monitor *)wrapper;

	periodic_cancel(monitor->checker);
	block_store_stop(wrapper->below);
	periodic_stop(&monitor->checker);
	mutex_done(&monitor->lock);
}

int key_monitor_new(struct block_store *below, const char *store, bool read_only,
		    const struct bucket_format *format, struct block_store **ret)
{
	static const struct block_wrapper_ops ops = {
		.around = monitor_around, .status = monitor_status, .done = monitor_done};
	struct monitor *monitor = block_wrapper_new(sizeof(*monitor), &ops, below);

	if (!monitor)
		return -ENOMEM;
	monitor->store = store;
	monitor->read_only = read_only;
	monitor->id = format->id;
	monitor->record = format->record;
	atomic_init(&monitor->repair_due, true);
	mutex_init(&monitor->lock, "store.key_monitor");
	const int r = periodic_start("key-monitor", check, monitor, 0, &monitor->checker);
	if (r < 0)
		block_store_free(&monitor->wrapper.base);
	else
		*ret = &monitor->wrapper.base;
	return r;
}
