/* .ctl/gc: a write runs a collection, and a read describes the running or the last one. */
#ifndef PROTOFS_FS_CTL_GC_H
#define PROTOFS_FS_CTL_GC_H

#include "base/lock.h"
#include "fs/collect/report.h"
#include "fs/core/view.h"

struct ctl_gc {
	struct mutex lock; /* a leaf lock; protects the fields below */
	const struct collection *running;
	bool has_run;
	struct collect_report last;
};

/* TEXT is one of COLLECT_COMMANDS. -EBUSY a collection is running. */
MUST_CHECK int ctl_gc_run(struct ctl_gc *gc, struct fs_request *request, const char *text);
/* Appends nothing before the first collection. */
MUST_CHECK int ctl_gc_describe(struct ctl_gc *gc, struct buf *out);

#endif
