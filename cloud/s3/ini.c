/* A zero-copy tokenizer for AWS config and credentials files. */
#include "cloud/s3/ini.h"

#include <errno.h>
#include <string.h>
#include <strings.h>

static bool is_blank(uint8_t c)
{
	return c == ' ' || c == '\t' || c == '\r' || c == '\f' || c == '\v';
}

static struct slice part(struct slice text, size_t from, size_t to)
{
	return (struct slice){.data = text.data + from, .size = to - from};
}

/* Also strips no-break spaces, which come with text that was copied from a web page. */
static struct slice trim(struct slice text)
{
	static const char no_break[] = "\xc2\xa0";
	size_t from = 0, to = text.size;
	while (from < to) {
		if (is_blank(text.data[from]))
			from++;
		else if (is_blank(text.data[to - 1]))
			to--;
		else if (to - from >= 2 && memcmp(text.data + from, no_break, 2) == 0)
			from += 2;
		else if (to - from >= 2 && memcmp(text.data + to - 2, no_break, 2) == 0)
			to -= 2;
		else
			break;
	}
	return part(text, from, to);
}

/* Returns the index of the first byte that is in ANY, or the size. */
static size_t find(struct slice text, const char *any)
{
	size_t at = 0;
	while (at < text.size && (text.data[at] == '\0' || !strchr(any, text.data[at])))
		at++;
	return at;
}

/* Strips enclosing quotes. */
static struct slice unquote(struct slice text)
{
	if (text.size < 2 || !strchr("\"'", text.data[0]) ||
	    text.data[text.size - 1] != text.data[0])
		return text;
	return trim(part(text, 1, text.size - 1));
}

/* Finds a comment from FROM on. It must follow a space, since a secret may contain "#". */
static size_t find_comment(struct slice text, size_t from)
{
	for (size_t at = from > 0 ? from : 1; at < text.size; at++) {
		if ((text.data[at] == '#' || text.data[at] == ';') && is_blank(text.data[at - 1]))
			return at;
	}
	return text.size;
}

/* TEXT is all after the "=". */
static struct slice value_of(struct slice text)
{
	const struct slice value = trim(text);
	if (value.size > 0 && (value.data[0] == '"' || value.data[0] == '\'')) {
		const char quote[] = {(char)value.data[0], '\0'};
		const size_t end = 1 + find(part(value, 1, value.size), quote);
		const size_t comment = find_comment(value, end);
		if (end < value.size &&
		    trim(part(value, end + 1, comment > end ? comment : end + 1)).size == 0)
			return part(value, 1, end);
	}
	return trim(part(text, 0, find_comment(text, 0)));
}

bool s3_ini_is(struct slice text, const char *name)
{
	return text.size == strlen(name) &&
	       strncasecmp((const char *)text.data, name, text.size) == 0;
}

bool s3_ini_in(const struct s3_ini *ini, const char *kind, const char *name)
{
	const size_t length = strlen(kind);
	const struct slice section = ini->section;
	if (length == 0)
		return section.size > 0 && slice_is_text(unquote(section), name);
	return section.size > length && memcmp(section.data, kind, length) == 0 &&
	       is_blank(section.data[length]) &&
	       slice_is_text(unquote(trim(part(section, length, section.size))), name);
}

static struct slice next_line(struct s3_ini *ini)
{
	ini->line++;
	size_t end = find(ini->rest, "\r\n");
	const struct slice line = part(ini->rest, 0, end);
	if (end + 1 < ini->rest.size && memcmp(ini->rest.data + end, "\r\n", 2) == 0)
		end++;
	ini->rest = part(ini->rest, end < ini->rest.size ? end + 1 : end, ini->rest.size);
	return line;
}

/* Finds the next line that is neither empty nor a comment. */
static bool next_text(struct s3_ini *ini, struct slice *ret, size_t *ret_indent)
{
	while (ini->rest.size > 0) {
		const struct slice line = next_line(ini), text = trim(line);
		if (text.size == 0 || text.data[0] == '#' || text.data[0] == ';')
			continue;
		*ret = text;
		*ret_indent = (size_t)(text.data - line.data);
		return true;
	}
	return false;
}

static int take_section(struct s3_ini *ini, struct slice text)
{
	/* A name may contain brackets, so the last one before any comment closes it. */
	size_t end = find(text, "]");
	for (size_t at = end; at < text.size && text.data[at] != '#' && text.data[at] != ';';
	     at++) {
		if (text.data[at] == ']')
			end = at;
	}
	ini->section = trim(part(text, 1, end));
	ini->parent.size = 0;
	return ini->section.size > 0 && end < text.size ? S3_INI_SECTION : -EINVAL;
}

static const char *const commands[] = {"export ", "export\t", "set ", "$env:", nullptr};
static const char *const quotes[] = {"\"", "'", "\u2018", "\u2019", "\u201c", "\u201d", nullptr};

/* The length of the one of WORDS that TEXT has at AT, in either case, or 0. */
static size_t match(struct slice text, size_t at, const char *const *words)
{
	for (; *words; words++)
		if (at + strlen(*words) <= text.size &&
		    s3_ini_is(part(text, at, at + strlen(*words)), *words))
			return strlen(*words);
	return 0;
}

/* A semicolon inside a word belongs to a connection string. */
static bool ends_word(struct slice text, size_t at)
{
	if (text.data[at] != ';')
		return is_blank(text.data[at]);
	return at + 1 == text.size || is_blank(text.data[at + 1]) || match(text, at + 1, commands);
}

/* Takes the first assignment of a shell's line. Nothing is expanded. */
static int take_assignment(struct s3_ini *ini, struct slice text, struct s3_ini_property *ret)
{
	text = unquote(trim(part(text, match(text, 0, commands), text.size)));
	const size_t at = find(text, "=");
	const struct slice name = trim(part(text, 0, at));
	ini->more.size = 0;
	if (at == text.size || name.size == 0 || find(name, " \t") < name.size)
		return -EINVAL;
	text = part(text, at + 1, text.size);
	text = name.size < at ? trim(text) : text; /* "A = x" has a value, but "A= B=y" has none */
	const size_t quote = match(text, 0, quotes);
	size_t end = quote;
	while (end < text.size && !(quote == 1 ? text.data[end] == text.data[0]
				    : quote    ? match(text, end, quotes) > 0
					       : ends_word(text, end)))
		end++;
	if (quote && end == text.size)
		return -EINVAL;
	*ret = (struct s3_ini_property){.name = name, .value = part(text, quote, end), .raw = text};
	end += match(text, end, quotes);
	while (end < text.size && strchr("; \t&", text.data[end]))
		end++;
	if (end < text.size && text.data[end] != '#')
		ini->more = part(text, end, text.size);
	return S3_INI_PROPERTY;
}

static int take_property(struct s3_ini *ini, struct slice text, size_t indent,
			 struct s3_ini_property *ret)
{
	const size_t at = find(text, "=:");
	const struct slice name = trim(part(text, 0, at));
	if (at == text.size || name.size == 0)
		return -EINVAL;
	const struct slice value = value_of(part(text, at + 1, text.size));
	if (ini->exports && (match(text, 0, commands) || match(value, 0, quotes) > 1 /* curly */))
		return take_assignment(ini, text, ret);
	/* Tolerate missing indentation in a [services] section. */
	const bool services = ini->section.size > 8 &&
			      memcmp(ini->section.data, "services", 8) == 0;
	const bool nested = ini->parent.size > 0 &&
			    (indent > ini->parent_indent || (services && value.size > 0));
	*ret = (struct s3_ini_property){
		.name = name, .value = value, .raw = trim(part(text, at + 1, text.size))};
	if (nested) {
		ret->parent = ini->parent;
		return S3_INI_PROPERTY;
	}
	ini->parent = value.size == 0 ? name : (struct slice){.size = 0};
	ini->parent_indent = indent;
	return S3_INI_PROPERTY;
}

int s3_ini_next(struct s3_ini *ini, struct s3_ini_property *ret)
{
	struct slice text;
	size_t indent;
	if (ini->more.size > 0)
		return take_assignment(ini, ini->more, ret);
	if (!next_text(ini, &text, &indent))
		return 0;
	return text.data[0] == '[' ? take_section(ini, text)
				   : take_property(ini, text, indent, ret);
}

bool s3_ini_continue(struct s3_ini *ini, struct slice *ret)
{
	struct s3_ini ahead = *ini;
	size_t indent;
	if (!next_text(&ahead, ret, &indent) || indent <= ini->parent_indent)
		return false;
	*ini = ahead;
	return true;
}
