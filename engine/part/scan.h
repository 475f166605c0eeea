/* Scans an open part to find its committed bytes. */
#ifndef PROTOFS_ENGINE_PART_SCAN_H
#define PROTOFS_ENGINE_PART_SCAN_H

#include "engine/disk.h"
#include "engine/part/intent.h"

/* Acknowledged bytes [FROM, TO) of the segment that are corrupt, or have lost their entries. */
struct part_gap {
	uint64_t from, to;
	uint64_t position;           /* of what is left of them in the file */
	const struct hash *checksum; /* nullptr without an entry */
	bool unreadable;
};

struct part_scan {
	/* in */
	struct disk_file *file;
	struct part_geometry geometry;
	struct uuid segment;
	uint64_t start;
	uint64_t limit; /* where the next part starts: entries from there on are ignored; UINT64_MAX none */
	/* Optional. Receives the valid bytes in order; an error ends the scan. */
	int (*bytes)(void *arg, const void *data, size_t size);
	/*
	 * Optional. With it, the scan passes over damage whose end is known, and LENGTH includes
	 * those gaps. An error ends the scan.
	 */
	int (*gap)(void *arg, const struct part_scan *scan, const struct part_gap *gap);
	void *arg;
	/* out */
	uint64_t length;    /* valid bytes from the part's start */
	uint32_t entries;   /* valid ones */
	uint32_t epoch;     /* of the last valid one */
	uint64_t last_from; /* where in the part the last valid one begins */
	bool damaged;       /* the first invalid entry was acknowledged: a later one exists */
	bool unreadable;    /* if damaged: a read failed, possibly of the last entry */
	uint64_t later_end; /* if damaged: the length that later entries cover */
	uint64_t torn_end;  /* where in the segment the first invalid entry ends; 0 unknown */
	bool copy_damaged;  /* an acknowledged entry was valid in only one copy */
	bool has_intent;    /* an entry has announced the intent log */
	bool unplaced;      /* the data area lacks some of LOGGED */
	struct intent_map logged;
};

/* 0 also when torn or damaged; -errno of the disk; -ENOMEM. */
[[nodiscard]] int part_scan(struct part_scan *scan);

#endif
