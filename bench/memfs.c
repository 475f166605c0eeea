/*
 * memfs: the least that a FUSE filesystem must do for tar, git and SQLite, to measure what any of them can reach.
 *
 *   memfs SYNCED MOUNTPOINT
 *
 * Names and the first 16 MiB of each file are in memory, and the rest reads as zeros. An fsync overwrites one block of the file
 * SYNCED with O_DIRECT and O_DSYNC, which is the least that a disk can do. It lets the kernel remember all that protofs does, and
 * has extended attributes as far as the kernel can tell. One thread serves it, until it is unmounted.
 */
#define FUSE_USE_VERSION 312

#include <errno.h>
#include <fcntl.h>
#include <fuse_lowlevel.h>
#include <search.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/invariant.h"
#include "fs/fuse/protocol.h"

enum { REQUEST_SIZE_MAX = 1 << 20, KEPT_MAX = 16 << 20, BLOCK = 4096, DAY_S = 86400 };

/* Its id is its address. It is never freed. */
struct node {
	struct stat attr;
	struct buf bytes;
	struct node *parent;
	char *name;
	struct node *children, *next, **link; /* LINK points to this one in the list of PARENT */
};

static struct node top = {
	.attr = {.st_ino = FUSE_ROOT_ID, .st_mode = S_IFDIR | 0755, .st_nlink = 2}};
static void *names; /* of tsearch(3) */
static int synced;
static struct protocol protocol;

static struct node *node_of(fuse_ino_t id)
{
	return id == FUSE_ROOT_ID ? &top : (struct node *)(uintptr_t)id;
}

/* ---- Names ---------------------------------------------------------------------------------- */

static int compare(const void *a, const void *b)
{
	const struct node *x = a, *y = b;
	return x->parent != y->parent ? (x->parent < y->parent ? -1 : 1) : strcmp(x->name, y->name);
}

static struct node *find(fuse_ino_t parent, const char *name)
{
	const struct node key = {.parent = node_of(parent), .name = (char *)(uintptr_t)name};
	struct node **found = tfind(&key, &names, compare);
	return found ? *found : NULL;
}

static void name_add(struct node *node, fuse_ino_t parent, const char *name)
{
	node->parent = node_of(parent);
	node->name = strdup(name);
	invariant(node->name && tsearch(node, &names, compare));
	node->link = &node->parent->children;
	node->next = *node->link;
	if (node->next)
		node->next->link = &node->next;
	*node->link = node;
}

static void name_remove(struct node *node)
{
	(void)tdelete(node, &names, compare);
	free(node->name);
	*node->link = node->next;
	if (node->next)
		node->next->link = node->link;
}

static struct fuse_entry_param entry_of(const struct node *node)
{
	struct fuse_entry_param entry = {.attr_timeout = DAY_S, .entry_timeout = DAY_S};
	if (node) {
		entry.ino = node->attr.st_ino;
		entry.attr = node->attr;
	}
	return entry;
}

static struct fuse_entry_param make(fuse_ino_t parent, const char *name, mode_t mode)
{
	struct node *node = calloc(1, sizeof(*node));

	invariant(node != NULL);
	node->attr = (struct stat){.st_ino = (uintptr_t)node, .st_mode = mode, .st_nlink = 1};
	node->attr.st_mtime = node->attr.st_ctime = time(NULL);
	node->bytes.max = KEPT_MAX;
	name_add(node, parent, name);
	return entry_of(node);
}

static void do_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	const struct fuse_entry_param entry = entry_of(find(parent, name));
	(void)fuse_reply_entry(req, &entry);
}

static void do_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode)
{
	const struct fuse_entry_param entry = make(parent, name, S_IFDIR | mode);
	(void)fuse_reply_entry(req, &entry);
}

static void do_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
		      struct fuse_file_info *info)
{
	const struct fuse_entry_param entry = make(parent, name, mode);
	info->keep_cache = info->noflush = true;
	(void)fuse_reply_create(req, &entry, info);
}

static void do_unlink(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	name_remove(find(parent, name));
	(void)fuse_reply_err(req, 0);
}

static void do_rename(fuse_req_t req, fuse_ino_t parent, const char *name, fuse_ino_t to,
		      const char *to_name, unsigned flags)
{
	struct node *node = find(parent, name), *replaced = find(to, to_name);

	(void)flags;
	if (replaced)
		name_remove(replaced);
	name_remove(node);
	name_add(node, to, to_name);
	(void)fuse_reply_err(req, 0);
}

static void do_opendir(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info)
{
	(void)id;
	info->keep_cache = info->cache_readdir = true;
	(void)fuse_reply_open(req, info);
}

static void do_readdir(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
		       struct fuse_file_info *info)
{
	static char out[REQUEST_SIZE_MAX];
	size_t used = 0;
	off_t position = 0;

	(void)info;
	for (const struct node *node = node_of(id)->children; node; node = node->next) {
		if (++position <= offset)
			continue;
		size_t more = fuse_add_direntry(req, out + used, size - used, node->name,
						&node->attr, position);
		if (more > size - used)
			break;
		used += more;
	}
	(void)fuse_reply_buf(req, out, used);
}

/* ---- Files ---------------------------------------------------------------------------------- */

static void resize(struct node *node, off_t size)
{
	size_t kept = size < KEPT_MAX ? (size_t)size : KEPT_MAX;

	if (kept > node->bytes.size)
		invariant(buf_append_zeros(&node->bytes, kept - node->bytes.size) == 0);
	node->bytes.size = kept;
	node->attr.st_size = size;
}

static void do_getattr(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info)
{
	(void)info;
	(void)fuse_reply_attr(req, &node_of(id)->attr, DAY_S);
}

static void do_setattr(fuse_req_t req, fuse_ino_t id, struct stat *attr, int set,
		       struct fuse_file_info *info)
{
	struct node *node = node_of(id);

	if (set & FUSE_SET_ATTR_MODE)
		node->attr.st_mode = attr->st_mode;
	if (set & FUSE_SET_ATTR_MTIME)
		node->attr.st_mtim = attr->st_mtim;
	if (set & FUSE_SET_ATTR_SIZE)
		resize(node, attr->st_size);
	do_getattr(req, id, info);
}

static void do_getxattr(fuse_req_t req, fuse_ino_t id, const char *name, size_t size)
{
	(void)id;
	(void)size;
	(void)fuse_reply_err(req, strcmp(name, "security.selinux") == 0 ? ENOTSUP : ENODATA);
}

static void do_open(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *info)
{
	if (info->flags & O_TRUNC)
		resize(node_of(id), 0);
	info->keep_cache = info->noflush = true;
	(void)fuse_reply_open(req, info);
}

static void do_read(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
		    struct fuse_file_info *info)
{
	static char zeros[REQUEST_SIZE_MAX];
	const struct node *node = node_of(id);
	size_t left = offset < node->attr.st_size ? (size_t)(node->attr.st_size - offset) : 0;

	(void)info;
	size = size < left ? size : left;
	bool kept = size > 0 && (size_t)offset + size <= node->bytes.size;
	(void)fuse_reply_buf(req, kept ? (const char *)node->bytes.data + offset : zeros, size);
}

static void do_write(fuse_req_t req, fuse_ino_t id, const char *data, size_t size, off_t offset,
		     struct fuse_file_info *info)
{
	struct node *node = node_of(id);

	(void)info;
	if (offset + (off_t)size > node->attr.st_size)
		resize(node, offset + (off_t)size);
	if ((size_t)offset + size <= node->bytes.size)
		memcpy(node->bytes.data + offset, data, size);
	(void)fuse_reply_write(req, size);
}

static int write_block(void)
{
	static _Alignas(BLOCK) char block[BLOCK];
	return pwrite(synced, block, sizeof(block), 0) < 0 ? errno : 0;
}

static void do_fsync(fuse_req_t req, fuse_ino_t id, int datasync, struct fuse_file_info *info)
{
	(void)id;
	(void)datasync;
	(void)info;
	(void)fuse_reply_err(req, write_block());
}

/* ---- The mount ------------------------------------------------------------------------------ */

static void do_init(void *arg, struct fuse_conn_info *conn)
{
	(void)arg;
	conn->want |= conn->capable & FUSE_CAP_POSIX_ACL;
	conn->want &= ~(unsigned)(FUSE_CAP_AUTO_INVAL_DATA | FUSE_CAP_SPLICE_READ);
	conn->max_write = REQUEST_SIZE_MAX;
	conn->max_background = 256;
	conn->congestion_threshold = 192;
}

static ssize_t read_request(int fd, void *data, size_t size, void *arg)
{
	(void)arg;
	return protocol_read(&protocol, fd, data, size);
}

static ssize_t write_reply(int fd, struct iovec *iov, int count, void *arg)
{
	(void)arg;
	return protocol_write(&protocol, fd, iov, count);
}

int main(int argc, char **argv)
{
	static const struct fuse_lowlevel_ops operations = {
		.init = do_init,
		.lookup = do_lookup,
		.getattr = do_getattr,
		.setattr = do_setattr,
		.getxattr = do_getxattr,
		.mkdir = do_mkdir,
		.create = do_create,
		.unlink = do_unlink,
		.rmdir = do_unlink,
		.rename = do_rename,
		.opendir = do_opendir,
		.readdir = do_readdir,
		.open = do_open,
		.read = do_read,
		.write = do_write,
		.fsync = do_fsync,
	};
	static const struct fuse_custom_io io = {.read = read_request, .writev = write_reply};
	char *words[] = {argv[0], "-osubtype=memfs,default_permissions,nosuid,nodev", NULL};
	struct fuse_args args = FUSE_ARGS_INIT(2, words);

	if (argc != 3) {
		(void)fprintf(stderr, "usage: memfs SYNCED MOUNTPOINT\n");
		return 2;
	}
	synced = open(argv[1], O_WRONLY | O_CREAT | O_DIRECT | O_DSYNC | O_CLOEXEC, 0600);
	if (synced < 0 || write_block() != 0) {
		perror(argv[1]);
		return 1;
	}
	top.attr.st_uid = getuid();
	struct fuse_session *session =
		fuse_session_new(&args, &operations, sizeof(operations), NULL);
	if (!session || fuse_session_mount(session, argv[2]) < 0 ||
	    fuse_session_custom_io(session, &io, fuse_session_fd(session)) < 0)
		return 1;
	int r = fuse_session_loop(session);
	fuse_session_unmount(session);
	fuse_session_destroy(session);
	fuse_opt_free_args(&args);
	return r < 0 ? 1 : 0;
}
