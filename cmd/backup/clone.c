/*
 * protofs clone: creates a store from a bucket's manifests. The store records the segments, their
 * lengths and the roots, and fetches data on demand.
 */
#include "cmd/backup/clone.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <protofs/block_store.h>

#include "admin/restore/restore_from.h"
#include "admin/restore/restore_loss.h"
#include "admin/target/backlog.h"
#include "admin/target/config.h"
#include "base/model/backend.h"
#include "base/model/layout.h"
#include "base/text/json_writer.h"
#include "base/text/utc.h"
#include "cloud/cloud.h"
#include "cmd/common/args.h"
#include "cmd/common/at_args.h"
#include "cmd/common/settings_args.h"
#include "cmd/subcommand.h"
#include "codec/text.h"
#include "engine/damage.h"
#include "engine/follow.h"
#include "fs/fs.h"
#include "process/log.h"
#include "status/cloud.h"
#include "store/attach/acquire.h"
#include "store/attach/create.h"
#include "store/attach/replica.h"
#include "store/config/settings.h"
#include "store/follow/catch_up.h"
#include "store/follow/position.h"
#include "store/locate/locate.h"
#include "store/remote/cloud.h"
#include "store/store.h"

struct clone {
	const char *slots[2]; /* URL STORE */
	bool full;
	bool take_over;
	struct restore_options options;
	bool json;
	uint32_t node;
	struct settings settings;
	struct key_args keys;
	enum backlog_state backlog;
	struct restore_point point;
	bool salvaged; /* POINT differs from what the manifests say */
};

static void check_arguments(struct argp_state *state)
{
	struct clone *clone = state->input;

	if (clone->options.at_ns && clone->take_over)
		argp_error(state, "an earlier state cannot take over its bucket: copy files "
				  "out of the clone, or restore a backup of it");
	settings_url_argument(state, clone->slots[0], &clone->settings);
}

/* ---- Building the store ---------------------------------------------------------------------- */

static int make_clone(const struct clone *clone, struct engine *e, struct reterr *err)
{
	const bool fixed = (clone->options.at_ns || clone->options.accept) && !clone->take_over;

	int r = fixed ? engine_fix_clone(e, err) : 0;
	if (r == 0)
		r = engine_make_clone(e, nullptr, err);
	if (r == 0)
		r = catch_up_roots(e, &clone->point.root, &clone->point.history, err);
	return r == -EINVAL ? -EBADMSG : r; /* the root points outside the segments */
}

static int fill(void *arg, const char *path, struct reterr *err)
{
	const struct clone *clone = arg;
	struct store store;

	int r = store_begin(path, nullptr, STORE_FOR_FILL, err, &store);
	const struct uuid uuid = store.opened.uuid;
	if (r == 0)
		r = catch_up_inherit(store.engine, &clone->point, err);
	if (r == 0)
		r = make_clone(clone, store.engine, err);
	r = store_end(&store, r, err);
	if (r == 0)
		r = position_save(path, &clone->point.position, err);
	/* Until the bucket has this state, the store must not be mountable as an ordinary clone. */
	if (r == 0 && clone->salvaged && clone->take_over)
		r = replica_repair_bucket(&clone->settings, &clone->point, &uuid, err);
	return r;
}

static int find_point(struct clone *clone, struct reterr *err)
{
	struct block_store *remote;

	int r = store_cloud_open_remote(&clone->settings, STORE_CLOUD_EXISTING, err, &remote);
	if (r < 0)
		return r;
	clone->options.on_demand = !clone->full;
	r = restore_choose_point(remote, &clone->options, err, &clone->point);
	block_store_free(remote);
	if (r == 0)
		r = restore_examine_point(&clone->settings, &clone->options, &clone->point, err);
	if (r < 0)
		return r;
	clone->salvaged = r > 0;
	if (clone->salvaged)
		lineage_disclaim(&clone->point.lineage);
	if (clone->point.unverifiable > 0)
		log_warning("%" PRIu64
			    " bytes cannot be verified: no manifest has their checksum, and "
			    "the bucket was copied without its object metadata",
			    clone->point.unverifiable);
	return 0;
}

/* ---- Taking over ---------------------------------------------------------------------------- */

static int take_over(const char *path, const struct settings *settings, bool is_new,
		     bool accept_loss, struct reterr *err)
{
	const struct acquire how = {.intent = ATTACH_TAKE_OVER, .checked = is_new};
	struct store store;

	int r = store_begin(path, settings, STORE_FOR_DISK, err, &store);
	if (r == 0)
		r = acquire_open(&store, &how, &(struct engine_options){.report = log_event}, err);
	if (r == 0 && accept_loss)
		r = restore_loss_accept(store.engine, err);
	if (r == 0)
		r = store_cloud_flush_all(store.cloud, err);
	if (r < 0 && store.engine && engine_damage_bytes(store.engine, ENGINE_DAMAGE_CORRUPT) > 0)
		r = -EBADMSG;
	return store_end(&store, r, err);
}

int clone_take_over(const char *path, const struct settings *settings, struct reterr *err)
{
	return take_over(path, settings, false, false, err);
}

/* ---- The subcommand -------------------------------------------------------------------------- */

static void print_summary(const struct clone *clone)
{
	const struct restore_point *point = &clone->point;
	char bytes[TEXT_SIZE_LENGTH], time[UTC_TEXT_SIZE];
	uint64_t size = 0;

	for (size_t i = 0; i < point->segment_count; i++)
		size += point->segments[i].length;
	(void)utc_format(point->root.time_ns, time);
	if (clone->json) {
		struct json_writer w = json_line_begin(stdout);
		json_name_uint(&w, "segments", point->segment_count);
		json_name_uint(&w, "bytes", size);
		json_name_uint(&w, "manifest", point->manifest);
		json_name_uint(&w, "root", point->root.seq);
		json_name_uint(&w, "block_size", point->block_size);
		json_name_uuid(&w, "owner", &point->owner);
		json_name_bool(&w, "full", clone->full);
		json_name_bool(&w, "taken_over", clone->take_over);
		at_json(&w, "time", point->time_ns);
		json_line_end(&w);
		return;
	}
	(void)printf("%zu segments, %s, as of manifest %" PRIu64 "\n", point->segment_count,
		     text_size(size, bytes), point->manifest);
	if (point->root.seq)
		(void)printf("root %" PRIu64 ", published %s\n", point->root.seq, time);
	else
		(void)puts("no root");
	if (clone->options.at_ns)
		at_print(point->time_ns);
}

static int create(struct clone *clone, struct reterr *err)
{
	CLEANUP(destination_close) struct destination to = {};

	int r = destination_open(clone->slots[1], &to, err);
	if (r == 0 && !clone->settings.format.encrypted)
		r = key_args_unlock(&clone->keys, &clone->settings, err);
	if (r == 0)
		r = find_point(clone, err);
	if (r == 0)
		r = settings_inherit(&clone->settings, &clone->point.policy, err);
	clone->settings.user = file_owner_in(backend_url_directory(clone->settings.cloud), "roots");
	const struct store_recipe recipe = {.settings = &clone->settings,
					    .block_size = clone->point.block_size,
					    .node = clone->node,
					    .layout = layout_of(&clone->point.owner),
					    .is_previous = clone->point.policy.is_previous,
					    .lineage = &clone->point.lineage,
					    .fill = fill,
					    .arg = clone};
	return r < 0 ? r : store_create(&recipe, &to, err);
}

int clone_store(const char *path, uint32_t node, struct settings *settings,
		const struct key_args *keys, struct reterr *err)
{
	struct clone clone = {.slots = {settings->cloud, path},
			      .node = node,
			      .settings = *settings,
			      .keys = *keys};

	int r = create(&clone, err);
	restore_point_done(&clone.point);
	*settings = clone.settings;
	return r;
}

enum job { JOB_CREATE, JOB_REFRESH, JOB_TAKE_OVER, JOB_FETCH };

/* Returns what is left to do in an existing STORE, or -errno. A creation will refuse it. */
static int choose_job(const struct clone *clone, struct reterr *err)
{
	CLEANUP(store_abandon) struct store store = {};

	int r = store_begin(clone->slots[1], nullptr, STORE_FOR_LOOK, err, &store);
	if (r == 0)
		r = store_load_settings(&store, err);
	if (r != 0)
		return r;
	const bool refreshes = !clone->options.accept && store_role_follows(store.opened.role);
	if (!store.settings->cloud || strcmp(store.settings->cloud, clone->settings.cloud) != 0 ||
	    (clone->keys.encrypt && !store.settings->format.encrypted) || clone->options.at_ns)
		return JOB_CREATE;
	if (clone->full && !clone->take_over && (!refreshes || store.opened.fixed))
		return JOB_FETCH; /* an owner, or a clone that keeps a chosen state */
	if (refreshes)
		return JOB_REFRESH;
	r = clone->take_over && !clone->options.accept ? acquire_can_continue(&store, err) : 0;
	return r < 0 ? r : r > 0 ? JOB_TAKE_OVER : JOB_CREATE;
}

static int prepare(struct clone *clone, enum job job, struct reterr *err)
{
	const char *path = clone->slots[1];
	struct store store;

	int r = job == JOB_CREATE
			? locate_bucket(clone->slots[0], LOCATE_WITHOUT_KEY, &clone->settings, err)
			: store_resolve_settings(path, &clone->settings, err);
	if (r < 0 || job == JOB_FETCH)
		return r;
	if (job == JOB_CREATE && !clone->full)
		settings_default_disk_max(&clone->settings, path);
	if (job != JOB_REFRESH)
		return job == JOB_CREATE ? create(clone, err) : find_point(clone, err);
	r = store_begin(path, &clone->settings, STORE_FOR_DISK, err, &store);
	return store_end(&store, r < 0 ? r : replica_refresh(&store, &clone->point, err), err);
}

/* A repeated command saves this machine's options once they have worked. */
static int save_options(struct clone *clone, struct reterr *err)
{
	struct settings *settings = &clone->settings;

	for (const struct option_row *row = option_table; row->name; row++) {
		bool *given = &settings->given[row - option_table];
		if (*given && row->scope == SCOPE_FILESYSTEM &&
		    strcmp(settings->options.of[row->property].value,
			   settings->saved.values.of[row->property].value) != 0)
			log_warning(
				"%s is not saved in an existing store: use `protofs config set`",
				row->name);
		*given &= row->scope == SCOPE_MACHINE && row->kind != OPTION_CLOUD;
	}
	return settings_first_given(settings, SCOPE_MACHINE)
		       ? target_config_set_machine(clone->slots[1], settings, err)
		       : 0;
}

static int run(struct clone *clone, struct reterr *err)
{
	const int job = store_exists(clone->slots[1]) ? choose_job(clone, err) : JOB_CREATE;
	const bool is_new = job == JOB_CREATE;
	struct store_description description;
	struct backlogs backlogs = {};

	if (!clone->options.at_ns && (is_new || job == JOB_REFRESH))
		backlog_find(clone->settings.cloud, &backlogs);
	int r = job < 0 ? job : prepare(clone, (enum job)job, err);
	clone->backlog = backlog_warn(&backlogs, &clone->point.lineage);
	if (r < 0)
		return r;
	if (clone->take_over) {
		r = take_over(clone->slots[1], &clone->settings, is_new,
			      clone->options.accept || clone->salvaged, err);
		if (r == -EBADMSG &&
		    store_describe_at(clone->slots[1], &description, nullptr) == 0 &&
		    description.role == STORE_OWNER)
			log_warning(
				"'%s' was created, but the bucket has a corrupt object. To list the lost files and go on, remove that store and repeat this command with --allow-data-loss",
				clone->slots[1]);
		else if (r < 0)
			log_warning(
				"'%s' was created, but has not taken over; finish with `protofs mount -o take_over`",
				clone->slots[1]);
	}
	if (r == 0 && clone->full) {
		r = clone_fetch(clone->slots[1], is_new ? nullptr : &clone->settings, err);
		if (r < 0)
			log_warning(
				"'%s' was created, but its download is incomplete; `protofs clone --full` resumes it",
				clone->slots[1]);
	}
	if (r == 0 && !is_new)
		r = save_options(clone, err);
	if (r < 0 || job == JOB_FETCH)
		return r;
	print_summary(clone);
	if (!clone->take_over && !clone->options.at_ns && !clone->options.accept)
		log_info("'%s' is read-only: mount it with -o follow to keep it up to date, or "
			 "with -o take_over to write",
			 clone->slots[1]);
	return 0;
}

/* Takes only the URL of a store or mount, since an existing clone keeps its own connection options. */
static int find_url(struct clone *clone, struct reterr *err)
{
	CLEANUP(settings_done) struct settings source = {};

	const int r = settings_find_bucket(clone->slots[0], LOCATE_WITHOUT_KEY, &source, err);
	return r < 0 ? r : settings_set(&clone->settings, "cloud", source.cloud, err);
}

static int clone_main(int argc, char **argv)
{
	struct clone clone = {};
	struct reterr err = {};

	args_parse(&command_clone, argc, argv, &clone);
	int r = clone.settings.cloud ? 0 : find_url(&clone, &err);
	if (r == 0)
		r = run(&clone, &err);
	if (r < 0)
		log_error("cannot clone '%s' to '%s': %s", clone.slots[0], clone.slots[1],
			  store_why(&err, r));
	restore_point_done(&clone.point);
	settings_done(&clone.settings);
	if (r < 0)
		return r == -EINVAL ? EXIT_CODE_USAGE : EXIT_CODE_FAILED;
	return clone.options.accept || clone.take_over
		       ? EXIT_CODE_DONE
		       : backlog_conclude(clone.backlog, clone.slots[1]);
}

static const struct command_option clone_options[] = {
	AT_OPTION(clone, options.at_ns),
	KEY_OPTIONS,
	{"full", 0, nullptr, 0, "Fetch everything now, and keep it on this disk",
	 FIELD(clone, full)},
	{"take-over", 0, nullptr, 0,
	 "Make the clone writable, and fence the bucket's previous owner", FIELD(clone, take_over)},
	{"allow-data-loss", 'a', nullptr, 0,
	 "Verify all data, list the lost files, and clone the rest", FIELD(clone, options.accept)},
	{"accept", 0, nullptr, OPTION_ALIAS | OPTION_HIDDEN, nullptr, 0},
	{.name = "node", .key = 'n', .field = FIELD(clone, node)},
	{"json", 'j', nullptr, 0, "Print the summary as JSON", FIELD(clone, json)},
	{},
};

const struct command command_clone = {
	.name = "clone",
	.summary = "create a store from a bucket",
	.usage = "URL|WHERE STORE",
	.doc = "Create STORE from the newest state of the bucket at URL. STORE must be missing "
	       "or empty. If it is an earlier clone of URL, it is updated.\v"
	       "Data is downloaded on demand. The clone is read-only until it takes over. It "
	       "inherits the original's settings (`protofs config`), and saves bucket options "
	       "in STORE/cloud.conf.",
	.examples = {"clone s3://bucket/data /srv/store --take-over",
		     "clone s3://bucket/data /tmp/earlier --at '10 minutes ago'"},
	.options = clone_options,
	.rows = ROWS_STORE_WITHOUT_URL,
	.common = "at full take-over allow-data-loss endpoint credentials key-file json",
	.arguments = FIELD(clone, slots[0]),
	.keys = FIELD(clone, keys),
	.settings = FIELD(clone, settings),
	.check = check_arguments,
	.run = clone_main,
};
