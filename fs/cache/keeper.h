/* The state of this module, and what its files share. README.md has the design. */
#ifndef PROTOFS_FS_CACHE_KEEPER_H
#define PROTOFS_FS_CACHE_KEEPER_H

#include <stdatomic.h>

#include "base/lock.h"
#include "fs/cache/backend.h"
#include "fs/cache/footprint.h"
#include "fs/cache/ioctl.h"
#include "fs/core/view.h"
#include "fs/fs.h"

enum { KEEPER_IN_USE_MAX = 16384 };

struct keeper {
	struct fs *fs;
	struct engine *engine;
	const struct fs_cloud *cloud;
	uint64_t block_size;
	struct periodic *thread; /* NULL if the cache ends with the mount */
	atomic_bool stopping;

	struct mutex lock; /* serializes surveys, and protects the next two */
	struct buf pins;   /* see pin_list.h */
	bool resurvey;     /* a survey is due even if the tree has not changed */

	/* Only for the thread. */
	uint64_t generation;             /* of the tree, before the last survey */
	uint64_t surveyed_ms, survey_ms; /* when that ended, and its CPU time */
	uint64_t touch_after_ms, fetch_after_ms;
	int reported;   /* the trouble that .ctl/errors already has, or 0 */
	int copy_error; /* likewise, of the last copy to the cache */
	uint64_t in_use[KEEPER_IN_USE_MAX];
};

static inline struct tree *keeper_tree(const struct keeper *keeper)
{
	return fs_state(keeper->fs, FS_MODULE_TREE);
}

static inline bool keeper_has_cached(const struct keeper *keeper, const struct segment_range *range)
{
	return keeper->cloud->cache->held(keeper->cloud->arg, range) == range->to - range->from;
}

/* ---- walk.c ---- */

struct keeper_walk {
	const struct keeper *keeper;
	const struct fs_request *request; /* whose interruption ends the walk; may be NULL */
	uint64_t file_max; /* unless 0, larger files and all directories are skipped */
	located_fn *fn;
	void *arg;

	uint64_t files; /* the regular files visited */
	bool corrupt;   /* private */
};

/* As tree_walk(). -ECANCELED. */
MUST_CHECK int keeper_walk(struct keeper_walk *walk, uint64_t inode);
/* The same; a PATH that does not exist has no files. */
MUST_CHECK int keeper_walk_path(struct keeper_walk *walk, const char *path);
bool keeper_is_cancelled(const struct keeper *keeper, const struct fs_request *request);

/* ---- survey.c. Both require the lock. REQUEST may be NULL ---- */

/* Initializes RET, also after a failure. -EFBIG, -EBADMSG: it holds only some of the files. */
MUST_CHECK int keeper_measure(const struct keeper *keeper, const struct buf *pins,
			      const struct fs_request *request, struct footprint *ret,
			      struct reterr *err);
/* Measures the pinned files, and protects what the disk has of them, also after those two errors. */
MUST_CHECK int keeper_survey(struct keeper *keeper, const struct fs_request *request,
			     struct footprint *ret, struct reterr *err);

/* ---- commands.c ---- */

/* Fills in the result of CALL. */
void keeper_serve(struct fs_request *request, struct cache_call *call);

#endif
