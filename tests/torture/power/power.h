/*
 * The guest's side of the power cuts: what runs inside the kernel whose disk loses power (part_power.py).
 *
 *   power insmod FILE...       loads kernel modules
 *   power mark DEVICE TEXT     writes TEXT into the log of a log-writes device
 *   power off                  as process 1: switches off, at once
 *   power work OPTION...       clients of a mount; see work.c
 *
 * What the clients write follows from names, so that the judge (judge.py) can make the same bytes:
 *
 *   segment   frames of raw payloads. Their sizes come from a generator that the first 8 digits of the UUID
 *             seed; a payload is cut from lines of 32 bytes, "<8 digits> <22 digits: offset of the line>\n".
 *   file      the line "<name> <version>\n" repeated; a version that leaves 6 when divided by 7 means "removed"
 *   atom      the line "atom <number>\n" repeated
 *   root      JSON that lists what had been written before
 *
 * Kept outside before it is tried (--sent), a line each: "f <name> <version>", "r <uuid> <offset> <JSON of the root>".
 *
 * Acknowledgements are tokens without blanks, in the device's log or in a file outside the disk:
 *
 *   s:<uuid>:<length>          that much of the segment is durable
 *   f:<name>:<version>         the file has this version, or a newer one
 *   a:<number>:<uuid>:<offset> the atom is there
 *   r:<n>:<uuid>:<offset>      the root is published
 *   cut                        what comes next happens while or after the disk is cut off
 */
#ifndef PROTOFS_TORTURE_POWER_H
#define PROTOFS_TORTURE_POWER_H

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "base/uuid.h"

constexpr int POWER_FRAME_MAX = 64 << 10;
constexpr int POWER_PATH_MAX = 512;
constexpr int POWER_TALLY_MAX = 256;
constexpr int POWER_ROLL_SIZE = 1 << 20; /* a segment of this length is followed by a new one */
constexpr int POWER_FILES = 6;

/* ---- ack.c ---- */

struct ack {
	int fd;          /* of the file, or of the device mapper's control node */
	char device[64]; /* empty: a file */
};

/* WHERE is "dm:DEVICE" or "file:PATH". 0 or -errno. */
[[nodiscard]] int ack_open(struct ack *ack, const char *where);
[[nodiscard]] int ack_write(const struct ack *ack, const char *text);

/* ---- stream.c ---- */

struct stream {
	char uuid[UUID_TEXT_LENGTH + 1];
	uint64_t end; /* where the next frame begins */
	uint32_t state;
};

/* The INDEXth segment of WRITER. The same numbers make the same name. */
void stream_init(struct stream *stream, uint64_t seed, unsigned writer, unsigned index);
/* Makes the next frame and returns its size, POWER_FRAME_MAX at most. */
size_t stream_next(struct stream *stream, uint8_t *frame);

/* ---- work.c ---- */

/* The bytes that write(2) has accepted for a segment. Entries are never removed. */
struct tally {
	char uuid[UUID_TEXT_LENGTH + 1];
	_Atomic uint64_t written;
};

struct work {
	char mnt[POWER_PATH_MAX];
	uint64_t seed;
	unsigned phase;
	unsigned ops;        /* of all writers together */
	const char *writers; /* the names of the active writers; nullptr: all */
	const char *cut; /* the command that injects the fault, after two thirds of the operations */
	struct ack ack;
	int sent_fd;
	atomic_uint done;
	atomic_bool is_cut; /* from then on operations may fail */
	atomic_bool failed;
	struct tally tallies[POWER_TALLY_MAX];
	atomic_uint tallies_count; /* those that are complete */
	pthread_mutex_t tallies_lock;
	atomic_uint versions[POWER_FILES]; /* of the files, once rename(2) has returned */
};

struct writer {
	struct work *work;
	unsigned number;
	const char *name;
	int (*run)(struct writer *);
	uint64_t random;
	unsigned count; /* of its operations so far */
	void *own;
};

/* Counts one operation, and injects the fault when it is due. False: no work is left. */
bool work_continues(struct writer *writer);
/* A number below LIMIT. */
unsigned work_random(struct writer *writer, unsigned limit);
/* The entry of this UUID, created if necessary. nullptr: the table is full. */
struct tally *work_tally(struct work *work, const char *uuid, uint64_t written);
/* MNT/NAME, opened as open(2) does. A descriptor or -errno. */
[[nodiscard]] int work_open(const struct work *work, const char *name, int flags);
[[nodiscard]] int work_write(int fd, const void *data, size_t size);
/* Records what is about to be tried, in a file outside the disk under test. */
[[nodiscard]] int work_note(const struct work *work, const char *line, size_t length);
/* Makes names durable. */
[[nodiscard]] int work_sync_directory(const struct work *work, const char *name);

/* The subcommand. Returns the exit code. */
int power_work(int argc, char **argv);

/* ---- the writers: 0 or -errno of one operation ---- */

[[nodiscard]] int writer_sync(struct writer *writer);    /* append.c: fdatasync after each write */
[[nodiscard]] int writer_dsync(struct writer *writer);   /* opens O_DSYNC, writes, closes */
[[nodiscard]] int writer_lazy(struct writer *writer);    /* no sync of its own */
[[nodiscard]] int writer_control(struct writer *writer); /* .ctl/sync and .ctl/seal */
[[nodiscard]] int writer_root(struct writer *writer); /* root.c: as ProtoDB does, and fdatasync */
[[nodiscard]] int writer_barrier(
	struct writer *writer);                        /* no fdatasync: the rename is the barrier */
[[nodiscard]] int writer_files(struct writer *writer); /* files.c: auxiliary files */
[[nodiscard]] int writer_atoms(struct writer *writer); /* atoms/in */

#endif
