/* The marker's note is the kernel's boot ID. */
#include "admin/export/resume.h"
#include "base/clock.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/uuid.h"
#include "store/unfinished.h"

static bool read_boot_id(char ret[static UUID_TEXT_LENGTH + 1])
{
	CLEANUP(fd_close) int fd = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);

	return fd >= 0 && read(fd, ret, UUID_TEXT_LENGTH) == UUID_TEXT_LENGTH;
}

int resume_begin(int top, uint64_t id, struct resume *ret, struct reterr *err)
{
	char note[UNFINISHED_NOTE_SIZE], boot[UUID_TEXT_LENGTH + 1] = "unknown";
	const bool knows_boot = read_boot_id(boot);

	*ret = (struct resume){.state = RESUME_FRESH, .marker = -1};
	(void)snprintf(ret->name, sizeof(ret->name), ".protofs-export-%016" PRIx64, id);
	const int marker = unfinished_lock(top, ret->name, nullptr);
	if (marker == -EBUSY)
		return reterr_set(err, marker, "the same export is already running");
	if (marker < 0)
		return 0;
	ret->marker = marker;
	if (unfinished_read(marker, note) == 0 && note[0])
		ret->state = knows_boot && strcmp(note, boot) == 0 ? RESUME_KILLED
								   : RESUME_REBOOTED;
	else if (unfinished_write(top, marker, boot) < 0)
		resume_end(ret, top);
	return 0;
}

bool resume_has_file(const struct resume *resume, int at, const struct export_entry *entry)
{
	const struct timespec mtime = clock_timespec_of(entry->attr.mtime_ns);
	struct stat st;

	return resume->state == RESUME_KILLED &&
	       fstatat(at, entry->name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
	       (st.st_mode & S_IFMT) == (entry->attr.mode & S_IFMT) &&
	       (!S_ISREG(st.st_mode) || (uint64_t)st.st_size == entry->attr.size) &&
	       st.st_mtim.tv_sec == mtime.tv_sec && st.st_mtim.tv_nsec == mtime.tv_nsec;
}

void resume_end(struct resume *resume, int top)
{
	if (resume->marker >= 0)
		(void)unlinkat(top, resume->name, 0);
	fd_close(&resume->marker);
}
