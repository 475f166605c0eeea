/*
 * Reads for a background download. They share the cache and its fetches with all other reads, so
 * that a block is fetched only once. READER is from cloud_reader_new().
 */
#ifndef PROTOFS_CLOUD_READ_DOWNLOAD_H
#define PROTOFS_CLOUD_READ_DOWNLOAD_H

#include "cloud/cloud.h"

/*
 * As READ. It keeps as many requests in flight as the cache's limit on concurrent fetches allows, but
 * only one while other reads need the remote.
 */
[[nodiscard]] int cloud_download_read(struct remote_reader *reader, const struct uuid *segment,
				      void *data, size_t size, uint64_t offset, size_t *ret,
				      struct reterr *err);
/* While a download runs, a cache with free space keeps each block, even if its disk is slow. */
void cloud_download_set_running(struct remote_reader *reader, bool running);
/* Drops the cached objects that lie within the first END bytes of SEGMENT. */
void cloud_download_release(struct remote_reader *reader, const struct uuid *segment, uint64_t end);

#endif
