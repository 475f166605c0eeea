/* Operates on snapshots through calls. Only a rollback needs an unmounted store. */
#include "admin/target/snapshots.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "admin/target/call.h"
#include "admin/target/mount.h"
#include "base/array.h"
#include "base/clock.h"
#include "base/compare.h"
#include "base/text/decimal.h"
#include "base/text/utc.h"
#include "fs/collect/name_scan.h"
#include "process/exit_code.h"
#include "process/log.h"
#include "store/locate/locate.h"
#include "tree/hidden.h"
#include "tree/snapshot/snapshot_atoms.h"

int target_snapshot_open_for(const char *path, struct target **ret)
{
	CLEANUP(location_done) struct location at = {};
	struct reterr err = {};

	if (locate_any_state(path, &at, nullptr) < 0 || !*at.snapshot)
		return target_open_for(path, TARGET_READ, ret);
	if (at.mount.partial ||
	    target_mount_open(at.mount.mountpoint, TARGET_READ, &err, ret) < 0) {
		log_error(
			"cannot open '%s': %s", path,
			at.mount.partial
				? "it is a bind mount of a snapshot: run the command where the whole filesystem is mounted"
				: err.text);
		return EXIT_CODE_FAILED;
	}
	(*ret)->path = path;
	memcpy(target_mount_of(*ret)->snapshot, at.snapshot, sizeof(at.snapshot));
	return EXIT_CODE_DONE;
}

bool target_snapshot_name_is_valid(const char *name)
{
	return name[0] && strlen(name) <= TREE_NAME_MAX && !strchr(name, '/') &&
	       strcmp(name, ".") != 0 && strcmp(name, "..") != 0;
}

const char *target_snapshot_name(const char *prefix, char name[static TARGET_SNAPSHOT_NAME_SIZE])
{
	char time[UTC_TEXT_SIZE];

	(void)snprintf(name, TARGET_SNAPSHOT_NAME_SIZE, "%s%.23sZ", prefix,
		       utc_format(clock_wall_ns(), time));
	for (char *colon = name; (colon = strchr(colon, ':'));)
		*colon = '-';
	return name;
}

/* Explains the result R of an operation on the snapshot NAME. */
static int explain(int r, const char *name, struct reterr *err)
{
	if (r == -ENOENT)
		return reterr_set(err, r,
				  "there is no snapshot '%s'; `protofs snapshot list` shows them",
				  name);
	if (r == -EEXIST)
		return reterr_set(err, r, "snapshot '%s' already exists", name);
	if (r == -EMLINK)
		return reterr_set(err, r, "a store has at most %d snapshots", TREE_SNAPSHOTS_MAX);
	return r == 0 || err->code != 0 ? r : reterr_set(err, r, "%s: %s", name, strerror(-r));
}

/* ---- Changes --------------------------------------------------------------------------------- */

[[nodiscard]] static int writable_tree(struct target *target, struct tree **ret, struct reterr *err)
{
	const int r = target_direct_tree(target, ret, err);

	return r != 0 ? r : engine_check_writable(target_direct_store(target)->engine, err);
}

[[nodiscard]] static int create(struct target *target, const char *name, bool undo,
				struct reterr *err)
{
	struct call_snapshot params = {.undo = undo};
	struct call call = {CALL_SNAPSHOT_CREATE, .params = &params, .input = name, .err = err};

	return explain(target_call(target, &call), name, err);
}

int target_snapshot_select(struct target *target, const char *name, struct reterr *err)
{
	struct mounted *mounted = target_mount_of(target);
	char path[sizeof("snap/") + NAME_MAX];

	if (!target_snapshot_name_is_valid(name))
		return explain(-ENOENT, name, err);
	(void)snprintf(path, sizeof(path), "snap/%s", name);
	if (faccessat(mounted->top, path, F_OK, 0) < 0)
		return errno == ENOENT ? explain(-ENOENT, name, err)
				       : target_mount_failed(mounted, -errno, path, err);
	(void)snprintf(mounted->snapshot, sizeof(mounted->snapshot), "%s", name);
	return 0;
}

int target_snapshot_create(struct target *target, const char *name, struct reterr *err)
{
	return create(target, name, false, err);
}

int target_snapshot_create_undo(struct target *target, const char *name, struct reterr *err)
{
	return create(target, name, true, err);
}

int target_snapshot_delete(struct target *target, const char *name, struct reterr *err)
{
	struct call call = {CALL_SNAPSHOT_DELETE, .input = name, .err = err};

	return explain(target_call(target, &call), name, err);
}

/* They only choose advice, so a feature that is unknown counts as absent. */
static struct call_features features_of(struct target *target)
{
	struct call_features features = {};

	const int r = target_call(target, &(struct call){CALL_FEATURES, .params = &features});
	return r < 0 ? (struct call_features){} : features;
}

bool target_snapshot_holds_names(struct target *target)
{
	return features_of(target).portable;
}

bool target_snapshot_has_undo(struct target *target)
{
	return features_of(target).undo;
}

struct lost_names {
	struct engine *engine;
	uint64_t count;
};

static int count_lost(void *arg, const struct scanned_name *, const struct engine_pointer *atom)
{
	struct lost_names *lost = arg;

	lost->count += !engine_segment_find(lost->engine, &atom->segment);
	return 0;
}

/* Publishes the root of PAST, and warns of what the snapshot cannot bring back. */
[[nodiscard]] static int revert_root(struct target *target, struct tree *past, struct tree *present,
				     struct reterr *err)
{
	struct lost_names lost = {.engine = target_direct_store(target)->engine};
	struct engine_root root, published = {};

	int r = name_scan(past, count_lost, &lost);
	if (lost.count > 0)
		log_warning("records of the snapshot whose atoms no longer exist: %" PRIu64,
			    lost.count);
	if (r == 0)
		r = tree_snapshot_root_change(past, present);
	if (r == '+')
		log_warning("the snapshot has no root, so the present root stays");
	if (r <= 0 || r == '+')
		return r < 0 ? r : 0;
	r = tree_snapshot_root(past, &root);
	return r < 0 ? r
		     : target->ops->publish(target, ENGINE_ROOT_EXPECT_ANY, &root, &published, err);
}

static void warn_of_atoms(struct tree *past, struct tree *present)
{
	struct tree_attr then, now;

	if (tree_attr(past, TREE_NAMES, &then) < 0 || tree_attr(present, TREE_NAMES, &now) < 0 ||
	    then.ctime_ns != now.ctime_ns || then.size != now.size ||
	    tree_snapshot_root_change(past, present) == 'M')
		log_warning(
			"records or the root have changed since the snapshot, and stay as they are; --atoms reverts them too");
}

/* The root comes first, so that nothing changes if its atom is missing. */
[[nodiscard]] static int roll_back(struct target *target, struct tree *tree,
				   const struct tree_snapshot *snapshot, bool atoms,
				   struct reterr *err)
{
	struct tree *past;

	int r = tree_snapshot_open(tree, snapshot, &past);
	if (r < 0)
		return r;
	if (atoms)
		r = revert_root(target, past, tree, err);
	else
		warn_of_atoms(past, tree);
	(void)tree_close(past, nullptr); /* it was only read */
	if (r < 0)
		return r;
	return atoms ? tree_rollback_with_names(tree, snapshot) : tree_rollback(tree, snapshot);
}

int target_snapshot_rollback(struct target *target, const char *name, const char *save_as,
			     bool atoms, struct reterr *err)
{
	struct tree_snapshot snapshot;
	struct tree *tree;

	if (target->ops->mounted)
		return reterr_set(
			err, -EBUSY,
			"it is mounted: unmount it, and name the store. In a cluster, or to stay mounted, copy the files from '%.200s/snap'",
			target_mount_of(target)->views_path);
	int r = writable_tree(target, &tree, err);
	if (r == 0)
		r = tree_snapshot_find(tree, name, &snapshot);
	if (r == 0 && save_as)
		r = target_snapshot_create(target, save_as, err);
	if (r == -ENOSPC)
		return reterr_set(
			err, r,
			"the disk is too full to save the present state; --discard omits that");
	if (r == 0)
		r = roll_back(target, tree, &snapshot, atoms, err);
	return explain(r, name, err);
}

/* ---- Queries --------------------------------------------------------------------------------- */

/* Makes a CALL whose output consists of NUL-terminated records. */
[[nodiscard]] static int query(struct target *target, struct call *call)
{
	const struct buf *records = call->output;

	const int r = target_call(target, call);
	if (r == -ESTALE)
		return reterr_set(
			call->err, r,
			"a snapshot was deleted, or the member changed its role: try again");
	if (r == 0 && records->size > 0 && records->data[records->size - 1] != '\0')
		return reterr_set(call->err, -EPROTO, "the daemon's answer is malformed");
	return r;
}

/* Returns the record at *AT and advances AT, or nullptr at the end. */
static const char *next_record(const struct buf *records, size_t *at)
{
	if (*at >= records->size)
		return nullptr;
	const char *record = (const char *)records->data + *at;
	*at += strlen(record) + 1;
	return record;
}

static bool take_field(const char **text, uint64_t *ret)
{
	return decimal_take(text, ret) == 0 && *(*text)++ == ' ';
}

[[nodiscard]] static int list(struct target *target, bool with_sizes, target_snapshot_fn *fn,
			      void *arg, struct reterr *err)
{
	CLEANUP(buf_done) struct buf records = {.max = TREE_REPORT_MAX};
	struct target_snapshot snapshot;
	const char *text;
	uint64_t scheduled;

	int r = query(target,
		      &(struct call){CALL_SNAPSHOT_LIST, .params = &(struct call_list){with_sizes},
				     .output = &records, .err = err});
	for (size_t at = 0; r == 0 && (text = next_record(&records, &at));) {
		if (!take_field(&text, &snapshot.number) || !take_field(&text, &snapshot.time_ns) ||
		    !take_field(&text, &snapshot.exclusive) || !take_field(&text, &scheduled))
			return reterr_set(err, -EPROTO, "the daemon's list is malformed");
		snapshot.name = text;
		snapshot.scheduled = scheduled != 0;
		snapshot.undo = scheduled == 2;
		fn(arg, &snapshot);
	}
	return r;
}

int target_snapshot_list(struct target *target, target_snapshot_fn *fn, void *arg,
			 struct reterr *err)
{
	return list(target, true, fn, arg, err);
}

/* Builds the SET of tree_snapshot_freed(). */
struct choice {
	char *const *names;
	size_t count;
	bool *found; /* by name */
	uint64_t first, last, chosen, skipped;
	struct buf *runs; /* those before the last CHOSEN snapshots */
	int result;
};

static void choose(void *arg, const struct target_snapshot *snapshot)
{
	struct choice *choice = arg;
	bool named = false;

	for (size_t i = 0; i < choice->count; i++)
		if (strcmp(choice->names[i], snapshot->name) == 0)
			named = choice->found[i] = true;
	if (!named) {
		choice->skipped += choice->first != 0;
		return;
	}
	if (choice->skipped > 0) {
		if (choice->result == 0)
			choice->result = buf_printf(choice->runs, ".%" PRIu64 ".%" PRIu64,
						    choice->chosen, choice->skipped);
		choice->chosen = choice->skipped = 0;
	}
	choice->first = choice->first ? choice->first : snapshot->number;
	choice->last = snapshot->number;
	choice->chosen++;
}

int target_snapshot_freed(struct target *target, char *const *names, size_t count, uint64_t *ret,
			  struct reterr *err)
{
	CLEANUP(buf_done) struct buf runs = {.max = TREE_REPORT_MAX};
	CLEANUP(buf_done) struct buf set = {.max = TREE_REPORT_MAX};
	CLEANUP(buf_done) struct buf answer = {.max = TREE_NAME_MAX};
	struct choice choice = {.names = names,
				.count = count,
				.found = calloc(count, sizeof(bool)),
				.runs = &runs};

	int r = choice.found ? list(target, false, choose, &choice, err) : -ENOMEM;
	for (size_t i = 0; r == 0 && i < count; i++)
		r = choice.found[i] ? 0 : explain(-ENOENT, names[i], err);
	free(choice.found);
	if (r == 0)
		r = choice.result;
	if (r == 0)
		r = buf_printf(&set, "%" PRIu64 "-%" PRIu64 "%.*s.%" PRIu64 "%c", choice.first,
			       choice.last, (int)runs.size,
			       runs.size ? (const char *)runs.data : "", choice.chosen, '\0');
	if (r == 0)
		r = query(target,
			  &(struct call){CALL_SNAPSHOT_FREED, .input = (const char *)set.data,
					 .output = &answer, .err = err});
	return r < 0 ? r : decimal_parse(answer.size ? (const char *)answer.data : "", ret);
}

struct pair {
	const char *from, *to;
	uint64_t from_number, to_number;
};

static void resolve(void *arg, const struct target_snapshot *snapshot)
{
	struct pair *pair = arg;

	if (strcmp(snapshot->name, pair->from) == 0)
		pair->from_number = snapshot->number;
	if (pair->to && strcmp(snapshot->name, pair->to) == 0)
		pair->to_number = snapshot->number;
}

[[nodiscard]] static int read_diff(struct target *target, struct pair *pair, struct buf *ret,
				   struct reterr *err)
{
	int r = list(target, false, resolve, pair, err);
	if (r < 0)
		return r;
	if (pair->from_number == 0 || (pair->to && pair->to_number == 0))
		return explain(-ENOENT, pair->from_number ? pair->to : pair->from, err);
	struct call_diff params = {pair->from_number, pair->to_number};
	return query(target, &(struct call){CALL_SNAPSHOT_DIFF, .params = &params, .output = ret,
					    .err = err});
}

/* By path; the removal of a path precedes its addition. */
static int compare_changes(const void *a, const void *b)
{
	const char *left = *(const char *const *)a, *right = *(const char *const *)b;
	const int order = strcmp(left + 1, right + 1);

	return order != 0 ? order : right[0] - left[0];
}

int target_snapshot_diff(struct target *target, const char *from, const char *to,
			 target_change_fn *fn, void *arg, struct reterr *err)
{
	CLEANUP(buf_done) struct buf records = {.max = TREE_REPORT_MAX};
	const char **changes = nullptr, *text;
	size_t count = 0, capacity = 0;

	int r = read_diff(target, &(struct pair){.from = from, .to = to}, &records, err);
	for (size_t at = 0; r == 0 && (text = next_record(&records, &at));) {
		r = text[0] ? array_reserve(&changes, &capacity, count + 1, sizeof(*changes))
			    : -EPROTO;
		if (r == 0)
			changes[count++] = text;
	}
	if (r == 0)
		SORT(changes, count, compare_changes);
	for (size_t i = 0; r == 0 && i < count; i++)
		fn(arg, changes[i][0], changes[i] + 1);
	free(changes);
	return r;
}
