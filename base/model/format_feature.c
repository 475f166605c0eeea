/* Answers each path's questions from the table of format features. */
#include "base/model/format_feature.h"

uint64_t format_features_known(void)
{
	const struct format_feature *row;
	uint64_t features = 0;

	for (size_t i = 0; (row = format_feature_at(i)) != nullptr; i++)
		features |= row->store.bit;
	return features;
}

uint64_t format_features_marked(void)
{
	const struct format_feature *row;
	uint64_t features = 0;

	for (size_t i = 0; (row = format_feature_at(i)) != nullptr; i++)
		if (row->copy.marks_tree)
			features |= row->store.bit;
	return features;
}

uint64_t format_features_manifest_version(uint64_t features)
{
	const struct format_feature *row;
	uint64_t version = 0;

	for (size_t i = 0; (row = format_feature_at(i)) != nullptr; i++)
		if ((features & row->store.bit) && row->bucket.version > version)
			version = row->bucket.version;
	return version;
}

bool format_features_have_manifest_version(uint64_t version)
{
	const struct format_feature *row;

	for (size_t i = 0; version > 0 && (row = format_feature_at(i)) != nullptr; i++)
		if (row->bucket.version == version)
			return true;
	return false;
}

const char *format_features_take_word(uint64_t *features)
{
	const struct format_feature *row, *newest = nullptr;

	for (size_t i = 0; (row = format_feature_at(i)) != nullptr; i++)
		if ((*features & row->store.bit) && row->backup.word)
			newest = row;
	if (!newest)
		return nullptr;
	*features &= ~newest->store.bit;
	return newest->backup.word;
}

uint64_t format_feature_of_word(struct slice text)
{
	const struct format_feature *row;

	for (size_t i = 0; (row = format_feature_at(i)) != nullptr; i++)
		if (row->backup.word && slice_is_text(text, row->backup.word))
			return row->store.bit;
	return 0;
}

const struct format_feature *format_feature_beyond(uint64_t features, uint64_t protocol)
{
	const struct format_feature *row;

	for (size_t i = 0; (row = format_feature_at(i)) != nullptr; i++)
		if ((features & row->store.bit) && row->cluster.protocol > protocol)
			return row;
	return nullptr;
}
