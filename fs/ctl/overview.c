/* What the status page shows of a mount, as JSON. */
#include "base/text/json_writer.h"
#include "fs/core/view.h"
#include "status/status.h"
#include "tree/tree.h"

constexpr int SNAPSHOTS_SHOWN = 50;

static void add_snapshots(struct tree *tree, struct json_writer *w)
{
	struct tree_snapshot snapshots[SNAPSHOTS_SHOWN];
	const size_t count = tree_snapshots_newest(tree, snapshots, SNAPSHOTS_SHOWN);

	json_key(w, "snapshots");
	json_open(w, JSON_ARRAY);
	for (size_t i = 0; i < count; i++) {
		json_open(w, JSON_MAP);
		json_name_string(w, "name", snapshots[i].name);
		json_name_double(w, "time_ms", (double)snapshots[i].time_ns / 1e6, 0);
		json_name_bool(w, "scheduled", snapshots[i].scheduled);
		json_close(w, JSON_MAP);
	}
	json_close(w, JSON_ARRAY);
}

int fs_overview(struct fs *fs, struct json_writer *w)
{
	CLEANUP(buf_done) struct buf status = {.max = STATUS_TEXT_MAX};
	CLEANUP(buf_done) struct buf errors = {.max = STATUS_TEXT_MAX};

	int r = fs_ctl_text(fs, "stats.json", &status);
	if (r == 0)
		r = fs_ctl_text(fs, "errors", &errors);
	if (r < 0)
		return r;
	json_name_string(w, "mountpoint", fs_options(fs)->mountpoint);
	json_key(w, "status");
	json_verbatim(w, buf_slice(&status), false);
	add_snapshots(fs_state(fs, FS_MODULE_TREE), w);
	json_key(w, "errors");
	return json_string(w, buf_slice(&errors), false);
}
