/*
 * Describes the callers for the journal (base/model/author.h). A description is read from /proc, and
 * serves for one step. Thread-safe.
 */
#ifndef PROTOFS_FS_FUSE_AUTHORS_H
#define PROTOFS_FS_FUSE_AUTHORS_H

#include <sys/types.h>

#include "base/model/author.h"

struct authors;

struct author_text {
	size_t size;
	uint8_t bytes[AUTHOR_SIZE_MAX];
};

static inline struct slice author_slice(const struct author_text *text)
{
	return (struct slice){text->bytes, text->size};
}

struct author_caller {
	pid_t thread; /* 0: it is in another PID namespace */
	uid_t uid;    /* -1: it is read from /proc too */
	/*
	 * It may be closing a file within execve(2). A read of its /proc would wait for that call, and so for
	 * this request. It keeps its last description, or is unknown.
	 */
	bool may_execute;
};

[[nodiscard]] int authors_new(struct authors **ret);
void authors_free(struct authors *authors); /* accepts nullptr */
void authors_set_member(struct authors *authors, uint32_t member);

void authors_describe(struct authors *authors, const struct author_caller *caller,
		      struct author_text *ret);
/* The kernel writes mapped pages back without a caller. They belong to the last one that opened INODE. */
void authors_note_opener(struct authors *authors, const struct author_caller *caller,
			 uint64_t inode);
void authors_describe_opener(struct authors *authors, uint64_t inode, struct author_text *ret);

#endif
