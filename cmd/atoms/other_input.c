/* See other_input.h. */
#include "cmd/atoms/other_input.h"

#include "base/attr.h"
#include "base/text/utf8.h"
#include "codec/format_check.h"
#include "engine/engine.h"

static const struct {
	const char *magic, *description;
} signatures[] = {
	{"\x1f\x8b", "compressed with gzip: pipe it through `zcat`"},
	{"\x28\xb5\x2f\xfd", "compressed with zstd: pipe it through `zstdcat`"},
	{"\3757zXZ", "compressed with xz: pipe it through `xzcat`"},
	{"BZh", "compressed with bzip2: pipe it through `bzcat`"},
	{"PK\3\4", "a ZIP archive: pipe it through `funzip`"},
	{"PAR1", "Parquet, not JSON Lines: convert it with DuckDB's COPY"},
};

static bool contains(struct slice line, char character)
{
	return memchr(line.data, character, line.size) != nullptr;
}

const char *other_input_describe(struct slice line)
{
	for (size_t i = 0; i < ARRAY_SIZE(signatures); i++) {
		const size_t size = strlen(signatures[i].magic);
		if (line.size >= size && memcmp(line.data, signatures[i].magic, size) == 0)
			return signatures[i].description;
	}
	line = utf8_strip(line);
	if (line.size == 0 || contains(line, '\0')) /* format_check() names UTF-16 */
		return nullptr;
	if (*line.data == '[')
		return OTHER_INPUT_ARRAY;
	if (*line.data == '{')
		return line.size == 1 ? "indented JSON, not JSON Lines: convert it with `jq -c .`"
				      : nullptr;
	if (format_check(ENGINE_FORMAT_JSON, line.size, format_slice_source, &line, nullptr) == 0)
		return nullptr;
	if (contains(line, '\t'))
		return "probably TSV, not JSON Lines: convert it with `mlr --itsv --ojsonl cat`";
	if (contains(line, ','))
		return "probably CSV, not JSON Lines: convert it with `mlr --icsv --ojsonl cat`";
	return contains(line, ';')
		       ? "probably CSV, not JSON Lines: convert it with `mlr --icsv --ifs ';' --ojsonl cat`"
		       : nullptr;
}
