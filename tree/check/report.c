/* Formats the findings of the namespace check. */
#include <inttypes.h>
#include <stdio.h>

#include "tree/check/passes.h"

constexpr int PIECE_MAX = 512;

void check_report(struct check *check, uint64_t inode, const char *format, ...)
{
	CLEANUP(buf_done) struct buf path = {.max = PIECE_MAX - sizeof(" ('/')")};
	char snapshot[PIECE_MAX] = "", name[PIECE_MAX] = "", what[PIECE_MAX], text[4 * PIECE_MAX];
	va_list args;

	if (++check->problems > TREE_CHECK_REPORTS_MAX || !check->report)
		return;
	if (check->snapshot)
		(void)snprintf(snapshot, sizeof(snapshot), "snapshot '%s': ", check->snapshot);
	/* In a corrupt namespace the inode may have no path. Its number then has to suffice. */
	if (tree_path(check->tree, inode, &path) == 0 && buf_append(&path, "", 1) == 0)
		(void)snprintf(name, sizeof(name), " ('/%s')", (const char *)path.data);
	va_start(args, format);
	(void)vsnprintf(what, sizeof(what), format, args);
	va_end(args);
	(void)snprintf(text, sizeof(text), "%sinode %" PRIu64 "%s %s", snapshot, inode, name, what);
	check->report(check->arg, check->pass, text);
}
