/*
 * The text is "FILESYSTEM/FILLED_NS/CLAIMED_NS/TERM", "/BOOKMARK" for each bookmark,
 * and then " ID/UNTIL_NS/DIGEST" for each writer.
 * Numbers are decimal. A store's file has that line, and a second one with the XXH3-128 of the text.
 */
#include "base/model/lineage.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/buf.h"
#include "base/hash.h"
#include "base/io.h"

constexpr int FILE_SIZE_MAX = LINEAGE_TEXT_SIZE + HASH_TEXT_LENGTH + 2;

static const struct lineage_writer *find(const struct lineage *lineage, const struct uuid *id)
{
	for (size_t i = 0; i < lineage->count; i++)
		if (uuid_equal(&lineage->writers[i].id, id))
			return &lineage->writers[i];
	return nullptr;
}

static void push(struct lineage *lineage, struct lineage_writer writer)
{
	const struct lineage_writer *old = find(lineage, &writer.id);

	if (old || lineage->count == LINEAGE_WRITERS_MAX) {
		const size_t at = old ? (size_t)(old - lineage->writers) : 0;
		lineage->count--;
		memmove(lineage->writers + at, lineage->writers + at + 1,
			(lineage->count - at) * sizeof(writer));
	}
	lineage->writers[lineage->count++] = writer;
}

void lineage_advance(struct lineage *lineage, const struct uuid *writer, uint64_t until_ns)
{
	push(lineage, (struct lineage_writer){.id = *writer, .until_ns = until_ns});
}

void lineage_add_bookmark(struct lineage *lineage, uint64_t bookmark)
{
	uint64_t *slot = lineage->bookmarks;

	for (size_t i = 0; i < LINEAGE_BOOKMARKS_MAX; i++) {
		const bool same = lineage->bookmarks[i] % LINEAGE_SERIES ==
				  bookmark % LINEAGE_SERIES;
		if (same || lineage->bookmarks[i] < *slot)
			slot = &lineage->bookmarks[i];
		if (same)
			break;
	}
	if (bookmark > *slot)
		*slot = bookmark;
}

void lineage_name(struct lineage *lineage)
{
	if (uuid_is_zero(&lineage->filesystem) && lineage->count > 0)
		lineage->filesystem = lineage->writers[0].id;
}

void lineage_merge(struct lineage *lineage, const struct lineage *later)
{
	if (!uuid_is_zero(&later->filesystem))
		lineage->filesystem = later->filesystem;
	if (later->filled_ns > lineage->filled_ns)
		lineage->filled_ns = later->filled_ns;
	if (later->claimed_ns > lineage->claimed_ns)
		lineage->claimed_ns = later->claimed_ns;
	for (size_t i = 0; i < LINEAGE_BOOKMARKS_MAX; i++)
		lineage_add_bookmark(lineage, later->bookmarks[i]);
	for (size_t i = 0; i < later->count; i++)
		push(lineage, later->writers[i]);
	lineage_name(lineage);
}

void lineage_close(struct lineage *lineage, uint64_t time_ns)
{
	for (size_t i = 0; i < lineage->count; i++)
		if (lineage->writers[i].until_ns == LINEAGE_OPEN)
			lineage->writers[i].until_ns = time_ns;
}

void lineage_disclaim(struct lineage *lineage)
{
	for (size_t i = 0; i < lineage->count; i++)
		lineage->writers[i].until_ns = lineage->writers[i].digest = 0;
}

/* ---- Comparing ------------------------------------------------------------------------------ */

bool lineage_ends_with(const struct lineage *lineage, const struct uuid *writer)
{
	return lineage->count > 0 && uuid_equal(&lineage->writers[lineage->count - 1].id, writer);
}

/* The stores of a filesystem from before it had an identity may each have named it. */
bool lineage_is_related(const struct lineage *a, const struct lineage *b)
{
	for (size_t i = 0; i < a->count; i++)
		if (find(b, &a->writers[i].id))
			return true;
	return !uuid_is_zero(&a->filesystem) && uuid_equal(&a->filesystem, &b->filesystem);
}

/* The digest covers a copy that was taken after the writer's last upload, with no change in between. */
bool lineage_includes(const struct lineage *lineage, const struct lineage *earlier, uint64_t digest)
{
	for (size_t i = 0; digest != 0 && i < lineage->count; i++)
		if (lineage->writers[i].digest == digest)
			return true;
	if (earlier->count == 0)
		return false;
	const struct lineage_writer *last = &earlier->writers[earlier->count - 1];
	const struct lineage_writer *known = find(lineage, &last->id);
	return known && last->until_ns > 0 && known->until_ns >= last->until_ns;
}

/* A store that was restored from an earlier state has an old claim too, but is a new writer. */
bool lineage_is_deposed(const struct lineage *lineage, const struct lineage *later)
{
	return lineage->count > 0 && lineage->claimed_ns > 0 &&
	       lineage->claimed_ns < later->claimed_ns &&
	       find(later, &lineage->writers[lineage->count - 1].id);
}

uint64_t lineage_digest_term(const struct uuid *segment, uint64_t offset)
{
	uint8_t bytes[sizeof(*segment) + sizeof(offset)];

	memcpy(bytes, segment, sizeof(*segment));
	store_le64(bytes + sizeof(*segment), offset);
	return hash64_of(bytes, sizeof(bytes));
}

/* ---- The text ------------------------------------------------------------------------------- */

char *lineage_format(const struct lineage *lineage, char text[static LINEAGE_TEXT_SIZE])
{
	char id[UUID_TEXT_LENGTH + 1];

	size_t size = (size_t)snprintf(text, LINEAGE_TEXT_SIZE,
				       "%s/%" PRIu64 "/%" PRIu64 "/%" PRIu64,
				       uuid_format(&lineage->filesystem, id), lineage->filled_ns,
				       lineage->claimed_ns, lineage->term);
	for (size_t i = 0; i < LINEAGE_BOOKMARKS_MAX && lineage->bookmarks[i]; i++)
		size += (size_t)snprintf(text + size, LINEAGE_TEXT_SIZE - size, "/%" PRIu64,
					 lineage->bookmarks[i]);
	for (size_t i = 0; i < lineage->count; i++) {
		const struct lineage_writer *writer = &lineage->writers[i];
		size += (size_t)snprintf(text + size, LINEAGE_TEXT_SIZE - size,
					 " %s/%" PRIu64 "/%" PRIu64, uuid_format(&writer->id, id),
					 writer->until_ns, writer->digest);
	}
	return text;
}

static bool take_number(const char **text, uint64_t *ret)
{
	return *(*text)++ == '/' && decimal_take(text, ret) == 0;
}

int lineage_parse(struct slice text, struct lineage *ret)
{
	char copy[LINEAGE_TEXT_SIZE] = "";
	struct lineage lineage = {};
	const char *at = copy;

	if (text.size == 0 || text.size >= sizeof(copy))
		return -EBADMSG;
	memcpy(copy, text.data, text.size);
	if (uuid_take(&at, &lineage.filesystem) < 0 || !take_number(&at, &lineage.filled_ns) ||
	    !take_number(&at, &lineage.claimed_ns) || !take_number(&at, &lineage.term))
		return -EBADMSG;
	for (size_t i = 0; i < LINEAGE_BOOKMARKS_MAX && *at == '/'; i++)
		if (!take_number(&at, &lineage.bookmarks[i]) || lineage.bookmarks[i] == 0)
			return -EBADMSG;
	while (at < copy + text.size) {
		struct lineage_writer writer;
		if (*at++ != ' ' || uuid_take(&at, &writer.id) < 0 ||
		    !take_number(&at, &writer.until_ns) || !take_number(&at, &writer.digest))
			return -EBADMSG;
		push(&lineage, writer);
	}
	*ret = lineage;
	return 0;
}

/* ---- A store's file ------------------------------------------------------------------------- */

static char *checksum_of(struct slice text, char ret[static HASH_TEXT_LENGTH + 1])
{
	const struct hash hash = hash_of(text.data, text.size);

	return hash_format(&hash, ret);
}

static int parse_file(struct slice file, struct lineage *ret)
{
	char expected[HASH_TEXT_LENGTH + 1];
	struct slice text, checksum;

	if (!slice_line(&file, &text) || !slice_line(&file, &checksum) || file.size > 0 ||
	    !slice_is_text(checksum, checksum_of(text, expected)))
		return -EBADMSG;
	return lineage_parse(text, ret);
}

int lineage_load(const char *store, struct lineage *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf file = {.max = FILE_SIZE_MAX};

	*ret = (struct lineage){};
	int r = io_load(store, LINEAGE_FILE, &file, nullptr);
	if (r == 0)
		r = parse_file(buf_slice(&file), ret);
	if (r == 0 || r == -ENOENT)
		return 0;
	if (r == -EBADMSG || r == -EFBIG)
		return reterr_set(err, -EBADMSG, "'%.300s/" LINEAGE_FILE "' is corrupt", store);
	return reterr_set(err, r, "cannot read '%.300s/" LINEAGE_FILE "': %s", store, strerror(-r));
}

int lineage_load_intact(const char *store, struct lineage *ret, struct reterr *err)
{
	struct reterr why = {};

	int r = lineage_load(store, ret, &why);
	if (r == -EIO) /* only a lasting error is damage */
		r = lineage_load(store, ret, &why);
	return r == 0 || r == -EBADMSG || r == -EIO ? 0 : reterr_set(err, r, "%s", why.text);
}

int lineage_record(const char *store, const struct lineage *later, struct reterr *err)
{
	char text[LINEAGE_TEXT_SIZE], file[FILE_SIZE_MAX], checksum[HASH_TEXT_LENGTH + 1];
	struct lineage lineage;

	int r = lineage_load_intact(store, &lineage, err);
	if (r < 0)
		return r;
	(void)lineage_format(&lineage, file);
	lineage_merge(&lineage, later);
	if (strcmp(lineage_format(&lineage, text), file) == 0)
		return 0;
	(void)snprintf(file, sizeof(file), "%s\n%s\n", text,
		       checksum_of(slice_of_text(text), checksum));

	return io_save(store, LINEAGE_FILE, file, strlen(file), err);
}
