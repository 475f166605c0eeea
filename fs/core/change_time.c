/* Derives the mtimes of computed directories; see change_time.h. */
#include "fs/core/change_time.h"

#include "base/clock.h"
#include "base/hash.h"
#include "fs/core/core.h"

uint64_t change_time_of(struct fs *fs, enum node_fixed directory, uint64_t known_ns,
			const uint64_t *values, size_t count)
{
	const uint64_t summary = hash64_of(values, count * sizeof(*values));
	const uint64_t now_ns = clock_wall_ns();
	struct change_time *last = &fs->change_times.of[directory];

	known_ns = known_ns ? known_ns : fs->started_ns;
	mutex_lock(&fs->change_times.lock);
	uint64_t shown_ns = last->shown_ns;
	if (known_ns != last->known_ns && (known_ns > shown_ns || summary == last->summary))
		shown_ns = known_ns;
	else if (summary != last->summary)
		shown_ns = now_ns;
	*last = (struct change_time){summary, known_ns, shown_ns};
	mutex_unlock(&fs->change_times.lock);
	return shown_ns;
}
