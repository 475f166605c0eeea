/* Serves files whose content is generated at open; see text.h. */
#include "fs/core/files/text.h"

#include <errno.h>
#include <stdlib.h>

/* Its bytes never change, so reads take no lock. */
struct text {
	struct handle_link link; /* first */
	struct buf bytes;
};

void text_free(struct handle_link *link)
{
	buf_done(&((struct text *)link)->bytes);
	free(link);
}

static struct text *text_from(uint64_t handle)
{
	return (struct text *)(uintptr_t)handle;
}

int text_open(struct fs_request *request, struct buf *text, struct opened *ret)
{
	struct text *open = malloc(sizeof(*open));
	if (!open)
		return -ENOMEM;
	open->bytes = *text;
	*text = (struct buf){.max = text->max};
	handle_list_add(fs_texts(request->fs), &open->link);
	ret->handle = (uintptr_t)open;
	ret->direct_io = true;
	ret->flushless = true;
	return 0;
}

int text_read(struct fs_request *request, uint64_t handle, int flags, void *data, size_t size,
	      uint64_t offset, struct slice *ret)
{
	(void)request;
	(void)flags;
	(void)data;
	const struct buf *text = &text_from(handle)->bytes;
	if (offset >= text->size) {
		*ret = (struct slice){0};
		return 0;
	}
	size_t rest = text->size - (size_t)offset;
	*ret = (struct slice){.data = text->data + offset, .size = size < rest ? size : rest};
	return 0;
}

void text_release(struct fs_request *request, uint64_t handle, int flags)
{
	(void)flags;
	handle_list_drop(fs_texts(request->fs), &text_from(handle)->link);
}

/* The list lasts as long as the mount. */
bool text_resume(struct fs_request *request, int flags)
{
	(void)request;
	(void)flags;
	return true;
}
