/* Nothing here writes to a bucket, so a wrong secret changes nothing. */
#include "store/bucket_keys.h"

#include <errno.h>
#include <string.h>

#include "cloud/cloud.h"
#include "engine/meta/superblock.h"
#include "store/cloud.h"
#include "store/store.h"

enum { IMPATIENT_MS = 500 };

static int survey(struct block_store *remote, struct bucket_survey *ret, struct reterr *err)
{
	struct codec_format format;

	int r = codec_probe(remote, err, &format);
	if (r < 0)
		return r;
	if (format.kind != CODEC_ENCRYPTED) {
		ret->kind = format.kind == CODEC_PLAIN ? BUCKET_PLAIN : BUCKET_COMPRESSED;
		return 0;
	}
	ret->kind = BUCKET_ENCRYPTED;
	memcpy(ret->id.bytes, format.key_id, sizeof(ret->id.bytes));
	return key_ring_read(remote, &ret->id, &ret->ring, err);
}

int bucket_keys_survey(const struct settings *settings, bool patient, struct bucket_survey *ret,
		       struct reterr *err)
{
	struct cloud_options options = store_cloud_backend_options(settings);
	struct reterr cause = {0};
	struct block_store *remote;

	*ret = (struct bucket_survey){.kind = BUCKET_EMPTY};
	options.codec = (struct codec_options){0};
	options.retry.deadline_ms = patient ? 0 : IMPATIENT_MS;
	int r = cloud_open(settings->cloud, &options, &cause, &remote);
	if (r == 0) {
		r = survey(remote, ret, &cause);
		block_store_free(remote);
	}
	return r == 0 || r == -ENOENT ? 0 : reterr_set(err, r, "%s", store_why(&cause, r));
}

int bucket_keys_kind(const struct settings *settings, struct reterr *err)
{
	struct bucket_survey found;

	int r = bucket_keys_survey(settings, false, &found, err);
	return r < 0 ? r : (int)found.kind;
}

static int try_passphrase(const struct key_ring *ring, struct slice passphrase,
			  struct bucket_format *format, struct reterr *err)
{
	int r = -EKEYREJECTED;

	if (ring->count == 0)
		return reterr_set(
			err, -ENOKEY,
			"the bucket's key object (keys/) is %s, so no passphrase opens it: "
			"pass the recovery key with --key-file, or run `protofs key "
			"passwd` on a store that has the key",
			ring->unusable ? "damaged, or of a newer protofs" : "missing");
	for (size_t i = ring->count; r == -EKEYREJECTED && i > 0; i--) {
		format->object = ring->entries[i - 1].object;
		r = key_object_unwrap(&format->object, passphrase, &format->key);
	}
	if (r == -EKEYREJECTED)
		return reterr_set(err, r,
				  "wrong passphrase: try again, or pass the recovery key with "
				  "--key-file");
	return r < 0 ? reterr_set(err, r, "cannot check the passphrase, which takes %u MiB: %s",
				  (1U << format->object.cost) / 1024, strerror(-r))
		     : 0;
}

static int check_recovery_key(const struct bucket_format *format, struct reterr *err)
{
	char text[KEY_ID_TEXT_SIZE];
	struct key_id id;

	int r = master_key_id(&format->key, &id);
	if (r == 0 && !key_id_equal(&id, &format->id))
		return reterr_set(err, -EKEYREJECTED,
				  "wrong recovery key: it is mistyped, or not that of key %s",
				  key_id_format(&format->id, text));
	return r;
}

int bucket_keys_unlock(const struct key_id *id, const struct key_ring *ring, struct slice secret,
		       struct bucket_format *ret, struct reterr *err)
{
	CLEANUP(bucket_format_done)
	struct bucket_format format = {.encrypted = true, .id = *id, .has_object = ring->count > 0};

	if (format.has_object)
		format.object = ring->entries[ring->count - 1].object;
	int r = recovery_key_parse(secret, &format.key);
	if (r == -ENOMSG)
		r = try_passphrase(ring, secret, &format, err);
	else if (r == 0)
		r = check_recovery_key(&format, err);
	else
		(void)reterr_set(err, r,
				 "a recovery key is " RECOVERY_KEY_PREFIX " and %d hex digits",
				 2 * MASTER_KEY_SIZE);
	if (r < 0)
		return r;
	format.compressed = format.object.compress;
	*ret = format;
	return 0;
}

int bucket_keys_mark(const char *path, const struct bucket_format *format, struct reterr *err)
{
	struct superblock sb;
	struct store store;

	if (!format->compressed && !format->encrypted)
		return 0;
	int r = store_disk(path, 0, err, &store);
	if (r < 0)
		return r;
	r = store_lock(&store, true, err);
	if (r == 0)
		r = superblock_read(store.disk, &sb, err);
	if (r == 0) {
		sb.incompat |= (format->compressed ? SUPERBLOCK_INCOMPAT_COMPRESSED : 0) |
			       (format->encrypted ? SUPERBLOCK_INCOMPAT_ENCRYPTED : 0);
		memcpy(sb.key_id, format->id.bytes, sizeof(sb.key_id));
		r = superblock_write(store.disk, &sb, err);
	}
	store_abandon(&store);
	return r;
}

int bucket_keys_install(const char *path, const struct settings *settings, struct reterr *err)
{
	int r = bucket_format_save_key(path, settings->key_path, &settings->format, err);
	return r < 0 ? r : bucket_keys_mark(path, &settings->format, err);
}
