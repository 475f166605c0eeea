/* The files of `protofs put` (in.h). They stay outside of the tree, so that any follower takes them. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/thread/waiting.h"
#include "codec/atom_pointers.h"
#include "codec/format_check.h"
#include "fs/atoms/blob.h"
#include "fs/atoms/in.h"
#include "fs/atoms/in_internal.h"
#include "fs/core/cluster/change.h"
#include "fs/posix/tree_node.h"
#include "fs/shared/client.h"
#include "fs/shared/refresh.h"
#include "tree/snapshot/undo.h"

struct spool {
	struct node node;
	uint64_t directory; /* a node id; immutable */
	struct mutex lock;  /* protects the rest */
	struct blob content;
	struct named_atom atom; /* its pointer is set by IN_PUT */
	bool has_atom, has_name;
};

/* The engine may be another by now. */
static struct spool *lock(const struct fs_request *request)
{
	struct spool *spool = (struct spool *)request->node;

	waiting_lock(&spool->lock);
	spool->content.engine = request->engine;
	return spool;
}

/* Returns R. */
static int unlock(struct spool *spool, int r)
{
	mutex_unlock(&spool->lock);
	return r;
}

static void spool_free(struct node *node)
{
	struct spool *spool = (struct spool *)node;

	blob_done(&spool->content);
	mutex_done(&spool->lock);
	free(spool);
}

static void describe(const struct fs *fs, const struct spool *spool, struct entry *ret)
{
	attr_file(fs, &ret->attr, spool->node.id, spool->atom.mode & ACCESSPERMS,
		  spool->content.size, spool->atom.mtime_ns);
	ret->id = spool->node.id;
	ret->attr.st_uid = spool->atom.uid;
	ret->attr.st_gid = spool->atom.gid;
	ret->attr.st_blksize = 1 << 20;
}

int spool_create(struct fs_request *request, mode_t mode, struct entry *ret,
		 struct opened *ret_opened)
{
	int r = change_check(request);
	struct spool *spool = r < 0 ? nullptr : malloc(sizeof(*spool));
	if (!spool)
		return r < 0 ? r : -ENOMEM;
	*spool = (struct spool){.node.ephemeral = true,
				.directory = request->id,
				.content.size_max = fs_options(request->fs)->blob_size_max,
				.atom = {.mode = S_IFREG | (mode & ACCESSPERMS),
					 .uid = request->uid,
					 .gid = request->gid,
					 .mtime_ns = clock_wall_ns()}};
	mutex_init(&spool->lock, "fs.draft");
	r = node_add(request->fs->nodes, &spool->node, &view_spool, spool_free);
	if (r < 0) {
		spool_free(&spool->node);
		return r;
	}
	describe(request->fs, spool, ret);
	ret_opened->direct_io = ret_opened->flushless = true;
	return 0;
}

bool spool_suspend(struct node *node, uint64_t *budget)
{
	return node->view == &view_spool &&
	       blob_park(&((struct spool *)node)->content, budget) == 0;
}

static int spool_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	struct spool *spool = lock(request);

	describe(request->fs, spool, ret);
	return unlock(spool, 0);
}

static int spool_write(struct fs_request *request, uint64_t, int, const void *data, size_t size,
		       uint64_t offset)
{
	struct spool *spool = lock(request);

	tree_undo_make_room(tree_of(request), size);
	int r = tree_check_quota(tree_of(request), ENGINE_FRAME_HEADER_SIZE + offset + size);
	if (r == 0 && !blob_reserve_memory(&spool->content, offset + size))
		request_block_unrepeatable(request);
	if (r == 0)
		r = blob_write(&spool->content, data, size, offset);
	if (r == -EFBIG)
		(void)reterr_set(&request->err, r,
				 "the file exceeds the limit of %" PRIu64 " bytes",
				 spool->content.size_max);
	return unlock(spool, r);
}

/* ---- IN_PUT, with the lock ------------------------------------------------------------------- */

/* The kernel has checked only the mode of the directory. */
[[nodiscard]] static int check_sticky(struct fs_request *request, const struct spool *spool,
				      const struct former *present)
{
	const struct fs *fs = request->fs;
	const uid_t uid = spool->atom.uid;
	struct entry directory = {};

	const int r = fs_entry_of(request, spool->directory, &directory);
	if (r < 0 || !present->attr.inode || !(directory.attr.st_mode & S_ISVTX) || uid == 0)
		return r;
	if (fs->options.force_owner)
		return uid == fs->uid ? 0 : -EPERM;
	return uid == directory.attr.st_uid || uid == present->attr.uid ? 0 : -EPERM;
}

static bool holds(const struct in_put *call, const struct former *present)
{
	if (call->condition == IN_IF_MATCH)
		return present->is_atom && pointer_equal(&present->pointer, &call->expected);
	return call->condition == IN_ALWAYS || !present->attr.inode;
}

[[nodiscard]] static int append(struct fs_request *request, struct spool *spool, uint8_t format)
{
	const struct content content = {format, spool->content.size, blob_source, &spool->content};

	spool->atom.size = content.size;
	const int r = names_append(request, &content, &spool->atom.pointer);
	spool->has_atom = r == 0;
	return r;
}

/* Returns 1 if the name has changed meanwhile. A record keeps its mode, and root leaves it its owner. */
[[nodiscard]] static int try_link(struct fs_request *request, struct spool *spool,
				  const struct in_put *call, const char *name)
{
	struct former present = {};

	int r = names_are_sent(request) ? refresh_tree(request) : 0;
	if (r == -ECANCELED)
		return client_postpone(request);
	if (r == 0)
		r = links_read_former(tree_of(request), name_key_directory(name), call->name,
				      &present);
	if (r == 0)
		r = holds(call, &present) ? check_sticky(request, spool, &present) : -EEXIST;
	if (r == 0 && !spool->has_atom)
		r = append(request, spool, (uint8_t)call->format);
	if (r < 0)
		return r;
	struct named_atom atom = spool->atom;
	atom.mtime_ns = clock_wall_ns();
	if (present.is_atom)
		atom.mode = 0;
	if (present.is_atom && atom.uid == 0) {
		atom.uid = present.attr.uid;
		atom.gid = present.attr.gid;
	}
	r = names_put_version(request, name, &atom,
			      present.attr.inode ? present.attr.inode : NAME_UPDATE_ABSENT);
	return r == -EEXIST ? 1 : r;
}

[[nodiscard]] static int link(struct fs_request *request, struct spool *spool,
			      const struct in_put *call)
{
	constexpr int RACES_MAX = 1000;
	char key[NAME_KEY_SIZE];
	const char *name = name_key(node_names_directory(spool->directory), call->name, key);

	int r = names_allow(request, name);
	if (r < 0)
		return r;
	drafters_await(&in_of(request->fs)->drafters, request, drafters_hash(name));
	/* After a failover, the name may show this very update. Its receipt will tell. */
	r = client_resumes(request, UPDATE_NAME_ATOMS) ? names_resume(request) : 1;
	for (unsigned races = 0, tries = 1; r > 0 && races < RACES_MAX; races++) {
		r = try_link(request, spool, call, name);
		if (names_may_append_again(request, r, tries)) {
			spool->has_atom = false;
			tries++;
			r = 1;
		}
	}
	spool->has_name = r == 0;
	return r > 0 ? -EBUSY : r;
}

int spool_put(struct fs_request *request, struct in_put *call)
{
	if (!request->node || request->node->view != &view_spool)
		return -ENOTTY;
	if (!memchr(call->name, '\0', sizeof(call->name)) || strchr(call->name, '/') ||
	    strcmp(call->name, ".") == 0 || strcmp(call->name, "..") == 0 ||
	    call->condition > IN_IF_MATCH ||
	    (call->format != ENGINE_FORMAT_RAW && call->format != ENGINE_FORMAT_JSON &&
	     call->format != ENGINE_FORMAT_MSGPACK))
		return -EINVAL;
	request_block_unrepeatable(request);
	struct spool *spool = lock(request);
	if (!client_resumes(request, UPDATE_NAME_ATOMS))
		spool->has_atom = false;
	int r = call->format == ENGINE_FORMAT_RAW
			? 0
			: format_check((uint8_t)call->format, spool->content.size, blob_source,
				       &spool->content, &request->err);
	if (r < 0)
		return unlock(spool,
			      request->err.code = r == -EBADMSG || r == -EFBIG ? -EILSEQ : r);
	naming_begin(&request->fs->naming);
	r = *call->name ? link(request, spool, call)
			: append(request, spool, (uint8_t)call->format);
	naming_end(&request->fs->naming, nullptr);
	call->pointer = spool->atom.pointer;
	const uint64_t directory = node_names_directory(spool->directory);
	r = unlock(spool, r);
	if (r < 0 || !*call->name)
		return r;
	r = in_await_aliases(request, r);
	names_raise_event(request->fs, directory, call->name);
	return r;
}

static int spool_fsync(struct fs_request *request, uint64_t)
{
	request_block(request);
	struct spool *spool = lock(request);
	const struct named_atom atom = spool->atom;
	const bool has_atom = spool->has_atom, has_name = spool->has_name;
	struct engine_segment_info info;

	if (unlock(spool, !has_atom || (has_name && names_are_sent(request))))
		return 0;
	if (has_name)
		return names_commit(request);
	const uint64_t end = atom.pointer.offset + ENGINE_FRAME_HEADER_SIZE + atom.size;
	struct engine_segment *segment =
		engine_segment_find(request->engine, &atom.pointer.segment);
	const int r = segment ? change_commit(request, segment, end) : -EIO;
	if (r < 0)
		return r;
	engine_segment_info(request->engine, segment, &info);
	return info.length >= end ? 0
				  : reterr_set(&request->err, -EIO,
					       ".protofs/atoms/in: a failover has lost the atom");
}

static void spool_release(struct fs_request *request, uint64_t, int)
{
	node_unref(request->fs->nodes, request->node, 1);
}

static int spool_reopen(struct fs_request *, int, struct opened *)
{
	return -EPERM;
}

const struct view view_spool = {
	.name = "a spool file",
	.getattr = spool_getattr,
	.open = spool_reopen,
	.write = spool_write,
	.fsync = spool_fsync,
	.release = spool_release,
	.resume = view_always_resumes, /* if its node is kept (in.c) */
	.any_member = true,
};
