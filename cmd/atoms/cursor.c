/* See cursor.h. */
#include "cmd/atoms/cursor.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/fd.h"
#include "base/io.h"
#include "base/text/utf8.h"

constexpr char INCOMPLETE[] = "incomplete";
constexpr int CHECKSUM_DIGITS = 16;
constexpr int RANGE_TEXT_SIZE = 2 * CURSOR_TEXT_SIZE + 4;

const char *cursor_format(struct tree_cursor cursor, char ret[static CURSOR_TEXT_SIZE])
{
	(void)snprintf(ret, CURSOR_TEXT_SIZE, "%" PRIu64 "-%0*" PRIx64, cursor.number,
		       CHECKSUM_DIGITS, cursor.checksum);
	return ret;
}

int cursor_parse(const char *text, struct tree_cursor *ret)
{
	char *end, canonical[CURSOR_TEXT_SIZE];
	struct tree_cursor cursor = {.number = strtoull(text, &end, 10)};

	if (*end == '-')
		cursor.checksum = strtoull(end + 1, nullptr, 16);
	if (cursor.number == 0 || strcmp(cursor_format(cursor, canonical), text) != 0)
		return -EINVAL;
	*ret = cursor;
	return 0;
}

int cursor_range_parse(struct slice given, struct cursor_range *ret)
{
	char text[RANGE_TEXT_SIZE];

	*ret = (struct cursor_range){};
	if (given.size == 0 || given.size >= sizeof(text))
		return -EINVAL;
	*(char *)mempcpy(text, given.data, given.size) = '\0';
	char *dots = strstr(text, "..");
	if (!dots)
		return strcmp(text, INCOMPLETE) == 0 ? 0 : cursor_parse(text, &ret->saved);
	*dots = '\0';
	const int r = cursor_parse(text, &ret->saved);
	return r < 0 ? r : cursor_parse(dots + 2, &ret->ahead);
}

/* ---- The file -------------------------------------------------------------------------------- */

int cursor_file_open(const char *path, struct cursor_file *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = 2 * RANGE_TEXT_SIZE};

	*ret = (struct cursor_file){.path = path};
	int r = io_read_file(AT_FDCWD, path, &text);
	if (r == -ENOENT)
		return 0;
	if (r < 0 && r != -EFBIG)
		return reterr_set(err, r, "cannot read '%s': %s", path, strerror(-r));
	struct slice content = buf_slice(&text);
	if (utf8_read(&content, path, -EINVAL, err) < 0)
		return -EINVAL;
	content = utf8_strip(content);
	ret->says_now = slice_is_text(content, "now");
	if (r == 0 && (content.size == 0 || ret->says_now || slice_is_text(content, "start")))
		return 0;
	ret->is_written = true;
	return r == 0 && cursor_range_parse(content, &ret->range) == 0
		       ? 0
		       : reterr_set(err, -EINVAL, "'%s' holds no cursor: name another file", path);
}

static int replace_file(const char *path, const char *text)
{
	const char *slash = strrchr(path, '/');
	char directory[PATH_MAX];

	(void)snprintf(directory, sizeof(directory), "%s", path);
	CLEANUP(fd_close) int at = open(dirname(directory), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return at < 0 ? -errno
		      : io_replace_file(at, slash ? slash + 1 : path, text, strlen(text), 0600);
}

static int write_range(struct cursor_file *file, struct cursor_range range, struct reterr *err)
{
	char text[RANGE_TEXT_SIZE], saved[CURSOR_TEXT_SIZE], ahead[CURSOR_TEXT_SIZE];

	if (range.ahead.number <= range.saved.number)
		range.ahead = (struct tree_cursor){};
	if (file->is_written && memcmp(&range, &file->range, sizeof(range)) == 0)
		return 0;
	const bool has_both = range.saved.number && range.ahead.number;
	(void)snprintf(text, sizeof(text), "%s%s%s\n",
		       range.saved.number ? cursor_format(range.saved, saved) : INCOMPLETE,
		       has_both ? ".." : "", has_both ? cursor_format(range.ahead, ahead) : "");
	const int r = replace_file(file->path, text);
	if (r < 0)
		return reterr_set(err, r, "cannot save the cursor in '%s': %s", file->path,
				  strerror(-r));
	file->range = range;
	file->is_written = true;
	return 0;
}

int cursor_file_announce(struct cursor_file *file, struct tree_cursor last, bool continues,
			 struct reterr *err)
{
	struct cursor_range range = continues ? file->range : (struct cursor_range){};

	if (last.number > range.ahead.number)
		range.ahead = last;
	return write_range(file, range, err);
}

int cursor_file_save(struct cursor_file *file, struct tree_cursor cursor, struct reterr *err)
{
	return write_range(file, (struct cursor_range){cursor, file->range.ahead}, err);
}

bool cursor_explain(int r, const char *anew, struct reterr *err)
{
	static const char advice[] = "Discard what you have read, and start again";

	if (r == -ETIME)
		(void)reterr_set(
			err, r,
			"changes after the cursor have expired, or `gc --all` has deleted them. %s %s",
			advice, anew);
	else if (r == -EIDRM)
		(void)reterr_set(
			err, r,
			"the cursor is from another filesystem, or from a history that a crash, failover or rollback has undone. %s %s",
			advice, anew);
	else if (r == -EAGAIN)
		(void)reterr_set(
			err, r,
			"it has not received the changes up to the cursor: try again later, or add --follow to wait");
	else if (r == -ENOTCONN || r == -ECONNABORTED)
		(void)reterr_set(
			err, r,
			"its daemon has ended: mount the store again, and pass the last cursor to --after");
	return r == -ETIME || r == -EIDRM;
}
