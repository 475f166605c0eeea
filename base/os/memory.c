/* Reads the kernel's memory accounting. */
#include "base/os/memory.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "base/attr.h"
#include "base/compare.h"
#include "base/text/decimal.h"

static const struct hierarchy {
	const char *marker; /* precedes the cgroup's path in /proc/self/cgroup */
	const char *mount;
	const char *limit, *throttle, *usage; /* files; THROTTLE is optional */
	const char *active, *inactive;        /* the page cache in memory.stat */
} hierarchies[] = {
	{"0::", "/sys/fs/cgroup", "memory.max", "memory.high", "memory.current", "active_file ",
	 "inactive_file "},
	{":memory:", "/sys/fs/cgroup/memory", "memory.limit_in_bytes", nullptr,
	 "memory.usage_in_bytes", "total_active_file ", "total_inactive_file "},
};

static FILE *open_in(const char *dir, const char *name)
{
	char path[PATH_MAX];
	const int length = snprintf(path, sizeof(path), "%s/%s", dir, name);

	return length > 0 && length < PATH_MAX ? fopen(path, "re") : nullptr;
}

/* Returns the number after KEY at the start of a line, or FALLBACK. */
static uint64_t read_number(const char *dir, const char *name, const char *key, uint64_t fallback)
{
	FILE *file = open_in(dir, name);
	char line[128];
	bool found = false;
	uint64_t number;

	if (!file)
		return fallback;
	while (!found && fgets(line, sizeof(line), file))
		found = strncmp(line, key, strlen(key)) == 0;
	(void)fclose(file);
	if (!found)
		return fallback;
	const char *digits = line + strlen(key);
	digits += strspn(digits, " ");
	return decimal_take_digits(&digits, &number) == 0 ? number : fallback;
}

static uint64_t left_in_cgroup(const struct hierarchy *h, const char *dir)
{
	uint64_t limit = read_number(dir, h->limit, "", UINT64_MAX);

	if (h->throttle)
		limit = min_u64(limit, read_number(dir, h->throttle, "", UINT64_MAX));
	if (limit > INT64_MAX / 2) /* v1 shows "no limit" as nearly INT64_MAX */
		return UINT64_MAX;
	uint64_t used = read_number(dir, h->usage, "", limit);
	used -= min_u64(used, read_number(dir, "memory.stat", h->active, 0));
	used -= min_u64(used, read_number(dir, "memory.stat", h->inactive, 0));
	return limit - min_u64(limit, used);
}

/* Skips missing directories, since a container may have its own cgroup mounted at the top. */
static uint64_t left_in_hierarchy(const struct hierarchy *h, const char *root, const char *cgroup)
{
	char dir[PATH_MAX];
	uint64_t left = UINT64_MAX;
	const int length = snprintf(dir, sizeof(dir), "%s%s%s", root, h->mount, cgroup);

	if (length < 0 || length >= PATH_MAX)
		return 0;
	char *top = dir + strlen(root) + strlen(h->mount);
	for (char *end = top + strcspn(top, "\n"); end; end = strrchr(top, '/')) {
		*end = '\0';
		left = min_u64(left, left_in_cgroup(h, dir));
	}
	return left;
}

uint64_t memory_available_below(const char *root)
{
	uint64_t left = read_number(root, "proc/meminfo", "MemAvailable:", 0) * 1024;
	FILE *file = open_in(root, "proc/self/cgroup");
	char line[PATH_MAX];

	if (!file)
		return left;
	while (fgets(line, sizeof(line), file)) {
		for (size_t i = 0; i < ARRAY_SIZE(hierarchies); i++) {
			const struct hierarchy *h = &hierarchies[i];
			const char *at = strstr(line, h->marker);
			if (at)
				left = min_u64(left,
					       left_in_hierarchy(h, root, at + strlen(h->marker)));
		}
	}
	(void)fclose(file);
	return left;
}

uint64_t memory_available(void)
{
	return memory_available_below("");
}
