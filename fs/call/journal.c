/* See journal.h. */
#include "fs/call/journal.h"

#include <errno.h>

#include "base/clock.h"
#include "tree/update/update.h"

constexpr int SCANNED_MAX = 1 << 14; /* entries in one call */
constexpr int STEPS_KNOWN = 32;
constexpr int FRAME_SIZE = 10;
constexpr int VALUE_MAX = 4096;

struct page {
	struct tree *tree;
	struct journal_reader reader;
	struct call_journal *params;
	bool has_unsettled;
	struct buf *output, step;
	size_t scanned;
	uint64_t steps[STEPS_KNOWN]; /* that the output has */
};

[[nodiscard]] static int append(struct buf *output, uint64_t number, struct slice value)
{
	uint8_t frame[FRAME_SIZE];

	store_le64(frame, number);
	store_le16(frame + 8, (uint16_t)value.size);
	const int r = buf_append(output, frame, sizeof(frame));
	return r < 0 ? r : buf_append(output, value.data, value.size);
}

[[nodiscard]] static int append_step(struct page *page, const struct journal_entry *entry)
{
	uint64_t *known = &page->steps[entry->step % STEPS_KNOWN];
	struct journal_entry step;

	if (*known == entry->step)
		return 0;
	*known = entry->step;
	const int r = tree_journal_get(page->tree, entry->step_entry, &page->step, &step);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	return append(page->output, entry->step_entry, buf_slice(&page->step));
}

/* An entry from the future, after the clock was set back, would otherwise hold a reader up. */
static void note_settled(struct page *page, const struct tree_change *change)
{
	struct call_journal *params = page->params;

	if (page->has_unsettled)
		return;
	page->has_unsettled =
		change->time_ns > params->state.settled_ns &&
		(params->state.is_copy || change->time_ns < params->now_ns + SECOND_NS);
	if (!page->has_unsettled)
		params->settled = change->cursor;
}

static int add_change(void *arg, const struct tree_change *change)
{
	struct page *page = arg;
	const size_t size = page->output->size;
	struct journal_entry entry;

	int r = journal_entry_parse(change, &entry);
	if (r == 0 && entry.kind != JOURNAL_STEP && journal_may_see(&page->reader, &entry)) {
		r = append_step(page, &entry);
		if (r == 0)
			r = append(page->output, change->cursor.number, change->value);
	}
	if (r < 0) {
		page->output->size = size;
		return r == -EFBIG ? 1 : r;
	}
	page->params->after = change->cursor;
	note_settled(page, change);
	return ++page->scanned == SCANNED_MAX;
}

static int pass_settled(void *arg, const struct tree_change *change)
{
	struct page *page = arg;

	if (page->scanned++ == 0)
		page->params->settled = (struct tree_cursor){change->cursor.number - 1,
							     tree_change_previous(change)};
	note_settled(page, change);
	return page->has_unsettled;
}

/* Goes further back until the first entry that it reads is settled. */
[[nodiscard]] static int find_settled(struct page *page, struct call_journal *params)
{
	const struct journal_state *state = &params->state;

	for (uint64_t span = SCANNED_MAX;; span *= 4) {
		const bool is_all = span >= state->newest.number - state->expired;
		params->settled = state->newest;
		page->scanned = 0;
		page->has_unsettled = false;
		const int r = tree_feed_scan(page->tree, FEED_JOURNAL,
					     is_all ? 0 : state->newest.number - span,
					     state->newest.number, pass_settled, page);
		if (r < 0 || is_all || !page->has_unsettled || page->scanned > 1)
			return r;
	}
}

[[nodiscard]] static int read_page(struct page *page, struct call_journal *params)
{
	const struct tree_cursor from = params->after, newest = params->state.newest;

	params->settled = from;
	if (params->flags & CALL_JOURNAL_BEGINS)
		return find_settled(page, params);
	if (params->flags & CALL_JOURNAL_FOLLOWS)
		return tree_feed_read(page->tree, FEED_JOURNAL, from, add_change, page,
				      &params->state.newest);
	const int r = tree_feed_scan(page->tree, FEED_JOURNAL, from.number, newest.number,
				     add_change, page);
	if (page->scanned == 0)
		params->after = newest;
	return r;
}

int call_journal(const struct call_site *site, struct call *call)
{
	struct call_journal *params = call->params;
	struct page page = {.params = params, .output = call->output, .step.max = VALUE_MAX};

	if (params->flags > CALL_JOURNAL_BEGINS)
		return -ENOSYS;
	if (!site->host->reader || !site->properties ||
	    !site->properties->schedule(site->properties->arg).undo)
		return -ENODATA;
	int r = site->host->tree(site, &page.tree, call->err);
	if (r < 0)
		return r;
	site->host->reader(site, &page.reader);
	params->position = tree_position(page.tree);
	params->now_ns = tree_now_ns(page.tree);
	r = tree_journal_state(page.tree, &params->state);
	if (r == 0)
		r = read_page(&page, params);
	buf_done(&page.step);
	if (r < 0 || !(params->flags & CALL_JOURNAL_FOLLOWS) || page.scanned == 0)
		return r;
	return tree_feed_commit(page.tree, site->caller, call->err);
}

int call_caller(const struct call_site *site, struct call *call)
{
	return site->host->caller ? site->host->caller(site, call->params, call->output) : -ENODATA;
}
