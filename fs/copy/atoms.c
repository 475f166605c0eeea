/*
 * .protofs/data/atoms/<uuid>/: the loose atoms of a segment. A lease lists only those that are no record.
 * After a compaction, the holders (engine/compact.h) share that one directory, so that no file is copied again.
 */
#include <errno.h>

#include "base/text/decimal.h"
#include "engine/damage.h"
#include "engine/locate.h"
#include "fs/copy/state.h"
#include "tree/hidden.h"

/* Keeps those holders of ORIGIN that have bytes in the point of LEASE; without a lease, all that can be read. */
static int leased_holders(struct fs_request *request, const struct uuid *origin, uint64_t lease,
			  struct engine_holders *ret)
{
	struct leases *leases = copy_state_of(request)->leases;
	struct engine_segment_info info;
	size_t kept = 0;

	const int r = engine_holders(request->engine, origin, true, ret);
	for (size_t i = 0; i < ret->count; i++)
		if (leases_length(leases, lease, ret->items[i]) > 0 &&
		    leases_segment(leases, engine_segment_number(ret->items[i]), &info))
			ret->items[kept++] = ret->items[i];
	ret->count = kept;
	return r;
}

/* The same for a listing, which shows freed atoms only to a copy that began earlier. */
static int listed_holders(struct fs_request *request, const struct uuid *origin, uint64_t lease,
			  struct engine_holders *ret)
{
	const bool has_lease = leases_length(copy_state_of(request)->leases, lease, nullptr) == 0;

	if (!has_lease && engine_segment_find(request->engine, origin))
		return engine_holders(request->engine, origin, false, ret);
	return leased_holders(request, origin, lease, ret);
}

struct engine_segment *copy_atoms_directory(struct fs_request *request, const struct uuid *origin)
{
	CLEANUP(engine_holders_done) struct engine_holders holders = {};
	struct engine_segment *segment = engine_segment_find(request->engine, origin);

	if (segment || leased_holders(request, origin, 0, &holders) < 0 || holders.count == 0)
		return segment;
	return holders.items[0];
}

int copy_atoms_origin(struct fs_request *request, struct uuid *ret)
{
	const uint32_t number = node_number(request->id);
	struct engine_segment *segment = engine_segment_follow(request->engine, number);

	if (!segment)
		segment = leases_segment(copy_state_of(request)->leases, number,
					 &(struct engine_segment_info){});
	return segment ? engine_holder_origin(segment, ret) : -ESTALE;
}

int copy_atoms_name(struct fs_request *request, uint64_t lease, const struct piece_source *holder,
		    struct uuid *ret)
{
	CLEANUP(engine_holders_done) struct engine_holders holders = {};
	struct piece_source earlier;

	int r = holder->loose ? engine_holder_origin(holder->segment, ret) : -ENOENT;
	if (r == 0)
		r = listed_holders(request, ret, lease, &holders);
	for (size_t i = 0; r == 0 && i < holders.count && holders.items[i] != holder->segment;
	     i++) {
		piece_source_init(&earlier, request->engine, holders.items[i], nullptr);
		if (earlier.loose && earlier.length > 0 &&
		    engine_holder_origin(earlier.segment, &(struct uuid){}) == 0)
			r = -ENOENT;
	}
	return r == -ENODATA ? -ENOENT : r;
}

/* If there are several, those in the caller's OWN point come first, since they stay until that copy ends. */
static int find_holders(struct fs_request *request, const struct uuid *origin,
			struct engine_holders *own, struct engine_holders *all)
{
	const int r = leased_holders(request, origin, 0, all);

	if (r < 0 || all->count < 2)
		return r;
	return listed_holders(request, origin,
			      leases_own(copy_state_of(request)->leases, request, LEASE_WALK_NONE),
			      own);
}

int copy_atoms_find(struct fs_request *request, const struct uuid *origin, const char *name,
		    struct piece_source *ret_source, struct piece *ret)
{
	CLEANUP(engine_holders_done) struct engine_holders all = {};
	CLEANUP(engine_holders_done) struct engine_holders own = {};

	int r = find_holders(request, origin, &own, &all);
	if (r == 0)
		r = piece_find_atom(request->engine, &own, name, ret_source, ret);
	return r == -ENOENT ? piece_find_atom(request->engine, &all, name, ret_source, ret) : r;
}

static int locate_in(struct fs_request *request, struct engine_segment *holder, uint64_t offset,
		     struct stored_atom *ret)
{
	struct segment_range range = {.segment = *engine_segment_uuid(holder)};
	struct engine *e = request->engine;
	struct engine_segment_info info;
	struct engine_frame frame = {};

	engine_segment_info(e, holder, &info);
	int r = copy_excludes(request->fs, &info)
			? -ENOENT
			: engine_holder_locate(holder, offset, &range.from);
	if (r == 0)
		r = engine_frame_size_at(e, holder, range.from, &frame);
	range.to = range.from + ENGINE_FRAME_HEADER_SIZE + frame.size;
	*ret = (struct stored_atom){holder, range.from, frame.size};
	return r == -ENODATA || engine_damage_find(e, ENGINE_DAMAGE_LOST, &range, nullptr) ? -ENOENT
											   : r;
}

static int locate_among(struct fs_request *request, const struct engine_holders *holders,
			uint64_t offset, struct stored_atom *ret)
{
	int r = -ENOENT;

	for (size_t i = 0; r == -ENOENT && i < holders->count; i++)
		r = locate_in(request, holders->items[i], offset, ret);
	return r;
}

int copy_atom_locate(struct fs_request *request, const struct engine_pointer *atom,
		     struct stored_atom *ret)
{
	CLEANUP(engine_holders_done) struct engine_holders all = {};
	CLEANUP(engine_holders_done) struct engine_holders own = {};

	int r = find_holders(request, &atom->segment, &own, &all);
	if (r == 0)
		r = locate_among(request, &own, atom->offset, ret);
	return r == -ENOENT ? locate_among(request, &all, atom->offset, ret) : r;
}

/* Atoms of one holder, with the offsets of its origin. */
struct batch {
	struct piece_source source;
	struct engine_frame frames[128];
	struct piece pieces[128];
	size_t count;
};

static int read_batch(struct fs_request *request, uint64_t lease, struct engine_segment *holder,
		      uint64_t from, size_t count, struct batch *ret)
{
	const uint64_t leased = leases_length(copy_state_of(request)->leases, lease, holder);
	size_t found = 0;

	piece_source_init(&ret->source, request->engine, holder, &request->err);
	int r = ret->source.loose ? engine_holder_frames(holder, from, ret->frames, count, &found)
				  : 0;
	for (ret->count = 0; r == 0 && ret->count < found; ret->count++) {
		struct engine_frame stored = ret->frames[ret->count];
		r = engine_holder_locate(holder, stored.offset, &stored.offset);
		ret->pieces[ret->count] = piece_of_frame(&stored);
		if (r < 0 || ret->pieces[ret->count].to > leased)
			break;
	}
	return r == -ENODATA ? 0 : r;
}

/* Several holders are merged one atom at a time. The readdir offset after an atom is its end. */
int copy_atoms_list(struct fs_request *request, uint64_t lease, uint64_t offset,
		    struct listing *listing)
{
	CLEANUP(engine_holders_done) struct engine_holders holders = {};
	CLEANUP(shown_done) struct shown shown = {};
	struct batch first = {.count = 1}, other;
	char name[DECIMAL_SIZE];
	struct entry entry;
	struct uuid origin;

	request_block(request);
	int r = copy_atoms_origin(request, &origin);
	if (r == 0)
		r = shown_of_lease(request, lease, TREE_NAMES, &shown);
	if (r == 0)
		r = listed_holders(request, &origin, lease, &holders);
	while (r == 0 && first.count > 0) {
		first.count = 0;
		for (size_t i = 0; r == 0 && i < holders.count; i++) {
			r = read_batch(request, lease, holders.items[i], offset,
				       holders.count == 1 ? ARRAY_SIZE(other.frames) : 1, &other);
			if (other.count > 0 &&
			    (first.count == 0 || other.frames->offset < first.frames->offset))
				first = other;
		}
		for (size_t i = 0; r == 0 && i < first.count; i++) {
			offset = piece_of_frame(&first.frames[i]).to;
			const struct engine_pointer atom = {origin, first.frames[i].offset};
			if (shown.capture &&
			    record_list_of_atom(&shown.capture->records, &atom, nullptr))
				continue;
			copy_piece_entry(request, &first.source, &first.pieces[i], &entry);
			if (!listing_add(listing, decimal_format(first.frames[i].offset, name),
					 &entry, offset))
				return 0;
		}
	}
	return r;
}
