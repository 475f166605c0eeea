/*
 * With writers=any, a staged file exists only on its member, and others may change its name meanwhile.
 *
 * An open with O_EXCL *claims* the name until it is stored. The claim is a lock on the directory, so
 * it survives a failover and ends with a dead member.
 *
 * A staged file also remembers its *base*, the record from which it has started or which it has last
 * stored. If the name has another record when the file is stored, the edit decides:
 *
 *   only appended to                    the appended bytes follow the other record
 *   created or emptied, and written     it replaces the other record
 *   modified in place                   the close fails
 */
#include <errno.h>

#include "codec/atom_pointers.h"
#include "fs/atoms/in_internal.h"
#include "fs/core/core.h"
#include "fs/shared/client.h"
#include "fs/shared/locks.h"
#include "fs/update/name_update.h"

constexpr int CHUNK_SIZE = 32 << 10;

static bool is_shared(const struct fs_request *request, const char *name)
{
	return names_are_sent(request) && in_name_is_durable(name);
}

/* ---- Claims ---------------------------------------------------------------------------------- */

int in_claim(struct fs_request *request, const char *name, struct staging_claim *ret)
{
	struct entry link = {};

	if (!is_shared(request, name))
		return 0;
	const struct staging_claim claim = {.directory = node_of_tree(name_key_directory(name)),
					    .ticket = ++in_of(request->fs)->claims};
	int r = locks_claim_name(request, claim.directory, in_name_hash(name), claim.ticket);
	if (r < 0)
		return r == -EAGAIN ? -EEXIST : r;
	r = names_lookup(request, name, &link);
	if (r != -ENOENT) {
		in_unclaim(request->fs, claim);
		return r < 0 ? r : -EEXIST;
	}
	*ret = claim;
	return 0;
}

void in_unclaim(struct fs *fs, struct staging_claim claim)
{
	if (claim.ticket == 0)
		return;
	locks_forget_handle(fs, claim.directory, claim.ticket);
	locks_settle(fs, claim.directory);
}

/* ---- Bases ----------------------------------------------------------------------------------- */

[[nodiscard]] static int copy_record(struct fs_request *request, const struct named_atom *atom,
				     struct blob *to)
{
	uint8_t chunk[CHUNK_SIZE];
	struct slice bytes = {};
	int r = 0;

	for (uint64_t at = 0; r == 0 && at < atom->size; at += bytes.size) {
		r = record_read_atom(request, atom, chunk, sizeof(chunk), at, &bytes);
		if (r == 0)
			r = blob_write(to, bytes.data, bytes.size, at);
	}
	return r;
}

[[nodiscard]] static int copy_appended(struct staging_file *file, struct blob *to)
{
	uint8_t chunk[CHUNK_SIZE];
	size_t size = 0;
	int r = 0;

	for (uint64_t at = file->base.size; r == 0 && at < file->content.size; at += size) {
		r = blob_read(&file->content, chunk, sizeof(chunk), at, &size);
		if (r == 0)
			r = blob_write(to, chunk, size, to->size);
	}
	return r;
}

/* Replaces the base of FILE by the record at POINTER, or by nothing if that is nullptr. */
[[nodiscard]] static int rebase(struct fs_request *request, struct staging_file *file,
				const struct engine_pointer *pointer)
{
	struct blob merged = {.engine = file->content.engine, .size_max = file->content.size_max};
	struct named_atom atom = {};
	int r = 0;

	if (pointer) {
		atom.pointer = *pointer;
		r = record_measure(request, &atom);
		if (r >= 0)
			r = r == 0 ? record_report_lost(request, pointer)
				   : copy_record(request, &atom, &merged);
	}
	if (r == 0)
		r = copy_appended(file, &merged);
	if (r < 0) {
		blob_done(&merged);
		return r;
	}
	blob_done(&file->content);
	file->content = merged;
	file->size = merged.size;
	file->base = (struct staging_base){pointer != nullptr, atom.pointer, atom.size};
	return 0;
}

int in_reconcile(struct fs_request *request, struct staging_file *file)
{
	char name[STAGING_NAME_SIZE], path[NESTED_PATH_SIZE];
	struct engine_pointer present = {};

	mutex_assert_held(&file->content_lock);
	/* The name may already have the appended bytes. The update's receipt will tell. */
	if (client_resumes(request, UPDATE_NAME_ATOMS))
		return 0;
	file->expected = NAME_UPDATE_ANY;
	if (!names_are_sent(request) ||
	    (file->is_overwritten && (!file->is_draft || file->was_emptied)))
		return 0;
	in_lock(request->fs);
	const bool is_stored = in_draft_name(request->fs, file, name) == 0 &&
			       is_shared(request, name);
	int r = is_stored ? names_resolve_link(request, name, &file->expected, &present) : 0;
	in_unlock(request->fs);
	const bool exists = r != -ENOENT;
	if (!exists) {
		file->expected = NAME_UPDATE_ABSENT;
		r = 0;
	}
	if (r < 0 || !is_stored ||
	    (exists == file->base.exists &&
	     (!exists || pointer_equal(&present, &file->base.pointer))))
		return r;
	if (!file->is_overwritten)
		return rebase(request, file, exists ? &present : nullptr);
	return reterr_set(&request->err, -ESTALE,
			  ".protofs/atoms/in/%s lacks its last change, since another writer has "
			  "changed it meanwhile: repeat that change",
			  in_name_path(request->fs, name, path));
}
