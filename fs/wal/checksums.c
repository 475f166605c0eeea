/*
 * Serves wal/<uuid>.sum. A segment may grow between the stat, open and reads of a copying program,
 * which trusts the size from stat. So all open descriptors share one snapshot of the text, and stat
 * reports the size of that snapshot while it is open.
 */
#include "fs/wal/view_wal.h"

#include <errno.h>
#include <stdlib.h>

#include "base/lock.h"
#include "codec/checksum_file.h"
#include "fs/wal/state.h"

constexpr int SUMS_OPEN_MAX = 256;

/* The shared text of an open .sum. */
struct checksum_text {
	struct checksum_text *next; /* the list's lock */
	uint32_t number;            /* of the segment */
	unsigned users;             /* the list's lock */
	struct buf text;            /* immutable */
};

struct wal_checksums {
	struct mutex lock;          /* leaf lock */
	struct checksum_text *open; /* lock */
	unsigned count;             /* lock */
};

int wal_checksums_new(struct wal_checksums **ret)
{
	struct wal_checksums *sums = calloc(1, sizeof(*sums));
	if (!sums)
		return -ENOMEM;
	mutex_init(&sums->lock, "fs.checksums");
	*ret = sums;
	return 0;
}

static void checksum_text_free(struct checksum_text *text)
{
	if (!text)
		return;
	buf_done(&text->text);
	free(text);
}

void wal_checksums_free(struct wal_checksums *sums)
{
	if (!sums)
		return;
	while (sums->open) {
		struct checksum_text *text = sums->open;
		sums->open = text->next;
		checksum_text_free(text);
	}
	mutex_done(&sums->lock);
	free(sums);
}

static struct wal_checksums *sums_of(const struct fs_request *request)
{
	return wal_state_of(request)->checksums;
}

static struct checksum_text *sums_find(struct wal_checksums *sums, uint32_t number)
{
	mutex_assert_held(&sums->lock);
	struct checksum_text *text = sums->open;
	while (text && text->number != number)
		text = text->next;
	return text;
}

/*
 * The number of bytes that the checksums cover. An empty .sum would verify nothing, so a segment
 * without a durable byte is committed first.
 */
static uint64_t covered(struct fs_request *request, const struct engine_segment_info *info)
{
	struct engine_segment_info now;
	struct engine_segment *segment = engine_segment_at(request->engine, info->number);

	if (info->durable > 0 || info->length == 0 || !segment)
		return info->durable;
	request_block(request);
	(void)engine_sync_here(request->engine, nullptr); /* a failure is reported to writers */
	engine_segment_info(request->engine, segment, &now);
	return now.durable;
}

void wal_checksums_attr(struct fs_request *request, const struct engine_segment_info *info,
			struct entry *entry)
{
	struct wal_checksums *sums = sums_of(request);
	bool final = info->final;
	uint64_t size = checksum_file_size_of(request->engine, &info->uuid, covered(request, info));

	if (!final) {
		mutex_lock(&sums->lock);
		const struct checksum_text *text = sums_find(sums, info->number);
		if (text)
			size = text->text.size;
		mutex_unlock(&sums->lock);
	}
	/* As private as the segment: a checksum can confirm a guess at its contents. */
	attr_file(request->fs, &entry->attr, entry->id,
		  segment_file_mode(request, info, ATTR_FILE_MODE), size, info->modified_ns);
	entry->entry_timeout = segment_file_entry_timeout(info);
	entry->attr_timeout = final ? FS_FOREVER : FS_NEVER;
}

static int sum_getattr(struct fs_request *request, const uint64_t *, struct entry *ret)
{
	struct engine_segment_info info;

	if (!leases_segment(wal_leases(request), node_number(request->id), &info))
		return -ESTALE;
	wal_checksums_attr(request, &info, ret);
	return 0;
}

/* The lines of the first LENGTH bytes of SEGMENT. */
static int sum_print(struct fs_request *request, struct engine_segment *segment, uint64_t length,
		     struct buf *out)
{
	CLEANUP(checksum_file_done) struct checksum_file file = {};

	const int r = checksum_file_of(request->engine, segment, length, &file);
	if (r < 0)
		return reterr_set(&request->err, r,
				  "cannot read the checksums of segment %u from byte %llu on",
				  node_number(request->id), (unsigned long long)file.length);
	return checksum_file_print(&file, out);
}

static int checksum_text_new(struct fs_request *request, struct checksum_text **ret)
{
	struct engine_segment_info info;
	struct engine_segment *segment =
		leases_segment(wal_leases(request), node_number(request->id), &info);
	if (!segment)
		return -ESTALE;

	struct checksum_text *text = calloc(1, sizeof(*text));
	if (!text)
		return -ENOMEM;
	text->number = node_number(request->id);
	text->users = 1;
	text->text.max = CHECKSUM_FILE_SIZE_MAX;
	int r = sum_print(request, segment, info.durable, &text->text);
	if (r < 0) {
		checksum_text_free(text);
		return r;
	}
	*ret = text;
	return 0;
}

/* The text that is open already, with one more user. */
static struct checksum_text *sums_share(struct wal_checksums *sums, uint32_t number)
{
	mutex_lock(&sums->lock);
	struct checksum_text *text = sums_find(sums, number);
	if (text)
		text->users++;
	mutex_unlock(&sums->lock);
	return text;
}

static int sum_open(struct fs_request *request, int, struct opened *ret)
{
	struct wal_checksums *sums = sums_of(request);
	struct checksum_text *text = sums_share(sums, node_number(request->id));

	(void)leases_opened(wal_leases(request), request);
	if (!text) {
		request_block(request);
		int r = checksum_text_new(request, &text);
		if (r < 0)
			return r;
		/* If a concurrent open has won the race, use its text. */
		struct checksum_text *unused = nullptr;
		mutex_lock(&sums->lock);
		struct checksum_text *theirs = sums_find(sums, text->number);
		if (theirs) {
			theirs->users++;
			unused = text;
			text = theirs;
		} else if (sums->count < SUMS_OPEN_MAX) {
			text->next = sums->open;
			sums->open = text;
			sums->count++;
		} else {
			unused = text;
			text = nullptr;
		}
		mutex_unlock(&sums->lock);
		checksum_text_free(unused);
	}
	if (!text)
		return -ENFILE;
	ret->handle = (uintptr_t)text;
	ret->direct_io = true;
	ret->flushless = true;
	return 0;
}

static int sum_read(struct fs_request *, uint64_t handle, int, void *data, size_t size,
		    uint64_t offset, struct slice *ret)
{
	const struct checksum_text *text = (const struct checksum_text *)(uintptr_t)handle;
	*ret = (struct slice){.data = data, .size = buf_read(&text->text, data, size, offset)};
	return 0;
}

static void sum_release(struct fs_request *request, uint64_t handle, int)
{
	struct wal_checksums *sums = sums_of(request);
	struct checksum_text *text = (struct checksum_text *)(uintptr_t)handle;

	mutex_lock(&sums->lock);
	bool last = --text->users == 0;
	if (last) {
		struct checksum_text **link = &sums->open;
		while (*link != text)
			link = &(*link)->next;
		*link = text->next;
		sums->count--;
	}
	mutex_unlock(&sums->lock);
	if (last)
		checksum_text_free(text);
}

const struct view view_wal_sum = {
	.name = ".protofs/wal/<uuid>.sum",
	.within = NODE_WAL,
	.getattr = sum_getattr,
	.open = sum_open,
	.read = sum_read,
	.fsync = segment_file_fsync,
	.release = sum_release,
	.read_only = true,
};
