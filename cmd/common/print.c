/* Prints segments, atoms and roots as text or JSON. */
#include "cmd/common/print.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "admin/target/inspect.h"
#include "admin/target/target.h"
#include "base/text/utc.h"
#include "base/text/utf8.h"
#include "codec/root_json.h"
#include "codec/text.h"
#include "engine/engine.h"

void print_begin(struct print *print)
{
	if (print->json)
		(void)fputs("[", stdout);
}

void print_end(struct print *print, int result)
{
	if (print->json && result >= 0)
		(void)fputs(print->any ? "\n]\n" : "]\n", stdout);
}

void print_escaped(FILE *out, const char *text)
{
	for (const unsigned char *c = (const unsigned char *)text; *c; c++) {
		if (*c < ' ' || *c == 0x7f || *c == '\\')
			(void)fprintf(out, "\\%03o", *c);
		else
			(void)fputc(*c, out);
	}
}

void print_shell_word(FILE *out, const char *text)
{
	bool is_plain = *text != '\0';

	for (const char *c = text; *c; c++)
		is_plain &= isalnum((unsigned char)*c) || strchr("/._-+,@", *c);
	(void)fputs(is_plain ? "" : "'", out);
	for (const char *c = text; *c; c++) {
		if (*c == '\'')
			(void)fputs("'\\''", out);
		else if (iscntrl((unsigned char)*c))
			(void)fprintf(out, "'$'\\%03o''", (unsigned char)*c);
		else
			(void)fputc(*c, out);
	}
	(void)fputs(is_plain ? "" : "'", out);
}

bool print_can_ask(void)
{
	return isatty(STDIN_FILENO) && isatty(STDOUT_FILENO) && isatty(STDERR_FILENO);
}

bool print_ask(const char *question)
{
	char answer[64] = "";

	(void)fflush(stdout);
	(void)fprintf(stderr, "%s [y/N] ", question);
	return fgets(answer, sizeof(answer), stdin) &&
	       (strcasecmp(answer, "y\n") == 0 || strcasecmp(answer, "yes\n") == 0);
}

bool print_output_is_closed(void)
{
	struct pollfd output = {.fd = STDOUT_FILENO};

	return poll(&output, 1, 0) > 0 && output.revents & (POLLERR | POLLHUP);
}

void print_name(const char *name)
{
	print_escaped(stdout, name);
	(void)putchar('\n');
}

void print_json_name(struct json_writer *w, const char *key, const char *name)
{
	const struct slice bytes = {.data = (const uint8_t *)name, .size = strlen(name)};
	const bool is_text = utf8_valid(bytes, nullptr);

	json_name_string(w, key, is_text ? name : nullptr);
	if (is_text)
		return;
	json_key(w, "base64");
	json_base64(w, bytes, false);
}

struct json_writer print_next(struct print *print)
{
	(void)fputs(print->any ? ",\n" : "\n", stdout);
	print->any = true;
	return json_line_begin(stdout);
}

void print_path_change(struct json_writer *w, char change, const char *path)
{
	if (!w) {
		(void)printf("%c ", change);
		print_name(path);
		return;
	}
	json_name_string(w, "change",
			 change == '+'   ? "added"
			 : change == '-' ? "removed"
					 : "modified");
	print_json_name(w, "path", path);
}

void print_segment(struct print *print, const struct target_segment *segment)
{
	char uuid[UUID_TEXT_LENGTH + 1], time[UTC_TEXT_SIZE];

	(void)uuid_format(&segment->uuid, uuid);
	(void)utc_format(segment->modified_ns, time);
	if (!print->json) {
		(void)printf("%s  %-8s %14" PRIu64 "  %14" PRIu64 "  %s\n", uuid, segment->state,
			     segment->length, segment->durable, time);
		return;
	}
	struct json_writer w = print_next(print);
	json_name_string(&w, "segment", uuid);
	json_name_string(&w, "state", segment->state);
	json_name_uint(&w, "length", segment->length);
	json_name_uint(&w, "durable", segment->durable);
	json_name_string(&w, "modified", time);
	json_close(&w, JSON_MAP);
}

void print_atom(struct print *print, const struct uuid *segment, uint64_t offset, uint64_t size)
{
	const struct engine_pointer pointer = {.segment = *segment, .offset = offset};
	char text[TEXT_POINTER_LENGTH];

	(void)text_pointer(&pointer, text);
	if (!print->json) {
		(void)printf("%-50s %" PRIu64 "\n", text, size);
		return;
	}
	struct json_writer w = print_next(print);
	json_name_string(&w, "pointer", text);
	json_name_uint(&w, "offset", offset);
	json_name_uint(&w, "size", size);
	json_close(&w, JSON_MAP);
}

static void print_root(struct print *print, const struct engine_root *root)
{
	char time[UTC_TEXT_SIZE], pointer[TEXT_POINTER_LENGTH];

	if (print->json) {
		struct json_writer w = print_next(print);
		root_json_members(&w, root);
		json_close(&w, JSON_MAP);
		return;
	}
	(void)printf("%8" PRIu64 "  %s  %-50s  node %" PRIu32 "\n", root->seq,
		     utc_format(root->time_ns, time), text_pointer(&root->pointer, pointer),
		     root->node);
}

static int on_root(void *arg, const struct engine_root *root)
{
	print_root(arg, root);
	return 0;
}

int print_roots(struct print *print, struct target *target, uint64_t newest, struct reterr *err)
{
	uint64_t first = 0, last = 0;

	const int r = target_root_range(target, &first, &last, err);
	if (r < 0 || last == 0)
		return r;
	if (newest == 0)
		return target_each_root(target, first, last, on_root, print, err);
	return target_each_root(target, last, newest > last - first ? first : last - newest + 1,
				on_root, print, err);
}

void print_root_alone(const struct engine_root *root, bool json)
{
	char time[UTC_TEXT_SIZE], pointer[TEXT_POINTER_LENGTH];

	if (json) {
		struct json_writer w = json_line_begin(stdout);
		root_json_members(&w, root);
		json_line_end(&w);
		return;
	}
	(void)printf("root     %" PRIu64 "\npointer  %s\ntime     %s\nnode     %" PRIu32 "\n",
		     root->seq, text_pointer(&root->pointer, pointer),
		     utc_format(root->time_ns, time), root->node);
}
