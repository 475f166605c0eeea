/* Reads and writes the census's files. A summary is valid if and only if its magic and checksum match. */
#include "cloud/upload/census_file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/io.h"
#include "base/le.h"

constexpr char SUMMARY_FILE[] = "cloud.audit";
#define SWEEP_FILE "cloud.sweep"

constexpr int AT_SUM = 8;
constexpr int AT_REMOTE = 16;
constexpr int AT_MANIFEST = 32;
constexpr int AT_AUDITED = 48;
constexpr int AT_COUNTED = 56;
constexpr int AT_LEDGER = 64;

static const char magic[] = "PFSAUD01";

static uint64_t checksum(const struct buf *file)
{
	return hash64_of(file->data + AT_REMOTE, file->size - AT_REMOTE);
}

void census_file_save(const char *directory, const struct census_summary *summary,
		      struct slice ledger)
{
	CLEANUP(buf_done) struct buf file = {.max = AT_LEDGER + LEDGER_PRINTED_MAX};

	if (!directory || buf_append_zeros(&file, AT_LEDGER) < 0 ||
	    buf_append(&file, ledger.data, ledger.size) < 0)
		return;
	memcpy(file.data, magic, AT_SUM);
	memcpy(file.data + AT_REMOTE, summary->remote_id.bytes, HASH_SIZE);
	memcpy(file.data + AT_MANIFEST, summary->manifest.bytes, HASH_SIZE);
	store_le64(file.data + AT_AUDITED, summary->audited_ns);
	store_le64(file.data + AT_COUNTED, summary->counted_ns);
	store_le64(file.data + AT_SUM, checksum(&file));
	(void)io_save(directory, SUMMARY_FILE, file.data, file.size, nullptr);
}

int census_file_load(const char *directory, struct census_summary *ret, struct buf *ret_ledger)
{
	CLEANUP(buf_done) struct buf file = {.max = AT_LEDGER + LEDGER_PRINTED_MAX};

	*ret = (struct census_summary){};
	*ret_ledger = (struct buf){.max = LEDGER_PRINTED_MAX};
	int r = directory ? io_load(directory, SUMMARY_FILE, &file, nullptr) : -ENOENT;
	if (r < 0)
		return r;
	if (file.size < AT_LEDGER || memcmp(file.data, magic, AT_SUM) != 0 ||
	    load_le64(file.data + AT_SUM) != checksum(&file))
		return -EBADMSG;
	r = buf_append(ret_ledger, file.data + AT_LEDGER, file.size - AT_LEDGER);
	if (r < 0)
		return r;
	memcpy(ret->remote_id.bytes, file.data + AT_REMOTE, HASH_SIZE);
	memcpy(ret->manifest.bytes, file.data + AT_MANIFEST, HASH_SIZE);
	ret->audited_ns = load_le64(file.data + AT_AUDITED);
	ret->counted_ns = load_le64(file.data + AT_COUNTED);
	return 0;
}

int census_file_remove(const char *directory, struct reterr *err)
{
	return directory ? io_remove(directory, SUMMARY_FILE, err) : 0;
}

int census_file_owes_sweep(const char *directory, struct reterr *err)
{
	if (!directory)
		return 0;
	CLEANUP(fd_close) int dir = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (dir >= 0 && faccessat(dir, SWEEP_FILE, F_OK, 0) == 0)
		return 1;
	return errno == ENOENT ? 0
			       : reterr_set(err, -errno, "cannot look up '%s/" SWEEP_FILE "': %s",
					    directory, strerror(errno));
}

int census_file_set_sweep(const char *directory, bool owed, struct reterr *err)
{
	if (!directory || census_file_owes_sweep(directory, nullptr) == (int)owed)
		return 0;
	return owed ? io_save(directory, SWEEP_FILE, "", 0, err)
		    : io_remove(directory, SWEEP_FILE, err);
}
