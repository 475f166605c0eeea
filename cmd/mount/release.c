/* protofs release: uploads an unmounted store, and lets any machine claim its bucket. */
#include <stdlib.h>

#include "admin/target/target.h"
#include "cmd/common/args.h"
#include "cmd/maintenance/fsck.h"
#include "cmd/subcommand.h"
#include "process/log.h"
#include "store/attach/release.h"
#include "store/locate/locate.h"
#include "store/store.h"

struct release {
	const char *name;
	struct settings settings;
	bool repair;
};

static const struct command_option release_options[] = {
	{"repair", 0, nullptr, 0, "First repair a damaged store; fail if that would lose data",
	 FIELD(release, repair)},
	{},
};

static int repair(const char *name, struct reterr *err)
{
	char *path = nullptr;

	int r = locate_store(name, &path, err);
	if (r == 0)
		r = fsck_repair_lossless(path, err);
	free(path);
	return r;
}

static int release_main(int argc, char **argv)
{
	struct release release = {};
	struct reterr err = {};

	args_parse(&command_release, argc, argv, &release);
	int r = release.repair ? repair(release.name, &err) : 0;
	const bool damaged = r == -EBADMSG;
	if (r == 0)
		r = target_change_owner(release.name, &release.settings, release_locked, &err);
	if (r < 0)
		log_error("cannot release '%s': %s", release.name, store_why(&err, r));
	settings_done(&release.settings);
	return damaged ? EXIT_CODE_DAMAGED : exit_code_of(r);
}

const struct command command_release = {
	.name = "release",
	.summary = "upload everything, and let another machine claim",
	.usage = "STORE",
	.doc = "Upload the unmounted STORE, and release its bucket.\v"
	       "Any machine can then mount the bucket with -o claim. STORE is read-only until it "
	       "claims again. The exit status is 4 if another store has taken over.",
	.examples = {"release /srv/store", "release s3://bucket/data"},
	.options = release_options,
	.rows = ROWS_CONNECTION,
	.common = "credentials repair",
	.arguments = FIELD(release, name),
	.settings = FIELD(release, settings),
	.run = release_main,
};
