/* The files of .ctl/ that view_ctl.c delegates. run.h and scrub.h have two more. */
#ifndef PROTOFS_FS_CTL_FILES_H
#define PROTOFS_FS_CTL_FILES_H

#include "base/lock.h"
#include "fs/collect/report.h"
#include "fs/core/view.h"
#include "status/status.h"

struct call;
struct fs;

/* view_ctl.c: makes all writes durable. */
[[nodiscard]] int ctl_sync_all(struct fs_request *request);
/* view_ctl.c: as CALL_CONTROL. */
[[nodiscard]] int ctl_run_forwarded(struct fs_request *request, const char *input);

/* report.c: collects the status report of a mount from its tree, engine, uploader and cluster. */

/* Fills all of RET but the growth rate and the scrub. Never waits for the network. Any thread. */
void ctl_report(struct fs *fs, struct status_report *ret);
/* The part of it that a leader tells its followers. */
void ctl_report_upload(struct fs *fs, struct leader_upload *ret);

/* data_loss.c serves .ctl/allow-data-loss: decisions that a mount leaves to its operator, because they can lose data. */

/* Appends a line for each kind of pending decision: what to write, a colon, and the consequence. */
[[nodiscard]] int data_loss_list(struct fs_request *request, struct buf *out);
/* Takes the decision that TEXT names: one that data_loss_list() lists. */
[[nodiscard]] int data_loss_allow(struct fs_request *request, const char *text);

/* gc.c serves .ctl/gc: a write runs a collection, and a read describes the running or the last one. */

struct ctl_gc {
	struct mutex lock; /* a leaf lock; protects the fields below */
	const struct collection *running;
	bool has_run;
	struct collect_report last;
};

struct ctl_gc *ctl_gc_of(const struct fs *fs);
/* TEXT is one of COLLECT_COMMANDS. */
[[nodiscard]] int ctl_gc_command(struct fs_request *request, const char *text);
/* As call_host.collect. -EBUSY a collection is running. */
[[nodiscard]] int ctl_gc_run(struct ctl_gc *gc, struct fs_request *request, struct collection *run,
			     struct call *call);
/* Appends nothing before the first collection. */
[[nodiscard]] int ctl_gc_describe(struct ctl_gc *gc, struct buf *out);

/*
 * roots.c serves .ctl/roots: the retained roots, oldest first, as roots/<seq> shows them. Lines are padded to
 * CTL_ROOTS_LINE_SIZE bytes, which allows seeks and bulk reads; roots/ costs three requests per
 * root. A blank line is a root that a repair discarded, or that was pruned after open().
 */

constexpr int CTL_ROOTS_LINE_SIZE = 256;

/* The file's open and read handlers. */
int ctl_roots_open(struct fs_request *request, int flags, struct opened *ret);
int ctl_roots_read(struct fs_request *request, uint64_t handle, int flags, void *data, size_t size,
		   uint64_t offset, struct slice *ret);

/*
 * bucket.c: the unlisted files through which root and the mount's owner read the bucket. Their names
 * and contents are those of cloud/backend/relay.h.
 */

constexpr int CTL_BUCKET_NODES = 256;

/* The newest nodes. The open of an older one gets ESTALE, and the kernel looks its name up again. */
struct ctl_bucket {
	_Atomic(struct node *) ring[CTL_BUCKET_NODES];
	atomic_uint next;
};

/* -ENOENT for any other name. */
[[nodiscard]] int ctl_bucket_lookup(struct ctl_bucket *bucket, struct fs_request *request,
				    const char *name, struct entry *ret);

#endif
