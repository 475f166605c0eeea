/*
 * Frees the atoms that no kept root and no name reaches, while clients go on. A segment without a live
 * atom is removed. Another one can be compacted (engine/compact.h). README.md has the rules.
 */
#include "fs/collect/atoms.h"

#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/compare.h"
#include "base/model/root_history.h"
#include "engine/part/class.h"
#include "fs/collect/mark.h"
#include "fs/collect/naming.h"
#include "protofs/remote.h"
#include "tree/dependency.h"
#include "tree/hidden.h"
#include "tree/snapshot/snapshot_atoms.h"

constexpr uint64_t GRACE_NS = (uint64_t)COLLECT_GRACE_MINUTES * 60 * SECOND_NS;
constexpr int FREEZE_WAIT_MS = 30000;

struct victim {
	struct engine_segment_info info;
	struct marked_segment *marked; /* nullptr: it is removed whole */
	uint64_t live, dead;           /* bytes of atoms */
	uint64_t stored, kept; /* lengths of its holders, and of the remnant to replace them */
};

struct sweep {
	struct collection *run;
	struct marks marks;
	struct engine_root oldest; /* zero if there is no root */
	uint64_t began_ns;
	bool has_writers; /* a local client has a segment open */
	struct victim *victims, *current;
	size_t count, capacity;
	struct reterr *err;
};

/* ---- Names ----------------------------------------------------------------------------------- */

static int watch_names(struct collection *run, struct reterr *err)
{
	int r = naming_watch(run->naming);
	return r < 0 ? reterr_set(err, r, "another collection is running") : 0;
}

/* Otherwise a crash could bring back a name or snapshot that the scan did not see, without its atoms. */
static int commit_unlinks(struct collection *run, struct reterr *err)
{
	const struct remote_caller caller = {.gone = run->cancelled, .arg = run->arg};

	int r = tree_drop_held_back(run->tree);
	if (r == 0)
		r = tree_sync(run->tree, TREE_NAMES, run->cancelled ? &caller : nullptr, nullptr);
	if (r == 0 || r == -ENOSPC) /* a full disk needs the removals more */
		return 0;
	return reterr_set(err, r, "cannot commit the names in .protofs/atoms/in: %s", strerror(-r));
}

/* After a success, MARKS stay complete for the names until naming_thaw(). */
static int freeze_names(struct marks *marks, struct reterr *err)
{
	int r = naming_freeze(marks->run->naming, FREEZE_WAIT_MS);
	if (r < 0)
		return reterr_set(
			err, r, "writes to .protofs/atoms/in are still in progress; run it again");
	r = marks_update_names(marks, err);
	if (r < 0)
		naming_thaw(marks->run->naming);
	return r;
}

int collect_unless_named(struct collection *run, struct engine_segment *segment,
			 int (*removal)(struct engine *e, struct engine_segment *segment),
			 struct reterr *err)
{
	CLEANUP(marks_done) struct marks marks = {.run = run};

	int r = watch_names(run, err);
	if (r < 0)
		return r;
	r = marks_scan_names(&marks, err);
	if (r == 0)
		r = commit_unlinks(run, err);
	if (r == 0)
		r = marks_update_names(&marks, err);
	if (r == 0)
		r = freeze_names(&marks, err);
	if (r == 0)
		r = marks_find(&marks, engine_segment_uuid(segment))
			    ? 1
			    : removal(run->engine, segment);
	naming_unwatch(run->naming);
	return r;
}

/* ---- The sweep ------------------------------------------------------------------------------- */

/* An imported segment has lost its class, so it may belong to the file tree. */
static bool holds_only_atoms(const struct engine_segment_info *info)
{
	if (uuid_is_root_batch(&info->uuid))
		return false;
	if (info->class == ENGINE_CLASS_RESTORED)
		return !info->small_files && !uuid_is_ordered(&info->uuid);
	return info->class == ENGINE_CLASS_FOREIGN || info->class == ENGINE_CLASS_LOG;
}

/* Earlier repairs of the catalogue gave the tree's segments the class of a client's. */
static bool may_hold_files(struct engine *e, struct engine_segment *segment,
			   const struct engine_segment_info *info)
{
	uint8_t header[ENGINE_FRAME_HEADER_SIZE] = {};
	size_t got;

	return uuid_is_ordered(&info->uuid) &&
	       (engine_read(e, segment, header, sizeof(header), 0, 0, &got, nullptr) < 0 ||
		class_by_first_frame(&info->uuid, header) != ENGINE_CLASS_FOREIGN);
}

static bool is_of_records(const struct engine_segment_info *info)
{
	return info->class == ENGINE_CLASS_LOG || class_is_marked_log(&info->uuid);
}

/* Whether the segment may hold atoms that a client has yet to publish. */
static bool is_in_use(const struct sweep *sweep, const struct uuid *uuid)
{
	const struct collect_options *options = &sweep->run->options;
	const struct engine_root *oldest = &sweep->oldest;
	struct engine *e = sweep->run->engine;
	struct engine_segment *original = engine_segment_find_stored(e, uuid);
	struct engine_segment_info info;

	if (!original) /* it was out of use when it was compacted */
		return false;
	engine_segment_info(e, original, &info);
	/* Copying tools set modified_ns back. A clone lacks born_root, but has the creation time. */
	const uint64_t written_ns = info.modified_ns > info.created_ns ? info.modified_ns
								       : info.created_ns;
	const bool recent = written_ns + GRACE_NS > sweep->began_ns;
	if (info.writers > 0)
		return true;
	if (info.born_root < oldest->seq && written_ns <= oldest->time_ns)
		return false;
	if (written_ns >= sweep->began_ns)
		return true;
	if (oldest->seq == 0 && !(options->compact && is_of_records(&info)))
		return false; /* check_rootless() decides */
	if (is_of_records(&info))
		return recent && !options->force;
	return recent || !(options->force && options->compact);
}

static void defer(struct sweep *sweep, const struct victim *victim)
{
	sweep->run->result.deferred_segments++;
	sweep->run->result.deferred_bytes += victim->dead;
}

/* Completes VICTIM, given its INFO. */
static int measure(const struct sweep *sweep, struct victim *victim)
{
	CLEANUP(engine_holders_done) struct engine_holders holders = {};
	struct engine *e = sweep->run->engine;
	struct engine_segment_info info;
	uint64_t atoms = 0;

	victim->marked = marks_find(&sweep->marks, &victim->info.uuid);
	victim->live = victim->marked ? engine_extents_merge(&victim->marked->live) : 0;
	victim->kept = victim->marked ? engine_remnant_size(&victim->marked->live) : 0;
	const int r = engine_holders(e, &victim->info.uuid, false, &holders);
	for (size_t i = 0; i < holders.count; i++) {
		engine_segment_info(e, holders.items[i], &info);
		victim->stored += info.length;
		atoms += info.length - engine_holder_overhead(holders.items[i]);
	}
	victim->dead = atoms > victim->live ? atoms - victim->live : 0;
	return r;
}

static uint64_t gain_of(const struct victim *victim)
{
	return victim->stored > victim->kept ? victim->stored - victim->kept : 0;
}

/* Compaction keeps each segment within 1.25 times its live bytes. */
static bool is_worth_compacting(const struct sweep *sweep, const struct victim *victim)
{
	if (victim->marked->awaited || victim->info.length > ENGINE_FOREIGN_LENGTH_MAX)
		return false;
	return sweep->run->options.all ||
	       (gain_of(victim) > 0 && victim->stored > victim->live + victim->live / 4);
}

static int consider(struct sweep *sweep, struct victim *victim)
{
	struct collection *run = sweep->run;

	int r = measure(sweep, victim);
	if (r < 0 || victim->dead == 0)
		return r;
	run->result.garbage_bytes += victim->dead;
	if (victim->marked && !is_worth_compacting(sweep, victim))
		return 0;
	if (victim->marked && !run->options.compact) {
		run->result.compactable_bytes += victim->info.writers == 0 ? gain_of(victim) : 0;
		return 0;
	}
	if (is_in_use(sweep, &victim->info.uuid)) {
		defer(sweep, victim);
		return 0;
	}
	r = ARRAY_APPEND(sweep, victims, *victim);
	atomic_fetch_add(&run->total, victim->live > 0 ? victim->kept : victim->stored);
	return r;
}

/* On a full disk, the victims that need the least space make room for the others. */
static int compare_victims(const void *a, const void *b)
{
	const struct victim *left = a, *right = b;

	if (left->kept != right->kept)
		return left->kept < right->kept ? -1 : 1;
	return (left->info.number > right->info.number) - (left->info.number < right->info.number);
}

static int choose_victims(struct sweep *sweep)
{
	struct engine *e = sweep->run->engine;
	struct engine_segment *segment;
	uint32_t cursor = 0;
	int r;

	atomic_store(&sweep->run->done, 0);
	atomic_store(&sweep->run->phase, COLLECT_REMOVING);
	while ((r = engine_segment_next_addressed(e, &cursor, &segment, sweep->err)) > 0) {
		struct victim victim = {};
		engine_segment_info(e, segment, &victim.info);
		if (!holds_only_atoms(&victim.info))
			continue;
		sweep->has_writers |= victim.info.writers > 0;
		if (victim.info.length == 0 ||
		    (!engine_is_compacted(segment) && may_hold_files(e, segment, &victim.info)))
			continue;
		r = consider(sweep, &victim);
		if (r < 0)
			return r;
	}
	SORT(sweep->victims, sweep->count, compare_victims);
	return r;
}

/* Without a root, any client's segment may be waiting for the first one, as may a recent atom. */
static int check_rootless(const struct sweep *sweep)
{
	for (size_t i = 0; i < sweep->count; i++) {
		const struct engine_segment_info *info = &sweep->victims[i].info;
		if (sweep->run->options.compact && is_of_records(info))
			continue; /* is_in_use() has deferred the recent ones */
		if (info->class != ENGINE_CLASS_LOG ||
		    info->modified_ns + GRACE_NS > sweep->began_ns)
			return reterr_set(
				sweep->err, -EBUSY,
				"there is no root, and some atoms without a name were written by a client, "
				"by a restore or in the last %d minutes. If no root is going to need them, "
				"run it again with --force",
				COLLECT_GRACE_MINUTES);
	}
	return 0;
}

/* A transaction that began before the oldest kept root may still publish pointers to the victims. */
static int check_grace(const struct sweep *sweep)
{
	const struct collection *run = sweep->run;
	const bool has_clients = sweep->has_writers || run->member;

	if (sweep->count == 0 || run->options.dry_run || run->options.force)
		return 0;
	if (sweep->oldest.seq == 0)
		return check_rootless(sweep);
	if (!has_clients || sweep->oldest.time_ns + GRACE_NS <= clock_wall_ns())
		return 0;
	return reterr_set(
		sweep->err, -EBUSY,
		"clients may be running, and the oldest kept root is less than %d minutes old, so "
		"an open transaction may need older atoms. Run it again later, or with --force if "
		"no open transaction began before that root",
		COLLECT_GRACE_MINUTES);
}

/* ---- Freeing a victim ------------------------------------------------------------------------ */

/* A pointer may also name a remnant, whose offsets no compaction preserves. */
static int is_remnant_reached(const struct sweep *sweep)
{
	CLEANUP(engine_holders_done) struct engine_holders holders = {};

	int r = engine_holders(sweep->run->engine, &sweep->current->info.uuid, false, &holders);
	for (size_t i = 0; r == 0 && i < holders.count; i++) {
		const struct uuid *uuid = engine_segment_uuid(holders.items[i]);
		r = uuid_is_remnant(uuid) && marks_find(&sweep->marks, uuid);
	}
	return r;
}

/* Whether more of the current victim is reachable than its remnant has. */
static int is_reached(void *arg, const struct engine_segment *)
{
	struct sweep *sweep = arg;

	int r = marks_update_roots(&sweep->marks, sweep->err);
	if (r == 0)
		r = is_remnant_reached(sweep);
	struct marked_segment *marked = marks_find(&sweep->marks, &sweep->current->info.uuid);
	if (r != 0 || !marked)
		return r;
	return !sweep->current->marked || marked->awaited ||
	       engine_extents_merge(&marked->live) > sweep->current->live;
}

static int note_progress(void *arg, uint64_t size)
{
	struct collection *run = arg;

	atomic_fetch_add(&run->done, size);
	return run->cancelled && run->cancelled(run->arg) ? -ECANCELED : 0;
}

/* Before a barrier, so that new roots and names are held up only for a moment. */
static int catch_up(struct sweep *sweep)
{
	const int r = marks_update_roots(&sweep->marks, sweep->err);

	return r < 0 ? r : marks_update_names(&sweep->marks, sweep->err);
}

static int commit(struct sweep *sweep, struct engine_segment *segment)
{
	const struct collection *run = sweep->run;
	const struct remote_caller caller = {.gone = run->cancelled, .arg = run->arg};

	return segment ? engine_commit_for(run->engine,
					   &(struct engine_position){segment, UINT64_MAX}, 1,
					   run->cancelled ? &caller : nullptr, sweep->err)
		       : 0;
}

/* An fsync of a compacted segment does nothing, so the original is committed first. 1: it has grown. */
static int write_remnant(struct sweep *sweep, struct victim *victim, struct engine_segment **ret)
{
	struct engine *e = sweep->run->engine;
	struct engine_segment *segment = engine_segment_find(e, &victim->info.uuid);
	struct engine_extents *live = &victim->marked->live;
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr why = {};

	int r = segment ? commit(sweep, engine_segment_find_stored(e, &victim->info.uuid)) : 1;
	if (r != 0)
		return r;
	r = engine_remnant_write(segment, victim->info.length, live, note_progress, sweep->run, ret,
				 &why);
	victim->live = engine_extents_merge(live);
	victim->kept = engine_remnant_size(live);
	if (r == -EBUSY)
		return 1;
	if (r < 0)
		return reterr_set(sweep->err, r,
				  "cannot compact the segment %s, which is unchanged: %s",
				  uuid_format(&victim->info.uuid, text), why.text);
	return commit(sweep, *ret);
}

/* Removes the victim's holders with numbers up to LAST. 1: it is needed after all, and none was removed. */
static int remove_holders(struct sweep *sweep, const struct victim *victim, uint32_t last)
{
	struct engine_segment *segment =
		engine_segment_find(sweep->run->engine, &victim->info.uuid);

	int r = segment ? catch_up(sweep) : 1;
	if (r == 0)
		r = freeze_names(&sweep->marks, sweep->err);
	if (r != 0)
		return r;
	r = engine_holders_remove(segment, last, victim->info.length, is_reached, sweep);
	naming_thaw(sweep->run->naming);
	return r;
}

static void announce(const struct collection *run, struct engine_segment *segment)
{
	if (run->removed && segment)
		run->removed(run->arg, &(struct engine_segment_info){
					       .uuid = *engine_segment_uuid(segment),
					       .number = engine_segment_number(segment)});
}

/* After an error a remnant may stay beside the other holders, since some of those may be gone. */
static int replace(struct sweep *sweep, struct victim *victim)
{
	CLEANUP(engine_holders_done) struct engine_holders holders = {};
	struct engine *e = sweep->run->engine;
	const uint32_t last = engine_number_last(e);
	struct engine_segment *remnant = nullptr;

	int r = engine_holders(e, &victim->info.uuid, false, &holders);
	if (r == 0 && victim->live > 0)
		r = write_remnant(sweep, victim, &remnant);
	struct engine_segment *segment = engine_segment_find(e, &victim->info.uuid);
	if (r == 0)
		r = remove_holders(sweep, victim, last);
	if (r > 0 && remnant && engine_segment_remove(e, remnant) == 0)
		announce(sweep->run, remnant);
	for (size_t i = 0; r <= 0 && i < holders.count; i++)
		announce(sweep->run, holders.items[i]);
	if (segment && engine_is_compacted(segment))
		announce(sweep->run, segment);
	return r;
}

static int free_victim(struct sweep *sweep, struct victim *victim)
{
	struct collection *run = sweep->run;
	struct collect_result *result = &run->result;

	sweep->current = victim;
	int r = note_progress(run, victim->live > 0 ? 0 : victim->stored);
	if (r == 0)
		r = catch_up(sweep);
	if (r < 0 || (!victim->marked && marks_find(&sweep->marks, &victim->info.uuid)))
		return r;
	r = is_remnant_reached(sweep);
	if (r == 0 && !run->options.dry_run)
		r = replace(sweep, victim);
	if (r > 0)
		defer(sweep, victim);
	if (r != 0)
		return r < 0 ? r : 0;
	result->garbage_bytes -= victim->dead;
	if (victim->live > 0) {
		result->compacted_segments++;
		result->compacted_bytes += gain_of(victim);
	} else {
		result->removed_segments++;
		result->removed_bytes += victim->stored;
	}
	return 0;
}

/* UNNAMED is the count from before the scan. What only snapshots and the feed hold stays counted. */
static void update_counts(const struct sweep *sweep, uint64_t unnamed)
{
	const struct collection *run = sweep->run;
	const uint64_t held = run->result.snapshot_bytes + run->result.feed_bytes;

	engine_garbage_set(run->engine, run->result.garbage_bytes, true);
	engine_unnamed_subtract(run->engine, unnamed > held ? unnamed - held : 0);
}

int collect_atoms(struct collection *run, struct reterr *err)
{
	struct sweep sweep = {
		.run = run, .marks = {.run = run}, .began_ns = clock_wall_ns(), .err = err};
	struct engine_root newest;
	uint64_t first, last;

	engine_root_range(run->engine, &first, &last);
	sweep.marks.next_root = first ? first : 1;
	int r = engine_root_current(run->engine, &newest); /* fails if that one is corrupt */
	if (r == 0)
		r = engine_root_since(run->engine, 0, &sweep.oldest);
	if (r < 0 && r != -ENOENT)
		return reterr_set(err, r, "cannot read the roots: %s", strerror(-r));
	r = watch_names(run, err);
	if (r < 0)
		return r;
	const uint64_t unnamed = engine_unnamed(run->engine);
	if (run->options.compact && !run->options.dry_run) {
		engine_roll(run->engine,
			    ENGINE_CLASS_LOG); /* a growing segment cannot be compacted */
		sweep.began_ns = clock_wall_ns();
	}
	r = marks_update_roots(&sweep.marks, err);
	if (r == 0)
		r = marks_scan_names(&sweep.marks, err);
	if (r == 0)
		r = choose_victims(&sweep);
	if (r == 0)
		engine_garbage_set(run->engine, run->result.garbage_bytes, false);
	if (r == 0)
		r = check_grace(&sweep);
	if (r == 0 && sweep.count > 0 && !run->options.dry_run)
		r = commit_unlinks(run, err);
	for (size_t i = 0; r == 0 && i < sweep.count; i++)
		r = free_victim(&sweep, &sweep.victims[i]);
	/* New atoms would keep the engine's current segment alive for every later run. */
	if (r == 0 && !run->options.dry_run)
		engine_roll(run->engine, ENGINE_CLASS_LOG);
	if (r == 0 && !run->options.dry_run)
		update_counts(&sweep, unnamed);
	naming_unwatch(run->naming);
	free(sweep.victims);
	marks_done(&sweep.marks);
	return r;
}
