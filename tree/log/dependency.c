/*
 * Dependencies of the log on atoms. A dependency is a frame {16 UUID, u64 length} between two
 * transactions. Replay stops there if that segment is shorter, as it does for missing file data.
 *
 * 1. The first name in a new segment of atoms begins a log segment, after those atoms are committed.
 *    A copy with that log segment thus had the atoms' segment too. If that is absent, it has been
 *    removed, and holds nothing back.
 * 2. Only log.atoms may be uncommitted, and each commit of the log includes it.
 * 3. Corruption of atoms costs no transaction.
 * 4. A writer ends the log where replay has stopped, before that segment can grow or be removed.
 */
#include <errno.h>
#include <string.h>

#include "base/thread/waiting.h"
#include "engine/compact.h"
#include "engine/damage.h"
#include "tree/log/log.h"

constexpr int LENGTH_OFFSET = 16;
constexpr int DEPENDENCY_SIZE = 24;

/* Under log.lock. */
[[nodiscard]] static int append(struct tree_log *log, const struct engine_position *atoms)
{
	uint8_t bytes[DEPENDENCY_SIZE];

	if (atoms->length <= log->atoms.length)
		return 0;
	memcpy(bytes, engine_segment_uuid(atoms->segment)->bytes, LENGTH_OFFSET);
	store_le64(bytes + LENGTH_OFFSET, atoms->length);
	int r = log_append_frame(log, FORMAT_DEPENDENCY,
				 &(struct iovec){.iov_base = bytes, .iov_len = sizeof(bytes)});
	if (r == 0)
		log->atoms.length = atoms->length;
	return r;
}

/* Under log.lock: rule 1, for the segment of atoms with NUMBER. */
[[nodiscard]] static int rotate_if_new(struct tree_log *log, uint32_t number)
{
	if (number <= log->named_last)
		return 0;
	int r = log->segment ? log_commit_locked(log) : 0;
	if (r == 0 && log->segment)
		r = log_rotate(log);
	if (r == 0)
		log->named_last = number;
	return r;
}

/* Commits ATOMS and PREVIOUS, the value of log.atoms, which can then move to the new segment. */
[[nodiscard]] static int switch_segment(struct tree_log *log,
					const struct engine_position *previous,
					const struct engine_position *atoms,
					const struct remote_caller *caller, struct reterr *err)
{
	const struct engine_position both[] = {*atoms, *previous};
	const size_t count = previous->segment ? 2 : 1;
	struct engine_segment_info info;
	struct reterr why = {};

	int r = engine_commit_for(log->engine, both, count, caller, &why);
	/* The role has ended, so no sync succeeds any more. Without its name, the atom could not be set aside. */
	if (r == -EROFS || r == -ECANCELED)
		r = engine_commit_here(log->engine, both, count, &why);
	if (r < 0)
		return why.code == r ? reterr_set(err, r, "%s", why.text) : r;
	engine_segment_info(log->engine, atoms->segment, &info);
	waiting_lock(&log->lock);
	r = rotate_if_new(log, info.number);
	if (r == 0 && info.class == ENGINE_CLASS_LOG && log->atoms.segment == previous->segment &&
	    log->atoms.length == previous->length) {
		log->atoms = (struct engine_position){.segment = atoms->segment};
		r = append(log, atoms);
	}
	mutex_unlock(&log->lock);
	return r;
}

int dependency_add(struct tree_log *log, const struct engine_position *atoms,
		   const struct remote_caller *caller, struct reterr *err)
{
	if (log->read_only)
		return -EROFS;
	waiting_lock(&log->lock);
	const struct engine_position previous = log->atoms;
	const bool is_current = previous.segment == atoms->segment;
	int r = is_current ? append(log, atoms) : 0;
	mutex_unlock(&log->lock);
	return is_current ? r : switch_segment(log, &previous, atoms, caller, err);
}

int dependency_is_met(struct tree_log *log, struct slice payload, bool restored)
{
	struct segment_range all = {.to = UINT64_MAX};
	struct engine_segment_info info;

	if (payload.size != DEPENDENCY_SIZE)
		return -EBADMSG;
	memcpy(all.segment.bytes, payload.data, LENGTH_OFFSET);
	struct engine_segment *segment = engine_segment_find(log->engine, &all.segment);
	if (!segment || engine_is_compacted(segment))
		return 1;
	engine_segment_info(log->engine, segment, &info);
	/* A segment of another class is a copy that was imported after the original's removal. */
	const bool is_met = info.length >= load_le64(payload.data + LENGTH_OFFSET) ||
			    info.class != (restored ? ENGINE_CLASS_RESTORED : ENGINE_CLASS_LOG) ||
			    info.state == ENGINE_SEGMENT_DAMAGED ||
			    engine_damage_find(log->engine, ENGINE_DAMAGE_LOST, &all, nullptr);
	log->is_held_back |= !is_met;
	return is_met;
}

int dependency_drop_held_back(struct tree_log *log)
{
	int r = 0;

	waiting_lock(&log->lock);
	if (!log->read_only && log->is_held_back) {
		r = log->segment ? 0 : log_rotate(log);
		if (r == 0)
			r = log_commit_locked(log);
		log->is_held_back = r < 0;
	}
	mutex_unlock(&log->lock);
	return r;
}
