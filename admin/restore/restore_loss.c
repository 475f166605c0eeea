/* The losses of a restore or a clone: files, changes and the root. */
#include "admin/restore/restore_loss.h"

#include <errno.h>
#include <inttypes.h>
#include <unistd.h>

#include "codec/text.h"
#include "engine/compact.h"
#include "engine/damage.h"
#include "fs/collect/name_damage.h"
#include "fs/pack/import.h"
#include "fs/pack/record.h"
#include "fs/posix/view_top.h"
#include "process/log.h"
#include "store/remote/properties.h"
#include "store/store.h"
#include "tree/layout.h"
#include "tree/loss.h"
#include "tree/owners.h"

/* ---- Files ---- */

struct naming {
	const struct restore_from *from;
	uint64_t paths;
	bool is_partial;    /* the original was only partly restored */
	struct reterr loss; /* the first one that replay reported */
};

static int log_lost(void *arg, const struct tree_owner *owner)
{
	struct naming *naming = arg;

	naming->paths++;
	if (naming->from->options.accept)
		log_warning("not restored: %s", owner->text);
	else
		log_error("cannot restore %s", owner->text);
	return 0;
}

static int log_lost_earlier(void *, const struct tree_owner *owner)
{
	log_warning("already lost in the original: %s", owner->text);
	return 0;
}

static void log_change(void *, const char *line)
{
	log_warning("%s", line);
}

static void note_first_event(void *arg, const struct reterr *event)
{
	struct naming *naming = arg;

	if (naming->loss.code == 0)
		naming->loss = *event;
}

/* Logs the files whose data lies in absent segments, or beyond the ends of segments. */
static void name_absent(const struct restore_from *from, struct engine *e)
{
	const struct tree_options options = {.no_flusher = true, .assume_data = true};
	CLEANUP(segment_ranges_done) struct segment_ranges missing = {};
	struct naming naming = {.from = from};
	struct tree *tree = nullptr;

	if (tree_open(e, &options, nullptr, &tree) < 0 || tree_missing_ranges(tree, &missing) < 0 ||
	    tree_owners(tree, &missing, log_lost, &naming) < 0)
		log_warning("cannot list all affected files");
	(void)tree_close(tree, nullptr); /* it was only read */
}

static int log_unverified(void *, const struct tree_owner *owner)
{
	log_warning("unverified: %s", owner->text);
	return 0;
}

int restore_loss_name_unverified(const struct restore_from *from, struct tree *tree)
{
	/* The search reads the view, and so may add to the set. */
	CLEANUP(segment_ranges_done) struct segment_ranges unverified = {};

	const int r = segment_ranges_add_all(&unverified, &from->unverified);
	return r < 0 ? r : tree_owners(tree, &unverified, log_unverified, nullptr);
}

/* ---- The whole ---- */

static int name_owners(struct naming *naming, struct engine *e, struct tree *tree)
{
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {};

	int r = engine_damage_list(e, ENGINE_DAMAGE_LOST, &lost);
	if (r == 0)
		r = segment_ranges_remove_all(&lost, &naming->from->accepted);
	if (r == 0)
		r = name_damage_owners(e, tree, &naming->from->accepted, log_lost_earlier, nullptr);
	if (r == 0)
		r = name_damage_owners(e, tree, &lost, log_lost, naming);
	return r < 0 ? r : restore_loss_name_unverified(naming->from, tree);
}

bool restore_loss_is_partial(struct tree *tree)
{
	struct reterr why = {};

	const int r = tree_is_damaged(tree) ? 0 : import_check_complete(tree, &why);
	if (r == -EINPROGRESS)
		log_warning(
			"the original was only partly restored from a file copy, so records or the root "
			"may be missing. After a restore, `protofs status` says how to finish");
	else if (r < 0)
		log_warning("%s", why.text);
	return r < 0;
}

/* -EBADMSG the metadata is damaged. */
static int examine(struct naming *naming, struct engine *e, struct tree *tree, struct reterr *err)
{
	if (tree_log_is_unreachable(tree))
		return reterr_set(err, -EIO, "%s", store_why(&naming->loss, -EIO));
	const struct restore_from *from = naming->from;
	const enum layout layout =
		from->overrides_layout ? from->layout : properties_layout_in(tree, from->layout);

	tree_set_layout(tree, layout);
	int r = tree_describe_loss(tree, log_change, nullptr);
	if (r >= 0)
		r = name_owners(naming, e, tree);
	if (r < 0) {
		log_warning("cannot list all affected files: %s", strerror(-r));
		return r == -EIO && tree_is_damaged(tree) ? -EBADMSG : r;
	}
	if (tree_is_damaged(tree))
		return -EBADMSG;
	naming->is_partial = restore_loss_is_partial(tree);
	return top_check_layout(tree, layout, err);
}

int restore_loss_name(struct restore_from *from, struct engine *e, struct reterr *why)
{
	struct naming naming = {.from = from};
	const struct tree_options options = {
		.no_flusher = true, .report = note_first_event, .arg = &naming};
	struct reterr cause = {};
	struct tree *tree;

	int r = tree_open(e, &options, &cause, &tree);
	if (r == 0) {
		r = examine(&naming, e, tree, &cause);
		(void)tree_close(tree, nullptr); /* it was only read */
	}
	if (r < 0 && r != -EBADMSG)
		return reterr_set(why, r, "%s", store_why(&cause, r));
	from->incomplete |= naming.is_partial;
	/* A follower receives segments in any order, so its whole state may not be its newest. */
	if (r == 0 && from->of_follower && !from->options.accept)
		naming.loss.code = 0;
	const bool whole = r == 0 && naming.loss.code == 0;
	if (!whole || from->options.accept)
		name_absent(from, e);
	if (r < 0 && from->options.accept)
		(void)reterr_set(why, -ENODATA,
				 "the metadata is damaged, so files may be missing or outdated");
	else if (!whole)
		(void)reterr_set(why, -ENODATA, "%s",
				 naming.loss.code ? naming.loss.text : store_why(&cause, r));
	else if (naming.paths > 0)
		(void)reterr_set(why, -ENODATA, "data of %" PRIu64 " %s is missing or corrupt",
				 naming.paths, naming.paths == 1 ? "path" : "paths");
	return !whole || naming.paths > 0;
}

int restore_loss_accept(struct engine *e, struct reterr *err)
{
	struct reterr why = {};
	struct tree *tree;

	int r = tree_open(e, &(struct tree_options){.no_flusher = true}, err, &tree);
	if (r < 0)
		return r;
	r = tree_accept_loss(tree, &why);
	if (r == 0)
		r = tree_rewrite_damaged(tree);
	const int closed = tree_close(tree, r < 0 ? nullptr : err);
	return r < 0 ? reterr_set(err, r, "cannot make the files writable: %s", store_why(&why, r))
		     : closed;
}

int restore_loss_mark(struct engine *e, struct reterr *err)
{
	const struct tree_options options = {
		.uid = geteuid(), .gid = getegid(), .no_flusher = true};
	struct tree *tree;

	int r = tree_open(e, &options, err, &tree);
	if (r < 0)
		return r;
	r = restore_mark_save(tree, true);
	const int closed = tree_close(tree, r < 0 ? nullptr : err);
	return r < 0 ? reterr_set(err, r, "cannot record the loss: %s", strerror(-r)) : closed;
}

/* ---- The root ---- */

/* Returns 1 if the atom at POINTER is whole. Otherwise returns 0, and RET has its known bytes. */
static int is_whole(struct engine *e, const struct engine_pointer *pointer,
		    struct segment_range *ret, struct reterr *err)
{
	struct engine_segment *segment = engine_segment_find(e, &pointer->segment);
	const struct engine_pointer stored = engine_pointer_stored(e, pointer);
	struct engine_frame frame;

	*ret = (struct segment_range){stored.segment, stored.offset,
				      stored.offset + ENGINE_FRAME_HEADER_SIZE};
	if (!segment || engine_damage_find(e, ENGINE_DAMAGE_LOST, ret, nullptr))
		return 0;
	int r = engine_frame_at(e, segment, pointer->offset, &frame);
	if (r == -ENOENT || r == -EBADMSG)
		return 0;
	if (r < 0)
		return reterr_set(err, r, "cannot read the atom of its root: %s", strerror(-r));
	ret->to += frame.size;
	return !engine_damage_find(e, ENGINE_DAMAGE_LOST, ret, nullptr);
}

int restore_loss_choose_root(struct restore_from *from, struct engine *e, struct engine_root *root,
			     struct reterr *err)
{
	char lost[TEXT_POINTER_LENGTH], older[TEXT_POINTER_LENGTH];
	struct segment_range atom;

	int r = is_whole(e, &root->pointer, &atom, err);
	if (r != 0)
		return r;
	(void)text_pointer(&root->pointer, lost);
	from->incomplete |= !segment_ranges_find(&from->accepted, &atom, nullptr);
	while (r == 0 && from->ops->older_root && (r = from->ops->older_root(from, root, err)) > 0)
		r = is_whole(e, &root->pointer, &atom, err);
	if (r > 0)
		log_warning("its root points at %s, which is lost: an older root, %s, replaces it",
			    lost, text_pointer(&root->pointer, older));
	else if (r == 0)
		log_warning("its root points at %s, which is lost, and no older root is left",
			    lost);
	return r;
}
