/* Checks, repairs and replaces the key objects of a bucket. REMOTE must have the master key. */
#ifndef PROTOFS_CLOUD_KEYS_KEY_AUDIT_H
#define PROTOFS_CLOUD_KEYS_KEY_AUDIT_H

#include "cloud/keys/key_log.h"
#include "cloud/keys/key_ring.h"

struct key_audit {
	struct key_id id;
	struct key_ring ring;
	struct key_log log;
	/* The later of the store's record and the bucket's. The store should save it. */
	struct key_record record;
	struct reterr problem; /* with its remedy; code 0: none */
	/* An earlier version set the passphrase on another store, so nothing can verify its object. */
	bool unverifiable;
};

/* KNOWN is the store's record. */
[[nodiscard]] int key_audit_read(struct block_store *remote, const struct key_id *id,
				 const struct key_record *known, struct key_audit *ret,
				 struct reterr *err);
/* The same for a report: a bucket without manifests has no problem. */
[[nodiscard]] int key_audit_check(struct block_store *remote, const struct key_id *id,
				  const struct key_record *known, struct key_audit *ret,
				  struct reterr *err);

/* Whether key_audit_repair() would write. It also logs a record that the bucket lacks. */
bool key_audit_can_repair(const struct key_audit *audit);
/* Updates AUDIT, whose PROBLEM is then what remains. */
[[nodiscard]] int key_audit_repair(struct block_store *remote, struct key_audit *audit,
				   struct reterr *err);

/*
 * Commits a new passphrase: logs that OBJECT replaces all others. The next key_audit_repair(), by
 * any store, completes the change. Until then the old passphrase works.
 */
[[nodiscard]] int key_audit_replace(struct block_store *remote, struct key_audit *audit,
				    const struct key_object *object, struct reterr *err);

#endif
