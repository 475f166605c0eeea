/* protofs owner: prints what the newest manifest of a bucket says of its writer. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/model/errors.h"
#include "base/text/utc.h"
#include "cmd/common/args.h"
#include "cmd/common/at_args.h"
#include "cmd/common/key_args.h"
#include "cmd/common/settings_args.h"
#include "cmd/subcommand.h"
#include "process/log.h"
#include "store/attach/attach.h"
#include "store/locate/locate.h"
#include "store/store.h"

struct owner {
	const char *url;
	bool json;
	struct settings settings;
	struct key_args keys;
};

static void check_arguments(struct argp_state *state)
{
	struct owner *owner = state->input;

	settings_url_argument(state, owner->url, &owner->settings);
}

static int survey(struct owner *owner, struct attach_bucket *ret, struct reterr *err)
{
	const struct attach_store reader = {.role = ATTACH_CLONE};

	*ret = (struct attach_bucket){.content = ATTACH_NOTHING};
	int r = settings_find_bucket(owner->url, LOCATE_WITH_KEY, &owner->settings, err);
	struct settings keyless = owner->settings; /* borrows the strings */
	bucket_format_done(&keyless.format);
	if (r == 0)
		r = store_attach_new(&keyless, ATTACH_CLAIM, true, err);
	if (r != VERDICT_CLONE)
		return r < 0 ? r : 0;
	r = key_args_unlock(&owner->keys, &owner->settings, err);
	if (r < 0 && r != -ERR_DESTROYED) /* a tombstone needs no key */
		return r;
	store_attach_survey(&owner->settings, &reader, ret);
	if (ret->content == ATTACH_UNREADABLE)
		return reterr_set(err, ret->detail.code, "%s", ret->detail.text);
	return ret->newest.mark == MARK_DESTROYING ? 0 : r;
}

static void print(const struct attach_bucket *bucket, bool json)
{
	const struct manifest *newest = &bucket->newest;
	const bool exists = bucket->content == ATTACH_FILESYSTEM;
	const char *state = exists ? manifest_mark_name(newest->mark) : "empty";
	char claim[2 * sizeof(newest->session) + 1], time[UTC_TEXT_SIZE];

	(void)snprintf(claim, sizeof(claim), "%016" PRIx64, newest->session);
	if (json) {
		struct json_writer w = json_line_begin(stdout);
		json_name_string(&w, "state", state);
		json_name_string(&w, "host", exists ? newest->host : nullptr);
		json_name_string(&w, "claim", exists ? claim : nullptr);
		at_json(&w, "time", newest->point_ns);
		json_line_end(&w);
		return;
	}
	(void)printf("state  %s\n", state);
	if (exists)
		(void)printf("host   %s\nclaim  %s\n", newest->host, claim);
	if (newest->point_ns > 0)
		(void)printf("time   %s\n", utc_format(newest->point_ns, time));
}

static int owner_main(int argc, char **argv)
{
	struct owner owner = {};
	struct attach_bucket bucket;
	struct reterr err = {};
	char top[PATH_MAX];

	args_parse(&command_owner, argc, argv, &owner);
	owner.url = locate_top(owner.url, top);
	const int r = survey(&owner, &bucket, &err);
	if (r < 0)
		log_error("cannot find the owner of '%s': %s", owner.url, store_why(&err, r));
	else
		print(&bucket, owner.json);
	settings_done(&owner.settings);
	return exit_code_of(r);
}

static const struct command_option owner_options[] = {
	{"json", 'j', nullptr, 0, "Print the owner as JSON", FIELD(owner, json)},
	KEY_SECRET_OPTIONS,
	{},
};

const struct command command_owner = {
	.name = "owner",
	.summary = "show which machine holds a bucket",
	.usage = "URL|WHERE",
	.doc = "Print the state of a bucket, the host that wrote last, the ID of its "
	       "claim, and the time of the newest uploaded state.\v"
	       "The state is empty, held, stopped, released, restoring or destroying. A stopped owner has "
	       "uploaded everything, but keeps the bucket.",
	.examples = {"owner s3://bucket/data"},
	.options = owner_options,
	.rows = ROWS_CONNECTION,
	.common = "json key-file ask-passphrase",
	.arguments = FIELD(owner, url),
	.keys = FIELD(owner, keys),
	.settings = FIELD(owner, settings),
	.check = check_arguments,
	.run = owner_main,
};
