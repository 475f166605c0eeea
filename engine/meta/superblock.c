/*
 * The file `superblock`: 8192 bytes, two equal copies, at 0 and at 4096. Numbers are little-endian.
 *
 *   offset size
 *        0    8  magic "protofs\0"
 *        8    4  the format number; 1 stands for all formats up to 8
 *       12    4  node
 *       16    8  bits 0 to 15 of the flags
 *       24    8  bits 16 to 31
 *       32    8  bits 32 to 63
 *       40   16  store UUID
 *       56    8  block size, bytes
 *       64   16  secret hash seed
 *       80    8  creation, nanoseconds since 1970 UTC
 *       88    8  inode of the store's directory when it was made or taken over
 *       96   16  machine-id of the machine at that time
 *      112   16  the volume at that time: XXH3-128 of what volume.c found; zeros: unknown
 *      128   16  the machine's hardware (DMI product UUID) at that time; zeros: unknown
 *      144   16  the ID of the key that encrypts the bucket; zeros: none
 *      160 3920  reserved: written as zeros, ignored by readers
 *     4080   16  XXH3-128 of bytes 0 to 4079
 *
 * A copy is valid if and only if its magic and checksum match. Magic, number and checksum keep
 * their offsets in every format. A copy is usable if its format and block size are also supported.
 *
 * Reader: use the first valid copy; without one, the store is corrupt. Check the number only
 * afterwards, so that bit rot cannot pass for a newer format.
 *
 * Invariants:
 *  1. The file is replaced atomically, so it is never torn; the second copy covers a bad sector.
 *  2. Nothing else in the store is trusted before the superblock is verified.
 *  3. If both copies are valid but differ, copy 0 wins and copy 1 counts as bad.
 *
 * protofs.conf is a text rendering without the seed, written afterwards. Only its line `copy` is
 * read, if the file has no valid copy: bytes 0 to 159 and the checksum in hexadecimal, with a seed
 * of zeros.
 */
#include "engine/meta/superblock.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>

#include "base/buf.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/hex.h"
#include "base/le.h"
#include "engine/engine.h"

constexpr int MAGIC_SIZE = 8;
constexpr int SUM_OFFSET = SUPERBLOCK_COPY_SIZE - HASH_SIZE;
constexpr int FILE_SIZE = SUPERBLOCK_COPY_SIZE * SUPERBLOCK_COPY_COUNT;
constexpr uint32_t UNNUMBERED = 1;
constexpr int FIELDS_SIZE = 160;
constexpr int SPARE_SIZE = FIELDS_SIZE + HASH_SIZE;

static const char magic[MAGIC_SIZE] = "protofs";
static const char spare_key[] = "\ncopy = ";

void superblock_encode(const struct superblock *sb, uint8_t bytes[static SUPERBLOCK_COPY_SIZE])
{
	memset(bytes, 0, SUPERBLOCK_COPY_SIZE);
	memcpy(bytes, magic, MAGIC_SIZE);
	store_le32(bytes + 8, sb->format == FORMAT_PREVIOUS ? UNNUMBERED : sb->format);
	store_le32(bytes + 12, sb->node);
	store_le64(bytes + 16, (uint16_t)sb->flags);
	store_le64(bytes + 24, (uint16_t)(sb->flags >> 16));
	store_le64(bytes + 32, sb->flags >> 32);
	memcpy(bytes + 40, sb->store.bytes, sizeof(sb->store.bytes));
	store_le64(bytes + 56, sb->block_size);
	memcpy(bytes + 64, sb->seed, sizeof(sb->seed));
	store_le64(bytes + 80, sb->created_ns);
	store_le64(bytes + 88, sb->identity.inode);
	memcpy(bytes + 96, sb->identity.machine, sizeof(sb->identity.machine));
	memcpy(bytes + 112, sb->identity.volume, sizeof(sb->identity.volume));
	memcpy(bytes + 128, sb->identity.hardware, sizeof(sb->identity.hardware));
	memcpy(bytes + 144, sb->key_id, sizeof(sb->key_id));

	struct hash sum = hash_of(bytes, SUM_OFFSET);
	memcpy(bytes + SUM_OFFSET, sum.bytes, HASH_SIZE);
}

/* Checks the fields that all formats share: magic and checksum. */
static int check_copy(struct slice in, struct slice *ret, struct reterr *err)
{
	struct slice copy;
	int r = slice_take(&in, SUPERBLOCK_COPY_SIZE, &copy);
	if (r < 0)
		return reterr_set(err, r, "it is too short: %zu bytes", in.size);
	if (disk_is_refused(copy.data, copy.size))
		return reterr_set(err, -EIO, "the disk cannot read it");
	if (memcmp(copy.data, magic, MAGIC_SIZE) != 0)
		return reterr_set(err, -EBADMSG, "no magic number");

	struct hash sum = hash_of(copy.data, SUM_OFFSET);
	if (memcmp(sum.bytes, copy.data + SUM_OFFSET, HASH_SIZE) != 0)
		return reterr_set(err, -EBADMSG, "its checksum does not match");
	*ret = copy;
	return 0;
}

static int check_fields(const struct superblock *sb, struct reterr *err)
{
	if (sb->format < FORMAT_PREVIOUS || sb->format > FORMAT_CURRENT)
		return reterr_set(err, -ENOTSUP, "the store has " FORMAT_UNSUPPORTED, sb->format,
				  FORMAT_CURRENT);
	if (sb->block_size < ENGINE_BLOCK_SIZE_MIN || sb->block_size > ENGINE_BLOCK_SIZE_MAX ||
	    sb->block_size % ENGINE_BLOCK_SIZE_MIN != 0)
		return reterr_set(err, -EBADMSG, "the block size %" PRIu64 " is invalid",
				  sb->block_size);
	return 0;
}

int superblock_decode(struct slice in, struct superblock *ret, struct reterr *err)
{
	struct slice copy;
	int r = check_copy(in, &copy, err);
	if (r < 0)
		return r;

	const uint8_t *bytes = copy.data;
	const uint32_t format = load_le32(bytes + 8);
	struct superblock sb = {
		.format = format == UNNUMBERED ? FORMAT_PREVIOUS : format,
		.node = load_le32(bytes + 12),
		.flags = load_le16(bytes + 16) | (uint64_t)load_le16(bytes + 24) << 16 |
			 load_le64(bytes + 32) << 32,
		.block_size = load_le64(bytes + 56),
		.created_ns = load_le64(bytes + 80),
		.identity.inode = load_le64(bytes + 88),
	};
	memcpy(sb.store.bytes, bytes + 40, sizeof(sb.store.bytes));
	memcpy(sb.seed, bytes + 64, sizeof(sb.seed));
	memcpy(sb.identity.machine, bytes + 96, sizeof(sb.identity.machine));
	memcpy(sb.identity.volume, bytes + 112, sizeof(sb.identity.volume));
	memcpy(sb.identity.hardware, bytes + 128, sizeof(sb.identity.hardware));
	memcpy(sb.key_id, bytes + 144, sizeof(sb.key_id));

	r = check_fields(&sb, err);
	if (r == 0 || r == -ENOTSUP)
		*ret = sb;
	return r;
}

static int draw_seed(struct superblock *sb)
{
	/* Up to 256 bytes come whole or not at all (getrandom(2)). */
	if (getrandom(sb->seed, sizeof(sb->seed), 0) != (ssize_t)sizeof(sb->seed))
		return errno ? -errno : -EIO;
	return 0;
}

int superblock_decode_conf(struct slice text, struct superblock *ret, struct reterr *err)
{
	const size_t key_size = strlen(spare_key);
	const uint8_t *key = text.size ? memmem(text.data, text.size, spare_key, key_size)
				       : nullptr;
	uint8_t bytes[SUPERBLOCK_COPY_SIZE] = {}, spare[SPARE_SIZE];

	if (!key || text.size - (size_t)(key - text.data) < key_size + 2 * sizeof(spare))
		return -ENODATA;
	if (hex_parse((const char *)key + key_size, 2 * sizeof(spare), spare, sizeof(spare)) < 0)
		return -EBADMSG;
	memcpy(bytes, spare, FIELDS_SIZE);
	memcpy(bytes + SUM_OFFSET, spare + FIELDS_SIZE, HASH_SIZE);
	const int r =
		superblock_decode((struct slice){.data = bytes, .size = sizeof(bytes)}, ret, err);
	return r < 0 ? r : draw_seed(ret);
}

int superblock_init(struct disk *disk, uint64_t block_size, uint32_t node, uint64_t created_ns,
		    struct superblock *ret)
{
	struct superblock sb = {
		.format = FORMAT_CURRENT,
		.flags = SUPERBLOCK_FILES,
		.block_size = block_size,
		.node = node,
		.created_ns = created_ns,
	};

	int r = draw_seed(&sb);
	if (r == 0)
		r = uuid_random(&sb.store);
	if (r < 0)
		return r;
	r = disk->ops->identity(disk, &sb.identity);
	if (r < 0)
		return r;
	*ret = sb;
	return 0;
}

static int format_time(uint64_t time_ns, struct buf *conf)
{
	time_t seconds = (time_t)(time_ns / SECOND_NS);
	struct tm tm;
	char text[40];
	if (!gmtime_r(&seconds, &tm) ||
	    strftime(text, sizeof(text), "%Y-%m-%dT%H:%M:%SZ", &tm) == 0)
		return buf_printf(conf, "created = %" PRIu64 " ns\n", time_ns);
	return buf_printf(conf, "created = %s\n", text);
}

constexpr int ID_TEXT_SIZE = 33;

static int format_spare(struct superblock sb, struct buf *conf)
{
	uint8_t bytes[SUPERBLOCK_COPY_SIZE];
	char digits[2 * SPARE_SIZE + 1];

	memset(sb.seed, 0, sizeof(sb.seed));
	superblock_encode(&sb, bytes);
	memcpy(bytes + FIELDS_SIZE, bytes + SUM_OFFSET, HASH_SIZE);
	hex_format(bytes, SPARE_SIZE, digits);
	return buf_printf(conf, "# Restores `superblock` if that is lost.%s%s\n", spare_key,
			  digits);
}

static int format_conf(const struct superblock *sb, struct buf *conf)
{
	char store[UUID_TEXT_LENGTH + 1];
	char machine[ID_TEXT_SIZE], volume[ID_TEXT_SIZE], hardware[ID_TEXT_SIZE];

	hex_format(sb->identity.machine, sizeof(sb->identity.machine), machine);
	hex_format(sb->identity.volume, sizeof(sb->identity.volume), volume);
	hex_format(sb->identity.hardware, sizeof(sb->identity.hardware), hardware);

	int r = buf_printf(
		conf,
		"# What the binary file `superblock` beside this one says. Do not edit:\n"
		"# protofs writes this file and reads only its last line; the binary counts.\n"
		"# docs/internals/formats.md describes every file of a store.\n"
		"format = %" PRIu32 "\n"
		"store = %s\n"
		"block_size = %" PRIu64 "\n"
		"node = %" PRIu32 "\n",
		sb->format, uuid_format(&sb->store, store), sb->block_size, sb->node);
	if (r < 0)
		return r;
	r = format_time(sb->created_ns, conf);
	if (r < 0)
		return r;
	r = buf_printf(
		conf,
		"flags = 0x%" PRIx64 "\n"
		"# Where it was made or last taken over; a copy elsewhere is read-only until\n"
		"# it is taken over.\n"
		"inode = %" PRIu64 "\n"
		"machine = %s\n"
		"volume = %s\n"
		"hardware = %s\n",
		sb->flags, sb->identity.inode, machine, volume, hardware);
	return r < 0 ? r : format_spare(*sb, conf);
}

int superblock_update_conf(struct disk *disk, const struct superblock *sb)
{
	CLEANUP(buf_done) struct buf conf = {.max = SUPERBLOCK_CONF_SIZE_MAX};
	void *old = nullptr;
	size_t size;

	int r = format_conf(sb, &conf);
	if (r < 0)
		return r;
	const bool same = disk_read_file(disk, SUPERBLOCK_CONF_PATH, conf.max, &old, &size) == 0 &&
			  size == conf.size && memcmp(old, conf.data, size) == 0;
	free(old);
	return same ? 0 : disk_replace_file(disk, "", SUPERBLOCK_CONF_PATH, conf.data, conf.size);
}

int superblock_write(struct disk *disk, const struct superblock *sb, struct reterr *err)
{
	uint8_t bytes[FILE_SIZE];
	superblock_encode(sb, bytes);
	memcpy(bytes + SUPERBLOCK_COPY_SIZE, bytes, SUPERBLOCK_COPY_SIZE);

	int r = disk_replace_file(disk, "", SUPERBLOCK_PATH, bytes, sizeof(bytes));
	if (r < 0)
		return reterr_set(err, r, "cannot write %s: %s", SUPERBLOCK_PATH, strerror(-r));
	r = superblock_update_conf(disk, sb);
	if (r < 0)
		return reterr_set(err, r, "cannot write %s: %s", SUPERBLOCK_CONF_PATH,
				  strerror(-r));
	return 0;
}

/* The file's bytes, as far as it goes: a short one reads as short copies. */
static int read_bytes(struct disk *disk, uint8_t bytes[static FILE_SIZE], size_t *ret_size,
		      struct reterr *err)
{
	struct disk_file *file;
	int r = disk_open(disk, SUPERBLOCK_PATH, DISK_READ, &file);
	if (r == -ENOENT)
		return reterr_set(err, r,
				  "the file %s is missing, so this is not a protofs store: create "
				  "one with `protofs create` or `protofs init`",
				  SUPERBLOCK_PATH);
	if (r < 0)
		return reterr_set(err, r, "cannot open %s: %s", SUPERBLOCK_PATH, strerror(-r));

	r = disk_read_around(file, bytes, FILE_SIZE, 0, ret_size, nullptr);
	disk_close(file);
	if (r < 0)
		return reterr_set(err, r, "cannot read %s: %s", SUPERBLOCK_PATH, strerror(-r));
	return 0;
}

int superblock_exists(struct disk *disk, struct reterr *err)
{
	struct superblock sb;
	struct reterr why = {};
	int r = superblock_read(disk, &sb, &why);
	return r == -ENOENT ? reterr_set(err, r, "%s", why.text) : 0;
}

/* Sets RET_VALID if a copy is valid, even if it is not usable. */
static int read_copies(struct disk *disk, struct superblock *ret, bool *ret_valid,
		       struct reterr *err)
{
	uint8_t bytes[FILE_SIZE];
	size_t size = 0;
	int r = read_bytes(disk, bytes, &size, err);
	if (r < 0)
		return r;

	struct slice rest = {.data = bytes, .size = size};
	struct slice copies[SUPERBLOCK_COPY_COUNT] = {{}};
	struct slice valid[SUPERBLOCK_COPY_COUNT];
	struct reterr why[SUPERBLOCK_COPY_COUNT] = {{}};
	int result[SUPERBLOCK_COPY_COUNT];
	for (unsigned i = 0; i < SUPERBLOCK_COPY_COUNT; i++) {
		if (slice_take(&rest, SUPERBLOCK_COPY_SIZE, &copies[i]) < 0) {
			copies[i] = rest;
			rest.size = 0;
		}
		result[i] = check_copy(copies[i], &valid[i], &why[i]);
	}
	if (result[0] < 0 && result[1] < 0)
		return reterr_set(err, result[0] == -EIO || result[1] == -EIO ? -EIO : -EBADMSG,
				  "%s is damaged: the copy at byte 0: %s; the copy at byte %d: %s",
				  SUPERBLOCK_PATH, why[0].text, SUPERBLOCK_COPY_SIZE, why[1].text);

	struct superblock sb;
	*ret_valid = true;
	r = superblock_decode(copies[result[0] < 0 ? 1 : 0], &sb, err);
	if (r < 0 && r != -ENOTSUP)
		return r;
	sb.bad_copies = result[0] < 0 || result[1] < 0 ||
			memcmp(copies[0].data, copies[1].data, SUPERBLOCK_COPY_SIZE) != 0;
	*ret = sb;
	return r;
}

int superblock_read(struct disk *disk, struct superblock *ret, struct reterr *err)
{
	struct reterr why = {}, spare_why = {};
	void *text = nullptr;
	bool valid = false;
	size_t size;

	int r = read_copies(disk, ret, &valid, &why);
	if (!valid && (r == -ENOENT || r == -EBADMSG || r == -EIO) &&
	    disk_read_file(disk, SUPERBLOCK_CONF_PATH, SUPERBLOCK_CONF_SIZE_MAX, &text, &size) ==
		    0) {
		const int spare = superblock_decode_conf((struct slice){.data = text, .size = size},
							 ret, &spare_why);
		if (spare == 0 || spare == -ENOTSUP) {
			ret->bad_copies = SUPERBLOCK_COPY_COUNT;
			r = spare;
			why = spare_why;
		}
	}
	free(text);
	return r < 0 ? reterr_set(err, r, "%s", why.text) : 0;
}
