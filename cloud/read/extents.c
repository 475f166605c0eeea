/*
 * Fetches the extents that file reads announce, and their neighbours while that pays.
 *
 * An extent costs one GET for each run of its chunks that the cache lacks. For many small files,
 * these round trips are slower than the neighbouring bytes. So the reader *guesses*:
 *
 *   after                                               it fetches
 *   four misses of small files in one block             the rest of the block
 *   a miss of a file that follows the previous one      that, and the next blocks
 *   reads of a quarter of a block from guessed chunks   likewise
 *
 * A guessed chunk costs one credit, and earns two when a file needs it. Each other fetched chunk earns
 * a sixteenth. So beyond the first credit, unused guesses never exceed the used ones by more than a
 * sixteenth of what was asked for.
 */
#include "cloud/read/block_cache.h"
#include "cloud/read/block_cache_ranges.h"
#include "cloud/read/reader.h"

constexpr int MISSES_TO_GUESS = 4;
constexpr int SPILL_MAX = 64 << 10; /* the engine rounds an extent up to its pages */
constexpr int HITS_PART = 4;
constexpr int CREDIT_UNIT = 16; /* the price of a chunk */
constexpr int CREDIT_FIRST_BLOCKS = 2;
constexpr int CREDIT_MAX_BLOCKS = 12;

/* The bytes [FROM, TO) of one block. */
struct span {
	struct location block;
	uint64_t from, to;
	bool urgent;
};

static int count_of(uint32_t chunks)
{
	return __builtin_popcount(chunks);
}

static struct guess *guess_of(struct cloud_reader *reader, const struct location *block)
{
	const uint64_t id = hash64_of(block->segment, sizeof(*block->segment)) +
			    block->position / reader->block_size;
	struct guess *guess = &reader->guesses[id % READER_GUESSES_MAX];

	mutex_assert_held(&reader->lock);
	if (guess->id != id)
		*guess = (struct guess){.id = id};
	return guess;
}

/* ---- Requests ---- */

/* Only a read finds out that a block consists of deltas. Extends SPAN by the read-ahead that has failed. */
static struct span with_read_ahead(struct cloud_reader *reader, struct span span)
{
	mutex_lock(&reader->lock);
	struct guess *guess = guess_of(reader, &span.block);
	if (span.to > guess->ahead.from && span.to < guess->ahead.to) {
		span.to = guess->ahead.to;
		guess->ahead.to = 0;
	}
	mutex_unlock(&reader->lock);
	return span;
}

static void want_deltas(struct cloud_reader *reader, const struct tail *tail,
			const struct span *span)
{
	for (size_t i = 0; i < tail->count && tail->deltas[i].from < span->to; i++) {
		const struct delta *delta = &tail->deltas[i];
		const struct block_key key = tail_delta_object(tail, delta);
		const uint64_t from = span->from > delta->from ? span->from : delta->from;
		const uint64_t to = span->to < delta->to ? span->to : delta->to;
		if (from < to)
			(void)reader_want_chunks(reader, &key, from - delta->from, to - delta->from,
						 span->urgent);
	}
}

/* Starts the fetches that SPAN needs. Returns the chunks of the block that it has requested. */
static uint32_t want_span(struct cloud_reader *reader, const struct span *span)
{
	const struct location *at = &span->block;
	const struct block_key block = {
		.kind = BLOCK_KEY_BLOCK, .segment = *at->segment, .position = at->position};

	if (block_cache_held(reader->cache, at->segment, at->position + span->from,
			     at->position + span->to) == span->to - span->from ||
	    reader_is_peers_tail(reader, at))
		return 0;
	struct tail *tail = tail_find(reader, at);
	if (tail) {
		const struct span wide = with_read_ahead(reader, *span);
		want_deltas(reader, tail, &wide);
		tail_unref(reader, tail);
		return 0;
	}
	return reader_want_chunks(reader, &block, span->from, span->to, span->urgent);
}

/* ---- Guesses ---- */

static int block_price(const struct cloud_reader *reader)
{
	return CREDIT_UNIT * count_of(cache_chunks_between(reader->cache, 0, reader->block_size));
}

void reader_init_credit(struct cloud_reader *reader)
{
	reader->credit = CREDIT_FIRST_BLOCKS * block_price(reader);
}

/* Books SPAN, of which MISSED had to be requested. Returns how many blocks to guess, from its own on. */
static uint64_t book(struct cloud_reader *reader, const struct span *span, uint32_t missed,
		     unsigned flags)
{
	const uint32_t needed = cache_chunks_between(reader->cache, span->from, span->to);
	const int price = block_price(reader);
	uint64_t blocks = 0;

	mutex_lock(&reader->lock);
	struct guess *guess = guess_of(reader, &span->block);
	const int hits = count_of(needed & guess->unused & ~missed);
	guess->unused &= ~needed;
	guess->hits += hits;
	if (missed && !span->urgent)
		guess->ahead = (struct delta){(uint32_t)span->from, (uint32_t)span->to};
	reader->credit += 2 * CREDIT_UNIT * hits + count_of(missed);
	if (reader->credit > CREDIT_MAX_BLOCKS * price)
		reader->credit = CREDIT_MAX_BLOCKS * price;
	if ((missed && flags & REMOTE_EXTENT_FOLLOWS) ||
	    (hits > 0 && guess->hits * CREDIT_UNIT >= price / HITS_PART))
		blocks = 2 + (uint64_t)(reader->credit / price / 3);
	else if (missed && flags & REMOTE_EXTENT_SMALL && ++guess->misses >= MISSES_TO_GUESS)
		blocks = 1;
	mutex_unlock(&reader->lock);
	return blocks;
}

/* False if the credit does not suffice. An incomplete block may not exist, and is tried only once. */
static bool guess_span(struct cloud_reader *reader, const struct span *span)
{
	const int price = block_price(reader);

	mutex_lock(&reader->lock);
	const bool tried = span->to < reader->block_size && guess_of(reader, &span->block)->unused;
	const bool allowed = !tried && reader->credit >= price;
	reader->credit -= allowed ? price : 0;
	mutex_unlock(&reader->lock);
	if (!allowed)
		return false;

	const uint32_t requested = want_span(reader, span);
	mutex_lock(&reader->lock);
	reader->credit += price - CREDIT_UNIT * count_of(requested);
	struct guess *guess = guess_of(reader, &span->block);
	if (requested)
		*guess = (struct guess){.id = guess->id, .unused = guess->unused | requested};
	mutex_unlock(&reader->lock);
	return true;
}

/* Guesses up to COUNT blocks from that of LAST on. */
static void guess_blocks(struct cloud_reader *reader, const struct remote_extent *extent,
			 const struct span *last, uint64_t count)
{
	/* Files that are read in their order do not need the bytes before them. */
	struct span span = {.block = last->block, .from = count > 1 ? last->from : 0};

	for (uint64_t i = 0; i < count && i <= reader->ahead_max; i++) {
		const uint64_t rest = extent->neighbours_end - span.block.position;
		span.to = rest < reader->block_size ? rest : reader->block_size;
		if (!guess_span(reader, &span) || span.to == rest)
			return;
		span.block.position += reader->block_size;
		span.from = 0;
	}
}

void reader_prefetch(struct remote_reader *base, const struct remote_extent *extent)
{
	struct cloud_reader *reader = (struct cloud_reader *)base;
	struct span span = {.block.segment = &extent->segment,
			    .urgent = !(extent->flags & REMOTE_EXTENT_AHEAD)};
	uint64_t guesses = 0;

	if (extent->to > BLOCK_KEY_POSITION_MAX)
		return;
	for (uint64_t at = extent->from; at < extent->to; at += span.to - span.from) {
		span.from = at % reader->block_size;
		span.block.position = at - span.from;
		span.to = extent->to - span.block.position;
		if (span.to > reader->block_size)
			span.to = reader->block_size;
		if (!span.urgent && at > extent->from && span.to < SPILL_MAX &&
		    span.to < reader->block_size)
			break; /* the next window takes this block in one request */
		const uint64_t blocks =
			book(reader, &span, want_span(reader, &span), extent->flags);
		guesses = blocks > guesses ? blocks : guesses;
	}
	if (guesses > 0)
		guess_blocks(reader, extent, &span, guesses);
}
