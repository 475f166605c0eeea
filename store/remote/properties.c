/* Keeps the copies of the properties in step, and applies the values. */
#include "store/remote/properties.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/clock.h"
#include "base/lock.h"
#include "cloud/cloud.h"
#include "cluster/cluster.h"
#include "cluster/sharing.h"
#include "engine/changes.h"
#include "engine/engine.h"
#include "engine/format.h"
#include "fs/fs.h"
#include "process/log.h"
#include "store/adapters/barrier_chain.h"
#include "store/config/effective.h"
#include "store/remote/defaults.h"
#include "store/upgrade/upgrade.h"
#include "tree/journal/journal.h"
#include "tree/layout.h"
#include "tree/snapshot/undo.h"
#include "tree/tree.h"

constexpr char ATTRIBUTE[] = "protofs.properties";

struct properties {
	struct fs_properties fs;
	const struct settings *settings;
	char *store; /* nullptr: the file is not written */
	bool is_member, follows;
	atomic_bool known; /* no copy has newer values */
	_Atomic(enum option_durability) durability;
	atomic_bool shared; /* writers=any is in force */
	_Atomic(enum layout) layout;
	enum layout initial_layout; /* that of the UUID */
	struct engine *opened;      /* for its superblock */
	struct resolved_defaults defaults;
	properties_limits_fn *change_limits; /* nullptr without a bucket */
	void *limits_arg;

	struct mutex changing;       /* serializes changes, and guards the fields up to BOTH */
	struct property_file file;   /* as last saved */
	struct property_set in_tree; /* as last read */
	bool has_changed; /* by `config set`, which a concurrent read of the tree may have missed */
	struct engine *engine;
	struct cluster *cluster;
	bool fence_programs;
	struct remote_keeper *majority;
	struct uploader *uploader;
	struct barrier_chain both;

	struct mutex lock;          /* a leaf */
	struct property_set values; /* written under both locks */
};

/* ---- Applying the values --------------------------------------------------------------------- */

static struct property_set values_now(struct properties *p)
{
	mutex_lock(&p->lock);
	const struct property_set values = p->values;
	mutex_unlock(&p->lock);
	return values;
}

enum option_durability properties_durability(struct properties *p)
{
	return atomic_load(&p->durability);
}

bool properties_run_handover(struct properties *p)
{
	const struct property_set values = values_now(p);

	return strcmp(effective_value(p->settings, &values, PROPERTY_RUN_HANDOVER), "no") != 0;
}

static bool is_previous(const struct properties *p)
{
	return p->opened && engine_format_number(p->opened) < FORMAT_CURRENT;
}

struct cloud_policy properties_policy(struct properties *p)
{
	const struct property_set values = values_now(p);

	struct cloud_policy policy = effective_policy(p->settings, &values);
	policy.is_previous = is_previous(p);
	return policy;
}

static struct remote_keeper *barrier_for(struct properties *p, enum option_durability level)
{
	if (level == DURABILITY_CLOUD && p->uploader)
		return p->majority ? &p->both.keeper : uploader_keeper(p->uploader);
	return level == DURABILITY_LOCAL ? nullptr : p->majority;
}

static void apply_writers(struct properties *p)
{
	const bool shared = p->cluster && property_set_is_shared(&p->values);

	if (shared == atomic_load(&p->shared))
		return;
	cluster_use_read_leases(p->cluster, shared);
	atomic_store(&p->shared, shared);
}

static void apply(struct properties *p)
{
	const enum option_durability level =
		effective_durability(p->settings, &p->values, p->is_member);
	struct cloud_policy policy = effective_policy(p->settings, &p->values);

	policy.is_previous = is_previous(p);
	if (p->uploader && atomic_load(&p->known))
		uploader_set_policy(p->uploader, &policy);
	if (p->engine)
		engine_set_keeper(p->engine, barrier_for(p, level));
	atomic_store(&p->durability, level);
	apply_writers(p);
	atomic_store(&p->layout, property_set_layout(&p->values, p->initial_layout));
}

static bool has_undo(const struct properties *p, const struct property_set *values)
{
	return strcmp(effective_value(p->settings, values, PROPERTY_UNDO), "yes") == 0;
}

static void apply_quota(const struct properties *p, struct tree *tree)
{
	const char *value = effective_value(p->settings, &p->values, PROPERTY_QUOTA);
	uint64_t limit;

	int r = value_read(VALUE_SIZE, value, 0, UINT64_MAX, &limit, nullptr);
	tree_set_quota(tree, r < 0 ? 0 : limit);
	/* After `undo` is turned off, its snapshots remain, and must still give way. */
	if (p->values.of[PROPERTY_UNDO].stamp || p->settings->options.of[PROPERTY_UNDO].stamp)
		tree_undo_enable(tree);
	tree_journal_enable(tree, has_undo(p, &p->values));
}

void properties_attach_cluster(struct properties *p, struct cluster *cluster, bool fence_programs)
{
	mutex_lock(&p->changing);
	p->cluster = cluster;
	p->fence_programs = fence_programs;
	cluster_use_read_leases(cluster, false); /* an earlier role may have used them */
	apply_writers(p);
	mutex_unlock(&p->changing);
}

void properties_attach_majority(struct properties *p, struct engine *engine,
				struct remote_keeper *majority)
{
	/* Forwarded requests arrive before the mount has read the tree. */
	if (properties_durability(p) == DURABILITY_LOCAL)
		(void)properties_learn(p, engine,
				       nullptr); /* without a bucket, the tree is local */
	mutex_lock(&p->changing);
	p->engine = engine;
	p->majority = majority;
	apply(p);
	mutex_unlock(&p->changing);
}

void properties_attach_uploader(struct properties *p, struct engine *engine,
				struct uploader *uploader)
{
	mutex_lock(&p->changing);
	p->engine = engine;
	p->uploader = uploader;
	if (uploader)
		barrier_chain_init(&p->both, p->majority, uploader_keeper(uploader));
	apply(p);
	mutex_unlock(&p->changing);
}

void properties_attach_limits(struct properties *p, properties_limits_fn *change_limits, void *arg)
{
	p->change_limits = change_limits;
	p->limits_arg = arg;
}

/* ---- The copies ------------------------------------------------------------------------------ */

void properties_attach_superblock(struct properties *p, struct engine *engine)
{
	struct engine_stats stats;

	engine_stats(engine, &stats);
	defaults_set_node(&p->defaults, stats.node);
	p->opened = engine;
	p->initial_layout = layout_of(&stats.store);
	p->values.of[PROPERTY_PORTABLE] = (struct property){PROPERTY_UNDATED, "yes"};
	apply(p);
}

void properties_format_changed(struct properties *p)
{
	mutex_lock(&p->changing);
	apply(p);
	mutex_unlock(&p->changing);
}

static int save_file(struct properties *p, struct reterr *err)
{
	const struct property_file file = {
		.exists = true, .values = p->values, .lines = p->settings->saved.lines};
	const bool same = property_set_equal(&file.values, &p->file.values) &&
			  property_set_equal(&file.lines, &p->file.lines);

	/* With a bucket, even an empty file saves the next start a look at the tree. */
	if (!p->store || (same && (p->file.exists || !p->settings->cloud)))
		return 0;
	int r = property_file_save(p->store, &file, err);
	if (r == 0)
		p->file = file;
	return r;
}

static void take_values(struct properties *p, const struct property_set *values)
{
	mutex_lock(&p->lock);
	p->values = *values;
	mutex_unlock(&p->lock);
	atomic_store(&p->known, true);
	apply(p);
}

static int refuse_unfetched(struct reterr *err)
{
	return reterr_set(err, -EIO,
			  "the settings are stored with the metadata, which cannot be fetched from "
			  "the bucket; nothing is uploaded without them");
}

/* Damage, which the tree reports itself, leaves the other copies to go by. */
static int read_tree(struct tree *tree, struct property_set *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = TREE_XATTR_MAX};

	*ret = (struct property_set){};
	int r = tree_getxattr(tree, TREE_SPACE, ATTRIBUTE, &text);
	if (tree_log_is_unreachable(tree) ||
	    (r < 0 && r != -ENODATA && r != -EBADMSG && tree_may_wait_for_cloud(tree)))
		return refuse_unfetched(err);
	struct slice rest = buf_slice(&text);
	if (r == 0)
		r = property_set_take(&rest, ret);
	return r == -ENOMEM ? reterr_set(err, r, "out of memory") : 0;
}

enum layout properties_layout_in(struct tree *tree, enum layout initial)
{
	struct property_set stored;

	return read_tree(tree, &stored, nullptr) < 0 ? initial
						     : property_set_layout(&stored, initial);
}

static int write_tree(struct tree *tree, const struct property_set *values)
{
	CLEANUP(buf_done) struct buf text = {.max = PROPERTY_TEXT_MAX};

	int r = property_set_print(values, &text);
	return r < 0 ? r : tree_set_space_xattr(tree, ATTRIBUTE, buf_slice(&text));
}

/*
 * An option lasts for its mount, unless a later mount or command without it would do harm: delete
 * history, or store objects in another way.
 */
static void keep_options(const struct settings *settings, struct property_set *values)
{
	for (enum property_id id = 0; id < PROPERTY_COUNT; id++) {
		const struct property *option = &settings->options.of[id];
		struct property *stored = &values->of[id];
		const unsigned traits = option_of_property(id)->traits;

		if (!effective_is_option(settings, values, id))
			continue;
		if (traits & TRAIT_RETENTION
			    ? property_ms(id, option->value) > property_ms(id, stored->value)
			    : traits & TRAIT_STICKY && *option->value &&
				      stored->stamp == PROPERTY_ABSENT)
			property_change(stored, option->value, option->stamp);
	}
}

/*
 * Undoes each retention in VALUES that is shorter than STORED has it, however new it is. It comes
 * from the options of a clone or from an edit on another machine, since `config set` writes the tree first.
 */
static void keep_retentions(struct property_set *values, const struct property_set *stored,
			    bool warns)
{
	for (enum property_id id = 0; id < PROPERTY_COUNT; id++) {
		if (!property_shortens(id, values->of[id].value, stored))
			continue;
		if (warns)
			settings_warn_of_retention(id, values->of[id].value, stored);
		values->of[id] = stored->of[id];
	}
}

static int check_writers(struct properties *p, const struct property_set *values,
			 struct reterr *err)
{
	return property_set_is_shared(values)
		       ? effective_check_writers(p->settings, values, p->fence_programs, err)
		       : 0;
}

/* Undoes the option writers=any if it is refused. The cluster needs this leader all the same. */
static void keep_writers(struct properties *p, struct property_set *values,
			 const struct property_set *stored)
{
	struct reterr why;

	if (!p->majority || property_set_is_shared(stored) || check_writers(p, values, &why) == 0)
		return;
	log_warning("%s", why.text);
	values->of[PROPERTY_WRITERS] = stored->of[PROPERTY_WRITERS];
}

/*
 * Whether VALUES must replace STORED in the tree now. A new owner inherits undated values from the
 * manifests, which go on carrying them. A transaction for those alone would prevent a take-back.
 */
static bool must_store(const struct properties *p, const struct property_set *values,
		       const struct property_set *stored)
{
	if (p->is_member || !property_set_is_portable(stored))
		return !property_set_equal(values, stored);
	for (size_t i = 0; i < PROPERTY_COUNT; i++)
		if (values->of[i].stamp > PROPERTY_UNDATED &&
		    values->of[i].stamp > stored->of[i].stamp)
			return true;
	return false;
}

/* Starts or ends the change feed, and ends the journal, as VALUES demand. */
static int apply_feed(struct properties *p, struct tree *tree, const struct property_set *values,
		      struct reterr *err)
{
	const uint64_t keep_ms = property_ms(
		PROPERTY_CHANGES_KEEP, effective_value(p->settings, values, PROPERTY_CHANGES_KEEP));

	int r = tree_feed_keep(tree, keep_ms);
	if (r < 0)
		return reterr_set(err, r, "changes_keep cannot be applied: %s", strerror(-r));
	if (has_undo(p, values))
		return 0;
	tree_journal_enable(tree, false);
	r = tree_journal_forget(tree, true);
	return r < 0 ? reterr_set(err, r, "the journal of undo cannot be deleted: %s", strerror(-r))
		     : 0;
}

/* A copy that cannot be written, as on a full disk, is written by a later call. */
static int reconcile(void *arg, struct tree *tree, bool writes, struct reterr *err)
{
	struct properties *p = arg;
	struct property_set stored;
	struct reterr why = {};

	int r = read_tree(tree, &stored, err);
	if (r < 0)
		return r;
	mutex_lock(&p->changing);
	struct property_set values = p->values;
	property_set_merge(&values, &stored);
	p->in_tree = stored;
	if (!p->has_changed)
		keep_retentions(&values, &stored, p->store != nullptr);
	if (writes) {
		keep_options(p->settings, &values);
		keep_writers(p, &values, &stored);
	}
	const bool is_news = !atomic_load(&p->known) || !property_set_equal(&values, &p->values);
	take_values(p, &values);
	tree_keep_orphans(tree, atomic_load(&p->shared));
	tree_set_layout(tree, atomic_load(&p->layout));
	if (writes || p->is_member)
		apply_quota(p, tree);
	if ((is_news || writes) && save_file(p, &why) < 0)
		log_info("%s", why.text);
	if (writes && !property_set_is_portable(&stored))
		upgrade_reserved_name(tree);
	if (writes && must_store(p, &values, &stored))
		r = write_tree(tree, &values);
	if (writes && !tree_is_damaged(tree) && apply_feed(p, tree, &values, &why) < 0 &&
	    why.code != -EROFS)
		log_warning("%s", why.text);
	mutex_unlock(&p->changing);
	if (r < 0 && r != -EROFS)
		log_warning("changed settings apply only on this machine until its next mount: %s",
			    strerror(-r));
	return 0;
}

int properties_learn(struct properties *p, struct engine *engine, struct reterr *err)
{
	const struct tree_options options = {.no_flusher = true,
					     .assume_data = true,
					     .follows = p->follows,
					     .member = p->follows || p->is_member};
	struct tree *tree;

	if (atomic_load(&p->known))
		return 0;
	int r = tree_open(engine, &options, err, &tree);
	if (r < 0)
		return r;
	r = reconcile(p, tree, false, err);
	(void)tree_close(tree, nullptr); /* it was only read */
	return r;
}

int properties_inherit(struct properties *p, struct engine *engine,
		       const struct cloud_policy *policy, struct reterr *err)
{
	struct property_set inherited;

	int r = property_set_of_policy(policy, &inherited, err);
	if (r == 0)
		r = properties_learn(p, engine, err);
	if (r < 0)
		return r;
	mutex_lock(&p->changing);
	struct property_set values = p->values;
	property_set_merge(&inherited, &p->in_tree);
	property_set_fill(&values, &inherited);
	keep_retentions(&values, &inherited, true);
	take_values(p, &values);
	r = save_file(p, err);
	mutex_unlock(&p->changing);
	return r;
}

int properties_publish(struct properties *p, struct engine *engine, struct reterr *err)
{
	const struct tree_options options = {.no_flusher = true};
	struct tree *tree;

	mutex_lock(&p->changing);
	struct property_set values = p->values, stored = p->in_tree;
	mutex_unlock(&p->changing);
	if (property_set_equal(&values, &stored))
		return 0;
	int r = tree_open(engine, &options, err, &tree);
	if (r < 0)
		return r;
	r = read_tree(tree, &stored, err);
	if (r == 0)
		property_set_merge(&values, &stored);
	if (r == 0 && !property_set_equal(&values, &stored))
		r = write_tree(tree, &values);
	const int closed = tree_close(tree, r < 0 ? nullptr : err);
	return r < 0 ? r : closed;
}

int properties_check_known(struct properties *p, struct reterr *err)
{
	return atomic_load(&p->known) ? 0 : refuse_unfetched(err);
}

/* ---- struct fs_properties -------------------------------------------------------------------- */

static int parse_changes(const char *text, struct settings *given, struct reterr *err)
{
	char line[FS_PROPERTIES_TEXT_MAX];
	int r = 0;

	while (r == 0 && *text) {
		const size_t length = strcspn(text, "\r\n");
		(void)snprintf(line, sizeof(line), "%.*s", (int)length, text);
		r = settings_assign(given, line, err);
		text += length + strspn(text + length, "\r\n");
	}
	return r < 0 ? r : settings_check_changes(given, true, err);
}

/* Returns 1, since the tree needs no sync. */
static int change_machine(struct properties *p, struct settings *given, struct reterr *err)
{
	if (!p->change_limits)
		return reterr_set(err, -EINVAL,
				  "%s needs a bucket, and this store has no cloud=URL",
				  settings_first_given(given, SCOPE_MACHINE)->name);
	mutex_lock(&p->changing);
	int r = p->change_limits(p->limits_arg, given, err);
	mutex_unlock(&p->changing);
	return r < 0 ? r : 1;
}

/* `off` may be meant as "never delete", and a warning would come after the deletion. */
static int check_retentions(const struct properties *p, const struct settings *given,
			    struct reterr *err)
{
	for (const struct option_row *row = option_table; row->name; row++)
		if (given->doubts[row - option_table] == DOUBT_FOREVER &&
		    property_shortens(row->property, "", &p->values))
			return reterr_set(
				err, -EINVAL,
				"`none` and `off` would shorten %s from %s to its default, %s, and delete what is older: write %s=%s for that, or 3650d for the longest time",
				row->name, p->values.of[row->property].value, row->fallback,
				row->name, row->fallback);
	return 0;
}

static int check_layout(struct properties *p, struct tree *tree, const struct property_set *changes,
			struct reterr *err)
{
	const enum layout layout = property_set_layout(changes, p->initial_layout);
	const char *name = "";

	const int r = changes->of[PROPERTY_LAYOUT].stamp ? tree_check_layout(tree, layout, &name)
							 : 0;
	if (r == -EEXIST)
		return reterr_set(
			err, r,
			"the layout %s needs the name %s in the top directory, but one of your files has it: rename that file first",
			layout_name(layout), name);
	return r < 0 ? reterr_set(err, r, "the top directory cannot be read: %s", strerror(-r)) : 0;
}

/* The top directory has other reserved names now. */
static int touch_top(struct properties *p, struct tree *tree)
{
	struct tree_attr attr = {.mtime_ns = tree_now_ns(tree)};

	return engine_shares(p->opened).other_segments > 0
		       ? tree_set(tree, TREE_TOP, TREE_SET_MTIME, &attr, &attr)
		       : 0;
}

static int change_locked(struct properties *p, struct tree *tree,
			 const struct property_set *changes, struct reterr *err)
{
	struct property_set values = p->values;

	for (size_t i = 0; i < PROPERTY_COUNT; i++) {
		const uint64_t now_ms = clock_wall_ns() / 1000000;
		const uint64_t given_ms = p->settings->options.of[i].stamp;
		if (changes->of[i].stamp)
			property_change(&values.of[i], changes->of[i].value,
					now_ms > given_ms ? now_ms : given_ms);
	}
	int r = effective_check(p->settings, &values, changes, p->is_member, err);
	if (r == 0 &&
	    (changes->of[PROPERTY_WRITERS].stamp || changes->of[PROPERTY_DURABILITY].stamp))
		r = check_writers(p, &values, err);
	if (r == 0 &&
	    (changes->of[PROPERTY_CHANGES_KEEP].stamp || changes->of[PROPERTY_UNDO].stamp))
		r = apply_feed(p, tree, &values, err);
	if (r < 0)
		return r;
	r = write_tree(tree, &values);
	if (r < 0)
		return reterr_set(err, r, "the settings cannot be stored: %s", strerror(-r));
	p->has_changed = true;
	take_values(p, &values);
	tree_keep_orphans(tree, atomic_load(&p->shared));
	tree_set_layout(tree, atomic_load(&p->layout));
	apply_quota(p, tree);
	return save_file(p, err);
}

static int change(void *arg, struct tree *tree, const char *text, struct reterr *err)
{
	struct properties *p = arg;
	CLEANUP(settings_done) struct settings given = {};

	int r = parse_changes(text, &given, err);
	if (r == 0 && settings_first_given(&given, SCOPE_MACHINE))
		return change_machine(p, &given, err);
	struct property_set changes = given.options;
	changes.of[PROPERTY_PORTABLE] = (struct property){};
	if (r == 0)
		r = reconcile(p, tree, false, err);
	if (r < 0)
		return r;
	mutex_lock(&p->changing);
	r = check_retentions(p, &given, err);
	if (r == 0)
		r = check_layout(p, tree, &changes, err);
	if (r == 0)
		r = change_locked(p, tree, &changes, err);
	if (r == 0 && changes.of[PROPERTY_LAYOUT].stamp)
		r = touch_top(p, tree);
	mutex_unlock(&p->changing);
	for (enum property_id id = 0; r == 0 && id < PROPERTY_COUNT; id++)
		if (changes.of[id].stamp)
			log_info("%s is set to %s", property_name(id),
				 *changes.of[id].value ? changes.of[id].value : "its default");
	return r;
}

static bool is_of_machine(const char *text)
{
	CLEANUP(settings_done) struct settings given = {};

	return parse_changes(text, &given, &(struct reterr){}) == 0 &&
	       settings_first_given(&given, SCOPE_MACHINE);
}

static int describe(void *arg, struct tree *tree, struct buf *out, struct reterr *err)
{
	struct properties *p = arg;

	int r = reconcile(p, tree, false, err);
	if (r < 0)
		return r;
	struct property_set values = values_now(p);
	if (!*values.of[PROPERTY_LAYOUT].value && p->initial_layout != LAYOUT_STANDARD)
		property_change(&values.of[PROPERTY_LAYOUT], layout_name(p->initial_layout), 0);
	return effective_describe(p->settings, &values, p->is_member, &p->defaults, out);
}

static uint64_t duration_ms(const struct properties *p, const struct property_set *values,
			    enum property_id id)
{
	return property_ms(id, effective_value(p->settings, values, id));
}

static struct fs_schedule schedule(void *arg)
{
	struct properties *p = arg;

	if (!atomic_load(&p->known))
		return (struct fs_schedule){};
	const struct property_set values = values_now(p);
	return (struct fs_schedule){
		.interval_ms = (int64_t)duration_ms(p, &values, PROPERTY_SNAPSHOT_INTERVAL),
		.keep_ms = (int64_t)duration_ms(p, &values, PROPERTY_SNAPSHOT_KEEP),
		.undo = has_undo(p, &values),
		.undo_keep_ms = (int64_t)duration_ms(p, &values, PROPERTY_UNDO_KEEP),
		.collect_atoms =
			strcmp(effective_value(p->settings, &values, PROPERTY_COLLECT_ATOMS),
			       "yes") == 0,
		.scrub_interval_ms = duration_ms(p, &values, PROPERTY_SCRUB_INTERVAL),
		.scrub_bucket = strcmp(effective_value(p->settings, &values, PROPERTY_SCRUB_BUCKET),
				       "yes") == 0,
	};
}

bool properties_is_shared(struct properties *p)
{
	return atomic_load(&p->shared);
}

bool properties_expect_sharing(struct properties *p)
{
	const struct property_set values = values_now(p);

	return property_set_is_shared(values.of[PROPERTY_WRITERS].stamp ? &values
									: &p->settings->options);
}

static int print_copied(void *arg, struct buf *out)
{
	const struct property_set values = values_now(arg);

	return property_set_print_copied(&values, out);
}

static enum layout current_layout(void *arg)
{
	struct properties *p = arg;

	return atomic_load(&p->layout);
}

const struct fs_properties *properties_fs(struct properties *p)
{
	return &p->fs;
}

/* ---- Lifecycle ------------------------------------------------------------------------------- */

int properties_new(const char *store, bool is_member, const struct settings *settings,
		   const struct engine_options *options, struct properties **ret)
{
	const bool saves = store && !options->read_only;
	struct properties *p = calloc(1, sizeof(*p));
	char *path = saves ? strdup(store) : nullptr;

	if (!p || (saves && !path)) {
		free(path);
		free(p);
		return -ENOMEM;
	}
	p->fs = (struct fs_properties){.reconcile = reconcile,
				       .describe = describe,
				       .change = change,
				       .is_of_machine = is_of_machine,
				       .print_copied = print_copied,
				       .schedule = schedule,
				       .layout = current_layout,
				       .arg = p};
	p->settings = settings;
	defaults_resolve(settings, store, &p->defaults);
	p->store = path;
	p->is_member = is_member;
	p->follows = options->member == ENGINE_FOLLOWER;
	if (store) /* an earlier role may have written it since SETTINGS were loaded */
		property_file_load(store, &p->file);
	p->values = settings->saved.values;
	property_set_merge(&p->values, &p->file.values);
	keep_retentions(&p->values, &p->file.values, false);
	atomic_init(&p->known,
		    p->file.exists && !p->is_member && !p->follows && !options->take_over);
	mutex_init(&p->changing, "store.properties.changing");
	mutex_init(&p->lock, "store.properties");
	apply(p);
	*ret = p;
	return 0;
}

void properties_free(struct properties *p)
{
	if (!p)
		return;
	mutex_done(&p->lock);
	mutex_done(&p->changing);
	free(p->store);
	free(p);
}
