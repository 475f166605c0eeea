/*
 * A record is a node that shows one link as a regular file. Its atom never changes, so a reader keeps
 * its contents and its size. Writers get another node (in_draft.c).
 *
 * A node lasts only while it is open or among the RECORDS_RECENT last lookups. Its id follows from the
 * link's, so the kernel can cache a stored record beyond that, and its next request revives the node.
 * A revived node does not know its name, which the redirect of a writer needs. It learns it from the
 * writer's second lookup, or from a change that replaces the link first.
 *
 * A staged file has a record too, which redirects every open. The file itself vanishes at its close,
 * and an open that had just found it would use up its one retry.
 */
#include "fs/atoms/views.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>

#include "base/hash.h"
#include "codec/atom_pointers.h"
#include "codec/text.h"
#include "engine/compact.h"
#include "engine/locate.h"
#include "fs/atoms/in_internal.h"
#include "fs/collect/name_scan.h"
#include "fs/core/core.h"
#include "fs/core/files/segment_file.h"
#include "fs/core/files/xattr.h"
#include "fs/posix/tree_node.h"

enum content { CONTENT_ATOM, CONTENT_STAGED, CONTENT_LOST };

struct record {
	struct node node;
	atomic_uint_least64_t
		name_hash; /* of the last lookup, or 0; the other fields are immutable */
	struct entry link; /* as it was found, for the time after its removal */
	enum content content;
	struct named_atom atom;
	bool read_only;
};

static struct record *record_of(struct node *node)
{
	return (struct record *)node;
}

static void record_free(struct node *node)
{
	free(record_of(node));
}

/* ---- Requests to the link ------------------------------------------------------------------- */

struct target_node {
	uint64_t id;
	struct node *node;
};

/* Redirects REQUEST to the node ID until leave(). Returns its view, or nullptr if ID is stale. */
static const struct view *enter(struct fs_request *request, uint64_t id, struct target_node *ret)
{
	*ret = (struct target_node){request->id, request->node};
	request->id = id;
	request->node = node_kind(id) == NODE_ALLOCATED ? node_get(request->fs->nodes, id)
							: nullptr;
	return fs_view_of(request->fs, id, request->node);
}

/* Returns R. */
static int leave(struct fs_request *request, const struct target_node *own, int r)
{
	if (request->node)
		node_unref(request->fs->nodes, request->node, 1);
	request->id = own->id;
	request->node = own->node;
	return r;
}

static int read_link(struct fs_request *request, struct record *record)
{
	CLEANUP(buf_done) struct buf target = {.max = NAMES_TARGET_SIZE};
	struct target_node own;

	const struct view *view = enter(request, record->link.id, &own);
	int r = leave(request, &own, view ? view->readlink(request, &target) : -ESTALE);
	record->read_only = view && view->read_only;
	if (r == 0)
		r = buf_append(&target, "", 1);
	if (r == 0)
		r = text_parse_pointer((const char *)target.data, &record->atom.pointer);
	return r == -EINVAL ? -ESTALE : r;
}

int record_set_link(struct fs_request *request, uint64_t link, const struct setting *setting)
{
	struct setting kept = {setting->valid & ~(unsigned)SET_SIZE, setting->attr};
	struct entry entry = {.id = link};
	struct target_node own;

	kept.attr.st_mode = links_link_mode(setting->attr.st_mode);
	int r = node_kind(link) == NODE_TREE ? names_check_writer(request) : 0;
	if (r < 0 || kept.valid == 0)
		return r;
	const struct view *view = enter(request, link, &own);
	r = leave(request, &own, view ? view->setattr(request, nullptr, &kept, &entry) : -ESTALE);
	fs_invalidate_attr(request->fs, link);
	if (r < 0 || names_are_sent(request) ||
	    !(fs_mount_flags(request->fs) & (MS_DIRSYNC | MS_SYNCHRONOUS)))
		return r;
	request_block_unrepeatable(request);
	return names_commit(request);
}

/* ---- The view ------------------------------------------------------------------------------- */

/* Converts ENTRY, which is the link's. The file keeps its inode number, owner and times. */
static void convert(const struct fs *fs, const struct record *record, struct entry *entry)
{
	entry->id = record->node.id;
	entry->entry_timeout = FS_NEVER;
	entry->generation =
		(uint32_t)hash64_of(&record->atom.pointer, sizeof(record->atom.pointer));
	if (record->content == CONTENT_STAGED)
		return;
	entry->attr.st_mode = links_record_mode(entry->attr.st_mode);
	entry->attr.st_size = (off_t)record->atom.size;
	entry->attr.st_blocks = (entry->attr.st_size + S_BLKSIZE - 1) / S_BLKSIZE;
	if (record->atom.mode == ATTR_FILE_MODE)
		return;
	entry->attr.st_uid = fs->uid; /* a link must not open a private segment */
	entry->attr.st_mode &= S_IFMT | S_IRWXU;
}

static int record_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	const struct record *record = record_of(request->node);

	if (fs_entry_of(request, record->link.id, ret) < 0)
		*ret = record->link;
	convert(request->fs, record, ret);
	return 0;
}

static int record_setattr(struct fs_request *request, const uint64_t *handle,
			  const struct setting *setting, struct entry *ret)
{
	const struct record *record = record_of(request->node);

	if (record->read_only)
		return -EROFS;
	if (setting->valid & SET_SIZE)
		return in_draft_redirect_record(request, &record->name_hash, O_WRONLY);
	const int r = record_set_link(request, record->link.id, setting);
	return r < 0 ? r : record_getattr(request, handle, ret);
}

int record_report_lost(struct fs_request *request, const struct engine_pointer *pointer)
{
	char text[TEXT_POINTER_LENGTH];

	return reterr_set(&request->err, -EIO,
			  ".protofs/atoms/by-name: the atom %s of a record is missing or corrupt",
			  text_pointer(pointer, text));
}

static int record_open(struct fs_request *request, int flags, struct opened *ret)
{
	const struct record *record = record_of(request->node);

	if (open_changes(flags) || record->content == CONTENT_STAGED)
		return record->read_only
			       ? -EROFS
			       : in_draft_redirect_record(request, &record->name_hash, flags);
	in_draft_arrived(request, nullptr, false);
	if (record->content == CONTENT_LOST)
		return record_report_lost(request, &record->atom.pointer);
	node_ref(request->node, 1);
	ret->keep_cache = ret->flushless = true;
	return 0;
}

static void record_release(struct fs_request *request, uint64_t, int)
{
	node_unref(request->fs->nodes, request->node, 1);
}

int record_read_atom(struct fs_request *request, const struct named_atom *atom, void *data,
		     size_t size, uint64_t offset, struct slice *ret)
{
	struct engine_segment *segment =
		engine_segment_find_atoms(request->engine, &atom->pointer.segment);
	const uint64_t left = offset < atom->size ? atom->size - offset : 0;
	const size_t count = size < left ? size : (size_t)left;

	*ret = (struct slice){.data = data};
	if (count == 0)
		return 0;
	const uint64_t from = atom->pointer.offset + ENGINE_FRAME_HEADER_SIZE + offset;
	const int r =
		segment ? segment_file_read(request, segment, 0, false, data, count, from, ret)
			: -ENOENT;
	return r == -ENOENT || (r == 0 && ret->size < count)
		       ? record_report_lost(request, &atom->pointer)
		       : r;
}

static int record_read(struct fs_request *request, uint64_t, int, void *data, size_t size,
		       uint64_t offset, struct slice *ret)
{
	return record_read_atom(request, &record_of(request->node)->atom, data, size, offset, ret);
}

static struct engine_segment *segment_of(const struct fs_request *request)
{
	return engine_segment_find_atoms(request->engine,
					 &record_of(request->node)->atom.pointer.segment);
}

static bool record_is_remote(struct fs_request *request)
{
	return request_is_remote(request, segment_of(request));
}

static int record_fsync(struct fs_request *request, uint64_t)
{
	return view_in.fsyncdir(request);
}

/* The attributes are not listed, or copies of the file would keep them. */
static int record_getxattr(struct fs_request *request, const char *name, struct buf *ret)
{
	const uint64_t offset = record_of(request->node)->atom.pointer.offset;
	struct engine_segment *segment = segment_of(request);

	if (strcmp(name, "security.selinux") == 0) /* ls then stops asking */
		return -ENOTSUP;
	if (strcmp(name, XATTR_APPENDED) == 0)
		return buf_printf(
			ret, "%d",
			in_draft_has_appender(request->fs, record_of(request->node)->name_hash));
	return segment ? xattr_atom(request, segment, offset, name, ret) : -ENODATA;
}

static const struct view view_record = {
	.name = "record",
	.getattr = record_getattr,
	.setattr = record_setattr,
	.open = record_open,
	.read = record_read,
	.is_remote = record_is_remote,
	.fsync = record_fsync,
	.release = record_release,
	.getxattr = record_getxattr,
	.any_member = true,
};

/* ---- Lookup --------------------------------------------------------------------------------- */

int record_measure(struct fs_request *request, struct named_atom *atom)
{
	struct engine_segment *segment =
		engine_segment_find_atoms(request->engine, &atom->pointer.segment);
	struct engine_segment_info info;
	struct engine_frame frame = {};

	/* A lost record can be removed or replaced. It is not empty, or tar would not open it. */
	atom->size = 1;
	atom->mode = ATTR_FILE_MODE;
	const int r = segment ? engine_frame_size_at(request->engine, segment, atom->pointer.offset,
						     &frame)
			      : -ENOENT;
	if (r < 0)
		return r == -ENOENT || r == -EBADMSG ? 0 : r;
	engine_segment_info(request->engine, segment, &info);
	atom->size = frame.size;
	atom->mode = segment_file_mode(request, &info, ATTR_FILE_MODE);
	return 1;
}

/* The id for the record of LINK, or 0 for any. */
static uint64_t id_for(uint64_t link)
{
	if (node_kind(link) == NODE_ALLOCATED)
		return NODE_CHOSEN_MIN + link;
	return node_kind(link) == NODE_TREE ? node_of_record(node_tree_inode(link)) : 0;
}

/* Returns a node like WANTED, with a reference. */
static int get_node(struct fs_request *request, struct record *wanted, struct node **ret)
{
	const uint64_t id = id_for(wanted->link.id);

	*ret = node_get(request->fs->nodes, id);
	/* After a failover, another link can have the inode number. */
	if (*ret && pointer_equal(&record_of(*ret)->atom.pointer, &wanted->atom.pointer))
		return 0;
	if (*ret)
		node_unref(request->fs->nodes, *ret, 1);
	int r = wanted->content == CONTENT_ATOM ? record_measure(request, &wanted->atom) : 1;
	if (r < 0)
		return r;
	if (r == 0)
		wanted->content = CONTENT_LOST;
	struct record *record = malloc(sizeof(*record));
	if (!record)
		return -ENOMEM;
	*record = *wanted;
	r = node_add_as(request->fs->nodes, r > 0 ? id : 0, &record->node, &view_record,
			record_free);
	if (r < 0)
		free(record);
	else
		*ret = &record->node;
	return r;
}

/* Takes over the reference to NODE. */
static void keep_recent(struct fs *fs, struct node *node)
{
	struct atoms_in *in = in_of(fs);

	node = atomic_exchange(&in->recent[in->lookups++ % RECORDS_RECENT], node);
	if (node)
		node_unref(fs->nodes, node, 1);
}

static void set_name(struct fs *fs, struct node *node, const char *name)
{
	const uint64_t name_hash = in_name_hash(name);

	record_of(node)->name_hash = name_hash;
	/* An earlier node of this id may have left a redirect too. */
	in_draft_learn_name(fs, node->id, name_hash);
}

/* A name with a writer is looked up at each use, since that may have to wait for its close. */
static bool may_cache(struct fs_request *request, const char *name, const struct record *record)
{
	return record->content == CONTENT_ATOM && record->link.entry_timeout > FS_NEVER &&
	       node_kind(record->link.id) == NODE_TREE &&
	       record->node.id == id_for(record->link.id) && in_may_cache(request) &&
	       !in_draft_exists(request->fs, name) && !in_rename_is_repeated(request->fs, name);
}

int record_show(struct fs_request *request, const char *name, struct entry *entry)
{
	const bool is_link = S_ISLNK(entry->attr.st_mode);
	struct record wanted = {.node.ephemeral = true,
				.link = *entry,
				.content = is_link ? CONTENT_ATOM : CONTENT_STAGED};
	struct node *node = nullptr;

	if (!is_link && node_kind(entry->id) != NODE_ALLOCATED)
		return 0; /* the placeholder of a restore */
	int r = is_link ? read_link(request, &wanted) : 0;
	if (r == 0)
		r = get_node(request, &wanted, &node);
	if (r != 0)
		return r;
	set_name(request->fs, node, name);
	convert(request->fs, record_of(node), entry);
	wanted.node.id = node->id;
	if (may_cache(request, name, &wanted))
		entry->entry_timeout = wanted.link.entry_timeout;
	keep_recent(request->fs, node);
	return 0;
}

/* ---- The kernel's cache --------------------------------------------------------------------- */

/* Describes the record of the stored LINK, without its size. False if that is no link to an atom. */
static bool describe(struct fs_request *request, const struct entry *link, struct record *ret)
{
	*ret = (struct record){.node = {.id = id_for(link->id), .ephemeral = true}, .link = *link};
	return node_kind(link->id) == NODE_TREE && S_ISLNK(link->attr.st_mode) && ret->node.id &&
	       name_scan_target(tree_of(request), inode_of(link->id), &ret->atom.pointer) == 0;
}

/* It makes no node, and leaves to a lookup what would wait for the bucket. */
bool record_list(void *arg, const char *leaf, struct entry *entry)
{
	struct fs_request *request = arg;
	char key[NAME_KEY_SIZE];
	struct record record;

	if (!describe(request, entry, &record) ||
	    !may_cache(request, name_key(inode_of(request->id), leaf, key), &record) ||
	    !engine_atom_is_local(request->engine, &record.atom.pointer) ||
	    record_measure(request, &record.atom) != 1)
		return false;
	convert(request->fs, &record, entry);
	entry->entry_timeout = record.link.entry_timeout;
	return true;
}

struct node *record_revive(struct fs_request *request)
{
	const uint64_t inode = request->id % NODE_CHOSEN_MIN;
	struct node *node = nullptr;
	struct record wanted;
	struct entry link;

	if (request->id != node_of_record(inode) || !in_may_cache(request) ||
	    fs_entry_of(request, node_of_tree(inode) | NODE_AUXILIARY, &link) < 0 ||
	    !describe(request, &link, &wanted) || get_node(request, &wanted, &node) != 0)
		return nullptr;
	/* NODE has another id if the atom is lost, or if another request was faster. */
	struct node *revived = node_get(request->fs->nodes, request->id);
	keep_recent(request->fs, node);
	return revived;
}

void record_recall(struct fs_request *request, const char *name)
{
	struct entry link = {};
	struct record wanted;

	if (!aliases_are_enabled(in_of(request->fs)->by_name_aliases) || !in_may_cache(request) ||
	    names_lookup(request, name, &link) < 0 || !describe(request, &link, &wanted))
		return;
	struct node *node = node_get(request->fs->nodes, wanted.node.id);
	/* A change must not wait for the bucket. */
	if (!node && (!engine_atom_is_local(request->engine, &wanted.atom.pointer) ||
		      get_node(request, &wanted, &node) != 0))
		return;
	set_name(request->fs, node, name);
	keep_recent(request->fs, node);
}
