/* Runs `protofs owner --json`, and parses its answer. */
#include "csi/volume/owner.h"

#include <stdio.h>

#include <yajl/yajl_tree.h>

#include "csi/volume/command.h"

enum { OWNER_TIMEOUT_MS = 60000, OUTPUT_SIZE_MAX = 16384 };

static const char *text_of(yajl_val object, const char *key)
{
	const char *path[] = {key, NULL};
	yajl_val value = yajl_tree_get(object, path, yajl_t_string);

	return value ? value->u.string : "";
}

static bool parse(yajl_val object, struct owner *ret)
{
	static const char *const states[] = {
		[OWNER_EMPTY] = "empty",           [OWNER_HELD] = "held",
		[OWNER_STOPPED] = "stopped",       [OWNER_RELEASED] = "released",
		[OWNER_DESTROYING] = "destroying",
	};

	for (unsigned state = 0; state < ARRAY_SIZE(states); state++) {
		if (strcmp(states[state], text_of(object, "state")) != 0)
			continue;
		ret->state = state;
		(void)snprintf(ret->host, sizeof(ret->host), "%s", text_of(object, "host"));
		(void)snprintf(ret->claim, sizeof(ret->claim), "%s", text_of(object, "claim"));
		return true;
	}
	return false;
}

int owner_read(struct grpc_call *call, const struct csi_config *config, const char *url,
	       const char *secret_dir, struct owner *ret)
{
	CLEANUP(buf_done) struct buf output = {.max = OUTPUT_SIZE_MAX};
	const char *const args[] = {"owner", url, "--json", NULL};
	const struct csi_command command = {
		.config = config,
		.args = args,
		.secret_dir = secret_dir,
		.with_key = true,
		.timeout_ms = OWNER_TIMEOUT_MS,
		.call = call,
		.output = &output,
	};
	struct reterr err = {0};

	if (command_run(&command, &err) != 0)
		return grpc_fail(call, GRPC_UNAVAILABLE, "%s", err.text);
	yajl_val object = yajl_tree_parse((const char *)output.data, NULL, 0);
	const bool parsed = object && parse(object, ret);
	yajl_tree_free(object);
	if (!parsed)
		return grpc_fail(
			call, GRPC_INTERNAL,
			"cannot parse the output of `protofs owner`; install the same version "
			"of protofs and protofs-csi");
	return 0;
}
