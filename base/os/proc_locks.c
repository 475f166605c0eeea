/*
 * /proc/locks is consistent only within one read(2), which returns a page at most. The next read
 * resumes at a line number, and so skips a line for each earlier lock that was released meanwhile.
 * A lock thus counts as absent only after several scans, whose reads end at different lines.
 */
#include "base/os/proc_locks.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/sysmacros.h>

enum { READ_SIZE_MAX = 4096, READ_SIZE_MIN = 2048, READ_SIZE_STEP = 384 };

static bool matches(const char *line, pid_t process, dev_t device, uint64_t inode)
{
	unsigned major, minor;
	uint64_t number;
	int holder;

	if (sscanf(line, "%*s FLOCK %*s WRITE %d %x:%x:%" SCNu64, &holder, &major, &minor,
		   &number) != 4)
		return false;
	return holder == process && number == inode &&
	       (device == 0 || device == makedev(major, minor));
}

bool proc_locks_has_flock(pid_t process, dev_t device, uint64_t inode)
{
	char buffer[READ_SIZE_MAX], line[256];

	for (size_t size = READ_SIZE_MAX; size >= READ_SIZE_MIN; size -= READ_SIZE_STEP) {
		size_t total = 0;
		bool found = false;

		FILE *locks = fopen("/proc/locks", "re");
		if (!locks)
			return false;
		(void)setvbuf(locks, buffer, _IOFBF, size);
		while (!found && fgets(line, sizeof(line), locks)) {
			total += strlen(line);
			found = matches(line, process, device, inode);
		}
		(void)fclose(locks);
		if (found || total < READ_SIZE_MIN) /* one read has returned all of them */
			return found;
	}
	return false;
}
