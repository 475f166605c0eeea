/* The commands' side of the operations in fs/call/inspect.h: one body for a mounted and an unmounted store. */
#include "admin/target/inspect.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "admin/target/call.h"
#include "fs/call/inspect.h"
#include "fs/call/wire.h"

int target_identify(struct target *target, struct target_identity *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = CALL_PAGE_SIZE};
	struct call_identity params = {};

	int r = target_call(target, &(struct call){CALL_IDENTITY, .params = &params,
						   .output = &text, .err = err});
	if (r < 0)
		return r;
	*ret = (struct target_identity){.store = params.store, .encrypted = params.encrypted};
	r = text.size > 0 ? lineage_parse(buf_slice(&text), &ret->lineage) : 0;
	return r < 0 ? reterr_set(err, r, "its lineage is invalid") : 0;
}

int target_lost(struct target *target, struct buf *ret)
{
	return target_call(target, &(struct call){CALL_LOST, .output = ret});
}

/* ---- Listings -------------------------------------------------------------------------------- */

struct pager {
	struct target *target;
	struct call call;
	const uint64_t *more; /* among the call's parameters; set before the first page */
	struct buf page;
	size_t at;
};

static void pager_done(struct pager *pager)
{
	buf_done(&pager->page);
}

/* Copies the next item, of SIZE bytes, to RET. Returns 1, 0 at the end, or -errno. */
[[nodiscard]] static int pager_next(struct pager *pager, void *ret, size_t size)
{
	while (pager->page.size - pager->at < size) {
		if (!*pager->more)
			return 0;
		buf_clear(&pager->page);
		pager->page.max = CALL_PAGE_SIZE;
		pager->at = 0;
		struct call call = pager->call;
		call.output = &pager->page;
		const int r = target_call(pager->target, &call);
		if (r < 0)
			return r;
	}
	memcpy(ret, pager->page.data + pager->at, size);
	pager->at += size;
	return 1;
}

int target_each_segment(struct target *target, target_segment_fn *fn, void *arg, struct reterr *err)
{
	struct call_listing params = {.more = true};
	CLEANUP(pager_done)
	struct pager pager = {
		target, {CALL_SEGMENTS, .params = &params, .err = err}, .more = &params.more};
	struct call_segment item;
	int r = 0;

	while (r >= 0 && (r = pager_next(&pager, &item, sizeof(item))) > 0) {
		struct target_segment segment = {item.uuid, item.length, item.durable,
						 .modified_ns = item.modified_ns};
		memcpy(segment.state, item.state, sizeof(segment.state) - 1);
		r = fn(arg, &segment);
	}
	return r;
}

int target_each_atom(struct target *target, const struct uuid *segment, target_atom_fn *fn,
		     void *arg, struct reterr *err)
{
	struct call_listing params = {*segment, .more = true};
	CLEANUP(pager_done)
	struct pager pager = {
		target, {CALL_ATOMS, .params = &params, .err = err}, .more = &params.more};
	struct call_atom item;
	int r = 0;

	while (r >= 0 && (r = pager_next(&pager, &item, sizeof(item))) > 0)
		r = fn(arg, item.offset, item.size);
	return r;
}

bool target_segment_hash(struct target *target, const struct uuid *segment, struct hash *ret)
{
	struct call_hash params = {.segment = *segment};

	if (target_call(target, &(struct call){CALL_HASH, .params = &params}) < 0)
		return false;
	*ret = params.hash;
	return true;
}

/* ---- Roots ----------------------------------------------------------------------------------- */

int target_root_range(struct target *target, uint64_t *ret_first, uint64_t *ret_last,
		      struct reterr *err)
{
	struct call_root_range params = {};

	const int r =
		target_call(target, &(struct call){CALL_ROOT_RANGE, .params = &params, .err = err});
	if (r == 0) {
		*ret_first = params.first;
		*ret_last = params.last;
	}
	return r;
}

int target_each_root(struct target *target, uint64_t from, uint64_t to, target_root_fn *fn,
		     void *arg, struct reterr *err)
{
	struct call_roots params = {from, to, .more = true};
	CLEANUP(pager_done)
	struct pager pager = {
		target, {CALL_ROOTS, .params = &params, .err = err}, .more = &params.more};
	struct call_root item;
	int r = 0;

	while (r == 0 && (r = pager_next(&pager, &item, sizeof(item))) > 0)
		r = fn(arg, &(struct engine_root){item.seq, item.pointer, item.time_ns,
						  .node = (uint32_t)item.node});
	return r;
}

static int take_root(void *arg, const struct engine_root *root)
{
	*(struct engine_root *)arg = *root;
	return 1;
}

int target_root_within(struct target *target, uint64_t from, uint64_t to, struct engine_root *ret,
		       struct reterr *err)
{
	const int r = target_each_root(target, from, to, take_root, ret, err);

	if (r != 0)
		return r < 0 ? r : 0;
	return reterr_set(err, -ENOENT,
			  "root %" PRIu64 " is not kept; `protofs root log` lists those that are",
			  from);
}

int target_root_newest(struct target *target, struct engine_root *ret, struct reterr *err)
{
	uint64_t first = 0, last = 0;

	const int r = target_root_range(target, &first, &last, err);
	if (r == 0 && last == 0)
		*ret = (struct engine_root){};
	return r < 0 || last == 0 ? r : target_root_within(target, last, last, ret, err);
}

int target_root_whole(struct target *target, struct engine_root *ret, struct reterr *err)
{
	*ret = (struct engine_root){};
	return target_call(target, &(struct call){CALL_NEWEST_ROOT, .params = ret, .err = err});
}

int target_prune(struct target *target, uint64_t keep_from, bool dry_run, uint64_t *ret_dropped,
		 struct reterr *err)
{
	uint64_t first = 0, last = 0;

	const int r = target_root_range(target, &first, &last, err);
	if (r < 0)
		return r;
	struct call_prune params = {.keep_from = MIN(keep_from, last)};
	*ret_dropped = params.keep_from > first ? params.keep_from - first : 0;
	if (dry_run || *ret_dropped == 0)
		return 0;
	return target_call(target, &(struct call){CALL_PRUNE, .params = &params, .err = err});
}
