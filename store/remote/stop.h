/* What a daemon needs to upload its backlog after the unmount. */
#ifndef PROTOFS_STORE_REMOTE_STOP_H
#define PROTOFS_STORE_REMOTE_STOP_H

struct store_cloud;
struct uploader;

/*
 * When the mount stops serving, all requests to the bucket are cancelled for good, unless STAYS_OPEN
 * returns true. Its owner must then bound them with store_cloud_cancel().
 */
void store_cloud_on_stop(struct store_cloud *cloud, bool (*stays_open)(void *arg), void *arg);
/* Fails all current and later requests with -ECANCELED. Any thread. */
void store_cloud_cancel(struct store_cloud *cloud);

/* nullptr if CLOUD is nullptr, only reads, or still waits for its properties. */
struct uploader *store_cloud_uploader(struct store_cloud *cloud);

#endif
