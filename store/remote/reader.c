/* The engine's remote reader: connects on first use, and explains missing objects. */
#include <errno.h>

#include "base/thread/waiting.h"
#include "cloud/attach/attach.h"
#include "store/remote/private.h"

static struct store_cloud *cloud_of(struct remote_reader *reader)
{
	return (struct store_cloud *)reader;
}

int store_cloud_check_bucket(struct block_store *remote, const char *store, struct reterr *err)
{
	struct attach_store self = {.role = ATTACH_WRITER};

	const int r = store ? lineage_load_intact(store, &self.lineage, err) : 0;
	return r < 0 ? r : attach_identify(remote, &self, REFUSE_EMPTY, err);
}

/* Reports a stranger, since a file's reader gets only EIO. */
static int check_bucket(struct store_cloud *cloud, struct reterr *err)
{
	const struct store_cloud_options *options = &cloud->options;

	const int r = store_cloud_check_bucket(cloud->remote, options->store, err);
	if (r == -EROFS && options->report && !atomic_exchange(&cloud->reported_stranger, true))
		options->report(options->report_arg, err);
	return r;
}

int store_cloud_classify_missing(struct store_cloud *cloud, const struct uuid *segment, int r,
				 struct reterr *err)
{
	struct reterr why = {};

	if (r != -ENOENT || !cloud->options.in_cloud)
		return r;
	r = check_bucket(cloud, &why);
	if (r == 0)
		r = cloud_is_removed(cloud->remote, segment, &why);
	if (r < 0)
		return reterr_set(err, r == -ECANCELED ? r : -EIO, "%s", why.text);
	if (r > 0)
		return reterr_set(err, -EIO,
				  "the bucket's owner has removed these bytes since this clone was "
				  "made or updated: `protofs mount -o follow` keeps it up to date");
	return -ENOENT;
}

static int reader_read(struct remote_reader *reader, const struct uuid *segment, void *data,
		       size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct store_cloud *cloud = cloud_of(reader);
	waiting_begin();
	int r = store_cloud_connect(cloud, err);
	if (r == 0)
		r = cloud->blocks->ops->read(cloud->blocks, segment, data, size, offset, ret, err);
	corruption_note(&cloud->corruption, segment, offset, size, r, err);
	return store_cloud_classify_missing(cloud, segment, r, err);
}

static int reader_read_unverified(struct remote_reader *reader, const struct uuid *segment,
				  void *data, size_t size, uint64_t offset, size_t *ret,
				  struct reterr *err)
{
	struct store_cloud *cloud = cloud_of(reader);
	waiting_begin();
	int r = store_cloud_connect(cloud, err);
	if (r == 0)
		r = cloud->blocks->ops->read_unverified(cloud->blocks, segment, data, size, offset,
							ret, err);
	return store_cloud_classify_missing(cloud, segment, r, err);
}

static int reader_read_exact(struct remote_reader *reader, const struct uuid *segment,
			     bool unverified, void *data, size_t size, uint64_t offset, size_t *ret,
			     struct reterr *err)
{
	struct store_cloud *cloud = cloud_of(reader);
	waiting_begin();
	int r = store_cloud_connect(cloud, err);
	if (r == 0)
		r = cloud->blocks->ops->optional.read_exact(cloud->blocks, segment, unverified,
							    data, size, offset, ret, err);
	if (!unverified)
		corruption_note(&cloud->corruption, segment, offset, size, r, err);
	return store_cloud_classify_missing(cloud, segment, r, err);
}

/* Connecting may wait, so it is left to the first read. */
static void reader_prefetch(struct remote_reader *reader, const struct remote_extent *extent)
{
	struct store_cloud *cloud = cloud_of(reader);

	if (atomic_load(&cloud->connected))
		cloud->blocks->ops->optional.prefetch(cloud->blocks, extent);
}

static struct remote_window reader_window(struct remote_reader *reader, uint64_t served,
					  unsigned streams)
{
	struct store_cloud *cloud = cloud_of(reader);

	if (!atomic_load(&cloud->connected))
		return (struct remote_window){};
	return cloud->blocks->ops->optional.window(cloud->blocks, served, streams);
}

static int reader_frame_before(struct remote_reader *reader, const struct uuid *segment,
			       uint64_t offset, uint64_t *ret, struct reterr *err)
{
	struct store_cloud *cloud = cloud_of(reader);
	waiting_begin();
	int r = store_cloud_connect(cloud, err);
	return r < 0 ? r
		     : cloud->blocks->ops->frame_before(cloud->blocks, segment, offset, ret, err);
}

static size_t reader_boundaries(struct remote_reader *reader, const struct remote_frames *wanted,
				uint64_t *offsets, size_t count)
{
	struct store_cloud *cloud = cloud_of(reader);
	struct reterr err = {}; /* the read of the headers reports it */

	if (wanted->may_fetch)
		waiting_begin();
	if (wanted->may_fetch ? store_cloud_connect(cloud, &err) < 0
			      : !atomic_load(&cloud->connected))
		return 0;
	return cloud->blocks->ops->optional.boundaries(cloud->blocks, wanted, offsets, count);
}

static int reader_next_piece(struct remote_reader *reader, const struct uuid *segment,
			     uint64_t offset, uint64_t *ret, struct reterr *err)
{
	struct store_cloud *cloud = cloud_of(reader);
	waiting_begin();
	int r = store_cloud_connect(cloud, err);
	return r < 0 ? r
		     : cloud->blocks->ops->optional.next_piece(cloud->blocks, segment, offset, ret,
							       err);
}

/* Stops the backend first, so that a hung fetch releases the readers that wait for it. */
static void reader_stop(struct remote_reader *reader)
{
	struct store_cloud *cloud = cloud_of(reader);

	atomic_store(&cloud->stopping, true);
	mutex_lock(&cloud->connecting);
	bool connected = atomic_load(&cloud->connected);
	mutex_unlock(&cloud->connecting);
	if (!connected)
		return;
	block_store_stop(cloud->remote);
	block_cache_stop(cloud->cache);
	cloud->blocks->ops->stop(cloud->blocks);
}

const struct remote_reader_ops store_cloud_reader_ops = {
	.read = reader_read,
	.frame_before = reader_frame_before,
	.stop = reader_stop,
	.optional = {.read_unverified = reader_read_unverified,
		     .next_piece = reader_next_piece,
		     .prefetch = reader_prefetch,
		     .window = reader_window,
		     .read_exact = reader_read_exact,
		     .boundaries = reader_boundaries},
};

struct remote_reader *store_cloud_reader(struct store_cloud *cloud)
{
	return &cloud->reader;
}
