/*
 * A record is a node that shows one link as a regular file. Its atom never changes, so a reader keeps
 * its contents and its size. Writers need a private node (drafters.h).
 *
 * A node lasts only while it is open or among the RECORDS_RECENT last lookups. The id of a shared one follows
 * from the link's, so the kernel can cache a record beyond that, and its next request revives the node.
 * A revived node does not know its name, which a writer must mark. It learns it from the writer's second
 * lookup, or from a change that replaces the link first.
 */
#include "fs/atoms/record.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/hash.h"
#include "codec/atom_pointers.h"
#include "codec/text.h"
#include "engine/compact.h"
#include "engine/locate.h"
#include "fs/atoms/views.h"
#include "fs/collect/name_scan.h"
#include "fs/core/core.h"
#include "fs/core/files/segment_file.h"
#include "fs/core/files/xattr.h"
#include "fs/posix/tree_node.h"
#include "fs/shared/buffers.h"

static void record_free(struct node *node)
{
	draft_free(record_of(node)->draft);
	free(record_of(node)->name);
	free(record_of(node));
}

static struct drafters *drafters_of(const struct fs *fs)
{
	return &in_of(fs)->drafters;
}

/* ---- Files that are no links ---------------------------------------------------------------- */

/* An auxiliary file has no author, but its updates are never sent. */
uint64_t record_file_id(const struct fs *fs, uint64_t inode)
{
	return node_of_tree(inode) | (fs->client ? 0 : NODE_AUXILIARY);
}

static void convert_file(const struct tree_attr *attr, struct entry *ret)
{
	const uint64_t id = ret->id;

	view_tree_entry(attr, node_of_tree(attr->inode) | NODE_AUXILIARY, ret);
	*ret = (struct entry){.id = id, .attr = ret->attr, .birth = ret->birth};
	ret->attr.st_nlink = 1;
	ret->attr.st_blocks = (ret->attr.st_size + S_BLKSIZE - 1) / S_BLKSIZE;
	ret->attr.st_blksize = 1 << 20; /* Python and cp use it as their write size */
}

int record_file_getattr(struct fs_request *request, uint64_t inode, struct entry *ret)
{
	struct tree_attr attr;

	int r = buffers_drain(request, inode);
	if (r == 0)
		r = tree_attr(tree_for_metadata(request), inode, &attr);
	if (r == 0)
		convert_file(&attr, ret);
	return r;
}

int record_file_read(struct fs_request *request, uint64_t inode, void *data, size_t size,
		     uint64_t offset, struct slice *ret)
{
	*ret = (struct slice){.data = data};
	request_block(request);
	const int r = buffers_drain(request, inode);
	return r < 0 ? r : tree_read(tree_of(request), inode, data, size, offset, &ret->size);
}

/* ---- Requests to the link ------------------------------------------------------------------- */

static int read_link(struct fs_request *request, struct record *record)
{
	CLEANUP(buf_done) struct buf target = {.max = NAMES_TARGET_SIZE};
	const struct view *view = fs_view_of(request->fs, record->link.id, nullptr);
	const uint64_t id = request->id;

	request->id = record->link.id;
	int r = view ? view->readlink(request, &target) : -ESTALE;
	request->id = id;
	record->read_only = view && view->read_only;
	if (r == 0)
		r = buf_append(&target, "", 1);
	if (r == 0)
		r = text_parse_pointer((const char *)target.data, &record->atom.pointer);
	return r == -EINVAL ? -ESTALE : r;
}

static int set_link(struct fs_request *request, const struct record *record,
		    const struct setting *setting)
{
	const uint64_t inode = inode_of(record->link.id);
	const bool is_file = record->content == RECORD_FILE;
	struct tree_attr attr;

	const unsigned set = tree_node_convert(setting, &attr);
	attr.mode = is_file ? attr.mode & ACCESSPERMS : links_link_mode(attr.mode);
	int r = names_check_writer(request);
	if (r < 0 || set == 0)
		return r;
	r = tree_node_set(request, is_file ? record_file_id(request->fs, inode) : record->link.id,
			  set, &attr);
	names_attr_changed(request->fs, inode);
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
	if (record->name) /* no invalidation finds a private node */
		entry->attr_timeout = record->content == RECORD_FILE ? FS_NEVER : FS_BRIEFLY;
	if (record->content == RECORD_FILE)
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

	if ((record->content == RECORD_FILE
		     ? record_file_getattr(request, inode_of(record->link.id), ret)
		     : fs_entry_of(request, record->link.id, ret)) < 0)
		*ret = record->link;
	convert(request->fs, record, ret);
	return 0;
}

/* Returns -ESTALE unless the node is private and unused, and then makes it the caller's for USE. */
[[nodiscard]] static int take_for_writing(struct fs_request *request, enum record_use use)
{
	struct record *record = record_of(request->node);

	if (record->read_only)
		return -EROFS;
	if (record->name && record->found_ms + DRAFTERS_MARK_MS > clock_now_ms() &&
	    atomic_compare_exchange_strong(&record->use, &(enum record_use){RECORD_UNUSED}, use))
		return 0;
	record->is_wanted = true;
	const uint64_t hashes[] = {record->name_hash, record->former_hash};
	for (size_t i = 0; i < ARRAY_SIZE(hashes) && hashes[i] != 0; i++)
		drafters_mark(drafters_of(request->fs), hashes[i]);
	return -ESTALE;
}

/* A later role may serve the request again. Returns R. */
static int give_back_unless_draft(struct record *record, int r)
{
	if (!record->draft)
		record->use = RECORD_UNUSED;
	return r;
}

static int record_setattr(struct fs_request *request, const uint64_t *handle,
			  const struct setting *setting, struct entry *ret)
{
	struct record *record = record_of(request->node);
	pid_t process;

	if (setting->valid & SET_SIZE) {
		const int r = take_for_writing(request, RECORD_TRUNCATED);
		return r < 0 ? r
			     : give_back_unless_draft(record,
						      draft_truncate(request, setting, ret));
	}
	if (record->read_only)
		return -EROFS;
	const bool is_event = setting->valid & SET_MTIME_NOW &&
			      request_process(request, &process) == 0 && process == getpid();
	const int r = is_event ? 0 : set_link(request, record, setting);
	return r < 0 ? r : record_getattr(request, handle, ret);
}

static int record_open(struct fs_request *request, int flags, struct opened *ret)
{
	struct record *record = record_of(request->node);
	enum record_use use = RECORD_UNUSED;

	if (open_changes(flags)) {
		const int r = take_for_writing(request, RECORD_WRITTEN);
		return r < 0 ? r : give_back_unless_draft(record, draft_open(request, flags, ret));
	}
	if (!atomic_compare_exchange_strong(&record->use, &use, RECORD_READ) && use != RECORD_READ)
		return -ESTALE;
	if (record->content == RECORD_LOST)
		return payload_report_lost(&record->atom.pointer, &request->err);
	const bool is_file = record->content == RECORD_FILE;
	const int r = is_file ? tree_hold(tree_of(request), inode_of(record->link.id)) : 0;
	if (r < 0)
		return r;
	node_ref(request->node, 1);
	*ret = (struct opened){.direct_io = is_file, .keep_cache = !is_file, .flushless = true};
	return 0;
}

static bool record_resume(struct fs_request *request, int)
{
	const struct record *record = record_of(request->node);

	return record->content != RECORD_FILE ||
	       tree_hold(tree_of(request), inode_of(record->link.id)) == 0;
}

static void record_release(struct fs_request *request, uint64_t, int)
{
	const struct record *record = record_of(request->node);

	if (record->content == RECORD_FILE)
		tree_release(tree_of(request), inode_of(record->link.id));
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
		       ? payload_report_lost(&atom->pointer, &request->err)
		       : r;
}

static int record_read(struct fs_request *request, uint64_t, int, void *data, size_t size,
		       uint64_t offset, struct slice *ret)
{
	const struct record *record = record_of(request->node);

	return record->content == RECORD_FILE
		       ? record_file_read(request, inode_of(record->link.id), data, size, offset,
					  ret)
		       : record_read_atom(request, &record->atom, data, size, offset, ret);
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
	return names_sync(request);
}

/* The attributes are not listed, or copies of the file would keep them. */
static int record_getxattr(struct fs_request *request, const char *name, struct buf *ret)
{
	const uint64_t offset = record_of(request->node)->atom.pointer.offset;
	const uint64_t name_hash = record_of(request->node)->name_hash;
	struct engine_segment *segment = segment_of(request);

	if (strcmp(name, "security.selinux") == 0) /* ls then stops asking */
		return -ENOTSUP;
	if (strcmp(name, XATTR_APPENDED) == 0)
		return buf_printf(ret, "%d",
				  name_hash &&
					  drafters_append(drafters_of(request->fs), name_hash));
	return segment ? xattr_atom(request, segment, offset, name, ret) : -ENODATA;
}

const struct view view_record = {
	.name = "record",
	.getattr = record_getattr,
	.setattr = record_setattr,
	.open = record_open,
	.read = record_read,
	.is_remote = record_is_remote,
	.fsync = record_fsync,
	.release = record_release,
	.resume = record_resume,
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
	return node_kind(link) == NODE_TREE ? node_of_record(node_tree_inode(link)) : 0;
}

/* Adds a node like WANTED, which takes over its name. RET has a reference. */
static int add_node(struct fs_request *request, struct record *wanted, struct node **ret)
{
	int r = wanted->content == RECORD_ATOM ? record_measure(request, &wanted->atom) : 1;
	if (r == 0)
		wanted->content = RECORD_LOST;
	const uint64_t id = r > 0 && !wanted->name ? id_for(wanted->link.id) : 0;
	struct record *record = r < 0 ? nullptr : malloc(sizeof(*record));
	if (!record) {
		free(wanted->name);
		return r < 0 ? r : -ENOMEM;
	}
	*record = *wanted;
	r = node_add_as(request->fs->nodes, id, &record->node, &view_record, record_free);
	if (r < 0)
		record_free(&record->node);
	else
		*ret = &record->node;
	return r;
}

/* The same for a shared node, which may exist. */
static int get_node(struct fs_request *request, struct record *wanted, struct node **ret)
{
	*ret = node_get(request->fs->nodes, id_for(wanted->link.id));
	/* After a failover, another link can have the inode number. */
	if (*ret && pointer_equal(&record_of(*ret)->atom.pointer, &wanted->atom.pointer))
		return 0;
	if (*ret)
		node_unref(request->fs->nodes, *ret, 1);
	return add_node(request, wanted, ret);
}

/* The same for a private one. */
static int get_private_node(struct fs_request *request, const char *name, struct record *wanted,
			    struct node **ret)
{
	wanted->name = strdup(name);
	wanted->name_hash = drafters_hash(name);
	wanted->directory = name_key_directory(name);
	wanted->is_by_name = node_top(request->id) == NODE_BY_NAME;
	wanted->found_ms = clock_now_ms();
	return wanted->name ? add_node(request, wanted, ret) : -ENOMEM;
}

int record_new(struct fs_request *request, const char *name, struct record **ret)
{
	struct record wanted = {
		.node.ephemeral = true, .content = RECORD_FILE, .use = RECORD_WRITTEN};
	struct node *node = nullptr;

	const int r = get_private_node(request, name, &wanted, &node);
	*ret = record_of(node);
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
	struct record *record = record_of(node);
	const uint64_t name_hash = drafters_hash(name);

	if (record->name_hash != name_hash)
		record->former_hash = record->name_hash;
	record->directory = name_key_directory(name);
	record->name_hash = name_hash;
	if (atomic_exchange(&record->is_wanted, false))
		drafters_mark(drafters_of(fs), name_hash);
}

static bool may_cache(struct fs_request *request, const char *name, const struct record *record)
{
	return record->content == RECORD_ATOM && record->link.entry_timeout > FS_NEVER &&
	       node_kind(record->link.id) == NODE_TREE &&
	       record->node.id == id_for(record->link.id) && in_may_cache(request) &&
	       !in_rename_is_repeated(request->fs, name);
}

int record_show_private(struct fs_request *request, const char *name, struct entry *entry)
{
	const bool is_link = S_ISLNK(entry->attr.st_mode);
	struct record wanted = {.node.ephemeral = true,
				.content = is_link ? RECORD_ATOM : RECORD_FILE};
	struct node *node = nullptr;

	int r = is_link ? 0 : record_file_getattr(request, inode_of(entry->id), entry);
	wanted.link = *entry;
	if (r == 0 && is_link)
		r = read_link(request, &wanted);
	if (r == 0)
		r = get_private_node(request, name, &wanted, &node);
	if (r != 0)
		return r;
	convert(request->fs, record_of(node), entry);
	keep_recent(request->fs, node);
	return 0;
}

int record_show(struct fs_request *request, const char *name, struct entry *entry)
{
	const bool is_present = node_kind(entry->id) == NODE_TREE;
	struct drafters *drafters = drafters_of(request->fs);
	struct record wanted = {.node.ephemeral = true, .link = *entry};
	struct node *node = nullptr;

	if (S_ISDIR(entry->attr.st_mode))
		return 0;
	if (!S_ISLNK(entry->attr.st_mode))
		return record_show_private(request, name, entry);
	if (is_present && drafters_expect(drafters, drafters_hash(name)))
		return record_show_private(request, name, entry);
	int r = read_link(request, &wanted);
	if (r == 0)
		r = get_node(request, &wanted, &node);
	if (r != 0)
		return r;
	if (is_present)
		set_name(request->fs, node, name);
	wanted.node.id = node->id;
	if (is_present && drafters_expect(drafters, drafters_hash(name))) {
		r = record_show_private(request, name, entry);
	} else {
		convert(request->fs, record_of(node), entry);
		if (may_cache(request, name, &wanted))
			entry->entry_timeout = wanted.link.entry_timeout;
	}
	keep_recent(request->fs, node);
	return r;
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

	const char *name = name_key(inode_of(request->id), leaf, key);
	if (!describe(request, entry, &record) || !may_cache(request, name, &record) ||
	    drafters_expect(drafters_of(request->fs), drafters_hash(name)) ||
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
