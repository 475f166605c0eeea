/* Files of the simulated disk: visible contents, durable contents and unflushed writes. */
#include <string.h>

#include "base/invariant.h"
#include "base/slice.h"
#include "tests/lib/sim/sim_alloc.h"
#include "tests/lib/sim/sim_disk_internal.h"

uint64_t sim_random_next(struct sim_random *random)
{
	/* splitmix64 */
	uint64_t z = random->state += 0x9e3779b97f4a7c15;
	z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9;
	z = (z ^ (z >> 27)) * 0x94d049bb133111eb;
	return z ^ (z >> 31);
}

uint64_t sim_random_below(struct sim_random *random, uint64_t bound)
{
	return sim_random_next(random) % bound;
}

bool sim_random_chance(struct sim_random *random, unsigned percent)
{
	return sim_random_below(random, 100) < percent;
}

struct sim_inode *sim_inode_new(struct sim_disk *disk, bool is_dir)
{
	struct sim_inode *inode = sim_calloc(sizeof(*inode));
	inode->is_dir = is_dir;
	inode->next = disk->inodes;
	disk->inodes = inode;
	return inode;
}

static void events_forget(struct sim_inode *inode)
{
	for (size_t i = 0; i < inode->event_count; i++)
		sim_free(inode->events[i].data);
	inode->event_count = 0;
}

void sim_inode_free(struct sim_inode *inode)
{
	events_forget(inode);
	sim_free(inode->events);
	sim_image_done(&inode->live);
	sim_image_done(&inode->stable);
	sim_names_done(&inode->names);
	sim_names_done(&inode->stable_names);
	sim_names_done(&inode->crash_names);
	sim_free(inode);
}

static struct sim_event *event_add(struct sim_inode *inode)
{
	if (inode->event_count == inode->event_capacity) {
		inode->event_capacity = inode->event_capacity ? inode->event_capacity * 2 : 8;
		inode->events =
			sim_realloc(inode->events, inode->event_capacity * sizeof(*inode->events));
	}
	struct sim_event *event = &inode->events[inode->event_count++];
	*event = (struct sim_event){.size = inode->live.size};
	return event;
}

void sim_inode_note_write(struct sim_inode *inode, const void *data, size_t length, uint64_t offset)
{
	struct sim_event *event = event_add(inode);
	event->kind = SIM_EVENT_WRITE;
	event->offset = offset;
	event->length = length;
	if (!slice_is_zero((struct slice){.data = data, .size = length})) {
		event->data = sim_malloc(length);
		memcpy(event->data, data, length);
	}
}

void sim_inode_note_size(struct sim_inode *inode, uint64_t old_size)
{
	struct sim_event *event = event_add(inode);
	event->kind = inode->live.size < old_size ? SIM_EVENT_TRUNCATE : SIM_EVENT_EXTEND;
}

/* Decides for one sector, or for the part of it that was written. */
static bool sector_survives(const struct sim_image *image, const uint8_t *data, size_t size,
			    uint64_t offset, struct sim_fate *fate)
{
	if (!fate->choices)
		return sim_random_chance(&fate->random, fate->sectors_percent);
	return sim_image_holds(image, data, size, offset) || sim_fate_decide(fate, 2);
}

/* The sectors of a write that survive. */
static void write_survive(const struct sim_event *event, struct sim_image *image,
			  struct sim_fate *fate)
{
	uint64_t end = event->offset + event->length;
	uint64_t at = event->offset;
	if (!fate->choices && fate->sectors_percent == 100 && at < end) {
		sim_image_write(image, event->data, event->length, at);
		return;
	}
	while (at < end) {
		uint64_t next = (at / DISK_SECTOR_SIZE + 1) * DISK_SECTOR_SIZE;
		if (next > end)
			next = end;
		const uint8_t *data = event->data ? event->data + (at - event->offset) : nullptr;
		size_t size = (size_t)(next - at);
		if (sector_survives(image, data, size, at, fate))
			sim_image_write(image, data, size, at);
		at = next;
	}
}

/* The size that the file had after the first EVENTS of its events. */
static uint64_t size_after(const struct sim_inode *inode, size_t events)
{
	return events ? inode->events[events - 1].size : inode->stable.size;
}

/* With choices: events are counted that made a difference to the size. */
static size_t decide_sizes(const struct sim_inode *inode, struct sim_fate *fate)
{
	unsigned changes = 0;
	for (size_t i = 1; i <= inode->event_count; i++)
		changes += size_after(inode, i) != size_after(inode, i - 1);
	unsigned left = sim_fate_decide(fate, changes + 1);
	size_t events = 0;
	for (size_t i = 1; i <= inode->event_count && left; i++) {
		if (size_after(inode, i) == size_after(inode, i - 1))
			continue;
		left--;
		events = i;
	}
	return events;
}

/* How many changes of the size survive. */
static size_t sizes_survive(const struct sim_inode *inode, struct sim_fate *fate)
{
	if (fate->choices)
		return decide_sizes(inode, fate);
	if (fate->sizes_percent == 0)
		return 0;
	if (fate->sizes_percent < 100)
		return (size_t)sim_random_below(&fate->random, inode->event_count + 1);
	return inode->event_count;
}

void sim_inode_survive(const struct sim_inode *inode, struct sim_image *stable,
		       struct sim_fate *fate)
{
	size_t sizes = sizes_survive(inode, fate);
	uint64_t size = stable->size;

	for (size_t i = 0; i < inode->event_count; i++) {
		const struct sim_event *event = &inode->events[i];
		if (event->kind == SIM_EVENT_WRITE)
			write_survive(event, stable, fate);
		if (i >= sizes)
			continue;
		size = event->size;
		if (event->kind == SIM_EVENT_TRUNCATE)
			sim_image_resize(stable, size);
	}
	sim_image_resize(stable, size);
}

void sim_inode_flush(struct sim_inode *inode)
{
	struct sim_fate all = {.sectors_percent = 100, .sizes_percent = 100};
	sim_inode_survive(inode, &inode->stable, &all);
	events_forget(inode);
}

void sim_inode_flush_failed(struct sim_inode *inode, struct sim_random *random)
{
	struct sim_fate fate = {.random.state = sim_random_next(random), .sectors_percent = 50};
	size_t kept = 0;
	for (size_t i = 0; i < inode->event_count; i++) {
		struct sim_event event = inode->events[i];
		if (event.kind == SIM_EVENT_WRITE) {
			write_survive(&event, &inode->stable, &fate);
			sim_free(event.data);
			event.data = nullptr;
			event.kind = SIM_EVENT_EXTEND;
		}
		inode->events[kept++] = event;
	}
	inode->event_count = kept;
}
