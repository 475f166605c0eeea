/* Writeback of shared mappings; mappings.h explains the method. */
#include "fs/core/mappings.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "fs/core/core.h"
#include "fs/core/notifier.h"

void mappings_init(struct mappings *mappings)
{
	*mappings = (struct mappings){.count = 0};
	mutex_init(&mappings->lock, "fs.mappings");
}

void mappings_done(struct mappings *mappings)
{
	free(mappings->ids);
	mutex_done(&mappings->lock);
}

/* Lock held. Searches from the end, because most files are open only briefly. */
static uint64_t *find(const struct mappings *mappings, uint64_t id)
{
	mutex_assert_held(&mappings->lock);
	for (size_t i = mappings->count; i-- > 0;)
		if (mappings->ids[i] == id)
			return &mappings->ids[i];
	return nullptr;
}

int mappings_track(struct mappings *mappings, uint64_t id, int flags)
{
	if ((flags & O_ACCMODE) != O_RDWR)
		return 0;
	mutex_lock(&mappings->lock);
	int r = ARRAY_APPEND(mappings, ids, id);
	mutex_unlock(&mappings->lock);
	return r;
}

void mappings_untrack(struct mappings *mappings, uint64_t id, int flags)
{
	if ((flags & O_ACCMODE) != O_RDWR)
		return;
	mutex_lock(&mappings->lock);
	uint64_t *slot = find(mappings, id);
	if (slot)
		*slot = mappings->ids[--mappings->count];
	mutex_unlock(&mappings->lock);
}

void mappings_reset(struct mappings *mappings)
{
	mutex_lock(&mappings->lock);
	mappings->count = 0;
	mutex_unlock(&mappings->lock);
}

bool mappings_is_tracked(struct mappings *mappings, uint64_t id)
{
	mutex_lock(&mappings->lock);
	const bool tracked = find(mappings, id) != nullptr;
	mutex_unlock(&mappings->lock);
	return tracked;
}

void mappings_write_failed(struct mappings *mappings, int error)
{
	mutex_lock(&mappings->lock);
	mappings->failures++;
	mappings->error = error;
	mutex_unlock(&mappings->lock);
}

enum occasion { FOR_CALLER, FOR_DRAIN, FOR_DRAIN_BUT_SHARED };

[[nodiscard]] static int invalidate(struct fs *fs, const struct invalidation *pages,
				    enum occasion occasion)
{
	struct mappings *mappings = &fs->mappings;
	int r = 0;

	mutex_lock(&mappings->lock);
	const uint64_t failures = mappings->failures;
	mutex_unlock(&mappings->lock);

	if (occasion == FOR_CALLER)
		r = notifier_send(fs, pages, nullptr);
	else
		notifier_send_directly(fs, pages);

	mutex_lock(&mappings->lock);
	if (r == 0 && mappings->failures != failures)
		r = mappings->error;
	mutex_unlock(&mappings->lock);
	return r;
}

[[nodiscard]] static int invalidate_tracked(struct fs *fs, enum occasion occasion)
{
	struct mappings *mappings = &fs->mappings;
	int result = 0;

	mutex_lock(&mappings->lock);
	const size_t count = mappings->count;
	uint64_t *ids = count ? calloc(count, sizeof(*ids)) : nullptr;
	if (ids)
		memcpy(ids, mappings->ids, count * sizeof(*ids));
	mutex_unlock(&mappings->lock);
	if (!ids)
		return count ? -ENOMEM : 0;

	for (size_t i = 0; i < count; i++) {
		if (occasion == FOR_DRAIN_BUT_SHARED && fs_sends_updates(fs, ids[i]))
			continue;
		const int r = invalidate(fs, &(struct invalidation){.id = ids[i]}, occasion);
		result = r < 0 ? r : result;
	}
	free(ids);
	return result;
}

int mappings_write_back(struct fs *fs)
{
	return invalidate_tracked(fs, FOR_CALLER);
}

int mappings_write_back_range(struct fs *fs, uint64_t id, uint64_t offset, uint64_t end)
{
	const struct invalidation pages = {
		.id = id, .offset = offset, .size = end ? end - offset : 0};

	return invalidate(fs, &pages, FOR_CALLER);
}

void mappings_drain(struct fs *fs, bool spares_shared)
{
	fs->drain_error = invalidate_tracked(fs, spares_shared ? FOR_DRAIN_BUT_SHARED : FOR_DRAIN);
}
