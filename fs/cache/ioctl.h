/*
 * The ioctl behind `protofs cache`. The owner of a mount, or root, sends it to the top directory.
 * With the option idmap that gives -EACCES, and they send it to .ctl/.
 */
#ifndef PROTOFS_FS_CACHE_IOCTL_H
#define PROTOFS_FS_CACHE_IOCTL_H

#include <stdint.h>
#include <sys/ioctl.h>

constexpr int CACHE_PATH_SIZE = 4096;
constexpr int CACHE_WHY_SIZE = 512;

enum cache_action {
	CACHE_STATUS,
	CACHE_PIN, /* downloads nothing. What is already on the disk is safe when it returns */
	CACHE_UNPIN,
	CACHE_EVICT,  /* with a BATCH other than 0: not PATH, but all that is selected for it */
	CACHE_LIST,   /* replaces PATH by the pin that sorts after it; "" is both start and end */
	CACHE_SELECT, /* adds PATH to BATCH, and reports nothing */
};

enum cache_uploaded {
	CACHE_UPLOADED_UNKNOWN, /* this mount does not upload */
	CACHE_UPLOADED_NO,
	CACHE_UPLOADED_DATA, /* but some metadata of the filesystem is not, perhaps of these files */
	CACHE_UPLOADED_YES,
};

enum cache_pinned { CACHE_PINNED_NO, CACHE_PINNED_ABOVE, CACHE_PINNED_ITSELF };

struct cache_report {
	uint64_t files;
	uint64_t local, cached, remote; /* bytes: in parts; else in the cache; else in the bucket */
	uint64_t pending;               /* those of LOCAL that are not known to be uploaded */
	uint64_t used_ns;  /* the last use of the part that eviction would take first; 0: none */
	uint32_t uploaded; /* enum cache_uploaded */
	uint32_t pinned;   /* enum cache_pinned */
};

struct cache_call {
	uint32_t action; /* enum cache_action */
	int32_t result;  /* 0 or -errno: a failed ioctl could not return WHY */
	union {
		uint64_t batch;             /* in: chosen at random */
		struct cache_report report; /* out: of PATH, after the action */
	};
	char path[CACHE_PATH_SIZE]; /* as for tree_resolve() */
	char why[CACHE_WHY_SIZE];
};

#define CACHE_CALL _IOWR(0xb7, 0x78, struct cache_call)

#endif
