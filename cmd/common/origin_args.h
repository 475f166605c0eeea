/* The arguments of the commands that read a store, a bucket or a backup without mounting it. */
#ifndef PROTOFS_CMD_COMMON_ORIGIN_ARGS_H
#define PROTOFS_CMD_COMMON_ORIGIN_ARGS_H

#include "admin/export/source.h"
#include "admin/target/backlog.h"
#include "cmd/common/key_args.h"
#include "store/locate/locate.h"

/* The parser fills NAME, SETTINGS, KEYS, and the time and snapshot of ORIGIN. */
struct origin_args {
	const char *name;
	struct settings settings;
	struct key_args keys;
	struct export_origin origin;
	struct location at;          /* unless NAME is a URL */
	struct backlogs backlogs;    /* until the open, */
	enum backlog_state backlog;  /* which picks one */
	char snapshot[NAME_MAX + 1]; /* the one that --at has chosen, or empty */
};

/* Completes ORIGIN. May prompt for a passphrase. -EBUSY the store is mounted. */
[[nodiscard]] int origin_args_choose(struct origin_args *args, struct reterr *err);
/* Then opens the chosen state, as export_source_open() does. */
[[nodiscard]] int origin_args_open(struct origin_args *args, struct export_source *source,
				   struct reterr *err);
/* Without the owner's store, only the time of SOURCE tells the user whether changes are missing. */
void origin_args_warn_of_lag(const struct origin_args *args, const struct export_source *source);
void origin_args_done(struct origin_args *args);

#endif
