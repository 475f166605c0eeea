/*
 * The source that `restore`, `export` and `fsck` read: a backup, a copy of a mount, or a bucket.
 *
 * A source is a recovery point and a verified reader. Damage is no error: the source logs it, records
 * it in its struct, and supplies what is left. The command decides what that means.
 *
 * Functions return 0 or -errno, with the cause in ERR. Not thread-safe.
 */
#ifndef PROTOFS_ADMIN_RESTORE_RESTORE_FROM_H
#define PROTOFS_ADMIN_RESTORE_RESTORE_FROM_H

#include <stdint.h>

#include "base/model/layout.h"
#include "base/model/lineage.h"
#include "base/reterr.h"
#include "base/segment_ranges.h"
#include "base/uuid.h"
#include "codec/point_details.h"

struct engine;
struct engine_root;
struct restore_from;
struct restore_view;
struct settings;
struct store_description;
struct tree;

typedef int restore_segment_fn(void *arg, const struct uuid *segment, uint64_t size);

/* Numbers of leading bytes of a segment. */
struct restore_coverage {
	uint64_t recorded; /* that have a checksum, even if they are missing */
	uint64_t verified; /* that READ either verifies or finds lost */
};

struct restore_from_ops {
	/* -ENOENT if the source has no root. */
	int (*root)(struct restore_from *from, struct engine_root *ret, struct reterr *err);
	/* Optional. Each call finds the next older root. Returns 1, or 0 if there is none. */
	int (*older_root)(struct restore_from *from, struct engine_root *ret, struct reterr *err);
	/* Calls FN for each segment, even a missing one. Its negative return ends the listing. */
	int (*list)(struct restore_from *from, restore_segment_fn *fn, void *arg,
		    struct reterr *err);
	/*
	 * Reads RANGE of a listed segment, and passes missing and corrupt bytes to restore_from_lose().
	 * If the source has a VIEW, each segment must be read in order.
	 */
	int (*read)(struct restore_from *from, const struct segment_range *range, void *data,
		    struct reterr *err);
	/* Begins with restore_from_done(). */
	void (*close)(struct restore_from *from);

	/* The others are optional. */

	/* For a source in which some bytes may have no checksum. */
	int (*coverage)(struct restore_from *from, const struct uuid *segment,
			struct restore_coverage *ret, struct reterr *err);
	/* For a caller that has its own checksums. Returns as restore_from_read_intact(). */
	int (*read_raw)(struct restore_from *from, const struct segment_range *range, void *data,
			size_t *ret, struct reterr *err);
	/* Returns 1 if STORE, in directory PATH, is known to descend from the source's state, else 0. */
	int (*precedes)(struct restore_from *from, const char *path,
			const struct store_description *store, struct reterr *err);
	/* For a source that has a better view than LIST and READ give. */
	int (*view)(struct restore_from *from, struct engine **ret, struct reterr *err);
	/*
	 * For a source whose segments hold only atoms: creates their names and all files in the empty
	 * TREE. Unless WITH_DATA, regular files are holes, and OPEN_FILE gives their data.
	 */
	int (*populate)(struct restore_from *from, struct tree *tree, bool with_data,
			struct reterr *err);
	/* Returns a descriptor, which is borrowed until the next call; or -errno. */
	int (*open_file)(struct restore_from *from, uint64_t inode);
};

struct restore_options {
	bool accept;     /* restore what exists of incomplete or unverifiable segments */
	bool on_demand;  /* only some data will be read, so a large bucket is not listed in full */
	bool for_repair; /* READ also supplies what COVERAGE shows beyond the point */
	uint64_t at_ns;  /* choose the newest recovery point that is not after it; 0: the newest */
};

struct restore_from {
	const struct restore_from_ops *ops;
	struct restore_options options;
	/* Empty if not recorded. */
	struct lineage lineage;
	uint64_t time_ns;       /* of the chosen point; 0 if not recorded */
	bool may_lag;           /* a bucket whose owner may have later changes */
	bool of_follower;       /* as in struct point_file */
	enum layout layout;     /* of the original store; LAYOUT_STANDARD if not recorded */
	bool overrides_layout;  /* the user has chosen LAYOUT, whatever the original stores */
	const char *properties; /* as in struct point_file, if a file copy has them */
	const char *files_dir;  /* if set, has the ordinary files, without checksums */
	bool only_files;        /* FILES_DIR does not show whether the original had atoms */
	bool has_file_copies;   /* beside the segments that hold those files; they are not read */
	bool unlisted;          /* no list of the segments shows whether one is missing */
	struct point_details details;

	/* What has been found so far. */
	struct segment_ranges accepted;   /* the original had lost these already */
	struct segment_ranges lost;       /* ACCEPTED, and the bytes that are missing or corrupt */
	struct segment_ranges unverified; /* read without a checksum; as many as fit */
	uint64_t files, files_bytes;      /* in FILES_DIR, without directories */
	uint64_t problems;                /* that were logged */
	bool incomplete;                  /* one of them is a RESTORE_FLAW_LOSS */

	struct restore_view *view;
};

/* ---- For the commands ------------------------------------------------------------------------ */

/* Reads RANGE, with zeros for its lost bytes. */
[[nodiscard]] int restore_from_read(struct restore_from *from, const struct segment_range *range,
				    void *data, struct reterr *err);
/* The same, but RET counts the bytes before the first lost one. -EBADMSG there are none. */
[[nodiscard]] int restore_from_read_intact(struct restore_from *from,
					   const struct segment_range *range, void *data,
					   size_t *ret, struct reterr *err);
/* After RANGE was read: records its bytes that have no checksum, and adds their number to BYTES. */
[[nodiscard]] int restore_from_note_unverified(struct restore_from *from,
					       const struct segment_range *range, uint64_t *bytes,
					       struct reterr *err);
/* Adds to E, which has all segments, what FROM keeps outside of them. */
[[nodiscard]] int restore_from_populate(struct restore_from *from, struct engine *e, bool with_data,
					struct reterr *err);
/*
 * Opens a read-only engine in memory that has all segments, and reads them on demand. Call it once.
 * The engine lives until CLOSE.
 */
[[nodiscard]] int restore_from_view(struct restore_from *from, struct engine **ret,
				    struct reterr *err);
/*
 * An engine reads whole pages, so it fails beside a lost range that it does not know yet. This tells it
 * the ranges that its reads have found. Returns whether a failed read is worth repeating. Accepts nullptr.
 */
bool restore_from_update_view(struct restore_from *from);

/* ---- For the sources ------------------------------------------------------------------------- */

enum restore_flaw {
	RESTORE_FLAW_HARMLESS, /* another part of the source makes up for it */
	RESTORE_FLAW_LOSS,     /* data may be missing or wrong */
};

/* Logs and records damage other than a range of bytes. */
[[gnu::format(printf, 3, 4)]] void restore_from_flaw(struct restore_from *from,
						     enum restore_flaw kind, const char *format,
						     ...);
/* Records RANGE as lost. If that is new, logs WHY, which may be nullptr. -E2BIG, -ENOMEM. */
[[nodiscard]] int restore_from_lose(struct restore_from *from, const struct segment_range *range,
				    const char *why);
void restore_from_done(struct restore_from *from);

/* ---- Opening --------------------------------------------------------------------------------- */

/* -ERANGE no point is as old as OPTIONS ask; -ERR_NO_BACKUP DIR is no backup. */
[[nodiscard]] int restore_from_backup(const char *dir, const struct restore_options *options,
				      struct reterr *err, struct restore_from **ret);
/* The same for a copy of a mount without its log, which restore_from_backup() recognizes. */
[[nodiscard]] int restore_from_portable(const char *dir, const struct restore_options *options,
					struct reterr *err, struct restore_from **ret);
/* Only reads the bucket. SETTINGS have its URL and format, and are borrowed until the close. */
[[nodiscard]] int restore_from_bucket(const struct settings *settings,
				      const struct restore_options *options, struct reterr *err,
				      struct restore_from **ret);
/* The same, but if its manifests are damaged, that is a flaw, and the state is rebuilt. */
[[nodiscard]] int restore_from_bucket_remains(const struct settings *settings,
					      const struct restore_options *options,
					      struct reterr *err, struct restore_from **ret);
/* If DIR is a bucket, or a download of one, sets its URL in SETTINGS. -EEXIST it is a backup too. */
[[nodiscard]] int restore_find_bucket(const char *dir, struct settings *settings,
				      struct reterr *err);

struct block_store;
struct restore_point;
/* Finds the point of REMOTE that OPTIONS select, and warns of its missing ranges. */
[[nodiscard]] int restore_choose_point(struct block_store *remote,
				       const struct restore_options *options, struct reterr *err,
				       struct restore_point *ret);

/*
 * For a clone: names the losses of POINT as a restore would, and fails unless there are none or OPTIONS allow
 * them. If they do, it downloads every object. POINT gains the corrupt ranges, and may change its
 * root. Returns 1 if POINT differs from what the manifests say, else 0.
 */
[[nodiscard]] int restore_examine_point(const struct settings *settings,
					const struct restore_options *options,
					struct restore_point *point, struct reterr *err);

#endif
