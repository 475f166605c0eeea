/* A reply to READDIR or READDIRPLUS while a view fills it. */
#ifndef PROTOFS_FS_CORE_REPLY_LISTING_H
#define PROTOFS_FS_CORE_REPLY_LISTING_H

#include "fs/core/core.h"

/* Allocated nodes per reply. Their references are dropped if the reply is not delivered. */
constexpr int LISTING_NODES_MAX = 128;

/* Offsets 1 and 2 belong to "." and "..". The offsets of the view follow. */
constexpr int LISTING_DOTS = 2;

struct listing {
	fuse_req_t req;
	struct fs *fs;
	const struct fs_request *request;
	char *data;
	size_t size; /* capacity of DATA */
	size_t used;
	bool plus;
	bool as_files;    /* listing_show_links_as_files() */
	bool omits_files; /* listing_omit_files() */
	listing_convert_fn *convert;
	void *convert_arg;
	struct node *nodes[LISTING_NODES_MAX]; /* referenced for the kernel */
	size_t node_count;
};

/*
 * Adds "." and "..", with inode numbers SELF and PARENT, unless OFFSET is beyond them. Returns the
 * view's offset.
 */
uint64_t listing_begin(struct listing *listing, uint64_t self, uint64_t parent, uint64_t offset);

/* Drops the references of a reply that was not delivered. */
void listing_undo(struct listing *listing);

#endif
