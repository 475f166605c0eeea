/*
 * All options of a mount and of a store's cloud, in one table: their names, what they take, where it is
 * kept, and what --help says. Mount's -o, flags, and the lines of cloud.conf are read by it, and the
 * last are written by it.
 */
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
	OPTION_FLAG,   /* bool */
	OPTION_ANSWER, /* enum option_answer: a flag whose "no" counts before a remembered "yes" */
	OPTION_NUMBER, /* uint64_t, in the option's unit; 0 is "not set" */
	OPTION_USER,   /* struct option_owner */
	OPTION_GROUP,  /* struct option_owner */
	OPTION_TEXT,   /* char *, owned, as are those below; NULL is "not set" */
	OPTION_ID,     /* a number between MIN and MAX, or a name; safe as part of a file name */
	OPTION_PATH,   /* made absolute, since a daemon works elsewhere */
	OPTION_CLOUD,  /* a URL as cloud_url.h reads it */
	OPTION_ENDPOINT,   /* the URL of a server */
	OPTION_DURABILITY, /* enum option_durability */
};

enum option_answer { OPTION_UNSET, OPTION_NO, OPTION_YES };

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
	size_t field; /* its offset: in struct options, or in struct settings for those of a cloud */
	uint64_t min, max;
	const char *argument; /* for --help; NULL: it takes none */
	const char *help;
};

/* Those of a mount alone, then those of a cloud. A NULL name ends them. */
extern const struct option_row option_table[];
/* Where those of a cloud begin. */
const struct option_row *option_table_cloud(void);

enum { OPTION_LINE_MAX = 180 }; /* bytes of a value that cloud.conf may have to hold */

/* The option NAME of those from FIRST on, in capitals or not, with '-' or '_'. NULL there is none. */
const struct option_row *option_find(const struct option_row *first, const char *name);

/*
 * Reads VALUE, which is NULL if none was given, into the option's field of RECORD.
 * 0; 1 it is a time without a unit, taken as milliseconds; -EINVAL it takes no such value, -ENOMEM:
 * ERR says which it takes
 */
MUST_CHECK int option_set(const struct option_row *option, void *record, const char *value,
			  struct reterr *err);

/* Of the options of a cloud, whose fields are "not set" when they are zero. */
bool option_is_set(const struct option_row *option, const struct settings *settings);
MUST_CHECK int option_copy(const struct option_row *option, struct settings *to,
			   const struct settings *from); /* -ENOMEM */
void option_clear(const struct option_row *option, struct settings *settings);
/* Appends its value as option_set() reads it back. -ENOMEM; -EFBIG. */
MUST_CHECK int option_print(const struct option_row *option, const struct settings *settings,
			    struct buf *out);

#endif
