/*
 * /proc/locks is consistent only within one read(2), which returns a page at most. The next read
 * resumes at a line number, and so skips a line for each earlier lock that was released meanwhile.
 * A lock thus counts as absent only after several scans, whose reads end at different lines.
 */
#include "base/os/proc_locks.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

constexpr int READ_SIZE_MAX = 4096;
constexpr int READ_SIZE_MIN = 2048;
constexpr int READ_SIZE_STEP = 384;

/* The zero value of each member but INODE matches all. */
struct query {
	pid_t process;
	dev_t device;
	uint64_t inode;
	bool is_exclusive;
};

/* The holder of the lock in LINE, or 0 if it does not match. */
static pid_t match(const char *line, const struct query *query)
{
	unsigned major, minor;
	uint64_t number;
	char mode[8];
	int holder;

	if (sscanf(line, "%*s FLOCK %*s %7s %d %x:%x:%" SCNu64, mode, &holder, &major, &minor,
		   &number) != 5)
		return 0;
	const bool matches = holder > 0 && number == query->inode &&
			     (query->process == 0 || query->process == holder) &&
			     (query->device == 0 || query->device == makedev(major, minor)) &&
			     (!query->is_exclusive || strcmp(mode, "WRITE") == 0);
	return matches ? holder : 0;
}

static pid_t find(const struct query *query)
{
	char buffer[READ_SIZE_MAX], line[256];

	for (size_t size = READ_SIZE_MAX; size >= READ_SIZE_MIN; size -= READ_SIZE_STEP) {
		size_t total = 0;
		pid_t found = 0;

		FILE *locks = fopen("/proc/locks", "re");
		if (!locks)
			return 0;
		(void)setvbuf(locks, buffer, _IOFBF, size);
		while (!found && fgets(line, sizeof(line), locks)) {
			total += strlen(line);
			found = match(line, query);
		}
		(void)fclose(locks);
		if (found || total < READ_SIZE_MIN) /* one read has returned all of them */
			return found;
	}
	return 0;
}

bool proc_locks_has_flock(pid_t process, dev_t device, uint64_t inode)
{
	return process > 0 && find(&(struct query){process, device, inode, true}) > 0;
}

pid_t proc_locks_holder(int fd, pid_t likely)
{
	struct stat st;

	if (fstat(fd, &st) < 0)
		return 0;
	/* On btrfs and overlayfs, fstat(2) reports another device than /proc/locks. */
	if (likely > 0 && find(&(struct query){.process = likely, .inode = st.st_ino}) > 0)
		return likely;
	return find(&(struct query){.device = st.st_dev, .inode = st.st_ino});
}
