/*
 * Files whose content is generated at open, and stays fixed for that reader: .ctl/, *.json, *.sum.
 * A view calls text_open() at the end of its `open`, and uses the other functions as its
 * operations.
 */
#ifndef PROTOFS_FS_CORE_FILES_TEXT_H
#define PROTOFS_FS_CORE_FILES_TEXT_H

#include "fs/core/handle_list.h"
#include "fs/core/view.h"

/* For the list of the open texts of a mount, fs_texts(). */
void text_free(struct handle_link *link);

/*
 * Takes TEXT's bytes, leaving it empty, into RET's handle, and sets direct_io: st_size may be 0.
 * -ENOMEM.
 */
[[nodiscard]] int text_open(struct fs_request *request, struct buf *text, struct opened *ret);

/* A text that may be too long for memory. Its start is in an unnamed file, and the rest in TAIL. */
struct long_text {
	const char *directory; /* for that file; nullptr after a failure there */
	int fd;                /* at first -1 */
	uint64_t spilled;      /* bytes in it */
	struct buf tail;
};

/* Moves a large tail of the struct long_text ARG to its file. On a full disk it stays in memory. */
void long_text_spill(void *arg);
/* As view.read. */
[[nodiscard]] int long_text_read(const struct long_text *text, void *data, size_t size,
				 uint64_t offset, struct slice *ret);
void long_text_done(struct long_text *text);

/* For struct view. */
int text_read(struct fs_request *request, uint64_t handle, int flags, void *data, size_t size,
	      uint64_t offset, struct slice *ret);
void text_release(struct fs_request *request, uint64_t handle, int flags);
bool text_resume(struct fs_request *request, int flags);

#endif
