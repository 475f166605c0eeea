/*
 * A filesystem's identity and the line of its writers. Stores, manifests and backups each record the
 * lineage of their state. It is a version vector: for each store or cluster that has written, it says
 * how much of that writer's work the state includes. docs/internals/identity.md has the rules.
 *
 * A lineage may understate what a state includes, which costs a needless copy. It must not overstate it.
 */
#ifndef PROTOFS_BASE_MODEL_LINEAGE_H
#define PROTOFS_BASE_MODEL_LINEAGE_H

#include "base/reterr.h"
#include "base/slice.h"
#include "base/text/decimal.h"
#include "base/uuid.h"

#define LINEAGE_FILE "lineage"
/* As UNTIL_NS: the state is the writer's own, and includes all its work. */
constexpr uint64_t LINEAGE_OPEN = UINT64_MAX;
/* As TERM: the member is not in sync with the leader of its term, so it may yet drop data. */
constexpr uint64_t LINEAGE_UNSYNCED = UINT64_MAX;

constexpr int LINEAGE_WRITERS_MAX = 32;  /* older ones are forgotten */
constexpr int LINEAGE_BOOKMARKS_MAX = 8; /* likewise */
constexpr int LINEAGE_SERIES =
	65536; /* the bookmarks of one backup directory are equal modulo this */
constexpr int LINEAGE_TEXT_SIZE =
	(LINEAGE_WRITERS_MAX + 1) * (UUID_TEXT_LENGTH + 2 * DECIMAL_SIZE + 1) +
	(LINEAGE_BOOKMARKS_MAX + 1) * DECIMAL_SIZE;

struct lineage_writer {
	struct uuid id;    /* of a store or a cluster */
	uint64_t until_ns; /* its work is included up to this time of its own clock; 0: unknown */
	uint64_t digest;   /* of the state that it handed on; 0: unknown */
};

/* Zeroed: nothing is recorded. */
struct lineage {
	struct uuid filesystem; /* the ID of the first known writer */
	uint64_t filled_ns;     /* when it last began in an empty bucket; only grows */
	uint64_t claimed_ns;    /* when a writer last claimed its bucket; only grows */
	uint64_t term;          /* of a member that has peers, else 0; never inherited */
	uint64_t bookmarks[LINEAGE_BOOKMARKS_MAX]; /* the newest of each series, then zeros */
	size_t count;
	struct lineage_writer writers[LINEAGE_WRITERS_MAX]; /* each once, the newest last */
};

/* Makes WRITER the newest. */
void lineage_advance(struct lineage *lineage, const struct uuid *writer, uint64_t until_ns);
/* Records that the state descends from a store that had BOOKMARK (bookmark.h). */
void lineage_add_bookmark(struct lineage *lineage, uint64_t bookmark);
/* Continues LINEAGE with that of a LATER state, which prevails. Then names the filesystem, if needed. */
void lineage_merge(struct lineage *lineage, const struct lineage *later);
/* Gives a filesystem without an identity that of its oldest writer. */
void lineage_name(struct lineage *lineage);
/* For a copy that was taken by TIME_NS: replaces each LINEAGE_OPEN. */
void lineage_close(struct lineage *lineage, uint64_t time_ns);
/* For an incomplete state: keeps the identity, but no longer vouches for any writer's work. */
void lineage_disclaim(struct lineage *lineage);

bool lineage_ends_with(const struct lineage *lineage, const struct uuid *writer);
/* Whether A and B are known to be of one filesystem. */
bool lineage_is_related(const struct lineage *a, const struct lineage *b);
/* Whether LINEAGE descends from the state that has the lineage EARLIER and DIGEST (0: unknown). */
bool lineage_includes(const struct lineage *lineage, const struct lineage *earlier,
		      uint64_t digest);
/* Whether the bucket was claimed for LATER after the newest writer of LINEAGE last held it. */
bool lineage_is_deposed(const struct lineage *lineage, const struct lineage *later);
/* A state's digest is the sum of this for the end of each segment, and for the root's pointer. */
uint64_t lineage_digest_term(const struct uuid *segment, uint64_t offset);

/* One line of ASCII, without a newline. Returns TEXT. */
char *lineage_format(const struct lineage *lineage, char text[static LINEAGE_TEXT_SIZE]);
[[nodiscard]] int lineage_parse(struct slice text, struct lineage *ret); /* -EBADMSG */

/* Reads the file in the directory STORE. RET is zeroed without one, and on failure. -EBADMSG corrupt. */
[[nodiscard]] int lineage_load(const char *store, struct lineage *ret, struct reterr *err);
/* The same, but a damaged file counts as missing: buckets and backups have the lineage too. */
[[nodiscard]] int lineage_load_intact(const char *store, struct lineage *ret, struct reterr *err);
/* Merges LATER into that file, atomically and durably. Writes nothing if that changes nothing. */
[[nodiscard]] int lineage_record(const char *store, const struct lineage *later,
				 struct reterr *err);

#endif
