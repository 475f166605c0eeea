/*
 * Switches that break one rule each, so that it can be shown that a test notices (tests/torture/part_mutation.py).
 *
 * Builds with PROTOFS_MUTATIONS read the variable PROTOFS_MUTATION of the environment when they start: the name of the
 * rule that is broken. A name that is not in the table ends the program. In all other builds, and so in what is
 * shipped, mutated() is the constant false: no switch, no name and no variable is left
 * (tests/build/no_mutations.sh).
 *
 * A switch stands at the place of its rule and reads as the exception to it: if (!mutated(MUTATE_X)) obey();
 */
#ifndef PROTOFS_BASE_MUTATION_H
#define PROTOFS_BASE_MUTATION_H

#include <stdbool.h>

/* The name, and what goes wrong with it. */
#define MUTATIONS(M)                                                                               \
	M(CLUSTER_VOTES_TWICE, "a member elects two writers of one term")                          \
	M(CLUSTER_ELECTS_BEHIND,                                                                   \
	  "a member elects one that has followed older writers than itself")                       \
	M(CLUSTER_ANSWERS_OLD_TERM, "a member acknowledges bytes of a writer after a newer one")   \
	M(CLUSTER_GATHERS_NOTHING, "an elected writer does not ask the others what they have")     \
	M(CLUSTER_DONE_UNFLUSHED, "a follower says that bytes are durable before it flushes")      \
	M(CLUSTER_COUNTS_BEHIND, "a follower counts for an fsync before it is level")              \
	M(CLUSTER_KEEPS_ROOTS, "a follower keeps roots that the writer does not have")             \
	M(CLUSTER_REMOVES_EARLY,                                                                   \
	  "a segment is removed before the bytes that replace it are there")                       \
	M(CLUSTER_CHANGES_EARLY, "a list is changed before a majority has the one before it")      \
	M(CLUSTER_TRUSTS_LOCK,                                                                     \
	  "a member that has lost the root lock publishes over the roots of others")               \
	M(UPLOAD_BEFORE_MAJORITY, "a member uploads bytes that no majority has")                   \
	M(DEPOSED_WRITER_UPLOADS,                                                                  \
	  "a member goes on in the cloud behind one that was elected later")                       \
	M(TREE_REMOVES_POINTED, "a segment goes into which a change points that is replayed")      \
	M(TREE_REMOVES_RUNS_NEEDS, "a segment goes into which an item of a run points")            \
	M(TREE_REMOVES_PLACED, "a segment goes in which pages of a file wait for their map")       \
	M(TREE_KEEPS_OLD_ADDRESSES, "a map that changes during a sweep keeps its victim")          \
	M(TREE_VICTIM_UNNAMED, "a change during a sweep points into a segment that nothing names") \
	M(TREE_RUN_NOT_FLUSHED, "a Head names a run that is not durable")                          \
	M(TREE_HEAD_NOT_FLUSHED, "segments go before the Head is durable that does without them")  \
	M(TREE_WITHOUT_DATA, "a change counts though bytes are missing to which it points")        \
	M(COMMIT_NOT_FLUSHED, "a commit is acknowledged without the flush of its part")            \
	M(COMMIT_ONE_TABLE, "a commit's entry goes to one copy of the table")                      \
	M(SCAN_ONE_TABLE, "an entry counts only if the first copy of the table has it")            \
	M(SCAN_DATA_UNCHECKED,                                                                     \
	  "an entry counts though its data do not match: a torn tail is taken")                    \
	M(SCAN_STOPS_AT_GAP, "damage before later entries is taken for a torn tail")               \
	M(SCAN_OLD_EPOCH, "an entry counts though its epoch is older than the one before")         \
	M(FAILED_COMMIT_RETRIED, "a failed commit is made again on the same pages")                \
	M(OLD_SEGMENT_GROWS, "a writer appends to a segment of which others may have more")        \
	M(ROOT_WITHOUT_BYTES, "a root goes out without the bytes before it")                       \
	M(ROOT_WITHOUT_BARRIER, "a root's record does not name the lengths that it relies on")     \
	M(ROOT_NOT_FLUSHED, "a root is published without the flush of its record")                 \
	M(ROOT_DESPITE_FAILURE, "a root is published though a part of its commit failed")          \
	M(ROOT_NOT_COMPARED, "a root replaces another one than its publisher saw")                 \
	M(ROOT_TIME_BACKWARDS, "a root is older than the one before, as the clock says")           \
	M(ROOT_DANGLES, "a root is published though its bytes are not there")                      \
	M(ROOT_BEFORE_KEEPER, "a root is published before the keeper has its bytes")               \
	M(KEEPER_NOT_AWAITED, "bytes are acknowledged before the keeper has them")                 \
	M(BARRIER_NOT_JUDGED, "recovery takes the last root though its barrier is not met")        \
	M(TORN_ROOT_KEPT, "the record of a torn publication is not cut")                           \
	M(WITNESS_IGNORED, "bytes that a root witnesses are missing, and recovery goes on")        \
	M(SHORT_SEGMENT_TAKEN,                                                                     \
	  "bytes that the catalogue counts are missing, and recovery goes on")                     \
	M(LOST_PART_TAKEN, "an open part that held bytes is missing, and recovery goes on")        \
	M(FOUND_NAMES_NOT_SYNCED, "a part that was removed before a crash may come back later")    \
	M(FOUND_TABLE_NOT_SYNCED,                                                                  \
	  "a table that recovery finds may not have its name after the next crash")                \
	M(TAIL_NOT_REWRITTEN, "bytes that recovery finds may not be on the medium")                \
	M(CUT_NOT_REDONE, "a sealed part that a crash left too long stays so")                     \
	M(EPOCH_NOT_RAISED, "a new part has the epoch of an earlier run")                          \
	M(PART_NOT_RECORDED, "a part's file is made before the catalogue knows of it")             \
	M(PART_NAME_NOT_SYNCED, "a new part's directory is not synced")                            \
	M(SEGMENT_NAME_NOT_SYNCED, "the directory of a new segment's directory is not synced")     \
	M(RENAME_BEFORE_FLUSH, "a file takes another one's name before its bytes are flushed")     \
	M(RENAME_NOT_SYNCED, "the directory is not synced after a rename")                         \
	M(CUT_BEFORE_TABLE, "a part is cut before its table is there")                             \
	M(INDEX_NOT_FLUSHED, "a table is there before its index is flushed")                       \
	M(INDEX_NAME_NOT_SYNCED, "a table has its name before its index has one")                  \
	M(SEAL_UNCHECKED, "a part is sealed though its bytes do not match its entries")            \
	M(TABLE_UNCHECKED, "the table of a sealed part is believed without its sum")               \
	M(INDEX_UNCHECKED, "the index of a sealed part is believed without its sum")               \
	M(PAGE_UNCHECKED, "bytes are returned that do not match their sum")                        \
	M(EVICT_WITHOUT_NOTE, "a part is removed without the note that says where it is")          \
	M(EVICT_UNFLAGGED,                                                                         \
	  "a part is removed, and the superblock does not say that there are such")                \
	M(REMOVAL_NOT_RECORDED, "a segment's files are removed before the catalogue says so")      \
	M(LEFTOVERS_STAY, "a segment begins among the files of a removed one")                     \
	M(NO_RESERVE, "no space is kept for a root and a seal on a full disk")                     \
	M(FAILED_ROOT_REUSED, "a slot of the root log whose write failed is written again")        \
	M(ACKNOWLEDGED_ROOT_CUT, "a root that was acknowledged is cut like a torn one")            \
	M(PRUNE_WITHOUT_NOTE, "roots are removed before it is written down which are kept")        \
	M(ROOT_UNCHECKED, "a record of the root log is believed without its sum")                  \
	M(ROOT_CHAIN_UNCHECKED, "a root need not name the one before")                             \
	M(FOUND_ROOT_NOT_REWRITTEN, "a root that is found at the start may not be on the medium")  \
	M(ROOT_FILE_NOT_SYNCED, "a new file of roots is used before its name is synced")           \
	M(CATALOGUE_NOT_FLUSHED, "a record of the catalogue is acknowledged without a flush")      \
	M(FAILED_CATALOGUE_REUSED, "the catalogue goes on behind a record whose write failed")     \
	M(TORN_CATALOGUE_KEPT, "a torn end of the catalogue stays")                                \
	M(FOUND_RECORD_NOT_REWRITTEN,                                                              \
	  "a record that is found at the start may not be on the medium")                          \
	M(JOURNAL_NOT_FLUSHED, "a record of the journal is acknowledged without a flush")          \
	M(FAILED_JOURNAL_REUSED, "the journal goes on behind a record whose write failed")         \
	M(TORN_JOURNAL_KEPT, "a torn end of the journal stays")                                    \
	M(STORE_NOT_LOCKED, "two processes open one store")                                        \
	M(COPY_NOT_NOTICED, "a copied store goes on as if it were the original")                   \
	M(SHORT_WRITE_TAKEN, "a write that was cut short is taken for a whole one")                \
	M(BLOCK_DONE_UNCONFIRMED, "the watermark rises though a block's PUT failed")               \
	M(MANIFEST_COUNTS_AHEAD, "a manifest counts bytes that are not in the place")              \
	M(MANIFEST_NOT_SAVED, "a manifest is put before it is in the journal")                     \
	M(DELTA_NOT_SAVED, "a delta is put before its range is in the journal")                    \
	M(DELTAS_DELETED_EARLY, "deltas go before the block that takes their place is there")      \
	M(GONE_EARLY, "a segment is listed as gone before what took its place is in the cloud")    \
	M(ROOT_LISTED_EARLY, "a manifest has a root whose bytes are not all there")                \
	M(PUT_UNCONDITIONAL, "an object is put without If-None-Match")                             \
	M(EXISTING_BLOCK_TAKEN, "an object that is there already is taken for ours unseen")        \
	M(EXISTING_MANIFEST_TAKEN, "a manifest that is there already is taken for ours unseen")    \
	M(FENCE_IGNORED, "an owner goes on though another one writes to its place")                \
	M(FENCE_FORGOTTEN, "an owner that was fenced has forgotten it after a restart")            \
	M(OWNER_UNCHECKED,                                                                         \
	  "a place that cannot refuse is written to without looking at its owner")                 \
	M(SKEW_UNCORRECTED, "requests go on with a clock that the server refuses")                 \
	M(GET_UNCHECKED, "an object's bytes are used without their sum")                           \
	M(CACHE_UNCHECKED, "the cache serves a file that nobody has verified")                     \
	M(EVICT_UNFINISHED_BLOCK, "a part goes with bytes that its last block will need again")    \
	M(EVICT_UNLISTED, "a part goes before all of it is in the place and in a manifest")        \
	M(EVICT_UNASKED, "a part goes though the place may have lost it since")                    \
	M(RESTORE_SHORT, "a restore goes on with less than the manifests count")                   \
	M(OVERLAP_UNCHECKED, "two deltas that overlap may differ")                                 \
	M(CHAIN_UNCHECKED, "a manifest's lists need not be those that it names")                   \
	M(LOST_BYTES_UNNOTICED, "the uploader goes on though this disk has lost what it uploaded") \
	M(UPLOAD_WITNESS_IGNORED, "what the uploader's journal knows of is not missed")            \
	M(UPLOAD_NOT_DURABLE, "bytes leave the machine before they are durable here")              \
	M(FSYNC_NOT_COMMITTED, "fsync of a segment returns before its commit")                     \
	M(SYNC_WRITE_NOT_COMMITTED, "a write with O_SYNC returns before its commit")               \
	M(FILE_FSYNC_NOT_COMMITTED, "fsync of a file returns before its commit")                   \
	M(ROOT_LEAVES_FILES, "a root does not take the small files with it")                       \
	M(META_ROLLS_EARLY, "small files go to a new segment before the old one is durable")       \
	M(IMPORT_ENDS_EARLY, "small files of an earlier version count before all are there")       \
	M(ATOM_FSYNC_NOT_COMMITTED, "fsync in atoms/in returns before its commit")                 \
	M(SEGMENT_UNPROTECTED, "a segment is removed that a kept root may need")                   \
	M(COPY_UNCHECKED, "a copy in wal/in enters though its sums differ")

#ifdef PROTOFS_MUTATIONS

#define MUTATION_ENUM(name, what) MUTATE_##name,
enum mutation { MUTATIONS(MUTATION_ENUM) MUTATION_COUNT };
#undef MUTATION_ENUM

/* Any thread. */
bool mutated(enum mutation mutation);

#else

#define mutated(mutation) false

#endif

#endif
