/*
 * The lines of ~/.aws/config and ~/.aws/credentials, as AWS's own tools take them. They look like INI files and
 * are none: how far a line is indented says what it belongs to.
 *
 *	[profile "two words"]       quotes are no part of a name
 *	region = eu-west-1 # why    nor is a comment after a space
 *	s3 =                        what is indented below a property without a value ...
 *	  addressing_style = path   ... is part of it
 *	[services private]
 *
 * Names may have either case, and lines may end as on Windows. Pure: nothing is copied, so
 * that a secret is nowhere but in the text.
 */
#ifndef PROTOFS_CLOUD_S3_INI_H
#define PROTOFS_CLOUD_S3_INI_H

#include <stddef.h>

#include "base/slice.h"

/* The parser's state. Initialize as {.rest = text}. */
struct s3_ini {
	struct slice rest;
	bool exports;         /* also takes the assignments of sh, cmd and PowerShell */
	struct slice more;    /* further assignments on the current line */
	unsigned line;        /* number of the last one that was read */
	struct slice section; /* between its brackets; empty: none yet */
	struct slice parent;  /* the property without a value that lines may belong to */
	size_t parent_indent; /* of the section's last own property */
};

struct s3_ini_property {
	struct slice parent; /* the property that it is part of; empty: it is the section's own */
	struct slice name, value;
	struct slice raw; /* the value with its quotes and comment */
};

enum { S3_INI_PROPERTY = 1, S3_INI_SECTION };

/*
 * Returns S3_INI_PROPERTY with RET, S3_INI_SECTION after a header, or 0 at the end. -EINVAL a
 * malformed line, which is skipped.
 */
[[nodiscard]] int s3_ini_next(struct s3_ini *ini, struct s3_ini_property *ret);

/* Takes the next line if it is indented below the last property, and so continues its value. */
bool s3_ini_continue(struct s3_ini *ini, struct slice *ret);

/* Whether the section is [KIND NAME], or [NAME] where KIND is "". */
bool s3_ini_in(const struct s3_ini *ini, const char *kind, const char *name);

/* Whether TEXT is NAME, which is in lower case, in either case. */
bool s3_ini_is(struct slice text, const char *name);

#endif
