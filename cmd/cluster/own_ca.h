/* --ca-cert and --ca-key, with which actions of `protofs cluster` use the operator's own CA. */
#ifndef PROTOFS_CMD_CLUSTER_OWN_CA_H
#define PROTOFS_CMD_CLUSTER_OWN_CA_H

#include <argp.h>
#include <stdbool.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "cluster/transport/ca.h"

enum { OWN_CA_CERTIFICATE_KEY = 0x1ca0, OWN_CA_KEY_KEY };

#define OWN_CA_OPTIONS                                                                             \
	{"ca-cert", OWN_CA_CERTIFICATE_KEY, "FILE", 0, "The certificate of your own CA (PEM)", 0}, \
	{                                                                                          \
		"ca-key", OWN_CA_KEY_KEY, "FILE", 0, "Its key, which is neither sent nor stored",  \
			0                                                                          \
	}

struct own_ca {
	const char *certificate_path, *key_path;
	struct ca ca; /* release it with ca_done() */
};

/* Call it with every KEY. True if that was one of the two options. */
bool own_ca_parse(int key, const char *arg, struct argp_state *state, struct own_ca *own);
/* Sets RET to the CA, or to NULL without the options. Fails as ca_load(). */
MUST_CHECK int own_ca_load(struct own_ca *own, const struct ca **ret, struct reterr *err);

#endif
