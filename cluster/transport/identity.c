/*
 * Reads and writes STORE/cluster/. member.conf has a line `name = value` for each of `fields`, in
 * any order; blank lines and '#' comments are ignored. It is written last, as the commit point.
 */
#include "cluster/transport/identity.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/io.h"
#include "cluster/transport/address.h"

constexpr int CONF_SIZE_MAX = 16 << 10;
constexpr int LINE_SIZE_MAX = 512;

static int set_directory(const char *store, struct identity *identity, struct reterr *err)
{
	int length = snprintf(identity->directory, sizeof(identity->directory),
			      "%s/" CLUSTER_DIRECTORY, store);
	if (length < 0 || (size_t)length >= sizeof(identity->directory))
		return reterr_set(err, -ENAMETOOLONG, "the path of the store is too long");
	return 0;
}

/* ---- Reading ---------------------------------------------------------------------------------- */

static bool set_cluster(struct identity *identity, const char *value)
{
	return uuid_parse(value, &identity->cluster) == 0 && !uuid_is_zero(&identity->cluster);
}

static bool set_node(struct identity *identity, const char *value)
{
	char *end;
	errno = 0;
	unsigned long long node = strtoull(value, &end, 10);
	identity->node = (uint32_t)node;
	return errno == 0 && *end == '\0' && *value != '-' && node > 0 && node <= UINT32_MAX;
}

static bool set_block_size(struct identity *identity, const char *value)
{
	char *end;
	errno = 0;
	identity->block_size = strtoull(value, &end, 10);
	return errno == 0 && *end == '\0' && *value != '-' && identity->block_size > 0;
}

static bool copy_address(char ret[static MEMBER_ADDRESS_MAX + 1], const char *value)
{
	struct address address;
	size_t size = strlen(value);
	if (size > MEMBER_ADDRESS_MAX || address_split(value, &address, nullptr) < 0)
		return false;
	memcpy(ret, value, size + 1);
	return true;
}

static bool set_listen(struct identity *identity, const char *value)
{
	return copy_address(identity->listen, value);
}

static bool set_address(struct identity *identity, const char *value)
{
	return copy_address(identity->address, value);
}

static const struct field {
	const char *name;
	bool (*set)(struct identity *identity, const char *value);
} fields[] = {
	{"cluster", set_cluster},       {"node", set_node},
	{"listen", set_listen},         {"address", set_address},
	{"block_size", set_block_size},
};

static const struct field *find_field(const char *name)
{
	for (size_t i = 0; i < ARRAY_SIZE(fields); i++)
		if (strcmp(fields[i].name, name) == 0)
			return &fields[i];
	return nullptr;
}

/* Without the spaces around it. */
static char *trim(char *text)
{
	text += strspn(text, " \t\r");
	size_t length = strlen(text);
	while (length > 0 && strchr(" \t\r", text[length - 1]))
		text[--length] = '\0';
	return text;
}

/* SEEN has a bit for each of `fields`. */
static int read_line(struct slice line, struct identity *identity, unsigned *seen)
{
	char copy[LINE_SIZE_MAX];

	if (line.size >= sizeof(copy) || (line.size && memchr(line.data, '\0', line.size)))
		return -EBADMSG;
	if (line.size)
		memcpy(copy, line.data, line.size);
	copy[line.size] = '\0';
	char *name = trim(copy);
	if (*name == '\0' || *name == '#')
		return 0;
	char *value = strchr(name, '=');
	if (!value)
		return -EBADMSG;
	*value++ = '\0';
	const struct field *field = find_field(trim(name));
	if (!field || !field->set(identity, trim(value)))
		return -EBADMSG;
	*seen |= 1u << (field - fields);
	return 0;
}

static int parse(struct slice text, struct identity *identity, struct reterr *err)
{
	unsigned seen = 0, number = 1;

	for (; text.size > 0; number++) {
		const uint8_t *end = memchr(text.data, '\n', text.size);
		struct slice line, newline;
		size_t length = end ? (size_t)(end - text.data) : text.size;
		if (slice_take(&text, length, &line) < 0 ||
		    slice_take(&text, end ? 1 : 0, &newline) < 0 ||
		    read_line(line, identity, &seen) < 0)
			return reterr_set(err, -EBADMSG, "line %u is invalid", number);
	}
	for (size_t i = 0; i < ARRAY_SIZE(fields); i++)
		if (!(seen & 1u << i))
			return reterr_set(err, -EBADMSG, "it has no line `%s = ...`",
					  fields[i].name);
	return 0;
}

int identity_read(const char *store, struct identity *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = CONF_SIZE_MAX};
	struct identity identity = {};
	struct reterr why = {};

	int r = set_directory(store, &identity, err);
	if (r < 0)
		return r;
	CLEANUP(fd_close)
	int fd = open(identity.directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	r = fd < 0 ? -errno : io_read_file(fd, MEMBER_CONF, &text);
	if (r == -ENOENT && fd >= 0 && faccessat(fd, CLUSTER_COMMIT_FILE, F_OK, 0) == 0)
		return reterr_set(
			err, -EBADMSG,
			"'%.250s/" MEMBER_CONF
			"' is missing: remove this member with `protofs cluster remove`, and let an empty store join",
			identity.directory);
	if (r == -ENOENT)
		return reterr_set(err, r, "'%.300s' is not a member of a cluster", store);
	if (r == -EACCES)
		return reterr_set(err, r,
				  "'%.300s' belongs to another user: run the command as that user",
				  identity.directory);
	if (r < 0)
		return reterr_set(err, r, "cannot read '%.300s/" MEMBER_CONF "': %s",
				  identity.directory, strerror(-r));
	r = parse(buf_slice(&text), &identity, &why);
	if (r < 0)
		return reterr_set(err, r, "'%.250s/" MEMBER_CONF "' is corrupt: %s",
				  identity.directory, why.text);
	*ret = identity;
	return 0;
}

int identity_read_file(const struct identity *identity, const char *name, struct buf *ret,
		       struct reterr *err)
{
	ret->max = CONF_SIZE_MAX;
	buf_clear(ret);
	return io_load(identity->directory, name, ret, err);
}

bool identity_has_file(const struct identity *identity, const char *name)
{
	CLEANUP(fd_close)
	int fd = open(identity->directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	/* After another error the file may exist, and reading it explains that error. */
	return fd < 0 || faccessat(fd, name, F_OK, 0) == 0 || errno != ENOENT;
}

/* ---- Writing ---------------------------------------------------------------------------------- */

int identity_prepare(const char *store, struct identity *identity, struct reterr *err)
{
	int r = set_directory(store, identity, err);
	if (r < 0)
		return r;
	CLEANUP(fd_close) int fd = open(store, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0)
		return reterr_set(err, -errno, "cannot open '%.300s': %s", store, strerror(errno));
	r = mkdirat(fd, CLUSTER_DIRECTORY, 0700) < 0 && errno != EEXIST ? -errno : io_sync_dir(fd);
	CLEANUP(fd_close)
	int made = r < 0 ? -1 : openat(fd, CLUSTER_DIRECTORY, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (r == 0)
		r = made < 0 ? -errno : fd_give_to_owner(made, fd);
	return r < 0 ? reterr_set(err, r, "cannot create the directory '%.300s': %s",
				  identity->directory, strerror(-r))
		     : 0;
}

int identity_write_file(const struct identity *identity, const char *name, struct slice data,
			struct reterr *err)
{
	return io_save(identity->directory, name, data.data, data.size, err);
}

int identity_remove_file(const struct identity *identity, const char *name, struct reterr *err)
{
	return io_remove(identity->directory, name, err);
}

int identity_write(const struct identity *identity, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = CONF_SIZE_MAX};
	char cluster[UUID_TEXT_LENGTH + 1];

	int r = buf_printf(&text,
			   "# Who this member of a cluster is. `protofs cluster` wrote this file.\n"
			   "cluster = %s\nnode = %" PRIu32 "\n"
			   "# Where it waits for the other members, and where they reach it.\n"
			   "listen = %s\naddress = %s\n"
			   "block_size = %" PRIu64 "\n",
			   uuid_format(&identity->cluster, cluster), identity->node,
			   identity->listen, identity->address, identity->block_size);
	if (r < 0)
		return reterr_set(err, r, "out of memory");
	return identity_write_file(identity, MEMBER_CONF, buf_slice(&text), err);
}
