/* The files and the data of the status page; see page.h. */
#include "daemon/http/page.h"

#include <string.h>

#include "base/clock.h"
#include "base/invariant.h"
#include "base/text/json_writer.h"
#include "base/text/utf8.h"
#include "daemon/http/timeline.h"
#include "fs/fs.h"
#include "status/health.h"
#include "status/status.h"

/* ---- Embedded files -------------------------------------------------------------------------- */

static const unsigned char index_html[] = {
#embed "page/index.html"
};
static const unsigned char page_css[] = {
#embed "page/page.css"
};
static const unsigned char page_js[] = {
#embed "page/page.js"
};
static const unsigned char chart_js[] = {
#embed "page/chart.js"
};
static const unsigned char text_js[] = {
#embed "page/text.js"
};
static const unsigned char icon_svg[] = {
#embed "page/icon.svg"
};

static const struct page_asset assets[] = {
	{"/page.css", "text/css; charset=utf-8", page_css, sizeof(page_css)},
	{"/page.js", "text/javascript; charset=utf-8", page_js, sizeof(page_js)},
	{"/chart.js", "text/javascript; charset=utf-8", chart_js, sizeof(chart_js)},
	{"/text.js", "text/javascript; charset=utf-8", text_js, sizeof(text_js)},
	{"/icon.svg", "image/svg+xml", icon_svg, sizeof(icon_svg)},
};

const struct page_asset *page_asset(const char *path)
{
	for (size_t i = 0; i < ARRAY_SIZE(assets); i++)
		if (strcmp(path, assets[i].path) == 0)
			return &assets[i];
	return nullptr;
}

/* ---- The status as text ----------------------------------------------------------------------- */

/* Appends the contents of .ctl/NAME under a heading. */
static int add_section(struct fs *fs, const char *heading, const char *name, struct buf *out)
{
	CLEANUP(buf_done) struct buf text = {.max = STATUS_TEXT_MAX};

	int r = fs_ctl_text(fs, name, &text);
	if (r == 0)
		r = buf_printf(out, "<h2>%s</h2>\n<pre>", heading);
	if (r == 0)
		r = text.size ? utf8_append_markup(out, buf_slice(&text))
			      : buf_append_text(out, "none");
	return r < 0 ? r : buf_append_text(out, "</pre>\n");
}

static int add_headline(struct fs *fs, struct buf *out)
{
	CLEANUP(buf_done) struct buf text = {.max = STATUS_TEXT_MAX};
	struct health health;

	fs_health(fs, &health);
	if (health.state == HEALTH_OK)
		return buf_append_text(out, "Nothing needs attention.");
	int r = health_as_text(&health, true, &text);
	return r < 0 ? r : utf8_append_markup(out, buf_slice(&text));
}

static int add_text(struct fs *fs, struct buf *out)
{
	int r = buf_append_text(out, "<p><strong>");
	if (r == 0)
		r = add_headline(fs, out);
	if (r == 0)
		r = buf_append_text(out, "</strong>\n");
	if (r == 0)
		r = add_section(fs, "State", "status", out);
	return r < 0 ? r : add_section(fs, "Recent errors", "errors", out);
}

int page_html(struct fs *fs, struct buf *out)
{
	static const char marker[] = "<!-- the status as text -->";
	const unsigned char *at = memmem(index_html, sizeof(index_html), marker, strlen(marker));

	invariant(at != nullptr);
	const size_t before = (size_t)(at - index_html), after = before + strlen(marker);
	int r = buf_append(out, index_html, before);
	if (r == 0)
		r = add_text(fs, out);
	return r < 0 ? r : buf_append(out, index_html + after, sizeof(index_html) - after);
}

/* ---- The data that the scripts poll ----------------------------------------------------------- */

int page_data(struct fs *fs, struct timeline *timeline, struct buf *out)
{
	struct json_writer w = {.out = out, .style = JSON_COMPACT};

	json_open(&w, JSON_MAP);
	int r = fs_overview(fs, &w);
	if (r < 0)
		return r;
	json_name_uint(&w, "now_ms", clock_wall_ns() / 1000000);
	timeline_as_json(timeline, &w);
	return json_close(&w, JSON_MAP);
}
