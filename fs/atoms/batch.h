/*
 * The ioctls behind `protofs put --lines`, `cat --all` and `revert`, on atoms/by-name. BATCH_PUT
 * takes paths. The others take the names of one directory, which may lie below, or in a snapshot.
 * Each handles the first records of a call, and returns how many in COUNT. It fails only if the very
 * first one fails, so the caller learns of an error when it continues.
 */
#ifndef PROTOFS_FS_ATOMS_BATCH_H
#define PROTOFS_FS_ATOMS_BATCH_H

#include <sys/ioctl.h>

#include "engine/engine.h"

struct fs_request;

/* An ioctl carries less than 16 KiB. */
constexpr int BATCH_ITEMS_MAX = 64;
constexpr int BATCH_DATA_SIZE = 13600;

enum batch_state {
	BATCH_ABSENT,  /* the name is gone, or has no atom yet */
	BATCH_LOST,    /* its atom is missing or corrupt */
	BATCH_POINTER, /* the caller must read the atom itself */
	BATCH_WHOLE,
	BATCH_PRIVATE,   /* its mode may exclude the caller, who must open the record instead */
	BATCH_UNCHANGED, /* as BATCH_WHOLE, and BATCH_PUT has found those contents there */
};

/* The payload of an item that stands for a record without its contents. It is not aligned. */
struct batch_attr {
	uint64_t inode_number, size; /* BATCH_PUT ignores these, and CTIME_NS */
	int64_t mtime_ns, ctime_ns;
	uint32_t mode, uid, gid, unused;
};

struct batch_call {
	uint32_t count, used; /* of ITEMS and of DATA */
	struct batch_item {
		struct engine_pointer pointer;
		uint64_t inode_number;              /* from a listing, to spare a lookup; or 0 */
		uint16_t name_at, payload_at, size; /* in DATA; a name ends with a NUL */
		uint8_t format, state;
	} items[BATCH_ITEMS_MAX];
	uint8_t data[BATCH_DATA_SIZE];
};

/*
 * Stores records, and sets the pointers. For root and the mount's owner. The state of an item says
 * what it holds: BATCH_WHOLE a payload and its format, or BATCH_POINTER an existing atom. The latter
 * may have a struct batch_attr. -EPERM that names another user or group, and the caller is not root.
 * The kernel does not learn of the change, so it raises no inotify event.
 */
#define BATCH_PUT _IOWR(0xb7, 0x74, struct batch_call)
/* Fills in the items, given their names. */
#define BATCH_GET _IOWR(0xb7, 0x75, struct batch_call)
/* The same, but each payload is a struct batch_attr. The state is BATCH_ABSENT, _LOST or _POINTER. */
#define BATCH_STAT _IOWR(0xb7, 0x7f, struct batch_call)

/* Why BATCH_PUT refuses NAME, or nullptr if it does not. */
const char *batch_name_problem(const char *name);
/* The same for each name in PATH, which is relative to atoms/by-name. */
const char *batch_path_problem(const char *path);
/* The format that a file at PATH would get. */
uint8_t batch_name_format(const char *path);
bool batch_serves(uint64_t id); /* whether that node takes the ioctls */
[[nodiscard]] int batch_serve(struct fs_request *request, unsigned command,
			      struct batch_call *call);

#endif
