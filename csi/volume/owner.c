/* Runs `protofs owner --json`, and parses its answer. */
#include "csi/volume/owner.h"

#include <errno.h>
#include <stdio.h>

#include "process/json_reader.h"

constexpr int OWNER_TIMEOUT_MS = 60000;
constexpr int OUTPUT_SIZE_MAX = 16384;

static bool parse(yajl_val object, struct owner *ret)
{
	static const char *const states[] = {
		[OWNER_EMPTY] = "empty",           [OWNER_HELD] = "held",
		[OWNER_STOPPED] = "stopped",       [OWNER_RELEASED] = "released",
		[OWNER_DESTROYING] = "destroying", [OWNER_RESTORING] = "restoring",
	};

	for (unsigned state = 0; state < ARRAY_SIZE(states); state++) {
		if (!json_has_text(object, "state", states[state]))
			continue;
		ret->state = state;
		(void)snprintf(ret->host, sizeof(ret->host), "%s", json_get_text(object, "host"));
		(void)snprintf(ret->claim, sizeof(ret->claim), "%s",
			       json_get_text(object, "claim"));
		return true;
	}
	return false;
}

int owner_ask(const struct grpc_call *call, const char *url, owner_run_fn *run, void *arg,
	      struct owner *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf output = {.max = OUTPUT_SIZE_MAX};
	CLEANUP(json_free) yajl_val object = nullptr;
	const char *const args[] = {"owner", url, "--json", nullptr};
	const struct csi_command command = {
		.args = args,
		.with_key = true,
		.timeout_ms = OWNER_TIMEOUT_MS,
		.call = call,
		.output = &output,
	};

	if (run(arg, command, err) != 0)
		return -EIO;
	if (json_parse(&output, &object) < 0 || !parse(object, ret))
		return reterr_set(
			err, -EBADMSG,
			"cannot parse the output of `protofs owner`; install the same version "
			"of protofs and protofs-csi");
	return 0;
}

int owner_read_by(struct grpc_call *call, const char *url, owner_run_fn *run, void *arg,
		  struct owner *ret)
{
	struct reterr err = {};

	const int r = owner_ask(call, url, run, arg, ret, &err);
	return r < 0 ? grpc_fail(call, r == -EIO ? GRPC_UNAVAILABLE : GRPC_INTERNAL, "%s", err.text)
		     : 0;
}

static int run_here(void *arg, struct csi_command command, struct reterr *err)
{
	const struct csi_command *base = arg;

	command.config = base->config;
	command.secret_dir = base->secret_dir;
	return command_run(&command, err);
}

int owner_read(struct grpc_call *call, const struct csi_config *config, const char *url,
	       const char *secret_dir, struct owner *ret)
{
	struct csi_command base = {.config = config, .secret_dir = secret_dir};

	return owner_read_by(call, url, run_here, &base, ret);
}
