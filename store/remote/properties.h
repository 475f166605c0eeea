/*
 * The properties of an open store. They have three copies:
 *
 *    an attribute of the tree   reaches followers, clones and backups, and survives a rollback
 *    STORE/properties           is read before the tree opens (config/property_file.h)
 *    each manifest              has those of the upload, for a filesystem that has no tree yet
 *
 * Users do not see the property `portable`. The first writer sets it, since a leader of the previous release
 * stores the names of records only if it finds it.
 *
 * This object merges the copies, and applies the result to the uploader and to fsync. Only a
 * standalone owner can trust its file. Every other store reads the tree before it uploads.
 *
 * Thread-safe, but for the functions that attach and detach.
 */
#ifndef PROTOFS_STORE_REMOTE_PROPERTIES_H
#define PROTOFS_STORE_REMOTE_PROPERTIES_H

#include "store/config/settings.h"

struct cluster;
struct engine;
struct engine_options;
struct fs_properties;
struct properties;
struct remote_keeper;
struct tree;
struct uploader;

/* STORE is nullptr for mem:. SETTINGS is borrowed. OPTIONS are those of the engine. -ENOMEM. */
[[nodiscard]] int properties_new(const char *store, bool is_member, const struct settings *settings,
				 const struct engine_options *options, struct properties **ret);
void properties_free(struct properties *properties); /* accepts nullptr */

/* Call once ENGINE is open, and before all that follows. */
void properties_attach_superblock(struct properties *properties, struct engine *engine);
void properties_format_changed(struct properties *properties);

/* Unless the values are known, reads them from the tree in ENGINE. -EIO it is unreachable. */
[[nodiscard]] int properties_learn(struct properties *properties, struct engine *engine,
				   struct reterr *err);
/* The same for a clone that is about to take over from an owner with POLICY. */
[[nodiscard]] int properties_inherit(struct properties *properties, struct engine *engine,
				     const struct cloud_policy *policy, struct reterr *err);
/* Writes the values into the tree, which is closed. The store may never have been mounted. */
[[nodiscard]] int properties_publish(struct properties *properties, struct engine *engine,
				     struct reterr *err);
/* -EIO the values are not known, so nothing is uploaded. */
[[nodiscard]] int properties_check_known(struct properties *properties, struct reterr *err);

/*
 * From now on, CLUSTER uses read leases if the property `writers` demands them. FENCE_PROGRAMS is that
 * option of the mount.
 */
void properties_attach_cluster(struct properties *properties, struct cluster *cluster,
			       bool fence_programs);
/* From now on, fsync on ENGINE waits for what the durability demands. MAJORITY is borrowed. */
void properties_attach_majority(struct properties *properties, struct engine *engine,
				struct remote_keeper *majority);
/* Likewise. UPLOADER was started held, and is released once the values are known. nullptr detaches it. */
void properties_attach_uploader(struct properties *properties, struct engine *engine,
				struct uploader *uploader);

/* Saves and applies CHANGES of settings with TRAIT_LIVE. The uploader stays attached meanwhile. */
typedef int properties_limits_fn(void *arg, struct settings *changes, struct reterr *err);
void properties_attach_limits(struct properties *properties, properties_limits_fn *change_limits,
			      void *arg);

enum option_durability properties_durability(struct properties *properties);
bool properties_is_shared(struct properties *properties); /* on a member, with writers=any */
/* The same, except that the mount's option counts while no value is known. */
bool properties_expect_sharing(struct properties *p);
bool properties_run_handover(struct properties *properties);
struct cloud_policy properties_policy(struct properties *properties);
/* The layout that TREE stores; INITIAL if it has none, or cannot be read. */
enum layout properties_layout_in(struct tree *tree, enum layout initial);

/* For the mount, and for commands that open the tree. Lives as long as PROPERTIES. */
const struct fs_properties *properties_fs(struct properties *properties);

#endif
