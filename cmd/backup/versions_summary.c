/* Sums up the changes of a large directory for a terminal: a line for each busy subdirectory. */
#include <stdio.h>
#include <string.h>

#include "cmd/backup/versions.h"
#include "cmd/common/print.h"

constexpr int LINES_MAX = 20;
constexpr int GROUP_MIN = 4;

/* Prints how many of the changes [FROM, TO) are of each kind. */
static void print_counts(const struct inventory *changes, size_t from, size_t to)
{
	static const struct {
		char change;
		const char *word;
	} kinds[] = {{'+', "added"}, {'M', "modified"}, {'-', "removed"}};
	const char *separator = "";

	for (size_t kind = 0; kind < ARRAY_SIZE(kinds); kind++) {
		size_t count = 0;
		for (size_t i = from; i < to; i++)
			count += changes->entries[i].change == kinds[kind].change;
		if (count == 0)
			continue;
		(void)printf("%s%zu %s", separator, count, kinds[kind].word);
		separator = ", ";
	}
}

/* Returns the end of the changes from AT on that lie in one entry, RET, of the subject's directory. */
static size_t group_end(const struct subject *subject, const struct inventory *changes, size_t at,
			char ret[static PATH_MAX])
{
	const char *path = changes->entries[at].path;
	const struct subject_path *of = subject_find(subject, path);
	size_t length = strlen(of->path);

	if (path[length] && !of->implied)
		length += 1 + strcspn(path + length + 1, "/");
	(void)snprintf(ret, PATH_MAX, "%.*s", (int)length, path);
	for (at++; length > 0 && at < changes->count; at++)
		if (!inventory_is_within(changes->entries[at].path, ret))
			break;
	return at;
}

bool versions_summarize(const struct subject *subject, const struct inventory *changes)
{
	char group[PATH_MAX], shown[SUBJECT_SHOWN_SIZE];
	size_t at = 0;

	for (int lines = 0; lines < LINES_MAX && at < changes->count; lines++) {
		const struct inventory_entry *entry = &changes->entries[at];
		const size_t end = group_end(subject, changes, at, group);
		if (changes->count <= LINES_MAX || end - at < GROUP_MIN) {
			versions_print_change(nullptr, entry->change,
					      subject_show(subject, entry->path, shown),
					      entry->attr.mode);
			at++;
			continue;
		}
		(void)fputs("  ", stdout);
		print_counts(changes, at, end);
		(void)fputs(" in ", stdout);
		print_name(subject_show(subject, group, shown));
		at = end;
	}
	if (at < changes->count) {
		(void)fputs("  and further ", stdout);
		print_counts(changes, at, changes->count);
		(void)putchar('\n');
	}
	return changes->count <= LINES_MAX;
}
