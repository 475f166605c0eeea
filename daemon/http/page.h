/*
 * The status page. Its HTML, style sheet and scripts are the files in page/, embedded at build time.
 * The scripts poll page_data(), and insert names only as text. The HTML also carries the status as
 * text, for a browser without JavaScript.
 */
#ifndef PROTOFS_DAEMON_HTTP_PAGE_H
#define PROTOFS_DAEMON_HTTP_PAGE_H

#include "base/buf.h"

struct fs;
struct timeline;

struct page_asset {
	const char *path; /* of its URL */
	const char *type;
	const unsigned char *data;
	size_t size;
};

/* nullptr if the page has no file at PATH. */
const struct page_asset *page_asset(const char *path);

/* Each appends to OUT. -ENOMEM; -EFBIG. */
[[nodiscard]] int page_html(struct fs *fs, struct buf *out);
[[nodiscard]] int page_data(struct fs *fs, struct timeline *timeline, struct buf *out);

#endif
