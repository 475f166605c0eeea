/* Slots lie in arenas that are aligned to their size, so an address leads to its arena's header. */
#include <sys/mman.h>
#include <unistd.h>

#include "engine/age.h"
#include "engine/core.h"

#ifdef __SANITIZE_ADDRESS__
/* LeakSanitizer does not search mapped memory for pointers. Its header may not be installed. */
void __lsan_register_root_region(const void *start, size_t size);
void __lsan_unregister_root_region(const void *start, size_t size);
#endif

constexpr int ARENA_SIZE = 16 << 20;
constexpr int SLOT_PAGE_SIZE = 4 << 10;
constexpr int HEADER_SIZE = 64 << 10; /* also the largest page of the kernel that can be returned */
constexpr int ARENA_SLOTS = (ARENA_SIZE - HEADER_SIZE) / SLOT_PAGE_SIZE * SLOTS_PER_PAGE;
constexpr int SLOT_SIZE = sizeof(struct engine_segment);
constexpr int WORD_BITS = 64;
constexpr int ARENA_WORDS = (ARENA_SLOTS + WORD_BITS - 1) / WORD_BITS;

struct slot_arena {
	struct engine *engine;
	uint32_t first;   /* the number of slot 0 */
	atomic_uint used; /* slots */
	atomic_uint_least64_t sets[SLOT_SETS][ARENA_WORDS];
};

static_assert(SLOT_SIZE <= SLOT_PAGE_SIZE / SLOTS_PER_PAGE, "lower SLOTS_PER_PAGE");
static_assert(ENGINE_NUMBER_MAX / ARENA_SLOTS < SLOT_ARENAS, "raise SLOT_ARENAS");
static_assert(SEGMENT_REMOVED == 0 && LOADED_FRAMES == 0 && USAGE_FORGOTTEN == 0, "rule 2");

/* ---- Addresses ------------------------------------------------------------------------------ */

static struct slot_arena *arena_of(const struct engine_segment *segment)
{
	return (struct slot_arena *)((uintptr_t)segment - (uintptr_t)segment % ARENA_SIZE);
}

static uint32_t index_of(const struct engine_segment *segment)
{
	const uint32_t offset = (uint32_t)((uintptr_t)segment % ARENA_SIZE) - HEADER_SIZE;

	return offset / SLOT_PAGE_SIZE * SLOTS_PER_PAGE + offset % SLOT_PAGE_SIZE / SLOT_SIZE;
}

static struct engine_segment *slot_in(struct slot_arena *arena, size_t index)
{
	void *page = (char *)arena + HEADER_SIZE + index / SLOTS_PER_PAGE * SLOT_PAGE_SIZE;

	return (struct engine_segment *)page + index % SLOTS_PER_PAGE;
}

struct engine *segment_engine(const struct engine_segment *segment)
{
	return arena_of(segment)->engine;
}

uint32_t engine_segment_number(const struct engine_segment *segment)
{
	return arena_of(segment)->first + index_of(segment);
}

struct slot_lock *slot_lock_of(const struct engine_segment *segment)
{
	return &segment_engine(segment)->slots.locks[index_of(segment) % SLOT_LOCKS];
}

/* ---- Arenas --------------------------------------------------------------------------------- */

static struct slot_arena *arena_new(struct engine *e, uint32_t first)
{
	char *mapped = mmap(nullptr, (size_t)2 * ARENA_SIZE, PROT_READ | PROT_WRITE,
			    MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	if (mapped == MAP_FAILED)
		return nullptr;
	const size_t before = -(uintptr_t)mapped % ARENA_SIZE;
	struct slot_arena *arena = (void *)(mapped + before);

	if (before > 0)
		(void)munmap(mapped, before);
	(void)munmap(mapped + before + ARENA_SIZE, ARENA_SIZE - before);
	(void)madvise(arena, ARENA_SIZE, MADV_NOHUGEPAGE); /* those would refill returned pages */
#ifdef __SANITIZE_ADDRESS__
	__lsan_register_root_region(arena, ARENA_SIZE);
#endif
	arena->engine = e;
	arena->first = first;
	return arena;
}

static void arena_free(struct slot_arena *arena)
{
	if (!arena)
		return;
#ifdef __SANITIZE_ADDRESS__
	__lsan_unregister_root_region(arena, ARENA_SIZE);
#endif
	(void)munmap(arena, ARENA_SIZE);
}

void segment_slots_init(struct segment_slots *slots)
{
	for (size_t i = 0; i < SLOT_LOCKS; i++) {
		mutex_init(&slots->locks[i].mutex, "engine.segment");
		(void)pthread_cond_init(&slots->locks[i].changed, nullptr);
	}
}

void segment_slots_done(struct segment_slots *slots)
{
	for (size_t i = 0; i < SLOT_ARENAS; i++)
		arena_free(atomic_load(&slots->arenas[i]));
	for (size_t i = 0; i < SLOT_LOCKS; i++) {
		mutex_done(&slots->locks[i].mutex);
		(void)pthread_cond_destroy(&slots->locks[i].changed);
	}
}

/* ---- Sets ----------------------------------------------------------------------------------- */

/* The bits from INDEX to the end of its word. */
static uint64_t bits_from(struct slot_arena *arena, enum slot_set set, size_t index)
{
	return atomic_load(&arena->sets[set][index / WORD_BITS]) >> index % WORD_BITS;
}

static void set_member(struct engine_segment *segment, enum slot_set set, bool member)
{
	atomic_uint_least64_t *word = &arena_of(segment)->sets[set][index_of(segment) / WORD_BITS];
	const uint64_t bit = (uint64_t)1 << index_of(segment) % WORD_BITS;

	if (member)
		(void)atomic_fetch_or(word, bit);
	else
		(void)atomic_fetch_and(word, ~bit);
}

void slot_hide(struct engine_segment *segment)
{
	set_member(segment, SLOTS_READABLE, false);
}

struct engine_segment *slot_at(struct engine *e, uint32_t number)
{
	if (number > ENGINE_NUMBER_MAX)
		return nullptr;
	struct slot_arena *arena = atomic_load(&e->slots.arenas[number / ARENA_SLOTS]);
	const uint32_t index = number % ARENA_SLOTS;

	return arena && bits_from(arena, SLOTS_USED, index) & 1 ? slot_in(arena, index) : nullptr;
}

static struct engine_segment *next_in(struct slot_arena *arena, enum slot_set set, uint32_t index,
				      uint32_t last)
{
	if (!arena || atomic_load(&arena->used) == 0)
		return nullptr;
	for (; index < ARENA_SLOTS && arena->first + index <= last;
	     index += WORD_BITS - index % WORD_BITS) {
		const uint64_t bits = bits_from(arena, set, index);
		if (bits)
			return slot_in(arena, index + (size_t)__builtin_ctzll(bits));
	}
	return nullptr;
}

struct engine_segment *slot_next(struct engine *e, enum slot_set set, uint32_t after)
{
	const uint32_t last = engine_number_last(e);
	struct engine_segment *found = nullptr;

	for (uint32_t number = after + 1; !found && number <= last;
	     number += ARENA_SLOTS - number % ARENA_SLOTS)
		found = next_in(atomic_load(&e->slots.arenas[number / ARENA_SLOTS]), set,
				number % ARENA_SLOTS, last);
	/* A newer one may have a predecessor that appeared behind this search. */
	return found && engine_segment_number(found) <= last ? found : nullptr;
}

/* ---- Slots ---------------------------------------------------------------------------------- */

struct engine_segment *slot_new(struct engine *e, uint32_t number)
{
	struct slot_arena *arena = atomic_load(&e->slots.arenas[number / ARENA_SLOTS]);

	if (!arena) {
		arena = arena_new(e, number - number % ARENA_SLOTS);
		atomic_store(&e->slots.arenas[number / ARENA_SLOTS], arena);
	}
	return arena ? slot_in(arena, number % ARENA_SLOTS) : nullptr;
}

void slot_publish(struct engine_segment *segment)
{
	(void)atomic_fetch_add(&arena_of(segment)->used, 1);
	set_member(segment, SLOTS_USED, true);
	set_member(segment, SLOTS_READABLE, segment->state != SEGMENT_REMOVED);
}

bool slot_is_idle(const struct engine_segment *segment)
{
	segment_assert_locked(segment);
	return segment->state == SEGMENT_REMOVED && !segment->registered && !segment->parts &&
	       segment->latches == 0 && segment->writers == 0 && !segment->commit_queue;
}

/* The slots of a page have distinct locks, in rising order. If one is busy, the page stays. */
static void return_page(struct slot_arena *arena, size_t first, size_t end, size_t size)
{
	bool idle = true;

	for (size_t i = first; i < end; i++)
		if (bits_from(arena, SLOTS_USED, i) & 1)
			return;
	for (size_t i = first; i < end; i++) {
		segment_lock(slot_in(arena, i));
		idle &= slot_is_idle(slot_in(arena, i));
	}
	if (idle)
		(void)madvise(slot_in(arena, first), size, MADV_DONTNEED);
	for (size_t i = first; i < end; i++)
		segment_unlock(slot_in(arena, i));
}

void slot_free(struct engine_segment *segment)
{
	const size_t size = (size_t)sysconf(_SC_PAGESIZE);
	const size_t count = size / SLOT_PAGE_SIZE * SLOTS_PER_PAGE;
	const size_t first = index_of(segment) - index_of(segment) % count;

	set_member(segment, SLOTS_USED, false);
	(void)atomic_fetch_sub(&arena_of(segment)->used, 1);
	if (size <= HEADER_SIZE)
		return_page(arena_of(segment), first, first + count, size);
}
