/* Writes to .ctl/scrub of a mount, or to the records of an unmounted store. */
#include "admin/target/scrub.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/target/mount.h"
#include "base/fd.h"
#include "engine/damage.h"
#include "fs/scrub/record.h"
#include "store/locate/locate.h"
#include "store/store.h"

enum { COMMAND_SIZE = 128 };

static const char control[] = ".ctl/scrub";

MUST_CHECK static int send_command(struct target *target, const char *command)
{
	CLEANUP(fd_close)
	int fd = openat(target_mount_of(target)->top, control, O_WRONLY | O_CLOEXEC);

	return fd < 0 ? -errno : fd_write(fd, command, strlen(command));
}

bool target_scrub_repair(struct target *target, const struct segment_range *range)
{
	char command[COMMAND_SIZE], uuid[UUID_TEXT_LENGTH + 1];

	(void)snprintf(command, sizeof(command), "repair %s %" PRIu64 " %" PRIu64,
		       uuid_format(&range->segment, uuid), range->from, range->to);
	return target->ops->mounted && send_command(target, command) == 0;
}

/* The store's shared lock excludes writers, and a lock on its directory excludes other scrubs. */
MUST_CHECK static int record_direct(struct engine *e, const char *store, uint64_t verified,
				    uint64_t repaired, struct reterr *err)
{
	CLEANUP(fd_close) int fd = open(store, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	struct scrub_record record;
	struct stat st;

	if (fd < 0 || fstat(fd, &st) < 0 || flock(fd, LOCK_EX | LOCK_NB) < 0)
		return reterr_set(err, -errno, "%s", strerror(errno));
	if (st.st_uid != geteuid())
		return 0; /* the owner could not read the new files */
	scrub_record_load(store, &record);
	scrub_record_command(&record, e, verified, repaired);
	int r = engine_damage_keep(e, err);
	return r < 0 ? r : scrub_record_save(store, &record, err);
}

int target_scrub_record(struct target *target, uint64_t verified, uint64_t repaired,
			struct reterr *err)
{
	char command[COMMAND_SIZE], *store = NULL;
	int r;

	if (target->ops->mounted) {
		(void)snprintf(command, sizeof(command), "done %" PRIu64 " %" PRIu64, verified,
			       repaired);
		r = send_command(target, command);
		if (r < 0)
			r = target_mount_failed(target_mount_of(target), r, control, err);
	} else {
		r = locate_store(target->path, &store, err);
		if (r == 0)
			r = record_direct(target_direct_store(target)->engine, store, verified,
					  repaired, err);
		free(store);
	}
	return r == -EROFS || r == -ENOENT || r == -EACCES ? 0 : r;
}
