/* Decides when a rescue snapshot is due, and takes it; see rescue.h. */
#include "tree/snapshot/rescue.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "base/thread/waiting.h"
#include "tree/core.h"
#include "tree/snapshot/allowance.h"
#include "tree/snapshot/undo.h"

constexpr int EMPTIED_MAX = 64;
constexpr int TICK_MS = 10;           /* by which the times of an inode may lag */
constexpr int SQUEEZES_MS = 60000;    /* two squeezes within this time suspend the rescues */
constexpr int SUSPENSION_MS = 300000; /* for this time */

struct rescues {
	atomic_bool enabled;
	struct mutex taking; /* a caller waits here for the rescue that is in progress */

	struct mutex lock; /* protects the rest; a leaf. Times are monotonic. */
	uint64_t due_ms;   /* before then, the last rescue has all that is a second old */
	struct allowance allowance;
	int64_t refused_ns; /* when it last permitted no rescue, by the wall clock */
	uint64_t squeezed_until_ms, suspended_until_ms;
	bool was_squeezed; /* at the last trim, which in a large tree is minutes ago */
	int error;         /* of the last attempt */
	struct emptied {
		uint64_t inode, young_until_ms;
		bool by_rewrite;
	} emptied[EMPTIED_MAX]; /* by inode number; a collision only causes a rescue */
};

/* One call of tree_rescue(). */
struct destruction {
	const struct tree_attr *victim;
	enum tree_threat threat;
	uint64_t program;
};

enum verdict {
	NOT_DUE,
	DUE,
	/* The victim has a change of the last second, and */
	ALLOWED, /* the allowance saves it */
	REFUSED, /* the allowance is used up */
	SAVED,   /* the newest snapshot has it */
};

int rescues_new(struct rescues **ret)
{
	struct rescues *rescues = calloc(1, sizeof(*rescues));

	if (!rescues)
		return -ENOMEM;
	mutex_init(&rescues->taking, "tree.rescues.taking");
	mutex_init(&rescues->lock, "tree.rescues");
	*ret = rescues;
	return 0;
}

void rescues_free(struct rescues *rescues)
{
	if (!rescues)
		return;
	mutex_done(&rescues->lock);
	mutex_done(&rescues->taking);
	free(rescues);
}

void tree_rescue_enable(struct tree *tree, bool enabled)
{
	atomic_store(&tree->rescues->enabled, enabled);
}

bool tree_rescue_is_enabled(struct tree *tree)
{
	return atomic_load(&tree->rescues->enabled) && !tree->log->read_only;
}

/* ---- Deciding -------------------------------------------------------------------------------- */

/* Whether the age of TIME_NS is at least FROM_MS, and less than TO_MS. */
static bool is_within(const struct tree *tree, int64_t time_ns, int64_t from_ms, int64_t to_ms)
{
	const int64_t now_ns = tree_wall_ns(tree);

	return time_ns <= now_ns - from_ms * 1000000 && time_ns > now_ns - to_ms * 1000000;
}

/* Whether the newest snapshot is an undo snapshot that has VICTIM as it is now. */
static bool is_saved(struct tree *tree, const struct tree_attr *victim)
{
	struct tree_snapshot newest;
	struct tree *past = nullptr;
	struct tree_attr then;

	const bool saved = tree_snapshots_newest(tree, &newest, 1) == 1 && newest.undo &&
			   tree_open_past(tree, newest.number, &past) == 0 &&
			   tree_attr(past, victim->inode, &then) == 0 &&
			   then.ctime_ns == victim->ctime_ns && then.size == victim->size;
	tree_free(past);
	return saved;
}

static bool is_last_second(const struct tree *tree, int64_t change_ns)
{
	/* The time of a change can be slightly ahead of the clock. */
	return is_within(tree, change_ns, -TICK_MS, RESCUE_MS + TICK_MS);
}

bool tree_rescue_is_rewrite(const struct tree *tree, const struct tree_attr *victim)
{
	return victim->size > 0 && victim->size <= RESCUE_REWRITE_SIZE_MAX &&
	       !is_last_second(tree, victim->mtime_ns);
}

/* Whether THREAT would destroy a change of the last second. */
static bool loses_fresh_work(const struct tree *tree, const struct tree_attr *victim,
			     enum tree_threat threat)
{
	if (threat == TREE_MOVE || threat == TREE_REWRITE || S_ISDIR(victim->mode) ||
	    (threat == TREE_REMOVE && victim->links > 1))
		return false;
	return is_last_second(tree, victim->ctime_ns);
}

/* Requires rescues.lock. */
static struct allowance_claim claim_of(const struct rescues *rescues,
				       const struct destruction *what, uint64_t now_ms)
{
	return (struct allowance_claim){what->program, now_ms, now_ms >= rescues->due_ms};
}

static enum verdict judge(struct tree *tree, const struct destruction *what)
{
	struct rescues *rescues = tree->rescues;
	const struct tree_attr *victim = what->victim;
	const struct emptied *emptied = &rescues->emptied[victim->inode % EMPTIED_MAX];
	const uint64_t now_ms = tree_now_ms(tree);
	const bool is_fresh = loses_fresh_work(tree, victim, what->threat);

	mutex_lock(&rescues->lock);
	const bool suspended = now_ms < rescues->suspended_until_ms;
	const bool is_emptied = emptied->inode == victim->inode && now_ms < emptied->young_until_ms;
	const bool covered = now_ms < rescues->due_ms || is_emptied;
	/* A rescue before this truncation would hold a mixture of both versions. */
	const bool ends_rewrite = is_emptied && emptied->by_rewrite && what->threat == TREE_SHORTEN;
	const struct allowance_claim claim = claim_of(rescues, what, now_ms);
	const bool allowed = is_fresh && allowance_permits(&rescues->allowance, &claim);
	mutex_unlock(&rescues->lock);
	if (suspended || ends_rewrite)
		return NOT_DUE;
	if (!covered && !is_within(tree, victim->birth_ns, 0, RESCUE_MS))
		return DUE;
	if (!is_fresh)
		return NOT_DUE;
	if (!allowed)
		return REFUSED;
	return is_saved(tree, victim) ? SAVED : ALLOWED;
}

static bool needs_rescue(enum verdict verdict)
{
	return verdict == DUE || verdict == ALLOWED;
}

/* ---- Taking ---------------------------------------------------------------------------------- */

[[nodiscard]] static int log_rescue(struct tree *tree)
{
	char name[SNAPSHOT_DATED_SIZE + sizeof(".123456")], dated[SNAPSHOT_DATED_SIZE];
	struct tree_snapshot snapshot;
	int64_t now_us = tree_wall_ns(tree) / 1000;

	do { /* the clock may have been set back */
		const int r = tree_snapshot_date(UNDO_PREFIX, now_us / 1000000, dated);
		if (r < 0)
			return r;
		(void)snprintf(name, sizeof(name), "%s.%06u", dated,
			       (unsigned)((uint64_t)now_us++ % 1000000));
	} while (snapshot_by_name(tree->index, name, &snapshot));
	return snapshot_take(tree, name, FOR_RESCUE, &snapshot);
}

/* Requires rescues.taking. A failed attempt counts too, so that it slows no more calls. */
static void take(struct tree *tree, const struct destruction *what, enum verdict verdict)
{
	struct rescues *rescues = tree->rescues;

	int r = tree_flush(tree);
	const uint64_t now_ms = tree_now_ms(tree); /* the snapshot has every earlier write */
	if (r == 0)
		r = log_rescue(tree);
	mutex_lock(&rescues->lock);
	const struct allowance_claim claim = claim_of(rescues, what, now_ms);
	if (verdict == ALLOWED)
		allowance_record(&rescues->allowance, &claim, true);
	rescues->due_ms = now_ms + RESCUE_MS;
	rescues->error = r;
	mutex_unlock(&rescues->lock);
}

static void note_unrescued(struct tree *tree, const struct destruction *what, enum verdict verdict)
{
	struct rescues *rescues = tree->rescues;
	const uint64_t now_ms = tree_now_ms(tree);
	const int64_t wall_ns = tree_wall_ns(tree);

	mutex_lock(&rescues->lock);
	const struct allowance_claim claim = claim_of(rescues, what, now_ms);
	allowance_record(&rescues->allowance, &claim, false);
	if (verdict == REFUSED)
		rescues->refused_ns = wall_ns;
	mutex_unlock(&rescues->lock);
}

static void note_emptied(struct tree *tree, uint64_t inode, bool by_rewrite)
{
	struct rescues *rescues = tree->rescues;
	const uint64_t now_ms = tree_now_ms(tree);

	mutex_lock(&rescues->lock);
	rescues->emptied[inode % EMPTIED_MAX] =
		(struct emptied){inode, now_ms + RESCUE_MS, by_rewrite};
	mutex_unlock(&rescues->lock);
}

/* Whether the removal of VICTIM is going to fail. */
static bool is_occupied(struct tree *tree, const struct tree_attr *victim, enum tree_threat threat)
{
	return threat == TREE_REMOVE && S_ISDIR(victim->mode) &&
	       directory_is_empty(tree->index, victim->inode) == 0;
}

bool tree_rescue(struct tree *tree, const struct tree_attr *victim, enum tree_threat threat,
		 const char *program)
{
	if (!tree_rescue_is_enabled(tree) || victim->links == 0)
		return false;
	const struct destruction what = {victim, threat, hash64_of(program, strlen(program))};
	enum verdict verdict = judge(tree, &what);
	const bool waits = needs_rescue(verdict) && !is_occupied(tree, victim, threat);
	if (waits) {
		waiting_begin();
		mutex_lock(&tree->rescues->taking);
		verdict = judge(tree, &what);
		if (needs_rescue(verdict))
			take(tree, &what, verdict);
		mutex_unlock(&tree->rescues->taking);
	}
	if (verdict == REFUSED || verdict == SAVED)
		note_unrescued(tree, &what, verdict);
	if ((threat == TREE_EMPTY || threat == TREE_REWRITE) && !(waits && waiting_is_abandoned()))
		note_emptied(tree, victim->inode, threat == TREE_REWRITE);
	return waits;
}

/* ---- Suspension ------------------------------------------------------------------------------ */

void rescues_note_trim(struct tree *tree, bool squeezed)
{
	struct rescues *rescues = tree->rescues;
	const uint64_t now_ms = tree_now_ms(tree);

	mutex_lock(&rescues->lock);
	if (squeezed && (rescues->was_squeezed || now_ms < rescues->squeezed_until_ms) &&
	    now_ms >= rescues->suspended_until_ms)
		rescues->suspended_until_ms = now_ms + SUSPENSION_MS;
	if (squeezed)
		rescues->squeezed_until_ms = now_ms + SQUEEZES_MS;
	rescues->was_squeezed = squeezed;
	mutex_unlock(&rescues->lock);
}

void rescues_describe(struct tree *tree, struct tree_undo_status *ret)
{
	struct rescues *rescues = tree->rescues;
	const uint64_t now_ms = tree_now_ms(tree);

	if (!tree_rescue_is_enabled(tree))
		return;
	mutex_lock(&rescues->lock);
	ret->resume_in_ms = size_minus(rescues->suspended_until_ms, now_ms);
	ret->error = rescues->error;
	ret->refused_ns = rescues->refused_ns;
	mutex_unlock(&rescues->lock);
	ret->rescues = ret->resume_in_ms ? TREE_RESCUES_SUSPENDED
		       : ret->error      ? TREE_RESCUES_FAILING
					 : TREE_RESCUES_ON;
}
