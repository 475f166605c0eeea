/* Draws the progress bar on the log's status line. */
#include "process/progress.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "base/clock.h"
#include "codec/text.h"
#include "process/log.h"

constexpr int REDRAW_MS = 100;
constexpr int FIRST_DRAW_MS = 300;
constexpr int BAR_WIDTH_MAX = 40;
constexpr int LINE_WIDTH_DEFAULT = 80;
constexpr int AMOUNT_SIZE = 32;

static struct {
	const char *what;  /* nullptr: no bar */
	const char *units; /* nullptr: bytes */
	uint64_t done, total;
	uint64_t begun_ms, drawn_ms;
} bar;

void progress_begin(const char *what, uint64_t total)
{
	if (!isatty(STDERR_FILENO) || !log_shows(LOG_LEVEL_WARNING))
		return;
	bar.what = what;
	bar.units = nullptr;
	bar.total = total;
	bar.done = 0;
	bar.begun_ms = clock_now_ms();
	bar.drawn_ms = bar.begun_ms + FIRST_DRAW_MS - REDRAW_MS; /* short work shows nothing */
}

void progress_begin_count(const char *what, const char *units, uint64_t total)
{
	progress_begin(what, total);
	bar.units = units;
}

static void format_amount(uint64_t amount, char text[static AMOUNT_SIZE])
{
	if (bar.units)
		(void)snprintf(text, AMOUNT_SIZE, "%" PRIu64 " %s", amount, bar.units);
	else
		(void)text_size(amount, text);
}

static int line_width(void)
{
	struct winsize size;
	if (ioctl(STDERR_FILENO, TIOCGWINSZ, &size) < 0 || size.ws_col < 20)
		return LINE_WIDTH_DEFAULT;
	return size.ws_col;
}

static void draw(uint64_t at_ms)
{
	char done[AMOUNT_SIZE], total[AMOUNT_SIZE], speed[AMOUNT_SIZE];
	uint64_t elapsed_ms = at_ms > bar.begun_ms ? at_ms - bar.begun_ms : 1;
	char line[256];

	format_amount(bar.done, done);
	format_amount(bar.total, total);
	format_amount((uint64_t)((double)bar.done * 1000.0 / (double)elapsed_ms), speed);
	if (bar.total == 0) {
		(void)snprintf(line, sizeof(line), "%s %s, %s/s", bar.what, done, speed);
	} else {
		double part = (double)bar.done / (double)bar.total;
		if (part > 1)
			part = 1;
		char hashes[BAR_WIDTH_MAX + 1];
		for (int i = 0; i < BAR_WIDTH_MAX; i++)
			hashes[i] = (double)i < part * (double)BAR_WIDTH_MAX ? '#' : '.';
		hashes[BAR_WIDTH_MAX] = '\0';
		(void)snprintf(line, sizeof(line), "%s %3.0f %% %s %s of %s, %s/s", bar.what,
			       part * 100, hashes, done, total, speed);
	}
	log_status(line, line_width() - 1);
	bar.drawn_ms = at_ms;
}

void progress_at(uint64_t done)
{
	if (!bar.what)
		return;
	bar.done = done;
	uint64_t at_ms = clock_now_ms();
	if (at_ms >= bar.drawn_ms + REDRAW_MS)
		draw(at_ms);
}

void progress_total(uint64_t total)
{
	bar.total = total;
}

void progress_add(uint64_t more)
{
	progress_at(bar.done + more);
}

void progress_end(void)
{
	log_status_clear();
	bar.what = nullptr;
}
