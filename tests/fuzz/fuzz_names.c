/*
 * Names: of files that users make and ask for, of files in a store's directories, of objects in a bucket. What is taken has
 * one spelling only, and stays within its bounds.
 */
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/invariant.h"
#include "base/text/decimal.h"
#include "base/uuid.h"
#include "cloud/backend/block_key.h"
#include "engine/part/format.h"
#include "engine/rootlog/format.h"
#include "fs/core/node/node.h"
#include "fs/roots/pending.h"
#include "store/upgrade/small_file.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void try_base(const char *text)
{
	char again[UUID_TEXT_LENGTH + 1], sum[HASH_TEXT_LENGTH + 1], digits[DECIMAL_SIZE];
	struct uuid uuid, typed;
	struct hash hash;
	uint64_t number;
	if (uuid_parse(text, &uuid) == 0)
		invariant(strcmp(uuid_format(&uuid, again), text) == 0);
	/* As people type it, or ProtoDB: in other spellings, too, and the same one. */
	if (uuid_parse_typed(text, &typed) == 0)
		invariant(uuid_parse(uuid_format(&typed, again), &uuid) == 0 &&
			  uuid_equal(&uuid, &typed));
	if (hash_parse(text, &hash) == 0)
		invariant(memcmp(hash_format(&hash, sum), text, HASH_TEXT_LENGTH) == 0);
	if (decimal_parse(text, &number) == 0)
		invariant(strcmp(decimal_format(number, digits), text) == 0);
}

static void try_store(const char *text)
{
	static const char *const suffixes[] = {"", ".table", ".index", ".remote"};
	static const struct uuid segment = {{1}};
	char path[DISK_PATH_MAX], log[ROOT_LOG_PATH_SIZE];
	uint64_t number;
	for (unsigned i = 0; i < ARRAY_SIZE(suffixes); i++) {
		if (part_name_parse(text, suffixes[i], &number) < 0)
			continue;
		part_path((enum part_file)i, &segment, number, path);
		invariant(strcmp(strrchr(path, '/') + 1, text) == 0);
	}
	if (root_log_parse_name(text, &number) == 0)
		invariant(strcmp(strrchr(root_log_path(number, log), '/') + 1, text) == 0);
}

static void try_bucket(const char *text)
{
	char again[BLOCK_KEY_MAX + 1];
	struct block_key key;
	if (block_key_parse(text, &key) < 0)
		return;
	invariant(strcmp(block_key_format(&key, again), text) == 0);
	invariant(key.position <= BLOCK_KEY_POSITION_MAX && !strstr(text, ".."));
	invariant(key.kind != BLOCK_KEY_DELTA ||
		  (key.from < key.to && key.to <= BLOCK_STORE_SIZE_MAX));
}

static void try_mount(const char *text)
{
	struct root_spec root_spec;
	if (root_spec_parse(text, &root_spec) == 0)
		invariant(root_spec.seq <= NODE_ROOT_SEQ_MAX &&
			  root_spec.pointer.offset <= NODE_OFFSET_MAX && strlen(text) < 80);
	if (small_file_name_ok(text, strlen(text)))
		invariant(*text && !strchr(text, '/') && strcmp(text, ".") != 0 &&
			  strcmp(text, "..") != 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	char *text = malloc(size + 1);
	invariant(text);
	if (size)
		memcpy(text, data, size);
	text[size] = '\0';
	try_base(text);
	try_store(text);
	try_bucket(text);
	try_mount(text);
	free(text);
	return 0;
}
