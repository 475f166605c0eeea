/* Reads and writes a member's last election timeout; see timeout_file.h. */
#include "cluster/format/timeout_file.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/text/decimal.h"

constexpr char FILE_NAME[] = "timeout";

constexpr int TIMEOUT_MAX_MS = 60000; /* of the option election_timeout */

uint64_t timeout_file_read(const struct identity *identity, uint64_t missing_ms)
{
	CLEANUP(buf_done) struct buf bytes = {};
	uint64_t timeout_ms = 0;

	if (!identity_has_file(identity, FILE_NAME))
		return missing_ms;
	if (identity_read_file(identity, FILE_NAME, &bytes, nullptr) < 0 ||
	    buf_append(&bytes, "", 1) < 0)
		return TIMEOUT_MAX_MS;
	const char *text = (const char *)bytes.data;
	const bool valid = decimal_take(&text, &timeout_ms) == 0 && strcmp(text, "\n") == 0;
	return valid && timeout_ms < TIMEOUT_MAX_MS ? timeout_ms : TIMEOUT_MAX_MS;
}

int timeout_file_write(const struct identity *identity, uint64_t timeout_ms, struct reterr *err)
{
	char text[DECIMAL_SIZE + 1];

	(void)snprintf(text, sizeof(text), "%" PRIu64 "\n", timeout_ms);
	const struct slice line = {.data = (const uint8_t *)text, .size = strlen(text)};
	return identity_write_file(identity, FILE_NAME, line, err);
}
