/* Nothing here writes to a bucket, so a wrong secret changes nothing. */
#include "store/attach/bucket_keys.h"

#include <errno.h>
#include <string.h>

#include "cloud/attach/attach.h"
#include "cloud/cloud.h"
#include "cloud/keys/key_log.h"
#include "process/log.h"
#include "store/remote/cloud.h"
#include "store/store.h"

constexpr int IMPATIENT_MS = 500;

/* No manifest has told the format. An interrupted creation leaves only a key object. */
static int survey_remains(struct block_store *remote, struct bucket_survey *ret, struct reterr *err)
{
	const struct attach_store none = {.role = ATTACH_NO_STORE, .encrypts = true};
	struct attach_bucket bucket;

	attach_survey(remote, &none, &bucket);
	if (bucket.content == ATTACH_UNREADABLE)
		return reterr_set(err, bucket.detail.code, "%s", bucket.detail.text);
	if (bucket.content == ATTACH_NOTHING)
		return 0;
	ret->kind = BUCKET_DAMAGED;
	if (bucket.content == ATTACH_REMAINS)
		(void)attach_explain(&none, &bucket, attach_decide(&none, &bucket, ATTACH_READ),
				     &ret->damage);
	else
		(void)reterr_set(
			&ret->damage, -EBADMSG,
			"its first manifests (roots/) are corrupt, so its key is unknown. Restore "
			"them, or run `protofs fsck --cloud --repair` on the store that wrote to the bucket last");
	return 0;
}

static int survey(struct block_store *remote, struct bucket_survey *ret, struct reterr *err)
{
	struct codec_format format;

	int r = codec_probe(remote, err, &format);
	if (r < 0)
		return r == -ENOENT ? survey_remains(remote, ret, err) : r;
	if (format.kind != CODEC_ENCRYPTED) {
		ret->kind = format.kind == CODEC_PLAIN ? BUCKET_PLAIN : BUCKET_COMPRESSED;
		return 0;
	}
	ret->kind = BUCKET_ENCRYPTED;
	memcpy(ret->id.bytes, format.key_id, sizeof(ret->id.bytes));
	r = key_ring_read(remote, &ret->id, &ret->ring, err);
	if (r < 0)
		(void)reterr_set(&ret->ring_error, r, "%s", store_why(err, r));
	return 0;
}

int bucket_keys_survey(const struct settings *settings, bool patient, struct bucket_survey *ret,
		       struct reterr *err)
{
	struct cloud_options options = store_cloud_backend_options(settings);
	struct reterr cause = {};
	CLEANUP(store_cloud_close_remote) struct block_store *remote = nullptr;

	*ret = (struct bucket_survey){.kind = BUCKET_EMPTY};
	options.codec = (struct codec_options){};
	options.retry.deadline_ms = patient ? 0 : IMPATIENT_MS;
	int r = cloud_open(settings->cloud, &options, &cause, &remote);
	if (r == 0)
		r = survey(remote, ret, &cause);
	return r == 0 || r == -ENOENT ? 0 : reterr_set(err, r, "%s", store_why(&cause, r));
}

int bucket_keys_kind(const struct settings *settings, struct reterr *err)
{
	struct bucket_survey found;

	int r = bucket_keys_survey(settings, false, &found, err);
	return r < 0 ? r : (int)found.kind;
}

static int try_passphrase(const struct bucket_survey *found, struct slice passphrase,
			  struct bucket_format *format, struct reterr *err)
{
	const struct key_ring *ring = &found->ring;
	int r = -EKEYREJECTED;

	for (size_t i = ring->count; r == -EKEYREJECTED && i > 0; i--) {
		format->record = key_record_of(&ring->entries[i - 1].object);
		r = key_object_unwrap(&format->record.object, passphrase, &format->key);
	}
	if (r == -EKEYREJECTED && found->ring_error.code)
		return reterr_set(err, found->ring_error.code, "%s", found->ring_error.text);
	if (r == -EKEYREJECTED && ring->truncated)
		return reterr_set(
			err, -E2BIG,
			"the bucket has too many key objects to try them all: pass the recovery "
			"key, or delete those in keys/ that protofs did not write");
	if (ring->count == 0)
		return reterr_set(
			err, -ENOKEY,
			"the bucket's key object (keys/) is %s, so no passphrase opens it: "
			"pass the recovery key with --key-file, or run `protofs key "
			"passwd` on a store that has the key",
			ring->unusable ? "damaged, or from a newer protofs" : "missing");
	if (r == -EKEYREJECTED)
		return reterr_set(err, r,
				  "wrong passphrase: try again, or pass the recovery key with "
				  "--key-file");
	return r < 0 ? key_object_explain(r, "check the passphrase", format->record.object.cost,
					  err)
		     : 0;
}

static int check_recovery_key(const struct bucket_format *format, struct reterr *err)
{
	char text[KEY_ID_TEXT_SIZE];
	struct key_id id;

	int r = master_key_id(&format->key, &id);
	if (r == 0 && !key_id_equal(&id, &format->id))
		return reterr_set(
			err, -EKEYREJECTED,
			"wrong recovery key: it is mistyped, or does not belong to key %s",
			key_id_format(&format->id, text));
	return r;
}

int bucket_keys_unlock(const struct bucket_survey *found, struct slice secret,
		       struct bucket_format *ret, struct reterr *err)
{
	CLEANUP(bucket_format_done)
	struct bucket_format format = {.encrypted = true, .id = found->id};

	int r = recovery_key_parse(secret, &format.key);
	if (r == 0)
		r = check_recovery_key(&format, err);
	else if (r == -EINVAL)
		(void)reterr_set(err, r,
				 "a recovery key is " RECOVERY_KEY_PREFIX " and %d hex digits",
				 2 * MASTER_KEY_SIZE);
	if (r == -ENOMSG)
		r = try_passphrase(found, secret, &format, err);
	else if (r < 0 && !recovery_key_has_prefix(secret) &&
		 try_passphrase(found, secret, &format, nullptr) == 0)
		r = 0; /* a passphrase that resembles a recovery key */
	if (r == 0)
		*ret = format;
	return r;
}

static int read_log(const struct settings *settings, struct key_log *ret, struct reterr *err)
{
	CLEANUP(store_cloud_close_remote) struct block_store *remote = nullptr;

	int r = store_cloud_open_remote(settings, STORE_CLOUD_EXISTING, err, &remote);
	return r < 0 ? r : key_log_read(remote, ret, err);
}

/* Without a key record or a passphrase, only the manifests can confirm the key object's flag. */
static int confirm_compression(const struct settings *settings, const struct key_ring *ring,
			       struct bucket_format *format, struct reterr *err)
{
	if (ring->count == 0 || !ring->entries[ring->count - 1].object.compress)
		return 0;
	struct cloud_options options = store_cloud_backend_options(settings);
	const struct codec_options codec = options.codec;
	struct block_store *remote;

	options.codec = (struct codec_options){};
	int r = cloud_open(settings->cloud, &options, err, &remote);
	if (r < 0)
		return r;
	r = codec_probe_compression(remote, &codec, err);
	block_store_free(remote);
	if (r == 0)
		log_warning(
			"the key object asks for compression, but cannot be authenticated: a new store compresses only with --compression zstd");
	format->compressed = r > 0;
	return r < 0 ? r : 0;
}

/* PASSPHRASE has opened the object of FORMAT. Compares that with LATEST, and may advance LATEST. */
static int confirm_passphrase(const struct key_ring *ring, struct slice passphrase,
			      struct bucket_format *format, struct key_record *latest,
			      struct reterr *err)
{
	const struct key_object *opened = &format->record.object;
	const enum key_verdict verdict = key_record_judge(latest, opened);

	if (latest->state == KEY_RECORD_NONE)
		*latest = format->record;
	else if (verdict != KEY_RETIRED && key_ring_has(ring, opened) &&
		 !key_ring_has(ring, &latest->object))
		key_record_advance(latest, opened); /* an earlier version has set it */
	if (verdict != KEY_RETIRED ||
	    key_object_unwrap(&latest->object, passphrase, &format->key) == 0)
		return 0;
	if (key_ring_has(ring, &latest->object))
		return reterr_set(err, -EKEYREJECTED,
				  "wrong passphrase: it was retired by `protofs key passwd`");
	/* A change was interrupted, or keys/ was lost. No other passphrase would work. */
	log_warning(
		"this passphrase is retired, and works only until the bucket's key object is repaired");
	return 0;
}

int bucket_keys_confirm(const struct settings *settings, const struct key_ring *ring,
			struct slice secret, struct bucket_format *format, struct reterr *err)
{
	struct settings unlocked = *settings; /* borrows the strings */
	struct key_log log = {};

	unlocked.format = *format;
	int r = read_log(&unlocked, &log, err);
	struct key_record latest = key_record_supersedes(&settings->format.record, &log.record)
					   ? settings->format.record
					   : log.record;
	if (r == 0 && format->record.state != KEY_RECORD_NONE)
		r = confirm_passphrase(ring, secret, format, &latest, err);
	format->record = latest;
	format->compressed = latest.object.compress;
	if (r == 0 && latest.state == KEY_RECORD_NONE)
		r = confirm_compression(&unlocked, ring, format, err);
	bucket_format_done(&unlocked.format);
	return r;
}
