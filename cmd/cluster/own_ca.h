/* --ca-cert and --ca-key, with which actions of `protofs cluster` use the operator's own CA. */
#ifndef PROTOFS_CMD_CLUSTER_OWN_CA_H
#define PROTOFS_CMD_CLUSTER_OWN_CA_H

#include <argp.h>

#include "base/reterr.h"
#include "cluster/transport/ca.h"

/* clang-format off */
#define OWN_CA_OPTIONS(type) \
	{"ca-cert", 0, "FILE", 0, "The certificate of your own CA (PEM)", FIELD(type, own_ca.certificate_path)}, \
	{"ca-key", 0, "FILE", 0, "Its key, which is neither sent nor stored", FIELD(type, own_ca.key_path)}
/* clang-format on */

struct own_ca {
	const char *certificate_path, *key_path;
	struct ca ca; /* release it with ca_done() */
};

/* Once all options are parsed. */
void own_ca_check(struct argp_state *state, const struct own_ca *own);
/* Sets RET to the CA, or to nullptr without the options. Fails as ca_load(). */
[[nodiscard]] int own_ca_load(struct own_ca *own, const struct ca **ret, struct reterr *err);

#endif
