/* Roots of a mounted store: the files and links of roots/. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/target/mount.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/fd.h"
#include "base/io.h"
#include "base/os/dir_iter.h"
#include "base/text/decimal.h"
#include "codec/atom_pointers.h"
#include "codec/root_json.h"
#include "codec/text.h"
#include "fs/ctl/files.h"

constexpr int PUBLISH_TRIES_MAX = 100;
constexpr int PAYLOAD_TRIES_MAX = 100;
constexpr int PAYLOAD_POLL_MS = 10;
constexpr int LINES_AT_ONCE = 512;

/* ---- Roots ---------------------------------------------------------------------------------- */

int target_mount_roots(struct target *target, uint64_t *ret_first, uint64_t *ret_last,
		       struct reterr *err)
{
	struct mounted *mounted = target_mount_of(target);
	CLEANUP(dir_iter_close) struct dir_iter it = {};
	uint64_t first = 0, last = 0;

	if (faccessat(mounted->top, "roots/current", F_OK, 0) < 0 && errno == EIO)
		return target_root_unreadable(err);
	int r = dir_iter_open(mounted->top, "roots", &it);
	while (dir_iter_next(&it, &r)) {
		uint64_t seq;
		if (decimal_parse_digits(it.name, &seq) < 0 || seq == 0)
			continue;
		if (first == 0 || seq < first)
			first = seq;
		if (seq > last)
			last = seq;
	}
	if (r < 0)
		return target_mount_failed(mounted, r, "roots", err);
	*ret_first = first;
	*ret_last = last;
	return 0;
}

static int read_root(struct mounted *mounted, const char *path, struct engine_root *ret,
		     struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = ROOT_PARSE_SIZE_MAX};
	int r = io_read_file(mounted->top, path, &text);
	if (r == -ENOENT)
		return reterr_set(err, r,
				  "%s is not kept; `protofs root log` lists those that "
				  "are",
				  path);
	if (r < 0)
		return target_mount_failed(mounted, r, path, err);
	r = root_parse(buf_slice(&text), ret);
	return r < 0 ? reterr_set(err, r, "%s holds no root", path) : 0;
}

/* ---- Many roots: .ctl/roots has a line for each ----------------------------------------------- */

/* Parses the buffered line INDEX. -ENOENT if it is blank. */
static int parse_line(const struct buf *lines, uint64_t index, struct engine_root *ret)
{
	const struct slice line = {.data = lines->data + index * CTL_ROOTS_LINE_SIZE,
				   .size = CTL_ROOTS_LINE_SIZE};
	return line.data[0] == ' ' ? -ENOENT : root_parse(line, ret);
}

static int read_lines(struct mounted *mounted, uint64_t first_line)
{
	struct buf *lines = &mounted->roots.lines;
	size_t n = 0;

	buf_clear(lines);
	lines->max = (size_t)LINES_AT_ONCE * CTL_ROOTS_LINE_SIZE;
	int r = buf_reserve(lines, lines->max);
	if (r == 0)
		r = fd_read_at(mounted->roots.fd, lines->data, lines->max,
			       first_line * CTL_ROOTS_LINE_SIZE, &n);
	lines->size = r == 0 ? n - n % CTL_ROOTS_LINE_SIZE : 0;
	return r;
}

/* Opens .ctl/roots and derives the seq of its first line. Returns false if it is unusable. */
static bool open_lines(struct mounted *mounted)
{
	struct engine_root root;

	mounted->roots.fd = openat(mounted->top, ".ctl/roots", O_RDONLY | O_CLOEXEC);
	if (mounted->roots.fd < 0 || read_lines(mounted, 0) < 0)
		return false;
	for (uint64_t i = 0; i < mounted->roots.lines.size / CTL_ROOTS_LINE_SIZE; i++) {
		if (parse_line(&mounted->roots.lines, i, &root) == 0) {
			mounted->roots.file_first = mounted->roots.first = root.seq - i;
			return true;
		}
	}
	return false;
}

/* Reads root SEQ during a sequential scan. Returns 1 if the caller must read roots/SEQ instead. */
static int read_neighbour(struct mounted *mounted, uint64_t seq, struct engine_root *ret)
{
	const struct buf *lines = &mounted->roots.lines;
	const bool down = seq < mounted->roots.asked;

	if (mounted->roots.fd < 0 && !open_lines(mounted))
		return 1;
	if (seq < mounted->roots.file_first)
		return 1;
	if (seq < mounted->roots.first ||
	    seq - mounted->roots.first >= lines->size / CTL_ROOTS_LINE_SIZE) {
		uint64_t line = seq - mounted->roots.file_first;
		if (down)
			line = line < LINES_AT_ONCE ? 0 : line - LINES_AT_ONCE + 1;
		mounted->roots.first = mounted->roots.file_first + line;
		if (read_lines(mounted, line) < 0)
			return 1;
	}
	uint64_t index = seq - mounted->roots.first;
	return index < lines->size / CTL_ROOTS_LINE_SIZE ? parse_line(lines, index, ret) : 1;
}

int target_mount_root(struct target *target, uint64_t seq, struct engine_root *ret,
		      struct reterr *err)
{
	struct mounted *mounted = target_mount_of(target);
	const uint64_t asked = mounted->roots.asked;
	char path[64];

	if (asked && (seq == asked + 1 || seq + 1 == asked)) {
		int r = read_neighbour(mounted, seq, ret);
		mounted->roots.asked = r > 0 ? 0 : seq;
		if (r == 0 && ret->seq == seq)
			return 0;
		if (r == -ENOENT)
			return reterr_set(err, r, ".protofs/roots/%" PRIu64 " is not kept", seq);
	} else {
		mounted->roots.asked = seq;
	}
	(void)snprintf(path, sizeof(path), "roots/%" PRIu64, seq);
	return read_root(mounted, path, ret, err);
}

/*
 * Reads ROOT's payload from space_root. -EAGAIN if a newer root, published or dangling, has
 * replaced it there.
 */
static int read_payload(struct mounted *mounted, struct engine_root *root, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = sizeof(root->payload)};
	struct engine_root shown, newest;

	int r = io_read_file(mounted->top, "space/space_root", &text);
	if (r < 0)
		return target_mount_failed(mounted, r, "space/space_root", err);
	r = read_root(mounted, "roots/current", &newest, err);
	if (r < 0)
		return r;
	r = root_parse(buf_slice(&text), &shown);
	if (r < 0 || newest.seq != root->seq || !pointer_equal(&shown.pointer, &root->pointer))
		return -EAGAIN;
	memcpy(root->payload, text.data, text.size);
	root->payload_size = (uint32_t)text.size;
	return 0;
}

int target_mount_root_whole(struct target *target, struct engine_root *ret, struct reterr *err)
{
	struct mounted *mounted = target_mount_of(target);
	int r = -EAGAIN;

	for (int i = 0; r == -EAGAIN && i < PAYLOAD_TRIES_MAX; i++) {
		if (i > 0)
			clock_sleep_ms(PAYLOAD_POLL_MS);
		r = read_root(mounted, "roots/current", ret, err);
		if (r == -EIO)
			return target_root_unreadable(err);
		if (r == -ENOENT) {
			*ret = (struct engine_root){};
			return 0;
		}
		if (r == 0)
			r = read_payload(mounted, ret, err);
	}
	return r == -EAGAIN ? 0 : r;
}

/* The symlink target that publishes WANTED: the seq of an old root, or the path of an atom. */
static void link_target(const struct engine_root *wanted, char *link_text, size_t size)
{
	char text[TEXT_POINTER_LENGTH];
	if (wanted->seq)
		(void)snprintf(link_text, size, "%" PRIu64, wanted->seq);
	else
		(void)snprintf(link_text, size, "../atoms/%s",
			       text_pointer(&wanted->pointer, text));
}

/* A role change of a cluster member drops the pending links. */
static int rename_failed(struct mounted *mounted, int r, const char *link, struct reterr *err)
{
	if (r == -ENOENT && faccessat(mounted->top, link, F_OK, AT_SYMLINK_NOFOLLOW) < 0)
		r = -ECANCELED;
	return target_mount_failed(mounted, r, "cannot publish", err);
}

/* -EBUSY the root moved since the link was made; -ESTALE it was not EXPECTED then. */
static int try_publish(struct mounted *mounted, uint64_t expected, const struct engine_root *wanted,
		       struct reterr *err)
{
	char name[TARGET_MOUNT_NAME_SIZE], path[96], link_text[TEXT_POINTER_LENGTH + 16];
	struct engine_root newest = {};
	int r = 0;

	(void)snprintf(path, sizeof(path), "roots/%s", target_mount_name(mounted, name));
	link_target(wanted, link_text, sizeof(link_text));
	if (symlinkat(link_text, mounted->top, path) < 0)
		return target_mount_failed(mounted, -errno,
					   "cannot create a link in .protofs/roots/", err);

	/*
	 * The rename fails if the root has changed since the link was created, so this check is
	 * atomic.
	 */
	if (expected != ENGINE_ROOT_EXPECT_ANY) {
		r = read_root(mounted, "roots/current", &newest, err);
		if (r == -ENOENT)
			r = 0;
		if (r == 0 && newest.seq != expected)
			r = reterr_set(err, -ESTALE, "the newest root is %" PRIu64 ", not %" PRIu64,
				       newest.seq, expected);
	}
	if (r == 0 && renameat(mounted->top, path, mounted->top, "roots/current") < 0)
		r = rename_failed(mounted, -errno, path, err);
	if (r < 0)
		(void)unlinkat(mounted->top, path, 0);
	return r;
}

/* The newest root that leads to POINTER: others may have published since. */
static int find_published(struct target *target, const struct engine_pointer *pointer,
			  struct engine_root *ret, struct reterr *err)
{
	struct reterr cause = {};

	int r = read_root(target_mount_of(target), "roots/current", ret, &cause);
	while (r == 0 && !pointer_equal(&ret->pointer, pointer))
		r = target_mount_root(target, ret->seq - 1, ret, &cause);
	return r < 0 ? reterr_set(err, r, "it is published, but cannot be shown: %s", cause.text)
		     : 0;
}

int target_mount_publish(struct target *target, uint64_t expected, const struct engine_root *wanted,
			 struct engine_root *ret, struct reterr *err)
{
	struct mounted *mounted = target_mount_of(target);
	char path[TEXT_POINTER_LENGTH + 16], text[TEXT_POINTER_LENGTH];
	struct stat st;
	int r = -EBUSY;

	(void)snprintf(path, sizeof(path), "atoms/%s", text_pointer(&wanted->pointer, text));
	if (fstatat(mounted->top, path, &st, AT_SYMLINK_NOFOLLOW) < 0) {
		if (errno != ENOENT)
			return target_mount_failed(mounted, -errno, path, err);
		(void)target_mount_no_atom(mounted, &wanted->pointer, err);
		return -ENODATA;
	}
	for (int i = 0; r == -EBUSY && i < PUBLISH_TRIES_MAX; i++)
		r = try_publish(mounted, expected, wanted, err);
	return r < 0 ? r : find_published(target, &wanted->pointer, ret, err);
}
