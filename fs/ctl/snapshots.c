/* Serves the list of snapshots and their differences; see files.h. */
#include "fs/ctl/files.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/compare.h"
#include "base/text/decimal.h"
#include "fs/core/files/text.h"
#include "fs/core/request_call.h"
#include "tree/tree.h"

struct query {
	struct node node; /* first */
	bool is_diff, is_names;
	uint64_t from, to;
	char set[]; /* of snapshot-freed; otherwise empty */
};

static int query_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	attr_file(request->fs, &ret->attr, request->node->id, 0400, 0, fs_started_ns(request->fs));
	return 0;
}

static int query_open(struct fs_request *request, int flags, struct opened *ret)
{
	const struct query *query = (const struct query *)request->node;
	CLEANUP(long_text_done)
	struct long_text text = {
		.directory = fs_options(request->fs)->store, .fd = -1, .tail.max = TREE_REPORT_MAX};
	struct call_list list = {.with_sizes = !query->is_names};
	struct call_diff diff = {query->from, query->to};
	struct call call = {CALL_SNAPSHOT_LIST,   .params = &list,          .input = query->set,
			    .output = &text.tail, .drain = long_text_spill, .arg = &text};

	if (open_changes(flags))
		return -EACCES;
	if (*query->set)
		call.id = CALL_SNAPSHOT_FREED;
	if (query->is_diff) {
		call.id = CALL_SNAPSHOT_DIFF;
		call.params = &diff;
	}
	const int r = request_call(request, &call);
	return r < 0 ? r : long_text_open(request, &text, ret);
}

static const struct view view_query = {
	.name = "snapshot query of .protofs/.ctl",
	.getattr = query_getattr,
	.open = query_open,
	.read = text_read,
	.release = text_release,
};

static bool parse_diff(const char *name, uint64_t *ret_from, uint64_t *ret_to)
{
	return text_skip(&name, "snapshot-diff-") && decimal_take(&name, ret_from) == 0 &&
	       name[0] == '-' && decimal_parse(name + 1, ret_to) == 0;
}

static void query_free(struct node *node)
{
	free(node);
}

int ctl_snapshots_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	static const char freed[] = "snapshot-freed-";
	const char *set = strncmp(name, freed, strlen(freed)) == 0 ? name + strlen(freed) : "";
	uint64_t from = 0, to = 0;
	const bool is_diff = parse_diff(name, &from, &to);
	const bool is_names = strcmp(name, "snapshot-names") == 0;

	if (!is_diff && !is_names && !*set && strcmp(name, "snapshot-list") != 0)
		return -ENOENT;
	struct query *query = malloc(sizeof(*query) + strlen(set) + 1);
	if (!query)
		return -ENOMEM;
	*query = (struct query){.is_diff = is_diff, .is_names = is_names, .from = from, .to = to};
	memcpy(query->set, set, strlen(set) + 1);
	int r = node_add(fs_nodes(request->fs), &query->node, &view_query, query_free);
	if (r < 0) {
		free(query);
		return r;
	}
	/* The request holds the node until the kernel does. The fixed node .ctl/ needs no reference. */
	request->node = &query->node;
	ret->id = query->node.id;
	ret->entry_timeout = FS_FOREVER;
	return query_getattr(request, nullptr, ret);
}
