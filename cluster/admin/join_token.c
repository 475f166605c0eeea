/* Issues and redeems join tokens. Their file has one line each: hex secret, space, Unix expiry. */
#include "cluster/admin/join_token.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#include <openssl/crypto.h>

#include <protofs/clock.h>

#include "base/hex.h"
#include "cluster/transport/address.h"
#include "cluster/transport/identity.h"

#define WORDS_FILE "words"

struct kept {
	uint8_t secret[INVITE_SECRET_SIZE];
	uint64_t until_s;
};

struct words {
	unsigned count;
	struct kept kept[INVITES_MAX];
};

/* Serializes access to the file. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

static uint64_t now_s(void)
{
	const struct clock *clock = clock_system();
	return clock->wall_ns(clock) / 1000000000;
}

static void write_hex(const uint8_t *data, size_t size, char *ret)
{
	for (size_t i = 0; i < size; i++)
		(void)snprintf(ret + 2 * i, 3, "%02x", data[i]);
}

/* ---- The file --------------------------------------------------------------------------------- */

/* Skips expired and malformed lines: at worst the operator issues another token. */
static int read_words(const struct identity *identity, struct words *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {0};
	uint64_t now = now_s();

	*ret = (struct words){0};
	int r = identity_read_file(identity, WORDS_FILE, &text, err);
	if (r == -ENOENT)
		return 0;
	if (r == 0)
		r = buf_append(&text, "", 1);
	if (r < 0)
		return r;
	char *rest = (char *)text.data, *line;
	while (ret->count < INVITES_MAX && (line = strsep(&rest, "\n"))) {
		struct kept *kept = &ret->kept[ret->count];
		if (strlen(line) <= 2 * INVITE_SECRET_SIZE ||
		    hex_parse(line, 2 * INVITE_SECRET_SIZE, kept->secret, INVITE_SECRET_SIZE) < 0)
			continue;
		kept->until_s = strtoull(line + 2 * INVITE_SECRET_SIZE, NULL, 10);
		if (kept->until_s > now)
			ret->count++;
	}
	return 0;
}

static int write_words(const struct identity *identity, const struct words *words,
		       struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = 4096};
	char digits[2 * INVITE_SECRET_SIZE + 1];

	for (unsigned i = 0; i < words->count; i++) {
		write_hex(words->kept[i].secret, INVITE_SECRET_SIZE, digits);
		int r = buf_printf(&text, "%s %" PRIu64 "\n", digits, words->kept[i].until_s);
		if (r < 0)
			return reterr_set(err, r, "out of memory");
	}
	return identity_write_file(identity, WORDS_FILE, buf_slice(&text), err);
}

static void add_word(struct words *words, const struct kept *kept)
{
	unsigned at = words->count;

	if (at < INVITES_MAX) {
		words->count++;
	} else {
		at = 0;
		for (unsigned i = 1; i < words->count; i++)
			if (words->kept[i].until_s < words->kept[at].until_s)
				at = i;
	}
	words->kept[at] = *kept;
}

static int keep_word(const struct identity *identity, const struct kept *kept, struct reterr *err)
{
	struct words words;

	(void)pthread_mutex_lock(&lock);
	int r = read_words(identity, &words, err);
	if (r == 0) {
		add_word(&words, kept);
		r = write_words(identity, &words, err);
	}
	(void)pthread_mutex_unlock(&lock);
	return r;
}

/* ---- Tokens ---------------------------------------------------------------------------------- */

int invite_make(const struct identity *identity, uint32_t valid_s,
		char ret[static INVITE_WORD_SIZE], struct reterr *err)
{
	CLEANUP(buf_done) struct buf certificate = {0};
	struct invite invite;
	struct kept kept = {.until_s = now_s() + valid_s};
	char fingerprint[2 * AUTHORITY_FINGERPRINT_SIZE + 1], secret[2 * INVITE_SECRET_SIZE + 1];

	int r = identity_read_file(identity, "ca.pem", &certificate, err);
	if (r == 0)
		r = authority_fingerprint(buf_slice(&certificate), invite.fingerprint, err);
	if (r < 0)
		return r;
	if (getrandom(kept.secret, sizeof(kept.secret), 0) != (ssize_t)sizeof(kept.secret))
		return reterr_set(err, -EIO, "the kernel gives no random numbers");
	r = keep_word(identity, &kept, err);
	if (r < 0)
		return r;
	write_hex(invite.fingerprint, sizeof(invite.fingerprint), fingerprint);
	write_hex(kept.secret, sizeof(kept.secret), secret);
	(void)snprintf(ret, INVITE_WORD_SIZE, "%s/%s%s", identity->address, fingerprint, secret);
	return 0;
}

int invite_take(const struct identity *identity, const uint8_t secret[static INVITE_SECRET_SIZE],
		uint64_t *ret_until_s, struct reterr *err)
{
	struct words words;
	unsigned at = 0;

	(void)pthread_mutex_lock(&lock);
	int r = read_words(identity, &words, err);
	while (r == 0 && at < words.count &&
	       CRYPTO_memcmp(words.kept[at].secret, secret, INVITE_SECRET_SIZE) != 0)
		at++;
	if (r == 0 && at == words.count)
		r = reterr_set(err, -EACCES,
			       "this word was used, or its time is over: `protofs cluster invite` "
			       "makes another one");
	if (r == 0) {
		*ret_until_s = words.kept[at].until_s;
		words.kept[at] = words.kept[--words.count];
		r = write_words(identity, &words, err);
	}
	(void)pthread_mutex_unlock(&lock);
	return r;
}

void invite_give_back(const struct identity *identity,
		      const uint8_t secret[static INVITE_SECRET_SIZE], uint64_t until_s)
{
	struct kept kept = {.until_s = until_s};
	memcpy(kept.secret, secret, sizeof(kept.secret));
	int r = keep_word(identity, &kept, NULL);
	(void)r; /* on failure, the operator issues another token */
}

int invite_forget_all(const struct identity *identity, struct reterr *err)
{
	return write_words(identity, &(struct words){.count = 0}, err);
}

int invite_parse(const char *word, struct invite *ret, struct reterr *err)
{
	enum { DIGITS = 2 * (AUTHORITY_FINGERPRINT_SIZE + INVITE_SECRET_SIZE) };
	const char *slash = strchr(word, '/');
	struct address address;
	struct invite invite;

	if (!slash || slash - word > MEMBER_ADDRESS_MAX || strlen(slash + 1) != DIGITS ||
	    hex_parse(slash + 1, 2 * AUTHORITY_FINGERPRINT_SIZE, invite.fingerprint,
		      AUTHORITY_FINGERPRINT_SIZE) < 0 ||
	    hex_parse(slash + 1 + 2 * AUTHORITY_FINGERPRINT_SIZE, 2 * INVITE_SECRET_SIZE,
		      invite.secret, INVITE_SECRET_SIZE) < 0)
		return reterr_set(err, -EINVAL,
				  "this is no word of `protofs cluster invite`, or a part of it is "
				  "missing");
	(void)snprintf(invite.address, sizeof(invite.address), "%.*s", (int)(slash - word), word);
	int r = address_split(invite.address, &address, err);
	if (r == 0)
		*ret = invite;
	return r;
}
