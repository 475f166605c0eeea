/* One table describes all options. It drives -o, flags, --help, and the lines of cloud.conf. */
#ifndef PROTOFS_STORE_CONFIG_OPTION_TABLE_H
#define PROTOFS_STORE_CONFIG_OPTION_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "store/config/value.h"

struct buf;
struct settings;

/* What an option takes, and the type of its field. */
enum option_kind {
	OPTION_FLAG,     /* bool */
	OPTION_ANSWER,   /* enum option_answer: an explicit "no" overrides a saved "yes" */
	OPTION_NUMBER,   /* uint64_t, in the option's unit; 0 is "not set" */
	OPTION_LIMIT,    /* as OPTION_NUMBER, or enum option_limit */
	OPTION_USER,     /* struct option_owner */
	OPTION_GROUP,    /* struct option_owner */
	OPTION_TEXT,     /* char *, owned, as are those below; NULL is "not set" */
	OPTION_ID,       /* a number between MIN and MAX, or a name; safe as part of a file name */
	OPTION_PATH,     /* made absolute */
	OPTION_CLOUD,    /* a URL as cloud_url.h reads it */
	OPTION_ENDPOINT, /* the URL of a server */
	OPTION_DURABILITY, /* enum option_durability */
};

enum option_answer { OPTION_UNSET, OPTION_NO, OPTION_YES };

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
	enum option_kind kind;
	enum value_unit unit;
	size_t field; /* offset in struct options or, for cloud options, in struct settings */
	uint64_t min, max;
	const char *argument; /* for --help; NULL: it takes none */
	const char *help;
};

/* Mount options, then cloud options, then a row with a NULL name. */
extern const struct option_row option_table[];
/* The -o spellings of the flags that have no row there, for fstab. */
extern const struct option_row option_table_extra[];

#define OPTION_PORTABLE_HELP                                                                       \
	"Keep the names in atoms/in, and let any tool copy the mount out and back; permanent"
/* The first cloud option. */
const struct option_row *option_table_cloud(void);

enum { OPTION_LINE_MAX = 180 }; /* the longest value in cloud.conf, in bytes */

/* Finds NAME from FIRST on, ignoring case and treating '-' as '_'. NULL if there is none. */
const struct option_row *option_find(const struct option_row *first, const char *name);

/*
 * Parses VALUE (NULL: none was given) into the option's field of RECORD. Returns 1 if a time had no
 * unit and was taken as milliseconds. -EINVAL, with the valid forms in ERR; -ENOMEM.
 */
MUST_CHECK int option_set(const struct option_row *option, void *record, const char *value,
			  struct reterr *err);

/* Validates VALUE likewise, and writes it as option_show() would. For numbers, texts and levels. */
MUST_CHECK int option_normalize(const struct option_row *option, const char *value,
				char ret[static OPTION_LINE_MAX + 1], struct reterr *err);

/* DURABILITY_UNSET if NAME is no level. */
enum option_durability option_durability_find(const char *name);
const char *option_durability_name(enum option_durability level);

/* For cloud options only. A zero field is unset. */
bool option_is_set(const struct option_row *option, const struct settings *settings);
/* Whether its value is `off` or `auto`. */
bool option_is_word(const struct option_row *option, const struct settings *settings);
MUST_CHECK int option_copy(const struct option_row *option, struct settings *to,
			   const struct settings *from); /* -ENOMEM */
void option_clear(const struct option_row *option, struct settings *settings);
/* Writes a value that is set, for people: without quotes, and with units. */
void option_show(const struct option_row *option, const struct settings *settings,
		 char ret[static OPTION_LINE_MAX + 1]);
/* Appends its value as option_set() reads it back. -ENOMEM; -EFBIG. */
MUST_CHECK int option_print(const struct option_row *option, const struct settings *settings,
			    struct buf *out);

#endif
