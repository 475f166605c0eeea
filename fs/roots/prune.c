/* Implements .ctl/prune: drops old roots, and invalidates their names in the kernel. */
#include "fs/roots/view_roots.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/decimal.h"
#include "engine/engine.h"
#include "engine/history.h"
#include "fs/core/cluster/visible_roots.h"
#include "fs/core/request_call.h"
#include "fs/roots/pending.h"

/* Roots per batch. Their times are read first, to invalidate by-time/ afterwards. */
constexpr int SLICE = 4096;
constexpr int NAME_SIZE = 48;

static const char keep_prefix[] = "keep ";

/* The oldest of the newest COUNT roots, skipping those that a repair has discarded. */
static int first_of_newest(struct engine *e, uint64_t count, uint64_t first, uint64_t last,
			   uint64_t *ret)
{
	struct engine_root root;
	uint64_t seq = last + 1;

	while (count > 0 && seq > first) {
		int r = engine_root_get(e, --seq, &root);
		if (r < 0 && r != -ENOENT)
			return r;
		count -= r == 0;
	}
	*ret = seq;
	return 0;
}

static int parse(struct engine *e, const char *text, uint64_t first, uint64_t last,
		 uint64_t *ret_keep_from)
{
	uint64_t count;

	if (strncmp(text, keep_prefix, sizeof(keep_prefix) - 1) != 0) {
		/* A future seq would drop all roots but one. */
		int r = decimal_parse(text, ret_keep_from);
		return r < 0 || *ret_keep_from == 0 || *ret_keep_from > last ? -EINVAL : 0;
	}
	if (decimal_parse(text + sizeof(keep_prefix) - 1, &count) < 0 || count == 0)
		return -EINVAL;
	return first_of_newest(e, count, first, last, ret_keep_from);
}

static void forget(struct fs_request *request, uint64_t seq, uint64_t time_ns)
{
	char name[NAME_SIZE];

	(void)snprintf(name, sizeof(name), "%" PRIu64, seq);
	fs_invalidate_entry(request->fs, NODE_ROOTS, name);
	(void)snprintf(name, sizeof(name), "%" PRIu64 "-%" PRIu64, time_ns, seq);
	fs_invalidate_entry(request->fs, NODE_ROOTS_BY_TIME, name);
}

/* Prunes up to SLICE roots in [FIRST, KEEP_FROM). TIMES is scratch space for SLICE values. */
static int prune_slice(struct fs_request *request, uint64_t first, uint64_t keep_from,
		       uint64_t *times)
{
	uint64_t count = keep_from - first < SLICE ? keep_from - first : SLICE;

	memset(times, 0, count * sizeof(*times));
	for (uint64_t i = 0; i < count; i++) {
		struct engine_root root;
		const int found = engine_root_get(request->engine, first + i, &root);
		/* An unreadable root has no name. The others of its batch would fail as slowly. */
		if (found == 0)
			times[i] = root.time_ns;
		else if (found != -ENOENT && first + i < engine_logged_first(request->engine))
			i = root_batch_end(first + i) - first - 1;
	}
	int r = engine_root_prune(request->engine, first + count, false, nullptr, &request->err);
	for (uint64_t i = 0; r == 0 && i < count; i++)
		forget(request, first + i, times[i]);
	pending_table_changed(fs_state(request->fs, FS_MODULE_ROOTS));
	return r;
}

int root_prune(struct fs_request *request, const char *text)
{
	uint64_t first, last, keep_from = 0;

	visible_root_range(request, &first, &last);
	int r = parse(request->engine, text, first, last, &keep_from);
	if (r < 0 && r != -EINVAL)
		return reterr_set(&request->err, r, "the roots cannot be counted");
	if (r < 0)
		return reterr_set(
			&request->err, r,
			".protofs/.ctl/prune takes the number of the oldest root to keep, or \"keep N\"");
	return request_call(request,
			    &(struct call){CALL_PRUNE, .params = &(struct call_prune){keep_from}});
}

int root_prune_before(struct fs_request *request, uint64_t keep_from)
{
	uint64_t first, last;
	int r = 0;

	visible_root_range(request, &first, &last);
	if (keep_from > last)
		keep_from = last;
	uint64_t *times = calloc(SLICE, sizeof(*times));
	if (!times)
		return -ENOMEM;
	while (r == 0 && last != 0 && first < keep_from) {
		r = prune_slice(request, first, keep_from, times);
		first += SLICE;
	}
	free(times);
	return r;
}
