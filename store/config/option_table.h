/*
 * One row defines a setting. Long options, -o, cloud.conf, `protofs config`, the help and shell
 * completion all derive from the table. A new setting needs its row, a field or a property ID to
 * hold the value, and an entry in the man page.
 */
#ifndef PROTOFS_STORE_CONFIG_OPTION_TABLE_H
#define PROTOFS_STORE_CONFIG_OPTION_TABLE_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/reterr.h"
#include "store/config/value.h"

/* What a setting belongs to, and so where it is stored. */
enum option_scope {
	SCOPE_MOUNT,      /* nowhere; a field of struct options */
	SCOPE_CREATION,   /* in the format, for good; likewise */
	SCOPE_MACHINE,    /* in cloud.conf; a field of struct settings */
	SCOPE_FILESYSTEM, /* as a property (property.h) */
};

/* Indexes a struct property_set. Never stored. */
enum property_id {
	PROPERTY_DURABILITY,
	PROPERTY_UPLOAD_INTERVAL,
	PROPERTY_BUCKET_KEEP,
	PROPERTY_SNAPSHOT_INTERVAL,
	PROPERTY_SNAPSHOT_KEEP,
	PROPERTY_RUN_HANDOVER,
	PROPERTY_QUOTA,
	PROPERTY_SCRUB_INTERVAL,
	PROPERTY_SCRUB_BUCKET,
	PROPERTY_PORTABLE,
	PROPERTY_SSE,
	PROPERTY_SSE_KMS_KEY,
	PROPERTY_STORAGE_CLASS,
	PROPERTY_LAYOUT,
	PROPERTY_UNDO,
	PROPERTY_UNDO_KEEP,
	PROPERTY_CLAIM,
	PROPERTY_CHANGES_KEEP,
	PROPERTY_WRITERS,
	PROPERTY_COLLECT_ATOMS,
	PROPERTY_COUNT,
};

enum option_trait {
	/* Persistence. Without one of the first four, a mount option lasts until the unmount. */
	TRAIT_CONNECTS = 1 << 0,  /* needed to reach the bucket, and saved with a new URL */
	TRAIT_RETENTION = 1 << 1, /* a longer one is stored; only `config set` shortens it */
	TRAIT_STICKY = 1 << 2,    /* stored if the filesystem has no value yet */
	TRAIT_PERMANENT =
		1 << 3, /* overrides nothing: its field in struct options requests a change */
	TRAIT_MIRRORED =
		1
		<< 4, /* a property with a line in cloud.conf, which new members and clones inherit */
	TRAIT_UNSHARED = 1 << 5, /* a joining member does not inherit it */
	TRAIT_REMOUNTS = 1 << 7, /* a remount can change it */
	TRAIT_LIVE = 1 << 8,     /* of this machine, and `config set` changes it while mounted */

	TRAIT_LITERAL = 1 << 9, /* `none` and `off` are values like any other */
	TRAIT_MONTHS = 1 << 10, /* so long that "6m" may be meant as months */

	/* What it needs in order to have an effect. */
	NEEDS_BUCKET = 1 << 11,
	NEEDS_S3 = 1 << 12,
	NEEDS_CLUSTER = 1 << 13,
	NEEDS_WRITER = 1 << 14,

	TRAIT_ALWAYS = 1 << 21,  /* an answer that may also be `always`, even after its flag */
	TRAIT_RETIRED = 1 << 22, /* asks for what always holds: accepted, and shown nowhere */
};

/* The headings of the help, in their order. */
enum option_section {
	SECTION_COMMON,
	SECTION_BUCKET,
	SECTION_CREDENTIALS,
	SECTION_ENCRYPTION,
	SECTION_UPLOAD,
	SECTION_SPACE,
	SECTION_SNAPSHOTS,
	SECTION_SCRUB,
	SECTION_OWNERSHIP,
	SECTION_FAILOVER,
	SECTION_ETCD,
	SECTION_USERS,
	SECTION_UNATTENDED,
	SECTION_LOGGING,
	SECTION_RECORDS,
	SECTION_ATOMS,
	SECTION_FUSE,
	SECTION_OTHER,
};

/* What an option takes, and the type of its field. */
enum option_kind {
	OPTION_FLAG,   /* bool */
	OPTION_ANSWER, /* enum option_answer: an explicit "no" overrides a saved "yes" */
	OPTION_NUMBER, /* uint64_t, in the option's unit; 0 is "not set" */
	OPTION_LIMIT,  /* as OPTION_NUMBER, or enum option_limit */
	OPTION_USER,   /* struct option_owner */
	OPTION_GROUP,  /* struct option_owner */
	OPTION_TEXT,   /* char *, owned, as are those below; nullptr is "not set" */
	OPTION_ID,     /* a number between MIN and MAX, or a name; safe as part of a file name */
	OPTION_PATH,   /* made absolute */
	OPTION_CLOUD,  /* a URL as cloud_url.h reads it */
	OPTION_CHOICE, /* one of the words in ARGUMENT */
};

enum option_answer { OPTION_UNSET, OPTION_NO, OPTION_YES, OPTION_ALWAYS };

/* Below the minimum of any such option. */
enum option_limit { LIMIT_OFF = 1, LIMIT_AUTO };

enum option_durability {
	DURABILITY_UNSET, /* local, and in a cluster quorum */
	DURABILITY_LOCAL,
	DURABILITY_CLOUD,
	DURABILITY_QUORUM,
};

struct option_owner {
	bool set;
	uid_t id;
};

struct option_row {
	const char *name; /* with '_' between words */
	enum option_section section;
	unsigned traits;
	/* The default; nullptr for a plain switch. One word, if `config get` shows it. */
	const char *fallback;
	const char *initial; /* what a new filesystem stores instead of that; or nullptr */
	const char *help;
	const char *alias; /* another name, with '-' between words; or nullptr */

	const char *const *variables; /* those that decide it while it is unset; ends with nullptr */
	enum option_scope scope;
	enum property_id property;
	size_t field; /* an offset */

	enum option_kind kind;
	enum value_unit unit;
	uint64_t min, max;
	const char *argument; /* for --help; nullptr: it takes none */
	/* Optional: validates VALUE before it is parsed. -EINVAL. */
	int (*check)(const struct option_row *option, const char *value, struct reterr *err);
};

constexpr int OPTION_ROWS_MAX = 96;
constexpr int OPTION_LINE_MAX = 180; /* the longest value in cloud.conf, in bytes */

/* Ends with a nullptr name. */
extern const struct option_row option_table[];

/* Ignores case, and treats '-' as '_'. nullptr if there is no such setting. */
const struct option_row *option_find(const char *name);
const struct option_row *option_of_property(enum property_id id);
/* What a new filesystem has, unless it is told otherwise. nullptr for a plain switch. */
const char *option_default(const struct option_row *option);
/* Whether `config set` can change it. */
bool option_is_stored(const struct option_row *option);
/* Whether struct settings holds its value, so that it can be a line of cloud.conf. */
bool option_has_line(const struct option_row *option);
/* For a place that does not take the setting NAME: says where it belongs. Returns -EINVAL. */
[[nodiscard]] int option_refuse(const char *name, struct reterr *err);

/* ---- Values (option_value.c). RECORD is the struct that has the option's field. --------------- */

/*
 * Parses VALUE (nullptr: none was given) into the field. `none` and `off` unset it, unless they are
 * values of this option. -EINVAL, with the valid forms in ERR; -ENOMEM.
 */
[[nodiscard]] int option_set(const struct option_row *option, void *record, const char *value,
			     struct reterr *err);
/* Validates VALUE likewise, and writes it as option_show() would. */
[[nodiscard]] int option_normalize(const struct option_row *option, const char *value,
				   char ret[static OPTION_LINE_MAX + 1], struct reterr *err);
void option_unset(const struct option_row *option, void *record);
[[nodiscard]] int option_copy(const struct option_row *option, void *to,
			      const void *from); /* -ENOMEM */
uint64_t option_number(const struct option_row *option, const void *record);
/* Writes the canonical value, with units and without quotes; "" if it is unset. Returns RET. */
const char *option_show(const struct option_row *option, const void *record,
			char ret[static OPTION_LINE_MAX + 1]);
/* Likewise for a result of option_number(). */
const char *option_show_number(const struct option_row *option, uint64_t number,
			       char ret[static OPTION_LINE_MAX + 1]);

/* How a valid value may be mistaken. */
enum option_doubt { DOUBT_NONE, DOUBT_MILLISECONDS, DOUBT_MINUTES, DOUBT_FOREVER };

enum option_doubt option_doubt(const struct option_row *option, const char *value);

/* DURABILITY_UNSET if NAME is no level. */
enum option_durability option_durability_find(const char *name);
const char *option_durability_name(enum option_durability level);

#endif
