/* Issues and redeems join tokens. Their file has one line each: hex secret, space, Unix expiry. */
#include "cluster/admin/join_token.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#include <openssl/crypto.h>
#include <openssl/sha.h>

#include <protofs/clock.h>

#include "base/clock.h"
#include "base/hex.h"
#include "base/lock.h"
#include "base/model/layout.h"
#include "cluster/transport/address.h"
#include "cluster/transport/identity.h"
#include "net/crypto_error.h"

constexpr char TOKENS_FILE[] = "words";
constexpr char RECEIPT_PREFIX[] = "used ";

struct issued {
	uint8_t secret[JOIN_SECRET_SIZE];
	uint64_t until_s;
	bool is_receipt;
};

struct tokens {
	unsigned count;
	struct issued issued[JOIN_TOKENS_MAX];
};

/* Serializes access to the file. */
static struct mutex lock = MUTEX_INITIALIZER("cluster.join_token");

static uint64_t now_s(void)
{
	const struct clock *clock = clock_system();
	return clock->wall_ns(clock) / SECOND_NS;
}

static int hash_secret(const uint8_t secret[static JOIN_SECRET_SIZE], const struct uuid *salt,
		       uint8_t ret[static JOIN_SECRET_SIZE], struct reterr *err)
{
	uint8_t both[JOIN_SECRET_SIZE + sizeof(salt->bytes)], sum[SHA256_DIGEST_LENGTH];

	memcpy(both, secret, JOIN_SECRET_SIZE);
	memcpy(both + JOIN_SECRET_SIZE, salt->bytes, sizeof(salt->bytes));
	if (!SHA256(both, sizeof(both), sum)) {
		const int code = crypto_error();
		return reterr_set(err, code, "cannot hash the join token: %s",
				  crypto_strerror(code));
	}
	memcpy(ret, sum, JOIN_SECRET_SIZE);
	return 0;
}

/* ---- The file --------------------------------------------------------------------------------- */

/* Skips expired and malformed lines: at worst the operator issues another token. */
static int read_tokens(const struct identity *identity, struct tokens *ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {};
	uint64_t now = now_s();

	*ret = (struct tokens){};
	int r = identity_read_file(identity, TOKENS_FILE, &text, err);
	if (r == -ENOENT)
		return 0;
	if (r == 0)
		r = buf_append(&text, "", 1);
	if (r < 0)
		return r;
	char *rest = (char *)text.data, *line;
	while (ret->count < JOIN_TOKENS_MAX && (line = strsep(&rest, "\n"))) {
		struct issued *issued = &ret->issued[ret->count];
		issued->is_receipt = strncmp(line, RECEIPT_PREFIX, strlen(RECEIPT_PREFIX)) == 0;
		if (issued->is_receipt)
			line += strlen(RECEIPT_PREFIX);
		if (strlen(line) <= 2 * JOIN_SECRET_SIZE ||
		    hex_parse(line, 2 * JOIN_SECRET_SIZE, issued->secret, JOIN_SECRET_SIZE) < 0)
			continue;
		issued->until_s = strtoull(line + 2 * JOIN_SECRET_SIZE, nullptr, 10);
		if (issued->until_s > now)
			ret->count++;
	}
	return 0;
}

static int write_tokens(const struct identity *identity, const struct tokens *tokens,
			struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = 4096};
	char digits[2 * JOIN_SECRET_SIZE + 1];

	for (unsigned i = 0; i < tokens->count; i++) {
		hex_format(tokens->issued[i].secret, JOIN_SECRET_SIZE, digits);
		int r = buf_printf(&text, "%s%s %" PRIu64 "\n",
				   tokens->issued[i].is_receipt ? RECEIPT_PREFIX : "", digits,
				   tokens->issued[i].until_s);
		if (r < 0)
			return reterr_set(err, r, "out of memory");
	}
	return identity_write_file(identity, TOKENS_FILE, buf_slice(&text), err);
}

/* Its index, or the count. */
static unsigned find_token(const struct tokens *tokens,
			   const uint8_t secret[static JOIN_SECRET_SIZE], bool is_receipt)
{
	unsigned at = 0;

	while (at < tokens->count &&
	       (tokens->issued[at].is_receipt != is_receipt ||
		CRYPTO_memcmp(tokens->issued[at].secret, secret, JOIN_SECRET_SIZE) != 0))
		at++;
	return at;
}

static bool is_dropped_before(const struct issued *a, const struct issued *b)
{
	return a->is_receipt != b->is_receipt ? a->is_receipt : a->until_s < b->until_s;
}

static void add_token(struct tokens *tokens, const struct issued *issued)
{
	unsigned at = tokens->count;

	if (at < JOIN_TOKENS_MAX) {
		tokens->count++;
	} else {
		at = 0;
		for (unsigned i = 1; i < tokens->count; i++)
			if (is_dropped_before(&tokens->issued[i], &tokens->issued[at]))
				at = i;
	}
	tokens->issued[at] = *issued;
}

static int keep_token(const struct identity *identity, const struct issued *issued,
		      struct reterr *err)
{
	struct tokens tokens;

	mutex_lock(&lock);
	int r = read_tokens(identity, &tokens, err);
	if (r == 0) {
		add_token(&tokens, issued);
		r = write_tokens(identity, &tokens, err);
	}
	mutex_unlock(&lock);
	return r;
}

/* ---- Tokens ---------------------------------------------------------------------------------- */

int join_token_issue(const struct identity *identity, uint32_t valid_s,
		     char ret[static JOIN_TOKEN_SIZE], struct reterr *err)
{
	CLEANUP(buf_done) struct buf certificate = {};
	struct join_token token;
	struct issued issued = {.until_s = now_s() + valid_s};
	char fingerprint[2 * CA_FINGERPRINT_SIZE + 1], secret[2 * JOIN_SECRET_SIZE + 1];

	int r = identity_read_file(identity, "ca.pem", &certificate, err);
	if (r == 0)
		r = ca_fingerprint(buf_slice(&certificate), token.fingerprint, err);
	if (r < 0)
		return r;
	if (getrandom(issued.secret, sizeof(issued.secret), 0) != (ssize_t)sizeof(issued.secret))
		return reterr_set(err, -EIO, "cannot generate random numbers");
	r = keep_token(identity, &issued, err);
	if (r < 0)
		return r;
	hex_format(token.fingerprint, sizeof(token.fingerprint), fingerprint);
	hex_format(issued.secret, sizeof(issued.secret), secret);
	(void)snprintf(ret, JOIN_TOKEN_SIZE, "%s/%s%s", identity->address, fingerprint, secret);
	return 0;
}

int join_token_redeem(const struct identity *identity,
		      const uint8_t secret[static JOIN_SECRET_SIZE], uint64_t *ret_until_s,
		      struct reterr *err)
{
	struct tokens tokens;

	mutex_lock(&lock);
	int r = read_tokens(identity, &tokens, err);
	const unsigned at = find_token(&tokens, secret, false);
	if (r == 0 && at == tokens.count)
		r = reterr_set(err, -EACCES,
			       "this join token was used or has expired: `protofs cluster invite` "
			       "issues another one");
	if (r == 0) {
		*ret_until_s = tokens.issued[at].until_s;
		tokens.issued[at] = tokens.issued[--tokens.count];
		r = write_tokens(identity, &tokens, err);
	}
	mutex_unlock(&lock);
	return r;
}

void join_token_restore(const struct identity *identity,
			const uint8_t secret[static JOIN_SECRET_SIZE], uint64_t until_s)
{
	struct issued issued = {.until_s = until_s};
	memcpy(issued.secret, secret, sizeof(issued.secret));
	int r = keep_token(identity, &issued, nullptr);
	(void)r; /* on failure, the operator issues another token */
}

void join_token_keep_receipt(const struct identity *identity,
			     const uint8_t secret[static JOIN_SECRET_SIZE],
			     const struct uuid *attempt, uint64_t until_s)
{
	struct issued receipt = {.until_s = until_s, .is_receipt = true};

	/* On failure the join still succeeds, but cannot be repeated. */
	if (!uuid_is_zero(attempt) && hash_secret(secret, attempt, receipt.secret, nullptr) == 0)
		(void)keep_token(identity, &receipt, nullptr);
}

int join_token_has_receipt(const struct identity *identity,
			   const uint8_t secret[static JOIN_SECRET_SIZE],
			   const struct uuid *attempt, struct reterr *err)
{
	uint8_t receipt[JOIN_SECRET_SIZE];
	struct tokens tokens;

	int r = hash_secret(secret, attempt, receipt, err);
	if (r < 0)
		return r;
	mutex_lock(&lock);
	r = read_tokens(identity, &tokens, err);
	mutex_unlock(&lock);
	return r < 0 ? r : find_token(&tokens, receipt, true) < tokens.count;
}

int join_token_revoke_all(const struct identity *identity, struct reterr *err)
{
	mutex_lock(&lock);
	int r = write_tokens(identity, &(struct tokens){.count = 0}, err);
	mutex_unlock(&lock);
	return r;
}

int join_token_store(const uint8_t secret[static JOIN_SECRET_SIZE], struct uuid *ret,
		     struct reterr *err)
{
	const struct uuid no_attempt = {{}};

	const int r = hash_secret(secret, &no_attempt, ret->bytes, err);
	if (r < 0)
		return r;
	/* The version and variant of a random UUID. */
	ret->bytes[6] = (uint8_t)((ret->bytes[6] & 0x0f) | 0x40);
	ret->bytes[8] = (uint8_t)((ret->bytes[8] & 0x3f) | 0x80);
	return 0;
}

bool join_token_made(const uint8_t secret[static JOIN_SECRET_SIZE], const struct uuid *store)
{
	struct uuid made = {{}};

	if (join_token_store(secret, &made, nullptr) < 0)
		return false;
	layout_encode(layout_of(store), &made);
	return uuid_equal(&made, store);
}

int join_token_parse(const char *token_text, struct join_token *ret, struct reterr *err)
{
	constexpr int DIGITS = 2 * (CA_FINGERPRINT_SIZE + JOIN_SECRET_SIZE);
	const char *slash = strchr(token_text, '/');
	struct address address;
	struct join_token token;

	if (!slash || slash - token_text > MEMBER_ADDRESS_MAX || strlen(slash + 1) != DIGITS ||
	    hex_parse(slash + 1, 2 * CA_FINGERPRINT_SIZE, token.fingerprint, CA_FINGERPRINT_SIZE) <
		    0 ||
	    hex_parse(slash + 1 + 2 * CA_FINGERPRINT_SIZE, 2 * JOIN_SECRET_SIZE, token.secret,
		      JOIN_SECRET_SIZE) < 0)
		return reterr_set(
			err, -EINVAL,
			"this is not a complete join token from `protofs cluster invite`");
	(void)snprintf(token.address, sizeof(token.address), "%.*s", (int)(slash - token_text),
		       token_text);
	int r = address_split(token.address, &address, err);
	if (r == 0)
		*ret = token;
	return r;
}
