/* The steps of a restore: import the segments, check that they form whole files, publish the root. */
#include "admin/backup/restore.h"

#include <errno.h>
#include <string.h>

#include "admin/backup/restore_loss.h"
#include "engine/damage.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/store.h"

struct restore {
	struct restore_from *from;
	struct engine *engine;
	struct restore_result result;
	uint64_t total;
	struct reterr failure; /* of the first segment that could not be imported */
};

/* ---- Segments ------------------------------------------------------------------------------- */

static int add_size(void *arg, const struct uuid *segment, uint64_t size)
{
	struct restore *restore = arg;
	(void)segment;
	restore->total += size;
	return 0;
}

/* Continues after a bad segment of the tree, since naming its files needs the other segments. */
static int import_segment(void *arg, const struct uuid *segment, uint64_t size)
{
	struct restore *restore = arg;
	char uuid[UUID_TEXT_LENGTH + 1];
	struct reterr cause = {0};
	uint64_t bytes = 0, unverified = 0;

	(void)size;
	int r = restore->from->ops->import(restore->from, restore->engine, segment, &bytes,
					   &unverified, &cause);
	if (r == 0) {
		restore->result.segments += bytes > 0;
		restore->result.has_atoms |= bytes > 0 && !uuid_is_ordered(segment);
		restore->result.bytes += bytes;
		restore->result.unverified += unverified;
		return 0;
	}
	if (restore->failure.code == 0)
		(void)reterr_set(&restore->failure, r, "segment %s: %.400s",
				 uuid_format(segment, uuid), store_why(&cause, r));
	return uuid_is_ordered(segment) && (r == -ENOENT || r == -ENODATA || r == -EBADMSG) ? 0 : r;
}

/* ---- The whole ------------------------------------------------------------------------------ */

static int import_all(struct restore *restore, struct reterr *err)
{
	struct restore_from *from = restore->from;

	int r = from->ops->list(from, add_size, restore, err);
	progress_begin("restoring", restore->total);
	if (r == 0)
		r = from->ops->list(from, import_segment, restore, err);
	progress_end();
	if (r == 0 && restore->failure.code)
		restore_loss_name_absent(from, restore->engine);
	if (restore->failure.code)
		return reterr_set(err, restore->failure.code, "%s", restore->failure.text);
	if (r == 0 && restore->result.segments == 0 && from->time_ns == 0)
		return reterr_set(
			err, -ENOENT,
			"it holds no segment. A copy of a mount that had only files needs no "
			"restore: copy it into a new mount");
	return r;
}

static int check_files(const struct restore *restore, struct reterr *err)
{
	struct reterr why = {0};

	int r = restore_loss_name(restore->from, restore->engine, &why);
	if (r < 0)
		return reterr_set(err, r, "%s", why.text);
	if (r > 0 && !restore->from->options.accept)
		return reterr_set(err, -ENODATA, "%.400s; --allow-data-loss restores what exists",
				  why.text);
	if (r > 0)
		log_warning("%s", why.text);
	return r > 0 || engine_damage_bytes(restore->engine, ENGINE_DAMAGE_LOST) > 0
		       ? restore_loss_accept(restore->engine, err)
		       : 0;
}

static int publish_root(struct restore *restore, struct engine_root *root, struct reterr *err)
{
	struct reterr cause = {0};

	int r = restore_loss_choose_root(restore->from, restore->engine, root, err);
	restore->result.has_root = r > 0;
	if (r <= 0)
		return r;
	r = engine_root_publish(restore->engine, ENGINE_ROOT_EXPECT_ANY, &root->pointer,
				root->payload, root->payload_size, NULL, &cause);
	return r < 0 ? reterr_set(err, r, "its root: %s", store_why(&cause, r)) : 0;
}

int restore_run(struct restore_from *from, struct engine *e, struct restore_result *ret,
		struct reterr *err)
{
	struct restore restore = {.from = from, .engine = e};
	struct engine_root root;

	int r = from->ops->root(from, &root, err);
	if (r < 0 && r != -ENOENT)
		return r;
	restore.result.has_root = r == 0;
	r = import_all(&restore, err);
	if (r == 0)
		r = check_files(&restore, err);
	if (r == 0 && restore.result.has_root)
		r = publish_root(&restore, &root, err);
	if (r == 0)
		*ret = restore.result;
	return r;
}
