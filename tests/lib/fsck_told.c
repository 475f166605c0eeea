/* Runs fsck and captures its findings. */
#include "tests/lib/fsck_told.h"

#include <check.h>
#include <stdio.h>
#include <string.h>

char fsck_told[64 << 10];

static void note(void *, const struct reterr *finding, bool fixed)
{
	size_t used = strlen(fsck_told);
	(void)snprintf(fsck_told + used, sizeof(fsck_told) - used, "%s%s\n", fixed ? "fixed: " : "",
		       finding->text);
}

static struct engine_fsck_result run(struct disk *disk, struct engine_fsck_options options)
{
	struct engine_fsck_result result;
	struct reterr err = {};

	options.found = note;
	fsck_told[0] = '\0';
	int r = engine_fsck(disk, &options, &result, &err);
	ck_assert_msg(r == 0, "fsck: %d %s\n%s", r, err.text, fsck_told);
	return result;
}

struct engine_fsck_result fsck_telling(struct disk *disk, bool deep, bool repair)
{
	return run(disk, (struct engine_fsck_options){.deep = deep, .repair = repair});
}

struct engine_fsck_result fsck_allowing_loss(struct disk *disk)
{
	return run(disk, (struct engine_fsck_options){.repair = true, .allow_data_loss = true});
}
