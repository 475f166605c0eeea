/* See links.h. */
#include "admin/records/links.h"

#include <errno.h>

#include "admin/records/internal.h"
#include "base/clock.h"

/* Of a call's data, so that the answers fit too. */
constexpr size_t NAMES_SIZE_MAX = BATCH_DATA_SIZE - BATCH_ITEMS_MAX * sizeof(struct batch_attr);

/* Empties CALL. */
[[nodiscard]] static int visit_asked(int directory, struct batch_call *call, records_link_fn *fn,
				     void *arg)
{
	int r = 0;

	for (uint32_t left = call->count; r == 0 && left > 0;) {
		if (ioctl(directory, BATCH_STAT, call) < 0)
			return -errno;
		for (size_t i = 0; r == 0 && i < call->count; i++) {
			const struct batch_item *got = &call->items[i];
			struct records_link link = {.name = (const char *)call->data + got->name_at,
						    .is_lost = got->state == BATCH_LOST,
						    .pointer = got->pointer};
			if (got->state == BATCH_ABSENT)
				continue;
			memcpy(&link.attr, call->data + got->payload_at, sizeof(link.attr));
			r = fn(arg, &link);
		}
		left -= call->count;
		memmove(call->items, call->items + call->count, left * sizeof(*call->items));
		call->count = left;
	}
	call->used = 0;
	return r;
}

int records_list_links(struct dir_iter *directory, records_link_fn *fn, void *arg)
{
	struct batch_call call = {};
	int r = 0;

	while (dir_iter_next(directory, &r)) {
		if (directory->type == DT_DIR) {
			r = fn(arg,
			       &(struct records_link){.name = directory->name, .directory = true});
			continue;
		}
		while (r == 0 &&
		       !records_call_add(&call, directory->name, (struct slice){}, NAMES_SIZE_MAX))
			r = visit_asked(directory->fd, &call, fn, arg);
	}
	return r < 0 ? r : visit_asked(directory->fd, &call, fn, arg);
}

int records_put_links(struct records *records, const struct records_link *links, size_t count)
{
	struct batch_call *call = &records->call;

	call->count = call->used = 0;
	for (size_t i = 0; i < count; i++) {
		const struct slice attr = {(const uint8_t *)&links[i].attr, sizeof(links[i].attr)};
		struct batch_item *sent =
			records_call_add(call, links[i].name, attr, BATCH_DATA_SIZE);
		if (!sent)
			break;
		sent->state = BATCH_POINTER;
		sent->pointer = links[i].pointer;
	}
	if (ioctl(records->top.iter.fd, BATCH_PUT, call) < 0)
		return -errno;
	for (size_t i = 0; i < call->count; i++)
		records_events_add(&records->events, records->top.iter.fd, links[i].name,
				   clock_timespec_of(links[i].attr.mtime_ns));
	return (int)call->count;
}
