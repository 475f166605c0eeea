/* A Kubernetes Secret as files that protofs reads. No value reaches argv, environ or a message. */
#ifndef PROTOFS_CSI_VOLUME_SECRET_H
#define PROTOFS_CSI_VOLUME_SECRET_H

#include "csi.pb-c.h"
#include "csi/grpc/grpc.h"

#define SECRET_PROFILE "aws"
#define SECRET_VARIABLES "variables" /* of Azure and Google */
#define SECRET_GOOGLE_KEY "key.json"
#define SECRET_CA "ca.crt"
#define SECRET_PASSPHRASE "passphrase"

/*
 * Checks the Secret, and makes those files in DIR agree with it. Creates DIR, but not its parent.
 * Only changed files are replaced, each atomically. INVALID_ARGUMENT changes nothing; INTERNAL.
 */
[[nodiscard]] int secret_save(struct grpc_call *call, Csi__Entry *const *entries, size_t count,
			      const char *dir);

/* Whether secret_save() would change, add or remove the passphrase in DIR. */
bool secret_changes_passphrase(Csi__Entry *const *entries, size_t count, const char *dir);

/* Whether the saved Secret has FILE, one of the above. True in doubt, so that its reader fails. */
bool secret_has(const char *dir, const char *file);
/* The same for a SETTING of SECRET_PROFILE, such as "region". */
bool secret_sets(const char *dir, const char *setting);

#endif
