/* Summarizes the contents of a mountpoint for a warning. */
#include "daemon/guard/guard.h"

#include <stdio.h>
#include <string.h>

#include "base/os/dir_iter.h"

constexpr int NAMES = 3;
constexpr int NAME_LENGTH = 50;   /* of each, as it is shown */
constexpr int COUNT_MAX = 100000; /* bounds the delay of the mount */

struct found {
	unsigned count;
	char names[NAMES][NAME_LENGTH]; /* the first in order; "" where there are fewer */
};

/* Replaces control characters, which a terminal would interpret. */
static void show_name(const char *name, char shown[static NAME_LENGTH])
{
	size_t length = 0;
	for (; length < NAME_LENGTH - 1 && name[length] != '\0'; length++)
		shown[length] = (unsigned char)name[length] < ' ' || name[length] == 0x7f
					? '?'
					: name[length];
	shown[length] = '\0';
}

static void add(struct found *found, const char *name)
{
	char shown[NAME_LENGTH];
	size_t at = 0;

	found->count++;
	show_name(name, shown);
	while (at < NAMES && found->names[at][0] != '\0' && strcmp(found->names[at], shown) <= 0)
		at++;
	if (at == NAMES)
		return;
	memmove(found->names[at + 1], found->names[at], (NAMES - 1 - at) * sizeof(found->names[0]));
	memcpy(found->names[at], shown, sizeof(shown));
}

char *hidden_describe(int at, const char *directory, char text[static HIDDEN_TEXT_LENGTH])
{
	struct found found = {};
	CLEANUP(dir_iter_close) struct dir_iter it = {};

	text[0] = '\0';
	int r = dir_iter_open(at, directory, &it);
	while (found.count < COUNT_MAX && dir_iter_next(&it, &r))
		add(&found, it.name);
	if (found.count == 0)
		return text;

	int used = snprintf(text, HIDDEN_TEXT_LENGTH, "%s%u file%s (",
			    found.count == COUNT_MAX || r < 0 ? "at least " : "", found.count,
			    found.count == 1 ? "" : "s");
	for (size_t i = 0; i < NAMES && found.names[i][0] != '\0'; i++)
		used += snprintf(text + used, HIDDEN_TEXT_LENGTH - (size_t)used, "%s'%s'",
				 i > 0 ? ", " : "", found.names[i]);
	(void)snprintf(text + used, HIDDEN_TEXT_LENGTH - (size_t)used, "%s)",
		       found.count > NAMES ? ", ..." : "");
	return text;
}
