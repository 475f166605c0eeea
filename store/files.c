/* The table of a store's files. docs/internals/formats.md has their formats. */
#include "store/files.h"

#include <errno.h>
#include <string.h>

#include "base/model/lineage.h"
#include "cloud/upload/census_file.h"
#include "cluster/consensus/state.h"
#include "cluster/format/machine_table.h"
#include "cluster/transport/identity.h"
#include "engine/meta/lost_found.h"
#include "fs/cache/pin_list.h"
#include "fs/scrub/record.h"
#include "process/log.h"
#include "store/config/key_files.h"
#include "store/config/property_file.h"
#include "store/config/settings_copy.h"
#include "store/follow/position.h"

/* ---- Parsers ---- */

/* A key outside the store may be absent on purpose. */
static int diagnose_key(const char *store, struct reterr *why)
{
	struct settings settings = {};

	if (settings_load(store, &settings, nullptr) < 0)
		return 0; /* a fault of cloud.conf */
	const struct bucket_format *format = &settings.format;
	const bool bad = settings.cloud && format->encrypted && !settings.key_path &&
			 format->unusable.code;
	const int r = bad ? reterr_set(why, -EBADMSG, "%s", format->unusable.text) : 0;
	settings_done(&settings);
	return r;
}

static int check_properties(const char *store)
{
	return property_file_load(store, &(struct property_file){});
}

static int check_lineage(const char *store)
{
	struct lineage lineage;

	return lineage_load(store, &lineage, nullptr);
}

static int diagnose_position(const char *store, struct reterr *why)
{
	return position_load(store, &(struct cloud_position){}, why);
}

static int check_position(const char *store)
{
	return diagnose_position(store, nullptr);
}

static int check_scrub(const char *store)
{
	return scrub_record_load(store, &(struct scrub_record){});
}

static int check_pins(const char *store)
{
	CLEANUP(buf_done) struct buf pins = {};

	return pin_list_load(store, &pins);
}

static int check_audit(const char *store)
{
	CLEANUP(buf_done) struct buf ledger = {};
	struct census_summary summary;

	return census_file_load(store, &summary, &ledger);
}

/* cluster/transport/identity.h lists the files in this directory. */
static int diagnose_membership(const char *store, struct reterr *why)
{
	struct identity identity;
	struct machine_table machines;
	struct member_state state;

	int r = identity_read(store, &identity, why);
	if (r < 0)
		return r == -ENOENT ? 0 : r; /* -ENOENT: the store is not a member */
	r = state_read(identity.directory, &state, why);
	if (r == 0)
		r = machine_table_load(&identity, &machines, why);
	if (r == 0)
		r = tls_check_files(&identity, why);
	return r;
}

/* ---- The table ---- */

/* e2e.store_files reads these rows. A file and its spare copy are adjacent. */
static const struct store_file files[] = {
	{"segments", STORE_FILE_ESSENTIAL, .initial = true},
	{"sealed", STORE_FILE_ESSENTIAL, .initial = true},
	{"rootlog", STORE_FILE_ESSENTIAL, .initial = true},
	{"rootlog/kept", STORE_FILE_ESSENTIAL, .check = nullptr},
	{"journal", STORE_FILE_ESSENTIAL, .check = nullptr},
	{"cloud.conf", STORE_FILE_ESSENTIAL, .diagnose = settings_copy_diagnose,
	 .restore = settings_copy_restore, .initial = true},
	{"cloud.key", STORE_FILE_ESSENTIAL, .diagnose = diagnose_key, .initial = true},
	{"cluster", STORE_FILE_ESSENTIAL, .diagnose = diagnose_membership, .initial = true},
	{".protofs-unfinished", STORE_FILE_ESSENTIAL, .check = nullptr},

	{"superblock", STORE_FILE_REBUILDABLE, .initial = true},
	{"protofs.conf", STORE_FILE_REBUILDABLE, .initial = true},
	{"catalogue", STORE_FILE_REBUILDABLE, .initial = true},
	{"catalogue.mirror", STORE_FILE_REBUILDABLE, .initial = true},
	{"damage", STORE_FILE_REBUILDABLE, .check = nullptr},
	{"damage.copy", STORE_FILE_REBUILDABLE, .check = nullptr},
	{"cloud.wrapped", STORE_FILE_REBUILDABLE, .check = key_files_check_object, .initial = true},
	{"cloud.keylog", STORE_FILE_REBUILDABLE, .check = key_files_check_record, .initial = true},
	{"rootlog/newest", STORE_FILE_REBUILDABLE, .check = nullptr},
	{"cloud.conf.copy", STORE_FILE_REBUILDABLE, .check = settings_copy_check, .initial = true},
	{"properties", STORE_FILE_REBUILDABLE, .check = check_properties, .initial = true},
	{"lineage", STORE_FILE_REBUILDABLE, .check = check_lineage},
	{"cloud.position", STORE_FILE_REBUILDABLE, .check = check_position,
	 .diagnose = diagnose_position, .clone_needs = true},

	{"scrub", STORE_FILE_DISPOSABLE, .check = check_scrub},
	{"pins", STORE_FILE_DISPOSABLE, .check = check_pins},
	{"cloud.checked", STORE_FILE_DISPOSABLE, .check = nullptr},
	{"cloud.complete", STORE_FILE_DISPOSABLE, .check = nullptr},
	{"cloud.audit", STORE_FILE_DISPOSABLE, .check = check_audit},
	{"garbage", STORE_FILE_DISPOSABLE, .check = nullptr},
	{"unnamed", STORE_FILE_DISPOSABLE, .check = nullptr},
	{"bookmarks", STORE_FILE_DISPOSABLE, .check = nullptr},
	{"cloud.traffic", STORE_FILE_DISPOSABLE, .check = nullptr},
	{"cloud.sweep", STORE_FILE_DISPOSABLE, .check = nullptr},
	{"cloud.conf.removed", STORE_FILE_DISPOSABLE, .check = nullptr},
	{"cloud.conf.damaged", STORE_FILE_DISPOSABLE, .check = nullptr},
	{"rootlog/spare", STORE_FILE_DISPOSABLE, .check = nullptr},
	{"rehost", STORE_FILE_DISPOSABLE, .check = nullptr},
	{"lock", STORE_FILE_DISPOSABLE, .check = nullptr},
	{"reserve", STORE_FILE_DISPOSABLE, .check = nullptr},
	{"staging", STORE_FILE_DISPOSABLE, .initial = true},
	{"cloud_page_cache", STORE_FILE_DISPOSABLE, .check = nullptr},
	{"lost+found", STORE_FILE_DISPOSABLE, .check = nullptr},
};

const struct store_file *store_file_find(const char *name, size_t length)
{
	for (size_t i = 0; i < ARRAY_SIZE(files); i++)
		if (strlen(files[i].name) == length && memcmp(files[i].name, name, length) == 0)
			return &files[i];
	return nullptr;
}

/* ---- Checking ---- */

struct check {
	struct disk *disk;
	const char *path;
	enum store_files_mode mode;
	struct store_files_result result;
};

static void check_essential(struct check *c, const struct store_file *file)
{
	struct reterr why = {};

	int r = file->diagnose && c->mode != STORE_FILES_MOUNT ? file->diagnose(c->path, &why) : 0;
	if (r == 0)
		return;
	c->result.damaged++;
	if (c->mode == STORE_FILES_REPAIR && file->restore)
		r = file->restore(c->path, &why);
	if (r < 0) {
		log_error("'%s': %s", c->path, store_why(&why, r));
		return;
	}
	c->result.fixed++;
	log_error("'%s': %s was damaged or missing, and is restored as it was last used (repaired)",
		  c->path, file->name);
}

/* Needs no flush: if a crash undoes the rename, the next check repeats it. */
static void set_aside(struct check *c, const char *name, const char *fault)
{
	char kept[DISK_PATH_MAX];

	int r = lost_found_path(c->disk, name, kept);
	if (r == 0)
		r = disk_rename(c->disk, name, kept);
	c->result.fixed += r == 0;
	if (r < 0)
		log_error("'%s': %s is %s, and cannot be moved to " LOST_FOUND ": %s. Delete it",
			  c->path, name, fault, strerror(-r));
	else
		log_warning("'%s': %s was %s, and is moved to %s. No data is lost; check the disk",
			    c->path, name, fault, kept);
}

/* Only -EIO says that the file itself is bad. */
static const char *read_error_advice(int r)
{
	if (r == -EIO)
		return "Check the disk; `protofs fsck --repair` sets the file aside, and no data is lost";
	if (r == -EACCES || r == -EPERM)
		return "Check its owner and mode";
	return "Try again when that is fixed";
}

static void check_replaceable(struct check *c, const struct store_file *file)
{
	const int r = file->check ? file->check(c->path) : 0;
	const bool corrupt = r == -EBADMSG || r == -EFBIG;

	if (r == 0 || r == -ENOENT)
		return;
	c->result.damaged++;
	if (corrupt && c->mode == STORE_FILES_CHECK)
		log_error(
			"'%s': %s is corrupt. No data is lost, and a mount or `protofs fsck --repair` sets the file aside",
			c->path, file->name);
	else if (corrupt)
		set_aside(c, file->name, "corrupt");
	else if (r == -EIO &&
		 c->mode == STORE_FILES_REPAIR) /* a mount hopes that the error passes */
		set_aside(c, file->name, "unreadable");
	else
		log_error("'%s': cannot read %s: %s. %s", c->path, file->name, strerror(-r),
			  read_error_advice(r));
}

struct store_files_result store_files_check(struct disk *disk, const char *path,
					    enum store_role role, enum store_files_mode mode)
{
	struct check c = {.disk = disk, .path = path, .mode = mode};

	for (size_t i = 0; i < ARRAY_SIZE(files); i++) {
		const struct store_file *file = &files[i];
		if (file->class == STORE_FILE_ESSENTIAL ||
		    (file->clone_needs && role == STORE_CLONE))
			check_essential(&c, file);
		else
			check_replaceable(&c, file);
	}
	return c.result;
}
