/*
 * A file in memory: what was written to it and is not in the log yet. It is there while somebody holds the inode or has
 * pages of it, and for the time of an operation.
 *
 * A page is NEW (its bytes are here only) or PLACED (they are in a DATA segment only, and no map says so yet). A segment stays
 * as long as pages are placed in it. When a map has the address of a page, the page goes.
 *
 *   a short write -> NEW -> PLACED -> in a map        a long write -> PLACED
 *   NEW -> in a map, inside the change itself          a short write to a PLACED page -> NEW
 */
#ifndef PROTOFS_TREE_FILE_H
#define PROTOFS_TREE_FILE_H

#include <sys/queue.h>

#include "base/hash_table.h"
#include "tree/core.h"

struct page {
	uint8_t *bytes;   /* of a NEW one: PAGE_SIZE_ of them */
	uint64_t pointer; /* of a PLACED one. With neither, the page is not in memory */
	uint16_t missing; /* of a PLACED one: bytes at its end that were not stored */
	bool unfilled;    /* a write has made it, and may still fail */
};

/* Bytes of the page NUMBER that a file of SIZE has. */
static inline size_t page_used(uint64_t number, uint64_t size)
{
	uint64_t begin = number * PAGE_SIZE_;
	if (begin >= size)
		return 0;
	return size - begin < PAGE_SIZE_ ? (size_t)(size - begin) : PAGE_SIZE_;
}

/* 64 pages of a file, of which at least one is in memory. */
struct chunk {
	uint64_t number;
	unsigned count; /* of those in memory */
	struct page pages[CHUNK_PAGES];
};

struct file {
	uint64_t inode;

	/* Under files.lock: */
	struct hash_link link;
	struct file *dirty_next;        /* in the list of those with pages, the oldest first */
	unsigned users;                 /* operations that have it now */
	unsigned holders;               /* tree_hold() */
	bool dirty;                     /* it is in that list, or the flusher has it */
	TAILQ_ENTRY(file) written_link; /* while WRITTEN is set */
	uint64_t written_ms;            /* when it was set */

	atomic_bool rewritten; /* truncated to zero since it was opened: see tree_release() */

	pthread_rwlock_t lock; /* of all below; it is held while the disk is read or written */
	uint64_t size;
	int64_t mtime_ns, ctime_ns; /* of the last write; valid if WRITTEN */
	bool written;               /* the log does not know size or times yet */
	struct chunk **chunks;      /* by number */
	size_t chunk_count, chunk_capacity;
	size_t placed_pages;
};

/* FILE has something that the log does not know: the flusher will see to it. */
void file_note_dirty(struct tree *tree, struct file *file);

/* L: sets file.written, and keeps the accounts of tree_dirty(). */
void file_set_written(struct tree *tree, struct file *file, bool written);

/* L: NULL: it is not in memory. */
struct page *file_page(const struct file *file, uint64_t page);
/* L: the page is NEW. If it was not before, its bytes are undefined. -ENOMEM. */
MUST_CHECK int file_page_make(struct tree *tree, struct file *file, uint64_t page,
			      struct page **ret);
/* L: file_page_place() cannot fail for COUNT pages from FIRST on. -ENOMEM. */
MUST_CHECK int file_pages_reserve(struct tree *tree, struct file *file, uint64_t first,
				  uint64_t count);
/* L: the page is PLACED at POINTER, for which data_place() has counted it in its segment. */
void file_page_place(struct tree *tree, struct file *file, uint64_t page, uint64_t pointer,
		     uint16_t missing);
/* L: calls FN for each page in memory from FIRST on, in order, until it returns false. */
typedef bool file_page_fn(void *arg, uint64_t number, struct page *page);
void file_each_page(const struct file *file, uint64_t first, file_page_fn *fn, void *arg);
/* L: the pages before END leave memory, since a map has them. */
void file_drop_mapped(struct tree *tree, struct file *file, uint64_t end);
/* L: pages that FN says yes to leave memory, and nobody needs them. */
void file_drop_pages(struct tree *tree, struct file *file, uint64_t first, file_page_fn *fn,
		     void *arg);

#endif
