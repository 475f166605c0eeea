/* What a power cut leaves of a simulated disk, and damage to what is stored. */
#include <string.h>

#include "base/invariant.h"
#include "tests/lib/sim/sim_alloc.h"
#include "tests/lib/sim/sim_disk_internal.h"

/* One power cut's fate. */
struct crash {
	struct sim_random random;
	struct sim_choices *choices; /* they decide, not RANDOM; nullptr: it does */
	struct sim_disk *to;
	unsigned names_percent;
	bool names_in_order; /* like a journal: a prefix of the changes survives */
};

/* The extremes often, since that is where order matters most; else anything between. */
static unsigned any_percent(struct sim_random *random)
{
	static const unsigned choices[] = {0, 10, 50, 90, 100};
	return choices[sim_random_below(random, sizeof(choices) / sizeof(choices[0]))];
}

static void crash_names_begin(struct sim_disk *disk)
{
	for (struct sim_inode *inode = disk->inodes; inode; inode = inode->next) {
		inode->crash_copy = nullptr;
		if (inode->is_dir)
			sim_names_copy(&inode->crash_names, &inode->stable_names);
	}
}

static bool name_survives(struct crash *crash)
{
	struct sim_fate fate = {.choices = crash->choices};
	if (crash->choices)
		return sim_fate_decide(&fate, 2);
	return crash->names_in_order || sim_random_chance(&crash->random, crash->names_percent);
}

/* Which of the changes of names survive. */
static void crash_names_decide(struct sim_disk *disk, struct crash *crash)
{
	size_t prefix = disk->change_count;
	if (crash->names_in_order)
		prefix = sim_random_below(&crash->random, disk->change_count + 1);
	for (size_t i = 0; i < prefix; i++) {
		const struct sim_change *change = &disk->changes[i];
		if (!name_survives(crash))
			continue;
		sim_names_set(&change->dir->crash_names, change->name, change->inode);
		if (change->from_dir)
			sim_names_set(&change->from_dir->crash_names, change->from_name, nullptr);
	}
}

/* A file has luck of its own: one may be wholly there, the next one not at all. */
static void copy_file(const struct sim_inode *from, struct sim_inode *to, struct crash *crash)
{
	struct sim_fate fate = {.choices = crash->choices};
	if (!crash->choices)
		fate = (struct sim_fate){
			.random.state = sim_random_next(&crash->random),
			.sectors_percent = any_percent(&crash->random),
			.sizes_percent = any_percent(&crash->random),
		};
	sim_image_copy(&to->stable, &from->stable);
	sim_inode_survive(from, &to->stable, &fate);
	sim_image_copy(&to->live, &to->stable);
	crash->to->used += to->live.allocated;
}

/*
 * The trees are shallow; directories are never renamed, so there is no cycle. A file that has lost one of two
 * renames may be left with two names.
 */
static struct sim_inode *copy_inode(struct sim_inode *from, struct crash *crash)
{
	if (from->crash_copy) {
		from->crash_copy->links++;
		return from->crash_copy;
	}
	struct sim_inode *to = sim_inode_new(crash->to, from->is_dir);
	to->links = 1;
	from->crash_copy = to;
	crash->to->used += SIM_PAGE_SIZE;
	if (!from->is_dir)
		copy_file(from, to, crash);
	for (size_t i = 0; i < from->crash_names.count; i++) {
		const struct sim_entry *entry = &from->crash_names.entries[i];
		struct sim_inode *inode = copy_inode(entry->inode, crash);
		sim_names_set(&to->names, entry->name, inode);
		sim_names_set(&to->stable_names, entry->name, inode);
	}
	return to;
}

static struct disk *run_crash(struct sim_disk *disk, struct crash *crash)
{
	(void)pthread_mutex_lock(&disk->mutex);
	crash_names_begin(disk);
	crash_names_decide(disk, crash);
	disk->root->crash_copy = nullptr;
	crash->to->root = copy_inode(disk->root, crash);
	crash->to->space = disk->space;
	(void)pthread_mutex_unlock(&disk->mutex);
	return &crash->to->base;
}

struct disk *sim_disk_crash(struct disk *base, uint64_t seed)
{
	struct crash crash = {.random.state = seed};

	crash.to = sim_disk_of(sim_disk_new(sim_random_next(&crash.random)));
	crash.names_percent = any_percent(&crash.random);
	crash.names_in_order = sim_random_chance(&crash.random, 33);
	return run_crash(sim_disk_of(base), &crash);
}

struct disk *sim_disk_crash_as(struct disk *base, struct sim_choices *choices)
{
	struct crash crash = {.choices = choices, .to = sim_disk_of(sim_disk_new(1))};

	choices->count = 0;
	choices->too_many = false;
	return run_crash(sim_disk_of(base), &crash);
}

static void swap_trees(struct sim_disk *a, struct sim_disk *b)
{
	struct sim_disk old = *a;
	a->root = b->root;
	a->inodes = b->inodes;
	a->changes = b->changes;
	a->change_count = b->change_count;
	a->change_capacity = b->change_capacity;
	a->used = b->used;
	b->root = old.root;
	b->inodes = old.inodes;
	b->changes = old.changes;
	b->change_count = old.change_count;
	b->change_capacity = old.change_capacity;
	b->used = old.used;
}

void sim_disk_lose(struct disk *base, uint64_t seed)
{
	struct disk *left = sim_disk_crash(base, seed);
	swap_trees(sim_disk_of(base), sim_disk_of(left));
	disk_free(left);
}

/* ---- Damage ---- */

typedef void edit_fn(struct sim_image *image, uint64_t a, uint64_t b, uint64_t size);

/* Whatever is still to be flushed is flushed first, so that it does not heal the damage. All below END is there. */
static void edit(struct disk *base, const char *path, uint64_t end, edit_fn *fn, uint64_t a,
		 uint64_t b, uint64_t size)
{
	struct sim_disk *disk = sim_disk_of(base);
	struct sim_lookup lookup;

	(void)pthread_mutex_lock(&disk->mutex);
	int r = sim_lookup_find(disk, path, &lookup);
	invariant(r == 0 && lookup.inode && !lookup.inode->is_dir);
	sim_inode_flush(lookup.inode);
	invariant(end <= lookup.inode->live.size);
	uint64_t allocated = lookup.inode->live.allocated;
	fn(&lookup.inode->live, a, b, size);
	fn(&lookup.inode->stable, a, b, size);
	disk->used += lookup.inode->live.allocated - allocated;
	(void)pthread_mutex_unlock(&disk->mutex);
}

/* B is the mask. */
static void edit_flip(struct sim_image *image, uint64_t offset, uint64_t mask, uint64_t)
{
	uint8_t byte;
	sim_image_read(image, &byte, 1, offset);
	byte ^= (uint8_t)mask;
	sim_image_write(image, &byte, 1, offset);
}

static void edit_zero(struct sim_image *image, uint64_t offset, uint64_t, uint64_t size)
{
	sim_image_write(image, nullptr, (size_t)size, offset);
}

static void edit_swap(struct sim_image *image, uint64_t a, uint64_t b, uint64_t size)
{
	uint8_t *data = sim_malloc(2 * (size_t)size);
	sim_image_read(image, data, (size_t)size, a);
	sim_image_read(image, data + size, (size_t)size, b);
	sim_image_write(image, data, (size_t)size, b);
	sim_image_write(image, data + size, (size_t)size, a);
	sim_free(data);
}

void sim_disk_flip(struct disk *disk, const char *path, uint64_t offset, uint8_t mask)
{
	edit(disk, path, offset + 1, edit_flip, offset, mask, 1);
}

void sim_disk_zero(struct disk *disk, const char *path, uint64_t offset, uint64_t size)
{
	edit(disk, path, offset + size, edit_zero, offset, 0, size);
}

void sim_disk_swap(struct disk *disk, const char *path, uint64_t a, uint64_t b, uint64_t size)
{
	edit(disk, path, (a > b ? a : b) + size, edit_swap, a, b, size);
}
