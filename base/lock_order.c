/* The table of lock rules. A thread may block only on a lock below all those that it holds. */
#include "base/lock_order.h"

#include <string.h>

#include "base/attr.h"

static const struct lock_rule rules[] = {
	/* the CSI driver */
	{"csi.node", .hold = LOCK_HOT},

	/* daemon and admin */
	{"daemon.member", .hold = LOCK_MAY_REQUEST},
	{"daemon.member.bucket", .hold = LOCK_MAY_FLUSH},
	{"daemon.timeline", .hold = LOCK_HOT},
	{"admin.restore_view", .hold = LOCK_MAY_FLUSH},

	/* fs: those that serialize the changes of one object, and then its tables */
	{"fs.pack_import", .hold = LOCK_MAY_REPLICATE},
	/* nested: a staged segment, then its .sum */
	{"fs.draft", .hold = LOCK_MAY_REPLICATE},
	{"fs.space.importing", .hold = LOCK_MAY_REPLICATE},
	{"fs.atoms", .hold = LOCK_MAY_REPLICATE},
	{"fs.overwrites.turn", .hold = LOCK_MAY_REPLICATE},
	{"fs.publishing", .hold = LOCK_MAY_REPLICATE},
	{"fs.names", .hold = LOCK_MAY_REPLICATE},
	{"fs.retainer", .hold = LOCK_MAY_REQUEST},
	{"fs.snap_handles", .hold = LOCK_MAY_REQUEST},
	{"fs.scrubber.saving", .hold = LOCK_MAY_FLUSH},
	{"fs.leases", .hold = LOCK_MAY_FLUSH},
	{"fs.grants.telling", .hold = LOCK_HOT},
	{"fs.client", .hold = LOCK_HOT},
	{"fs.captures", .hold = LOCK_HOT},
	{"fs.drafts", .hold = LOCK_HOT},
	{"fs.pending", .hold = LOCK_HOT},
	{"process.programs", .hold = LOCK_HOT},

	/* held across calls of the tree */
	{"store.properties.changing", .hold = LOCK_MAY_REQUEST},
	{"engine.quota", .hold = LOCK_MAY_REPLICATE},

	/* tree: its locks may be held during a fetch of evicted metadata (tree/lsm/fetch.h) */
	{"tree.sticky", .hold = LOCK_MAY_REPLICATE},
	{"tree.gc", .hold = LOCK_MAY_REPLICATE},
	{"tree.snapshot_gate", .hold = LOCK_MAY_REPLICATE},
	{"tree.gc.promise", .hold = LOCK_MAY_REQUEST},
	{"tree.files.writeback", .hold = LOCK_MAY_REQUEST},
	{"tree.file", .hold = LOCK_MAY_REQUEST, NEST_BY_ADDRESS},
	{"tree.log.follow", .hold = LOCK_MAY_REQUEST},
	{"tree.log.data", .hold = LOCK_MAY_REQUEST},
	{"tree.log", .hold = LOCK_MAY_REQUEST},
	{"tree.log.apply", .hold = LOCK_MAY_REQUEST},
	{"fs.grants", .hold = LOCK_HOT}, /* that of the tree's watcher */
	{"tree.index", .hold = LOCK_HOT},
	{"tree.index.segments", .hold = LOCK_HOT},
	{"tree.candidates", .hold = LOCK_HOT},
	{"tree.gc.room", .hold = LOCK_HOT},

	/* cluster */
	{"cluster.rotation", .hold = LOCK_MAY_REPLICATE},
	{"cluster.join_token", .hold = LOCK_MAY_FLUSH},
	{"cluster.sink", .hold = LOCK_MAY_REQUEST},
	{"cluster.peer_server.sending", .hold = LOCK_MAY_REQUEST},
	{"cluster.recorder", .hold = LOCK_MAY_FLUSH},
	{"cluster.machines_file", .hold = LOCK_MAY_FLUSH},
	{"cluster.core", .hold = LOCK_MAY_FLUSH}, /* the election state and the fence */

	/* store and cloud */
	{"cloud.manifest_verifier", .hold = LOCK_MAY_REQUEST},
	{"store.cloud.connecting", .hold = LOCK_MAY_FLUSH},
	{"store.cloud.backpressure", .hold = LOCK_HOT},
	{"store.cloud.engine", .hold = LOCK_HOT},

	/* engine */
	{"engine.append", .hold = LOCK_HOT},
	{"engine.damage_table.saving", .hold = LOCK_MAY_FLUSH},
	{"engine.usage.counting", .hold = LOCK_HOT},
	{"engine.shed", .hold = LOCK_HOT},
	{"engine.segment_table", .hold = LOCK_HOT},
	{"engine.points", .hold = LOCK_HOT},
	{"engine.segment", .hold = LOCK_HOT, NEST_BY_ADDRESS},
	{"engine.reserve", .hold = LOCK_HOT},
	{"engine.overlay", .hold = LOCK_HOT},
	{"engine.memory.node", .hold = LOCK_HOT},

	/* taken by the engine's listener */
	{"cloud.uploader", .hold = LOCK_HOT},

	/* leaves: all locks that this table does not name */
	{nullptr, .hold = LOCK_HOT},

	/* taken even under a leaf, to report an error, announce a long wait or wake a worker */
	{"daemon.notify.reporting", .hold = LOCK_HOT},
	{"fs.errors", .hold = LOCK_HOT},
	{"fs.worker_pool", .hold = LOCK_HOT},
	{"base.periodic", .hold = LOCK_HOT},
	{"process.log", .hold = LOCK_HOT},
};

const struct lock_rule *lock_rule_of(const char *name)
{
	const struct lock_rule *leaf = nullptr;

	for (size_t i = 0; i < ARRAY_SIZE(rules); i++) {
		if (!rules[i].name)
			leaf = &rules[i];
		else if (strcmp(rules[i].name, name) == 0)
			return &rules[i];
	}
	return leaf;
}
