/*
 * The unlisted directory .protofs/ of a snapshot:
 *
 *   atoms/in/, atoms/by-name/   its names, as links and as files
 *   atoms/<uuid>                unlisted; leads those links to the present atoms
 *   roots/current, current.d    its root, which may have been pruned from roots/
 *
 * These directories have the present permissions of their originals. A directory of records is an
 * ordinary one of the snapshot below atoms/in, and has a second node id below by-name (node.h).
 */
#include "fs/atoms/views.h"

#include <errno.h>
#include <string.h>

#include "codec/root_json.h"
#include "codec/text.h"
#include "engine/compact.h"
#include "engine/engine.h"
#include "fs/atoms/names.h"
#include "fs/core/files/text.h"
#include "fs/posix/view_access.h"
#include "fs/posix/view_snap.h"
#include "tree/hidden.h"

#define PRESENT_ATOMS "../../../../atoms/"

/* The link to a segment is SEGMENTS plus the segment's number. */
enum place { VIEWS, ATOMS, LINKS, RECORDS, ROOTS, ROOT, ROOT_VALUES, SEGMENTS };

static const struct {
	const char *name;
	enum place parent;
	enum node_fixed original; /* of a directory */
} places[SEGMENTS] = {
	[VIEWS] = {.original = NODE_VIEWS},      [ATOMS] = {"atoms", VIEWS, NODE_ATOMS},
	[LINKS] = {"in", ATOMS, NODE_ATOMS},     [RECORDS] = {"by-name", ATOMS, NODE_ATOMS},
	[ROOTS] = {"roots", VIEWS, NODE_ROOTS},  [ROOT] = {"current", ROOTS, 0},
	[ROOT_VALUES] = {"current.d", ROOTS, 0},
};

static bool is_nested(uint64_t id)
{
	return node_snap_inode(id) < NODE_SNAP_PLACES;
}

static uint64_t place_of(const struct fs_request *request)
{
	return is_nested(request->id) ? RECORDS : node_snap_inode(request->id) - NODE_SNAP_PLACES;
}

/* The id by which view_snapshot knows the directory of names ID. */
static uint64_t id_in_snapshot(uint64_t id)
{
	return is_nested(id) ? id + NODE_NESTED_COUNT
			     : node_of_snap(node_snap_slot(id), TREE_NAMES);
}

bool snapshot_shows_records(uint64_t id)
{
	return node_kind(id) == NODE_SNAP_ATOMS &&
	       (is_nested(id) || node_snap_inode(id) == NODE_SNAP_PLACES + RECORDS);
}

static int entry_of(struct fs_request *request, uint64_t place, struct entry *ret)
{
	return fs_entry_of(request, request->id - place_of(request) + place, ret);
}

/* Appends the root's text, or the target of a link. */
static int contents_of(struct fs_request *request, struct buf *ret)
{
	const uint64_t place = place_of(request);
	char text[TEXT_POINTER_LENGTH];
	struct engine_root root;

	if (place >= SEGMENTS) {
		const struct engine_segment *segment =
			engine_segment_at(request->engine, (uint32_t)(place - SEGMENTS));
		return segment ? buf_printf(ret, PRESENT_ATOMS "%s",
					    uuid_format(engine_segment_uuid(segment), text))
			       : -ESTALE;
	}
	const int r = view_snap_root(request, &root);
	if (r < 0)
		return r;
	return place == ROOT
		       ? root_text_print(&root, ret)
		       : buf_printf(ret, PRESENT_ATOMS "%s.d", text_pointer(&root.pointer, text));
}

static int place_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	CLEANUP(buf_done) struct buf contents = {.max = ROOT_TEXT_MAX};
	const uint64_t place = place_of(request);

	if (is_nested(request->id)) {
		const int r = fs_entry_of(request, id_in_snapshot(request->id), ret);
		ret->id = request->id;
		return r;
	}
	if (place < ROOT)
		return view_snap_entry(
			request, S_IFDIR | view_access_mode(request, places[place].original, 0755),
			0, ret);
	const int r = contents_of(request, &contents);
	return r < 0 ? r
		     : view_snap_entry(request, place == ROOT ? S_IFREG | 0444 : S_IFLNK | 0777,
				       contents.size, ret);
}

/* Redirects REQUEST to the snapshot's names. The caller restores its id. */
static const struct view *enter_names(struct fs_request *request)
{
	request->id = id_in_snapshot(request->id);
	return &view_snapshot;
}

int snapshot_resolve(struct fs_request *request, const char *name, struct entry *link,
		     struct engine_pointer *ret)
{
	CLEANUP(buf_done) struct buf target = {.max = NAMES_TARGET_SIZE};
	const uint64_t id = request->id;

	int r = enter_names(request)->lookup(request, name, link);
	request->id = link->id;
	if (r == 0)
		r = S_ISLNK(link->attr.st_mode) ? view_snapshot.readlink(request, &target)
						: -EINVAL;
	request->id = id;
	if (r == 0)
		r = buf_append(&target, "", 1);
	return r < 0 ? r : text_parse_pointer((const char *)target.data, ret);
}

static int place_lookup(struct fs_request *request, const char *name, struct entry *ret)
{
	const uint64_t id = request->id, place = place_of(request);
	struct uuid uuid;

	if (place == LINKS || place == RECORDS) {
		const int r = enter_names(request)->lookup(request, name, ret);
		request->id = id;
		if (r == 0 && S_ISREG(ret->attr.st_mode)) /* an unfinished draft */
			return -ENOENT;
		if (r < 0 || place == LINKS)
			return r;
		if (!S_ISDIR(ret->attr.st_mode))
			return record_show(request, name, ret);
		ret->id -= NODE_NESTED_COUNT;
		return 0;
	}
	for (uint64_t i = ATOMS; i < SEGMENTS; i++)
		if (places[i].parent == place && strcmp(places[i].name, name) == 0)
			return entry_of(request, i, ret);
	const struct engine_segment *segment =
		place == ATOMS && uuid_parse(name, &uuid) == 0
			? engine_segment_find_atoms(request->engine, &uuid)
			: nullptr;
	return segment ? entry_of(request, SEGMENTS + engine_segment_number(segment), ret)
		       : -ENOENT;
}

static int place_readdir(struct fs_request *request, uint64_t handle, uint64_t offset,
			 struct listing *listing)
{
	const uint64_t id = request->id, place = place_of(request);
	struct entry entry;

	if (place == RECORDS)
		listing_show_links_as_files(listing, nullptr, nullptr);
	if (place == LINKS || place == RECORDS) {
		listing_omit_files(listing);
		const int r = enter_names(request)->readdir(request, handle, offset, listing);
		request->id = id;
		return r;
	}
	for (uint64_t i = offset > 0 ? offset : ATOMS; i < SEGMENTS; i++) {
		const int r = places[i].parent == place ? entry_of(request, i, &entry) : -ENOENT;
		if (r != -ENOENT && (r < 0 || !listing_add(listing, places[i].name, &entry, i + 1)))
			return r;
	}
	return 0;
}

static int root_open(struct fs_request *request, int flags, struct opened *ret)
{
	CLEANUP(buf_done) struct buf text = {.max = ROOT_TEXT_MAX};

	const int r = open_changes(flags) ? -EROFS : contents_of(request, &text);
	return r < 0 ? r : text_open(request, &text, ret);
}

const struct view view_snapshot_atoms = {
	.name = "the atoms of a snapshot",
	.within = NODE_SNAPS,
	.getattr = place_getattr,
	.lookup = place_lookup,
	.readdir = place_readdir,
	.open = root_open,
	.read = text_read,
	.release = text_release,
	.resume = text_resume,
	.readlink = contents_of,
	.read_only = true,
};
