/* See steps.h. */
#include "cmd/undo/steps.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/text/decimal.h"

struct range {
	uint64_t first, last;
	bool with_rest;
};

/* Returns false at the end of *TEXT, or at an error, where *TEXT stays. */
static bool take_range(const char **text, struct range *ret)
{
	const char *at = *text;

	*ret = (struct range){};
	if (decimal_take_digits(&at, &ret->first) < 0)
		return false;
	ret->last = ret->first;
	ret->with_rest = *at == '+';
	const bool has_last = *at == '-';
	at += has_last || ret->with_rest;
	if ((has_last && decimal_take_digits(&at, &ret->last) < 0) || ret->first == 0 ||
	    ret->last < ret->first || (*at && (*at != ',' || !at[1])))
		return false;
	*text = at + (*at == ',');
	return true;
}

uint64_t steps_lowest(const char *text)
{
	uint64_t lowest = 0;

	for (struct range range; take_range(&text, &range);)
		lowest = lowest == 0 || range.first < lowest ? range.first : lowest;
	return *text ? 0 : lowest;
}

[[nodiscard]] static int check_end(const struct changes *changes, uint64_t number,
				   struct reterr *err)
{
	const struct step *step = changes_find_step(changes, number);

	if (step && step->is_whole)
		return 0;
	return reterr_set(
		err, -ENOENT,
		"step %" PRIu64
		" has expired, is not one that you may see, or never was; `protofs log` lists the steps",
		number);
}

int steps_select(struct changes *changes, const char *text, struct reterr *err)
{
	for (struct range range; take_range(&text, &range);) {
		if (check_end(changes, range.first, err) < 0 ||
		    check_end(changes, range.last, err) < 0)
			return -ENOENT;
		for (uint64_t number = range.first; number <= range.last; number++)
			for (struct step *step = changes_find_step(changes, number); step;
			     step = range.with_rest ? step->next : nullptr)
				step->is_selected = true;
	}
	changes_select_steps(changes);
	return 0;
}

const char *steps_of_command(const struct step *first, char ret[static STEPS_TEXT_SIZE])
{
	const struct step *last = first;

	while (last->next && last->next->number == last->number + 1)
		last = last->next;
	if (last->next || last == first)
		(void)snprintf(ret, STEPS_TEXT_SIZE, "%" PRIu64 "%s", first->number,
			       last->next ? "+" : "");
	else
		(void)snprintf(ret, STEPS_TEXT_SIZE, "%" PRIu64 "-%" PRIu64, first->number,
			       last->number);
	return ret;
}

/* Whether the selected steps from AT on are exactly the rest of a command. */
static bool is_rest_of_command(const struct changes *changes, size_t at)
{
	const struct step *next = changes->steps.items[at];

	for (; at < changes->steps.count; at++) {
		const struct step *step = changes->steps.items[at];
		if (step->is_selected != (step == next))
			return false;
		next = step == next ? step->next : next;
	}
	return true;
}

int steps_append_selected(const struct changes *changes, struct buf *out)
{
	struct step *const *steps = changes->steps.items;
	const size_t size = out->size;
	char text[STEPS_TEXT_SIZE];
	int r = 0;

	for (size_t i = 0; r == 0 && i < changes->steps.count; i++) {
		const struct step *first = steps[i];
		if (!first->is_selected)
			continue;
		if (out->size == size && is_rest_of_command(changes, i))
			return buf_append(out, text, strlen(steps_of_command(first, text)) + 1);
		while (i + 1 < changes->steps.count && steps[i + 1]->is_selected)
			i++;
		r = buf_printf(out, "%s%" PRIu64, out->size > size ? "," : "", first->number);
		if (r == 0 && steps[i] != first)
			r = buf_printf(out, "-%" PRIu64, steps[i]->number);
	}
	return r < 0 ? r : buf_append(out, "", 1);
}
