/* Lists on stdout: aligned text or, with --json, an array with one object per line. */
#ifndef PROTOFS_CMD_COMMON_PRINT_H
#define PROTOFS_CMD_COMMON_PRINT_H

#include <stdint.h>

#include "base/text/json_writer.h"
#include "base/uuid.h"

struct engine_root;
struct reterr;
struct target;
struct target_segment;

struct print {
	bool json;
	bool any; /* an object was printed already */
};

void print_begin(struct print *print);
/* If RESULT is an error, the array stays open, so that no parser takes it for the whole list. */
void print_end(struct print *print, int result);

/* Opens the next object of the JSON array. The caller writes its members and closes it. */
struct json_writer print_next(struct print *print);

/* Control characters and backslashes become octal escapes. */
void print_escaped(FILE *out, const char *text);
/* In quotes, unless a shell takes it as it is. */
void print_shell_word(FILE *out, const char *text);
/* Whether a user can answer a question. The second asks one on stderr, and returns whether that is a yes. */
bool print_can_ask(void);
bool print_ask(const char *question);
/* As tail(1) does, a command that follows ends at once if its pipe has lost its reader. */
bool print_output_is_closed(void);

/* Ends a line of stdout with NAME, escaped. */
void print_name(const char *name);
/* JSON cannot hold a name that is not UTF-8, so KEY is then null and "base64" has the bytes. */
void print_json_name(struct json_writer *w, const char *key, const char *name);
/* CHANGE is '+', '-' or 'M'. Prints a line or, unless W is nullptr, members of its open map. */
void print_path_change(struct json_writer *w, char change, const char *path);

void print_segment(struct print *print, const struct target_segment *segment);
void print_atom(struct print *print, const struct uuid *segment, uint64_t offset, uint64_t size);
/* Prints all roots, oldest first. If NEWEST is not 0, prints so many, newest first. */
int print_roots(struct print *print, struct target *target, uint64_t newest, struct reterr *err);

/* Prints a single root, as text or in the JSON format of roots/<seq>. */
void print_root_alone(const struct engine_root *root, bool json);

#endif
