/* Parses --ca-cert and --ca-key, and loads their files. */
#include "cmd/cluster/own_ca.h"

#include "cmd/common/secret_args.h"

bool own_ca_parse(int key, const char *arg, struct argp_state *state, struct own_ca *own)
{
	if (key == OWN_CA_CERTIFICATE_KEY)
		own->certificate_path = arg;
	if (key == OWN_CA_KEY_KEY)
		own->key_path = arg;
	if (key == ARGP_KEY_END && !own->certificate_path != !own->key_path)
		argp_error(state, "--ca-cert and --ca-key must be given together");
	return key == OWN_CA_CERTIFICATE_KEY || key == OWN_CA_KEY_KEY;
}

int own_ca_load(struct own_ca *own, const struct ca **ret, struct reterr *err)
{
	int r = own->key_path ? ca_load(own->certificate_path, own->key_path, &own->ca, err) : 0;

	if (r == 0 && own->key_path)
		secret_args_warn(own->key_path);
	if (r == 0)
		*ret = own->key_path ? &own->ca : NULL;
	return r;
}
