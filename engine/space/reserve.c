/* A preallocated file, released on a full disk for seals, publications, deletions and GC. */
#include <errno.h>

#include "engine/core.h"
#include "engine/resident.h"

constexpr char RESERVE_PATH[] = "reserve";
/* Ample for one part's table and index, plus a window of the root log. */
constexpr uint64_t RESERVE_SIZE = 8 << 20;
constexpr uint64_t RESERVE_SIZE_MIN = 64 << 10;

void reserve_init(struct reserve *reserve)
{
	mutex_init(&reserve->lock, "engine.reserve");
}

void reserve_done(struct reserve *reserve)
{
	disk_close(reserve->file);
	mutex_done(&reserve->lock);
}

void reserve_open(struct engine *e)
{
	if (disk_open(e->disk, RESERVE_PATH, DISK_WRITE | DISK_CREATE | DISK_REPLACE,
		      &e->reserve.file) < 0)
		return; /* the store works without; ENOSPC is then met earlier */
	atomic_store(&e->reserve.wanted, RESERVE_SIZE);
	reserve_restore(e);
}

/* On a full disk the file may hold more than reserve.size, so it is always truncated. */
static bool shrink(struct engine *e, uint64_t size)
{
	mutex_lock(&e->reserve.lock);
	if (size == 0)
		atomic_fetch_add(&e->reserve.released, atomic_load(&e->reserve.size));
	if (size < atomic_load(&e->reserve.size))
		atomic_store(&e->reserve.size, size);
	int r = disk_truncate(e->reserve.file, atomic_load(&e->reserve.size));
	mutex_unlock(&e->reserve.lock);
	return r == 0;
}

bool reserve_release(struct engine *e)
{
	return e->reserve.file && shrink(e, 0);
}

void reserve_restore(struct engine *e)
{
	const uint64_t wanted = atomic_load(&e->reserve.wanted);

	if (!e->reserve.file || atomic_load(&e->reserve.size) >= wanted)
		return;
	mutex_lock(&e->reserve.lock);
	uint64_t size = atomic_load(&e->reserve.size);
	/* On a full disk, take what is left in ever smaller pieces. */
	for (uint64_t piece = wanted - size; size < wanted && piece > 0;
	     piece = piece / 2 / RESERVE_SIZE_MIN * RESERVE_SIZE_MIN) {
		if (disk_reserve(e->reserve.file, size, piece) == 0)
			size += piece;
	}
	atomic_store(&e->reserve.size, size);
	atomic_store(&e->reserve.restored, atomic_load(&e->reserve.released));
	mutex_unlock(&e->reserve.lock);
}

uint64_t engine_disk_available(struct engine *e, uint64_t *ret_total)
{
	struct disk_space space;

	if (e->disk->ops->space(e->disk, &space) < 0)
		space = (struct disk_space){};
	*ret_total = space.total;
	return space.available;
}

/* The order of the three reads also covers a release that begins or ends between them. */
uint64_t engine_disk_unreserved(struct engine *e, uint64_t *ret_total)
{
	const uint64_t restored = atomic_load(&e->reserve.restored);
	const uint64_t available = engine_disk_available(e, ret_total);
	const uint64_t released = atomic_load(&e->reserve.released) - restored;

	return available > released ? available - released : 0;
}

void engine_reserve_set(struct engine *e, uint64_t size)
{
	const uint64_t step = RESERVE_SIZE / 4, old = atomic_load(&e->reserve.wanted);
	const uint64_t wanted = size < RESERVE_SIZE ? RESERVE_SIZE
						    : (size + step - 1) / step * step;
	uint64_t total;

	if (!e->reserve.file || wanted == old || engine_check_writable(e, nullptr) < 0)
		return;
	/* Growing must not take the space that accepted writes need. */
	if (wanted > old && wanted - old > engine_disk_available(e, &total) / 4)
		return;
	atomic_store(&e->reserve.wanted, wanted);
	if (wanted < old)
		(void)shrink(e, wanted);
	reserve_restore(e);
}

/* Under the lock, because a release or a restore moves bytes between the two terms. */
uint64_t engine_disk_with_reserve(struct engine *e)
{
	uint64_t total;

	mutex_lock(&e->reserve.lock);
	const uint64_t size = engine_disk_available(e, &total) + atomic_load(&e->reserve.size);
	mutex_unlock(&e->reserve.lock);
	return size;
}

int engine_reserve_atom(struct engine *e, struct engine_segment *segment, uint8_t format,
			const struct iovec *iov, int iov_count, uint64_t *ret)
{
	constexpr int TRIES_MAX = 4; /* another thread may restore the reserve in between */
	uint64_t total;

	int r = engine_segment_atom(e, segment, format, iov, iov_count, ret);
	/* The reserve is no help against disk_max. Another thread may have released it by now. */
	if (r != -ENOSPC || engine_disk_unreserved(e, &total) > atomic_load(&e->reserve.wanted))
		return r;
	for (int tries = 0; r == -ENOSPC && tries < TRIES_MAX && reserve_release(e); tries++)
		r = engine_segment_atom(e, segment, format, iov, iov_count, ret);
	reserve_restore(e);
	return r;
}
