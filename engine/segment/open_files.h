/* The LRU cache of the sealed parts whose files are open. */
#ifndef PROTOFS_ENGINE_SEGMENT_OPEN_FILES_H
#define PROTOFS_ENGINE_SEGMENT_OPEN_FILES_H

#include "base/lock.h"
#include "engine/engine.h"
#include "engine/part/sealed.h"

constexpr int SEALED_OPEN_MAX = 128;

struct open_files {
	struct mutex lock; /* of all below, and of the last fields of struct part */
	struct part *parts[SEALED_OPEN_MAX]; /* referenced */
	size_t count;
	uint64_t tick;
};

void open_files_init(struct open_files *files);
void open_files_done(struct open_files *files);

/* The open files of a sealed part, until part_release_sealed. Any thread, no lock held. */
[[nodiscard]] int part_acquire_sealed(struct engine *e, const struct uuid *segment,
				      struct part *part, struct reterr *err, struct sealed **ret);
void part_release_sealed(struct engine *e, struct part *part, struct sealed *sealed);
/* Its segment was removed: closes the files, or has their last user do it. */
void part_files_removed(struct engine *e, struct part *part);
/* Its table and index were replaced: current readers may finish, new ones open them again. */
void part_files_replaced(struct engine *e, struct part *part);
/* The part was evicted: current readers may finish, new ones do not get the file. */
void part_files_evicted(struct engine *e, struct part *part);

#endif
