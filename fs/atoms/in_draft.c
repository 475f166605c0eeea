/*
 * A draft is a staged file that replaces a record of atoms/by-name. It shadows nothing: until it is
 * closed, the name shows the old atom.
 *
 * A writer needs another inode than the readers, since the kernel keeps one size and one page cache
 * for each. But a lookup does not tell what it is for. So the open of a record fails with ESTALE, and
 * leaves a *redirect* for its thread. The kernel looks the name up again, once, and now gets the draft.
 *
 * A writer with O_TRUNC gets a draft of its own, and the last close wins. Other writers join the open
 * file that has the present contents, so that concurrent appends all arrive. While an appender has
 * the record open, a writer with O_TRUNC joins it too. Otherwise the appender's close would bring the
 * old contents back, and undo the replacement and all that was appended to it.
 *
 * Outside the daemon's PID namespace all callers are thread 0, so a lookup can get the draft that was
 * meant for another. The open then redirects again, unless sharing the draft is harmless.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "fs/atoms/in_internal.h"
#include "fs/core/caller.h"
#include "fs/core/core.h"

constexpr int REDIRECT_MS = 10000; /* an open by a file handle is never repeated */
constexpr int RELEASE_WAIT_MS = 50;

struct in_draft {
	LIST_ENTRY(in_draft) link;
	struct staging_file *file;    /* referenced, as long as it is open */
	char name[STAGING_NAME_SIZE]; /* empty after an unlink; changes only with in_lock */
};

struct in_redirect {
	LIST_ENTRY(in_redirect) link;
	pid_t thread; /* 0 for all that are outside the daemon's PID namespace */
	uid_t uid;
	uint64_t name_hash, until_ms;
	uint64_t record; /* the node that was opened, while NAME_HASH is 0 */
	int flags;
	struct staging_file *file; /* held open from the first lookup on */
};

/* ---- Drafts --------------------------------------------------------------------------------- */

static struct in_draft *draft_of(const struct atoms_in *in, const struct staging_file *file)
{
	struct in_draft *draft = LIST_FIRST(&in->drafts);

	while (draft && draft->file != file)
		draft = LIST_NEXT(draft, link);
	return draft;
}

int in_draft_name(const struct fs *fs, struct staging_file *file,
		  char ret[static STAGING_NAME_SIZE])
{
	struct atoms_in *in = in_of(fs);

	if (!file->is_draft)
		return staging_file_name(file, ret);
	mutex_lock(&in->drafts_lock);
	const struct in_draft *draft = draft_of(in, file);
	(void)snprintf(ret, STAGING_NAME_SIZE, "%s", draft ? draft->name : "");
	mutex_unlock(&in->drafts_lock);
	return ret[0] ? 0 : -ENOENT;
}

void in_draft_follow(const struct fs *fs, const char *from, const char *to, bool exchange)
{
	struct atoms_in *in = in_of(fs);

	mutex_lock(&in->drafts_lock);
	for (struct in_draft *at = LIST_FIRST(&in->drafts); at; at = LIST_NEXT(at, link)) {
		if (strcmp(at->name, from) == 0)
			(void)snprintf(at->name, sizeof(at->name), "%s", to);
		else if (strcmp(at->name, to) == 0)
			(void)snprintf(at->name, sizeof(at->name), "%s", exchange ? from : "");
	}
	mutex_unlock(&in->drafts_lock);
}

void in_draft_detach(const struct fs *fs, const char *from, const char *to)
{
	staging_follow_rename(in_of(fs)->staging, from, to, false);
	in_draft_follow(fs, to, "", false);
	if (from[0] != '\0')
		in_draft_follow(fs, from, to, false);
	names_changed(fs, from);
	names_changed(fs, to);
}

void in_draft_supersede(const struct fs *fs, const char *name, const struct staging_file *winner)
{
	struct atoms_in *in = in_of(fs);
	struct staging_file *creator = staging_find_file(in->staging, name);

	if (creator) {
		creator->superseded = creator != winner;
		node_unref(fs_nodes(fs), &creator->node, 1);
	}
	mutex_lock(&in->drafts_lock);
	for (struct in_draft *at = LIST_FIRST(&in->drafts); at; at = LIST_NEXT(at, link))
		if (strcmp(at->name, name) == 0)
			at->file->superseded = at->file != winner;
	mutex_unlock(&in->drafts_lock);
}

void in_draft_closed(const struct fs *fs, struct staging_file *file)
{
	struct atoms_in *in = in_of(fs);

	mutex_lock(&in->drafts_lock);
	struct in_draft *draft = draft_of(in, file);
	if (draft && staging_file_is_open(file))
		draft = nullptr;
	if (draft)
		LIST_REMOVE(draft, link);
	mutex_unlock(&in->drafts_lock);
	if (draft)
		node_unref(fs_nodes(fs), &file->node, 1);
	free(draft);
}

struct staging_file *in_draft_any(const struct fs *fs, bool (*match)(const struct staging_file *))
{
	const struct in_draft *draft = LIST_FIRST(&in_of(fs)->drafts);

	while (draft && !match(draft->file))
		draft = LIST_NEXT(draft, link);
	return draft ? draft->file : nullptr;
}

bool in_draft_exists(const struct fs *fs, const char *name)
{
	struct atoms_in *in = in_of(fs);

	mutex_lock(&in->drafts_lock);
	const struct in_draft *draft = LIST_FIRST(&in->drafts);
	while (draft && strcmp(draft->name, name) != 0)
		draft = LIST_NEXT(draft, link);
	mutex_unlock(&in->drafts_lock);
	return draft != nullptr;
}

bool in_draft_has_appender(const struct fs *fs, uint64_t name_hash)
{
	struct atoms_in *in = in_of(fs);

	mutex_lock(&in->drafts_lock);
	const struct in_draft *draft = LIST_FIRST(&in->drafts);
	while (draft && !(draft->file->is_log && in_name_hash(draft->name) == name_hash))
		draft = LIST_NEXT(draft, link);
	mutex_unlock(&in->drafts_lock);
	return draft || staging_has_log(in->staging, in_name_hash, name_hash);
}

/* Ends staging_file_hold(). FILE may be nullptr. */
static void let_go(const struct fs *fs, struct staging_file *file)
{
	if (!file)
		return;
	node_ref(&file->node, 1);
	staging_file_release(file, O_RDONLY);
	in_draft_closed(fs, file);
	node_unref(fs_nodes(fs), &file->node, 1);
}

/* A child of a killed appender may still have the file open, and resume it. */
static bool is_joinable(const struct staging_file *file, int flags)
{
	return open_changes(flags) && !file->superseded &&
	       (file->is_log || (file->copy == STAGING_COPY_INTACT && !(flags & O_TRUNC)));
}

/* Holds the existing file that an open of NAME with FLAGS gets, if there is one. */
static struct staging_file *join(const struct fs *fs, const char *name, int flags)
{
	struct atoms_in *in = in_of(fs);
	struct staging_file *file = staging_hold(in->staging, name);

	if (file && (staging_file_shown(file) || is_joinable(file, flags)))
		return file;
	let_go(fs, file);
	file = nullptr;
	mutex_lock(&in->drafts_lock);
	for (struct in_draft *at = LIST_FIRST(&in->drafts); at && !file; at = LIST_NEXT(at, link))
		if (strcmp(at->name, name) == 0 && is_joinable(at->file, flags))
			file = staging_file_hold(at->file);
	mutex_unlock(&in->drafts_lock);
	return file;
}

/* Holds a new draft, which looks like the record NAME. vim compares even the inode numbers. */
static int begin_draft(struct fs_request *request, const char *name, struct staging_file **ret)
{
	struct atoms_in *in = in_of(request->fs);
	struct staging_file *file = nullptr;
	struct named_atom atom = {};
	struct entry link = {};

	int r = in_find(request, name, &link);
	if (r == 0)
		r = in_resolve(request, name, &atom.pointer);
	const int found = r < 0 ? r : record_measure(request, &atom);
	if (found < 0)
		return found;
	struct in_draft *draft = calloc(1, sizeof(*draft));
	r = draft ? staging_file_new(request, in->staging, links_record_mode(link.attr.st_mode),
				     &file)
		  : -ENOMEM;
	if (r != 0) {
		free(draft);
		return r;
	}
	file->is_draft = file->unloaded = file->has_pointer = true;
	file->origin = (struct staging_origin){atom.pointer, atom.size, link.attr.st_ino,
					       in_name_hash(name), !found};
	file->base = (struct staging_base){true, atom.pointer, atom.size};
	file->pointer = atom.pointer;
	file->size = atom.size;
	file->uid = atom.mode == ATTR_FILE_MODE ? link.attr.st_uid : request->fs->uid;
	file->gid = link.attr.st_gid;
	file->mtime_ns = attr_ns_of(&link.attr.st_mtim);
	*ret = draft->file = staging_file_hold(file);
	(void)snprintf(draft->name, sizeof(draft->name), "%s", name);
	mutex_lock(&in->drafts_lock);
	LIST_INSERT_HEAD(&in->drafts, draft, link);
	mutex_unlock(&in->drafts_lock);
	return 0;
}

/* ---- Redirects ------------------------------------------------------------------------------ */

static struct in_redirect *redirect_of(const struct fs_request *request, uint64_t name_hash)
{
	struct in_redirect *at = LIST_FIRST(&in_of(request->fs)->redirects);

	while (at && (at->thread != request->pid || at->uid != caller_user(request) ||
		      at->name_hash != name_hash || at->until_ms < clock_now_ms()))
		at = LIST_NEXT(at, link);
	return at;
}

/* Removes REDIRECT, which may be nullptr, and unlocks. */
static void end_redirect(const struct fs *fs, struct in_redirect *redirect)
{
	if (redirect)
		LIST_REMOVE(redirect, link);
	mutex_unlock(&in_of(fs)->drafts_lock);
	if (redirect)
		let_go(fs, redirect->file);
	free(redirect);
}

int in_draft_redirect_record(struct fs_request *request, const atomic_uint_least64_t *name_hash,
			     int flags)
{
	struct atoms_in *in = in_of(request->fs);
	struct in_redirect *redirect = malloc(sizeof(*redirect));
	const uint64_t now_ms = clock_now_ms();

	if (!redirect)
		return -ENOMEM;
	*redirect = (struct in_redirect){.thread = request->pid,
					 .uid = caller_user(request),
					 .record = request->id,
					 .until_ms = now_ms + REDIRECT_MS,
					 .flags = flags};
	mutex_lock(&in->drafts_lock);
	redirect->name_hash =
		*name_hash; /* under the lock, or in_draft_learn_name() could be missed */
	/* Each takes the place of one that was never used. */
	struct in_redirect *old = LIST_FIRST(&in->redirects);
	while (old && old->until_ms >= now_ms && (old->thread == 0 || old->thread != request->pid))
		old = LIST_NEXT(old, link);
	LIST_INSERT_HEAD(&in->redirects, redirect, link);
	end_redirect(request->fs, old);
	return -ESTALE;
}

int in_draft_redirect(struct fs_request *request, uint64_t name_hash, int flags)
{
	const atomic_uint_least64_t known = name_hash;

	return in_draft_redirect_record(request, &known, flags);
}

bool in_draft_lacks_name(const struct fs_request *request)
{
	struct atoms_in *in = in_of(request->fs);

	mutex_lock(&in->drafts_lock);
	const bool lacks = redirect_of(request, 0) != nullptr;
	mutex_unlock(&in->drafts_lock);
	return lacks;
}

void in_draft_learn_name(const struct fs *fs, uint64_t record, uint64_t name_hash)
{
	struct atoms_in *in = in_of(fs);

	mutex_lock(&in->drafts_lock);
	for (struct in_redirect *at = LIST_FIRST(&in->redirects); at; at = LIST_NEXT(at, link))
		if (at->name_hash == 0 && at->record == record)
			at->name_hash = name_hash;
	mutex_unlock(&in->drafts_lock);
}

int in_draft_take(struct fs_request *request, struct staging_file *file, int flags)
{
	char name[STAGING_NAME_SIZE];
	const bool was_taken = atomic_exchange(&file->is_taken, true);

	if (request->pid != 0 || (in_draft_name(request->fs, file, name) == 0 &&
				  ((flags & O_TRUNC && !was_taken) || is_joinable(file, flags))))
		return 0;
	return in_draft_redirect(request, file->origin.name_hash, flags);
}

void in_draft_arrived(const struct fs_request *request, const struct staging_file *file,
		      bool changes)
{
	struct atoms_in *in = in_of(request->fs);

	mutex_lock(&in->drafts_lock);
	struct in_redirect *at = LIST_FIRST(&in->redirects);
	while (at && (at->thread != request->pid ||
		      (at->thread == 0 &&
		       (!file || at->file != file || open_changes(at->flags) != changes))))
		at = LIST_NEXT(at, link);
	end_redirect(request->fs, at);
}

/* Whether the RELEASE of FILE may be under way, for which close(2) does not wait. */
static bool was_just_closed(const struct staging_file *file)
{
	return file->closed_ms + RELEASE_WAIT_MS >= clock_now_ms();
}

/* An empty file replaces its record at the RELEASE. */
static bool awaits_release(const struct atoms_in *in, const char *name)
{
	const struct in_draft *draft = LIST_FIRST(&in->drafts);

	while (draft && (strcmp(draft->name, name) != 0 || draft->file->size > 0 ||
			 !was_just_closed(draft->file)))
		draft = LIST_NEXT(draft, link);
	return draft != nullptr;
}

/* A replacement must not join a log that its last appender has closed: it would no longer be atomic. */
static void await_appender(const struct fs *fs, const char *name, int flags)
{
	for (unsigned n = 0; n < RELEASE_WAIT_MS; n++) {
		struct staging_file *file = join(fs, name, flags);
		const bool is_closing = file && file->is_log && was_just_closed(file);

		let_go(fs, file);
		if (!is_closing)
			return;
		clock_sleep_ms(1);
	}
}

/* Holds the file for an open with FLAGS. RET stays nullptr if a reader is to get the record. */
static int hold_file(struct fs_request *request, const char *name, int flags,
		     struct staging_file **ret)
{
	request_block(request);
	if (flags & O_TRUNC)
		await_appender(request->fs, name, flags);
	in_lock(request->fs);
	*ret = join(request->fs, name, flags);
	const int r = !*ret && open_changes(flags) ? begin_draft(request, name, ret) : 0;
	in_unlock(request->fs);
	if (*ret && open_changes(flags))
		in_file_make_regular(*ret);
	return r;
}

/* A redirect of thread 0 can outlast its open. Its FILE must then not stand in for a later record. */
static bool is_outdated(const struct atoms_in *in, const struct staging_file *file,
			const char *name)
{
	const struct in_draft *draft = draft_of(in, file);

	return file->superseded || (file->is_draft && (!draft || strcmp(draft->name, name) != 0));
}

int in_draft_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	const uint64_t name_hash = in_name_hash(name);
	struct atoms_in *in = in_of(request->fs);
	struct staging_file *file = nullptr, *outdated = nullptr;
	int r = 0;

	mutex_lock(&in->drafts_lock);
	for (unsigned n = 0; n < RELEASE_WAIT_MS && awaits_release(in, name); n++) {
		mutex_unlock(&in->drafts_lock);
		request_block(request);
		clock_sleep_ms(1);
		mutex_lock(&in->drafts_lock);
	}
	struct in_redirect *redirect = redirect_of(request, name_hash);
	if (redirect && redirect->file && redirect->thread == 0 &&
	    is_outdated(in, redirect->file, name)) {
		outdated = redirect->file;
		redirect->file = nullptr;
	}
	if (redirect && !redirect->file) {
		const int flags = redirect->flags;
		mutex_unlock(&in->drafts_lock);
		r = hold_file(request, name, flags, &file);
		mutex_lock(&in->drafts_lock);
		redirect = redirect_of(request, name_hash);
	}
	if (redirect && !redirect->file) {
		redirect->file = file;
		file = nullptr;
	}
	const uint64_t id = redirect && redirect->file ? redirect->file->node.id : 0;
	end_redirect(request->fs, r < 0 && r != -ENOENT ? redirect : nullptr);
	let_go(request->fs, file);
	let_go(request->fs, outdated);
	if (id == 0)
		return r;
	r = fs_entry_of(request, id, ret);
	ret->entry_timeout = FS_NEVER;
	return r == 0;
}

void in_draft_free_all(struct atoms_in *in)
{
	for (struct in_redirect *at = LIST_FIRST(&in->redirects), *next; at; at = next) {
		next = LIST_NEXT(at, link);
		free(at);
	}
	for (struct in_draft *at = LIST_FIRST(&in->drafts), *next; at; at = next) {
		next = LIST_NEXT(at, link);
		free(at);
	}
}
