/* Makes the bucket's data local: in the background of a mount, or at once for a command. */
#ifndef PROTOFS_STORE_REMOTE_DOWNLOADER_H
#define PROTOFS_STORE_REMOTE_DOWNLOADER_H

#include "base/reterr.h"

struct cloud_status;
struct downloader;
struct store_cloud;

/* Downloads all that is not local, in the calling thread, and shows its progress. */
[[nodiscard]] int downloader_run(struct store_cloud *cloud, struct reterr *err);
/*
 * Starts the thread, if the store has inherited segments, and either uploads or is a member that does
 * not evict. Call it after store_cloud_start() and store_cloud_start_tier().
 */
[[nodiscard]] int downloader_start(struct store_cloud *cloud, struct reterr *err);

/* The rest accept nullptr. */
void downloader_status(const struct downloader *downloader, struct cloud_status *ret);
/* No further request begins. Does not wait. */
void downloader_cancel(struct downloader *downloader);
/* Waits for the request in flight: stop the reader first. */
void downloader_free(struct downloader *downloader);

#endif
