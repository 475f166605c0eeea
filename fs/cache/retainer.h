/* The state of this module, and what its files share. README.md has the design. */
#ifndef PROTOFS_FS_CACHE_RETAINER_H
#define PROTOFS_FS_CACHE_RETAINER_H

#include <stdatomic.h>

#include "base/lock.h"
#include "fs/cache/backend.h"
#include "fs/cache/footprint.h"
#include "fs/cache/ioctl.h"
#include "fs/core/view.h"
#include "fs/fs.h"

constexpr int RETAINER_IN_USE_MAX = 16384;

/* The inodes that commands have named with CACHE_SELECT, and not evicted yet. */
struct selection {
	struct selected {
		uint64_t batch, inode;
	} * items;
	size_t count, capacity;
	uint64_t changed_ms;
};

struct retainer {
	struct fs *fs;
	struct engine *engine;
	const struct fs_cloud *cloud;
	uint64_t block_size;
	struct periodic *thread; /* nullptr if the cache ends with the mount */
	atomic_bool stopping;
	atomic_bool list_lost; /* the stored pins were unreadable, and have not been replaced */
	atomic_int reported;   /* the trouble that .ctl/errors already has, or 0 */

	struct mutex lock; /* serializes surveys, and protects the next three */
	struct selection selection;
	struct buf pins; /* see pin_list.h */
	bool resurvey;   /* a survey is due even if the tree has not changed */

	/* Only for the thread. */
	uint64_t generation;             /* of the tree, before the last survey */
	uint64_t losses;                 /* of the cache, likewise */
	uint64_t surveyed_ms, survey_ms; /* when that ended, and its CPU time */
	uint64_t touch_after_ms, fetch_after_ms;
	int copy_error; /* as REPORTED, of the last copy to the cache */
	uint64_t in_use[RETAINER_IN_USE_MAX];
};

static inline struct tree *retainer_tree(const struct retainer *retainer)
{
	return fs_state(retainer->fs, FS_MODULE_TREE);
}

/* Whether some pinned files may need the bucket. Does not wait. */
bool retainer_pins_fail(struct fs *fs);

/* ---- walk.c ---- */

struct retainer_walk {
	const struct retainer *retainer;
	const struct fs_request *request; /* whose interruption ends the walk; may be nullptr */
	uint64_t file_max; /* unless 0, larger files and all directories are skipped */
	const struct footprint
		*within; /* unless nullptr, only the segments of this sorted one count */
	int (*filter)(void *arg,
		      const struct tree_attr *attr); /* as tree_walk.inode; may be nullptr */
	located_fn *fn;
	void *arg;

	uint64_t files; /* the regular files visited */
	bool corrupt;   /* private */
};

/* As tree_walk(). -ECANCELED. */
[[nodiscard]] int retainer_walk(struct retainer_walk *walk, uint64_t inode);
/* The same; a PATH that does not exist has no files. */
[[nodiscard]] int retainer_walk_path(struct retainer_walk *walk, const char *path);
bool retainer_is_cancelled(const struct retainer *retainer, const struct fs_request *request);

/* ---- survey.c ---- */

bool retainer_has_cached(const struct retainer *retainer, const struct cell *cell);
/* Brings CELL into the cache, from its part or from the bucket. */
[[nodiscard]] int retainer_cache(const struct retainer *retainer, const struct cell *cell,
				 struct reterr *err);

/* The rest require the lock. REQUEST may be nullptr. */

/* Initializes RET, also after a failure. -EFBIG, -EBADMSG: it holds only some of the files. */
[[nodiscard]] int retainer_measure(const struct retainer *retainer, const struct buf *pins,
				   const struct fs_request *request, struct footprint *ret,
				   struct reterr *err);
/* Measures the pinned files, and protects what the disk has of them, also after those two errors. */
[[nodiscard]] int retainer_survey(struct retainer *retainer, const struct fs_request *request,
				  struct footprint *ret, struct reterr *err);
/* A survey for a command. Unless STRICT, those two errors are left for the thread to report. */
[[nodiscard]] int retainer_resurvey(struct retainer *retainer, const struct fs_request *request,
				    bool strict, struct reterr *err);

/* ---- evict.c. Both take the lock ---- */

[[nodiscard]] int retainer_select(struct retainer *retainer, uint64_t batch, uint64_t inode);
/* Evicts what BATCH has selected, if anything. UPLOADS: this mount does. */
[[nodiscard]] int retainer_evict(struct retainer *retainer, struct fs_request *request,
				 uint64_t batch, bool uploads, struct reterr *err);

/* ---- commands.c ---- */

/* Fills in the result of CALL. */
void retainer_serve(struct fs_request *request, struct cache_call *call);

#endif
