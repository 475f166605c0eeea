/* Creates and removes a test's temporary directory. */
#include "tests/lib/temp_dir.h"

#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/invariant.h"

void temp_dir_make(char path[static TEMP_DIR_SIZE])
{
	(void)snprintf(path, TEMP_DIR_SIZE, "/tmp/protofs-test-XXXXXX");
	invariant(mkdtemp(path));
}

static int remove_one(const char *path, const struct stat *, int, struct FTW *)
{
	return remove(path);
}

void temp_dir_remove(const char *path)
{
	(void)nftw(path, remove_one, 8, FTW_DEPTH | FTW_PHYS);
}
