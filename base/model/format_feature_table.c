/* The table of format features. The comment on a row says what an older version would do wrong. */
#include "base/model/format_feature.h"

#include "base/attr.h"

static const char local[] = "only the store's own files have it";
static const char not_in_0_2[] = "0.2.0 was released without this gate";
static const char part_of_tree[] = "released together with the tree";
static const char envelope[] =
	"each object has an envelope that older versions refuse as version 3";
static const char decoded[] = "it holds the decoded bytes";
static const char point_file[] = "released with only the word in the copy's point file";
static const char layout_released[] =
	"0.7.0 writes this path without a gate, and 0.6.0 is documented to work on it: it keeps the "
	"first layout, which can hide files, but deletes none";
static const char ignored[] = "older versions ignore it, and lose no data";
static const char own_gate[] = "the root's member needs_collector stops its collection of atoms";
static const char own_retention[] =
	"0.7.0 reads such snapshots, and only applies its own retention";

static const struct format_feature rows[] = {
	/* It would consider evicted parts lost. */
	{
		.name = "evicted",
		.release = "0.1.0",
		.store = {.bit = FEATURE_REMOTE},
		.bucket = {.open = local},
		.backup = {.open = local},
		.copy = {.open = local},
		.cluster = {.open = local},
	},
	/* It would consider the records of the file tree corrupt. */
	{
		.name = "tree",
		.release = "0.2.0",
		.store = {.bit = FEATURE_TREE},
		.bucket = {.open = not_in_0_2},
		.backup = {.open = not_in_0_2},
		.copy = {.open = not_in_0_2},
		.cluster = {.open = not_in_0_2},
	},
	/* It would mishandle extended attributes that are ACLs, or span pages. */
	{
		.name = "xattrs",
		.release = "0.2.0",
		.store = {.bit = FEATURE_XATTRS},
		.bucket = {.open = part_of_tree},
		.backup = {.open = part_of_tree},
		.copy = {.open = part_of_tree},
		.cluster = {.open = part_of_tree},
	},
	/* It would replay the tree's log alone, and miss the items in sorted runs. */
	{
		.name = "runs",
		.release = "0.2.0",
		.store = {.bit = FEATURE_RUNS},
		.bucket = {.open = part_of_tree},
		.backup = {.open = part_of_tree},
		.copy = {.open = part_of_tree},
		.cluster = {.open = part_of_tree},
	},
	/* It would upload plain objects into a compressed bucket. */
	{
		.name = "compressed",
		.release = "0.3.0",
		.store = {.bit = FEATURE_COMPRESSED},
		.bucket = {.open = envelope},
		.backup = {.open = decoded},
		.copy = {.open = decoded},
		.cluster = {.open = "an older leader cannot read the bucket, so it uploads nothing"},
	},
	/* It would upload plain objects into an encrypted bucket. */
	{
		.name = "encrypted",
		.release = "0.3.0",
		.store = {.bit = FEATURE_ENCRYPTED},
		.bucket = {.open = envelope},
		.backup = {.open = decoded},
		.copy = {.open = decoded},
		.cluster = {.open = "members compare the ID of their key when they connect"},
	},
	/* It would read the filler of a lost range as data. */
	{
		.name = "lost",
		.release = "0.5.0",
		.store = {.bit = FEATURE_LOST},
		.bucket = {.version = 4},
		.backup = {.open = "older versions refuse a .sum that lists a lost range"},
		.copy = {.open = "its point file has no checksum for the segment, so the .sum is read"},
		.cluster = {.open = "replication checks MESSAGE_VERSION_LOST for each member"},
	},
	/* It would collect atoms that only their stored names keep alive. */
	{
		.name = "portable",
		.option = "portable",
		.release = "0.5.0",
		.store = {.bit = FEATURE_PORTABLE},
		.bucket = {.version = 4},
		.backup = {.word = "portable"},
		.copy = {.open = point_file},
		.cluster = {.protocol = 5},
	},
	/* It would not find the atoms in the remnants of a segment (engine/compact.h). */
	{
		.name = "compacted",
		.option = "--compact",
		.release = "0.7.0",
		.store = {.bit = FEATURE_REMNANTS},
		.bucket = {.version = 5},
		.backup = {.word = "compacted"},
		.copy = {.open = point_file},
		.cluster = {.protocol = 6},
	},
	/* After a crash, it would drop the commits that only the intent log of an open part holds. */
	{
		.name = "intent",
		.release = "0.7.0",
		.store = {.bit = FEATURE_INTENT},
		.bucket = {.open = local},
		.backup = {.open = local},
		.copy = {.open = local},
		.cluster = {.open = local},
	},
	/* It would place the views by the UUID, although the property `layout` has moved them. */
	{
		.name = "layout",
		.release = "0.7.0",
		.store = {.bit = FEATURE_LAYOUT},
		.bucket = {.open = layout_released},
		.backup =
			{.open = "a new word would make 0.7.0 refuse backups that it restores today"},
		.copy = {.open = "a mark would stop the collection of atoms in 0.7.0, which knows the layout"},
		.cluster = {.open = layout_released},
	},
	/* It would collect the records in directories, and leave gaps in the feed of changes. */
	{
		.name = "structured",
		.option = "a directory or a feed of records",
		.release = "0.8.0",
		.store = {.bit = FEATURE_STRUCTURED},
		.bucket = {.version = 6},
		.backup = {.word = "structured"},
		.copy = {.marks_tree = true},
		.cluster = {.protocol = 7},
	},
	/* It thins automatic snapshots by their times, and not by their stamps of the retention clock. */
	{
		.name = "retention stamps",
		.release = "0.8.0",
		.store = {.open = own_retention},
		.bucket = {.open = own_retention},
		.backup = {.open = own_retention},
		.copy = {.open = own_retention},
		.cluster = {.open = own_retention},
	},
	/* It takes a snapshot from before a deletion (flags 0xc1) for an undo snapshot. */
	{
		.name = "rescue snapshots",
		.release = "0.8.0",
		.store = {.open = own_retention},
		.bucket = {.open = own_retention},
		.backup = {.open = own_retention},
		.copy = {.open = own_retention},
		.cluster = {.open = own_retention},
	},
	/* It does not report protofs.undo-dropped: when undo snapshots were deleted for space. */
	{
		.name = "dropped undo",
		.release = "0.8.0",
		.store = {.open = ignored},
		.bucket = {.open = ignored},
		.backup = {.open = ignored},
		.copy = {.open = ignored},
		.cluster = {.open = ignored},
	},
	/* It neither claims nor releases by itself, and may forget the property. */
	{
		.name = "claim always",
		.release = "0.8.0",
		.store = {.open = ignored},
		.bucket = {.open = ignored},
		.backup = {.open = ignored},
		.copy = {.open = ignored},
		.cluster = {.open = ignored},
	},
	/* It does not read cloud.complete: that a store which was set aside had uploaded everything. */
	{
		.name = "complete upload",
		.release = "0.8.0",
		.store = {.open = ignored},
		.bucket = {.open = local},
		.backup = {.open = local},
		.copy = {.open = local},
		.cluster = {.open = local},
	},
	/* As the leader, it would grant no read leases, and the other members could not read. */
	{
		.name = "shared",
		.option = "writers=any",
		.release = "0.8.0",
		.store = {.bit = FEATURE_WRITERS},
		.bucket = {.open = ignored},
		.backup = {.open = ignored},
		.copy = {.open = ignored},
		.cluster = {.protocol = 7},
	},
	/* It would collect the atoms that only the references of ProtoBase 2 reach. */
	{
		.name = "references",
		.release = "0.9.0",
		.store = {.open = own_gate},
		.bucket = {.open = own_gate},
		.backup = {.open = own_gate},
		.copy = {.open = own_gate},
		.cluster = {.open = own_gate},
	},
};

const struct format_feature *format_feature_at(size_t index)
{
	return index < ARRAY_SIZE(rows) ? &rows[index] : nullptr;
}
