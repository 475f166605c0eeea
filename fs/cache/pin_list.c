/* Loads, edits and saves the list of pinned paths. */
#include "fs/cache/pin_list.h"

#include <errno.h>
#include <string.h>

#include "base/hash.h"
#include "base/io.h"

constexpr char PINS_FILE[] = "pins";

constexpr int LIST_MAX = 1 << 20;
constexpr int FILE_MAX = LIST_MAX + sizeof(struct hash);

static bool is_intact(const struct buf *file)
{
	if (file->size < sizeof(struct hash))
		return false;
	const size_t size = file->size - sizeof(struct hash);
	const struct hash hash = hash_of(file->data, size);
	return memcmp(&hash, file->data + size, sizeof(hash)) == 0 &&
	       (size == 0 || file->data[size - 1] == '\0');
}

int pin_list_load(const char *store, struct buf *ret)
{
	*ret = (struct buf){.max = FILE_MAX};
	int r = io_load(store, PINS_FILE, ret, nullptr);
	if (r == 0 && !is_intact(ret))
		r = -EBADMSG;
	ret->size = r < 0 ? 0 : ret->size - sizeof(struct hash);
	return r;
}

int pin_list_save(const char *store, const struct buf *list)
{
	CLEANUP(buf_done) struct buf file = {.max = FILE_MAX};
	const struct hash hash = hash_of(list->data, list->size);

	if (buf_append(&file, list->data, list->size) < 0 ||
	    buf_append(&file, &hash, sizeof(hash)) < 0)
		return -ENOMEM;
	return io_save(store, PINS_FILE, file.data, file.size, nullptr);
}

const char *pin_list_next(const struct buf *list, const char *pin)
{
	const char *paths = (const char *)list->data;
	const size_t at = pin ? (size_t)(pin - paths) + strlen(pin) + 1 : 0;

	return at < list->size ? paths + at : nullptr;
}

int pin_list_edit(const struct buf *list, const char *path, bool pinned, struct buf *ret)
{
	bool found = false;
	int r = 0;

	*ret = (struct buf){.max = LIST_MAX};
	for (const char *pin = nullptr; r == 0 && (pin = pin_list_next(list, pin));) {
		const bool same = strcmp(pin, path) == 0;
		found |= same;
		if (pinned || !same)
			r = buf_append(ret, pin, strlen(pin) + 1);
	}
	return r == 0 && pinned && !found ? buf_append(ret, path, strlen(path) + 1) : r;
}

const char *pin_list_covering(const struct buf *list, const char *path)
{
	const char *nearest = nullptr, *top = nullptr;

	for (const char *pin = nullptr; (pin = pin_list_next(list, pin));) {
		const size_t length = strlen(pin);
		if (strcmp(pin, ".") == 0)
			top = pin;
		else if (strncmp(pin, path, length) == 0 &&
			 (path[length] == '\0' || path[length] == '/') &&
			 (!nearest || length > strlen(nearest)))
			nearest = pin;
	}
	return nearest ? nearest : top;
}
