/* Files are opened and closed without the lock. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "engine/core.h"

void open_files_init(struct open_files *files)
{
	mutex_init(&files->lock, "engine.open_files");
}

void open_files_done(struct open_files *files)
{
	while (files->count) {
		struct part *part = files->parts[--files->count];
		sealed_close(part->sealed);
		part->sealed = nullptr;
		part_unref(part);
	}
	mutex_done(&files->lock);
}

/*
 * Removes entry AT from the set. The caller gets its reference and files, to close without the
 * lock.
 */
static struct part *take_out_locked(struct engine *e, size_t at, struct sealed **ret_sealed)
{
	struct part *part = e->files.parts[at];

	e->files.parts[at] = e->files.parts[--e->files.count];
	*ret_sealed = part->sealed;
	part->sealed = nullptr;
	return part;
}

/*
 * Random reads of a large file visit more parts than stay open, and must not verify a whole table
 * each time. They need no index, and a corrupt checksum fails the read that uses it.
 */
static void keep_header_locked(struct part *part)
{
	if (part->verified || !part->sealed->blocks)
		return;
	part->verified = malloc(sizeof(*part->verified));
	if (part->verified)
		*part->verified = part->sealed->header;
}

/* Evicts the least recently used idle entry. nullptr if all are in use. */
static struct part *evict_locked(struct engine *e, struct sealed **ret_sealed)
{
	size_t at = e->files.count;

	for (size_t i = 0; i < e->files.count; i++)
		if (e->files.parts[i]->sealed_users == 0 &&
		    (at == e->files.count ||
		     e->files.parts[i]->sealed_used < e->files.parts[at]->sealed_used))
			at = i;
	if (at == e->files.count)
		return nullptr;
	keep_header_locked(e->files.parts[at]);
	return take_out_locked(e, at, ret_sealed);
}

/* Removes PART from the set if it is retired and unused. */
static struct part *drop_unwanted_locked(struct engine *e, struct part *part,
					 struct sealed **ret_sealed)
{
	if (!(part->removed || part->retiring) || !part->sealed || part->sealed_users)
		return nullptr;
	part->retiring = false;
	size_t at = 0;
	while (e->files.parts[at] != part)
		at++;
	return take_out_locked(e, at, ret_sealed);
}

static int open_part_files(struct engine *e, const struct uuid *segment, struct part *part,
			   const struct sealed_header *verified, struct reterr *err,
			   struct sealed **ret)
{
	char text[UUID_TEXT_LENGTH + 1];

	if (verified && sealed_reopen(e->disk, verified, ret) == 0)
		return 0;
	int r = sealed_open(e->disk, segment, part->start, true, err, ret);
	if (r != -ENOENT)
		return r;
	return reterr_set(err, -EBADMSG,
			  "segment %s: the table of its part at byte %" PRIu64 " is missing",
			  uuid_format(segment, text), part->start);
}

/* Takes a use of PART's files if they are open. */
static bool use_locked(struct engine *e, struct part *part, struct sealed **ret)
{
	if (!part->sealed || part->retiring)
		return false;
	part->sealed_users++;
	part->sealed_used = ++e->files.tick;
	*ret = part->sealed;
	return true;
}

int part_acquire_sealed(struct engine *e, const struct uuid *segment, struct part *part,
			struct reterr *err, struct sealed **ret)
{
	struct part *evicted_part = nullptr;
	struct sealed *evicted = nullptr, *mine, *unused = nullptr;

	mutex_lock(&e->files.lock);
	bool open = use_locked(e, part, ret);
	const struct sealed_header *verified = part->verified;
	mutex_unlock(&e->files.lock);
	if (open)
		return 0;
	int r = open_part_files(e, segment, part, verified, err, &mine);
	if (r < 0)
		return r;

	mutex_lock(&e->files.lock);
	/* Files opened before an eviction pin the part's space, and before a download lack its bytes. */
	bool outdated = (mine->data != nullptr) != (part->location == ENGINE_LOCAL);
	if (!part->sealed && !part->removed && !outdated) {
		if (e->files.count == SEALED_OPEN_MAX)
			evicted_part = evict_locked(e, &evicted);
		if (e->files.count < SEALED_OPEN_MAX) {
			part_ref(part);
			e->files.parts[e->files.count++] = part;
			part->sealed = mine;
			mine = nullptr;
		}
	}
	if (use_locked(e, part, ret))
		unused = mine; /* another reader was faster */
	else
		*ret = mine; /* for this user alone, and closed by its release */
	mutex_unlock(&e->files.lock);

	sealed_close(unused);
	sealed_close(evicted);
	part_unref(evicted_part);
	return 0;
}

void part_release_sealed(struct engine *e, struct part *part, struct sealed *sealed)
{
	struct part *dropped = nullptr;

	mutex_lock(&e->files.lock);
	if (sealed == part->sealed) {
		invariant(part->sealed_users > 0);
		part->sealed_users--;
		sealed = nullptr;
		dropped = drop_unwanted_locked(e, part, &sealed);
	}
	mutex_unlock(&e->files.lock);
	sealed_close(sealed);
	part_unref(dropped);
}

void part_files_removed(struct engine *e, struct part *part)
{
	struct sealed *sealed = nullptr;

	mutex_lock(&e->files.lock);
	part->removed = true;
	struct part *dropped = drop_unwanted_locked(e, part, &sealed);
	mutex_unlock(&e->files.lock);
	sealed_close(sealed);
	part_unref(dropped);
}

static void retire_files(struct engine *e, struct part *part, bool evicted)
{
	struct sealed *sealed = nullptr;

	mutex_lock(&e->files.lock);
	if (evicted)
		part->location = ENGINE_EVICTED;
	part->retiring = part->sealed != nullptr;
	struct part *dropped = drop_unwanted_locked(e, part, &sealed);
	mutex_unlock(&e->files.lock);
	sealed_close(sealed);
	part_unref(dropped);
}

void part_files_replaced(struct engine *e, struct part *part)
{
	retire_files(e, part, false);
}

void part_files_evicted(struct engine *e, struct part *part)
{
	retire_files(e, part, true);
}
