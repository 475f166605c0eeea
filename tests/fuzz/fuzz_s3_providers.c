/* What credential providers return, and a profile's command: values keep their bounds. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/invariant.h"
#include "cloud/s3/providers/provider.h"
#include "cloud/s3/xml.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void parse_replies(struct slice text)
{
	struct s3_credentials json = {}, xml = {};
	struct s3_xml_session session = {.credentials = &xml};
	const char *why = nullptr;

	int r = s3_document_parse(text, text.size % 2 == 0, &json, &why);
	invariant(r == 0 ? s3_credentials_usable(&json) : r == -EBADMSG && why);
	invariant(strlen(json.secret) < S3_SECRET_SIZE);
	r = s3_token_parse(text, &json);
	invariant(r == 0 ? json.token[0] && s3_is_printable(json.token) : r == -EBADMSG);
	char lines[40] = "";
	r = s3_members_parse(text, &(struct s3_member){nullptr, lines, sizeof(lines), 1}, 1);
	invariant((r == 0 || r == -EBADMSG) && strlen(lines) < sizeof(lines));
	r = s3_xml_session_parse(text.data, text.size, &session);
	invariant(r == 0 || r == -EBADMSG);
	invariant(strlen(xml.key_id) < S3_KEY_ID_SIZE && strlen(xml.secret) < S3_SECRET_SIZE);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	char line[S3_COMMAND_SIZE] = "", *words[S3_WORDS_MAX + 1];
	uint64_t time_s = 0;

	parse_replies((struct slice){.data = data, .size = size});
	if (size == 0 || size >= sizeof(line))
		return 0;
	memcpy(line, data, size);
	invariant((s3_time_parse(line, &time_s) == 0) == (time_s > 0));
	if (s3_command_split(line, words) < 0)
		return 0;
	for (char **word = words; *word; word++)
		invariant(*word >= line && *word + strlen(*word) <= line + size);
	return 0;
}
