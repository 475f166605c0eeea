/* Serves files whose content is generated at open; see text.h. */
#include "fs/core/files/text.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>

#include "base/fd.h"
#include "fs/fuse/worker_pool.h"

constexpr int SPILL_SIZE = 1 << 20;

/* Its bytes never change, so reads take no lock. */
struct text {
	struct handle_link link; /* first */
	struct long_text bytes;
};

void long_text_spill(void *arg)
{
	struct long_text *text = arg;

	if (text->tail.size < SPILL_SIZE || !text->directory)
		return;
	if (text->fd < 0)
		text->fd = open(text->directory, O_TMPFILE | O_RDWR | O_EXCL | O_CLOEXEC, 0600);
	if (text->fd < 0 || fd_write(text->fd, text->tail.data, text->tail.size) < 0) {
		text->directory = nullptr;
		return;
	}
	text->spilled += text->tail.size;
	buf_clear(&text->tail);
}

void long_text_done(struct long_text *text)
{
	fd_close(&text->fd);
	buf_done(&text->tail);
}

void text_free(struct handle_link *link)
{
	long_text_done(&((struct text *)link)->bytes);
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
	open->bytes = (struct long_text){.fd = -1, .tail = *text};
	*text = (struct buf){.max = text->max};
	handle_list_add(fs_texts(request->fs), &open->link);
	ret->handle = (uintptr_t)open;
	ret->direct_io = true;
	ret->flushless = true;
	return 0;
}

int long_text_read(const struct long_text *text, void *data, size_t size, uint64_t offset,
		   struct slice *ret)
{
	size_t got = 0;

	if (offset >= text->spilled) {
		got = buf_read(&text->tail, data, size, offset - text->spilled);
		*ret = (struct slice){.data = data, .size = got};
		return 0;
	}
	workers_block(); /* not request_block(): after an early answer, a RELEASE could free TEXT */
	const size_t wanted = size < text->spilled - offset ? size
							    : (size_t)(text->spilled - offset);
	const int r = fd_read_at(text->fd, data, wanted, offset, &got);
	if (r < 0 || got < wanted)
		return r < 0 ? r : -EIO;
	got += buf_read(&text->tail, (char *)data + got, size - got, 0);
	*ret = (struct slice){.data = data, .size = got};
	return 0;
}

int text_read(struct fs_request *, uint64_t handle, int, void *data, size_t size, uint64_t offset,
	      struct slice *ret)
{
	return long_text_read(&text_from(handle)->bytes, data, size, offset, ret);
}

void text_release(struct fs_request *request, uint64_t handle, int)
{
	handle_list_drop(fs_texts(request->fs), &text_from(handle)->link);
}

/* The list lasts as long as the mount. */
bool text_resume(struct fs_request *, int)
{
	return true;
}
