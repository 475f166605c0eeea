/* protofs config: shows and changes the settings of a filesystem. */
#include "admin/target/config.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/mount.h>

#include "base/buf.h"
#include "base/text/json_writer.h"
#include "cluster/admin/bucket.h"
#include "cmd/common/args.h"
#include "cmd/common/print.h"
#include "cmd/common/settings_args.h"
#include "cmd/subcommand.h"
#include "process/child.h"
#include "process/log.h"
#include "store/config/settings.h"
#include "store/locate/locate.h"
#include "store/store.h"

constexpr int ROWS_MAX = 64;
constexpr int TEXT_MAX = 64 << 10;
constexpr int WAIT_DEFAULT_MS = 300000;
constexpr int WAIT_MAX_MS = 86400000;

struct config {
	bool sets, json, claim;
	uint32_t wait_ms;
	struct args_action action;
	struct settings changes;
	const char *store; /* of a member that adds a bucket */
};

/* ---- get ------------------------------------------------------------------------------------- */

struct table {
	struct row {
		const char *name, *value, *source;
		const char *fallback; /* the default, or "" */
	} rows[ROWS_MAX];
	size_t count;
};

static struct row row_of(const char *name, const char *value, const char *source)
{
	const struct option_row *option = option_find(name);

	if (!option || !option_is_stored(option))
		return (struct row){name, value, source, ""};
	if (!*value || strcmp(source, "default") != 0)
		return (struct row){name, value, source,
				    *value ? option_default(option) : option->fallback};
	/* In JSON, the empty value says that cloud.conf has none. */
	return (struct row){name, option->scope == SCOPE_MACHINE ? "" : value, source, value};
}

/* RET points into TEXT. */
static void split(char *text, struct table *ret)
{
	for (char *line; ret->count < ROWS_MAX && (line = strsep(&text, "\n"));) {
		const char *name = strsep(&line, "\t"), *value = strsep(&line, "\t");
		if (line)
			ret->rows[ret->count++] = row_of(name, value, line);
	}
}

static const struct row *find(const struct table *table, const char *typed)
{
	const struct option_row *option = option_find(typed);

	for (size_t i = 0; i < table->count; i++)
		if (option ? option_find(table->rows[i].name) == option
			   : strcasecmp(table->rows[i].name, typed) == 0)
			return &table->rows[i];
	return nullptr;
}

static int refuse(const char *name, struct reterr *err)
{
	const struct option_row *option = option_find(name);

	if (option && option->traits & TRAIT_RETIRED)
		return reterr_set(err, -EINVAL, "%s is no setting: it always holds", option->name);
	return option_refuse(name, err);
}

static int choose(const struct config *config, struct table *table, struct reterr *err)
{
	struct table chosen = {.count = 0};

	for (size_t i = 0; i < config->action.count; i++) {
		const struct row *row = find(table, config->action.arguments[i]);
		if (!row)
			return refuse(config->action.arguments[i], err);
		if (!find(&chosen, row->name))
			chosen.rows[chosen.count++] = *row;
	}
	if (chosen.count > 0)
		*table = chosen;
	return 0;
}

static void print_json(const struct table *table)
{
	struct json_writer w = json_line_begin(stdout);

	for (size_t i = 0; i < table->count; i++) {
		json_key(&w, table->rows[i].name);
		json_open(&w, JSON_MAP);
		json_name_string(&w, "value", table->rows[i].value);
		json_name_string(&w, "source", table->rows[i].source);
		json_name_string(&w, "default", table->rows[i].fallback);
		json_close(&w, JSON_MAP);
	}
	json_line_end(&w);
}

static const char *shown(const struct row *row)
{
	return *row->value ? row->value : row->fallback;
}

static void print_columns(const struct table *table)
{
	size_t width = strlen("VALUE");

	for (size_t i = 0; i < table->count; i++)
		if (strlen(shown(&table->rows[i])) > width)
			width = strlen(shown(&table->rows[i]));
	(void)printf("%-17s  %-*s  SOURCE\n", "NAME", (int)width, "VALUE");
	for (const struct row *row = table->rows; row < table->rows + table->count; row++)
		(void)printf("%-17s  %-*s  %s\n", row->name, (int)width, shown(row), row->source);
}

/* RET points into TEXT. */
static int read_table(struct target *target, struct buf *text, struct table *ret,
		      struct reterr *err)
{
	int r = target_config_get(target, text, err);
	if (r == 0)
		r = buf_append(text, "", 1);
	if (r == 0)
		split((char *)text->data, ret);
	return r;
}

/* Returns the exit code, or -errno with ERR, as does run_set(). */
static int run_get(const struct config *config, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = TEXT_MAX};
	struct table table = {.count = 0};
	struct target *target;

	int r = target_open_for(config->action.where, TARGET_READ, &target);
	if (r != EXIT_CODE_DONE)
		return r;
	r = read_table(target, &text, &table, err);
	target_close(target);
	if (r < 0)
		return r;
	r = choose(config, &table, err);
	if (r == 0)
		(config->json ? print_json : print_columns)(&table);
	return r;
}

/* ---- set ------------------------------------------------------------------------------------- */

/* An unset value is empty, unless the daemon has to judge the word. */
static int print_change(const struct settings *changes, const struct option_row *row,
			struct buf *out)
{
	char text[OPTION_LINE_MAX + 1];
	const char *value = row->scope == SCOPE_MACHINE ? option_show(row, changes, text)
							: changes->options.of[row->property].value;

	return buf_printf(out, "%s=%s\n", row->name,
			  changes->doubts[row - option_table] == DOUBT_FOREVER ? "none" : value);
}

static void warn_of_idle_retentions(struct target *target, const struct property_set *changes)
{
	CLEANUP(buf_done) struct buf text = {.max = TEXT_MAX};
	struct table table = {.count = 0};

	if ((!changes->of[PROPERTY_SNAPSHOT_KEEP].stamp && !changes->of[PROPERTY_UNDO_KEEP].stamp &&
	     !changes->of[PROPERTY_COLLECT_ATOMS].stamp) ||
	    read_table(target, &text, &table, &(struct reterr){}) < 0)
		return;
	const struct row *interval = find(&table, property_name(PROPERTY_SNAPSHOT_INTERVAL));
	const struct row *undo = find(&table, property_name(PROPERTY_UNDO));
	if (interval && undo)
		settings_warn_of_idle_retentions(changes, strcmp(shown(interval), "none") != 0,
						 strcmp(shown(undo), "yes") == 0);
}

static int send_changes(void *arg, struct reterr *err)
{
	const struct config *config = arg;
	CLEANUP(buf_done) struct buf text = {.max = PROPERTY_TEXT_MAX};
	struct target *target;
	int r = 0;

	for (const struct option_row *row = option_table; r == 0 && row->name; row++)
		if (config->changes.given[row - option_table])
			r = print_change(&config->changes, row, &text);
	if (r == 0)
		r = buf_append(&text, "", 1);
	if (r == 0)
		r = target_open_claimed(config->action.where, TARGET_UPLOAD, config->claim,
					&target);
	if (r != 0)
		return r;
	r = target_config_set(target, (const char *)text.data, err);
	if (r == 0)
		warn_of_idle_retentions(target, &config->changes.options);
	const int code = target_close(target);
	return r < 0 ? r : code;
}

/* `none` may be meant as "never" or "without limit". */
static void warn_of_defaults(const struct property_set *changes)
{
	for (enum property_id id = 0; id < PROPERTY_COUNT; id++)
		if (changes->of[id].stamp && !*changes->of[id].value && property_ms(id, "") > 0)
			log_warning("%s now has its default, %s", property_name(id),
				    property_default(id));
}

/* Each member opens the bucket itself, so the environment of this command has no part in it. */
static int add_bucket(void *arg, struct reterr *err)
{
	const struct config *config = arg;
	const struct settings *changes = &config->changes;
	CLEANUP(buf_done) struct buf text = {.max = TEXT_MAX};
	struct identity identity;

	for (const struct option_row *row = option_table; row->name; row++)
		if (changes->given[row - option_table] && !(row->traits & TRAIT_CONNECTS))
			return reterr_set(
				err, -EINVAL,
				"%s is not needed to reach the bucket: set it in a separate command",
				row->name);
	int r = identity_read(config->store, &identity, err);
	if (r == 0)
		r = settings_print(changes, &text);
	if (r == 0)
		r = bucket_add(&identity, buf_slice(&text), err);
	if (r == 0)
		log_info("all members have the bucket. `protofs flush` waits for the upload");
	return r;
}

/* Whether a daemon serves the mount AT as a member of a cluster. With `ro`, it stays outside. */
static bool is_of_member(const struct location *at)
{
	struct store_description found;

	return !(at->mount.flags & MS_RDONLY) &&
	       store_describe_at(at->store, &found, nullptr) == 0 && found.role == STORE_MEMBER;
}

static int run_set(struct config *config, struct reterr *err)
{
	const struct option_row *local = settings_first_given(&config->changes, SCOPE_MACHINE);
	CLEANUP(location_done) struct location at = {};

	int r = local ? locate(config->action.where, &at, err) : 0;
	const bool mounted = at.mount.mountpoint != nullptr;
	if (r == 0 && mounted && config->changes.cloud && is_of_member(&at)) {
		config->store = at.store;
		return child_call(add_bucket, config, config->wait_ms / 1000, err);
	}
	if (r == 0)
		r = settings_check_changes(&config->changes, mounted, err);
	if (r < 0)
		return r;
	if (local && !mounted)
		return target_config_set_machine(at.store, &config->changes, err);
	r = child_call(send_changes, config, config->wait_ms / 1000, err);
	if (r == -EROFS && local) /* the advice to ask the leader would change another machine */
		return option_refuse(local->name, err);
	if (r == 0)
		warn_of_defaults(&config->changes.options);
	if (r == 0 && strcmp(config->changes.options.of[PROPERTY_WRITERS].value, "any") == 0)
		log_info("a member can write once it and the leader are mounted with this setting. "
			 "`protofs cluster status` names those to mount again");
	return r;
}

/* ---- Arguments ------------------------------------------------------------------------------- */

static void take_arguments(struct argp_state *state)
{
	enum { GET, SET };
	struct config *config = state->input;
	struct reterr err = {};

	config->sets = config->action.index == SET;
	if (config->sets && config->json)
		argp_error(state, "--json applies only to get");
	for (size_t i = 0; config->sets && i < config->action.count; i++)
		if (settings_assign(&config->changes, config->action.arguments[i], &err) < 0)
			argp_error(state, "%s", err.text);
}

static int config_main(int argc, char **argv)
{
	struct config config = {.wait_ms = WAIT_DEFAULT_MS};
	struct reterr err = {};
	char top[PATH_MAX];

	args_parse(&command_config, argc, argv, &config);
	if (!config.sets)
		config.action.where = locate_top(config.action.where, top);
	int r = config.sets ? run_set(&config, &err) : run_get(&config, &err);
	settings_done(&config.changes);
	if (r >= 0)
		return r;
	if (r == -ETIME)
		log_error(
			"the peers or the bucket of '%s' have not confirmed the change after %u s. "
			"`protofs config get` shows whether it applies here, and `protofs status` "
			"what it waits for%s",
			config.action.where, config.wait_ms / 1000,
			config.claim ? ". Repeat the command, or the store may keep its bucket"
				     : "");
	else
		log_error("cannot %s the settings of '%s': %s", config.sets ? "change" : "read",
			  config.action.where, store_why(&err, r));
	return r == -EINVAL ? EXIT_CODE_USAGE : EXIT_CODE_FAILED;
}

static const struct command_option config_options[] = {
	{"json", 'j', nullptr, 0, "get: print JSON", FIELD(config, json)},
	{"wait", 'w', "TIME", 0, "set: wait this long for peers and bucket (default 5min)",
	 NUMBER_FIELD(config, wait_ms, VALUE_TIMEOUT, 1000, WAIT_MAX_MS)},
	CLAIM_OPTION(config),
	{},
};

const struct command command_config = {
	.name = "config",
	.summary = "show or change settings",
	.usage = "get WHERE [SETTING...]\n"
		 "set WHERE SETTING=VALUE...",
	.doc = "Show or change the settings of a filesystem.\v"
	       "get lists them. Those of the filesystem "
	       "apply at once, and are stored with it. Those of this machine, such as endpoint, are "
	       "saved in cloud.conf, and `protofs init --help-all` describes them; of these, only upload, the two bandwidths and the size of disk_max change on a "
	       "mount. `none` or an empty VALUE restores "
	       "the default, or turns undo off.\n\n"
	       "In a cluster, run it on any member. There, cloud=URL adds a bucket to all members, "
	       "together with settings such as endpoint and credentials.",
	.examples = {"config get /srv/data",
		     "config set /srv/data snapshot_interval=1h snapshot_keep=7d"},
	.options = config_options,
	.lists_properties = true,
	.arguments = FIELD(config, action),
	.check = take_arguments,
	.run = config_main,
};
