/*
 * The node's directories:
 *
 *     STATE/volumes/KEY/{record,reserve,secret/,store/}
 *     STATE/deposed/KEY-TIME/     a deposed or unusable store; only an administrator deletes it
 *     STATE/trash/                a released volume that is being deleted
 *     RUN/KEY/{socket,mount/,scratch/}
 */
#ifndef PROTOFS_CSI_NODE_STORES_H
#define PROTOFS_CSI_NODE_STORES_H

#include "csi/config.h"
#include "csi/node/record.h"

constexpr int STORES_PATH_SIZE = 512;

struct store_paths {
	char dir[STORES_PATH_SIZE], secret[STORES_PATH_SIZE], store[STORES_PATH_SIZE];
	char run[STORES_PATH_SIZE], mount[STORES_PATH_SIZE], scratch[STORES_PATH_SIZE];
};

/* Creates and locks the state directory. Returns the descriptor that holds the lock. */
[[nodiscard]] int stores_open(const struct csi_config *config, struct reterr *err);
void stores_paths(const struct csi_config *config, const char *key, struct store_paths *ret);
/* Calls VISIT for each volume, of which only the key is set. */
[[nodiscard]] int stores_list(const struct csi_config *config,
			      void (*visit)(void *arg, struct volume *volume), void *arg,
			      struct reterr *err);

/* True in doubt. */
bool stores_has_store(const struct store_paths *paths);
/* As record_load(). A volume without a record is RELEASED, or RELEASING if it has a store. */
[[nodiscard]] int stores_load(const struct store_paths *paths, struct record *ret,
			      struct reterr *err);

/*
 * Moves one deposed store of KEY to deposed/: one that protofs has set aside or, with CURRENT, also
 * the store itself. 1, and its new path; 0 if there is none.
 */
[[nodiscard]] int stores_keep(const struct csi_config *config, const char *key, bool current,
			      char ret[static STORES_PATH_SIZE], struct reterr *err);

/* The free_min of a volume, which keeps the node out of disk pressure. */
[[nodiscard]] int stores_free_min(const struct csi_config *config, uint64_t *ret,
				  struct reterr *err);

/* Deletes the released stores whose PersistentVolumes are gone. */
[[nodiscard]] int stores_sweep_orphans(const struct csi_config *config, const struct kube *kube,
				       struct reterr *err);
/* Deletes the oldest released store if it has expired or the disk is short. 1 if it did. */
[[nodiscard]] int stores_sweep(const struct csi_config *config, struct reterr *err);

#endif
