/*
 * Cursors of the change feed as text, and the file in which `put --save-cursor` keeps a mirror's position.
 *
 * A mirror applies changes before it saves their cursor, and the source may undo those changes
 * meanwhile. The file therefore always describes everything that the mirror can have:
 *
 *   CURSOR          exactly that state
 *   CURSOR..AHEAD   that state, and perhaps changes up to AHEAD. `cat --after` checks both
 *   incomplete      a part of a first pass, from which no feed can continue
 */
#ifndef PROTOFS_CMD_ATOMS_CURSOR_H
#define PROTOFS_CMD_ATOMS_CURSOR_H

#include "base/slice.h"
#include "tree/records/feed.h"

constexpr int CURSOR_TEXT_SIZE = 40;

const char *cursor_format(struct tree_cursor cursor, char ret[static CURSOR_TEXT_SIZE]);
/* -EINVAL. */
[[nodiscard]] int cursor_parse(const char *text, struct tree_cursor *ret);

/*
 * Words the error R of a feed, if it is one of tree_feed_read(). Returns whether it refuses the cursor.
 * ANEW says with which options the command reads everything.
 */
bool cursor_explain(int r, const char *anew, struct reterr *err);

/* A cursor that is absent has the number 0. */
struct cursor_range {
	struct tree_cursor saved, ahead;
};

/* Accepts the three forms. -EINVAL. */
[[nodiscard]] int cursor_range_parse(struct slice given, struct cursor_range *ret);

struct cursor_file {
	const char *path;
	struct cursor_range range;
	bool says_now;   /* it holds that word, so the mirror wants no first pass */
	bool is_written; /* it holds RANGE */
};

/* PATH is borrowed, and may be missing. */
[[nodiscard]] int cursor_file_open(const char *path, struct cursor_file *ret, struct reterr *err);
/* Before changes up to LAST are applied. They do not continue the saved state unless CONTINUES. */
[[nodiscard]] int cursor_file_announce(struct cursor_file *file, struct tree_cursor last,
				       bool continues, struct reterr *err);
/* Once the changes up to CURSOR are durable. */
[[nodiscard]] int cursor_file_save(struct cursor_file *file, struct tree_cursor cursor,
				   struct reterr *err);

#endif
