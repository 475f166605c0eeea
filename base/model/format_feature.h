/*
 * Format features, and the gates that keep older versions away from them.
 *
 * An older version can reach a filesystem by five paths: it opens the store, reads the bucket,
 * restores a backup, receives a file copy, or is a member of the cluster. If it would misread a
 * feature, each path needs a gate: a value that the older version is known to refuse. A row of
 * format_feature_table.c names the five gates of a feature, and the code of each path reads them there.
 *
 * A set of features is a mask of their incompat bits. docs/internals/recipes.md says how to add one.
 */
#ifndef PROTOFS_BASE_MODEL_FORMAT_FEATURE_H
#define PROTOFS_BASE_MODEL_FORMAT_FEATURE_H

#include <stddef.h>
#include <stdint.h>

#include "base/slice.h"

/* The incompat bits of the superblock. Each has a row, which explains it. */
constexpr uint64_t FEATURE_REMOTE = 1;
constexpr uint64_t FEATURE_TREE = 2;
constexpr uint64_t FEATURE_XATTRS = 4;
constexpr uint64_t FEATURE_RUNS = 8;
constexpr uint64_t FEATURE_COMPRESSED = 16;
constexpr uint64_t FEATURE_ENCRYPTED = 32;
constexpr uint64_t FEATURE_LOST = 64;
constexpr uint64_t FEATURE_PORTABLE = 128;
constexpr uint64_t FEATURE_REMNANTS = 256;
constexpr uint64_t FEATURE_INTENT = 512;
constexpr uint64_t FEATURE_LAYOUT = 4096;
constexpr uint64_t FEATURE_STRUCTURED = 8192;
constexpr uint64_t FEATURE_WRITERS = 32768;

/* Each path has either its gate or OPEN, the reason why it has none. */
struct format_feature {
	const char *name;    /* with a cluster gate, messages say "a NAME filesystem" */
	const char *option;  /* with a cluster gate, messages say "OPTION needs version RELEASE" */
	const char *release; /* the first that knows the feature */
	struct {
		uint64_t bit; /* an incompat bit. Every other gate needs this one */
		const char *open;
	} store;
	struct {
		uint64_t version; /* the lowest version of a manifest that has the feature */
		const char *open;
	} bucket;
	struct {
		const char *
			word; /* follows the UUIDs in "segments", of a backup and of a point file */
		const char *open;
	} backup;
	struct {
		/*
		 * The tree records the feature (fs/pack/record.h), because `cp wal/SEGMENT wal/in/`
		 * passes all other gates. Such a feature is permanent, and every copy inherits it.
		 */
		bool marks_tree;
		const char *open;
	} copy;
	struct {
		uint64_t protocol; /* the lowest version that a member must speak */
		const char *open;
	} cluster;
};

/* The rows, oldest first; nullptr after the last. */
const struct format_feature *format_feature_at(size_t index);

uint64_t format_features_known(void);
/* Those with copy.marks_tree. */
uint64_t format_features_marked(void);

/* The lowest version of a manifest with FEATURES; 0 if none of them has that gate. */
uint64_t format_features_manifest_version(uint64_t features);
bool format_features_have_manifest_version(uint64_t version);

/* Removes the newest of *FEATURES that has a backup's word, and returns that word; or nullptr. */
const char *format_features_take_word(uint64_t *features);
/* The feature whose word is TEXT, or 0. */
uint64_t format_feature_of_word(struct slice text);

/* The oldest of FEATURES that a member with PROTOCOL does not know, or nullptr. */
const struct format_feature *format_feature_beyond(uint64_t features, uint64_t protocol);

#endif
