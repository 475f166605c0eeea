/* The marker (store/unfinished.h) that lets a killed export into a directory be repeated. */
#ifndef PROTOFS_ADMIN_EXPORT_RESUME_H
#define PROTOFS_ADMIN_EXPORT_RESUME_H

#include <sys/stat.h>

#include "admin/export/entry.h"

/* The mode of a directory until it is complete. No user gives one this mode. */
#define RESUME_DIRECTORY_MODE (S_ISVTX | S_IRWXU)

enum resume_state {
	RESUME_FRESH,
	RESUME_KILLED,   /* the files of the last attempt are whole */
	RESUME_REBOOTED, /* they were never flushed */
};

struct resume {
	enum resume_state state;
	int marker; /* -1: none */
	char name[48];
};

/* Marks TOP for the export ID, unless it takes no new file. -EBUSY that export is running. */
[[nodiscard]] int resume_begin(int top, uint64_t id, struct resume *ret, struct reterr *err);
/* Whether the last attempt has written ENTRY to the directory AT. */
bool resume_has_file(const struct resume *resume, int at, const struct export_entry *entry);
/* Removes the marker, if there is one. */
void resume_end(struct resume *resume, int top);

#endif
