/* Reads and writes cloud.conf: `option = value` lines, which operators may edit. */
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <ini.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/fd.h"
#include "base/io.h"
#include "base/model/backend.h"
#include "base/slice.h"
#include "base/text/utf8.h"
#include "store/config/cloud_url.h"
#include "store/config/settings.h"
#include "store/config/settings_copy.h"

constexpr int LINE_MAX_SIZE = 199; /* inih silently truncates longer lines */

/* Up to format 8, this precedes some settings, and is no comment. */
constexpr char SINCE_MARK[] = "#since-0.5 ";
/* Ends a line whose value yields to the environment. */
constexpr char YIELD_MARK[] = " # unless in environment";

static int open_store(const char *store, struct reterr *err)
{
	int fd = open(store, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return fd < 0 ? reterr_set(err, -errno, "cannot open the directory '%.300s': %s", store,
				   strerror(errno))
		      : fd;
}

/* ---- Reading -------------------------------------------------------------------------------- */

struct reading {
	struct settings *settings;
	struct slice rest;
	struct reterr err; /* why the handler refused */
	bool too_long;
	bool marked; /* the current line has SINCE_MARK */
};

static bool is_blank(char c)
{
	return c == ' ' || c == '\t' || c == '\r';
}

/* The length of PREFIX if TEXT has it at OFFSET, else 0. */
static size_t match(struct slice text, size_t offset, const char *prefix)
{
	const size_t length = strlen(prefix);

	return text.size - offset >= length && memcmp(text.data + offset, prefix, length) == 0
		       ? length
		       : 0;
}

/* The last byte of the first line break in TEXT, which is LF, CR LF or CR; nullptr if there is none. */
static const uint8_t *find_line_end(struct slice text)
{
	for (size_t i = 0; i < text.size; i++)
		if (text.data[i] == '\n' || (text.data[i] == '\r' && !match(text, i, "\r\n")))
			return text.data + i;
	return nullptr;
}

/* As fgets(3). Drops indentation, a continuation to inih, and comments, which may be long. */
static char *next_line(char *line, int size, void *arg)
{
	struct reading *reading = arg;
	struct slice *rest = &reading->rest;
	utf8_skip_mark(rest); /* files may have been concatenated */
	const uint8_t *end = find_line_end(*rest);
	size_t length = end ? (size_t)(end - rest->data) + 1 : rest->size;
	size_t skip = 0;

	if (length == 0)
		return nullptr;
	while (skip < length && is_blank((char)rest->data[skip]))
		skip++;
	reading->marked = match(*rest, skip, SINCE_MARK) > 0;
	if (reading->marked)
		skip += strlen(SINCE_MARK);
	if (skip < length && (rest->data[skip] == '#' || rest->data[skip] == ';'))
		skip = end ? length - 1 : length;
	if (length - skip > LINE_MAX_SIZE - 1 || length - skip >= (size_t)size) {
		reading->too_long = true;
		return nullptr;
	}
	memcpy(line, rest->data + skip, length - skip);
	line[length - skip] = '\0';
	rest->data += length;
	rest->size -= length;
	return line;
}

/* An existing path keeps its '#'. */
static bool exists(const char *value)
{
	if (backend_url_directory(value))
		value = backend_url_directory(value);
	return *value == '/' && access(value, F_OK) == 0;
}

/* The start of a trailing comment, including the blanks before it; nullptr if there is none. */
static char *comment_in(char *value)
{
	for (char *at = strchr(value, '#'); at; at = strchr(at + 1, '#')) {
		if (at > value && !is_blank(at[-1]))
			continue;
		while (at > value && is_blank(at[-1]))
			at--;
		return at;
	}
	return nullptr;
}

/* Finds the match of VALUE's opening quote, which only a comment may follow; else nullptr. */
static char *closing_quote(char *value)
{
	char *end = value;
	do {
		end = strchr(end + 1, *value);
	} while (end && end[1] && comment_in(end + 1) != end + 1);
	return end;
}

/* Strips quotes and a trailing comment. */
static char *plain_value(char *value)
{
	char *end = *value == '"' || *value == '\'' ? closing_quote(value) : nullptr;
	if (end) {
		*end = '\0';
		return value + 1;
	}
	end = comment_in(value);
	if (end && !exists(value))
		*end = '\0';
	return value;
}

static int on_value(void *arg, const char *section, const char *name, const char *value)
{
	struct reading *reading = arg;
	char text[LINE_MAX_SIZE + 1];

	if (reading->err.code)
		return 0; /* inih continues after an error; keep the first */
	if (*section) {
		(void)reterr_set(&reading->err, -EINVAL,
				 "sections such as [%.100s] are not supported", section);
		return 0;
	}
	const struct option_row *option = option_find(name);
	if (reading->marked && option && reading->settings->given[option - option_table])
		return 1; /* the operator's own line wins, wherever it is */
	if (option)
		reading->settings->yields[option - option_table] = strstr(value, YIELD_MARK) !=
								   nullptr;
	(void)snprintf(text, sizeof(text), "%s", value);
	return settings_set(reading->settings, name, plain_value(text), &reading->err) == 0;
}

/* settings_set() has taken the lines for options. */
static void mark_as_lines(struct settings *settings)
{
	struct property_set *lines = &settings->lines;

	*lines = settings->options;
	for (size_t i = 0; i < PROPERTY_COUNT; i++)
		if (lines->of[i].stamp)
			lines->of[i].stamp = PROPERTY_UNDATED;
	settings->saved.values = settings->saved.lines = *lines;
	settings->options = (struct property_set){};
	memset(settings->given, 0, sizeof(settings->given));
}

int settings_parse(struct slice text, struct settings *ret, struct reterr *err)
{
	struct settings settings = {};
	struct reading reading = {.settings = &settings, .rest = text};

	if (utf8_read(&reading.rest, SETTINGS_FILE, -EINVAL, &reading.err) < 0)
		return reterr_set(err, -EINVAL, "%s, or run `protofs fsck --repair`",
				  reading.err.text);
	int line = ini_parse_stream(next_line, &reading, on_value, &reading);
	if (line == 0 && !reading.too_long) {
		mark_as_lines(&settings);
		*ret = settings;
		return 0;
	}
	settings_done(&settings);
	if (line < 0 || reading.err.code == -ENOMEM)
		return reterr_set(err, -ENOMEM, "out of memory");
	if (line == 0)
		return reterr_set(err, -EINVAL, "%s has a line of more than %d bytes",
				  SETTINGS_FILE, LINE_MAX_SIZE - 1);
	return reterr_set(err, -EINVAL, "%s, line %d: %s", SETTINGS_FILE, line,
			  reading.err.code ? reading.err.text : "expected `name = value`");
}

/* The ctime, since tools that install a file often keep its mtime. */
static uint64_t changed_ms(const struct stat *st)
{
	return st->st_ctim.tv_sec > 0 ? (uint64_t)st->st_ctim.tv_sec * 1000 +
						(uint64_t)st->st_ctim.tv_nsec / 1000000
				      : 0;
}

static void load_properties(const char *store, int fd, struct settings *settings)
{
	struct stat st;

	property_file_load(store, &settings->saved);
	/* A file that was lost or emptied is no request to reset the properties. */
	if (fstatat(fd, SETTINGS_FILE, &st, 0) < 0 || st.st_size == 0) {
		settings->saved.lines = settings->lines;
		return;
	}
	const uint64_t edited_ms = changed_ms(&st);
	const bool saved_since = fstatat(fd, PROPERTY_FILE, &st, 0) == 0 &&
				 changed_ms(&st) > edited_ms;
	property_file_take_lines(&settings->saved, &settings->lines, edited_ms, saved_since);
}

int settings_load(const char *store, struct settings *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = SETTINGS_SIZE_MAX};

	CLEANUP(fd_close) int fd = open_store(store, err);
	if (fd < 0)
		return fd;
	int r = io_read_file(fd, SETTINGS_FILE, &text);
	if (r < 0 && r != -ENOENT)
		return reterr_set(err, r, "cannot read %s: %s", SETTINGS_FILE, strerror(-r));
	if (settings_copy_continues(fd, buf_slice(&text)))
		return reterr_set(
			err, -EINVAL,
			"%s is cut short: `protofs fsck --repair` restores it. If you have edited it, end its last line",
			SETTINGS_FILE);
	r = settings_parse(buf_slice(&text), ret, err);
	if (r < 0)
		return r;
	settings_yield(ret);
	ret->user = file_owner_of(fd, ".");
	load_properties(store, fd, ret);
	bucket_format_load(store, ret->key_path, &ret->format);
	return 0;
}

bool settings_exist(const char *store)
{
	CLEANUP(buf_done) struct buf text = {.max = SETTINGS_SIZE_MAX};
	CLEANUP(fd_close) int fd = open_store(store, nullptr);
	size_t at = 0;

	int r = fd < 0 ? -ENOENT : io_read_file(fd, SETTINGS_FILE, &text);
	while (at < text.size && (is_blank((char)text.data[at]) || text.data[at] == '\n'))
		at++;
	return r < 0 ? r != -ENOENT : at < text.size;
}

/* ---- Writing -------------------------------------------------------------------------------- */

/* Writes numbers in the units that every version reads, and quotes what could be misread. */
static int print_value(const struct option_row *option, const char *value, struct buf *out)
{
	const char *quote = strchr(value, '"') ? "'" : strpbrk(value, "#'") ? "\"" : "";
	const bool is_time = option->unit == VALUE_TIME || option->unit == VALUE_AGE;
	uint64_t number;

	if ((is_time || option->unit == VALUE_SIZE || option->unit == VALUE_RATE) &&
	    value_read(option->unit, value, 0, UINT64_MAX, &number, nullptr) == 0)
		return buf_printf(out, "%" PRIu64 "%s", number, is_time ? "ms" : "");
	int r = buf_append_text(out, quote);
	if (r == 0)
		r = option->kind == OPTION_CLOUD ? cloud_url_print(value, out)
						 : buf_append_text(out, value);
	return r < 0 ? r : buf_append_text(out, quote);
}

static int print_line(const struct settings *settings, const struct option_row *option,
		      struct buf *out)
{
	char value[OPTION_LINE_MAX + 1];

	if (!*settings_line(settings, option, value))
		return 0;
	const size_t start = out->size;
	int r = buf_printf(out, "%s = ", option->name);
	if (r == 0)
		r = print_value(option, value, out);
	if (r == 0 && settings->yields[option - option_table] &&
	    out->size - start + sizeof(YIELD_MARK) < LINE_MAX_SIZE)
		r = buf_append_text(out, YIELD_MARK);
	return r < 0 ? r : buf_append_text(out, "\n");
}

static int print_lines(const struct settings *settings, bool shared, struct buf *text)
{
	int r = buf_append_text(text,
				"# Cloud settings of this store. Options of `protofs mount` take "
				"precedence\n# over these. No secrets belong here.\n");
	for (const struct option_row *row = option_table; r == 0 && row->name; row++)
		if (row->scope == SCOPE_MACHINE && !(shared && row->traits & TRAIT_UNSHARED))
			r = print_line(settings, row, text);
	for (const struct option_row *row = option_table; r == 0 && row->name; row++)
		if (row->scope == SCOPE_FILESYSTEM && (!shared || row->traits & TRAIT_MIRRORED))
			r = print_line(settings, row, text);
	return r;
}

int settings_print(const struct settings *settings, struct buf *text)
{
	return print_lines(settings, false, text);
}

int settings_print_shared(const struct settings *settings, struct buf *text)
{
	return print_lines(settings, true, text);
}

/* Appends the cloud.conf in DIRECTORY, with new lines for what was given. */
static int print_edited(int directory, const struct settings *settings, struct buf *text)
{
	CLEANUP(buf_done) struct buf old = {.max = SETTINGS_SIZE_MAX};
	char line[LINE_MAX_SIZE + 1];

	int r = io_read_file(directory, SETTINGS_FILE, &old);
	if (r == -ENOENT)
		return settings_print(settings, text);
	struct reading reading = {.rest = buf_slice(&old)};
	for (struct slice at = reading.rest; r == 0 && next_line(line, sizeof(line), &reading);
	     at = reading.rest) {
		line[strcspn(line, " \t=:")] = '\0';
		const struct option_row *row = option_find(line);
		if (!row || !settings->given[row - option_table])
			r = buf_append(text, at.data, at.size - reading.rest.size);
	}
	if (r == 0 && text->size > 0 && text->data[text->size - 1] != '\n')
		r = buf_append_text(text, "\n");
	for (const struct option_row *row = option_table; r == 0 && row->name; row++)
		if (settings->given[row - option_table])
			r = print_line(settings, row, text);
	return reading.too_long ? -EFBIG : r;
}

static int save(const char *store, const struct settings *settings, bool edits, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = SETTINGS_SIZE_MAX};

	CLEANUP(fd_close) int fd = open_store(store, err);
	if (fd < 0)
		return fd;
	int r = edits ? print_edited(fd, settings, &text) : settings_print(settings, &text);
	if (r == 0)
		r = io_replace_file(fd, SETTINGS_FILE, text.data, text.size, 0600);
	if (r == 0)
		(void)settings_copy_follow(store);
	return r < 0 ? reterr_set(err, r, "cannot write %s: %s", SETTINGS_FILE, strerror(-r)) : 0;
}

int settings_save(const char *store, const struct settings *settings, struct reterr *err)
{
	return save(store, settings, false, err);
}

int settings_edit(const char *store, const struct settings *settings, struct reterr *err)
{
	/* Earlier edits of properties must not get the file's new date. */
	int r = settings->saved.exists ? property_file_save(store, &settings->saved, err) : 0;
	return r < 0 ? r : save(store, settings, true, err);
}

int settings_save_properties(const char *store, const struct settings *settings, struct reterr *err)
{
	struct settings written = {};

	int r = settings_load(store, &written, err);
	property_set_merge(&written.saved.values, &settings->options);
	if (r == 0 &&
	    (written.cloud || !property_set_equal(&written.saved.values, &(struct property_set){})))
		r = property_file_save(store, &written.saved, err);
	settings_done(&written);
	return r;
}

/* ---- Merging saved and given settings -------------------------------------------------------- */

static bool has_file(const char *store)
{
	CLEANUP(fd_close) int fd = open_store(store, nullptr);
	return fd >= 0 && faccessat(fd, SETTINGS_FILE, F_OK, 0) == 0;
}

static int check_url(const char *store, settings_uploaded_fn *has_uploaded,
		     const struct settings *stored, const struct settings *given,
		     struct reterr *err)
{
	bool moved = store && stored->cloud && given->cloud &&
		     strcmp(stored->cloud, given->cloud) != 0;
	const char *cloud = given->cloud ? given->cloud : stored->cloud;
	const bool blank = !cloud && store && has_file(store) && !settings_exist(store);
	const int uploaded = moved || blank ? has_uploaded(store, err) : 0;

	if (uploaded < 0)
		return uploaded;
	if (moved && uploaded)
		return reterr_set(err, -EINVAL,
				  "its bucket is '%s', and its uploaded data is not at '%s': copy "
				  "all objects there, then change the line in %s",
				  stored->cloud, given->cloud, SETTINGS_FILE);
	if (blank && uploaded)
		return reterr_set(
			err, -EINVAL,
			"its %s is empty, perhaps after a failed save, but it was uploaded to a "
			"bucket: write `cloud = URL` into it again, or mount it with --cloud URL; "
			"to continue without a bucket, write the line `# none`",
			SETTINGS_FILE);
	if (given->cloud && !stored->cloud)
		cloud_url_warn_of_escapes(given->cloud);
	if (store && backend_is_volatile(cloud))
		return reterr_set(err, -EINVAL,
				  "data uploaded to mem: is lost at unmount: only a mem: store can "
				  "use such a bucket");
	return 0;
}

int settings_resolve(const char *store, settings_uploaded_fn *has_uploaded, struct settings *given,
		     struct reterr *err)
{
	struct settings stored = {};
	int r = store ? settings_load(store, &stored, err) : 0;

	if (r == 0)
		r = check_url(store, has_uploaded, &stored, given, err);
	if (r == 0) {
		void *live = mmap(nullptr, LIVE_VALUES_SIZE, PROT_READ | PROT_WRITE,
				  MAP_SHARED | MAP_ANONYMOUS, -1, 0);
		stored.live = live == MAP_FAILED ? nullptr : live;
		r = stored.live ? settings_override(&stored, given) : -ENOMEM;
		if (r < 0)
			(void)reterr_set(err, r, "out of memory");
	}
	if (r == 0 && store && given->key_path)
		bucket_format_load(store, given->key_path, &stored.format);
	if (r == 0)
		r = settings_check(&stored, err);
	if (r < 0) {
		settings_done(&stored);
		return r;
	}
	settings_done(given);
	*given = stored;
	return 0;
}

int settings_remember(const char *store, const struct settings *settings, struct reterr *err)
{
	struct settings stored = {};

	int r = settings_load(store, &stored, err);
	if (r == 0 && (!stored.cloud || strcmp(stored.cloud, settings->cloud) != 0)) {
		for (const struct option_row *row = option_table; r == 0 && row->name; row++)
			if (row->traits & TRAIT_CONNECTS)
				r = option_copy(row, &stored, settings);
		memcpy(stored.yields, settings->yields, sizeof(stored.yields));
		r = r < 0 ? reterr_set(err, r, "out of memory")
			  : settings_save(store, &stored, err);
	}
	settings_done(&stored);
	return r;
}

bool settings_name_url(const char *store, const char *url)
{
	struct settings saved = {};

	const bool same = settings_load(store, &saved, nullptr) == 0 && saved.cloud &&
			  strcmp(saved.cloud, url) == 0;
	settings_done(&saved);
	return same;
}
