/* See events.h. */
#include "admin/records/events.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

constexpr int DIRECTORIES_MAX = 1 << 16;

struct directory {
	struct hash_link link;
	char path[]; /* with its slash; empty for the top */
};

/* Raises IN_MODIFY, and returns whether it has. */
static bool touch(int top, const char *path, struct timespec mtime)
{
	return utimensat(top, path, (struct timespec[]){{.tv_nsec = UTIME_OMIT}, mtime},
			 AT_SYMLINK_NOFOLLOW) == 0;
}

/* Only its owner may set one time alone. Setting both raises IN_ATTRIB. */
static void touch_directory(int top, const char *path)
{
	if (!touch(top, *path ? path : ".", (struct timespec){.tv_nsec = UTIME_NOW}))
		(void)utimensat(top, *path ? path : ".", nullptr, 0);
}

static void add_directory(struct records_events *events, int top, const char *path)
{
	const char *slash = strrchr(path, '/');
	const size_t length = slash ? (size_t)(slash - path) + 1 : 0;

	if (hash_table_find(&events->directories, path, length))
		return;
	struct directory *directory = calloc(1, sizeof(*directory) + length + 1);
	if (!directory) {
		(void)touch(top, path, (struct timespec){.tv_nsec = UTIME_NOW});
		return;
	}
	memcpy(directory->path, path, length);
	hash_table_insert(&events->directories, &directory->link, directory->path, length);
}

void records_events_add(struct records_events *events, int top, const char *path,
			struct timespec mtime)
{
	if (events->count < RECORDS_EVENTS_MAX)
		events->first[events->count] = (struct records_event){strdup(path), mtime};
	events->count++;
	add_directory(events, top, path);
	if (events->directories.count == DIRECTORIES_MAX)
		records_events_raise(events, top);
}

void records_events_raise(struct records_events *events, int top)
{
	struct hash_table *directories = &events->directories;
	bool each_has_one = events->count <= RECORDS_EVENTS_MAX;

	for (size_t i = 0; i < events->count && i < RECORDS_EVENTS_MAX; i++) {
		const struct records_event *event = &events->first[i];
		if (events->count <= RECORDS_EVENTS_MAX)
			each_has_one &= event->path && touch(top, event->path, event->mtime);
		free(event->path);
	}
	for (struct hash_link *link = nullptr;
	     !each_has_one && (link = hash_table_next(directories, link));)
		touch_directory(top, HASH_ENTRY(link, struct directory, link)->path);
	hash_table_free_all(directories, offsetof(struct directory, link));
	events->count = 0;
}
