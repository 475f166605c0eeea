/*
 * The rules, none of which looks at a name:
 *
 *  - A step logs its first write to a file, and its first overwrite. It logs again after another step's
 *    entry. If the writers take more than TURNS_MAX turns in a second, each logs once, and nothing is saved.
 *  - An emptied file is saved. So is a shortened or a small overwritten one, unless the same process was
 *    already writing to it.
 *  - A file that one process makes and removes within a second is temporary. A process that starts, or
 *    resumes after a pause, still keeps its first few, as in `echo hi >f; echo oops >f`.
 */
#include "tree/journal/steps.h"

#include <sys/param.h>

#include "base/hash.h"

constexpr int TURNS_MAX = 6;
constexpr int SPARE_COUNT = 8;
constexpr uint64_t SPARE_SIZE_MAX = 1 << 20;
constexpr uint64_t OVERWRITTEN_SIZE_MAX = 8 << 20;
constexpr uint64_t TRUNCATED_SIZE_MAX = UINT64_C(64) << 30; /* its maps take 8 MiB */

static struct step *slot_of_author(const struct stepping *at)
{
	return &at->steps->steps[at->author->process % STEPS_PROCESSES];
}

/* Another inode loses the slot. */
static struct touched *claim(const struct stepping *at, uint64_t inode)
{
	struct touched *touched = &at->steps->touched[inode % STEPS_INODES];

	if (touched->inode != inode)
		*touched = (struct touched){.inode = inode};
	return touched;
}

static enum covers covers_of(const struct stepping *at, uint64_t inode)
{
	const struct touched *touched = &at->steps->touched[inode % STEPS_INODES];

	return touched->inode == inode && touched->key == at->author->key &&
			       at->now_ms < touched->until_ms
		       ? touched->covers
		       : COVERS_NOTHING;
}

static bool has_spare(const struct stepping *at, uint64_t size)
{
	const struct step *step = slot_of_author(at);

	return step->key == at->author->key && step->spare > 0 && size > 0 &&
	       size <= SPARE_SIZE_MAX;
}

static bool take_spare(const struct stepping *at, uint64_t size)
{
	if (!has_spare(at, size))
		return false;
	slot_of_author(at)->spare--;
	return true;
}

struct step *steps_current(const struct stepping *at)
{
	struct step *step = slot_of_author(at);

	mutex_lock(&at->steps->lock);
	if (step->key != at->author->key || at->now_ms >= step->until_ms) {
		const bool is_busy = step->process == at->author->process &&
				     at->now_ms < step->until_ms + AUTHOR_STEP_MS;
		*step = (struct step){.key = at->author->key,
				      .process = at->author->process,
				      .until_ms = at->now_ms + AUTHOR_STEP_MS,
				      .spare = is_busy ? 0 : SPARE_COUNT};
	}
	mutex_unlock(&at->steps->lock);
	return step;
}

void steps_end_all(struct steps *steps)
{
	mutex_lock(&steps->lock);
	for (struct step *step = steps->steps; step < steps->steps + STEPS_PROCESSES; step++)
		step->until_ms = 0;
	for (struct touched *one = steps->touched; one < steps->touched + STEPS_INODES; one++)
		if (one->inode != 0) /* an unused page takes no memory */
			one->until_ms = one->mixed_until_ms = 0;
	mutex_unlock(&steps->lock);
}

static enum covers covers_locking(const struct stepping *at, uint64_t inode)
{
	mutex_lock(&at->steps->lock);
	const enum covers covers = covers_of(at, inode);
	mutex_unlock(&at->steps->lock);
	return covers;
}

bool steps_has_made(const struct stepping *at, uint64_t inode)
{
	return covers_locking(at, inode) == COVERS_CREATION;
}

bool steps_has_written(const struct stepping *at, uint64_t inode)
{
	return covers_locking(at, inode) != COVERS_NOTHING;
}

/* If the step has lost its slot meanwhile, the entry stands for nothing more. */
static void take_over(const struct stepping *at, struct touched *touched, enum covers covers)
{
	const struct step *step = slot_of_author(at);

	if (touched->process != at->author->process)
		touched->born_ms = 0;
	touched->key = at->author->key;
	touched->process = at->author->process;
	touched->until_ms = step->key == at->author->key ? step->until_ms : 0;
	touched->covers = covers;
}

void steps_note_made(const struct stepping *at, uint64_t inode, uint64_t size)
{
	mutex_lock(&at->steps->lock);
	struct touched *touched = claim(at, inode);
	take_over(at, touched, COVERS_CREATION);
	touched->born_ms = at->now_ms;
	touched->end = size;
	mutex_unlock(&at->steps->lock);
}

void steps_note_changed(const struct stepping *at, uint64_t inode)
{
	struct touched *touched = &at->steps->touched[inode % STEPS_INODES];

	mutex_lock(&at->steps->lock);
	if (touched->inode == inode && covers_of(at, inode) == COVERS_NOTHING)
		take_over(at, touched, COVERS_NOTHING);
	mutex_unlock(&at->steps->lock);
}

static bool is_own_and_new(const struct stepping *at, uint64_t inode)
{
	const struct touched *touched = &at->steps->touched[inode % STEPS_INODES];

	return touched->inode == inode && touched->process == at->author->process &&
	       touched->born_ms != 0 && at->now_ms < touched->born_ms + AUTHOR_STEP_MS;
}

bool steps_will_keep(const struct stepping *at, uint64_t inode)
{
	mutex_lock(&at->steps->lock);
	const bool keeps = !is_own_and_new(at, inode) ||
			   has_spare(at, at->steps->touched[inode % STEPS_INODES].end);
	mutex_unlock(&at->steps->lock);
	return keeps;
}

bool steps_is_temporary(const struct stepping *at, uint64_t inode)
{
	mutex_lock(&at->steps->lock);
	const bool is_temporary = is_own_and_new(at, inode) &&
				  !take_spare(at, at->steps->touched[inode % STEPS_INODES].end);
	mutex_unlock(&at->steps->lock);
	return is_temporary;
}

/* ---- Writes ---------------------------------------------------------------------------------- */

static bool is_first_while_mixed(const struct stepping *at, const struct touched *touched)
{
	const uint64_t key[] = {at->author->key, touched->inode, touched->mixed_until_ms};
	const uint64_t hash = hash64_of(key, sizeof(key));
	uint64_t *slot = &at->steps->writers[hash % STEPS_WRITERS];
	const bool is_first = *slot != hash;

	*slot = hash;
	return is_first;
}

/* The author's step has no entry that stands for its writes, or another step has written since. */
static void begin_turn(const struct stepping *at, struct touched *touched)
{
	const bool is_busy = touched->written_ms != 0 &&
			     at->now_ms < touched->written_ms + AUTHOR_STEP_MS;
	const bool was_mixed = touched->mixed_until_ms != 0 &&
			       at->now_ms < touched->mixed_until_ms + AUTHOR_STEP_MS;
	const bool is_other = touched->process != at->author->process;

	touched->is_quiet = !is_busy || (is_other && !was_mixed);
	if (at->now_ms >= touched->turns_until_ms) {
		touched->turns = 0;
		touched->turns_until_ms = at->now_ms + AUTHOR_STEP_MS;
	}
	if (is_busy && is_other &&
	    (++touched->turns > TURNS_MAX || (was_mixed && touched->turns > 1)))
		touched->mixed_until_ms = at->now_ms + AUTHOR_STEP_MS;
}

static enum write_verdict judge(const struct stepping *at, struct touched *touched,
				const struct stepped_write *write)
{
	const enum covers covers = covers_of(at, write->inode);
	const bool appends = write->offset >= write->size;
	const bool empties = write->truncates && write->offset == 0 && !appends;

	if (covers == COVERS_NOTHING && at->now_ms >= touched->mixed_until_ms)
		begin_turn(at, touched);
	if (at->now_ms < touched->mixed_until_ms)
		return is_first_while_mixed(at, touched) ? WRITE_UNSAVED : WRITE_COVERED;
	if (appends)
		return covers == COVERS_NOTHING ? WRITE_APPENDS : WRITE_COVERED;
	if (covers >= COVERS_WRITES)
		return empties && take_spare(at, write->size) ? WRITE_SAVED : WRITE_COVERED;
	return (empties || touched->is_quiet) &&
			       write->size <= (write->truncates ? TRUNCATED_SIZE_MAX
								: OVERWRITTEN_SIZE_MAX)
		       ? WRITE_SAVED
		       : WRITE_UNSAVED;
}

enum write_verdict steps_judge_write(const struct stepping *at, const struct stepped_write *write)
{
	mutex_lock(&at->steps->lock);
	struct touched *touched = claim(at, write->inode);
	const enum write_verdict verdict = judge(at, touched, write);
	touched->written_ms = at->now_ms;
	touched->end = write->truncates ? write->offset : MAX(write->size, write->end);
	mutex_unlock(&at->steps->lock);
	return verdict;
}

void steps_note_write(const struct stepping *at, uint64_t inode, enum write_verdict verdict)
{
	mutex_lock(&at->steps->lock);
	take_over(at, claim(at, inode), verdict == WRITE_APPENDS ? COVERS_APPENDS : COVERS_WRITES);
	mutex_unlock(&at->steps->lock);
}
