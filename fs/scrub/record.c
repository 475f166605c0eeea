/* Loads and saves the scrub's record. */
#include "fs/scrub/record.h"

#include <errno.h>
#include <string.h>

#include "base/clock.h"
#include "base/io.h"
#include "base/le.h"
#include "engine/damage.h"

constexpr char RECORD_FILE[] = "scrub";

constexpr int FIELDS = 16;
constexpr int FIELDS_SIZE = FIELDS * 8;
constexpr int FILE_SIZE = FIELDS_SIZE + sizeof(struct hash);

static_assert(sizeof(struct scrub_record) == FIELDS_SIZE, "the record is a stored format");

int scrub_record_load(const char *store, struct scrub_record *ret)
{
	CLEANUP(buf_done) struct buf file = {.max = (size_t)2 * FILE_SIZE};
	uint64_t fields[FIELDS];

	*ret = (struct scrub_record){};
	const int r = store ? io_load(store, RECORD_FILE, &file, nullptr) : -ENOENT;
	if (r < 0 || file.size != FILE_SIZE)
		return r < 0 ? r : -EBADMSG;
	const struct hash hash = hash_of(file.data, FIELDS_SIZE);
	if (memcmp(&hash, file.data + FIELDS_SIZE, sizeof(hash)) != 0)
		return -EBADMSG;
	for (size_t i = 0; i < FIELDS; i++)
		fields[i] = load_le64(file.data + 8 * i);
	memcpy(ret, fields, sizeof(*ret));
	if (ret->pass.phase > SCRUB_BUCKET)
		ret->pass = (struct scrub_pass){};
	return 0;
}

int scrub_record_save(const char *store, const struct scrub_record *record, struct reterr *err)
{
	uint64_t fields[FIELDS];
	uint8_t file[FILE_SIZE];

	if (!store)
		return 0;
	memcpy(fields, record, sizeof(fields));
	for (size_t i = 0; i < FIELDS; i++)
		store_le64(file + 8 * i, fields[i]);
	const struct hash hash = hash_of(file, FIELDS_SIZE);
	memcpy(file + FIELDS_SIZE, &hash, sizeof(hash));

	const int r = io_save(store, RECORD_FILE, file, sizeof(file), nullptr);
	return r < 0 ? reterr_set(err, r,
				  "cannot record the scrub in '%.300s': %s. It will be repeated",
				  store, strerror(-r))
		     : 0;
}

static uint64_t damaged_bytes(struct engine *e, enum engine_damage kind)
{
	CLEANUP(segment_ranges_done) struct segment_ranges ranges = {};

	return engine_damage_list_live(e, kind, &ranges) < 0 ? engine_damage_bytes(e, kind)
							     : segment_ranges_bytes(&ranges);
}

void scrub_record_command(struct scrub_record *record, struct engine *e, uint64_t verified,
			  uint64_t repaired)
{
	record->ended_ns = clock_wall_ns();
	record->last = (struct scrub_result){
		.verified = verified,
		.repaired = repaired,
		.corrupt = damaged_bytes(e, ENGINE_DAMAGE_CORRUPT),
	};
}

void scrub_record_status(const struct scrub_record *record, struct engine *e,
			 struct scrub_status *ret)
{
	*ret = (struct scrub_status){
		.corrupt_bytes = damaged_bytes(e, ENGINE_DAMAGE_CORRUPT),
		.lost_bytes = damaged_bytes(e, ENGINE_DAMAGE_LOST),
		.ended_ns = record->ended_ns,
		.last = record->last,
		.in_progress = record->pass.phase != SCRUB_IDLE,
		.progress_bytes = record->pass.result.verified,
	};
}
