/* Checks --ca-cert and --ca-key, and loads their files. */
#include "cmd/cluster/own_ca.h"

#include "cmd/common/args.h"

void own_ca_check(struct argp_state *state, const struct own_ca *own)
{
	if (!own->certificate_path != !own->key_path)
		argp_error(state, "--ca-cert and --ca-key must be given together");
}

int own_ca_load(struct own_ca *own, const struct ca **ret, struct reterr *err)
{
	int r = own->key_path ? ca_load(own->certificate_path, own->key_path, &own->ca, err) : 0;

	if (r == 0 && own->key_path)
		secret_args_warn(own->key_path);
	if (r == 0)
		*ret = own->key_path ? &own->ca : nullptr;
	return r;
}
