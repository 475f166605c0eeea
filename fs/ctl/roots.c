/* Reads of .ctl/roots. Lines have a fixed size, so an offset maps directly to a root number. */
#include "fs/core/cluster/visible_roots.h"
#include "fs/ctl/files.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "codec/root_json.h"
#include "engine/engine.h"

static_assert((int)CTL_ROOTS_LINE_SIZE >= (int)ROOT_TEXT_MAX, "a line holds any root");

/* The handle is the number of the first line's root, so that pruning does not shift offsets. */
int ctl_roots_open(struct fs_request *request, int flags, struct opened *ret)
{
	uint64_t last;

	if ((flags & O_ACCMODE) != O_RDONLY)
		return reterr_set(&request->err, -EACCES, ".protofs/.ctl/roots is read-only");
	visible_root_range(request, &ret->handle, &last);
	ret->direct_io = true;
	ret->flushless = true;
	return 0;
}

[[nodiscard]] static int print_line(struct fs_request *request, uint64_t seq,
				    char line[static CTL_ROOTS_LINE_SIZE])
{
	CLEANUP(buf_done) struct buf text = {.max = ROOT_TEXT_MAX};
	struct engine_root root;

	memset(line, ' ', CTL_ROOTS_LINE_SIZE);
	line[CTL_ROOTS_LINE_SIZE - 1] = '\n';
	int r = visible_root_get(request, seq, &root);
	if (r == 0)
		r = root_text_print(&root, &text);
	if (r == 0)
		memcpy(line, text.data, text.size - 1); /* without its newline */
	return r == -ENOENT ? 0 : r;
}

int ctl_roots_read(struct fs_request *request, uint64_t handle, int, void *data, size_t size,
		   uint64_t offset, struct slice *ret)
{
	char line[CTL_ROOTS_LINE_SIZE];
	uint64_t first, last;
	size_t done = 0;

	request_block(request);
	visible_root_range(request, &first, &last);
	uint64_t seq = handle + offset / CTL_ROOTS_LINE_SIZE;
	size_t skip = (size_t)(offset % CTL_ROOTS_LINE_SIZE);
	for (; handle > 0 && done < size && seq <= last; seq++, skip = 0) {
		int r = print_line(request, seq, line);
		if (r < 0)
			return r;
		size_t n = sizeof(line) - skip < size - done ? sizeof(line) - skip : size - done;
		memcpy((char *)data + done, line + skip, n);
		done += n;
	}
	*ret = (struct slice){.data = data, .size = done};
	return 0;
}
