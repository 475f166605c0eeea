/* Changes of the feeds, also as entries of the journal: a decoded one stays within its bytes, and survives a round trip. */
#include <stdint.h>

#include "base/attr.h"
#include "base/invariant.h"
#include "tree/journal/entry.h"

constexpr uint64_t NUMBER = 1000;

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(buf_done) struct buf bytes = {.max = size};
	struct journal_entry entry, again;
	struct tree_change change;

	if (tree_change_parse(NUMBER, (struct slice){.data = data, .size = size}, &change) < 0)
		return 0;
	invariant(change.path.data + change.path.size == change.target.data);
	invariant(change.target.data + change.target.size == data + size);
	if (journal_entry_parse(&change, &entry) < 0)
		return 0;
	invariant(entry.kind < JOURNAL_KINDS && entry.step_entry <= NUMBER);
	invariant(entry.data.data + entry.data.size == data + size);
	invariant(journal_entry_append(&entry, &bytes) == 0);
	change.target = buf_slice(&bytes);
	invariant(journal_entry_parse(&change, &again) == 0);
	invariant(again.flags == entry.flags && again.step == entry.step &&
		  again.step_entry == entry.step_entry && again.audience == entry.audience);
	invariant(again.uid == entry.uid && again.owner == entry.owner &&
		  again.copy == entry.copy && again.data.size == entry.data.size);
	return 0;
}
