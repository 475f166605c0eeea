/* The stop of a mount with the option `claim`. Both steps are bounded as the final upload is. */
#ifndef PROTOFS_DAEMON_STOP_FINAL_RELEASE_H
#define PROTOFS_DAEMON_STOP_FINAL_RELEASE_H

#include "daemon/stop/final_upload.h"

/* Instead of final_upload_run(). RET_OBSTACLE says what forbids a release; its code is 0 otherwise. */
void final_release_upload(struct final_upload *upload, struct reterr *ret_obstacle);
/* Once the engine is closed: releases the bucket, or says why not, in the log and in BACKLOG. */
void final_release(struct final_upload *upload, const struct reterr *obstacle,
		   struct backlog *backlog);

#endif
