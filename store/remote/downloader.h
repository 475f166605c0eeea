/* The thread with which a bucket's owner makes its inherited segments local. */
#ifndef PROTOFS_STORE_REMOTE_DOWNLOADER_H
#define PROTOFS_STORE_REMOTE_DOWNLOADER_H

#include "base/attr.h"
#include "base/reterr.h"

struct cloud_status;
struct downloader;
struct store_cloud;

/* After store_cloud_start(). Does nothing unless the store uploads, and has inherited segments. */
MUST_CHECK int downloader_start(struct store_cloud *cloud, struct reterr *err);

/* The rest accept NULL. */
void downloader_status(const struct downloader *downloader, struct cloud_status *ret);
/* No further request begins. Does not wait. */
void downloader_cancel(struct downloader *downloader);
/* Waits for the request in flight: stop the reader first. */
void downloader_free(struct downloader *downloader);

#endif
