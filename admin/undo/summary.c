/* Reads the net effect of a command off a trace of its changes alone; see summary.h. */
#include "admin/undo/summary.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "admin/export/selection.h"
#include "admin/undo/trace.h"
#include "base/array.h"
#include "base/clock.h"
#include "base/compare.h"

void summary_done(struct summary *summary)
{
	for (size_t i = 0; i < summary->count; i++) {
		free(summary->items[i].path);
		free(summary->items[i].old_path);
	}
	free(summary->items);
	*summary = (struct summary){};
}

bool summary_is_named(const struct subject *subject, const char *path)
{
	return subject_covers(subject, path) ||
	       (!*subject->paths[0].path && inventory_is_record(path) &&
		!subject_find(subject, path));
}

/* Whether a path of SUBJECT lies below DIRECTORY, and if MADE is set, was born in the second of that. */
static bool leads_to_subject(const struct subject *subject, const char *directory,
			     const struct change *made)
{
	char path[2 * PATH_MAX];
	struct statx st;

	for (size_t i = 0; i < subject->count; i++) {
		if (!inventory_is_within(subject->paths[i].path, directory))
			continue;
		(void)snprintf(path, sizeof(path), "%s/%s", subject->mount.mountpoint,
			       subject->paths[i].path);
		if (!made || (statx(AT_FDCWD, path, AT_SYMLINK_NOFOLLOW, STATX_BTIME, &st) == 0 &&
			      llabs(st.stx_btime.tv_sec * SECOND_NS + st.stx_btime.tv_nsec -
				    made->time_ns) <= SECOND_NS))
			return true;
	}
	return false;
}

bool summary_concerns(const struct subject *subject, const struct change *change)
{
	const enum journal_kind kind = change->kind;

	return summary_is_named(subject, change->path) ||
	       (S_ISDIR(change->mode) &&
		(kind == JOURNAL_ADDED || kind == JOURNAL_MOVED_FROM || kind == JOURNAL_MOVED_TO) &&
		leads_to_subject(subject, change->path, nullptr));
}

bool summary_is_hidden(const char *path)
{
	return !inventory_is_record(path) && (*path == '.' || strstr(path, "/."));
}

static int compare_changes(const void *a, const void *b)
{
	return compare_u64(&(*(const struct change *const *)a)->cursor.number,
			   &(*(const struct change *const *)b)->cursor.number);
}

[[nodiscard]] static int trace_command(const struct command_line *command,
				       const struct subject *subject, struct trace *trace)
{
	struct {
		const struct change **items;
		size_t count, capacity;
	} all = {};
	bool is_concerned = !subject;
	int r = 0;

	for (const struct step *step = command->first; step; step = step->next) {
		for (const struct change *change = step->changes; r == 0 && change;
		     change = change->next_of_step) {
			is_concerned = is_concerned || summary_concerns(subject, change);
			r = ARRAY_APPEND(&all, items, change);
		}
	}
	SORT(all.items, all.count, compare_changes);
	for (size_t i = 0; r == 0 && is_concerned && i < all.count; i++)
		r = trace_add(trace, all.items[i], true);
	free((void *)all.items);
	return r;
}

/* Returns VERBS if NODE is not worth a word of its own. */
static enum verb verb_of(const struct trace_node *node)
{
	const struct trace_node *former = node->slot ? node->slot->ghosts[0] : nullptr;

	if (node->is_scratch || (node_is_new(node) && node->is_gone))
		return VERB_TEMPORARY;
	if (node_is_new(node))
		return former && former->is_gone && former->old == node->slot ? VERB_CHANGED
									      : VERB_ADDED;
	if (node->is_gone)
		return node->old->node && node_is_new(node->old->node) ? VERBS : VERB_DELETED;
	if (node->slot != node->old)
		return VERB_MOVED;
	return node->is_written ? VERB_CHANGED : node->is_touched ? VERB_ATTRIBUTES : VERBS;
}

/* The outermost directory with which NODE was deleted or added, or NODE itself. */
static struct trace_node *whole_of(struct trace_node *node, enum verb verb,
				   const struct subject *subject)
{
	char path[PATH_MAX];

	while (verb == VERB_DELETED || verb == VERB_ADDED) {
		struct trace_node *directory =
			(verb == VERB_DELETED ? node->old : node->slot)->directory;
		if (verb_of(directory) != verb ||
		    (subject && !(trace_path(directory->slot, TRACE_BEFORE, path) &&
				  summary_is_named(subject, path))))
			break;
		node = directory;
	}
	return node;
}

static bool is_relevant(const struct subject *subject, const struct trace_node *node,
			enum verb verb, const char *path)
{
	if (!subject || summary_is_named(subject, path))
		return true;
	return S_ISDIR(node->mode) && (verb == VERB_MOVED || verb == VERB_ADDED) &&
	       leads_to_subject(subject, path, verb == VERB_ADDED ? node->made : nullptr);
}

[[nodiscard]] static int add_effect(struct summary *summary, const struct trace_node *node,
				    enum verb verb, const struct subject *subject)
{
	char path[PATH_MAX], old_path[PATH_MAX];

	if (!trace_path(verb == VERB_DELETED ? node->old : node->slot,
			verb == VERB_DELETED ? TRACE_BEFORE : TRACE_NOW, path) ||
	    !trace_path(node->old ? node->old : node->slot, TRACE_BEFORE, old_path) ||
	    !(is_relevant(subject, node, verb, path) || is_relevant(subject, node, verb, old_path)))
		return 0;
	const struct effect effect = {verb, S_ISDIR(node->mode), strdup(path),
				      verb == VERB_MOVED ? strdup(old_path) : nullptr,
				      node->inside};
	if (effect.path && (verb != VERB_MOVED || effect.old_path) &&
	    ARRAY_APPEND(summary, items, effect) == 0)
		return 0;
	free(effect.path);
	free(effect.old_path);
	return -ENOMEM;
}

static int compare_effects(const void *a, const void *b)
{
	const struct effect *left = a, *right = b;
	const int hidden = summary_is_hidden(left->path) - summary_is_hidden(right->path);

	return left->verb != right->verb ? (int)left->verb - (int)right->verb
	       : hidden                  ? hidden
					 : selection_order(left->path, right->path);
}

int summary_make(const struct command_line *command, const struct subject *subject,
		 struct summary *ret)
{
	CLEANUP(trace_done) struct trace trace = {};

	int r = trace_command(command, subject, &trace);
	for (struct trace_node *node = trace.top.next; node; node = node->next) {
		struct trace_node *whole = verb_of(node) == VERB_DELETED
						   ? whole_of(node, VERB_DELETED, subject)
						   : nullptr;
		if (whole && whole != node)
			whole->inside++;
	}
	for (int pass = 0; pass < 2 && ret->count == 0; pass++) {
		for (struct trace_node *node = &trace.top; r == 0 && node; node = node->next) {
			const enum verb verb = verb_of(node);
			if (verb != VERBS && (verb == VERB_TEMPORARY) == pass &&
			    whole_of(node, verb, subject) == node)
				r = add_effect(ret, node, verb, subject);
		}
	}
	SORT(ret->items, ret->count, compare_effects);
	return r;
}
