/*
 * Verifies a sealed part whose table is damaged or missing, by the checksums that remain. A matching
 * checksum proves its bytes, whatever the state of the file that holds it. A mismatch alone proves
 * nothing, since the checksum itself may be damaged.
 *
 * A page is INTACT if it matches either half of its checksum in the table, the checksums of its
 * MiBs, or the checksum that one of its blocks implies (block_sums.h). Otherwise it is CORRUPT if
 *   - the disk cannot read it,
 *   - its blocks show that it had another checksum, or
 *   - matching checksums lie on both sides of its own, in the same sector of the table.
 * Any other page is UNKNOWN.
 */
#ifndef PROTOFS_ENGINE_PART_REMAINS_H
#define PROTOFS_ENGINE_PART_REMAINS_H

#include "engine/part/sealed.h"

enum page_verdict { PAGE_UNKNOWN, PAGE_INTACT, PAGE_CORRUPT };

struct remains_page {
	enum page_verdict verdict;
	struct hash checksum; /* as the table has it now; zero if it has none */
	bool matches;         /* CHECKSUM is that of the page */
};

/*
 * Feeds DATA, a part of SEGMENT, to the new SUMS, which give its start and its length. RET gets an
 * entry for each page, malloc'ed. -ENODATA the file is shorter; -ENOMEM; the disk's errors.
 */
[[nodiscard]] int remains_survey(struct disk *disk, const struct uuid *segment,
				 struct disk_file *data, struct part_checksums *sums,
				 struct remains_page **ret);

#endif
