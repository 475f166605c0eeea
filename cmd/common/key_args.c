/*
 * A user who expects encryption says so, and is refused if the bucket or store lacks it. Without
 * that, an encrypted bucket prompts at a terminal, but its replacement by a plain one goes unnoticed.
 */
#include "cmd/common/key_args.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "cmd/common/passphrase.h"
#include "process/log.h"
#include "store/attach/attach.h"
#include "store/attach/bucket_keys.h"

bool key_args_parse(int key, char *arg, struct argp_state *state, struct key_args *args)
{
	switch (key) {
	case KEY_ARG_COMPRESSION:
		args->has_compression = true;
		args->compress = strcmp(arg, "zstd") == 0;
		if (!args->compress && strcmp(arg, "none") != 0)
			argp_error(state, "--compression must be zstd or none, not '%s'", arg);
		return true;
	case KEY_ARG_FILE:
		args->file = arg;
		break;
	case KEY_ARG_ASK:
		args->ask = true;
		break;
	case KEY_ARG_ENCRYPT:
		args->has_encrypt = true;
		break;
	default:
		return false;
	}
	if (args->ask && args->file)
		argp_error(state, "--key-file and --ask-passphrase are mutually exclusive");
	args->encrypt = true;
	return true;
}

static int refuse_key_path(const struct settings *settings, struct reterr *err)
{
	return settings->key_path ? reterr_set(err, -EINVAL, "key_path needs --encrypt") : 0;
}

/* An unreachable bucket passes: the uploader refuses a foreign one later. */
static int check_empty(const struct settings *settings, struct reterr *err)
{
	const int kind = settings->cloud ? bucket_keys_kind(settings, nullptr) : BUCKET_EMPTY;

	if (kind < 0 || kind == BUCKET_EMPTY)
		return 0;
	if (kind == BUCKET_DAMAGED)
		return reterr_set(err, -EEXIST,
				  "'%.200s' holds a damaged filesystem: choose an empty prefix",
				  settings->cloud);
	return reterr_set(
		err, -EEXIST, "'%.200s' holds a store %s", settings->cloud,
		kind == BUCKET_ENCRYPTED
			? "already: `protofs clone` it, or choose an empty prefix"
			: "that is not encrypted, and a bucket's format cannot be changed: choose "
			  "an empty prefix");
}

/* Without a PASSPHRASE, the key gets no key object. */
static int generate(const struct passphrase *passphrase, struct bucket_format *format,
		    struct reterr *err)
{
	int r = master_key_generate(&format->key);
	if (r == 0)
		r = master_key_id(&format->key, &format->id);
	format->record =
		(struct key_record){.state = passphrase ? KEY_RECORD_CURRENT : KEY_RECORD_NONE};
	if (r == 0 && passphrase)
		r = key_object_wrap(&format->key, passphrase->text, KEY_COST_DEFAULT,
				    format->compressed, &format->record.object);
	if (r < 0)
		return key_object_explain(r, "generate a key", KEY_COST_DEFAULT, err);
	format->encrypted = true;
	return 0;
}

static int ask_and_generate(const char *file, struct passphrase *secret,
			    struct bucket_format *format, struct reterr *err)
{
	const int r = passphrase_read_new(file, secret, err);
	return r < 0 ? r : generate(secret, format, err);
}

static int create(const struct key_args *args, struct settings *settings, struct passphrase *secret,
		  struct reterr *err)
{
	settings->format.compressed = !args->has_compression || args->compress;
	if (!args->encrypt)
		return refuse_key_path(settings, err);
	if (settings->key_path && access(settings->key_path, F_OK) == 0)
		return reterr_set(err, -EEXIST,
				  "'%.200s' already exists: key_path must be a new file",
				  settings->key_path);
	int r = check_empty(settings, err);
	return r < 0 ? r : ask_and_generate(args->file, secret, &settings->format, err);
}

int key_args_create(const struct key_args *args, struct settings *settings, struct reterr *err)
{
	CLEANUP(passphrase_done) struct passphrase secret = {};
	return create(args, settings, &secret, err);
}

int key_args_try_create(const struct key_args *args, struct settings *settings,
			struct reterr *ret_refusal, struct reterr *err)
{
	CLEANUP(passphrase_done) struct passphrase secret = {};
	struct reterr why = {};

	const int r = create(args, settings, &secret, &why);
	if (r < 0 && !passphrase_is_recovery_key(&secret))
		return reterr_set(err, r, "%s", why.text);
	*ret_refusal = why;
	return 0;
}

static int adopt_unencrypted(const struct key_args *args, enum bucket_kind kind,
			     struct settings *settings, struct reterr *err)
{
	if (args->encrypt)
		return reterr_set(
			err, -EKEYREJECTED,
			"the bucket is not encrypted. If it should be, it was replaced or the URL "
			"is wrong; otherwise omit --encrypt, --key-file and --ask-passphrase");
	settings->format.compressed = kind == BUCKET_COMPRESSED;
	if (args->has_compression && args->compress != settings->format.compressed)
		return reterr_set(
			err, -EINVAL,
			"the bucket is %scompressed, and its format cannot be changed: omit "
			"--compression",
			args->compress ? "not " : "");
	return refuse_key_path(settings, err);
}

/* Leaves the secret of an encrypted bucket in SECRET. */
static int unlock(const struct key_args *args, struct settings *settings, struct passphrase *secret,
		  struct reterr *err)
{
	CLEANUP(bucket_format_done) struct bucket_format format = settings->format;
	struct bucket_survey found;

	bucket_format_done(&settings->format);
	int r = bucket_keys_survey(settings, true, &found, err);
	if (r < 0)
		return r;
	if (!args->encrypt && format.encrypted && key_id_equal(&format.id, &found.id)) {
		settings->format = format;
		return 0;
	}
	if (found.kind == BUCKET_DAMAGED) /* a plain one may still have something to recover */
		return args->encrypt ? reterr_set(err, found.damage.code, "%s", found.damage.text)
				     : 0;
	if (found.kind == BUCKET_EMPTY)
		store_attach_warn_of_outer(settings);
	if (found.kind == BUCKET_EMPTY) /* the caller reports it, unless a store appears first */
		return args->encrypt ? reterr_set(err, -ENOENT, "no store was ever uploaded there")
				     : 0;
	if (found.kind != BUCKET_ENCRYPTED)
		return adopt_unencrypted(args, found.kind, settings, err);
	if (!args->encrypt && !passphrase_can_ask())
		return reterr_set(err, -ENOKEY,
				  "the bucket is encrypted: pass its passphrase or recovery key "
				  "with --ask-passphrase or --key-file FILE");
	r = passphrase_read(args->file, secret, err);
	if (r == 0)
		r = bucket_keys_unlock(&found, secret->text, &format, err);
	if (r == 0)
		r = bucket_keys_confirm(settings, &found.ring, secret->text, &format, err);
	if (args->has_compression)
		format.compressed = args->compress;
	if (r == 0)
		settings->format = format;
	return r;
}

int key_args_unlock(const struct key_args *args, struct settings *settings, struct reterr *err)
{
	CLEANUP(passphrase_done) struct passphrase secret = {};
	return unlock(args, settings, &secret, err);
}

int key_args_rekey(const struct key_args *args, struct settings *settings,
		   struct bucket_format *ret, struct reterr *err)
{
	CLEANUP(passphrase_done) struct passphrase secret = {};

	const int kind = bucket_keys_kind(settings, nullptr); /* unlock() reports a failure */
	if (args->has_encrypt && (kind == BUCKET_PLAIN || kind == BUCKET_COMPRESSED)) {
		log_warning("the source is not encrypted, so its contents cannot be authenticated");
		settings->format.compressed = kind == BUCKET_COMPRESSED;
		ret->compressed = !args->has_compression || args->compress;
		return ask_and_generate(args->file, &secret, ret, err);
	}
	const int r = unlock(&(struct key_args){.encrypt = args->encrypt, .file = args->file},
			     settings, &secret, err);
	ret->compressed = args->has_compression ? args->compress : settings->format.compressed;
	if (r < 0 || !settings->format.encrypted)
		return r;
	const bool is_recovery_key = recovery_key_parse(secret.text, &ret->key) == 0;
	return generate(is_recovery_key ? nullptr : &secret, ret, err);
}

int key_args_check_store(const struct key_args *args, const char *store, struct reterr *err)
{
	CLEANUP(bucket_format_done) struct bucket_format format;

	bucket_format_load(store, nullptr, &format);
	if (args->encrypt && !format.encrypted)
		return reterr_set(
			err, -EINVAL,
			"its bucket is not encrypted, which cannot be changed: back it up, "
			"`protofs restore --encrypt` it, and use an empty prefix");
	if (args->has_compression && args->compress != format.compressed)
		return reterr_set(err, -EINVAL,
				  "it was created with --compression %s, which cannot be changed",
				  format.compressed ? "zstd" : "none");
	return 0;
}

void key_args_advise(const char *store)
{
	log_warning("without the passphrase, only the recovery key opens the bucket: keep the "
		    "output of `protofs key export %s` in a safe place",
		    store);
}
