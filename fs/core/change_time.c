/* Derives the mtimes of computed directories; see change_time.h. */
#include "fs/core/change_time.h"

#include <sys/param.h>

#include "base/clock.h"
#include "base/hash.h"
#include "fs/core/core.h"

uint64_t change_time_of(struct fs *fs, enum node_fixed directory, const uint64_t *values,
			size_t count)
{
	const uint64_t summary = hash64_of(values, count * sizeof(*values)) | 1;
	const uint64_t now_ns = clock_wall_ns();
	struct change_time *known = &fs->change_times.of[directory];

	mutex_lock(&fs->change_times.lock);
	if (known->summary != 0 && known->summary != summary)
		known->time_ns = MAX(now_ns, known->time_ns + 1);
	known->summary = summary;
	const uint64_t time_ns = known->time_ns;
	mutex_unlock(&fs->change_times.lock);
	return time_ns;
}
