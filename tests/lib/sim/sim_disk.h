/*
 * A simulated disk: an in-memory struct disk that tracks what a power cut could still lose.
 *
 * What is lost. A file keeps every write, truncation and extension since its last flush; sim_disk_crash() decides for each
 * 512-byte sector of each of those writes whether it reached the medium, and up to which of them the file's size
 * did. A directory keeps every creation, rename and removal since its last sync_dir; each of them survives or not. So
 * that order is tested too, some seeds let everything, nothing or only a prefix of the names survive.
 *
 *  - A rename is atomic: both names change or none. Syncing either directory makes it stable.
 *  - A directory whose own name is lost is lost with all that was synced in it.
 *  - A flush that fails forgets: its sectors may or may not be on the medium, and no later flush changes that,
 *    while reads still show them (as Linux does). Changes of the size are metadata: they stay pending.
 *
 * Operations are counted, so that a test can cut the power after each of them in turn: the writes of one
 * disk_commit are one operation, each of its flushes is one, and so is every other call that changes something. Reads
 * are none. After the cut every call fails with -EIO, and sim_disk_crash() gives what the next start finds.
 *
 * Deterministic for one seed and one order of calls. Thread-safe.
 */
#ifndef PROTOFS_TESTS_LIB_SIM_SIM_DISK_H
#define PROTOFS_TESTS_LIB_SIM_SIM_DISK_H

#include <stdint.h>
#include <stdio.h>

#include "engine/disk.h"

enum sim_kind {
	SIM_OPEN, /* of what exists */
	SIM_CREATE,
	SIM_READ,
	SIM_WRITE, /* each write of each job of a commit */
	SIM_FLUSH,
	SIM_TRUNCATE,
	SIM_RESERVE,
	SIM_MKDIR,
	SIM_RMDIR,
	SIM_UNLINK,
	SIM_RENAME,
	SIM_SYNC_DIR,
	SIM_LIST,
	SIM_LOCK,
	SIM_KINDS,
};

const char *sim_kind_name(enum sim_kind kind);

/* An empty disk. Never fails: a test without memory stops. Freed by disk_free(). All files must be closed by then. */
struct disk *sim_disk_new(uint64_t seed);

/* What a power cut now would leave, on a new disk with its power on. DISK stays as it is, for other seeds. */
struct disk *sim_disk_crash(struct disk *disk, uint64_t seed);

/*
 * Enumerates all states that a power cut now could leave. Each sector, size and name that makes a
 * difference is a decision, whose options may depend on earlier decisions. Start with a zeroed
 * struct.
 */
constexpr int SIM_DECISIONS_MAX = 64;
struct sim_choices {
	uint16_t chosen[SIM_DECISIONS_MAX]; /* 0: it is lost */
	uint16_t ways[SIM_DECISIONS_MAX];   /* there were, set by sim_disk_crash_as */
	unsigned count;
	bool too_many; /* set, too: the decisions behind the last one were all 0 */
};

/* The state of CHOICES. */
struct disk *sim_disk_crash_as(struct disk *disk, struct sim_choices *choices);
/* The next one, after a crash. False: that was the last. */
bool sim_choices_next(struct sim_choices *choices);
/* How many states there are, about; UINT64_MAX: too many. */
uint64_t sim_choices_states(const struct sim_choices *choices);

/* ---- Power ---- */

uint64_t sim_disk_operations(struct disk *disk);
/*
 * The power goes off after N more operations (0: at once): the next one after those fails and has no effect.
 * For N > 0, the count begins once all other threads sleep.
 */
void sim_disk_cut_after(struct disk *disk, uint64_t n);
bool sim_disk_is_off(struct disk *disk);
/*
 * As if the process were killed after N more operations: calls fail as without power, but nothing is lost, and
 * sim_disk_revive ends it. What it had not flushed can still be read, and still be lost.
 */
void sim_disk_kill_after(struct disk *disk, uint64_t n);
void sim_disk_revive(struct disk *disk);
/* The power fails for a moment: DISK is what sim_disk_crash would make of it. No file may be open. */
void sim_disk_lose(struct disk *disk, uint64_t seed);

/* ---- Faults ---- */

/* How many calls of KIND there were. */
uint64_t sim_disk_calls(struct disk *disk, enum sim_kind kind);
/*
 * The NTH call of KIND from now on (1 is the next) fails with CODE (-errno), and if FOREVER all that follow. One fault
 * of each kind at a time; NTH 0 takes it back. A failed write leaves some of its sectors.
 */
void sim_disk_fail(struct disk *disk, enum sim_kind kind, uint64_t nth, int code, bool forever);
/* The same, once, where only calls of this thread count: an engine's own threads do not get in the way. */
void sim_disk_fail_own(struct disk *disk, enum sim_kind kind, uint64_t nth, int code);
/* How many calls failed by that. */
uint64_t sim_disk_failures(struct disk *disk);
/* Files and directories may take SIZE bytes, then -ENOSPC. Unbounded at first. */
void sim_disk_set_space(struct disk *disk, uint64_t size);
/* A line for each call to OUT; nullptr ends it. */
void sim_disk_set_trace(struct disk *disk, FILE *out);

/* ---- Damage: on the medium and in what reads show. The file must be that long. ---- */

void sim_disk_flip(struct disk *disk, const char *path, uint64_t offset, uint8_t mask);
void sim_disk_zero(struct disk *disk, const char *path, uint64_t offset, uint64_t size);
void sim_disk_swap(struct disk *disk, const char *path, uint64_t a, uint64_t b, uint64_t size);

#endif
